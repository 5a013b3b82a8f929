"""How `compare` counts the messages between nodes that do not always answer."""

import pytest

from votesync_cli.errors import CommandFailed
from votesync_cli.grading.compare.measure import count_peer_messages

FIRST = {"node": 0, "state": "running", "sent": 3}


def test_a_node_that_misses_a_request_is_asked_again():
    answers = iter([[FIRST, {"node": 1, "state": "running"}], [FIRST, {"node": 1, "state": "running", "sent": 4}]])
    assert count_peer_messages(lambda: next(answers)) == 7


def test_a_node_that_has_exited_is_named():
    with pytest.raises(CommandFailed, match="Node 1 does not answer"):
        count_peer_messages(lambda: [FIRST, {"node": 1, "state": "exited"}])
