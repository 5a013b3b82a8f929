"""The client guide's recipe for a program in a container of the project, and the names that `docker ps` shows."""

import re
import shutil

from tests.e2e.docker.docker_cluster import containers, networks
from tests.support.cli import ROOT

PROGRAM = """
import votesync
with votesync.open(session="app") as log:
    log.append("from the container")
"""


def follow_recipe(cluster, base_image):
    """Add the guide's service to a generated project. Copying the packages does what `pip install --target` does."""
    guide = (ROOT / "docs/guides/client.md").read_text(encoding="utf-8")
    (override,) = re.findall(r"```yaml\n(services:.*?)```", guide, re.DOTALL)
    override = override.replace("python:3.15-slim", base_image)
    (cluster.directory / "compose.override.yml").write_text(override)
    for package in "votesync", "node_runtime":
        shutil.copytree(ROOT / package, cluster.directory / "app" / "lib" / package)
    (cluster.directory / "app" / "main.py").write_text(PROGRAM)


def test_one_access_file_serves_a_container_and_this_machine_after_down_and_up(make_cluster, base_image):
    cluster = make_cluster("app")
    cluster.cli("generate", "--nodes", "3", "--clients", "0")
    follow_recipe(cluster, base_image)
    assert cluster.cli("up", "--engine", "docker").stdout.count("Left to Compose") == 1
    (cluster.directory / "log.votesync").write_text(cluster.cli("access").stdout)
    cluster.cli("down")
    cluster.cli("up")
    nodes = sorted(containers(cluster.name))
    cluster.compose("up", "--exit-code-from", "app", "app")
    (app,) = set(containers(cluster.name)) - set(nodes)
    assert cluster.cli("file", "--access", "log.votesync", "--messages").stdout == "from the container\n"
    assert "Everything is up to date." in cluster.cli("up").stdout
    assert len(cluster.rows("ps")) == 3

    assert cluster.cli("fault", "cut", f"{nodes[0]}->{nodes[1]}").stdout == "Cut node 0 -> node 1.\n"
    assert cluster.cli("kill", nodes[2]).stdout == "Killed node 2 (cluster_sync_3)\n"
    assert "app is neither a node nor a client" in cluster.cli("kill", app, code=2).stderr

    assert "Left to Compose" not in cluster.cli("down").stderr
    assert containers(cluster.name) == [app]
    assert "node 1" in cluster.cli("tail", "--run", "latest", "--node", nodes[1], "--plain").stdout
    cluster.compose("down")
    assert (containers(cluster.name), networks(cluster.name)) == ([], [])
