"""Invariant 113 under the simulator's faults: reads at random nodes are compared with what was acknowledged and decided."""

import random

import pytest

from node_runtime.core.reads import LOG_END, readable_end
from node_runtime.core.steps import ReadRequested
from tests.simulation.checkers import Checker, Violation
from tests.simulation.plan import MILLI, Plan
from tests.simulation.runner import run_plan
from tests.simulation.world import World


class CurrentReads(Checker):
    """A read has everything that was acknowledged or read before it began, and nothing but the decided bytes."""

    def __init__(self):
        self.known_end = 0
        self.answered = 0

    def on_ack(self, world, line, session, seq, round_, offset):
        placed = world.truth.placed[session, seq]
        self.known_end = max(self.known_end, placed.offset + len(placed.block))

    def read_now_and_then(self, world, rng):
        node = rng.choice(world.nodes)
        required = self.known_end
        node.enqueue_input(ReadRequested(LOG_END, lambda end: self.check(world, node, required, end)))
        world.after(rng.randint(1, 150) * MILLI, lambda: self.read_now_and_then(world, rng))

    def check(self, world, node, required, end):
        if end is None:
            return
        if not required <= end <= len(world.truth.file):
            raise Violation(self, f"node {node.id} says that the log ends at {end}, but {required} bytes were known")
        self.known_end = max(self.known_end, end)
        self.answered += end > 0
        if world.file_was_cut or node.id in world.damaged_copies or node.rot:  # the file is damaged from outside
            return
        readable = readable_end(node.state)
        if world.seen(0, readable, node.id) != world.truth.file[:readable]:
            raise Violation(self, f"node {node.id} would serve {readable} bytes that its file does not have")


def run_with_reads(plan):
    checker = CurrentReads()

    def make_world(plan):
        world = World(plan, [checker])
        world.after(0, lambda: checker.read_now_and_then(world, random.Random(f"reads {plan.seed}")))
        return world

    result = run_plan(plan, make_world)
    assert result.broken is None, f"seed {plan.seed}: {result.text}"
    return checker.answered


@pytest.mark.parametrize("copies", [False, True], ids=["shared", "copies"])
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.long)], ids=["few", "many"])
def test_invariant_113_reads_are_linearizable_under_faults(seeds, copies):
    answered = sum(run_with_reads(Plan.draw(seed, copies=copies)) for seed in seeds)
    assert answered > 10 * len(seeds)
