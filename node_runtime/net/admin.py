"""The admin socket: JSON Lines over a UNIX socket, for `ctl`, healthchecks and the CLI.

Only the node's own user can open it, in `control.own_place` or in the data directory. It never opens a port.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import stat
from typing import Any, Protocol, cast

from node_runtime.net.control import SOCKET, own_place, reachable
from node_runtime.net.listener import Listener
from node_runtime.protocol.config import NodeConfig

MAX_LINE = 64 * 1024
MAX_CONNECTIONS = 32
MAX_UNREAD = 4 * 1024 * 1024  # bytes of unread replies per connection
LINE_SECONDS = 10.0


class AdminPort(Protocol):
    """What the driver implements for the admin socket. An exception in any of these ends the process (rule 54)."""

    def status(self) -> dict[str, Any]:
        """The node's state, for people and programs."""

    def health(self) -> tuple[bool, str]:
        """Whether the node can decide now (rule 55), and why not."""

    def members(self, request: dict[str, Any]) -> dict[str, Any]:
        """Carry out `{"op": "members" | "lead", …}`; a refusal is `{"ok": false, "error": …}`."""

    def fault(self, request: dict[str, Any]) -> dict[str, Any]:
        """Carry out `{"op": "fault" | "faults" | "heal", …}`; a refusal is `{"ok": false, "error": …}`."""


class Admin:
    """Listens on the admin socket of a node."""

    def __init__(self, config: NodeConfig, port: AdminPort, *, line_seconds: float = LINE_SECONDS) -> None:
        self.line_seconds = line_seconds
        self._data_dir = config.data_dir
        self._port = port
        self._listener: Listener | None = None
        self._open: dict[_Asker, None] = {}  # oldest first

    def start(self) -> None:
        """Bind the socket, replacing a stale one left by a killed node.

        Raises: OSError when it cannot be bound or another process listens on it.
        """
        loop = asyncio.get_running_loop()
        self._listener = Listener(lambda: _Asker(self, loop), bind_sockets(self._data_dir))

    def close(self) -> None:
        """Stop listening and remove the socket."""
        if self._listener is None:
            return
        self._listener.close()
        for asker in list(self._open):
            asker.hang_up()
        self._listener = None
        remove_socket(self._data_dir)

    def answer(self, line: bytes) -> dict[str, Any]:
        """The reply to one line. Never raises: an invalid request gets an error as its reply."""
        try:
            request = json.loads(line)
        except (ValueError, RecursionError):
            return {"ok": False, "error": "not valid JSON"}
        op = request.get("op") if isinstance(request, dict) else None
        if op == "status":
            return {"ok": True, **self._port.status()}
        if op == "health":
            healthy, why = self._port.health()
            return {"ok": healthy, "healthy": healthy, "why": why}
        if op in ("fault", "faults", "heal"):
            return self._port.fault(request)
        if op in ("members", "lead"):
            return self._port.members(request)
        return {"ok": False, "error": f"op is {op!r}. It must be status, health, members, lead, fault, faults or heal."}

    def admit(self, asker: _Asker) -> None:
        """Accept a new connection; above the limit close the oldest, so that idle ones cannot lock anybody out."""
        self._open[asker] = None
        if len(self._open) > MAX_CONNECTIONS:
            next(iter(self._open)).hang_up()

    def forget(self, asker: _Asker) -> None:
        """A connection has ended."""
        self._open.pop(asker, None)


def bind_sockets(data_dir: str) -> list[socket.socket]:
    """Bind the admin socket, and make `data_dir`/admin.sock lead to it too, where programs for 0.1.0 look for it.

    That path is a second socket if possible: unlike a link into /tmp, it also works from outside a container.

    Raises: OSError when the first socket cannot be bound or another process listens on it.
    """
    first = _bind_first_socket(data_dir)
    target = f"{own_place(data_dir)}/{SOCKET}"
    if first.getsockname() != target:  # it is in `data_dir` already
        return [first]
    path = os.path.join(data_dir, SOCKET)
    second = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        _bind(second, data_dir)
    except OSError:  # a directory that a virtual machine shares refuses sockets
        second.close()
        with contextlib.suppress(OSError):  # it may refuse links too; votesync itself needs neither
            os.symlink(target, path)
        return [first]
    return [first, second]


def _bind_first_socket(data_dir: str) -> socket.socket:
    """The socket for whoever asks the node in `data_dir`; it replaces a stale one left by a killed process.

    The socket is in `own_place`; or in `data_dir` if /tmp cannot be used, because it is read-only, full, or somebody else has
    made a directory of that name.

    Raises: OSError when it cannot be bound or another process listens on it.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        try:
            _bind(sock, _private(own_place(data_dir)))
        except FileExistsError:
            raise
        except OSError:
            _bind(sock, data_dir)
    except BaseException:
        sock.close()
        raise
    return sock


def remove_socket(data_dir: str) -> None:
    """Remove the sockets of a process that ends."""
    place = own_place(data_dir)
    for directory in (place, data_dir):
        path = f"{directory}/{SOCKET}"
        with contextlib.suppress(OSError):  # it may never have been made, or somebody has removed it
            if not os.path.isfile(path):
                os.unlink(path)
    with contextlib.suppress(OSError):
        os.rmdir(place)


def _private(directory: str) -> str:
    """Make a directory that only this user can enter.

    Raises: OSError, also where it is another user's.
    """
    with contextlib.suppress(FileExistsError):
        os.mkdir(directory, 0o700)
    status = os.lstat(directory)
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o077:
        raise PermissionError(f"{directory} is not this user's own")
    return directory


def _bind(sock: socket.socket, directory: str) -> None:
    """Make the socket, for this user only from the first moment on: some mounts refuse to change its mode later."""
    with reachable(directory) as path:
        if os.path.islink(path) and not os.path.exists(path):  # a killed node's link to a socket that is gone
            os.unlink(path)
        _clear(path)
        before = os.umask(0o177)
        try:
            sock.bind(path)
        finally:
            os.umask(before)


class _Asker(asyncio.Protocol):
    """One connection to the admin socket."""

    def __init__(self, admin: Admin, loop: asyncio.AbstractEventLoop) -> None:
        self._admin = admin
        self._loop = loop
        self._wire: asyncio.Transport | None = None
        self._rest = b""
        self._deadline: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._wire = cast(asyncio.Transport, transport)  # uvloop's transport has the same methods but another base class
        self._admin.admit(self)
        self._watch()

    def data_received(self, data: bytes) -> None:
        *lines, self._rest = (self._rest + data).split(b"\n")
        if len(self._rest) > MAX_LINE or any(len(line) > MAX_LINE for line in lines):
            self._reply({"ok": False, "error": f"a line is longer than {MAX_LINE} bytes"})
            self._close()
            return
        for line in filter(None, lines):
            try:
                reply = self._admin.answer(line)
            except OSError as error:  # from the driver; asyncio would take it for a socket error and hide it (rule 54)
                self._loop.call_exception_handler({"message": "an admin request failed", "exception": error})
                self.hang_up()
                return
            self._reply(reply)
        self._watch()

    def connection_lost(self, exc: Exception | None) -> None:
        self._wire = None
        self._admin.forget(self)
        if self._deadline is not None:
            self._deadline.cancel()

    def hang_up(self) -> None:
        """End the connection at once."""
        self._admin.forget(self)
        if self._wire is not None:
            self._wire.abort()

    def _reply(self, reply: dict[str, Any]) -> None:
        if self._wire is None or self._wire.is_closing():
            return
        self._wire.write(json.dumps(reply, separators=(",", ":"), ensure_ascii=False).encode() + b"\n")
        if self._wire.get_write_buffer_size() > MAX_UNREAD:
            self.hang_up()

    def _close(self) -> None:
        if self._wire is not None:
            self._wire.close()

    def _watch(self) -> None:
        """Set a deadline for the first line, and for the rest of any line that has begun (rule 52)."""
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self._loop.call_later(self._admin.line_seconds, self.hang_up)


def _clear(path: str) -> None:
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
