"""Certificates, tokens and `access` on a real cluster: who gets in, and what a client on another machine needs."""

import json
import socket

import pytest

from node_runtime.protocol.config import parse_peers
from tests.support.waiting import until


def test_with_tls_everything_works_as_without_it_and_wrong_tokens_and_plain_connections_are_refused(make_cluster, tmp_path):
    cluster = make_cluster("doors", 3)
    cluster.up("--messages", "20", "--tls")
    access = tmp_path / "team.votesync"
    access.write_text(cluster.cli("access").stdout)
    facts = json.loads(access.read_text())
    assert sorted(facts["nodes"]) == ["0", "1", "2"]

    elsewhere = tmp_path / "elsewhere"  # no compose file, no Docker: only the file
    elsewhere.mkdir()
    sent = type(cluster)(elsewhere, 0).cli("send", "--json", "--access", str(access), "--node", "2", "from afar", "again")
    assert [json.loads(line)["seq"] for line in sent.stdout.splitlines()] == [1, 2]
    assert b"message: from afar\n" in cluster.data()

    address = parse_peers("node", f"0={facts['nodes']['0']}")[0]
    with socket.create_connection((address.host, address.port)) as plain:
        plain.sendall(b'{"op":"status"}\n')
        assert json.loads(plain.recv(1000))["code"] == "tls_required"
    until(lambda: "does not speak TLS" in cluster.cli("tail", "--no-follow", "--json").stdout, "the refusal is in the vote log")

    access.write_text(json.dumps(facts | {"token": "not the token of this cluster"}))  # second: nodes log few refusals
    assert "this is not the token of this cluster" in cluster.cli("send", "--access", str(access), "x", code=1).stderr
    assert b"message: x\n" not in cluster.data()

    bench = json.loads(cluster.cli("bench", "--for", "500ms", "--in-flight", "64", "--json").stdout.splitlines()[-1])
    assert bench["messages"] > 0

    cluster.cli("kill", "leader")
    cluster.cli("send", "next to a node")
    cluster.cli("start", "all")
    cluster.await_clients()
    cluster.cli("verify")


@pytest.mark.parametrize("words", [("--insecure",), ("--tls", "--no-insecure")])
def test_an_insecure_cluster_is_called_so(make_cluster, tmp_path, words):
    cluster = make_cluster("open", 1)
    cluster.up("--clients", "0", "--listen", "0.0.0.0", "--publish", str(5900 + len(words)), *words)
    for command in ("up", "status"):
        assert ("INSECURE" in cluster.cli(command).stdout) is ("--insecure" in words)
    access = tmp_path / "team.votesync"
    access.write_text(cluster.cli("access", "--host", "lab.example.org").stdout)
    cluster.cli("send", "--access", str(access), "local processes listen on loopback, whatever the file says")


@pytest.mark.long
def test_tls_is_turned_on_in_a_running_cluster(make_cluster):
    cluster = make_cluster("secured", 3)
    cluster.up("--messages", "5")
    assert "Recreating the others at once" in cluster.cli("up", "--tls").stderr
    cluster.await_clients()
    cluster.judge()
