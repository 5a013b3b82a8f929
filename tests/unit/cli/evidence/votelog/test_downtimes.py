"""When a node was down, paused or removed: by the recorded command, or else by what the other nodes noticed."""

import pytest

from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.downtimes import find_node_downtimes
from votesync_cli.evidence.votelog.recording import ManualAction, find_downtimes, find_stops

SECOND = 1_000_000
END = 100 * SECOND


def list_downtimes(maker, *commands):
    """Return (node, start, end, verb) in whole seconds. Each command is (second, name, node)."""
    recording = maker.recording()
    actions = [ManualAction(int(at * SECOND), 0.0, name, f"cluster_sync_{node + 1}") for at, name, node in commands]
    recording.stops = find_stops(actions, None)
    recording.paused = find_downtimes(actions, None, END)
    downtimes = find_node_downtimes(recording, END)
    return [(each.node, each.start // SECOND, each.end // SECOND, each.verb if each.is_dated else "?") for each in downtimes]


def at(maker, second):
    maker.now = second * SECOND
    return maker


@pytest.mark.parametrize("is_noticed", [True, False])
def test_an_idle_node_is_down_from_the_recorded_kill_and_not_from_its_last_event(is_noticed):
    maker = FakeCluster(3)
    for second in (20, 23):
        if is_noticed:
            at(maker, second).kill(2)
        at(maker, second + 1).start(2)
    commands = [(20.3, "kill", 2), (21.3, "start", 2), (23.3, "kill", 2), (24.3, "start", 2)]
    assert list_downtimes(maker, *commands) == [(2, 20, 21, "killed"), (2, 23, 24, "killed")]


def test_without_a_command_a_node_is_down_since_a_peer_lost_it_or_since_an_unknown_time():
    maker = FakeCluster(3)
    at(maker, 20).kill(2)
    at(maker, 30).start(2)
    at(maker, 40).start(0)
    assert list_downtimes(maker) == [(0, 20, 40, "?"), (2, 20, 30, "down")]


def test_nodes_that_are_all_killed_at_once_stay_down_although_nobody_noticed():
    commands = [(20, "kill", node) for node in range(3)]
    assert list_downtimes(FakeCluster(3), *commands) == [(node, 20, 100, "killed") for node in range(3)]


def test_a_restart_is_recorded_after_the_node_runs_again():
    maker = FakeCluster(3)
    at(maker, 20).log_event(1, "stop")
    at(maker, 21).start(1)
    assert list_downtimes(maker, (26, "restart", 1)) == [(1, 20, 21, "restarted")]


def test_a_pause_ends_with_a_kill_or_when_the_node_logs_again():
    maker = FakeCluster(3)
    at(maker, 12).log_event(0, "peer_down", peer=1, reason="the peer does not read")
    at(maker, 30).start(1)
    at(maker, 50).log_event(2, "peer_up", peer=1)
    commands = [(10, "pause", 1), (20, "kill", 1), (40, "pause", 2)]
    assert list_downtimes(maker, *commands) == [(1, 10, 20, "paused"), (1, 20, 30, "killed"), (2, 40, 50, "paused")]


def test_a_node_counts_as_removed_only_while_it_is_no_member():
    maker = FakeCluster(4)
    at(maker, 10).kill(3)
    at(maker, 20).log_event(0, "members", round=2, voters=[0, 1, 2], learners=[])
    for second in (25, 30):
        at(maker, second).log_event(3, "start", nodes=4, pid=1, last=0, joins=True)
    at(maker, 31).log_event(0, "members", round=3, voters=[0, 1, 2], learners=[3])
    at(maker, 40).kill(3)
    commands = [(10.1, "kill", 3), (40.1, "kill", 3)]
    assert list_downtimes(maker, *commands) == [(3, 10, 20, "killed"), (3, 20, 31, "removed"), (3, 40, 100, "killed")]


def test_a_node_without_a_vote_log_is_down_between_the_commands():
    maker = FakeCluster(3)
    maker.logs[2].clear()
    at(maker, 15).fault(2, "cut", SECOND)
    commands = [(10, "kill", 2), (20, "start", 2), (30, "stop", 2)]
    assert list_downtimes(maker, *commands) == [(2, 10, 20, "killed"), (2, 30, 100, "stopped")]


@pytest.mark.parametrize("next_command", ["start", "stop"])
def test_a_kill_stays_the_cause_if_the_node_does_not_come_back_after_the_next_command(next_command):
    maker = FakeCluster(3)
    at(maker, 20).kill(2)
    assert list_downtimes(maker, (20.3, "kill", 2), (30, next_command, 2)) == [(2, 20, 100, "killed")]
