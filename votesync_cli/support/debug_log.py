"""The log that VOTESYNC_DEBUG=1 writes to stderr: requests to the engine, programs, and suppressed errors.

Users attach it to bug reports. So a line has only numbers, the engine's IDs, names from the source code, and words that the
caller has listed as safe. It never has the text of an error, which may quote anything.
"""

import contextlib
import errno
import itertools
import os
import sys
import time
from collections import Counter, deque
from collections.abc import Container, Iterable, Iterator
from functools import cache
from types import FrameType, TracebackType
lazy import logging

WITHOUT_DEBUG_LOG = {"VOTESYNC_DEBUG": "0"}  # for a votesync whose stderr is read by a program
_MAX_HELD_LINES = 10_000
_MAX_REPEATS = 10  # of one error in one place; after that, only the 100th, the 1,000th and so on are logged
_WRAPPERS = ("debug_log", "programs", "logged_client")  # a line names the caller of these modules

_error_counts: Counter[str] = Counter()


def is_debugging() -> bool:
    """Return whether the debug log is on."""
    return os.environ.get("VOTESYNC_DEBUG", "").lower() not in {"", "0", "no", "false", "off"}


def is_debugging_on_terminal() -> bool:
    """Return whether the debug log goes to a terminal, where a display that redraws its lines would erase it."""
    return is_debugging() and sys.stderr.isatty()


def mask_unknown_words(words: Iterable[str], known: Container[str]) -> Iterator[str]:
    """Yield the known words, and one `*` for each run of others."""
    for is_known, run in itertools.groupby(words, lambda word: word in known):
        yield from run if is_known else ["*"]


class TimedAction:
    """A request or a program that begins now. `description` must be safe to publish."""

    def __init__(self, description: str) -> None:
        self._description = description
        self._caller = _find_caller()
        self._started = time.monotonic()

    def log_outcome(self, outcome: str) -> None:
        """Log what has become of the action, and the time since it began."""
        if not is_debugging():
            return
        milliseconds = (time.monotonic() - self._started) * 1000
        _get_logger().debug("%s: %s after %.0f ms (%s)", self._description, outcome, milliseconds, self._caller)

    @contextlib.contextmanager
    def log_failure(self) -> Iterator[None]:
        """Log an exception of the block as the outcome, and let it pass."""
        try:
            yield
        except BaseException as error:
            self.log_outcome(_name_error(error))
            raise


def log_suppressed_error() -> None:
    """Log the exception that is being handled. An `except` clause calls this if it neither raises nor reports it."""
    _log_error(sys.exception())


def _log_error(error: BaseException | None) -> None:
    if error is None or not is_debugging():
        return
    origin = ""
    trace = error.__traceback__
    while trace is not None:
        origin = _format_place(trace.tb_frame, trace.tb_lineno)
        trace = trace.tb_next
    line = f"suppressed {_name_error(error)} from {origin} ({_find_caller()})"
    _error_counts[line] += 1
    count = _error_counts[line]
    if count < _MAX_REPEATS:
        _get_logger().debug("%s", line)
    elif str(count).rstrip("0") == "1":
        _get_logger().debug("%s, %d times so far", line, count)


class suppress_and_log(contextlib.suppress):
    """Like `contextlib.suppress`, but the debug log gets the error."""

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> bool:
        is_suppressed = super().__exit__(kind, error, trace)
        if is_suppressed:
            _log_error(error)
        return is_suppressed


@contextlib.contextmanager
def hold_debug_log() -> Iterator[None]:
    """Keep the latest lines back until the block ends, for a view that fills the screen."""
    held = _stream.held = deque(maxlen=_MAX_HELD_LINES)
    try:
        yield
    finally:
        _stream.held = None
        while held:
            _stream.write(held.popleft())


def _name_error(error: BaseException) -> str:
    if isinstance(error, OSError) and isinstance(error.errno, int) and error.errno in errno.errorcode:
        return f"{type(error).__name__} {errno.errorcode[error.errno]}"
    return type(error).__name__


def _find_caller() -> str:
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("votesync_cli.") and not module.endswith(_WRAPPERS):
            return _format_place(frame, frame.f_lineno)
        frame = frame.f_back
    return "unknown caller"


def _format_place(frame: FrameType, line: int) -> str:
    return f"{frame.f_globals.get('__name__', '').removeprefix('votesync_cli.')}:{line}"


class _Stream:
    """Writes to the current `sys.stderr`, which pytest replaces for each test."""

    held: deque[str] | None = None

    def write(self, text: str) -> None:
        if (held := self.held) is not None:
            held.append(text)
            return
        # stderr is missing or closed, or a signal has interrupted another write. `logging` would print a traceback, with the
        # text of the error that is being handled.
        with contextlib.suppress(AttributeError, OSError, ValueError, RuntimeError):
            sys.stderr.write(text)
            sys.stderr.flush()


_stream = _Stream()


@cache
def _get_logger() -> logging.Logger:
    handler = logging.StreamHandler(_stream)
    handler.setFormatter(logging.Formatter("debug: %(asctime)s.%(msecs)03d %(message)s", "%H:%M:%S"))
    logger = logging.getLogger("votesync.debug")
    logger.handlers = [handler]  # two threads may get here at once
    logger.setLevel(logging.DEBUG)
    logger.propagate = False  # a program's own handlers would repeat each line, and a `LogHandler` would send it to a cluster
    return logger
