"""The inputs and the output of a step of the core.

The core does no I/O. It lists what has to be done in an `Output`; the driver does it, and reports the results as inputs of a
later step. Durations are in ticks (microseconds).
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from node_runtime.core.answers import Answer
from node_runtime.core.search import Search
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import HardState, Member, NodeId, PeerMessage, Round, RoundMessage
from node_runtime.protocol.values import value_class

# --- inputs ---


class Received(NamedTuple):
    """A message has arrived from a peer."""

    sender: NodeId
    message: PeerMessage


# Faster than calling the class, because no Python code runs. It takes one tuple of all fields.
new_received: Callable[[Iterable[Any]], Received] = partial(tuple.__new__, Received)


@value_class
class Submitted:
    """A client has sent messages to this node. `client` is opaque to the core, and comes back with the answers."""

    messages: list[RoundMessage]
    client: Any


@value_class
class ReadRequested:
    """A client asks for the last number of a session, or for the end of the log. `client` comes back with the answer."""

    session: str
    client: Any


@value_class
class Persisted:
    """The journal has fsynced everything up to the round with this index and term.

    The term is needed because the end of the log may have been replaced in the meantime (invariant 15). `waited` is the number
    of ticks for which the node was blocked while its disk stored a term, a vote or rounds.
    """

    index: int
    term: int
    waited: int = 0


@value_class
class TurnDone:
    """The result of a `WriteTurn`. It failed if the file was too `short` to reach its start, or the disk had an `error`."""

    write: WriteTurn
    short: bool = False
    error: str = ""


@value_class
class Copied:
    """The result of a `Copy`. It failed if the copy was too `short` to reach its start, or the disk had an `error`."""

    copy: Copy
    short: bool = False
    error: str = ""


@value_class
class Compared:
    """The result of a `Compare`: the file now holds the rounds after `after`, up to round `index`.

    `changed` is roughly the number of bytes that had to be repaired, and `first_changed` the offset of the first of them.
    `size` is the size of the whole file afterwards.
    """

    after: int
    index: int
    changed: int
    size: int
    first_changed: int = 0


@value_class
class FileSynced:
    """The shared file is fsynced up to the end of round `index`."""

    index: int


@value_class
class FileFailed:
    """Comparing, fsyncing or measuring the shared file failed with a disk error."""

    error: str


@value_class
class FileShort:
    """The file is shorter than what was written, or is a different file: someone has truncated or replaced it."""


@value_class
class LinkChanged:
    """The connection to a peer has come up or gone down. This is only a hint; safety never depends on it."""

    peer: NodeId
    up: bool
    level: int = 0  # the highest level of the log format that the peer supports


@value_class
class LinkBusy:
    """Backpressure: the connection to a peer takes no more bulk data for now (`busy`), or takes it again."""

    peer: NodeId
    busy: bool


@value_class
class AddMember:
    """The operator asks to add a node with an unused id. `address` is its `host:port` for connections from peers."""

    node_id: NodeId
    address: str


@value_class
class RemoveMember:
    """The operator asks to remove a member, or to cancel adding one. `key`, if given, is revoked."""

    node_id: NodeId
    key: bytes = b""


@value_class
class HandOver:
    """The operator asks to transfer leadership to the given node."""

    node_id: NodeId


@value_class
class HoldTimer:
    """The operator holds this node's election timer, so that it never expires by itself, or releases it."""

    is_held: bool


@value_class
class ForceTimeout:
    """The operator makes this node's election timer expire now, even if it is held."""


@value_class
class ResumeTasks:
    """The background tasks may have more work to do."""


@value_class
class Checkpointed:
    """A checkpoint has been written. `last_two` are the rounds of the two newest checkpoints."""

    last_two: tuple[Round, ...]


@value_class
class Fetched:
    """The result of a `CatchUp`: another node's checkpoint is on disk, and this node's copy is fsynced up to its round."""

    checkpoint: Checkpoint
    sessions: Iterable[bytes]
    source: NodeId


@value_class
class LookedUp:
    """The rest of a search has been compared with the file. `conflicts` are the numbers under which it has a different text.

    If `is_unreadable` is set, that part of the file is damaged and the result is unknown.
    """

    search: Search
    conflicts: frozenset[int]
    is_unreadable: bool = False


@value_class
class CopyChecked:
    """The result of a `CheckCopy`: the checkpoint of this round and the copy up to it have just matched their hashes."""

    round: int


# The values of `Damage.part`.
JOURNAL = "journal"
CHECKPOINT = "checkpoint"
FILE = "file"
PARTS = (JOURNAL, CHECKPOINT, FILE)


class Damage(NamedTuple):
    """A damaged range: rounds `start` to `end` of the journal, the checkpoint of that round, or bytes of the file.

    Round 0 of the journal means its metadata: the term and vote, the watermark, or the header of a segment.
    """

    part: str
    start: int
    end: int

    @property
    def key(self) -> tuple[str, int]:
        """The identity of this damage. It leaves out `end`, which may change before the repair."""
        return self.part, self.start


@value_class
class DamageFound:
    """Stored data does not match its checksum, or cannot be read."""

    damage: Damage


@value_class
class DamageRepaired:
    """Damaged data has been restored, or is no longer needed."""

    damage: Damage


Input = (
    Received
    | Submitted
    | ReadRequested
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
    | HoldTimer
    | ForceTimeout
    | ResumeTasks
    | Checkpointed
    | Fetched
    | LookedUp
    | CopyChecked
    | DamageFound
    | DamageRepaired
)


# --- output ---


@value_class
class WriteTurn:
    """Write `data` at file offset `start`. It covers the turns `turn` to `last_turn` of a round, which this node writes."""

    term: int
    round: int
    turn: int
    last_turn: int
    attempt: int
    start: int
    data: bytes


@value_class
class Copy:
    """Write `data` at offset `start` of this node's own copy of the file, which then holds every round up to `upto`."""

    upto: int
    start: int
    data: bytes


@value_class
class Compare:
    """Rewrite the rounds after `after`, at most up to round `upto`, and report how much of the file differed.

    With `reopen`, open the file again first, because the kernel reports a failed write-back only once per descriptor
    (invariant 60). With `scrub`, check only a small chunk and write only what differs.
    """

    after: int
    upto: int
    reopen: bool
    scrub: bool = False


@value_class
class CatchUp:
    """Fetch the checkpoint of this round or a later one, and the file up to there. The result is `Fetched`."""

    round: int


@value_class
class CheckCopy:
    """Verify, and if necessary repair, the checkpoint and the copy up to this round. The result is `CopyChecked`."""

    round: int


# Slow work that the driver does between steps. Here, `Received` is a message of a checkpoint transfer, and a `Search` is one
# that has to continue in the file.
BackgroundTask = ResumeTasks | CatchUp | CheckCopy | Received | Search


@dataclass(slots=True)
class Output:
    """What the driver has to do after a step, like `Ready` in etcd's raft package.

    The fields MUST be carried out in the order in which they are declared. That order is what puts a vote or a round on disk
    before any message that depends on it is sent (invariant 1).
    """

    # Members to connect to, unless they are connected already.
    contacts: list[Member] = field(default_factory=list)
    # The term and vote. The last entry must be fsynced BEFORE anything below is done.
    hard_states: list[HardState] = field(default_factory=list)
    # Messages that do not depend on `rounds` being on disk, so they are sent before the fsync (invariant 8).
    early: list[tuple[NodeId, PeerMessage]] = field(default_factory=list)
    # Like `early`, but large. They use a separate connection, so that they delay no heartbeat (invariant 63).
    bulk: list[tuple[NodeId, PeerMessage]] = field(default_factory=list)
    # Replace the journal with the fetched checkpoint of this round.
    install: list[int] = field(default_factory=list)
    # Rounds to store in the journal and fsync. They replace whatever follows the first one's parent. Result: `Persisted`.
    rounds: list[Round] = field(default_factory=list)
    # Messages to send AFTER `rounds` are on disk.
    replies: list[tuple[NodeId, PeerMessage]] = field(default_factory=list)
    # Writes to this node's copy of the file. Result: `Copied`.
    copies: list[Copy] = field(default_factory=list)
    # Turns to write to the file, in order. Result: `TurnDone`.
    writes: list[WriteTurn] = field(default_factory=list)
    # Parts of the file to compare with the log and repair. Result: `Compared`.
    compare: list[Compare] = field(default_factory=list)
    # Answers to send to clients, in order.
    answers: list[Answer] = field(default_factory=list)
    # Fsync the file, which holds the rounds up to this one. It need not happen at once. Result: `FileSynced`.
    sync: list[int] = field(default_factory=list)
    # Check that the file has at least this size. Result, if it does not: `FileShort`.
    size_checks: list[int] = field(default_factory=list)
    # Delete the journal up to this node's own checkpoint of this round.
    compact: list[int] = field(default_factory=list)
    # Events for the vote log.
    trace: list[dict[str, Any]] = field(default_factory=list)
    # The leader's view of its followers may have changed in a way that the vote log has to report.
    check_followers: bool = False
    # Background tasks, each to be run for a short while. Their events are logged after those of the step.
    tasks: list[BackgroundTask] = field(default_factory=list)
    # End the process, because the file has data from this offset on that is in no decided round.
    foreign_writes: list[int] = field(default_factory=list)
    # End the process, because the leader has another round in place of this decided one.
    lost_rounds: list[int] = field(default_factory=list)
