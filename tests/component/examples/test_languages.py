"""The clients in other languages in examples/clients, which people copy, are run against a node."""

import asyncio
import os
import shutil
from asyncio.subprocess import PIPE, Process

import pytest

from node_runtime.protocol.config import Address
from tests.support.cli import ROOT
from tests.support.gateway_node import FakeNode, Relay, texts
from tests.support.waiting import eventually

EXAMPLES = ROOT / "examples" / "clients"
COMMANDS = {"client.sh": ["bash"], "client.mjs": ["node"], "client.go": ["go", "run"], "Client.java": ["java"]}
LINES = ["one", r' "two" \n & %s $HOME `x` <b>', "\tthree\té €", "", "x" * 16_000, "last"]


async def start(name: str, *nodes: Address) -> Process:
    """Start one of the examples."""
    words = COMMANDS[name]
    if shutil.which(words[0]) is None:
        pytest.skip(f"{words[0]} is not installed")
    command = [*words, str(EXAMPLES / name), *(f"{node.host}:{node.port}" for node in nodes)]
    environment = {**os.environ, "CGO_ENABLED": "0"}  # Go needs no C compiler then
    return await asyncio.create_subprocess_exec(*command, stdin=PIPE, stderr=PIPE, env=environment)


@pytest.mark.parametrize("name", COMMANDS)
async def test_promise_2_each_line_is_written_once_although_the_answer_to_one_is_lost(name):
    async with FakeNode() as node, Relay(node) as one, Relay(node) as two:
        node.is_deciding = False
        client = await start(name, one.address, two.address)
        client_output = asyncio.create_task(client.communicate("\n".join(LINES).encode()))
        await eventually(lambda: len(node.queue) == 1 or client_output.done())
        first, other = (one, two) if one.connections else (two, one)
        first.is_mute = node.is_deciding = True  # decided, and the answer never comes
        node.decide()
        first.cut()
        _, complaints = await client_output
        assert client.returncode == 0, complaints.decode()
        assert texts(node) == LINES
        assert (first.connections, other.connections) == (1, 1)


@pytest.mark.parametrize("name", COMMANDS)
async def test_a_line_that_can_never_be_written_ends_the_program(name):
    async with FakeNode() as node:
        client = await start(name, node.address)
        _, complaints = await client.communicate(b"a\n" + b"b" * 20_000 + b"\nc\n")
        assert client.returncode == 1
        assert b"message" in complaints
        assert texts(node) == ["a"]


def test_every_example_is_run():
    assert {path.name for path in EXAMPLES.iterdir()} == set(COMMANDS)
