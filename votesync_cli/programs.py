"""Runs external programs that may not be installed, such as git and docker compose."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path


def command_output(command: Sequence[str], timeout: float = 5.0, cwd: Path | None = None) -> str:
    """Return what a command prints, or "" if it is missing, fails or takes more than `timeout` seconds."""
    try:
        process = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout, check=True)
    except (OSError, subprocess.SubprocessError):
        return ""
    return process.stdout.decode(errors="replace").strip()
