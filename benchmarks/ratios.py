"""The ratios between the medians of votesync and of the other systems in one run. Pure."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from benchmarks.stats import Spread, spread

WRITERS = ("turns", "winner")


class Medians:
    """The repetitions of `compare`, looked up by system, mode and figure."""

    def __init__(self, repetitions: Sequence[Mapping[str, Mapping[str, Mapping[str, Any]]]]) -> None:
        self._repetitions = repetitions

    def of(self, system: str, mode: str, figure: str = "rate") -> Spread | None:
        """The spread of a figure over the repetitions that have it."""
        values = (repetition.get(system, {}).get(mode, {}).get(figure) for repetition in self._repetitions)
        return spread([float(value) for value in values if value is not None])

    def best(self, systems: Sequence[str], mode: str) -> float | None:
        """The greatest median rate of several systems."""
        spreads = [self.of(system, mode) for system in systems]
        return max((one.median for one in spreads if one is not None), default=None)


class Comparison(NamedTuple):
    """One row of the table: votesync in `mode` against the fastest of `others`."""

    title: str
    mode: str
    others: tuple[str, ...]
    their_mode: str | None = None  # if it is not `mode`

    def ratio(self, medians: Medians, system: str) -> float | None:
        """Return the rate of a votesync system divided by that of the others, or None if one was not measured."""
        ours = medians.of(system, self.mode)
        theirs = medians.best(self.others, self.their_mode or self.mode)
        if ours is None or not theirs:
            return None
        return ours.median / theirs


_PYSYNCOBJ = ("pysyncobj", "pysyncobj-unbatched")
_PYSYNCOBJ_SYNCED = tuple(f"{name}-synced" for name in _PYSYNCOBJ)

COMPARISONS = (
    Comparison("a lock in etcd", "closed", ("etcd-lock",)),
    Comparison("a lock in etcd, with a single client", "closed", ("etcd-lock",), their_mode="alone"),
    Comparison("puts in etcd", "closed", ("etcd-puts",)),
    Comparison("PySyncObj, with fsync", "closed", _PYSYNCOBJ_SYNCED),
    Comparison("PySyncObj, without fsync", "closed", _PYSYNCOBJ),
    Comparison("a lock in Redis (one server)", "closed", ("redis-lock",)),
    Comparison("`flock` on one machine", "closed", ("flock",)),
    Comparison("puts in etcd", "pipelined", ("etcd-puts",)),
    Comparison("PySyncObj, with fsync", "pipelined", _PYSYNCOBJ_SYNCED),
    Comparison("PySyncObj, without fsync", "pipelined", _PYSYNCOBJ),
    Comparison("one process that fsyncs 256 lines at a time", "pipelined", ("group-commit-256",), their_mode="alone"),
)
