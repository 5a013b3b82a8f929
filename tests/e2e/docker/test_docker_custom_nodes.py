"""Nodes that are not votesync's own, as containers: a program of this directory, and an image that somebody has built."""

import json
import shutil

import pytest

from tests.e2e.docker.docker_cluster import containers, docker
from tests.support import network_checks
from tests.support.cli import ROOT, votesync
from tests.support.rules import BUILT_IN_RULES
from tests.support.waiting import until

EXAMPLE = ROOT / "examples" / "nodes" / "central_lock.py"
UP = ("up", "--engine", "docker", "--nodes", "2", "--messages", "3")


@pytest.mark.long
def test_programs_and_images_run_as_nodes(make_image, make_cluster, base_image, tmp_path):
    shutil.copy(EXAMPLE, tmp_path / "context" / "node.py")
    image = make_image("lock", f'FROM {base_image}\nCOPY node.py /node.py\nENTRYPOINT ["python3", "/node.py"]\n')
    cluster = make_cluster("foreign")
    shutil.copy(EXAMPLE, cluster.directory / "my_node.py")
    for node in (("--node", "python my_node.py"), ("--node-image", image)):
        cluster.cli(*UP, "--fresh", *node)
        cluster.compose("config", "-q")
        cluster.cli("wait")
        cluster.cli("fault", "partition", "0/1")
        assert cluster.rows("verify")[-1]["not_checked"] == BUILT_IN_RULES
        cluster.cli("down")


@pytest.mark.long
def test_a_graded_node_may_write_into_its_folder_whatever_its_name(base_image, tmp_path, monkeypatch):
    monkeypatch.setenv("VOTESYNC_BASE_IMAGE", base_image)
    folder = tmp_path / "Ke$ha 10:30"
    shutil.copytree(ROOT / "tests" / "e2e" / "local" / "graded_nodes", folder)
    (folder / "node_modules").mkdir()  # it is linked, not copied
    shutil.copy(ROOT / "examples" / "nodes" / "raft.py", folder / "node_modules")
    command = "PYTHONPATH=node_modules python styled_raft.py none http redirect files"
    done = votesync(folder, "--engine", "docker", "grade", command, "--scenario", "dead-node", "--seed", "1")
    assert "breaks none" in done.stdout
    assert not (folder / "node.log").exists()


@pytest.mark.long
def test_a_forgotten_vote_is_caught_in_containers_if_leaders_begin_with_a_no_op(base_image, tmp_path, monkeypatch):
    monkeypatch.setenv("VOTESYNC_BASE_IMAGE", base_image)
    shutil.copy(ROOT / "tests/e2e/local/graded_nodes/buggy_raft.py", tmp_path)
    shutil.copy(ROOT / "examples/nodes/raft.py", tmp_path)
    words = ["--engine", "docker", "grade", "python buggy_raft.py forgets-vote no-op", "--scenario", "election-restart"]
    gradings = (votesync(tmp_path, *words, "--seed", str(seed), code=None) for seed in range(1, 7))
    caught = next(done.stdout for done in gradings if done.returncode == 1)
    assert ": restarted" in caught


@pytest.mark.long
def test_the_links_behave_like_the_network_of_the_containers(make_cluster):
    cluster = make_cluster("network")
    shutil.copy(network_checks.__file__, cluster.directory / "checks.py")
    node = ("--node", "python checks.py", "--node-protocol", "text")
    cluster.cli("up", "--engine", "docker", "--nodes", "3", "--clients", "0", *node)
    containers = [cluster.inspect(f"cluster_sync_{number}") for number in (1, 2, 3)]
    assert len({line for container in containers for line in container["Config"]["Env"] if line.startswith("PEERS=")}) == 1

    def run(source, check, target):
        return json.loads(docker("exec", containers[source]["Id"], "python3", "checks.py", check, target))

    until(lambda: run(0, "try_to_connect", "1") == "connected", "the link is open")
    for check, expected in network_checks.EXPECTED.items():
        assert run(0, check, "1") == run(0, check, "cluster_sync_2:6001") == expected
    assert run(0, "try_to_connect", "0") == "connected"
    cluster.cli("fault", "partition", "0/1,2")
    assert [run(source, "try_to_connect", "1") for source in (0, 2)] == ["TimeoutError", "connected"]
    cluster.cli("kill", "0", "2")
    until(lambda: run(1, "try_to_connect", "2") == "ConnectionRefusedError", "the link is closed")
    cluster.cli("start", "2")  # it may get the IP address that node 0 had
    cluster.cli("start", "0")
    until(lambda: run(2, "try_to_connect", "1") == "connected", "node 2 is recognized")
    until(lambda: run(0, "try_to_connect", "1") == "TimeoutError", "node 0 is recognized")
    assert run(2, "empty_connections", "1") == 0


def test_compose_keeps_the_records_of_a_restart_and_down_removes_nodes_that_the_file_has_lost(make_cluster):
    cluster = make_cluster("fewer")
    shutil.copy(EXAMPLE, cluster.directory / "my_node.py")
    generate = ("generate", "--node", "python my_node.py", "--clients", "0", "--logs", "text", "--nodes")
    cluster.cli(*generate, "2")
    cluster.compose("up", "--build", "-d")
    until(lambda: cluster.cli("send", "--node", "1", "hello", code=None).returncode == 0, "a message is written")
    records = cluster.directory / ".votesync" / "data" / "links" / "votes.log"
    before = until(records.read_bytes, "the messages between the nodes are recorded")
    cluster.cli("restart", "links")
    until(lambda: cluster.inspect("links")["State"]["Health"]["Status"] == "healthy", "the links have started again")
    assert records.read_bytes().startswith(before)
    cluster.cli(*generate, "1")
    assert "removed 3 services" in cluster.cli("down").stdout
    assert not containers(cluster.name)
    assert "cluster_sync_2 | ENTER" in cluster.cli("tail", "--run", "latest").stdout
