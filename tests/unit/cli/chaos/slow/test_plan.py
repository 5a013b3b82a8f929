"""The delays of `chaos --kinds slow`."""

from random import Random

import pytest

from votesync_cli.chaos.slow.plan import SlowPlan, Write, draw_delays


def play_rounds(seed, nodes, *, has_lease=True):
    """Let each node write once a round until the plan is covered. Return the plan, its delays and the number of rounds."""
    plan = SlowPlan(nodes, draw_delays(seed, nodes))
    rng = Random(seed)
    delays = []
    messages = 0
    while not plan.has_covered_enough(messages):
        for place, node in enumerate(rng.sample(range(nodes), nodes)):
            between_rounds = None if place else plan.choose_delay(None, messages, 0.5)
            delays.append(between_rounds or plan.choose_delay(Write(node, place) if has_lease else None, messages, 0))
            if delays[-1] and delays[-1].kind == "write":
                plan.writes.append(Write(node, place))
            messages += 1
    return plan, list(filter(None, delays)), messages // nodes


@pytest.mark.parametrize("nodes", [2, 3, 5])
def test_twenty_messages_of_each_client_cover_each_node_and_place(nodes):
    for seed in range(50):
        plan, delays, rounds = play_rounds(seed, nodes)
        assert {write.node for write in plan.writes} == set(range(nodes))
        assert {write.place for write in plan.writes} == set(range(nodes))
        assert {delay.node for delay in delays if delay.kind == "pause"} == set(range(nodes))
        assert [delay.kind for delay in delays if delay.lasts > 5] == ["write", "pause", "write"]
        assert rounds <= 12


def test_after_ten_rounds_a_write_comes_before_the_short_pauses():
    plan = SlowPlan(3, draw_delays(1, 3)[-3:])
    assert plan.choose_delay(None, 20, 0.5).kind == "pause"
    assert plan.choose_delay(Write(0, 0), 30, 0).kind == "write"


def test_without_a_lease_the_long_delays_are_pauses():
    _, delays, _ = play_rounds(1, 5, has_lease=False)
    assert [delay.kind for delay in delays if delay.lasts > 5] == ["pause"] * 3
