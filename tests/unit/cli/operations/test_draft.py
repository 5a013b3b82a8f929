"""Where the settings of a drafted compose file come from."""

import pytest

from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.operations.draft import DraftFacts, Origin, choose_origin
from votesync_cli.operations.lost_settings import LostFile

OURS = render(ClusterSpec(cluster="lab", image="votesync-node:1", nodes=1))
EDITED = OURS + "# mine\n"
SERVICES = (ServiceState("cluster_sync_1", "node", 0, "running"),)
GENERATED = LostFile(services=SERVICES, settings={"nodes": 1})
WRITTEN_BY_HAND = LostFile(services=SERVICES)


@pytest.mark.parametrize(
    ("found", "origin"),
    [
        ({}, Origin.STORED),
        ({"old_text": OURS}, Origin.STORED),
        ({"old_text": OURS, "from_defaults": True}, Origin.DEFAULTS),
        ({"old_text": EDITED}, Origin.USERS_FILE),
        ({"old_text": "services: {}"}, Origin.USERS_FILE),
        ({"old_text": EDITED, "from_defaults": True}, Origin.SAME_OPTIONS),
        ({"old_text": EDITED, "force": True}, Origin.STORED),
        ({"old_text": EDITED, "force": True, "from_defaults": True}, Origin.DEFAULTS),
        ({"lost": GENERATED}, Origin.SERVICES),
        ({"lost": GENERATED, "edited_copy": EDITED}, Origin.EDITED_COPY),
        ({"lost": GENERATED, "edited_copy": EDITED, "old_text": OURS, "stored": {"pinned": True}}, Origin.SERVICES),
        ({"lost": WRITTEN_BY_HAND}, Origin.UNKNOWN),
        ({"lost": WRITTEN_BY_HAND, "force": True}, Origin.STORED),
    ],
)
def test_the_first_case_that_applies_chooses_the_origin(found, origin):
    nothing = {"options": {}, "requested": {}, "old_text": None, "stored": {}}
    assert choose_origin(DraftFacts(**nothing | found)) is origin
