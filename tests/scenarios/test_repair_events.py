"""A node logs `repaired` whenever it restores bytes that it knows the file to have had, and only then (invariant 104)."""

import pytest

from node_runtime.core.file_repair import MAX_ROUNDS_PER_COPY
from node_runtime.core.steps import Compared, FileShort
from node_runtime.protocol.messages import Grant, HardState
from node_runtime.protocol.round_codec import file_bytes_of
from tests.scenarios.harness import Group
from tests.support.file_scenarios import three, truth
from tests.support.node_builders import chain_rounds, make_message


def written_group(*, copies=False):
    """Node 0 leads, and a round of three messages is in the file."""
    group = Group(3, copies=copies)
    group.elect(0)
    group.advance(50)
    three(group)
    group.advance(100)
    return group


def logged(group, kind):
    return [(peer.me, event) for peer in group.peers for event in peer.events if event["event"] == kind]


def repaired(group):
    return [(node, event["part"], event["start"], event["end"]) for node, event in logged(group, "repaired")]


@pytest.mark.parametrize(("copies", "node"), [(False, 0), (True, 0), (True, 1)])
def test_invariant_104_an_emptied_file_is_one_repair(copies, node):
    group = written_group(copies=copies)
    peer = group.peers[node]
    peer.file.clear()
    peer.feed(FileShort())
    group.advance(100)
    assert peer.file == truth(group)
    assert repaired(group) == [(node, "file", 0, len(peer.file))]
    assert peer.state.counters["repairs"] == 1


def test_invariant_104_a_new_leader_logs_the_damage_that_it_finds():
    group = written_group()
    group.file.clear()
    group.paused.add(0)
    group.advance(3000)
    assert group.file == truth(group, 1)
    assert [row[1:] for row in repaired(group)] == [("file", 0, len(group.file))]


@pytest.mark.parametrize(("copies", "synced"), [(False, 2), (True, 2)])
def test_invariant_104_a_file_that_was_deleted_while_the_nodes_were_stopped_is_a_repair(copies, synced):
    rounds = chain_rounds((1, [make_message("a", 1)]), (1, [make_message("a", 2, 2)]))
    group = Group(1, copies=copies)
    group.restart(0, journal=rounds, decided=2, synced=synced, hard=HardState(1, None, False))
    group.advance(3000)
    assert group.peers[0].file == b"".join(map(file_bytes_of, rounds))
    assert repaired(group) == [(0, "file", 0, rounds[1].end)]


def test_invariant_104_a_repair_is_logged_even_if_its_node_no_longer_leads():
    group = written_group()
    size = len(group.file)
    group.peers[1].feed(Compared(0, 2, changed=1, size=size, first_changed=7))
    assert repaired(group) == [(1, "file", 7, size)]


def test_invariant_104_a_round_that_the_last_leader_left_unwritten_is_no_damage():
    group = written_group()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.submit(2, make_message("s2", 2, 50, 2))
    group.advance(20)
    group.paused.add(0)
    group.advance(3000)
    assert any(event["changed"] for _, event in logged(group, "repair"))
    assert repaired(group) == []


def test_invariant_104_a_first_round_that_nobody_has_written_is_no_damage():
    group = Group(3)
    group.elect(0)
    group.advance(50)
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.submit(2, make_message("s2", 1, 50, 2))
    group.advance(20)
    group.paused.add(0)
    group.advance(3000)
    assert [event["first"] for _, event in logged(group, "repair") if event["changed"]] == [0]
    assert repaired(group) == []


def test_invariant_104_a_copy_that_catches_up_is_no_damage():
    group = written_group(copies=True)
    group.drop = lambda sender, receiver, message: 2 in (sender, receiver)
    for seq in range(2, MAX_ROUNDS_PER_COPY + 5):
        group.submit(0, make_message("s0", seq, 100 + seq, 0))
        group.advance(20)
    group.drop = lambda sender, receiver, message: False
    group.advance(1000)
    assert group.files[2] == truth(group)
    assert any(event["changed"] for node, event in logged(group, "repair") if node == 2)
    assert repaired(group) == []
