"""Finds how far each node is behind the leader, for `status` and `top`. Does no I/O."""

from collections.abc import Sequence

from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.cluster.engines.node_report import NodeReport


def find_leader(nodes: Sequence[NodeStatus]) -> tuple[int | None, NodeReport]:
    """Return the node in the highest term that claims to lead a majority, and its report."""
    leading = [(node.node, node.report) for node in nodes if node.report.role == "leader" and node.is_healthy]
    return max(leading, key=lambda pair: pair[1].term or 0, default=(None, NodeReport()))


def count_lag(node: NodeStatus, nodes: Sequence[NodeStatus]) -> int | None:
    """Return how many of the leader's rounds a node lacks, or None if that is unknown. A node that is cut off cannot tell."""
    leader, report = find_leader(nodes)
    if node.node == leader:
        return 0
    link = report.link_to(node.node)
    if link.match != 0 and link.lag is not None:  # the leader knows it once the node has answered
        return link.lag
    if report.decided is None or node.report.decided is None:
        return None
    return max(0, report.decided - node.report.decided)
