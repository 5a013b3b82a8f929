"""The client library and its load over real sockets: exactly-once delivery despite failing nodes, with a history as proof."""

import asyncio
import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

import pytest

from node_runtime.client.client import OutcomeUnknownError
from node_runtime.client.history import History
from node_runtime.errors import ClientProtocolError
from node_runtime.load.batch import run_batch
from node_runtime.protocol.config import LoadConfig
from tests.support.gateway_node import FakeNode, Relay, texts
from tests.support.session_client import SessionClient
from tests.support.waiting import LIMIT, eventually


@pytest.fixture
def impatient(monkeypatch):
    """Let a client soon stop waiting for its own node."""
    monkeypatch.setattr("node_runtime.client.client._PATIENCE_S", 0.1)


async def test_an_acknowledged_message_has_its_number_its_position_and_its_node():
    async with FakeNode(7) as node, SessionClient([node.address], "c1") as client:
        message = await client.append("hello", 5)
        assert (message.seq, message.round, message.offset, message.node) == (1, 1, 0, 7)
        assert (await client.append("world")).seq == 2
        assert texts(node) == ["hello", "world"]
        assert node.file[0].time == 5


async def test_invariant_38_an_invalid_message_is_rejected_locally_and_uses_no_number():
    async with FakeNode() as node, SessionClient([node.address], "c1") as client:
        for text in ("a\nb", "\ud800", "x" * 20_000):
            with pytest.raises(ClientProtocolError):
                await client.append(text)
        assert (await client.append("a")).seq == 1


@pytest.mark.parametrize("window", [1, 7, 1000])
async def test_a_client_stays_within_its_window(window):
    async with FakeNode() as node, SessionClient([node.address], "c1", in_flight=window) as client:
        node.is_deciding = False

        async def send():
            numbers = [await client.post(str(number)) for number in range(100)]
            await client.drain()
            return numbers

        sending = asyncio.ensure_future(send())
        while not sending.done():
            await asyncio.sleep(0)
            if node.queue:
                assert len(node.queue) <= window
                node.decide()
        assert sending.result() == list(range(1, 101))
        assert texts(node) == [str(number) for number in range(100)]


async def test_promise_2_lost_acks_cause_no_duplicates(tmp_path):
    history = History(tmp_path / "h.jsonl", "c1")
    async with FakeNode() as node, Relay(node) as one, Relay(node) as two:
        addresses = [one.address, two.address]
        async with SessionClient(addresses, "c1", in_flight=50, history=history, answer_timeout=0.3) as client:
            for number in range(400):
                await client.post(str(number))
                if number % 40 == 0:
                    one.is_mute = number % 80 == 0  # decided, but the reply never arrives
                if number % 60 == 59:
                    one.cut()
                    two.cut()
            await client.drain()
        assert texts(node) == [str(number) for number in range(400)]
        assert one.connections > 1
        assert two.connections > 1
    history.close()
    events = [json.loads(line) for line in (tmp_path / "h.jsonl").read_text().splitlines()]
    invokes = [event["seq"] for event in events if event["event"] == "invoke"]
    oks = [event["seq"] for event in events if event["event"] == "ok"]
    assert invokes == oks == list(range(1, 401)), "one invoke and one outcome a message"
    assert any(event["event"] == "resend" for event in events)


@pytest.mark.usefixtures("impatient")
async def test_a_client_leaves_a_silent_node():
    async with FakeNode() as node, FakeNode(1) as other:
        node.is_deciding = False
        async with SessionClient([node.address, other.address], "c1", answer_timeout=0.2) as client:
            assert (await client.append("a")).node == 1
        assert texts(other) == ["a"]


@pytest.mark.usefixtures("impatient")
async def test_a_client_leaves_a_node_without_a_leader():
    async with FakeNode() as node, FakeNode(1) as other:
        node.leader = False
        async with SessionClient([node.address, other.address], "c1") as client:
            assert (await client.append("a")).node == 1


async def test_a_client_gives_its_own_node_time_to_start(monkeypatch):
    monkeypatch.setattr("node_runtime.client.client._PATIENCE_S", LIMIT)
    async with FakeNode() as node, FakeNode() as other:
        node.leader = False
        async with SessionClient([node.address, other.address], "c1") as client:
            pending = asyncio.ensure_future(client.append("a"))
            await eventually(lambda: client._session.failover.failures > 1)
            node.leader = True
            assert (await pending).node == 0


@pytest.mark.usefixtures("impatient")
async def test_a_client_returns_to_its_own_node():
    async with FakeNode() as node, Relay(node) as own, Relay(node) as other:
        node.gateway.node = 1  # one log behind two addresses; each new connection gets this id
        own.is_mute = True
        async with SessionClient([own.address, other.address], "c1", answer_timeout=0.2) as client:
            assert (await client.append("1")).node == 1
            node.gateway.node = 0
            own.is_mute = False
            while (ack := await client.append(str(client.acked + 1))).node != 0:
                await asyncio.sleep(0.01)
        assert texts(node) == [str(number) for number in range(1, ack.seq + 1)]


async def test_invariant_37_without_an_answer_the_outcome_is_unknown_not_failed(tmp_path):
    history = History(tmp_path / "h.jsonl", "c1")
    async with FakeNode() as node:
        node.is_deciding = False
        client = SessionClient([node.address], "c1", in_flight=3, history=history)
        client.start()
        waiting = [asyncio.ensure_future(client.append(text)) for text in ("a", "b")]
        await eventually(lambda: len(node.queue) == 2)
        assert await client.close() == 2
        for one in waiting:
            with pytest.raises(OutcomeUnknownError):
                await one
        with pytest.raises(OutcomeUnknownError):
            await client.append("c")
        node.decide()
        assert texts(node) == ["a", "b"], "and so it may be written after all"
    history.close()
    events = [json.loads(line)["event"] for line in (tmp_path / "h.jsonl").read_text().splitlines()]
    assert events == ["invoke", "invoke", "unknown", "unknown"]


# --- the load of a container ---


def load_config(node: FakeNode, shared: Path, **changes: Any) -> LoadConfig:
    return LoadConfig(id=2, nodes=((2, node.address),), session="2", shared_dir=str(shared), **changes)


def events_of(config: LoadConfig) -> list[dict[str, Any]]:
    return [json.loads(line) for line in config.history.read_text().splitlines()]


async def test_two_batches_in_sequence(tmp_path):
    async with FakeNode(node=2) as node:
        reports: list[dict[str, object]] = []
        for batch in range(2):
            config = load_config(node, tmp_path, messages=5)
            assert await run_batch(config, asyncio.Event(), reports.append)
            assert texts(node) == [str(number) for number in range(1, 5 * batch + 6)]
        assert config.history.name == "client_3.jsonl"
        begins = [(e["from"], e["to"]) for e in events_of(config) if e["event"] == "begin"]
        assert begins == [(1, 5), (6, 10)]
        assert [report["acked"] for report in reports] == [5, 5]


async def test_an_interrupted_batch_continues_with_the_same_messages(tmp_path):
    async with FakeNode(node=2) as node:
        config = load_config(node, tmp_path, messages=20, in_flight=4)
        node.is_deciding = False
        stop = asyncio.Event()
        first = asyncio.ensure_future(run_batch(config, stop, lambda _: None))
        await eventually(lambda: len(node.queue) == 4)
        node.decide()
        await eventually(lambda: len(node.queue) == 4)
        stop.set()
        assert not await first
        node.is_deciding = True
        node.decide()
        assert await run_batch(config, asyncio.Event(), lambda _: None)
        assert texts(node) == [str(number) for number in range(1, 21)]
        events = events_of(config)
        assert [e["seq"] for e in events if e["event"] == "invoke"] == list(range(1, 21)), "none is invoked twice"
        assert {e["seq"] for e in events if e["event"] == "ok"} == set(range(1, 21))
        assert [e["complete"] for e in events if e["event"] == "done"] == [False, True]
        sent = {e["seq"]: e["time"] for e in events if e["event"] == "invoke"}
        assert {m.seq: m.time for m in node.file} == sent


@pytest.mark.parametrize(("messages", "total"), [(30, 34), (2, 6), (0, 4), (20, 20)])
async def test_another_number_of_messages_ends_an_interrupted_batch_and_loses_none_of_it(tmp_path, messages, total):
    async with FakeNode(node=2) as node:
        await interrupt(node, load_config(node, tmp_path, messages=20, in_flight=4))
        config = load_config(node, tmp_path, messages=messages)
        assert await run_batch(config, asyncio.Event(), lambda _: None)
        assert texts(node) == [str(number) for number in range(1, total + 1)]
        assert [e["seq"] for e in events_of(config) if e["event"] == "ok"] == list(range(1, total + 1))


async def test_a_batch_keeps_its_end_though_its_history_was_shortened(tmp_path):
    async with FakeNode(node=2) as node:
        config = load_config(node, tmp_path, messages=20, in_flight=4)
        await interrupt(node, config)
        config.history.write_text(config.history.read_text().partition("\n")[0] + "\n")  # a power cut
        await interrupt(node, config)
        assert await run_batch(config, asyncio.Event(), lambda _: None)
        assert len(texts(node)) == 20


async def interrupt(node, config):
    """Stop a client whose window is full; the node decides those messages afterwards."""
    node.is_deciding, stop = False, asyncio.Event()
    batch = asyncio.ensure_future(run_batch(config, stop, lambda _: None))
    await eventually(lambda: len(node.queue) == config.in_flight)
    stop.set()
    assert not await batch
    node.is_deciding = True
    node.decide()


async def test_a_client_whose_history_is_an_older_copy_goes_on_behind_what_the_nodes_know(tmp_path):
    async with FakeNode(node=2) as node:
        config = load_config(node, tmp_path, messages=6)
        assert await run_batch(config, asyncio.Event(), lambda _: None)
        lines = config.history.read_text().splitlines(keepends=True)
        config.history.write_text("".join(lines[:4]))  # `git stash pop`, after some messages
        assert await run_batch(load_config(node, tmp_path, messages=3), asyncio.Event(), lambda _: None)
        assert texts(node) == [str(number) for number in range(1, 10)]


async def test_the_rate_is_limited(tmp_path):
    async with FakeNode(node=2) as node:
        reports: list[dict[str, Any]] = []
        config = load_config(node, tmp_path, messages=22, rate=100.0)  # 21 pauses; the first one ends in step with others
        assert await run_batch(config, asyncio.Event(), reports.append)
        assert reports[0]["seconds"] >= 0.2


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 143), (signal.SIGINT, 130)])
async def test_the_process_exits_cleanly_on_a_signal(tmp_path, number, code):
    async with FakeNode(node=0) as node:
        node.is_deciding = False
        env = {**os.environ, "ID": "0", "NODES": f"0={node.address}", "SHARED_DIR": str(tmp_path), "MESSAGES": "3"}
        process = await asyncio.create_subprocess_exec(sys.executable, "-m", "node_runtime", "client", env=env)
        await eventually(lambda: node.queue)
        process.send_signal(number)
        assert await process.wait() == code
        lines = (tmp_path / "history" / "client_1.jsonl").read_text().splitlines()
        assert [json.loads(line)["event"] for line in lines] == ["begin", "invoke", "unknown", "done"]


async def test_the_history_of_a_killed_process_has_everything_it_sent(tmp_path):
    async with FakeNode(node=0) as node:
        env = {**os.environ, "ID": "0", "NODES": f"0={node.address}", "SHARED_DIR": str(tmp_path)}
        env |= {"MESSAGES": "1000000", "IN_FLIGHT": "100"}
        command = (sys.executable, "-m", "node_runtime", "client")
        process = await asyncio.create_subprocess_exec(*command, env=env)
        await eventually(lambda: len(node.file) > 2000)
        process.kill()
        await process.wait()
        await eventually(lambda: node.gateway.connections == 0)
        path = tmp_path / "history" / "client_1.jsonl"
        events = [json.loads(line) for line in path.read_text().splitlines() if line.endswith("}")]
        invoked = {event["seq"] for event in events if event["event"] == "invoke"}
        assert {message.seq for message in node.file} <= invoked


@pytest.mark.parametrize(
    ("changes", "variable"),
    [
        ({"ID": "x"}, "ID"),
        ({"NODES": "nowhere"}, "NODES"),
        ({"MESSAGES": "-1"}, "MESSAGES"),
        ({"RATE": "nan"}, "RATE"),
        ({"IN_FLIGHT": "0"}, "IN_FLIGHT"),
        ({"SESSION": "a b"}, "SESSION"),
        ({"TEXT": "a\nb"}, "TEXT"),
        ({"TIMEOUT": "x"}, "TIMEOUT"),
    ],
)
def test_an_invalid_variable_is_reported(changes, variable):
    env = {"ID": "0", "NODES": "0=127.0.0.1:5000", **changes}
    with pytest.raises(Exception, match=f"^{variable}="):
        LoadConfig.from_env(env)
