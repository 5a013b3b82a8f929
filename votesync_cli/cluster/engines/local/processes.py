"""Finds the processes of a service by a marker, so that a reused pid is never mistaken for one of ours.

The marker names the project, the service and this start of it. Every process of a service has it in its environment. For
systems that hide the environment of other processes (macOS), it is also on the command line of the service's supervisor.
"""

import contextlib
import io
import signal
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import psutil

from node_runtime.file_system import is_same_path
from node_runtime.platform import RESOURCE_ERRORS
from node_runtime.state_paths import LOCAL_STATE_FILE
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.advice import format_command
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

MARKER_VARIABLE = "VOTESYNC_LOCAL"  # directory|service|nonce
MAIN_PROCESS_VARIABLE = "VOTESYNC_LOCAL_PART"  # set for the service's main process, not for its supervisor


class MarkedProcess(NamedTuple):
    """A live process of a service: its main process or its supervisor. `is_stopped` is True after SIGSTOP."""

    pid: int
    marker: str
    is_main: bool
    is_stopped: bool


@contextlib.contextmanager
def suppress_exited() -> Iterator[None]:
    """End the block quietly if a process that it reads has exited, or is exiting.

    For one that is exiting, psutil on macOS may raise SystemError, or an OSError with any number.
    """
    try:
        with suppress_and_log(psutil.NoSuchProcess, SystemError):  # a zombie counts as NoSuchProcess too
            yield
    except OSError as error:
        if error.errno in RESOURCE_ERRORS:  # a problem of this program, which says nothing about that process
            raise
        log_suppressed_error()


def inspect_process(pid: int) -> MarkedProcess | None:
    """Return the process with this pid, or None if it has exited or does not belong to a service."""
    with suppress_exited():
        process = psutil.Process(pid)
        marker, is_service = _read_marker(process)
        status = process.status() if marker else psutil.STATUS_DEAD
        if status not in {psutil.STATUS_DEAD, psutil.STATUS_ZOMBIE}:
            return MarkedProcess(pid, marker, is_service, status == psutil.STATUS_STOPPED)
    return None


def find_marked_processes(pattern: str) -> list[MarkedProcess]:
    """Return the live processes with a marker of `make_marker`, however they spell its directory."""
    processes = (inspect_process(pid) for pid in psutil.pids() if not psutil.LINUX or _may_have_marker(pid))
    return [process for process in processes if process is not None and _matches_marker(process.marker, pattern)]


def _may_have_marker(pid: int) -> bool:
    """Return False if `_read_marker` would find nothing. For all processes of a Linux machine, psutil is too slow."""
    text = _read_process_file(pid, "environ")
    if not text:
        state_and_parent = _read_process_file(pid, "stat").rpartition(b")")[2].split()[:2]
        if not state_and_parent:
            return False
        text = _read_process_file(pid, "cmdline") + _read_process_file(int(state_and_parent[1]), "cmdline")
    return MARKER_VARIABLE.encode() in text


def _read_process_file(pid: int, name: str) -> bytes:
    """Return a file of /proc, or nothing if the process has exited or this user may not read it."""
    try:
        with io.FileIO(f"/proc/{pid}/{name}") as file:
            return file.readall()
    except OSError as error:
        if error.errno in RESOURCE_ERRORS:
            raise
        log_suppressed_error()
        return b""


def _matches_marker(marker: str, pattern: str) -> bool:
    if marker.count("|") < 2:  # some other program has set the variable
        return False
    directory, service, nonce = marker.rsplit("|", 2)
    wanted_directory, wanted_service, wanted_nonce = pattern.rsplit("|", 2)
    return wanted_service in {"", service} and wanted_nonce in {"", nonce} and is_same_path(directory, wanted_directory)


def send_signal(target: MarkedProcess, number: signal.Signals) -> bool:
    """Send a signal to exactly this process. Return False if it has ended.

    Raises: EnvironmentFault if it belongs to another user.
    """
    try:
        with suppress_exited():
            process = psutil.Process(target.pid)
            if _read_marker(process)[0] == target.marker:
                process.send_signal(number)
                return True
    except psutil.AccessDenied:
        raise EnvironmentFault(
            f"Process {target.pid} was started by another user and cannot be signalled.",
            f"Run the command as the user who ran {format_command('up')}.",
        ) from None
    return False


def find_children(marker: str, main: MarkedProcess | None) -> list[psutil.Process]:
    """Return the processes that a service's main process has started, such as the program behind a script, oldest first.

    The marker finds those whose parent has exited, and their parent those that have a new environment.
    """
    marked = {process.pid for process in find_marked_processes(marker) if process.is_main}
    started_at = {}
    for pid in marked:
        with suppress_exited():
            for member in (psutil.Process(pid), *list_descendants(pid)):
                with suppress_exited():
                    started_at[member] = (member.create_time(), member.pid)
    children = [process for process in started_at if main is None or process.pid != main.pid]
    return drop_exited(sorted(children, key=started_at.__getitem__))


def list_descendants(pid: int) -> list[psutil.Process]:
    """Return the children of a process, and theirs; none if it has exited."""
    with suppress_exited():
        return psutil.Process(pid).children(recursive=True)
    return []


def drop_exited(processes: Iterable[psutil.Process]) -> list[psutil.Process]:
    """Return those of these processes that have not exited."""
    alive = []
    for process in processes:
        with suppress_exited():
            if process.is_running() and process.status() not in {psutil.STATUS_DEAD, psutil.STATUS_ZOMBIE}:
                alive.append(process)
    return alive


def signal_children(children: Iterable[psutil.Process], number: signal.Signals) -> None:
    """Send a signal to those of these processes that still exist and belong to this user."""
    for process in children:
        with suppress_exited(), suppress_and_log(psutil.AccessDenied):
            process.send_signal(number)


def make_marker(directory: str, service: str, nonce: str) -> str:
    """Return the marker of one start of a service. In a search, an empty service or nonce matches any."""
    return f"{directory}|{service}|{nonce}"


def service_of(process: MarkedProcess) -> str:
    """Return the service that a process belongs to."""
    return process.marker.rsplit("|", 2)[1]


def find_log_directory(pid: int) -> Path | None:
    """Return the engine's directory in which a process's log is now, or None. The system follows a file that is moved."""
    with suppress_exited(), suppress_and_log(psutil.AccessDenied):
        if psutil.LINUX:  # psutil would look at each socket of the process too
            logs = [Path(f"/proc/{pid}/fd/{descriptor}").resolve() for descriptor in (1, 2)]
        else:
            logs = [Path(file.path) for file in psutil.Process(pid).open_files() if file.fd in (1, 2)]
        return next((log.parent for log in logs if (log.parent / LOCAL_STATE_FILE).exists()), None)
    return None


def _read_marker(process: psutil.Process) -> tuple[str, bool]:
    """Return a process's marker ("" if it is not one of ours), and whether it is the service's main process."""
    with suppress_exited(), suppress_and_log(psutil.AccessDenied):  # then the command line decides
        if environment := process.environ():
            return environment.get(MARKER_VARIABLE, ""), MAIN_PROCESS_VARIABLE in environment
    with suppress_and_log(psutil.AccessDenied):
        for candidate, is_service in ((process, False), (process.parent(), True)):
            for word in candidate.cmdline() if candidate is not None else ():
                if word.startswith(f"{MARKER_VARIABLE}="):
                    return word.removeprefix(f"{MARKER_VARIABLE}="), is_service
    return "", False
