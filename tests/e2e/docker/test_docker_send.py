"""`send` through `docker exec`: one process beside votesync's own node, and none beside a custom node."""

import random
import shutil

import pytest

from tests.e2e.docker.docker_cluster import docker
from tests.support.cli import ROOT
from tests.support.send_law import Stream
from tests.support.waiting import LIMIT, until

UP = ("up", "--engine", "docker", "--clients", "0", "--timeout", str(LIMIT))


def list_tunnels(cluster, service="cluster_sync_1"):
    processes = docker("top", cluster.inspect(service)["Id"]).splitlines()
    return [line.split()[1] for line in processes if " -I -S -c " in line]


def begin_through_exec(cluster):
    """Return a stream that has one process beside node 0 for many batches. Without an identity, no address is trusted."""
    (cluster.directory / ".votesync" / "cluster-id").unlink(missing_ok=True)
    for record in cluster.directory.glob("shared_data/.votesync/*.identity"):
        shutil.rmtree(record)
    stream = Stream(cluster, "exec", random.Random(1), "--timeout", str(LIMIT))
    stream.await_acks()
    (tunnel,) = list_tunnels(cluster)
    stream.await_acks(100)
    assert list_tunnels(cluster) == [tunnel]
    return stream


def stop_and_check(cluster, stream, service="cluster_sync_1"):
    stream.process.terminate()
    stream.finish()
    until(lambda: not list_tunnels(cluster, service), "the process beside the node ends")
    stream.check_account()
    assert {row["rule"]: row["status"] for row in cluster.rows("verify") if "rule" in row}["no-invention"] == "PASS"


@pytest.mark.long
def test_a_stream_with_tls_survives_the_container_that_it_goes_through(make_cluster):
    cluster = make_cluster("exec")
    cluster.cli(*UP, "--nodes", "3", "--tls")
    stream = begin_through_exec(cluster)
    cluster.cli("kill", "0")
    stream.await_acks(100)
    stop_and_check(cluster, stream, "cluster_sync_2")


def test_a_stream_reaches_custom_nodes(make_cluster):
    cluster = make_cluster("custom-send")
    shutil.copy(ROOT / "examples" / "nodes" / "central_lock.py", cluster.directory / "my_node.py")
    cluster.cli(*UP, "--nodes", "2", "--node", "python my_node.py")
    stream = Stream(cluster, "exec", random.Random(1), "--timeout", str(LIMIT))
    stream.await_acks(100)
    assert not list_tunnels(cluster), "nothing runs in the container of a custom node"
    stop_and_check(cluster, stream)
