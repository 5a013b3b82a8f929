"""Invariant 66: while a disk is at work nobody can be heard or can answer, so that time counts against nobody."""

from node_runtime.core.state import Candidate, Follower, Leader
from node_runtime.core.steps import Persisted
from node_runtime.protocol.messages import VoteReply, VoteRequest
from tests.scenarios.harness import MILLISECOND, Group, Peer, heartbeat, single_node, step
from tests.support.node_builders import make_log

SLOW = Persisted(0, 0, 1000 * MILLISECOND)
QUICK = Persisted(0, 0, 1 * MILLISECOND)


def candidate(nodes: int = 3) -> Peer:
    """A node that stands in term 1; its own disk is quick."""
    peer = single_node(nodes=nodes)
    peer.group.now += 5000 * MILLISECOND
    step(peer)
    step(peer, *((voter, VoteReply(0, 1, True, True)) for voter in range(1, nodes)))
    assert peer.state.term == 1
    return peer


def asks(peer: Peer, after: int) -> list[VoteRequest]:
    """What a node asks for when so many milliseconds have passed."""
    peer.group.now += after * MILLISECOND
    return [message for _, message in step(peer).early if isinstance(message, VoteRequest)]


def test_invariant_66_a_candidate_waits_from_when_its_request_has_left_and_as_long_as_voters_need():
    peer = candidate()
    peer.core.step(peer.group.now + 1000 * MILLISECOND, [SLOW])
    assert asks(peer, after=1000 + 1000 + 399) == []
    assert asks(peer, after=401) != []


def test_invariant_66_a_vote_counts_however_long_the_voters_disk_takes():
    peer = candidate()
    for _ in range(5):
        assert asks(peer, after=800) == [VoteRequest(2, 0, 0, pre=True)] * 2, "it asks whether it could win the next term"
    step(peer, (1, VoteReply(1, 1, False, True)))
    assert isinstance(peer.state.role, Leader)
    assert peer.state.term == 1


def test_invariant_66_a_late_vote_counts_only_while_its_candidate_stands():
    """It followed a leader of the term meanwhile; who led a term may never take it a second time."""
    peer = candidate()
    step(peer, (2, heartbeat(make_log([]), 1)))
    asks(peer, after=5000)
    step(peer, (1, VoteReply(1, 1, False, True)))
    assert isinstance(peer.state.role, Candidate)


def test_invariant_66_who_has_voted_encourages_nobody_else_before_the_winner_could_be_heard():
    peer = single_node()
    step(peer, (1, VoteRequest(1, 0, 0, pre=False)))
    peer.core.step(peer.group.now + 1000 * MILLISECOND, [SLOW])
    for after, granted in ((1000, False), (1399, False), (2, True)):
        peer.group.now += after * MILLISECOND
        assert (2, VoteReply(1, 2, True, granted)) in step(peer, (2, VoteRequest(2, 0, 0, pre=True))).early


def test_invariant_66_a_follower_with_a_slow_disk_is_patient_until_its_disk_is_quick_again():
    peer = single_node()
    step(peer, (1, heartbeat(make_log([]), 1)))
    peer.core.step(peer.group.now, [SLOW])
    assert asks(peer, after=2399) == []
    assert isinstance(peer.state.role, Follower)
    assert peer.core.step(peer.group.now, [QUICK]).early == [(node, VoteRequest(2, 0, 0, pre=True)) for node in (1, 2)]


def test_invariant_66_a_leader_gives_the_others_as_long_as_its_own_disk_takes():
    group = Group(3)
    leader = group.elect(0)
    group.now += 2500 * MILLISECOND
    leader.core.step(group.now, [SLOW])
    assert isinstance(leader.state.role, Leader)
    group.now += 2500 * MILLISECOND
    leader.core.step(group.now, [])
    assert not isinstance(leader.state.role, Leader), "but not for ever"


def test_invariant_66_a_node_that_was_paused_in_an_fsync_does_not_wait_for_an_hour():
    peer = single_node()
    peer.core.step(peer.group.now, [Persisted(0, 0, 3600 * 1000 * MILLISECOND)])
    assert asks(peer, after=5000) != []
