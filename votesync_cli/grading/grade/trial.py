"""The evidence of one run of a scenario, as the judge gets it. Moments are microseconds of one monotonic clock."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from node_runtime.protocol.blocks import native_body
from votesync_cli.evidence.votelog.activity import PrintedLine
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.grading.grade.setup import DEFAULT_NODES, Protocol
from votesync_cli.grading.grade.stall import PeerLog
from votesync_cli.sections.reader import CriticalSection
from votesync_cli.verify.readers.quoting import locate_block
from votesync_cli.verify.readers.reader import BlockBatch, read_blocks
from votesync_cli.verify.verdict import Place, Report


class Reply(NamedTuple):
    """What a node did instead of acknowledging a message."""

    moment: int
    node: int
    text: str


class WrongLastSeq(NamedTuple):
    """A `reply` to `hello` whose `last_seq` is not the `expected` number."""

    node: int
    session: str
    reply: bytes
    expected: int


class SeenWrite(NamedTuple):
    """A node opened the file `after` one moment, and wrote the block that begins in `line` `before` another."""

    after: int
    before: int
    line: int


@dataclass(slots=True)
class TrialMessage:
    """A message and all attempts to send it.

    `sent` has a moment and a node for each time that it was sent. `answered` is when a node first acknowledged it,
    and `answerer` is that node. `replies` are the other answers, and `silences` the attempts that ended without
    any.
    """

    session: str
    seq: int
    time: int
    text: str
    sent: list[tuple[int, int]] = field(default_factory=list)
    answered: int | None = None
    answerer: int | None = None
    replies: list[Reply] = field(default_factory=list)
    silences: list[Reply] = field(default_factory=list)
    is_rejected: bool = False  # it got an error that a retry cannot fix
    is_abandoned: bool = False  # it got no answer, and the protocol does not allow sending it again
    needs_several_reads: bool = False  # for a node that calls recv(1024), because it is long or was sent in two parts
    awaited_nodes: set[int] = field(default_factory=set)  # they got it, and have not acknowledged it since

    @property
    def line(self) -> str:
        """How its block ends in the file."""
        return f"\nMensagem: {native_body(self.session, self.time, self.text)}"

    @property
    def attempts(self) -> list[tuple[int, int]]:
        """(moment, node) of everything that was sent or tried for it, in the order of time."""
        return sorted([*self.sent, *((reply.moment, reply.node) for reply in (*self.replies, *self.silences))])

    @property
    def began(self) -> int:
        """When it was first sent, or else when that first failed."""
        return (self.sent or self.attempts)[0][0]


@dataclass(frozen=True, slots=True)
class TrialFault:
    """A fault that was injected with `command`. `ended` is None if it lasted until the end of the run.

    `had_effect` is whether there was anything to disturb, such as a message on the link that was cut. `victims` are
    the nodes that cannot be expected to answer their clients meanwhile. It took effect between `began` and `applied`.
    """

    command: str
    what: str
    began: int
    ended: int | None = None
    had_effect: bool = True
    victims: tuple[int, ...] = ()
    applied: int = 0

    def is_active(self, start: int, end: int) -> bool:
        """Return whether it was active at some time between two moments."""
        return self.began <= end and (self.ended is None or self.ended >= start)


@dataclass(frozen=True, slots=True)
class PhaseOutcome:
    """The outcome of a phase in which `messages` messages had to be answered to keep the promise `proves`.

    `late` has the session and number of those that were not. `until` is the moment when the clients gave up,
    `patience` seconds after the faults. With `has_all_answers`, the `late` ones were acknowledged, but are not in the file.
    `victims` are the nodes that had failed or were cut off. `have_others_written`: another node wrote a message that was first
    sent after that.
    """

    proves: str
    messages: int
    until: int
    patience: float
    late: tuple[tuple[str, int], ...] = ()
    has_all_answers: bool = False
    victims: tuple[int, ...] = ()
    have_others_written: bool = False


@dataclass(frozen=True, slots=True)
class ReaderViolation:
    """A violation that a reader of the file saw: `message` was acknowledged before it was written, or text changed."""

    promise: str
    what: str
    message: tuple[str, int] | None = None
    moment: int | None = None
    versions: Mapping[str, Place] = field(default_factory=dict)  # the changed lines "before", and "after" unless they are gone


@dataclass(frozen=True, slots=True)
class SplitWriting:
    """Both sides of a partition wrote new messages between two moments.

    `is_network_cut`: the network of the containers was cut afterwards, and `has_stopped`: from then on, they did not.
    `cut_problem` says why that network could not be cut, if it was tried in vain.
    `lone_writers` are the nodes that wrote although they had no other node on their side.
    """

    began: int
    ended: int
    is_network_cut: bool = False
    has_stopped: bool = False
    cut_problem: str = ""
    lone_writers: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class Trial:
    """The evidence of one run of a scenario. If it could not begin, `problem` says why.

    `hint` is what is known about that problem, or about why a client got no answer.
    """

    messages: tuple[TrialMessage, ...] = ()
    faults: tuple[TrialFault, ...] = ()
    phase_outcomes: tuple[PhaseOutcome, ...] = ()
    reader_violations: tuple[ReaderViolation, ...] = ()
    changes_seen: int = 0  # how often the reader found new text
    report: Report | None = None
    blocks: tuple[Place, ...] = ()  # the final content of the file
    problem: str = ""
    hint: str = ""
    outputs: Mapping[int, NodeOutput] = field(default_factory=dict)
    printed: tuple[PrintedLine, ...] = ()  # the output with its times, as far as they were recorded
    peer_log: PeerLog | None = None  # None if it was not read, or the nodes have no links
    sections: tuple[CriticalSection, ...] = ()
    section_ambiguity: str = ""  # quotes a line on whose meaning it depends whether two sections overlap
    enter_words: int = 0  # how often the nodes printed ENTER; more than there are sections if some lines were garbled
    writes: tuple[SeenWrite, ...] = ()  # some of those while the file was slow
    splits: tuple[SplitWriting, ...] = ()
    has_lone_writer: bool = False  # a node wrote while a partition cut it off from all others
    link_delay: float = 0.0  # as in `Scenario`
    is_contest: bool = False  # as in `Scenario`
    nodes: int = DEFAULT_NODES
    wrong_last_seqs: tuple[WrongLastSeq, ...] = ()
    peer_messages: int | None = None  # how many the nodes sent each other; None if nobody counted them
    protocol: Protocol = "json"
    has_line_faults: bool = False  # the links removed, repeated or reordered lines of a connection, which TCP never does
    no_effect: str = ""  # why the fault that the scenario is about had no effect, if it had none

    @property
    def origin(self) -> int:
        """The moment from which a counterexample counts its seconds."""
        return min((*(message.began for message in self.messages), *(fault.began for fault in self.faults)), default=0)

    @property
    def is_stuck(self) -> bool:
        """Whether the run could not begin, or a client never got its answer."""
        return bool(self.problem) or any(awaited.late for awaited in self.phase_outcomes)


def read_all_blocks(output: Path) -> tuple[Place, ...]:
    """Return all blocks of a file. Raises: OSError."""
    with output.open("rb") as stream:
        batches = [item for item in read_blocks(stream) if isinstance(item, BlockBatch)]
    return tuple(locate_block(batch, index) for batch in batches for index in range(len(batch)))
