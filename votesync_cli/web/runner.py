"""Runs votesync commands in a subprocess, for commands that take long or whose output is shown on the page."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from node_runtime import platform
from votesync_cli.engines.context import compose_file_path
from votesync_cli.global_options import GlobalOptions

COMMAND_TIMEOUT = 120.0  # seconds
# Without -P, a file of the project such as secrets.py would be imported in place of the standard library's.
PYTHON_MODULE = (sys.executable, "-P", "-m")


def run_votesync(common: GlobalOptions, arguments: Sequence[str], *, nice: int = 0) -> subprocess.CompletedProcess[str]:
    """Run votesync with these arguments for the same project.

    Raises: subprocess.TimeoutExpired after two minutes.
    """
    command = [*PYTHON_MODULE, "votesync_cli", "--file", str(compose_file_path(common))]
    if common.project:
        command += ["-p", common.project]
    if common.engine:
        command += ["--engine", common.engine]
    command += arguments
    if nice and platform.IS_POSIX:
        command = ["nice", "-n", str(nice), *command]
    return run_program(common, command)


def run_program(common: GlobalOptions, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    """Run any program in the directory of the project."""
    return subprocess.run(
        command,
        cwd=compose_file_path(common).parent,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).resolve().parents[2]), "COLUMNS": "100", "NO_COLOR": "1"},
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        stdin=subprocess.DEVNULL,
        timeout=COMMAND_TIMEOUT,
        check=False,
    )
