"""Starts a simulated cluster with checkpoints, and damages a node's copy of the file."""

from tests.simulation.long_lived import CheckpointingWorld
from tests.simulation.node_disk import COPY


def running(messages=60, **changes):
    world = CheckpointingWorld(**changes)
    world.write(messages)
    return world


def harm(node, offset):
    node.world.file_was_cut = True
    node.world.damaged_copies.add(node.id)
    node.disk.flip(COPY, offset)
