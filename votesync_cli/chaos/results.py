"""The result of `votesync chaos`: the outcome of each planned fault, statistics, and the verdict. Does no I/O."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from votesync_cli.chaos.shortage import MIN_MESSAGES
from votesync_cli.result import PagePart, Table, plural
from votesync_cli.verify.decision import Conclusion


@dataclass(frozen=True, slots=True)
class FaultRecord:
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
    title: str = ""  # as displays name it, with its nodes; `fault` has the words of the plan

    def to_json(self) -> dict[str, Any]:
        """Return the object for `--json` and for the record of a run."""
        return {
            "step": self.number,
            "fault": self.fault,
            "nodes": list(self.nodes),
            "begun": round(self.begun, 3),
            "ended": round(self.ended, 3),
            "skipped": self.skipped,
            "title": self.title,
        }


class TimelineRow(NamedTuple):
    """A row of the timeline. `ts` is in Unix seconds."""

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
    """What the test has done, and its `conclusion`. `details` explain that: the broken rules, or the five answers.

    Without `has_vote_logs`, the counts of leader changes, turns and restarts are not known.
    """

    seed: int
    seconds: float
    outcomes: tuple[FaultRecord, ...]
    counts: Counts
    conclusion: Conclusion
    details: tuple[PagePart, ...]
    timeline: Table | None
    record: Path
    has_vote_logs: bool = True
    written: int | None = None  # the new messages in the file, if no history says how many were acknowledged
    own_lines: int = 0  # of a file in the user's own format, whose messages cannot be counted
    fields: Mapping[str, object] = field(default_factory=dict)  # further ones of the last row of `--json`

    @property
    def exit_code(self) -> int:
        """0 for PASS, 1 for FAIL and 3 for INCONCLUSIVE."""
        return self.conclusion.result.exit_code

    @property
    def injected(self) -> int:
        """How many faults were not skipped."""
        return sum(1 for outcome in self.outcomes if not outcome.skipped)

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The text output: the details, the timeline of a failure, the counts, and the result with its next step."""
        counts = self.counts
        logged = (
            f", {counts.leader_changes} leader changes, {counts.turns_taken_over} turns taken over, {counts.restarts} restarts"
        )
        load = f"{counts.acked:,} messages acknowledged" if self.written is None else f"{self.written:,} messages written"
        if self.own_lines:
            load = f"The file has {plural(self.own_lines, 'line')}"
        timeline: tuple[PagePart, ...] = ()
        if self.timeline is not None:
            timeline = ("", "Timeline:", self.timeline)
        faults = f"Injected {self.injected} of {len(self.outcomes)} faults in {self.seconds:g} s"
        return (
            *self.details,
            *timeline,
            *([""] if timeline or self.details[-1:] != ("",) else []),
            f"{faults}, {counts.under_load} under load.",
            f"{load}{logged if self.has_vote_logs else ''}.",
            f"Seed {self.seed}, recorded in {self.record}.",
            *self.conclusion.page,
        )

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield one object for each fault, then one with the result."""
        for outcome in self.outcomes:
            yield outcome.to_json()
        yield {
            **self.conclusion.to_json(),
            "seed": self.seed,
            "seconds": self.seconds,
            "faults": self.injected,
            "skipped": len(self.outcomes) - self.injected,
            **asdict(self.counts),
            "record": str(self.record),
            **({} if self.written is None or self.own_lines else {"written": self.written}),
            **self.fields,
        }


def find_inconclusive_reasons(
    outcomes: Sequence[FaultRecord],
    counts: Counts,
    clients: int,
    unchecked: Sequence[str],
    obstacle: str = "",
    minimum: int = MIN_MESSAGES,
) -> tuple[str, ...]:
    """Return the reasons why a run without a violation is inconclusive, if there are any.

    `obstacle` says why the cluster could not write when the run began. A client then cannot even open its session.
    `minimum` is the number of messages for each client.
    """
    doubts = []
    if all(outcome.skipped for outcome in outcomes):
        doubts.append("no fault could be injected")
    elif not (counts.under_load or obstacle):
        doubts.append("no client sent anything while a fault was active")
    minimum *= max(1, clients)
    if counts.acked < minimum:
        doubts.append(f"only {counts.acked} messages were acknowledged, at least {minimum} are needed for a verdict")
    if obstacle and (doubts or not counts.under_load):
        doubts.insert(0, obstacle)
    if unchecked:
        doubts.append(f"not enough evidence to check {', '.join(unchecked)}")
    return tuple(doubts)


def timeline_table(
    entries: Sequence[TimelineRow], started_at: float, around: Sequence[float], margin: float = 3.0, limit: int = 80
) -> Table | None:
    """Return at most `limit` entries, in seconds since `started_at`, or None if they would only repeat the schedule.

    If `around` has Unix times, keep only the entries within `margin` of them.
    """
    ordered = sorted(entries)
    if around:
        ordered = [entry for entry in ordered if min(around) - margin <= entry.ts <= max(around) + margin]
    if all(entry.who == "chaos" for entry in ordered):
        return None
    rows = [(f"{entry.ts - started_at:.2f} s", entry.who, entry.what) for entry in ordered]
    if len(rows) > limit:
        rows[limit // 2 : -limit // 2] = [("…", "", f"({len(rows) - limit} more)")]
    return Table(("at", "", ""), tuple(rows), frozenset({"at"}))
