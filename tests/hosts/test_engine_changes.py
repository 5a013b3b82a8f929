"""A project moves between this machine and a swarm. Its messages are read from the nodes, never from a copy."""

import os
import shutil
import subprocess
import sys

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


@pytest.mark.parametrize("options", [(), ("--engine", "local")], ids=["recovered on the swarm", "recovered on this machine"])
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


# Runs the command line, and kills it when a function of the swarm engine returns for the first time.
KILL_AFTER = """
import os, runpy, sys, threading
function = sys.argv.pop(1)
def watch(frame, event, _):
    if event == "return" and frame.f_code.co_qualname == function:
        os.kill(os.getpid(), 9)
threading.setprofile(watch)
runpy.run_module("votesync_cli", run_name="__main__")
"""


@pytest.mark.parametrize(
    "function",
    [
        pytest.param("_upload", id="the host has the first file"),
        pytest.param("upload_journal", id="the host has the whole journal"),
        pytest.param("SwarmManager.add_marker", id="the swarm has recorded the journal"),
        pytest.param("delete_upload", id="this machine has given the journal up"),
    ],
)
def test_a_second_up_finishes_a_move_that_was_killed(three, lab, function):
    lab.votesync("up", "--engine", "local", "--nodes", "1", "--clients", "0")
    lab.votesync("send", "before")
    lab.votesync("down")
    move = "up", "--engine", "swarm", "--publish", "31500"
    with three.as_operator():
        command = [sys.executable, "-c", KILL_AFTER, function, *move, "--timeout", "600"]
        killed = subprocess.run(command, cwd=lab.directory, env=os.environ | {"DOCKER_HOST": three.engine(1)}, check=False)
    assert killed.returncode == -9
    lab.votesync(*move)
    assert lab.read_from_nodes() == ["before"]
    assert not (lab.directory / ".votesync/recovery").exists()
