"""Projects on Docker that are removed after their tests."""

import os

import pytest

from tests.e2e.docker.docker_cluster import Cluster, docker, remove_tags, wipe
from votesync_cli.cluster.engines.docker.images.build_context import image_name


@pytest.fixture
def make_cluster(base_image, tmp_path, request, monkeypatch):
    """Projects of one test, by a short name; leftovers are found by label and removed."""
    made = []
    if "compose" not in request.node.name:  # as on a machine without it: asking compose v1 for its hashes takes a second
        monkeypatch.setattr("votesync_cli.cluster.engines.docker.config_hash.COMPOSE_COMMANDS", ())

    def make(name):
        made.append(Cluster(tmp_path / name, f"vst{os.getpid()}-{name.replace(' ', '')}", base_image))
        return made[-1]

    yield make
    for cluster in made:
        wipe(cluster.name)


@pytest.fixture
def make_image(base_image, tmp_path):
    """Images of one test: a short name, and a Dockerfile that may copy from `tmp_path`/context."""
    names = []
    context = tmp_path / "context"
    context.mkdir()

    def make(name, dockerfile):
        (context / "Dockerfile").write_text(dockerfile, encoding="utf-8")
        docker("build", "-q", "-t", tag := f"vst{os.getpid()}-{name}:1", str(context))
        names.append(tag)
        return tag

    yield make
    for name in dict.fromkeys(names):
        remove_tags(image_name(name), name)  # the first is the node image on top of it


@pytest.fixture(scope="session")
def unshared_base_image(base_image, tmp_path_factory, worker_id):
    """A base image that no parallel test builds on, for tests which expect a second build to give the same image.

    If two builds of the classic builder run the same step at once, each gets an image of its own. Later builds all take the
    newer one from the cache, so the image of one of the two projects changes without an edit.
    """
    context = tmp_path_factory.mktemp("base")
    (context / "Dockerfile").write_text(f"FROM {base_image}\nLABEL org.votesync.worker={worker_id}\n", encoding="utf-8")
    docker("build", "-q", "-t", name := f"votesync-test-base:{worker_id}", str(context))
    return name  # it stays for the next run, like the node images that are named after it


@pytest.fixture(scope="module")
def five(base_image, tmp_path_factory):
    """Five nodes and five clients of 30 messages, in a directory whose name has a space."""
    cluster = Cluster(tmp_path_factory.mktemp("docker") / "five nodes", f"vst{os.getpid()}-five", base_image)
    try:
        cluster.cli("up", "--engine", "docker", "--nodes", "5", "--messages", "30", "--timeout", "120")
        cluster.cli("wait", "--timeout", "60")
        yield cluster
    finally:
        wipe(cluster.name)
