"""`Cluster`, which programs and tests use: a cluster in a `with` block."""

import os
import signal
import traceback

import pytest

import votesync
from node_runtime.errors import ConfigError
from tests.e2e.local.cluster import processes_of
from tests.support.cli import python
from tests.support.waiting import LIMIT, until
from votesync_cli import Cluster
from votesync_cli.errors import CommandFailed, TimedOut, UsageError
from votesync_cli.operations.rows import Acknowledgement, ServiceRow, StatusRow


@pytest.mark.smoke
def test_a_cluster_is_loaded_broken_healed_and_verified(tmp_path):
    with Cluster(nodes=3, directory=tmp_path) as cluster:
        assert cluster.send("hello", node=1)["seq"] == 1
        until(lambda: "hello" in cluster.tail(), "the message in the votes")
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
    with pytest.raises(ConfigError, match="start the nodes"):
        cluster.load()
    assert (tmp_path / "shared_data" / "output.txt").stat().st_size == report.size
    assert "  rate: 0.0\n" in (tmp_path / "compose.yml").read_text("utf-8"), "clients of a program need not be watched"


def test_a_warning_is_logged_as_a_warning_and_progress_is_not(tmp_path, caplog):
    with Cluster(nodes=1, directory=tmp_path, writer="winner"):
        pass
    (tmp_path / "compose.yml").unlink()
    with caplog.at_level("INFO", "votesync"), Cluster(nodes=1, directory=tmp_path):
        pass
    levels = {(record.levelname, record.message.startswith("warning: ")) for record in caplog.records}
    assert levels == {("WARNING", True), ("INFO", False)}


class _RecordingProxy:
    """Stands for an object, and notes the names of the attributes that are used."""

    def __init__(self, target):
        self._target = target
        self.used = set()

    def __getattr__(self, name):
        self.used.add(name)
        return getattr(self._target, name)


def test_every_public_method_works_with_tls():
    cluster = _RecordingProxy(Cluster(nodes=3, tls=True))
    try:
        assert cluster.up().facts["secured"]
        assert cluster.addresses == {node: str(address) for node, address in cluster.peers.items()}
        assert [row["state"] for row in cluster.ps()] == ["running"] * 3
        assert [row["reachable"] for row in cluster.status()] == [True] * 3
        assert cluster.send("hello")["seq"] == 1
        until(lambda: "hello" in cluster.tail(), "the message in the votes")
        with cluster.load(clients=2, messages=None, rate=20) as load:
            load.wait(2, LIMIT)
            assert cluster.pause(0) == cluster.unpause(0) == [0]
            assert cluster.stop(0) == cluster.start(0) == [0]
            assert cluster.kill(1) == cluster.restart(1) == [1]
            cluster.fault("delay 2 5ms")
            load.wait(2, LIMIT)
            cluster.heal()
        report = cluster.verify()
        assert (report.failed, report.blocks) == ((), 1 + load.acked)
        assert b"hello" in cluster.output.read_bytes()
        assert len(list(cluster.history.glob("*.jsonl"))) == 3
    finally:
        cluster.close()
    assert cluster.used == {name for name in vars(Cluster) if not name.startswith("_")}


def test_a_dash_is_a_message_and_a_role_selects_the_node_to_send_through():
    with Cluster(nodes=3) as cluster:
        cluster.fault("hold")  # no election changes the roles on a busy machine
        [leader] = [row["node"] for row in cluster.status() if row["role"] == "leader"]
        assert cluster.send("-", node="leader", failover=False)["node"] == leader
        assert cluster.send("--help", node="follower", failover=False)["node"] != leader
        with votesync.open(cluster.directory) as log:
            assert [entry.text for entry in log.read()] == ["-", "--help"]
        [dead] = cluster.kill("minority")
        assert cluster.send("hello", node="all", failover=False)["node"] != dead
        with pytest.raises(CommandFailed, match="is not running"):
            cluster.send("hello", node="minority", failover=False)


def test_a_lone_surrogate_is_refused_like_any_invalid_line():
    with Cluster(nodes=1) as cluster:
        for text in ("\ud800", "a\udc7f", "\udc80", "\udfffb"):
            with pytest.raises(CommandFailed, match="UTF-8"):
                cluster.send(text)
        cluster.send("\U0001f600")
        assert cluster.verify().blocks == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file to another user")
def test_under_sudo_the_history_of_a_message_belongs_to_the_caller(monkeypatch):
    with Cluster(nodes=1) as cluster, monkeypatch.context() as patch:
        patch.setenv("SUDO_UID", "1234")
        cluster.send("hello")
        assert [file.stat().st_uid for file in cluster.directory.glob("shared_data/history/*.jsonl")] == [1234]


def test_results_have_the_keys_that_their_types_declare():
    with Cluster(nodes=1) as cluster:
        assert cluster.send("hello").keys() == Acknowledgement.__required_keys__
        assert cluster.ps()[0].keys() == ServiceRow.__required_keys__
        assert cluster.status()[0].keys() == StatusRow.__annotations__.keys() - {"problem"}
        assert "hello" in cluster.tail(1)
        cluster.kill(0)
        assert cluster.status()[0].keys() == StatusRow.__required_keys__ | {"problem"}


def test_an_error_shows_its_hint_and_no_frames_of_the_operations(tmp_path):
    with pytest.raises(UsageError) as raised:
        Cluster(directory=tmp_path).status()
    assert raised.value.__notes__ == [raised.value.hint]
    assert all(frame.filename.endswith("cluster.py") for frame in traceback.extract_tb(raised.tb))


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
