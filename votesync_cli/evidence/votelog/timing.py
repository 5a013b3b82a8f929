"""Works out when a round was proposed, voted on and written in a recorded run. Does no I/O.

Four times are not logged directly:

- *When a round was proposed*: `decided` tells how long before the decision the ballot was sent (`quorum_us`). The earlier of
  that and the `ballot` event is used.
- *When a node voted*: `persist_us` after its `vote` event, which has the time before the journal write.
- *When a vote reached the leader*: the start of the ballot plus the time in `decided` or `written` (`late`).
- *When a turn was written*: a writer logs its turns of a round in one line after the last of them. The others are spread evenly
  between the known times around them, and are not `is_exact`.
"""

from collections.abc import Iterator
from itertools import groupby
from typing import NamedTuple

from votesync_cli.evidence.votelog.events import Event, Grant, Turn, Vote
from votesync_cli.evidence.votelog.rounds import Proposal, RoundState, RoundTrace

MAX_LOG_DELAY_US = 20_000  # microseconds by which an event may be logged late


class RoundSpan(NamedTuple):
    """The time from the ballot of a round to its end."""

    round: int
    start: int
    end: int
    state: RoundState
    leader: int | None
    message_count: int | None


class CastVote(NamedTuple):
    """A node's vote: when it was sent and when the leader counted it, if known, and the event in the node's log."""

    node: int
    sent_at: int | None
    counted_at: int | None
    vote: Vote | None

    @property
    def t(self) -> int | None:
        """When the node voted. If its log does not tell, this is when the leader counted the vote."""
        return self.sent_at if self.sent_at is not None else self.counted_at

    @property
    def ok(self) -> bool:
        """Whether the vote is a yes. A vote that only the leader logged is always a yes."""
        return self.vote is None or self.vote.ok

    @property
    def persist_us(self) -> int | None:
        """The microseconds that the write to the journal took."""
        if self.vote is None or not self.vote.ok:
            return None
        return self.vote.persist_us


class TurnHold(NamedTuple):
    """The time in which a node held the permission to write the turns `turn` to `last_turn` of a round.

    `grantor` is the leader or the previous writer. A hold ends with its `write_event`, or when the `grant` is superseded.
    """

    turn: int
    last_turn: int
    writer: int
    grantor: int
    start: int
    end: int
    grant: Grant
    write_event: Turn | None

    @property
    def is_exact(self) -> bool:
        """Whether `end` is in a log."""
        return self.write_event is not None

    @property
    def stale_write(self) -> Turn | None:
        """The `turn` event if the node wrote only after the leader had granted the turn again, or else None.

        Such a write is harmless, because it puts the same bytes at the same offset.
        """
        if self.write_event is not None and self.write_event.t > self.end + MAX_LOG_DELAY_US:
            return self.write_event
        return None


def proposed_at(proposal: Proposal) -> int | None:
    """Return when the leader made the proposal, or None if that is unknown."""
    times = [proposal.ballot.t] if proposal.ballot else []
    if proposal.decided is not None:
        times.append(proposal.decided.t - proposal.decided.quorum_us)
    return min(times, default=None)


def find_round_span(trace: RoundTrace) -> RoundSpan | None:
    """Return the time from the proposal of a round to its last known stage, or None if its start is unknown."""
    winner = trace.winner
    if winner is None:
        return None
    start = proposed_at(winner)
    if start is None:
        start = min((vote.t for vote in trace.votes if vote.ok), default=None)
    if start is None:
        return None
    last_event = trace.finished_by or winner.decided
    end = last_event.t if last_event else start
    count = winner.ballot.count if winner.ballot else None
    return RoundSpan(trace.round, start, max(start, end), trace.state, winner.leader, count)


def list_replaced_proposals(trace: RoundTrace) -> list[Proposal]:
    """Return the proposals that were not decided, in the order of their terms."""
    undecided = [proposal for proposal in trace.proposals.values() if proposal is not trace.winner]
    return sorted(undecided, key=lambda proposal: proposal.term)


def list_cast_votes(trace: RoundTrace, proposal: Proposal) -> list[CastVote]:
    """Return the votes on a proposal, including the leader's own, in the order in which they were counted.

    A vote on several rounds counts for the decided proposal of each.
    """
    direct = [vote for vote in trace.votes if vote.ok and vote.round == trace.round and vote.digest == proposal.digest]
    ranged = [vote for vote in trace.votes if vote.ok and vote.round > trace.round and proposal is trace.winner]
    first_votes = {vote.node: vote for vote in reversed([*direct, *ranged])}
    counted_times = _find_counted_times(trace, proposal)
    start = proposed_at(proposal) or 0
    votes = []
    for node in {*first_votes, *counted_times}:
        logged = first_votes.get(node)
        counted_at = counted_times.get(node)
        sent_at = max(start, logged.t) + (logged.persist_us or 0) if logged else None
        if sent_at is not None and counted_at:
            sent_at = min(sent_at, counted_at)  # the clocks of two nodes may differ
        votes.append(CastVote(node, sent_at, counted_at, logged))
    against = (vote for vote in trace.votes if not vote.ok and vote.term == proposal.term)
    votes += [CastVote(vote.node, vote.t, None, vote) for vote in against]
    return sorted(votes, key=lambda cast: (cast.counted_at or cast.sent_at or 0, cast.node))


def _find_counted_times(trace: RoundTrace, proposal: Proposal) -> dict[int, int]:
    """Return when the leader counted the vote of each node."""
    decided = proposal.decided
    if decided is None:
        return {}
    counted = dict(decided.votes)
    for report in trace.written:
        if report.term == decided.term:
            counted |= report.late
    start = proposed_at(proposal) or 0
    return {node: start + us for node, us in counted.items()}


def date_events(trace: RoundTrace) -> Iterator[tuple[Event, int]]:
    """Yield the ballots, votes and writes of a round, each with when it happened. That may differ from its logged time."""
    for proposal in trace.proposals.values():
        if proposal.ballot is not None and (start := proposed_at(proposal)) is not None:
            yield proposal.ballot, start
        for cast in list_cast_votes(trace, proposal):
            if cast.vote is not None and cast.vote.round == trace.round and cast.t is not None:
                yield cast.vote, cast.t
    for hold in list_holds(trace):
        if hold.write_event is not None and hold.stale_write is None:
            yield hold.write_event, hold.end


# --- the permission to write ---


def list_holds(trace: RoundTrace) -> list[TurnHold]:
    """Return who held the permission to write and when, for all grants of a round."""
    return [hold for grant in trace.grants for hold in list_grant_holds(trace, grant)]


def list_grant_holds(trace: RoundTrace, grant: Grant) -> list[TurnHold]:
    """Return the holds that follow from one grant. Unknown end times are interpolated.

    If the turns were granted again, the first writer that had not finished held the permission until then.
    """
    writers, writes = _list_writers(trace, grant)
    grant_end, was_superseded = _find_grant_end(trace, grant)
    start = grant.t
    grantor = grant.node
    chain: list[TurnHold] = []
    for index, (first, last, writer) in enumerate(writers):
        write = writes[index]
        next_write = write or next(filter(None, writes[index:]), None)
        is_stalled = (
            was_superseded and grant_end is not None and (next_write is None or next_write.t > grant_end + MAX_LOG_DELAY_US)
        )
        if write is not None and not is_stalled:
            end = write.t if grant_end is None else min(write.t, grant_end)
        elif grant_end is not None and is_stalled:
            end = grant_end
        elif grant_end is not None and next_write is None:
            end = start + (grant_end - start) // (len(writers) - index)
        elif next_write is not None:
            end = start + (next_write.t - start) // (writes.index(next_write, index) - index + 1)
        else:
            break  # not known to be written
        end = max(start, end)
        chain.append(TurnHold(first, last, writer, grantor, start, end, grant, write))
        if is_stalled:
            break
        start = end
        grantor = writer
    return chain


def _list_writers(trace: RoundTrace, grant: Grant) -> tuple[list[tuple[int, int, int]], list[Turn | None]]:
    """Return (first turn, last turn, writer) for the consecutive turns of each writer, and the event of each one's write."""
    events = (event for event in trace.turns if event.term == grant.term and event.attempt == grant.attempt and event.turns)
    logged = {(max(event.numbers), event.node): event for event in events}
    writers = []
    first = grant.turn
    for writer, turns in groupby(grant.writers):
        last = first + len(list(turns)) - 1
        writers.append((first, last, writer))
        first = last + 1
    return writers, [logged.get((last, writer)) or logged.get((first, writer)) for first, last, writer in writers]


def _find_grant_end(trace: RoundTrace, grant: Grant) -> tuple[int | None, bool]:
    """Return when the grant ended, and whether another grant superseded it."""
    ends = [(report.t, False) for report in trace.written if report.term == grant.term and report.t >= grant.t]
    for other in trace.grants:
        if other.t > grant.t and (other.term, other.attempt) != (grant.term, grant.attempt):
            ends.append((other.t, True))
    return min(ends, default=(None, False))
