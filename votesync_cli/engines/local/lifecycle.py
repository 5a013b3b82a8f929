"""Starting, observing and ending the services of one project as processes that outlive this program.

Each service runs under a supervisor, a shell of a few lines: it starts the service's own process, waits for it, and writes
the exit code into a file. Somebody has to be the parent to learn an exit code, the CLI is gone by then, and a shell takes
150 KB where a second Python would take as much as the node. A service killed by SIGKILL shows 137, as in docker.

The supervisor has a session of its own without a terminal, so closing the terminal reaches neither process. The shell that
makes the session ends at once, which leaves the supervisor as nobody's child here: no zombies in a long-lived caller.
"""

from __future__ import annotations

import dataclasses
import os
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from votesync_cli.engines.local.processes import MARK, PART, MarkedProcess, look, make_mark, marked, send_signal, service_of
from votesync_cli.engines.local.state import LocalState, Record, save_state
from votesync_cli.engines.polling import ticks, wait_until
from votesync_cli.errors import CommandFailed, EnvironmentFault

_GRACE = 5.0  # seconds between SIGTERM and SIGKILL where nobody says otherwise
_REACTION = 10.0  # seconds that the kernel may take to end a process after SIGKILL (it may wait for a slow disk)

# $1 = MARK=… (for macOS, see processes.py), $2 = the file for the exit code, the rest = the command. Descriptor 1 is a pipe
# to the caller, 2 the log. SIGPIPE is ignored only after the service was forked, so that the service does not inherit
# that; a caller that stopped reading must not end the supervisor. A signal interrupts `wait`, which is then repeated.
_SUPERVISOR = f"""
exit_file=$2
shift 2
{{
  {PART}=1 "$@" >&2 &
  child=$!
  trap '' PIPE
  trap : HUP TERM
  echo "service=$child" 2>/dev/null
  exec >/dev/null 2>&1
  wait "$child"
  code=$?
  while [ "$code" -gt 128 ] && kill -0 "$child"; do
    wait "$child"
    code=$?
  done
  echo "$code" >"$exit_file"
}} &
echo "supervisor=$!"
"""


class ProcessState(NamedTuple):
    """A service at one moment: `state` in docker's words, its own process, its supervisor, and how it ended."""

    state: str
    own: MarkedProcess | None = None
    supervisor: MarkedProcess | None = None
    exit_code: int | None = None


class Lifecycle:
    """The services of one project. `directory` is where its logs and exit codes are, `state` what is recorded there."""

    def __init__(self, directory: Path, state: LocalState) -> None:
        self.state = state
        self._directory = directory

    def names(self) -> list[str]:
        """The recorded services; without a usable record, those of which a process still runs."""
        return list(self.state.records) or sorted({service_of(seen) for seen in marked(f"{self.state.directory}|")})

    def record(self, name: str) -> Record:
        """What is recorded of a service.

        Raises: CommandFailed where it does not exist.
        """
        if name not in self.state.records:
            raise CommandFailed(f"{name} does not exist.", "Create it with `votesync up`.")
        return self.state.records[name]

    def look(self, name: str) -> ProcessState:
        """A service as it is now. The exit code is None where its supervisor died before it could write it."""
        record = self.state.records.get(name)
        mark = make_mark(self.state.directory, name, record.spawn if record is not None else "")
        if record is not None and record.own is not None:
            own, supervisor = _seen(record.own, mark), _seen(record.supervisor, mark)
        else:
            processes = marked(mark)
            own = next((seen for seen in processes if seen.is_service), None)
            supervisor = next((seen for seen in processes if not seen.is_service), None)
        if own is not None:
            return ProcessState("paused" if own.is_stopped else "running", own, supervisor)
        code = _exit_code(self._exit_file(record)) if record is not None else None
        never_ran = record is not None and record.own is None and supervisor is None and code is None
        return ProcessState("created" if never_ran else "exited", None, supervisor, code)

    def settled(self, name: str) -> ProcessState:
        """The same, after waiting for the supervisor of a service that has just ended to record its exit code."""
        _await(lambda: (life := self.look(name)).own is not None or life.supervisor is None, _REACTION)
        return self.look(name)

    def need(self, name: str, state: str) -> None:
        """Check that a service is running, or paused.

        Raises: CommandFailed.
        """
        now = self.look(name).state
        if now == state:
            return
        if now == "paused":
            raise CommandFailed(f"{name} is paused.", f"Run `votesync unpause {name}` first.")
        hint = "See `votesync ps`." if now == "running" else f"Run `votesync start {name}` first."
        raise CommandFailed(f"{name} is not {state}.", hint)

    def begin(self, record: Record, keep: Sequence[int]) -> None:
        """Record the intent, start the process, record its pids. `keep` are descriptors that it inherits.

        Raises: EnvironmentFault where it cannot be started; then it does not exist.
        """
        self._write(record)
        try:
            supervisor, own = self._spawn(record, keep)
        except EnvironmentFault:
            del self.state.records[record.service]
            save_state(self._directory, self.state)
            raise
        self._write(dataclasses.replace(record, own=own, supervisor=supervisor))

    def begin_again(self, record: Record, keep: Sequence[int]) -> None:
        """The same for a service that ended: same command, environment and log, a new mark."""
        _await(lambda: self.look(record.service).supervisor is None, _REACTION)
        self._exit_file(record).unlink(missing_ok=True)
        self.begin(
            dataclasses.replace(record, spawn=os.urandom(8).hex(), started_at=time.time(), own=None, supervisor=None), keep
        )

    def _signal(self, name: str, number: signal.Signals) -> bool:
        """Signal the service's own process; False where it has none."""
        own = self.look(name).own
        return own is not None and send_signal(own, number)

    def leave(self, name: str, state: str, number: signal.Signals) -> None:
        """Pause or resume a service with a signal, and wait until it has left its `state`.

        Raises: CommandFailed where it is in another one.
        """
        self.need(name, state)
        self._signal(name, number)
        _await(lambda: self.look(name).state != state, _REACTION)

    def end(self, name: str, grace: float = _GRACE) -> None:
        """SIGTERM, then SIGKILL after `grace` seconds; returns when none of its processes is left, even if none was running."""
        if grace and self._signal(name, signal.SIGTERM):
            self._signal(name, signal.SIGCONT)  # a paused process does not act on SIGTERM
            _await(lambda: self.look(name).own is None, grace)
        self._signal(name, signal.SIGKILL)
        if _await(lambda: not self._processes(name), 1.0):
            return
        # The supervisor has lost its way: it goes too, with whatever it was just starting.
        for _ in ticks(_REACTION, 0.01):
            if not (processes := self._processes(name)):
                return
            for process in processes:
                send_signal(process, signal.SIGKILL)
        raise EnvironmentFault(f"{name} did not exit after SIGKILL.", "Its disk may be hanging: check `dmesg`, then try again.")

    def _processes(self, name: str) -> list[MarkedProcess]:
        life = self.look(name)
        return [process for process in (life.supervisor, life.own) if process is not None]

    def _write(self, record: Record) -> None:
        self.state.records[record.service] = record
        save_state(self._directory, self.state)

    def _exit_file(self, record: Record) -> Path:
        return self._directory / f"{record.service}.{record.spawn}.exit"

    def _log_variables(self, record: Record) -> dict[str, str]:
        """Say which logs a service keeps within their limit: a node its own, and the links those of foreign nodes too."""
        if record.role == "client" or "node_runtime" not in record.command:
            return {}
        pattern = "*.log" if record.role == "links" else f"{record.service}.log"
        return {"LOG_DIR": str(self._directory), "LOG_PATTERN": pattern}

    def _spawn(self, record: Record, keep: Sequence[int]) -> tuple[int, int]:
        """Start a service under its supervisor; returns the pids of the supervisor and of the service's own process.

        Raises: EnvironmentFault.
        """
        mark = make_mark(self.state.directory, record.service, record.spawn)
        supervisor = ["/bin/sh", "-c", _SUPERVISOR, "votesync-local", f"{MARK}={mark}", str(self._exit_file(record))]
        try:
            with (self._directory / f"{record.service}.log").open("ab", buffering=0) as log:
                if record.user is not None:
                    os.fchown(log.fileno(), *record.user)
                made = subprocess.run(
                    [*supervisor, *record.command],
                    env={**record.environment, **self._log_variables(record), MARK: mark},
                    cwd=record.directory or self._directory,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=log,
                    start_new_session=True,
                    pass_fds=keep,
                    check=True,
                    **as_user(record.user),
                )
            pids = dict(word.split("=") for word in made.stdout.decode("ascii").split())
            return int(pids["supervisor"]), int(pids["service"])
        except (OSError, KeyError, ValueError, subprocess.SubprocessError) as error:
            raise EnvironmentFault(
                f"Cannot start a process for {record.service}: {error}.",
                "Check the limits of this user (ulimit -u -n) and free some memory.",
            ) from None


def as_user(user: tuple[int, int] | None) -> dict[str, Any]:
    """What `subprocess` needs to run a program as this (uid, gid), without further groups; nothing if that runs this one."""
    return {} if user in {None, (os.geteuid(), os.getegid())} else {"user": user[0], "group": user[1], "extra_groups": []}


def _seen(pid: int | None, mark: str) -> MarkedProcess | None:
    seen = look(pid) if pid is not None else None
    return seen if seen is not None and seen.mark == mark else None


def _exit_code(file: Path) -> int | None:
    """What the supervisor wrote; None while it has not."""
    try:
        text = file.read_text("ascii")
    except FileNotFoundError:
        return None
    return int(text) if text.endswith("\n") and text.strip().isdigit() else None


def _await(condition: Callable[[], bool], limit: float) -> bool:
    return wait_until(condition, limit, 0.005)
