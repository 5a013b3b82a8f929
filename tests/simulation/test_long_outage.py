"""Outages far longer than those of the random runs: the accumulated backlog must not cause problems afterwards."""

import errno

from tests.simulation.graphs import add_messages
from tests.simulation.plan import SECOND, Plan
from tests.simulation.world import World

MANY = 90


def test_invariant_59_a_journal_can_be_opened_after_many_undecided_rounds_were_cut():
    """One of three nodes is down and one has a full disk: it can vote but store no round, so nothing is decided for long."""
    plan = Plan.calm(1, messages=5, window=2 * MANY, round_window_ms=0, round_messages=1, rounds_in_flight=64)
    world = World(plan)
    world.start()
    assert world.run_until(lambda: all(client.finished for client in world.clients))
    lonely = next(node for node in world.nodes if node.state.is_ready_leader)
    voter, absent = [node for node in world.nodes if node is not lonely]
    absent.kill()
    voter.disk.fail("pwrite", errno.ENOSPC, times=1 << 30, path=".log")
    add_messages(world.clients[0], MANY)
    while lonely.state.log.last.index - lonely.state.log.decided < MANY:  # each time that it is elected it adds a round
        pause = world.now + 2 * SECOND
        world.run_until(lambda pause=pause: world.now > pause)
        lonely.kill()
        lonely.boot()
        assert world.now < 200 * SECOND
    lonely.kill()
    voter.disk.faults.clear()
    absent.boot()
    add_messages(world.clients[0], 5)
    assert world.run_until(lambda: all(client.finished for client in world.clients))
    lonely.boot()
    assert world.run_until(world.settled)
    lonely.kill()
    lonely.boot()
    assert world.run_until(world.settled)
    world.finish()
