"""Invariants 34 to 38: exactly once by (session, seq), and what an answer to a client means."""

import pytest

from node_runtime.core.answers import Accepted, Refused
from node_runtime.core.replication import propose
from node_runtime.core.rounds import build_round
from node_runtime.core.steps import Persisted, Submitted
from node_runtime.protocol.budget import PENDING_MESSAGES
from node_runtime.protocol.messages import Ballot, Forward, Grant, PeerMessage, Policy, Round, Vote, VoteResult, Written
from tests.scenarios.harness import MILLISECOND, Group, Peer, heartbeat, single_node, step
from tests.support.formats import messages_of
from tests.support.node_builders import chain_rounds, make_log, make_message, make_noops


def placed(group: Group) -> list[tuple[str, int]]:
    """Every (session, seq) in the log of node 0, in order."""

    log = group.peers[0].state.log
    rounds: list[Round] = [log.round(index) for index in range(1, log.decided + 1)]
    return [(message.session, message.seq) for round_ in rounds for message in messages_of(round_)]


def acked(peer: Peer) -> list[tuple[str, int]]:
    return [(row[1], row[2]) for row in peer.acks]


def table(peer: Peer) -> dict[str, int]:
    sessions = peer.state.log.sessions
    found = {name: sessions.last_seq(name) for name in "abcmn" if sessions.last_seq(name)}
    assert len(sessions) == len(found)
    return found


def group_with_leader(nodes: int = 3) -> Group:
    group = Group(nodes)
    group.elect(0)
    group.advance(50)
    return group


# --- the table is part of the log ---


def test_invariant_34_all_nodes_have_the_same_session_table_even_after_a_restart():
    group = group_with_leader()
    for seq in range(1, 4):
        group.submit(1, make_message("b", seq, seq, 1))
        group.submit(2, make_message("c", seq, seq, 2))
        group.advance(30)
    assert [table(peer) for peer in group.peers] == [{"b": 3, "c": 3}] * 3
    assert table(group.restart(2)) == {"b": 3, "c": 3}


def test_invariant_34_truncated_rounds_are_removed_from_the_session_table():
    first = make_noops(1)[0]
    ours = [first, *chain_rounds((1, [make_message("a", 1)]), (1, [make_message("a", 2, 2)]), after=make_log([first]).last)]
    theirs = [first, *chain_rounds((2, [make_message("b", 1)]), after=make_log([first]).last)]
    peer = single_node(term=1, journal=ours)
    step(peer, (1, heartbeat(make_log([first]), 2, theirs[1])))
    assert table(peer) == {"b": 1}
    out = step(
        peer, (1, heartbeat(make_log(theirs), 2, *chain_rounds((2, [make_message("a", 1)]), after=make_log(theirs).last)))
    )
    assert [vote for _, vote in out.replies] == [Vote(2, 1, 3, VoteResult.YES)], "a1 is not a double any more"


# --- identity ---


def test_invariant_35_a_message_sent_through_two_nodes_is_written_once():
    group = group_with_leader()
    group.submit(1, make_message("m", 1, 5, 1), client="first")
    group.submit(2, make_message("m", 1, 5, 2), client="second")
    group.advance(50)
    assert placed(group) == [("m", 1)]
    assert acked(group.peers[1]) == acked(group.peers[2]) == [("m", 1)]


def test_invariant_35_two_messages_with_equal_text_and_time_are_both_written():
    group = group_with_leader()
    group.submit(1, make_message("m", 1, 5, 1, "hello"), make_message("m", 2, 5, 1, "hello"))
    group.submit(2, make_message("n", 1, 5, 2, "hello"))
    group.advance(50)
    assert sorted(placed(group)) == [("m", 1), ("m", 2), ("n", 1)]


def test_invariant_35_a_duplicate_is_acknowledged_but_not_decided_again():
    group = group_with_leader()
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(1200)
    for node in range(3):
        group.submit(node, make_message("m", 1, 5, node), client="again")
    group.advance(1000)
    assert placed(group) == [("m", 1)]
    assert [peer.acks[-1] for peer in group.peers] == [("again", "m", 1, 2, 0)] * 3


@pytest.mark.parametrize("when", ["in the file", "decided", "under way"])
def test_invariant_58_a_different_message_with_a_used_number_is_rejected(when):
    group = group_with_leader()
    if when == "decided":
        group.drop = lambda sender, receiver, message: isinstance(message, Grant | Written)
    group.submit(1, make_message("m", 1, 5, 1), client="first")
    if when != "under way":
        group.advance(100)
    for node in (1, 2):
        group.submit(node, make_message("m", 1, 5, node, "other words"), client="second")
    group.drop = lambda sender, receiver, message: False
    group.advance(1500)
    assert [peer.refused for peer in group.peers] == [[], *[[Refused("second", "m", 1, "conflict")]] * 2]
    assert acked(group.peers[1]) == [("m", 1)]
    assert (placed(group), b"other words" in group.file) == ([("m", 1)], False)


def test_invariant_35_an_early_duplicate_is_written_once_and_answered_on_both_connections():
    group = group_with_leader()
    group.submit(1, make_message("m", 1, 5, 1), client="old")
    group.submit(1, make_message("m", 1, 5, 1), client="new")
    group.advance(50)
    assert placed(group) == [("m", 1)]
    assert [row[:3] for row in group.peers[1].acks] == [("old", "m", 1), ("new", "m", 1)]


def test_invariant_35_a_duplicate_of_a_decided_message_waits_until_it_is_written():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant | Written)
    group.submit(1, make_message("m", 1, 5, 1))
    group.advance(100)
    assert table(group.peers[2]) == {"m": 1}
    group.submit(2, make_message("m", 1, 5, 2), client="other")
    group.advance(50)
    assert group.peers[2].acks == []
    group.drop = lambda sender, receiver, message: False
    group.advance(1500)
    assert acked(group.peers[2]) == [("m", 1)]
    assert placed(group) == [("m", 1)]


def test_a_session_continues_its_numbers_at_another_node():
    group = group_with_leader()
    for seq in range(1, 7):
        group.submit(seq % 3, make_message("m", seq, seq, seq % 3))
        group.advance(100)
    assert placed(group) == [("m", seq) for seq in range(1, 7)]
    assert [acked(peer) for peer in group.peers] == [[("m", 3), ("m", 6)], [("m", 1), ("m", 4)], [("m", 2), ("m", 5)]]


def test_messages_wait_for_a_leader_and_are_forwarded_again_after_each_change():
    group = Group(3)
    group.submit(2, make_message("c", 1, 1, 2))
    group.elect(0)
    group.drop = lambda sender, receiver, message: isinstance(message, Forward)
    group.submit(2, make_message("c", 2, 2, 2))
    group.advance(20)
    group.drop = lambda sender, receiver, message: False
    group.paused.add(0)
    group.advance(3000)
    group.paused.clear()
    group.advance(1000)
    assert placed(group) == [("c", 1), ("c", 2)]
    assert acked(group.peers[2]) == [("c", 1), ("c", 2)]


def test_waiting_messages_are_forwarded_to_a_new_leader_immediately():
    peer = single_node(2)
    message = make_message("c", 1, 1, 2)
    step(peer, (0, heartbeat(make_log([]), 1)))
    out = peer.core.step(0, [Submitted([message], "x")])
    assert out.bulk == [(0, Forward(1, (message,)))]
    assert step(peer).bulk == []
    out = step(peer, (1, heartbeat(make_log([]), 2)))
    assert out.bulk == [(1, Forward(2, (message,)))]


def test_a_lost_forward_is_repeated():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Forward)
    group.submit(2, make_message("c", 1, 1, 2))
    group.advance(100)
    group.drop = lambda sender, receiver, message: False
    group.advance(1200)
    assert acked(group.peers[2]) == [("c", 1)]


# --- gaps ---


def test_invariant_36_a_gap_is_rejected_with_the_expected_number():
    group = group_with_leader()
    group.submit(1, make_message("m", 1, 1, 1), make_message("m", 3, 3, 1))
    group.submit(2, make_message("n", 5, 5, 2))
    group.advance(50)
    assert group.peers[1].refused == [Refused("client", "m", 3, "gap", 2)]
    assert group.peers[2].refused == [Refused("client", "n", 5, "gap", 1)]
    assert placed(group) == [("m", 1)]


def test_invariant_36_a_message_that_overtakes_an_earlier_one_waits_for_it():
    group = group_with_leader()
    group.peers[0].feed()
    group.send(1, [(0, Forward(1, (make_message("m", 2, 2, 1),)))])
    group.advance(50)
    assert placed(group) == []
    group.send(1, [(0, Forward(1, (make_message("m", 1, 1, 1),))), (0, Forward(1, (make_message("m", 2, 2, 1),)))])
    group.advance(50)
    assert placed(group) == [("m", 1), ("m", 2)]


@pytest.mark.parametrize("seq", [1, 3])
def test_invariant_36_a_ballot_with_a_duplicate_or_a_gap_is_rejected(seq):
    rounds = chain_rounds((1, [make_message("m", 1)]))
    bad = build_round(make_log(rounds).last, 1, Policy.TURNS, [make_message("m", seq, 9)])
    peer = single_node(term=1, journal=rounds)
    out = step(peer, (1, heartbeat(make_log(rounds), 1, bad)))
    assert [vote for _, vote in out.replies] == [Vote(1, 1, 1, VoteResult.SESSION)]
    assert out.rounds == []


# --- what an answer means ---


def test_invariant_37_no_ack_before_the_decision():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Vote)
    group.submit(0, make_message())
    group.advance(200)
    assert group.peers[0].acks == []
    group.drop = lambda sender, receiver, message: False
    group.advance(500)
    assert acked(group.peers[0]) == [("a", 1)]


def test_invariant_37_no_ack_before_the_message_is_in_the_file():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.submit(2, make_message("c", 1, 1, 2))
    group.advance(200)
    assert group.peers[2].state.log.sessions.last_seq("c") == 1
    assert (group.peers[2].acks, bytes(group.file)) == ([], b"")
    group.advance(1000)
    assert acked(group.peers[2]) == [("c", 1)]
    assert b"client c " in group.file


def test_invariant_37_an_ack_has_the_round_and_the_offset():
    group = group_with_leader()
    group.submit(1, make_message("b", 1, 7, 1), make_message("b", 2, 9, 1))
    group.submit(2, make_message("c", 1, 8, 2))
    group.advance(50)
    for peer in group.peers:
        for _, session, seq, round_, offset in peer.acks:
            block = make_message(session, seq, {("b", 1): 7, ("b", 2): 9, ("c", 1): 8}[session, seq], peer.me).block
            assert offset is not None
            assert group.file[offset : offset + len(block)] == block
            assert round_ == 2


def test_invariant_37_without_a_majority_the_answer_is_retry_and_the_message_may_still_be_decided():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: True
    group.submit(0, make_message("a", 1), make_message("a", 2, 2))
    group.advance(6000)
    assert group.peers[0].refused == [Refused("client", "a", 1, "no_quorum"), Refused("client", "a", 2, "no_quorum")]
    assert group.peers[0].acks == []
    group.drop = lambda sender, receiver, message: False
    group.advance(3000)
    group.submit(0, make_message("a", 1), make_message("a", 2, 2), client="again")
    group.advance(1000)
    assert acked(group.peers[0]) == [("a", 1), ("a", 2)]
    assert placed(group) == [("a", 1), ("a", 2)]


def test_invariant_37_a_follower_answers_once_the_leader_confirms_the_write():
    peer = single_node(2)
    rounds = chain_rounds((1, []), (1, [make_message("c", 1, 1, 2)]))
    peer.core.step(0, [Submitted([make_message("c", 1, 1, 2)], "x")])
    out = step(peer, (0, heartbeat(make_log([]), 1, *rounds, decided=2)))
    peer.core.step(0, [Persisted(2, 1)])
    assert out.answers == []
    out = step(peer, (0, heartbeat(make_log(rounds), 1, request=2, decided=2, written=2)))
    assert out.answers == [Accepted("x", "c", [(1, 2, 0)])]


def test_invariant_37_the_write_of_an_earlier_round_does_not_acknowledge_a_later_decided_round():
    rounds = chain_rounds((1, []), (1, [make_message("c", 1, 1, 2)]))
    peer = single_node(2, term=1, journal=rounds)
    peer.core.step(0, [Submitted([make_message("c", 1, 1, 2)], "x")])
    out = step(peer, (0, heartbeat(make_log(rounds), 1, decided=2, written=1)))
    assert (peer.state.log.decided, out.answers) == (2, [])


def test_invariant_37_a_write_report_does_not_acknowledge_undecided_rounds():
    """The leader's `written` may be ahead of what this ballot confirmed: another round may stand here."""
    ours = chain_rounds((1, []), (1, [make_message("c", 1, 1, 2)]))
    peer = single_node(2, term=1, journal=ours)
    peer.core.step(0, [Submitted([make_message("c", 1, 1, 2)], "x")])
    out = step(peer, (0, heartbeat(make_log(ours[:1]), 2, decided=2, written=2)))
    assert out.answers == []


def test_invariant_38_an_impossible_ballot_is_rejected_without_harm():
    peer = single_node()
    bad = build_round(make_log([]).last, 1, Policy.TURNS, [make_message("a", 1, 9), make_message("b", 1, 3)])
    out = step(peer, (1, heartbeat(make_log([]), 1, bad)))
    assert [vote for _, vote in out.replies] == [Vote(1, 1, 0, VoteResult.UNSORTED)]
    out = step(peer, (1, heartbeat(make_log([]), 1, *make_noops(1), request=2)))
    assert [vote for _, vote in out.replies] == [Vote(1, 2, 1, VoteResult.YES)]


def test_a_round_that_the_followers_find_invalid_is_sent_again_once_a_second():
    group = Group(3)
    leader = group.elect(0)
    group.advance(200)
    propose(leader.state, [make_message("a", 1, 9), make_message("b", 1, 3)], frozenset())
    group.advance(2500)
    rejections = [sender for sender, _, sent in group.sent if isinstance(sent, Vote) and sent.reason is VoteResult.UNSORTED]
    assert sorted(rejections) == [1, 1, 1, 2, 2, 2]
    assert group.leaders == [0]


def test_invariant_17_a_full_queue_applies_backpressure_and_reopens():
    group = Group(3, queue_messages=3)
    group.submit(1, *(make_message("b", seq, seq, 1) for seq in range(1, 4)))
    assert not group.peers[1].state.intake.has_room()
    group.elect(0)
    group.advance(50)
    assert group.peers[1].state.intake.has_room()


def test_invariant_65_what_waits_on_all_nodes_fits_into_the_leader():
    """Each node's queue is a part of what the leader may gather: with whole queues of its own, seven nodes would end it."""
    group = Group(7)
    text = "x" * 16_000
    for peer in group.peers:
        seq = 0
        while peer.state.intake.has_room() and seq < 2500:
            seq += 1
            group.submit(peer.me, make_message(f"s{peer.me}", seq, seq, peer.me, text))
    sent = sum(peer.state.intake.count for peer in group.peers)
    assert 16_000 * sent > PENDING_MESSAGES * 0.9
    leader = group.elect(0)
    most = 0
    while any(peer.state.intake.count for peer in group.peers):
        most = max(most, leader.leader_state.pending.bytes)
        group.advance(1)
    assert PENDING_MESSAGES // 4 < most <= PENDING_MESSAGES
    assert sum(len(peer.acks) for peer in group.peers) == sent


def test_a_large_forward_is_split():
    group = group_with_leader()
    group.sent.clear()
    group.submit(1, *(make_message("b", seq, seq, 1, "x" * 16_000) for seq in range(1, 101)))
    group.advance(10)
    parts: list[PeerMessage] = [message for _, _, message in group.sent if isinstance(message, Forward)]
    assert len(parts) == 7
    group.advance(1000)
    assert len(placed(group)) == 100
    assert [said for said in group.sent if isinstance(said[2], Ballot)]


def test_a_duplicate_restarts_the_timeout_of_its_message():
    group = Group(3)
    group.submit(1, make_message("b", 1, 1, 1), client="x")
    group.drop = lambda sender, receiver, message: True
    group.advance(4000)
    group.submit(1, make_message("b", 1, 1, 1), client="x")
    group.advance(4000)
    assert group.peers[1].refused == []
    group.now += 2000 * MILLISECOND
    group.peers[1].feed()
    assert group.peers[1].refused == [Refused("x", "b", 1, "no_quorum")]
