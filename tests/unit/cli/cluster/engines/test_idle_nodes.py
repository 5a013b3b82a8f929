"""The advice on nodes that do not run names the command that fits their state."""

import pytest

from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.node_status import advise_on_idle_nodes


@pytest.mark.parametrize(
    ("states", "commands"),
    [
        (["running", "running"], []),
        (["exited", "running", "dead", "paused"], ["votesync start 0 2", "votesync unpause 3"]),
        (["exited", "absent"], ["votesync up"]),
    ],
)
def test_each_state_gets_its_command(states, commands):
    nodes = [ServiceState(f"n{number}", "node", number, state) for number, state in enumerate(states)]
    assert advise_on_idle_nodes(nodes).split("`")[1::2] == commands


def test_no_command_is_advised_for_a_node_whose_host_is_down():
    assert advise_on_idle_nodes([ServiceState("n0", "node", 0, "dead", problem="its host is down")]) == ""
