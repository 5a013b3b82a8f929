"""`Sender` and the routes of `send`: each line is written once, with a history if the session is its own."""

import asyncio
import contextlib
import json

import pytest

from node_runtime.client.credentials import NO_CREDENTIALS, Access
from node_runtime.client.places import ClusterLocation
from node_runtime.client.queries import IdentityQuery
from node_runtime.client.sockets import run_query
from node_runtime.load.sender import Sender, SendJob
from node_runtime.protocol.config import Address
from tests.support.gateway_node import FakeNode, texts
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, eventually
from votesync_cli.operations.sending.lines import describe_replies
from votesync_cli.operations.sending.routes import open_access_route


def sender_for(node, job, history=None):
    return Sender(job, ClusterLocation(Access(None, ((0, node.address),), NO_CREDENTIALS), None, history))


async def send(node, job, data, time=500, history=None):
    with contextlib.closing(sender_for(node, job, history)) as sender:
        return await asyncio.to_thread(sender.send, data, time)


async def test_lines_are_sent_in_order_and_an_invalid_one_is_reported():
    async with FakeNode() as node:
        replies = await send(node, SendJob("new", is_new=True), b"a\nb\x07\nc\n")
        assert texts(node) == ["a", "c"]
        assert [(reply["line"], "U+0007" in reply["error"]) for reply in replies if not reply["ok"]] == [(2, True)]
        assert [message.time for message in node.file] == [500, 501]
        (reply,) = await send(node, SendJob("new"), b"d\n")
        assert (reply["session"], reply["seq"]) == ("new", 3)


@pytest.mark.parametrize(
    ("line", "cause", "way_out"),
    [
        (b"caf\xe9", "is not UTF-8: it has the byte 0xE9", "--encoding cp1252"),
        (b"\x1b[31mred", "has colors", "NO_COLOR=1"),
        (b"one\rtwo", "has a carriage return", r"tr '\r' '\n'"),
        ("café".encode("utf-16-le"), "has zero bytes (U+0000), as UTF-16", "--encoding utf-16-le"),
    ],
)
async def test_a_bad_line_is_refused_with_its_number_its_cause_and_the_way_out(line, cause, way_out):
    async with FakeNode() as node:
        replies = await send(node, SendJob("new"), b"a\n%s\n%s\n" % (line, line))
        first, _, hint = describe_replies(replies, before=5).errors
        assert f"line 7: not acknowledged (bad_text): {cause}" in first
        assert way_out in hint


async def test_promise_2_lines_resent_with_the_same_numbers_are_written_once():
    async with FakeNode() as node:
        replies = await send(node, SendJob("s1", first=1), b"a\nb\n")
        replies += await send(node, SendJob("s1", first=1), b"a\nb\nc\n", time=900)
        assert texts(node) == ["a", "b", "c"]
        assert [reply["seq"] for reply in replies] == [1, 2, 1, 2, 3]


async def test_send_reports_a_missing_ack():
    async with FakeNode() as node:
        node.is_deciding = False
        replies = await send(node, SendJob("new", first=1, timeout=0.3), b"a\n")
        assert [(reply["code"], reply["retry"], reply["pending"]) for reply in replies] == [("unknown", True, 1)]


async def test_a_sender_stays_at_its_node_although_another_one_leads():
    async with FakeNode(0) as first, FakeNode(1) as leader:
        first.known_leader = leader.known_leader = 1
        access = Access(None, ((0, first.address), (1, leader.address)), NO_CREDENTIALS)
        for session in "ab":
            with contextlib.closing(Sender(SendJob(session), ClusterLocation(access))) as sender:
                await asyncio.to_thread(sender.send, b"x\n", 1)
        assert (texts(first), texts(leader)) == (["x", "x"], [])


async def test_a_sender_may_connect_before_it_has_a_line():
    async with FakeNode() as node:
        with contextlib.closing(sender_for(node, SendJob("s", timeout=LIMIT))) as sender:
            await asyncio.to_thread(sender.connect, LIMIT)
            node.leader = False  # it accepts no new session
            sending = asyncio.create_task(asyncio.to_thread(sender.send, b"a\n", 1))
            await eventually(lambda: texts(node) == ["a"])
            await sending


async def test_sent_lines_have_a_history_too(tmp_path):
    """A session of `send` has a history from its first message on; a second run continues it."""
    async with FakeNode() as node:
        for data in (b"a\nb\n", b"a\nb\nc\n"):
            await send(node, SendJob("send-1", first=1), data, history=tmp_path)
        await send(node, SendJob("named", first=1), b"x\n", history=tmp_path)
    [path] = tmp_path.iterdir()
    events = [json.loads(line) for line in path.read_text().splitlines()]
    assert [event["event"] for event in events][:2] == ["begin", "invoke"]
    assert [(event["seq"], event["text"]) for event in events if event["event"] == "invoke"] == [(1, "a"), (2, "b"), (3, "c")]
    assert [event["seq"] for event in events if event["event"] == "ok"] == [1, 2, 1, 2, 3]


async def test_a_history_that_cannot_be_written_is_a_warning(tmp_path, capsys):
    (tmp_path / "send-1.jsonl").mkdir()
    async with FakeNode() as node:
        (reply,) = await send(node, SendJob("send-1", is_new=True), b"a\n", history=tmp_path)
    assert reply["ok"]
    assert "votesync: cannot keep a history for `votesync verify`" in capsys.readouterr().err


ODD = "a\rb\nc\u2028d\ne\r\nf\n"  # four lines: nothing but a line feed ends one


async def test_with_access_a_refused_line_does_not_change_the_numbers_of_those_that_follow(tmp_path):
    async with FakeNode() as node:
        await send(node, SendJob("job"), b"a\nb\n")
        access = tmp_path / "team.votesync"
        fields = {"cluster": "test", "nodes": {0: str(node.address)}, "authority": None, "token": None}
        access.write_text(json.dumps(fields))
        with contextlib.closing(open_access_route(access, None, SendJob("job", timeout=LIMIT), failover=True)) as route:
            answers = [await asyncio.to_thread(route.send, data, 1) for data in (b"no\x00\n", ODD.encode())]
        assert texts(node) == ["a", "b", "e", "f"]
        assert [[row["line"] for row in answer if not row["ok"]] for answer in answers] == [[1], [1, 2]]
        assert [row["seq"] for row in answers[1] if row["ok"]] == [3, 4]


async def test_an_access_file_is_read_again_when_no_node_answers(tmp_path):
    def write_access(address):
        access.write_text(json.dumps({"cluster": "test", "nodes": {0: str(address)}, "authority": None}))

    access = tmp_path / "team.votesync"
    write_access(Address("127.0.0.1", free_port()))
    async with FakeNode() as node:
        with contextlib.closing(open_access_route(access, None, SendJob("job", timeout=LIMIT), failover=True)) as route:
            write_access(node.address)
            await asyncio.to_thread(route.send, b"a\n", 1)
        assert texts(node) == ["a"]


async def test_a_continued_session_gives_its_lines_the_times_that_its_history_has(tmp_path):
    lines = b"".join(b"%d%s\n" % (number, b"x" * 16_000) for number in range(50))  # more than the end that is read first
    async with FakeNode() as node:
        node.is_deciding = False
        with contextlib.closing(sender_for(node, SendJob("send-1", is_new=True, timeout=0.1), tmp_path)) as sender:
            await asyncio.to_thread(sender.connect, LIMIT)
            await asyncio.to_thread(sender.send, lines, 500)
    events = [json.loads(line) for line in (tmp_path / "send-1.jsonl").read_text().splitlines()]
    assert any(event["event"] == "unknown" for event in events)
    async with FakeNode() as node:
        await send(node, SendJob("send-1", first=1), lines, time=900, history=tmp_path)
    events = [json.loads(line) for line in (tmp_path / "send-1.jsonl").read_text().splitlines()]
    assert [message.time for message in node.file] == [event["time"] for event in events if event["event"] == "invoke"]


async def test_an_address_counts_as_the_clusters_only_if_its_node_names_the_clusters_id():
    def ask(address, cluster_id):
        access = Access(None, ((0, address),), NO_CREDENTIALS._replace(cluster_id=cluster_id))
        return asyncio.to_thread(run_query, IdentityQuery(), access, LIMIT)

    async with FakeNode() as node:
        assert not await ask(node.address, "ours"), "a node without an id may be anybody's"
        node.status_line = lambda: '{"ok":true,"cluster_id":"ours"}\n'
        assert [await ask(node.address, name) for name in ("ours", "other")] == [True, False]
    assert not await ask(Address("127.0.0.1", free_port()), "ours")
