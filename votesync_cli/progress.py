"""Progress messages. They go to stderr, unless a caller asks for them."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from contextvars import ContextVar


def _print(text: str) -> None:
    with contextlib.suppress(OSError):  # a closed pipe or terminal
        sys.stderr.write(text + "\n")
        sys.stderr.flush()


_listener: ContextVar[Callable[[str], None]] = ContextVar("listener", default=_print)


def say(text: str) -> None:
    """Tell a line of progress: on stderr, since stdout is for data. Nothing fails if nobody reads it."""
    _listener.get()(text)


@contextlib.contextmanager
def redirect_progress(listener: Callable[[str], None]) -> Iterator[None]:
    """Let `listener` have the progress of this block, instead of stderr."""
    token = _listener.set(listener)
    try:
        yield
    finally:
        _listener.reset(token)
