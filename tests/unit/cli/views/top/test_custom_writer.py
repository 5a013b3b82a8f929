"""`who` says of custom nodes only what they have printed or reported."""

import pytest

from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.views.top.custom_writer import build_custom_who_result

NOW = 1_800_000_010.0
INSIDE = {0: ["ENTER 1800000001.0", "LEAVE 1800000002.0"], 1: ["ENTER 1800000008.0"]}


def who(outputs, state="running", **status):
    nodes = [NodeStatus("a", 0, "running", {"healthy": True, **status}), NodeStatus("b", 1, state, None)]
    result = build_custom_who_result("lab", nodes, outputs, NOW)
    return " ".join(result.page), result.rows[0]["in_section"], result.exit_code


@pytest.mark.parametrize(
    ("state", "end", "inside"),
    [("running", "has not left it", [1]), ("paused", "has not left it", [1]), ("exited", "ended before it left", [])],
)
def test_a_node_is_in_its_section_until_it_leaves_or_ends(state, end, inside):
    assert who(INSIDE, state) == (f"Node 1 entered its critical section 2.00s ago, and {end}.", inside, 0)


def test_a_leader_is_mentioned_only_to_nodes_that_report_roles():
    text, inside, code = who({})
    assert text.startswith("These nodes do not tell")
    assert (inside, code) == (None, 0)
    assert who({}, role="leader")[0].startswith("Node 0 reports that it is the leader.")
    assert who({}, role="follower")[2] == 1
