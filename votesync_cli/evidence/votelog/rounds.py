"""Assembles rounds from the events of all nodes. Does no I/O.

Events of different nodes may arrive in any order. Every decision made here (which event completes a round, which proposal was
decided, which votes count) depends on terms, round numbers and positions in a node's own log, never on the order of arrival,
so the same logs always give the same rounds. Terms never decrease within a log (invariant 5), and a term has one leader.
"""

import heapq
from bisect import insort
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter
from typing import Any, ClassVar, Literal, NamedTuple

import msgspec

from votesync_cli.evidence.votelog.events import (
    Ballot,
    ClusterEvent,
    Decided,
    Event,
    Grant,
    LogPosition,
    NodeMessages,
    Repair,
    RoundEvent,
    Start,
    Timeout,
    Turn,
    TurnView,
    Vote,
    Written,
)
from votesync_cli.support.jsonlines import pick_attributes

LATE_VOTE_SECONDS = 1.0  # a vote up to this long after the end of a round counts as late; after that, the node was down
MAX_ROUNDS_PER_VOTE = 65_536  # rounds that a single vote can cover
MAX_LOST_ROUNDS = 256  # rounds that a leader may have proposed without any of them being decided
MAX_SPARE_TRACES = 256  # traces without a proposal that may accumulate before they are removed

_MENTION_ORDER = attrgetter("term", "ts", "node", "seq")
_REPORT_ORDER = attrgetter("term", "round")
_LOG_ORDER = attrgetter("term", "seq")

VoteKind = Literal["yes", "late", "no", "silent"]
VOTE_KINDS: tuple[VoteKind, ...] = ("yes", "late", "no", "silent")
RoundState = Literal["written", "decided", "open", "replaced"]
ROUND = "round"  # what `--event` and JSON call a round


class VoteView(NamedTuple):
    """One node's vote on one round.

    `yes` arrived before the decision, `us` microseconds after the ballot (None if only the voter logged it), `late` after it.
    `no` has a `reason`. `silent` means that there is no vote in time.
    """

    kind: VoteKind
    us: int | None = None
    reason: str = ""

    def to_json(self) -> dict[str, Any]:
        """Return the fields that are set."""
        row: dict[str, Any] = {"vote": self.kind}
        if self.us is not None:
            row["us"] = self.us
        if self.reason:
            row["reason"] = self.reason
        return row


@dataclass(slots=True)
class Proposal:
    """One proposed version of a round: the first event that mentions it, and what its leader logged."""

    digest: str
    first_event: RoundEvent
    ballot: Ballot | None = None
    decided: Decided | None = None

    @property
    def term(self) -> int:
        """The lowest term in which it is mentioned."""
        return self.first_event.term

    @property
    def leader(self) -> int | None:
        """The node that proposed it, if that node's log says so."""
        event = self.ballot or self.decided
        return event.node if event is not None else None


@dataclass(slots=True)
class RoundTrace:
    """All events of one round, including votes that cover several rounds.

    `winner` is the proposal that was decided, or most likely was. It is None if another round replaced it.
    `finished_by` is the event that tells when the round was in the file: its own `written`, or the `repair` of a later leader.
    """

    round: int
    proposals: dict[str, Proposal] = field(default_factory=dict)
    votes: list[Vote] = field(default_factory=list)
    grants: list[Grant] = field(default_factory=list)
    turns: list[Turn] = field(default_factory=list)
    timeouts: list[Timeout] = field(default_factory=list)
    written: list[Written] = field(default_factory=list)
    winner: Proposal | None = None
    state: RoundState = "open"
    finished_by: Event | None = None

    def supporters(self, proposal: Proposal) -> set[int]:
        """Return the nodes whose own logs show that they voted for this version."""
        voters = {vote.node for vote in self.votes if vote.round == self.round and vote.ok and vote.digest == proposal.digest}
        if proposal.ballot is not None:
            voters.add(proposal.ballot.node)
        return voters


class RoundView(msgspec.Struct, frozen=True):  # a frozen dataclass takes ten times as long to create
    """One round: what was proposed, who voted how, who wrote.

    `state` is `written` (to the shared file), `decided` (the logs end before it was written), `open` (the logs end before it
    was decided) or `replaced` (another proposal was decided in a higher term). `term` and `leader` belong to the proposal and
    are None if the logs begin after it; `finisher` is the node that logged at `ts` that the round is written. `attempts`
    counts grants, `stalls` turns that timed out, and `unlisted` turns that did not fit into the log line.
    """

    kind: ClassVar = ROUND
    round: int
    digest: str
    state: RoundState
    term: int | None
    leader: int | None
    ts: float
    count: int | None
    start: int | None
    end: int | None
    messages: Mapping[int, NodeMessages] = msgspec.field(default_factory=dict)
    votes: Mapping[int, VoteView] = msgspec.field(default_factory=dict)
    quorum_us: int | None = None
    written_us: int | None = None
    turns: tuple[TurnView, ...] = ()
    unlisted: int = 0
    attempts: int = 0
    stalls: int = 0
    finisher: int | None = None
    finished_term: int | None = None

    @property
    def size(self) -> int | None:
        """Bytes in the shared file, including the separator."""
        return None if self.start is None or self.end is None else self.end - self.start

    @property
    def writers(self) -> tuple[int, ...]:
        """The nodes that wrote it, in the order of their turns."""
        return tuple(writer for writer, _ in groupby(turn.writer for turn in self.turns))

    @property
    def is_inherited(self) -> bool:
        """Whether a later leader completed it because the one that proposed it died or stepped down."""
        return self.finisher is not None and self.leader is not None and self.finisher != self.leader

    @property
    def earliest(self) -> int | None:
        """The earliest time of its messages."""
        return min((share.earliest for share in self.messages.values()), default=None)

    @property
    def involved_nodes(self) -> frozenset[int]:
        """The nodes that did more than vote yes."""
        other_voters = [node for node, vote in self.votes.items() if vote.kind != "yes"]
        leaders = [node for node in (self.leader, self.finisher) if node is not None]
        writers = [turn.writer for turn in self.turns]
        return frozenset({*self.messages, *other_voters, *leaders, *writers})

    def to_json(self) -> dict[str, Any]:
        """Return the row as `tail --json` prints it."""
        return {
            "event": ROUND,
            **pick_attributes(self, "round", "state", "term", "leader", "ts", "digest", "count", "start", "end"),
            "bytes": self.size,
            "messages": {
                str(node): {"count": share.message_count, "earliest": share.earliest}
                for node, share in sorted(self.messages.items())
            },
            "votes": {str(node): vote.to_json() for node, vote in sorted(self.votes.items())},
            **pick_attributes(self, "quorum_us", "written_us"),
            "turns": [pick_attributes(turn, "writer", "owner", "messages", "start", "end") for turn in self.turns],
            **pick_attributes(self, "unlisted", "attempts", "stalls", "finisher", "finished_term"),
        }


StreamItem = RoundView | ClusterEvent


@dataclass(slots=True)
class RoundAssembler:
    """Collects the events of each round until the round is emitted."""

    last_emitted: int = -1
    _traces: dict[int, RoundTrace] = field(default_factory=dict)
    _order: list[int] = field(default_factory=list)  # a heap of the rounds that somebody proposed
    _written: deque[Written] = field(default_factory=deque)  # by term, then round
    _repairs: list[Repair] = field(default_factory=list)

    def __len__(self) -> int:
        """Return the number of proposed rounds that have not been emitted."""
        return len(self._order)

    def lowest_round(self) -> int | None:
        """Return the lowest round that has not been emitted, or None if there is none."""
        return self._order[0] if self._order else None

    # --- adding events ---

    def add_event(self, event: Event) -> None:
        """Add an event."""
        if isinstance(event, Repair):
            self._repairs.append(event)
        if not isinstance(event, RoundEvent) or event.round <= self.last_emitted:
            return
        trace = self.trace(event.round)
        match event:
            case Vote():
                self._add_vote(event, trace)
            case Ballot():
                proposal = self._add_proposal(trace, event.digest, event)
                if proposal.ballot is None or event.term < proposal.ballot.term:
                    proposal.ballot = event
            case Decided():
                proposal = self._add_proposal(trace, event.digest, event)
                if proposal.decided is None or event.term < proposal.decided.term:
                    proposal.decided = event
            case Written():
                trace.written.append(event)
                insort(self._written, event, key=_REPORT_ORDER)
            case Grant():
                trace.grants.append(event)
            case Turn():
                trace.turns.append(event)
            case Timeout():
                trace.timeouts.append(event)

    def _add_vote(self, vote: Vote, trace: RoundTrace) -> None:
        trace.votes.append(vote)
        if vote.ok and vote.digest:  # a killed leader may not have logged its last ballots
            self._add_proposal(trace, vote.digest, vote)
        if vote.first < vote.round:
            first_round = max(vote.first, vote.round - MAX_ROUNDS_PER_VOTE, self.last_emitted + 1)
            for index in range(first_round, vote.round):
                self.trace(index).votes.append(vote)

    def trace(self, index: int) -> RoundTrace:
        """Return the trace of a round, and create it if there is none."""
        trace = self._traces.get(index)
        if trace is None:
            trace = self._traces[index] = RoundTrace(index)
        return trace

    def _add_proposal(self, trace: RoundTrace, digest: str, event: RoundEvent) -> Proposal:
        if not trace.proposals:
            heapq.heappush(self._order, trace.round)
        proposal = trace.proposals.get(digest)
        if proposal is None:
            proposal = trace.proposals[digest] = Proposal(digest, event)
        elif _MENTION_ORDER(event) < _MENTION_ORDER(proposal.first_event):
            proposal.first_event = event
        return proposal

    # --- how a round ended ---

    def find_end_event(self, index: int) -> Event | None:
        """Return the first event, by term and position, that shows that the round is in the file, or None."""
        written = next((event for event in self._written if event.round >= index), None)
        winner = self._find_winner(index, written.term if written else None)
        ballot = winner.ballot
        if ballot is None:
            return written
        if ballot.count == 0 and winner.decided is not None:  # nothing to write
            return winner.decided
        candidates: list[Event] = [event for event in self._repairs if event.end >= ballot.end and event.term >= ballot.term]
        if written is not None:
            candidates.append(written)
        return min(candidates, key=_LOG_ORDER, default=None)

    def last_known_event(self, index: int) -> Event:
        """Return the last known event of a round that was never reported as written."""
        winner = self._find_winner(index, None)
        return winner.decided or winner.ballot or winner.first_event

    def _find_winner(self, index: int, term: int | None) -> Proposal:
        """Return the proposal that a leader reports as decided, or else the one with the most votes, or else the newest."""
        trace = self._traces[index]
        proposals = list(trace.proposals.values())
        if len(proposals) == 1:
            return proposals[0]
        decided = [proposal for proposal in proposals if proposal.decided is not None]
        possible = [proposal for proposal in proposals if term is None or proposal.term <= term]
        candidates = decided or possible or proposals
        return max(candidates, key=lambda proposal: (len(trace.supporters(proposal)), proposal.term, proposal.digest))

    # --- emitting rounds ---

    def last_vote_seq(self, index: int, node: int) -> int:
        """Return the `seq` of a node's last ballot or vote on a round, or -1 if it logged none."""
        trace = self._traces[index]
        ballots = (proposal.ballot for proposal in trace.proposals.values() if proposal.ballot is not None)
        return max((event.seq for event in (*trace.votes, *ballots) if event.node == node), default=-1)

    def timely_voters(self, index: int, end: Event) -> Collection[int]:
        """Return the nodes whose votes had reached the leader when the round ended."""
        decided = self._find_winner(index, end.term).decided
        voters: set[int] = set()
        if decided is not None:
            voters.update(decided.votes)
        if isinstance(end, Written):
            voters.update(end.late)
        return voters

    def emit_round(self, index: int, ending: Event | None, nodes: Iterable[int]) -> Iterator[RoundView]:
        """Emit and remove a round, preceded by the proposals that it replaced. `ending` is the event that shows it is written.

        Votes are taken from the leader's log, or from the voter's own if the leader did not count them. Rounds that were
        decided before the logs begin are skipped.
        """
        end = ending or self.last_known_event(index)
        trace = self._traces[index]
        winner = self._find_winner(index, end.term)
        trace.winner = None if self._is_lost(index, winner) else winner
        if ending is not None:
            trace.state = "written"
            if trace.written:
                trace.finished_by = trace.written[0]
            elif trace.winner is not None and not isinstance(ending, Written):  # that of a later round does not tell when
                trace.finished_by = ending
        elif winner.decided is not None:
            trace.state = "decided"
        proposals = list(trace.proposals.values())
        proposals.sort(key=lambda proposal: (proposal is trace.winner, proposal.term, proposal.digest))
        for proposal in proposals:
            is_known = self.last_emitted >= 0 or proposal.ballot is not None or proposal.decided is not None
            if not is_known:
                continue
            if proposal is trace.winner:
                yield _build_view(trace, proposal, end, sorted(nodes), trace.state)
            elif proposal.term <= end.term:
                yield _build_view(trace, proposal, end, sorted(nodes), "replaced")
        self._remove_round(index, trace.winner.ballot if trace.winner else None)

    def _is_lost(self, index: int, proposal: Proposal) -> bool:
        """Return whether a no-op, which is never logged, was decided instead of the proposal.

        In that case, the next round of a later leader starts at the proposal's offset or before it. The rounds in between
        may have been lost too.
        """
        ballot = proposal.ballot
        if proposal.decided is not None or ballot is None:
            return False
        for later_index in range(index + 1, index + MAX_LOST_ROUNDS):
            trace = self._traces.get(later_index)
            if trace is None or not trace.proposals:
                continue
            later = self._find_winner(later_index, None)
            if later.ballot is not None and later.term > ballot.term:
                return later.ballot.offset < ballot.end
            if later.decided is not None:
                return False
        return False

    def _remove_round(self, index: int, ballot: Ballot | None) -> None:
        del self._traces[index]
        heapq.heappop(self._order)
        self.last_emitted = index
        while self._written and self._written[0].round <= index:
            self._written.popleft()
        if ballot is not None and self._repairs:
            self._repairs = [event for event in self._repairs if event.end > ballot.end]
        if len(self._traces) > 2 * len(self._order) + MAX_SPARE_TRACES:
            self._traces = {number: trace for number, trace in self._traces.items() if number > index}


def _build_view(trace: RoundTrace, proposal: Proposal, end: Event, nodes: Iterable[int], state: RoundState) -> RoundView:
    ballot = proposal.ballot
    decided = proposal.decided
    replaced = state == "replaced"
    grants = [] if replaced else trace.grants
    stalls = [] if replaced else trace.timeouts
    if state == "written":  # ignore what was logged after the round had ended
        grants = [event for event in grants if _is_before(event, end)]
        stalls = [event for event in stalls if _is_before(event, end)]
    first_grant = min(grants, key=lambda grant: (grant.turn, grant.term, grant.seq), default=None)
    report = end if isinstance(end, Written) and end.round == trace.round else None
    return RoundView(
        round=trace.round,
        digest=proposal.digest,
        state=state,
        term=ballot.term if ballot else None,
        leader=ballot.node if ballot else None,
        ts=ballot.ts if replaced and ballot else end.ts,
        count=ballot.count if ballot else None,
        start=ballot.offset if ballot else None,
        end=ballot.end if ballot else None,
        messages=ballot.messages if ballot else {},
        votes={node: _find_vote(trace, proposal, end, node, report, replaced=replaced) for node in nodes},
        quorum_us=decided.quorum_us if decided else None,
        written_us=report.took_us if report else None,
        turns=_turns_with_stand_ins(first_grant, grants) if first_grant else (),
        unlisted=first_grant.more if first_grant else 0,
        attempts=len(grants),
        stalls=len(stalls),
        finisher=end.node if state == "written" else None,
        finished_term=end.term if state == "written" else None,
    )


def _find_vote(
    trace: RoundTrace, proposal: Proposal, end: Event, node: int, report: Written | None, *, replaced: bool
) -> VoteView:
    """Return how a node voted: according to the leader's log if possible, or else according to its own."""
    decided = proposal.decided
    ballot = proposal.ballot
    if decided is not None and node in decided.votes:
        return VoteView("yes", decided.votes[node])
    if decided is not None and report is not None and node in report.late:
        return VoteView("late", report.late[node])
    # A node that accepts several rounds at once accepts the decided ones.
    own_votes = [
        vote
        for vote in trace.votes
        if vote.node == node and _vote_applies(vote, trace.round, proposal, end, needs_digest=replaced)
    ]
    if any(vote.ok for vote in own_votes):
        return VoteView("yes" if decided is None else "late")
    if own_votes:
        return VoteView("no", None, own_votes[-1].reason)
    if decided is None and ballot is not None and ballot.node == node:
        return VoteView("yes")
    return VoteView("silent")


def _is_before(event: Event, end: Event) -> bool:
    return event.term < end.term or (event.node == end.node and event.seq < end.seq)


def _vote_applies(vote: Vote, index: int, proposal: Proposal, end: Event, *, needs_digest: bool) -> bool:
    """Return whether a vote is for this proposal and was cast before the voter's log moved past the round.

    A vote on several rounds has the digest of the last one only. With `needs_digest`, it does not count for the others.
    """
    if (
        vote.position_before >= LogPosition(vote.position_before.cluster, end.term, index)
        or vote.ts > end.ts + LATE_VOTE_SECONDS
    ):
        return False
    if vote.round == index and vote.digest:
        return vote.digest == proposal.digest
    return not needs_digest and vote.term >= proposal.term


def _turns_with_stand_ins(first: Grant, grants: Collection[Grant]) -> tuple[TurnView, ...]:
    """Return the turns, with the leader as stand-in where it wrote for an absent owner. Later grants override earlier ones."""
    if len(grants) == 1 and not first.absent:
        return first.turns
    turns = list(first.turns)
    for grant in sorted(grants, key=_LOG_ORDER):
        for index in range(grant.turn - first.turn, len(turns)):
            owner = turns[index].owner
            stand_in = grant.node if owner in grant.absent and owner != grant.node else None
            if stand_in != turns[index].stand_in:
                turns[index] = turns[index]._replace(stand_in=stand_in)
    return tuple(turns)


def assemble_rounds(events: Iterable[Event]) -> tuple[list[RoundView], dict[int, RoundTrace]]:
    """Assemble the rounds of finished logs. Return the rounds in order, and the trace of each round by its number."""
    assembler = RoundAssembler()
    nodes: set[int] = set()
    for event in events:
        nodes.add(event.node)
        if isinstance(event, Start):
            nodes.update(event.members)
        assembler.add_event(event)
    views: list[RoundView] = []
    traces: dict[int, RoundTrace] = {}
    while (index := assembler.lowest_round()) is not None:
        traces[index] = assembler.trace(index)
        views += assembler.emit_round(index, assembler.find_end_event(index), nodes)
    return views, traces
