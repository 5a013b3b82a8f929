"""Nodes that are not votesync's own, as containers: a program of this directory, and an image that somebody has built."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.e2e.docker.docker_cluster import docker

EXAMPLE = Path(__file__).parents[3] / "examples" / "nodes" / "central_lock.py"
UP = ("up", "--engine", "docker", "--nodes", "2", "--messages", "3")


@pytest.fixture
def image(base_image, tmp_path):
    """An image that runs the example."""
    name, context = f"vst{os.getpid()}-lock:1", tmp_path / "image"
    context.mkdir()
    shutil.copy(EXAMPLE, context / "node.py")
    text = f'FROM {base_image}\nCOPY node.py /node.py\nENTRYPOINT ["python3", "/node.py"]\n'
    (context / "Dockerfile").write_text(text, encoding="utf-8")
    subprocess.run(["docker", "build", "-q", "-t", name, str(context)], check=True, capture_output=True, timeout=120)
    yield name
    docker("rmi", name)


@pytest.mark.long
def test_programs_and_images_run_as_nodes(make_cluster, image):
    cluster = make_cluster("foreign")
    shutil.copy(EXAMPLE, cluster.directory / "my_node.py")
    for node in (("--node", "python my_node.py"), ("--node-image", image)):
        cluster.cli(*UP, "--fresh", *node)
        cluster.compose("config", "-q")
        cluster.cli("wait")
        cluster.cli("fault", "partition", "0/1")
        assert "passes 8 of 11 rules" in cluster.cli("verify").stdout
        cluster.cli("down")
