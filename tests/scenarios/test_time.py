"""Invariants 48 to 50: the core gets its time from outside, late timers first wait for messages, and the order is total."""

import random

from node_runtime.core.state import Follower, Leader
from node_runtime.core.steps import Received
from node_runtime.protocol.messages import VoteRequest
from tests.scenarios.harness import MILLISECOND, Group, heartbeat, single_node, step
from tests.support.node_builders import make_log, make_message


def run(offset: int) -> list[str]:
    """A short run of three nodes whose clocks start at `offset`."""
    group = Group(3)
    for me in range(3):
        group.now = offset
        group.restart(me)
    for seq in range(1, 6):
        group.submit(seq % 3, make_message(f"s{seq % 3}", 1 + seq // 4, seq, seq % 3))
        group.advance(300)
    group.paused.add(0)
    group.advance(2000)
    return [f"{sender}>{receiver} {message}" for sender, receiver, message in group.sent]


def test_invariant_48_the_core_uses_no_clock_and_no_random_source():
    random.seed(1)
    first = run(0)
    random.seed(2)
    assert run(0) == first
    assert len(first) > 100


def test_invariant_48_the_origin_of_the_ticks_does_not_matter():
    assert run(987_654_321_000) == run(0)


def test_invariant_48_time_never_runs_backwards():
    peer = single_node()
    peer.core.step(100 * MILLISECOND, [])
    deadline = peer.deadline
    peer.core.step(0, [Received(1, heartbeat(make_log([]), 1))])
    assert peer.state.now == 100 * MILLISECOND
    assert peer.deadline >= deadline


def test_invariant_49_a_follower_that_wakes_up_late_reads_its_messages_first():
    peer = single_node()
    step(peer, (1, heartbeat(make_log([]), 1)))
    peer.group.now += 60_000 * MILLISECOND
    out = step(peer, (1, heartbeat(make_log([]), 1, request=2)))
    assert not [message for _, message in out.early if isinstance(message, VoteRequest)]
    assert isinstance(peer.state.role, Follower)
    assert peer.state.role.leader == 1


def test_invariant_49_a_leader_that_wakes_up_late_checks_the_term_first():
    group = Group(3)
    leader = group.elect(0)
    group.submit(0, make_message())
    group.now += 60_000 * MILLISECOND
    out = step(leader, (1, heartbeat(leader.state.log, 2)))
    assert not isinstance(leader.state.role, Leader)
    assert (out.rounds, out.writes, out.compare) == ([], [], [])


def test_invariant_49_a_paused_leader_does_not_step_down_immediately():
    group = Group(3)
    leader = group.elect(0)
    group.paused.add(0)
    group.advance(300)
    group.now += 100 * MILLISECOND
    group.paused.clear()
    group.deliver()
    leader.feed()
    assert isinstance(leader.state.role, Leader)


def test_invariant_50_equal_times_give_the_same_order_on_all_nodes():
    files = set()
    for order in ((0, 1, 2), (2, 1, 0), (1, 2, 0)):
        group = Group(3)
        group.elect(0)
        for node in order:
            group.submit(node, make_message("xyz"[node], 1, 7, node), make_message("abc"[node], 1, 7, node))
        group.advance(50)
        files.add(bytes(group.file))
    assert len(files) == 1
