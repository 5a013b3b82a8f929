"""The laws of the client library, with any number of writers under any names, which all send the same text."""

from functools import partial

import pytest

from node_runtime.core.steps import HandOver
from tests.simulation.plan import MILLI, SECOND, Plan
from tests.simulation.runner import run_plan
from tests.simulation.writers import WriterWorld, plan_with_faults

NAMES = [("worker",), ("worker", "other"), ("worker", "worker.1", "worker.1001"), ("w" * 64,)]


@pytest.mark.parametrize("seeds", [range(6), pytest.param(range(6, 120), marks=pytest.mark.long)], ids=["few", "many"])
def test_invariant_58_every_call_that_returned_has_its_own_line_whatever_fails(seeds):
    for seed in seeds:
        result = run_plan(plan_with_faults(seed), partial(WriterWorld, names=NAMES[seed % len(NAMES)]))
        assert result.broken is None, f"seed {seed}: {result.text}"


@pytest.mark.parametrize("think_ms", [0, 3, 100])
@pytest.mark.parametrize("window", [1, 8])
def test_without_faults_writers_keep_their_order_and_need_no_different_times(window, think_ms):
    for seed in range(2):
        world = WriterWorld(Plan.calm(seed, clients=8, messages=10, window=window, think_ms=think_ms), same_clock=True)
        world.run()
        for writer in world.clients:
            ranks = [world.truth.placed[message.session, message.seq].rank for message in writer.messages]
            assert ranks == sorted(ranks)


def start_writer(seed):
    """Return a world whose only writer appends all the time, the writer, and the leader."""
    world = WriterWorld(Plan.calm(seed, nodes=5, messages=5000, window=2, think_ms=20))
    world.start()
    (writer,) = world.clients
    assert world.run_until(lambda: writer.session.acked >= 10)
    return world, writer, world.nodes[world.nodes[0].state.role.leader]


def longest_pause(world, writer):
    """Run for two seconds, and return the longest time without an acknowledgement."""
    end = world.now + 2 * SECOND
    longest = 0
    while world.now < end:
        acked, since = writer.session.acked, world.now
        world.run_until(lambda acked=acked: writer.session.acked > acked)
        longest = max(longest, world.now - since)
    return longest


@pytest.mark.parametrize("seed", range(4))
def test_a_writer_follows_the_leader_without_a_pause_and_knows_who_wrote_each_message(seed):
    world, writer, leader = start_writer(seed)
    assert {message.node for message in world.returned} == {leader.id}
    successor = (leader.id + 2) % 5
    leader.enqueue_input(HandOver(successor))
    assert longest_pause(world, writer) < 100 * MILLI
    assert world.returned[-1].node == successor
    for message in world.returned:
        assert world.truth.placed["worker", message.seq].block.startswith(b"Container %d " % message.node)


@pytest.mark.parametrize("fault", ["kill", "pause"])
@pytest.mark.parametrize("seed", range(3))
def test_a_writer_is_at_the_next_leader_soon_after_the_election(seed, fault):
    world, writer, leader = start_writer(seed)
    if fault == "kill":
        leader.kill()
    else:
        leader.paused = True
    others = [node for node in world.nodes if node is not leader]
    assert world.run_until(lambda: any(node.state.is_ready_leader for node in others))
    assert longest_pause(world, writer) < 250 * MILLI
    assert world.nodes[world.returned[-1].node].state.is_ready_leader
    assert writer.session.name == "worker"
