"""The steps after a leak work on one host. tests/hosts/test_three_hosts.py follows them on a swarm."""

import os

import psutil
import pytest

from node_runtime.protocol.codec import encode_hello
from node_runtime.protocol.config import NodeConfig
from tests.e2e.docker.docker_cluster import docker
from tests.e2e.workspace import Workspace
from tests.support.leaks import check_steps_after_a_leak
from tests.support.rules import PASSES_ALL
from votesync_cli.cluster.project.spec import PEER_PORT


def find_peer_port(row):
    """Return the peer address of a node in `ps`. The local engine chooses free ports."""
    if row["engine"] == "local":
        return "127.0.0.1", int(psutil.Process(row["pid"]).environ()["CLUSTER_PORT"])
    address = docker("inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", row["container"])
    return address.strip(), PEER_PORT + row["id"]


@pytest.mark.parametrize("engine_name", ["local", pytest.param("docker", marks=pytest.mark.long)])
def test_the_old_certificates_and_tokens_are_refused_and_no_message_is_lost(tmp_path, request, engine_name):
    variables = {"VOTESYNC_BASE_IMAGE": request.getfixturevalue("base_image")} if engine_name == "docker" else {}
    project = Workspace(tmp_path / f"vst{os.getpid()}-leak", **variables)

    def list_peer_ports():
        return [find_peer_port(row) for row in project.rows("ps") if row["role"] == "node" and row["id"] != 2]

    try:
        project.cli("up", "--engine", engine_name, "--tls", "-N", "3", "--clients", "1", "--messages", "100000", "--rate", "5")
        hello = encode_hello(NodeConfig.from_env(project.project.nodes[2].environment).cluster_tag, 2)
        check_steps_after_a_leak(project.directory, variables, "node_2", list_peer_ports, hello)
        project.cli("stop", "clients")
        assert PASSES_ALL in project.cli("verify").stdout
    finally:
        project.cli("down", "--no-keep")
