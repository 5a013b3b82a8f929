"""The clients in other languages in examples/clients, which people copy, are run against a node."""

import asyncio
import json
import os
import shutil
from asyncio.subprocess import PIPE, Process
from pathlib import Path

import pytest

from node_runtime.protocol.config import Address
from tests.support.cli import ROOT
from tests.support.gateway_node import FakeNode, Relay, texts
from tests.support.waiting import LIMIT, eventually
from votesync_cli.cluster.project.certificates import open_authority

EXAMPLES = ROOT / "examples" / "clients"
COMMANDS = {"client.sh": ["bash"], "client.mjs": ["node"], "client.go": ["go", "run"], "Client.java": ["java"]}
LINES = ["one", r' "two" \n & %s $HOME `x` <b>', "\tthree\té €", "", "x" * 16_000, "last"]


@pytest.fixture
def authority(tmp_path):
    return open_authority(tmp_path, "test")


def secure(authority):
    return {"tls": authority.node_certificate(0), "token_file": str(authority.token_file)}


async def start(name: str, directory: Path, authority, *nodes: Address, timeout: float = LIMIT) -> Process:
    """Start one of the examples with an access file."""
    words = COMMANDS[name]
    if shutil.which(words[0]) is None:
        pytest.skip(f"{words[0]} is not installed")
    access = {"nodes": dict(enumerate(map(str, nodes))), "authority": None, "token": None, "read_token": "other"}
    if authority:
        access |= {"authority": authority.ca_file.read_text(), "token": authority.token_file.read_text().strip()}
    (directory / "log.votesync").write_text(json.dumps(access, indent=2))
    command = [*words, str(EXAMPLES / name), str(directory / "log.votesync")]
    environment = {**os.environ, "CGO_ENABLED": "0", "TIMEOUT": f"{timeout:.0f}"}  # Go needs no C compiler then
    return await asyncio.create_subprocess_exec(*command, stdin=PIPE, stderr=PIPE, env=environment)


@pytest.mark.parametrize("name", COMMANDS)
async def test_promise_2_each_line_is_written_once_although_the_answer_to_one_is_lost(name, tmp_path, authority):
    async with FakeNode(**secure(authority)) as node, Relay(node) as one, Relay(node) as two:
        node.is_deciding = False
        client = await start(name, tmp_path, authority, one.address, two.address)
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
async def test_a_line_that_can_never_be_written_ends_the_program(name, tmp_path):
    async with FakeNode() as node:
        client = await start(name, tmp_path, None, node.address)
        _, complaints = await client.communicate(b"a\n" + b"b" * 20_000 + b"\nc\n")
        assert client.returncode == 1
        assert b"message 2 was not acknowledged" in complaints
        assert texts(node) == ["a"]


@pytest.mark.parametrize("name", COMMANDS)
async def test_a_node_of_another_authority_gets_no_token_and_the_program_ends(name, tmp_path, authority):
    impostor = open_authority(tmp_path / "other", "test")
    async with FakeNode(tls=impostor.node_certificate(0), token_file=str(authority.token_file)) as node:
        client = await start(name, tmp_path, authority, node.address, timeout=1)
        _, complaints = await client.communicate(b"a\n")
        assert (client.returncode, texts(node)) == (1, [])
        assert b"message 1 was not acknowledged" in complaints


def test_every_example_is_run():
    assert {path.name for path in EXAMPLES.iterdir()} == set(COMMANDS)
