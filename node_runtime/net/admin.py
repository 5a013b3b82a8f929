"""The admin socket: JSON Lines over a UNIX socket, for `ctl`, health checks and the CLI.

The socket is in `admin_client.socket_directory` or in the data directory, and only the node's own user can open it.
It never opens a TCP port.
"""

import asyncio
import contextlib
import json
import os
import socket
import stat
from typing import Any, Protocol, cast

from node_runtime.net.admin_client import SOCKET_NAME, short_socket_path, socket_directory
from node_runtime.net.listener import Listener
from node_runtime.protocol.config import NodeConfig

MAX_LINE = 64 * 1024
MAX_CONNECTIONS = 32
MAX_UNREAD = 4 * 1024 * 1024  # bytes of unread replies per connection
LINE_SECONDS = 10.0


class AdminBackend(Protocol):
    """What the admin socket needs from the node. An exception in any of these methods ends the process (invariant 54)."""

    def status(self) -> dict[str, Any]:
        """Return the node's status."""

    def health(self) -> tuple[bool, str]:
        """Return whether the node can get messages decided now (invariant 55), and the reason if it cannot."""

    def members(self, request: dict[str, Any]) -> dict[str, Any]:
        """Carry out `{"op": "members" | "lead", …}`; a refusal is `{"ok": false, "error": …}`."""

    def fault(self, request: dict[str, Any]) -> dict[str, Any]:
        """Carry out `{"op": "fault" | "faults" | "heal", …}`; a refusal is `{"ok": false, "error": …}`."""


class AdminServer:
    """Listens on the admin socket of a node."""

    def __init__(self, config: NodeConfig, backend: AdminBackend, *, line_seconds: float = LINE_SECONDS) -> None:
        self.line_seconds = line_seconds
        self._data_dir = config.data_dir
        self._backend = backend
        self._listener: Listener | None = None
        self._connections: dict[_AdminConnection, None] = {}  # oldest first

    def start(self) -> None:
        """Bind the socket, replacing a stale one left by a killed node.

        Raises: OSError when it cannot be bound or another process listens on it.
        """
        loop = asyncio.get_running_loop()
        self._listener = Listener(lambda: _AdminConnection(self, loop), [bind_socket(self._data_dir)])

    def close(self) -> None:
        """Stop listening and remove the socket."""
        if self._listener is None:
            return
        self._listener.close()
        for connection in list(self._connections):
            connection.abort()
        self._listener = None
        remove_socket(self._data_dir)

    def answer(self, line: bytes) -> dict[str, Any]:
        """Return the reply to one request line. An invalid request gets an error reply."""
        try:
            request = json.loads(line)
        except ValueError, RecursionError:
            return {"ok": False, "error": "not valid JSON"}
        op = request.get("op") if isinstance(request, dict) else None
        if op == "status":
            return {"ok": True, **self._backend.status()}
        if op == "health":
            healthy, why = self._backend.health()
            return {"ok": healthy, "healthy": healthy, "why": why}
        if op in ("fault", "faults", "heal"):
            return self._backend.fault(request)
        if op in ("members", "lead"):
            return self._backend.members(request)
        return {"ok": False, "error": f"op is {op!r}. It must be status, health, members, lead, fault, faults or heal."}

    def admit(self, connection: _AdminConnection) -> None:
        """Register a new connection. Above the limit, close the oldest, so that idle ones cannot lock anybody out."""
        self._connections[connection] = None
        if len(self._connections) > MAX_CONNECTIONS:
            next(iter(self._connections)).abort()

    def forget(self, connection: _AdminConnection) -> None:
        """Unregister a connection that has closed."""
        self._connections.pop(connection, None)


def bind_socket(data_dir: str) -> socket.socket:
    """Bind the admin socket of the node in `data_dir`, replacing a stale one left by a killed process.

    The socket is in `socket_directory`. It is in `data_dir` instead if /tmp is read-only or full, or if another user has
    created a directory of that name.

    Raises: OSError when it cannot be bound or another process listens on it.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        try:
            _bind(sock, _make_private_directory(socket_directory(data_dir)))
        except FileExistsError:
            raise
        except OSError:
            _bind(sock, data_dir)
    except BaseException:
        sock.close()
        raise
    return sock


def remove_socket(data_dir: str) -> None:
    """Remove the admin socket from both of its possible places when the process exits."""
    socket_dir = socket_directory(data_dir)
    for directory in (socket_dir, data_dir):
        path = f"{directory}/{SOCKET_NAME}"
        with contextlib.suppress(OSError):  # it may never have been created, or have been removed already
            if not os.path.isfile(path):
                os.unlink(path)
    with contextlib.suppress(OSError):
        os.rmdir(socket_dir)


def _make_private_directory(directory: str) -> str:
    """Create a directory that only this user can enter, and return its path.

    Raises: OSError, also if it belongs to another user.
    """
    with contextlib.suppress(FileExistsError):
        os.mkdir(directory, 0o700)
    status = os.lstat(directory)
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o077:
        raise PermissionError(f"{directory} is not this user's own")
    return directory


def _bind(sock: socket.socket, directory: str) -> None:
    """Bind the socket with mode 0600 from the start, since some mounts do not allow changing the mode later."""
    with short_socket_path(directory) as path:
        if os.path.islink(path) and not os.path.exists(path):  # a killed node's link to a socket that is gone
            os.unlink(path)
        _remove_stale_socket(path)
        old_umask = os.umask(0o177)
        try:
            sock.bind(path)
        finally:
            os.umask(old_umask)


class _AdminConnection(asyncio.Protocol):
    """One connection to the admin socket."""

    def __init__(self, admin: AdminServer, loop: asyncio.AbstractEventLoop) -> None:
        self._admin = admin
        self._loop = loop
        self._transport: asyncio.Transport | None = None
        self._partial_line = b""
        self._deadline: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transport has the same methods but another base class
        self._admin.admit(self)
        self._reset_deadline()

    def data_received(self, data: bytes) -> None:
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        if len(self._partial_line) > MAX_LINE or any(len(line) > MAX_LINE for line in lines):
            self._reply({"ok": False, "error": f"a line is longer than {MAX_LINE} bytes"})
            self._close()
            return
        for line in filter(None, lines):
            try:
                reply = self._admin.answer(line)
            except OSError as error:  # from the node; asyncio would hide it as a socket error (invariant 54)
                self._loop.call_exception_handler({"message": "an admin request failed", "exception": error})
                self.abort()
                return
            self._reply(reply)
        self._reset_deadline()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._admin.forget(self)
        if self._deadline is not None:
            self._deadline.cancel()

    def abort(self) -> None:
        """Close the connection immediately."""
        self._admin.forget(self)
        if self._transport is not None:
            self._transport.abort()

    def _reply(self, reply: dict[str, Any]) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        self._transport.write(json.dumps(reply, separators=(",", ":"), ensure_ascii=False).encode() + b"\n")
        if self._transport.get_write_buffer_size() > MAX_UNREAD:
            self.abort()

    def _close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def _reset_deadline(self) -> None:
        """Restart the deadline for the next line, so that idle or slow connections are closed (invariant 52)."""
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self._loop.call_later(self._admin.line_seconds, self.abort)


def _remove_stale_socket(path: str) -> None:
    """Remove a stale socket; leave anything else alone.

    Raises: OSError when the path is not a socket, or somebody listens on it.
    """
    try:
        if not stat.S_ISSOCK(os.lstat(path).st_mode):
            raise FileExistsError(f"{path} is not a socket. Move it away.")
    except FileNotFoundError:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.settimeout(1.0)
        try:
            probe.connect(path)
        except ConnectionRefusedError:
            os.unlink(path)
            return
    raise FileExistsError(f"another node answers on {path}. Stop it first, or use another DATA_DIR.")
