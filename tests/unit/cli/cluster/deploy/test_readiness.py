"""When a cluster is ready, and what is reported if it is not."""

import pytest

from votesync_cli.cluster.deploy.readiness import ClusterProgress, agreed_leader, unmet_conditions, unrepairable_nodes
from votesync_cli.cluster.engines.base import NodeStatus


def status(leader=1, *, up=2, healthy=True, why=""):
    peers = {str(number): {"connected": number < up} for number in range(2)}
    return {"leader": leader, "healthy": healthy, "why": why, "peers": peers}


def nodes(*statuses):
    return [NodeStatus(f"n{node}", node, "running", one, "" if one else "no socket") for node, one in enumerate(statuses)]


def test_nodes_that_agree_are_ready():
    ready = nodes(status(), status(), status())
    assert unmet_conditions(ready) == ()
    assert agreed_leader(ready) == 1


def test_a_single_lost_link_does_not_prevent_readiness():
    assert unmet_conditions(nodes(status(), status(), status(up=1))) == ()


def test_a_leader_that_comes_and_goes_is_progress_only_once():
    progress = ClusterProgress()
    answers = [None, None, status(None), status(healthy=False), status(None), status(2, healthy=False)]
    assert [progress.update(nodes(answer)) for answer in answers] == [True, False, True, True, False, False]


def test_catching_up_is_progress_but_new_rounds_are_not():
    progress = ClusterProgress()
    rounds = [(9, 1), (10, 5), (11, 5), (12, 12), (13, 13)]
    updates = [progress.update(nodes(*(status() | {"decided": decided} for decided in pair))) for pair in rounds]
    assert updates == [True, True, False, True, False]


def test_a_node_has_to_catch_up_with_the_first_round_that_any_node_reports():
    progress = ClusterProgress()
    assert not progress.update([])
    rounds = [(None, None), (3, None), (3, 1), (3, 2), (4, 2)]
    updates = [progress.update(nodes(*(status() | {"decided": decided} for decided in pair))) for pair in rounds]
    assert updates == [True, True, True, True, False]


def test_one_node_alone_is_a_cluster():
    assert unmet_conditions(nodes({"leader": 0, "healthy": True, "peers": {}})) == ()


@pytest.mark.parametrize(
    ("answer", "lack", "text"),
    [
        (None, "answer", "n2 to answer"),
        (status(None), "leader", "n2 to find a leader"),
        (status(up=0), "majority", "n2 to reach a majority of the nodes"),
        (status(healthy=False, why="it recovers"), "health", "n2 to become healthy (it recovers)"),
        (status(healthy=False), "health", "n2 to become healthy"),
        ({"leader": 1, "peers": {}}, "majority", "n2 to reach a majority of the nodes"),
    ],
)
def test_each_missing_condition_of_a_node_is_reported(answer, lack, text):
    (obstacle,) = unmet_conditions(nodes(status(), status(), answer))
    assert (obstacle.condition, [node.service for node in obstacle.nodes], str(obstacle)) == (lack, ["n2"], text)


def test_two_leaders_count_as_no_leader():
    divided = nodes(status(0), status(1), status(1))
    assert [obstacle.condition for obstacle in unmet_conditions(divided)] == ["agreement"]
    assert agreed_leader(divided) is None


def test_the_most_fundamental_obstacle_comes_first():
    reasons = unmet_conditions(nodes(status(healthy=False), status(None), None, status(None)))
    assert [one.condition for one in reasons] == ["answer", "leader", "health"]
    assert reasons[0].reason_suffix == " (no socket)"


def test_only_the_first_of_many_nodes_are_named():
    assert str(unmet_conditions(nodes(*[None] * 4))[0]) == "n0, n1, n2 … to answer"


def test_damaged_journals_of_a_majority_are_beyond_repair_unless_there_is_a_leader():
    damaged = status(None) | {"role": "recovering"}
    assert unrepairable_nodes(nodes(damaged, damaged, status(None))) == ["n0", "n1"]
    assert unrepairable_nodes(nodes(damaged, status(None), status(None))) == []
    assert unrepairable_nodes(nodes(damaged, damaged, status(2))) == []


@pytest.mark.parametrize("more", [{}, {"peers": [0, 1]}, {"peers": {"0": "up"}}, {"peers": {"0": {"match": 3}}}])
def test_a_node_that_does_not_report_its_connections_is_ready_with_a_leader(more):
    answer = {"leader": 1, "healthy": True, **more}
    assert unmet_conditions(nodes(answer, answer, answer)) == ()
