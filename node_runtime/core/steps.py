"""What goes into a step of the core, and what comes out of it.

Time is integer ticks (microseconds) that the driver passes in; there is no clock here (rule 48).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import field
from functools import partial
from typing import Any, NamedTuple

from node_runtime.core.intake import Answer
from node_runtime.core.search import Search
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import HardState, Member, Message, NodeId, PeerMessage, Round
from node_runtime.protocol.values import value

# --- inputs ---


class Received(NamedTuple):
    """A peer's message arrived."""

    sender: NodeId
    message: PeerMessage


new_received: Callable[[Iterable[Any]], Received] = partial(tuple.__new__, Received)


@value
class Submitted:
    """Clients of this node sent messages; `client` is whatever the answer goes to."""

    messages: list[Message]
    client: Any


@value
class Asked:
    """A client of this node asks for the last number of a session; `client` is whatever the answer goes to."""

    session: str
    client: Any


@value
class Persisted:
    """The journal holds everything up to this round: a pair, for the tail may have been replaced (rule 15).

    This node stood still for `waited` ticks while its own disk took a term, a vote or rounds.
    """

    index: int
    term: int
    waited: int = 0


@value
class TurnDone:
    """The result of a `WriteTurn`: it is in the file, the file was too `short` for it, or its disk had an `error`."""

    write: WriteTurn
    short: bool = False
    error: str = ""


@value
class Copied:
    """The result of a `Copy`: it is in the copy, the copy was too `short` for it, or its disk had an `error`."""

    copy: Copy
    short: bool = False
    error: str = ""


@value
class Compared:
    """The file holds the decided bytes of the rounds after `after` up to `index`; `changed` of them had to be repaired.

    `size` is the size of the whole file after that.
    """

    after: int
    index: int
    changed: int
    size: int


@value
class FileSynced:
    """The shared file is fsynced up to the end of round `index`."""

    index: int


@value
class FileFailed:
    """Comparing, fsyncing or measuring the shared file failed with a disk error."""

    error: str


@value
class FileShort:
    """The shared file is shorter than what was written, or another one: somebody truncated or replaced it."""


@value
class LinkChanged:
    """The link to a peer came up or went down: a hint, never evidence."""

    peer: NodeId
    up: bool
    level: int = 0  # the highest that the peer can follow


@value
class LinkBusy:
    """Backpressure: the link to a peer takes no more bulk data for now (`busy`), or takes it again."""

    peer: NodeId
    busy: bool


@value
class AddMember:
    """The operator wants a new member in a seat that is free; `address` is where its node takes peers, `host:port`."""

    seat: NodeId
    address: str


@value
class RemoveMember:
    """The operator wants a member to leave, or a new one not to join after all; its `key` is to open nothing any more."""

    seat: NodeId
    key: bytes = b""


@value
class HandOver:
    """The operator wants this node to lead."""

    seat: NodeId


@value
class GoOn:
    """The chores have more to do, or may have."""


@value
class Checkpointed:
    """A checkpoint was made; these are the rounds of the two newest."""

    last_two: tuple[Round, ...]


@value
class Fetched:
    """Another node's checkpoint is on the disk, and this node's copy of the file is fsynced up to its round."""

    checkpoint: Checkpoint
    sessions: Iterable[bytes]
    source: NodeId


@value
class LookedUp:
    """The file has the messages that a search was missing, but other texts under the numbers in `conflicts`.

    With `is_unreadable`, the part of the file that has them is damaged, and nothing is known.
    """

    search: Search
    conflicts: frozenset[int]
    is_unreadable: bool = False


@value
class CopyChecked:
    """The result of a `CheckCopy`: just now, the checkpoint of this round and the copy up to it matched their hashes."""

    round: int


JOURNAL, CHECKPOINT, FILE = PARTS = "journal", "checkpoint", "file"


class Damage(NamedTuple):
    """What is damaged: rounds `start` to `end` of the journal, the checkpoint of that round, or bytes of the file.

    Round 0 of the journal stands for its metadata: term and vote, the watermark, the headers of segments.
    """

    part: str
    start: int
    end: int

    @property
    def key(self) -> tuple[str, int]:
        """What identifies it. Its end may move while it waits for a repair."""
        return self.part, self.start


@value
class DamageFound:
    """Stored data does not match its checksum, or cannot be read."""

    damage: Damage


@value
class DamageRepaired:
    """Damaged data has been restored, or is no longer needed."""

    damage: Damage


Input = (
    Received
    | Submitted
    | Asked
    | Persisted
    | TurnDone
    | Copied
    | Compared
    | FileSynced
    | FileFailed
    | FileShort
    | LinkChanged
    | LinkBusy
    | AddMember
    | RemoveMember
    | HandOver
    | GoOn
    | Checkpointed
    | Fetched
    | LookedUp
    | CopyChecked
    | DamageFound
    | DamageRepaired
)


# --- output ---


@value
class WriteTurn:
    """Write `data` at `start`: turns `turn` to `upto` of a round, all of this writer."""

    term: int
    round: int
    turn: int
    upto: int
    attempt: int
    start: int
    data: bytes


@value
class Copy:
    """Write `data` at `start` into this node's own copy of the file, which then holds every round up to `upto`."""

    upto: int
    start: int
    data: bytes


@value
class Compare:
    """Write the rounds after `after`, up to round `upto` at most, into the file again, and report what differed.

    `reopen`: on a new descriptor (rule 60). `scrub`: only a small piece, and only what differs.
    """

    after: int
    upto: int
    reopen: bool
    scrub: bool = False


@value
class CatchUp:
    """Fetch the checkpoint of this round or a later one, and the file up to there; then feed `Fetched`."""

    round: int


@value
class CheckCopy:
    """Check, and repair if necessary, everything that is to replace the rounds up to this one; then feed `CopyChecked`."""

    round: int


# What is `Received` belongs to a transfer; a `Search` goes on in the file.
Chore = GoOn | CatchUp | CheckCopy | Received | Search


@value
class Output:
    """What the driver has to do after a step, in the order of the fields."""

    contacts: list[Member] = field(default_factory=list)  # connect to those that are new
    state: list[HardState] = field(default_factory=list)  # fsync the newest before anything below
    early: list[tuple[NodeId, PeerMessage]] = field(default_factory=list)  # send: rests on no round of this step (rule 8)
    bulk: list[tuple[NodeId, PeerMessage]] = field(default_factory=list)  # the same, where nothing else waits behind it
    install: list[int] = field(default_factory=list)  # let the journal begin with the fetched checkpoint of this round
    rounds: list[Round] = field(default_factory=list)  # replace what follows the first one's parent; fsync; feed `Persisted`
    replies: list[tuple[NodeId, PeerMessage]] = field(default_factory=list)  # send: may rest on the rounds above
    copies: list[Copy] = field(default_factory=list)  # pwrite; then feed `Copied`
    writes: list[WriteTurn] = field(default_factory=list)  # pwrite, in order; then feed `TurnDone`
    compare: list[Compare] = field(default_factory=list)  # compare and repair; then feed `Compared`
    answers: list[Answer] = field(default_factory=list)  # to clients, in order
    sync: list[int] = field(default_factory=list)  # fsync the shared file some time; then feed `FileSynced`
    check: list[int] = field(default_factory=list)  # feed `FileShort` if the shared file is shorter than this
    compact: list[int] = field(default_factory=list)  # let the journal begin with its own checkpoint of this round
    trace: list[dict[str, Any]] = field(default_factory=list)  # to the vote log
    chores: list[Chore] = field(default_factory=list)  # work on checkpoints for a moment; their events come after the step's
    foreign: list[int] = field(default_factory=list)  # end the process: somebody else wrote the file from this byte on
