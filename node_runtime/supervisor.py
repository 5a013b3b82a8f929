"""The parent of a service on another host: `python -m node_runtime supervise COMMAND…`.

It starts the command, keeps its output in a file, and does for the operator what Docker Swarm cannot do on another host:
signals, the log, files, and commands beside the service (docs/PROTOCOL.md, operator port). It answers while the service is
paused or has ended.

Everything lies below `STATE_DIR`, the one volume of the service: `log-<RUN>`, of which about `LOG_BYTES` are kept, and
directories for the journal and the file. If
`START_IF` names a file there that is missing, only the operator starts the command: a volume that was lost comes back empty,
and a node without its journal must not vote as if it were new.
"""

from __future__ import annotations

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

from node_runtime.bounded_log import CHECK_SECONDS, BoundedLog, log_bytes, next_data
from node_runtime.disk.shared_file import MARK_DIR, REPLACED
from node_runtime.disk.storage import OsStorage, create_durably, make_dir, opened, write_all
from node_runtime.errors import ConfigError, NodeError
from node_runtime.net import control
from node_runtime.net.operator_port import OperatorPort, Reply
from node_runtime.platform import SHORTAGES
from node_runtime.protocol.config import Address, tls_files

PIECE = 4 * 1024 * 1024  # bytes of a file in one reply
LOG = "log-"
_GRACE = 4.0  # seconds between SIGTERM and SIGKILL when the container is stopped; Docker allows a second more
_POLL = 0.02
_PROGRAMS = ("client", "bench", "ctl")  # what may be run beside the service


class RequestRefused(Exception):
    """The service is not in a state for that, or the request makes no sense."""


class Child:
    """The supervised program. `log` gets all that it writes, across restarts."""

    def __init__(self, command: Sequence[str], log: Path) -> None:
        self._command = command
        self._log = log
        self._process: subprocess.Popen[bytes] | None = None
        self._is_paused = False
        self._lock = threading.RLock()
        self.started = 0.0

    @property
    def state(self) -> str:
        """In docker's words: created, running, paused or exited."""
        if self._process is None:
            return "created"
        if self._process.poll() is not None:
            return "exited"
        return "paused" if self._is_paused else "running"

    @property
    def exit_code(self) -> int | None:
        """As in docker: 137 after SIGKILL."""
        code = self._process.poll() if self._process is not None else None
        return code if code is None or code >= 0 else 128 - code

    @property
    def pid(self) -> int | None:
        """The process, while there is one."""
        return self._process.pid if self._process is not None and self._process.poll() is None else None

    def start(self) -> None:
        """Start it unless it runs.

        Raises: Refused where it is paused, OSError.
        """
        with self._lock:
            if self.state == "paused" or not self._command:
                raise RequestRefused("it is paused" if self._command else "there is nothing to start")
            if self.state != "running":
                with self._log.open("ab", buffering=0) as log:
                    self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
                self._is_paused, self.started = False, time.time()

    def signal(self, number: signal.Signals) -> None:
        """Send a signal; SIGSTOP and SIGCONT have taken effect when this returns.

        Raises: Refused where it does not run.
        """
        with self._lock:
            if self._process is None or self.state not in {"running", "paused"}:
                raise RequestRefused("it is not running")
            self._process.send_signal(number)
            if number == signal.SIGSTOP:
                os.waitid(os.P_PID, self._process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            if number in {signal.SIGSTOP, signal.SIGCONT}:
                self._is_paused = number == signal.SIGSTOP

    def end(self, grace: float) -> None:
        """SIGTERM, for a paused one too, then SIGKILL after `grace` seconds; returns when it has ended."""
        process = self._process
        if process is None:
            return
        with contextlib.suppress(RequestRefused):  # it has ended by itself
            self.signal(signal.SIGTERM)
            self.signal(signal.SIGCONT)
        try:
            process.wait(grace)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def kill(self) -> None:
        """SIGKILL; returns when it has ended.

        Raises: Refused where it does not run.
        """
        self.signal(signal.SIGKILL)
        assert self._process is not None  # it has got the signal
        self._process.wait()


class Supervisor:
    """Carries out what the operator asks for. `answer` is called by several threads."""

    def __init__(self, root: Path, child: Child, log: Path, bounded: BoundedLog, environment: Mapping[str, str]) -> None:
        self._root = root.resolve()
        self._child = child
        self._log = log
        self._bounded = bounded
        self._environment = environment
        self._deeds: dict[str, Callable[[dict[str, object], bytes], Reply]] = {
            "look": self._look,
            "start": self._start,
            "stop": lambda request, _body: self._done(lambda: child.end(_seconds(request, 10.0))),
            "kill": lambda _request, _body: self._done(child.kill),
            "pause": lambda _request, _body: self._done(lambda: child.signal(signal.SIGSTOP)),
            "unpause": lambda _request, _body: self._done(lambda: child.signal(signal.SIGCONT)),
            "admin": self._admin,
            "files": self._files,
            "read": self._read,
            "write": self._write,
            "run": self._run,
            "reach": self._reach,
            "clear": self._clear,
        }

    def answer(self, request: dict[str, object], body: bytes) -> Reply:
        """The reply to one request; what cannot be done is `{"ok": false, "error": …}`."""
        deed = self._deeds.get(str(request.get("op")))
        if deed is None:
            return {"ok": False, "error": f"op is {request.get('op')!r}. It must be one of {', '.join(self._deeds)}."}, b""
        try:
            return deed(request, body)
        except (RequestRefused, OSError, ValueError, TypeError) as error:
            return {"ok": False, "error": str(error) or type(error).__name__, "kind": type(error).__name__}, b""

    def _done(self, deed: Callable[[], None]) -> Reply:
        deed()
        return self._look({}, b"")

    def _start(self, request: dict[str, object], _body: bytes) -> Reply:
        """Start the service. `joins`: a node's new journal takes the place of another one, so it is no first member."""
        if request.get("joins") is True and self._child.state == "created":
            storage, inherited = OsStorage(), self._environment
            marks = f"{inherited['SHARED_DIR']}/{MARK_DIR}/{inherited['CLUSTER']}"
            make_dir(storage, marks)
            storage.close(create_durably(storage, marks, f"node_{inherited['ID']}", REPLACED))
        return self._done(self._child.start)

    def _look(self, _request: dict[str, object], _body: bytes) -> Reply:
        child = self._child
        size = self._log.stat().st_size if self._log.exists() else 0
        facts = {"state": child.state, "exit_code": child.exit_code, "pid": child.pid, "started": child.started}
        return {"ok": True, **facts, "log": self._log.name, "log_size": size, "thinned": self._bounded.thinned}, b""

    def _admin(self, request: dict[str, object], _body: bytes) -> Reply:
        """Pass a request on to the node's admin socket."""
        if self._child.state != "running":
            raise RequestRefused(f"it is {self._child.state}")
        asked = request.get("request")
        if not isinstance(asked, dict):
            raise ValueError("`request` must be an object")
        return {"ok": True, "answer": control.ask(self._environment["DATA_DIR"], asked, _seconds(request, 5.0))}, b""

    def _files(self, _request: dict[str, object], _body: bytes) -> Reply:
        """Every regular file, with its size and the time of its last change in nanoseconds."""
        files = []
        for directory, _, names in os.walk(self._root):
            for name in names:
                path = Path(directory, name)
                with contextlib.suppress(FileNotFoundError):  # renamed or removed just now
                    if path.is_file() and not path.is_symlink():
                        about = path.stat()
                        files.append([str(path.relative_to(self._root)), about.st_size, about.st_mtime_ns])
        return {"ok": True, "files": sorted(files)}, b""

    def _read(self, request: dict[str, object], _body: bytes) -> Reply:
        """A piece of a file, from the next byte that is not in a hole, without the zeros at its end.

        `wait`: seconds to wait where there is nothing yet.
        """
        path = self._inside(request)
        start, until = int(str(request.get("start", 0))), time.monotonic() + min(_seconds(request, 0.0, "wait"), 10.0)
        while path.stat().st_size <= start and time.monotonic() < until and self._child.state in {"running", "paused"}:
            time.sleep(_POLL)
        with path.open("rb") as stream:
            start = next_data(stream, start)
            piece = stream.read(PIECE)
        return {"ok": True, "start": start, "length": len(piece)}, piece.rstrip(b"\0")

    def _write(self, request: dict[str, object], body: bytes) -> Reply:
        """Store a part of a file for a service that has never run: `body`, then zeros up to `length` bytes.

        The file gets its name when the `last` part is on the disk.
        """
        if self._child.state != "created":
            raise RequestRefused(f"it is {self._child.state}")
        path = self._inside(request)
        if path == self._root:
            raise ValueError("`file` must name a file")
        start = int(str(request.get("start", 0)))
        length = int(str(request.get("length", len(body))))
        storage = OsStorage()
        make_dir(storage, str(path.parent))
        with opened(storage, f"{path}.tmp", create=True) as handle:
            storage.truncate(handle, start)
            if length:
                storage.allocate(handle, start + length)
            write_all(storage, handle, body, start)
            storage.fdatasync(handle)
        if request.get("last") is True:
            storage.rename(f"{path}.tmp", str(path))
            storage.fsync_dir(str(path.parent))
        return {"ok": True}, b""

    def _inside(self, request: dict[str, object]) -> Path:
        path = (self._root / str(request.get("file"))).resolve()
        if not path.is_relative_to(self._root):
            raise ValueError("this file is not the service's")
        return path

    def _run(self, request: dict[str, object], body: bytes) -> Reply:
        """Run one of votesync's own programs with the service's environment and `body` as its input."""
        words = request.get("command")
        if not isinstance(words, list) or words[:1] not in ([name] for name in _PROGRAMS):
            raise ValueError(f"only {', '.join(_PROGRAMS)} can be run")
        command = [sys.executable, "-m", "node_runtime", *map(str, words)]
        try:
            done = subprocess.run(
                command, input=body, capture_output=True, timeout=_seconds(request, 10.0), env=self._environment
            )
        except subprocess.TimeoutExpired:
            return {"ok": False, "error": "it did not finish in time", "kind": "TimeoutError"}, b""
        return {"ok": True, "code": done.returncode, "stdout": len(done.stdout)}, done.stdout + done.stderr

    def _reach(self, request: dict[str, object], _body: bytes) -> Reply:
        """Whether a TCP port can be reached from this host: raises OSError where it cannot."""
        address = (str(request.get("host")), int(str(request.get("port"))))
        with socket.create_connection(address, _seconds(request, 3.0)):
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


def _seconds(request: dict[str, object], usual: float, name: str = "timeout") -> float:
    return min(max(float(str(request.get(name, usual))), 0.0), 86_400.0)


def main(command: Sequence[str], env: Mapping[str, str]) -> int:
    """Supervise until SIGTERM; the exit codes are those of a node."""
    ended = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ended.set())
    try:
        child, log = _begin(command, env)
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
            if error.errno in SHORTAGES:
                continue
            sys.stderr.write(f"votesync supervisor: the log grows on: {error}\n")
            ended.wait()
    child.end(_GRACE)
    return 0


def _begin(command: Sequence[str], env: Mapping[str, str]) -> tuple[Child, BoundedLog]:
    port = env.get("SUPERVISOR_PORT", "")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise ConfigError("SUPERVISOR_PORT", port, "a port")
    root, run = Path(env.get("STATE_DIR") or "/var/lib/votesync"), env.get("RUN") or "0"
    log = root / f"{LOG}{run}"
    root.mkdir(parents=True, exist_ok=True)
    for old in root.glob(f"{LOG}*"):
        if old != log:
            old.unlink()  # of a service that was removed
    child, bounded = Child(command, log), BoundedLog(log, log_bytes(env))
    address = Address(env.get("BIND", "127.0.0.1"), int(port))
    answer = Supervisor(root, child, log, bounded, env).answer
    served = OperatorPort(address, env.get("CLUSTER", "votesync"), tls_files(env), answer)
    needed = env.get("START_IF")
    if command and (not needed or (root / needed).exists()):
        child.start()
    served.open()
    return child, bounded
