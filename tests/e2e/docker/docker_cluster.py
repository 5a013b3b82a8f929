"""Clusters on a real Docker Engine, controlled through the command line and inspected with the docker command."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.e2e.workspace import Workspace
from tests.support.waiting import until
from votesync_cli.errors import CommandFailed, TimedOut

# An instruction after which an image's Python reports the version 3.14.
MAKE_PYTHON_OLD = (
    """RUN mkdir /old && echo 'import sys; sys.version_info = 3, 14' >/old/sitecustomize.py\nENV PYTHONPATH=/old"""
)
LABEL = "com.docker.compose.project"


def docker(*words):
    """Run the docker command and return its output. The error of a failure shows what it has printed."""
    try:
        return subprocess.run(["docker", *words], capture_output=True, text=True, timeout=120, check=True).stdout
    except subprocess.CalledProcessError as error:
        error.add_note(error.stderr)
        raise


def list_tags(pattern):
    """Return the names of images that match a pattern."""
    return docker("images", "--format", "{{.Repository}}:{{.Tag}}", pattern).split()


def remove_tags(*tags):
    """Remove those of these tags that exist. Their images stay, until somebody runs `docker image prune`.

    The build of a parallel test may just have taken one of them from the cache, and fails if it is deleted. Docker deletes an
    image with its last tag, but not when that tag moves to another image. So each image first gets this worker's spare tag.
    """
    spare = f"votesync-test-spare:{os.environ.get('PYTEST_XDIST_WORKER', 'main')}"
    for tag in tags:
        try:
            docker("tag", tag, spare)
        except subprocess.CalledProcessError:
            if list_tags(tag):
                raise
        else:
            docker("rmi", tag)


def find_image_id(name):
    """The ID of the image that has this name."""
    return docker("image", "inspect", "--format", "{{.Id}}", name).strip()


def containers(project):
    """The names of all containers of a project."""
    return docker("ps", "-a", "--filter", f"label={LABEL}={project}", "--format", "{{.Names}}").split()


def networks(project):
    """The names of all networks of a project."""
    return docker("network", "ls", "--filter", f"label={LABEL}={project}", "--format", "{{.Name}}").split()


def project_tags(project):
    """The tags of the images of a project's services."""
    tags = list_tags(f"votesync-node:*-{project}*")
    return [tag for tag in tags if re.search(rf"-{re.escape(project)}(\.\w+)?$", tag)]


def wipe(project):
    """Remove what a test left of its own project, by label."""

    def remove_containers():  # Docker refuses one that it is removing already, such as a tracer that has just ended
        if names := containers(project):
            subprocess.run(["docker", "rm", "-f", "-v", *names], capture_output=True, timeout=120, check=False)
        return not names

    until(remove_containers, f"the containers of {project} are removed")
    for name in networks(project):
        docker("network", "rm", name)
    remove_tags(*project_tags(project))


def find_installed_compose():
    """The command of the newest Compose on the PATH, which votesync asks too. Without one, the test is skipped."""
    if subprocess.run(["docker", "compose", "version"], capture_output=True, check=False).returncode == 0:
        return ["docker", "compose"]
    if not shutil.which("docker-compose"):
        pytest.skip("Compose is not installed")
    return ["docker-compose"]


def format_compose_up(*services):
    """The command with which Compose starts services. It asks no registry for an image that it can build."""
    compose = find_installed_compose()
    return [*compose, "up", "-d", *(["--pull", "never"] if compose == ["docker", "compose"] else []), *services]


@contextlib.contextmanager
def count_fewest_running(cluster, services):
    """Yield an object whose `count` is, after the block, the fewest of these services that ran at any moment of it.

    The engine remembers only its last events, so they are read while they happen. The creation of a volume marks their end.
    """
    project_filter = f"label={LABEL}={cluster.name}"
    marker = f"{cluster.name}-marker"
    since = f"{time.time():.6f}"
    template = '{{.ID}} {{.Label "com.docker.compose.service"}}'
    rows = map(str.split, docker("ps", "--no-trunc", "--filter", project_filter, "--format", template).splitlines())
    running = {row[0]: row[1] for row in rows if row[1:] and row[1] in services}
    fewest = SimpleNamespace(count=len(set(running.values())))
    command = ["docker", "events", "--since", since, "--format", "{{json .}}"]
    with tempfile.NamedTemporaryFile() as file, subprocess.Popen(command, stdout=file) as reader:
        try:
            yield fewest
            docker("volume", "create", marker)
            docker("volume", "rm", marker)
            until(lambda: marker in Path(file.name).read_text("utf-8"), "all events have arrived")
        finally:
            reader.kill()
        lines = Path(file.name).read_text("utf-8").partition(marker)[0].split("\n")[:-1]
    for event in map(json.loads, lines):
        attributes = event["Actor"]["Attributes"]
        service = attributes.get("com.docker.compose.service")
        if event["Action"] == "start" and attributes.get(LABEL) == cluster.name and service in services:
            running[event["Actor"]["ID"]] = service
        elif event["Action"] in {"die", "died"}:  # Podman says "died"
            running.pop(event["Actor"]["ID"], None)
        fewest.count = min(fewest.count, len(set(running.values())))


class Cluster(Workspace):
    """One project in a directory of its own."""

    def __init__(self, directory, project, base_image):
        super().__init__(directory, COMPOSE_PROJECT_NAME=project, VOTESYNC_BASE_IMAGE=base_image)

    def compose(self, *words, program=("docker-compose",)):
        """Run docker-compose, or another Compose, in the project's directory and return its output."""
        command = [*program, *words]
        done = subprocess.run(command, cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=180)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def inspect(self, service):
        """Return `docker inspect` of a service's container."""
        wanted = f"label=com.docker.compose.service={service}"
        identity = docker("ps", "-aq", "--filter", f"label={LABEL}={self.name}", "--filter", wanted).split()
        assert len(identity) == 1
        return dict(json.loads(docker("inspect", identity[0]))[0])

    def status(self, engine, node):
        """The status of a node; empty if it does not respond."""
        try:
            return dict(engine.admin_request(self.project, f"cluster_sync_{node + 1}", {"op": "status"}))
        except CommandFailed, TimedOut:
            return {}

    def leader(self, nodes=5):
        """The node that leads now."""

        def single_leader():
            rows = self.rows("status")
            leaders = [row["node"] for row in rows if row.get("role") == "leader" and row.get("state") == "running"]
            return len(rows) == nodes and len(leaders) == 1 and leaders

        return until(single_leader, "one node leads")[0]
