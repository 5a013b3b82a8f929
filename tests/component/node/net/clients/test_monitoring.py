"""/health and /metrics on the port for clients: what a monitoring tool, a careless caller and one without a token get."""

import asyncio
import http.client
import shutil
import ssl
import subprocess
from collections.abc import Mapping

import pytest

from node_runtime.metrics import NodeStats, render_metrics
from node_runtime.net.clients.http import prefers_plain_text, to_prometheus_text
from node_runtime.tls import NODE_NAME, load_token
from tests.scenarios.harness import Group
from tests.support.cli import ROOT
from tests.support.gateway_node import FakeNode
from tests.support.waiting import LIMIT, eventually
from votesync_cli.cluster.project.certificates import open_authority


async def say(node: FakeNode, *chunks: bytes) -> str:
    """What a node answers until it closes the connection."""
    reader, writer = await asyncio.open_connection(node.address.host, node.address.port)
    for chunk in chunks:
        writer.write(chunk)
        await writer.drain()
        await asyncio.sleep(0)
    answer = await reader.read()
    writer.close()
    return answer.decode()


def request(port: int, method: str, path: str, headers: Mapping[str, str]) -> tuple[int, str, str]:
    """Status, content type and body, as Python's own client understands them."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT)
    connection.request(method, path, body=b"x" * 100_000 if method == "POST" else None, headers=dict(headers))
    answer = connection.getresponse()
    return answer.status, answer.headers["Content-Type"], answer.read().decode()


async def test_requests_are_answered_as_http_wants_it():
    async with FakeNode() as node:

        async def ask(method, path):
            return await asyncio.to_thread(request, node.address.port, method, path, {"X-Other": "1"})

        assert await ask("GET", "/health") == (200, "text/plain; charset=utf-8", "healthy\n")
        kind = "application/openmetrics-text; version=1.0.0; charset=utf-8"
        assert await ask("GET", "/metrics?x=1") == (200, kind, "# EOF\n")
        assert await ask("HEAD", "/metrics") == (200, kind, "")
        plain = await asyncio.to_thread(request, node.address.port, "GET", "/metrics", {"Accept": "text/plain"})
        assert plain == (200, "text/plain; version=0.0.4; charset=utf-8", "")
        assert (await ask("GET", "/"))[0] == 404
        assert (await ask("POST", "/metrics"))[0] == 405
        node.leader = False
        assert await ask("GET", "/health") == (503, "text/plain; charset=utf-8", "no leader known\n")
        assert node.refused == ["not_found", "bad_method"]
        await eventually(lambda: node.gateway.connections == 0)


@pytest.mark.parametrize(
    ("chunks", "status"),
    [
        ((b"GET /health HTTP/1.0\r\n\r\n",), 200),
        ((b"GET /health HTTP/1.1\n\n",), 200),
        ([bytes([byte]) for byte in b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n"], 200),
        ((b"GET http://node:5000/health HTTP/1.1\r\nHost: node\r\n\r\n",), 200),
        ((b"GET /health HTTP/1.1\r\n\r\nGET /health HTTP/1.1\r\n\r\n",), 200),
        ((b"GET /health\r\n",), 400),
        pytest.param((b"GET / HTTP/1.1\n\n",), 404, id="another path without carriage returns"),
        pytest.param((b"GET http://" + b"a" * 16_000 + b"\r\n",), 400, id="a long target without a version"),
        ((b"GET /health HTTP/1.1\r\nX: " + b"x" * 20_000,), 431),
        ((b"GET /health HTTP/1.1\r\nHost",), 408),
    ],
)
async def test_each_connection_gets_one_answer(chunks, status):
    async with FakeNode(half_line_s=0.3 if status == 408 else LIMIT) as node:
        answer = await say(node, *chunks)
        assert answer.startswith(f"HTTP/1.1 {status} ")
        assert answer.count("Content-Length") == 1
        await eventually(lambda: node.gateway.connections == 0)


async def test_with_tls_a_tool_shows_a_token_that_does_not_let_it_write(tmp_path):
    """It checks the certificate as every program does: by the authority, and a host name."""
    authority = open_authority(tmp_path, "test")
    context = ssl.create_default_context(cafile=str(authority.monitoring_dir / "ca.pem"))
    token = (authority.monitoring_dir / "token").read_text("ascii")

    async def say(node, text):
        reader, writer = await asyncio.open_connection("127.0.0.1", node.address.port, ssl=context, server_hostname=NODE_NAME)
        writer.write(text.encode())
        answer = await reader.read()
        writer.close()
        return answer.decode()

    async with FakeNode(tls=authority.node_certificate(0), token_file=str(authority.token_file)) as node:
        for shown, status in ((token, 200), (load_token(str(authority.token_file)), 200), ("x" * 64, 401), ("é", 401)):
            answer = await say(node, f"GET /health HTTP/1.1\r\nAuthorization: Bearer {shown}\r\n\r\n")
            assert answer.startswith(f"HTTP/1.1 {status} "), answer
        assert (await say(node, "GET /metrics HTTP/1.1\r\n\r\n")).startswith("HTTP/1.1 401 ")
        assert "wrong_token" in await say(node, f'{{"op":"status","token":"{token}"}}\n')
        assert node.refused == ["wrong_token", "wrong_token", "no_token", "wrong_token"]


@pytest.mark.parametrize(
    ("accept", "is_plain"),
    [
        ("*/*", False),
        ("text/plain", True),
        ("TEXT/PLAIN; version=0.0.4;q=0.3, */*;q=0.1", True),
        ("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1", False),
        ("application/openmetrics-text;q=0.2,text/*", True),
        ("text/plain;q=0", False),
    ],
)
def test_the_format_of_metrics_follows_the_accept_field(accept, is_plain):
    assert prefers_plain_text(f"GET /metrics HTTP/1.1\r\nAccept: {accept}\r\nHost: x".encode()) is is_plain


def plain_metrics():
    facts = NodeStats("c", True, 1, 1, 0, {("client", "garbage"): 1}, {1: True}, {})
    return to_prometheus_text(render_metrics(Group().elect().state, facts))


def test_in_the_older_format_each_family_is_named_like_its_samples():
    text = plain_metrics()
    assert "# TYPE votesync_node_info gauge\n# HELP votesync_node_info " in text
    assert "# TYPE votesync_rounds_total counter\n# HELP votesync_rounds_total " in text
    assert {line.split()[1] for line in text.splitlines() if line.startswith("#")} == {"TYPE", "HELP"}


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed (Debian: prometheus)")
def test_promtool_accepts_the_metrics_and_the_alerts():
    subprocess.run(["promtool", "check", "metrics"], input=plain_metrics(), text=True, check=True)
    subprocess.run(["promtool", "check", "rules", ROOT / "examples/monitoring/alerts.yml"], check=True)


def test_only_members_are_listed_as_peers_although_a_removed_node_keeps_its_link():
    facts = NodeStats("c", True, 1, 1, 0, {}, {1: True, 2: False, 3: False}, {})
    lines = render_metrics(Group(3).elect(0).state, facts).splitlines()
    samples = [line for line in lines if line.startswith("votesync_peer_connected")]
    assert samples == ['votesync_peer_connected{peer="1"} 1', 'votesync_peer_connected{peer="2"} 0']
