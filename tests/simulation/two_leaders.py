"""The mistake that was found in Raft's single-server changes in 2015, as schedules: two leaders change the same list.

The first one is cut off with its new list. The second one, elected by the old list, would decide another one with two nodes.
Then the first one comes back, and two other nodes are enough for its own. Rule 78 stops the second one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from node_runtime.core.state import Change, Leader
from node_runtime.protocol.messages import Ballot, PeerMessage, VoteRequest
from tests.simulation.checkers import Violation
from tests.simulation.graphs import more
from tests.simulation.plan import SECOND, Plan
from tests.simulation.shapes import Link, both_ways

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World

ADD, REMOVE = "add", "remove"
HISTORIES = ("add remove", "add add", "remove remove", "remove add")  # what the first leader does, and the second one
LIMIT = 60 * SECOND


def plan(seed: int, history: str) -> Plan:
    """Four members, and a node for each of two leaders to add."""
    return Plan.calm(seed, nodes=4, spares=2, clients=2, history=history)


def play(world: World) -> None:
    """Let the plan's history happen.

    Raises: Violation, also where the nodes do not play their parts.
    """
    first, second = world.plan.history.split()
    old, *others = settled(world)
    mine, other = world.nodes[world.plan.nodes :]  # whom the first leader adds, and the second one
    for spare, change in ((mine, first), (other, second)):
        if change == ADD:
            _learn(world, old, spare)
    witness = others.pop()  # it votes for both leaders, takes nothing from the second one, and does not stand itself
    _wish(old, first, mine, others[0])
    until(world, lambda: old.state.log.listed > old.state.log.decided, "the first leader changes the members")
    split(world, [old, mine], [*others, witness, other])
    world.network.lose = lambda link, message: _is_kept_from(witness, link, message)
    more(world.clients[1], 5)
    until(world, lambda: any(_is_elected(node) for node in others), "there is a second leader")
    new = next(node for node in others if _is_elected(node))
    _wish(new, second, other, old)
    let_pass(world, 2 * SECOND)
    world.network.lose = None
    split(world, [old, mine, witness], [*others, other])
    back = (old, mine)  # both have the first leader's list
    until(world, lambda: any(node.state.leads for node in back), "the first leader's list elects somebody")
    more(world.clients[0], 5)
    let_pass(world, 2 * SECOND)
    world.network.heal()


def settled(world: World) -> list[SimNode]:
    """The first members, all with the same log; the leader is the first one."""
    until(world, world.settled, "the cluster starts")
    members = world.nodes[: world.plan.nodes]
    return sorted(members, key=lambda node: not node.state.leads)


def _learn(world: World, leader: SimNode, spare: SimNode) -> None:
    """A new node is a learner, and sleeps before it has kept up for long enough to vote."""
    _change(leader, Change(spare.id, f"node:{spare.id}"))
    awake = [*world.nodes[: world.plan.nodes], spare]
    until(world, lambda: all(_is_listed(node, spare) for node in awake), f"node {spare.id} learns")
    spare.pause(True)


def _is_listed(node: SimNode, spare: SimNode) -> bool:
    log = node.state.log
    return spare.id in [member.seat for member in log.members] and log.decided == log.last.index


def _wish(leader: SimNode, change: str, spare: SimNode, member: SimNode) -> None:
    """A leader is to make its learner a voter, or to remove a member."""
    if change == ADD:
        spare.pause(False)
    else:
        _change(leader, Change(member.id, None))


def _change(leader: SimNode, change: Change) -> None:
    """As if the operator had asked for it; but here, nothing except rule 78 stands in the way."""
    assert isinstance(leader.state.role, Leader)
    leader.state.links.seats.add(change.seat)
    leader.state.role.change = change


def _is_elected(node: SimNode) -> bool:
    return node.core is not None and isinstance(node.state.role, Leader)


def _is_kept_from(witness: SimNode, link: Link, message: PeerMessage) -> bool:
    if isinstance(message, Ballot):
        return link[1] == witness.id and bool(message.rounds)
    return link[0] == witness.id and isinstance(message, VoteRequest)


def split(world: World, one: list[SimNode], rest: list[SimNode]) -> None:
    """Cut the links between these and those, and no others."""
    world.network.heal()
    world.network.cut(both_ways((here.id, there.id) for here in one for there in rest))


def let_pass(world: World, ticks: int) -> None:
    """Let time pass."""
    end = world.now + ticks
    world.run_until(lambda: world.now >= end)


def until(world: World, is_so: Callable[[], bool], what: str) -> None:
    """Let time pass until something is so.

    Raises: Violation if that takes too long.
    """
    end = world.now + LIMIT
    world.run_until(lambda: is_so() or world.now > end)
    if not is_so():
        raise Violation("History", f"{world.plan.history}: it does not come so far that {what}")
