"""A run as a space-time diagram: the events of each node, and the messages between them. Pure.

Each node and each client session has a lane. Messages are not logged, so arrows connect events that belong together
(docs/TIMELINE.md). Times are in microseconds after `zero`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from node_runtime.net.faults import INNER_KINDS
from votesync_cli.insight.timing import Cast, Held, Spell, casts, holds_under, proposed_at, spell_of
from votesync_cli.votes.events import (
    AboutRound,
    Election,
    Event,
    Fault,
    Follow,
    Heal,
    Leader,
    PeerDown,
    Start,
    Stop,
    Voted,
)
from votesync_cli.votes.recording import Recording
from votesync_cli.votes.rounds import Proposal, RoundTrace
from votesync_cli.votes.wording import faults_phrase, phrase

STATES = frozenset({"down", "paused"})  # of a node; all other kinds of bands are faults
STALE = "wrote with a stale permission: the same bytes in the same place, no harm done"
ARROWS = ("ballot", "vote", "late", "refusal", "grant", "pass", "written", "asks", "elects", "leads", "send", "ack")
_ANSWERS = {"ok": "is acknowledged", "fail": "is rejected", "unknown": "ends without an answer"}


class Mark(NamedTuple):
    """An event on a lane. `kind` is its name in the vote log, or `send`, `ok`, `fail` or `unknown` for a client.

    `event` is None for clients. `stale` marks a turn that was written after its permission had been superseded.
    """

    t: int
    lane: int
    kind: str
    term: int
    round: int | None
    text: str
    event: Event | None = None
    stale: bool = False


class Arrow(NamedTuple):
    """A message between two lanes. `cause` and `effect` are the indices of the marks at its ends, or -1."""

    kind: str
    lane: int
    t: int
    to: int
    arrives: int
    round: int | None
    cause: int = -1
    effect: int = -1


class Bar(NamedTuple):
    """The time in which a node holds the permission to write."""

    lane: int
    start: int
    end: int
    round: int
    turn: int
    upto: int
    attempt: int
    sure: bool


class Band(NamedTuple):
    """The time in which a fault is active or a node is down or paused. `links` are the (from, to) nodes that it is about.

    `is_open`: it had not ended when the logs end.
    """

    lane: int
    start: int
    end: int
    kind: str
    text: str
    links: tuple[tuple[int, int], ...] = ()
    is_open: bool = False


class Violation(NamedTuple):
    """A violation that `verify` found, with its time and, if known, its round."""

    rule: str
    start: int
    end: int
    round: int | None
    text: str


@dataclass(slots=True)
class Timeline:
    """The diagram. `lanes` are names: `nodes` like `node 0`, then those like `client 7`. `notes` are caveats.

    Without `has_votes`, the nodes are not votesync's own, and the bars are the critical sections that they printed.
    """

    lanes: list[str] = field(default_factory=list)
    nodes: int = 0
    zero: int = 0
    began: float = 0.0
    marks: list[Mark] = field(default_factory=list)
    arrows: list[Arrow] = field(default_factory=list)
    bars: list[Bar] = field(default_factory=list)
    bands: list[Band] = field(default_factory=list)
    rounds: list[Spell] = field(default_factory=list)
    violations: list[Violation] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    exit_code: int = 0
    view: str = "timeline"
    has_votes: bool = True

    @property
    def end(self) -> int:
        """The time of the last event."""
        ends = [self.marks[-1].t if self.marks else 0, *(arrow.arrives for arrow in self.arrows), *(b.end for b in self.bars)]
        return max(ends)

    def lanes_of(self, nodes: Iterable[int]) -> tuple[int, ...]:
        """The numbers of the lanes of these nodes."""
        return tuple(self.lanes.index(f"node {node}") for node in nodes)

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object per element, in the order of time."""
        yield {"lanes": self.lanes, "nodes": self.nodes, "began": self.began, "end_us": self.end, "notes": self.notes}
        rows: list[tuple[int, str, Mark | Arrow | Bar | Band | Violation]] = [
            *((mark.t, "event", mark) for mark in self.marks),
            *((arrow.t, "arrow", arrow) for arrow in self.arrows),
            *((bar.start, "holds", bar) for bar in self.bars),
            *((band.start, "band", band) for band in self.bands),
            *((violation.start, "violation", violation) for violation in self.violations),
        ]
        for _, what, item in sorted(rows, key=lambda row: row[0]):
            shown = {name: value for name, value in item._asdict().items() if name not in ("event", "stale")}
            yield {"is": what, **shown, **{name: self.lanes[shown[name]] for name in ("lane", "to") if name in shown}}


class DiagramScope(NamedTuple):
    """What to draw: the rounds `first` to `last` and whatever happens meanwhile. `clients` adds lanes for clients.

    `newest` limits a run without votes to its last rounds.
    """

    first: int | None = None
    last: int | None = None
    clients: bool = False
    newest: int | None = None

    def has(self, index: int) -> bool:
        """Whether this round is drawn."""
        return (self.first is None or index >= self.first) and (self.last is None or index <= self.last)


EVERYTHING = DiagramScope()


def draw_timeline(recording: Recording, scope: DiagramScope = EVERYTHING) -> Timeline:
    """Draw a diagram."""
    traces = {index: trace for index, trace in sorted(recording.traces.items()) if scope.has(index)}
    start, end = _window(recording, traces, scope)
    out = _DiagramBuilder(recording, scope, start, end).draw(traces)
    out.notes += recording.clock_notes
    return out


def live_picture(recording: Recording, traces: Mapping[int, RoundTrace], zero: int, end: int) -> Timeline:
    """Some rounds of a run that goes on, and all that happened between the rounds from `zero` to `end`."""
    return _DiagramBuilder(recording, EVERYTHING, zero, end).draw(traces)


def draw_without_votes(recording: Recording, rounds: Collection[int], start: int, end: int) -> Timeline:
    """Draw the faults between two times, and the clients' messages that are in these rounds or in none."""
    picture = _DiagramBuilder(recording, DiagramScope(clients=True), start, end).draw({}, rounds)
    picture.has_votes = False
    return picture


def noticed_bands(picture: Timeline) -> list[Band]:
    """The bands. An idle node logs nothing, so here it is down only from when another node lost it, if that is logged."""
    lost = [(f"node {mark.event.peer}", mark.t) for mark in picture.marks if isinstance(mark.event, PeerDown)]

    def noticed(band: Band) -> Band:
        times = (t for peer, t in lost if peer == picture.lanes[band.lane] and band.start <= t <= band.end)
        return band._replace(start=min(times, default=band.start))

    return [noticed(band) if band.kind == "down" else band for band in picture.bands]


def whole_bands(recording: Recording) -> list[Band]:
    """The `noticed_bands` of the whole run, with times on the axis of the run."""
    picture = draw_timeline(recording, DiagramScope(last=0))  # no round has this number
    return [band._replace(start=band.start + picture.zero, end=band.end + picture.zero) for band in noticed_bands(picture)]


def _window(recording: Recording, traces: Mapping[int, RoundTrace], scope: DiagramScope) -> tuple[int, int]:
    """The time to draw; chosen rounds limit it."""
    times = [event.t for event in (*recording.events[:1], *recording.events[-1:])]
    if scope.clients and scope[:2] == (None, None):
        times += [t for sent in recording.sent.values() for t in (sent.invoked, sent.answered or sent.invoked)]
    start, end = min(times, default=0), max(times, default=0)
    spells = [spell for trace in traces.values() if (spell := spell_of(trace)) is not None]
    if spells and scope.first is not None:
        start = max(start, min(spell.start for spell in spells))
    if spells and scope.last is not None:
        end = min(end, max(spell.end for spell in spells))
    sends = [sent.invoked for sent in recording.sent.values() if sent.round in traces] if scope.clients else []
    return min([start, *sends]), end


class _DiagramBuilder:
    """Builds a diagram of the time from `start` to `end`. Only here do times become relative to `start`."""

    def __init__(self, recording: Recording, scope: DiagramScope, start: int, end: int) -> None:
        nodes, sessions = recording.nodes, recording.sessions if scope.clients else ()
        self._recording, self._start, self._end = recording, start, end
        self._lane = {name: number for number, name in enumerate([*nodes, *sessions])}
        lanes = [*(f"node {node}" for node in nodes), *(f"client {session}" for session in sessions)]
        self._out = Timeline(lanes, len(nodes), start)
        self._mark: dict[int, int] = {}  # id of an event -> its mark

    def draw(self, traces: Mapping[int, RoundTrace], rounds: Collection[int] = ()) -> Timeline:
        """Draw everything. `rounds` are those that no vote log has, and whose messages are drawn too."""
        out = self._out
        inside = [
            event
            for event in self._recording.events
            if (event.round in traces if isinstance(event, AboutRound) else self._start <= event.t <= self._end)
        ]
        if inside:
            out.began = inside[0].ts - (inside[0].t - self._start) / 1e6
        for event in inside:
            self._mark[id(event)] = len(out.marks)
            index = event.round if isinstance(event, AboutRound) else None
            lane = self._lane[event.node]
            out.marks.append(Mark(event.t - self._start, lane, event.kind, event.term, index, phrase(event), event))
        for trace in traces.values():
            self._round(trace)
        self._elections(inside)
        for band in self._bands():
            if band.start <= self._end and band.end >= self._start:
                start, end = max(band.start, self._start), min(band.end, self._end)
                out.bands.append(band._replace(start=start - self._start, end=end - self._start))
        if len(self._lane) > out.nodes:
            self._clients({*traces, *rounds})
        out.arrows.sort(key=lambda arrow: arrow.t)
        out.bars.sort(key=lambda bar: bar.start)
        return out

    def _at(self, event: Event | None) -> int:
        return self._mark.get(id(event), -1)

    # --- rounds ---

    def _round(self, trace: RoundTrace) -> None:
        spell = spell_of(trace)
        if spell is not None:
            self._out.rounds.append(spell._replace(start=spell.start - self._start, end=spell.end - self._start))
        for proposal in trace.proposals.values():
            start = proposed_at(proposal)
            if start is not None:
                for cast in casts(trace, proposal):
                    if cast.node != proposal.leader:
                        self._vote(trace.round, cast, proposal, start)
        for grant in trace.grants:
            chain = holds_under(trace, grant)
            for number, held in enumerate(chain):
                self._hold(trace, held, chain[number - 1] if number else None, is_last=number == len(chain) - 1)

    def _vote(self, index: int, cast: Cast, proposal: Proposal, start: int) -> None:
        """Draw a ballot to a node and the vote that comes back."""
        left = cast.left if cast.left is not None else cast.came
        if proposal.leader is None or left is None or (cast.vote is not None and cast.vote.round != index):
            return  # a vote on several rounds is drawn at the last one
        reached = max(start, left - (cast.persist_us or 0))
        self._arrow("ballot", (proposal.leader, start), (cast.node, min(reached, left)), index, proposal.ballot, cast.vote)
        way = (cast.node, left), (proposal.leader, cast.came if cast.came is not None else left), index, cast.vote
        if not cast.ok:
            self._arrow("refusal", *way)
        elif proposal.decided is not None and cast.node in proposal.decided.votes:
            self._arrow("vote", *way, proposal.decided)
        elif cast.came is not None:
            self._arrow("late", *way)

    def _hold(self, trace: RoundTrace, held: Held, before: Held | None, *, is_last: bool) -> None:
        lane, start, end = self._lane[held.writer], held.start - self._start, held.end - self._start
        self._out.bars.append(Bar(lane, start, end, trace.round, held.turn, held.upto, held.grant.attempt, held.sure))
        if (late := self._at(held.stale)) >= 0:
            self._out.marks[late] = self._out.marks[late]._replace(text=STALE, stale=True)
        if held.giver != held.writer:
            kind, cause = ("grant", held.grant) if before is None else ("pass", before.done)
            self._arrow(kind, (held.giver, held.start), (held.writer, held.start), trace.round, cause, held.done)
        report = next((event for event in trace.written if event.t >= held.end), None)
        if report is not None and held.done is not None and report.node != held.writer and is_last:
            self._arrow("written", (held.writer, held.end), (report.node, report.t), trace.round, held.done, report)

    def _arrow(
        self,
        kind: str,
        left: tuple[int | str, int],
        came: tuple[int | str, int],
        index: int | None,
        cause: Event | None = None,
        effect: Event | None = None,
    ) -> None:
        """Draw an arrow from (lane, time) to (lane, time)."""
        lanes, t = (self._lane[left[0]], self._lane[came[0]]), left[1] - self._start
        arrives = max(left[1], came[1]) - self._start
        self._out.arrows.append(Arrow(kind, lanes[0], t, lanes[1], arrives, index, self._at(cause), self._at(effect)))

    # --- elections, faults, clients ---

    def _elections(self, inside: Sequence[Event]) -> None:
        """Draw requests for votes, votes, and the first message of each leader."""
        stands = {(event.term, event.node): event for event in inside if isinstance(event, Election) and not event.pre}
        leads = {event.term: event for event in inside if isinstance(event, Leader)}
        for event in inside:
            won, here = leads.get(event.term), (event.node, event.t)
            if isinstance(event, Voted) and (stood := stands.get((event.term, event.candidate))) is not None:
                self._arrow("asks", (stood.node, stood.t), here, None, stood, event)
                if won is not None and won.node == stood.node and event.node in won.votes:
                    self._arrow("elects", (event.node, min(event.t, won.t)), (won.node, won.t), None, event, won)
            elif isinstance(event, Follow) and won is not None and won.node != event.node:
                self._arrow("leads", (won.node, min(won.t, event.t)), here, None, won, event)

    def _bands(self) -> Iterator[Band]:
        """Faults until they were healed, and nodes that were down or paused, with times on the axis of the run."""
        at_work: dict[tuple[int, str], list[Fault]] = {}
        last: dict[int, Event] = {}
        lost: dict[int, int] = {}  # when each node was lost last
        for event in self._recording.events:
            match event:
                case Start():
                    ended = [faults for (node, _), faults in at_work.items() if node == event.node]
                    at_work = {key: faults for key, faults in at_work.items() if key[0] != event.node}
                    yield from (self._fault(faults, event.t) for faults in ended)
                    if event.node in last:
                        yield self._down(last[event.node], event.t)
                case Fault():
                    at_work.setdefault((event.node, event.fault), []).append(event)
                case Heal() if (event.node, event.fault) in at_work:
                    yield self._fault(at_work.pop((event.node, event.fault)), event.t)
                case PeerDown():
                    lost[event.peer] = event.t
            last[event.node] = event
        left = [self._fault(faults, self._end) for faults in at_work.values()]
        frozen = {node for _, until, node in self._recording.paused if until >= self._end}  # others lose those, too
        gone = [e for e in last.values() if isinstance(e, Stop) or (lost.get(e.node, -1) >= e.t and e.node not in frozen)]
        left += [self._down(event, self._end) for event in gone]
        yield from (band._replace(is_open=True) for band in left)
        for since, until, node in self._recording.paused:
            if node in self._lane:
                yield Band(self._lane[node], since, until, "paused", f"node {node} was paused manually", (), until >= self._end)

    def _fault(self, faults: Sequence[Fault], until: int) -> Band:
        """Simultaneous faults of one kind at a node."""
        rules = [fault.detail for fault in faults if fault.detail.kind not in INNER_KINDS]
        links = sorted({(source, target) for rule in rules for source in rule.sources for target in rule.targets})
        return Band(self._lane[faults[0].node], faults[0].t, until, *faults_phrase(faults), tuple(links))

    def _down(self, last: Event, until: int) -> Band:
        text = f"node {last.node} was down: it logged nothing until its next start"
        return Band(self._lane[last.node], last.t, until, "down", text)

    def _clients(self, rounds: Collection[int]) -> None:
        """Draw what the clients did, and sort all marks by time again."""
        marks, arrows, zero = self._out.marks, self._out.arrows, self._start
        for sent in self._recording.sent.values():
            if sent.round not in rounds if sent.round is not None else not zero <= sent.invoked <= self._end:
                continue
            lane, node = self._lane[sent.session], -1
            for t, asked in sent.tries:
                node = self._lane.get(asked, -1)
                marks.append(Mark(t - zero, lane, "send", 0, sent.round, f"sends {sent.name} to node {asked}"))
                if node >= 0:
                    arrows.append(Arrow("send", lane, t - zero, node, t - zero, sent.round, len(marks) - 1))
            if sent.answered is not None:
                t, text = sent.answered - zero, f"{sent.name} {_ANSWERS.get(sent.outcome, sent.outcome)}"
                marks.append(Mark(t, lane, sent.outcome, 0, sent.round, text))
                if sent.outcome == "ok" and node >= 0:
                    arrows.append(Arrow("ack", node, t, lane, t, sent.round, -1, len(marks) - 1))
        order = sorted(range(len(marks)), key=lambda number: marks[number].t)
        moved = {old: new for new, old in enumerate(order)} | {-1: -1}
        self._out.marks = [marks[number] for number in order]
        self._out.arrows = [a._replace(cause=moved[a.cause], effect=moved[a.effect]) for a in arrows]
