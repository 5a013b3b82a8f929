"""Starts and stops a project's `time_recorder` for a role. The caller holds the lock of the project's state.

The clients have a recorder of their own, so that their start does not interrupt that of the nodes.
"""

import subprocess
import sys
from pathlib import Path

import psutil

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.engines.local.lifecycle import as_user
from votesync_cli.cluster.engines.local.processes import drop_exited, suppress_exited
from votesync_cli.cluster.engines.local.state import LocalState
from votesync_cli.cluster.engines.polling import wait_until
from votesync_cli.output.progress import print_note
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.programs import run_program

_PROGRAM = Path(__file__).with_name("time_recorder.py")
_KILL_TIMEOUT = 10.0  # seconds
# The shell exits at once, so the recorder is not our child, and leaves no zombie in a long-lived caller.
_LAUNCHER = '"$@" </dev/null >/dev/null 2>"$0.errors" & echo $! >"$0.pid"'


def restart_time_recorder(directory: Path, state: LocalState, role: str, user: tuple[int, int] | None) -> None:
    """Replace the recorder by one that follows the services of this role that exist now. They run without it too."""
    stop_time_recorder(directory, role)
    services = [f"{record.own}:{name}" for name, record in state.records.items() if record.role == role and record.own]
    command = ["/bin/sh", "-c", _LAUNCHER, f"{role}_times", sys.executable, "-I", "-S", str(_PROGRAM), ".", *services]
    try:
        run_program(command, cwd=directory, capture_output=True, start_new_session=True, check=True, **as_user(user))
    except OSError, subprocess.CalledProcessError:
        log_suppressed_error()
        print_note(f"Cannot start the process that records when the {role}s print. Their lines may be out of order.")


def stop_time_recorder(directory: Path, role: str) -> None:
    """End the recorder, and wait until it has exited. Its pid may have been reused, or copied here with another project."""
    pid_file = directory / f"{role}_times.pid"
    with suppress_exited(), suppress_and_log(FileNotFoundError, ValueError, psutil.AccessDenied):
        process = psutil.Process(int(pid_file.read_bytes()))
        command = process.cmdline()  # empty for a moment while the shell starts the program
        working_directory = process.cwd()  # empty once it has begun to exit, when its files may still be open
        is_recorder = not command or any(word.endswith(_PROGRAM.name) for word in command)
        if is_recorder and (not working_directory or is_same_path(working_directory, directory)):
            if working_directory:
                process.kill()
            wait_until(lambda: not drop_exited([process]), _KILL_TIMEOUT, 0.001)
    pid_file.unlink(missing_ok=True)
