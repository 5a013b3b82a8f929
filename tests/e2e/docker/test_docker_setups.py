"""Clusters on the real engine under the setups that people have: over ssh, with a broken login, with logs that rotate."""

import json
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.docker.docker_cluster import containers, docker
from tests.support.cli import python
from tests.support.sshd import ssh_server
from tests.support.waiting import LIMIT, until
from tests.windows.desktop import desktop
from votesync_cli.cluster.engines.docker.contexts import find_endpoint

UP = ("up", "--engine", "docker", "--timeout", "120")


def verdicts(cluster):
    return {row["rule"]: row["status"] for row in cluster.rows("verify") if "rule" in row}


def override_logging(cluster, options_by_service):
    services = {name: {"logging": {"options": options}} for name, options in options_by_service.items()}
    (cluster.directory / "compose.override.yml").write_text(json.dumps({"services": services}), "utf-8")


@pytest.fixture
def ssh(tmp_path):
    with ssh_server(tmp_path / "ssh", find_endpoint().address or "unix:///var/run/docker.sock") as server:
        yield server


@pytest.mark.long
def test_a_cluster_is_started_watched_and_verified_over_ssh(make_cluster, ssh):
    cluster = make_cluster("ssh")
    cluster.variables |= ssh.environment
    cluster.cli(*UP, "--nodes", "3", "--clients", "1", "--messages", "5")
    cluster.cli("wait", "--timeout", "120")
    tail = cluster.begin("tail", "--json", stdout=subprocess.PIPE)
    try:
        (sent,) = cluster.rows("send", "over ssh")
        assert any(json.loads(line).get("round") == sent["round"] for line in tail.stdout)
    finally:
        tail.send_signal(signal.SIGINT)
        errors = tail.communicate(timeout=LIMIT)[1]
    assert "Traceback" not in errors
    assert set(verdicts(cluster).values()) == {"PASS"}
    cluster.cli("down")
    assert ssh.logins > 0
    assert containers(cluster.name) == []


@pytest.fixture
def engine_on_a_port():
    with desktop(has_drives=False) as address:
        yield address


@pytest.mark.long
def test_a_program_writes_through_loopback_where_containers_cannot_be_reached(make_cluster, engine_on_a_port):
    """An engine on a TCP port may be in a virtual machine, so it is treated like Docker Desktop."""
    cluster = make_cluster("hidden")
    cluster.variables |= {"DOCKER_HOST": engine_on_a_port}
    cluster.cli(*UP, "--nodes", "1", "--clients", "0")
    (published,) = cluster.inspect("cluster_sync_1")["NetworkSettings"]["Ports"]["5000/tcp"]
    assert published["HostIp"] == "127.0.0.1"
    program = """
import subprocess, sys, votesync
with votesync.open() as log:
    log.append("before")
    subprocess.run([sys.executable, "-m", "votesync_cli", "restart", "0"], check=True)  # it gets another port
    log.append("after")
"""
    python("-c", program, cwd=cluster.directory, env=cluster.environment)
    assert cluster.cli("file").stdout.count("Mensagem: ") == 2
    cluster.cli("down")


def test_the_time_that_python_needs_to_start_in_a_container_does_not_count_against_a_node(make_cluster, engine_on_a_port):
    """As on Docker Desktop, each request starts Python in the container, and the nodes' locks cannot be seen."""
    cluster = make_cluster("slowexec")
    cluster.variables |= {"DOCKER_HOST": engine_on_a_port}
    slow = cluster.directory / "slow"
    slow.mkdir()
    service = {"volumes": ["./slow:/slow:ro"], "environment": {"PYTHONPATH": "/slow"}}
    (cluster.directory / "compose.override.yml").write_text(json.dumps({"services": {"cluster_sync_1": service}}), "utf-8")
    cluster.cli(*UP, "--nodes", "1", "--clients", "0")
    cluster.cli("send", "paid")
    (mark,) = cluster.output.parent.glob("*/*/in-use-0")
    mark.unlink()
    mark.touch()
    (slow / "sitecustomize.py").write_text("import sys, time\nif sys.orig_argv[-1][0] == '{': time.sleep(2.5)\n", "utf-8")
    assert cluster.cli("file", "--messages").stdout == "paid\n"
    assert "The cluster can write" in cluster.cli("status").stdout
    cluster.cli("kill", "leader")
    assert "votesync up" in cluster.cli("file", code=1).stderr


def test_ctrl_c_during_up_does_not_cut_the_ssh_connection_that_undoes_it(make_cluster, ssh):
    cluster = make_cluster("sshint")
    cluster.variables |= ssh.environment
    up = cluster.begin(*UP, "--nodes", "3", start_new_session=True)
    assert any("Creating cluster_sync_2" in line for line in up.stderr)
    os.killpg(up.pid, signal.SIGINT)  # as a terminal does
    errors = up.communicate(timeout=LIMIT)[1]
    assert up.returncode == 130, errors
    assert containers(cluster.name) == []


@pytest.mark.long
def test_the_first_up_builds_its_image_although_the_credential_helper_is_gone(make_cluster, make_image, base_image, tmp_path):
    cluster = make_cluster("creds")
    (tmp_path / "config.json").write_text('{"auths": {}, "credsStore": "uninstalled"}', "utf-8")
    base = make_image("creds", f"FROM {base_image}\nLABEL purpose=credentials\n")
    cluster.variables |= {"DOCKER_CONFIG": str(tmp_path), "VOTESYNC_BASE_IMAGE": base}
    try:
        assert "Building the image" in cluster.cli(*UP, "--nodes", "1", "--clients", "0").stderr
    finally:
        cluster.cli("down")


def run_in_subprocess(cluster, *words):
    process = cluster.begin(*words, stdout=subprocess.PIPE)
    output = process.communicate()
    assert process.returncode == 0, output


@pytest.mark.long
def test_a_log_that_rotates_while_it_is_followed_is_read_once_and_whole(make_cluster, engine):
    cluster = make_cluster("rotate")
    override_logging(cluster, {"cluster_sync_1": {"max-size": "32k", "max-file": "500"}})
    cluster.cli(*UP, "--nodes", "1", "--messages", "400", "--rate", "50")
    with ThreadPoolExecutor(1) as pool:
        followed = pool.submit(list, engine.logs(cluster.project, ["cluster_sync_1"], follow=True, since=None))
        # These run as subprocesses, since `cli` replaces `os.environ` while the other thread reads it.
        try:
            run_in_subprocess(cluster, "wait", "--timeout", "120")
            run_in_subprocess(cluster, "verify", "--strict")
        finally:
            run_in_subprocess(cluster, "stop", "0")
    whole = b"".join(engine.raw_log(cluster.project, "cluster_sync_1")).decode()
    assert len(whole) > 4 * 32_000
    assert [line.line for line in followed.result()] == whole.splitlines()


@pytest.mark.long
def test_a_log_whose_beginning_was_deleted_is_not_checked_and_never_fails(make_cluster):
    cluster = make_cluster("deleted")
    small = {"max-size": "16k", "max-file": "2"}
    override_logging(cluster, {"cluster_sync_1": small, "cluster_sync_2": small})
    cluster.cli(*UP, "--nodes", "3", "--clients", "1", "--messages", "300", "--rate", "0")
    cluster.cli("wait", "--timeout", "120")
    assert cluster.inspect("cluster_sync_3")["HostConfig"]["LogConfig"]["Config"] == {"max-size": "100m", "max-file": "5"}
    assert '"event":"start"' not in docker("logs", cluster.inspect("cluster_sync_1")["Id"])
    (sent,) = cluster.rows("send", "the last one")
    until(lambda: sent["round"] in [row.get("round") for row in cluster.rows("tail", "--no-follow")], "tail shows it")
    running = verdicts(cluster)
    cluster.cli("down")
    for statuses in (running, verdicts(cluster)):
        assert {rule for rule, status in statuses.items() if status != "PASS"} <= {"majority", "one-writer"}
        assert "FAIL" not in statuses.values()
