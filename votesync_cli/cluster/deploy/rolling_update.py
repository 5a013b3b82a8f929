"""Recreates the nodes of a working cluster one at a time, the leader last, so that clients can keep writing."""

from __future__ import annotations

import time
from collections.abc import Sequence

from votesync_cli.advice import add_project_flags, format_command
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.deploy.rollout import Rollout
from votesync_cli.cluster.engines.base import NodeStatus, ServiceState
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.errors import TimedOut, VotesyncError
from votesync_cli.progress import print_progress

REJOIN_SECONDS = 5.0  # after this, a node with new settings is assumed to be unable to talk to those with the old ones


def disruptive_steps(run: Rollout, steps: Sequence[Operation], observed: Sequence[ServiceState]) -> list[Operation]:
    """Return the steps that recreate a node which the cluster is working with, whatever their reason is.

    Empty for custom nodes, which cannot report that they have caught up.
    """
    recreated = [step for step in steps if (step.role, step.kind) == ("node", "recreate")]
    if not recreated or run.project.has_custom_nodes:
        return []
    working = _find_working_nodes(run, observed)
    return [step for step in recreated if step.service in working]


def _find_working_nodes(run: Rollout, observed: Sequence[ServiceState]) -> set[str]:
    """Return the healthy nodes. If too few are healthy although enough of them run, allow them time for an election."""
    nodes = [each for each in observed if each.role == "node"]
    # A node that has just lost its network still reports that it is healthy. Nodes with other files have been stopped.
    running = [each for each in nodes if each.state == "running" and not each.may_use_other_files]
    connected = {each.service for each in running if not each.container_facts.is_cut_off}
    healthy = set[str]()
    for _ in poll_for(REJOIN_SECONDS):
        statuses = [node for node in run.query_nodes() if node.service in connected]
        healthy = {node.service for node in statuses if node.is_healthy}
        if 2 * len(healthy) > len(statuses) or 2 * len(connected) <= len(nodes):
            break
    return healthy


def roll_update(run: Rollout, steps: Sequence[Operation], *, wait: bool) -> None:
    """Execute the steps one at a time, each after all members have caught up. The timeout applies to each node separately.

    Raises: VotesyncError. The remaining nodes are then left as they are.
    """
    remaining = list(steps)
    timeout = run.deadline - time.monotonic()
    try:
        while remaining and (members := _wait_for_members(run, wait=wait)):
            leaders = {member.service for member in members if member.get("role") == "leader"}
            remaining.sort(key=lambda step: step.service in leaders)  # the leader last
            run.deadline = time.monotonic() + timeout
            run.execute([remaining.pop(0)])
    except VotesyncError:
        if remaining:
            print_progress(
                f"Stopped the update. Still running as before: {', '.join(sorted(step.service for step in remaining))}"
            )
        raise
    if remaining:
        print_progress("Not all nodes have rejoined. Recreating the others at once, which interrupts clients.")
        run.execute(remaining)


def _wait_for_members(run: Rollout, *, wait: bool) -> Sequence[NodeStatus]:
    """Wait until all members are healthy and have caught up, and return them. Return () if waiting cannot help.

    Raises: TimedOut, and CommandFailed or EnvironmentFault if a node has exited.
    """
    updated = {step.service for step in run.done if step.recreation is not None and step.recreation.is_update}
    target_round = None
    give_up_at = time.monotonic() + REJOIN_SECONDS
    for _ in run.poll():
        members = _current_members(run.query_nodes())
        lagging = [member for member in members if not member.is_healthy]
        is_cut_off = any(member.status and member.service in updated for member in lagging)
        if not lagging:
            # The target is set only once, since clients keep writing.
            target_round = target_round or max(member.get("decided", 0) for member in members)
            lagging = [member for member in members if member.get("decided", 0) < target_round]
            if not lagging:
                return members
        if wait:
            run.check_alive("node")
        if wait and (run.is_upgrade or not is_cut_off):  # some settings, such as TLS, work only once all nodes have them
            give_up_at = time.monotonic() + REJOIN_SECONDS
        elif time.monotonic() > give_up_at:
            return ()
    reason = lagging[0].problem or lagging[0].get("why") or "it is still catching up"
    raise TimedOut(
        f"{lagging[0].service} has not rejoined the cluster: {add_project_flags(reason.rstrip('.'))}.",
        f"Run {format_command('up')} again to continue,"
        " or add --no-wait to recreate the others anyway (docs/guides/upgrades.md).",
    )


def _current_members(nodes: Sequence[NodeStatus]) -> Sequence[NodeStatus]:
    """Return the nodes, except those that have yet to be added to the cluster. If none is healthy, return all."""
    peers = set[str]()
    for node in nodes:
        if node.is_healthy:
            peers.update(node.get("peers", ()))
    members = [node for node in nodes if node.is_healthy or str(node.node) in peers]
    return members or nodes
