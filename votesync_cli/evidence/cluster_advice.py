"""What every command says about a cluster that cannot write, from the answers of all nodes.

A node that knows no leader cannot tell whether it is cut off or the others are gone, so its own advice is left out.
This module does no I/O.
"""

from collections.abc import Container, Iterator, Sequence

from node_runtime.protocol.formatting import plural
from votesync_cli.cluster.engines.base import NodeStatus, advise_on_idle_nodes
from votesync_cli.evidence.lag import find_leader
from votesync_cli.output.advice import advise_on_lost_majority, format_command
from votesync_cli.support.majority import is_majority

_BLOCKING_KINDS = frozenset({"cut", "drop", "delay", "rate"})  # these faults can keep nodes from electing a leader


def lacks_majority(nodes: Sequence[NodeStatus]) -> bool:
    """Return whether it is known that no majority works. A running node of the user's that reports no role may work."""
    leader, _ = find_leader(nodes)
    return bool(nodes) and leader is None and not is_majority(sum(map(_may_work, nodes)), len(nodes))


def _may_work(node: NodeStatus) -> bool:
    return node.is_healthy or (node.state == "running" and not node.kind.is_built_in and node.report.role_name is None)


def describe_ability_to_write(nodes: Sequence[NodeStatus]) -> str:
    """Say whether the cluster can write. The sentence names no role, because programs search the table for those."""
    healthy = sum(node.is_healthy for node in nodes)
    running = sum(node.state == "running" or node.has_running_replicas for node in nodes)
    if running and not any(node.kind.is_built_in or node.report.role_name for node in nodes):  # they may need all, or only one
        return f"Your nodes do not report whether the cluster can write. Ready: {healthy} of {len(nodes)}."
    if is_majority(healthy, len(nodes)):
        return f"The cluster can write: {_count_nodes(healthy, nodes)} healthy."
    if not is_majority(running, len(nodes)):
        return f"The cluster cannot write: {_count_nodes(running, nodes)} running, which is no majority."
    silent = sum(node.state == "running" and not node.has_answered for node in nodes)
    if is_majority(healthy + silent, len(nodes)):
        return f"The cluster may be unable to write: {silent} of {plural(len(nodes), 'node')} did not answer."
    verdict = "cannot" if lacks_majority(nodes) else "may be unable to"
    return f"The cluster {verdict} write: {_count_nodes(healthy, nodes)} healthy, which is no majority."


def _count_nodes(count: int, nodes: Sequence[NodeStatus]) -> str:
    return f"{count} of {plural(len(nodes), 'node')} {'is' if 1 in (count, len(nodes)) else 'are'}"


def explain_missing_majority(nodes: Sequence[NodeStatus]) -> str:
    """Say that no majority works, with the advice of `status`. Return nothing if a majority may work."""
    if not lacks_majority(nodes):
        return ""
    advice = advise_on_cluster(nodes) or f"See {format_command('status')}."
    return f"No majority of the nodes is healthy. {advice}"


def advise_on_cluster(nodes: Sequence[NodeStatus]) -> str:
    """Return what to do about a cluster in which no majority works. Return nothing if one works, or is electing a leader."""
    leader, _ = find_leader(nodes)
    if not nodes or leader is not None or is_majority(sum(node.is_healthy for node in nodes), len(nodes)):
        return ""
    steps = advise_on_obstacles(nodes)
    if steps or _can_elect(nodes) or not _may_need_recovery(nodes):
        return steps
    if any(node.state == "running" and not (node.has_answered or node.has_host_problem) for node in nodes):
        return f"The nodes may be starting, or busy. If that lasts, run {format_command('restart all')}."
    return advise_on_lost_majority()


def advise_on_obstacles(nodes: Sequence[NodeStatus]) -> str:
    """Return the commands that undo what may keep a message from being written: idle nodes, and faults."""
    states = {node.node: "unreachable" if node.has_host_problem else node.state for node in nodes}
    idle = "" if _can_elect(nodes) else advise_on_idle_nodes(states)
    return " ".join([idle, *_advise_on_faults({rule.kind for node in nodes for rule in node.faults})]).strip()


def _can_elect(nodes: Sequence[NodeStatus]) -> bool:
    cuts = {frozenset(link) for node in nodes for rule in node.faults if rule.kind == "cut" for link in rule.links}
    return is_majority(sum(_reaches_majority(node, nodes, cuts) for node in nodes), len(nodes))


def _advise_on_faults(kinds: set[str]) -> Iterator[str]:
    if kinds & _BLOCKING_KINDS:
        yield f"Heal the faults with {format_command('fault heal')}."
    if "hold" in kinds:
        timeout = format_command("fault timeout NODE")
        yield f"Begin an election with {timeout}, or let the timers run with {format_command('fault heal hold')}."


def _may_need_recovery(nodes: Sequence[NodeStatus]) -> bool:
    return all(node.kind.is_built_in and node.report.leader is None for node in nodes)


def _reaches_majority(node: NodeStatus, nodes: Sequence[NodeStatus], cuts: Container[frozenset[int]]) -> bool:
    """Return whether a node can vote, and has uncut connections to enough nodes that answer to form a majority with them."""
    if not node.has_answered or node.report.role == "recovering":
        return False
    peers = [peer for peer in nodes if peer.has_answered and node.report.link_to(peer.node).is_connected]
    reached = [node, *(peer for peer in peers if frozenset((node.node, peer.node)) not in cuts)]
    return is_majority(len(reached), len(nodes))
