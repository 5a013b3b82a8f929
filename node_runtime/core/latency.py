"""A histogram of how long messages take from being proposed to being in the file. The leader updates it once per round."""

from bisect import bisect_left
from dataclasses import dataclass, field

BUCKET_BOUNDS = tuple([1000 * limit for limit in (1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000)])
"""The upper bounds of the buckets, in ticks."""


@dataclass(slots=True)
class LatencyHistogram:
    """The number of messages in each bucket, not cumulative. The last bucket counts those that exceeded every bound."""

    counts: list[int] = field(default_factory=lambda: [0] * (len(BUCKET_BOUNDS) + 1))
    total_ticks: int = 0  # the sum over all messages

    def add(self, ticks: int, messages: int) -> None:
        """Record that a round with `messages` messages took `ticks` to reach the file."""
        self.counts[bisect_left(BUCKET_BOUNDS, ticks)] += messages
        self.total_ticks += ticks * messages
