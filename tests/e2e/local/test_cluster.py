"""`Cluster`, which programs and tests use: a cluster in a `with` block."""

import signal

import pytest

from tests.e2e.local.cluster import processes_of
from tests.support.cli import ROOT, python
from tests.support.waiting import LIMIT, until
from votesync_cli import Cluster
from votesync_cli.errors import CommandFailed, TimedOut


@pytest.mark.smoke
def test_a_cluster_is_loaded_broken_healed_and_verified(tmp_path):
    with Cluster(nodes=3, directory=tmp_path) as cluster:
        assert cluster.send("hello", node=1)["seq"] == 1
        with cluster.load(clients=4, messages=None) as load:
            load.wait(40, LIMIT)
            [dead] = cluster.kill("leader")
            load.wait(40, LIMIT)
            assert cluster.start(dead) == [dead]
        with cluster.load(clients=2, messages=10) as more:
            pass
        assert more.acked == 20
        report = cluster.verify()
        assert report.failed == ()
        assert report.blocks == 1 + load.acked + more.acked
    assert processes_of(tmp_path) == []
    assert (tmp_path / "shared_data" / "output.txt").stat().st_size == report.size
    assert "  rate: 0.0\n" in (tmp_path / "compose.yml").read_text("utf-8"), "clients of a program need not be watched"


def test_what_nobody_acknowledges_is_an_error():
    with Cluster(nodes=2) as cluster:
        cluster.fault("partition 0/1")
        with pytest.raises(CommandFailed, match="not acknowledged"):
            cluster.send("hello", timeout=1)
        with (
            pytest.raises(TimedOut, match="2 clients \\(0 came\\)"),
            cluster.load(clients=2, messages=None, timeout=0.1) as load,
            pytest.raises(TimedOut, match="1 message"),
        ):
            load.wait(1, timeout=0.1)
    assert processes_of(cluster.directory) == []
    assert not cluster.directory.exists()


def test_clients_of_loads_at_the_same_time_have_sessions_of_their_own():
    with Cluster(nodes=1) as cluster:
        with cluster.load(clients=2, messages=20) as one, cluster.load(clients=2, messages=20) as other:
            pass
        assert one.acked == other.acked == 40
        assert cluster.verify().sessions == 4


@pytest.mark.long
def test_the_example_of_the_docs_runs(capsys):
    page = (ROOT / "docs/guides/pytest.md").read_text("utf-8")
    exec(page.partition("```python\n")[2].partition("```")[0], {})
    assert "output.txt passes " in capsys.readouterr().out


def test_a_program_that_is_killed_leaves_no_cluster_behind_whatever_modules_lie_in_its_directory(tmp_path):
    (tmp_path / "random.py").write_text("raise SystemExit('this is not the standard library')")
    program = f"""
import os, pathlib, signal, votesync_cli
with votesync_cli.Cluster(nodes=1, directory=pathlib.Path({str(tmp_path)!r})) as cluster:
    cluster.send("the last words")
    os.kill(os.getpid(), signal.SIGKILL)
"""
    python("-P", "-c", program, cwd=tmp_path, code=-signal.SIGKILL)
    until(lambda: not processes_of(tmp_path), "the cluster is removed")
    assert b"the last words" in (tmp_path / "shared_data" / "output.txt").read_bytes()
