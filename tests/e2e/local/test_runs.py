"""Recording the runs of a real cluster: after `down`, the evidence gives the same results as before."""

import json
from pathlib import Path

import pytest

from tests.support.waiting import until


def verdict(cluster, *words):
    """Rule by rule, without where the file lay; how far journals know what is decided moves on by itself."""
    rules = [row for row in cluster.rows("verify", *words) if "rule" in row]
    return [(row["rule"], row["status"], "" if row["rule"] == "agreement" else row["detail"]) for row in rules]


def test_a_run_outlives_its_cluster(make_cluster):
    cluster = make_cluster("kept for good", 3)
    cluster.up("--messages", "20")
    cluster.cli("send", "--session", "me", "hello")
    cluster.await_clients()
    cluster.cli("kill", "1")
    cluster.cli("start", "1")
    before = verdict(cluster, "--run", "latest")  # it goes on, so the cluster is read
    partly = ["session-order", "no-loss", "no-duplicate", "no-invention", "real-time"]
    assert [rule for rule, status, _ in before if status != "PASS"] == partly, "`send --session` keeps no history"
    explained = cluster.rows("explain", "me:1", "--run", "latest")
    tail = cluster.rows("tail", "--no-follow", "--event", "round")
    cluster.cli("down")
    (cluster.directory / "shared_data").rename(cluster.directory / "elsewhere")

    (run,) = cluster.rows("runs")
    assert (run["state"], run["verdict"], run["messages"], run["latest"]) == ("kept", "PASS", 61, True)
    shown = cluster.cli("runs", "show").stdout
    assert "kill cluster_sync_2" in shown
    assert "messages=20" in shown
    archive = cluster.cli("runs", "pack", "-o", "run.tar.gz", "--json").stdout
    assert json.loads(archive)["bytes"] == (cluster.directory / "run.tar.gz").stat().st_size
    for word in (run["run"][:15], f".votesync/runs/{run['run']}"):
        assert cluster.rows("tail", "--event", "round", "--run", word) == tail
    for word in ("latest", "run.tar.gz"):
        assert verdict(cluster, "--run", word) == before
        assert cluster.rows("explain", "me:1", "--run", word) == explained
        assert cluster.rows("tail", "--event", "round", "--run", word) == tail
        cluster.cli("timeline", "--run", word, "--svg", "picture.svg")
        assert (cluster.directory / "picture.svg").read_text().count("</svg>") == 1
    assert "cannot be combined" in cluster.cli("verify", "elsewhere/output.txt", "--run", "latest", code=2).stderr
    (cluster.directory / "elsewhere").rename(cluster.directory / "shared_data")


@pytest.mark.long
def test_each_cluster_has_its_own_run_and_old_ones_are_removed_only_on_request(make_cluster):
    cluster = make_cluster("several", 1)
    for _ in range(2):
        cluster.up("--messages", "5")
        cluster.await_clients()
        cluster.cli("down")
    cluster.cli("down")
    for words in ((), ("--run", "latest")):  # with the votes that were kept, of this run and of the one before
        assert {status for _, status, _ in verdict(cluster, *words)} == {"PASS"}
    cluster.up("--messages", "5")
    cluster.up("--messages", "6", "--rate", "7")  # other clients, the same nodes: the run goes on
    cluster.up("--writer", "winner")  # other nodes: the logs of these vanish
    assert [row["state"] for row in cluster.rows("runs")] == ["kept", "kept", "kept", "open"]
    assert [row["continues"] for row in cluster.rows("runs")][1:] == [row["run"] for row in cluster.rows("runs")][:-1]
    assert {status for _, status, _ in verdict(cluster)} <= {"PASS", "NOT CHECKED"}
    cluster.cli("down", "--no-keep")
    assert cluster.rows("runs")[-1]["state"] == "dropped"
    assert "dropped: its cluster was removed without recording evidence" in cluster.cli("runs", "show").stdout
    assert [row["goes"] for row in cluster.rows("runs", "prune", "--keep", "1")] == [True, True, True]
    assert len(cluster.rows("runs")) == 4, "nothing is removed without --yes"
    cluster.cli("runs", "prune", "--keep", "2", "--yes")
    assert len(cluster.rows("runs")) == 2
    cluster.cli("runs", "keep", code=1)


def test_up_and_down_work_if_no_run_can_be_recorded(make_cluster):
    cluster = make_cluster("in the way", 1)
    (cluster.directory / ".votesync").mkdir()
    (cluster.directory / ".votesync" / "runs").write_text("a file")
    stderr = cluster.cli("up", "--engine", "local", "--nodes", "1", "--messages", "5").stderr
    assert stderr.count("note: this run is not recorded: ") == 1
    assert cluster.cli("runs").stdout.startswith("No runs are recorded in ")
    cluster.await_clients()
    cluster.cli("verify")
    assert cluster.cli("down").stderr.count("note: the run is not recorded: ") == 1
    assert cluster.processes() == []
    assert Path(cluster.directory / ".votesync" / "runs").read_text() == "a file"


def test_a_kill_excuses_only_the_process_that_it_has_ended(make_cluster):
    cluster = make_cluster("twice", 3)
    cluster.up("--clients", "0", "--insecure")
    cluster.cli("send", "hello")
    cluster.cli("kill", "0")
    cluster.revive(0)  # as `docker start` does, which leaves no record
    cluster.kill(0)
    until(lambda: cluster.has_caught_up(1) and cluster.has_caught_up(2), "the others have a leader")
    assert json.loads(cluster.cli("verify", "--json", code=3).stdout.splitlines()[-1])["reason"] == "killed"


def test_what_runs_keep_has_seen_stays_when_the_engine_forgets_it(make_cluster):
    cluster = make_cluster("kept", 3)
    cluster.up("--clients", "0", "--insecure")
    cluster.cli("send", "hello")
    cluster.kill(0)
    cluster.cli("runs", "keep")
    cluster.revive(0)  # as `docker start` does, which leaves no record
    assert "cluster_sync_1 was killed or stopped by something other than" in cluster.rows("verify")[-1]["sentence"]


def test_a_stop_does_not_excuse_the_node_that_something_else_has_killed(make_cluster):
    cluster = make_cluster("killed", 3)
    cluster.up("--clients", "0", "--insecure")
    cluster.cli("send", "hello")
    cluster.kill(0)
    assert cluster.cli("stop", "0").stdout == "Already exited: node 0\n"
    cluster.cli("start", "0")
    until(lambda: cluster.has_caught_up(0), "node 0 has caught up")
    assert "cluster_sync_1 was killed or stopped by something other than" in cluster.rows("verify")[-1]["sentence"]
