"""The three commands of the README work on Docker with the default options, from one node to the most."""

import pytest


@pytest.mark.parametrize("nodes", [1, *(pytest.param(count, marks=pytest.mark.long) for count in (32, 64))])
def test_up_tail_and_verify(make_cluster, nodes):
    cluster = make_cluster(f"size{nodes}")
    assert f"Did you mean '--nodes {nodes}'?" in cluster.cli("up", str(nodes), code=2).stderr
    cluster.cli("up", "--engine", "docker", "--build", "--nodes", str(nodes))
    cluster.cli("wait", "--timeout", "600")
    assert "round" in cluster.cli("tail", "--no-follow").stdout.lower()
    cluster.cli("verify", "--strict")
    assert cluster.output.read_text().count("Mensagem") == 50 * nodes
    cluster.cli("down")
