"""The result of `votesync chaos`: the outcome of each planned fault, statistics, and the verdict. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, NamedTuple

from votesync_cli.result import Part, Table


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of a planned fault: the `nodes` that it hit, or why it was `skipped`.

    `begun` and `ended` are Unix seconds; `mono` are the same moments in microseconds of the monotonic clock, as in histories.
    """

    number: int
    fault: str
    nodes: tuple[int, ...]
    begun: float
    ended: float
    mono: tuple[int, int]
    skipped: str = ""

    def to_json(self) -> dict[str, Any]:
        """For the record of a run."""
        return {
            "step": self.number,
            "fault": self.fault,
            "nodes": list(self.nodes),
            "begun": round(self.begun, 3),
            "ended": round(self.ended, 3),
            "skipped": self.skipped,
        }


class TimelineRow(NamedTuple):
    """A line of the time line; `ts` in Unix seconds."""

    ts: float
    who: str
    what: str


@dataclass(frozen=True, slots=True)
class Counts:
    """What was counted during the run; `under_load` are the faults during which a client sent something."""

    under_load: int
    acked: int
    invoked: int
    leader_changes: int
    turns_taken_over: int
    restarts: int


@dataclass(frozen=True, slots=True)
class ChaosResult:
    """The verdict. `wrong` are violations, `doubts` make it inconclusive; `report` is the page of `verify`.

    `summary` is what `verify` says in one sentence, including what it could not check.
    """

    seed: int
    seconds: float
    outcomes: tuple[Outcome, ...]
    counts: Counts
    wrong: tuple[str, ...]
    doubts: tuple[str, ...]
    report: tuple[Part, ...]
    timeline: Table | None
    record: Path
    summary: str = ""

    @property
    def verdict(self) -> str:
        """PASS, FAIL or INCONCLUSIVE."""
        return "FAIL" if self.wrong else "INCONCLUSIVE" if self.doubts else "PASS"

    @property
    def exit_code(self) -> int:
        """0, 1 or 3."""
        return {"PASS": 0, "FAIL": 1, "INCONCLUSIVE": 3}[self.verdict]

    @property
    def injected(self) -> int:
        """How many faults were not skipped."""
        return sum(not outcome.skipped for outcome in self.outcomes)

    @property
    def page(self) -> tuple[Part, ...]:
        """The page of `verify`, the time line of a failure, the counts, the verdict."""
        counts = self.counts
        return (
            *self.report,
            *(("", "Timeline:", self.timeline) if self.timeline is not None else ()),
            "",
            f"Injected {self.injected} of {len(self.outcomes)} faults in {self.seconds:g} s, {counts.under_load} under load.",
            f"{counts.acked:,} messages acknowledged, {counts.leader_changes} leader changes, "
            f"{counts.turns_taken_over} turns taken over, {counts.restarts} restarts.",
            *(f"FAIL: {what}" for what in self.wrong),
            *(f"INCONCLUSIVE: {what}" for what in self.doubts),
            f"{self.verdict}: seed {self.seed}, recorded in {self.record}.",
        )

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object for each fault, then the verdict."""
        for outcome in self.outcomes:
            yield outcome.to_json()
        yield {
            "verdict": self.verdict,
            "seed": self.seed,
            "seconds": self.seconds,
            "faults": self.injected,
            "skipped": len(self.outcomes) - self.injected,
            **asdict(self.counts),
            "wrong": list(self.wrong),
            "doubts": list(self.doubts),
            "record": str(self.record),
            "summary": self.summary,
        }


def doubts_of(outcomes: Sequence[Outcome], counts: Counts, clients: int, unchecked: Sequence[str]) -> tuple[str, ...]:
    """Why a run without a violation is inconclusive; empty if it is conclusive."""
    doubts = []
    if all(outcome.skipped for outcome in outcomes):
        doubts.append("no fault could be injected")
    elif not counts.under_load:
        doubts.append("no client sent anything while a fault was active")
    least = 10 * max(1, clients)
    if counts.acked < least:
        doubts.append(f"only {counts.acked} messages were acknowledged, at least {least} are needed for a verdict")
    if unchecked:
        doubts.append(f"not enough evidence to check {', '.join(unchecked)}")
    return tuple(doubts)


def time_line(entries: Sequence[TimelineRow], around: Sequence[float], margin: float = 3.0, most: int = 80) -> Table:
    """The entries in order, with the seconds since the first; only those near `around` (Unix seconds) where any is given."""
    ordered = sorted(entries)
    if around:
        ordered = [entry for entry in ordered if min(around) - margin <= entry.ts <= max(around) + margin]
    rows = [(f"{entry.ts - ordered[0].ts:.3f} s", entry.who, entry.what) for entry in ordered]
    if len(rows) > most:
        rows[most // 2 : -most // 2] = [("…", "", f"({len(rows) - most} more)")]
    return Table(("at", "", ""), tuple(rows), frozenset({"at"}))
