"""Recreates the nodes of a working cluster one at a time, the leader last, so that clients can keep writing."""

import time
from collections.abc import Sequence, Set

from votesync_cli.cluster.deploy.fault_hints import name_active_faults, prepend_fault_hint
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.deploy.readiness import ClusterProgress
from votesync_cli.cluster.deploy.rollout import Rollout
from votesync_cli.cluster.engines.base import NodeStatus, ServiceState
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.errors import TimedOut, VotesyncError
from votesync_cli.output.advice import add_project_flags, format_retry
from votesync_cli.output.progress import print_progress
from votesync_cli.support.majority import is_majority

REJOIN_SECONDS = 5.0  # how long an updated node may run without getting closer to rejoining the cluster


def disruptive_steps(monitor: StartMonitor, steps: Sequence[Operation], observed: Sequence[ServiceState]) -> list[Operation]:
    """Return the steps that recreate a node which the cluster is working with, whatever their reason is.

    Empty for custom nodes, which cannot report that they have caught up.
    """
    recreated = [step for step in steps if (step.role, step.kind) == ("node", "recreate")]
    if not recreated or not monitor.project.node_kind.is_built_in:
        return []
    working = _find_working_nodes(monitor, observed)
    return [step for step in recreated if step.service in working]


def _find_working_nodes(monitor: StartMonitor, observed: Sequence[ServiceState]) -> set[str]:
    """Return the healthy nodes. If too few are healthy although enough of them run, allow them time for an election."""
    nodes = [each for each in observed if each.role == "node"]
    # `up` has already stopped the nodes that use other files than the project's.
    running = [each for each in nodes if each.state == "running" and not each.may_use_other_files]
    # A node that has just lost its network still reports that it is healthy.
    connected = {each.service for each in running if not each.container_facts.is_cut_off}
    healthy = set[str]()
    for _ in poll_for(REJOIN_SECONDS):
        statuses = [node for node in monitor.query_nodes() if node.service in connected]
        healthy = {node.service for node in statuses if node.is_healthy}
        if is_majority(len(healthy), len(statuses)) or not is_majority(len(connected), len(nodes)):
            break
    return healthy


def roll_update(rollout: Rollout, steps: Sequence[Operation], *, is_upgrade: bool = False) -> None:
    """Execute the steps one at a time, each after the members have caught up. The timeout applies to each node separately.

    `steps` recreate the nodes that were working when `up` began. `is_upgrade` is True if the nodes get another version, but no
    setting that would keep new nodes from talking to old ones.

    Raises: VotesyncError. The remaining nodes are then left as they are.
    """
    monitor = rollout.monitor
    remaining = list(steps)
    working = {step.service for step in steps}
    timeout = monitor.deadline - time.monotonic()
    absent = set[str]()
    try:
        while remaining and (members := _wait_for_members(rollout, working, absent, is_upgrade=is_upgrade)):
            leaders = {member.service for member in members if member.report.role == "leader"}
            remaining.sort(key=lambda step: step.service in leaders)  # the leader last
            monitor.deadline = time.monotonic() + timeout
            rollout.execute([remaining.pop(0)])
    except VotesyncError:
        if remaining:
            print_progress(
                f"Stopped the update. Still running as before: {', '.join(sorted(step.service for step in remaining))}"
            )
        raise
    if remaining:
        print_progress("Not all nodes have rejoined. Recreating the others at once, which interrupts clients.")
        rollout.execute(remaining)


def _wait_for_members(rollout: Rollout, working: Set[str], absent: set[str], *, is_upgrade: bool) -> Sequence[NodeStatus]:
    """Wait until the members are healthy and have caught up, and return them. Return () to recreate the rest at once.

    A node that was not `working` before, and does not rejoin now, says nothing about the new settings. If the majority can
    spare it, it is added to `absent`, and the update continues without it.

    Raises: TimedOut, and CommandFailed or EnvironmentFault if a node has exited.
    """
    monitor = rollout.monitor
    updated = {step.service for step in rollout.done if step.recreation is not None and step.recreation.is_update}
    progress = ClusterProgress()
    target_round = 0
    give_up_at = time.monotonic() + REJOIN_SECONDS
    for _ in monitor.poll():
        members = _current_members(monitor.query_nodes())
        awaited = [member for member in members if member.service not in absent]
        lagging, target_round = _find_lagging(awaited, target_round)
        if not lagging:
            return members
        if monitor.wait:
            monitor.check_alive("node")
            is_stuck = any(member.has_answered and not member.is_healthy and member.service in updated for member in lagging)
            if progress.update(members) or is_upgrade or not is_stuck:
                give_up_at = time.monotonic() + REJOIN_SECONDS
                continue
        if time.monotonic() <= give_up_at:
            continue
        names = {member.service for member in lagging}
        left_count = len(awaited) - len(lagging) - 1  # the nodes that work while the next one is recreated
        if names.isdisjoint(working) and is_majority(left_count, len(members)):
            _report_absences(lagging, members)
            absent.update(names)
        elif not monitor.wait or not any(member.faults for member in members):
            return ()  # some settings, such as TLS, work only once all nodes have them
    hint = (
        f"Run {format_retry(has_started=True)} again to continue,"
        " or add --no-wait to recreate the others anyway (docs/guides/operating.md#upgrades)."
    )
    raise TimedOut(_describe_absence(lagging[0]), prepend_fault_hint(hint, members))


def _find_lagging(members: Sequence[NodeStatus], target_round: int) -> tuple[list[NodeStatus], int]:
    """Return the members that are unhealthy, or else those behind the target round, and that round."""
    if unhealthy := [member for member in members if not member.is_healthy]:
        return unhealthy, target_round
    target_round = target_round or max(member.report.decided or 0 for member in members)  # only once: clients keep writing
    return [member for member in members if (member.report.decided or 0) < target_round], target_round


def _describe_absence(member: NodeStatus) -> str:
    reason = member.problem or member.report.why or "it is still catching up"
    return f"{member.service} has not rejoined the cluster: {add_project_flags(reason.rstrip('.'))}."


def _report_absences(absent: Sequence[NodeStatus], members: Sequence[NodeStatus]) -> None:
    faults = name_active_faults(members)
    cause = f" The cause may be {faults}." if faults else ""
    for member in absent:
        print_progress(f"{_describe_absence(member)}{cause} Continuing without it.")


def _current_members(nodes: Sequence[NodeStatus]) -> Sequence[NodeStatus]:
    """Return the nodes, except those that have yet to be added to the cluster. If none is healthy, return all."""
    peers = set[str]()
    for node in nodes:
        if node.is_healthy:
            peers.update(node.report.peers)
    members = [node for node in nodes if node.is_healthy or str(node.node) in peers]
    return members or nodes
