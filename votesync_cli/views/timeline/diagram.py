"""A run as a space-time diagram: the events of each node, and the messages between them. Does no I/O.

Each node and each client session has a lane. Messages are not logged, so arrows connect events that belong together
(docs/guides/timeline.md). Times are in microseconds after `origin`.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog.activity import PeerMessage, PrintedLine
from votesync_cli.evidence.votelog.downtimes import Downtime
from votesync_cli.evidence.votelog.elections import find_elections
from votesync_cli.evidence.votelog.events import Event, Follow, RoundEvent, Voted
from votesync_cli.evidence.votelog.fault_history import FaultPeriod, build_fault_history
from votesync_cli.evidence.votelog.recording import Recording, SentMessage
from votesync_cli.evidence.votelog.rounds import Proposal, RoundTrace
from votesync_cli.evidence.votelog.timing import (
    CastVote,
    RoundSpan,
    TurnHold,
    date_events,
    find_round_span,
    list_cast_votes,
    list_grant_holds,
    proposed_at,
)
from votesync_cli.evidence.votelog.wording import describe_event

PROCESS_STATES = frozenset({"down", "paused"})  # the kinds of bands that are process states; all other kinds are faults
STALE_WRITE_TEXT = "wrote with a stale permission: the same bytes in the same place, no harm done"
ARROW_KINDS = ("ballot", "vote", "late", "refusal", "grant", "pass", "written", "asks", "elects", "leads", "send", "ack")
_ANSWERS = {"ok": "is acknowledged", "fail": "is rejected", "unknown": "ends without an answer"}


class DiagramPoint(NamedTuple):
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

    @property
    def is_problem(self) -> bool:
        """Whether it is drawn as a problem."""
        return self.event.severity == "bad" if self.event else self.kind in ("fail", "unknown")


class Arrow(NamedTuple):
    """A message between two lanes. `cause` and `effect` are the indices of the points at its ends, or -1."""

    kind: str
    lane: int
    t: int
    to: int
    arrives: int
    round: int | None
    cause: int = -1
    effect: int = -1


class Bar(NamedTuple):
    """The time in which a node holds the permission to write the turns `turn` to `upto`. `sure`: its end is logged."""

    lane: int
    start: int
    end: int
    round: int
    turn: int
    upto: int
    attempt: int
    sure: bool


class Band(NamedTuple):
    """On a lane, the time in which a fault is active, or a node is down or paused."""

    lane: int
    start: int
    end: int
    kind: str
    text: str
    links: tuple[tuple[int, int], ...] = ()
    is_open: bool = False
    downtime: Downtime | None = None  # of a node that is down or paused


class Violation(NamedTuple):
    """A violation that `verify` found, with its time and, if known, its round."""

    rule: str
    start: int
    end: int
    round: int | None
    text: str


@dataclass(slots=True)
class Timeline:
    """The diagram. `lanes` has the names of the lanes: first those of the `nodes`, like `node 0`, then those like `client 7`.

    `origin` is its start on the axis of the recording, `began` the same in Unix seconds. `notes` are caveats. Without
    `has_votes`, the nodes are custom nodes, and the bars are the critical sections that they printed. They have `messages`
    and `printed` lines, with lanes in place of nodes. Times are shown in seconds after `zero`. As text, only `focus` is shown.
    """

    lanes: list[str] = field(default_factory=list)
    nodes: int = 0
    origin: int = 0
    began: float = 0.0
    points: list[DiagramPoint] = field(default_factory=list)
    arrows: list[Arrow] = field(default_factory=list)
    bars: list[Bar] = field(default_factory=list)
    bands: list[Band] = field(default_factory=list)
    faults: list[FaultPeriod] = field(default_factory=list)  # each fault once; `bands` has it for each of its lanes
    rounds: list[RoundSpan] = field(default_factory=list)
    violations: list[Violation] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    exit_code: int = 0
    view: str = "timeline.text"
    has_votes: bool = True
    messages: list[PeerMessage] = field(default_factory=list)
    printed: list[PrintedLine] = field(default_factory=list)
    zero: int = 0
    focus: tuple[int, int] | None = None
    names: NodeNames = NUMBERED

    @property
    def end(self) -> int:
        """The time of the last event."""
        last_event = self.points[-1].t if self.points else 0
        times = [last_event, *(line.t for line in self.printed[-1:]), *(message.arrives for message in self.messages)]
        times += [band.start for band in self.bands if not self.has_votes]  # no event shows that such a node has crashed
        return max([*times, *(arrow.arrives for arrow in self.arrows), *(bar.end for bar in self.bars)])

    def lanes_of(self, nodes: Iterable[int]) -> tuple[int, ...]:
        """Return the lane numbers of these nodes."""
        return tuple(self.lanes.index(f"node {node}") for node in nodes)

    def node_of(self, lane: int) -> int:
        """Return the id of the node on a lane."""
        return int(self.lanes[lane].removeprefix("node "))

    def title_of(self, lane: int) -> str:
        """Return what people read for a lane. That differs from its name if the node is called by its service."""
        return self.names.name(self.node_of(lane)) if lane < self.nodes else self.lanes[lane]

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield a header, then one object per element in the order of time."""
        header = {"lanes": self.lanes, "nodes": self.nodes, "began": self.began, "end_us": self.end, "notes": self.notes}
        yield header if self.has_votes else header | {"zero_us": self.zero}
        rows: list[tuple[int, str, DiagramPoint | Arrow | Bar | Band | Violation | PeerMessage | PrintedLine]] = [
            *((point.t, "event", point) for point in self.points),
            *((arrow.t, "arrow", arrow) for arrow in self.arrows),
            *((bar.start, "holds", bar) for bar in self.bars),
            *((band.start, "band", band) for band in self.bands),
            *((violation.start, "violation", violation) for violation in self.violations),
            *((message.t, "message", message) for message in self.messages),
            *((line.t, "printed", line) for line in self.printed),
        ]
        for _, element_type, element in sorted(rows, key=lambda row: row[0]):
            values = {name: value for name, value in element._asdict().items() if name not in ("event", "stale", "downtime")}
            for name in ("lane", "to", "source", "target", "node"):
                if name in values:
                    values[name] = self.lanes[values[name]]
            yield {"is": element_type, **values}


class DiagramScope(NamedTuple):
    """What to draw: the rounds `first` to `last` and whatever happens meanwhile. `clients` adds lanes for clients.

    `newest` limits a run without votes to its last rounds. The diagram is extended to include the times in `moments`.
    """

    first: int | None = None
    last: int | None = None
    clients: bool = False
    newest: int | None = None
    moments: tuple[int, ...] = ()

    def includes(self, round_number: int) -> bool:
        """Return whether this round is drawn."""
        return (self.first is None or round_number >= self.first) and (self.last is None or round_number <= self.last)


WHOLE_RUN = DiagramScope()


def draw_timeline(recording: Recording, scope: DiagramScope = WHOLE_RUN) -> Timeline:
    """Draw a diagram."""
    traces = {number: trace for number, trace in sorted(recording.traces.items()) if scope.includes(number)}
    start, end = _find_time_window(recording, traces, scope)
    diagram = _DiagramBuilder(recording, scope, start, end).draw(traces)
    diagram.notes += recording.clock_notes
    return diagram


def draw_rounds(
    recording: Recording, traces: Mapping[int, RoundTrace], origin: int, end: int, *, has_bands: bool = True
) -> Timeline:
    """Draw some rounds of a longer run, and all events between rounds from `origin` to `end`."""
    return _DiagramBuilder(recording, WHOLE_RUN, origin, end).draw(traces, has_bands=has_bands)


def draw_without_votes(recording: Recording, rounds: Collection[int], start: int, end: int) -> Timeline:
    """Draw the faults between two times, and the clients' messages that are in these rounds or in none."""
    diagram = _DiagramBuilder(recording, DiagramScope(clients=True), start, end).draw({}, rounds)
    diagram.has_votes = False
    return diagram


def _find_time_window(recording: Recording, traces: Mapping[int, RoundTrace], scope: DiagramScope) -> tuple[int, int]:
    """Return the start and the end of the time to draw: the whole run, or the time of the chosen rounds.

    That lasts until the last event of these rounds. A node that was down or cut off votes long after a round has ended, and
    what brought it back has to be drawn before that vote.
    """
    times = [event.t for event in (*recording.events[:1], *recording.events[-1:])]
    if scope.clients and scope.first is None and scope.last is None:
        for sent in recording.sent.values():
            times += [sent.first_sent_at, sent.answered_at or sent.first_sent_at]
    start = min(times, default=0)
    end = max(times, default=0)
    spans = [span for span in map(find_round_span, traces.values()) if span is not None]
    if spans and scope.first is not None:
        start = max(start, min(span.start for span in spans))
    if spans and scope.last is not None:
        round_events = (event for event in recording.events if isinstance(event, RoundEvent) and event.round in traces)
        end = min(end, max([*(span.end for span in spans), *(event.t for event in round_events)]))
    if scope.clients:
        send_times = [sent.first_sent_at for sent in recording.sent.values() if sent.round in traces]
        start = min([start, *send_times])
        end = max([end, *(sent.answered_at or end for sent in recording.sent.values() if sent.round in traces)])
    return min([start, *scope.moments]), max([end, *scope.moments])


class _Endpoint(NamedTuple):
    """One end of an arrow between two nodes, with the event that was logged there, if any."""

    node: int
    t: int
    event: Event | None = None


class _DiagramBuilder:
    """Builds a diagram of the time from `start` to `end`. Only here do times become relative to `start`."""

    def __init__(self, recording: Recording, scope: DiagramScope, start: int, end: int) -> None:
        nodes = recording.nodes
        sessions = recording.sessions if scope.clients else ()
        self._recording = recording
        self._start = start
        self._end = end
        self._lanes = {name: number for number, name in enumerate([*nodes, *sessions])}  # by node id or session
        lane_names = [*(f"node {node}" for node in nodes), *(f"client {session}" for session in sessions)]
        self._diagram = Timeline(lane_names, len(nodes), start)
        self._point_indices: dict[int, int] = {}  # by the id() of an event

    def draw(self, traces: Mapping[int, RoundTrace], rounds: Collection[int] = (), *, has_bands: bool = True) -> Timeline:
        """Draw everything. `rounds` are further rounds that no vote log has, but whose messages are drawn."""
        diagram = self._diagram
        events = [event for event in self._recording.events if self._is_event_drawn(event, traces)]
        if events:
            diagram.began = events[0].ts - (events[0].t - self._start) / 1e6
        for event in events:
            self._add_point(event)
        for trace in traces.values():
            self._add_round(trace)
        self._add_elections(events)
        if has_bands:
            self._add_bands()
        if len(self._lanes) > diagram.nodes:
            self._add_clients({*traces, *rounds})
        self._sort_points()
        diagram.arrows.sort(key=lambda arrow: arrow.t)
        diagram.bars.sort(key=lambda bar: bar.start)
        return diagram

    def _is_event_drawn(self, event: Event, rounds: Collection[int]) -> bool:
        if isinstance(event, RoundEvent):
            return event.round in rounds
        return self._start <= event.t <= self._end

    def _is_message_drawn(self, sent: SentMessage, rounds: Collection[int]) -> bool:
        if sent.round is not None:
            return sent.round in rounds
        return self._start <= sent.first_sent_at <= self._end

    def _add_point(self, event: Event) -> None:
        points = self._diagram.points
        self._point_indices[id(event)] = len(points)
        round_number = event.round if isinstance(event, RoundEvent) else None
        lane = self._lanes[event.node]
        points.append(
            DiagramPoint(event.t - self._start, lane, event.kind, event.term, round_number, describe_event(event), event)
        )

    def _point_index(self, event: Event | None) -> int:
        return self._point_indices.get(id(event), -1)

    def _add_arrow(self, kind: str, source: _Endpoint, target: _Endpoint, round_number: int | None = None) -> None:
        arrow = Arrow(
            kind=kind,
            lane=self._lanes[source.node],
            t=source.t - self._start,
            to=self._lanes[target.node],
            arrives=max(source.t, target.t) - self._start,
            round=round_number,
            cause=self._point_index(source.event),
            effect=self._point_index(target.event),
        )
        self._diagram.arrows.append(arrow)

    # --- rounds ---

    def _add_round(self, trace: RoundTrace) -> None:
        span = find_round_span(trace)
        if span is not None:
            self._diagram.rounds.append(span._replace(start=span.start - self._start, end=span.end - self._start))
        points = self._diagram.points
        for event, t in date_events(trace):
            if (index := self._point_index(event)) >= 0 and t != event.t:
                points[index] = points[index]._replace(t=t - self._start)
        for proposal in trace.proposals.values():
            start = proposed_at(proposal)
            if start is not None:
                for cast in list_cast_votes(trace, proposal):
                    if cast.node != proposal.leader:
                        self._add_vote(trace.round, cast, proposal, start)
        for grant in trace.grants:
            chain = list_grant_holds(trace, grant)
            previous = None
            for hold in chain:
                self._add_hold(trace, hold, previous, is_last=hold is chain[-1])
                previous = hold

    def _add_vote(self, round_number: int, cast: CastVote, proposal: Proposal, start: int) -> None:
        """Draw a ballot to a node and the vote that comes back."""
        leader = proposal.leader
        sent_at = cast.t
        if leader is None or sent_at is None:
            return
        if cast.vote is not None and cast.vote.round != round_number:
            return  # a vote on several rounds is drawn at the last one
        if cast.vote is not None and cast.vote.term > proposal.term:
            return  # the node got this round from a later leader, so no ballot of this one has reached it
        received_at = min(sent_at, max(start, sent_at - (cast.persist_us or 0)))
        receipt = _Endpoint(cast.node, received_at, cast.vote)
        self._add_arrow("ballot", _Endpoint(leader, start, proposal.ballot), receipt, round_number)

        voter = _Endpoint(cast.node, sent_at, cast.vote)
        counted_at = cast.counted_at if cast.counted_at is not None else sent_at
        if not cast.ok:
            self._add_arrow("refusal", voter, _Endpoint(leader, counted_at), round_number)
        elif proposal.decided is not None and cast.node in proposal.decided.votes:
            self._add_arrow("vote", voter, _Endpoint(leader, counted_at, proposal.decided), round_number)
        elif cast.counted_at is not None:
            self._add_arrow("late", voter, _Endpoint(leader, counted_at), round_number)

    def _add_hold(self, trace: RoundTrace, hold: TurnHold, previous: TurnHold | None, *, is_last: bool) -> None:
        """Draw a hold, the arrow that brought the permission, and after the last hold the report to the leader."""
        diagram = self._diagram
        lane = self._lanes[hold.writer]
        start = hold.start - self._start
        end = hold.end - self._start
        diagram.bars.append(Bar(lane, start, end, trace.round, hold.turn, hold.last_turn, hold.grant.attempt, hold.is_exact))
        stale_index = self._point_index(hold.stale_write)
        if stale_index >= 0:
            diagram.points[stale_index] = diagram.points[stale_index]._replace(text=STALE_WRITE_TEXT, stale=True)
        if hold.grantor != hold.writer:
            writer = _Endpoint(hold.writer, hold.start, hold.write_event)
            if previous is None:
                self._add_arrow("grant", _Endpoint(hold.grantor, hold.start, hold.grant), writer, trace.round)
            else:
                self._add_arrow("pass", _Endpoint(hold.grantor, hold.start, previous.write_event), writer, trace.round)
        report = next((event for event in trace.written if event.t >= hold.end), None)
        if is_last and report is not None and hold.write_event is not None and report.node != hold.writer:
            leader = _Endpoint(report.node, report.t, report)
            self._add_arrow("written", _Endpoint(hold.writer, hold.end, hold.write_event), leader, trace.round)

    # --- elections, faults, clients ---

    def _add_elections(self, events: Sequence[Event]) -> None:
        """Draw requests for votes, votes, and the first message of each leader."""
        elections = find_elections(events)
        for event in events:
            if not isinstance(event, Voted | Follow) or event.term not in elections:
                continue
            election = elections[event.term]
            win = election.wins[-1] if election.wins else None
            here = _Endpoint(event.node, event.t, event)
            if isinstance(event, Follow):
                if win is not None and win.node != event.node:
                    self._add_arrow("leads", _Endpoint(win.node, min(win.t, event.t), win), here)
            elif (candidacy := election.find_candidacy(event.candidate)) is not None:
                self._add_arrow("asks", _Endpoint(candidacy.node, candidacy.t, candidacy), here)
                if win is not None and win.node == candidacy.node and event.node in win.votes:
                    voter = _Endpoint(event.node, min(event.t, win.t), event)
                    self._add_arrow("elects", voter, _Endpoint(win.node, win.t, win))

    def _add_bands(self) -> None:
        history = build_fault_history(self._recording)
        bands = self._diagram.bands
        for period in filter(self._overlaps, history.node_faults):
            start, end = self._clip(period.start, period.end)
            rule = period.fault
            bands.append(Band(self._lanes[period.nodes[0]], start, end, rule.name, str(rule), rule.links, period.is_open))
        for period in filter(self._overlaps, history.faults):
            start, end = self._clip(period.start, period.end)
            ending = "open" if period.end > self._end else period.ending  # as far as the diagram goes
            self._diagram.faults.append(period._replace(start=start, end=end, ending=ending))
        for down in filter(self._overlaps, history.downtimes):
            start, end = self._clip(down.start, down.end)
            is_open = down.is_open or (down.kind == "paused" and down.end > self._end)  # no event would end it
            bands.append(Band(self._lanes[down.node], start, end, down.kind, down.describe(), (), is_open, down))

    def _overlaps(self, period: FaultPeriod | Downtime) -> bool:
        return period.start <= self._end and period.end >= self._start

    def _clip(self, start: int, end: int) -> tuple[int, int]:
        """Return the part of a period that the diagram covers, in its times."""
        return max(start, self._start) - self._start, min(end, self._end) - self._start

    def _add_clients(self, rounds: Collection[int]) -> None:
        """Draw the messages of these rounds, and those that were sent in the diagram's time but are in no round."""
        for sent in self._recording.sent.values():
            if self._is_message_drawn(sent, rounds):
                self._add_message(sent)

    def _add_message(self, sent: SentMessage) -> None:
        """Draw each attempt to send a message, and its answer."""
        points = self._diagram.points
        arrows = self._diagram.arrows
        lane = self._lanes[sent.session]
        node_lane = None
        for sent_at, node in sent.send_attempts:
            t = sent_at - self._start
            node_lane = self._lanes.get(node)
            points.append(DiagramPoint(t, lane, "send", 0, sent.round, f"sends {sent.name} to node {node}"))
            if node_lane is not None:
                arrows.append(Arrow("send", lane, t, node_lane, t, sent.round, cause=len(points) - 1))
        if sent.answered_at is not None:
            t = sent.answered_at - self._start
            points.append(
                DiagramPoint(t, lane, sent.outcome, 0, sent.round, f"{sent.name} {_ANSWERS.get(sent.outcome, sent.outcome)}")
            )
            if sent.outcome == "ok" and node_lane is not None:
                arrows.append(Arrow("ack", node_lane, t, lane, t, sent.round, effect=len(points) - 1))

    def _sort_points(self) -> None:
        """Sort the points by time, and update the indices in the arrows."""
        diagram = self._diagram
        points = diagram.points
        order = sorted(range(len(points)), key=lambda index: points[index].t)
        new_index = {old: new for new, old in enumerate(order)} | {-1: -1}
        diagram.points = [points[index] for index in order]
        diagram.arrows = [
            arrow._replace(cause=new_index[arrow.cause], effect=new_index[arrow.effect]) for arrow in diagram.arrows
        ]
