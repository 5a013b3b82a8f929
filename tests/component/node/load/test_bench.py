"""The load generator against a real client port."""

import asyncio
import itertools
import json
import socket
import time
from types import SimpleNamespace
from typing import Any

import pytest

from node_runtime.load import bench, bench_clients, bench_history
from node_runtime.load.bench_clients import BenchPlan
from node_runtime.load.bench_history import SessionRecord
from tests.support.cli import python
from tests.support.client_histories import verified
from tests.support.gateway_node import FakeNode
from tests.support.waiting import eventually
from votesync_cli.verify.verdict import Status

HISTORY_RULES = {"no-loss", "no-duplicate", "no-invention", "real-time"}


@pytest.fixture(autouse=True)
def counting_clock(monkeypatch):
    """Each reading of the clock takes a millisecond, so a short benchmark gets as far on a busy machine as on a quiet one."""
    readings = itertools.count(time.monotonic_ns(), 1_000_000)
    monkeypatch.setattr(bench_clients, "time", SimpleNamespace(monotonic_ns=readings.__next__, process_time=time.process_time))
    monkeypatch.setattr(bench_clients, "_RETRY_S", 0)
    monkeypatch.setattr(bench_clients, "_CHECK_NS", 0)


def load(plan: BenchPlan, nodes: list[FakeNode], name: str) -> Any:
    return asyncio.to_thread(bench.run, plan, [node.address for node in nodes], name)


@pytest.mark.parametrize(("clients", "in_flight"), [(1, 1), (5, 1), (3, 64)])
async def test_counted_messages_are_in_the_file(clients, in_flight):
    async with FakeNode(0) as first, FakeNode(1) as second:
        plan = BenchPlan(clients, in_flight, 16, 0.3, 0.1)
        report = await load(plan, [first, second], "b")
        written = [*first.file, *second.file]
        assert report["acked"] == len(written) > 0
        assert report["unknown"] == 0
        assert report["errors"] == {}
        assert 0 < report["messages"] <= report["acked"]
        assert sum(times for _, times in report["histogram"]) == report["messages"]
        assert report["p50_us"] <= report["p99_us"] <= report["max_us"]
        assert {message.session for message in written} == {f"b.{client}" for client in range(clients)}
        assert all(f"- message: {message.seq:016}\n".encode() in message.block for message in written)


async def test_a_client_continues_at_the_next_node_and_verify_knows_it(tmp_path):
    async with FakeNode(1) as stays:
        goes = FakeNode(0)
        goes.is_deciding = False
        await goes.gateway.start()
        stays.last = goes.last  # both nodes know the sessions, as a cluster does
        plan = BenchPlan(1, 4, 16, 1.0, 0.0)
        addresses = [goes.address, stays.address]
        running = asyncio.ensure_future(asyncio.to_thread(bench.run, plan, addresses, "b", nodes=[0, 1], history=tmp_path))
        while len(goes.file) < 20:
            await eventually(lambda: goes.queue)
            goes.decide()
        await goes.gateway.close()
        report = await running
        assert sum(report["errors"].values()) >= 1
        assert report["unknown"] == 0
        assert len(stays.file) > 0
        seqs = [message.seq for message in (*goes.file, *stays.file)]
        assert sorted(set(seqs)) == list(range(1, report["acked"] + 1))
        assert report["noted"] == report["acked"]
        verification = verified(tmp_path, [message.block for message in (*goes.file, *stays.file)])
        assert {verdict.status for verdict in verification.verdicts if verdict.rule in HISTORY_RULES} == {Status.PASS}


def test_of_a_benchmark_that_wrote_too_much_the_first_messages_are_checked(tmp_path):
    notes = SessionRecord("bench-1.0", 4, capacity=10)
    for first in (1, 7, 13):
        notes.record_sent(first, 6, first, 0)
        notes.record_acked(first + 5)
    bench_history.write(tmp_path, "bench-1", [notes])
    blocks = [
        f"Container 0 \nMensagem: client bench-1.0 time: {(seq - 1) // 6 * 6 + 1} - message: {seq:04}\n".encode()
        for seq in range(1, 19)
    ]
    verdicts = {verdict.rule: verdict for verdict in verified(tmp_path, blocks).verdicts}
    assert str(verdicts["no-loss"].coverage) == "10 of 18 messages"
    assert verdicts["no-invention"].status is Status.NOT_CHECKED
    assert "up to 64 MB of history" in verdicts["no-invention"].needs
    del blocks[8]
    assert "no-loss" in [verdict.rule for verdict in verified(tmp_path, blocks).failed]


async def test_the_program_prints_one_json_line(capsys):
    async with FakeNode(0) as node:
        words = ["--node", str(node.address), "--clients", "2", "--for", "0.2", "--warm-up", "0"]
        assert await asyncio.to_thread(bench.main, words) == 0
        report = json.loads(capsys.readouterr().out)
        assert report["clients"] == 2
        assert report["acked"] == len(node.file)


async def test_the_time_for_connecting_is_not_part_of_the_measured_time(monkeypatch):
    connect = bench_clients.BenchClient.connect

    def connect_slowly(client, greeting):
        for _ in range(200):
            bench_clients.time.monotonic_ns()  # each reading takes a millisecond
        connect(client, greeting)

    monkeypatch.setattr(bench_clients.BenchClient, "connect", connect_slowly)
    async with FakeNode(0) as node:
        report = await load(BenchPlan(3, 1, 16, 0.3, 0.0), [node], "b")
    assert report["messages"] > 0
    assert report["errors"] == {}


def test_without_any_node_bench_fails_with_a_reason(capsys):
    assert bench.main(["--node", "127.0.0.1:1", "--for", "0.1"]) == 1
    assert "cannot connect to a node" in capsys.readouterr().err


def test_bench_raises_its_limit_on_open_files_and_names_it_if_that_is_not_enough():
    under_limits = (
        "import resource, runpy; resource.setrlimit(resource.RLIMIT_NOFILE, (30, 60));"
        " runpy.run_module('node_runtime', run_name='__main__')"
    )
    with socket.create_server(("127.0.0.1", 0), backlog=100) as server:
        node = f"127.0.0.1:{server.getsockname()[1]}"
        done = python("-c", under_limits, "bench", "--node", node, "--clients", "100", "--no-history", code=1)
    assert "each of the 100 clients needs a socket, but only 60 open files are allowed" in done.stderr


def test_a_node_without_a_port_is_reported(capsys):
    assert bench.main(["--node", "nowhere"]) == 2
    assert "--node" in capsys.readouterr().err
