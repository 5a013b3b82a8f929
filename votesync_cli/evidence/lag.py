"""Finds how far each node is behind the leader, for `status` and `top`. Does no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from votesync_cli.cluster.engines.base import NodeStatus


def find_leader(nodes: Sequence[NodeStatus]) -> tuple[int | None, Mapping[str, Any]]:
    """Return the node in the highest term that claims to lead a majority, and its status."""
    leading = [(node.node, node.status or {}) for node in nodes if node.get("role") == "leader" and node.get("healthy")]
    return max(leading, key=lambda pair: pair[1].get("term", 0), default=(None, {}))


def count_lag(node: NodeStatus, nodes: Sequence[NodeStatus]) -> int | None:
    """Return how many of the leader's rounds a node lacks, or None if that is unknown. A node that is cut off cannot tell."""
    leader, status = find_leader(nodes)
    if node.node == leader:
        return 0
    link = status.get("peers", {}).get(str(node.node), {})
    if link.get("match") != 0 and link.get("lag") is not None:  # the leader knows it once the node has answered
        return int(link["lag"])
    if status.get("decided") is None or node.get("decided") is None:
        return None
    return max(0, int(status["decided"]) - int(node.get("decided")))
