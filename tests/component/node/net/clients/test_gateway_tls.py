"""Clients of a node that other machines can reach: TLS, and a token."""

import asyncio
import json
import ssl
from typing import Any

import pytest

from node_runtime.client.async_driver import ask_last_seq
from node_runtime.client.credentials import Credentials
from node_runtime.errors import ClientProtocolError
from node_runtime.net.clients import gateway
from node_runtime.protocol.client_lines import append_requests, hello_request
from node_runtime.tls import client_context, load_token
from tests.support.gateway_node import FakeNode
from tests.support.gateway_tls import credentials_of, guarded
from tests.support.peers import each_loop
from tests.support.session_client import SessionClient
from tests.support.waiting import eventually
from votesync_cli.cluster.project.certificates import open_authority


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return open_authority(tmp_path_factory.mktemp("doors"), "test")


async def say(node: FakeNode, context: ssl.SSLContext | None, *requests: bytes) -> list[dict[str, Any]]:
    """The replies to requests on one connection, up to its end or as many as there are requests."""
    reader, writer = await asyncio.open_connection(node.address.host, node.address.port, ssl=context)
    writer.write(b"".join(requests))
    replies: list[dict[str, Any]] = []
    while len(replies) < len(requests) and (line := await reader.readline()):
        replies.append(json.loads(line))
    writer.close()
    return replies


@each_loop
async def test_a_client_with_credentials_appends_messages_of_every_size(authority):
    async with (
        guarded(authority) as node,
        SessionClient([node.address], "c", in_flight=64, credentials=credentials_of(authority)) as client,
    ):
        texts = ["x" * size for size in (1, 100, 16_000)] * 20
        for text in texts:
            await client.post(text)
        await client.drain()
        assert [message.block.split(b"message: ")[1].strip().decode() for message in node.file] == texts
        assert node.refused == []


@each_loop
async def test_invariant_87_without_the_token_nothing_is_answered(authority):
    append = append_requests("c", 1, [(1, "x")])[0]
    requests = {
        append: "no_token",
        b'{"op":"status"}\n': "no_token",
        hello_request("c"): "no_token",
        hello_request("c", token="x" * 43): "wrong_token",
        b'{"op":"hello","session":"c","token":5}\n': "no_token",
        b'{"op":"hello","session":"c","token":"\\ud800"}\n': "wrong_token",
    }
    async with guarded(authority) as node:
        for number, (request, code) in enumerate(requests.items(), 1):
            replies = await say(node, client_context(str(authority.ca_file)), request, append)
            assert [reply["code"] for reply in replies] == [code]
            assert node.refused == list(requests.values())[:number]
        assert node.file == []
        assert node.questions == 0


@each_loop
async def test_a_client_learns_why_it_is_not_let_in(authority, tmp_path):
    other_cluster = credentials_of(open_authority(tmp_path, "test"))
    right = credentials_of(authority)
    cases = {
        "wrong_token": Credentials(right.tls, other_cluster.token),
        "no_token": Credentials(right.tls, None),
        "wrong_authority": Credentials(other_cluster.tls, right.token),
    }
    async with guarded(authority) as node:
        for code, credentials in cases.items():
            with pytest.raises(ClientProtocolError) as caught:
                await ask_last_seq([node.address], "c", credentials=credentials)
            assert caught.value.code == code


@each_loop
async def test_a_plain_client_at_a_tls_port_is_refused_with_a_reason(authority):
    async with guarded(authority) as node:
        for request in (hello_request("c"), b"client/id{2}/timestamp{1}/message{x}"):
            reader, writer = await asyncio.open_connection(node.address.host, node.address.port)
            writer.write(request)
            await reader.read()
            writer.close()
        assert node.refused == ["does not speak TLS"] * 2


async def test_the_text_protocol_has_no_token_and_is_refused_where_one_is_wanted(authority):
    async with FakeNode(token_file=str(authority.token_file)) as node:
        reader, writer = await asyncio.open_connection(node.address.host, node.address.port)
        writer.write(b"client/id{2}/timestamp{1}/message{x}")
        assert (await reader.read()).startswith(b"error: this node requires a token")
        writer.close()
        assert node.file == []


@each_loop
async def test_invariant_52_a_handshake_has_a_deadline(authority):
    async with guarded(authority, 0.3) as node:
        connections = [await asyncio.open_connection(node.address.host, node.address.port) for _ in range(100)]
        for _, writer in connections[::2]:
            writer.write(b"\x16\x03\x01\x02\x00")
        async with SessionClient([node.address], "c", credentials=credentials_of(authority)) as client:
            await client.append("while the others shake hands for ever")
            await eventually(lambda: node.gateway.connections == 1)
        for _, writer in connections:
            writer.close()


@each_loop
async def test_invariant_52_without_the_token_nobody_keeps_a_connection_open(authority):
    credentials = credentials_of(authority)
    async with guarded(authority, 0.3) as node, SessionClient([node.address], "c", credentials=credentials) as client:
        await client.append("a client that was let in may be idle")
        context = client_context(str(authority.ca_file))
        reader, writer = await asyncio.open_connection(node.address.host, node.address.port, ssl=context)
        while not node.refused and not reader.at_eof():
            writer.write(b"\n")
            await asyncio.sleep(0.05)
            assert node.gateway.period < 20, "an empty line bought it another while"
        assert node.refused == ["half_line"]
        assert node.gateway.connections <= 2
        await client.append("and goes on")
        writer.close()


@each_loop
async def test_invariant_52_one_connection_too_many_does_not_end_the_node(authority, monkeypatch):
    monkeypatch.setattr(gateway, "MAX_CONNECTIONS", 2)
    errors: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    async with guarded(authority) as node:
        connections = [await asyncio.open_connection(node.address.host, node.address.port) for _ in range(3)]
        assert await connections[0][0].read() == b""
        assert node.refused == ["idle"]
        assert errors == [], "in a real node, any of these ends the process (invariant 54)"
        for _, writer in connections:
            writer.close()


@each_loop
async def test_a_flood_of_wrong_tokens_stops_no_client(authority):
    context = client_context(str(authority.ca_file))
    async with guarded(authority) as node, SessionClient([node.address], "c", credentials=credentials_of(authority)) as client:

        async def guess():
            for number in range(20):
                replies = await say(node, context, hello_request("c", token=f"{number:043}"))
                assert replies[0]["code"] == "wrong_token"

        guesses = [asyncio.create_task(guess()) for _ in range(10)]
        for number in range(50):
            await client.append(str(number))
        await asyncio.gather(*guesses)
        assert len(node.file) == 50
        assert node.refused == ["wrong_token"] * 200


def test_a_token_that_could_be_guessed_is_not_taken(tmp_path):
    (tmp_path / "token").write_text("secret\n")
    with pytest.raises(Exception, match="could be guessed"):
        load_token(str(tmp_path / "token"))
