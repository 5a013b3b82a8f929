"""The writer of the vote log with real pipes and devices: bounded, in order, and patient only for a while (invariant 70)."""

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

import votesync
from node_runtime.clock import Clock
from node_runtime.disk.storage import OsStorage
from node_runtime.log_writer import LogWriter
from node_runtime.node import Node
from node_runtime.protocol import votelog
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.startup import open_node
from tests.support.peers import free_addresses
from tests.support.waiting import LIMIT, eventually, run

LINE = b"x" * 999 + b"\n"


def test_invariant_70_unread_lines_are_buffered_up_to_a_limit_and_in_order():
    reader, writer = os.pipe()
    log = LogWriter(writer, max_buffered=200_000)
    accepted = [number for number in range(1000) if log.write(b"%06d" % number + LINE)]
    assert 150 < len(accepted) < 300, "the limit and the buffer of a pipe"
    assert accepted[:150] == list(range(150)), "nothing is rejected while there is room"
    with os.fdopen(reader, "rb") as output:
        lines = [output.readline() for _ in accepted]
        assert [int(line[:6]) for line in lines] == accepted
        log.close()
        assert log.buffered == 0
        assert log.write(LINE), "there is room again"
        assert output.readline() == LINE
    os.close(writer)


@pytest.mark.parametrize("kind", ["pipe", "file"])
def test_what_can_be_written_without_waiting_is_written_at_once(kind, tmp_path):
    path = tmp_path / "log"
    path.touch()
    reader, writer = os.pipe() if kind == "pipe" else (os.open(path, os.O_RDONLY), os.open(path, os.O_WRONLY))
    log = LogWriter(writer)
    assert log.write(LINE)
    assert log.buffered == 0
    os.set_blocking(reader, False)
    assert os.read(reader, 2000) == LINE
    assert os.get_blocking(writer), "others may write to it too"
    log.close()
    os.close(writer)
    assert os.read(reader, 2000) == b"", "nobody can write to it any more"
    os.close(reader)


def test_invariant_70_a_pipe_that_is_non_blocking_is_written_as_fast_as_it_is_read():
    """Some launchers make their own stdout non-blocking, and so that of a node that shares it."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    os.set_blocking(reader, False)
    log = LogWriter(writer, retry_seconds=2 * LIMIT)
    for _ in range(1000):
        log.write(LINE)
    deadline = time.monotonic() + LIMIT
    while log.buffered and time.monotonic() < deadline:
        with contextlib.suppress(BlockingIOError):
            os.read(reader, 1 << 20)
    assert log.buffered == 0
    log.close()
    os.close(reader)
    os.close(writer)


def test_invariant_70_close_waits_for_a_reader_only_while_it_makes_progress():
    reader, writer = os.pipe()
    log = LogWriter(writer)
    for _ in range(200):
        log.write(LINE)
    log.close(timeout=0.05)
    assert log.buffered > 0
    with os.fdopen(reader, "rb") as output:  # a rest would be written to whatever gets this descriptor next
        assert all(output.readline() == LINE for _ in range(200))
    os.close(writer)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs a device that is always full")
def test_invariant_70_a_full_disk_is_retried_without_blocking(tmp_path):
    output = os.open("/dev/full", os.O_WRONLY)
    log = LogWriter(output, retry_seconds=0.001)
    assert log.write(LINE)
    log.close(timeout=0.02)
    assert log.buffered == len(LINE)
    file = os.open(tmp_path / "log", os.O_WRONLY | os.O_CREAT)
    os.dup2(file, output)  # space becomes available
    log.close()
    assert (tmp_path / "log").read_bytes() == LINE
    os.close(file)
    os.close(output)


def test_what_a_node_prints_never_comes_into_the_shared_file(tmp_path):
    """With stderr closed, the shared file would be descriptor 2."""
    (tmp_path / "output.txt").write_text("of another cluster\n")
    environment = {"ID": "0", "PEERS": "0=127.0.0.1:1", "SHARED_DIR": str(tmp_path), "DATA_DIR": str(tmp_path / "data")}
    command = ["sh", "-c", 'exec "$0" -m node_runtime node 2>&-', sys.executable]
    assert subprocess.run(command, env=os.environ | environment, timeout=LIMIT, check=False).returncode == 1
    assert (tmp_path / "output.txt").read_text() == "of another cluster\n"


def events_of(chunks: list[bytes]) -> list[votelog.Event]:
    return [event for line in b"".join(chunks).splitlines() if (event := votelog.decode(line))]


def test_invariant_70_a_node_counts_dropped_events_and_reports_them_later(tmp_path):
    accepted: list[bytes] = []
    refused: list[bytes] = []
    has_room = False

    def log(data):
        (accepted if has_room else refused).append(data)
        return has_room

    async def work():
        nonlocal has_room
        address = free_addresses(1)[0]
        config = NodeConfig(0, "log", Address("127.0.0.1", 0), address, {0: address}, str(tmp_path), str(tmp_path / "data"))
        clock = Clock()
        node = Node(config, *open_node(config, OsStorage(), clock.ticks), clock, log)
        await node.start()
        await eventually(lambda: node.backend.health()[0])
        has_room = True
        await node.close("done")
        missing = [event for event in events_of(refused) if event["event"] != "dropped"]
        dropped, stop = events_of(accepted)
        assert (dropped["event"], stop["event"]) == ("dropped", "stop")
        assert dropped["count"] == len(missing) == node.backend.status()["dropped_events"] > 1

    run(work())


def test_a_leader_logs_a_grant_before_it_sends_it(tmp_path):
    """Otherwise a leader that is killed in between leaves a turn whose permission `verify` cannot check."""
    first, second, *client_ports = free_addresses(4).values()
    peers = {0: first, 1: second}
    nodes = []
    when_logged = set()

    def log(data):
        for event in events_of([data]):
            if event["event"] == "grant" and not event["absent"] and event["turns"][0][0] != event["node"]:
                when_logged.add("queued" if nodes[event["node"]].transport.dirty else "sent")
        return True

    def send_to_each_node():
        for address in client_ports:
            with votesync.open(str(address), timeout=LIMIT) as client:
                client.append("hello")

    async def work():
        for me, address in peers.items():
            config = NodeConfig(me, "log", client_ports[me], address, peers, str(tmp_path), str(tmp_path / f"data{me}"))
            clock = Clock()
            nodes.append(Node(config, *open_node(config, OsStorage(), clock.ticks), clock, log))
            await nodes[me].start()
        while not when_logged:  # on a busy machine, the leader may write the follower's turn itself
            await asyncio.to_thread(send_to_each_node)
        for node in nodes:
            await node.close("done")

    run(work())
    assert when_logged == {"queued"}
