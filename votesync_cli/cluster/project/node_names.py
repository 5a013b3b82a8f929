"""What the displays call a node. Does no I/O.

A node has the number that its compose file declares. Without ID and PEERS, votesync numbers the nodes itself, and their program
may count differently. So messages and captions call such a node by the name of its service.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from node_runtime.protocol.formatting import format_nodes, join_with_and
from votesync_cli.cluster.project.services import ComposeProject, NodeKind


@dataclass(frozen=True, slots=True)
class NodeNames:
    """The names of a cluster's nodes. `services` has those that are not called by their numbers."""

    services: Mapping[int, str] = field(default_factory=dict)
    session_noun: str = "session"  # a hand-written project has clients, and knows nothing of sessions

    @classmethod
    def of_kind(cls, kind: NodeKind, services: Mapping[int, str]) -> NodeNames:
        """Return the names of nodes of this kind, whose `services` are given by id."""
        return cls(services if kind.has_assumed_roles else {}, "client" if kind.is_hand_written else "session")

    @classmethod
    def of_project(cls, project: ComposeProject) -> NodeNames:
        """Return the names of a project's nodes."""
        return cls.of_kind(project.node_kind, project.name_recorded_nodes())

    def label(self, node: int) -> str:
        """Return `1` or `sync2`, for a column of nodes."""
        return self.services.get(node, str(node))

    def name(self, *nodes: int) -> str:
        """Return `node 1` and `nodes 0 and 1`, or `sync2` and `sync1 and sync2`."""
        if not self._has_services(nodes):
            return format_nodes(nodes)
        return join_with_and(map(self.label, nodes))

    def subject(self, *nodes: int) -> str:
        """Return the same for the beginning of a sentence. The name of a service keeps its spelling."""
        return self.name(*nodes) if self._has_services(nodes) else format_nodes(nodes).capitalize()

    def find_writer_offset(self, written: Collection[int]) -> int | None:
        """Return by how much the numbers in a file's `Container` lines exceed the ids; None if those `written` do not tell."""
        if not self.services or min(self.services) in written:
            return 0
        return 1 if max(self.services) + 1 in written else None

    def _has_services(self, nodes: Sequence[int]) -> bool:
        return any(node in self.services for node in nodes)


NUMBERED = NodeNames()
