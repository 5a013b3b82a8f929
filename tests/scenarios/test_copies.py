"""A copy of the file on every node: when it grows, when clients are answered, how it is repaired (invariants 71 to 73)."""

import pytest

from node_runtime.core.file_repair import MAX_ROUNDS_PER_COPY
from node_runtime.core.steps import FileShort
from node_runtime.protocol.messages import Ballot, Grant, Policy, Written
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.status import check_health
from tests.scenarios.harness import Group
from tests.scenarios.transcript import dedent_transcript, turn_transcript
from tests.support.file_scenarios import three, truth
from tests.support.node_builders import make_message


def group_with_leader(nodes: int = 3, policy: Policy = Policy.TURNS) -> Group:
    """Node 0 leads, each node has an empty copy, nothing of it is in the transcript."""
    group = Group(nodes, policy, copies=True)
    group.elect(0)
    group.advance(50)
    group.sent.clear()
    return group


def sizes(group: Group) -> list[int]:
    return [len(file) for file in group.files]


def test_invariant_71_a_turn_lets_its_writer_write_what_comes_before_it_and_the_last_report_everybody():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Written)
    three(group)
    group.advance(20)
    round_ = group.peers[0].state.log.round(2)
    first, second, third = (turn.end for turn in group.peers[0].state.turns(round_))
    assert turn_transcript(group) == dedent_transcript("""
        0>2 grant r2 turn 0
        2>0 written r2 turn 0
        2>1 grant r2 turn 1
        1>0 written r2 turn 1
        1>0 grant r2 turn 2
        0>1 written r2 turn 2 last
        0>2 written r2 turn 2 last
    """)
    assert sizes(group) == [third, second, first], "each copy ends with its node's turn"
    group.drop = lambda sender, receiver, message: False
    group.advance(100)
    assert group.files == [truth(group)] * 3, "whoever missed the report hears from the leader"


@pytest.mark.parametrize("policy", list(Policy))
def test_invariant_71_the_last_report_fills_all_copies_without_a_word_from_the_leader(policy):
    group = group_with_leader(policy=policy)
    three(group)
    group.advance(10)
    group.drop = lambda sender, receiver, message: isinstance(message, Ballot) and not message.rounds
    group.advance(5)
    assert group.files == [truth(group)] * 3


def test_invariant_71_a_decided_round_is_in_no_copy_before_it_is_granted():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.submit(2, make_message("c", 1, 5, 2))
    group.advance(200)
    assert [peer.state.log.decided for peer in group.peers] == [2, 2, 2]
    assert sizes(group) == [0, 0, 0]


def test_invariant_71_a_copy_that_is_repaired_grows_no_further_than_permission_has_gone():
    group = group_with_leader()
    three(group)
    group.advance(100)
    written = truth(group)
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.submit(2, make_message("c", 1, 5, 2))
    group.advance(100)
    repaired = group.peers[1]
    assert repaired.state.log.decided == 3
    del group.files[1][30:]
    repaired.feed(FileShort())
    repaired.feed()
    assert group.files[1] == written


def test_invariant_72_a_client_is_answered_when_the_copy_of_its_node_has_the_message():
    group = group_with_leader()
    behind = group.peers[2]
    behind.file_error = "no space left"
    three(group)
    group.advance(1000)
    assert [len(peer.acks) for peer in group.peers] == [1, 1, 0]
    assert group.files == [truth(group), truth(group), b""]
    assert check_health(behind.state) == (False, "cannot write its copy of the file: no space left")
    behind.file_error = ""
    group.advance(3000)
    assert group.files[2] == truth(group)
    assert len(behind.acks) == 1
    assert check_health(behind.state) == (True, "")


def test_invariant_72_a_client_waits_while_the_copy_of_its_node_is_being_compared():
    group = group_with_leader()
    three(group)
    group.advance(1000)
    comparing = group.peers[2]
    comparing.delayed_comparisons = results = []
    group.files[2].clear()
    group.submit(2, make_message("late", 1, 900, 2))
    group.advance(1000)
    assert group.files[0] == truth(group) != group.files[2]
    assert len(comparing.acks) == 1
    comparing.delayed_comparisons = None
    comparing.feed(*results)
    group.advance(1000)
    assert group.files[2] == truth(group)
    assert len(comparing.acks) == 2


def test_invariant_72_a_node_whose_copy_is_far_behind_takes_no_turn_until_it_is_repaired():
    group = group_with_leader()
    group.paused.add(2)
    for seq in range(1, 2 * MAX_ROUNDS_PER_COPY):
        group.submit(0, make_message("a", seq, seq))
        group.advance(20)
    group.paused.clear()
    group.advance(1000)
    group.submit(2, make_message("c", 1, 900, 2))
    group.advance(1000)
    assert group.files == [truth(group)] * 3
    assert len(group.peers[2].acks) == 1


@pytest.mark.parametrize("node", [0, 2], ids=["leader", "follower"])
@pytest.mark.parametrize("harm", ["cut", "gone", "changed", "continued"])
def test_invariant_73_a_damaged_copy_is_repaired_while_the_node_runs(node, harm):
    group = group_with_leader()
    three(group)
    group.advance(2500)
    copy = group.files[node]
    if harm == "changed":
        copy[7] ^= 1
    elif harm == "continued":
        copy += b"my diary\n"
    else:
        del copy[30 if harm == "cut" else 0 :]
    group.advance(3500)
    assert group.files == [truth(group)] * 3


def test_invariant_73_a_damaged_copy_is_repaired_when_the_node_starts_even_alone():
    group = group_with_leader()
    three(group)
    group.advance(2500)
    group.files[2][7] ^= 1
    group.paused |= {0, 1}
    group.restart(2)
    group.advance(300)
    log = group.peers[2].state.log
    assert group.files[2] == b"".join(
        file_bytes_of(log.round(index)) for index in range(1, group.peers[2].state.upto.written + 1)
    )


def test_a_new_leader_fills_its_copy_and_the_others_follow():
    group = group_with_leader(nodes=5)
    group.drop = lambda sender, receiver, message: isinstance(message, Grant) and receiver != 0
    for node in (1, 2, 3):
        group.submit(node, make_message(f"s{node}", 1, node, node))
    group.advance(100)
    assert sizes(group) == [0] * 5
    group.paused.add(0)
    group.drop = lambda sender, receiver, message: False
    group.advance(3000)
    assert [len(group.peers[node].acks) for node in (1, 2, 3)] == [1, 1, 1]
    assert group.files[1:] == [truth(group, 1)] * 4
