"""What the core keeps between steps: the roles and `CoreState`.

A role is a type, so that a follower cannot hold a leader's data. Time is integer ticks (microseconds) that the
driver passes in; there is no clock here (rule 48).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, ClassVar, NamedTuple

from node_runtime.core.intake import Intake
from node_runtime.core.log import Log
from node_runtime.core.quorum import VoteCount, reached_by_majority
from node_runtime.core.rounds import Gathering, turns_of
from node_runtime.core.steps import Damage, Output
from node_runtime.core.waits import Waits
from node_runtime.protocol.checkpoint import Stretch
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import (
    ANY_JOURNAL,
    Digest,
    Grant,
    HardState,
    Member,
    Message,
    NodeId,
    Policy,
    Round,
    Turn,
)
from node_runtime.protocol.values import value

# --- roles ---


@dataclass(slots=True)
class Follower:
    """Follows `leader`, if it knows one; becomes a candidate at `deadline`."""

    deadline: int
    leader: NodeId | None = None
    heard: int = -(1 << 62)


@dataclass(slots=True)
class Candidate:
    """Asks for `votes` of its term, or for `answers`: whether it could win the next one.

    It may do both: a vote counts as long as the term lasts, for the voter's disk may take longer than this node waits.
    """

    deadline: int
    since: int
    votes: VoteCount | None = None
    answers: VoteCount | None = None
    leader: ClassVar[None] = None

    @property
    def pre(self) -> bool:
        """Whether it asks about the next term."""
        return self.answers is not None


@dataclass(slots=True)
class PeerProgress:
    """What the leader knows of one peer. `match` only grows within a term (rule 14), unless the peer loses rounds.

    While `probing`, it is not known where the peer's log agrees with the leader's: the peer is asked about the round before
    `next`, and is sent no data before it has confirmed that.
    """

    next: int
    match: int = 0
    heard: int = 0
    up: bool = True
    probing: bool = True
    asked: bool = False
    valid_from: int = 0
    answered: int = 0  # the newest `Ballot.request` that this peer has answered in this term
    in_flight: deque[tuple[int, int]] = field(default_factory=deque)  # ballots without an answer: last round, bytes
    in_flight_bytes: int = 0
    counts: bool = True  # whether it votes; a learner does not
    journal: bytes = ANY_JOURNAL  # only votes of this one are heard (rule 76)
    level_since: int | None = None  # since when a learner has kept up
    blocked_since: int | None = None  # since when it waits for rounds that are damaged in the leader's journal

    def start_over(self, following: int, request: int) -> None:
        """Forget what is in flight; probe the round before `following` with `request` or a later one."""
        self.next, self.valid_from = following, request
        self.probing, self.asked = True, False
        self.in_flight.clear()
        self.in_flight_bytes = 0

    def has_sent(self, last: int, size: int) -> None:
        """Rounds up to `last` are in flight."""
        self.next = last + 1
        self.in_flight.append((last, size))
        self.in_flight_bytes += size

    def confirm(self, index: int) -> None:
        """The peer has the leader's log up to round `index` on disk. This ends a probe only if it covers what was asked."""
        if index >= self.next - 1:
            self.probing, self.next = False, index + 1
        self.match = max(self.match, index)
        while self.in_flight and self.in_flight[0][0] <= index:
            self.in_flight_bytes -= self.in_flight.popleft()[1]


@dataclass(slots=True)
class BallotTimes:
    """When a round was proposed, whose messages came with it, and after how many ticks each node had voted for it."""

    started: int
    nodes: frozenset[NodeId]
    votes: dict[str, int] = field(default_factory=dict)
    counted: int = 0


@dataclass(slots=True)
class Chain:
    """The turns of one round while they are passed from writer to writer; `helped`: the leader writes for others."""

    round: int
    attempt: int
    turn: int
    started: int
    progress: int
    helped: bool


class Read(NamedTuple):
    """A node asked with its request `number`; the reply is due when `question` is confirmed and round `upto` is written."""

    sender: NodeId
    number: int
    question: int
    upto: int


@dataclass(slots=True)
class Change:
    """What the operator wants: a new member in `seat`, as soon as its node has named its `journal`; or none there."""

    seat: NodeId
    address: str | None  # None: it is to leave
    journal: bytes | None = None
    expelled: bytes = b""


@dataclass(slots=True)
class Successor:
    """Who is to lead next; `asked`: it has been told to stand. If it does not by `until`, this leader goes on."""

    seat: NodeId
    until: int
    asked: bool = False


class FileState(Enum):
    """What a node knows of the file that it looks after (see `upkeep`)."""

    UNCHECKED = "unchecked"
    COMPARING = "comparing"
    DOUBTED = "doubted"
    GOOD = "good"


@dataclass(slots=True)
class FileCare:
    """How the file is that a node looks after: the leader the shared one, each node its own copy."""

    sync_at: int
    state: FileState = FileState.UNCHECKED
    due: int = 0  # when an unchecked file is to be compared
    question: int = 0  # what `Leader.ask` returned when the file was found too long
    failures: int = 0
    failing_since: int = 0
    scrubbed: int = 0  # the last round that was looked at again


@dataclass(slots=True)
class Leader:
    """Proposes rounds, counts votes, grants turns."""

    leader: NodeId  # this node
    noop: int
    peers: dict[NodeId, PeerProgress]
    heartbeat: int
    deadline: int  # when it has to have heard a majority
    gathering: Gathering = field(default_factory=Gathering)
    participants: frozenset[NodeId] = frozenset()
    opened: int | None = None
    closes: int = 0  # when that round is proposed at the latest
    request: int = 0
    has_more: bool = False  # whether a peer that lacks rounds can be sent more at once
    ballots: dict[int, BallotTimes] = field(default_factory=dict)
    chain: Chain | None = None
    relay_until: int = 0
    absent_until: dict[NodeId, int] = field(default_factory=dict)
    reads: deque[Read] = field(default_factory=deque)
    question: int = 0  # the newest number of `ask`
    under_way: int = 0  # that of the newest heartbeat that carries a question
    change: Change | None = None
    leaving: dict[NodeId, PeerProgress] = field(default_factory=dict)  # members that are told that they were removed
    successor: Successor | None = None
    waits_for: NodeId | None = None  # the successor that was told to stand: it hears nothing until this leader goes on
    lately: deque[int] = field(default_factory=partial(deque, maxlen=4))  # what was decided at the last heartbeats
    is_pausing: bool = False  # no round is proposed, because the members or the leader are about to change

    def ask(self) -> int:
        """Start to confirm that this node still leads: Raft's read index (thesis section 6.4), without a lease or a clock.

        A leader that was paused or cut off does not know that the others have elected another one. So whoever answers a
        question as the leader, or judges what it sees, does this:

        1. `number = leader.ask()` when the question arrives, or after the observation that is to be judged.
        2. In this or a later step, when `leader.confirmed >= number`: a majority has answered a ballot that left after
           `ask`, each of them still in this term. So no newer leader had decided anything when `ask` was called, and
           what the log has as decided is current as of then, provided that `core.leads` (rule 10).
        3. If the role is no longer the same `Leader` object, the question is void: ask the new leader, or answer `no_quorum`.

        Any number of questions share a round trip: one is under way at a time, and the next one takes all that came
        meanwhile. Nothing has to be sent by the caller; `replication.send_ballots` does it at the end of the step.
        """
        self.question = self.request + 1
        return self.question

    @property
    def confirmed(self) -> int:
        """The newest number of `ask` that a majority has answered."""
        return reached_by_majority([self.request + 1, *[peer.answered for peer in self.peers.values() if peer.counts]])


Role = Follower | Candidate | Leader  # each has the `leader` of this term, if it knows one


# --- the state of the core ---


@value
class Timing:
    """The tunables in ticks."""

    election_min: int
    election_max: int
    heartbeat: int
    turn_timeout: int
    round_window: int
    ack_timeout: int
    sync_every: int = 1_000_000
    retry: int = 500_000

    @classmethod
    def of(cls, config: NodeConfig) -> Timing:
        """The timing that a node's config asks for."""
        tunables = config.tunables
        milli = [
            tunables.election_min_ms,
            tunables.election_max_ms,
            tunables.heartbeat_ms,
            tunables.turn_timeout_ms,
            tunables.round_window_ms,
            tunables.ack_timeout_ms,
        ]
        return cls(*(round(value * 1000) for value in milli))


class Question(NamedTuple):
    """What needs a current answer: the last number of a session, or `messages` before which a number seems to be missing."""

    client: Any
    session: str
    messages: list[Message]
    since: int


@dataclass(slots=True)
class Reads:
    """This node's questions: not yet sent to the leader, sent, and confirmed by it.

    Confirmed ones wait until this node knows that the round stored with them is in the file.
    """

    waiting: list[Question] = field(default_factory=list)
    under_way: list[Question] = field(default_factory=list)
    confirmed: deque[tuple[int, list[Question]]] = field(default_factory=deque)
    number: int = 0  # of the last request; begins with the time, so that a reply to a former life of the node answers nothing
    term: int = 0  # in which it was sent
    again: int = 0  # when it is repeated

    def __bool__(self) -> bool:
        return bool(self.waiting or self.under_way or self.confirmed)


@value
class Limits:
    """How much a leader proposes at a time."""

    rounds_in_flight: int = 4
    round_messages: int = 4096
    writer_turns: int = 2  # a round with more turns for each writer, on average, is split (`rounds.split`)


@dataclass(slots=True)
class Seat:
    """Who this node is to the members."""

    journal: bytes = ANY_JOURNAL  # the identity of its journal
    is_new: bool = False  # it was no first member with this journal: it takes part in nothing before it is invited (rule 75)
    is_invited: bool = False
    is_stranger: bool = False  # the members know another journal in its seat: its disk was lost or exchanged (rule 84)


@dataclass(slots=True)
class Watermarks:
    """The last round that has reached each stage."""

    persisted: int = 0  # it is in this node's journal
    written: int = 0  # permission to write has gone through all its writers
    copied: int = 0  # it is in this node's own copy of the file
    answered: int = 0  # this node's clients have their answers
    synced: int = 0  # it is fsynced in the file

    @classmethod
    def at_start(cls, log: Log, synced: int, copied: int | None) -> Watermarks:
        """Round `synced` was fsynced in the file. A node with a copy of its own has found it right up to round `copied`."""
        written = min(synced, log.decided)
        in_file = written if copied is None else min(copied, written)
        return cls(persisted=log.last.index, written=written, copied=in_file, answered=in_file, synced=in_file)


@dataclass(slots=True)
class Progress:
    """What this node knows of the cluster's progress (see `health`)."""

    leader_decided: int = 0  # the highest round that any leader has announced as decided
    awaited: int = 0  # the round that has to reach the file next
    awaited_since: int = 0
    led_at: int = -(1 << 62)  # when it last knew a leader
    unheard_at: int = -(1 << 62)  # when the leader last said that it does not hear this node
    unheard_since: int = 0  # since when it has kept saying so


@dataclass(slots=True)
class ElectionTimer:
    """When this node stands for election, beside the deadline of its role."""

    voted_at: int = -(1 << 62)
    patience: int = 0  # how long it follows a silent leader; drawn for each leader
    slack: int = 0  # how much longer than planned it waits for others; see `replication.on_persisted`
    standing: bool | None = None  # with True after a handover: stand at the end of this step, unless a leader is heard in it


@dataclass(slots=True)
class OwnTurns:
    """This node as a writer."""

    last_turn: tuple[int, int, int, int] = (0, 0, 0, 0)  # term, round, attempt, turn
    absent: dict[tuple[int, int, int], frozenset[NodeId]] = field(default_factory=dict)  # as named by the grants that it holds
    early_grant: tuple[NodeId, Grant] | None = None  # one that came before its round, and its sender
    unlogged: list[list[int]] = field(default_factory=list)  # written turns that the vote log does not have yet
    reported_at: int = 0  # when it last told the leader how far a round is


@dataclass(slots=True)
class PeerLinks:
    """Whom this node listens to, and what the driver has said of the links to them."""

    seats: set[NodeId] = field(default_factory=set)  # all that it has ever heard of as members
    down: set[NodeId] = field(default_factory=set)
    busy: set[NodeId] = field(default_factory=set)  # they take no more bulk data for now
    levels: dict[NodeId, int] = field(default_factory=dict)  # the highest level of the log that each can follow


@dataclass(slots=True)
class Compaction:
    """This node's checkpoints, and whether it forgets the rounds before them (see `compaction`)."""

    every: int = 16 * 1024 * 1024  # bytes of the file from one checkpoint to the next
    is_wanted: bool = False
    checkpoints: tuple[Round, ...] = ()  # the rounds of the newest two
    damaged: tuple[Stretch, ...] = ()  # what was wrong in its copy before the base when the node started
    next_base: Round | None = None
    checked: int = 0  # the round of a `CopyChecked` in this step
    due: int = 0  # when to look after them: at this tick,
    due_offset: int = 0  # or when the log has reached this byte of the file

    @property
    def spare_bytes(self) -> int:
        """How far the file may grow while a leader keeps old rounds for a member that is behind."""
        return 16 * self.every


@dataclass(slots=True, kw_only=True)
class CoreState:
    """Everything that the core keeps between steps."""

    # Settings
    me: NodeId
    first: tuple[NodeId, ...]  # the members that the cluster started with
    policy: Policy
    has_copy: bool  # each node has a copy of the file, instead of one that they share
    timing: Timing
    limits: Limits
    draw: Callable[[int, int], int]

    # Elections and members
    term: int
    voted_for: NodeId | None
    recovering: bool
    role: Role
    seat: Seat
    election: ElectionTimer = field(default_factory=ElectionTimer)
    links: PeerLinks = field(default_factory=PeerLinks)

    # Rounds on their way into the file
    log: Log
    upto: Watermarks
    writer: OwnTurns = field(default_factory=OwnTurns)
    turn_cache: dict[Digest, tuple[Turn, ...]] = field(default_factory=dict)
    compaction: Compaction = field(default_factory=Compaction)
    file: FileCare
    file_error: str = ""  # of the file's disk, until it works again
    seen_written: bool = False  # whether a round was reported as written since this node started

    # Health
    progress: Progress = field(default_factory=Progress)
    damage: dict[tuple[str, int], Damage] = field(default_factory=dict)  # not repaired yet
    handed_over_for: set[int] = field(default_factory=set)  # rounds that it could not send as the leader

    # Clients
    intake: Intake
    reads: Reads

    # The current step, and statistics
    now: int
    out: Output = field(default_factory=Output)
    counters: Counter[str] = field(default_factory=Counter)  # for `status`
    waits: Waits = field(default_factory=Waits)  # for `/metrics`

    def __post_init__(self) -> None:
        assert self.seat.is_new or self.me in self.first
        self.links.seats = {*self.first, *[member.seat for _, listed in self.log.lists for member in listed]}

    @property
    def members(self) -> tuple[Member, ...]:
        """Who takes part, as the log says (rule 77), or as the cluster started."""
        return self.log.members or tuple([Member(seat, ANY_JOURNAL, True) for seat in self.first])

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        """Those that vote: majorities are of them (rule 18)."""
        return tuple([member.seat for member in self.log.members if member.voter]) if self.log.lists else self.first

    @property
    def peers(self) -> tuple[NodeId, ...]:
        """All other members, learners too."""
        seats = [member.seat for member in self.log.members] if self.log.lists else self.first
        return tuple([seat for seat in seats if seat != self.me])

    @property
    def leads(self) -> bool:
        """Whether this node leads and has decided a round of its own term (rule 10)."""
        return isinstance(self.role, Leader) and self.log.decided >= self.role.noop

    @property
    def in_file(self) -> int:
        """The last round that clients of this node find in the file: in its own copy if it has one (rule 72)."""
        return self.upto.copied if self.has_copy else self.upto.written

    @property
    def keeps_file(self) -> bool:
        """Whether this node looks after a file: its own copy, or, as the leader, the shared one."""
        return self.has_copy or isinstance(self.role, Leader)

    def turns(self, round_: Round) -> tuple[Turn, ...]:
        """The turns of a round, computed once."""
        turns = self.turn_cache.get(round_.digest)
        if turns is None:
            if len(self.turn_cache) >= 16:
                del self.turn_cache[next(iter(self.turn_cache))]
            turns = self.turn_cache[round_.digest] = turns_of(round_)
        return turns

    def trace(self, event: str, **fields: Any) -> None:
        """Add one event to the vote log."""
        self.out.trace.append({"event": event, "term": self.term, **fields})

    def save(self) -> None:
        """Owe the disk the term, the vote and the flag, before any message of this step leaves (rule 1)."""
        self.out.state.append(HardState(self.term, self.voted_for, self.recovering))

    def election_deadline(self) -> int:
        """A fresh, drawn election deadline."""
        return self.now + self.draw(self.timing.election_min, self.timing.election_max)
