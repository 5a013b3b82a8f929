"""Invariants 1 to 8: terms, votes, and what has to be durable before it is sent; a single core gets chosen inputs."""

from dataclasses import fields

import pytest

from node_runtime.core import election
from node_runtime.core.state import Candidate, Follower, Leader
from node_runtime.core.steps import Output, Persisted, Submitted
from node_runtime.protocol.messages import (
    GENESIS,
    Forward,
    Grant,
    HardState,
    PeerMessage,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    VoteResult,
    Written,
)
from tests.scenarios.harness import MILLISECOND, Group, Peer, heartbeat, single_node, step
from tests.support.node_builders import make_log, make_message, make_noops


def ask(term: int, last_term: int = 0, last_index: int = 0) -> VoteRequest:
    return VoteRequest(term, last_term, last_index, pre=False)


def late(peer: Peer, millis: int = 5000) -> Peer:
    """Its election deadline has passed long ago."""
    peer.group.now += millis * MILLISECOND
    return peer


def candidate(nodes: int = 3) -> Peer:
    """A node that stands in term 1 and has only its own vote."""
    peer = late(single_node(nodes=nodes))
    step(peer)
    step(peer, *((voter, VoteReply(0, 1, True, True)) for voter in range(1, nodes)))
    assert isinstance(peer.state.role, Candidate)
    assert (peer.state.term, peer.state.role.pre_votes) == (1, None)
    return peer


def leader_of(peer: Peer) -> Peer:
    """It has won: the others have voted; its no-op is neither durable nor sent to anybody yet."""
    step(peer, *((voter, VoteReply(1, 1, False, True)) for voter in peer.state.peers))
    assert isinstance(peer.state.role, Leader)
    return peer


def test_invariant_01_the_output_saves_before_it_sends():
    order = [field.name for field in fields(Output)]
    assert order[:10] == [
        "contacts",
        "hard_states",
        "early",
        "bulk",
        "install",
        "rounds",
        "replies",
        "copies",
        "writes",
        "compare",
    ]


def test_invariant_01_a_vote_is_saved_before_it_is_sent():
    out = step(single_node(), (1, ask(3)))
    assert out.hard_states[-1] == HardState(3, 1)
    assert out.early == [(1, VoteReply(3, 3, False, True))]


def test_invariant_01_a_term_is_saved_before_a_rejection_is_sent():
    out = step(single_node(journal=make_noops(2), term=2), (1, ask(7, 1, 9)))
    assert out.hard_states[-1] == HardState(7, None)
    assert out.early == [(1, VoteReply(7, 7, False, False))]


def test_invariant_01_a_candidates_own_vote_is_saved_before_it_requests_others():
    peer = late(single_node())
    step(peer)
    out = step(peer, (1, VoteReply(0, 1, True, True)))
    assert out.hard_states == [HardState(1, 0)]
    assert out.early == [(node, ask(1)) for node in (1, 2)]


def test_invariant_01_a_vote_for_rounds_waits_for_the_journal():
    rounds = make_noops(1, 1)
    out = step(single_node(), (1, heartbeat(make_log([]), 1, *rounds)))
    assert out.rounds == rounds
    assert out.early == []
    assert out.replies == [(1, Vote(1, 1, 2, VoteResult.YES))]


def test_invariant_02_one_vote_per_term():
    peer = single_node()
    step(peer, (1, ask(3)))
    assert step(peer, (2, ask(3))).early == [(2, VoteReply(3, 3, False, False))]
    assert step(peer, (1, ask(3))).early == [(1, VoteReply(3, 3, False, True))], "the same candidate may ask again"


def test_invariant_02_stepping_down_in_the_same_term_does_not_clear_the_vote():
    peer = candidate()
    step(peer, (1, heartbeat(make_log([]), 1)))
    assert isinstance(peer.state.role, Follower)
    late(peer)
    step(peer)
    assert peer.state.voted_for == 0
    assert step(peer, (2, ask(1))).early == [(2, VoteReply(1, 1, False, False))]


def test_invariant_02_a_vote_survives_a_restart():
    group = Group(3)
    voter = group.peers[1]
    voter.execute(step(voter, (0, ask(4))))
    again = group.restart(1)
    assert step(again, (2, ask(4))).early == [(2, VoteReply(4, 4, False, False))]
    assert step(again, (0, ask(4))).early == [(0, VoteReply(4, 4, False, True))]


@pytest.mark.parametrize(
    ("last_term", "last_index", "granted"),
    [(3, 2, True), (3, 3, True), (4, 1, True), (3, 1, False), (2, 9, False)],
)
def test_invariant_03_no_vote_for_a_candidate_with_an_older_log(last_term, last_index, granted):
    for pre in (True, False):
        peer = single_node(journal=make_noops(1, 3), term=3)
        out = step(peer, (1, VoteRequest(9, last_term, last_index, pre)))
        assert [message.granted for _, message in out.early if isinstance(message, VoteReply)] == [granted]


def test_invariant_04_a_double_vote_counts_once():
    peer = candidate(nodes=5)
    step(peer, *[(1, VoteReply(1, 1, False, True))] * 3)
    assert isinstance(peer.state.role, Candidate)
    step(peer, (2, VoteReply(1, 1, False, True)))
    assert isinstance(peer.state.role, Leader)


def test_invariant_04_the_vote_of_an_unknown_peer_does_not_count():
    peer = candidate()
    step(peer, (7, VoteReply(1, 1, False, True)), (0, VoteReply(1, 1, False, True)))
    assert isinstance(peer.state.role, Candidate)


@pytest.mark.parametrize("reply", [VoteReply(1, 0, False, True), VoteReply(0, 1, True, True), VoteReply(1, 1, False, False)])
def test_invariant_04_only_a_yes_of_the_current_term_counts_as_a_vote(reply):
    peer = candidate()
    step(peer, (1, reply), (2, reply))
    assert isinstance(peer.state.role, Candidate)
    assert peer.state.role.pre_votes is None


def test_invariant_04_a_repeated_acknowledgement_counts_once():
    peer = leader_of(candidate(nodes=5))
    step(peer, *[(1, Vote(1, 1, 1, VoteResult.YES))] * 4)
    peer.core.step(peer.group.now, [Persisted(1, 1)])
    assert peer.state.log.decided == 0
    step(peer, (7, Vote(1, 1, 1, VoteResult.YES)))
    assert peer.state.log.decided == 0
    step(peer, (2, Vote(1, 1, 1, VoteResult.YES)))
    assert peer.state.log.decided == 1


def test_invariant_05_a_term_never_decreases():
    peer = single_node(term=8)
    for message in (ask(3), heartbeat(make_log([]), 3), VoteReply(3, 3, False, True), Vote(3, 1, 0, VoteResult.YES)):
        out = step(peer, (1, message))
        assert (peer.state.term, out.hard_states) == (8, [])
    with pytest.raises(AssertionError, match="invariant 5"):
        election.become_follower(peer.state, 7, 1, "")


OF_A_PEER: list[PeerMessage] = [
    ask(9),
    VoteReply(9, 1, True, False),
    heartbeat(make_log([]), 9),
    Vote(9, 1, 0, VoteResult.YES),
    Forward(9, ()),
    Grant(9, 1, GENESIS, 0, 0, frozenset()),
    Written(9, 1, GENESIS, 0, 0, True),
    TurnRefused(9, 1, 0, 0, False),
]


@pytest.mark.parametrize("message", OF_A_PEER, ids=lambda message: type(message).__name__)
def test_invariant_06_a_higher_term_in_any_message_is_adopted_and_saved(message):
    peer = candidate()
    out = step(peer, (1, message))
    assert isinstance(peer.state.role, Follower)
    assert peer.state.term == 9
    assert out.hard_states[0] == HardState(9, None)


def test_invariant_06_messages_of_a_lower_term_are_ignored_but_a_stale_leader_is_answered():
    peer = single_node(term=5)
    stale = heartbeat(make_log([]), 3, *make_noops(3))
    out = step(peer, (1, stale))
    assert out.replies == [(1, Vote(5, 1, 0, VoteResult.STALE_TERM))]
    assert (peer.state.role.leader, peer.state.log.last.index, out.rounds) == (None, 0, [])


def test_invariant_06_a_stale_leader_steps_down_when_answered():
    peer = leader_of(candidate())
    step(peer, (2, Vote(5, 1, 0, VoteResult.STALE_TERM)))
    assert isinstance(peer.state.role, Follower)
    assert peer.state.term == 5


def test_invariant_06_a_reply_of_an_older_term_is_ignored():
    peer = single_node(term=1)
    late(peer)
    step(peer)
    step(peer, (1, VoteReply(1, 2, True, True)))
    step(peer, (1, VoteReply(2, 2, False, True)))
    assert isinstance(peer.state.role, Leader)
    step(peer, (1, Vote(1, 1, 1, VoteResult.YES)))
    assert peer.leader_state.peers[1].match_index == 0


@pytest.mark.parametrize(
    "message",
    [
        VoteRequest(1, 0, 0, pre=True),  # granted, but only asked for
        VoteRequest(1, 0, 0, pre=False),  # refused: behind
        heartbeat(make_log([]), 0),  # a stale leader
        Vote(1, 1, 0, VoteResult.YES),
        Forward(1, (make_message(),)),
    ],
    ids=["pre-vote", "refused vote", "stale ballot", "vote", "forward"],
)
def test_invariant_07_no_other_message_resets_the_election_timer(message):
    peer = single_node(journal=make_noops(1), term=1)
    before = peer.deadline
    peer.group.now += 100 * MILLISECOND
    step(peer, (1, message))
    assert peer.deadline == before


@pytest.mark.parametrize("message", [ask(1), heartbeat(make_log([]), 1)], ids=["granted vote", "ballot"])
def test_invariant_07_a_granted_vote_and_the_leaders_messages_reset_the_election_timer(message):
    peer = single_node()
    before = peer.deadline
    peer.group.now += 100 * MILLISECOND
    step(peer, (1, message))
    assert peer.deadline > before


def test_invariant_08_the_leader_counts_its_own_copy_only_once_it_is_durable():
    peer = leader_of(candidate())
    step(peer, (1, Vote(1, 1, 1, VoteResult.YES)))
    assert peer.state.log.decided == 0
    peer.core.step(peer.group.now, [Persisted(1, 1)])
    assert peer.state.log.decided == 1


def test_invariant_08_the_others_may_hold_a_round_before_the_leader_does():
    peer = leader_of(candidate())
    step(peer, (1, Vote(1, 1, 1, VoteResult.YES)), (2, Vote(1, 1, 1, VoteResult.YES)))
    assert peer.state.log.decided == 1
    assert peer.state.upto.persisted == 0


def test_invariant_08_ballots_are_sent_during_the_leaders_own_fsync():
    peer = leader_of(candidate())
    peer.core.step(peer.group.now, [Persisted(1, 1)])
    step(peer, (1, Vote(1, 1, 1, VoteResult.YES)), (2, Vote(1, 1, 1, VoteResult.YES)))
    peer.core.step(peer.group.now, [Submitted([make_message()], "x")])
    peer.group.now += 10 * MILLISECOND
    out = step(peer)
    assert [round_.index for round_ in out.rounds] == [2]
    assert [node for node, _ in out.bulk] == [1, 2]
    assert out.replies == []


def test_invariant_21_a_node_with_a_damaged_journal_neither_votes_nor_starts_an_election():
    peer = single_node(term=5, recovering=True)
    out = step(peer, (1, ask(6, 9, 9)), (2, VoteRequest(9, 9, 9, pre=True)))
    assert [message.granted for _, message in out.early if isinstance(message, VoteReply)] == [False, False]
    assert step(late(peer)).early == []
    assert isinstance(peer.state.role, Follower)


def test_invariant_21_it_votes_again_once_it_has_a_round_of_the_current_leaders_term():
    peer = single_node(term=5, recovering=True)
    rounds = make_noops(2, 3, 6)
    for count, restored in ((2, False), (3, True)):
        out = step(peer, (1, heartbeat(make_log([]), 6, *rounds[:count])))
        assert peer.state.recovering, "not before it is durable"
        last = out.rounds[-1]
        ((_, vote),) = out.replies
        assert isinstance(vote, Vote)
        assert vote.index < last.index, "the leader counts on its next vote from that round on"
        out = peer.core.step(peer.group.now, [Persisted(last.index, last.term)])
        assert peer.state.recovering is not restored
    assert out.hard_states[-1] == HardState(6, None, False)


def test_invariant_04_messages_of_an_unknown_peer_are_ignored():
    peer = single_node()
    for sender in (0, 3, 77):
        out = step(peer, (sender, heartbeat(make_log([]), 1, *make_noops(1))), (sender, ask(4)))
        assert (out.early, out.replies, out.rounds, out.hard_states) == ([], [], [], [])
    assert (peer.state.term, peer.state.role.leader) == (0, None)
