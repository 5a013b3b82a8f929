"""Custom nodes: the commands work on them as far as they keep the contract of docs/reference/node-contract.md."""

import sys
from functools import partial

import pytest

from tests.e2e.workspace import Workspace
from tests.support.cli import ROOT, votesync
from tests.support.rules import rules_needing
from tests.support.waiting import until
from votesync_cli import Cluster
from votesync_cli.errors import CommandFailed
from votesync_cli.verify.promises import JOURNALS, VOTES

EXAMPLES = ROOT / "examples" / "nodes"


def command(name):
    return f"'{sys.executable}' '{EXAMPLES / name}.py'"


def test_a_custom_node_writes_what_its_clients_send(tmp_path):
    with Cluster(nodes=3, directory=tmp_path, node=command("central_lock")) as cluster:
        assert cluster.send("hello", node=1)["seq"] == 1
        with cluster.load(clients=3, messages=20) as load:
            pass
        report = cluster.verify()
        assert report.failed == ()
        assert report.blocks == 1 + load.acked == 61
        until(
            lambda: sum(node["sent"] for node in cluster.status()) == 3 * 41, "each entry costs three messages, except node 0's"
        )
        assert {verdict.rule for verdict in report.unchecked} == {"majority", "agreement"}


def test_links_are_cut_between_custom_nodes():
    with Cluster(nodes=3, node=command("central_lock")) as cluster:
        cluster.fault("partition 0/1,2")
        cluster.send("the coordinator needs nobody", node=0)
        with pytest.raises(CommandFailed, match="not acknowledged"):
            cluster.send("cut off", node=1, failover=False, timeout=1)
        cluster.heal()
        cluster.send("back again", node=1)
        with pytest.raises(CommandFailed, match="clock"):
            cluster.fault("skew 1 +2s")
        assert cluster.verify().failed == ()


@pytest.fixture
def running(tmp_path):
    """The directory of a cluster of nodes that say no more than they have to."""
    run = partial(votesync, tmp_path)
    run("--engine", "local", "up", "-N", "3", "--clients", "1", "--messages", "5", "--node", command("central_lock"))
    yield tmp_path
    run("down", code=None)


def test_the_commands_work_as_far_as_the_nodes_tell(running):
    run = partial(votesync, running)
    assert "led by" not in run("up").stdout
    run("wait")
    assert "implement `status`" in run("status").stdout
    assert "3 of 3 nodes healthy" in run("top", "--plain").stdout
    assert "do not report which of them is the leader" in run("kill", "leader", code=1).stderr
    assert "This is what they print" in run("tail", "--no-follow").stderr
    assert "only on votesync's own nodes" in run("chaos", "--kinds", "skew", code=2).stderr
    run("kill", "2")
    run("fault", "delay", "0", "1ms")
    assert "Active fault: delay 1 ms on every link of 0." in run("status").stdout
    assert "links | fault injected: delay 1 ms on every link of 0" in run("tail", "--no-follow").stdout
    assert "fault injected: delay 1 ms" in run("timeline").stdout
    run("up")
    assert [row["state"] for row in Workspace(running).rows("ps") if row["role"] == "node"] == ["running"] * 3
    result = Workspace(running).result()
    assert result["not_checked"] == rules_needing(VOTES, JOURNALS)
    run("report", "--markdown", "report.md", "--html", "report.html")
    for name in "report.md", "report.html":
        report = (running / name).read_text("utf-8")
        assert "times down" in report
        assert [part for part in ("without a leader", "terms led", "No round was") if part in report] == []
        assert ["one-writer" in line for line in report.splitlines() if "NOT CHECKED" in line] == [True]
    run("down")
    assert "fault injected: delay 1 ms on every link of 0" in run("tail", "--run", "latest").stdout


@pytest.mark.long
def test_chaos_needs_no_leader(running):
    done = votesync(running, "chaos", "--for", "5s", "--seed", "1", "--kinds", "kill,pause,partition,delay", code=None)
    assert "there is no leader" not in done.stderr


def test_votesync_s_own_node_runs_behind_links_too():
    with Cluster(nodes=3, node="python -m node_runtime node") as cluster:
        with cluster.load(clients=3, messages=None) as load:
            cluster.fault("drop 20%", seed=1)
            cluster.kill("leader")
            before = load.acked
            until(lambda: load.acked > before + 20, "the others go on in spite of lost messages")
            cluster.heal()
        assert cluster.verify().failed == cluster.verify().unchecked == ()
