"""A service that a signal has ended is said to be killed or stopped, with no more certainty than there is."""

import pytest

from votesync_cli.cluster.deploy.failures import find_failures
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.node_names import NUMBERED
from votesync_cli.evidence.reading.stall import describe_failures


def describe(*endings, are_ours):
    nodes = [ServiceState(f"n{node}", "node", node, "exited", **ending) for node, ending in enumerate(endings)]
    failures = find_failures(nodes, lambda _: (), are_nodes_ours=are_ours)
    return list(describe_failures(failures, NUMBERED))


@pytest.mark.parametrize(
    ("code", "are_ours", "sentence"),
    [
        pytest.param(137, True, "Node 0 was killed.", id="kill"),
        pytest.param(0, True, "Node 0 was stopped.", id="stop"),
        pytest.param(137, False, "Node 0 was killed, judging by exit code 137.", id="the user's may exit with 137 itself"),
        pytest.param(143, False, "Node 0 was stopped, judging by exit code 143.", id="stop of the user's node"),
        pytest.param(0, False, "Node 0 has ended with exit code 0.", id="the user's node has finished"),
    ],
)
def test_the_end_of_a_node_is_one_sentence(code, are_ours, sentence):
    assert describe({"exit_code": code}, are_ours=are_ours) == [sentence]


def test_only_the_node_that_ran_out_of_memory_is_said_to():
    sentences = describe({"exit_code": 137}, {"exit_code": 137, "oom_killed": True}, are_ours=True)
    assert sentences == ["Node 0 was killed.", "Node 1 was killed for lack of memory."]
