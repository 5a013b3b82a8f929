"""Load is not a fault (invariants 62, 63 and 69): on narrow links a cluster keeps its leader and serves its clients, and a node
that was away catches up while the load goes on."""

from functools import partial

import pytest

from node_runtime.protocol.budget import LOG_CACHE, UNWRITTEN
from tests.simulation.clients import ENDLESS, SimClient
from tests.simulation.plan import MILLI, SECOND, Plan
from tests.simulation.process import SimNode
from tests.simulation.shapes import all_links
from tests.simulation.world import World

MBIT = 125_000  # bytes a second


class Sender(SimClient):
    """Sends texts of 16,000 bytes without end, and waits for answers as long as a node does."""

    patience = 10 * SECOND

    def _draw_text(self) -> str:
        return "x" * 16_000


class SteadySender(Sender):
    """Its clock never steps back, so its messages fill whole rounds."""

    clock_errors = (0,)


def loaded(nodes: int, clients: int, window: int, *, mbit: float = 0, latency_ms: int = 0, client=Sender) -> World:
    """A cluster whose clients, one a node, keep so many messages under way each."""
    plan = Plan.calm(7, nodes=nodes, clients=clients, messages=ENDLESS, window=window, round_window_ms=10, round_messages=4096)
    world = World(plan, client=client)
    narrow(world, mbit, latency_ms)
    world.start()
    return world


def narrow(world: World, mbit: float, latency_ms: int) -> None:
    """Give every link this bandwidth (0: without limit) and delay."""
    world.network.latency = latency_ms * MILLI
    world.network.narrow({link: int(mbit * MBIT) for link in all_links(len(world.nodes))} if mbit else {})


def pass_time(world: World, seconds: float) -> None:
    end = world.now + int(seconds * SECOND)
    world.run_until(lambda: world.now >= end)


def terms(world: World) -> set[int]:
    return {node.state.term for node in world.nodes}


@pytest.mark.parametrize(("nodes", "clients", "mbit"), [(3, 1, 20), (5, 5, 20), (3, 3, 5)])
def test_invariant_63_load_alone_changes_no_leader_and_stops_no_client(nodes, clients, mbit):
    world = loaded(nodes, clients, 200, mbit=mbit, latency_ms=5)
    pass_time(world, 2)
    before = terms(world)
    for _ in range(4):
        acked = world.totals.acked
        pass_time(world, 2)
        assert world.totals.acked > acked + 10 * mbit
    assert terms(world) == before
    assert world.totals.happened["leader"] == 1
    assert world.totals.happened["no_quorum"] == 0
    assert world.network.overflowed == 0


@pytest.mark.parametrize(("mbit", "latency_ms"), [(10, 5), (50, 20), (200, 100)])
def test_invariant_62_a_returning_node_catches_up_at_seventy_percent_of_the_link_capacity(mbit, latency_ms):
    """The load takes a fifth of the bandwidth meanwhile."""
    rate = mbit * MBIT
    world = loaded(3, 2, max(1, round(rate / 1_600_000)))
    world.run_until(lambda: world.totals.acked > 0)
    absent = next(node for node in world.nodes if not node.state.is_ready_leader)
    start, term = absent.state.log.last.end, absent.state.term
    absent.kill()
    world.run_until(lambda: len(world.truth.file) > start + min(2 * rate, 12_000_000))
    world.think_ms = 200
    narrow(world, mbit, latency_ms)
    absent.boot()
    world.run_until(lambda: absent.state.log.last.end > start)
    began, from_ = world.now, absent.state.log.last.end
    world.run_until(lambda: leader(world).state.log.last.end - absent.state.log.last.end < rate / 10)
    assert (absent.state.log.last.end - from_) * SECOND / (world.now - began) > 0.7 * rate
    assert terms(world) == {term}


@pytest.mark.parametrize("has_dead_follower", [False, True])
def test_busy_nodes_read_no_round_back_from_their_journals(has_dead_follower):
    world = loaded(3, 3, 256, latency_ms=5, client=SteadySender)
    world.run_until(lambda: world.totals.acked > 0)
    reads: list[int] = []
    for node in world.nodes:
        log = node.state.log
        log._read = log._read_if_intact = partial(record_read, reads, log._read)
    if has_dead_follower:
        next(node for node in world.nodes if not node.state.is_ready_leader).kill()
    world.run_until(lambda: len(world.truth.file) > UNWRITTEN + 2 * LOG_CACHE)
    assert reads == []
    assert leader(world).state.compaction.checkpoints
    assert leader(world).state.log._bytes <= UNWRITTEN + LOG_CACHE


def record_read(reads, read, first, max_bytes):
    reads.append(first)
    return read(first, max_bytes)


def leader(world: World) -> SimNode:
    return next(node for node in world.nodes if node.core is not None and node.state.is_ready_leader)
