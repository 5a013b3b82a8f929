"""Statistics from the vote logs: times of rounds, votes and turns of nodes, and leaders. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from votesync_cli.insight.timing import holds, spell_of
from votesync_cli.votes.events import Election, Event, Leader, PeerDown, Start, StepDown, Stop
from votesync_cli.votes.recording import Recording
from votesync_cli.votes.rounds import RoundState, RoundView

DIED = "the connection was lost"


class RoundStats(NamedTuple):
    """One round, from its proposal until it was written, or else decided."""

    round: int
    start: int
    end: int
    state: RoundState
    term: int | None
    leader: int | None
    messages: int
    size: int
    quorum_us: int | None
    attempts: int
    stalls: int
    refusals: int

    @property
    def took(self) -> int:
        """Microseconds from the proposal to the end."""
        return self.end - self.start


class Reign(NamedTuple):
    """The time in which a node led a term, and `why` it ended."""

    node: int
    term: int
    start: int
    end: int
    why: str


@dataclass(slots=True)
class NodeStats:
    """One node's part in the run. `no` counts votes by reason; `held` and `led` are in microseconds."""

    node: int
    yes: int = 0
    late: int = 0
    silent: int = 0
    no: Counter[str] = field(default_factory=Counter)
    turns: int = 0
    written: int = 0
    held: int = 0
    led: int = 0
    terms: int = 0
    stood: int = 0
    starts: int = 0


@dataclass(slots=True)
class VoteStats:
    """The statistics. `rounds` lacks those whose time is unknown, which `states` counts too."""

    rounds: list[RoundStats] = field(default_factory=list)
    nodes: list[NodeStats] = field(default_factory=list)
    reigns: list[Reign] = field(default_factory=list)
    states: Counter[str] = field(default_factory=Counter)
    elections: int = 0
    terms: int = 0
    stalls: int = 0
    span: int = 0  # microseconds from the first election to the last event
    leaderless: int = 0  # microseconds without a leader


def compute_vote_stats(outline: Recording, windows: Iterable[Recording]) -> VoteStats:
    """Compute the statistics of a run from what happened between its rounds, and from its rounds, a window at a time."""
    out = VoteStats(nodes=[NodeStats(node) for node in outline.nodes])
    own = {row.node: row for row in out.nodes}
    for window in windows:
        _add_rounds(out, own, window)
    out.rounds.sort(key=lambda stats: (stats.start, stats.round))
    out.reigns = list(find_reigns(outline.events))
    _lead(out, own, outline.events)
    return out


def _add_rounds(out: VoteStats, own: Mapping[int, NodeStats], recording: Recording) -> None:
    for view in recording.rounds:
        _count(view, own)
        out.states[view.state] += 1
        spell = spell_of(recording.traces[view.round]) if view.state != "replaced" else None
        if spell is not None:
            row = view.round, spell.start, spell.end, view.state, view.term, view.leader, view.count or 0, view.size or 0
            refusals = sum(not vote.ok for vote in recording.traces[view.round].votes)
            out.rounds.append(RoundStats(*row, view.quorum_us, view.attempts, view.stalls, refusals))
    for trace in recording.traces.values():
        for held in holds(trace):
            if held.writer in own:
                own[held.writer].held += held.end - held.start
        out.stalls += len(trace.timeouts)


def _count(view: RoundView, own: Mapping[int, NodeStats]) -> None:
    for node, vote in view.votes.items():
        row = own.get(node)
        if row is None:
            continue
        if vote.kind == "no":
            row.no[vote.reason or "no"] += 1
        else:
            row.yes += vote.kind == "yes"
            row.late += vote.kind == "late"
            row.silent += vote.kind == "silent"
    for turn in view.turns if view.state == "written" else ():
        if turn.writer in own:
            own[turn.writer].turns += 1
            own[turn.writer].written += turn.end - turn.start


def _lead(out: VoteStats, own: Mapping[int, NodeStats], logged: Sequence[Event]) -> None:
    for reign in out.reigns:
        own[reign.node].led += reign.end - reign.start
        own[reign.node].terms += 1
    for event in logged:
        own[event.node].starts += isinstance(event, Start)
        own[event.node].stood += isinstance(event, Election) and not event.pre
        out.terms = max(out.terms, event.term)
    out.elections = len(out.reigns)
    if out.reigns:
        out.span = logged[-1].t - out.reigns[0].start
        over = out.reigns[0].start
        for reign in out.reigns:
            out.leaderless += max(0, reign.start - over)
            over = max(over, reign.end)
        out.leaderless += max(0, logged[-1].t - over)


def find_reigns(logged: Sequence[Event]) -> Iterator[Reign]:
    """Who led when. A reign ends when the leader steps down, stops, is lost by another node, or is succeeded."""
    leads: Leader | None = None
    last = lost = 0  # the last event of the leader, and when it was first lost since
    for event in logged:
        why = _end_of(leads, event) if leads is not None else ""
        if leads is not None and why:
            gone = why == DIED or (lost > 0 and isinstance(event, Leader))
            yield Reign(leads.node, leads.term, leads.t, (lost or last) if gone else event.t, DIED if gone else why)
            leads = None
        if isinstance(event, Leader) and (leads is None or event.term > leads.term):
            leads, last, lost = event, event.t, 0
        elif leads is not None and event.node == leads.node:
            last, lost = event.t, 0
        elif leads is not None and isinstance(event, PeerDown) and event.peer == leads.node:
            lost = lost or event.t
    if leads is not None:
        yield Reign(leads.node, leads.term, leads.t, lost or logged[-1].t, DIED if lost else "the run ended")


def _end_of(reign: Leader, event: Event) -> str:
    """Why this event ends the reign, or ""."""
    match event:
        case Leader() if event.term > reign.term:
            return f"node {event.node} was elected"
        case StepDown(node=reign.node):
            return event.reason or "it stepped down"
        case Stop(node=reign.node):
            return "it stopped"
        case Start(node=reign.node):
            return DIED
    return ""
