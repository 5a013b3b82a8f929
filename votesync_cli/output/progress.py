"""Progress messages and steps. They go to stderr as lines, unless a caller redirects them."""

import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Literal, NamedTuple

lazy from rich.cells import set_cell_size

from votesync_cli.output.escapes import escape_codes
from votesync_cli.output.wrapping import format_for_stderr
from votesync_cli.support.debug_log import is_debugging, suppress_and_log

TERMINAL_INTERVAL = 0.5  # seconds between two reports of `track_progress`
LOG_INTERVAL = 3.0

Phase = Literal["pending", "busy", "done"]


class ProgressStep(NamedTuple):
    """How far the work on one thing has come. `kind` is file, image, the role of a service, or cluster for all of it."""

    kind: str
    name: str
    state: str  # such as "building"
    phase: Phase = "busy"
    detail: str = ""  # such as "step 3 of 12"
    id: int | None = None  # of a service


@dataclass(frozen=True, slots=True)
class Notice:
    """A note or a warning, for code that decides on one and leaves the printing to its caller."""

    weight: Literal["note", "warning"]
    text: str

    def __str__(self) -> str:
        return f"{self.weight}: {self.text}"


def _print(text: str) -> None:
    _write(format_for_stderr(text) + "\n")


def _write(text: str) -> None:
    with suppress_and_log(OSError):  # a closed pipe or terminal
        sys.stderr.write(text)
        sys.stderr.flush()


_listener: ContextVar[Callable[[str], None]] = ContextVar("listener", default=_print)
_warning_listener: ContextVar[Callable[[str], None]] = ContextVar("warning_listener", default=_print)
_step_listener: ContextVar[Callable[[ProgressStep], None] | None] = ContextVar("step_listener", default=None)


def print_progress(line: str | Notice) -> None:
    """Print a line of progress to stderr, since stdout is for data. A closed stderr is ignored."""
    listener = _warning_listener if isinstance(line, Notice) and line.weight == "warning" else _listener
    listener.get()(str(line))


def print_warning(text: str) -> None:
    """Print something that the user should act on."""
    print_progress(Notice("warning", text))


def print_note(text: str) -> None:
    """Print something that the user may want to know."""
    print_progress(format_note(text))


def format_note(text: str) -> str:
    """Return a note as a line, for a display that shows it among other lines."""
    return str(Notice("note", text))


@contextlib.contextmanager
def redirect_progress(listener: Callable[[str], None], warn: Callable[[str], None] | None = None) -> Iterator[None]:
    """Send progress messages to `listener` instead of stderr, inside the `with` block. Warnings go to `warn` if it is given."""
    token = _listener.set(listener)
    warning_token = _warning_listener.set(warn or listener)
    try:
        yield
    finally:
        _warning_listener.reset(warning_token)
        _listener.reset(token)


def redirect_warnings(listener: Callable[[str], None]) -> contextlib.AbstractContextManager[None]:
    """Send only the warnings to `listener`, inside the `with` block."""
    return redirect_progress(_listener.get(), listener)


def report_step(step: ProgressStep, line: str = "") -> None:
    """Pass a step to the display that shows steps in place. Without such a display, print `line` if there is one."""
    listener = _step_listener.get()
    if listener is not None:
        listener(step)
    elif line:
        print_progress(line)


def is_showing_steps() -> bool:
    """Return whether a display on a terminal shows the steps. Its reader wants less detail than a log has."""
    return _step_listener.get() is not None


def report_activity(activity: str, line: str = "") -> None:
    """Report what is happening to the cluster as a whole, as `report_step` does. An empty text means that it is over."""
    report_step(ProgressStep("cluster", "", activity), line)


@contextlib.contextmanager
def redirect_steps(listener: Callable[[ProgressStep], None]) -> Iterator[None]:
    """Send steps to `listener` instead of printing their lines, inside the `with` block."""
    token = _step_listener.set(listener)
    try:
        yield
    finally:
        _step_listener.reset(token)


def is_progress_on_terminal() -> bool:
    """Return whether progress goes to a terminal that can redraw a line."""
    return _listener.get() is _print and sys.stderr.isatty() and os.environ.get("TERM") != "dumb" and not is_debugging()


def show_status_line(text: str) -> None:
    """On a terminal, show a line that the next one replaces. An empty text erases it."""
    if is_progress_on_terminal():
        width = (os.get_terminal_size(sys.stderr.fileno()).columns or 80) - 1
        _write(f"\r{set_cell_size(escape_codes(text), width)}\r")


def track_progress[T](items: Sequence[T], label: str, clock: Callable[[], float] = time.monotonic) -> Iterator[T]:
    """Yield items, and report the percentage that is done once the work has taken a while.

    A terminal gets one line that is updated and then erased; other listeners get a line now and then.
    """
    is_terminal = is_progress_on_terminal()
    interval = TERMINAL_INTERVAL if is_terminal else LOG_INTERVAL
    report_at = clock() + interval
    shown = ""
    for done, item in enumerate(items):
        if clock() >= report_at:
            report_at = clock() + interval
            shown = f"{label}: {100 * done // len(items)}%"
            if is_terminal:
                _write(f"\r{shown}")
            else:
                print_progress(shown)
        yield item
    if is_terminal and shown:
        _write(f"\r{' ' * len(shown)}\r")
