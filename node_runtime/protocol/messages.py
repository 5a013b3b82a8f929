"""The data types of the protocol: clients' messages, rounds, turns, and the messages between peers.

Everything here is immutable. Times are microseconds on a client's clock, and ticks are microseconds on a node's monotonic
clock. Offsets and sizes are bytes in the shared file.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator
from dataclasses import field
from enum import IntEnum
from functools import partial
from typing import Any, NamedTuple

from node_runtime.protocol.values import value_class

NodeId = int
Digest = bytes

DIGEST_SIZE = 16
KEY_SIZE = 32  # a public key is identified by its SHA-256
GENESIS: Digest = bytes(DIGEST_SIZE)  # the parent digest of the first round

# The highest level of the log format that this version supports. At level 1, journals may be compacted
# (decision 11).
LEVEL = 1

# Special values of `Fetch.checkpoint`, which otherwise is the round of a checkpoint.
FETCH_FILE = 0
FETCH_ROUNDS = 2**64 - 1

MAX_NODES = 64
MAX_MESSAGE = 16 * 1024
MAX_SESSION = 64
MAX_SEQ = 2**53
MAX_TIME = 2**53

MessagePosition = tuple[int, int | None, int | None]
"""Where a message is: (seq, round, offset in the file). The last two are None if they are unknown."""


class RoundMessage(NamedTuple):
    """A client's message. The fields are in the order of the sort key, so `sorted()` gives the order within a round.

    `node` is the node that received it from the client. That node renders `block`, the message's two lines in the shared file.
    """

    time: int
    node: NodeId
    session: str
    seq: int
    block: bytes


new_message: Callable[[Iterable[Any]], RoundMessage] = partial(tuple.__new__, RoundMessage)
"""Like `RoundMessage._make`, but runs no Python code. A node creates hundreds of thousands of messages per second."""


class Policy(IntEnum):
    """Who writes a round: with TURNS each node writes its own messages, with WINNER the node of the earliest one writes all."""

    TURNS = 0
    WINNER = 1


class Member(NamedTuple):
    """A member of the cluster: a node id, and the id of that node's journal. A member that is not a `voter` is a learner.

    `address` is its `host:port` for peers, or empty. An address from a node's own configuration takes precedence.
    """

    node_id: NodeId
    journal: bytes
    voter: bool
    address: str = ""


ANY_JOURNAL = bytes(16)
"""The placeholder for a journal id that is not known yet, as for an initial member before any list of members names it."""


@value_class
class SessionSpans:
    """The sessions of a round, as columns: session `names[i]` has `counts[i]` messages, numbered from `firsts[i]` on."""

    names: tuple[str, ...] = ()
    firsts: tuple[int, ...] = ()
    counts: tuple[int, ...] = ()

    def __iter__(self) -> Iterator[tuple[str, int, int]]:
        return zip(self.names, self.firsts, self.counts, strict=True)

    def lasts(self) -> Iterable[int]:
        """Return the last sequence number of each session."""
        has_one_message_each = self.counts.count(1) == len(self.counts)
        if has_one_message_each:
            return self.firsts
        return [first + count - 1 for _, first, count in self]


@value_class
class Round:
    """One entry of the replicated log: a sorted batch of messages that is voted on as a whole.

    Two kinds of round have no messages and size 0: the no-op of a new leader, and a round that changes the `members`.
    """

    index: int
    term: int
    parent: Digest  # the digest of the previous round, so equal digests mean equal logs (invariant 16)
    policy: Policy

    # The round occupies the bytes [offset, end) of the shared file. `size` includes the separator.
    offset: int
    size: int
    end: int

    count: int  # of messages
    sessions: SessionSpans
    # Columns with one item per message.
    times: array[int]
    nodes: array[int]
    session_indexes: array[int]  # indexes into `sessions`
    lengths: array[int]  # of the blocks

    blocks_start: int  # the position in `encoded` from which the messages' blocks follow
    encoded: bytes = field(repr=False)  # the exact bytes that are hashed, sent and stored
    digest: Digest = GENESIS

    # Only in a round that changes the members.
    members: tuple[Member, ...] = ()
    revoked_key: bytes = b""  # the SHA-256 of a removed node's public key, which is refused from now on (invariant 86)
    level: int = 0  # the new level of the log format, if this round raises it

    @property
    def blocks(self) -> bytes:
        """The blocks of all messages, concatenated."""
        return self.encoded[self.blocks_start :]


class Turn(NamedTuple):
    """One writer's part of a round: the messages [first, stop), which are the bytes [start, end) of the shared file."""

    number: int
    writer: NodeId
    first: int
    stop: int
    start: int
    end: int


new_turn: Callable[[Iterable[Any]], Turn] = partial(tuple.__new__, Turn)


# --- messages between peers: each has a term, which the receiver compares with its own first (invariant 6) ---


@value_class
class VoteRequest:
    """Raft's RequestVote: a candidate asks for a vote in `term`. With `pre`, it only asks whether it would get one.

    `handover` means that the leader has asked the candidate to take over, so a node may vote even though it hears that leader.
    """

    term: int
    last_term: int
    last_index: int
    pre: bool
    handover: bool = False


@value_class
class VoteReply:
    """The reply to a `VoteRequest`.

    `requested_term` is the term of the request, so that a reply from an earlier election is not counted (invariant 4).
    `journal` is the id of the voter's journal; the same node id with another journal is another voter (invariant 76).
    """

    term: int
    requested_term: int
    pre: bool
    granted: bool
    journal: bytes = ANY_JOURNAL


@value_class
class Ballot:
    """Raft's AppendEntries: the leader proposes `rounds`, which follow round `prev_index`. Without rounds it is a heartbeat.

    `request` is echoed in the `Vote`. `decided`, `written` and `synced` are the last rounds that the leader knows to be decided
    (Raft's leaderCommit), in the shared file, and fsynced there.
    """

    term: int
    request: int
    prev_index: int
    prev_term: int
    prev_digest: Digest
    decided: int
    written: int
    synced: int
    rounds: tuple[Round, ...]


class VoteResult(IntEnum):
    """The result of checking a ballot: YES, or the reason for rejecting it."""

    YES = 0
    STALE_TERM = 1  # the sender's term is over
    GAP = 2  # the log lacks the previous round
    CONFLICT = 3  # the log has a different previous round
    UNSORTED = 4  # the messages are not in order
    SESSION = 5  # a session has a duplicate or a gap
    OFFSET = 6  # the round does not start where the previous one ends in the file
    PARENT = 7  # the round's parent digest or term does not fit the previous round
    MEMBERS = 8  # the list of members changes more than one voter


@value_class
class Vote:
    """The reply to a `Ballot`, sent after its rounds are fsynced.

    If the ballot was accepted, `index` is the last round that it confirmed. Otherwise `index` is the round that the leader
    should try next as `prev_index`. `journal` is the id of the journal that holds the rounds (invariant 76).
    """

    term: int
    request: int
    index: int
    reason: VoteResult
    journal: bytes = ANY_JOURNAL


@value_class
class Forward:
    """A node passes its clients' messages to the leader, in order. The leader drops duplicates (invariant 35)."""

    term: int
    messages: tuple[RoundMessage, ...]


@value_class
class Grant:
    """The permission to write a turn. Only decided rounds are granted, and `digest` proves that both nodes hold the same round.

    `attempt` counts how often the leader has granted this round again. `absent` are the nodes whose turns the leader writes.
    """

    term: int
    round: int
    digest: Digest
    turn: int
    attempt: int
    absent: frozenset[NodeId]


@value_class
class Written:
    """A writer's report that turn `turn` of a round and all before it are in the file. `is_last`: so is the whole round.

    As in a grant, `digest` proves to a receiver that holds the same round that the round is decided.
    """

    term: int
    round: int
    digest: Digest
    turn: int
    attempt: int
    is_last: bool


@value_class
class TurnRefused:
    """A writer cannot write its turn. With `short`, the file ends before the turn's start, and the leader has to repair it."""

    term: int
    round: int
    turn: int
    attempt: int
    short: bool


@value_class
class ReadRequest:
    """A node asks the leader how far the log is decided. `number` identifies the request."""

    term: int
    number: int


@value_class
class ReadReply:
    """The reply to a `ReadRequest`: the rounds up to `round` are decided and in the file.

    The leader has confirmed with a majority, after the request arrived, that it still leads. As in a grant, `digest` proves
    that both nodes hold the same round.
    """

    term: int
    number: int
    round: int
    digest: Digest


@value_class
class Invite:
    """Tells a node who the members are, and their addresses. A node listed as a learner may join with an empty journal."""

    term: int
    members: tuple[Member, ...]


@value_class
class JoinRequest:
    """An invited node tells the leader the id of its journal."""

    term: int
    journal: bytes


@value_class
class TimeoutNow:
    """The leader asks a node that has its whole log to start an election at once (thesis section 3.10)."""

    term: int


@value_class
class Compacted:
    """The leader has deleted its log up to this round. A node that lacks the round has to fetch a checkpoint."""

    term: int
    round: int
    digest: Digest


@value_class
class Fetch:
    """Asks for `size` bytes at `offset` of the checkpoint of a round, or of the file if `checkpoint` is `FETCH_FILE`.

    A size of 0 asks for the newest checkpoint. With `FETCH_ROUNDS`, it asks for about `size` bytes of decided rounds, starting
    with round `offset`.
    """

    term: int
    checkpoint: int
    offset: int
    size: int


@value_class
class FetchReply:
    """The reply to a `Fetch`. `data` is short if the sender lacks it. `total` is the checkpoint's size or a round count."""

    term: int
    checkpoint: int
    offset: int
    total: int
    data: bytes = field(repr=False)


PeerMessage = (
    VoteRequest
    | VoteReply
    | Ballot
    | Vote
    | Forward
    | Grant
    | Written
    | TurnRefused
    | ReadRequest
    | ReadReply
    | Invite
    | JoinRequest
    | TimeoutNow
    | Compacted
    | Fetch
    | FetchReply
)


@value_class
class HardState:
    """Raft's persistent state apart from the log. It is fsynced before any message that depends on it is sent (invariant 1).

    `recovering` means that the journal has lost rounds that this node may have voted for (invariant 21).
    """

    term: int = 0
    voted_for: NodeId | None = None
    recovering: bool = False
