"""What one run of a scenario left behind, as the judge gets it. Pure data; moments are microseconds of one monotonic clock."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from node_runtime.protocol.blocks import native_body
from votesync_cli.lab.grade.setup import Protocol
from votesync_cli.verify.findings import place_of
from votesync_cli.verify.reader import BlockBatch, read_blocks
from votesync_cli.verify.verdict import Place, Report
from votesync_cli.votes.node_output import NodeOutput
from votesync_cli.votes.sections import Section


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


@dataclass(slots=True)
class TrialMessage:
    """A message and all that its client did about it.

    `sent` has a moment and a node for each time that it was sent. `answered`: when a node first said that it is in the file,
    and `answerer`, which one. `replies` are the other answers, and `silences` the attempts that ended without any.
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
    is_rejected: bool = False  # it got an answer after which there is no use in sending it again
    is_abandoned: bool = False  # it got no answer, and the protocol does not allow sending it again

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
    """What was done to the cluster, by which verb; `ended` is None where it lasted to the end.

    `hit`: whether there was anything that it could disturb, such as a message on the link that was cut. `victims` are the
    nodes that cannot be expected to answer their clients meanwhile.
    """

    verb: str
    what: str
    began: int
    ended: int | None = None
    hit: bool = True
    victims: tuple[int, ...] = ()

    def is_active(self, start: int, end: int) -> bool:
        """Whether it was active at some time between two moments."""
        return self.began <= end and (self.ended is None or self.ended >= start)


@dataclass(frozen=True, slots=True)
class Awaited:
    """So many `messages` had to be answered, which proves the promise `proves`; `late` are those that were not.

    They are named by session and number. `until` is the moment when the clients gave up, `patience` seconds after the faults.
    """

    proves: str
    messages: int
    until: int
    patience: float
    late: tuple[tuple[str, int], ...] = ()


@dataclass(frozen=True, slots=True)
class Sight:
    """What a reader of the file saw that must not be: `message` was answered before it stood there, or text vanished."""

    promise: str
    what: str
    message: tuple[str, int] | None = None


@dataclass(frozen=True, slots=True)
class Trial:
    """One run of a scenario. `problem` says why it could not begin, and `hint` what helps."""

    messages: tuple[TrialMessage, ...] = ()
    faults: tuple[TrialFault, ...] = ()
    awaited: tuple[Awaited, ...] = ()
    sights: tuple[Sight, ...] = ()
    looks: int = 0  # how often the reader found new text
    report: Report | None = None
    blocks: tuple[Place, ...] = ()  # all that the file holds in the end
    problem: str = ""
    hint: str = ""
    outputs: Mapping[int, NodeOutput] = field(default_factory=dict)
    sections: tuple[Section, ...] = ()
    wrong_last_seqs: tuple[WrongLastSeq, ...] = ()
    peer_messages: int | None = None  # how many the nodes sent each other; None if nobody counted them
    protocol: Protocol = "json"

    @property
    def is_stuck(self) -> bool:
        """Whether somebody waited in vain."""
        return bool(self.problem) or any(awaited.late for awaited in self.awaited)


def blocks_of(output: Path) -> tuple[Place, ...]:
    """All blocks of a file. Raises: OSError."""
    with output.open("rb") as stream:
        runs = [piece for piece in read_blocks(stream) if isinstance(piece, BlockBatch)]
    return tuple(place_of(run, place) for run in runs for place in range(len(run)))
