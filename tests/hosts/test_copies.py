"""On every engine, a command changes a cluster only from that cluster's own directory, whatever name it is given."""

import os

import pytest

from tests.hosts.lab import Lab
from tests.hosts.machines import Machines, require_hosts

pytestmark = [pytest.mark.xdist_group("hosts"), pytest.mark.long]

# In another directory, each of these may fail, or act on that directory's own cluster.
COMMANDS = [
    "send intruder --timeout 5",
    "bench --for 1s",
    "fault delay 50ms",
    "chaos --for 1s",
    "pause 0",
    "kill 0",
    "stop all",
    "start all",
    "restart all",
    "replace 0",
    "up",
    "down",
    "recover --yes",
    "up --fresh",
    "down -v",
]


@pytest.fixture(scope="module")
def host(base_image):
    """A swarm of one host, which sees this machine's files, and so serves as a plain Docker Engine too."""
    require_hosts()
    machines = Machines(f"c{os.getpid()}", 1, HOSTS_HIDE="/nothing")
    try:
        machines.run("up", 1)
        machines.load(base_image)
        machines.join()
        yield machines
    finally:
        machines.run("down")


@pytest.fixture
def lab(host, tmp_path):
    project = Lab(host, tmp_path)
    yield project
    project.votesync("down", code=None)


def describe_node(lab):
    """Return what any of the commands would change."""
    (row,) = lab.rows("ps")
    status = lab.rows("status")[0]
    return [row["state"], row["pid"], row["container"], status["term"], status["written"], status["faults"]]


def try_commands(other, original, engine_name):
    before = describe_node(original)
    for command in COMMANDS:
        done = other.run(*command.split(), "-p", original.directory.name, "--engine", engine_name, code=None)
        assert "internal error" not in done.stderr
        assert describe_node(original) == before, command


@pytest.fixture(params=["local", "docker", "swarm"])
def engine_name(request, lab, tmp_path):
    """The engine on which `lab` runs. Its backup has the message "before", and lacks the message "after"."""
    lab.votesync("up", "--engine", request.param, "--nodes", "1", "--clients", "0")
    lab.votesync("send", "before")
    lab.votesync("backup", str(tmp_path / "saved.tar.gz"))
    lab.votesync("send", "after")
    return request.param


@pytest.mark.parametrize("has_run", [False, True], ids=["just restored", "after up and down"])
def test_a_trial_does_not_change_the_original(host, lab, engine_name, tmp_path, has_run):
    trial = Lab(host, tmp_path)
    trial.votesync("restore", "../saved.tar.gz", "-p", trial.directory.name)
    if has_run:
        trial.votesync("up", "--publish", "31600")
        trial.votesync("down")
    try_commands(trial, lab, engine_name)
    lab.votesync("down")
    trial.run("down", "-v", "-p", lab.directory.name, code=None)
    lab.votesync("up")
    assert lab.votesync("file", "--messages").split() == ["before", "after"]


def test_the_directory_that_was_moved_away_does_not_change_the_restored_cluster(host, lab, engine_name, tmp_path):
    lab.votesync(*(["down", "-v"] if engine_name == "swarm" else ["down"]))
    moved = Lab(host, tmp_path)
    lab.directory.replace(moved.directory)
    lab.directory.mkdir()
    lab.votesync("restore", "../saved.tar.gz")
    lab.votesync("up")
    try_commands(moved, lab, engine_name)
    for command in "pause 0", "unpause 0", "kill 0", "restart all", "stop all", "up", "send own", "down -v":
        lab.votesync(*command.split())
    assert lab.votesync("file", "--messages").split() == ["before", "own"]


@pytest.mark.parametrize("engine_name", ["swarm"], indirect=True)
def test_a_trial_on_the_originals_ports_refuses_its_access_file(host, lab, engine_name, tmp_path):
    (tmp_path / "team.votesync").write_text(lab.votesync("access"))
    lab.votesync("down")
    trial = Lab(host, tmp_path)
    trial.votesync("restore", "../saved.tar.gz", "-p", trial.directory.name)
    try:
        trial.votesync("up")
        trial.fail("send", "--access", "../team.votesync", "--timeout", "10", "paid")
        assert trial.read_from_nodes() == ["before"]
    finally:
        trial.votesync("down", "-v")


@pytest.mark.parametrize("engine_name", ["swarm"], indirect=True)
def test_a_backup_that_has_gone_on_elsewhere_under_its_name_returns_to_the_swarm_with_recover(host, lab, engine_name, tmp_path):
    lab.votesync("down")
    successor = Lab(host, tmp_path)
    successor.votesync("restore", "../saved.tar.gz", "-p", lab.directory.name, "--engine", "docker")
    for command in "up", "send later", "down":
        successor.votesync(*command.split())
    successor.fail("down", "-v", "--engine", "swarm")
    assert "A recovery replaces that cluster" in successor.run("recover", "--engine", "swarm").stderr
    try:
        successor.votesync("recover", "--yes", "--engine", "swarm")
        successor.votesync("up")
        assert successor.votesync("file", "--messages").split() == ["before", "later"]
    finally:
        successor.votesync("down", "-v")
