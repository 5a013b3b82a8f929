"""Works out when a round was proposed, voted on and written in a recorded run. Pure.

Three times are not logged directly:

- *When a round was proposed*: the leader logs `ballot` only after it has made the round durable. `decided` tells how long
  before the decision the ballot was sent (`quorum_us`). The earlier of the two is used.
- *When a vote reached the leader*: the start of the ballot plus the time in `decided` or `written` (`late`).
- *When a turn was written*: a writer logs its turns of a round in one line after the last of them. The others are spread evenly
  between the known times around them, and are not `sure`.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import groupby
from typing import NamedTuple, TypeVar

from votesync_cli.votes.events import Event, Grant, Turn, Vote
from votesync_cli.votes.rounds import Proposal, RoundState, RoundTrace

E = TypeVar("E", bound=Event)

LATE = 20_000  # microseconds by which an event may be logged late


class Spell(NamedTuple):
    """The time from the ballot of a round to its end; `many` is the number of messages."""

    round: int
    start: int
    end: int
    state: RoundState
    leader: int | None
    many: int | None


class Cast(NamedTuple):
    """The vote of a node: when it `left` the node and when it `came` to the leader, if known, and the event in its log."""

    node: int
    left: int | None
    came: int | None
    vote: Vote | None

    @property
    def t(self) -> int | None:
        """When it is told."""
        return self.came if self.came is not None else self.left

    @property
    def ok(self) -> bool:
        """Whether it is a yes. The leader only logs those."""
        return self.vote is None or self.vote.ok

    @property
    def persist_us(self) -> int | None:
        """How long the journal took."""
        return self.vote.persist_us if self.vote is not None and self.vote.ok else None


class Held(NamedTuple):
    """The time in which a node held the permission to write the turns `turn` to `upto` of a round.

    `giver` is the leader or the previous writer. It ends when the turns are written (`done`) or the `grant` is superseded.
    """

    turn: int
    upto: int
    writer: int
    giver: int
    start: int
    end: int
    grant: Grant
    done: Turn | None

    @property
    def sure(self) -> bool:
        """Whether `end` is in a log."""
        return self.done is not None

    @property
    def stale(self) -> Turn | None:
        """Set if it wrote with a superseded permission, which is harmless: the same bytes at the same place."""
        return self.done if self.done is not None and self.done.t > self.end + LATE else None


def bursts(events: Iterable[E], gap: int) -> list[list[E]]:
    """Group events that follow each other within `gap` microseconds."""
    groups: list[list[E]] = []
    for event in events:
        if not groups or event.t - groups[-1][-1].t > gap:
            groups.append([])
        groups[-1].append(event)
    return groups


def turns_text(turn: int, upto: int) -> str:
    """`turn 3`, `turns 3 to 5`."""
    return f"turn {turn}" if turn == upto else f"turns {turn} to {upto}"


def proposed_at(proposal: Proposal) -> int | None:
    """When the leader proposed it."""
    times = [proposal.ballot.t] if proposal.ballot else []
    if proposal.decided is not None:
        times.append(proposal.decided.t - proposal.decided.quorum_us)
    return min(times, default=None)


def spell_of(trace: RoundTrace) -> Spell | None:
    """The time of a round; None if its start is unknown."""
    winner = trace.winner
    if winner is None:
        return None
    start = proposed_at(winner)
    if start is None:
        start = min((vote.t for vote in trace.votes if vote.ok), default=None)
    if start is None:
        return None
    end = trace.written[0].t if trace.written else winner.decided.t if winner.decided else start
    count = winner.ballot.count if winner.ballot else None
    return Spell(trace.round, start, max(start, end), trace.state, winner.leader, count)


def replaced(trace: RoundTrace) -> list[Proposal]:
    """The proposals that were not decided."""
    return sorted((p for p in trace.proposals.values() if p is not trace.winner), key=lambda p: p.term)


def casts(trace: RoundTrace, proposal: Proposal) -> list[Cast]:
    """The votes on a proposal, including the leader's own, in the order in which they were counted.

    A vote on several rounds counts for the decided proposal of each.
    """
    named = [v for v in trace.votes if v.ok and v.round == trace.round and v.digest == proposal.digest]
    ranged = [v for v in trace.votes if v.ok and v.round > trace.round and proposal is trace.winner]
    own = {vote.node: vote for vote in reversed([*named, *ranged])}
    came = _counted(trace, proposal)
    votes = []
    for node in {*own, *came}:
        vote, at = own.get(node), came.get(node)
        left = vote.t if vote else None
        votes.append(Cast(node, min(left, at) if left is not None and at else left, at, vote))
    against = (vote for vote in trace.votes if not vote.ok and vote.term == proposal.term)
    votes += [Cast(vote.node, vote.t, None, vote) for vote in against]
    return sorted(votes, key=lambda cast: (cast.came or cast.left or 0, cast.node))


def _counted(trace: RoundTrace, proposal: Proposal) -> dict[int, int]:
    """When the leader counted the vote of each node."""
    decided = proposal.decided
    if decided is None:
        return {}
    counted = dict(decided.votes)
    for report in trace.written:
        if report.term == decided.term:
            counted |= report.late
    start = proposed_at(proposal) or 0
    return {node: start + us for node, us in counted.items()}


# --- the permission to write ---


def holds(trace: RoundTrace) -> list[Held]:
    """Who held the permission when, grant by grant."""
    return [held for grant in trace.grants for held in holds_under(trace, grant)]


def holds_under(trace: RoundTrace, grant: Grant) -> list[Held]:
    """The holds under one grant. Unknown ends are interpolated.

    If the turns were granted again, the first writer that had not finished held the permission until then.
    """
    runs = _runs(trace, grant)
    over, anew = _end_of(trace, grant)
    at, giver = grant.t, grant.node
    chain: list[Held] = []
    for number, run in enumerate(runs):
        later = next(((n, r.done.t) for n, r in enumerate(runs[number:], number) if r.done is not None), None)
        stalled = anew and over is not None and (later is None or later[1] > over + LATE)
        if run.done is not None and not stalled:
            end = run.done.t if over is None else min(run.done.t, over)
        elif over is not None and (stalled or later is None):
            end = at + (over - at) // (1 if stalled else len(runs) - number)
        elif later is not None:
            end = at + (later[1] - at) // (later[0] - number + 1)
        else:
            break  # not known to be written
        end = max(at, end)
        chain.append(run._replace(giver=giver, start=at, end=end))
        if stalled:
            break
        at, giver = end, run.writer
    return chain


def _runs(trace: RoundTrace, grant: Grant) -> list[Held]:
    """The consecutive turns of each writer, and the event that reports them as written, before their times are known."""
    lines = (line for line in trace.turns if line.term == grant.term and line.attempt == grant.attempt and line.turns)
    done = {(max(line.numbers), line.node): line for line in lines}
    runs = []
    for writer, group in groupby(enumerate(grant.writers, grant.turn), key=lambda item: item[1]):
        numbers = [number for number, _ in group]
        first, last = numbers[0], numbers[-1]
        runs.append(Held(first, last, writer, grant.node, 0, 0, grant, done.get((last, writer), done.get((first, writer)))))
    return runs


def _end_of(trace: RoundTrace, grant: Grant) -> tuple[int | None, bool]:
    """When the grant ended, and whether another grant superseded it."""
    ends = [(report.t, False) for report in trace.written if report.term == grant.term and report.t >= grant.t]
    ends += [(g.t, True) for g in trace.grants if g.t > grant.t and (g.term, g.attempt) != (grant.term, grant.attempt)]
    return min(ends, default=(None, False))
