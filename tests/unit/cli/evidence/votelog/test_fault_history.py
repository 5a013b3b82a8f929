"""When a node was down, paused or removed, and what that means for its faults and its leadership."""

import pytest

from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.cluster_state import ClusterTracker
from votesync_cli.evidence.votelog.fault_history import build_fault_history
from votesync_cli.evidence.votelog.recording import ManualAction, list_commanded_downtimes
from votesync_cli.evidence.votelog.vote_stats import find_leadership_periods

SECOND = 1_000_000
END = 100 * SECOND


def build_history(maker, *commands):
    """Each command is (second, name, node)."""
    recording = maker.recording()
    actions = [ManualAction(int(at * SECOND), 0.0, name, f"cluster_sync_{node + 1}") for at, name, node in commands]
    recording.observed = list_commanded_downtimes(actions, None)
    return build_fault_history(recording)


def to_seconds(period):
    return period.start // SECOND, min(period.end, END) // SECOND


def list_downtimes(maker, *commands):
    """Return (node, start, end, verb) in whole seconds."""
    downtimes = build_history(maker, *commands).downtimes
    return [(each.node, *to_seconds(each), each.verb if each.is_dated else "?") for each in downtimes]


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


def test_a_pause_that_has_not_ended_has_no_length():
    maker = FakeCluster(3)
    at(maker, 30).round(0, silent={2})
    (pause,) = build_history(maker, (20, "pause", 2)).downtimes
    assert pause.describe_at(25 * SECOND) == "node 2 was paused 5.00s earlier"


# --- faults and leaders ---


def log_delay(maker, event, nodes, **fields):
    """Let some nodes report the start or the end of a delay on the links from nodes 1 and 2 to node 0."""
    rule = {"id": 1, "kind": "delay", "from": [1, 2], "to": [0], "amount": 5.0}
    injection = {"id": "a", "routes": [[[1, 2], [0]]]}
    for node in nodes:
        maker.log_event(node, event, fault="delay", detail=rule | {"injection": injection}, **fields)


def list_periods(periods):
    return [(period.nodes, *to_seconds(period), period.ending) for period in periods]


@pytest.fixture
def delayed():
    """A cluster that has had a delay since second 10."""
    maker = FakeCluster(3)
    log_delay(at(maker, 10), "fault", [1, 2])
    return maker


def test_a_fault_ends_when_its_nodes_are_killed_although_nobody_noticed(delayed):
    history = build_history(delayed, *((20, "kill", node) for node in range(3)))
    assert list_periods(history.faults) == [((1, 2), 10, 20, "down")]


def test_a_fault_lasts_until_the_recorded_kill_and_not_until_the_last_event(delayed):
    at(delayed, 30).start(1)
    history = build_history(delayed, (20, "kill", 1), (30.1, "start", 1))
    assert list_periods(history.node_faults) == [((1,), 10, 20, "down"), ((2,), 10, 100, "open")]


def test_a_fault_is_still_active_when_the_run_ends(delayed):
    for node in range(3):
        at(delayed, 20).log_event(node, "stop")
    assert list_periods(build_history(delayed).faults) == [((1, 2), 10, 100, "open")]


@pytest.mark.parametrize("is_resumed", [True, False])
def test_a_fault_that_is_healed_while_a_node_is_paused_ends_for_that_node_too(delayed, is_resumed):
    log_delay(at(delayed, 20), "heal", [1])
    if is_resumed:
        log_delay(at(delayed, 30), "heal", [2], late=True)
    history = build_history(delayed, (15, "pause", 2), *[(30, "unpause", 2)] * is_resumed)
    assert list_periods(history.node_faults) == [((1,), 10, 20, "healed"), ((2,), 10, 20, "healed")]


def test_a_fault_goes_on_at_a_node_that_has_missed_the_command_to_heal_it(delayed):
    log_delay(at(delayed, 20), "heal", [1])
    at(delayed, 30).round(0)
    assert list_periods(build_history(delayed).faults) == [((1, 2), 10, 100, "open")]


@pytest.mark.parametrize(
    ("silent", "commands", "nodes"),
    [
        pytest.param({2}, [], [], id="frozen without a recorded command"),
        pytest.param((), [(15, "pause", 2), (25, "unpause", 2)], [2], id="resumed, and runs on without healing it"),
    ],
)
def test_the_periods_and_the_state_agree_on_a_node_that_does_not_report_a_heal(delayed, silent, commands, nodes):
    log_delay(at(delayed, 20), "heal", [1])
    at(delayed, 30).round(0, silent=silent)
    tracker = ClusterTracker()
    for event in delayed.recording().events:
        tracker.apply(event)
    assert [node for fault in tracker.state().faults for node in fault.nodes] == nodes
    assert [period.nodes[0] for period in build_history(delayed, *commands).node_faults if period.is_open] == nodes


def test_a_fault_does_not_return_when_a_paused_node_is_stopped(delayed):
    log_delay(at(delayed, 20), "heal", [1])
    at(delayed, 30).log_event(2, "stop")
    assert list_periods(build_history(delayed, (15, "pause", 2)).faults) == [((1, 2), 10, 20, "healed")]


def test_a_leadership_ends_with_a_kill_that_nobody_noticed():
    maker = FakeCluster(3)
    maker.alive.discard(0)
    at(maker, 22).elect(1)
    history = build_history(maker, (20, "kill", 0))
    first, _ = find_leadership_periods(maker.recording().events, history)
    assert first.end == 20 * SECOND
