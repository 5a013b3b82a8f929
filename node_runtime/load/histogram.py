"""A latency histogram with a few hundred buckets: exact below 128 microseconds, and within 1.6 percent above."""

from dataclasses import dataclass, field

_PRECISION_BITS = 6  # bits of a value that are kept


def _bucket_of(us: int) -> int:
    """Return the bucket of a value. Larger values have larger bucket numbers."""
    shift = max(0, us.bit_length() - _PRECISION_BITS - 1)
    return (shift << _PRECISION_BITS) + (us >> shift)


def _upper_bound(bucket: int) -> int:
    """Return the maximum value of a bucket."""
    shift = max(0, (bucket >> _PRECISION_BITS) - 1)
    return ((bucket - (shift << _PRECISION_BITS) + 1) << shift) - 1


@dataclass(slots=True)
class Histogram:
    """A histogram of durations in microseconds."""

    counts: dict[int, int] = field(default_factory=dict)
    total: int = 0
    sum_us: int = 0

    def add(self, us: int, times: int = 1) -> None:
        """Count a non-negative value `times` times."""
        bucket = _bucket_of(us)
        self.counts[bucket] = self.counts.get(bucket, 0) + times
        self.total += times
        self.sum_us += us * times

    def quantile(self, share: float) -> int | None:
        """Return the value that this share of all values does not exceed (0 < share <= 1), or None if there are none."""
        remaining = share * self.total
        for bucket in sorted(self.counts):
            remaining -= self.counts[bucket]
            if remaining <= 1e-9:
                return _upper_bound(bucket)
        return None

    def rows(self) -> list[tuple[int, int]]:
        """Return (maximum value, count) for each non-empty bucket, in ascending order."""
        return [(_upper_bound(bucket), self.counts[bucket]) for bucket in sorted(self.counts)]
