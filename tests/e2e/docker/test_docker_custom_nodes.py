"""Nodes that are not votesync's own, as containers: a program of this directory, and an image that somebody has built."""

import shutil

import pytest

from tests.support.cli import ROOT

EXAMPLE = ROOT / "examples" / "nodes" / "central_lock.py"
UP = ("up", "--engine", "docker", "--nodes", "2", "--messages", "3")


@pytest.mark.long
def test_programs_and_images_run_as_nodes(make_image, make_cluster, base_image, tmp_path):
    shutil.copy(EXAMPLE, tmp_path / "context" / "node.py")
    image = make_image("lock", f'FROM {base_image}\nCOPY node.py /node.py\nENTRYPOINT ["python3", "/node.py"]\n')
    cluster = make_cluster("foreign")
    shutil.copy(EXAMPLE, cluster.directory / "my_node.py")
    for node in (("--node", "python my_node.py"), ("--node-image", image)):
        cluster.cli(*UP, "--fresh", *node)
        cluster.compose("config", "-q")
        cluster.cli("wait")
        cluster.cli("fault", "partition", "0/1")
        assert "passes 8 of 11 rules" in cluster.cli("verify").stdout
        cluster.cli("down")
