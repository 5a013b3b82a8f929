"""Brings the members of a running cluster to what its compose file wants: one node at a time, while clients go on.

The cluster itself decides who is a member (docs/decisions/0009); this only asks the leader for the next step.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple

from votesync_cli.engines.base import Engine, NodeStatus
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.engines.polling import POLL, ticks, wait_until
from votesync_cli.errors import RECOVER_HINT, CommandFailed, TimedOut, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project.authority import authority_of
from votesync_cli.project.services import ComposeProject
from votesync_cli.project.spec import PEER_PORT, node_service

SETTLE_SECONDS = 10.0  # that other nodes get to become healthy before a replacement is refused


class MemberChange(NamedTuple):
    """What to ask the leader for, and what to tell the user meanwhile."""

    request: dict[str, object]
    text: str


def next_step(
    members: Mapping[str, Any], wanted: Mapping[int, str], lost: Collection[int] = (), unfit: Collection[int] = ()
) -> MemberChange | None:
    """The next step from the members that a leader names to those that are `wanted` (node id -> its address for peers).

    None: they are the same. Nodes come before others go, so that the cluster survives as many faults as before at any time.
    Members whose journals are `lost` are removed first, even if they are wanted. Of the others that have to go, the silent
    ones go first, so that no working voter leaves while a dead one still counts. Those that are `unfit` cannot lead now.
    """
    voters = {member["node"]: member["voter"] for member in members["members"]}
    asks: dict[str, object] = {"op": "members"}
    if members["joining"] is not None and members["joining"] not in wanted:  # the leader changes nothing else until then
        return MemberChange(asks | {"remove": members["joining"]}, f"Node {members['joining']} is not to join any more")
    lost = [node for node in sorted(lost) if node in voters]
    if not lost:
        learner = next((node for node, voter in sorted(voters.items()) if not voter), members["joining"])
        if learner is not None and learner in wanted:
            return MemberChange(asks, f"Node {learner} is catching up before it may vote")
        missing = sorted(wanted.keys() - voters.keys())
        if missing:
            address = wanted[missing[0]]
            return MemberChange(
                asks | {"add": {"node": missing[0], "address": address}}, f"Adding node {missing[0]} to the members"
            )
    silent = members.get("silent", ())  # nodes before 0.3.0 do not say
    gone = [*lost, *sorted(voters.keys() - wanted.keys(), key=lambda node: (node in silent, node), reverse=True)]
    if not gone:
        return None
    if members["leader"] == gone[0]:
        heirs = [node for node, voter in sorted(voters.items()) if voter and node not in gone]
        heir = next((node for node in heirs if node not in unfit), heirs[0])
        return MemberChange({"op": "lead", "node": heir}, f"Node {gone[0]} hands leadership over to node {heir}")
    return MemberChange(asks | {"remove": gone[0]}, f"Removing node {gone[0]} from the members")


def replacement_risk(nodes: Sequence[NodeStatus], replaced: int) -> str:
    """Return why the cluster needs a node that is to be replaced, or an empty string if it does not.

    A replacement removes the node first. That costs nothing if it does not work anyway, and little if all others do.
    """
    if not any(node.node == replaced and node.get("healthy") for node in nodes):
        return ""
    others = [node for node in nodes if node.node != replaced]
    for other in others:
        if not other.get("healthy"):
            return f"node {other.node} is not ({other.get('why') or other.problem.rstrip('.')})"
        if other.get("damage"):
            return f"node {other.node} has damage that is not repaired yet"
    return ""


def check_replacement(engine: Engine, project: ComposeProject, replaced: int, seconds: float) -> None:
    """Wait until a node can be replaced without weakening a cluster that is weak already.

    Raises: CommandFailed.
    """
    risk = ""
    for _ in ticks(seconds):
        risk = replacement_risk(ask_nodes(engine, project, 2.0), replaced)
        if not risk:
            return
    raise CommandFailed(
        f"Cannot replace node {replaced} now: it is healthy, but {risk}.",
        f"Start or replace that node first. To replace node {replaced} anyway, run `votesync stop {replaced}` before.",
    )


def converge(
    engine: Engine,
    project: ComposeProject,
    deadline: float,
    retire: Callable[[int], None],
    lost: Collection[int] = (),
    leaving: Collection[int] = (),
    check: Callable[[], None] = lambda: None,
) -> None:
    """Ask for one step after the other until the members are the nodes of the project; `deadline` is on the monotonic clock.

    `retire` is called for each node as soon as it is no member any more, and its seat has a new certificate; `check` is called
    while this waits. Those that are `leaving` may have been removed by an earlier run. Raises: TimedOut.
    """
    wanted = {node.id: f"{node.name}:{node.environment.get('CLUSTER_PORT') or PEER_PORT + node.id}" for node in project.nodes}
    progress, problem = "", "no leader answers"
    left, before, unfit = set(lost), {*lost, *leaving}, set[int]()
    for _ in ticks(deadline - time.monotonic()):
        members = _members(engine, project)
        if members is not None:
            now = {member["node"] for member in members["members"]} | ({members["joining"]} - {None, *wanted})
            _release(project, before - now, retire)
            before, left = now, left & now
            step = next_step(members, wanted, left, unfit)
            if step is None:
                return
            if step.text != progress:
                progress = step.text
                say(progress)
            objection = _ask(engine, project, members["leader"], step.request)
            problem = objection or problem
            if isinstance(heir := step.request.get("node"), int):
                unfit = unfit | {heir} if objection else set()
        check()
    hint = "Run the command again to continue, or allow more time with --timeout."
    raise TimedOut(
        f"The change of members is not complete: {progress or 'waiting for a leader'} ({problem.rstrip('.')}).",
        hint if members is not None else f"{hint} {RECOVER_HINT}",
    )


def _release(project: ComposeProject, seats: Collection[int], retire: Callable[[int], None]) -> None:
    """Make a new certificate for whoever comes to a seat that was left, and retire who had it."""
    for node in sorted(seats):
        if project.is_secured:
            authority_of(project).renew(node)
        retire(node)


def _members(engine: Engine, project: ComposeProject) -> Mapping[str, Any] | None:
    """The decided list as the leader has it; None where nobody knows a leader that answers."""
    for node in project.nodes:
        try:
            leader = engine.admin(project, node.name, {"op": "status"}).get("leader")
            if isinstance(leader, int):
                members = engine.admin(project, node_service(leader), {"op": "members"})
                return members if members.get("decided") and members.get("leader") == leader else None
        except VotesyncError:
            continue
    return None


def _ask(engine: Engine, project: ComposeProject, leader: int, request: dict[str, object]) -> str:
    """Ask the leader for a change; its objection, if it has one. Whom it removes loses its key, too."""
    if project.is_secured and isinstance(node := request.get("remove"), int):
        request = request | {"key": authority_of(project).key(node)}
    try:
        return str(engine.admin(project, node_service(leader), request).get("error") or "")
    except VotesyncError as error:
        return error.message


def hand_over(engine: Engine, project: ComposeProject, name: str) -> None:
    """Let another node lead before `name` stops, so that clients hardly notice; nothing happens if it does not lead.

    If nobody takes over within a second, the others elect a leader when this one is gone.
    """

    def leads() -> bool:
        return engine.admin(project, name, {"op": "status"}, 1.0).get("role") == "leader"

    with contextlib.suppress(VotesyncError):  # it does not answer, so it hands nothing over
        for other in project.nodes:
            if not leads():
                return
            if other.name != name and engine.admin(project, name, {"op": "lead", "node": other.id}, 1.0).get("ok"):
                break
        wait_until(lambda: not leads(), 1.0, POLL / 10)
