"""The advice on nodes that do not run names the command that fits their state."""

import pytest

from votesync_cli.cluster.engines.base import advise_on_idle_nodes


@pytest.mark.parametrize(
    ("states", "commands"),
    [
        (["running", "running"], []),
        (["exited", "running", "dead", "paused"], ["votesync start 0 2", "votesync unpause 3"]),
        (["exited", "absent"], ["votesync up"]),
        (["exited", "dead"], ["votesync up"]),
        (["paused", "paused"], ["votesync unpause 0 1"]),
    ],
)
def test_each_state_gets_its_command(states, commands):
    assert advise_on_idle_nodes(dict(enumerate(states))).split("`")[1::2] == commands
