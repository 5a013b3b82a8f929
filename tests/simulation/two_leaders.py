"""Scripts for the bug found in 2015 in Raft's single-server membership changes: two leaders change the same list.

The first one is cut off with its new list. The second one, elected by the old list, would decide another one with two nodes.
Then the first one comes back, and two other nodes are enough for its own. Invariant 78 stops the second one.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from node_runtime.core.state import Leader, MemberChange
from node_runtime.protocol.messages import Ballot, PeerMessage, VoteRequest
from tests.simulation.checkers import Violation
from tests.simulation.graphs import add_messages
from tests.simulation.plan import SECOND, Plan
from tests.simulation.shapes import Link, both_ways

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World

ADD = "add"
REMOVE = "remove"
HISTORIES = ("add remove", "add add", "remove remove", "remove add")  # what the first leader does, and the second one
LIMIT = 60 * SECOND


def plan(seed: int, history: str) -> Plan:
    """Return a plan with four members, and a spare node for each of the two leaders to add."""
    return Plan.calm(seed, nodes=4, spares=2, clients=2, history=history)


def play(world: World) -> None:
    """Run the script of the plan's history.

    Raises: Violation, also if the nodes do not reach the states that the script needs.
    """
    first, second = world.plan.history.split()
    old, *others = settled_members(world)
    first_spare, second_spare = world.nodes[world.plan.nodes :]  # the spare that each leader may add
    for spare, change in ((first_spare, first), (second_spare, second)):
        if change == ADD:
            _add_learner(world, old, spare)
    witness = others.pop()  # votes for both leaders, gets no rounds from the second, and is never a candidate
    _request_change(old, first, first_spare, others[0])
    until(world, lambda: old.state.log.members_round > old.state.log.decided, "the first leader changes the members")
    split(world, [old, first_spare], [*others, witness, second_spare])
    world.network.lose = lambda link, message: _is_kept_from(witness, link, message)
    add_messages(world.clients[1], 5)
    until(world, lambda: any(_is_elected(node) for node in others), "there is a second leader")
    new = next(node for node in others if _is_elected(node))
    _request_change(new, second, second_spare, old)
    run_for(world, 2 * SECOND)
    world.network.lose = None
    split(world, [old, first_spare, witness], [*others, second_spare])
    first_side = (old, first_spare)  # both have the first leader's list
    until(world, lambda: any(node.state.is_ready_leader for node in first_side), "the first leader's list elects somebody")
    add_messages(world.clients[0], 5)
    run_for(world, 2 * SECOND)
    world.network.heal()


def settled_members(world: World) -> list[SimNode]:
    """Wait until the initial members have the same log. Return them, the leader first."""
    until(world, world.settled, "the cluster starts")
    members = world.nodes[: world.plan.nodes]
    return sorted(members, key=lambda node: not node.state.is_ready_leader)


def _add_learner(world: World, leader: SimNode, spare: SimNode) -> None:
    """Add a node as a learner, and pause it before it has kept up long enough to become a voter."""
    _start_change(leader, MemberChange(spare.id, f"node:{spare.id}"))
    awake = [*world.nodes[: world.plan.nodes], spare]
    until(world, lambda: all(_is_listed(node, spare) for node in awake), f"node {spare.id} learns")
    spare.pause(True)


def _is_listed(node: SimNode, spare: SimNode) -> bool:
    log = node.state.log
    return spare.id in [member.node_id for member in log.members] and log.decided == log.last.index


def _request_change(leader: SimNode, change: str, spare: SimNode, member: SimNode) -> None:
    """Make a leader promote its learner, or remove a member."""
    if change == ADD:
        spare.pause(False)
    else:
        _start_change(leader, MemberChange(member.id, None))


def _start_change(leader: SimNode, change: MemberChange) -> None:
    """Start a membership change directly, bypassing every check except invariant 78."""
    assert isinstance(leader.state.role, Leader)
    leader.state.links.known_nodes.add(change.node_id)
    leader.state.role.change = change


def _is_elected(node: SimNode) -> bool:
    return node.core is not None and isinstance(node.state.role, Leader)


def _is_kept_from(witness: SimNode, link: Link, message: PeerMessage) -> bool:
    if isinstance(message, Ballot):
        return link[1] == witness.id and bool(message.rounds)
    return link[0] == witness.id and isinstance(message, VoteRequest)


def split(world: World, side: list[SimNode], other_side: list[SimNode]) -> None:
    """Cut the links between two groups of nodes, and heal all others."""
    world.network.heal()
    world.network.cut(both_ways((here.id, there.id) for here in side for there in other_side))


def run_for(world: World, ticks: int) -> None:
    """Run the simulation for `ticks`."""
    end = world.now + ticks
    world.run_until(lambda: world.now >= end)


def until(world: World, condition: Callable[[], bool], what: str) -> None:
    """Run the simulation until a condition holds.

    Raises: Violation if that takes too long.
    """
    end = world.now + LIMIT
    world.run_until(lambda: condition() or world.now > end)
    if not condition():
        raise Violation("History", f"{world.plan.history}: timed out waiting until {what}")
