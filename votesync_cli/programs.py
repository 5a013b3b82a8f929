"""Asks programs that need not be installed, such as git and docker compose."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path


def output_of(command: Sequence[str], timeout: float = 5.0, cwd: Path | None = None) -> str:
    """What a command prints; empty if it is missing, fails or takes more than `timeout` seconds."""
    try:
        done = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout, check=True)
    except (OSError, subprocess.SubprocessError):
        return ""
    return done.stdout.decode(errors="replace").strip()
