"""All nodes stop while clients write, and start again. They report damage only if somebody has touched the file."""

import pytest

from node_runtime.core.state import Leader
from tests.simulation.graphs import add_messages
from tests.simulation.long_lived import CheckpointingWorld
from tests.simulation.node_disk import OUTPUT
from tests.simulation.plan import MILLI
from tests.simulation.process import SimNode

SEEDS = range(12)


def create_world(seed, *, copies=False):
    writer = "winner" if seed % 4 == 3 else "turns"
    return CheckpointingWorld(seed, copies=copies, keep="all", clients=3, writer=writer, kept_bytes=1 << 20)


def interrupt_writers(world, end=SimNode.stop):
    """End the nodes in a random order, at a random moment at which messages are on their way."""
    acked = world.totals.acked + world.rng.randint(1, 10)
    for client in world.clients:
        add_messages(client, 12)
    world.until(lambda: world.totals.acked >= acked and world.file_size() < world.nodes[0].state.log.last.end)
    for node in world.rng.sample(world.nodes, len(world.nodes)):
        end(node)
        world.wait(world.rng.choice((0, 0, MILLI, 5 * MILLI)))


def start_nodes(world):
    """Start all nodes, and return the sum of their counters when everything is written."""
    for node in world.nodes:
        world.after(world.rng.randint(0, 300) * MILLI, node.boot)
    world.until(world.settled)
    world.wait(100 * MILLI)
    return {name: sum(node.state.counters[name] for node in world.nodes) for name in ("repairs", "damage_file")}


def cut_file(world, size):
    world.file_was_cut = True
    file = world.file_of(0)
    del file.seen[size:]
    file.touch(size, size + 1)


def cut_last_round(world):
    cut_file(world, max(end for end in world.truth.ends if end < world.file_size()))


def delete_file(world):
    world.file_was_cut = True
    world.shared.mount().unlink(OUTPUT)


def change_last_byte(world):
    world.file_was_cut = world.power_lost = True  # so that readers may see a wrong byte until the repair
    world.shared.flip(OUTPUT, world.file_size() - 1)


def cut_and_start_without_a_majority(world):
    cut_last_round(world)
    for node in world.nodes:
        node.boot()
        node.stop()


HARMS = {
    "deleted": delete_file,
    "one byte cut": lambda world: cut_file(world, world.file_size() - 1),
    "one round cut": cut_last_round,
    "cut before a failed start": cut_and_start_without_a_majority,
    "changed": change_last_byte,
}


@pytest.mark.parametrize("copies", [False, True])
def test_invariant_104_rounds_that_a_stop_left_unwritten_are_no_damage(copies):
    completed = 0
    for seed in SEEDS:
        world = create_world(seed, copies=copies)
        for _ in range(2):
            interrupt_writers(world)
            counters = start_nodes(world)
            assert counters["damage_file"] == 0, f"seed {seed}"
            completed += bool(counters["repairs"])
        assert sum("stopped-" in name for name in world.shared.names) == (0 if copies else 1)
        world.end()
    assert completed >= len(SEEDS), "too few stops left a round unwritten"


def test_invariant_104_rounds_that_a_kill_left_unwritten_are_no_damage():
    completed = 0
    for seed in SEEDS:
        world = create_world(seed)
        interrupt_writers(world, SimNode.kill)
        counters = start_nodes(world)
        assert counters["damage_file"] == 0, f"seed {seed}"
        completed += bool(counters["repairs"])
        world.end()
    assert completed >= len(SEEDS) // 2, "too few kills left a round unwritten"


# Killed nodes do not know how long the file was. Only their vote logs show a cut then.
@pytest.mark.parametrize(("harm", "end"), [*((harm, SimNode.stop) for harm in HARMS), ("changed", SimNode.kill)])
def test_invariant_104_a_file_that_was_touched_while_the_nodes_were_down_is_damage(harm, end):
    for seed in SEEDS[:4]:
        world = create_world(seed)
        interrupt_writers(world, end)
        HARMS[harm](world)
        assert start_nodes(world)["damage_file"], f"seed {seed}"
        world.end()


def test_invariant_104_the_size_at_an_earlier_stop_does_not_excuse_a_cut():
    world = create_world(1)
    interrupt_writers(world)
    size = world.file_size()
    start_nodes(world)
    for node in world.nodes:
        node.kill()
    cut_file(world, size)
    assert start_nodes(world)["damage_file"]


def test_invariant_104_a_cut_just_before_the_stop_is_damage():
    world = create_world(1)
    world.write(1)
    cut_last_round(world)
    for node in world.nodes:
        node.stop()
    assert start_nodes(world)["damage_file"]


def test_invariant_104_a_follower_that_stopped_earlier_does_not_excuse_a_cut():
    world = create_world(1)
    world.write(1)
    follower = next(node for node in world.nodes if not isinstance(node.state.role, Leader))
    follower.stop()
    size = world.file_size()
    acked = world.totals.acked
    add_messages(world.clients[0], 3)
    world.until(lambda: world.totals.acked == acked + 3)
    for node in world.nodes:
        if node is not follower:
            node.stop()
    cut_file(world, size)
    assert start_nodes(world)["damage_file"]
