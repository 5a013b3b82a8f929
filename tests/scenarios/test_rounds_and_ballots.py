"""Invariants 9 to 18: proposing, matching, deciding; on a single core with chosen inputs, or on a group."""

from dataclasses import replace

import pytest

from node_runtime.core.replication import BUSY_SESSIONS, MAX_IN_FLIGHT_BYTES
from node_runtime.core.rounds import build_round
from node_runtime.core.steps import LinkBusy, LinkChanged, Persisted, Submitted
from node_runtime.protocol.messages import (
    Ballot,
    Forward,
    Grant,
    PeerMessage,
    Policy,
    Round,
    RoundMessage,
    Vote,
    VoteReply,
    VoteResult,
)
from tests.scenarios.harness import MILLISECOND, Group, Peer, heartbeat, single_node, step
from tests.scenarios.transcript import dedent_transcript, transcript
from tests.support.node_builders import chain_rounds, make_log, make_message, make_noops


def yes(index: int, term: int, request: int = 1) -> Vote:
    return Vote(term, request, index, VoteResult.YES)


def lead(peer: Peer) -> Peer:
    """It stands and wins; its no-op is durable with itself only."""
    peer.group.now += 5000 * MILLISECOND
    step(peer)
    term = peer.state.term + 1
    step(peer, *((node, VoteReply(peer.state.term, term, True, True)) for node in peer.state.peers))
    step(peer, *((node, VoteReply(term, term, False, True)) for node in peer.state.peers))
    durable(peer)
    return peer


def durable(peer: Peer) -> None:
    last = peer.state.log.last
    peer.core.step(peer.group.now, [Persisted(last.index, last.term)])


def ready_leader(nodes: int = 3, rounds_in_flight: int = 4) -> Peer:
    """A leader that has decided its no-op."""
    peer = lead(single_node(nodes=nodes, rounds_in_flight=rounds_in_flight))
    last = peer.state.log.last
    step(peer, *((node, yes(last.index, peer.state.term)) for node in peer.state.peers))
    assert peer.state.is_ready_leader
    return peer


def propose(peer: Peer, *messages: RoundMessage) -> list[Round]:
    """Its clients send these; the window passes."""
    peer.core.step(peer.group.now, [Submitted(list(messages), "x")])
    peer.group.now += 10 * MILLISECOND
    return step(peer).rounds


# --- deciding ---


def test_invariant_09_a_round_of_an_older_term_is_not_decided_by_counting_copies():
    """Raft's figure 8: round 2 of term 2 is with a majority, and yet it may still be replaced."""
    peer = lead(single_node(nodes=5, term=3, journal=chain_rounds((1, []), (2, [make_message()]))))
    step(peer, (1, yes(2, 4)), (2, yes(2, 4)), (3, yes(2, 4)), (4, yes(2, 4)))
    assert peer.state.log.decided == 0
    step(peer, (1, yes(3, 4)), (2, yes(3, 4)))
    assert peer.state.log.decided == 3


def test_invariant_10_a_new_leader_proposes_a_noop_of_its_term():
    peer = lead(single_node(term=3, journal=make_noops(1, 2)))
    assert (peer.state.log.last.index, peer.state.log.last.term, peer.state.log.round(3).count) == (3, 4, 0)


def test_invariant_10_a_new_leader_grants_no_turn_before_its_noop_is_decided():
    rounds = chain_rounds((1, [make_message("b", 1, node=1)]))
    peer = lead(single_node(term=1, journal=rounds, decided=1))
    out = step(peer)
    assert (out.replies, out.writes, out.compare, peer.state.is_ready_leader) == ([], [], [], False)
    out = step(peer, (1, yes(2, 2)))
    assert peer.state.is_ready_leader
    assert len(out.compare) == 1


def test_invariant_13_a_follower_decides_only_up_to_the_confirmed_round():
    rounds = make_noops(1, 1, 1)
    peer = single_node(term=1, journal=[*rounds[:2], build_round(rounds[1], 1, Policy.TURNS, [make_message()])])
    step(peer, (1, heartbeat(make_log(rounds[:1]), 2, decided=3)))
    assert peer.state.log.decided == 1, "rounds 2 and 3 stand here, but this leader has not confirmed them"
    step(peer, (1, heartbeat(make_log(rounds[:1]), 2, *rounds[1:2], decided=3)))
    assert peer.state.log.decided == 2


def test_invariant_18_a_majority_is_of_the_configured_nodes_not_the_connected_ones():
    peer = ready_leader(nodes=5)
    peer.core.step(peer.group.now, [LinkChanged(node, False) for node in (2, 3, 4)])
    propose(peer, make_message())
    durable(peer)
    step(peer, (1, yes(2, 1)))
    assert peer.state.log.decided == 1
    step(peer, (2, yes(2, 1)))
    assert peer.state.log.decided == 2


def test_invariant_18_a_majority_of_four_nodes_is_three():
    peer = lead(single_node(nodes=4))
    step(peer, (1, yes(1, 1)))
    assert peer.state.log.decided == 0
    step(peer, (2, yes(1, 1)))
    assert peer.state.log.decided == 1


# --- a follower's log ---


def test_invariant_11_a_delayed_matching_ballot_does_not_truncate_the_log():
    rounds = make_noops(1, 1, 1)
    peer = single_node()
    step(peer, (1, heartbeat(make_log([]), 1, *rounds)))
    out = step(peer, (1, heartbeat(make_log([]), 1, rounds[0])), (1, heartbeat(make_log([]), 1)))
    assert peer.state.log.last == rounds[2]
    assert out.rounds == []
    assert [vote for _, vote in out.replies] == [yes(1, 1), yes(0, 1)]


def test_invariant_11_a_follower_truncates_only_from_the_first_conflict():
    old, new = make_noops(1, 1, 1, 1), make_noops(1, 1)
    new += make_noops(2, 2, after=new[-1])
    peer = single_node(term=1, journal=old)
    out = step(peer, (1, heartbeat(make_log([]), 2, *new[:3])))
    assert out.rounds == new[2:3]
    assert peer.state.log.last == new[2]
    assert peer.state.upto.persisted == 2


def test_invariant_11_rounds_replaced_within_a_step_are_not_written():
    old = make_noops(1, 1)
    new = [old[0], *make_noops(2, after=old[0])]
    peer = single_node()
    out = step(peer, (1, heartbeat(make_log([]), 1, *old)), (2, heartbeat(make_log([]), 2, *new)))
    assert out.rounds == new


def test_invariant_12_a_conflict_below_the_decided_index_stops_the_process():
    ours, theirs = make_noops(1, 1), make_noops(2, 2)
    for ballot in (heartbeat(make_log(theirs), 2), heartbeat(make_log([]), 2, *theirs)):
        peer = single_node(term=1, journal=ours, decided=2)
        out = step(peer, (1, ballot))
        assert (out.lost_rounds, out.rounds) == ([ballot.prev_index or 1], [])
        assert [vote.index for _, vote in out.replies] == [0]


def test_a_gap_is_rejected_with_the_end_of_the_log():
    rounds = make_noops(1, 1, 1)
    out = step(single_node(term=1, journal=rounds[:1]), (1, heartbeat(make_log(rounds), 1)))
    assert out.replies == [(1, Vote(1, 1, 1, VoteResult.GAP))]


def test_invariant_16_a_different_digest_is_a_conflict_even_if_index_and_term_match():
    ours, theirs = chain_rounds((1, [make_message(text="ours")])), chain_rounds((1, [make_message(text="theirs")]))
    peer = single_node(term=1, journal=ours)
    out = step(peer, (1, heartbeat(make_log(theirs), 1)))
    assert out.replies == [(1, Vote(1, 1, 0, VoteResult.CONFLICT))]
    assert peer.state.log.decided == 0


def test_invariant_16_a_round_with_another_parent_is_rejected():
    ours, theirs = make_noops(1), chain_rounds((1, [make_message()]))
    mismatched = replace(build_round(theirs[0], 1, Policy.TURNS, []), offset=0)
    out = step(single_node(term=1, journal=ours), (1, replace(heartbeat(make_log(ours), 1), rounds=(mismatched,))))
    assert out.replies == [(1, Vote(1, 1, 1, VoteResult.PARENT))]
    assert out.rounds == []


def test_at_a_conflict_a_follower_steps_back_a_whole_term_but_not_below_its_decided_index():
    ours = make_noops(1, 2, 2, 2, 2)
    theirs = [*ours[:1], *make_noops(3, 3, 3, 3, after=ours[0])]
    for decided, wanted in ((0, 1), (3, 3)):
        peer = single_node(term=2, journal=ours, decided=decided)
        out = step(peer, (1, heartbeat(make_log(theirs), 3)))
        assert out.replies == [(1, Vote(3, 1, wanted, VoteResult.CONFLICT))]


def test_a_leader_finds_the_last_common_round_and_sends_the_rest():
    group = Group(3)
    same = make_noops(1)
    group.restart(0, hard=replace(group.peers[0].hard, term=5), journal=[*same, *make_noops(5, 5, after=same[0])])
    group.restart(1, hard=replace(group.peers[1].hard, term=4), journal=[*same, *make_noops(2, 3, 4, 4, after=same[0])])
    group.elect(0)
    group.advance(200)
    assert len({peer.state.log.last.digest for peer in group.peers}) == 1
    assert [peer.journal for peer in group.peers[1:]] == [group.peers[0].journal] * 2
    assert group.peers[1].state.log.decided == 4


# --- what the leader believes ---


def test_invariant_14_the_match_index_never_decreases():
    peer = ready_leader()
    propose(peer, make_message())
    step(peer, (1, yes(2, 1)))
    step(peer, (1, yes(1, 1)), (1, yes(0, 1)))
    assert peer.leader_state.peers[1].match_index == 2
    assert peer.leader_state.peers[1].next_index == 3


def test_invariant_14_a_rejection_never_revokes_a_confirmation():
    peer = ready_leader()
    propose(peer, make_message())
    step(peer, (1, yes(2, 1)))
    step(peer, (1, Vote(1, 99, 0, VoteResult.GAP)))
    assert (peer.leader_state.peers[1].match_index, peer.leader_state.peers[1].next_index) == (2, 3)


def test_invariant_14_a_stale_rejection_is_ignored():
    peer = lead(single_node(journal=make_noops(*[1] * 9), term=1))
    progress = peer.leader_state.peers[1]
    asked = peer.leader_state.request
    step(peer, (1, Vote(2, asked, 6, VoteResult.CONFLICT)))
    assert progress.next_index == 7
    step(peer, (1, Vote(2, asked, 3, VoteResult.CONFLICT)))
    assert progress.next_index == 7, "the answer to a ballot that was sent before the step back says nothing new"
    step(peer, (1, Vote(2, progress.first_valid_request, 3, VoteResult.CONFLICT)))
    assert progress.next_index == 4


def test_invariant_14_a_vote_for_unknown_rounds_is_ignored():
    peer = ready_leader()
    step(peer, (1, yes(9, 1)))
    assert peer.leader_state.peers[1].match_index == 1


def test_invariant_15_a_durable_point_has_an_index_and_a_term():
    old = make_noops(1, 1)
    new = [old[0], *make_noops(2, after=old[0])]
    peer = single_node()
    step(peer, (1, heartbeat(make_log([]), 1, *old)))
    step(peer, (2, heartbeat(make_log([]), 2, *new)))
    peer.core.step(0, [Persisted(2, 1)])
    assert peer.state.upto.persisted == 0, "the round 2 of term 1 that reached the disk is not the round 2 of now"
    peer.core.step(0, [Persisted(2, 2)])
    assert peer.state.upto.persisted == 2


# --- bounds ---


def test_invariant_17_rounds_in_flight_are_limited():
    peer = ready_leader(rounds_in_flight=2)
    for seq in range(1, 6):
        propose(peer, make_message(seq=seq, time=seq))
    assert peer.state.log.last.index - peer.state.log.decided == 2
    assert peer.leader_state.pending.count == 3


def test_invariant_17_decided_but_unwritten_rounds_are_limited_too():
    group = Group(3, rounds_in_flight=2)
    group.elect(0)
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    for seq in range(1, 30):
        group.submit(1, make_message("b", seq, seq, 1))
        group.advance(11)
        assert group.peers[0].state.log.last.index - group.peers[0].state.upto.written <= 4


def sent_to(group: Group, peer: int) -> list[int]:
    """The rounds that were sent to a peer, in order."""
    ballots = [message for _, receiver, message in group.sent if receiver == peer and isinstance(message, Ballot)]
    return [round_.index for ballot in ballots for round_ in ballot.rounds]


def test_invariant_62_the_bytes_in_flight_to_a_peer_are_limited():
    group = Group(3, rounds_in_flight=64)
    leader = group.elect(0)
    group.advance(100)
    group.drop = lambda sender, receiver, message: sender == 2 and isinstance(message, Vote)
    group.sent.clear()
    text = "x" * 16_000
    for seq in range(1, 1501, 60):
        group.submit(0, *(make_message("a", seq + more, seq + more, text=text) for more in range(60)))
        group.advance(20)
    sent = sent_to(group, 2)
    assert leader.state.log.last.index > sent[-1]
    assert (
        MAX_IN_FLIGHT_BYTES
        <= sum(len(leader.state.log.round(index).encoded) for index in sent)
        < MAX_IN_FLIGHT_BYTES + 1_100_000
    )
    assert sent == sorted(set(sent)), "a slow answer is no reason to send anything again"


def test_invariant_62_a_peer_with_an_unknown_log_gets_no_rounds_before_it_answers():
    group = Group(3)
    leader = group.elect(0)
    group.drop = lambda sender, receiver, message: sender == 1 and isinstance(message, Vote)
    leader.feed(LinkChanged(1, False), LinkChanged(1, True))
    group.sent.clear()
    for seq in range(1, 5):
        group.submit(0, make_message(seq=seq, time=seq))
        group.advance(100)
    assert sent_to(group, 1) == []
    group.drop = lambda sender, receiver, message: False
    group.advance(100)
    assert group.peers[1].state.log.last == leader.state.log.last


def test_invariant_62_a_reply_about_earlier_rounds_does_not_end_a_probe():
    peer = ready_leader()
    for seq in (1, 2):
        propose(peer, make_message(seq=seq, time=seq))
    progress = peer.leader_state.peers[1]
    step(peer, (1, Vote(1, peer.leader_state.request, 2, VoteResult.GAP)))
    assert (progress.next_index, progress.probing) == (3, True)
    step(peer, (1, yes(1, 1, peer.leader_state.request)))
    assert progress.probing, "a heartbeat was answered, which follows a round that was confirmed long ago"
    step(peer, (1, yes(2, 1, peer.leader_state.request)))
    assert not progress.probing


def test_invariant_63_heartbeats_overtake_rounds_in_flight():
    group = Group(3)
    leader = group.elect(0)
    group.drop = lambda sender, receiver, message: isinstance(message, Ballot) and bool(message.rounds)
    group.submit(0, make_message(seq=1))
    group.advance(20)
    out = step(leader, (1, yes(1, 1)))
    group.now = leader.leader_state.heartbeat_at
    out = step(leader)
    heartbeats = [message for _, message in out.early if isinstance(message, Ballot)]
    assert [(ballot.prev_index, ballot.rounds) for ballot in heartbeats] == [(1, ())] * 2
    assert [(ballot.prev_index, ballot.rounds) for _, ballot in out.bulk if isinstance(ballot, Ballot)] == [(2, ())] * 2


def test_invariant_62_a_peer_with_a_busy_link_gets_only_heartbeats():
    group = Group(3)
    leader = group.elect(0)
    leader.feed(LinkBusy(1, True))
    group.sent.clear()
    group.submit(0, make_message(seq=1))
    group.advance(300)
    assert sent_to(group, 1) == []
    assert leader.state.log.decided == 2, "the others are a majority"
    leader.feed(LinkBusy(1, False))
    group.deliver()
    assert sent_to(group, 1) == [2]


def test_a_reply_proves_that_a_link_reported_as_down_works():
    group = Group(3)
    leader = group.elect(0)
    leader.feed(LinkChanged(1, False))
    group.submit(0, make_message(seq=1))
    group.advance(200)
    assert group.peers[1].state.log.last == leader.state.log.last


def test_invariant_69_messages_are_forwarded_once_and_only_while_the_link_has_capacity():
    group = Group(3)
    group.elect(0)
    group.peers[1].feed(LinkBusy(0, True))
    group.sent.clear()
    group.submit(1, *(make_message("b", seq, seq, 1, text="x" * 16_000) for seq in range(1, 41)))
    group.advance(1500)
    assert not [said for said in group.sent if isinstance(said[2], Forward)]
    group.peers[1].feed(LinkBusy(0, False))
    group.advance(300)
    sent = [message.seq for _, _, said in group.sent if isinstance(said, Forward) for message in said.messages]
    assert sent == list(range(1, 41))


def test_invariant_69_no_round_is_proposed_while_the_links_to_a_majority_are_busy():
    group = Group(3)
    leader = group.elect(0)
    leader.feed(LinkBusy(1, True), LinkBusy(2, True))
    for seq in range(1, 5):
        group.submit(0, make_message(seq=seq, time=seq))
        group.advance(30)
    assert leader.state.log.last.index == 1
    leader.feed(LinkBusy(2, False))
    group.advance(30)
    assert leader.state.log.round(2).count == 4, "what came meanwhile is one round"


def test_a_lost_ballot_is_repeated_with_the_heartbeat():
    group = Group(3)
    group.elect(0)
    group.advance(100)
    lost: list[PeerMessage] = []

    def drop(sender, receiver, message):
        if isinstance(message, Ballot) and message.rounds and len(lost) < 2:
            lost.append(message)
            return True
        return False

    group.drop = drop
    group.submit(1, make_message("b", 1, 1, 1))
    group.advance(400)
    assert len(lost) == 2
    assert [peer.state.log.decided for peer in group.peers] == [2, 2, 2]


# --- when a round closes ---


def test_a_round_closes_immediately_if_all_previous_participants_are_present():
    group = Group(3)
    group.elect(0)
    group.submit(1, make_message("b", 1, 1, 1))
    group.submit(2, make_message("c", 1, 2, 2))
    group.advance(30)
    leader = group.peers[0].state
    assert leader.log.round(2).count == 2
    group.submit(1, make_message("b", 2, 3, 1))
    group.deliver()
    assert leader.log.last.index == 2, "node 2 took part in the round before"
    group.submit(2, make_message("c", 2, 4, 2))
    group.deliver()
    assert leader.log.last.index == 3
    group.submit(1, make_message("b", 3, 5, 1))
    group.deliver()
    group.advance(9)
    assert leader.log.last.index == 3
    group.advance(2)
    assert leader.log.last.index == 4, "the window closes a round that nobody else joins"


def test_the_writers_of_split_rounds_are_all_waited_for():
    group = Group(3, writer_turns=0)
    group.elect(0)
    group.submit(1, make_message("b", 1, 1, 1))
    group.submit(2, make_message("c", 1, 2, 2))
    group.advance(30)
    leader = group.peers[0].state
    assert leader.log.last.index == 3
    group.submit(2, make_message("c", 2, 3, 2))
    group.deliver()
    assert leader.log.last.index == 3, "node 1 took part in the same ballot"
    group.submit(1, make_message("b", 2, 4, 1))
    group.deliver()
    assert leader.log.last.index == 5


@pytest.mark.parametrize(
    ("sessions", "is_written", "waits"), [(BUSY_SESSIONS, False, 40), (BUSY_SESSIONS, True, 0), (BUSY_SESSIONS - 1, False, 0)]
)
def test_the_next_round_waits_longer_only_while_one_with_many_sessions_is_under_way(sessions, is_written, waits):
    group = Group(3)
    log = group.elect(0).state.log
    group.submit(0, make_message("first"))
    group.advance(10)
    group.paused = set() if is_written else {1, 2}
    group.submit(0, *(make_message(f"s{number}") for number in range(sessions)))
    group.deliver()
    group.submit(0, make_message("late"))
    began = group.now
    while log.last.sessions.names != ("late",):
        group.advance(1)
    assert group.now - began == waits * MILLISECOND


def stream_behind_an_undecided_round(pieces):
    """Returns a group whose followers are paused, and whose leader has received so many pieces of 64 KiB."""
    group = Group(3)
    group.elect(0)
    group.submit(0, make_message("first"))
    group.advance(10)
    group.paused = {1, 2}
    for first in range(1, 4 * pieces, 4):
        group.submit(0, *(make_message("a", seq, text="x" * 16_384) for seq in range(first, first + 4)))
    return group


def count_streamed_messages(group):
    log = group.peers[0].state.log
    return [log.round(index).count for index in range(3, log.last.index + 1)]


def test_the_pieces_of_a_long_stream_share_rounds_but_wait_no_longer_than_the_window():
    group = stream_behind_an_undecided_round(pieces=11)
    assert count_streamed_messages(group) == [4, 32]
    group.advance(10)
    assert count_streamed_messages(group) == [4, 32, 8]


def test_collected_pieces_are_proposed_as_soon_as_the_vote_is_over():
    group = stream_behind_an_undecided_round(pieces=3)
    assert count_streamed_messages(group) == [4]
    group.paused = set()
    group.deliver()
    assert count_streamed_messages(group) == [4, 8]


def test_a_round_closes_at_its_size_limit():
    group = Group(3, round_messages=3)
    group.elect(0)
    group.submit(0, *(make_message("a", seq, seq) for seq in range(1, 8)))
    assert [group.peers[0].state.log.round(index).count for index in (2, 3)] == [3, 3]


def test_a_ballot_is_voted_on_and_decided():
    group = Group(3)
    group.elect(0)
    group.sent.clear()
    group.submit(0, make_message())
    group.advance(10)
    assert transcript(group, Ballot, Vote) == dedent_transcript("""
        0>1 ballot t1 after r1: r2; decided r1
        0>2 ballot t1 after r1: r2; decided r1
        1>0 yes to r2
        2>0 yes to r2
    """)
