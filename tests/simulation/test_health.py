"""The law of health: under a lasting fault, the nodes that say they are healthy are those that get a message written."""

import errno

import pytest

from node_runtime.core.health import diagnose
from node_runtime.metrics import NodeStats, render_metrics
from node_runtime.protocol.messages import Ballot, Forward, VoteReply, VoteRequest
from node_runtime.status import check_health
from tests.simulation.clients import build_message
from tests.simulation.damage import Snapshot
from tests.simulation.long_lived import CheckpointingWorld, RecordingConnection
from tests.simulation.plan import SECOND
from tests.simulation.shapes import all_links, directed_graphs


def cluster(**changes):
    world = CheckpointingWorld(**{"keep": "all", "checkpoint_bytes": 1 << 24, "copies": False} | changes)
    world.write(0)
    return world


def send(node):
    """Send a new message to a node, and return the list that its answer will be in."""
    world = node.world
    session = f"probe{len(world.texts)}"
    world.texts[session, 1] = (7, "probe")
    world.invoked[session, 1] = world.now
    line = RecordingConnection(world.clients[0], node.id)
    line.send([build_message(node.id, session, 1, 7, "probe")])
    return line.answers


def healthy_nodes(world):
    return [node.id for node in world.nodes if check_health(node.state)[0]]


def check_law(world):
    """Check that the nodes that are healthy for three seconds are those that write, and return the others' error codes."""
    world.wait(5 * SECOND)
    seen = set()
    for _ in range(12):
        seen.add(tuple(healthy_nodes(world)))
        world.wait(SECOND // 4)
    assert len(seen) == 1, "health does not flicker under a lasting fault"
    answers = [send(node) for node in world.nodes]
    world.until(lambda: all(answers))
    codes = {node: answer[1] for node, (answer,) in enumerate(answers) if isinstance(answer[1], str)}
    assert seen == {tuple(node.id for node in world.nodes if node.id not in codes)}
    return codes


def fail_writes(world, node):
    disk, path = world.file_location(node.id)
    disk.fail("pwrite", errno.EIO, times=1 << 30, path=path)


GRAPHS = list(directed_graphs(3))


@pytest.mark.parametrize("number", range(len(GRAPHS)))
def test_invariant_99_on_every_network_the_healthy_nodes_are_those_that_write(number):
    world = cluster()
    world.network.cut(all_links(3) - GRAPHS[number])
    assert set(check_law(world).values()) <= {"no_quorum"}


def test_invariant_99_a_follower_that_the_leader_does_not_hear_knows_it_without_a_message():
    world = cluster()
    node, leader = world.followers[0], world.leader
    world.network.cut({(node.id, leader.id)})
    assert check_law(world) == {node.id: "no_quorum"}
    assert check_health(node.state)[1] == f"the leader, node {leader.id}, receives nothing from this node"


@pytest.mark.parametrize("copies", [False, True])
def test_invariant_99_no_node_is_healthy_while_none_can_write_the_file(copies):
    world = cluster(copies=copies)
    for node in world.nodes:
        fail_writes(world, node)
    send(world.leader)
    codes = check_law(world)
    assert codes == dict.fromkeys(range(3), "unavailable")
    for _ in range(50):
        world.wait(SECOND // 10)
        assert {diagnose(node.state).code for node in world.nodes} == {"unavailable"}, "also between two leaders"
    for node in world.nodes:
        world.file_location(node.id)[0].faults.clear()
    world.wait(3 * SECOND)
    assert check_law(world) == {}


def test_invariant_99_a_node_is_as_healthy_as_the_file_that_its_clients_depend_on():
    shared = cluster()
    shared.followers[0].storage.break_mount(True)
    send(shared.followers[0])
    assert check_law(shared) == {}, "the leader writes for it"
    copies = cluster(copies=True)
    node = copies.followers[0]
    fail_writes(copies, node)
    send(node)
    assert check_law(copies) == {node.id: "unavailable"}


def test_invariant_99_a_follower_that_gets_no_rounds_says_how_far_behind_it_is():
    world = cluster()
    node = world.followers[0]
    had = node.state.log.decided
    world.network.lose = lambda link, message: link[1] == node.id and isinstance(message, Ballot) and bool(message.rounds)
    send(world.leader)
    assert check_law(world) == {node.id: "unavailable"}
    decided = len(world.truth.rounds)
    assert diagnose(node.state).why == f"behind the cluster: has round {had} of {decided}"
    metrics = render_metrics(node.state, NodeStats("sim", False, 0, 0, 0, {}, {}, {}))
    assert f"votesync_lag_rounds {decided - had}\n" in metrics


def test_invariant_99_a_node_whose_messages_get_lost_says_so_before_it_gives_them_up():
    world = cluster()
    node = world.followers[0]
    world.network.lose = lambda link, message: isinstance(message, Forward)
    answers = send(node)
    world.until(lambda: answers or not check_health(node.state)[0])
    assert not answers


@pytest.mark.parametrize("copies", [False, True])
def test_invariant_100_a_follower_that_returns_from_a_snapshot_catches_up(copies):
    world = cluster(copies=copies)
    node, leader = world.followers[0], world.leader
    snapshot = Snapshot(node)
    world.write(20)
    snapshot.restore()
    assert check_law(world) == {}
    assert leader.state.counters["rollbacks"] == 1
    world.end()


def test_invariant_101_a_follower_from_a_snapshot_helps_nobody_to_win_without_the_decided_rounds():
    world = cluster()
    leader, (restored, behind) = world.leader, world.followers
    snapshot = Snapshot(restored)
    behind.kill()
    world.write(20)
    world.network.lose = lambda link, message: isinstance(message, Ballot) and bool(message.rounds)
    snapshot.restore()
    world.wait(SECOND)
    leader.kill()
    behind.boot()
    said = []
    world.network.lose = lambda link, message: link[0] == restored.id and said.append(message)
    world.wait(5 * SECOND)
    assert {(type(message), message.granted) for message in said if isinstance(message, VoteReply)} == {(VoteReply, False)}
    assert not any(isinstance(message, VoteRequest) for message in said)
    leader.boot()
    world.end()
