"""Rule 57: what a leader says of itself is confirmed by a majority after it was asked (`Leader.ask`)."""

import pytest

from node_runtime.protocol.messages import Ballot, No, Vote
from tests.scenarios.harness import MILLI, Group, step


def beats(group: Group) -> int:
    """How often the leader has sent ballots to node 1."""
    return sum(receiver == 1 and isinstance(message, Ballot) for _, receiver, message in group.said)


def test_rule_57_a_leader_is_confirmed_by_a_round_trip_after_the_question():
    group = Group(5)
    leader = group.elect(0)
    number = leader.leading.ask()
    assert leader.leading.confirmed < number, "what was answered before the question proves nothing"
    leader.feed()
    assert leader.leading.confirmed < number, "the ballots are under way"
    group.deliver()
    assert leader.leading.confirmed >= number


def test_rule_57_without_a_majority_nothing_is_confirmed():
    group = Group(5)
    leader = group.elect(0)
    group.drop = lambda sender, receiver, message: bool({2, 3, 4} & {sender, receiver})
    number = leader.leading.ask()
    group.advance(300)
    assert leader.leading.confirmed < number


def test_rule_57_a_leader_replaced_during_a_pause_is_never_confirmed():
    group = Group(3)
    old = group.elect(0)
    role = old.leading
    group.asleep.add(0)
    group.advance(3000)
    assert group.leaders == [0, 1]
    number = role.ask()
    group.asleep.clear()
    group.advance(500)
    assert group.leaders == [1]
    assert role.confirmed < number


def test_rule_57_a_reply_to_an_older_ballot_does_not_confirm_the_leader():
    leader = Group(3).elect(0)
    before = leader.leading.request
    number = leader.leading.ask()
    index = leader.state.log.last.index
    step(leader, (1, Vote(1, before, index, No.YES)))
    assert leader.leading.confirmed < number
    step(leader, (1, Vote(1, number, index, No.YES)))
    assert leader.leading.confirmed >= number


def test_rule_57_a_single_node_confirms_itself():
    group = Group(1)
    group.advance(1000)
    leading = group.peers[0].leading
    assert leading.confirmed >= leading.ask()


@pytest.mark.parametrize("questions", [1, 1000])
def test_concurrent_questions_share_a_round_trip(questions):
    group = Group(3)
    leader = group.elect(0)
    group.now += MILLI
    group.said.clear()
    for _ in range(questions):
        leader.leading.ask()
        leader.feed()
    assert beats(group) == 1
    group.deliver()
    last = leader.leading.ask()
    leader.feed()
    group.deliver()
    assert leader.leading.confirmed >= last
    assert beats(group) <= 3
