"""Whether a cluster is ready: its nodes agree on a leader, are connected to a majority and report that they are healthy."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal, get_args

from votesync_cli.engines.base import NodeStatus

Lack = Literal["answer", "leader", "agreement", "majority", "health"]  # later ones depend on earlier ones


@dataclass(frozen=True, slots=True)
class Obstacle:
    """A condition that some nodes do not meet yet."""

    lack: Lack
    nodes: tuple[NodeStatus, ...]

    @property
    def why(self) -> str:
        """The reason that the first of them gives."""
        return self.nodes[0].problem or self.nodes[0].get("why") or "no reason given"

    def __str__(self) -> str:
        """What is being waited for."""
        names = ", ".join(node.service for node in self.nodes[:3]) + (" …" if len(self.nodes) > 3 else "")
        match self.lack:
            case "leader":
                return "a leader"
            case "agreement":
                return "the nodes to agree on a leader"
            case "answer":
                return f"{names} to answer"
            case "majority":
                return f"{names} to reach a majority of the nodes"
        return f"{names} to become healthy ({self.why})"


def obstacles(nodes: Sequence[NodeStatus]) -> tuple[Obstacle, ...]:
    """Why the cluster is not ready, most fundamental reason first; empty if it is."""
    leaders = {node.get("leader") for node in nodes} - {None}
    lacking: dict[Lack, list[NodeStatus]] = {}
    for node in nodes:
        if (lack := _lack(node.status, len(nodes), is_divided=len(leaders) > 1)) is not None:
            lacking.setdefault(lack, []).append(node)
    return tuple(Obstacle(lack, tuple(lacking[lack])) for lack in get_args(Lack) if lack in lacking)


def beyond_repair(nodes: Sequence[NodeStatus]) -> list[str]:
    """The nodes with damaged journals, if too few others are left to elect a leader, who could repair them."""
    if any(node.get("leader") is not None for node in nodes):
        return []
    damaged = [node.service for node in nodes if node.get("role") == "recovering"]
    return damaged if 2 * (len(nodes) - len(damaged)) <= len(nodes) else []


def leader(nodes: Sequence[NodeStatus]) -> int | None:
    """The leader that the nodes name, where they agree on one."""
    named = {node.get("leader") for node in nodes if node.status is not None}
    return next(iter(named)) if len(named) == 1 else None


def _lack(status: Mapping[str, Any] | None, count: int, *, is_divided: bool) -> Lack | None:
    if status is None:
        return "answer"
    if "leader" not in status:  # a node that says no more than whether it is healthy
        return None if status.get("healthy") else "health"
    if status["leader"] is None:
        return "leader"
    if is_divided:
        return "agreement"
    peers = status.get("peers")
    connected = sum(1 for peer in peers.values() if peer.get("connected")) if isinstance(peers, Mapping) else 0
    if 2 * (connected + 1) <= count:
        return "majority"
    return None if status.get("healthy") else "health"
