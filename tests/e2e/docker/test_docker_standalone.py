"""Projects that are handed in, and edits of the node's source: what runs, as which user, and in which project."""

import shutil

import pytest

from tests.e2e.docker.docker_cluster import docker
from tests.support.files import give_to
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(not shutil.which("docker-compose"), reason="needs docker-compose")

SMALL = "--nodes", "1", "--messages", "1"


def print_at_start(source_dir, text):
    with (source_dir / "node_runtime/daemon.py").open("a") as file:
        file.write(f"print({text!r})\n")


def read_node_log(cluster):
    return docker("logs", cluster.inspect("cluster_sync_1")["Id"])


def wait_for_messages(cluster, count):
    until(lambda: cluster.output.exists() and cluster.output.read_bytes().count(b"Mensagem") == count, "the clients write")


@pytest.mark.parametrize("uid", [1501, pytest.param(0, marks=pytest.mark.long)])
def test_compose_runs_the_edited_source_of_a_copy_as_its_owner_without_privileges(make_cluster, uid):
    student = make_cluster("student")
    student.cli("generate", "--standalone", *SMALL)
    print_at_start(student.directory, "my homework")
    teacher = make_cluster("teacher")
    shutil.copytree(student.directory, teacher.directory, dirs_exist_ok=True)
    owner = give_to(teacher.directory, uid)
    teacher.compose("up", "--build", "-d")
    wait_for_messages(teacher, 1)
    assert "my homework" in read_node_log(teacher)
    status = docker("exec", teacher.inspect("cluster_sync_1")["Id"], "cat", "/proc/1/status")
    assert f"Uid:\t{owner}\t{owner}\t{owner}\t" in status
    assert "CapPrm:\t0000000000000000" in status
    teacher.compose("down")
    assert {path.lstat().st_uid for path in teacher.directory.rglob("*")} == {owner}
    teacher.cli("verify", "--strict")


@pytest.mark.long
def test_up_runs_each_edit_whether_compose_or_votesync_started_the_nodes(make_cluster):
    cluster = make_cluster("edits")
    cluster.cli("generate", "--standalone", "--nodes", "1", "--clients", "0")
    cluster.compose("up", "--build", "-d")
    (cluster.directory / "compose.yml").unlink()  # only the containers show that the project is standalone
    assert "Everything is up to date" in cluster.cli("up").stdout
    for text in ("first edit", "second edit"):
        print_at_start(cluster.directory, text)
        cluster.cli("up")
        assert text in read_node_log(cluster)
    assert "Everything is up to date" in cluster.cli("up").stdout


@pytest.mark.long
def test_an_edit_that_compose_has_built_stays_in_its_project_until_up_moves_it_aside(make_cluster):
    edited = make_cluster("edited")
    edited.cli("generate", *SMALL)
    print_at_start(edited.directory / ".votesync/image", "my homework")
    edited.compose("up", "--build", "-d")
    assert "my homework" in read_node_log(edited)
    other = make_cluster("other")
    other.cli("generate", *SMALL)
    other.compose("up", "-d")
    assert "my homework" not in read_node_log(other)
    assert "was edited" in edited.cli("up").stderr
    assert "my homework" not in read_node_log(edited)
    edited.cli("down")
    assert docker("images", "-q", edited.project.image) == ""


@pytest.mark.long
def test_restart_runs_each_edit_of_a_project_that_compose_has_started(make_cluster):
    cluster = make_cluster("restarts")
    cluster.cli("generate", "--standalone", "--nodes", "2", "--clients", "0")
    cluster.compose("up", "--build", "-d")
    for text in (f"first edit of {cluster.name}", f"second edit of {cluster.name}"):  # so that no other test has built them
        print_at_start(cluster.directory, text)
        assert "created before an edit of node_runtime" in cluster.cli("restart", "0").stderr
        assert text not in read_node_log(cluster)
        cluster.cli("restart", "all")
        until(lambda text=text: text in read_node_log(cluster), "the edit runs")
    cluster.cli("send", "the nodes are healthy")
    print_at_start(cluster.directory, "third edit")
    assert "created before an edit of node_runtime" in " ".join(cluster.cli("status").stdout.split())


@pytest.mark.long
@pytest.mark.parametrize(("before", "after"), [(2, 3), (3, 1)])
def test_compose_starts_all_nodes_in_a_copy_of_a_resized_project(make_cluster, before, after):
    student = make_cluster("resized")
    student.cli("generate", "--standalone", "--nodes", str(before), "--messages", "1")
    for nodes in before, after:
        student.cli("up", "--nodes", str(nodes))
    student.cli("down")
    teacher = make_cluster("copy")
    untracked = shutil.ignore_patterns(".votesync", "shared_data")
    shutil.copytree(student.directory, teacher.directory, ignore=untracked, dirs_exist_ok=True)
    teacher.compose("up", "--build", "-d")
    wait_for_messages(teacher, after)
    teacher.cli("up")
    teacher.cli("verify")
