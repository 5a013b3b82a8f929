"""A running program uses the credentials that its access file has now, whatever calls it makes (invariant 120)."""

import asyncio
import contextlib
import json
import logging
import sys

import pytest

import votesync
from node_runtime.load.sender import SendJob
from tests.support.gateway_node import FakeNode, texts
from tests.support.gateway_tls import guarded
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, eventually
from votesync_cli.cluster.project.certificates import open_authority
from votesync_cli.operations.sending.routes import open_access_route


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return open_authority(tmp_path_factory.mktemp("keys"), "test")


@pytest.fixture
def access(tmp_path):
    return tmp_path / "team.votesync"


def write_access(path, node, authority, /, **wrong):
    fields = {"cluster": "test", "nodes": {0: str(node.address)}, "authority": authority.ca_file.read_text()}
    path.write_text(json.dumps({**fields, "token": authority.token_file.read_text().strip(), **wrong}))


def append_and_close(log, text, timeout):
    with log:
        log.append(text, timeout=timeout)


# Each has the function that opens the log, and one that makes a call.
PATTERNS = {
    "append": (votesync.open, lambda log, text, timeout: log.append(text, timeout=timeout)),
    "post": (votesync.open, lambda log, text, timeout: log.post(text, timeout=timeout).result()),
    "a session for each call": (votesync.open, append_and_close),
    "a loop for each call": (votesync.open_async, lambda log, text, timeout: asyncio.run(log.append(text, timeout=timeout))),
}
each_pattern = pytest.mark.parametrize(("open_log", "call"), PATTERNS.values(), ids=PATTERNS)


@each_pattern
@pytest.mark.parametrize("wrong", ["token", "no token", "authority"])
async def test_invariant_120_the_first_call_after_the_file_has_changed_is_written(authority, access, open_log, call, wrong):
    other_authority = open_authority(access.parent, "test").ca_file.read_text()
    fields = {"token": {"token": "old"}, "no token": {"token": None}, "authority": {"authority": other_authority}}[wrong]
    async with guarded(authority) as node:
        write_access(access, node, authority, **fields)
        log = open_log(access, session="job")
        for _ in range(3):
            with pytest.raises(votesync.NotWritten, match=r"token|authority"):
                await asyncio.to_thread(call, log, "refused", LIMIT)
        write_access(access, node, authority)
        await asyncio.to_thread(call, log, "accepted", LIMIT)
        assert texts(node) == ["accepted"]


@each_pattern
async def test_invariant_120_short_calls_do_not_postpone_the_search(authority, access, open_log, call):
    async with guarded(authority) as node:
        write_access(access, node, authority, nodes={0: f"127.0.0.1:{free_port()}"})
        log = open_log(access)
        write_access(access, node, authority)
        while not node.file:
            timeout = LIMIT if node.hellos else 0.5  # once it has found the node, a busy machine may need longer to write
            with contextlib.suppress(votesync.NotWritten, votesync.Unknown):
                await asyncio.to_thread(call, log, "found", timeout)
        assert set(texts(node)) == {"found"}


async def test_invariant_120_a_fork_for_one_call_does_not_keep_the_token_of_its_parent(authority, access, tmp_path):
    program = """
import os, votesync
log = votesync.open("team.votesync", timeout=None)
os.rename("new", "team.votesync")
if not os.fork():
    log.append("from the fork")
    os._exit(0)
os.wait()
"""
    async with guarded(authority) as node:
        write_access(access, node, authority, token="old")
        write_access(tmp_path / "new", node, authority)
        process = await asyncio.create_subprocess_exec(sys.executable, "-c", program, cwd=tmp_path)
        await process.wait()
        assert texts(node) == ["from the fork"]


async def test_invariant_120_log_records_wait_for_the_new_token(authority, access):
    async with guarded(authority) as node:
        write_access(access, node, authority, token="old")
        handler = votesync.LogHandler(access, timeout=0)
        handler.handle(logging.makeLogRecord({"msg": "before"}))
        await eventually(lambda: node.refused)
        write_access(access, node, authority)
        handler.handle(logging.makeLogRecord({"msg": "after"}))
        await eventually(lambda: "after" in texts(node) or handler.dropped)
        assert texts(node) == ["before", "after"]
        await asyncio.to_thread(handler.close)


@pytest.mark.parametrize("is_async", [False, True])
async def test_invariant_120_a_program_that_only_asks_for_a_message_gets_the_new_token(authority, access, is_async):
    def ask():
        unknown = votesync.Unknown("", "job", 1)
        return log.is_written(unknown) if is_async else asyncio.to_thread(log.is_written, unknown)

    async with guarded(authority) as node:
        write_access(access, node, authority, token="old")
        log = (votesync.open_async if is_async else votesync.open)(access, timeout=LIMIT)
        write_access(access, node, authority)
        with pytest.raises(votesync.ClientProtocolError):
            await ask()
        assert await ask() is False


async def test_send_waits_for_a_new_token_only_if_the_old_one_has_worked(access, tmp_path):
    def start_node(token):
        (tmp_path / "token").write_text(token)
        return FakeNode(port=port, token_file=str(tmp_path / "token"))

    def open_route():
        return contextlib.closing(open_access_route(access, None, SendJob("job", timeout=LIMIT), failover=True))

    port = free_port()
    fields = {"cluster": "test", "nodes": {0: f"127.0.0.1:{port}"}, "authority": None}
    access.write_text(json.dumps({**fields, "token": "o" * 43}))
    with open_route() as running:
        async with start_node("o" * 43):
            await asyncio.to_thread(running.send, b"a\n", 1)
        async with start_node("n" * 43) as node:
            with open_route() as new:
                (reply,) = await asyncio.to_thread(new.send, b"refused\n", 2)
            assert (reply["code"], reply["error"][:28]) == ("unknown", "the node refused this client")
            sending = asyncio.create_task(asyncio.to_thread(running.send, b"b\n", 3))
            await eventually(lambda: len(node.refused) > 1)
            access.write_text(json.dumps({**fields, "token": "n" * 43}))
            await sending
            assert texts(node) == ["b"]


async def test_a_log_finds_a_cluster_that_has_moved(authority, access):
    async with guarded(authority) as node:
        write_access(access, node, authority, nodes={0: f"127.0.0.1:{free_port()}"})
        async with votesync.open_async(access, session="job") as log:
            write_access(access, node, authority)
            await log.append("found")
        assert texts(node) == ["found"]
