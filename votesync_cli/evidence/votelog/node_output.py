"""The output and exit code of a node program that a user wrote, and the excerpts that show why it failed. Does no I/O."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from node_runtime.protocol import votelog
from votesync_cli.evidence.votelog.sections import is_section_marker

LAST_LINES = 5  # lines to show of a node that printed no error
ERROR_LINES = 14  # maximum number of lines to show of an error
LINE_LENGTH = 200
EXCERPT_LINES = 500  # lines that are kept of a long output: around its first uncaught error, and at its end

# The line that names an error in Python, JavaScript, Java, Go and Rust.
_ERROR = re.compile(
    r'(?:Exception in thread ".*?" )?(?P<error>(?:[\w.]*(?:Error|Exception|\.timeout|\.gaierror)(?::.*|$))'
    r"|panic: .*|thread '.*' .*panicked at .*)"
)
# What a runtime prints with an error that has ended a thread or a task. Other errors were handled, or have ended the node.
_UNCAUGHT = re.compile(
    "Exception (?:in thread|in callback|occurred during|happened during)"
    "|was never retrieved|Unhandled exception|panic(?::|ked at)"
)
_GROUP_MARGIN = re.compile(r"^ +\| ")  # in front of the errors in a Python exception group, as from `asyncio.TaskGroup`
_TRACEBACK = "Traceback (most recent call last):"
_LIBRARY_FRAME = re.compile(r"/lib(?:64)?/python|\\Lib\\|-packages/|<frozen |node:|node_modules/|at (?:java|jdk|sun)\.")
# Empty lines, and what Python's servers print for each request and around a traceback.
_ROUTINE_LINE = re.compile(r'^(?:\s*|-{40})$|^Exception (?:in thread|occurred during)|^During handling| HTTP/1\.[01]" \d{3}')
# Scenarios kill nodes and close connections, and no node has a keyboard, so correct nodes print these too.
_HARMLESS_ERRORS = (
    "BrokenPipeError",
    "ConnectionResetError",
    "ConnectionRefusedError",
    "ConnectionAbortedError",
    "EOFError: EOF when reading a line",
)

QuotedLine = tuple[str, str]  # a label, and the text


@dataclass(frozen=True, slots=True)
class PrintedError:
    """An error that a node printed: the line that names it, and the lines around that, such as a traceback."""

    message: str
    lines: tuple[str, ...]
    is_uncaught: bool = False

    @property
    def is_harmless(self) -> bool:
        """Whether it says no more than that the other end of a connection is gone, or that there is no keyboard."""
        return self.message.startswith(_HARMLESS_ERRORS)


@dataclass(frozen=True, slots=True)
class NodeOutput:
    """The lines of a node's stdout and stderr. `exit_code` is set if it ended although nobody had killed it."""

    lines: tuple[str, ...] = ()
    exit_code: int | None = None

    def find_error(self) -> PrintedError | None:
        """Return the most relevant error: the last one of a node that exited, or else the first unusual uncaught one.

        An error that a running node has handled is returned only if it is among its last lines.
        """
        errors: dict[int, PrintedError] = {}  # by line index
        is_uncaught = False
        for index, line in enumerate(self.lines):
            is_uncaught = is_uncaught or _UNCAUGHT.search(line) is not None
            if match := _ERROR.match(_GROUP_MARGIN.sub("", line)):
                errors[index] = PrintedError(escape_for_terminal(match["error"]), self._lines_around(index), is_uncaught)
                is_uncaught = False
        if errors and self.exit_code is not None:
            return errors[max(errors)]
        uncaught = [error for error in errors.values() if error.is_uncaught]
        unusual = [error for error in uncaught if not error.is_harmless]
        recent = [error for index, error in errors.items() if index >= len(self.lines) - LAST_LINES]
        return next(iter(unusual or recent or uncaught), None)

    def _lines_around(self, index: int) -> tuple[str, ...]:
        """Return an error with its stack trace, which Python prints above the error and other languages below it."""
        start = index
        while start > 0 and self.lines[start - 1].startswith(" "):
            start -= 1
        if start > 0 and self.lines[start - 1].endswith(_TRACEBACK):
            return (_TRACEBACK, *_shorten_stack(self.lines[start:index], ERROR_LINES - 2), self.lines[index])
        end = index + 1
        while end < len(self.lines) and self.lines[end].startswith((" ", "\t")):
            end += 1
        above = self.lines[start:index][-ERROR_LINES // 2 :]
        below = self.lines[index + 1 : max(end, index + ERROR_LINES // 2)]
        return (*above, self.lines[index], *_shorten_stack(below, ERROR_LINES // 2 - 1, is_innermost_last=False))

    def last_lines(self) -> tuple[str, ...]:
        """Return the last lines that the program itself has printed for people."""
        return tuple(self.lines[index] for index in list_own_lines(self.lines)[-LAST_LINES:])

    def describe_failure(self, node: int) -> str:
        """Return a clause about a node that exited or had an unusual uncaught error, and "" for any other node."""
        error = self.find_error()
        if self.exit_code is not None:
            reason = f" after {error.message}" if error is not None else ""
            return f"node {node} exited with code {self.exit_code}{reason}"
        if error is not None and error.is_uncaught and not error.is_harmless:
            return f"node {node} printed {error.message}"
        return ""


def _shorten_stack(lines: Sequence[str], limit: int, *, is_innermost_last: bool = True) -> list[str]:
    """Shorten a stack trace to about `limit` lines. Frames of libraries go first, and among equals the outer ones."""
    if len(lines) <= limit:
        return list(lines)
    ranks = []
    is_library = False
    for index, line in enumerate(lines):
        if not is_innermost_last or line.lstrip().startswith('File "'):  # Python adds lines of source code to each frame
            is_library = _LIBRARY_FRAME.search(line) is not None
        ranks.append((is_library, -index if is_innermost_last else index))
    kept = sorted(range(len(lines)), key=ranks.__getitem__)[: limit - 1]
    shortened: list[str] = []
    for is_kept, group in groupby(range(len(lines)), kept.__contains__):
        shortened += [lines[index] for index in group] if is_kept else ["  …"]
    return shortened


def list_own_lines(lines: Sequence[str]) -> list[int]:
    """Return the indices of the lines that are neither meant for votesync, nor part of a traceback or of a log of requests."""
    own = []
    is_in_traceback = False
    for index, line in enumerate(lines):
        if line.endswith(_TRACEBACK):
            is_in_traceback = True
        elif is_in_traceback:
            is_in_traceback = line.startswith(" ")
        elif not (_ROUTINE_LINE.search(line) or is_section_marker(line)) and votelog.decode(line) is None:
            own.append(index)
    return own


def excerpt_output(parts: Iterable[str]) -> tuple[str, ...]:
    """Return the lines that a report may quote of an output of any length. Each part is one or more whole lines."""
    around_error: list[str] = []
    last = deque[str](maxlen=EXCERPT_LINES)
    for part in parts:
        lines = part.split("\n")
        if not around_error and (match := _UNCAUGHT.search(part)):
            start = part.count("\n", 0, match.start())
            around_error = [*last, *lines[: start + 1]][-ERROR_LINES:]
            last.clear()
            lines = lines[start + 1 :]
        missing = EXCERPT_LINES - len(around_error) if around_error else 0
        around_error += lines[:missing]
        last.extend(lines[missing:])
    return tuple(line[: 2 * LINE_LENGTH].rstrip("\r") for line in (*around_error, *last))


def escape_for_terminal(text: str) -> str:
    """Shorten a line of a node, and escape whatever a terminal would interpret."""
    shown = "".join(char if char.isprintable() else repr(char)[1:-1] for char in text[:LINE_LENGTH].expandtabs(4))
    return shown if len(text) <= LINE_LENGTH else f"{shown}…"


def describe_failure(outputs: Mapping[int, NodeOutput], involved: Iterable[int]) -> str:
    """Return a clause about the first node that failed, preferring the `involved` ones; "" if none did."""
    clauses = (outputs[node].describe_failure(node) for node in (*involved, *outputs) if node in outputs)
    return next(filter(None, clauses), "")


def quote_output(outputs: Mapping[int, NodeOutput], involved: Iterable[int]) -> list[QuotedLine]:
    """Quote what the `involved` nodes printed, and the errors of all others. The same lines are quoted only once."""
    wanted = [node for node in dict.fromkeys(involved) if node in outputs]
    failed = [node for node, output in outputs.items() if node not in wanted and output.describe_failure(node)]
    quoted: list[QuotedLine] = []
    seen: set[str | tuple[str, ...]] = set()
    for node in (*wanted, *failed):
        error = outputs[node].find_error()
        lines = outputs[node].last_lines() if error is None else error.lines
        key = lines if error is None else error.message
        if key not in seen:
            seen.add(key)
            quoted += [(f"node {node}", escape_for_terminal(line)) for line in lines]
    return quoted
