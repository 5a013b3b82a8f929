"""Statistics from the vote logs: times of rounds, votes and turns of nodes, and leaders. Does no I/O."""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import NamedTuple

from votesync_cli.evidence.votelog.downtimes import FOREVER, MemberList, find_voters
from votesync_cli.evidence.votelog.elections import find_elections
from votesync_cli.evidence.votelog.events import Event, Leader, Start, StepDown
from votesync_cli.evidence.votelog.fault_history import FaultHistory
from votesync_cli.evidence.votelog.recording import Recording
from votesync_cli.evidence.votelog.rounds import RoundState, RoundTrace, RoundView
from votesync_cli.evidence.votelog.timing import find_round_span, list_holds

CONNECTION_LOST = "the connection was lost"
RUN_ENDED = "the run ended"


class RoundStats(NamedTuple):
    """One round, from its proposal until it was written.

    Unless `is_write_logged`, no log tells when it was written, and it ends with its decision, or else with its proposal.
    """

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
    is_write_logged: bool = True

    @property
    def duration_us(self) -> int:
        """Microseconds from the proposal to the end."""
        return self.end - self.start

    @property
    def has_known_end(self) -> bool:
        """Whether a log has the time of its last stage."""
        return self.is_write_logged or self.state == "decided"


class LeadershipPeriod(NamedTuple):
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
    """The statistics of a run's votes. `rounds` lacks the rounds whose time is unknown; `states` counts those too."""

    rounds: list[RoundStats] = field(default_factory=list)
    nodes: list[NodeStats] = field(default_factory=list)
    leaderships: list[LeadershipPeriod] = field(default_factory=list)
    states: Counter[str] = field(default_factory=Counter)
    elections: int = 0
    terms: int = 0
    stalls: int = 0
    span: int = 0  # microseconds from the first election to the last event
    leaderless: int = 0  # microseconds without a leader


def compute_vote_stats(outline: Recording, history: FaultHistory, windows: Iterable[Recording]) -> VoteStats:
    """Compute the statistics of a run from what happened between its rounds, and from its rounds, a window at a time."""
    stats = VoteStats(nodes=[NodeStats(node) for node in outline.nodes])
    by_node = {row.node: row for row in stats.nodes}
    for window in windows:
        _add_rounds(stats, by_node, window, history.member_lists)
    stats.rounds.sort(key=lambda round_: (round_.start, round_.round))
    stats.leaderships = find_leadership_periods(outline.events, history)
    _add_leadership(stats, by_node, outline.events)
    return stats


def _add_rounds(
    stats: VoteStats, by_node: Mapping[int, NodeStats], recording: Recording, member_lists: Sequence[MemberList]
) -> None:
    for view in recording.rounds:
        proposed_at = recording.traces[view.round].proposals[view.digest].first_event.t
        _count_votes_and_turns(view, by_node, find_voters(member_lists, proposed_at))
        stats.states[view.state] += 1
        if view.state != "replaced" and (row := _summarize_round(view, recording.traces[view.round])) is not None:
            stats.rounds.append(row)
    for trace in recording.traces.values():
        for hold in list_holds(trace):
            if hold.writer in by_node:
                by_node[hold.writer].held += hold.end - hold.start
        stats.stalls += len(trace.timeouts)


def _summarize_round(view: RoundView, trace: RoundTrace) -> RoundStats | None:
    """Return the statistics of a round, or None if its time is unknown."""
    span = find_round_span(trace)
    if span is None:
        return None
    return RoundStats(
        round=view.round,
        start=span.start,
        end=span.end,
        state=view.state,
        term=view.term,
        leader=view.leader,
        messages=view.count or 0,
        size=view.size or 0,
        quorum_us=view.quorum_us,
        attempts=view.attempts,
        stalls=view.stalls,
        refusals=sum(1 for vote in trace.votes if not vote.ok),
        is_write_logged=trace.finished_by is not None,
    )


def _count_votes_and_turns(view: RoundView, by_node: Mapping[int, NodeStats], voters: frozenset[int]) -> None:
    """Count a round for each node. Only the `voters` of that round can be silent; without any, they are not known."""
    for node, vote in view.votes.items():
        row = by_node.get(node)
        if row is None:
            continue
        if vote.kind == "no":
            row.no[vote.reason or "no"] += 1
        elif vote.kind == "yes":
            row.yes += 1
        elif vote.kind == "late":
            row.late += 1
        elif vote.kind == "silent" and (node in voters or not voters):
            row.silent += 1
    if view.state != "written":
        return
    for turn in view.turns:
        if turn.writer in by_node:
            by_node[turn.writer].turns += 1
            by_node[turn.writer].written += turn.end - turn.start


def _add_leadership(stats: VoteStats, by_node: Mapping[int, NodeStats], events: Sequence[Event]) -> None:
    """Count starts, candidacies and terms, and the time with and without a leader."""
    for event in events:
        if isinstance(event, Start):
            by_node[event.node].starts += 1
        stats.terms = max(stats.terms, event.term)
    for election in find_elections(events).values():
        for candidacy in election.candidacies:
            by_node[candidacy.node].stood += 1
    periods = stats.leaderships
    stats.elections = len(periods)
    if not periods:
        return
    stats.span = events[-1].t - periods[0].start
    led_until = periods[0].start
    for period in periods:
        by_node[period.node].led += period.end - period.start
        by_node[period.node].terms += 1
        stats.leaderless += max(0, period.start - led_until)
        led_until = max(led_until, period.end)
    stats.leaderless += max(0, events[-1].t - led_until)


def find_leadership_periods(events: Sequence[Event], history: FaultHistory) -> list[LeadershipPeriod]:
    """Return who led when. A period ends when the leader steps down, goes down, is lost by its peers, or is succeeded."""
    endings = _list_endings(events, history)
    periods: list[LeadershipPeriod] = []
    for leader in (event for event in events if isinstance(event, Leader)):
        if periods and periods[-1].end > leader.t:
            if leader.term <= periods[-1].term:
                continue
            periods[-1] = _end_period(periods[-1], leader.t, f"node {leader.node} was elected", history.losses[leader.t])
        own = endings[leader.node]
        end, why = own[bisect_left(own, (leader.t, ""))]
        periods.append(LeadershipPeriod(leader.node, leader.term, leader.t, end, why))
    if periods and periods[-1].end == FOREVER:
        periods[-1] = _end_period(periods[-1], events[-1].t, RUN_ENDED, history.losses[FOREVER])
    return periods


def _list_endings(events: Iterable[Event], history: FaultHistory) -> Mapping[int, list[tuple[int, str]]]:
    """Return for each node when it would have stopped leading, and why, in the order of time."""
    endings = defaultdict[int, list[tuple[int, str]]](lambda: [(FOREVER, RUN_ENDED)])
    for event in events:
        if isinstance(event, StepDown):
            endings[event.node].append((event.t, event.reason or "it stepped down"))
    for downtime in history.downtimes:
        if downtime.kind == "down":
            endings[downtime.node].append((downtime.start, "it stopped" if downtime.is_orderly else CONNECTION_LOST))
    for own in endings.values():
        own.sort(key=itemgetter(0))
    return endings


def _end_period(period: LeadershipPeriod, t: int, why: str, lost_since: Mapping[int, int]) -> LeadershipPeriod:
    """End a period at a time, or earlier if its leader had been lost by then."""
    if period.node in lost_since:
        return period._replace(end=lost_since[period.node], why=CONNECTION_LOST)
    return period._replace(end=t, why=why)
