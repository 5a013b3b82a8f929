"""A copy of examples/assignment runs with the commands of its README, with the old Compose and with a current one."""

import shutil
import signal
import subprocess

import pytest

from tests.compose.real import require_compose
from tests.e2e.docker.docker_cluster import docker
from tests.e2e.docker.test_docker_standalone import give_to
from tests.support.assignment import EDITS, add_two_nodes, copy_assignment, edit_line, read_block
from tests.support.rules import BUILT_IN_RULES, name_unchecked, passes_all_but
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
    finally:
        running.send_signal(signal.SIGINT)
        running.wait(LIMIT)
    assert shown.read_text().count("sent all") == nodes, shown.read_text()
    assert subprocess.check_output(cat, text=True, **options).count("Mensagem") == 2 * nodes
    assert f"{passes_all_but(*BUILT_IN_RULES)}; {name_unchecked(BUILT_IN_RULES)}" in " ".join(
        cluster.cli("verify").stdout.split()
    )

    subprocess.run([*compose, *down[1:]], capture_output=True, check=True, **options)
    assert "Mutual exclusion was not checked: the nodes are gone" in " ".join(cluster.cli("verify").stdout.split())
    shared = cluster.directory / "shared_data"
    assert {path.lstat().st_uid for path in (shared, *shared.rglob("*"))} == {owner}


def remove_images(cluster):
    """Remove the tags that Compose gave the images. Their names begin with that of the project."""
    for tag in docker("images", "--format", "{{.Repository}}:{{.Tag}}", f"{cluster.name}*").split():
        docker("rmi", "--force", "--no-prune", tag)  # other tests may be using the same layers
