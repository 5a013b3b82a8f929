"""Finds an error and its stack trace in what a user's node or client has printed. Does no I/O."""

import re
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import groupby

LAST_LINES = 5  # lines to show of a node that printed no error
ERROR_LINES = 14  # maximum number of lines to show of an error
LINE_LENGTH = 200
EXCERPT_LINES = 500  # lines that are kept of a long output: around its first uncaught error, and at its end

_COLOR = re.compile(r"\x1b\[[\d;]*+m")
_GO_FATAL = "fatal error: (?:all goroutines|concurrent map|sync: |stack overflow|runtime: )"  # from its runtime
# The line that names an error in Python, JavaScript, Java, Go and Rust.
_ERROR = re.compile(
    r'(?:Exception in thread "(?>.*?" ))?(?P<error>(?:[\w.]*(?:Error|Exception|\.timeout|\.gaierror)(?: \[\w+\])?(?::.*|$))'
    rf"|panic: .*|{_GO_FATAL}.*|thread '(?>.*?' ).*panicked at .*)"
)
_EXCEPTION = re.compile(r"(?P<error>[\w.<>]+(?:: .*|$))")  # the line that ends a Python traceback, whatever its class is called
# What a runtime prints with an error that has ended a thread or a task. Other errors were handled, or have ended the node.
_UNCAUGHT = re.compile(
    "Exception (?:in thread|in callback|occurred during|happened during)"
    f"|was never retrieved|Unhandled exception|panic(?::|ked at)|{_GO_FATAL}"
)
_NODE_JS_EXIT = re.compile(r"Node\.js v[\d.]+$")  # Node.js ends with this line after an uncaught error
_TOP_FRAME = re.compile(r' +File ".*", line \d+, in <module>$')
# What Python prints before an error that does not end the program. While it exits, these may follow the error that did.
_NOT_FATAL = re.compile("^Exception (?:ignored|in callback)|was never retrieved|^Unhandled exception in")
_CHAINED = ("During handling of the above exception", "The above exception was the direct cause")
_GROUP_MARGIN = re.compile(r"^ +\| ")  # in front of the errors in a Python exception group, as from `asyncio.TaskGroup`
TRACEBACK = "Traceback (most recent call last):"
_LIBRARY_FRAME = re.compile(r"/lib(?:64)?/python|\\Lib\\|-packages/|<frozen |node:|node_modules/|at (?:java|jdk|sun)\.")
_THREAD_FRAME = re.compile(r'[/\\](?:threading|socketserver)\.py"')  # these only lead to the user's function
# Scenarios kill nodes and close connections, and no node has a keyboard, so correct nodes print these too.
_HARMLESS_ERRORS = (
    "BrokenPipeError",
    "ConnectionResetError",
    "ConnectionRefusedError",
    "ConnectionAbortedError",
    "EOFError: EOF when reading a line",
)


@dataclass(frozen=True, slots=True)
class PrintedError:
    """An error that a node printed: the line that names it, and the lines around that, such as a traceback."""

    message: str
    lines: tuple[str, ...]
    is_uncaught: bool = False
    has_top_frame: bool = False  # no Python function has handled it. Only code outside of all functions may have

    @property
    def is_harmless(self) -> bool:
        """Whether it says no more than that the other end of a connection is gone, or that there is no keyboard."""
        return self.message.startswith(_HARMLESS_ERRORS)

    @property
    def may_be_fatal(self) -> bool:
        """Whether it looks like an error that ends a program or a thread, and not like one that was only printed."""
        return self.is_uncaught or self.has_top_frame

    @property
    def is_unusual(self) -> bool:
        """Whether it has ended a thread or a task, and correct programs do not print it."""
        return self.is_uncaught and not self.is_harmless


def find_error(lines: Sequence[str], *, has_exited: bool) -> PrintedError | None:
    """Return the most relevant error: the one that has ended the program, or else the first unusual uncaught one.

    An error that a running node has handled is returned only if it is among its last lines.
    """
    lines = _clean_lines(lines)
    errors = _index_errors(lines)
    if errors and has_exited:
        return errors[_find_fatal_error(lines, errors)]
    uncaught = [error for error in errors.values() if error.is_uncaught]
    unusual = [error for error in uncaught if error.is_unusual]
    recent = [error for index, error in errors.items() if index >= len(lines) - LAST_LINES]
    return next(iter(unusual or recent or uncaught), None)


def find_main_error(lines: Sequence[str]) -> PrintedError | None:
    """Return the error that may have ended the main thread of a Python program whose other threads keep it running.

    A program that has printed the same frames before has survived that error.
    """
    errors = [each for each in _index_errors(_clean_lines(lines)).values() if each.has_top_frame]
    if not errors or errors[-1].is_harmless or any(each.lines[:-1] == errors[-1].lines[:-1] for each in errors[:-1]):
        return None
    return errors[-1]


def _clean_lines(lines: Iterable[str]) -> list[str]:
    return [_GROUP_MARGIN.sub("", remove_colors(line)) for line in lines]


def _index_errors(lines: Sequence[str]) -> dict[int, PrintedError]:
    """Return all errors by the index of the line that names them."""
    errors: dict[int, PrintedError] = {}
    is_uncaught = False
    is_in_traceback = False
    has_top_frame = False
    for index, line in enumerate(lines):
        is_uncaught = is_uncaught or _UNCAUGHT.search(line) is not None
        if match := _ERROR.match(line) or (is_in_traceback and _EXCEPTION.match(line)):
            errors[index] = PrintedError(match["error"], _list_lines_around(lines, index), is_uncaught, has_top_frame)
            is_uncaught = False
        elif errors and _NODE_JS_EXIT.match(line):
            last = next(reversed(errors))
            errors[last] = replace(errors[last], is_uncaught=True)
        is_in_traceback = line.endswith(TRACEBACK) or (is_in_traceback and line.startswith(" "))
        has_top_frame = is_in_traceback and (has_top_frame or _TOP_FRAME.match(line) is not None)
    return errors


def _find_fatal_error(lines: Sequence[str], errors: Collection[int]) -> int:
    """Return the last of the line indices in `errors` whose error can have ended the program, or else the very last."""
    fatal = max(errors)
    can_be_fatal = True
    could_be_fatal = True  # the previous error
    for index, line in enumerate(lines):
        if _NOT_FATAL.search(line):
            can_be_fatal = could_be_fatal = False
        elif line.startswith(_CHAINED):
            can_be_fatal = could_be_fatal
        elif index in errors:
            fatal = index if can_be_fatal else fatal
            could_be_fatal = can_be_fatal
            can_be_fatal = True
    return fatal


def _list_lines_around(lines: Sequence[str], index: int) -> tuple[str, ...]:
    """Return an error with its stack trace, which Python prints above the error and other languages below it."""
    start = index
    while start > 0 and lines[start - 1].startswith(" "):
        start -= 1
    if start > 0 and lines[start - 1].endswith(TRACEBACK):
        frames = (number for number in range(start, index) if lines[number].lstrip().startswith('File "'))
        start = next((number for number in frames if not _THREAD_FRAME.search(lines[number])), start)
        return (TRACEBACK, *_shorten_stack(lines[start:index], ERROR_LINES - 2), lines[index])
    end = index + 1
    while end < len(lines) and lines[end].startswith((" ", "\t")):
        end += 1
    above = lines[start:index][-ERROR_LINES // 2 :]
    below = lines[index + 1 : max(end, index + ERROR_LINES // 2)]
    return (*above, lines[index], *_shorten_stack(below, ERROR_LINES // 2 - 1, is_innermost_last=False))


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


def remove_colors(text: str) -> str:
    """Return a text without colours. Python and Node.js add them to an error if the service has `tty: true`."""
    return _COLOR.sub("", text)


def excerpt_output(parts: Iterable[str]) -> tuple[str, ...]:
    """Return the lines that a report may quote of an output of any length. Each part is one or more whole lines."""
    around_error: list[str] = []
    last = deque[str](maxlen=EXCERPT_LINES)
    for part in map(remove_colors, parts):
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
