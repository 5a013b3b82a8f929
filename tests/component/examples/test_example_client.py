"""examples/client.py, which people copy, has to follow docs/reference/protocols.md."""

import asyncio
import sys
from asyncio.subprocess import PIPE, Process
from pathlib import Path

from node_runtime.protocol.config import Address
from tests.support.cli import ROOT
from tests.support.client_histories import verified
from tests.support.gateway_node import FakeNode, Relay, texts
from tests.support.waiting import eventually
from votesync_cli.verify.verdict import Status

EXAMPLE = ROOT / "examples" / "client.py"


async def start(*nodes: Address, history: Path | None = None) -> Process:
    words = ["--history", str(history)] if history is not None else []
    words += [f"{node.host}:{node.port}" for node in nodes]
    return await asyncio.create_subprocess_exec(sys.executable, str(EXAMPLE), *words, stdin=PIPE, stdout=PIPE, stderr=PIPE)


async def test_promise_2_each_line_is_written_once_although_a_node_dies_with_its_replies(tmp_path):
    async with FakeNode() as node, Relay(node) as one, Relay(node) as two:
        node.is_deciding = False
        client = await start(one.address, two.address, history=tmp_path)
        client_output = asyncio.create_task(client.communicate("".join(f"{number}\n" for number in range(250)).encode()))
        await eventually(lambda: len(node.queue) == 100)
        one.is_mute = node.is_deciding = True  # decided, and the answers never come
        node.decide()
        one.cut()
        stdout, complaints = await client_output
        assert stdout.startswith(b"250 lines are in the file"), complaints
        assert texts(node) == [str(number) for number in range(250)]
        assert two.connections == 1
        blocks = [message.block for message in node.file]
        statuses = {verdict.rule: verdict.status for verdict in verified(tmp_path, blocks).verdicts}
        assert {statuses[rule] for rule in ("no-loss", "no-duplicate", "no-invention", "real-time")} == {Status.PASS}
        blocks[120] = blocks[120].replace(b"message: 120", b"message: 121")
        assert "no-loss" in [verdict.rule for verdict in verified(tmp_path, blocks).failed]


async def test_an_invalid_line_is_reported():
    async with FakeNode() as node:
        client = await start(node.address)
        _, complaints = await client.communicate(b"a\nb\x1bc\nd\n")
        assert complaints.startswith(b"line 2: message: has a control character")
        assert client.returncode == 1
        assert texts(node) == ["a"]
