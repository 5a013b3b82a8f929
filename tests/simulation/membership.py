"""A simulated operator who adds, removes and replaces members and transfers leadership at random, among the other faults."""

from typing import TYPE_CHECKING

from node_runtime.core.members import rejection_reason
from node_runtime.core.steps import AddMember, HandOver, RemoveMember
from node_runtime.protocol.messages import Member

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World

KEY = bytes(range(32))  # of the certificate that a former member had


def change_members(world: World, _: SimNode) -> None:
    """Ask a leader for any change that it does not object to."""
    leader = next((node for node in world.nodes if node.core is not None and node.core.state.is_ready_leader), None)
    if leader is None:
        return
    member_ids = [member.node_id for member in leader.state.members]
    lost = [node for node in world.nodes if node.is_lost]
    free = [node for node in world.nodes if node.id not in member_ids]
    requests: list[AddMember | RemoveMember | HandOver] = [HandOver(world.rng.choice(member_ids))]
    if lost and lost[0].id in member_ids:  # a node without its disk is replaced before anything else
        requests += [RemoveMember(lost[0].id, KEY)] * 4
    elif free:
        requests += [AddMember(node.id, f"node:{node.id}") for node in (lost or free)]
    if not lost:
        requests += [RemoveMember(node_id, KEY) for node_id in member_ids if _leaves_intact_journal(world, node_id)]
    request = world.rng.choice(requests)
    if rejection_reason(leader.state, request):
        _lose_a_disk(world)
        return
    if isinstance(request, AddMember) and not _wipe_disk(world, request.node_id):
        return
    world.totals.changes[type(request).__name__] += 1
    world.trace(leader.id, {"event": "wish", "what": type(request).__name__, "seat": request.node_id})
    leader.enqueue_input(request)


def _leaves_intact_journal(world: World, leaver: int) -> bool:
    """Return True if another voter has all old rounds. The cluster cannot know of damage that it has not found yet."""
    voters = world.truth.voters(world, len(world.truth.rounds))
    is_any_damaged = any(node.has_old_damage for node in world.nodes)
    return not is_any_damaged or any(not world.nodes[node_id].has_old_damage for node_id in voters if node_id != leaver)


def lose_a_disk_unnoticed(world: World, node: SimNode) -> None:
    """Lose a member's disk and its journal's marker file, so that the node starts as if the cluster were new.

    All others must know its journal, or they could not tell the new one from an initial member that is late (invariant 84).
    The only first member refuses to start then (docs/reference/limits.md).
    """
    voters = world.truth.voters(world, len(world.truth.rounds))
    others = [world.nodes[node_id] for node_id in voters if node_id != node.id]
    if (
        node.id not in voters
        or len(others) < 2
        or any(other.is_lost for other in world.nodes)
        or not is_membership_stable(world)
    ):
        return
    if world.plan.nodes == 1 and node.id == 0:
        return
    lists = world.truth.lists or [(1, ())]  # without one, no message may be decided yet
    named = next((index for index, members in lists if not members or _lists_node(members, node)), 0)
    if world.truth.file and named and all(other.durable.get(named) == world.truth.rounds[named - 1].digest for other in others):
        world.totals.changes["unnoticed loss"] += 1
        node.lose_disk(is_known=False)
        world.after(world.rng.randint(1, 500_000), node.boot)


def _lists_node(members: tuple[Member, ...], node: SimNode) -> bool:
    return node.core is not None and (node.id, node.state.identity.journal) in [
        (member.node_id, member.journal) for member in members
    ]


def is_membership_stable(world: World) -> bool:
    """Return True if no node has an undecided member list, or may be about to create one."""
    listed = world.truth.lists[-1][0] if world.truth.lists else 0
    for node in world.nodes:
        if node.core is None or node.state.log.members_round > listed or node.has_queued(RemoveMember):
            return False
        role = node.state.role
        if getattr(role, "change", None) is not None or getattr(role, "is_pausing", False):
            return False
    return True


def _wipe_disk(world: World, node_id: int) -> bool:
    """Give a joining node an empty disk. Return False if that is not safe now."""
    node = world.nodes[node_id]
    if node.was_member:  # also one that nobody has replaced since its disk vanished
        if not is_membership_stable(world):
            return False
        node.lose_disk()
        world.after(world.rng.randint(1, 500_000), node.boot)
    return True


def _lose_a_disk(world: World) -> None:
    """Lose one member's disk permanently: at most one at a time, and only if the others are a majority."""
    voters = world.truth.voters(world, len(world.truth.rounds))
    if len(voters) < 3 or any(node.is_lost for node in world.nodes) or not is_membership_stable(world):
        return
    node = world.nodes[world.rng.choice(voters)]
    if not _leaves_intact_journal(world, node.id):
        return
    world.totals.changes["lost disk"] += 1
    node.lose_disk()
    world.after(world.rng.randint(1, 500_000), node.boot)
