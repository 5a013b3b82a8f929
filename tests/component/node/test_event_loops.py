"""Node processes use uvloop where it is installed, and work in the same way without it."""

from pathlib import Path

import pytest

import votesync
from benchmarks.loops import start_cluster
from tests.support.waiting import LIMIT, LOOPS


@pytest.mark.parametrize("loop_name", LOOPS)
def test_a_cluster_outlives_its_leader_in_each_event_loop(tmp_path, loop_name):
    with start_cluster(tmp_path, loop_name) as cluster:  # fails if the nodes run the other loop
        leader = cluster.group.running[f"node{cluster.leader()}"]
        with votesync.open(",".join(f"127.0.0.1:{port}" for port in cluster.ports), timeout=LIMIT) as log:
            log.append("before the kill")
            leader.kill()
            leader.wait()
            log.append("after the kill")
        text = Path(cluster.configs[0].shared_dir, "output.txt").read_text("utf-8")
    assert text.count("the kill") == 2
    assert text.index("before the kill") < text.index("after the kill")
