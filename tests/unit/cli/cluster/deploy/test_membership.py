"""Which change of members `up` asks for next."""

from tests.support.rollouts import members
from votesync_cli.cluster.deploy.membership import next_member_change, replacement_risk
from votesync_cli.cluster.engines.base import NodeStatus

WANTED = {node: f"node:{node}" for node in range(3)}


def asked(*args, **more):
    step = next_member_change(*args, **more)
    return None if step is None else step.request


def test_nothing_is_asked_where_the_members_are_as_wanted():
    assert asked(members(0, 1, 2), WANTED) is None


def test_nodes_come_before_others_go():
    assert asked(members(0, 3), WANTED) == {"op": "members", "add": {"node": 1, "address": "node:1"}}
    assert asked(members(0, 3, learner=1), WANTED) == {"op": "members"}, "one at a time"
    assert asked(members(0, 1, 2, 3), WANTED) == {"op": "members", "remove": 3}


def test_a_leader_hands_over_to_a_node_that_can_lead_before_it_goes():
    now = members(0, 1, 2, 3, leader=3)
    assert asked(now, WANTED) == {"op": "lead", "node": 0}
    assert asked(now, WANTED, cannot_lead={0}) == {"op": "lead", "node": 1}


def test_a_lost_journal_goes_before_its_successor_comes():
    assert asked(members(0, 1, 2), WANTED, lost=[2]) == {"op": "members", "remove": 2}
    assert asked(members(0, 1), WANTED, lost=[2]) == {"op": "members", "add": {"node": 2, "address": "node:2"}}


def test_an_invitation_that_is_no_longer_wanted_is_withdrawn():
    assert asked(members(0, 1, 2) | {"joining": 3}, WANTED) == {"op": "members", "remove": 3}
    assert asked(members(0, 1, 2) | {"joining": 3}, WANTED, lost=[2]) == {"op": "members", "remove": 3}


def test_invariant_103_a_silent_member_goes_before_one_that_works():
    assert asked(members(0, 1, 2, 3, 4), WANTED) == {"op": "members", "remove": 4}
    assert asked(members(0, 1, 2, 3, 4) | {"silent": [3]}, WANTED) == {"op": "members", "remove": 3}


def test_invariant_103_a_healthy_node_is_replaced_only_while_the_others_are_sound():
    def risk(*statuses):
        nodes = [NodeStatus(f"n{number}", number, "running", status, "not running") for number, status in enumerate(statuses)]
        return replacement_risk(nodes, 0)

    healthy = {"healthy": True}
    assert risk(healthy, healthy, healthy) == ""
    assert risk(None, healthy, None) == ""
    assert risk(healthy | {"damage": [{"part": "journal"}]}, healthy) == ""
    assert risk(healthy, healthy, None) == "node 2 is not (not running)"
    assert risk(healthy, healthy | {"damage": [{"part": "journal"}]}, healthy) == "node 1 has damage that is not repaired yet"
