"""Invariant 57: what a leader says of itself is confirmed by a majority after it was asked (`Leader.request_confirmation`)."""

import pytest

from node_runtime.protocol.messages import Ballot, Vote, VoteResult
from tests.scenarios.harness import MILLISECOND, Group, step


def beats(group: Group) -> int:
    """How often the leader has sent ballots to node 1."""
    return sum(receiver == 1 and isinstance(message, Ballot) for _, receiver, message in group.sent)


def test_invariant_57_a_leader_is_confirmed_by_a_round_trip_after_the_question():
    group = Group(5)
    leader = group.elect(0)
    number = leader.leader_state.request_confirmation()
    assert leader.leader_state.confirmed_request < number, "what was answered before the question proves nothing"
    leader.feed()
    assert leader.leader_state.confirmed_request < number, "the ballots are under way"
    group.deliver()
    assert leader.leader_state.confirmed_request >= number


def test_invariant_57_without_a_majority_nothing_is_confirmed():
    group = Group(5)
    leader = group.elect(0)
    group.drop = lambda sender, receiver, message: bool({2, 3, 4} & {sender, receiver})
    number = leader.leader_state.request_confirmation()
    group.advance(300)
    assert leader.leader_state.confirmed_request < number


def test_invariant_57_a_leader_replaced_during_a_pause_is_never_confirmed():
    group = Group(3)
    old = group.elect(0)
    role = old.leader_state
    group.paused.add(0)
    group.advance(3000)
    assert group.leaders == [0, 1]
    number = role.request_confirmation()
    group.paused.clear()
    group.advance(500)
    assert group.leaders == [1]
    assert role.confirmed_request < number


def test_invariant_57_a_reply_to_an_older_ballot_does_not_confirm_the_leader():
    leader = Group(3).elect(0)
    before = leader.leader_state.request
    number = leader.leader_state.request_confirmation()
    index = leader.state.log.last.index
    step(leader, (1, Vote(1, before, index, VoteResult.YES)))
    assert leader.leader_state.confirmed_request < number
    step(leader, (1, Vote(1, number, index, VoteResult.YES)))
    assert leader.leader_state.confirmed_request >= number


def test_invariant_57_a_single_node_confirms_itself():
    group = Group(1)
    group.advance(1000)
    leading = group.peers[0].leader_state
    assert leading.confirmed_request >= leading.request_confirmation()


@pytest.mark.parametrize("questions", [1, 1000])
def test_concurrent_questions_share_a_round_trip(questions):
    group = Group(3)
    leader = group.elect(0)
    group.now += MILLISECOND
    group.sent.clear()
    for _ in range(questions):
        leader.leader_state.request_confirmation()
        leader.feed()
    assert beats(group) == 1
    group.deliver()
    last = leader.leader_state.request_confirmation()
    leader.feed()
    group.deliver()
    assert leader.leader_state.confirmed_request >= last
    assert beats(group) <= 3
