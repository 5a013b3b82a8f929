"""`up` and `down` on Docker: what is left after each outcome, and that nothing else is affected."""

import os
import re
import signal
import socket
import subprocess

import pytest

from tests.e2e.docker.docker_cluster import MAKE_PYTHON_OLD, containers, docker, networks
from tests.support.ports import RESERVED, free_port
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.docker.labels import container_name

UP = ("up", "--engine", "docker", "--nodes", "1", "--messages", "3")
QUICK = (*UP, "--no-wait")


@pytest.fixture
def other_base(base_image, make_image):
    """A base image of this test's own, so that there is a node image to build and all its containers are this test's."""
    return make_image("base", f"FROM {base_image}\nLABEL org.votesync.test={os.getpid()}\n")


def assert_nothing_left(cluster):
    assert containers(cluster.name) == []
    assert networks(cluster.name) == []


def refused(cluster, *words):
    """Run a command that the machine prevents, and that has to leave nothing; what it says."""
    stderr = cluster.cli(*words, code=4).stderr
    assert_nothing_left(cluster)
    return stderr


def test_up_publishes_ports_and_down_removes_everything_but_the_data(make_cluster):
    cluster = make_cluster("down")
    cluster.cli(*UP, "--publish", str(port := free_port()))
    assert [row["client_address"] for row in cluster.rows("ps")] == [f"127.0.0.1:{port}", None]
    cluster.cli("wait", "--timeout", "60")
    cluster.cli("down")
    assert_nothing_left(cluster)
    assert cluster.output.read_text().count("Mensagem: ") == 3
    journal = cluster.directory / ".votesync" / "data" / "cluster_sync_1"
    assert any(journal.iterdir())
    assert "nothing to remove" in cluster.cli("down").stdout
    owners = {path.stat().st_uid for path in cluster.directory.rglob("*")}
    assert owners == {int(cluster.project.services[0].user.partition(":")[0])}, "all files belong to the user who ran `up`"
    cluster.cli("down", "-v")
    assert not journal.exists()


@pytest.mark.long
@pytest.mark.parametrize("way", ["running", "removed afterwards", "stopped", "in place"])
def test_a_project_that_was_restored_from_a_backup_passes_verify(make_cluster, tmp_path, way):
    cluster = make_cluster("swapped")
    cluster.cli("up", "--engine", "docker", "--nodes", "3", "--clients", "0")
    cluster.cli("send", "in the backup")
    cluster.cli("pause", "all")
    subprocess.run(["cp", "-a", cluster.directory, tmp_path / "backup"], check=True)
    cluster.cli("unpause", "all")
    cluster.cli("send", "only in the original")
    if way in ("stopped", "in place"):
        cluster.cli("stop", "all")
    if way == "in place":
        for path in cluster.directory.rglob("*"):
            if not path.is_dir():
                path.unlink()
        subprocess.run(["cp", "-a", f"{tmp_path}/backup/.", cluster.directory], check=True)
    else:
        cluster.directory.rename(tmp_path / "original")
        (tmp_path / "backup").rename(cluster.directory)
    if way == "removed afterwards":
        cluster.cli("down")
    cluster.cli("up", "--engine", "docker")
    cluster.cli("send", "in its place")
    assert cluster.cli("file", "--messages").stdout.splitlines() == ["in the backup", "in its place"]
    assert "FAIL" not in cluster.cli("verify").stdout
    if way in ("stopped", "in place"):
        assert "Left out: 1 round in the vote logs" in cluster.cli("verify", "--strict").stdout
    else:
        assert "replaced" not in cluster.cli("explain", "5").stdout
    cluster.cli("down")
    cluster.cli("verify", "--run", "latest")


@pytest.mark.long
def test_two_parallel_projects_do_not_interfere(make_cluster):
    one, two = make_cluster("one"), make_cluster("two")
    one.cli(*UP)
    two.cli(*UP)
    one.cli("down")
    assert_nothing_left(one)
    assert len(containers(two.name)) == 2
    two.cli("send", "still here")
    assert "message: still here\n" in two.output.read_text()
    assert not one.output.read_text().count("still here")


def test_a_project_of_the_same_name_in_another_directory_is_left_alone(make_cluster):
    first, second = make_cluster("first"), make_cluster("second")
    second.variables = first.variables
    first.cli(*QUICK)
    before = containers(first.name)
    stderr = second.cli(*UP, code=4).stderr
    assert f"Another project named {first.name} is running from {first.directory}." in stderr
    second.cli("down")
    assert containers(first.name) == before
    assert networks(first.name) == [f"{first.name}_default"]
    assert all(row["state"] == "running" for row in first.rows("ps") if row["role"] == "node")


def test_a_foreign_container_in_a_project_of_the_same_name_is_left_alone(make_cluster, base_image):
    cluster = make_cluster("stranger")
    cluster.cli(*QUICK)
    labels = ("--label", f"com.docker.compose.project={cluster.name}", "--label", "com.docker.compose.service=database")
    docker("run", "-d", "--init", "--name", f"{cluster.name}-database-1", *labels, base_image, "sleep", "600")
    cluster.cli("down")
    assert containers(cluster.name) == [f"{cluster.name}-database-1"]


def test_votesync_lists_and_removes_what_compose_started(make_cluster):
    cluster = make_cluster("compose")
    cluster.cli("generate", "--nodes", "2", "--clients", "1", "--messages", "99")
    override = "services: {client_1: {environment: {MESSAGES: '15'}}}"  # compose's hash of the service depends on it
    (cluster.directory / "compose.override.yml").write_text(override)
    cluster.compose("up", "-d")
    cluster.cli("wait", "--timeout", "60")
    assert cluster.output.read_text().count("Mensagem: ") == 15
    assert "FAIL" not in cluster.cli("verify").stdout
    rows = cluster.rows("ps")
    assert [row["service"] for row in rows] == [service.name for service in cluster.project.services]
    assert {row["health"] for row in rows if row["role"] == "node"} == {"healthy"}
    reasons = re.findall(r"Recreating \S+: (.*)", cluster.cli("up", "--engine", "docker").stderr)
    assert set(reasons) <= {"its image has changed"}, "Compose has built another image, but the settings are the same"
    cluster.cli("wait", "--timeout", "60")
    assert "Everything is up to date." in cluster.cli("up").stdout
    cluster.cli("down")
    assert_nothing_left(cluster)


@pytest.mark.long
def test_compose_removes_what_votesync_started(make_cluster):
    cluster = make_cluster("composedown")
    cluster.cli(*QUICK)
    cluster.compose("down")
    assert_nothing_left(cluster)


def test_a_missing_base_image_is_reported_with_a_solution(make_cluster):
    stderr = refused(make_cluster("nobase"), *UP, "--base-image", "localhost:1/votesync/none:1")
    assert "The image localhost:1/votesync/none:1 is not on this machine and cannot be pulled" in stderr
    assert "--base-image NAME" in stderr
    assert "--engine local" in stderr


def test_an_old_python_is_refused_before_anything_stops(make_image, make_cluster, base_image):
    old = make_image("old-python", f"FROM {base_image}\n{MAKE_PYTHON_OLD}\n")
    cluster = make_cluster("oldpython")
    cluster.cli(*QUICK)
    before = cluster.inspect("cluster_sync_1")
    refusal = f"The image {old} has no Python 3.15 or newer"
    stderr = " ".join(cluster.cli("up", "--base-image", old, code=4).stderr.split())
    assert refusal in stderr
    assert f"change the line `BASE_IMAGE: {old}`" in stderr
    cluster.variables["VOTESYNC_BASE_IMAGE"] = old
    for words in ("up",), ("chaos", "--kinds", "slow", "--fresh"):
        stderr = " ".join(cluster.cli(*words, code=4).stderr.split())
        assert refusal in stderr
        assert f"Change `VOTESYNC_BASE_IMAGE={old}`" in stderr
    after = cluster.inspect("cluster_sync_1")
    assert (after["Id"], after["State"]["StartedAt"], after["State"]["Running"]) == (
        before["Id"],
        before["State"]["StartedAt"],
        True,
    )


def test_an_empty_base_image_is_reported(make_image, make_cluster):
    name = make_image("empty", "FROM scratch\nLABEL empty=1\n")
    stderr = refused(make_cluster("empty"), *UP, "--base-image", name)
    assert f"The image {name} has no shell, which the build needs." in stderr


@pytest.mark.long
def test_an_existing_image_is_reused_unless_the_base_changes(make_cluster, other_base):
    cluster = make_cluster("image")
    cluster.cli(*QUICK)
    image = cluster.inspect("cluster_sync_1")["Image"]
    cluster.cli("down")
    assert "Building" not in cluster.cli(*QUICK).stderr
    assert cluster.inspect("cluster_sync_1")["Image"] == image
    stderr = cluster.cli(*QUICK, "--base-image", other_base).stderr
    assert f"from {other_base}" in stderr
    assert "Building the image" in stderr
    cluster.cli("down")


def _interrupt_up(cluster, moment, *options):
    """Press Ctrl-C when `up` says this, and see that it takes back what it did."""
    up = cluster.begin("up", "--engine", "docker", "--nodes", "3", *options)
    seen = ""
    while moment not in seen:
        line = up.stderr.readline()
        assert line, f"`up` ended before it said {moment!r}:\n{seen}"
        seen += line
    up.send_signal(signal.SIGINT)
    _, rest = up.communicate(timeout=LIMIT)
    assert up.returncode == 130, seen + rest
    assert "Traceback" not in rest
    assert_nothing_left(cluster)


@pytest.mark.parametrize("moment", ["Creating cluster_sync_1", "Creating cluster_sync_3", "Creating client_1"])
@pytest.mark.long
def test_ctrl_c_during_up_leaves_nothing(make_cluster, moment):
    _interrupt_up(make_cluster("interrupted"), moment)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["Ctrl-C", "kill"])
def test_an_interrupted_build_leaves_no_container(make_cluster, make_image, base_image, number):
    endless = r'printf "#!/bin/sh\nexec sleep infinity\n" > /usr/local/sbin/python && chmod 755 /usr/local/sbin/python'
    base = make_image(f"endless-{number}", f"FROM {base_image}\nENV PATH=/usr/local/sbin:/usr/bin:/bin\nRUN {endless}\n")
    cluster = make_cluster(f"unbuilt{number}")
    of_the_build = "ps", "--quiet", "--filter", f"ancestor={base}"
    up = cluster.begin(*UP, "--base-image", base)
    until(lambda: docker(*of_the_build), "the container of the build runs")
    up.send_signal(number)
    _, stderr = up.communicate(timeout=LIMIT)
    assert up.returncode == {signal.SIGINT: 130, signal.SIGKILL: -9}[number], stderr
    until(lambda: docker(*of_the_build, "--all") == "", "the engine removes the container of the build")
    assert_nothing_left(cluster)


def test_a_port_in_use_is_reported_and_up_rolled_back(make_cluster):
    cluster = make_cluster("port")
    with socket.create_server(("127.0.0.1", port := RESERVED[1])):
        stderr = refused(cluster, "up", "--engine", "docker", "--nodes", "2", "--publish", str(port - 1))
    assert f"Port {port} is already in use." in stderr


def test_a_name_conflict_with_a_foreign_container_is_reported(make_cluster, base_image):
    cluster = make_cluster("conflict")
    cluster.cli("generate", "--nodes", "1")
    name = container_name(cluster.project, cluster.project.services[0])
    docker("run", "-d", "--init", "--name", name, base_image, "sleep", "600")
    try:
        assert f"The container name {name} is taken by container" in refused(cluster, *UP)
        assert docker("inspect", "-f", "{{.State.Running}}", name).strip() == "true"
    finally:
        docker("rm", "-f", name)


@pytest.mark.long
def test_a_node_that_fails_to_start_is_reported_and_up_rolled_back(make_cluster):
    cluster = make_cluster("rollback")
    cluster.cli("generate", "--nodes", "3")
    file = cluster.directory / "compose.yml"
    file.write_text(
        file.read_text().replace('"ctl", "health"', '"ctl", "health", "x"').replace("read_only: true", "read_only: false")
    )
    victim = cluster.directory / ".votesync" / "data" / "cluster_sync_2" / "journal"
    victim.write_text("this is no directory")
    stderr = refused(cluster, "up", "--engine", "docker")  # the node's own exit code for a disk error
    assert "cluster_sync_2 exited" in stderr
    assert "Rolling back" in stderr


@pytest.mark.long
def test_a_changed_file_recreates_only_the_affected_services(make_cluster):
    cluster = make_cluster("change")
    cluster.cli(*QUICK)
    node, client = (cluster.inspect(name)["Id"] for name in ("cluster_sync_1", "client_1"))
    file = cluster.directory / "compose.yml"
    file.write_text(file.read_text().replace('MESSAGES: "3"', 'MESSAGES: "4"'))
    stderr = cluster.cli("up", "--no-wait").stderr
    assert "Recreating client_1: configuration changed" in stderr
    assert cluster.inspect("cluster_sync_1")["Id"] == node
    assert cluster.inspect("client_1")["Id"] != client


def test_down_without_the_compose_file_removes_the_nodes_and_names_what_still_runs(make_cluster, base_image):
    cluster = make_cluster("unusable")
    common = f"image: '{base_image}', init: true, command: [sleep, infinity]"
    node = f"{{{common}, environment: {{ID: 0, PEERS: '0=n0:6000'}}}}"
    file = cluster.directory / "compose.yml"
    file.write_text(f"services:\n  n0: {node}\n  db: {{{common}}}\n", "utf-8")
    cluster.compose("up", "-d")
    file.unlink()
    said = cluster.cli("down", "--engine", "docker").stdout
    assert "removed 1 service" in said
    assert re.search(r"Still running.*db.1\. To remove", said)
    assert "Still running" in cluster.cli("ps", "--engine", "docker").stdout
    assert len(containers(cluster.name)) == 1
