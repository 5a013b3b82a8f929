"""Whether a cluster is ready: its nodes agree on a leader, are connected to a majority and report that they are healthy."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, get_args

from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.support.majority import is_majority

ReadyCondition = Literal["answer", "leader", "agreement", "majority", "health"]  # later ones depend on earlier ones


@dataclass(frozen=True, slots=True)
class UnmetCondition:
    """A condition that some nodes do not meet yet."""

    condition: ReadyCondition
    nodes: tuple[NodeStatus, ...]

    @property
    def reason_suffix(self) -> str:
        """The reason that the first of these nodes gives, in parentheses after a space. Empty if it gives none."""
        reason = self.nodes[0].problem or self.nodes[0].report.why
        return reason and f" ({reason.rstrip('.')})"

    def __str__(self) -> str:
        """Return what is being waited for."""
        names = ", ".join(node.service for node in self.nodes[:3]) + (" …" if len(self.nodes) > 3 else "")
        match self.condition:
            case "leader":
                return f"{names} to find a leader"
            case "agreement":
                return "the nodes to agree on a leader"
            case "answer":
                return f"{names} to answer"
            case "majority":
                return f"{names} to reach a majority of the nodes"
        return f"{names} to become healthy{self.reason_suffix}"


class ClusterProgress:
    """Tells a cluster that is getting closer to being ready from one that is stuck, or that only repeats itself.

    It is progress when a node reaches a condition for the first time, has a new number of members or of connections, or catches
    up. There are only so many of these events, so a wait that continues as long as they happen does end.
    """

    def __init__(self) -> None:
        self._seen: set[tuple[object, ...]] = set()
        self._target_round = 0  # rounds after this one do not count, because clients may write for ever

    def update(self, nodes: Sequence[NodeStatus]) -> bool:
        """Take in the latest status of the nodes, and return whether it shows progress."""
        count_before = len(self._seen)
        if not self._target_round:
            self._target_round = max((node.report.decided or 0 for node in nodes), default=0)
        for node in nodes:
            facts = {
                "condition": _first_unmet_condition(node, len(nodes), leaders_differ=False),
                "members": len(node.report.peers),
                "connections": node.report.connections,
                "decided": min(node.report.decided or 0, self._target_round),
            }
            self._seen.update((node.node, *fact) for fact in facts.items())
        return len(self._seen) > count_before


def unmet_conditions(nodes: Sequence[NodeStatus]) -> tuple[UnmetCondition, ...]:
    """Return the conditions that keep the cluster from being ready, the most basic first. Empty if it is ready."""
    leaders = {node.report.leader for node in nodes} - {None}
    waiting: dict[ReadyCondition, list[NodeStatus]] = {condition: [] for condition in get_args(ReadyCondition)}
    for node in nodes:
        condition = _first_unmet_condition(node, len(nodes), leaders_differ=len(leaders) > 1)
        if condition is not None:
            waiting[condition].append(node)
    return tuple(UnmetCondition(condition, tuple(unready)) for condition, unready in waiting.items() if unready)


def unrepairable_nodes(nodes: Sequence[NodeStatus]) -> list[str]:
    """Return the nodes with damaged journals if too few others are left to elect a leader that could repair them."""
    if any(node.report.leader is not None for node in nodes):
        return []
    damaged = [node.service for node in nodes if node.report.role == "recovering"]
    intact = len(nodes) - len(damaged)
    return [] if is_majority(intact, len(nodes)) else damaged


def agreed_leader(nodes: Sequence[NodeStatus]) -> int | None:
    """Return the leader if all nodes that answer name the same one, else None."""
    named = {node.report.leader for node in nodes if node.has_answered}
    return next(iter(named)) if len(named) == 1 else None


def _first_unmet_condition(node: NodeStatus, count: int, *, leaders_differ: bool) -> ReadyCondition | None:
    if not node.has_answered:
        return "answer"
    if not node.report.reports_leader:  # a custom node reports only whether it is healthy
        return None if node.is_healthy else "health"
    if node.report.leader is None:
        return "leader"
    if leaders_differ:
        return "agreement"
    connected = 1 + node.report.connections  # including the node itself
    if node.report.reports_connections and not is_majority(connected, count):
        return "majority"
    return None if node.is_healthy else "health"
