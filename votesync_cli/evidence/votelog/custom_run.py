"""The evidence of a run of custom nodes that log no votes: their file, their messages and their output. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog.activity import PeerMessage, PrintedLine
from votesync_cli.evidence.votelog.blocks import FileRound
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.sections.reader import CriticalSection


@dataclass(frozen=True, slots=True)
class CustomRun:
    """A run of custom nodes. `rounds` are those of the file, numbered from 1.

    All times are on the axis of the `Recording`. `end` is the last moment that is known.
    """

    rounds: Sequence[FileRound]
    sections: Sequence[CriticalSection]
    outputs: Mapping[int, NodeOutput]
    start: int
    end: int
    messages: Sequence[PeerMessage] = ()
    printed: Sequence[PrintedLine] = ()
    notes: Sequence[str] = ()  # on what is missing from `messages` and `printed`
    names: NodeNames = NUMBERED
    replicas: Mapping[int, int] = field(default_factory=dict)  # by node; 0 for a service with one container
    own_offset: int = 0  # the bytes before it were written before this run
    own_start: int = 0  # when this run began, if there are such bytes. A node that kept running has earlier sections too

    @property
    def lacks_sections(self) -> bool:
        """Whether the nodes have written in this run without printing a critical section."""
        return not self.sections and any(round_.start >= self.own_offset for round_ in self.rounds)

    @property
    def error_notes(self) -> list[str]:
        """A sentence for each node that printed an unusual error."""
        notes = (output.describe_failure(node, self.names.subject(node)) for node, output in sorted(self.outputs.items()))
        return list(filter(None, notes))
