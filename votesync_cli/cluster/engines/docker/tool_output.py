"""Runs one of Docker's own programs, and keeps what it prints."""

import os
import re
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from contextvars import copy_context
from typing import IO, NamedTuple

from votesync_cli.output.progress import print_progress
from votesync_cli.support.programs import run_program, start_program

CONTROL_CODES = re.compile(r"\x1b\[[\d;]*m|[\x00-\x08\x0b-\x1f\x7f-\x9f]")
_WARNING = re.compile(r'time="[^"]*" level=warning msg="((?:[^"\\]|\\.)*)"|WARN\[\d+\] (.*)')
# Lines that say nothing about a failure: Compose's progress, and the link that Docker Desktop adds to a build.
_ROUTINE = re.compile(r"\s*+(?:(?:Container|Network|Volume|Image) \S+ +\w+|View build details: .*+)?\s*")
_SHOWN_LINES = 20  # how much of the output of a failure is shown
_END_SECONDS = 5.0  # for a program to end after it was told to


class ToolOutput(NamedTuple):
    """What a program has printed. Only a query has an `answer`, its stdout; otherwise `text` has both streams."""

    text: str
    has_failed: bool
    has_timed_out: bool = False
    answer: str = ""

    def list_warnings(self) -> list[str]:
        """Return the texts of its warnings."""
        matches = filter(None, map(_WARNING.match, self.text.splitlines()))
        return [re.sub(r'\\(["\\])', r"\1", (match[1] or match[2] or "").replace("\\n", " ")).strip() for match in matches]

    def list_messages(self) -> list[str]:
        """Return its lines without warnings and routine."""
        return [line for line in self.text.splitlines() if not _WARNING.match(line) and not _ROUTINE.fullmatch(line)]

    @property
    def last_line(self) -> str:
        """The line in which such a program says why it has failed, without a full stop."""
        messages = self.list_messages()
        return messages[-1].strip().rstrip(".") if messages else "it has ended without a message"


def run_docker_tool(
    command: Sequence[str],
    variables: Mapping[str, str],
    timeout: float | None = None,
    on_line: Callable[[str], None] = lambda _: None,
) -> ToolOutput:
    """Run a command with further environment variables, and pass each line to `on_line`. It cannot ask the user anything.

    After the timeout or Ctrl-C, it is ended before this returns, so that it does not work against a rollback.
    """
    environment = {**os.environ, **variables}
    try:
        process = start_program(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
    except OSError as error:
        return ToolOutput(str(error), has_failed=True)
    lines: list[str] = []
    is_read = threading.Event()

    def read_lines(stream: IO[bytes]) -> None:
        try:
            for data in stream:
                lines.append(CONTROL_CODES.sub("", data.decode(errors="replace")))
                on_line(lines[-1])
        finally:
            stream.close()
            is_read.set()

    threading.Thread(target=copy_context().run, args=(read_lines, process.stdout), daemon=True).start()
    try:
        is_in_time = is_read.wait(None if timeout is None else min(timeout, threading.TIMEOUT_MAX))
    finally:
        if not is_read.is_set():
            process.terminate()
            if not is_read.wait(_END_SECONDS):  # the output ends when the plugin of the docker command has ended too
                process.kill()
        process.wait()
    return ToolOutput("".join(lines), has_failed=process.returncode != 0 or not is_in_time, has_timed_out=not is_in_time)


def query_docker_tool(command: Sequence[str], variables: Mapping[str, str], timeout: float) -> ToolOutput:
    """Run a command that changes nothing, and keep its answer apart from its warnings and errors."""
    try:
        done = run_program(
            command, env={**os.environ, **variables}, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return ToolOutput(str(error), has_failed=True, has_timed_out=not isinstance(error, OSError))
    text = CONTROL_CODES.sub("", done.stderr.decode(errors="replace"))
    return ToolOutput(text, has_failed=done.returncode != 0, answer=done.stdout.decode(errors="replace"))


def print_last_lines(source: str, output: str) -> None:
    """Print the end of a program's output, with its source before each line."""
    for line in output.splitlines()[-_SHOWN_LINES:]:
        print_progress(f"  {source} | {line}")
