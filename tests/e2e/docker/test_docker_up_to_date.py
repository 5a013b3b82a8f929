"""One rule says whether a container is up to date, whoever created it, and a command that only looks changes nothing."""

import shutil

import pytest

from tests.e2e.docker.docker_cluster import count_fewest_running, docker, find_image_id, project_tags
from tests.released.user_projects import NODES

ALONE = "--nodes", "1", "--clients", "0"


def list_planned_changes(cluster, *options):
    return [step["reason"] for step in cluster.rows("up", "--dry-run", *options) if step["kind"] != "nothing"]


def start_with_compose(cluster):
    """Let Compose create the containers, from the image that `up` builds."""
    cluster.cli("up", "--engine", "docker", "--no-wait")
    cluster.compose("up", "-d", "--force-recreate")


def test_an_option_reaches_a_node_that_compose_has_started_and_looking_creates_nothing(make_cluster):
    cluster = make_cluster("option")
    cluster.cli("generate", *ALONE)
    start_with_compose(cluster)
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


def test_containers_of_compose_are_compared_although_the_compose_file_was_deleted(make_cluster):
    cluster = make_cluster("deleted")
    cluster.cli("generate", *ALONE)
    start_with_compose(cluster)
    file = cluster.directory / "compose.yml"
    file.unlink()
    options = "--engine", "docker"  # the other settings are those of the containers
    assert list_planned_changes(cluster, *options) == []
    assert list_planned_changes(cluster, *options, "--writer", "winner") == ["configuration changed"]
    assert not file.exists()


def test_an_edit_of_any_file_in_the_image_is_built_once_and_runs_in_every_service(make_cluster, unshared_base_image):
    cluster = make_cluster("helper")
    cluster.variables["VOTESYNC_BASE_IMAGE"] = unshared_base_image
    cluster.cli("generate", "--standalone", "--nodes", "2", "--clients", "0")
    for name, line in ("Dockerfile", "COPY helper.txt /\n"), (".dockerignore", "!helper.txt\n"):
        with (cluster.directory / name).open("a") as file:
            file.write(line)
    helper = cluster.directory / "helper.txt"
    helper.write_text("one")
    cluster.cli("up", "--engine", "docker")
    helper.write_text("two")
    assert "Only a build can tell" in cluster.cli("up", "--dry-run").stderr
    assert cluster.cli("up").stderr.count("Building the image") == 1
    for node in "cluster_sync_1", "cluster_sync_2":
        assert docker("exec", cluster.inspect(node)["Id"], "cat", "/helper.txt") == "two"
    assert "Everything is up to date" in cluster.cli("up").stdout
    helper.chmod(0o755)
    cluster.cli("up")
    docker("exec", cluster.inspect("cluster_sync_1")["Id"], "test", "-x", "/helper.txt")


def test_a_name_of_the_user_gets_votesyncs_image_only_while_it_has_none(make_image, make_cluster):
    cluster = make_cluster("named")
    name = make_image("named", f"FROM {cluster.variables['VOTESYNC_BASE_IMAGE']}\n")
    other_base = make_image("base", f"FROM {name}\nENV ONLY=a-variable\n")
    docker("rmi", name)
    cluster.cli("generate", *ALONE)
    override = f"services: {{cluster_sync_1: {{image: '{name}', pull_policy: never}}}}"
    (cluster.directory / "compose.override.yml").write_text(override)
    assert "Pulling" not in cluster.cli("up", "--engine", "docker", "--no-wait").stderr
    first = find_image_id(name)
    cluster.variables["VOTESYNC_BASE_IMAGE"] = other_base
    assert f"Your image {name} is used as it is" in cluster.cli("up", "--no-wait").stderr
    assert find_image_id(name) == cluster.inspect(NODES[0])["Image"] == first

    docker("rmi", "--force", name)
    cluster.cli("up", "--no-wait")
    assert "ONLY=a-variable" in cluster.inspect(NODES[0])["Config"]["Env"]
    cluster.cli("down")


def test_restart_runs_an_edit_of_any_file_in_the_image_or_says_that_it_does_not(make_cluster, unshared_base_image):
    cluster = make_cluster("restarted")
    cluster.variables["VOTESYNC_BASE_IMAGE"] = unshared_base_image
    cluster.cli("generate", "--standalone", "--nodes", "2", "--clients", "0")
    script = cluster.directory / "node_runtime/hook.sh"
    script.touch(0o644)
    cluster.compose("up", "--build", "-d")
    script.chmod(0o755)
    assert "created before an edit" in cluster.cli("restart", "0").stderr
    cluster.cli("restart", "all")
    for node in NODES[:2]:
        docker("exec", cluster.inspect(node)["Id"], "test", "-x", "node_runtime/hook.sh")


def test_a_project_whose_dockerfile_was_built_starts_without_the_base_image(make_cluster, base_image):
    cluster = make_cluster("nobase")
    base = cluster.variables["VOTESYNC_BASE_IMAGE"] = f"127.0.0.1:1/{cluster.name}:1"
    docker("tag", base_image, base)
    try:
        cluster.cli("generate", "--standalone", *ALONE)
        with (cluster.directory / "Dockerfile").open("a") as file:
            file.write("ENV EDITED=1\n")
        cluster.cli("up", "--engine", "docker", "--no-wait")
    finally:
        docker("rmi", base)
    done = cluster.cli("up", "--no-wait")
    assert "will be used without any edit since the last build" in done.stderr
    assert "Nothing was restarted." in done.stdout


def test_an_image_from_a_build_of_the_user_stays_when_that_build_is_taken_out(make_image, make_cluster, tmp_path):
    cluster = make_cluster("dropped")
    cluster.cli("up", "--engine", "docker", "--no-wait", *ALONE)
    name = make_image("dropped", f"FROM {cluster.project.image}\nENV MINE=1\n")
    for build in f", build: '{tmp_path / 'context'}'", "":
        (cluster.directory / "compose.override.yml").write_text(f"services: {{{NODES[0]}: {{image: '{name}'{build}}}}}")
        cluster.cli("up", "--no-wait")
        assert "MINE=1" in cluster.inspect(NODES[0])["Config"]["Env"]
    cluster.cli("down")


def test_a_node_has_the_packages_and_the_programs_of_its_base_image(make_image, make_cluster):
    cluster = make_cluster("course")
    recipe = f"""FROM {cluster.variables["VOTESYNC_BASE_IMAGE"]}
        RUN python3 -m venv --without-pip /venv && cd /venv/lib/python3*/site-packages && touch in_venv.py \\
            && mkdir /tools && touch /tools/on_path.py && ln -s /bin/true /tools/compiler
        ENV PATH=/venv/bin:/tools:/usr/bin:/bin PYTHONPATH=/tools
    """
    cluster.variables["VOTESYNC_BASE_IMAGE"] = make_image("course", recipe)
    cluster.cli("up", "--engine", "docker", *ALONE)
    program = "import in_venv, on_path, node_runtime, shutil; print(shutil.which('compiler'))"
    assert docker("exec", cluster.inspect(NODES[0])["Id"], "python", "-c", program) == "/tools/compiler\n"

    make_image("course", f"{recipe}ENV ADDED=later\n")  # the same name and the same layers
    cluster.cli("up", "--no-wait")
    assert "ADDED=later" in cluster.inspect(NODES[0])["Config"]["Env"]
    cluster.cli("down")


def test_an_image_on_top_of_ours_is_never_replaced_and_down_removes_the_tags(make_image, make_cluster):
    cluster = make_cluster("derived")
    cluster.cli("up", "--engine", "docker", "--nodes", "1", "--clients", "2", "--no-wait")
    assert len(project_tags(cluster.name)) == 3
    derived = make_image("derived", f"FROM {cluster.project.image}\nLABEL io.votesync.content=older\nCOPY Dockerfile /mine\n")
    image_id = find_image_id(derived)
    (cluster.directory / "compose.override.yml").write_text(f"services: {{client_1: {{image: '{derived}'}}}}")
    assert f"Your image {derived} is used as it is" in cluster.cli("up", "--clients", "1").stderr
    assert cluster.inspect("client_1")["Image"] == image_id
    backup = f"{cluster.project.image}.backup"
    docker("tag", cluster.project.image, backup)
    cluster.cli("down")
    assert project_tags(cluster.name) == [backup]


def test_the_nodes_of_a_moved_project_are_replaced_one_at_a_time(make_cluster, engine, tmp_path):
    cluster = make_cluster("moved")
    cluster.cli("up", "--engine", "docker", "--nodes", "3", "--clients", "0")
    if not engine.observe(cluster.project)[0].container_facts.sees_all_mounts:
        pytest.skip("this engine hides the files of its containers")
    cluster.directory = cluster.directory.rename(tmp_path / "elsewhere")
    with count_fewest_running(cluster, NODES) as fewest:
        assert cluster.cli("up").stderr.count("the project was moved") == 3
    assert fewest.count == 2
    cluster.cli("send", "after the move")
    cluster.cli("verify")


def test_a_tag_of_the_project_is_taken_back_from_an_image_that_has_inherited_our_label(make_image, make_cluster):
    cluster = make_cluster("inherited")
    cluster.cli("up", "--engine", "docker", "--no-wait", *ALONE)
    docker("tag", make_image("inherited", f"FROM {cluster.project.image}\nCOPY Dockerfile /mine\n"), cluster.project.image)
    assert "Everything is up to date" in cluster.cli("up").stdout
    assert find_image_id(cluster.project.image) == cluster.inspect(NODES[0])["Image"]
