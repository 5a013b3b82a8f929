"""The three commands on a current Docker Engine with the containerd image store, on a host of its own."""

import json
import os
import subprocess
import sys

import pytest

from tests.conftest import unavailable
from tests.hosts.machines import Machines, require_hosts
from tests.support.cli import ROOT

pytestmark = pytest.mark.long

UNPACKED = ROOT / ".engine"
FETCH = "bash", ROOT / "tests/support/fetch_unstable.sh", UNPACKED, "docker.io", "containerd"


@pytest.fixture
def host(base_image, tmp_path):
    """A host whose engine is that of Debian unstable. It sees this machine's files, and has the base image."""
    require_hosts()
    fetched = subprocess.run(FETCH, capture_output=True, text=True)
    if fetched.returncode:
        unavailable(f"a current engine cannot be fetched: {fetched.stderr.strip()[-300:]}")
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc" / "daemon.json").write_text(json.dumps({"features": {"containerd-snapshotter": True}}), "utf-8")
    path = os.pathsep.join((str(UNPACKED / "usr/sbin"), str(UNPACKED / "usr/bin"), os.environ["PATH"]))
    machines = Machines(f"c{os.getpid()}", 1, HOSTS_ETC=str(tmp_path / "etc"), HOSTS_HIDE="/nothing", PATH=path)
    try:
        machines.run("up", 1)
        machines.load(base_image)
        yield machines
    finally:
        machines.run("down")


def test_a_cluster_is_started_watched_and_verified(host, base_image, tmp_path):
    info = json.loads(host.docker(1, "info", "--format", "{{json .}}"))
    assert int(info["ServerVersion"].partition(".")[0]) >= 28
    assert ["driver-type", "io.containerd.snapshotter.v1"] in info["DriverStatus"]
    (tmp_path / "lab").mkdir()
    shell = "env", "-u", "DOCKER_HOST", "-C", tmp_path / "lab", f"PYTHONPATH={ROOT}", f"VOTESYNC_BASE_IMAGE={base_image}"

    def rows(*words):
        output = host.run("exec", 1, *shell, sys.executable, "-m", "votesync_cli", "--json", *words)
        return [json.loads(line) for line in output.splitlines()]

    (started,) = rows("up", "--nodes", "3", "--messages", "20", "--rate", "5", "--timeout", "300")
    assert started["engine"] == "docker"
    images = host.docker(1, "images", "--quiet", "--no-trunc")
    rows("kill", "leader")
    rows("up", "--timeout", "300")
    assert host.docker(1, "images", "--quiet", "--no-trunc") == images, "the image is recognized as up to date"
    rows("wait", "--timeout", "120")
    rounds = [row for row in rows("tail", "--no-follow", "-n", "1000") if row["event"] == "round"]
    assert len(rounds) >= 20
    assert {row["status"] for row in rows("verify") if "rule" in row} == {"PASS"}
    rows("down")
    assert host.docker(1, "ps", "--all", "--quiet") == ""
