"""The state that the core keeps between steps: the three roles and `CoreState`.

Each role is a class of its own, so that a follower cannot hold a leader's data. Time is measured in ticks (microseconds) that
the driver passes in; the core never reads a clock (invariant 48). Fields that end in `_at` are ticks.
"""

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, ClassVar, NamedTuple

from node_runtime.core.demo_rounds import DemoRound
from node_runtime.core.intake import Intake
from node_runtime.core.latency import LatencyHistogram
from node_runtime.core.log import Log
from node_runtime.core.quorum import VoteTally, reached_by_majority
from node_runtime.core.repeats import RepeatFilter
from node_runtime.core.rounds import PendingMessages, turns_of
from node_runtime.core.steps import Damage, Output
from node_runtime.protocol.checkpoint import HashedRange
from node_runtime.protocol.config import DEMO_WINDOW_MS, NodeConfig, scale_timeouts
from node_runtime.protocol.messages import (
    ANY_JOURNAL,
    Digest,
    Grant,
    HardState,
    Member,
    NodeId,
    Policy,
    Round,
    RoundMessage,
    Turn,
)
from node_runtime.protocol.values import value_class

LONG_AGO = -(1 << 62)  # the tick of something that has never happened


# --- roles ---


@dataclass(slots=True)
class Follower:
    """The state of a follower. It starts an election at `deadline` unless it hears from a leader first."""

    deadline: int
    leader: NodeId | None = None
    heard_at: int = LONG_AGO  # when it last heard from the leader


@dataclass(slots=True)
class Candidate:
    """The state of a candidate, which collects votes for its term, pre-votes for the next term, or both.

    It collects both after an election has timed out. A voter's disk may take longer than the timeout, so a late vote still
    counts as long as the term lasts.
    """

    deadline: int  # when the election times out
    started_at: int
    votes: VoteTally | None = None
    pre_votes: VoteTally | None = None
    leader: ClassVar[None] = None


@dataclass(slots=True)
class PeerProgress:
    """The leader's view of one peer's log: Raft's nextIndex and matchIndex, and flow control.

    While `probing`, the leader does not know where the peer's log matches its own. It asks about the round before `next_index`
    and waits for the answer. Once the peer has confirmed that round, ballots are pipelined.
    """

    next_index: int  # the next round to send
    match_index: int = 0  # the last round known to be on its disk; it only grows, unless the peer loses data (invariant 14)
    heard_at: int = 0  # when the peer last answered
    is_connected: bool = True
    probing: bool = True
    probe_sent: bool = False
    first_valid_request: int = 0  # rejections of ballots with a lower `Ballot.request` are stale
    answered_request: int = 0  # the highest `Ballot.request` that the peer has answered in this term
    in_flight: deque[tuple[int, int]] = field(default_factory=deque)  # (last round, bytes) of each unconfirmed ballot
    in_flight_bytes: int = 0
    last_sent: Round | None = None  # the next ballot refers to it, and would otherwise have to read it from the journal
    is_voter: bool = True  # False for a learner
    journal: bytes = ANY_JOURNAL  # the id of the peer's journal; votes from any other journal are ignored (invariant 76)
    caught_up_since: int | None = None  # since when a learner has kept up with the log
    is_blocked: bool = False  # the peer waits for rounds that are damaged in the leader's journal
    paused_until: int = 0  # until then it gets only heartbeats, because it has found a round invalid

    def start_probe(self, next_index: int, request: int) -> None:
        """Forget the ballots in flight and probe the round before `next_index`. Requests before `request` become stale."""
        self.next_index = next_index
        self.first_valid_request = request
        self.probing = True
        self.probe_sent = False
        self.in_flight.clear()
        self.in_flight_bytes = 0
        self.last_sent = None

    def record_sent(self, last: int, size: int) -> None:
        """Record that a ballot of `size` bytes, with the rounds up to `last`, is in flight."""
        self.next_index = last + 1
        self.in_flight.append((last, size))
        self.in_flight_bytes += size

    @property
    def previous_round(self) -> Round | None:
        """The round before `next_index`, if it is the one that was sent last. A leader never replaces a round of its log."""
        is_previous = self.last_sent is not None and self.last_sent.index == self.next_index - 1
        return self.last_sent if is_previous else None

    def record_match(self, index: int) -> None:
        """Record that the peer has the leader's log up to round `index` on disk. End the probe if that answers it."""
        if index >= self.next_index - 1:
            self.probing = False
            self.next_index = index + 1
        self.match_index = max(self.match_index, index)
        while self.in_flight and self.in_flight[0][0] <= index:
            _, size = self.in_flight.popleft()
            self.in_flight_bytes -= size


@dataclass(slots=True)
class Proposal:
    """What the leader records about a round that it has proposed, for batching and for the vote log."""

    proposed_at: int
    participants: frozenset[NodeId]  # the nodes with messages in this round, or in one that was proposed together with it
    vote_delays: dict[str, int] = field(default_factory=dict)  # ticks from the proposal to each node's vote, by arrival
    votes_at_decision: int = 0  # how many votes had arrived when the round was decided


@dataclass(slots=True)
class TurnChain:
    """The leader's view of the round that is being written, while its turns pass from writer to writer."""

    round: int
    attempt: int  # incremented each time the leader takes the remaining turns over
    turn: int  # the first turn that is not known to be written
    progress_at: int  # when the leader last saw progress; the turn timeout runs from here
    is_assisted: bool  # the leader writes turns of other nodes


class PendingRead(NamedTuple):
    """A `ReadRequest` that waits on the leader, until leadership is confirmed and round `read_index` is written."""

    sender: NodeId
    number: int
    confirmation: int  # the result of `Leader.request_confirmation`
    read_index: int


@dataclass(slots=True)
class MemberChange:
    """A change of members that the operator has requested and the leader has not proposed yet."""

    node_id: NodeId
    address: str | None  # the address of the node to add; None to remove the node
    journal: bytes | None = None  # the id of the new node's journal, once the node has reported it
    revoked_key: bytes = b""  # the key of the node to remove


@dataclass(slots=True)
class LeaderTransfer:
    """A leadership transfer in progress (thesis section 3.10). The leader abandons it at `deadline`."""

    target: NodeId
    deadline: int
    is_sent: bool = False


class FileState(Enum):
    """What a node knows about the file that it maintains. See `file_repair`."""

    UNCHECKED = "unchecked"  # it has to be compared with the log
    COMPARING = "comparing"
    TOO_LONG = "too_long"  # it is longer than the log: either another program wrote to it, or a newer leader did
    GOOD = "good"


@dataclass(slots=True)
class FileHealth:
    """The condition of the file that this node maintains: its own copy, or the shared file if it is the leader."""

    sync_at: int  # when to fsync it next
    known_round: int = 0  # the last round that it is known to have had, even if a repair has since set `copied` back
    state: FileState = FileState.UNCHECKED
    compare_at: int = 0  # when to compare it, if it is unchecked
    confirmation: int = 0  # the result of `Leader.request_confirmation` when the file was found to be too long
    failures: int = 0  # disk errors since the last successful fsync
    failing_since: int = 0
    scrubbed: int = 0  # the last round that the periodic scrub of a copy has checked
    last_message: int = -1  # an offset in the last message that it had at the start, if that followed the decided rounds


@dataclass(slots=True)
class Leader:
    """The state of a leader, which proposes rounds, counts votes and grants turns. It is discarded on stepping down."""

    leader: NodeId  # this node
    noop_index: int  # the first round of this term
    peers: dict[NodeId, PeerProgress]
    heartbeat_at: int  # when the next heartbeat is due
    deadline: int  # when to check that a majority is still answering

    # Collecting the next round
    pending: PendingMessages = field(default_factory=PendingMessages)
    demo: DemoRound = field(default_factory=DemoRound)
    participants: frozenset[NodeId] = frozenset()  # the nodes with messages in the last decided round
    round_opened_at: int | None = None  # when the first message of the next round arrived
    round_closes_at: int = 0  # when that round is proposed at the latest
    is_pausing: bool = False  # no round is proposed, because the members or the leader are about to change

    # Replication
    request: int = 0  # the `Ballot.request` of the latest ballots; it grows with each step
    has_more_to_send: bool = False  # a peer that is behind can be sent more rounds right away
    proposals: dict[int, Proposal] = field(default_factory=dict)  # by round, until it is written

    # Turns
    chain: TurnChain | None = None
    relay_until: int = 0  # until then each turn passes through the leader, to find out which writer stalls
    absent_until: dict[NodeId, int] = field(default_factory=dict)  # until then the leader writes that node's turns

    # Reads
    reads: deque[PendingRead] = field(default_factory=deque)
    confirmation_wanted: int = 0  # the latest result of `request_confirmation`
    confirmation_sent: int = 0  # the `Ballot.request` of the latest heartbeat

    # Members
    change: MemberChange | None = None
    leaving: dict[NodeId, PeerProgress] = field(default_factory=dict)  # removed members that have yet to learn of it
    transfer: LeaderTransfer | None = None
    muted_peer: NodeId | None = None  # the node that was sent `TimeoutNow`; it gets no ballots until the transfer fails
    recently_decided: deque[int] = field(default_factory=partial(deque, maxlen=4))  # `Log.decided` at the last few heartbeats

    def request_confirmation(self) -> int:
        """Start confirming that this node is still the leader. Return the request number that a majority has to answer.

        This is Raft's read index (thesis section 6.4); it needs no lease and no clock. A leader that was paused or partitioned
        does not know whether another one has been elected. So before it answers a read or acts on what it has observed:

        1. Call `number = leader.request_confirmation()` after the read has arrived, or after the observation.
        2. Wait until `leader.confirmed_request >= number`. A majority has then answered, in this term, a ballot that was sent
           after the call. So no newer leader had decided anything at the time of the call, and `Log.decided` is current as of
           then, provided that this leader has decided a round of its own term (invariant 10).
        3. If the role is no longer the same `Leader` object, start again with the new leader or answer `no_quorum`.

        The caller sends nothing; `replication.send_ballots` does that at the end of the step. One confirmation is in flight at
        a time, and the next one serves all calls that were made in the meantime.
        """
        self.confirmation_wanted = self.request + 1
        return self.confirmation_wanted

    @property
    def confirmed_request(self) -> int:
        """The highest request number that a majority has answered."""
        answered = [peer.answered_request for peer in self.peers.values() if peer.is_voter]
        return reached_by_majority([self.request + 1, *answered])


Role = Follower | Candidate | Leader  # each has the attribute `leader`: the leader of this term, or None


# --- the state of the core ---


@value_class
class Timing:
    """Timeouts and intervals, in ticks."""

    election_min: int
    election_max: int
    heartbeat: int
    turn_timeout: int  # how long a writer may stall before the leader takes its turn over
    round_window: int  # how long a round waits for more messages
    ack_timeout: int  # how long a client's request may make no progress before it is refused
    sync_interval: int = 1_000_000  # between fsyncs of the file
    retry: int = 500_000  # before a forwarded message or a read request is sent again
    demo_window: int = 0  # how long the demo clients' messages wait for each other

    @classmethod
    def from_config(cls, config: NodeConfig, members: int | None = None) -> Timing:
        """Convert the milliseconds of a node's configuration to ticks. `members` defaults to the number of first nodes."""
        tunables = scale_timeouts(config.tunables, members or len(config.peers))
        return cls(
            election_min=round(tunables.election_min_ms * 1000),
            election_max=round(tunables.election_max_ms * 1000),
            heartbeat=round(tunables.heartbeat_ms * 1000),
            turn_timeout=round(tunables.turn_timeout_ms * 1000),
            round_window=round(tunables.round_window_ms * 1000),
            ack_timeout=round(tunables.ack_timeout_ms * 1000),
            demo_window=round(max(DEMO_WINDOW_MS, tunables.round_window_ms) * 1000) if tunables.demo_rounds else 0,
        )


class ReadQuery(NamedTuple):
    """A client's request that needs a linearizable read.

    Without `messages`, it asks for the last number of `session`, or for the end of the log. With `messages`, these seem to
    follow a gap, and are submitted again once this node is up to date.
    """

    client: Any
    session: str
    messages: list[RoundMessage]
    asked_at: int


@dataclass(slots=True)
class ReadQueue:
    """This node's read queries, in three stages: not sent yet, sent to the leader, and confirmed by it."""

    waiting: list[ReadQuery] = field(default_factory=list)
    in_flight: list[ReadQuery] = field(default_factory=list)
    # (read index, queries): they are answered once this node knows that that round is in the file.
    confirmed: deque[tuple[int, list[ReadQuery]]] = field(default_factory=deque)
    # The number of the latest request. It starts at the current tick, so that a reply from before a restart matches nothing.
    number: int = 0
    term: int = 0  # the term in which that request was sent
    retry_at: int = 0  # when to send it again

    def __bool__(self) -> bool:
        return bool(self.waiting or self.in_flight or self.confirmed)


@value_class
class Limits:
    """Limits on how much a leader proposes at a time."""

    rounds_in_flight: int = 4
    round_messages: int = 4096
    writer_turns: int = 2  # a round is split if its writers would have more turns than this on average


@dataclass(slots=True)
class Identity:
    """How the members know this node. A voter is a node id together with the id of its journal (invariant 76)."""

    journal: bytes = ANY_JOURNAL  # the id of this node's journal
    is_new: bool = False  # not an initial member with this journal, so it takes no part until it is invited (invariant 75)
    is_invited: bool = False
    has_wrong_journal: bool = False  # the members know another journal for this id: the disk was lost (invariant 84)


@dataclass(slots=True)
class Watermarks:
    """The index of the last round that has reached each stage."""

    persisted: int = 0  # fsynced in this node's journal
    written: int = 0  # all its turns have been written
    copied: int = 0  # in this node's own copy of the file
    answered: int = 0  # this node's clients have been answered
    synced: int = 0  # fsynced in the file

    @classmethod
    def at_start(cls, log: Log, synced: int, copied: int | None) -> Watermarks:
        """Return the watermarks of a node that has just started.

        `synced` is the last round that was fsynced in the file. `copied` is the last round found intact in the node's own copy,
        or None if the file is shared.
        """
        written = min(synced, log.decided)
        in_file = written if copied is None else min(copied, written)
        return cls(persisted=log.last.index, written=written, copied=in_file, answered=in_file, synced=in_file)


@dataclass(slots=True)
class ClusterProgress:
    """What this node has observed of the cluster's progress. `health` uses it to detect a stall."""

    leader_decided: int = 0  # the highest round that any leader has announced as decided
    awaited_round: int = 0  # the round that has to reach the file next
    awaited_since: int = 0
    leader_seen_at: int = LONG_AGO  # when this node last knew a leader
    unheard_at: int = LONG_AGO  # when the leader last signaled that it receives nothing from this node
    unheard_since: int = 0  # since when it has kept doing so


class CampaignReason(Enum):
    """Why a node starts an election at the end of a step."""

    WON_PRE_VOTE = "won pre-vote"
    HANDOVER = "handover"  # the leader has asked this node to take over


@dataclass(slots=True)
class ElectionTimer:
    """The part of the election timer that outlives a role. The deadline itself belongs to the role."""

    voted_at: int = LONG_AGO  # when this node last voted, for itself or for another
    timeout: int = 0  # the randomized election timeout, drawn once for each leader
    slack: int = 0  # added to timeouts while this node's disk is slow; see `replication.on_persisted`
    is_held: bool = False  # the fault `hold`: no election begins by itself, and a leader does not check its quorum
    # The reason for an election that starts at the end of this step, or None if no election is pending.
    # A leader's ballot, a higher term or a late victory in the same step cancels the election (invariant 29).
    pending_campaign: CampaignReason | None = None


@dataclass(slots=True)
class WriterState:
    """This node's state as a writer of turns."""

    last_turn: tuple[int, int, int, int] = (0, 0, 0, 0)  # (term, round, attempt, turn); grants up to it are duplicates
    # `Grant.absent` of each write in progress, by (term, round, attempt). It is passed on with the next grant.
    absent: dict[tuple[int, int, int], frozenset[NodeId]] = field(default_factory=dict)
    early_grant: tuple[NodeId, Grant] | None = None  # (sender, grant) for a grant that arrived before its round
    unlogged: list[list[int]] = field(default_factory=list)  # [turn, start, end] of written turns not yet in the vote log
    reported_at: int = 0  # when it last reported progress to the leader


@dataclass(slots=True)
class PeerLinks:
    """The nodes that this node accepts messages from, and the state of the connections as the driver has reported it."""

    known_nodes: set[NodeId] = field(default_factory=set)  # every node that it has ever known as a member
    down: set[NodeId] = field(default_factory=set)
    busy: set[NodeId] = field(default_factory=set)  # these connections take no more bulk data for now
    levels: dict[NodeId, int] = field(default_factory=dict)  # the highest level of the log format that each peer supports


@dataclass(slots=True)
class Compaction:
    """The state of log compaction: this node's checkpoints, and when to delete the rounds before them. See `compaction`."""

    checkpoint_bytes: int = 16 * 1024 * 1024  # bytes of the file between two checkpoints
    is_enabled: bool = False
    checkpoints: tuple[Round, ...] = ()  # the rounds of the two newest checkpoints, the older one first
    damaged: tuple[HashedRange, ...] = ()  # the parts of its copy, before the log's base, that were found damaged at startup
    next_base: Round | None = None  # the round up to which the log is to be deleted next
    checked: int = 0  # the round of a `CopyChecked` input in this step
    # The periodic checks run at this tick, or when the log reaches this file offset, whichever comes first.
    due_at: int = 0
    due_offset: int = 0

    @property
    def max_retained_bytes(self) -> int:
        """How far the file may grow while a leader keeps old rounds for a member that is behind."""
        return 16 * self.checkpoint_bytes


@dataclass(slots=True, kw_only=True)
class CoreState:
    """Everything that the core keeps between steps."""

    # Settings
    me: NodeId
    initial_members: tuple[NodeId, ...]  # the members that the cluster started with
    policy: Policy
    has_copy: bool  # each node has its own copy of the file, instead of sharing one
    timing: Timing
    limits: Limits
    random_int: Callable[[int, int], int]  # returns a random integer between its arguments

    # Elections and members. The first three are persistent: see `HardState`.
    term: int
    voted_for: NodeId | None
    recovering: bool  # the journal was damaged, and a leader has not refilled it yet
    role: Role
    identity: Identity
    election: ElectionTimer = field(default_factory=ElectionTimer)
    repeats: RepeatFilter = field(init=False)  # of the election events in the vote log
    links: PeerLinks = field(default_factory=PeerLinks)

    # Rounds on their way into the file
    log: Log
    upto: Watermarks
    writer: WriterState = field(default_factory=WriterState)
    turn_cache: dict[Digest, tuple[Turn, ...]] = field(default_factory=dict)
    compaction: Compaction = field(default_factory=Compaction)
    file: FileHealth
    file_error: str = ""  # the last disk error on the file, until an operation succeeds again
    seen_written: bool = False  # a round has been reported as written since this node started
    seen_size: int = 0  # of the shared file at the start of this node, or at the last stop if that is more

    # Health
    progress: ClusterProgress = field(default_factory=ClusterProgress)
    damage: dict[tuple[str, int], Damage] = field(default_factory=dict)  # not repaired yet

    # Clients
    intake: Intake
    reads: ReadQueue

    # The current step, and statistics
    now: int
    out: Output = field(default_factory=Output)
    counters: Counter[str] = field(default_factory=Counter)  # for `status`
    latency: LatencyHistogram = field(default_factory=LatencyHistogram)  # for `/metrics`

    def __post_init__(self) -> None:
        assert self.identity.is_new or self.me in self.initial_members
        self.repeats = RepeatFilter(max_pause=4 * self.timing.election_max)
        self.links.known_nodes = set(self.initial_members)
        for _, members in self.log.member_lists:
            self.links.known_nodes.update([member.node_id for member in members])

    @property
    def members(self) -> tuple[Member, ...]:
        """The current members: the newest list in the log, decided or not (invariant 77), or else the initial members."""
        return self.log.members or tuple([Member(node, ANY_JOURNAL, True) for node in self.initial_members])

    @property
    def voters(self) -> tuple[NodeId, ...]:
        """The ids of the members that vote. A majority is always a majority of these (invariant 18)."""
        if not self.log.member_lists:
            return self.initial_members
        return tuple([member.node_id for member in self.log.members if member.voter])

    @property
    def peers(self) -> tuple[NodeId, ...]:
        """The ids of all other members, including learners."""
        if not self.log.member_lists:
            return tuple([node for node in self.initial_members if node != self.me])
        return tuple([member.node_id for member in self.log.members if member.node_id != self.me])

    @property
    def is_ready_leader(self) -> bool:
        """True if this node is the leader and has decided a round of its own term.

        Before that, it cannot know how far the log is decided (invariant 10; section 8 of the Raft paper).
        """
        return isinstance(self.role, Leader) and self.log.decided >= self.role.noop_index

    @property
    def last_in_file(self) -> int:
        """The last round that this node's clients can find in the file, or in its own copy if it has one (invariant 72)."""
        return self.upto.copied if self.has_copy else self.upto.written

    @property
    def maintains_file(self) -> bool:
        """True if this node is responsible for a file: its own copy, or the shared file if it is the leader."""
        return self.has_copy or isinstance(self.role, Leader)

    @property
    def is_behind_file(self) -> bool:
        """True if the file had messages at the start that lie beyond the end of the log (invariant 116)."""
        return self.log.last.end <= self.file.last_message

    @property
    def has_failing_file(self) -> bool:
        """True from a disk error on the file that this node maintains until the next successful fsync."""
        return bool(self.file_error) and self.maintains_file

    def turns(self, round_: Round) -> tuple[Turn, ...]:
        """Return the turns of a round. The results for the last few rounds are cached."""
        turns = self.turn_cache.get(round_.digest)
        if turns is None:
            if len(self.turn_cache) >= 16:
                oldest = next(iter(self.turn_cache))
                del self.turn_cache[oldest]
            turns = self.turn_cache[round_.digest] = turns_of(round_)
        return turns

    def trace(self, event: str, **fields: Any) -> None:
        """Add one event to the vote log. One that `protocol.events` does not declare is logged as a `note`."""
        self.out.trace.append({"event": event, "term": self.term, **fields})

    def save_hard_state(self) -> None:
        """Have the term, the vote and `recovering` fsynced before any message of this step is sent (invariant 1)."""
        self.out.hard_states.append(HardState(self.term, self.voted_for, self.recovering))

    def set_timing(self, timing: Timing) -> None:
        """Use these timeouts from now on. They change with the number of members in a large cluster."""
        if timing != self.timing:
            self.timing = timing
            self.election.timeout = self.random_int(timing.election_min, timing.election_max)

    def new_election_deadline(self) -> int:
        """Return a new election deadline. It is randomized, so that split votes are rare (section 5.2 of the Raft paper)."""
        return self.now + self.random_int(self.timing.election_min, self.timing.election_max)
