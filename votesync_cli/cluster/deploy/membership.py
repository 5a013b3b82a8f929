"""Changes the members of a running cluster to match its compose file, one node at a time, while clients keep writing.

The cluster itself decides who is a member (decision 9). This module only asks the leader for the next
change.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from votesync_cli.cluster.engines.base import Engine, NodeStatus
from votesync_cli.cluster.engines.node_report import decode_report
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.engines.polling import POLL_INTERVAL, poll_for, wait_until
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.peer_addresses import list_peer_addresses
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.errors import CommandFailed, TimedOut, VotesyncError
from votesync_cli.output.advice import add_project_flags, format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import suppress_and_log

SETTLE_SECONDS = 10.0  # how long the other nodes may take to become healthy before a replacement is refused


class MemberChange(NamedTuple):
    """A request to the leader, and the progress line that describes it."""

    request: dict[str, object]
    text: str


def next_member_change(
    members: Mapping[str, Any], wanted: Mapping[int, str], lost: Collection[int] = (), cannot_lead: Collection[int] = ()
) -> MemberChange | None:
    """Return the next change from the leader's `members` toward `wanted` (node id -> peer address), or None if they match.

    Nodes are added before others are removed, so that the cluster always tolerates as many failures as before. Members whose
    journals are `lost` are removed first, even if they are wanted. Among the other nodes to remove, unresponsive ones come
    first, so that no working voter leaves while a dead one still counts. Nodes in `cannot_lead` have just refused to take over
    leadership.
    """
    is_voter = {member["node"]: member["voter"] for member in members["members"]}
    joining = members["joining"]
    if joining is not None and joining not in wanted:  # the leader accepts no other change until this is cancelled
        return MemberChange({"op": "members", "remove": joining}, f"Cancelling the addition of node {joining}")
    lost_members = [node for node in sorted(lost) if node in is_voter]
    if not lost_members:
        learners = [node for node in sorted(is_voter) if not is_voter[node]]
        learner = learners[0] if learners else joining
        if learner is not None and learner in wanted:
            return MemberChange({"op": "members"}, f"Node {learner} is catching up before it may vote")
        if missing := wanted.keys() - is_voter.keys():
            added = min(missing)
            new_member = {"node": added, "address": wanted[added]}
            return MemberChange({"op": "members", "add": new_member}, f"Adding node {added} to the members")
    unwanted = sorted(is_voter.keys() - wanted.keys(), key=lambda node: (node in members["silent"], node), reverse=True)
    to_remove = [*lost_members, *unwanted]
    if not to_remove:
        return None
    removed = to_remove[0]
    if members["leader"] == removed:
        candidates = [node for node in sorted(is_voter) if is_voter[node] and node not in to_remove]
        successor = next((node for node in candidates if node not in cannot_lead), candidates[0])
        return MemberChange({"op": "lead", "node": successor}, f"Node {removed} hands leadership over to node {successor}")
    return MemberChange({"op": "members", "remove": removed}, f"Removing node {removed} from the members")


def replacement_risk(nodes: Sequence[NodeStatus], replaced: int) -> str:
    """Return why the cluster needs a node that is to be replaced, or an empty string if it does not.

    A replacement removes the node first. That is safe if the node is already down, or if all others are healthy.
    """
    if not any(node.node == replaced and node.is_healthy for node in nodes):
        return ""
    others = [node for node in nodes if node.node != replaced]
    for other in others:
        if not other.is_healthy:
            return f"node {other.node} is not ({other.report.why or other.problem.rstrip('.')})"
        if other.report.damage:
            return f"node {other.node} has damage that is not repaired yet"
    return ""


def wait_until_replaceable(engine: Engine, project: ComposeProject, replaced: int, seconds: float) -> None:
    """Wait until a node can be replaced without further weakening a degraded cluster.

    Raises: CommandFailed.
    """
    risk = ""
    for _ in poll_for(seconds):
        risk = replacement_risk(query_node_statuses(engine, project, 2.0), replaced)
        if not risk:
            return
    raise CommandFailed(
        f"Cannot replace node {replaced} now: it is healthy, but {risk}.",
        f"Start or replace that node first."
        f" To replace node {replaced} anyway, run {format_command(f'stop {replaced}')} before.",
    )


def change_members(
    engine: Engine,
    project: ComposeProject,
    polls: Iterable[None],
    retire: Callable[[int], None],
    lost: Collection[int] = (),
    leaving: Collection[int] = (),
    check: Callable[[], None] = lambda: None,
) -> None:
    """Request one change after another until the members are the project's nodes, or until `polls` ends.

    `retire` is called for each node as soon as it is no longer a member and its id has a new certificate. `check` is called
    repeatedly while waiting. Nodes in `leaving` may already have been removed by an earlier run.

    Raises: TimedOut.
    """
    wanted = {node: str(address) for node, address in list_peer_addresses(project).items()}
    progress = ""
    problem = ""
    still_lost = set(lost)
    previous_ids = {*lost, *leaving}
    cannot_lead: set[int] = set()
    for _ in polls:
        members = _fetch_members(engine, project)
        if members is not None:
            current_ids = {member["node"] for member in members["members"]}
            if members["joining"] is not None and members["joining"] not in wanted:
                current_ids.add(members["joining"])  # so that it is retired when its addition is cancelled
            for removed in sorted(previous_ids - current_ids):
                if project.is_secured:
                    authority_of(project).renew(removed)  # for the next node with this id
                retire(removed)
            previous_ids = current_ids
            still_lost &= current_ids
            step = next_member_change(members, wanted, still_lost, cannot_lead)
            if step is None:
                return
            if step.text != progress:
                progress = step.text
                print_progress(progress)
            refusal = _request_change(engine, project, members["leader"], step.request)
            problem = refusal or problem
            successor = step.request.get("node")
            if isinstance(successor, int):
                if refusal:
                    cannot_lead.add(successor)
                else:
                    cannot_lead.clear()
        check()
    raise _explain_timeout(engine, project, progress, problem, has_leader=members is not None)


def _explain_timeout(engine: Engine, project: ComposeProject, progress: str, refusal: str, *, has_leader: bool) -> TimedOut:
    """Return the error for a change of members that got as far as `progress`. `refusal` is the leader's last one, or ""."""
    hint = "Run the command again to continue, or allow more time with --timeout."
    if any(node.faults for node in query_node_statuses(engine, project, 1.0)):
        hint = f"Injected faults may be the cause: see {format_command('fault list')}, and end them. {hint}"
    if not has_leader:
        hint += f" See {format_command('status')}."
        refusal = refusal or "no leader answers"
    reason = f" ({add_project_flags(refusal.rstrip('.'))})" if refusal else ""
    return TimedOut(f"The change of members is not complete: {progress or 'waiting for a leader'}{reason}.", hint)


def _fetch_members(engine: Engine, project: ComposeProject) -> Mapping[str, Any] | None:
    """Return the leader's decided list of members, or None if no node knows a leader that answers."""
    for node in project.nodes:
        with suppress_and_log(VotesyncError):
            leader = decode_report(engine.admin_request(project, node.name, {"op": "status"})).leader
            if leader is not None:
                members = engine.admin_request(project, node_service_name(leader), {"op": "members"})
                if members.get("decided") and members.get("leader") == leader:
                    return members
                return None
    return None


def _request_change(engine: Engine, project: ComposeProject, leader: int, request: dict[str, object]) -> str:
    """Ask the leader for a change. Return the reason if it refuses, else "". Removing a node also revokes its key."""
    if project.is_secured and isinstance(node := request.get("remove"), int):
        request = request | {"key": authority_of(project).key_fingerprint(node)}
    try:
        return str(engine.admin_request(project, node_service_name(leader), request).get("error") or "")
    except VotesyncError as error:
        return error.message


def transfer_leadership(engine: Engine, project: ComposeProject, name: str) -> None:
    """Transfer leadership away from `name` before it stops, so that clients hardly notice. Do nothing if it does not lead.

    If no node takes over within a second, the others elect a leader after this one has stopped.
    """
    if not project.node_kind.is_built_in:
        return

    def is_leader() -> bool:
        return decode_report(engine.admin_request(project, name, {"op": "status"}, 1.0)).role == "leader"

    with suppress_and_log(VotesyncError):  # a node that does not answer cannot transfer leadership
        for other in project.nodes:
            if not is_leader():
                return
            if other.name != name and engine.admin_request(project, name, {"op": "lead", "node": other.id}, 1.0).get("ok"):
                break
        wait_until(lambda: not is_leader(), 1.0, POLL_INTERVAL / 10)
