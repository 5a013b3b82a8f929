"""`client send`: each input line is written once, with a history if the session is its own."""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node_runtime.load.send import SendJob, send_lines
from tests.component.node.client.test_client import texts
from tests.support.gateway_node import FakeNode
from tests.support.memory_engine import MemoryEngine
from tests.support.projects import generated
from tests.support.waiting import LIMIT
from votesync_cli.actions.sending import LineBatch, network_route, run_client
from votesync_cli.commands.send import send_batches, summarize_replies
from votesync_cli.engines.base import ExecResult
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.project.services import ComposeProject


async def stream(*lines: str) -> AsyncIterator[str]:
    for line in lines:
        yield line


async def test_lines_are_sent_in_order_and_an_invalid_one_is_reported():
    async with FakeNode() as node:
        replies: list[dict[str, Any]] = []
        assert not await send_lines(SendJob(((0, node.address),), "new", first=1), stream("a", "b\x00", "c"), replies.append)
        assert texts(node) == ["a", "c"]
        assert [(reply["line"], "U+0000" in reply["error"]) for reply in replies if not reply["ok"]] == [(2, True)]
        assert await send_lines(SendJob(((0, node.address),), "s1"), stream("d"), replies.append)
        assert await send_lines(SendJob(((0, node.address),), "s1"), stream("e"), replies.append)
        assert (replies[-1]["session"], replies[-1]["seq"]) == ("s1", 2)


async def test_a_line_in_another_encoding_is_refused_with_its_number_and_the_way_out():
    async with FakeNode() as node:
        replies: list[dict[str, Any]] = []
        await send_lines(SendJob(((0, node.address),), "new", first=1), stream("a", "caf\udce9"), replies.append)
        errors = summarize_replies(replies, 2, before=5).errors
        assert "line 7: not acknowledged (bad_text): is not UTF-8: it has the byte 0xE9" in errors[0]
        assert "--encoding cp1252" in errors[-2]


async def test_promise_2_lines_resent_with_the_same_numbers_are_written_once():
    async with FakeNode() as node:
        replies: list[dict[str, Any]] = []
        for lines in (("a", "b"), ("a", "b", "c")):
            assert await send_lines(SendJob(((0, node.address),), "s1", first=1, time=500), stream(*lines), replies.append)
        assert texts(node) == ["a", "b", "c"]
        assert [reply["seq"] for reply in replies] == [1, 2, 1, 2, 3]


async def test_send_reports_a_missing_ack():
    async with FakeNode() as node:
        node.is_deciding = False
        replies: list[dict[str, Any]] = []
        assert not await send_lines(SendJob(((0, node.address),), "new", first=1, timeout=0.3), stream("a"), replies.append)
        assert [(reply["code"], reply["retry"], reply["pending"]) for reply in replies] == [("unknown", True, 1)]


async def test_sent_lines_have_a_history_too(tmp_path):
    """A session of `send` has a history from its first message on; a second run continues it."""

    receipts: list[dict[str, object]] = []
    async with FakeNode() as node:
        order = SendJob(((0, node.address),), "send-1", first=1, time=500, shared_dir=str(tmp_path))
        for lines in (("a", "b"), ("a", "b", "c")):
            assert await send_lines(order, stream(*lines), receipts.append)
        assert await send_lines(replace(order, session="named"), stream("x"), receipts.append)
    [path] = (tmp_path / "history").iterdir()
    events = [json.loads(line) for line in path.read_text().splitlines()]
    assert [event["event"] for event in events][:2] == ["begin", "invoke"]
    assert [(event["seq"], event["text"]) for event in events if event["event"] == "invoke"] == [(1, "a"), (2, "b"), (3, "c")]
    assert [event["seq"] for event in events if event["event"] == "ok"] == [1, 2, 1, 2, 3]


ODD = "a\rb\nc\u2028d\ne\r\nf\n"  # four lines: nothing but a line feed ends one


async def test_each_line_of_standard_input_has_one_reply():
    async with FakeNode() as node:
        words = ["-m", "node_runtime", "client", "send", "--node", str(node.address)]
        client = partial(subprocess.run, [sys.executable, *words], input=ODD.encode(), capture_output=True, check=False)
        sent = await asyncio.to_thread(client)
        assert sorted(json.loads(line)["ok"] for line in sent.stdout.splitlines()) == [False, False, True, True]
        assert texts(node) == ["e", "f"]


async def test_with_access_a_refused_line_does_not_change_the_numbers_of_those_that_follow(tmp_path):
    async with FakeNode() as node:
        replies: list[dict[str, Any]] = []
        assert await send_lines(SendJob(((0, node.address),), "job", first=1), stream("a", "b"), replies.append)
        access = tmp_path / "team.votesync"
        fields = {"cluster": "test", "nodes": {0: str(node.address)}, "authority": None, "token": None}
        access.write_text(json.dumps(fields))
        batches = iter([b"no\x00\n", ODD.encode()])
        sent = partial(send_batches, network_route(access, None, failover=True), batches, "job", None, None, timeout=LIMIT)
        answers = await asyncio.to_thread(lambda: list(sent()))
        assert [(answer.errors or answer.page)[-1] for answer in answers] == [
            "1 of 1 line was not acknowledged.",
            "2 of 4 lines were not acknowledged.",
        ]
        assert texts(node) == ["a", "b", "e", "f"]
        assert [row["line"] for answer in answers for row in answer.to_json() if not row["ok"]] == [1, 2, 3]


class FullDisk(MemoryEngine):
    """Runs the client where no file may grow."""

    def __init__(self, shared: Path) -> None:
        super().__init__()
        self.shared = shared

    def run_command(
        self, project: ComposeProject, name: str, command: Sequence[str], stdin: bytes = b"", timeout: float = 10.0
    ) -> ExecResult:
        limited = (
            "import resource, sys; from node_runtime.__main__ import main\n"
            "resource.setrlimit(resource.RLIMIT_FSIZE, (0, resource.getrlimit(resource.RLIMIT_FSIZE)[1]))\n"
            "sys.exit(main(sys.argv[1:]))"
        )
        done = subprocess.run(
            [sys.executable, "-c", limited, *command[3:]],
            input=stdin,
            env={**os.environ, "SHARED_DIR": str(self.shared)},
            capture_output=True,
            timeout=LIMIT,
            check=False,
        )
        return ExecResult(done.returncode, done.stdout, done.stderr)


def test_send_reports_a_history_that_cannot_be_written(tmp_path):
    project = generated(tmp_path, nodes=1)
    with pytest.raises(EnvironmentFault) as caught:
        run_client(FullDisk(tmp_path), project, project.nodes, LineBatch(b"hello\n", "send-1", 1, 500, 5.0))
    assert caught.value.message == f"Cannot write {tmp_path}/history/send-1.jsonl: File too large."
    assert "Free some disk space" in caught.value.hint


@pytest.mark.parametrize(("before_dying", "numbers"), [(b'{"ok":true,"seq":7}\n{"ok', [7, 8]), (b"", None)])
def test_a_client_that_dies_runs_again_next_to_another_node_only_if_the_numbers_are_known(project, before_dying, numbers):
    def run_on(project, name, command, stdin, timeout):
        if name == "cluster_sync_1":
            return ExecResult(137, before_dying)
        assert "--first=7" in command
        return ExecResult(0, b'{"ok":true,"seq":7}\n{"ok":true,"seq":8}\n')

    with contextlib.nullcontext() if numbers else pytest.raises(CommandFailed, match="next to node 0 failed: exit code 137"):
        replies = run_client(
            SimpleNamespace(run_command=run_on), project, project.nodes, LineBatch(b"a\nb\n", "job", None, 1, 5.0)
        )
        assert [reply["seq"] for reply in replies] == numbers
