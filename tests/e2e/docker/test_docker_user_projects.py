"""Today's `up` takes over a running project that a release has written and a user has changed. The release is the oracle.

Whichever tool has started it, the same services run afterwards, a majority of the nodes runs all the time, the user's images
keep their names, and neither a second `up` nor Compose changes anything. For every change, each distinct kind of project is
started with the last release. `make long` starts all kinds with each release since 0.7.0, and with both tools.
"""

import json
import os
import shutil
from itertools import product

import pytest

from node_runtime import __version__
from tests.e2e.docker.docker_cluster import (
    containers,
    count_fewest_running,
    docker,
    find_image_id,
    format_compose_up,
    remove_tags,
    wipe,
)
from tests.e2e.docker.project_kinds import KINDS, UP, User
from tests.released.user_projects import LAST_RELEASES, NODES
from tests.released.versions import LAST_RELEASE, ROOT, code_of, select_releases
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.docker.images.build_context import image_name

SERVICES = *NODES, "client_1"
STARTED_BY_COMPOSE = {"edited keys", "prebuilt image", "own build", "named standalone image"}
# These kinds repeat "ours and RUN", "ours and ENV in our repository" and "edited keys".
REPEATED_KINDS = {"ours and ENV", "ours and RUN in our repository", "overridden keys"}
DISTINCT_KINDS = [kind for kind in KINDS if kind not in REPEATED_KINDS]
FOR_EVERY_CHANGE = [
    *((kind, LAST_RELEASE, "compose" if kind in STARTED_BY_COMPOSE else "up") for kind in DISTINCT_KINDS),
    ("edited keys", "0.6.0", "compose"),  # all projects share one tag
    ("build argument", "0.7.0", "up"),  # one service builds for all
]
# In these kinds, the first node runs an image of the user, which `up` does not upgrade.
WITH_SOURCE_OF_RELEASE = {"whole project as context", "renamed image", "clone"}
REFUSED_BY_RELEASE = {("comment", "0.7.0", "up")}  # it took the override's MESSAGES for a new option for an edited file
TOO_OLD = LAST_RELEASES.keys() - select_releases("0.15.0").keys()
# In these kinds, an image of the user has the release's node. `up` refuses one that is too old, which has a test of its own.
WITH_IMAGE_OF_RELEASE = {"renamed image", *(kind for kind in KINDS if kind.startswith("ours and"))}
REFUSED_TODAY = set(product(WITH_IMAGE_OF_RELEASE, TOO_OLD, ("up", "compose")))
FAILS_WITH_MIXED_USERS = {f"0.{minor}.0" for minor in range(7, 14)}
PRODUCT = product(KINDS, select_releases("0.7.0"), ("up", "compose"))
ROWS = sorted({*FOR_EVERY_CHANGE, *PRODUCT, ("comment", "0.6.0", "up")} - REFUSED_BY_RELEASE - REFUSED_TODAY)
TABLE = [
    pytest.param(*row, marks=() if row in FOR_EVERY_CHANGE else pytest.mark.long, id="-".join(row).replace(" ", "_"))
    for row in ROWS
]
SOURCE_IN_WORKING_DIR = """\
FROM {base}
RUN command -v python || ln -s "$(command -v python3)" /usr/local/bin/python
WORKDIR /app
COPY node_runtime node_runtime
"""
# The fields of `docker inspect` in which the keys of the table arrive.
HOST_FIELDS = "Memory", "PidsLimit", "ReadonlyRootfs", "ExtraHosts", "UsernsMode"
CONFIG_FIELDS = "Cmd", "User", "WorkingDir"
VARIABLES = "CHECKPOINT_", "SEGMENT_", "MESSAGES=", "MADE_BY="


def describe_services(cluster):
    """Return what each service runs, in terms that are the same for all tools and versions."""
    services = {}
    for service in SERVICES:
        container = cluster.inspect(service)
        config = container["Config"]
        services[service] = {
            **{field: container["HostConfig"][field] or None for field in HOST_FIELDS},
            **{field: config[field] for field in CONFIG_FIELDS},
            "repository": config["Image"].partition(":")[0],
            "mounts": sorted(mount["Destination"] for mount in container["Mounts"] if mount["Type"] == "bind"),
            "variables": sorted(each for each in config["Env"] if each.startswith(VARIABLES)),
        }
    return services


def list_container_ids(cluster):
    return docker("inspect", "--format", "{{.Id}}", *sorted(containers(cluster.name))).split()


def are_nodes_healthy(cluster):
    return all(cluster.inspect(node)["State"].get("Health", {}).get("Status") == "healthy" for node in NODES)


def list_checked_rules(cluster):
    """Return the rules that `verify` can check. They all hold."""
    rows = map(json.loads, cluster.cli("verify", "--json").stdout.splitlines())
    return {row["rule"] for row in rows if "rule" in row and row["status"] == "PASS"}


def ask_node(cluster, node, expression):
    program = f"import node_runtime; print({expression})"
    return docker("exec", cluster.inspect(node)["Id"], "python", "-P", "-c", program).strip()


@pytest.fixture
def user(make_cluster, unshared_base_image, tmp_path, release, starter):
    """The user of a project. With 0.6.0, its base image has a name of its own, from which the tag of the node image follows.

    0.6.0 gives that tag to all projects, and an edited file keeps it. So a parallel test could replace this project's image.
    """
    cluster = make_cluster("users")
    cluster.variables["VOTESYNC_BASE_IMAGE"] = unshared_base_image
    cluster.variables |= {"COMPOSE_PROFILES": "lab", "OWN_USER": f"{os.getuid()}:4321"}
    user = User(cluster, release, code_of(LAST_RELEASES[release]), starter, tmp_path / "context")
    if release == "0.6.0":
        own_base = cluster.variables["VOTESYNC_BASE_IMAGE"] = user.name_image("base")
        docker("tag", unshared_base_image, own_base)
        user.tags.append(image_name(own_base))
    yield user
    if release == "0.6.0":
        user.tags += user.generated_tags
    wipe(cluster.name)
    remove_tags(*user.tags)


@pytest.mark.parametrize(("kind", "release", "starter"), TABLE)
def test_up_takes_over_a_project_that_compose_or_a_release_has_started(user, kind, release, starter):
    if (kind, starter) == ("edited keys", "up") and os.getuid() != 0 and release in FAILS_WITH_MIXED_USERS:
        pytest.skip("this release cannot start the project: as an ordinary user, its `up` fails if one node has another `user`")
    cluster = user.cluster
    KINDS[kind](user)
    cluster.cli("wait", "--timeout", str(LIMIT))
    rules = list_checked_rules(cluster)
    before = describe_services(cluster)
    written = cluster.output.read_bytes()
    prebuilt = {tag: find_image_id(tag) for tag in user.prebuilt}
    if kind == "clone":
        (cluster.directory / "compose.yml").unlink()
    if kind == "named standalone image" and release in TOO_OLD:
        assert f"node_runtime is from votesync {release}" in cluster.cli(*UP, code=2).stderr
        shutil.rmtree(cluster.directory / "node_runtime")
        shutil.copytree(ROOT / "node_runtime", cluster.directory / "node_runtime")
        user.edit_source()

    with count_fewest_running(cluster, NODES) as fewest:
        cluster.cli(*UP)
    assert fewest.count >= 2
    assert describe_services(cluster) == before
    for container in map(cluster.inspect, SERVICES):
        assert container["Image"] == find_image_id(container["Config"]["Image"])
    if kind == "named standalone image":
        assert [ask_node(cluster, node, "node_runtime.EDITED") for node in NODES] == ["yes"] * 3
    elif kind not in WITH_SOURCE_OF_RELEASE:
        assert ask_node(cluster, NODES[0], "node_runtime.__version__") == __version__
    cluster.cli("wait", "--timeout", str(LIMIT))
    assert cluster.output.read_bytes().startswith(written)
    if kind == "prebuilt image":
        until(lambda: are_nodes_healthy(cluster), "the health check passes in the user's image")

    ids = list_container_ids(cluster)
    written = cluster.output.read_bytes()
    assert "Everything is up to date" in cluster.cli(*UP).stdout
    user.run(*format_compose_up(*NODES))
    assert list_container_ids(cluster) == ids
    assert cluster.output.read_bytes() == written
    assert list_checked_rules(cluster) >= rules | {"framing", "no-loss"}
    cluster.cli("down", "--no-keep")
    assert {tag: find_image_id(tag) for tag in user.prebuilt} == prebuilt


@pytest.mark.parametrize(("release", "starter"), [("0.14.0", "up")])
def test_an_image_with_a_node_that_is_too_old_is_refused_until_it_is_built_again(user):
    cluster = user.cluster
    user.generate()
    shutil.copytree(user.code / "node_runtime", user.context / "node_runtime")
    recipe = SOURCE_IN_WORKING_DIR.format(base=cluster.variables["VOTESYNC_BASE_IMAGE"])
    image = user.build("mine", recipe)
    user.override({NODES[1]: {"image": image}})
    user.start()
    ids = list_container_ids(cluster)

    refusal = cluster.cli(*UP, code=2).stderr
    assert f"The node_runtime in the image {image} is from votesync 0.14.0" in refusal
    assert list_container_ids(cluster) == ids
    cluster.cli("down", "--no-keep")
    written = cluster.output.read_bytes()

    shutil.rmtree(user.context / "node_runtime")
    shutil.copytree(ROOT / "node_runtime", user.context / "node_runtime")
    user.build("mine", recipe)
    cluster.cli(*UP)
    cluster.cli("send", "--node", "1", "after the upgrade")
    assert cluster.output.read_bytes().startswith(written)
