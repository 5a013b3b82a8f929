"""Engines that are set up differently from this machine's, each on a host of its own."""

import json
import os
import sys

import pytest

from tests.hosts.machines import Machines, require_hosts
from tests.support.cli import ROOT, votesync
from tests.support.sshd import ssh_server

pytestmark = pytest.mark.long

UP = ("up", "--nodes", "1", "--messages", "30", "--rate", "0", "--timeout", "300")


@pytest.fixture
def make_host(base_image, tmp_path):
    """Starts one host, whose engine has these settings in its daemon.json and sees this machine's files."""
    require_hosts()
    machines = Machines(f"e{os.getpid()}", 1, HOSTS_ETC=str(tmp_path / "etc"), HOSTS_HIDE="/nothing")

    def make(settings):
        (tmp_path / "etc").mkdir()
        (tmp_path / "etc" / "daemon.json").write_text(json.dumps(settings), "utf-8")
        for name in ("subuid", "subgid"):
            (tmp_path / "etc" / name).write_text("daemon:200000:65536\n", "utf-8")
        machines.run("up", 1)
        machines.load(base_image)
        return machines

    yield make
    machines.run("down")


@pytest.mark.parametrize(
    "settings",
    [
        {"userns-remap": "daemon", "log-driver": "local", "log-opts": {"max-size": "1k", "max-file": "2"}},
        {"log-driver": "journald"},
    ],
    ids=["userns-remap and local", "journald"],
)
def test_a_cluster_runs_and_keeps_all_its_votes(make_host, settings, base_image, tmp_path):
    host = make_host(settings)
    assert host.docker(1, "info", "--format", "{{.LoggingDriver}}").strip() == settings["log-driver"]
    (tmp_path / "lab").mkdir()
    variables = f"PYTHONPATH={ROOT}", f"VOTESYNC_BASE_IMAGE={base_image}", "SUDO_UID=1234", "SUDO_GID=1234"

    def run(*words):
        shell = "env", "-u", "DOCKER_HOST", "-C", tmp_path / "lab", *variables
        return host.run("exec", 1, *shell, sys.executable, "-m", "votesync_cli", *words)

    run(*UP, "--engine", "docker")
    run("wait", "--timeout", "120")
    rows = map(json.loads, run("verify", "--json").splitlines())
    assert {row["status"] for row in rows if "rule" in row} == {"PASS"}
    assert (tmp_path / "lab" / "shared_data" / "output.txt").stat().st_uid == 1234
    run("down")


def test_a_swarm_is_operated_over_ssh(make_host, base_image, tmp_path):
    host = make_host({})
    host.join()
    (tmp_path / "lab").mkdir()
    with host.as_operator(), ssh_server(tmp_path / "ssh", host.engine(1)) as server:

        def run(*words):
            return votesync(tmp_path / "lab", *words, VOTESYNC_BASE_IMAGE=base_image, **server.environment).stdout

        run(*UP, "--engine", "swarm")
        run("wait", "--timeout", "120")
        rows = map(json.loads, run("verify", "--json").splitlines())
        assert {row["status"] for row in rows if "rule" in row} == {"PASS"}
        run("down")
        assert server.logins > 0
    assert host.docker(1, "service", "ls", "--quiet") == ""
