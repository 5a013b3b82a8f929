"""The `read` request on the client port, with real sockets: what it sends, its limits, and who may use it."""

import asyncio
import json
import socket
import time

import pytest

from node_runtime.net.clients import readers
from node_runtime.net.clients.gateway import Gateway
from node_runtime.protocol.budget import READ_CHUNK
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import MAX_MESSAGE
from node_runtime.tls import monitoring_token
from tests.support.gateway_node import FakeNode
from tests.support.peers import each_loop
from tests.support.waiting import eventually

WRITE_TOKEN = "w" * 32
READ_TOKEN = "r" * 32
APPEND = {"op": "append", "session": "s", "seq": 1, "time": 1, "message": "x"}


class Client:
    """One connection, whose receive buffer is small enough to fill."""

    def __init__(self, node):
        self.node = node

    async def __aenter__(self):
        sock = socket.socket()
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * 1024)
        sock.connect((self.node.address.host, self.node.address.port))
        self.reader, self.writer = await asyncio.open_connection(sock=sock, limit=4 * READ_CHUNK)
        return self

    async def __aexit__(self, *_):
        self.writer.close()

    def send(self, **request):
        self.writer.write(json.dumps({"op": "read", **request}).encode() + b"\n")

    async def receive(self):
        return json.loads(await self.reader.readline())

    async def ask(self, **request):
        self.send(**request)
        return await self.receive()

    async def receive_chunks(self):
        """Return the chunks up to the next reply that has none, and that reply."""
        chunks = []
        while "data" in (reply := await self.receive()):
            chunks.append(reply["data"].encode())
        return chunks, reply


async def ask(node, **request):
    async with Client(node) as client:
        return await client.ask(**request)


async def test_a_read_as_in_the_documentation():
    async with FakeNode() as node, Client(node) as client:
        node.write("hello")
        client.writer.write(b'{"op":"read"}\n')
        client.writer.write_eof()
        assert await client.reader.read() == (
            b'{"ok":true,"offset":0,"data":"Container 1 \\nMensagem: client other time: 7 - message: hello\\n"}\n'
            b'{"ok":true,"end":61}\n'
        )


@each_loop
async def test_a_long_log_comes_in_whole_blocks():
    async with FakeNode() as node, Client(node) as client:
        node.write(*['é"\\\t€' * 50, "Container 0 ", "\t" * MAX_MESSAGE] * 100)
        client.send()
        chunks, last = await client.receive_chunks()
        assert b"".join(chunks) == node.content
        assert last == {"ok": True, "end": len(node.content)}
        assert all(chunk.startswith(b"Container 1 \n") and len(chunk) <= READ_CHUNK for chunk in chunks)
        assert await client.ask(offset=last["end"]) == last, "the connection can be used again"


@each_loop
async def test_a_following_reader_gets_new_messages_and_learns_that_its_node_is_cut_off(monkeypatch):
    monkeypatch.setattr(readers, "CONFIRM_EVERY_S", 0.01)
    async with FakeNode() as node, Client(node) as client:
        assert await client.ask(follow=True) == {"ok": True, "end": 0}
        assert await client.receive() == {"ok": True, "end": 0}, "a quiet log is confirmed again and again"
        node.write("new")
        while "data" not in (reply := await client.receive()):
            pass
        assert reply["data"].encode() == node.content
        node.leader = False
        while (reply := await client.receive())["ok"]:
            pass
        assert (reply["code"], reply["retry"]) == ("no_quorum", True)
        assert "recover" not in reply["error"]
        assert not node.gateway.readers.streams


async def test_new_messages_do_not_wait_for_the_next_confirmation(monkeypatch):
    monkeypatch.setattr(readers, "CONFIRM_EVERY_S", 3600)
    async with FakeNode() as node, Client(node) as client:
        await client.ask(follow=True)
        for text in "abc":
            node.write(text)
            assert (await client.receive())["data"].endswith(f"{text}\n")
        assert (await client.ask())["code"] == "bad_request", "one read at a time"


@pytest.mark.parametrize(
    ("request_", "code"),
    [
        ({"offset": 1}, "bad_offset"),
        ({"offset": 10**30}, "bad_offset"),
        ({"offset": -1}, "bad_request"),
        ({"offset": "0"}, "bad_request"),
        ({"offset": True}, "bad_request"),
        ({"follow": 1}, "bad_request"),
        ({"cluster": "another"}, "wrong_cluster"),
    ],
)
async def test_a_read_that_cannot_be_served_says_why(request_, code):
    async with FakeNode() as node:
        node.write("hello")
        assert (await ask(node, **request_))["code"] == code


@pytest.mark.parametrize("damage", [b"", b"\xff" * 20 + b"\n", b"\0" * 20 + b"\n"])
async def test_a_file_that_is_short_or_no_text_sends_the_reader_to_another_node(damage):
    async with FakeNode() as node:
        node.write("hello")
        node.content[-21:] = damage
        reply = await ask(node)
        assert (reply["code"], reply["retry"]) == ("unreadable", True)


async def test_a_node_without_a_majority_still_says_that_its_file_is_short():
    async with FakeNode() as node:
        node.write("hello")
        node.leader = False
        del node.content[-1:]
        assert (await ask(node))["code"] == "unreadable"


@each_loop
async def test_a_reader_that_stalls_holds_one_chunk_and_delays_nobody():
    async with FakeNode() as node, Client(node) as stalled, Client(node) as other:
        node.write(*["x" * 1000] * 4000)
        stalled.send()
        await eventually(lambda: any(connection.unsent_bytes() for connection in node.gateway.readers.streams))
        other.send()
        chunks, _ = await other.receive_chunks()
        assert b"".join(chunks) == node.content
        assert (await ask(node, **APPEND))["ok"]
        (connection,) = node.gateway.readers.streams
        assert connection.unsent_bytes() <= READ_CHUNK + 1000
        chunks, last = await stalled.receive_chunks()
        assert b"".join(chunks) == node.content[: last["end"]]


async def test_the_reader_that_stalled_first_is_disconnected_when_they_hold_too_much(monkeypatch):
    monkeypatch.setattr(readers, "READERS", 0)
    async with FakeNode() as node, Client(node) as client:
        node.write(*["x" * 1000] * 4000)
        client.send()
        await eventually(lambda: "slow_reader" in node.refused)
        assert not node.gateway.readers.streams


async def test_readers_pause_between_their_turns_while_messages_wait(monkeypatch):
    """A busy machine only makes the pauses longer."""
    monkeypatch.setattr(readers, "_SLICE_TICKS", 1)  # one chunk in each turn
    async with FakeNode() as node, Client(node) as writer, Client(node) as client:
        node.write(*["x" * MAX_MESSAGE] * 50)
        node.is_deciding = False
        writer.send(**APPEND)
        await eventually(node.queue_length)
        began = time.monotonic()
        client.send()
        chunks, _ = await client.receive_chunks()
        assert len(chunks) == 50
        assert time.monotonic() - began >= 49 * 0.004


async def test_readers_leave_room_for_writers(monkeypatch):
    monkeypatch.setattr(readers, "MAX_READERS", 1)
    async with FakeNode() as node:
        async with Client(node) as first:
            await first.ask(follow=True)
            reply = await ask(node)
            assert (reply["code"], reply["retry"]) == ("too_many", True)
            assert (await ask(node, **APPEND))["ok"]
        await eventually(lambda: node.write("x") or not node.gateway.readers.streams)
        assert (await ask(node))["ok"]


def node_with_tokens(directory, *, has_read_token=True):
    (directory / "token").write_text(WRITE_TOKEN)
    if has_read_token:
        (directory / "read_token").write_text(READ_TOKEN + "\n")
    return FakeNode(token_file=str(directory / "token"), open_reads=True)


@pytest.mark.parametrize("has_read_token", [True, False])
async def test_invariant_114_no_other_token_lets_a_client_read(tmp_path, has_read_token):
    async with node_with_tokens(tmp_path, has_read_token=has_read_token) as node:
        node.write("secret")
        for shown in (None, "", 1, "\ud800", WRITE_TOKEN, monitoring_token(WRITE_TOKEN)):
            assert (await ask(node, token=WRITE_TOKEN, read_token=shown))["code"] == "read_denied"
        async with Client(node) as client:
            assert (await client.ask(op="hello", session="s", token=WRITE_TOKEN))["ok"]
            assert (await client.ask())["code"] == "read_denied"
            assert await client.reader.read() == b""


async def test_invariant_114_the_read_token_lets_a_client_read_but_not_write(tmp_path):
    async with node_with_tokens(tmp_path) as node, Client(node) as client:
        assert await client.ask(read_token=READ_TOKEN, follow=True) == {"ok": True, "end": 0}
        assert not node.gateway.deadlines, "it has shown a token in time"
        client.send(**APPEND)
        while (reply := await client.receive()).get("end") == 0:
            pass
        assert reply["code"] == "no_token"
        assert (await ask(node, **APPEND, token=READ_TOKEN))["code"] == "wrong_token"
        assert node.file == []


@pytest.mark.parametrize(("open_reads", "code"), [(False, "read_denied"), (True, None)])
async def test_invariant_114_without_tokens_a_node_that_other_machines_may_reach_serves_reads_only_if_told_to(open_reads, code):
    async with FakeNode() as node:
        exposed = NodeConfig(0, "test", Address("0.0.0.0", 0), Address("0.0.0.0", 0), {}, "", "", open_reads=open_reads)
        node.gateway.readers = Gateway(exposed, node).readers  # the test itself listens on loopback only
        assert (await ask(node)).get("code") == code
