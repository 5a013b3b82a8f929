"""All nodes and clients lose their power at once, on a real file system that drops what was not fsynced."""

import os
import re
import signal
import socket
import subprocess
from contextlib import closing

import pytest

import votesync
from benchmarks import power
from node_runtime.client.history import History
from tests.e2e.local.cluster import Cluster
from tests.support.long import mostly_long
from tests.support.ports import free_port
from votesync_cli.verify.readers.history import read_histories


@pytest.fixture
def disk(tmp_path):
    if why_not := power.why_not():
        pytest.skip(why_not)
    with power.Disk(tmp_path) as disk:
        yield disk


def test_the_disk_loses_what_was_not_synced(disk):
    (disk.root / "synced").write_text("old")
    disk.sync()
    (disk.root / "cached").write_text("new")
    disk.cut_power()
    assert [path.read_text() for path in disk.root.iterdir() if path.is_file() and path.stat().st_size] == ["old"]


def test_the_disk_comes_back_while_another_mount_namespace_has_it(disk):
    (disk.root / "synced").write_text("old")
    disk.sync()
    with subprocess.Popen(["unshare", "--mount", "cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as other:
        other.stdin.write(b"ready\n")
        assert other.stdout.readline() == b"ready\n"
        disk.cut_power()
        assert (disk.root / "synced").read_text() == "old"


@pytest.mark.parametrize(("file", "first"), [("old.jsonl", 1), ("new.jsonl", 2)])
def test_a_session_that_went_on_does_not_look_finished_after_a_power_cut(disk, file, first):
    with closing(History(disk.root / "old.jsonl", "a")) as history:
        history.begin(1, 5)
        history.invoke(1, 51, "x", 0, 100)
        history.done(0, 1, 0, complete=False)
    disk.sync()
    with closing(History(disk.root / file, "a")) as history:
        history.begin(first, 5)
    disk.cut_power()
    assert read_histories(disk.root.glob("*.jsonl")).sessions[b"a"].may_continue


@pytest.mark.parametrize("options", mostly_long(["--no-tls", "--tls", "--copies --keep recent"], keep=1))
def test_up_brings_back_every_acknowledged_message_after_a_power_cut(disk, options):
    cluster, acknowledged = Cluster(disk.root / "power", 3), []
    cluster.up("--messages", "1000000", "--rate", "50", *options.split())
    for cut in range(2):
        with votesync.open(cluster.directory, timeout=60) as log:
            for number in range(50):
                acknowledged.append(log.append(f"paid {cut}.{number}").text)
                if (cut, number) == (1, 25):
                    disk.sync()  # logs and histories lose only their ends this time
        disk.cut_power()
        up_again(cluster)
    cluster.cli("down")
    disk.cut_power()
    assert payments(cluster) == acknowledged
    cluster.cli("down")  # after the cut, the nodes may be there again, as stopped ones
    cluster.cli("verify")
    cluster.cli("verify", "--run", "latest")


def test_the_file_is_on_the_disk_before_its_journals_are_removed(disk):
    cluster = Cluster(disk.root / "power", 1)
    cluster.up("--clients", "0")
    pid = cluster.pid(0)
    with votesync.open(cluster.directory, timeout=60) as log:
        log.append("paid")
        os.kill(pid, signal.SIGKILL)
    cluster.cli("down", "-v")
    disk.cut_power()
    assert payments(cluster) == ["paid"]


def test_verify_says_what_to_do_about_zero_bytes(make_cluster):
    cluster = make_cluster("zeros", 1)
    cluster.up("--clients", "0")
    cluster.cli("send", "paid")
    cluster.cli("down")
    cluster.output.write_bytes(bytes(len(cluster.data())))
    verdict = cluster.cli("verify", code=1).stdout
    assert "| <zero bytes>\n" in verdict
    assert "`votesync up` restores it" in verdict
    cluster.up()
    cluster.cli("send", "paid again")
    assert payments(cluster) == ["paid", "paid again"]


def test_a_cluster_whose_port_was_taken_during_a_power_cut_comes_back_on_another(disk):
    cluster, port = Cluster(disk.root / "power", 1), free_port()
    cluster.cli("generate", "--nodes", "1", "--clients", "0", "--no-tls")  # with TLS, the port would not be the file's
    compose = cluster.directory / "compose.yml"
    compose.write_text(re.sub(r"\b5000\b", str(port), compose.read_text()))
    cluster.cli("up", "--engine", "local")
    disk.sync()
    cluster.cli("send", "paid")
    disk.cut_power()
    with socket.create_server(("127.0.0.1", port)):
        assert f"Port {port} " in cluster.cli("up", "--engine", "local", code=4).stderr
        up_again(cluster)
    cluster.cli("send", "paid again")
    assert payments(cluster) == ["paid", "paid again"]
    cluster.cli("verify")


def up_again(cluster):
    """Nothing reserves the ports of a project whose disk is gone. If another test has taken one, do what `up` says."""
    first = cluster.cli("up", "--engine", "local", code=None)
    if first.returncode:
        assert "to get new ports" in first.stderr
        cluster.cli("down")
        cluster.cli("up", "--engine", "local")


def payments(cluster):
    file = max(cluster.directory.glob("shared_data/**/output.txt"), key=lambda path: path.stat().st_size)
    return [line.partition("message: ")[2] for line in file.read_text().splitlines() if "paid" in line]
