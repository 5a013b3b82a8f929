"""Slow disks (invariant 66): a cluster finds a leader, keeps it under load, and replaces it when it dies."""

import pytest

from tests.simulation.clients import ENDLESS, SimClient
from tests.simulation.plan import MILLI, SECOND, Plan
from tests.simulation.process import SimNode
from tests.simulation.world import World


class Patient(SimClient):
    """Waits for answers as long as a node does."""

    patience = 10 * SECOND


def cluster(*fsync_ms: int) -> World:
    """A node for each disk, and a client for each node."""
    nodes = len(fsync_ms)
    world = World(Plan.calm(1, nodes=nodes, clients=nodes, messages=ENDLESS, round_window_ms=10, think_ms=400), client=Patient)
    change_disks(world, *fsync_ms)
    world.start()
    return world


def change_disks(world: World, *fsync_ms: int) -> None:
    for node, took in zip(world.nodes, fsync_ms, strict=True):
        node.fsync = took * MILLI


def leads(world: World) -> list[SimNode]:
    return [node for node in world.nodes if node.core is not None and node.state.is_ready_leader]


def time_to_lead(world: World) -> float:
    """Seconds until somebody leads."""
    start = world.now
    assert world.run_until(lambda: bool(leads(world)) or world.now > start + 60 * SECOND)
    return (world.now - start) / SECOND


def serve(world: World, seconds: int) -> None:
    """Every second or two, something is acknowledged, and the leader stays."""
    elected = world.totals.happened["leader"]
    for _ in range(seconds // 2):
        acked, end = world.totals.acked, world.now + 2 * SECOND
        world.run_until(lambda end=end: world.now >= end)
        assert world.totals.acked > acked
    assert world.totals.happened["leader"] == elected


@pytest.mark.parametrize(("fsync_ms", "to_lead", "to_replace"), [(1, 1, 1), (50, 1, 1.5), (200, 3, 4), (500, 6, 8)])
@pytest.mark.parametrize("nodes", [3, 5])
def test_invariant_66_a_leader_is_found_kept_and_replaced(nodes, fsync_ms, to_lead, to_replace):
    world = cluster(*[fsync_ms] * nodes)
    assert time_to_lead(world) < to_lead
    world.run_until(lambda: world.totals.acked > 0)
    serve(world, 20)
    leads(world)[0].kill()
    assert time_to_lead(world) < to_replace


@pytest.mark.parametrize("fsync_ms", [(500, 1, 1), (1000, 1, 1, 1, 1), (500, 500, 1), (500, 500, 500, 1, 1)])
def test_invariant_66_disks_of_different_speed_do_not_stand_in_each_others_way(fsync_ms):
    """Most are quick: the slow one is not noticed. Most are slow: the quick ones do not outbid each other while those vote."""
    most = sorted(fsync_ms)[len(fsync_ms) // 2]
    world = cluster(*fsync_ms)
    assert time_to_lead(world) < (1 if most == 1 else 6)
    world.run_until(lambda: world.totals.acked > 0)
    serve(world, 20)


def test_invariant_66_disks_that_are_quick_again_leave_no_patience_behind():
    world = cluster(500, 500, 500)
    time_to_lead(world)
    world.run_until(lambda: world.totals.acked > 0)
    serve(world, 10)
    change_disks(world, 1, 1, 1)
    serve(world, 10)
    leads(world)[0].kill()
    assert time_to_lead(world) < 1
