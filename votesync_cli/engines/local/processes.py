"""Which process belongs to which service: told by a mark, so that a reused pid is never mistaken for one of ours.

The mark names the project, the service and this one start of it. Every process of a service has it in its environment.
Where the system shows no foreign environments (macOS), the command line of the service's supervisor repeats it.
"""

from __future__ import annotations

import contextlib
import signal
from typing import NamedTuple

import psutil

from votesync_cli.errors import EnvironmentFault

MARK = "VOTESYNC_LOCAL"  # directory|service|nonce
PART = "VOTESYNC_LOCAL_PART"  # set for the service's own process, not for its supervisor


class MarkedProcess(NamedTuple):
    """A living process of a service: the service's own, or its supervisor. `is_stopped`: SIGSTOP is in force."""

    pid: int
    mark: str
    is_service: bool
    is_stopped: bool


def look(pid: int) -> MarkedProcess | None:
    """The process with this pid; None where it has ended or was never a service's."""
    try:
        process = psutil.Process(pid)
        mark, is_service = _mark_of(process)
        status = process.status() if mark else psutil.STATUS_DEAD
    except psutil.NoSuchProcess:  # a zombie counts as that too
        return None
    ended = status in {psutil.STATUS_DEAD, psutil.STATUS_ZOMBIE}
    return None if ended else MarkedProcess(pid, mark, is_service, status == psutil.STATUS_STOPPED)


def marked(prefix: str) -> list[MarkedProcess]:
    """The living processes whose mark starts with `prefix`."""
    processes = (look(pid) for pid in psutil.pids())
    return [seen for seen in processes if seen is not None and seen.mark.startswith(prefix)]


def send_signal(seen: MarkedProcess, number: signal.Signals) -> bool:
    """Send a signal to exactly this process; False where it has ended.

    Raises: EnvironmentFault where it belongs to another user.
    """
    try:
        process = psutil.Process(seen.pid)
        if _mark_of(process)[0] != seen.mark:
            return False
        process.send_signal(number)
    except psutil.NoSuchProcess:
        return False
    except psutil.AccessDenied:
        raise EnvironmentFault(
            f"Process {seen.pid} was started by another user and cannot be signalled.",
            "Run the command as the user who ran `votesync up`.",
        ) from None
    return True


def make_mark(directory: str, service: str, nonce: str) -> str:
    """The mark of one start of a service; without a nonce, the beginning of all its marks."""
    return f"{directory}|{service}|{nonce}"


def service_of(seen: MarkedProcess) -> str:
    """The service that a process belongs to."""
    return seen.mark.rsplit("|", 2)[1]


def _mark_of(process: psutil.Process) -> tuple[str, bool]:
    """The mark ("" for everybody else's process), and whether this is the service's own process."""
    with contextlib.suppress(psutil.AccessDenied):
        if environment := process.environ():
            return environment.get(MARK, ""), PART in environment
    with contextlib.suppress(psutil.AccessDenied):
        for one, is_service in ((process, False), (process.parent(), True)):
            for word in one.cmdline() if one is not None else ():
                if word.startswith(f"{MARK}="):
                    return word.removeprefix(f"{MARK}="), is_service
    return "", False
