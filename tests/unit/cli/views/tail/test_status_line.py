"""The words of the line below the output of `tail`."""

from tests.support.vote_logs import make_cluster_event
from votesync_cli.evidence.votelog.cluster_state import ClusterTracker
from votesync_cli.views.tail.status_line import describe_cluster


def test_the_line_follows_a_change_of_leader():
    tracker = ClusterTracker(range(5))

    def line():
        return describe_cluster(tracker.state(), range(5))

    tracker.apply(make_cluster_event("leader", 0, term=1, votes=[0, 1, 2]))
    assert line() == "leader: node 0 | term 1 | no node is down"
    tracker.set_process(0, "down")
    assert line() == "no leader | term 1 | down: node 0"
    tracker.apply(make_cluster_event("leader", 1, term=2, votes=[1, 2, 3]))
    tracker.set_process(1, "paused")
    tracker.apply(make_cluster_event("leader", 2, term=3, votes=[2, 3, 4]))
    assert line() == "leader: node 2 | term 3 | down: node 0 | paused: node 1"
