"""One rule says whether a container is up to date, whoever created it, and a command that only looks changes nothing."""

import shutil

from tests.e2e.docker.docker_cluster import docker, project_tags

ALONE = "--nodes", "1", "--clients", "0"


def list_planned_changes(cluster, *options):
    return [step["reason"] for step in cluster.rows("up", "--dry-run", *options) if step["kind"] != "nothing"]


def test_an_option_reaches_a_node_that_compose_has_started_and_looking_creates_nothing(make_cluster):
    cluster = make_cluster("option")
    cluster.cli("generate", *ALONE)
    cluster.compose("up", "-d")
    assert list_planned_changes(cluster) == []
    assert list_planned_changes(cluster, "--clients", "1") == ["not created yet"]
    assert list_planned_changes(cluster, "--writer", "winner") == ["configuration changed"]

    cluster.compose("stop")
    data = cluster.directory / "shared_data", cluster.directory / ".votesync/data"
    for directory in data:
        shutil.rmtree(directory)
    for command in ("ps", "status", "up --dry-run"):
        cluster.cli(*command.split(), "--engine", "docker", code=None)
        assert not any(directory.exists() for directory in data), command

    cluster.cli("up", "--writer", "winner")
    assert cluster.rows("status")[0]["writer"] == "winner"


def test_an_edit_of_any_file_in_the_image_is_built_once_and_runs_in_every_service(make_cluster):
    cluster = make_cluster("helper")
    cluster.cli("generate", "--standalone", "--nodes", "2", "--clients", "0")
    for name, line in ("Dockerfile", "COPY helper.txt /\n"), (".dockerignore", "!helper.txt\n"):
        with (cluster.directory / name).open("a") as file:
            file.write(line)
    helper = cluster.directory / "helper.txt"
    helper.write_text("one")
    cluster.cli("up", "--engine", "docker")
    helper.write_text("two")
    assert list_planned_changes(cluster) == ["its image has changed"] * 2
    assert cluster.cli("up").stderr.count("Building the image") == 1
    for node in "cluster_sync_1", "cluster_sync_2":
        assert docker("exec", cluster.inspect(node)["Id"], "cat", "/helper.txt") == "two"
    assert list_planned_changes(cluster) == []


def test_an_image_on_top_of_ours_is_never_replaced_and_down_removes_the_tags(make_image, make_cluster):
    cluster = make_cluster("derived")
    cluster.cli("up", "--engine", "docker", "--nodes", "1", "--clients", "2", "--no-wait")
    assert len(project_tags(cluster.name)) == 3
    derived = make_image("derived", f"FROM {cluster.project.image}\nLABEL io.votesync.content=older\nCOPY Dockerfile /mine\n")
    image_id = docker("image", "inspect", "--format", "{{.Id}}", derived).strip()
    (cluster.directory / "compose.override.yml").write_text(f"services: {{client_1: {{image: '{derived}'}}}}")
    assert f"Your image {derived} is used as it is" in cluster.cli("up", "--clients", "1").stderr
    assert cluster.inspect("client_1")["Image"] == image_id
    cluster.cli("down")
    assert project_tags(cluster.name) == []
