"""What one run of a scenario left behind, as the judge gets it. Pure data; moments are microseconds of one monotonic clock."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from node_runtime.protocol.blocks import native_body
from votesync_cli.verify.findings import place_of
from votesync_cli.verify.reader import BlockBatch, read_blocks
from votesync_cli.verify.verdict import Place, Report


@dataclass(slots=True)
class TrialMessage:
    """A message and all that its client did about it.

    `sent` has a moment and a node for each time that it was sent. `answered`: when a node first said that it is in the file,
    and `answerer`, which one. `replies` are the answers that were something else, as (moment, node, what came).
    """

    session: str
    seq: int
    time: int
    text: str
    sent: list[tuple[int, int]] = field(default_factory=list)
    answered: int | None = None
    answerer: int | None = None
    replies: list[tuple[int, int, str]] = field(default_factory=list)
    is_over: bool = False  # it got an answer after which there is no use in sending it again

    @property
    def line(self) -> str:
        """How its block ends in the file."""
        return f"\nMensagem: {native_body(self.session, self.time, self.text)}"

    @property
    def began(self) -> int:
        """When it was first sent."""
        return self.sent[0][0]


@dataclass(frozen=True, slots=True)
class TrialFault:
    """What was done to the cluster, by which verb; `ended` is None where it lasted to the end.

    `hit`: whether there was anything that it could disturb, such as a message on the link that was cut.
    """

    verb: str
    what: str
    began: int
    ended: int | None = None
    hit: bool = True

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
    """One run of a scenario. `problem` and `log` say why it could not be played to its end, such as a node that died."""

    messages: tuple[TrialMessage, ...] = ()
    faults: tuple[TrialFault, ...] = ()
    awaited: tuple[Awaited, ...] = ()
    sights: tuple[Sight, ...] = ()
    looks: int = 0  # how often the reader found new text
    report: Report | None = None
    blocks: tuple[Place, ...] = ()  # all that the file holds in the end
    problem: str = ""
    log: tuple[str, ...] = ()


def blocks_of(output: Path) -> tuple[Place, ...]:
    """All blocks of a file. Raises: OSError."""
    with output.open("rb") as stream:
        runs = [piece for piece in read_blocks(stream) if isinstance(piece, BlockBatch)]
    return tuple(place_of(run, place) for run in runs for place in range(len(run)))
