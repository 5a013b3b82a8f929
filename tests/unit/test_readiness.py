"""When a cluster is ready, and what is reported if it is not."""

import pytest

from votesync_cli.engines.base import NodeStatus
from votesync_cli.engines.readiness import beyond_repair, leader, obstacles


def status(leader=1, *, up=2, healthy=True, why=""):
    peers = {str(number): {"connected": number < up} for number in range(2)}
    return {"leader": leader, "healthy": healthy, "why": why, "peers": peers}


def nodes(*statuses):
    return [NodeStatus(f"n{node}", node, "running", one, "" if one else "no socket") for node, one in enumerate(statuses)]


def test_nodes_that_agree_are_ready():
    ready = nodes(status(), status(), status())
    assert obstacles(ready) == ()
    assert leader(ready) == 1


def test_a_single_lost_link_does_not_prevent_readiness():
    assert obstacles(nodes(status(), status(), status(up=1))) == ()


def test_one_node_alone_is_a_cluster():
    assert obstacles(nodes({"leader": 0, "healthy": True, "peers": {}})) == ()


@pytest.mark.parametrize(
    ("answer", "lack", "text"),
    [
        (None, "answer", "n2 to answer"),
        (status(None), "leader", "a leader"),
        (status(up=0), "majority", "n2 to reach a majority of the nodes"),
        (status(healthy=False, why="it recovers"), "health", "n2 to become healthy (it recovers)"),
        (status(healthy=False), "health", "n2 to become healthy (no reason given)"),
        ({"leader": 1}, "majority", "n2 to reach a majority of the nodes"),
    ],
)
def test_each_missing_condition_of_a_node_is_reported(answer, lack, text):
    (obstacle,) = obstacles(nodes(status(), status(), answer))
    assert (obstacle.lack, [node.service for node in obstacle.nodes], str(obstacle)) == (lack, ["n2"], text)


def test_two_leaders_count_as_no_leader():
    divided = nodes(status(0), status(1), status(1))
    assert [obstacle.lack for obstacle in obstacles(divided)] == ["agreement"]
    assert leader(divided) is None


def test_the_most_fundamental_obstacle_comes_first():
    reasons = obstacles(nodes(status(healthy=False), status(None), None, status(None)))
    assert [one.lack for one in reasons] == ["answer", "leader", "health"]
    assert reasons[0].why == "no socket"


def test_only_the_first_of_many_nodes_are_named():
    assert str(obstacles(nodes(*[None] * 5))[0]) == "n0, n1, n2 … to answer"


def test_damaged_journals_of_a_majority_are_beyond_repair_unless_there_is_a_leader():
    damaged = status(None) | {"role": "recovering"}
    assert beyond_repair(nodes(damaged, damaged, status(None))) == ["n0", "n1"]
    assert beyond_repair(nodes(damaged, status(None), status(None))) == []
    assert beyond_repair(nodes(damaged, damaged, status(2))) == []
