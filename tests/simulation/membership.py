"""An operator who adds, removes and replaces members at random, and hands over leadership, beside all other faults."""

from __future__ import annotations

from typing import TYPE_CHECKING

from node_runtime.core.members import objection
from node_runtime.core.steps import AddMember, HandOver, RemoveMember
from node_runtime.protocol.messages import Member

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World

KEY = bytes(range(32))  # of the certificate that a former member had


def change_members(world: World, _: SimNode) -> None:
    """Ask a leader for any change that it does not object to."""
    leader = next((node for node in world.nodes if node.core is not None and node.core.state.leads), None)
    if leader is None:
        return
    seats = [member.seat for member in leader.state.members]
    lost = [node for node in world.nodes if node.is_lost]
    free = [node for node in world.nodes if node.id not in seats]
    wishes: list[AddMember | RemoveMember | HandOver] = [HandOver(world.rng.choice(seats))]
    if lost and lost[0].id in seats:  # a node without its disk is replaced before anything else
        wishes += [RemoveMember(lost[0].id, KEY)] * 4
    elif free:
        wishes += [AddMember(node.id, f"node:{node.id}") for node in (lost or free)]
    if not lost:
        wishes += [RemoveMember(seat, KEY) for seat in seats if _leaves_a_sound_journal(world, seat)]
    wish = world.rng.choice(wishes)
    if objection(leader.state, wish):
        _lose_a_disk(world)
        return
    if isinstance(wish, AddMember) and not _empty(world, wish.seat):
        return
    world.totals.changes[type(wish).__name__] += 1
    world.trace(leader.id, {"event": "wish", "what": type(wish).__name__, "seat": wish.seat})
    leader.later(wish)


def _leaves_a_sound_journal(world: World, leaver: int) -> bool:
    """Whether another voter has all old rounds. Nobody can know of damage that has not been found yet."""
    voters = world.truth.voters(world, len(world.truth.rounds))
    is_any_damaged = any(node.has_old_damage for node in world.nodes)
    return not is_any_damaged or any(not world.nodes[seat].has_old_damage for seat in voters if seat != leaver)


def lose_a_disk_unnoticed(world: World, node: SimNode) -> None:
    """A member's disk vanishes, the mark of its journal too, and its node starts as if the cluster had never begun.

    All others know its journal, for else nobody could tell the new one from a first member that has come late (rule 84).
    The only first member would be a majority by itself, and begin a new cluster (docs/RELIABILITY.md).
    """
    voters = world.truth.voters(world, len(world.truth.rounds))
    others = [world.nodes[seat] for seat in voters if seat != node.id]
    if node.id not in voters or len(others) < 2 or any(other.is_lost for other in world.nodes) or not is_calm(world):
        return
    if world.plan.nodes == 1 and node.id == 0:
        return
    lists = world.truth.lists or [(1, ())]  # without one, no message may be decided yet
    named = next((index for index, members in lists if not members or _names(members, node)), 0)
    if world.truth.file and named and all(other.durable.get(named) == world.truth.rounds[named - 1].digest for other in others):
        world.totals.changes["unnoticed loss"] += 1
        node.lose_disk(is_known=False)
        world.after(world.rng.randint(1, 500_000), node.boot)


def _names(members: tuple[Member, ...], node: SimNode) -> bool:
    return node.core is not None and (node.id, node.state.seat.journal) in [(each.seat, each.journal) for each in members]


def is_calm(world: World) -> bool:
    """Whether nobody holds a list of members that is not decided, or may be about to make one."""
    listed = world.truth.lists[-1][0] if world.truth.lists else 0
    for node in world.nodes:
        if node.core is None or node.state.log.listed > listed or node.has_in_inbox(RemoveMember):
            return False
        role = node.state.role
        if getattr(role, "change", None) is not None or getattr(role, "is_pausing", False):
            return False
    return True


def _empty(world: World, seat: int) -> bool:
    """A node joins with an empty disk; whether it has one now."""
    node = world.nodes[seat]
    if node.was_member:  # also one that nobody has replaced since its disk vanished
        if not is_calm(world):
            return False
        node.lose_disk()
        world.after(world.rng.randint(1, 500_000), node.boot)
    return True


def _lose_a_disk(world: World) -> None:
    """One member's disk is gone for good, at most one at a time, and only where the others are a majority without it."""
    voters = world.truth.voters(world, len(world.truth.rounds))
    if len(voters) < 3 or any(node.is_lost for node in world.nodes) or not is_calm(world):
        return
    node = world.nodes[world.rng.choice(voters)]
    if not _leaves_a_sound_journal(world, node.id):
        return
    world.totals.changes["lost disk"] += 1
    node.lose_disk()
    world.after(world.rng.randint(1, 500_000), node.boot)
