"""`python -m node_runtime supervise COMMAND…`: the parent process of a service on another host.

It starts the command and writes its output to a file. For the operator, it does what Docker Swarm cannot do on another host:
send signals, read the log, transfer files, and run commands next to the service (docs/internals/node-protocols.md).
It keeps answering while the service is paused or has exited.

Everything is stored under `STATE_DIR`, the service's only volume: the directories for the journal and the file, and
`log-<RUN>`, which is limited to about `LOG_BYTES`. If `START_IF` names a file there that is missing, the command starts only on
the operator's request. This is because a lost volume comes back empty, and a node without its journal must not vote as if it
were new.
"""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from node_runtime.disk.shared_file import REPLACED_MARKER
from node_runtime.disk.storage import OsStorage, create_durably, make_dir, open_file, write_all
from node_runtime.errors import ConfigError, NodeError
from node_runtime.net import admin_client
from node_runtime.platform import RESOURCE_ERRORS, seek_data
from node_runtime.protocol.config import Address, NodeConfig, tls_files
from node_runtime.protocol.layout import MARKER_DIR
from node_runtime.supervisor.bounded_log import CHECK_SECONDS, BoundedLog, read_log_limit
from node_runtime.supervisor.port import OperatorPort, Reply

CHUNK_SIZE = 4 * 1024 * 1024  # bytes of a file in one reply
LOG_PREFIX = "log-"
_GRACE_S = 4.0  # seconds between SIGTERM and SIGKILL when the container is stopped; Docker allows a second more
_POLL_S = 0.02
_CONNECT_S = 3.0
_PROGRAMS = ("client", "bench", "ctl")  # what may be run next to the service


class RequestRefused(Exception):
    """The request is invalid, or not possible in the service's current state."""


class Child:
    """The supervised program. Its output is appended to `log`, across restarts."""

    def __init__(self, command: Sequence[str], log: Path) -> None:
        self._command = command
        self._log = log
        self._process: subprocess.Popen[bytes] | None = None
        self._is_paused = False
        self._lock = threading.RLock()
        self.started = 0.0

    @property
    def state(self) -> str:
        """The state, as Docker names it: created, running, paused or exited."""
        if self._process is None:
            return "created"
        if self._process.poll() is not None:
            return "exited"
        return "paused" if self._is_paused else "running"

    @property
    def exit_code(self) -> int | None:
        """The exit code as Docker reports it (137 after SIGKILL), or None if the program has not exited."""
        if self._process is None:
            return None
        code = self._process.poll()
        if code is not None and code < 0:  # killed by signal -code
            return 128 - code
        return code

    @property
    def pid(self) -> int | None:
        """The process id, or None if there is no process."""
        if self._process is None or self._process.poll() is not None:
            return None
        return self._process.pid

    def start(self) -> None:
        """Start the program unless it is running.

        Raises: RequestRefused if it is paused or there is no command, OSError.
        """
        with self._lock:
            if not self._command:
                raise RequestRefused("there is nothing to start")
            if self.state == "paused":
                raise RequestRefused("it is paused")
            if self.state != "running":
                with self._log.open("ab", buffering=0) as log:
                    self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
                self._is_paused = False
                self.started = time.time()

    def signal(self, number: signal.Signals) -> None:
        """Send a signal. SIGSTOP and SIGCONT have taken effect when this returns.

        Raises: RequestRefused if the program is not running.
        """
        with self._lock:
            if self._process is None or self.state not in {"running", "paused"}:
                raise RequestRefused("it is not running")
            self._process.send_signal(number)
            if number == signal.SIGSTOP:
                os.waitid(os.P_PID, self._process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            if number in {signal.SIGSTOP, signal.SIGCONT}:
                self._is_paused = number == signal.SIGSTOP

    def stop(self, grace: float) -> None:
        """Send SIGTERM, even to a paused program, then SIGKILL after `grace` seconds. Wait until it has exited."""
        process = self._process
        if process is None:
            return
        with contextlib.suppress(RequestRefused):  # it has exited already
            self.signal(signal.SIGTERM)
            self.signal(signal.SIGCONT)
        try:
            process.wait(grace)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def kill(self) -> None:
        """Send SIGKILL, and wait until the program has exited.

        Raises: RequestRefused if it is not running.
        """
        self.signal(signal.SIGKILL)
        assert self._process is not None  # or `signal` would have raised
        self._process.wait()


class Supervisor:
    """Handles the operator's requests. `answer` is called from several threads."""

    def __init__(self, root: Path, child: Child, log: Path, bounded: BoundedLog, environment: Mapping[str, str]) -> None:
        self._root = root.resolve()
        self._child = child
        self._log = log
        self._bounded = bounded
        self._environment = environment
        self._handlers: dict[str, Callable[[dict[str, object], bytes], Reply]] = {
            "look": self._inspect,
            "start": self._start,
            "stop": lambda request, _body: self._apply(lambda: child.stop(_parse_seconds(request, 10.0))),
            "kill": lambda _request, _body: self._apply(child.kill),
            "pause": lambda _request, _body: self._apply(lambda: child.signal(signal.SIGSTOP)),
            "unpause": lambda _request, _body: self._apply(lambda: child.signal(signal.SIGCONT)),
            "admin": self._forward_to_admin,
            "files": self._list_files,
            "read": self._read,
            "write": self._write,
            "run": self._run,
            "reach": self._check_reachable,
            "clear": self._clear,
        }

    def answer(self, request: dict[str, object], body: bytes) -> Reply:
        """Return the reply to one request. A failure is returned as `{"ok": false, "error": …}`."""
        handler = self._handlers.get(str(request.get("op")))
        if handler is None:
            return {"ok": False, "error": f"op is {request.get('op')!r}. It must be one of {', '.join(self._handlers)}."}, b""
        try:
            return handler(request, body)
        except (RequestRefused, OSError, ValueError, TypeError) as error:
            return {"ok": False, "error": str(error) or type(error).__name__, "kind": type(error).__name__}, b""

    def _apply(self, action: Callable[[], None]) -> Reply:
        action()
        return self._inspect({}, b"")

    def _start(self, request: dict[str, object], _body: bytes) -> Reply:
        """Start the service. With `joins`, mark a new node as a replacement, so that it does not act as a founding member."""
        if request.get("joins") is True and self._child.state == "created":
            storage = OsStorage()
            env = self._environment
            marker_dir = f"{env['SHARED_DIR']}/{MARKER_DIR}/{env['CLUSTER']}"
            make_dir(storage, marker_dir)
            storage.close(create_durably(storage, marker_dir, f"node_{env['ID']}", REPLACED_MARKER))
        return self._apply(self._child.start)

    def _inspect(self, _request: dict[str, object], _body: bytes) -> Reply:
        child = self._child
        size = self._log.stat().st_size if self._log.exists() else 0
        status = {"state": child.state, "exit_code": child.exit_code, "pid": child.pid, "started": child.started}
        return {"ok": True, **status, "log": self._log.name, "log_size": size, "thinned": self._bounded.thinned}, b""

    def _forward_to_admin(self, request: dict[str, object], _body: bytes) -> Reply:
        """Pass a request on to the node's admin socket."""
        if self._child.state != "running":
            raise RequestRefused(f"it is {self._child.state}")
        admin_request = request.get("request")
        if not isinstance(admin_request, dict):
            raise ValueError("`request` must be an object")
        return {
            "ok": True,
            "answer": admin_client.send_request(self._environment["DATA_DIR"], admin_request, _parse_seconds(request, 5.0)),
        }, b""

    def _list_files(self, _request: dict[str, object], _body: bytes) -> Reply:
        """List every regular file, with its size and its modification time in nanoseconds."""
        files = []
        for directory, _, names in os.walk(self._root):
            for name in names:
                path = Path(directory, name)
                with contextlib.suppress(FileNotFoundError):  # renamed or removed just now
                    if path.is_file() and not path.is_symlink():
                        file_stat = path.stat()
                        files.append([str(path.relative_to(self._root)), file_stat.st_size, file_stat.st_mtime_ns])
        return {"ok": True, "files": sorted(files)}, b""

    def _read(self, request: dict[str, object], _body: bytes) -> Reply:
        """Return a chunk of a file. A hole at `start` is skipped, and trailing zeros are left out of the body.

        If there is no data at `start` yet, wait for up to `wait` seconds.
        """
        path = self._resolve_file(request)
        start = int(str(request.get("start", 0)))
        deadline = time.monotonic() + min(_parse_seconds(request, 0.0, "wait"), 10.0)
        while path.stat().st_size <= start and time.monotonic() < deadline and self._child.state in {"running", "paused"}:
            time.sleep(_POLL_S)
        with path.open("rb") as stream:
            start = seek_data(stream, start)
            chunk = stream.read(CHUNK_SIZE)
        return {"ok": True, "start": start, "length": len(chunk)}, chunk.rstrip(b"\0")

    def _write(self, request: dict[str, object], body: bytes) -> Reply:
        """Write part of a file for a service that has never run: `body`, padded with zeros to `length` bytes.

        The file has a temporary name until the `last` part is on disk.
        """
        if self._child.state != "created":
            raise RequestRefused(f"it is {self._child.state}")
        path = self._resolve_file(request)
        if path == self._root:
            raise ValueError("`file` must name a file")
        start = int(str(request.get("start", 0)))
        length = int(str(request.get("length", len(body))))
        storage = OsStorage()
        make_dir(storage, str(path.parent))
        with open_file(storage, f"{path}.tmp", create=True) as handle:
            storage.truncate(handle, start)
            if length:
                storage.allocate(handle, start + length)
            write_all(storage, handle, body, start)
            storage.fdatasync(handle)
        if request.get("last") is True:
            storage.rename(f"{path}.tmp", str(path))
            storage.fsync_dir(str(path.parent))
        return {"ok": True}, b""

    def _resolve_file(self, request: dict[str, object]) -> Path:
        path = (self._root / str(request.get("file"))).resolve()
        if not path.is_relative_to(self._root):
            raise ValueError("this file is not the service's")
        return path

    def _run(self, request: dict[str, object], _body: bytes) -> Reply:
        """Run one of votesync's own programs with the service's environment."""
        args = request.get("command")
        if not isinstance(args, list) or not args or args[0] not in _PROGRAMS:
            raise ValueError(f"only {', '.join(_PROGRAMS)} can be run")
        command = [sys.executable, "-m", "node_runtime", *map(str, args)]
        try:
            result = subprocess.run(
                command, input=b"", capture_output=True, timeout=_parse_seconds(request, 10.0), env=self._environment
            )
        except subprocess.TimeoutExpired:
            return {"ok": False, "error": "it did not finish in time", "kind": "TimeoutError"}, b""
        return {"ok": True, "code": result.returncode, "stdout": len(result.stdout)}, result.stdout + result.stderr

    def connect_to_node(self) -> socket.socket:
        """Return a connection to the client port of this service's node.

        Raises: OSError if the service is no node, or does not listen.
        """
        try:
            port = NodeConfig.from_env(self._environment).client_address.port
        except NodeError:
            raise OSError("this service is not a node") from None
        connection = socket.create_connection(("127.0.0.1", port), _CONNECT_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def _check_reachable(self, request: dict[str, object], _body: bytes) -> Reply:
        """Check that a TCP port can be reached from this host.

        Raises: OSError if it cannot.
        """
        address = (str(request.get("host")), int(str(request.get("port"))))
        with socket.create_connection(address, _parse_seconds(request, 3.0)):
            return {"ok": True}, b""

    def _clear(self, _request: dict[str, object], _body: bytes) -> Reply:
        """Remove everything but the log."""
        if self._child.state in {"running", "paused"}:
            raise RequestRefused("it is running")
        for path in self._root.iterdir():
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            elif path != self._log:
                path.unlink()
        return {"ok": True}, b""


def _parse_seconds(request: dict[str, object], default: float, name: str = "timeout") -> float:
    """Return a duration from a request, clamped to between zero and one day."""
    seconds = float(str(request.get(name, default)))
    return min(max(seconds, 0.0), 86_400.0)


def main(command: Sequence[str], env: Mapping[str, str]) -> int:
    """Supervise the command until SIGTERM or SIGINT. The exit codes are those of a node."""
    ended = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ended.set())
    try:
        child, log = _set_up(command, env)
    except NodeError as error:
        sys.stderr.write(f"votesync supervisor: {error}\n")
        return error.exit_code
    except OSError as error:
        sys.stderr.write(f"votesync supervisor: {error}. Check STATE_DIR and SUPERVISOR_PORT.\n")
        return 4
    while not ended.wait(CHECK_SECONDS):
        try:
            log.thin()
        except OSError as error:
            if error.errno in RESOURCE_ERRORS:
                continue
            sys.stderr.write(f"votesync supervisor: cannot limit the size of the log: {error}\n")
            ended.wait()
    child.stop(_GRACE_S)
    return 0


def _set_up(command: Sequence[str], env: Mapping[str, str]) -> tuple[Child, BoundedLog]:
    port = env.get("SUPERVISOR_PORT", "")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise ConfigError("SUPERVISOR_PORT", port, "a port")
    root = Path(env.get("STATE_DIR") or "/var/lib/votesync")
    run = env.get("RUN") or "0"
    log = root / f"{LOG_PREFIX}{run}"
    root.mkdir(parents=True, exist_ok=True)
    for old in root.glob(f"{LOG_PREFIX}*"):
        if old != log:
            old.unlink()  # of a service that was removed
    child = Child(command, log)
    bounded = BoundedLog(log, read_log_limit(env))
    address = Address(env.get("BIND", "127.0.0.1"), int(port))
    supervisor = Supervisor(root, child, log, bounded, env)
    operator_port = OperatorPort(
        address, env.get("CLUSTER", "votesync"), tls_files(env), supervisor.answer, supervisor.connect_to_node
    )
    required_file = env.get("START_IF")
    if command and (not required_file or (root / required_file).exists()):
        child.start()
    operator_port.open()
    return child, bounded
