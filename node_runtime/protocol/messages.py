"""The data types of the protocol: messages, rounds, turns, and the messages between peers.

Everything here is immutable. A `Message` is a tuple in the order of its sort key, so that `sorted()` is the
order inside a round. Times are integer microseconds of the client's clock; ticks are integer microseconds of
the node's monotonic clock; offsets and sizes are bytes in the shared file.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Iterator
from dataclasses import field
from enum import IntEnum
from functools import partial
from typing import Any, NamedTuple

from node_runtime.protocol.values import value

NodeId = int
Digest = bytes

DIGEST_SIZE = 16
KEY_SIZE = 32  # of the SHA-256 that stands for a public key
GENESIS: Digest = bytes(DIGEST_SIZE)

LEVEL = 1  # the highest level of the log that this version can follow; at 1, journals may be compacted (docs/decisions/0011)
THE_FILE = 0  # in place of the round of a checkpoint
THE_ROUNDS = 2**64 - 1  # the same; versions before 0.3.0 answer that they have no such checkpoint

MAX_NODES = 64
MAX_MESSAGE = 16 * 1024
MAX_SESSION = 64
MAX_SEQ = 2**53
MAX_TIME = 2**53

Row = tuple[int, int | None, int | None]
"""A message: seq, round, offset in the file; the last two are None if they are unknown."""


class Message(NamedTuple):
    """One client message; `block` is its two lines in the shared file, rendered once where it was taken in."""

    time: int
    node: NodeId
    session: str
    seq: int
    block: bytes


new_message: Callable[[Iterable[Any]], Message] = partial(tuple.__new__, Message)
"""`Message._make` without a line of Python: these are made by the hundred thousand a second."""


class Policy(IntEnum):
    """Who writes a round: each node its own messages in order, or the node with the earliest message all."""

    TURNS = 0
    WINNER = 1


class Member(NamedTuple):
    """Who may take part: the node in `seat` with this `journal`. One that is no `voter` yet is a learner.

    `address` is where others find it, `host:port`, or empty; what a node was configured with counts more.
    """

    seat: NodeId
    journal: bytes
    voter: bool
    address: str = ""


ANY_JOURNAL = bytes(16)
"""Stands for the journal that a first member started with, where no list of members names it yet."""


@value
class SessionSpans:
    """The sessions of a round, as columns: each has so many messages (`counts`), with the numbers from its first one on."""

    names: tuple[str, ...] = ()
    firsts: tuple[int, ...] = ()
    counts: tuple[int, ...] = ()

    def __iter__(self) -> Iterator[tuple[str, int, int]]:
        return zip(self.names, self.firsts, self.counts, strict=True)

    def lasts(self) -> Iterable[int]:
        """The last number of each session."""
        has_one_each = self.counts.count(1) == len(self.counts)
        return self.firsts if has_one_each else [first + count - 1 for _, first, count in self]


@value
class Round:
    """One entry of the replicated log: the sorted messages that are voted on together.

    `encoded` is the exact byte string that is digested, sent and stored. The columns are views of it, one item for each of the
    `count` messages; the messages' blocks are its end, from byte `body` on. The round's bytes stand from `offset` to `end` in
    the shared file, `size` bytes with the separator. A no-op has no messages and size 0, and so has a round that changes the
    `members`; it may expel a key, the SHA-256 of the public key of a node that left (rule 86). `parent` is the digest of the
    round before, so equal digests mean equal logs (rule 16).
    """

    index: int
    term: int
    parent: Digest
    policy: Policy
    offset: int
    size: int
    end: int
    count: int
    sessions: SessionSpans
    times: array[int]
    nodes: array[int]
    session_of: array[int]
    lengths: array[int]
    body: int
    encoded: bytes = field(repr=False)
    digest: Digest = GENESIS
    members: tuple[Member, ...] = ()
    expelled: bytes = b""
    level: int = 0  # a round that lists the members may also raise the level of the log

    @property
    def blocks(self) -> bytes:
        """The messages' blocks, one behind the other."""
        return self.encoded[self.body :]


class Turn(NamedTuple):
    """One permission to write: messages [first, last) of a round, bytes [start, end) of the shared file."""

    number: int
    writer: NodeId
    first: int
    last: int
    start: int
    end: int


new_turn: Callable[[Iterable[Any]], Turn] = partial(tuple.__new__, Turn)


# --- messages between peers (each has the sender's term; compare it first, rule 6) ---


@value
class VoteRequest:
    """A (pre-)candidate asks for a vote in `term` (Raft section 3.4; PreVote: thesis section 9.6).

    `handover`: the leader itself has asked it to stand, so nobody has to be loyal to that leader.
    """

    term: int
    last_term: int
    last_index: int
    pre: bool
    handover: bool = False


@value
class VoteReply:
    """The answer; `asked` is the term that the request named, so that old answers count nothing (rule 4).

    `journal` names the voter's journal: another one in the same seat is another voter (rule 76).
    """

    term: int
    asked: int
    pre: bool
    granted: bool
    journal: bytes = ANY_JOURNAL


@value
class Ballot:
    """The leader proposes rounds that follow (`prev_index`, `prev_digest`); without rounds it is a heartbeat.

    `decided`, `written` and `synced` are the leader's, each the index of a round: the last one decided, the last
    one known to be in the shared file, the last one known to be fsynced there.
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


class No(IntEnum):
    """Why a node votes no."""

    YES = 0
    STALE_TERM = 1
    GAP = 2
    CONFLICT = 3
    UNSORTED = 4
    SESSION = 5
    OFFSET = 6
    PARENT = 7
    MEMBERS = 8


@value
class Vote:
    """The answer to a ballot, sent after the rounds are fsynced.

    Yes: `index` is the last round confirmed by that ballot. No: `index` is the last round that the leader may
    try next as `prev_index`. `journal` is the one that holds the rounds (rule 76).
    """

    term: int
    request: int
    index: int
    reason: No
    journal: bytes = ANY_JOURNAL


@value
class Forward:
    """A node hands messages of its clients to the leader, in order; a repeat does no harm (rule 35)."""

    term: int
    messages: tuple[Message, ...]


@value
class Grant:
    """Hands a turn to its writer. Only decided rounds are granted; `digest` proves that both hold the same one.

    `attempt` counts the leader's grants anew of this round; `absent` are nodes whose turns the leader writes.
    """

    term: int
    round: int
    digest: Digest
    turn: int
    attempt: int
    absent: frozenset[NodeId]


@value
class Written:
    """A writer reports: turn `turn` of `round` and all before it are in the file; `last`: that was its last turn.

    As in a grant, `digest` proves to a receiver that holds the same round that the round is decided.
    """

    term: int
    round: int
    digest: Digest
    turn: int
    attempt: int
    last: bool


@value
class TurnRefused:
    """A writer cannot take its turn: it lacks the round, or the file is shorter (`short`) than the turn's start."""

    term: int
    round: int
    turn: int
    attempt: int
    short: bool


@value
class ReadRequest:
    """A node asks the leader up to which round the log is decided; `number` counts its requests."""

    term: int
    number: int


@value
class ReadReply:
    """The answer, confirmed with a majority after the request: rounds up to `round` are decided and in the file.

    As in a grant, `digest` proves that both hold the same round.
    """

    term: int
    number: int
    round: int
    digest: Digest


@value
class Invite:
    """Says who the members are and where. Whom it lists as a learner may join with an empty journal."""

    term: int
    members: tuple[Member, ...]


@value
class Joins:
    """A node that was invited names its journal to the leader."""

    term: int
    journal: bytes


@value
class TakeOver:
    """The leader asks a node that has its whole log to stand for election at once (Raft's TimeoutNow, thesis section 3.10)."""

    term: int


@value
class Compacted:
    """The leader's log begins behind this round: whoever lacks it has to fetch a checkpoint."""

    term: int
    round: int
    digest: Digest


@value
class Fetch:
    """Asks for `size` bytes of the checkpoint of a round, or of `THE_FILE`; with a size of 0, for the newest checkpoint.

    With `THE_ROUNDS`, it asks for about `size` bytes of decided rounds, and `offset` is the first of them.
    """

    term: int
    checkpoint: int
    offset: int
    size: int


@value
class Piece:
    """The answer, with less `data` if the sender lacks it; `total` is the checkpoint's size, or a number of rounds."""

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
    | Joins
    | TakeOver
    | Compacted
    | Fetch
    | Piece
)


@value
class HardState:
    """What must survive a restart beside the rounds (rule 1).

    `recovering`: the journal lost rounds that this node may have voted for (rule 21).
    """

    term: int = 0
    voted_for: NodeId | None = None
    recovering: bool = False
