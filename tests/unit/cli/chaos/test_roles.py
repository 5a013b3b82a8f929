"""Which nodes a role stands for in `votesync kill leader` and `votesync fault partition minority`."""

import pytest

from votesync_cli.chaos.inject import nodes_with_role
from votesync_cli.cluster.engines.base import NodeStatus


def node(number: int, role: str = "follower", term: int = 3, writer: int | None = None) -> NodeStatus:
    turn = None if writer is None else {"round": 7, "turn": 1, "writer": writer, "attempt": 1}
    return NodeStatus(f"cluster_sync_{number + 1}", number, "running", {"role": role, "term": term, "holder": turn})


def silent(number: int) -> NodeStatus:
    return NodeStatus(f"cluster_sync_{number + 1}", number, "exited", None, "not running")


FIVE = [node(0), node(1), node(2, "leader", writer=4), node(3), node(4)]


@pytest.mark.parametrize(
    ("role", "nodes"),
    [
        ("leader", [2]),
        ("writer", [4]),
        ("follower", [0]),
        ("minority", [3, 4]),
        ("majority", [0, 1, 2]),
        ("all", [0, 1, 2, 3, 4]),
    ],
)
def test_a_role_selects_the_nodes_that_have_it(role, nodes):
    assert nodes_with_role(role, FIVE) == nodes


def test_the_leader_counts_as_writer_if_no_node_has_a_turn():
    assert nodes_with_role("writer", [node(0), node(1, "leader"), node(2)]) == [1]


def test_the_leader_with_the_higher_term_counts():
    assert nodes_with_role("leader", [node(0, "leader", 3), node(1, "leader", 4), node(2)]) == [1]


def test_without_a_leader_there_are_still_majorities():
    nodes = [silent(0), node(1, "candidate"), silent(2), node(3)]
    assert [nodes_with_role(role, nodes) for role in ("leader", "writer", "follower")] == [[], [], []]
    assert (nodes_with_role("majority", nodes), nodes_with_role("minority", nodes)) == ([0, 1, 2], [3])
