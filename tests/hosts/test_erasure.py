"""The steps in docs/guides/hosts.md let somebody who has lost hosts or the keys erase a cluster."""

import os
import re
import shutil
import subprocess

import pytest

from tests.hosts.lab import Lab
from tests.support.waiting import until
from votesync_cli.cluster.engines.swarm.engine import SwarmEngine

pytestmark = [pytest.mark.xdist_group("hosts"), pytest.mark.long]

ON_SWARM = "--engine", "swarm"


def start(lab, nodes):
    lab.votesync("up", *ON_SWARM, "--nodes", str(nodes), "--clients", "0")
    lab.votesync("send", "saved")


@pytest.fixture(scope="module")
def one_manager(three):
    three.demote((2, 3))
    return three


@pytest.fixture
def lose_host(one_manager):
    """A function that switches a worker off until the end of the test."""
    lost = {}

    def lose(host):
        lost[host] = f"hosts-{one_manager.name}-{host}"
        one_manager.run("crash", host)
        one_manager.docker(1, "node", "update", "--availability", "drain", lost[host])

    yield lose
    for host, name in lost.items():
        one_manager.run("boot", host)
        one_manager.docker(1, "node", "update", "--availability", "active", name)
    until(lambda: one_manager.docker(1, "node", "ls", "--format", "{{.Status}}").split() == ["Ready"] * 3, "all hosts are back")


def test_a_directory_without_the_keys_erases_a_cluster_only_after_taking_it_over(three, lab, tmp_path):
    start(lab, 1)
    other = Lab(three, tmp_path / "other", lab.directory.name)
    assert "nothing was erased" in other.fail("down", "-v", *ON_SWARM)
    assert lab.is_healthy(0)
    for command in "generate --nodes 1 --clients 0", "down", "up", "down -v":
        other.votesync(*command.split(), *ON_SWARM)
    assert other.votesync("file", "--messages") == "saved\n"


@pytest.mark.parametrize("steps", [["down"], ["down", "up --fresh"]], ids=["down", "up --fresh"])
def test_a_checkout_without_the_keys_gets_the_old_file_with_the_printed_command(three, lab, tmp_path, steps):
    start(lab, 1)
    checkout = Lab(three, tmp_path / "checkout", lab.directory.name)
    shutil.copy(lab.directory / "compose.yml", checkout.directory)
    *_, said = (checkout.run(*command.split(), *ON_SWARM).stderr for command in steps)
    ((host, command),) = re.findall(r"(?m)^On \S+-(\d): `(.+)`$", said)
    subprocess.run(
        command, shell=True, cwd=checkout.directory, env=os.environ | {"DOCKER_HOST": three.engine(host)}, check=True
    )
    (copy,) = checkout.directory.glob("*.txt")
    assert "saved" in copy.read_text()
    checkout.run("down", *ON_SWARM)


def test_up_succeeds_if_the_managers_lose_their_majority_just_after_the_start(three, lab, monkeypatch):
    record_start = SwarmEngine.record_start

    def crash_first(*arguments, **keywords):
        for host in (2, 3):
            three.run("crash", host)
        record_start(*arguments, **keywords)

    monkeypatch.setattr(SwarmEngine, "record_start", crash_first)
    try:
        done = lab.run("up", *ON_SWARM, "--nodes", "1", "--clients", "0")
        lab.votesync("send", "without managers")
    finally:
        for host in (2, 3):
            three.run("boot", host)
    assert "has not recorded its start" in done.stderr
    assert "led by node 0" in done.stdout
    monkeypatch.undo()
    until(lambda: lab.run("up", code=None).returncode == 0, "the managers answer")


@pytest.mark.parametrize("steps", [["down --no-keep"], ["down", "up --no-wait"]], ids=["not kept", "starting"])
def test_the_owner_erases_its_cluster(lab, steps):
    start(lab, 1)
    for command in (*steps, "down -v"):
        lab.votesync(*command.split())
    assert lab.directory.name not in lab.machines.docker(1, "config", "ls", "--format", "{{.Labels}}")


def test_a_backup_from_before_a_recovery_erases_the_cluster_only_after_up(lab):
    start(lab, 1)
    older = lab.back_up()
    lab.votesync("verify")  # copies the file, from which the cluster recovers
    lab.lose_disk(0)
    lab.votesync("recover", "--yes")
    lab.votesync("up")
    lab.votesync("send", "later")
    assert "recovered in another directory" in older.fail("down", "-v", *ON_SWARM)
    assert f"is now run from {lab.directory}. Use that directory." in older.votesync("status")
    assert "has taken the cluster over" in older.run("up").stderr
    older.votesync("down", "-v")
    assert older.votesync("file", "--messages") == "saved\nlater\n"


def test_a_majority_confirms_the_copy(lose_host, lab):
    start(lab, 3)
    lose_host(3)
    assert "cluster_sync_3 stays on its host" in lab.run("down", "-v").stderr
    assert lab.votesync("file", "--messages") == "saved\n"


@pytest.mark.parametrize("steps", [["recover --yes"], ["down", "up --fresh"]], ids=["recovered", "given up"])
def test_a_cluster_without_a_majority_is_erased_only_after_further_steps(lose_host, lab, steps):
    start(lab, 2)
    lose_host(2)
    assert "no confirmed copy of the file of cluster_sync_2" in lab.fail("down", "-v")
    assert lab.nodes()[0]["state"] == "running"
    for command in (*steps, "down -v"):
        lab.votesync(*command.split(), *ON_SWARM)
    assert lab.directory.name not in lab.machines.docker(1, "config", "ls", "--format", "{{.Labels}}")
