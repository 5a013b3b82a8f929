"""Totals of one or more runs."""

from collections import Counter
from dataclasses import dataclass, field, fields
from typing import Any

from tests.simulation.plan import SECOND


@dataclass
class Totals:
    """The counters of one or more runs."""

    seeds: int = 0
    events: int = 0
    steps: int = 0
    virtual_us: int = 0
    sent: int = 0
    submitted: int = 0
    acked: int = 0
    refused: int = 0
    decided: int = 0
    reads: int = 0
    happened: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    shapes: Counter[str] = field(default_factory=Counter)
    deaths: Counter[str] = field(default_factory=Counter)
    changes: Counter[str] = field(default_factory=Counter)
    sizes: Counter[int] = field(default_factory=Counter)

    def add(self, other: Totals) -> None:
        """Add the counters of another run."""
        for counter_field in fields(self):
            mine = getattr(self, counter_field.name)
            theirs = getattr(other, counter_field.name)
            if isinstance(mine, Counter):
                mine.update(theirs)
            else:
                setattr(self, counter_field.name, mine + theirs)

    def lines(self) -> list[str]:
        """Return a summary with one line per subject."""
        happened = self.happened
        return [
            f"{self.seeds:,} seeds, {self.events:,} events, {self.steps:,} steps of cores, {self.virtual_us // SECOND:,} s of"
            f" virtual time, clusters of {_counts(self.sizes)}",
            f"{self.sent:,} peer messages, {self.decided:,} rounds decided, {self.acked:,} client messages acknowledged,"
            f" {self.refused:,} refusals, {self.reads:,} reads of the file",
            f"{happened['leader']:,} leader changes, {happened['voted']:,} votes for others, {happened['timeout']:,} stalled"
            f" turns, {happened['repair']:,} repairs of the file, {happened['no_quorum']:,} times without a quorum",
            f"{happened['checkpoint']:,} checkpoints, {happened['compacted']:,} compactions,"
            f" {happened['installed']:,} transfers",
            f"faults: {_counts(self.faults)}",
            f"partitions: {_counts(self.shapes)}",
            f"deaths in a disk call: {_counts(self.deaths)}",
            f"changes of members: {_counts(self.changes)}",
        ]


def _counts(counter: Counter[Any]) -> str:
    return ", ".join(f"{name} {counter[name]:,}" for name in sorted(counter)) or "none"
