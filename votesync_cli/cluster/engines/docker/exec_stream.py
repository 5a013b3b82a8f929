"""The connection to a command that `docker exec` has started: one socket for every kind of engine, and its frames."""

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from typing import Any

from docker.api.client import APIClient
from requests import Response

from votesync_cli.cluster.engines.docker.connection import NAMED_PIPE
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.errors import VotesyncError
from votesync_cli.support.debug_log import suppress_and_log

CHUNK_BYTES = 64 * 1024
_HEADER_BYTES = 8  # of a frame: the stream, three zeros, and the length
_STDOUT = 1
_last_upgrade = threading.local()


class ExecFrames:
    """Takes apart the output of `docker exec`, in pieces of any size. `stderr` collects the standard error."""

    def __init__(self) -> None:
        self.stderr = bytearray()
        self._rest = b""

    def decode(self, data: bytes) -> bytes:
        """Return the standard output in the frames that `data` completes."""
        self._rest += data
        output = b""
        while len(self._rest) >= (end := _HEADER_BYTES + int.from_bytes(self._rest[4:_HEADER_BYTES])):
            payload = self._rest[_HEADER_BYTES:end]
            if self._rest[0] == _STDOUT:
                output += payload
            else:
                self.stderr += payload
            self._rest = self._rest[end:]
        return output


def start_exec(api: APIClient, exec_id: str) -> contextlib.AbstractContextManager[socket.socket]:
    """Start a command that was created, and return a context with a socket that is connected to its input and its output."""
    return open_stream(api, lambda: api.exec_start(exec_id, socket=True))


@contextlib.contextmanager
def open_stream(api: APIClient, attach: Callable[[], Any]) -> Iterator[socket.socket]:
    """Yield a socket for the connection that `attach` gets from the SDK, and close that afterwards."""
    with hold_connection(api, attach) as connection, contextlib.ExitStack() as cleanup:
        sock = getattr(connection, "_sock", connection)
        cleanup.callback(_shut_down, sock)
        if api.base_url == NAMED_PIPE:
            sock = cleanup.enter_context(adapt_pipe(sock))
        yield sock


@contextlib.contextmanager
def hold_connection(api: APIClient, attach: Callable[[], Any]) -> Iterator[Any]:
    """Yield the connection that `attach` gets from the SDK. Close it afterwards, and also its HTTP response.

    The two refer to each other. If the garbage collector closes the connection first, the response prints a traceback.
    """
    if _note_upgrade not in api.hooks["response"]:
        api.hooks["response"].append(_note_upgrade)
    connection = attach()
    with contextlib.closing(_last_upgrade.response.raw):
        try:
            yield connection
        finally:
            if not isinstance(connection, socket.SocketIO):  # that is the response's own stream
                connection.close()


def _note_upgrade(response: Response, **_: object) -> None:
    if "Upgrade" in response.request.headers:
        _last_upgrade.response = response


def _shut_down(sock: socket.socket) -> None:
    """End a connection in both directions, unless it has ended."""
    with suppress_and_log(OSError, RuntimeError):  # RuntimeError: a named pipe that is closed already
        sock.shutdown(socket.SHUT_RDWR)


def adapt_pipe(pipe: Any) -> socket.socket:
    """Return a socket for the named pipe of Docker Desktop on Windows, which a selector cannot wait for."""
    ours, near = socket.socketpair()
    pipe.settimeout(None)

    def copy(source: Any, target: Any) -> None:
        buffer = bytearray(CHUNK_BYTES)
        with suppress_and_log(VotesyncError), translate_sdk_errors("copy"):  # the other side sees the connection end
            # The SDK opens the pipe for overlapped I/O. Its `recv_into` uses that, but its `recv` does not, and so cannot
            # reliably wait while another thread writes.
            while size := source.recv_into(buffer):
                target.sendall(bytes(buffer[:size]))
        if source is pipe:  # a command that reads no more input may still have output
            _shut_down(near)
            near.close()

    for ends in (pipe, near), (near, pipe):
        threading.Thread(target=copy, args=ends, name="tunnel-pipe", daemon=True).start()
    return ours
