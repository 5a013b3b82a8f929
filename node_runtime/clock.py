"""A node's clocks. No other module reads a clock (invariant 48), so the `skew` fault is applied here.

Ticks are integer microseconds of the monotonic clock. They never decrease: after a skew into the past, they pause for the
length of the skew, but for at most two seconds, and then continue from the same value.
"""

import time
from collections.abc import Callable

MAX_PAUSE_TICKS = 2_000_000  # ticks; without a limit, healing a skew of one hour would stop the node for an hour


def steady_ticks() -> int:
    """Return the monotonic time in ticks, unaffected by faults. Used for the deadlines of sockets and of faults."""
    return time.monotonic_ns() // 1000


def cpu_ticks() -> int:
    """Return the CPU time that this thread has used, in ticks."""
    return time.thread_time_ns() // 1000


class Clock:
    """The node's clock. `ticks` and `wall` are affected by the skew; `steady` is not."""

    def __init__(self, steady: Callable[[], int] = steady_ticks) -> None:
        self.steady = steady
        self._skew = 0
        self._tick_offset = 0  # added to the ticks: the skew, plus any pause that was skipped because of the limit
        self._last_ticks = 0

    def ticks(self) -> int:
        """Return the skewed monotonic time in ticks. The result never decreases."""
        now = self.steady() + self._tick_offset
        if now > self._last_ticks:
            self._last_ticks = now
        elif now < self._last_ticks - MAX_PAUSE_TICKS:
            self._tick_offset += self._last_ticks - MAX_PAUSE_TICKS - now
        return self._last_ticks

    def wall(self) -> float:
        """Return the skewed Unix time in seconds."""
        return time.time() + self._skew / 1_000_000

    def set_skew(self, microseconds: int) -> None:
        """Set the offset of both clocks from the correct time. 0 removes the skew."""
        self._tick_offset += microseconds - self._skew
        self._skew = microseconds
