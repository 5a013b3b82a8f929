"""Maps time to pixels in a picture without zoom: every event has room, and longer periods are longer. Pure.

Rounds take milliseconds and are many milliseconds apart, so on a linear scale most of the picture would be empty. Here the
distance between two events grows with the logarithm of the time, and idle time is shortened (`breaks`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, pairwise
from math import log2

LEAST = 4.0  # pixels between any two events
DOUBLED = 8.0  # pixels added for twice the time
SHORT = 80.0  # microseconds below which the time hardly matters
BETWEEN = 0.6  # the scale between rounds
IDLE = 80.0  # pixels of a shortened idle period: the width of "170 ms idle"


class Axis:
    """Maps times to positions up to `length`, which is between `least` and `most`. `busy` periods are never shortened."""

    def __init__(
        self, times: Sequence[int], busy: Sequence[tuple[int, int]] = (), least: float = 0.0, most: float = float("inf")
    ) -> None:
        self._times = sorted(set(times)) or [0]
        self._places = [0.0]
        self.breaks: list[tuple[float, int]] = []  # the middle of each shortened period, and its microseconds
        busy = sorted(busy)
        busy_until = list(accumulate((end for _, end in busy), max, initial=self._times[0]))  # of the first 0, 1, 2 … periods
        for start, end in pairwise(self._times):
            room = LEAST + DOUBLED * log2(1 + (end - start) / SHORT)
            if busy_until[bisect_left(busy, (end, end))] <= start:
                if room > IDLE:
                    self.breaks.append((self._places[-1] + IDLE / 2, end - start))
                room = IDLE if room > IDLE else room * BETWEEN
            self._places.append(self._places[-1] + room)
        natural = self._places[-1]
        self.length = min(most, max(least, natural))
        scale = self.length / natural if natural else 1.0
        self._places = [place * scale for place in self._places]
        self.breaks = [(place * scale, us) for place, us in self.breaks]

    def at(self, t: int) -> float:
        """The position of a time."""
        times, places = self._times, self._places
        if len(times) == 1:
            return 0.0
        right = min(max(1, bisect_left(times, t)), len(times) - 1)
        a, b = times[right - 1], times[right]
        return places[right - 1] + (t - a) / (b - a) * (places[right] - places[right - 1])
