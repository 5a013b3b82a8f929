"""Which change of members `up` asks for next."""

from votesync_cli.engines.membership import next_step

WANTED = {node: f"node:{node}" for node in range(3)}


def members(*voters, learner=None, leader=0):
    nodes = [{"node": node, "voter": True} for node in voters]
    return {
        "members": nodes + ([] if learner is None else [{"node": learner, "voter": False}]),
        "joining": None,
        "leader": leader,
    }


def asked(*args, **more):
    step = next_step(*args, **more)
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
    assert asked(now, WANTED, unfit={0}) == {"op": "lead", "node": 1}


def test_a_lost_journal_goes_before_its_successor_comes():
    assert asked(members(0, 1, 2), WANTED, lost=[2]) == {"op": "members", "remove": 2}
    assert asked(members(0, 1), WANTED, lost=[2]) == {"op": "members", "add": {"node": 2, "address": "node:2"}}


def test_an_invitation_that_is_no_longer_wanted_is_withdrawn():
    assert asked(members(0, 1, 2) | {"joining": 3}, WANTED) == {"op": "members", "remove": 3}
    assert asked(members(0, 1, 2) | {"joining": 3}, WANTED, lost=[2]) == {"op": "members", "remove": 3}
