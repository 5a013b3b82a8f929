"""Podman in place of Docker: a Podman of the test's own, with its own storage, behind DOCKER_HOST."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.support.cli import votesync
from tests.support.waiting import until

# crun and the default limits need cgroups and rights that a sandbox may not have.
_SETTINGS = """\
[network]
network_backend = "netavark"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
[containers]
log_driver = "k8s-file"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
"""


@pytest.fixture
def podman(base_image):
    """The address of a Podman that has the base image and can run it; the reason is told where there is none."""
    if shutil.which("podman") is None:
        pytest.skip("podman is not installed")
    directory = Path(tempfile.mkdtemp(prefix="vs-podman-"))  # short: a socket's path has 107 bytes at most
    (directory / "containers.conf").write_text(_SETTINGS, "utf-8")
    environment = {**os.environ, "CONTAINERS_CONF": str(directory / "containers.conf")}
    words = ["podman", "--root", str(directory / "root"), "--runroot", str(directory / "run")]
    service = None
    try:
        saved = subprocess.run(["docker", "save", base_image], capture_output=True, check=True).stdout
        subprocess.run([*words, "load"], input=saved, env=environment, capture_output=True, check=True)
        tried = subprocess.run(
            [*words, "run", "--rm", base_image, "true"], env=environment, capture_output=True, text=True, check=False
        )
        if tried.returncode != 0:
            pytest.skip(f"podman cannot run containers here: {tried.stderr.strip()[-200:]}")
        socket = directory / "podman.sock"
        service = subprocess.Popen([*words, "system", "service", "-t", "0", f"unix://{socket}"], env=environment)
        until(socket.exists, "podman listens")
        yield f"unix://{socket}"
    finally:
        if service is not None:
            service.send_signal(signal.SIGTERM)
            service.wait()
        subprocess.run([*words, "system", "reset", "--force"], env=environment, capture_output=True, check=False)
        shutil.rmtree(directory, ignore_errors=True)


@pytest.mark.long
def test_a_cluster_runs_on_podman(podman, base_image, tmp_path):
    def run(*words):
        return votesync(tmp_path, *words, DOCKER_HOST=podman, VOTESYNC_BASE_IMAGE=base_image).stdout

    run("up", "--engine", "docker", "--nodes", "3", "--messages", "20", "--rate", "0", "--timeout", "120")
    try:
        run("kill", "2")
        run("start", "2")
        assert "3 of 3 clients finished" in run("wait", "--timeout", "120")
        assert "PASS: " in run("verify")
        rounds = [
            line for line in run("tail", "--json", "--no-follow", "-n", "1000").splitlines() if '"event": "round"' in line
        ]
        assert len(rounds) >= 20
    finally:
        run("down")
