"""`verify` and `wait` ask the nodes whether the cluster can write."""

import pytest

from votesync_cli.cluster.engines.node_report import decode_report
from votesync_cli.operations.write_obstacle import leads_majority


def link(heard_ms, *, connected=True):
    return {"connected": connected, "heard_ms": heard_ms}


@pytest.mark.parametrize(
    ("status", "can_write"),
    [
        pytest.param({"peers": {}, "nodes": 1}, True, id="a single node"),
        pytest.param({"peers": {"1": link(20), "2": link(9000)}}, True, id="one follower is frozen"),
        pytest.param({"peers": {"1": link(300), "2": link(300)}}, False, id="cut off a moment ago"),
        pytest.param({"peers": {"1": link(20, connected=False), "2": link(300)}}, False, id="the last follower was killed"),
        pytest.param({"peers": {"1": link(20), "2": link(900), "3": link(900)}}, True, id="a learner is silent too"),
        pytest.param({"peers": {"1": link(20), "2": link(20)}, "healthy": False}, False, id="the disk is full"),
        pytest.param({"peers": {"1": link(None), "2": link(None)}, "role": "follower"}, False, id="a follower cannot tell"),
    ],
)
def test_only_a_leader_that_has_just_heard_a_majority_shows_that_the_cluster_can_write(status, can_write):
    report = decode_report({"role": "leader", "healthy": True, "nodes": 3, **status})
    assert leads_majority(report, within_ms=100) is can_write
