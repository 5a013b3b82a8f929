"""Runs one of Docker's own programs, and keeps what it prints."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from votesync_cli.progress import print_progress

CONTROL_CODES = re.compile(r"\x1b\[[\d;]*m|[\x00-\x08\x0b-\x1f\x7f-\x9f]")
_SHOWN_LINES = 20  # how much of the output of a failure is shown


class ToolOutput(NamedTuple):
    """What a program has printed on both of its streams."""

    text: str
    has_failed: bool

    @property
    def last_line(self) -> str:
        """The line in which such a program says why it has failed, without a full stop."""
        return self.text.strip().rpartition("\n")[2].rstrip(".") or "it has ended without a message"


def run_docker_tool(
    command: Sequence[str], directory: Path, variables: Mapping[str, str], timeout: float | None = None
) -> ToolOutput:
    """Run a command in a directory, with further environment variables. It cannot ask the user anything."""
    try:
        process = subprocess.run(
            command,
            cwd=directory,
            env={**os.environ, **variables},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=timeout,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return ToolOutput(str(error), has_failed=True)
    return ToolOutput(CONTROL_CODES.sub("", process.stdout.decode(errors="replace")), has_failed=process.returncode != 0)


def follow_docker_tool(
    command: Sequence[str], directory: Path, variables: Mapping[str, str], on_line: Callable[[str], None]
) -> ToolOutput:
    """Run a command as `run_docker_tool` does, and pass each line to `on_line` as soon as it is printed."""
    try:
        process = subprocess.Popen(
            command,
            cwd=directory,
            env={**os.environ, **variables},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
    except OSError as error:
        return ToolOutput(str(error), has_failed=True)
    lines = []
    with process:
        try:
            for data in process.stdout or ():
                lines.append(CONTROL_CODES.sub("", data.decode(errors="replace")))
                on_line(lines[-1])
        except BaseException:
            process.kill()
            raise
    return ToolOutput("".join(lines), has_failed=process.returncode != 0)


def print_last_lines(source: str, output: str) -> None:
    """Print the end of a program's output, with its source before each line."""
    for line in output.splitlines()[-_SHOWN_LINES:]:
        print_progress(f"  {source} | {line}")
