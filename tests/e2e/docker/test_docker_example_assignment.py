"""A copy of examples/assignment runs with the commands of its README, with the old Compose, a current one, and votesync."""

import shutil
import signal
import subprocess

import pytest

from tests.compose.real import require_compose
from tests.e2e.docker.docker_cluster import containers
from tests.support.assignment import (
    EDITS,
    NODES,
    add_two_nodes,
    copy_assignment,
    copy_quick_assignment,
    edit_line,
    list_services,
    read_block,
    run_with_votesync,
    undeclare_clients,
)
from tests.support.docker_assignment import UP, remove_images
from tests.support.files import give_to
from tests.support.rules import BUILT_IN_RULES
from tests.support.waiting import LIMIT, until


def find_old_compose():
    if not shutil.which("docker-compose"):
        pytest.skip("needs docker-compose")
    return ["docker-compose"]


@pytest.mark.parametrize(
    ("find_compose", "nodes"),
    [
        pytest.param(find_old_compose, 5, id="old"),
        pytest.param(require_compose, 5, id="current"),
        pytest.param(require_compose, 7, id="seven nodes, and no shared_data", marks=pytest.mark.long),
    ],
)
def test_a_copy_runs_and_its_output_belongs_to_its_owner(make_cluster, tmp_path, request, find_compose, nodes):
    compose = find_compose()
    up, cat, down = (line.partition("#")[0].split() for line in read_block("bash").splitlines())
    cluster = make_cluster("assignment")
    copy_assignment(cluster.directory)
    edit_line(cluster.directory, "MESSAGES", "client.py", "MESSAGES = 2")
    if nodes == 7:
        add_two_nodes(cluster.directory)
        edit_line(cluster.directory, *EDITS["random timestamps"])
        shutil.rmtree(cluster.directory / "shared_data")
    owner = give_to(cluster.directory, 1501)
    options = {"cwd": cluster.directory, "env": cluster.environment}
    request.addfinalizer(lambda: remove_images(cluster))

    shown = tmp_path / "shown"
    with shown.open("w") as file:
        running = subprocess.Popen([*compose, *up[1:]], stdout=file, stderr=file, **options)
    try:
        until(lambda: running.poll() is not None or shown.read_text().count("sent all") == nodes, "the clients are done")
        clients = [f"client_{number + 1}" for number in range(nodes)]
        until(lambda: not any(cluster.inspect(name)["State"]["Running"] for name in clients), "the clients have exited")
        assert cluster.rows("verify")[-1]["not_checked"] == BUILT_IN_RULES
    finally:
        running.send_signal(signal.SIGINT)
        running.wait(LIMIT)
    assert shown.read_text().count("sent all") == nodes, shown.read_text()
    assert subprocess.check_output(cat, text=True, **options).count("Mensagem") == 2 * nodes
    assert "stopped by something other than votesync" in " ".join(cluster.cli("verify", code=3).stdout.split())

    subprocess.run([*compose, *down[1:]], capture_output=True, check=True, **options)
    assert "The ENTER and LEAVE lines were not checked: the nodes are gone" in " ".join(cluster.cli("verify").stdout.split())
    shared = cluster.directory / "shared_data"
    assert {path.lstat().st_uid for path in (shared, *shared.rglob("*"))} == {owner}


@pytest.fixture
def quick_copy(make_cluster):
    cluster = make_cluster("assignment")
    copy_quick_assignment(cluster.directory)
    yield cluster
    remove_images(cluster)


def test_up_ps_wait_and_down_include_the_clients_that_the_compose_file_declares(quick_copy):
    run_with_votesync(quick_copy, *UP)
    assert containers(quick_copy.name) == []


def test_without_that_line_up_starts_only_the_nodes_and_suggests_compose(quick_copy):
    undeclare_clients(quick_copy.directory)
    started = quick_copy.cli("up", *UP).stdout
    assert "x-votesync: {role: client}" in started
    assert "up --build -d --no-deps client_1 client_2 client_3 client_4 client_5" in started
    assert list_services(quick_copy) == NODES
    assert len(containers(quick_copy.name)) == 5
