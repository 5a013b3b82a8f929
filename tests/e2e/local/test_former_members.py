"""What a key opens that a node had which is no member any more: a program that has it knocks at the others' doors."""

import shutil
import socket
from pathlib import Path

import pytest

from node_runtime.protocol.codec import encode_hello, read_hello_answer
from node_runtime.protocol.config import NodeConfig, TlsFiles
from node_runtime.tls import client_context
from tests.support.waiting import until


def config_of(cluster, node):
    """What a running node was started with."""
    variables = Path(f"/proc/{cluster.pid(node)}/environ").read_text()
    return NodeConfig.from_env(dict(line.split("=", 1) for line in variables.split("\0") if line))


def answer(cluster, node, keys):
    """What the node's peer port says to somebody with these keys who claims to be node 2: nothing if he is welcome."""
    config = config_of(cluster, node)
    files = TlsFiles(*(str(keys / name) for name in ("ca.pem", "cert.pem", "key.pem")))
    with (
        socket.create_connection((config.peer_address.host, config.peer_address.port), 10) as wire,
        client_context(files.ca, files).wrap_socket(wire) as door,
    ):
        door.sendall(encode_hello(config.cluster_tag, 2))
        received = b""
        while (reply := read_hello_answer(received, config.cluster_tag)) is None:
            received += door.recv(1000)
    return reply.problem


def test_invariant_86_the_key_of_a_node_that_was_replaced_opens_nothing_any_more(make_cluster, tmp_path):
    cluster = make_cluster("former", 3)
    cluster.up("--messages", "100", "--rate", "50", "--tls")
    current, stolen = cluster.directory / ".votesync" / "tls" / "node_2", tmp_path / "stolen"
    shutil.copytree(current, stolen)
    assert [answer(cluster, node, stolen) for node in (0, 1)] == ["", ""]
    cluster.cli("replace", "2")

    def is_refused():
        return [answer(cluster, node, stolen) for node in (0, 1)] == ["the certificate is that of a former node 2"] * 2

    until(is_refused, "both know that it was replaced")
    assert answer(cluster, 0, current) == ""
    assert "the certificate is that of a former node 2" in cluster.cli("tail", "--no-follow", "--json").stdout
    cluster.await_clients()
    cluster.cli("restart", "all")
    until(lambda: all(cluster.status(node).get("healthy") for node in range(3)), "all have started")
    until(is_refused, "they still know it after a restart")
    assert cluster.status(2)["nodes"] == 3
    cluster.cli("verify")


@pytest.mark.long
def test_invariant_86_the_key_of_a_node_that_left_opens_nothing_any_more(make_cluster, tmp_path):
    cluster = make_cluster("left", 3)
    cluster.up("--clients", "0", "--tls")
    stolen = tmp_path / "stolen"
    shutil.copytree(cluster.directory / ".votesync" / "tls" / "node_2", stolen)
    place = config_of(cluster, 2).peer_address
    cluster.cli("up", "--nodes", "2")
    until(lambda: "former node 2" in answer(cluster, 0, stolen), "it is refused")
    with socket.create_server((place.host, place.port)):  # another program has taken its port, so the new node gets another one
        cluster.cli("up", "--nodes", "3")
    assert cluster.status(2)["healthy"], "the next node with this id has a key of its own"
    assert "former node 2" in answer(cluster, 0, stolen)
