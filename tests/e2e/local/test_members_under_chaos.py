"""`up --nodes N` on a running cluster, while `chaos` kills, cuts and stops its nodes."""

import subprocess

import pytest

from tests.support.waiting import until


@pytest.mark.long
def test_a_cluster_grows_to_seven_and_shrinks_to_three_under_chaos(make_cluster):
    cluster = make_cluster("chaos", 3)
    cluster.up("--messages", "1000000", "--rate", "50", "--faults")
    chaos = cluster.begin("chaos", "--seed", "5", "--for", "120s", stdout=subprocess.PIPE)
    until(lambda: any(cluster.directory.glob(".votesync/chaos/*/schedule.jsonl")), "chaos has read the compose file")

    def has(nodes):
        """A change that chaos interrupts is continued by the next `up`."""
        up = cluster.begin("up", "--nodes", str(nodes))
        up.communicate()
        return up.returncode == 0

    def has_acknowledgment(client):
        history = cluster.directory / "shared_data" / "history" / f"client_{client}.jsonl"
        return history.exists() and '"ok"' in history.read_text()

    until(lambda: has(7), "there are 7 members")
    until(lambda: all(map(has_acknowledgment, range(4, 8))), "the new clients have written")
    until(lambda: has(3), "there are 3 members")
    verdict, progress = chaos.communicate()
    assert chaos.returncode == 0, progress + verdict
    assert cluster.status(0)["nodes"] == 3
    cluster.stop_clients()
    cluster.judge()
