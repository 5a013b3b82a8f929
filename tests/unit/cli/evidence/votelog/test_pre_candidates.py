"""A node that only asks for pre-votes is shown as a pre-candidate, and stays a candidate in JSON."""

from node_runtime.status import build_status
from tests.scenarios.harness import Group
from tests.support.vote_logs import make_cluster_event
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.evidence.votelog.cluster_state import ClusterTracker
from votesync_cli.views.top.snapshot import RoundMeter, build_snapshot
from votesync_cli.views.top.text import node_cells


def roles_in_top(group, node):
    """Return a node's role on the screen and in JSON."""
    status = NodeStatus("cluster_sync_1", node, "running", build_status(group.peers[node].state, {}))
    snapshot = build_snapshot("demo", (status,), RoundMeter(), 0.0)
    return node_cells(snapshot, snapshot.nodes[0])["role"], snapshot.nodes[0].to_json()["role"]


def test_top_shows_a_node_that_is_cut_off_as_a_pre_candidate_even_if_it_was_the_leader():
    group = Group(3)
    group.elect(0)
    assert roles_in_top(group, 0) == ("leader", "leader")
    group.drop = lambda *_: True
    group.advance(20_000)
    assert [roles_in_top(group, node) for node in range(3)] == [("pre-candidate", "candidate")] * 3


def test_top_shows_a_node_that_asks_for_real_votes_as_a_candidate():
    group = Group(3)
    group.drop = lambda _sender, _receiver, message: getattr(message, "pre", True) is False
    group.advance(20_000)
    seen = set()
    for _ in range(2_000):
        group.advance(1)
        seen |= {roles_in_top(group, node) for node in range(3)}
    assert ("candidate", "candidate") in seen


def test_the_state_from_the_logs_tells_the_two_apart():
    tracker = ClusterTracker(range(3))
    roles = []
    for kind, fields in ("election", {"pre": True}), ("election", {"pre": False}), ("leader", {"votes": [0, 1]}):
        tracker.apply(make_cluster_event(kind, **fields))
        node = tracker.state().nodes[1]
        roles.append((node.shown_role, node.role))
    assert roles == [("pre-candidate", "candidate"), ("candidate", "candidate"), ("leader", "leader")]
