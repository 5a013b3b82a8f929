"""Maps time to pixels in a diagram without zoom, so that events do not overlap and longer periods stay longer. Does no I/O.

Rounds take milliseconds and are many milliseconds apart, so on a linear scale most of the picture would be empty. Here the
distance between two events grows with the logarithm of the time, and idle time is shortened (`breaks`).
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, pairwise
from math import log2

MIN_GAP = 4.0  # pixels between any two events
GAP_PER_DOUBLING = 8.0  # pixels added for twice the time
SHORT_TIME_US = 80.0  # microseconds below which the time hardly affects the distance
IDLE_SCALE = 0.6  # the scale between rounds
MAX_IDLE_GAP = 80.0  # pixels of a shortened idle period: the width of "170 ms idle"


class Axis:
    """Maps times to positions from 0 to `length`, which stays within the given limits. `busy` periods are not shortened."""

    def __init__(
        self,
        times: Sequence[int],
        busy: Sequence[tuple[int, int]] = (),
        min_length: float = 0.0,
        max_length: float = float("inf"),
    ) -> None:
        self._times = sorted(set(times)) or [0]
        self._positions = [0.0]
        self.breaks: list[tuple[float, int]] = []  # the middle of each shortened period, and its microseconds
        busy = sorted(busy)
        # busy_until[n] is the latest end among the first n busy periods.
        busy_until = list(accumulate((end for _, end in busy), max, initial=self._times[0]))
        for start, end in pairwise(self._times):
            gap = MIN_GAP + GAP_PER_DOUBLING * log2(1 + (end - start) / SHORT_TIME_US)
            is_idle = busy_until[bisect_left(busy, (end, end))] <= start
            if is_idle and gap > MAX_IDLE_GAP:
                self.breaks.append((self._positions[-1] + MAX_IDLE_GAP / 2, end - start))
                gap = MAX_IDLE_GAP
            elif is_idle:
                gap *= IDLE_SCALE
            self._positions.append(self._positions[-1] + gap)
        natural_length = self._positions[-1]
        self.length = min(max_length, max(min_length, natural_length))
        scale = self.length / natural_length if natural_length else 1.0
        self._positions = [position * scale for position in self._positions]
        self.breaks = [(position * scale, us) for position, us in self.breaks]

    def position_of(self, t: int) -> float:
        """Return the position of a time, interpolated between the two nearest known times."""
        times = self._times
        if len(times) == 1:
            return 0.0
        right = min(max(1, bisect_left(times, t)), len(times) - 1)
        left = right - 1
        share = (t - times[left]) / (times[right] - times[left])
        return self._positions[left] + share * (self._positions[right] - self._positions[left])
