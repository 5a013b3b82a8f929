"""Invariants 57 and 113: a node's answer about a session or the end of the log is current, or it is an error."""

import pytest

from node_runtime.core.reads import LOG_END, correct_from_log, readable_end
from node_runtime.core.steps import Received
from node_runtime.protocol.messages import Ballot, Grant, ReadReply, ReadRequest, Written
from node_runtime.protocol.round_codec import file_bytes_of
from tests.scenarios.harness import MILLISECOND, Group
from tests.support.node_builders import make_message


def group_with_leader(nodes: int = 3) -> Group:
    group = Group(nodes)
    group.elect(0)
    group.advance(50)
    return group


def requests(group: Group) -> int:
    return sum(isinstance(message, ReadRequest) for _, _, message in group.sent)


def test_every_node_knows_the_last_number_of_a_session_immediately():
    group = group_with_leader()
    group.submit(1, make_message("m", 1, 5, 1), make_message("m", 2, 6, 1))
    group.advance(50)
    for node in range(3):
        group.ask(node, "m")
        group.ask(node, "nobody")
    group.deliver()
    assert [peer.query_answers for peer in group.peers] == [[("client", 2), ("client", 0)]] * 3


def test_invariant_57_a_lagging_node_answers_once_it_has_caught_up():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: receiver == 2 and isinstance(message, Ballot)
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(50)
    assert [row[:3] for row in group.peers[1].acks] == [("client", "m", 1)]
    group.ask(2, "m")
    group.advance(50)
    assert group.peers[2].query_answers == [], "it knows that something is missing"
    group.drop = lambda sender, receiver, message: False
    group.advance(200)
    assert group.peers[2].query_answers == [("client", 1)]


def test_invariant_57_a_leader_replaced_during_a_pause_gives_no_stale_answer():
    group = group_with_leader()
    group.paused.add(0)
    group.advance(3000)
    group.peers[0].leader_state.deadline = group.now + 10_000_000  # it does not look how long it has heard nobody
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(50)
    assert group.peers[1].acks
    group.ask(0, "m")
    assert group.peers[0].query_answers == [], "a leader asks the others too"
    group.paused.clear()
    group.advance(500)
    assert group.peers[0].query_answers in ([("client", 1)], [("client", None)])


def test_invariant_57_a_new_leader_reports_what_the_old_one_decided():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: receiver == 2 and isinstance(message, Ballot)
    group.submit(0, make_message("m", 1, 5, 0))
    group.advance(15)
    assert (len(group.peers[0].acks), group.peers[1].state.log.decided) == (1, 1), "node 1 holds it, but cannot know more"
    group.drop = lambda sender, receiver, message: 0 in (sender, receiver)
    for peer in group.peers[1:]:
        peer.set_election_deadline(group.now + (0 if peer.me == 1 else 10_000_000))
    group.peers[1].feed()
    while group.peers[1].state.term == 1 or group.peers[2].state.role.leader != 1:
        sender, receiver, message = group.in_transit.pop(0)
        group.peers[receiver].feed(Received(sender, message))
    group.ask(2, "m")
    group.advance(300)
    assert group.peers[2].query_answers == [("client", 1)]


@pytest.mark.parametrize("node", [0, 2])
def test_invariant_57_without_a_majority_the_answer_is_no_quorum(node):
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: 1 in (sender, receiver) or 2 in (sender, receiver)
    group.ask(node, "m")
    group.submit(node, make_message("m", 5, 5, node))
    group.advance(6000)
    assert group.peers[node].query_answers == [("client", None)]
    assert [refused.code for refused in group.peers[node].refused] == ["no_quorum"]
    assert (group.peers[node].state.intake.held, bool(group.peers[node].state.reads)) == (0, False)


def test_invariant_57_a_session_can_continue_at_a_lagging_node():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: receiver == 2 and isinstance(message, Ballot)
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(50)
    group.submit(2, make_message("m", 2, 6, 2))
    group.drop = lambda sender, receiver, message: False
    group.advance(300)
    assert (group.peers[2].refused, [row[:3] for row in group.peers[2].acks]) == ([], [("client", "m", 2)])


def test_a_node_on_a_slow_link_answers_though_it_repeats_its_request_before_each_reply():
    group = group_with_leader()
    late: list[tuple[int, ReadReply]] = []

    def is_late(sender, receiver, message):
        if isinstance(message, ReadReply):
            late.append((group.now + 700 * MILLISECOND, message))
        return isinstance(message, ReadReply)

    group.drop = is_late
    group.ask(2, "m")
    for _ in range(20):
        group.advance(100)
        while late and late[0][0] <= group.now:
            group.peers[2].feed(Received(0, late.pop(0)[1]))
    assert requests(group) > 1
    assert group.peers[2].query_answers == [("client", 0)]


def test_concurrent_questions_share_a_request_to_the_leader():
    group = group_with_leader()
    group.sent.clear()
    for _ in range(1000):
        group.ask(2, "m")
    assert requests(group) == 1
    group.deliver()
    group.advance(10)
    assert len(group.peers[2].query_answers) == 1000
    assert requests(group) == 2


@pytest.mark.parametrize("lost", [ReadRequest, ReadReply])
def test_a_lost_request_is_repeated(lost):
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, lost)
    group.ask(2, "m")
    group.advance(100)
    group.drop = lambda sender, receiver, message: False
    group.advance(1000)
    assert group.peers[2].query_answers == [("client", 0)]


def test_invariant_37_the_last_number_is_already_in_the_file():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant | Written)
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(50)
    group.ask(0, "m")
    group.advance(50)
    assert group.peers[0].query_answers == [], "decided, but nobody can read it yet"
    group.drop = lambda sender, receiver, message: False
    group.advance(1000)
    assert group.peers[0].query_answers == [("client", 1)]
    assert b"client m" in group.file


def test_invariant_57_a_reply_to_a_question_from_before_a_restart_answers_no_new_one():
    group = group_with_leader()
    late: list[ReadReply] = []

    def is_late(sender, receiver, message):
        if isinstance(message, ReadReply):
            late.append(message)
        return isinstance(message, ReadReply)

    group.drop = is_late
    group.ask(2, "m")
    group.advance(50)
    group.restart(2)
    group.advance(100)
    group.drop = lambda sender, receiver, message: receiver == 2 and isinstance(message, Ballot)
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(50)
    group.ask(2, "m")
    group.peers[2].feed(Received(0, late[0]))
    group.drop = lambda sender, receiver, message: False
    group.advance(1000)
    assert group.peers[2].query_answers == [("client", 1)]


def test_invariant_113_a_lagging_node_names_the_end_of_the_log_once_its_file_has_what_was_acknowledged():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: receiver == 2 and isinstance(message, Ballot)
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(50)
    assert group.peers[1].acks
    group.ask(2, LOG_END)
    group.advance(50)
    assert group.peers[2].query_answers == []
    group.drop = lambda sender, receiver, message: False
    group.advance(200)
    end = group.peers[1].state.log.last.end
    assert end > 0
    assert group.peers[2].query_answers == [("client", end)]
    assert readable_end(group.peers[2].state) == end


def test_invariant_113_a_node_without_a_majority_names_no_end():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: 0 in (sender, receiver)
    group.ask(0, LOG_END)
    group.advance(6000)
    assert group.peers[0].query_answers == [("client", None)]


def test_invariant_113_a_round_that_is_not_written_is_not_readable():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(50)
    leader = group.peers[0].state
    assert leader.log.round(leader.log.decided).end > 0
    assert [readable_end(peer.state) for peer in group.peers] == [0, 0, 0]


@pytest.mark.parametrize("is_trimmed", [False, True])
def test_altered_bytes_of_the_file_are_replaced_where_the_rounds_are_in_memory(is_trimmed):
    group = group_with_leader()
    for seq in range(1, 4):
        group.submit(1, make_message("m", seq, seq, 1))
        group.advance(50)
    core = group.peers[0].state
    true = b"".join(file_bytes_of(core.log.round(index)) for index in range(1, core.log.last.index + 1))
    expected = true
    if is_trimmed:
        core.log._kept_bytes = 0
        core.log.trim(core.log.last.index)
        expected = b"?" * core.log.last.offset + true[core.log.last.offset :]
    for start in range(len(true)):
        for end in (start + 1, start + 150, len(true)):
            assert correct_from_log(core, start, b"?" * len(true[start:end])) == expected[start:end]
