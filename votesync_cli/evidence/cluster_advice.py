"""What `status`, `top`, `tail` and `chaos` say about a cluster that cannot write, from the answers of all nodes.

A node that knows no leader cannot tell whether it is cut off or the others are gone, so its own advice is left out.
This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence

from node_runtime.errors import RECOVER_HINT
from votesync_cli.advice import add_project_flags, format_command
from votesync_cli.cluster.engines.base import EXITED_STATES, NodeStatus, State
from votesync_cli.evidence.lag import find_leader
from votesync_cli.majority import is_majority

_BLOCKING_KINDS = frozenset({"cut", "drop", "delay", "rate"})  # these faults can keep nodes from electing a leader


def lacks_majority(nodes: Sequence[NodeStatus]) -> bool:
    """Return whether it is known that no majority works. A running node of the user's that reports no role may work."""
    leader, _ = find_leader(nodes)
    return bool(nodes) and leader is None and not is_majority(sum(map(_may_work, nodes)), len(nodes))


def _may_work(node: NodeStatus) -> bool:
    return node.is_healthy or (node.state == "running" and not node.kind.is_built_in and node.report.role_name is None)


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
    rules = [rule for node in nodes for rule in node.faults]
    cuts = {frozenset(link) for rule in rules if rule.kind == "cut" for link in rule.links}
    can_elect = is_majority(sum(_reaches_majority(node, nodes, cuts) for node in nodes), len(nodes))
    steps = [] if can_elect else list(_advise_on_idle_nodes({node.state for node in nodes}))
    steps += _advise_on_faults({rule.kind for rule in rules})
    if steps or can_elect or not _may_need_recovery(nodes):
        return " ".join(steps)
    return add_project_flags(RECOVER_HINT)


def _advise_on_idle_nodes(states: set[State]) -> Iterator[str]:
    if states & {*EXITED_STATES, "absent"}:
        yield f"Start the nodes with {format_command('up')}."
    if "paused" in states:
        yield f"Resume the nodes with {format_command('unpause all')}."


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
