"""Today's `up` takes over a running project that a release has written and a user has changed. The release is the oracle.

Whichever tool has started it, the same services run afterwards, a majority of the nodes runs all the time, and neither a second
`up` nor Compose changes anything. Each kind of project is started for every change, and `make long` starts the whole table.
"""

import os
import re
import shutil
import subprocess
from itertools import product

import pytest

from tests.e2e.docker.docker_cluster import containers, count_fewest_running, docker, format_compose_up, wipe
from tests.released.user_projects import CHANGES, LAST_RELEASES, NODES, OPTIONS, OWN_IMAGE_RECIPE, UserProject, list_projects
from tests.released.versions import code_of
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.docker.build_context import image_name

UP = "up", "--engine", "docker", "--timeout", str(LIMIT), *OPTIONS
FOR_EVERY_CHANGE = [
    (UserProject("0.7.0", "override", "many keys", "all"), "up"),
    (UserProject("0.6.0", "edit", "many keys", "second"), "compose"),
    (UserProject("0.6.0", "comment"), "up"),
    (UserProject("0.7.0", "override", "image", "second"), "compose"),
]
PROJECTS = [
    project for release in LAST_RELEASES for change in (*CHANGES, "comment") for project in list_projects(release, change)
]
# In these, no service builds the image of the client, so 0.7.0 would ask a registry for it in vain.
WITHOUT_IMAGE = {UserProject("0.7.0", *row) for row in product(("override", "edit"), ("image", "own build"), ("first", "all"))}
TABLE = [
    pytest.param(*row, marks=() if row in FOR_EVERY_CHANGE else pytest.mark.long, id=f"{row[0]}-{row[1]}")
    for row in product(PROJECTS, ("up", "compose"))
    if row[0] not in WITHOUT_IMAGE
]
# The fields of `docker inspect` in which the keys of the table arrive.
HOST_FIELDS = "Memory", "PidsLimit", "ReadonlyRootfs", "ExtraHosts", "UsernsMode"
CONFIG_FIELDS = "Cmd", "User", "WorkingDir"


def describe_services(cluster):
    """Return what each service runs, in terms that are the same for all tools and versions."""
    services = {}
    for service in (*NODES, "client_1"):
        container = cluster.inspect(service)
        config = container["Config"]
        services[service] = {
            **{field: container["HostConfig"][field] or None for field in HOST_FIELDS},
            **{field: config[field] for field in CONFIG_FIELDS},
            "repository": config["Image"].partition(":")[0],
            "mounts": sorted(mount["Destination"] for mount in container["Mounts"] if mount["Type"] == "bind"),
            "variables": sorted(each for each in config["Env"] if each.startswith(("CHECKPOINT_", "SEGMENT_", "MESSAGES="))),
        }
    return services


def list_container_ids(cluster):
    return docker("inspect", "--format", "{{.Id}}", *sorted(containers(cluster.name))).split()


def are_nodes_healthy(cluster):
    return all(cluster.inspect(node)["State"].get("Health", {}).get("Status") == "healthy" for node in NODES)


@pytest.fixture
def cluster(make_cluster, base_image):
    """A project with a name of its own for the base image, from which each version derives the tag of the node image.

    0.6.0 gives that tag to all projects, and an edited file keeps it. So a parallel test could replace this project's image.
    """
    cluster = make_cluster("users")
    own_base = f"{cluster.name}-base:1"
    docker("tag", base_image, own_base)
    cluster.variables["VOTESYNC_BASE_IMAGE"] = own_base
    cluster.own_tags = [own_base, image_name(own_base)]
    yield cluster
    wipe(cluster.name)
    for tag in cluster.own_tags:
        if docker("images", "-q", tag).strip():
            docker("rmi", "--force", "--no-prune", tag)  # other tests may be using the same layers


@pytest.mark.parametrize(("project", "starter"), TABLE)
def test_up_takes_over_a_project_that_compose_or_a_release_has_started(make_image, cluster, tmp_path, project, starter):
    code = code_of(LAST_RELEASES[project.release], tmp_path / "release")
    cluster.variables |= {"COMPOSE_PROFILES": "lab", "OWN_USER": f"{os.getuid()}:4321"}

    def run(*command):
        environment = cluster.environment | {"PYTHONPATH": str(code)}
        return subprocess.run(command, cwd=cluster.directory, env=environment, capture_output=True, text=True, check=False)

    assert run(*cluster.command("generate", *OPTIONS)).returncode == 0
    cluster.own_tags.append(re.search(r"votesync-node:\w+", (cluster.directory / "compose.yml").read_text("utf-8"))[0])
    if project.change in {"image", "own build"}:
        shutil.copytree(code / "node_runtime", tmp_path / "context/node_runtime")
        cluster.variables["OWN_IMAGE"] = make_image(
            "own", OWN_IMAGE_RECIPE.format(base=cluster.variables["VOTESYNC_BASE_IMAGE"])
        )
        cluster.variables["OWN_CONTEXT"] = str(tmp_path / "context")
    project.apply(cluster.directory)
    started = run(*cluster.command(*UP)) if starter == "up" else run(*format_compose_up())
    if started.returncode != 0:
        assert (project, starter) not in FOR_EVERY_CHANGE, started.stderr
        pytest.skip(f"this did not work with {project.release}: {started.stderr[-200:]}")
    cluster.cli("wait", "--timeout", str(LIMIT))
    before = describe_services(cluster)
    written = cluster.output.read_bytes()

    with count_fewest_running(cluster, NODES) as fewest:
        cluster.cli(*UP)
    assert fewest.count >= 2
    assert describe_services(cluster) == before
    cluster.cli("wait", "--timeout", str(LIMIT))
    assert cluster.output.read_bytes().startswith(written)
    if (project.change, project.way) == ("image", "override"):
        until(lambda: are_nodes_healthy(cluster), "the health check passes in the user's image")

    ids = list_container_ids(cluster)
    assert "Everything is up to date" in cluster.cli(*UP).stdout
    again = run(*format_compose_up(*NODES))
    assert again.returncode == 0, again.stderr
    assert list_container_ids(cluster) == ids, again.stderr
    cluster.cli("verify")
