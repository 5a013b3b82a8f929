"""Scripted failures seen in real clusters. Each needs several faults in an order that random runs hardly ever produce."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from node_runtime.core.steps import HandOver, RemoveMember
from node_runtime.protocol.messages import Ballot, PeerMessage, TimeoutNow
from tests.simulation import two_leaders
from tests.simulation.checkers import Violation
from tests.simulation.graphs import add_messages
from tests.simulation.plan import SECOND, VANISH, Plan
from tests.simulation.rot import flip_first_frame
from tests.simulation.shapes import Link
from tests.simulation.two_leaders import run_for, settled_members, until

if TYPE_CHECKING:
    from tests.simulation.world import World


def plan(seed: int, history: str) -> Plan:
    """Return the plan for a history."""
    return Plan.calm(seed, history=history, **_PLAN_CHANGES.get(history, {}))


def play(world: World) -> None:
    """Run the script of the plan's history.

    Raises: Violation, also if the nodes do not reach the states that the script needs.
    """
    HISTORIES.get(world.plan.history, two_leaders.play)(world)


def _lose_a_disk(world: World) -> None:
    """One host is off while the others decide; then one of them loses its disk, and the other one restarts (invariant 84)."""
    leader, absent, unlucky = settled_members(world)
    absent.kill()
    acked = world.totals.acked
    add_messages(world.clients[0], 5)
    until(world, lambda: world.totals.acked >= acked + 5, "two nodes go on alone")
    leader.kill()
    unlucky.lose_disk(is_known=False)
    unlucky.boot()
    absent.boot()
    run_for(world, 5 * SECOND)
    if absent.state.is_ready_leader or unlucky.state.is_ready_leader:
        raise Violation("History", "an empty disk has elected a leader")


def _hand_over_to_a_frozen_node(world: World) -> None:
    """Pause the successor when it is told to take over. When it resumes seconds later, the leader stays (invariant 83)."""
    leader, successor, _ = settled_members(world)
    term = leader.state.term

    def freeze(link: Link, message: PeerMessage) -> bool:
        if isinstance(message, TimeoutNow):
            successor.pause(True)
        return False

    world.network.lose = freeze
    leader.enqueue_input(HandOver(successor.id))
    until(world, lambda: successor.paused, "leadership is handed over")
    run_for(world, 3 * SECOND)
    successor.pause(False)
    run_for(world, SECOND)
    if not leader.state.is_ready_leader or leader.state.term != term:
        raise Violation("History", "a successor that woke up too late has deposed a healthy leader")


def _shrink_while_another_recovers(world: World) -> None:
    """Of three voters, one recovers from a damaged journal and one is removed; then the leader restarts (invariant 81)."""
    leader, damaged, leaver = settled_members(world)
    damaged.kill()
    flip_first_frame(damaged)
    world.network.lose = lambda link, message: link[1] == damaged.id and isinstance(message, Ballot) and bool(message.rounds)
    damaged.boot()
    until(
        world, lambda: any(node.state.is_ready_leader for node in (leader, leaver)) and damaged.state.recovering, "one recovers"
    )
    if not leader.state.is_ready_leader:
        leader, leaver = leaver, leader
    run_for(world, SECOND)
    leader.enqueue_input(RemoveMember(leaver.id))
    run_for(world, SECOND)
    leader.kill()
    leader.boot()
    world.network.lose = None
    until(world, lambda: any(node.state.is_ready_leader for node in world.nodes), "somebody leads again")


HISTORIES: dict[str, Callable[[World], None]] = {
    "a lost disk": _lose_a_disk,
    "a frozen successor": _hand_over_to_a_frozen_node,
    "a shrink during a recovery": _shrink_while_another_recovers,
}
_PLAN_CHANGES: dict[str, dict[str, Any]] = {"a lost disk": {"copies": True, "kinds": frozenset({VANISH})}}
