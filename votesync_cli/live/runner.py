"""Runs votesync commands in a subprocess, for commands that take long or whose output is shown on the page."""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

from node_runtime import platform
from votesync_cli.cluster.engines.context import compose_file_path
from votesync_cli.global_options import GlobalOptions
from votesync_cli.support.debug_log import WITHOUT_DEBUG_LOG, suppress_and_log
from votesync_cli.support.programs import start_program

COMMAND_TIMEOUT = 120.0  # seconds
_POLL_INTERVAL = 0.1  # seconds between two calls of `should_cancel`
# Without -P, a file of the project such as secrets.py would be imported in place of the standard library's.
PYTHON_MODULE = (sys.executable, "-P", "-m")


class CommandCancelled(Exception):
    """A command was killed because its result is no longer wanted."""


def run_votesync(
    global_options: GlobalOptions, arguments: Sequence[str], *, nice: int = 0, should_cancel: Callable[[], bool] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run votesync with these arguments for the same project.

    Raises: subprocess.TimeoutExpired after two minutes; CommandCancelled as soon as `should_cancel` returns True.
    """
    command = [*PYTHON_MODULE, "votesync_cli", "--file", str(compose_file_path(global_options))]
    if global_options.project:
        command += ["-p", global_options.project]
    if global_options.engine:
        command += ["--engine", global_options.engine]
    command += arguments
    if nice and platform.IS_POSIX:
        command = ["nice", "-n", str(nice), *command]
    return run_program(global_options, command, should_cancel)


def run_program(
    global_options: GlobalOptions, command: Sequence[str], should_cancel: Callable[[], bool] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run any program in the directory of the project. It raises the same errors as `run_votesync`."""
    python_path = platform.python_path(os.environ.get("PYTHONPATH", ""))
    deadline = time.monotonic() + COMMAND_TIMEOUT
    # The page breaks long lines itself, and picks whole lines out of the output.
    with start_program(
        command,
        cwd=compose_file_path(global_options).parent,
        env={**os.environ, **WITHOUT_DEBUG_LOG, "PYTHONPATH": python_path, "COLUMNS": "400", "NO_COLOR": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
    ) as process:
        while True:
            with suppress_and_log(subprocess.TimeoutExpired):
                stdout, stderr = process.communicate(timeout=_POLL_INTERVAL)
                return subprocess.CompletedProcess(command, process.returncode, stdout, stderr)
            if should_cancel is not None and should_cancel():
                process.kill()
                raise CommandCancelled
            if time.monotonic() > deadline:
                process.kill()
                raise subprocess.TimeoutExpired(command, COMMAND_TIMEOUT)
