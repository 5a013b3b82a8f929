"""Quantiles, time series, logarithmic histograms and inversions. Pure.

Times and durations are whole microseconds.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from itertools import pairwise
from operator import lt
from typing import NamedTuple

from votesync_cli.votes.text import round_numbers

PARTS = 100  # of a run's time, at most
PER_DECADE = 8  # classes of a histogram between 1 ms and 10 ms


def quantile(ordered: Sequence[int], share: float) -> int | None:
    """The quantile of sorted values by nearest rank, 0 < share <= 1; None if there are none."""
    if not ordered:
        return None
    return ordered[max(0, math.ceil(share * len(ordered) - 1e-9) - 1)]


class Spread(NamedTuple):
    """A distribution: the number of values, the median, the 99th percentile and the maximum."""

    many: int
    p50: int
    p99: int
    most: int


def spread(values: Iterable[int]) -> Spread | None:
    """The distribution of values; None if there are none."""
    ordered = sorted(values)
    if not ordered:
        return None
    return Spread(len(ordered), quantile(ordered, 0.5) or 0, quantile(ordered, 0.99) or 0, ordered[-1])


class Grid(NamedTuple):
    """A time axis that is divided into `parts` of equal `width`."""

    start: int
    width: int
    parts: int

    def at(self, t: int) -> int:
        """The part that a time belongs to; times outside belong to the first or last part."""
        return min(max(0, (t - self.start) // self.width), self.parts - 1)

    def begin(self, part: int) -> int:
        """The start of a part."""
        return self.start + part * self.width

    def split(self, values: Iterable[tuple[int, int]]) -> list[list[int]]:
        """The values of (time, value) that belong to each part."""
        parts: list[list[int]] = [[] for _ in range(self.parts)]
        for t, value in values:
            parts[self.at(t)].append(value)
        return parts


def time_grid(start: int, end: int, most: int = PARTS) -> Grid:
    """Divide the time from `start` to `end` into at most `most` parts of a round width."""
    span = max(1, end - start)
    width = next(width for width in round_numbers() if span // width < most)
    return Grid(start, width, span // width + 1)


class Bucket(NamedTuple):
    """The number of values from `least` to just under `below`."""

    least: int
    below: int
    many: int


def histogram(ordered: Sequence[int]) -> list[Bucket]:
    """A logarithmic histogram of sorted values, with eight buckets per factor of ten and without gaps."""
    if not ordered:
        return []
    number = math.floor(PER_DECADE * math.log10(max(1, ordered[0])))
    while _edge(number) > max(1, ordered[0]):
        number -= 1
    edges = [_edge(number) if ordered[0] > 0 else 0]
    while edges[-1] <= ordered[-1]:
        number += 1
        if _edge(number) > edges[-1]:
            edges.append(_edge(number))
    return [Bucket(a, b, bisect_left(ordered, b) - bisect_left(ordered, a)) for a, b in pairwise(edges)]


def _edge(number: int) -> int:
    return round(10 ** (number / PER_DECADE))


def inversions(values: Iterable[int]) -> int:
    """The number of pairs in descending order. Fast if the values are nearly sorted."""
    runs = _ascending(list(values))
    pairs = 0
    while len(runs) > 1:
        merged = []
        for place in range(0, len(runs) - 1, 2):
            left, right = runs[place], runs[place + 1]
            start = bisect_right(left, right[0])
            for value in right[: bisect_left(right, left[-1])]:
                start = bisect_right(left, value, start)
                pairs += len(left) - start
            merged.append(sorted(left + right))  # two ascending runs: a merge
        runs = merged + runs[len(merged) * 2 :]
    return pairs


def _ascending(values: list[int]) -> list[list[int]]:
    cuts = [place + 1 for place, falls in enumerate(map(lt, values[1:], values)) if falls]
    return [values[a:b] for a, b in zip([0, *cuts], [*cuts, len(values)], strict=True) if a < b]


def evenness(values: Sequence[float]) -> float | None:
    """Jain's fairness index: 1 if all values are equal, 1/n if one has everything."""
    if not values:
        return None
    squares = sum(value * value for value in values)
    return sum(values) ** 2 / (len(values) * squares) if squares else 1.0
