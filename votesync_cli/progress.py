"""Progress messages. They go to stderr unless a caller redirects them."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from typing import TypeVar

T = TypeVar("T")

TERMINAL_INTERVAL = 0.5  # seconds between two reports of `track_progress`
LOG_INTERVAL = 3.0


def _print(text: str) -> None:
    _write(text + "\n")


def _write(text: str) -> None:
    with contextlib.suppress(OSError):  # a closed pipe or terminal
        sys.stderr.write(text)
        sys.stderr.flush()


_listener: ContextVar[Callable[[str], None]] = ContextVar("listener", default=_print)


def print_progress(text: str) -> None:
    """Print a line of progress to stderr, since stdout is for data. A closed stderr is ignored."""
    _listener.get()(text)


@contextlib.contextmanager
def redirect_progress(listener: Callable[[str], None]) -> Iterator[None]:
    """Send progress messages to `listener` instead of stderr, inside the `with` block."""
    token = _listener.set(listener)
    try:
        yield
    finally:
        _listener.reset(token)


def track_progress(items: Sequence[T], label: str, clock: Callable[[], float] = time.monotonic) -> Iterator[T]:
    """Yield items, and report the percentage that is done once the work has taken a while.

    A terminal gets one line that is updated and then erased; other listeners get a line now and then.
    """
    is_terminal = _listener.get() is _print and sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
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
