"""Finds the processes that a custom node has left in the background, with neither its marker nor a parent that has it."""

import os
import signal
from pathlib import Path

import psutil

from node_runtime.file_system import is_inside
from votesync_cli.cluster.engines.local.processes import drop_exited, signal_children, suppress_exited
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.support.debug_log import suppress_and_log

_KILL_TIMEOUT = 10.0  # seconds


def list_session(pid: int) -> list[psutil.Process]:
    """Return the processes in the session of a process, itself included; none if it has exited."""
    members = []
    with suppress_and_log(ProcessLookupError):
        session = os.getsid(pid)
        for other in psutil.pids():
            with suppress_exited():
                if other and os.getsid(other) == session:
                    members.append(psutil.Process(other))
    return drop_exited(members)


def kill_processes_in(directory: Path) -> None:
    """Kill the processes that work in a temporary directory, such as daemons. A user's shell has a terminal, and is spared."""
    for _ in poll_for(_KILL_TIMEOUT, 0.01):
        found = []
        for pid in psutil.pids():
            with suppress_exited(), suppress_and_log(psutil.AccessDenied):
                process = psutil.Process(pid)
                working_dir = process.cwd()  # empty for a thread of the kernel
                if working_dir and is_inside(working_dir, directory) and process.terminal() is None:
                    found.append(process)
        if not drop_exited(found):
            return
        signal_children(found, signal.SIGKILL)
