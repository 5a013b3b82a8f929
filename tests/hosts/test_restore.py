"""A backup of a swarm is made while a host is down, and outlives all hosts (docs/guides/backup.md)."""

import shutil

import pytest

from tests.support.backups import read_saved_texts
from tests.support.waiting import until

pytestmark = pytest.mark.xdist_group("hosts")


@pytest.mark.long
def test_a_backup_is_restored_after_the_loss_of_all_hosts(three, lab, base_image, tmp_path):
    archive = tmp_path / "saved.tar.gz"
    access = tmp_path / "access.json"
    lab.votesync("up", "--engine", "swarm", "--nodes", "3", "--clients", "0")
    access.write_text(lab.votesync("access"))
    lab.votesync("send", "first")
    lab.votesync("verify")  # from now on, this machine has stale copies
    three.run("crash", 3)
    lab.votesync("send", "--access", str(access), "--timeout", "180", "second")
    until(lambda: lab.run("backup", str(archive), code=None).returncode == 0, "the swarm's managers have a leader")
    assert read_saved_texts(archive) == ["first", "second"]
    three.run("crash", 2)
    lab.fail("backup")
    assert not list(lab.directory.glob("*.gz"))

    three.run("up", 3)
    three.load(base_image)
    three.join()
    shutil.rmtree(lab.directory)
    lab.directory.mkdir()
    lab.votesync("restore", str(archive))
    lab.votesync("up")
    assert len({row["host"] for row in lab.nodes().values()}) == 3
    lab.votesync("send", "--access", str(access), "third")
    assert lab.votesync("file", "--access", str(access), "--messages").split() == ["first", "second", "third"]
