"""Accepts connections, a few at a time: those that come leave time for the clients that are connected (rule 61)."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable

from node_runtime.net.listener import serve
from node_runtime.platform import most_descriptors
from node_runtime.protocol.config import Address

_AT_ONCE = 4
_MOST_GONE = 16  # those that have hung up already cost little, but nobody should wait in the queue behind thousands of them
_PAUSE_S = 0.001  # for each connection that was accepted, or for four that were gone
_NO_DESCRIPTOR_S = 0.5  # pause when the process has no descriptor left
_LISTEN_BACKLOG = 4096


class Acceptor:
    """Listens on an address. `make_room` closes a connection when there are no descriptors left; False if it cannot."""

    def __init__(self, address: Address, protocol: Callable[[], asyncio.BaseProtocol], make_room: Callable[[], bool]) -> None:
        self._address = address
        self._protocol = protocol
        self._make_room = make_room
        self._server: asyncio.Server | None = None
        self._listeners: list[socket.socket] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self.turns_away = False  # a fault: clients have to go to another node

    async def start(self) -> None:
        """Listen.

        Raises: OSError (port taken, no such address).
        """
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(self._protocol, self._address.host, self._address.port, start_serving=False)
        for bound in self._server.sockets:  # asyncio itself would accept all waiting connections at once
            listener = socket.socket(fileno=os.dup(bound.fileno()))
            listener.setblocking(False)
            listener.listen(_LISTEN_BACKLOG)
            self._listeners.append(listener)
            self._listen(listener)

    def close(self) -> None:
        """Stop listening."""
        for listener in self._listeners:
            asyncio.get_running_loop().remove_reader(listener)
            listener.close()
        if self._server is not None:
            self._server.close()

    @property
    def addresses(self) -> list[Address]:
        """Where it listens; the port is the real one where the configured one was 0."""
        sockets = self._server.sockets if self._server is not None else ()
        return [Address(*sock.getsockname()[:2]) for sock in sockets]

    def _listen(self, listener: socket.socket) -> None:
        if listener.fileno() >= 0:
            asyncio.get_running_loop().add_reader(listener, self._accept, listener)

    def _accept(self, listener: socket.socket) -> None:
        """Accept a few connections, then pause."""
        loop = asyncio.get_running_loop()
        loop.remove_reader(listener)
        pause, taken, gone = _PAUSE_S, 0, 0
        while taken < _AT_ONCE and gone < _MOST_GONE:
            try:
                sock = _accept_one(listener)
            except (BlockingIOError, ConnectionAbortedError):
                break
            except OSError:  # no descriptor is left for clients
                pause = _PAUSE_S if self._make_room() else _NO_DESCRIPTOR_S
                break
            if self.turns_away or _is_gone(sock):
                sock.close()
                gone += 1
                continue
            taken += 1
            task = loop.create_task(serve(sock, self._protocol))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        loop.call_later(pause * max(taken, gone * _AT_ONCE // _MOST_GONE, 1), self._listen, listener)


def _accept_one(listener: socket.socket) -> socket.socket:
    """The next connection. The last quarter of the descriptors is for the node's files, its peers and healthchecks.

    Raises: OSError.
    """
    sock, _ = listener.accept()
    if sock.fileno() >= most_descriptors() * 3 // 4:  # always the lowest free number
        sock.close()
        raise OSError(errno.EMFILE, "too many clients")
    sock.setblocking(False)
    return sock


def _is_gone(sock: socket.socket) -> bool:
    """Whether the client has hung up without a word."""
    try:
        return not sock.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return False
    except OSError:
        return True
