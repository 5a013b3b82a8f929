"""The accept loop of a node's ports. It survives a temporary lack of file descriptors, buffers or memory.

The loops of asyncio and uvloop do not: asyncio reports the error to the exception handler, which ends the process
(invariant 54), and uvloop silently stops listening. They also accept all waiting connections at once, so a flood of new
connections would starve the clients that are already connected (invariant 61). `AcceptPacing` prevents that.
"""

import asyncio
import errno
import os
import socket
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from node_runtime.platform import open_file_limit
from node_runtime.protocol.config import Address

_BATCH = 16  # connections accepted before other callbacks get to run
_BACKLOG = 128
_SHORTAGE_PAUSE_S = 0.2

_PACED_BATCH = 4
_PACED_BACKLOG = 4096
_PACED_PAUSE_S = 0.001  # for each accepted connection, or for four dropped ones
_PACED_SHORTAGE_PAUSE_S = 0.5  # when no file descriptor is left and none can be freed
_MAX_DROPPED = 16  # per batch; dropping is cheap, and nobody should have to queue behind thousands of dead connections

Factory = Callable[[], asyncio.BaseProtocol]


@dataclass(slots=True)
class AcceptPacing:
    """Makes a `Listener` fit for a port that may be flooded.

    The listener pauses after every few connections, drops those that are closed already, and leaves some file descriptors to
    the rest of the process. When they run out it calls `free_descriptor`, which closes a connection or returns False.
    """

    free_descriptor: Callable[[], bool]
    rejects_all: bool = False  # set by the fault `move`, which sends clients to another node


class Listener:
    """Accepts connections on bound sockets until `close` is called."""

    def __init__(self, factory: Factory, bound: Iterable[socket.socket], pacing: AcceptPacing | None = None) -> None:
        self._loop = asyncio.get_running_loop()
        self._factory = factory
        self._pacing = pacing
        self._batch = _BATCH if pacing is None else _PACED_BATCH
        self._sockets = list(bound)
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        for sock in self._sockets:
            sock.setblocking(False)
            sock.listen(_BACKLOG if pacing is None else _PACED_BACKLOG)
            self._watch(sock)

    @classmethod
    async def bind(cls, host: str, port: int, factory: Factory, pacing: AcceptPacing | None = None) -> Listener:
        """Listen on a TCP port, at all addresses of `host`.

        Raises: OSError if the port is in use or the address does not exist.
        """
        socket.socket().close()  # raises if no socket can be created, which `create_server` would ignore
        server = await asyncio.get_running_loop().create_server(factory, host, port, start_serving=False)
        try:
            # If a socket names its protocol, asyncio sets TCP_NODELAY on each connection. macOS refuses that after a reset,
            # and the unfinished transport then blocks the next connection that gets the same descriptor.
            sockets = [socket.socket(sock.family, sock.type, 0, os.dup(sock.fileno())) for sock in server.sockets]
            listener = cls(factory, sockets, pacing)
        except BaseException:
            server.close()
            raise
        listener._server = server
        return listener

    @property
    def addresses(self) -> list[Address]:
        """The TCP addresses that it listens on, with the actual port if port 0 was requested."""
        return [Address(*sock.getsockname()[:2]) for sock in self._sockets]

    def close(self) -> None:
        """Stop listening."""
        for sock in self._sockets:
            self._loop.remove_reader(sock)
            sock.close()
        self._sockets.clear()
        if self._server is not None:
            self._server.close()

    def _watch(self, listener: socket.socket) -> None:
        if listener.fileno() >= 0:  # it may have been closed during a pause
            self._loop.add_reader(listener, self._accept, listener)

    def _accept(self, listener: socket.socket) -> None:
        """Accept one batch of connections, then pause if necessary. Meanwhile, new ones wait in the kernel's queue."""
        accepted = 0
        dropped = 0
        is_exhausted = False
        while accepted < self._batch and dropped < _MAX_DROPPED:
            try:
                sock = self._next_connection(listener)
            except BlockingIOError, ConnectionAbortedError:
                break
            except OSError:
                is_exhausted = True
                break
            if sock is None:
                dropped += 1
                continue
            accepted += 1
            task = self._loop.create_task(serve(sock, self._factory))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        if self._pacing is not None:
            pause = _PACED_PAUSE_S
            if is_exhausted and not self._pacing.free_descriptor():
                pause = _PACED_SHORTAGE_PAUSE_S
            cost = max(accepted, dropped * _PACED_BATCH // _MAX_DROPPED, 1)
            self._pause(listener, pause * cost)
        elif is_exhausted:
            self._pause(listener, _SHORTAGE_PAUSE_S)

    def _next_connection(self, listener: socket.socket) -> socket.socket | None:
        """Accept one connection. Return None if it was dropped.

        Raises: OSError.
        """
        sock, _ = listener.accept()
        if self._pacing is None:
            return sock
        # The last quarter of the descriptors is reserved for the node's files, its peers and health checks.
        # A new socket gets the lowest free number, so its number shows how many are in use.
        if sock.fileno() >= open_file_limit() * 3 // 4:
            sock.close()
            raise OSError(errno.EMFILE, "too many clients")
        sock.setblocking(False)
        if self._pacing.rejects_all or _is_abandoned(sock):
            sock.close()
            return None
        return sock

    def _pause(self, listener: socket.socket, seconds: float) -> None:
        self._loop.remove_reader(listener)
        self._loop.call_later(seconds, self._watch, listener)


async def serve(sock: socket.socket, factory: Factory) -> None:
    """Hand an accepted connection to the event loop."""
    try:
        sock.setblocking(False)
        await asyncio.get_running_loop().connect_accepted_socket(factory, sock)
    except OSError:  # some systems fail every call on a socket whose other end is gone
        sock.close()


def _is_abandoned(sock: socket.socket) -> bool:
    """Return whether the client has closed the connection without sending anything."""
    try:
        return not sock.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return False
    except OSError:
        return True
