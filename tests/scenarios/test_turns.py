"""Turns and the shared file: invariants 39 and 41 to 44, and how the permission to write passes between nodes."""

from dataclasses import replace

import pytest

from node_runtime.core.answers import Accepted
from node_runtime.core.steps import LinkChanged, Submitted, TurnDone
from node_runtime.protocol.messages import Ballot, Grant, NodeId, PeerMessage, Policy, Round, TurnRefused, Vote, Written
from node_runtime.protocol.round_codec import file_bytes_of
from tests.scenarios.harness import MILLISECOND, Group, Peer, heartbeat, single_node, step
from tests.scenarios.transcript import dedent_transcript, transcript, turn_transcript
from tests.support.file_scenarios import three, truth
from tests.support.node_builders import chain_rounds, make_log, make_message


def group_with_leader(nodes: int = 3, policy: Policy = Policy.TURNS, **options: int) -> Group:
    """Node 0 leads, all is quiet, nothing of it is in the transcript."""
    group = Group(nodes, policy, **options)
    group.elect(0)
    group.advance(50)
    group.sent.clear()
    return group


def grant(round_: Round, turn: int = 0, term: int = 1, attempt: int = 0, absent: frozenset[NodeId] = frozenset()) -> Grant:
    return Grant(term, round_.index, round_.digest, turn, attempt, absent)


def follower(*rounds: Round, me: int = 1, decided: int = 0) -> Peer:
    """Node `me` follows node 0 in term 1 and holds these rounds."""
    peer = single_node(me, term=1, journal=rounds, decided=decided)
    step(peer, (0, heartbeat(make_log(list(rounds)), 1)))
    return peer


# --- the chain ---


def test_the_permission_passes_between_writers_and_returns_to_the_leader():
    group = group_with_leader()
    three(group)
    group.advance(20)
    assert turn_transcript(group) == dedent_transcript("""
        0>2 grant r2 turn 0
        2>0 written r2 turn 0
        2>1 grant r2 turn 1
        1>0 written r2 turn 1
        1>0 grant r2 turn 2
    """)
    assert group.file == truth(group)
    assert group.file.count(b"Mensagem") == 3


def test_the_last_writer_reports_to_the_leader_which_starts_the_next_round():
    group = group_with_leader()
    group.submit(2, make_message("c", 1, 5, 2))
    group.submit(1, make_message("b", 1, 7, 1), make_message("b", 2, 6, 1))
    group.advance(40)
    assert turn_transcript(group) == dedent_transcript("""
        0>2 grant r2 turn 0
        2>0 written r2 turn 0
        2>1 grant r2 turn 1
        1>0 written r2 turn 1 last
        0>1 grant r3 turn 0
        1>0 written r3 turn 0 last
    """)
    assert group.file == truth(group)


def test_the_winner_writes_the_whole_round_and_reports_to_all_nodes():
    group = group_with_leader(policy=Policy.WINNER)
    three(group)
    group.advance(20)
    assert turn_transcript(group) == dedent_transcript("""
        0>2 grant r2 turn 0
        2>0 written r2 turn 0 last
        2>1 written r2 turn 0 last
    """)
    assert group.file == truth(group)
    assert [len(peer.acks) for peer in group.peers] == [1, 1, 1]


def test_writers_that_would_alternate_get_a_round_each_on_one_ballot():
    group = group_with_leader(writer_turns=1)
    group.submit(1, *(make_message(f"b{time}", 1, time, 1) for time in (1, 3, 5)))
    group.submit(2, *(make_message(f"c{time}", 1, time, 2) for time in (2, 4, 6)))
    group.advance(20)
    assert transcript(group, Ballot, Grant, Written) == dedent_transcript("""
        0>1 ballot t1 after r1: r2,r3; decided r1
        0>2 ballot t1 after r1: r2,r3; decided r1
        0>1 grant r2 turn 0
        1>0 written r2 turn 0 last
        0>2 grant r3 turn 0
        2>0 written r3 turn 0 last
    """)
    assert group.file == truth(group)
    assert [len(peer.acks) for peer in group.peers] == [0, 3, 3]


def test_consecutive_turns_of_a_node_are_one_write():
    group = group_with_leader()
    group.submit(1, make_message("b", 1, 1, 1), make_message("x", 1, 2, 1), make_message("b", 2, 3, 1))
    group.advance(20)
    assert turn_transcript(group).splitlines() == ["0>1 grant r2 turn 0", "1>0 written r2 turn 0 last"]


def test_clients_of_a_writer_are_answered_when_its_turn_is_written():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant) and sender == 2
    three(group)
    group.advance(20)
    assert [len(peer.acks) for peer in group.peers] == [0, 0, 1]


def test_invariant_37_a_turn_acknowledges_only_its_own_messages():
    rounds = chain_rounds((1, [make_message("b", 1, 1, 1), make_message("c", 1, 2, 2), make_message("b", 2, 3, 1)]))
    peer = single_node(1, term=1, journal=rounds)
    peer.core.step(0, [Submitted([make_message("b", 1, 1, 1), make_message("b", 2, 3, 1)], "x")])
    step(peer, (0, heartbeat(make_log(rounds), 1)))
    write = step(peer, (0, grant(rounds[0]))).writes[0]
    assert peer.core.step(0, [TurnDone(write, short=False)]).answers == [Accepted("x", "b", [(1, 1, 0)])]
    write = step(peer, (0, grant(rounds[0], turn=2))).writes[0]
    (answer,) = peer.core.step(0, [TurnDone(write, short=False)]).answers
    assert isinstance(answer, Accepted)
    assert [row[0] for row in answer.rows] == [2]


# --- a grant that does not fit ---


def test_a_grant_that_arrives_before_its_round_waits_for_it():
    rounds = chain_rounds((1, []), (1, [make_message("b", 1, 1, 1)]))
    peer = follower(rounds[0])
    out = step(peer, (0, grant(rounds[1])))
    assert (out.writes, out.replies) == ([], [])
    out = step(peer, (0, heartbeat(make_log(rounds[:1]), 1, rounds[1])))
    assert [write.data for write in out.writes] == [file_bytes_of(rounds[1])]
    assert peer.state.writer.early_grant is None


def test_invariant_42_a_waiting_grant_of_an_older_term_is_dropped():
    rounds = chain_rounds((1, []), (1, [make_message("b", 1, 1, 1)]))
    peer = follower(rounds[0])
    step(peer, (0, grant(rounds[1])))
    out = step(peer, (2, heartbeat(make_log(rounds[:1]), 2, rounds[1])))
    assert out.writes == []
    assert peer.state.writer.early_grant is None


def test_invariant_42_a_grant_of_an_older_term_is_ignored():
    rounds = chain_rounds((1, [make_message("b", 1, 1, 1)]))
    peer = follower(*rounds)
    step(peer, (2, heartbeat(make_log(rounds), 2)))
    assert step(peer, (0, grant(rounds[0]))).writes == []
    assert len(step(peer, (2, grant(rounds[0], term=2))).writes) == 1


def test_invariant_42_a_writer_with_an_outdated_term_does_not_pass_the_permission_on():
    rounds = chain_rounds((1, [make_message("b", 1, 1, 1), make_message("c", 1, 2, 2)]))
    peer = follower(*rounds)
    order = step(peer, (0, grant(rounds[0]))).writes[0]
    step(peer, (2, heartbeat(make_log(rounds), 2)))
    out = peer.core.step(0, [TurnDone(order, short=False)])
    assert (out.replies, out.answers) == ([], [])


def test_invariant_39_a_grant_for_a_different_version_of_the_round_is_ignored():
    ours, theirs = chain_rounds((1, [make_message("b", 1, 1, 1)])), chain_rounds((1, [make_message("b", 1, 1, 1, "theirs")]))
    out = step(follower(*ours), (0, grant(theirs[0])))
    assert out.writes == []
    assert out.replies == [(0, TurnRefused(1, 1, 0, 0, False))]


def test_invariant_39_no_turn_of_a_round_is_granted_or_written_before_the_round_is_decided():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Vote)
    three(group)
    group.advance(60)
    assert group.peers[0].state.log.last.index == 2
    assert (turn_transcript(group), bytes(group.file)) == ("", b"")


def test_invariant_39_a_turn_is_written_at_its_agreed_offset():
    rounds = chain_rounds(
        (1, [make_message("a", 1)]), (1, [make_message("a", 2, 2, 0), make_message("b", 1, 3, 1), make_message("c", 1, 4, 2)])
    )
    peer = follower(*rounds, decided=1)
    write = step(peer, (0, grant(rounds[1], turn=1))).writes[0]
    assert write.start == rounds[0].end + len(make_message("a", 2, 2, 0).block)
    assert write.data == make_message("b", 1, 3, 1).block


def test_a_repeated_grant_is_ignored_but_a_new_attempt_is_not():
    rounds = chain_rounds((1, [make_message("b", 1, 1, 1)]))
    peer = follower(*rounds)
    assert len(step(peer, (0, grant(rounds[0]))).writes) == 1
    assert step(peer, (0, grant(rounds[0]))).writes == []
    assert len(step(peer, (0, grant(rounds[0], attempt=1))).writes) == 1


def test_a_grant_proves_that_its_round_and_all_earlier_ones_are_decided():
    rounds = chain_rounds((1, [make_message("a", 1)]), (1, [make_message("b", 1, 1, 1)]))
    peer = follower(*rounds)
    assert peer.state.log.decided == 0
    step(peer, (0, grant(rounds[1])))
    assert peer.state.log.decided == 2


@pytest.mark.parametrize("turn", [1, 99])
def test_a_nonexistent_turn_is_ignored(turn):
    rounds = chain_rounds((1, [make_message("b", 1, 1, 1)]))
    out = step(follower(*rounds), (0, grant(rounds[0], turn=turn)))
    assert (out.writes, out.replies) == ([], [])


# --- a turn that stalls ---


def test_invariant_43_the_leader_replaces_a_stalled_writer_after_the_turn_timeout():
    group = group_with_leader()
    group.submit(1, make_message("b", 1, 5, 1))
    group.submit(2, make_message("c", 1, 7, 2))
    group.drop = lambda sender, receiver, message: isinstance(message, Grant) and receiver == 1
    group.advance(255)
    assert group.file == b""
    group.advance(10)
    assert group.file == truth(group)
    assert b"client c " in group.file
    assert turn_transcript(group) == dedent_transcript("""
        0>1 grant r2 turn 0
        0>1 written r2 turn 2 last
        0>2 written r2 turn 2 last
    """)
    assert [len(peer.acks) for peer in group.peers] == [0, 1, 1]


def test_after_a_stall_the_leader_grants_each_turn_and_skips_a_writer_that_stalls_again():
    group = group_with_leader()

    def drop(sender, receiver, message):
        return isinstance(message, Grant) and receiver == 1

    group.drop = drop
    for base in range(2):
        three(group, base)
        group.advance(300)
    group.sent.clear()
    three(group, 2)
    group.advance(100)
    assert turn_transcript(group) == dedent_transcript("""
        0>2 grant r4 turn 0 absent [0, 1]
        2>0 written r4 turn 0
        2>0 grant r4 turn 1 absent [0, 1]
        0>1 written r4 turn 3 last
        0>2 written r4 turn 3 last
    """)
    assert group.file == truth(group)


def test_a_node_known_to_be_down_costs_no_timeout():
    group = group_with_leader()
    group.submit(1, make_message("b", 1, 1, 1))
    group.submit(2, make_message("c", 1, 2, 2))
    group.deliver()
    group.paused.add(2)
    group.peers[0].feed(LinkChanged(2, False))
    group.advance(20)
    assert group.file == truth(group)
    assert group.file.count(b"Mensagem") == 2


def test_the_leader_writes_the_turns_of_absent_nodes():
    rounds = chain_rounds((1, [make_message("b", 1, 1, 1), make_message("c", 1, 2, 2), make_message("b", 2, 3, 1)]))
    peer = follower(*rounds)
    write = step(peer, (0, grant(rounds[0], absent=frozenset({2})))).writes[0]
    out = peer.core.step(0, [TurnDone(write, short=False)])
    assert out.replies[-1] == (0, grant(rounds[0], turn=1, absent=frozenset({2})))


def test_a_late_writer_of_an_old_attempt_repeats_the_same_bytes():
    """Promise 6: both write; the file is the same."""
    group = group_with_leader()
    three(group)
    group.paused.add(2)
    group.advance(400)
    before = bytes(group.file)
    assert before == truth(group)
    group.paused.clear()
    group.advance(500)
    assert group.file == before


def test_a_late_report_of_an_older_attempt_is_ignored():
    group = group_with_leader()
    three(group)
    group.drop = lambda sender, receiver, message: isinstance(message, Grant) and receiver == 1
    group.advance(20)
    leader = group.peers[0]
    round_ = leader.state.log.round(2)
    chain_ = leader.leader_state.chain
    assert chain_ is not None
    assert (chain_.turn, chain_.attempt) == (1, 0)
    leader.leader_state.chain = replace(chain_, attempt=1)
    out = step(leader, (1, grant(round_, turn=2, attempt=0)))
    assert (out.writes, leader.leader_state.chain) == ([], replace(chain_, attempt=1))


def test_the_leader_writes_immediately_for_a_writer_that_lacks_the_round():
    group = group_with_leader()
    three(group)
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.advance(15)
    leader = group.peers[0]
    leader.feed()
    group.drop = lambda sender, receiver, message: False
    group.send(2, [(0, TurnRefused(1, 2, 0, 0, False))])
    group.advance(1)
    assert group.file == truth(group)


# --- reports ---


def test_a_report_about_a_different_version_of_the_round_is_ignored():
    ours, theirs = chain_rounds((1, [make_message("b", 1, 1, 1)])), chain_rounds((1, [make_message("b", 1, 1, 1, "theirs")]))
    peer = follower(*ours)
    step(peer, (0, Written(1, 1, theirs[0].digest, 0, 0, is_last=True)))
    assert (peer.state.log.decided, peer.state.upto.written) == (0, 0)
    step(peer, (0, Written(1, 1, ours[0].digest, 0, 0, is_last=True)))
    assert (peer.state.log.decided, peer.state.upto.written) == (1, 1)


def test_progress_reports_keep_a_long_round_from_timing_out():
    group = group_with_leader(writer_turns=20)
    held: list[tuple[int, int, PeerMessage]] = []

    def hold(sender, receiver, message):
        if isinstance(message, Grant):
            held.append((sender, receiver, message))
        return isinstance(message, Grant)

    group.drop = hold
    for node in (1, 2):
        group.submit(node, *(make_message(f"s{node}", seq, seq * 2 + node, node) for seq in range(1, 21)))
    started = group.now
    leader = group.peers[0].state
    while leader.upto.written < 2 and group.now < started + 2000 * MILLISECOND:
        group.advance(15)
        group.in_transit, held[:] = held[:], []
    assert group.now - started > 2 * 250 * MILLISECOND, "the round took longer than a turn may"
    assert (leader.upto.written, leader.counters.get("timeouts")) == (2, None)
    assert group.file == truth(group)
