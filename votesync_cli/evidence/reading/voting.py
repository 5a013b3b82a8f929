"""Decides whether nodes log votes. votesync's always do, and those of the user's if they have printed a vote-log event."""

from collections.abc import Iterable

from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import last_lines
from votesync_cli.cluster.project.services import ComposeProject, NodeKind
from votesync_cli.evidence.votelog.events import LogReader

_EVENTS_OF_OTHERS = "fault", "heal", "thinned"  # the links log these in the name of a node


def logs_votes(kind: NodeKind, lines: Iterable[str | bytes]) -> bool:
    """Return whether nodes that have these lines in their logs log votes. The lines are read only as far as needed."""
    events = filter(None, map(LogReader().read, lines))
    return kind.is_built_in or any(event.kind not in _EVENTS_OF_OTHERS for event in events)


def cluster_logs_votes(engine: Engine, project: ComposeProject) -> bool:
    """Return whether the nodes of a cluster log votes now, which their last lines show."""
    return logs_votes(project.node_kind, (line for node in project.nodes for line in last_lines(engine, project, node.name)))
