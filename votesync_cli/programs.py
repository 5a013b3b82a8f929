"""Runs external programs that may not be installed, such as git and docker compose."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from functools import cache
from pathlib import Path

COMPOSE_COMMANDS = (("docker", "compose"), ("docker-compose",))


def command_output(command: Sequence[str], timeout: float = 5.0, cwd: Path | None = None) -> str:
    """Return what a command prints, or "" if it is missing, fails or takes more than `timeout` seconds."""
    try:
        process = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout, check=True)
    except (OSError, subprocess.SubprocessError):
        return ""
    return process.stdout.decode(errors="replace").strip()


def find_compose() -> tuple[tuple[str, ...], str]:
    """Return the command of the installed Compose, the plugin before the separate program, and its version. Empty if none."""
    return _ask_for_compose(os.environ.get("PATH"), os.environ.get("DOCKER_CONFIG"))


@cache
def _ask_for_compose(_path: str | None, _docker_config: str | None) -> tuple[tuple[str, ...], str]:
    """The arguments are what the answer depends on."""
    for command in COMPOSE_COMMANDS:
        if version := command_output([*command, "version", "--short"], 30):
            return command, version.split()[-1].removeprefix("v")
    return (), ""
