"""The content of a report, computed from the evidence of a run; `page` and `markdown` format it. Pure.

Times are in microseconds after the start of the report. `missing` explains what is missing from its sections.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, is_dataclass, replace
from typing import Any, NamedTuple

from votesync_cli.insight.numbers import PARTS, Bucket, Grid, Spread, evenness, histogram, spread, time_grid
from votesync_cli.insight.report.clients import Clients, ClientStats, Overtaking
from votesync_cli.insight.report.happenings import EventRow, FaultSpan, by_hand, event_rows, stretches
from votesync_cli.insight.report.moments import Highlight, draw_highlights, find_highlights
from votesync_cli.insight.report.nodes import VoteStats
from votesync_cli.insight.report.scan import RoundScan
from votesync_cli.insight.report.story import run_story
from votesync_cli.insight.timeline.diagram import Violation, whole_bands
from votesync_cli.verify.verdict import Report
from votesync_cli.votes.events import Leader, Start
from votesync_cli.votes.log_index import VoteLogIndex
from votesync_cli.votes.recording import Deed, Recording, pauses

NOTABLE = frozenset({"leader", "election", "fault", "heal", "step_down", "timeout", "start"})
LONGEST = 8  # times the busy time that the report covers at most
MARGIN = 0.1  # share of the busy time that is shown before and after it
MISSING = {  # notes for the sections that lack evidence
    "file": "There is no output.txt: nothing could be verified, and the order of messages is unknown.",
    "histories": "There are no client histories (history/*.jsonl, or --history DIR): how long clients waited is unknown.",
    "votes": "There are no vote logs (votes/*.log, or --votes FILE).",
}


class Material(NamedTuple):
    """The evidence, and what the checker found."""

    votes: VoteLogIndex
    scan: RoundScan
    deeds: Sequence[Deed]
    clients: Clients | None
    verdict: Report | None
    violations: Sequence[Violation]
    order: Overtaking | None


@dataclass(slots=True)
class Curves:
    """Time series, with a value for each part of `cut`. `rate` is in messages per second, measured as `rate_of` says."""

    cut: Grid
    rate: list[float] = field(default_factory=list)
    rate_of: str = ""
    waits: list[Spread | None] = field(default_factory=list)
    took: list[Spread | None] = field(default_factory=list)


@dataclass(slots=True)
class RunReport:
    """The report. `began` is its start in Unix seconds, if known; `busy` is the time in which messages were sent.

    `order_by` names the source of the times in `order`.
    """

    title: str
    source: str
    story: tuple[str, ...]
    verdict: Report | None
    began: float | None
    policy: str
    busy: tuple[int, int]
    curves: Curves
    votes: VoteStats
    wait: Spread | None
    classes: list[Bucket]
    quorum: Spread | None
    took: Spread | None
    per_round: Spread | None
    clients: list[ClientStats] | None
    evenness: float | None
    order: Overtaking | None
    order_by: str
    events: list[EventRow]
    stretches: list[FaultSpan]
    moments: list[Highlight]
    missing: Mapping[str, str]
    notes: tuple[str, ...]

    @property
    def messages(self) -> int:
        """The messages in the file, or else in the vote logs, or else those acknowledged to clients."""
        if self.verdict is not None:
            return self.verdict.blocks
        written = sum(round_.messages for round_ in self.votes.rounds if round_.state == "written")
        return written or sum(row.acked for row in self.clients or ())

    @property
    def rate(self) -> float | None:
        """Messages per second over the busy time."""
        span = self.busy[1] - self.busy[0]
        return self.messages / span * 1e6 if span > 0 and self.messages else None

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object without the pictures."""
        shown = {
            item.name: _plain(getattr(self, item.name)) for item in fields(self) if item.name not in ("moments", "verdict")
        }
        shown["moments"] = [_plain(replace(moment, svg="")) | {"drawn": bool(moment.svg)} for moment in self.moments]
        shown["verdict"] = list(self.verdict.to_json()) if self.verdict is not None else None
        yield {"messages": self.messages, "rate": self.rate, **shown}


def _plain(value: object) -> Any:
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return {name: _plain(item) for name, item in value._asdict().items()}
    if is_dataclass(value):
        return {item.name: _plain(getattr(value, item.name)) for item in fields(value)}
    if isinstance(value, Mapping):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple | array):
        return [_plain(item) for item in value]
    return value


def build_report(title: str, material: Material, notes: tuple[str, ...]) -> RunReport:
    """Compose the report."""
    index, scan, deeds, people, verdict, violations, order = material
    recording = index.read_outline()
    seen = scan.stats
    busy = _busy(seen, people or Clients()) or (recording.events[0].t if recording.events else 0,) * 2
    zero, end = _shown(recording, busy)
    highlights = find_highlights(seen.rounds, recording.events, scan.failures, violations)
    base = recording.base
    ordered = sorted(people.waits) if people is not None else []
    recording.paused = index.paused = pauses(deeds, base, end)
    happened = sorted([*event_rows(recording.events), *by_hand(deeds, base)], key=lambda event: event.t)
    broken = _faults(recording, busy[1])
    has = {"file": verdict, "histories": people, "votes": recording.events}
    return RunReport(
        title=title,
        source=verdict.file if verdict else title,
        verdict=verdict,
        story=tuple(run_story(zero, busy, seen, people, broken, [(deed.at(base), deed) for deed in deeds], verdict)),
        began=(base + zero) / 1e6 if base is not None else None,
        policy=_policy(recording),
        busy=(busy[0] - zero, busy[1] - zero),
        curves=_curves(seen, people or Clients(), zero, end),
        wait=spread(ordered),
        classes=histogram(ordered),
        quorum=spread(r.quorum_us for r in seen.rounds if r.quorum_us is not None),
        took=spread(r.took for r in seen.rounds if r.state == "written"),
        per_round=spread(r.messages for r in seen.rounds),
        clients=people.rows if people is not None else None,
        evenness=evenness([row.mean for row in people.rows if row.mean is not None]) if people is not None else None,
        order=order,
        order_by="" if order is None else "the histories" if people else "the file",
        events=[event._replace(t=event.t - zero) for event in happened],
        stretches=[s._replace(start=s.start - zero, end=s.end - zero) for s in broken],
        moments=[replace(moment, start=moment.start - zero) for moment in draw_highlights(highlights, index, violations)],
        missing={name: note for name, note in MISSING.items() if not has[name]},
        notes=notes,
        votes=_from_zero(seen, zero),
    )


def _faults(recording: Recording, busy_until: int) -> list[FaultSpan]:
    """When something was broken. Nodes that go down after everything else were removed by `votesync down`."""
    last = max([busy_until, *(event.t for event in recording.events if isinstance(event, Start | Leader))])
    return [span for span in stretches(whole_bands(recording), recording.nodes) if span.kind != "down" or span.start <= last]


def _policy(recording: Recording) -> str:
    """The writer policy that the nodes logged, or ""."""
    return next((event.writer for event in recording.events if isinstance(event, Start)), "")


def _busy(seen: VoteStats, people: Clients | None) -> tuple[int, int] | None:
    """From the first message that was sent or proposed to the last one that was written or acknowledged."""
    starts = [round_.start for round_ in seen.rounds[:1]]
    ends = [max(round_.end for round_ in seen.rounds)] if seen.rounds else []
    if people is not None:
        starts += [people.first] if people.first is not None else []
        ends += [max(people.acks)] if people.acks else []
    return (min(starts), max([*starts, *ends])) if starts else None


def _shown(recording: Recording, busy: tuple[int, int]) -> tuple[int, int]:
    """The time that the report covers: the whole run, or mainly the busy time if that is only a small part."""
    if not recording.events:
        return busy
    first, last = recording.events[0].t, recording.events[-1].t
    notable = [event.t for event in recording.events if event.kind in NOTABLE]
    first, last = min(first, busy[0]), max(busy[1], max(notable, default=last))
    if last - first <= LONGEST * (busy[1] - busy[0]) or busy[0] == busy[1]:
        return first, last
    room = int((busy[1] - busy[0]) * MARGIN)
    return min(busy[0], max(first, busy[0] - room)), max(busy[1], min(last, busy[1] + room))


def _curves(seen: VoteStats, people: Clients, zero: int, end: int) -> Curves:
    # With less than about three rounds per part, the curves would look like combs.
    cut = time_grid(zero, end, max(10, min(PARTS, (len(seen.rounds) or len(people.acks)) // 3)))
    out = Curves(cut._replace(start=0))
    if people.acks:
        waits = cut.split(zip(people.acks, people.waits, strict=True))
        out.rate_of = "acknowledged, according to the clients' histories"
        out.rate = [len(part) / cut.width * 1e6 for part in waits]
        out.waits = list(map(spread, waits))
    if done := [round_ for round_ in seen.rounds if round_.state in ("written", "decided")]:
        out.rate_of = "written, according to the vote logs"
        out.rate = [sum(part) / cut.width * 1e6 for part in cut.split((round_.end, round_.messages) for round_ in done)]
        out.took = list(map(spread, cut.split((round_.end, round_.took) for round_ in done)))
    return out


def _from_zero(seen: VoteStats, zero: int) -> VoteStats:
    return replace(
        seen,
        rounds=[r._replace(start=r.start - zero, end=r.end - zero) for r in seen.rounds],
        reigns=[r._replace(start=r.start - zero, end=r.end - zero) for r in seen.reigns],
    )
