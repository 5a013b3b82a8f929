"""All nodes and clients lose their power at once, on a real file system that drops what was not fsynced."""

import os
import signal

import pytest

import votesync
from benchmarks import power
from tests.e2e.local.cluster import Cluster
from tests.long import mostly_long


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
        cluster.cli("up", "--engine", "local")
    cluster.cli("down")
    disk.cut_power()
    assert payments(cluster) == acknowledged
    cluster.cli("verify")
    cluster.cli("verify", "--run", "latest")


@pytest.mark.long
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


@pytest.mark.long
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


def payments(cluster):
    file = max(cluster.directory.glob("shared_data/**/output.txt"), key=lambda path: path.stat().st_size)
    return [line.partition("message: ")[2] for line in file.read_text().splitlines() if "paid" in line]
