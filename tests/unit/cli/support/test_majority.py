"""Majorities of odd and even numbers of voters, and beside learners."""

import pytest

from votesync_cli.evidence.votelog.cluster_state import ClusterState, NodeState
from votesync_cli.support.majority import count_majority, count_minority, includes_majority, is_majority


@pytest.mark.parametrize(
    ("voters", "needed", "may_fail"), [(1, 1, 0), (2, 2, 0), (3, 2, 1), (4, 3, 1), (5, 3, 2), (6, 4, 2), (64, 33, 31)]
)
def test_a_majority_is_more_than_half(voters, needed, may_fail):
    assert count_majority(voters) == needed
    assert count_minority(voters) == may_fail
    assert [count for count in range(voters + 1) if is_majority(count, voters)] == list(range(needed, voters + 1))


@pytest.mark.parametrize(
    ("voters", "learners", "running", "expected"),
    [
        pytest.param((0,), (1,), [0], True, id="the only voter without its learner"),
        pytest.param((0,), (1,), [1], False, id="only the learner"),
        pytest.param((0, 1), (2,), [0, 2], False, id="one of two voters and a learner"),
        pytest.param((0, 1, 2), (3,), [0, 1], True, id="two of three voters without the learner"),
        pytest.param((0, 1, 2), (3, 4), [0, 3, 4], False, id="one of three voters and two learners"),
        pytest.param((0, 1, 2, 3), (), [0, 1], False, id="two of four voters"),
        pytest.param((0, 1, 2, 3), (4,), [0, 1, 4], False, id="two of four voters and a learner"),
        pytest.param((0, 1, 2, 3), (4, 5), [1, 2, 3], True, id="three of four voters without the learners"),
    ],
)
def test_a_learner_neither_helps_nor_is_needed(voters, learners, running, expected):
    assert includes_majority(running, voters) is expected
    nodes = {node: NodeState(process="running" if node in running else "down") for node in (*voters, *learners)}
    assert ClusterState(nodes, voters, learners).has_majority is expected


def test_a_node_counts_once():
    assert not includes_majority([0, 0], (0, 1, 2))
