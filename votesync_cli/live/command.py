"""Runs a command line of votesync in a process of its own: one that takes long, or whose output somebody wants to read."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from node_runtime import platform
from votesync_cli.common import Common
from votesync_cli.engines.context import compose_file

LIMIT = 120.0  # seconds
# Without -P, a file of the project such as secrets.py would be imported in place of the standard library's.
PYTHON_MODULE = (sys.executable, "-P", "-m")


def run_votesync(common: Common, words: Sequence[str], *, nice: int = 0) -> subprocess.CompletedProcess[str]:
    """Run `votesync WORDS` for the same project.

    Raises: subprocess.TimeoutExpired after two minutes.
    """
    own = ["--file", str(compose_file(common)), *(["-p", common.project] if common.project else [])]
    own += ["--engine", common.engine] if common.engine else []
    command = [*PYTHON_MODULE, "votesync_cli", *own, *words]
    return run_program(common, ["nice", "-n", str(nice), *command] if nice and platform.IS_POSIX else command)


def run_program(common: Common, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    """Run any program in the directory of the project."""
    return subprocess.run(
        command,
        cwd=compose_file(common).parent,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).resolve().parents[2]), "COLUMNS": "100", "NO_COLOR": "1"},
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        stdin=subprocess.DEVNULL,
        timeout=LIMIT,
        check=False,
    )
