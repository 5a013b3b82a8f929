"""Errors and warnings of the library name the reason that holds now."""

import asyncio
import itertools
import json
import logging

import votesync
from node_runtime.client import writer
from tests.support.gateway_node import FakeNode, texts
from tests.support.log_programs import run
from tests.support.ports import free_port
from tests.support.waiting import eventually
from votesync_cli.cluster.project.certificates import open_authority


async def test_a_handler_warns_again_when_the_reason_changes(tmp_path, monkeypatch, caplog):
    def list_warnings():
        return [text for text in caplog.messages if text.startswith("log records wait")]

    async def expect_warning(reason):
        await eventually(lambda: list_warnings() and reason in list_warnings()[-1])

    def start_node(authority, tokens):
        return FakeNode(port=port, tls=authority.node_certificate(0), token_file=str(tokens.token_file))

    monkeypatch.setattr(writer, "FIRST_SEARCH_S", 0.025)
    monkeypatch.setattr(writer, "MAX_SEARCH_S", 0.1)
    monkeypatch.setattr(writer.LOGGER, "disabled", False)
    ours, other = (open_authority(tmp_path / name, "test") for name in ("ours", "other"))
    port = free_port()
    fields = {"cluster": "test", "nodes": {0: f"127.0.0.1:{port}"}, "authority": ours.ca_file.read_text()}
    (tmp_path / "access").write_text(json.dumps({**fields, "token": ours.token_file.read_text().strip()}))
    handler = votesync.LogHandler(tmp_path / "access")
    handler.handle(logging.makeLogRecord({"msg": "record"}))
    await expect_warning("no node answers")
    async with start_node(other, other):
        await expect_warning("another authority")
    await expect_warning("no node answers")
    async with FakeNode(port=port):
        await expect_warning("TLS with")
    async with start_node(ours, other):
        await expect_warning("token")
    async with start_node(ours, ours) as node:
        node.leader = False
        await expect_warning("majority")
        node.leader = True
        await eventually(lambda: texts(node) == ["record"])
        await asyncio.to_thread(handler.close)
    assert all(earlier != later for earlier, later in itertools.pairwise(list_warnings()))


def test_a_program_without_free_descriptors_is_told_so(tmp_path):
    program = f"""
import asyncio, io, logging, resource, sys, votesync

async def main():
    log = votesync.open("127.0.0.1:{free_port()}", timeout=0.1)
    async_log = votesync.open_async(log._settings.locator.where, timeout=0.1)
    handler = votesync.LogHandler(log._settings.locator.where)
    await asyncio.to_thread(int)  # imports a module
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
    unknown = votesync.Unknown("", "job", 1)
    for call in (
        lambda: log.append("text"),
        lambda: log.post("text").result(),
        lambda: log.is_written(unknown),
        lambda: next(log.read()),
        lambda: async_log.append("text"),
        lambda: async_log.is_written(unknown),
        lambda: anext(async_log.read()),
    ):
        for attempt in range(50):  # on a busy machine, the time may be over before the first connection is tried
            try:
                await call()
            except votesync.ClientError as error:
                text = str(error)
            if "open files" in text:
                break
        print(text)
    sys.stderr = io.StringIO()
    while not sys.stderr.getvalue():
        handler.handle(logging.makeLogRecord({{"msg": "record"}}))
        await asyncio.sleep(0.01)
    print(sys.stderr.getvalue().splitlines()[0])

asyncio.run(main())
"""
    errors = run(program, tmp_path).splitlines()
    assert ["Too many open files" in error for error in errors] == [True] * 8, errors
