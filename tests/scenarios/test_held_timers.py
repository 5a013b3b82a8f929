"""Election timers that the operator holds, releases and makes expire."""

from node_runtime.core.steps import ForceTimeout, HoldTimer
from node_runtime.status import check_health
from tests.scenarios.harness import Group


def held_group(nodes=3):
    """Node 0 leads term 1, and all timers are held."""
    group = Group(nodes)
    group.elect(0)
    for peer in group.peers:
        peer.feed(HoldTimer(is_held=True))
    return group


def isolate(group, node):
    group.drop = lambda sender, receiver, _: node in (sender, receiver)


def terms(group):
    return [peer.state.term for peer in group.peers]


def test_with_held_timers_no_election_begins_and_no_leader_steps_down():
    group = held_group()
    isolate(group, 0)
    group.advance(20_000)
    assert (group.leaders, terms(group)) == ([0], [1, 1, 1])
    assert all(peer.core.deadline() > group.now for peer in group.peers), "a held node does not spin"


def test_a_held_node_that_does_not_hear_its_leader_is_not_healthy():
    group = held_group()
    group.advance(5_000)
    assert check_health(group.peers[1].state) == (True, "")
    isolate(group, 0)
    group.advance(5_000)
    assert check_health(group.peers[1].state) == (False, "the leader, node 0, is silent")
    assert not check_health(group.peers[0].state)[0]


def test_the_node_that_is_made_to_time_out_wins_while_the_old_leader_goes_on():
    group = held_group()
    isolate(group, 0)
    group.advance(5_000)
    group.peers[2].feed(ForceTimeout())
    group.advance(5_000)
    assert (group.leaders, terms(group)) == ([0, 2], [1, 2, 2])
    elections = [(event["pre"], event["forced"]) for event in group.peers[2].events if event["event"] == "election"]
    assert elections == [(True, True), (False, False)]


def test_a_forced_timeout_does_not_depose_a_leader_that_is_heard():
    group = held_group()
    group.peers[1].feed(ForceTimeout())
    assert group.peers[1].state.role.pre_votes is not None
    group.advance(5_000)
    assert (group.leaders, terms(group), group.peers[1].state.role.leader) == ([0], [1, 1, 1], 0)


def test_a_leader_that_is_made_to_time_out_steps_down_and_released_timers_elect_another():
    group = held_group()
    group.peers[0].feed(ForceTimeout())
    group.advance(5_000)
    assert (group.leaders, terms(group)) == ([], [1, 1, 1])
    for peer in group.peers:
        peer.feed(HoldTimer(is_held=False))
    group.advance(5_000)
    assert len(group.leaders) == 1
