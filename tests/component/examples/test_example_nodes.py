"""The nodes in examples/nodes: run for real, and driven message by message in any order that links allow."""

import ast
import asyncio
import json
import os
import random
import subprocess
import sys
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from node_runtime.client.history import History
from node_runtime.protocol.config import Address
from tests.support.example_nodes import EXAMPLES, environment, load
from tests.support.files import find_files
from tests.support.ports import free_ports
from tests.support.session_client import SessionClient
from tests.support.waiting import eventually, run
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import CheckedFile

SOUND = ("central_lock", "token_ring", "ricart_agrawala", "maekawa")


class Nodes:
    """Processes of one program, and the clients that write down what they are told."""

    def __init__(self, program: str, count: int, shared: Path) -> None:
        ports = free_ports(2 * count)
        self.shared = shared
        self.addresses = [Address("127.0.0.1", port) for port in ports[:count]]
        self.processes = [
            subprocess.Popen(
                [sys.executable, str(EXAMPLES / f"{program}.py")], env=os.environ | environment(node, ports, shared)
            )
            for node in range(count)
        ]

    def kill(self, node: int) -> None:
        self.processes[node].kill()
        self.processes[node].wait()

    async def send(self, node: int, messages: int, in_flight: int = 1) -> None:
        """Have messages of a client of its own acknowledged, through this node alone."""
        name = f"c{node}"
        history = History(self.shared / "history" / f"{name}.jsonl", name)
        history.begin(1, messages)
        async with SessionClient([self.addresses[node]], name, nodes=[node], history=history, in_flight=in_flight) as client:
            for number in range(1, messages + 1):
                await client.post(str(number))
            await client.drain()
        history.close()

    def verdict(self) -> CheckedFile:
        histories = read_histories((self.shared / "history").glob("*.jsonl"))
        return check(self.shared / "output.txt", Evidence(histories))


@contextmanager
def started(program: str, count: int, shared: Path) -> Iterator[Nodes]:
    nodes = Nodes(program, count, shared)
    try:
        yield nodes
    finally:
        for node in range(count):
            nodes.kill(node)


@pytest.mark.parametrize("program", [*SOUND, "raft"])
def test_a_cluster_keeps_all_that_it_promises(program, tmp_path):
    async def work():
        await asyncio.gather(nodes.send(0, 20), nodes.send(1, 20), nodes.send(2, 60, in_flight=20))

    with started(program, 3, tmp_path) as nodes:
        run(work())
        report = nodes.verdict()
    assert (report.failed, report.blocks) == ((), 100), report.sentence
    assert {verdict.rule for verdict in report.unchecked} == {"one-writer", "majority", "agreement"}


def test_the_naive_node_loses_messages_with_another_node(tmp_path):
    async def work():
        await nodes.send(0, 1)
        await eventually(lambda: (tmp_path / "output.txt").exists() and nodes.verdict().blocks == 1)
        nodes.kill(2)
        await nodes.send(1, 5)

    with started("naive", 3, tmp_path) as nodes:
        run(work())
        report = nodes.verdict()
    (failure,) = report.failed
    assert failure.counterexample is not None
    assert failure.counterexample.what == 'message 1 of session c1, "1", was acknowledged but is not in the file'


# --- message by message ---


class Network:
    """Nodes as modules of one process. Each message arrives when a seed says so; those between two nodes keep their order."""

    def __init__(self, program: str, count: int, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
        self.random = random.Random(seed)
        self.nodes = [load(program, node, count, monkeypatch) for node in range(count)]
        self.holder: int | None = None
        self.entries = self.messages = 0

    async def write(self, node: int, entries: int, *times: int) -> None:
        """Take the lock so many times, each time as the only one."""
        lock = self.nodes[node].lock
        for _ in range(entries):
            await lock.acquire(*times)
            assert self.holder is None, f"{node} and {self.holder} have the lock"
            self.holder = node
            await asyncio.sleep(0)
            self.holder = None
            self.entries += 1
            lock.release()

    async def deliver(self) -> bool:
        """One of the messages that are on the way; false if there is none."""
        for pause in (0, 0, 0.004, *[0] * 10):  # longer than an idle node keeps the token, then let all tasks run
            await asyncio.sleep(pause)
            links = [(sender, to) for sender, node in enumerate(self.nodes) for to, box in node.outbox.items() if box.qsize()]
            if links:
                sender, to = self.random.choice(links)
                self.messages += sender != to
                self.nodes[to].lock.receive(**json.loads(self.nodes[sender].outbox[to].get_nowait()))
                return True
        return False

    async def play(self, *writers: Coroutine[Any, Any, None]) -> None:
        """Deliver messages until all have written, or nothing moves any more."""
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(writer) for writer in writers]
            while not all(task.done() for task in tasks):
                if not await self.deliver():
                    for task in tasks:
                        task.cancel()
                    return


@pytest.mark.parametrize(
    ("program", "count", "least", "most"),  # messages for an entry, on average, if all want to write at once
    [
        ("central_lock", 5, 3 * 4 / 5, 3 * 4 / 5),  # the coordinator's own entries need none
        ("token_ring", 5, 1, 2),  # more than one only when some are done
        ("ricart_agrawala", 5, 2 * 4, 2 * 4),
        ("maekawa", 5, 3 * 2, 6 * 2),  # a node and two others are a group
        ("maekawa", 7, 3 * 2, 6 * 2),
        ("maekawa", 13, 3 * 3, 6 * 3),
        *((program, 1, 0, 1) for program in SOUND),
    ],
)
def test_one_node_at_a_time_writes_and_each_gets_its_turn(program, count, least, most, monkeypatch):
    for seed in range(5):
        network = Network(program, count, seed, monkeypatch)
        run(network.play(*(network.write(node, 10) for node in range(count))))
        assert network.entries == 10 * count, f"seed {seed}: they wait for each other"
        assert least <= network.messages / network.entries <= most, f"seed {seed}"


@pytest.mark.parametrize("program", SOUND)
def test_a_message_that_is_sent_again_does_not_wait_for_the_lock_again(program, monkeypatch, tmp_path, capsys):
    """A client repeats a batch that takes too long. If the repetition took as long, the client would never get an answer."""
    monkeypatch.chdir(tmp_path)
    network = Network(program, 3, 0, monkeypatch)

    async def work():
        await network.play(network.nodes[1].append("c", 1, 100, "text"))
        await network.play(network.nodes[2].append("c", 1, 100, "text"))

    run(work())
    assert capsys.readouterr().out.count("ENTER") == 1
    assert network.nodes[2].last_seq("c") == 1


def test_naive_nodes_with_messages_of_one_time_wait_for_each_other(monkeypatch):
    for times, entries in ((100, 101), 2), ((100, 100), 0):
        network = Network("naive", 2, 0, monkeypatch)
        run(network.play(network.write(0, 1, times[0]), network.write(1, 1, times[1])))
        assert network.entries == entries


# --- their form ---


def test_the_examples_differ_in_the_algorithm_alone():
    def rest(program):
        return (EXAMPLES / f"{program}.py").read_text("utf-8").partition("\n\n# --- The rest")[2]

    assert len({rest(program) for program in SOUND}) == 1
    functions = [part.partition("(")[0] for part in rest("naive").split("\n\n\n") if part not in rest(SOUND[0])]
    assert functions[1:-1] == ["async def append", "async def write"]


def test_an_example_is_one_short_file():
    for path in find_files(EXAMPLES, "*.py"):
        tree = ast.parse(path.read_text("utf-8"))
        imports = {
            name.partition(".")[0]
            for node in ast.walk(tree)
            if isinstance(node, ast.Import | ast.ImportFrom)
            for name in ([node.module or ""] if isinstance(node, ast.ImportFrom) else [alias.name for alias in node.names])
        }
        assert imports <= sys.stdlib_module_names, path.name
        assert path.read_text("utf-8").count("\n") <= {"raft": 330, "timestamp_vote": 220}.get(path.stem, 155), path.name
