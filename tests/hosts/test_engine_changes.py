"""A project moves between this machine and a swarm. Its messages are read from the nodes, never from a copy."""

import shutil

import pytest

pytestmark = [pytest.mark.xdist_group("hosts"), pytest.mark.long]


def test_messages_follow_a_project_to_a_swarm_and_back_and_there_again(lab):
    lab.votesync("up", "--engine", "local", "--nodes", "3", "--clients", "0")
    lab.votesync("up", "--nodes", "2")
    lab.votesync("send", "one")
    lab.votesync("down")
    lab.votesync("up", "--engine", "swarm", "--publish", "31500")  # local clusters of other tests reserve the usual ports
    outdated = lab.back_up()
    lab.votesync("up", "--nodes", "3")
    assert "lacks node 2" in outdated.run("status").stderr
    assert lab.run("status").stderr == ""
    lab.votesync("send", "two")
    lab.votesync("down", "--no-keep")
    assert "two" not in lab.votesync("file", code=None), "the copy is stale"

    lab.paste(lab.fail("up", "--engine", "local").partition("To start over")[0])
    lab.votesync("send", "three")
    assert lab.read_from_nodes() == ["one", "two", "three"]
    lab.votesync("down")

    lab.paste(lab.fail("up", "--engine", "swarm").partition("To replace")[2].partition("To start over")[0])
    assert lab.read_from_nodes() == ["one", "two", "three"]


@pytest.mark.parametrize("options", [(), ("--engine", "local")])
def test_a_backup_is_continued_after_all_hosts_were_lost(lab, options):
    lab.votesync("up", "--engine", "swarm", "--nodes", "1", "--clients", "0")
    lab.votesync("send", "before")
    lab.votesync("verify")
    backup = lab.back_up()
    shutil.copytree(lab.directory / "shared_data", backup.directory / "shared_data")
    lab.votesync("down", "-v")
    assert "votesync recover" in backup.fail("up")
    backup.votesync("recover", "--yes", *options)
    assert "on the swarm engine" in backup.votesync("up", *(("--engine", "swarm") if options else ()))
    assert backup.read_from_nodes() == ["before"]
