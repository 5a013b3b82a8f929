"""A history follows its directory when that is moved or restored while the nodes are down."""

import json
import shutil

import pytest

import votesync
from node_runtime.client.history import History
from node_runtime.client.name_lock import NameLock
from tests.support.gateway_node import FakeNode
from tests.support.ports import free_port
from tests.support.session_client import SessionClient
from tests.support.waiting import LIMIT, eventually


@pytest.fixture
def directory(tmp_path):
    return tmp_path / "history"


def replace_by_copy(directory, lines=None):
    """Put a copy in the place of the directory. With `lines`, it has only so many lines of the history, as a backup may."""
    old = directory.rename(directory.with_name("old"))
    shutil.copytree(old, directory)
    kept = (old / "job.jsonl").read_bytes().splitlines(keepends=True)[:lines]
    (directory / "job.jsonl").write_bytes(b"".join(kept))


def read_events(path):
    events = [json.loads(line) for line in path.read_bytes().splitlines()]
    assert all(event.get("line", number) == number for number, event in enumerate(events, 1))
    return [f"{event['event']} {event.get('seq', event.get('from', ''))}".strip() for event in events]


class Restartable:
    """A node that keeps its address, and its sessions unless the test changes `last`."""

    def __init__(self):
        self.port = free_port()
        self.last = {}

    def start(self):
        node = FakeNode(port=self.port)
        node.last = self.last
        return node

    def open_log(self, directory):
        return votesync.open_async(f"127.0.0.1:{self.port}", session="job", history=directory, timeout=LIMIT)


async def append_and_stop(nodes, log, *texts):
    async with nodes.start():
        entries = [await log.append(text) for text in texts]
    await eventually(lambda: not log._current.writer.session.is_ready)
    return entries


@pytest.mark.parametrize("lines", [None, 2], ids=["moved", "restored without the last line"])
async def test_a_history_continues_in_its_copy(directory, lines):
    nodes = Restartable()
    async with nodes.open_log(directory) as log:
        await append_and_stop(nodes, log, "a")
        replace_by_copy(directory, lines)
        await append_and_stop(nodes, log, "b")
    assert read_events(directory / "job.jsonl") == ["begin 1", "invoke 1", "ok 1", "invoke 2", "ok 2", "done"]
    assert not (directory / "job.lock").exists()


@pytest.mark.parametrize(("lines", "last"), [(None, "done"), (1, "begin 1")], ids=["moved", "restored"])
async def test_a_log_that_only_ends_adds_its_end_to_a_whole_copy(directory, lines, last):
    nodes = Restartable()
    async with nodes.open_log(directory) as log:
        await append_and_stop(nodes, log, "a")
        replace_by_copy(directory, lines)
    assert read_events(directory / "job.jsonl")[-1] == last


async def test_a_restored_history_does_not_get_what_the_log_has_lost(directory):
    nodes = Restartable()
    async with nodes.open_log(directory) as log:
        await append_and_stop(nodes, log, "a", "lost")
        replace_by_copy(directory, 3)
        nodes.last["job"] = 1
        await append_and_stop(nodes, log, "b")
    assert read_events(directory / "job.jsonl") == ["begin 1", "invoke 1", "ok 1", "begin 2", "invoke 2", "ok 2", "done"]


async def test_a_history_that_is_gone_begins_again(directory):
    nodes = Restartable()
    async with nodes.open_log(directory) as log:
        await append_and_stop(nodes, log, "a")
        shutil.rmtree(directory)
        await append_and_stop(nodes, log, "b")
    assert read_events(directory / "job.jsonl") == ["begin 2", "invoke 2", "ok 2", "done"]


async def test_a_log_locks_its_moved_history_again(directory):
    nodes = Restartable()
    async with nodes.open_log(directory) as log:
        await append_and_stop(nodes, log, "a")
        replace_by_copy(directory)
        await append_and_stop(nodes, log, "b")
        assert not NameLock().acquire(directory / "job.lock")


async def test_a_log_leaves_its_moved_history_to_a_writer_that_has_locked_it_first(directory):
    nodes = Restartable()
    other = NameLock()
    async with nodes.open_log(directory) as log:
        await append_and_stop(nodes, log, "a")
        replace_by_copy(directory)
        assert other.acquire(directory / "job.lock")
        (entry,) = await append_and_stop(nodes, log, "b")
    other.release()
    assert read_events(directory / "job.jsonl") == ["begin 1", "invoke 1", "ok 1"]
    assert read_events(directory / f"{entry.session}.jsonl") == ["begin 1", "invoke 1", "ok 1", "done"]


async def test_the_history_of_a_client_continues_in_its_copy(directory):
    nodes = Restartable()
    history = History(directory / "job.jsonl", "job")
    async with nodes.start() as node:
        client = SessionClient([node.address], "job", history=history)
        client.start()
        await client.append("a")
    await eventually(lambda: not client.is_connected)
    history.flush()
    replace_by_copy(directory)
    async with nodes.start():
        await client.append("b")
    await client.close()
    history.close()
    assert read_events(directory / "job.jsonl") == ["invoke 1", "ok 1", "invoke 2", "ok 2"]
