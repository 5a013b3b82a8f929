"""Finds an input whose cost grows faster than its length.

An input is a beginning, a piece that is repeated, and an end. Costs are processor time, which a busy machine hardly changes.
"""

import contextlib
import gc
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

MAX_RATIO = 35  # for ten times the input: linear work gives 10, and quadratic work 100
_NEGLIGIBLE_SECONDS_PER_CHARACTER = 5e-8
_MAX_SECONDS_PER_CHARACTER = 5e-4  # of the shorter text, for both texts together
_ATTEMPTS = 3


class LongInput(NamedTuple):
    """A family of texts of any length."""

    start: str
    repeated: str
    end: str = ""

    def make(self, length: int) -> str:
        """Return the text whose repeated part has about this length."""
        return self.start + self.repeated * max(1, length // len(self.repeated)) + self.end


class TooSlow(BaseException):
    """Ends a call, also in code that catches every `Exception`."""


@contextlib.contextmanager
def limit_processor_time(seconds: float) -> Iterator[None]:
    """Raise `TooSlow` in a block that uses more, also in the middle of a match. Only the main thread can do that."""
    previous = signal.signal(signal.SIGVTALRM, _interrupt)
    gc.disable()  # a collection costs what earlier tests have left behind
    signal.setitimer(signal.ITIMER_VIRTUAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        gc.enable()
        signal.signal(signal.SIGVTALRM, previous)


def _interrupt(*_):
    raise TooSlow


def find_costly_input(read: Callable[[str], object], inputs: Iterable[LongInput], length: int) -> LongInput | None:
    """Return the first input that costs `read` far more than ten times as much when it has ten times this length.

    Every attempt has to show it, so that a disturbed measurement decides nothing.
    """
    return next((each for each in inputs if all(_is_costly(read, each, length) for _ in range(_ATTEMPTS))), None)


def _is_costly(read, long_input, length):
    with contextlib.suppress(TooSlow), limit_processor_time(length * _MAX_SECONDS_PER_CHARACTER):
        short = _measure(read, long_input.make(length))
        is_negligible = short < length * _NEGLIGIBLE_SECONDS_PER_CHARACTER
        return not is_negligible and _measure(read, long_input.make(10 * length)) > MAX_RATIO * short
    return True


def _measure(read, text):
    start = time.thread_time()
    read(text)
    return time.thread_time() - start
