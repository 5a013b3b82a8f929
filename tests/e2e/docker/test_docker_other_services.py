"""The client guide's recipe for a program in a container of the project, and the names that `docker ps` shows."""

import json
import re
import shutil

import pytest

from tests.e2e.docker.docker_cluster import containers, networks
from tests.support.cli import ROOT

PROGRAM = """
import votesync
with votesync.open(history="/shared/history", session="app") as log:
    log.append("from the container")
"""


def follow_recipe(cluster, base_image):
    """Add the guide's service to a generated project. Copying the packages does what `pip install --target` does."""
    guide = (ROOT / "docs/guides/client.md").read_text(encoding="utf-8")
    assert 'votesync.open(history="/shared/history")' in guide
    (override,) = re.findall(r"```yaml\n(services:.*?)```", guide, re.DOTALL)
    override = override.replace("python:3.15-slim", base_image).replace("1000:1000", cluster.project.nodes[0].user)
    (cluster.directory / "compose.override.yml").write_text(override)
    for package in "votesync", "node_runtime":
        shutil.copytree(ROOT / package, cluster.directory / "app" / "lib" / package)
    (cluster.directory / "app" / "main.py").write_text(PROGRAM)


def write_access_file(cluster):
    (nodes,) = re.findall(r'`(\{"0": .*?\})`', (ROOT / "docs/guides/client.md").read_text(encoding="utf-8"))
    access = json.loads(cluster.cli("access").stdout) | {"nodes": json.loads(nodes)}
    (cluster.directory / "app" / "log.votesync").write_text(json.dumps(access))


@pytest.mark.long
def test_a_program_that_compose_runs_is_verified_and_left_alone(make_cluster, base_image):
    cluster = make_cluster("app")
    cluster.cli("generate", "--nodes", "3", "--clients", "0")
    follow_recipe(cluster, base_image)
    assert cluster.cli("up", "--engine", "docker").stderr.count("Left to Compose") == 1
    write_access_file(cluster)
    nodes = sorted(containers(cluster.name))
    cluster.compose("up", "--exit-code-from", "app", "app")
    (app,) = set(containers(cluster.name)) - set(nodes)
    assert "from the container" in (cluster.directory / "shared_data/history/app.jsonl").read_text()
    assert re.search(r"no-loss +PASS", cluster.cli("verify").stdout)
    assert "Everything is up to date." in cluster.cli("up").stdout
    assert len(cluster.rows("ps")) == 3

    assert cluster.cli("fault", "cut", f"{nodes[0]}->{nodes[1]}").stdout == "Cut node 0 -> node 1.\n"
    assert cluster.cli("kill", nodes[2]).stdout == "Killed node 2 (cluster_sync_3)\n"
    assert "app is neither a node nor a client" in cluster.cli("kill", app, code=2).stderr

    assert cluster.cli("down").stderr.count("Left to Compose") == 1
    assert containers(cluster.name) == [app]
    assert "node 1" in cluster.cli("tail", "--run", "latest", "--node", nodes[1], "--plain").stdout
    cluster.compose("down")
    assert (containers(cluster.name), networks(cluster.name)) == ([], [])
