"""Clusters on a real Docker Engine, controlled through the command line and inspected with the docker command."""

import json
import re
import subprocess

from tests.e2e.workspace import Workspace
from tests.support.waiting import until
from votesync_cli.errors import CommandFailed, TimedOut

LABEL = "com.docker.compose.project"


def docker(*words):
    """Run the docker command and return its output."""
    return subprocess.run(["docker", *words], capture_output=True, text=True, timeout=120, check=True).stdout


def containers(project):
    """The names of all containers of a project."""
    return docker("ps", "-a", "--filter", f"label={LABEL}={project}", "--format", "{{.Names}}").split()


def networks(project):
    """The names of all networks of a project."""
    return docker("network", "ls", "--filter", f"label={LABEL}={project}", "--format", "{{.Name}}").split()


def project_tags(project):
    """The tags of the images of a project's services."""
    tags = docker("images", "--format", "{{.Repository}}:{{.Tag}}", f"votesync-node:*-{project}*").split()
    return [tag for tag in tags if re.search(rf"-{re.escape(project)}(\.\w+)?$", tag)]


def wipe(project):
    """Remove what a test left of its own project, by label."""
    for name in containers(project):
        docker("rm", "-f", "-v", name)
    for name in networks(project):
        docker("network", "rm", name)
    for tag in project_tags(project):
        docker("rmi", "--force", "--no-prune", tag)  # other tests may be using the same layers


class Cluster(Workspace):
    """One project in a directory of its own."""

    def __init__(self, directory, project, base_image):
        super().__init__(directory, COMPOSE_PROJECT_NAME=project, VOTESYNC_BASE_IMAGE=base_image)

    def compose(self, *words):
        """Run docker-compose in the project's directory and return its output."""
        command = ["docker-compose", *words]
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
        except (CommandFailed, TimedOut):
            return {}

    def leader(self, nodes=5):
        """The node that leads now."""

        def single_leader():
            rows = self.rows("status")
            leaders = [row["node"] for row in rows if row.get("role") == "leader" and row.get("state") == "running"]
            return len(rows) == nodes and len(leaders) == 1 and leaders

        return until(single_leader, "one node leads")[0]
