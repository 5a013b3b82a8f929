"""`votesync fault` against real nodes: faults take effect, a majority keeps working, and faults expire."""

import json
import re

import pytest

from node_runtime.client.history import read_events
from tests.support.cli import votesync
from tests.support.waiting import until


@pytest.fixture(scope="module")
def shared_faulty(share_cluster):
    """The cluster of `faulty`."""
    cluster = share_cluster("faulty", 5)
    cluster.up("--faults", "--messages", "100000", "--rate", "40")
    return cluster


@pytest.fixture
def faulty(shared_faulty):
    """Five nodes that take faults and are well, under a light load for as long as a test may last."""
    shared_faulty.cli("fault", "heal")
    until(lambda: unwell(shared_faulty, set()), "all are well")
    return shared_faulty


def unwell(cluster, nodes):
    """Whether exactly these nodes report that they cannot decide anything."""
    return {node for node in range(5) if cluster.status(node).get("healthy") is not True} == nodes


def test_a_partition_stops_the_minority_and_shows_in_status(faulty):
    done = faulty.cli("fault", "partition", "0,1/2,3,4", "--for", "1h")
    assert done.stdout.splitlines() == [
        "Partitioned the cluster for 3600 s:",
        "  node 0, node 1: no majority",
        "  node 2, node 3, node 4: majority",
    ]
    until(lambda: unwell(faulty, {0, 1}), "the two know that they are too few, the three go on")
    size = len(faulty.data())
    until(lambda: len(faulty.data()) > size + 1000, "the three write")
    assert "Active fault: partition 0,1 / 2,3,4" in faulty.cli("status").stdout
    rows = faulty.rows("fault", "list")
    assert {row["node"] for row in rows} == {0, 1, 2, 3, 4}
    assert all(0 < row["left_ms"] <= 3_600_000 for row in rows)


def test_a_fault_expires_and_is_in_the_vote_log(faulty):
    faulty.cli("fault", "partition", "0,1/2,3,4", "--for", "1s")
    until(lambda: faulty.cli("fault", "list").stdout == "No active faults.\n", "it ends by itself")
    until(lambda: unwell(faulty, set()), "all are well")
    for node in range(5):
        assert faulty.events(node, "fault")[-1]["detail"]["kind"] == "cut"
        assert faulty.events(node, "heal")[-1]["fault"] == "cut"


def test_a_partition_outlasts_restarts_until_it_is_healed(faulty):
    faulty.cli("fault", "partition", "0,1/2,3,4")
    for node in (0, 3):
        faulty.kill(node)
        faulty.engine.start(faulty.project, faulty.project.nodes[node].name)
    until(lambda: unwell(faulty, {0, 1}), "nothing has changed for anybody")
    rows = faulty.rows("fault", "list")
    assert {row["node"] for row in rows} == {0, 1, 2, 3, 4}
    faulty.kill(0)
    faulty.cli("fault", "heal")
    faulty.engine.start(faulty.project, faulty.project.nodes[0].name)
    until(lambda: unwell(faulty, set()), "the node that was down is healed, too")
    assert faulty.cli("fault", "list").stdout == "No active faults.\n"


def test_a_leader_cut_off_in_one_direction_is_replaced(faulty):
    leader = faulty.leader()
    others = ",".join(str(node) for node in range(5) if node != leader)
    faulty.cli("fault", "cut", f"leader->{others}")
    until(lambda: faulty.leader() != leader, "another one leads: nobody hears the old one any more")
    assert faulty.cli("fault", "heal", "cut").stdout == "Healed cut.\n"
    until(lambda: unwell(faulty, set()), "all are well")


def test_a_leader_that_cannot_sync_the_file_goes_on(faulty):
    leader = faulty.leader()
    faulty.cli("fault", "eio", str(leader))
    until(lambda: "errno 5" in str(faulty.status(leader).get("file_error")), "it notices")
    size = len(faulty.data())
    until(lambda: len(faulty.data()) > size + 1000, "messages are written meanwhile")
    faulty.cli("fault", "heal", "eio")
    until(lambda: not faulty.status(faulty.leader()).get("file_error"), "the leader has a sound disk")


def test_with_held_timers_the_chosen_node_is_elected_and_the_hold_survives_a_restart(faulty):
    assert faulty.cli("fault", "hold").stdout == "Holding the election timer of every node until `votesync fault heal hold`.\n"
    until(lambda: unwell(faulty, set()), "all are well")
    old = faulty.leader()
    term = faulty.status(old)["term"]
    faulty.cli("kill", str(old))
    others = [node for node in range(5) if node != old]
    until(lambda: all("is silent; its election timer is held" in faulty.status(node)["why"] for node in others), "they say why")
    assert {faulty.status(node)["term"] for node in others} == {term}
    shown = " ".join(faulty.cli("status", code=1).stdout.split())
    assert (shown.count("fault timeout NODE"), shown.count("fault heal")) == (1, 1)

    chosen = max(others, key=lambda node: faulty.status(node)["last"])
    assert faulty.cli("fault", "timeout", str(chosen)).stdout == f"Made node {chosen} time out.\n"
    until(lambda: faulty.status(chosen)["role"] == "leader", "it is elected")
    status = faulty.status(chosen)
    assert (status["term"], status["voted_for"]) == (term + 1, chosen)
    assert status["peers"][str(old)]["match"] == 0 < status["peers"][str(old)]["next"]
    faulty.cli("start", str(old))
    until(lambda: unwell(faulty, set()), "all are well")
    assert [fault["kind"] for fault in faulty.status(old)["faults"]] == ["hold"]


def test_the_timers_of_your_own_nodes_cannot_be_held(tmp_path):
    votesync(tmp_path, "generate", "--engine", "local", "--faults", "--node", "python my_node.py")
    refusal = votesync(tmp_path, "fault", "hold", "--engine", "local", code=1)
    assert "cannot control the election timers of your own nodes" in refusal.stderr


def test_clients_go_on_at_other_nodes_while_theirs_turns_them_away(faulty):
    history = faulty.history(2)

    def last():
        """Where the last message of node 2's client was sent."""
        events = read_events(history.read_bytes().splitlines(keepends=True)) if history.exists() else ()
        return next((event["node"] for event in reversed(list(events)) if event["event"] == "invoke"), None)

    until(lambda: last() == 2, "its client sends")
    faulty.cli("fault", "move", "2")
    until(lambda: last() != 2, "its client has moved")
    faulty.cli("fault", "heal")
    until(lambda: last() == 2, "it has returned")


@pytest.mark.long
def test_bad_links_slow_the_cluster_down_without_harm(faulty):
    for words in (
        "delay all 5ms±4ms",
        "drop all 5%",
        "dup 20%",
        "reorder 20%",
        "skew 3 -2s",
        "skew leader +1h",
        "rate 2 2Mbit",
        "fsync 1 20ms",
    ):
        faulty.cli("fault", *words.split(), "--seed", "7")
    size = len(faulty.data())
    until(lambda: len(faulty.data()) > size + 10_000, "it goes on")
    assert len(json.loads(faulty.cli("status", "--json").stdout.splitlines()[0])["faults"]) >= 4
    faulty.cli("fault", "heal")
    until(lambda: faulty.cli("fault", "list").stdout == "No active faults.\n", "they are gone")
    for client in faulty.project.clients:  # the last test that needs them
        faulty.engine.stop(faulty.project, client.name)
    report = faulty.cli("verify")
    assert "FAIL" not in report.stdout


def test_without_fault_injection_fault_and_chaos_fail_without_effect(make_cluster):
    cluster = make_cluster("sound", 1)
    cluster.up("--clients", "0", "--no-faults")
    refused = cluster.cli("fault", "drop", "0", "10%", code=1)
    assert "Fault injection is off" in refused.stderr
    assert "up --faults" in refused.stderr
    assert "Fault injection is off" in cluster.cli("chaos", "--for", "2s", code=3).stderr
    assert cluster.cli("fault", "list").stdout == "No active faults.\n"


def test_a_stopped_node_is_reported(faulty):
    faulty.kill(2)
    done = faulty.cli("fault", "dup", "50%")
    faulty.revive(2)
    assert done.stdout == "Injected dup 50 % on every link.\nSkipped node 2: not running.\n"


def test_a_frozen_node_ends_a_healed_and_a_replaced_fault_when_it_runs_again(make_cluster):
    cluster = make_cluster("frozen", 3)
    cluster.up("--messages", "1")
    cluster.cli("fault", "delay", "1ms")
    cluster.cli("fault", "partition", "0")
    cluster.cli("pause", "2")
    assert "ends there when it runs again" in cluster.cli("fault", "heal", "delay").stdout
    cluster.cli("fault", "partition", "1")
    cluster.cli("unpause", "2")
    until(lambda: len(cluster.events(2, "heal")) == 3, "the node heals its three rules")
    assert {row["injection"]["title"] for row in cluster.rows("fault", "list")} == {"partition 1 / 0,2"}
    told = cluster.cli("tail", "--no-follow", "-n", "all", "--event", "heal").stdout
    assert re.findall(r"fault healed: (\w+)", told) == ["delay"]


def test_a_partition_stays_one_fault_through_a_cut_and_a_restart(make_cluster):
    cluster = make_cluster("identity", 3)
    cluster.up("--logs", "text", "--messages", "1")
    cluster.cli("wait")
    cluster.cli("fault", "partition", "2")
    cluster.cli("fault", "cut", "2", "--for", "100ms")
    log = cluster.project.state_dir / "local" / cluster.name / "cluster_sync_3.log"
    until(lambda: "fault expired" in log.read_text(), "the cut expires")
    cluster.cli("kill", "2")
    cluster.cli("start", "2")
    until(lambda: "fault continues" in log.read_text(), "the node has its fault again")
    assert [
        line.partition(", ends")[0]
        for line in log.read_text().splitlines()
        if re.search("fault (injected|healed|expired|continues)", line)
    ] == [
        "fault injected: partition 2 / 0,1",
        "fault injected: cut every link of 2",
        "fault expired: cut every link of 2",
        "node 2: fault continues after the restart: partition 2 / 0,1",
    ]
    (report,) = cluster.rows("report")
    assert sorted(span["kind"] for span in report["stretches"] if span["kind"] != "down") == ["cut", "partition"]
    assert "list of members" not in cluster.cli("tail", "--no-follow", "-n", "all").stdout
