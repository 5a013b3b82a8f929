"""Quantiles, time series, logarithmic histograms and inversions. Does no I/O.

Times and durations are whole microseconds.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from itertools import pairwise
from operator import lt
from typing import NamedTuple

from votesync_cli.evidence.votelog.text import one_two_five_series

MAX_INTERVALS = 100  # the maximum number of intervals of a time axis
BUCKETS_PER_DECADE = 8  # histogram buckets per factor of ten


def quantile(ordered: Sequence[int], share: float) -> int:
    """Return the quantile of sorted values by nearest rank, for 0 < share <= 1. There must be at least one value."""
    return ordered[max(0, math.ceil(share * len(ordered) - 1e-9) - 1)]


class Distribution(NamedTuple):
    """A distribution: the number of values, the median, the 99th percentile and the maximum."""

    samples: int
    p50: int
    p99: int
    maximum: int


def compute_distribution(values: Iterable[int]) -> Distribution | None:
    """Return the distribution of values, or None if there are none."""
    ordered = sorted(values)
    if not ordered:
        return None
    return Distribution(len(ordered), quantile(ordered, 0.5), quantile(ordered, 0.99), ordered[-1])


class TimeGrid(NamedTuple):
    """A time axis that is divided into `parts` intervals of equal `width`."""

    start: int
    width: int
    parts: int

    @property
    def end(self) -> int:
        """The end of the last interval."""
        return self.start_of(self.parts)

    def index_of(self, t: int) -> int:
        """Return the index of the interval that contains a time, or else of the nearest interval."""
        return min(max(0, (t - self.start) // self.width), self.parts - 1)

    def start_of(self, part: int) -> int:
        """Return the start time of an interval."""
        return self.start + part * self.width

    def group_values(self, values: Iterable[tuple[int, int]]) -> list[list[int]]:
        """Group (time, value) pairs by interval, and return the values of each interval."""
        parts: list[list[int]] = [[] for _ in range(self.parts)]
        for t, value in values:
            parts[self.index_of(t)].append(value)
        return parts


def make_time_grid(start: int, end: int, limit: int = MAX_INTERVALS) -> TimeGrid:
    """Divide the time from `start` to `end` into at most `limit` intervals whose width is a round number."""
    span = max(1, end - start)
    width = next(width for width in one_two_five_series() if span // width < limit)
    return TimeGrid(start, width, span // width + 1)


class Bucket(NamedTuple):
    """The number of values from `lower` (inclusive) to `upper` (exclusive)."""

    lower: int
    upper: int
    samples: int


def log_histogram(ordered: Sequence[int]) -> list[Bucket]:
    """Return a logarithmic histogram of sorted values, with eight buckets per factor of ten and without gaps."""
    if not ordered:
        return []
    number = math.floor(BUCKETS_PER_DECADE * math.log10(max(1, ordered[0])))
    while _bucket_edge(number) > max(1, ordered[0]):
        number -= 1
    edges = [_bucket_edge(number) if ordered[0] > 0 else 0]
    while edges[-1] <= ordered[-1]:
        number += 1
        if _bucket_edge(number) > edges[-1]:
            edges.append(_bucket_edge(number))
    return [Bucket(lower, upper, bisect_left(ordered, upper) - bisect_left(ordered, lower)) for lower, upper in pairwise(edges)]


def _bucket_edge(number: int) -> int:
    return round(10 ** (number / BUCKETS_PER_DECADE))


def count_inversions(values: Iterable[int]) -> int:
    """Count the pairs in descending order, with a merge sort that is fast if the values are nearly sorted."""
    runs = _split_ascending(list(values))
    pairs = 0
    while len(runs) > 1:
        merged = []
        for index in range(0, len(runs) - 1, 2):
            left = runs[index]
            right = runs[index + 1]
            start = bisect_right(left, right[0])
            for value in right[: bisect_left(right, left[-1])]:
                start = bisect_right(left, value, start)
                pairs += len(left) - start
            merged.append(sorted(left + right))  # two ascending runs: a merge
        runs = merged + runs[len(merged) * 2 :]
    return pairs


def _split_ascending(values: list[int]) -> list[list[int]]:
    """Split values into runs that do not descend."""
    cuts = [index + 1 for index, is_descent in enumerate(map(lt, values[1:], values, strict=False)) if is_descent]
    return [values[start:end] for start, end in zip([0, *cuts], [*cuts, len(values)], strict=True) if start < end]


def jain_index(values: Sequence[float]) -> float | None:
    """Return Jain's fairness index: 1 if all values are equal, 1/n if all but one are 0."""
    if not values:
        return None
    squares = sum(value * value for value in values)
    return sum(values) ** 2 / (len(values) * squares) if squares else 1.0
