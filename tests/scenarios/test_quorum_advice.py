"""A node advises `votesync recover` only when it has been without a leader for longer than is normal."""

from node_runtime.status import has_lost_quorum
from tests.scenarios.harness import Group


def test_a_node_that_loses_its_majority_advises_after_a_few_election_timeouts():
    group = Group(3)
    survivor = group.elect(0)
    group.advance(100)
    group.paused = {1, 2}
    group.advance(2500)
    assert survivor.state.role.leader is None
    assert not has_lost_quorum(survivor.state, started_at=0)
    group.advance(2500)
    assert has_lost_quorum(survivor.state, started_at=0)

    group.paused = set()
    group.advance(3000)
    assert not has_lost_quorum(survivor.state, started_at=0)


def test_a_node_that_has_just_started_gives_the_others_time_to_start():
    group = Group(3)
    group.paused = {1, 2}
    group.advance(9000)
    assert not has_lost_quorum(group.peers[0].state, started_at=0)
    group.advance(2000)
    assert has_lost_quorum(group.peers[0].state, started_at=0)


def test_a_node_that_waits_to_be_added_does_not_advise_recovery():
    group = Group(4, first=3)
    group.elect(0)
    group.advance(11_000)
    assert group.peers[3].state.role.leader is None
    assert not has_lost_quorum(group.peers[3].state, started_at=0)
