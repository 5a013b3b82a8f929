"""Invariants 29 to 33: who may disturb a leader, when a leader steps down, and progress with partial connectivity."""

from itertools import combinations, permutations

import pytest

from node_runtime.core.state import Candidate, Follower, Leader
from node_runtime.protocol.messages import Ballot, PeerMessage, Vote, VoteReply, VoteRequest, VoteResult
from tests.scenarios.harness import MILLISECOND, Group, heartbeat, single_node, step
from tests.scenarios.transcript import dedent_transcript, transcript
from tests.support.node_builders import make_log, make_message

Links = set[tuple[int, int]]


def test_the_messages_of_an_election():
    group = Group(3)
    group.advance(399)
    assert transcript(group, VoteRequest, VoteReply) == dedent_transcript("""
        0>1 would you vote t1? last r0 of t0
        0>2 would you vote t1? last r0 of t0
        1>0 yes t0
        2>0 yes t0
        0>1 vote t1? last r0 of t0
        0>2 vote t1? last r0 of t0
        1>0 yes t1
        2>0 yes t1
    """)
    assert group.leaders == [0]


def test_candidates_that_split_the_votes_wait_for_different_times():
    waits = []
    for node in (0, 1):
        peer = single_node(node)
        peer.group.now = 1000 * MILLISECOND
        step(peer)
        assert isinstance(peer.state.role, Candidate)
        waits.append(peer.deadline - peer.group.now)
    assert waits == [400 * MILLISECOND, 420 * MILLISECOND], "drawn again by each node"


# --- PreVote ---


def test_invariant_29_a_pre_vote_changes_no_term_no_vote_and_no_timer():
    peer = single_node(term=4)
    before = peer.deadline
    peer.group.now += 10 * MILLISECOND
    out = step(peer, (1, VoteRequest(5, 9, 9, pre=True)))
    assert out.early == [(1, VoteReply(4, 5, True, True))]
    assert (out.hard_states, peer.state.term, peer.state.voted_for) == ([], 4, None)
    assert peer.deadline == before
    assert step(peer, (2, VoteRequest(5, 9, 9, pre=True))).early == [(2, VoteReply(4, 5, True, True))]


def test_invariant_29_a_node_that_cannot_win_does_not_raise_its_term():
    group = Group(3)
    group.elect(0)
    group.drop = lambda sender, receiver, message: 2 in (sender, receiver)
    group.advance(20_000)
    assert isinstance(group.peers[2].state.role, Candidate)
    assert [peer.state.term for peer in group.peers] == [1, 1, 1]
    group.drop = lambda sender, receiver, message: False
    group.advance(500)
    assert group.leaders == [0]
    assert isinstance(group.peers[2].state.role, Follower)
    assert group.peers[2].state.term == 1, "it comes back without a disturbance"


def test_invariant_29_no_pre_vote_for_the_current_term():
    peer = single_node(term=5)
    assert step(peer, (1, VoteRequest(5, 9, 9, pre=True))).early == [(1, VoteReply(5, 5, True, False))]


@pytest.mark.parametrize("order", [1, -1], ids=["pre-vote first", "pre-vote last"])
@pytest.mark.parametrize(
    ("message", "term", "voted_for"),
    [(VoteRequest(5, 0, 0, pre=False), 5, 2), (VoteReply(7, 5, True, False), 7, None)],
    ids=["a rival asks for votes", "a refusal has a higher term"],
)
def test_invariant_29_a_won_pre_vote_does_not_count_for_a_later_term(order, message, term, voted_for):
    peer = single_node(term=4)
    peer.group.now = peer.deadline
    step(peer)
    step(peer, *[(1, VoteReply(4, 5, True, True)), (2, message)][::order])
    assert (type(peer.state.role), peer.state.term, peer.state.voted_for) == (Follower, term, voted_for)


@pytest.mark.parametrize("order", [1, -1], ids=["pre-vote first", "pre-vote last"])
def test_invariant_29_a_candidate_that_a_late_vote_elects_ignores_its_won_pre_vote(order):
    peer = single_node(term=4)
    peer.group.now = peer.deadline
    step(peer)
    step(peer, (1, VoteReply(4, 5, True, True)))
    peer.group.now = peer.deadline
    step(peer)
    step(peer, *[(1, VoteReply(5, 6, True, True)), (2, VoteReply(5, 5, False, True))][::order])
    assert (type(peer.state.role), peer.state.term) == (Leader, 5)


# --- CheckQuorum ---


def test_invariant_30_a_leader_without_contact_to_a_majority_steps_down():
    group = Group(5)
    leader = group.elect(0)
    group.advance(100)
    group.drop = lambda sender, receiver, message: receiver == 0 and sender != 1
    group.advance(700)
    assert isinstance(leader.state.role, Leader)
    group.advance(700)
    assert not isinstance(leader.state.role, Leader)
    assert [event["event"] for event in leader.events if event["event"] == "step_down"] == ["step_down"]


def test_invariant_30_a_leader_with_contact_to_a_majority_stays():
    group = Group(5)
    leader = group.elect(0)
    group.drop = lambda sender, receiver, message: bool({3, 4} & {sender, receiver})
    group.advance(10_000)
    assert leader.state.term == 1
    assert group.leaders == [0]


# --- stickiness ---


def test_invariant_31_a_node_with_a_live_leader_ignores_vote_requests():
    peer = single_node()
    step(peer, (1, heartbeat(make_log([]), 1)))
    peer.group.now += 399 * MILLISECOND
    for pre in (True, False):
        out = step(peer, (2, VoteRequest(7, 9, 9, pre)))
        assert out.early == [(2, VoteReply(1, 7, pre, False))]
        assert (peer.state.term, out.hard_states) == (1, [])
    peer.group.now += 2 * MILLISECOND
    out = step(peer, (2, VoteRequest(7, 9, 9, pre=False)))
    assert out.early == [(2, VoteReply(7, 7, False, True))]


def test_invariant_31_a_vote_request_alone_does_not_unseat_a_leader():
    group = Group(3)
    leader = group.elect(0)
    step(leader, (2, VoteRequest(9, 9, 9, pre=False)))
    assert isinstance(leader.state.role, Leader)
    assert leader.state.term == 1


def test_invariant_31_a_node_with_a_higher_term_is_not_stuck():
    """Its term came from an election that nobody else noticed: the leader learns it from the answer to its heartbeat."""
    group = Group(3)
    group.elect(0)
    group.restart(2, hard=group.peers[2].hard.__class__(9, 2, False))
    group.advance(3000)
    assert len(group.leaders) == 1
    assert {peer.state.term for peer in group.peers} == {group.peers[2].state.term}
    assert group.peers[2].state.term >= 10
    group.submit(2, make_message("c", 1, 1, 2))
    group.advance(500)
    assert [peer.state.log.sessions.last_seq("c") for peer in group.peers] == [1, 1, 1]


def test_invariant_31_an_outdated_ballot_and_pre_vote_are_answered():
    peer = single_node(term=9)
    out = step(peer, (1, heartbeat(make_log([]), 2)), (2, VoteRequest(3, 0, 0, pre=True)))
    assert out.replies == [(1, Vote(9, 1, 0, VoteResult.STALE_TERM))]
    assert out.early == [(2, VoteReply(9, 3, True, False))]


# --- partial links ---


def only(links: Links) -> Group:
    """Three nodes that worked, when all links but these break."""
    group = Group(3)
    group.elect(0)
    group.submit(0, make_message("a", 1))
    group.advance(100)
    group.drop = lambda sender, receiver, message: (sender, receiver) not in links
    return group


ALL_LINKS = list(permutations(range(3), 2))
GRAPHS: list[Links] = [set(links) for count in range(7) for links in combinations(ALL_LINKS, count)]


def pairs(links: Links, nodes: int) -> list[tuple[int, int]]:
    """Who hears whom both ways."""
    return [(one, other) for one in range(nodes) for other in range(one) if {(one, other), (other, one)} <= links]


@pytest.mark.parametrize("links", GRAPHS, ids=lambda links: " ".join(f"{a}>{b}" for a, b in sorted(links)) or "none")
def test_invariant_32_three_nodes_make_progress_whenever_their_links_allow(links):
    """Two that hear each other are a majority: one of them leads and their messages are decided and written."""
    group = only(links)
    group.advance(3000)
    able = pairs(links, 3)
    term = max(peer.state.term for peer in group.peers)
    for one in {node for pair in able for node in pair}:
        group.submit(one, make_message(f"s{one}", 1, 1, one))
    group.advance(4000)
    if not able:
        assert group.leaders == []
        return
    assert len(group.leaders) == 1
    assert any(group.leaders[0] in pair for pair in able)
    near = {group.leaders[0]} | {node for pair in able if group.leaders[0] in pair for node in pair}
    for one in near:
        assert f"client s{one} ".encode() in group.file, f"node {one}'s message is written"
    assert max(peer.state.term for peer in group.peers) <= term + 1, "no endless elections"


FIVE: dict[str, list[tuple[int, int]]] = {
    "bridge: two islands that share one node": [(0, 1), (0, 2), (1, 2), (2, 3), (2, 4), (3, 4)],
    "ring": [(0, 1), (1, 2), (2, 3), (3, 4), (4, 0)],
    "chain": [(0, 1), (1, 2), (2, 3), (3, 4)],
    "star with the leader at a tip": [(2, 0), (2, 1), (2, 3), (2, 4)],
    "quorum of three": [(2, 3), (3, 4), (2, 4)],
}


@pytest.mark.parametrize("shape", FIVE)
def test_invariant_32_five_nodes_with_partial_links_make_progress(shape):
    links = {pair for one, other in FIVE[shape] for pair in ((one, other), (other, one))}
    group = Group(5)
    group.elect(0)
    group.advance(100)
    group.drop = lambda sender, receiver, message: (sender, receiver) not in links
    group.advance(6000)
    assert len(group.leaders) == 1
    leader = group.leaders[0]
    assert sum(leader in pair for pair in pairs(links, 5)) >= 2
    group.submit(leader, make_message("x", 1, 1, leader))
    group.advance(1000)
    assert (b"client x " in group.file) is True


def test_a_dead_leader_is_replaced_and_nothing_is_lost():
    group = Group(5)
    group.elect(0)
    group.submit(1, make_message("b", 1, 1, 1))
    group.advance(100)
    group.paused.add(0)
    group.advance(2000)
    assert [leader for leader in group.leaders if leader != 0] == [1]
    group.submit(1, make_message("b", 2, 2, 1))
    group.advance(500)
    assert [row[2] for row in group.peers[1].acks] == [1, 2]
    group.paused.clear()
    group.advance(500)
    assert group.leaders == [1]
    assert group.peers[0].state.log.last == group.peers[1].state.log.last


def test_invariant_33_a_leader_with_a_blocked_loop_sends_no_heartbeat():
    group = Group(3)
    group.elect(0)
    group.paused.add(0)
    group.sent.clear()
    group.advance(300)
    assert not [said for said in group.sent if isinstance(said[2], Ballot)]


def test_two_nodes_need_each_other():
    group = Group(2)
    group.elect(0)
    group.drop = lambda sender, receiver, message: True
    group.advance(3000)
    assert group.leaders == []
    group.drop = lambda sender, receiver, message: False
    group.advance(3000)
    assert len(group.leaders) == 1


def test_one_node_alone_is_a_cluster():
    group = Group(1)
    group.advance(1000)
    group.submit(0, make_message())
    group.advance(20)
    assert [row[2:] for row in group.peers[0].acks] == [(1, 2, 0)]


def drop_requests(sender: int, receiver: int, message: PeerMessage) -> bool:
    return isinstance(message, VoteRequest) and not message.pre


def test_an_election_without_a_winner_is_repeated():
    group = Group(3)
    group.drop = drop_requests
    group.advance(3000)
    assert group.leaders == []
    group.drop = lambda sender, receiver, message: False
    group.advance(3000)
    assert len(group.leaders) == 1
