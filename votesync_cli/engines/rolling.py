"""Recreates the nodes of a working cluster one at a time, the leader last, so that clients can keep writing."""

from __future__ import annotations

import time
from collections.abc import Sequence

from votesync_cli.engines.base import NodeStatus
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.engines.plan import Operation
from votesync_cli.engines.polling import ticks
from votesync_cli.engines.rollout import Rollout
from votesync_cli.errors import TimedOut, VotesyncError
from votesync_cli.progress import say

REJOIN_SECONDS = 5.0  # after this, a node with new settings is taken to be unable to talk to those with the old ones


def disruptive_steps(run: Rollout, steps: Sequence[Operation]) -> list[Operation]:
    """The steps that recreate a healthy node. Nodes that are not votesync's own cannot say that they have caught up."""
    recreated = [step for step in steps if (step.role, step.kind) == ("node", "recreate")]
    if not recreated or run.project.links is not None:
        return []
    healthy = {node.service for node in ask_nodes(run.engine, run.project, 5.0) if node.is_healthy}
    return [step for step in recreated if step.service in healthy]


def roll(run: Rollout, steps: Sequence[Operation], *, wait: bool) -> None:
    """Carry out each step once all members have caught up. The time limit starts again with each node.

    Raises: VotesyncError, and leaves the remaining nodes as they are.
    """
    remaining, timeout = list(steps), run.deadline - time.monotonic()
    try:
        while remaining and (members := _await_members(run, wait=wait)):
            leaders = {member.service for member in members if member.get("role") == "leader"}
            remaining.sort(key=lambda step: step.service in leaders)
            run.deadline = time.monotonic() + timeout
            run.carry_out([remaining.pop(0)])
    except VotesyncError:
        if remaining:
            say(f"Stopped the update. Still running as before: {', '.join(sorted(step.service for step in remaining))}")
        raise
    if remaining:
        say("Not all nodes have rejoined. Recreating the others at once, which interrupts clients.")
        run.carry_out(remaining)


def _await_members(run: Rollout, *, wait: bool) -> Sequence[NodeStatus]:
    """Wait until all members are healthy and have caught up, and return them; none if there is no point in waiting.

    Raises: TimedOut, and CommandFailed or EnvironmentFault if a node has exited.
    """
    recreated = {step.service for step in run.done if step.kind == "recreate"}
    goal, give_up = None, time.monotonic() + REJOIN_SECONDS
    for _ in ticks(run.deadline - time.monotonic()):
        members = _members(ask_nodes(run.engine, run.project, 5.0))
        late = [member for member in members if not member.is_healthy]
        is_cut_off = any(member.status and member.service in recreated for member in late)
        if not late:
            goal = goal or max(member.get("decided", 0) for member in members)  # fixed, since clients keep writing
            if not (late := [member for member in members if member.get("decided", 0) < goal]):
                return members
        if wait:
            run.check_alive("node")
            if run.is_upgrade or not is_cut_off:  # some settings, such as TLS, work only once all nodes have them
                give_up = time.monotonic() + REJOIN_SECONDS
        if time.monotonic() > give_up:
            return ()
    reason = late[0].problem or late[0].get("why") or "it is still catching up"
    raise TimedOut(
        f"{late[0].service} has not rejoined the cluster: {reason.rstrip('.')}.",
        "Run `votesync up` again to continue, or add --no-wait to recreate the others anyway (docs/UPGRADES.md).",
    )


def _members(nodes: Sequence[NodeStatus]) -> Sequence[NodeStatus]:
    """The nodes without those that have yet to be added to the cluster; all of them if none is healthy."""
    peers = {peer for node in nodes if node.is_healthy for peer in node.get("peers", ())}
    return [node for node in nodes if node.is_healthy or str(node.node) in peers] or nodes
