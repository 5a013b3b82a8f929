"""Whether nodes log votes."""

import pytest

from node_runtime.protocol.votelog import encode
from votesync_cli.cluster.project.node_kinds import LINKED
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.evidence.reading.voting import logs_votes

HEADER = {"ts": 1.5, "mono": 1, "node": 0, "term": 1}
OTHER_LINES = ["ENTER 1800000000.5", '{"event": "mine"}', encode({**HEADER, "event": "heal", "count": 1})]


def test_our_nodes_do_before_they_have_logged_anything():
    assert logs_votes(BUILT_IN, [])


@pytest.mark.parametrize("events", [[], [encode({**HEADER, "event": "leader", "votes": [0]})]])
def test_nodes_of_the_users_do_if_they_have_printed_an_event_themselves(events):
    assert logs_votes(LINKED, OTHER_LINES + events) == bool(events)
