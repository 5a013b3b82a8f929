"""Faults in five nodes under load: the file stays correct, and the clients are served."""

import os
import signal

import pytest

from node_runtime.client.history import read_events
from tests.support.waiting import until


@pytest.mark.parametrize("victim", ["leader", "follower"])
@pytest.mark.long
def test_any_node_may_be_killed_and_recovers(busy, victim):
    leader = busy.leader()
    node = leader if victim == "leader" else (leader + 1) % 5
    busy.kill(node)
    busy.await_service()
    busy.revive(node)


def test_any_two_nodes_may_be_killed_including_the_leader(busy):
    leader = busy.leader()
    victims = leader, (leader + 2) % 5
    busy.kill(*victims)
    busy.await_service()
    busy.revive(*victims)


def test_without_a_majority_nothing_is_decided(busy):
    leader = busy.leader()
    victims = [leader, (leader + 1) % 5, (leader + 2) % 5]
    busy.kill(*victims)
    left = [node for node in range(5) if node not in victims]
    until(lambda: all(busy.status(node).get("healthy") is False for node in left), "the rest knows that it is too few")
    busy.revive(victims[0])
    busy.await_service()
    busy.revive(*victims[1:])


@pytest.mark.long
def test_a_client_fails_over_to_another_node(busy):
    history = busy.history(0)
    before = history.stat().st_size
    busy.kill(0)
    busy.await_service(0)
    with history.open("rb") as lines:
        lines.seek(before)
        through = {event["node"] for event in read_events(lines) if event["event"] == "invoke"}
    assert through - {0}
    busy.revive(0)


def test_a_paused_writer_is_skipped_and_harmless_when_it_wakes_up(busy):
    leader = busy.leader()
    writer = (leader + 1) % 5
    for _ in range(30):  # whether it holds a turn in the moment that it stops is chance
        before = _stalls(busy, leader, writer)
        os.kill(busy.pid(writer), signal.SIGSTOP)
        try:
            assert busy.seen(f"cluster_sync_{writer + 1}").state == "paused"
            busy.await_service(*(client for client in range(5) if client != writer))
        finally:
            os.kill(busy.pid(writer), signal.SIGCONT)
        busy.await_service(writer)
        if _stalls(busy, leader, writer) > before:
            return
    pytest.fail("in 30 times it never held a turn")


@pytest.mark.long
def test_a_paused_leader_is_replaced_and_steps_down_when_it_wakes_up(busy):
    leader = busy.leader()
    busy.cli("pause", str(leader))
    others = [node for node in range(5) if node != leader]
    until(lambda: any(busy.status(node).get("role") == "leader" for node in others), "another one leads")
    busy.await_service()
    busy.cli("unpause", str(leader))
    until(lambda: busy.has_caught_up(leader) and busy.status(leader)["role"] == "follower", "the old one follows")


@pytest.mark.parametrize("harm", ["none", "torn", "half", "gone"])
@pytest.mark.long
def test_all_nodes_may_be_killed_and_the_file_is_repaired(five, harm):
    five.start_clients()
    for pid in [five.pid(node) for node in range(5)]:
        os.kill(pid, signal.SIGKILL)
    until(lambda: all(five.seen(f"cluster_sync_{node + 1}").exit_code == 137 for node in range(5)), "all are dead")
    before = five.data()
    assert len(before) > _highest_offset(five), "acknowledged messages are in the file"
    if harm == "gone":
        five.output.unlink()
    elif harm != "none":
        os.truncate(five.output, len(before) - 37 if harm == "torn" else len(before) // 2)
    five.revive(*range(5))
    five.await_service()
    five.stop_clients()
    assert five.data().startswith(before), "the same bytes as before"
    five.judge()


def _stalls(cluster, leader, writer):
    return sum(event["writer"] == writer for event in cluster.events(leader, "timeout"))


def _highest_offset(cluster):
    """Where the last acknowledged block begins."""
    highest = 0
    for client in range(cluster.nodes):
        with cluster.history(client).open("rb") as lines:
            highest = max([highest, *(event["offset"] or 0 for event in read_events(lines) if event["event"] == "ok")])
    return highest
