"""Starts, observes and stops the services of one project as processes that outlive this program.

Each service runs under a supervisor, a short shell script that starts the service's main process, waits for it, and writes the
exit code to a file. Only a parent can learn an exit code, and the CLI has exited by then. A shell takes 150 KB, while a second
Python would take as much as the node. A service that is killed by SIGKILL shows 137, as in Docker.

The supervisor runs in its own session without a terminal, so closing the terminal affects neither process. The shell that
creates the session exits at once, so the supervisor is not our child and leaves no zombie in a long-lived caller.

Both processes have a "marker" in their environment, which identifies one start of a service even if a pid is reused.

The main process of a custom node may be a script, so every signal also goes to the processes that it has started.
"""

import dataclasses
import os
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from node_runtime.file_system import ignore_refusal
from votesync_cli.cluster.engines.base import State
from votesync_cli.cluster.engines.local.processes import (
    MAIN_PROCESS_VARIABLE,
    MARKER_VARIABLE,
    MarkedProcess,
    drop_exited,
    find_children,
    find_marked_processes,
    inspect_process,
    make_marker,
    send_signal,
    service_of,
    signal_children,
)
from votesync_cli.cluster.engines.local.state import LocalState, ServiceRecord, save_state
from votesync_cli.cluster.engines.local.strays import list_session
from votesync_cli.cluster.engines.parallel import complete_change
from votesync_cli.cluster.engines.polling import poll_for, wait_until
from votesync_cli.cluster.project.node_kinds import is_runtime_command, names_runtime
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.output.advice import format_command, format_retry
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.programs import run_program

_GRACE = 5.0  # seconds between SIGTERM and SIGKILL, by default
_KILL_TIMEOUT = 10.0  # seconds that the kernel may take to end a process after SIGKILL (it may wait for a slow disk)

# $1 = the marker (for macOS, see processes.py), $2 = the file for the exit code, the rest = the command. Descriptor 1 is a pipe
# to the caller, 2 the log. SIGPIPE is ignored only after the service was forked, so that the service does not inherit
# that; a caller that stopped reading must not end the supervisor. SIGHUP and SIGTERM are caught, so that the supervisor
# survives them to write the exit code. A signal interrupts `wait`, which is then repeated.
_SUPERVISOR = f"""
exit_file=$2
shift 2
{{
  {MAIN_PROCESS_VARIABLE}=1 "$@" >&2 &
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
    """A snapshot of a service: its `state` in Docker's terms, its main process, its supervisor, and its exit code."""

    state: State
    main: MarkedProcess | None = None
    supervisor: MarkedProcess | None = None
    exit_code: int | None = None


class Lifecycle:
    """The services of one project. `directory` has their logs and exit codes; `state` is the content of its state file."""

    def __init__(self, directory: Path, state: LocalState) -> None:
        self.state = state
        self._log_directory = directory

    def service_names(self) -> list[str]:
        """Return the recorded services. Without a usable record, return those that still have a process."""
        if self.state.records:
            return list(self.state.records)
        any_service = make_marker(self.state.directory, "", "")
        return sorted({service_of(process) for process in find_marked_processes(any_service)})

    def get_record(self, name: str) -> ServiceRecord:
        """Return the record of a service.

        Raises: CommandFailed if it does not exist.
        """
        if name not in self.state.records:
            raise CommandFailed(f"{name} does not exist.", f"Create it with {format_retry()}.")
        return self.state.records[name]

    def inspect(self, name: str) -> ProcessState:
        """Return the current state of a service. The exit code is None if its supervisor died before writing it."""
        record = self.state.records.get(name)
        marker = make_marker(self.state.directory, name, record.spawn if record is not None else "")
        if record is not None and record.own is not None:
            main = _process_with_marker(record.own, marker)
            supervisor = _process_with_marker(record.supervisor, marker)
        else:
            processes = find_marked_processes(marker)
            main = next((process for process in processes if process.is_main), None)
            supervisor = next((process for process in processes if not process.is_main), None)
        if main is not None:
            return ProcessState("paused" if main.is_stopped else "running", main, supervisor)
        code = _read_number(self._exit_file(record)) if record is not None else None
        never_ran = record is not None and record.own is None and supervisor is None and code is None
        return ProcessState("created" if never_ran else "exited", None, supervisor, code)

    def inspect_settled(self, name: str) -> ProcessState:
        """Return the state of a service. If it has just exited, first wait until its supervisor has written the exit code."""
        for _ in poll_for(_KILL_TIMEOUT, 0.005):
            current = self.inspect(name)
            if current.main is not None or current.supervisor is None:
                break
        return current

    def find_exit_time(self, record: ServiceRecord) -> float | None:
        """Return when the supervisor wrote a service's exit code, in Unix seconds, or None if it has not."""
        with suppress_and_log(FileNotFoundError):
            return self._exit_file(record).stat().st_mtime
        return None

    def read_log_offset(self, name: str) -> int:
        """Return the size that the log of a user's program had when that was last restarted."""
        return _read_number(self._log_directory / f"{name}.offset") or 0

    def require_state(self, name: str, state: State) -> None:
        """Check that a service is in this state: running or paused.

        Raises: CommandFailed.
        """
        actual = self.inspect(name).state
        if actual == state:
            return
        if actual == "paused":
            raise CommandFailed(f"{name} is paused.", f"Run {format_command(f'unpause {name}')} first.")
        if actual == "running":
            raise CommandFailed(f"{name} is not {state}.", f"See {format_command('ps')}.")
        raise CommandFailed(f"{name} is not {state}.", f"Run {format_command(f'start {name}')} first.")

    def start(self, record: ServiceRecord, pass_fds: Sequence[int]) -> None:
        """Record the service, start its process, then record its pids. The process inherits the descriptors `pass_fds`.

        Raises: EnvironmentFault if it cannot be started. Its record is then removed.
        """
        # After Ctrl-C, the rollback needs the pids: a search for the marker can miss a shell that is just starting or forking.
        complete_change(lambda: self._spawn_and_record(record, pass_fds))

    def _spawn_and_record(self, record: ServiceRecord, pass_fds: Sequence[int]) -> None:
        self._save_record(record)
        try:
            supervisor, main_pid = self._spawn(record, pass_fds)
        except EnvironmentFault:
            del self.state.records[record.service]
            save_state(self._log_directory, self.state)
            raise
        self._save_record(dataclasses.replace(record, own=main_pid, supervisor=supervisor))

    def restart(self, record: ServiceRecord, pass_fds: Sequence[int]) -> None:
        """Start an exited service again with the same command, environment and log, and a new marker."""
        _wait_until(lambda: self.inspect(record.service).supervisor is None, _KILL_TIMEOUT)
        self._kill_children(record.service)  # of a script that has exited by itself
        self._exit_file(record).unlink(missing_ok=True)
        log = self._log_directory / f"{record.service}.log"
        if not is_runtime_command(record.command):
            write_file(log.with_suffix(".offset"), f"{log.stat().st_size if log.exists() else 0}\n")
        self.start(
            dataclasses.replace(record, spawn=os.urandom(8).hex(), started_at=time.time(), own=None, supervisor=None), pass_fds
        )

    def _signal(self, name: str, number: signal.Signals) -> None:
        """Send a signal to the service's main process, if it has one."""
        main = self.inspect(name).main
        if main is not None:
            send_signal(main, number)

    def _find_children(self, name: str) -> list[psutil.Process]:
        """Return the other processes of a service's program. votesync's own programs start none."""
        record = self.state.records.get(name)
        if record is not None and is_runtime_command(record.command):
            return []
        marker = make_marker(self.state.directory, name, record.spawn if record is not None else "")
        current = self.inspect(name)
        children = find_children(marker, current.main)
        own_pids = [process.pid for process in (current.supervisor, current.main) if process is not None]
        in_session = list_session(own_pids[0]) if own_pids else []
        return children + [process for process in in_session if process not in children and process.pid not in own_pids]

    def _kill_children(self, name: str, known: Sequence[psutil.Process] = ()) -> None:
        """Kill the other processes of a service's program, and any that they start meanwhile."""
        signal_children(known, signal.SIGKILL)
        for _ in poll_for(_KILL_TIMEOUT, 0.01):
            children = drop_exited(known) or self._find_children(name)
            if not children:
                return
            signal_children(children, signal.SIGKILL)

    def change_state(self, name: str, from_state: State, signal_number: signal.Signals) -> None:
        """Pause or resume a service with a signal, and wait until it is no longer in `from_state`.

        Raises: CommandFailed if it is not in `from_state` to begin with.
        """
        self.require_state(name, from_state)
        self._signal(name, signal_number)
        _wait_until(lambda: self.inspect(name).state != from_state, _KILL_TIMEOUT)
        signalled = set[psutil.Process]()
        while children := [child for child in self._find_children(name) if child not in signalled]:
            signal_children(children, signal_number)
            signalled.update(children)
            if signal_number == signal.SIGCONT:  # only a pause has to catch up with children that were just being started
                return

    def stop(self, name: str, grace: float = _GRACE) -> None:
        """Send SIGTERM, then SIGKILL after `grace` seconds. Return when none of the service's processes is left."""
        children = self._find_children(name)
        if grace:
            for number in signal.SIGTERM, signal.SIGCONT:  # a paused process does not act on SIGTERM
                self._signal(name, number)
                signal_children(children, number)
            _wait_until(lambda: self.inspect(name).main is None and not drop_exited(children), grace)
        self._signal(name, signal.SIGKILL)
        self._kill_children(name, children)
        if _wait_until(lambda: not self._processes(name), 1.0):
            return
        # The supervisor did not exit by itself. Kill it too, and any process that it was just starting.
        for _ in poll_for(_KILL_TIMEOUT, 0.01):
            if not (processes := self._processes(name)):
                return
            for process in processes:
                send_signal(process, signal.SIGKILL)
        raise EnvironmentFault(f"{name} did not exit after SIGKILL.", "Its disk may be hanging: check `dmesg`, then try again.")

    def _processes(self, name: str) -> list[MarkedProcess]:
        current = self.inspect(name)
        return [process for process in (current.supervisor, current.main) if process is not None]

    def _save_record(self, record: ServiceRecord) -> None:
        self.state.records[record.service] = record
        save_state(self._log_directory, self.state)

    def _exit_file(self, record: ServiceRecord) -> Path:
        return self._log_directory / f"{record.service}.{record.spawn}.exit"

    def _log_variables(self, record: ServiceRecord) -> dict[str, str]:
        """Return the variables that say which logs a service limits in size: its own, or for the relay (`links`) all."""
        if record.role == "client" or not names_runtime(record.command):
            return {}
        pattern = "*.log" if record.role == "links" else f"{record.service}.log"
        return {"LOG_DIR": str(self._log_directory), "LOG_PATTERN": pattern}

    def _spawn(self, record: ServiceRecord, pass_fds: Sequence[int]) -> tuple[int, int]:
        """Start a service under its supervisor. Return the pids of the supervisor and of the service's main process.

        Raises: EnvironmentFault.
        """
        marker = make_marker(self.state.directory, record.service, record.spawn)
        supervisor = [
            "/bin/sh",
            "-c",
            _SUPERVISOR,
            "votesync-local",
            f"{MARKER_VARIABLE}={marker}",
            str(self._exit_file(record)),
        ]
        try:
            with (self._log_directory / f"{record.service}.log").open("ab", buffering=0) as log:
                if record.user is not None:
                    with ignore_refusal():
                        os.fchown(log.fileno(), *record.user)
                result = run_program(
                    [*supervisor, *record.command],
                    env={**record.environment, **self._log_variables(record), MARKER_VARIABLE: marker},
                    cwd=record.directory or self._log_directory,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=log,
                    start_new_session=True,
                    pass_fds=pass_fds,
                    check=True,
                    **as_user(record.user),
                )
            pids = dict(word.split("=") for word in result.stdout.decode("ascii").split())
            return int(pids["supervisor"]), int(pids["service"])
        except (OSError, KeyError, ValueError, subprocess.SubprocessError) as error:
            raise EnvironmentFault(
                f"Cannot start a process for {record.service}: {error}.",
                "Check the limits of this user (ulimit -u -n) and free some memory.",
            ) from None


def as_user(user: tuple[int, int] | None) -> dict[str, Any]:
    """Return the arguments for `subprocess` to run as this (uid, gid) without other groups. Empty for the current user."""
    if user is None or user == (os.geteuid(), os.getegid()):
        return {}
    uid, gid = user
    return {"user": uid, "group": gid, "extra_groups": []}


def _process_with_marker(pid: int | None, marker: str) -> MarkedProcess | None:
    """Return the process with this pid if it has this marker, else None."""
    process = inspect_process(pid) if pid is not None else None
    return process if process is not None and process.marker == marker else None


def _read_number(file: Path) -> int | None:
    """Return the number in a file, such as an exit code, or None if it has not been written yet."""
    try:
        text = file.read_text("ascii")
    except FileNotFoundError:
        log_suppressed_error()
        return None
    return int(text) if text.endswith("\n") and text.strip().isdigit() else None


def _wait_until(condition: Callable[[], bool], limit: float) -> bool:
    return wait_until(condition, limit, 0.005)
