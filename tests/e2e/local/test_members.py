"""`up --nodes N` on a running cluster, and `replace`, while clients write."""

import contextlib
import json
import shutil
import socket

import psutil
import pytest

from node_runtime.protocol.config import Tunables
from tests.support.waiting import until


def test_a_running_cluster_grows_and_shrinks_and_nobody_restarts(make_cluster):
    cluster = make_cluster("grows", 3)
    cluster.up("--messages", "300", "--rate", "50")
    before = [cluster.pid(node) for node in range(3)]
    assert "Adding node 3 to the members" in cluster.cli("up", "--nodes", "5").stderr
    assert [cluster.pid(node) for node in range(3)] == before
    assert cluster.status(4)["nodes"] == 5
    cluster.cli("up", "--nodes", "3")
    assert [cluster.pid(node) for node in range(3)] == before
    assert cluster.status(0)["nodes"] == 3
    cluster.cli("up", "--nodes", "4")
    assert cluster.status(3)["healthy"], "the id of a removed node is reused with a new journal"
    cluster.await_clients()
    cluster.cli("verify")
    (report,) = cluster.rows("report")
    assert [row["starts"] for row in report["votes"]["nodes"]] == [1, 1, 1, 2, 1], "it has the logs of the removed nodes"
    assert [row["text"] for row in report["events"] if "another journal" in row["text"]] == []


def test_a_copy_with_the_same_identity_does_not_take_the_added_node_of_the_original_for_its_own(make_cluster):
    original, copy = make_cluster("original", 2), make_cluster("copy", 3)
    original.up("--clients", "0")
    original.cli("up", "--nodes", "3")
    original.cli("stop", "all")
    shutil.copytree(original.directory, copy.directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.sock"))
    original.cli("start", "all")
    original.project.paths.cluster_id.unlink()
    copy.up()
    assert copy.seen("cluster_sync_1").cluster_id == original.seen("cluster_sync_1").cluster_id
    copy.cli("stop", "2")
    for cluster in copy, original:
        cluster.cli("send", f"sent to the {cluster.directory.name}")
        assert cluster.cli("file", "--messages").stdout == f"sent to the {cluster.directory.name}\n"
        cluster.cli("verify")
    assert [copy.status(node)["peers"]["2"]["connected"] for node in (0, 1)] == [False, False]


def test_the_only_first_member_is_not_started_without_its_journal(make_cluster):
    cluster = make_cluster("founder", 3)
    cluster.cli("up", "--engine", "local", "--nodes", "1", "--clients", "0")
    cluster.cli("up", "--nodes", "3")
    cluster.cli("stop", "0")
    shutil.rmtree(cluster.directory / ".votesync/data/cluster_sync_1")
    next(cluster.directory.glob("shared_data/.votesync/*/node_0")).unlink()
    assert "run `votesync recover`" in cluster.cli("start", "0", code=1).stderr
    advice = cluster.cli("recover", code=None)
    assert "replace 0" in advice.stdout + advice.stderr
    cluster.cli("replace", "0")
    cluster.cli("send", "--node", "0", "--no-failover", "one log")
    assert cluster.status(0)["nodes"] == 3


def test_a_replaced_node_gets_the_identity_of_the_others_although_its_record_is_lost(make_cluster):
    cluster = make_cluster("identity", 3)
    cluster.up("--clients", "0")
    cluster.project.paths.cluster_id.unlink()
    cluster.cli("replace", "2")
    assert cluster.seen("cluster_sync_3").cluster_id == cluster.seen("cluster_sync_1").cluster_id is not None


@pytest.mark.long
def test_an_added_node_is_found_although_its_port_is_occupied_at_the_next_start(make_cluster):
    cluster = make_cluster("moves", 3)
    cluster.up("--clients", "0")
    cluster.cli("up", "--nodes", "4")
    port = int(psutil.Process(cluster.pid(3)).environ()["CLUSTER_PORT"])
    cluster.cli("down")
    with socket.socket() as occupant:
        with contextlib.suppress(OSError):  # another test's cluster has taken the port, which has the same effect
            occupant.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            occupant.bind(("127.0.0.1", port))
            occupant.listen()
        cluster.cli("up", "--engine", "local")
        assert psutil.Process(cluster.pid(3)).environ()["CLUSTER_PORT"] != str(port)
        assert cluster.status(3)["healthy"]


@pytest.mark.long
def test_the_timeouts_of_the_first_nodes_grow_with_the_cluster(make_cluster):
    cluster = make_cluster("large", 16)
    cluster.up("--clients", "0")
    cluster.cli("up", "--nodes", "24")
    cluster.nodes = 24
    leader = cluster.leader()
    term = cluster.status(leader)["term"]
    cluster.kill(leader)

    def list_new_timeouts():
        events = [event for node in range(16) for event in cluster.events(node, "follow")]
        return [event["timeout_us"] for event in events if event["term"] > term]

    until(lambda: len(list_new_timeouts()) >= 14, "the first nodes follow a new leader")
    assert min(list_new_timeouts()) >= 2 * 1000 * Tunables().election_min_ms


def test_a_node_that_lost_its_journal_is_replaced(make_cluster):
    cluster = make_cluster("lost", 3)
    cluster.up("--messages", "200", "--rate", "50")
    cluster.cli("kill", "2")
    shutil.rmtree(cluster.directory / ".votesync" / "data" / "cluster_sync_3")
    cluster.cli("replace", "2", "--timeout", "0.001", code=124)
    cluster.cli("replace", "2")
    assert cluster.status(2)["nodes"] == 3
    cluster.await_clients()
    assert "NOT CHECKED" not in cluster.cli("verify").stdout, "an interrupted replacement loses no evidence"


@pytest.mark.long
def test_members_are_replaced_twenty_times_and_nothing_is_lost(make_cluster):
    cluster = make_cluster("replaced", 3)
    cluster.up("--messages", "1000000", "--rate", "50")
    for number in range(20):
        node = number % 3  # whoever leads
        cluster.kill(node)
        shutil.rmtree(cluster.directory / ".votesync" / "data" / f"cluster_sync_{node + 1}")
        cluster.cli("replace", str(node))
        cluster.await_service()
    cluster.stop_clients()
    cluster.cli("verify")
    cluster.judge()


@pytest.mark.long
def test_an_up_that_recreates_all_nodes_does_it_one_by_one_and_leaders_hand_over(make_cluster):
    cluster = make_cluster("rolls", 3)
    cluster.up("--messages", "300", "--rate", "50")
    before = [cluster.pid(node) for node in range(3)]
    cluster.cli("up", "--round-window", "20")
    assert not set(before) & {cluster.pid(node) for node in range(3)}
    runs = cluster.directory / ".votesync" / "runs"  # what the nodes said before they were recreated
    handovers = [line for log in runs.glob("20*/votes/*") for line in log.read_text().splitlines() if '"handover"' in line]
    assert handovers
    assert all(json.loads(line)["ok"] for line in handovers)
    cluster.await_clients()
    cluster.cli("verify")
