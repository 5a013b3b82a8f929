"""Writers that share a name, and clusters that share a name or an address."""

import asyncio
import contextlib
import json
import os
import pickle
import shutil
import socket
import threading
from functools import partial

import pytest

import votesync
from node_runtime.client import async_driver, sockets
from node_runtime.client.places import resolve_target
from tests.support.cli import ROOT
from tests.support.cli import votesync as votesync_in
from tests.support.gateway_node import FakeNode
from tests.support.ports import free_port
from tests.support.stream_server import serve_streams
from tests.support.waiting import LIMIT, eventually, until
from votesync_cli import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(3, engine="local", directory=tmp_path_factory.mktemp("log") / "identities") as cluster:
        yield cluster


def sessions_of(cluster, text):
    return [entry.session for entry in votesync.open(cluster.directory).read() if entry.text == text]


@pytest.mark.parametrize("second_history", [True, False])
@pytest.mark.parametrize("first_history", [True, False])
def test_invariant_58_writers_with_one_name_get_a_line_for_each_call(cluster, first_history, second_history):
    name = f"{first_history}-{second_history}"
    with (
        votesync.open(cluster.directory, session=name, history=first_history) as first,
        votesync.open(cluster.directory, session=name, history=second_history) as second,
    ):
        entries = [entry for log in (first, second, first, second) for entry in log.append_all([name, name])]
        assert name in (first.session, second.session)
    assert sessions_of(cluster, name) == [entry.session for entry in entries]
    with votesync.open(cluster.directory, session=name) as later:
        entry = later.append("a later run")
    assert (entry.session, entry.seq) == (name, sessions_of(cluster, name).count(name) + 1)
    assert not cluster.verify().failed
    assert not list(cluster.history.glob("*.lock"))


def test_two_runs_that_draw_the_same_name_are_both_written(cluster, monkeypatch):
    draw = os.urandom
    monkeypatch.setattr(os, "urandom", lambda size: bytes(size) if size == 4 else draw(size))
    for _ in range(2):
        with votesync.open(cluster.directory) as log:
            log.append("same draw")
    assert len(sessions_of(cluster, "same draw")) == 2
    assert not cluster.verify().failed


def test_a_log_finds_the_leader_and_the_ids_of_the_nodes_behind_a_list_of_addresses(cluster):
    addresses = list(cluster.addresses.values())
    with votesync.open(", ".join([*addresses[1:], addresses[0]])) as log:
        until(lambda: log.append("to the leader").node == cluster.status()[0]["leader"], "a message through the leader")
        entry = log.append("to the leader")
    assert cluster.output.read_bytes()[entry.offset :].startswith(b"Container %d " % entry.node)


def test_a_copy_of_a_running_project_has_no_cluster(cluster, tmp_path):
    copy = tmp_path / cluster.directory.name
    shutil.copytree(cluster.directory, copy, ignore=shutil.ignore_patterns("admin.sock"))
    with pytest.raises(votesync.NoClusterError):
        votesync.open(copy)


async def test_a_log_refuses_another_cluster_at_its_address():
    port = free_port()
    async with votesync.open_async(f"127.0.0.1:{port}") as log:
        async with FakeNode(port=port, cluster_id="first"):
            await log.append("here")
        await log.close()
        async with FakeNode(port=port, cluster_id="second") as other:
            post = log.post("not there", timeout=LIMIT)
            with pytest.raises(FileNotFoundError, match="another project's cluster"):
                await anext(log.read())
            assert (post.done(), other.file) == (False, [])
        async with FakeNode(port=port, cluster_id="first"):
            await post


async def test_a_log_continues_when_compose_has_recreated_its_node_without_the_identity():
    port = free_port()
    async with votesync.open_async(f"127.0.0.1:{port}", timeout=LIMIT) as log:
        async with FakeNode(port=port, cluster="lab", cluster_id="first"):
            await log.append("before")
        await log.close()
        async with FakeNode(port=port, cluster="lab"):
            await log.append("after")
            assert [entry.text async for entry in log.read()] == ["after"]


async def answer_as_a_users_node(requests, reader, writer):
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        async for line in reader:
            requests.append(json.loads(line))
            writer.write(b'{"ok":true,"last_seq":0}\n')


@pytest.mark.parametrize("place", [".", "compose.yml", "team.votesync"])
async def test_a_new_log_neither_writes_nor_reads_at_a_node_that_does_not_tell_the_identity(tmp_path, place):
    port = free_port()  # at one of the usual ports, the client of another test may still look for its cluster
    with Cluster(1, engine="local", directory=tmp_path / "lab", publish=port) as own:
        assert own.addresses[0] == f"127.0.0.1:{port}"
        access = votesync_in(own.directory, "access").stdout
        (own.directory / "team.votesync").write_text(access)
        own.send("ours")
        own.stop("all")
        requests = []
        async with (
            serve_streams(partial(answer_as_a_users_node, requests), port=port),
            votesync.open_async(own.directory / place, timeout=LIMIT) as log,
        ):
            append = asyncio.create_task(log.append("not there"))
            await eventually(lambda: len(requests) > 3 or append.done())
            append.cancel()
            assert {request["op"] for request in requests} == {"hello"}
            with pytest.raises(votesync.ReadDenied, match="does not tell the cluster's identity"):
                await anext(log.read())


def test_a_log_continues_when_its_project_gets_nodes_of_the_users(tmp_path):
    shutil.copy(ROOT / "examples/nodes/ricart_agrawala.py", tmp_path / "node.py")
    up = ["up", "--engine", "local", "--nodes", "1", "--clients", "0", "--insecure"]
    try:
        votesync_in(tmp_path, *up)
        with votesync.open(tmp_path, timeout=LIMIT) as log:
            log.append("before")
            votesync_in(tmp_path, "down")
            votesync_in(tmp_path, *up, "--fresh", "--node", "python node.py")
            log.append("running")
        access = json.loads(votesync_in(tmp_path, "access").stdout)
        (tmp_path / "new.votesync").write_text(json.dumps(access))
        del access["nodes_tell_id"]
        (tmp_path / "old.votesync").write_text(json.dumps(access))
        for name in ("new", "old"):
            with votesync.open(tmp_path / f"{name}.votesync", timeout=LIMIT) as log:
                log.append(name)
        assert votesync_in(tmp_path, "file", "--messages").stdout.split() == ["running", "new", "old"]
    finally:
        votesync_in(tmp_path, "down")


async def test_the_message_of_another_writer_does_not_count_as_written():
    async with FakeNode() as node:
        async with votesync.open_async(str(node.address), session="worker") as log:
            await log.append("first")
            node.is_deciding = False
            with pytest.raises(votesync.Unknown) as lost:
                await log.append("same", timeout=0.2)
        while node.queue:
            message, client = node.queue.pop()
            client.failed(message.session, message.seq, "no_quorum", "it is lost", True)
        node.is_deciding = True
        async with votesync.open_async(str(node.address), session="worker") as log:
            assert (await log.append("same")).seq == lost.value.seq
            assert not await log.is_written(lost.value)
            assert not await log.is_written(pickle.loads(pickle.dumps(lost.value)))  # noqa: S301 - made in this line


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_lookup_may_take_longer_than_an_attempt_to_connect(monkeypatch, is_async):
    """No lookup ends before all have begun, and the first address of each host does not answer."""
    look_up = socket.getaddrinfo
    all_begun = threading.Barrier(2)
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):

        def slow(host, port, **options):
            all_begun.wait(LIMIT)
            return [*look_up(*full.getsockname(), **options), *look_up("127.0.0.1", port, **options)]

        for module in (sockets, async_driver):
            monkeypatch.setattr(module, "ADDRESS_TIMEOUT_S", 0.05)
        async with FakeNode() as node:
            monkeypatch.setattr(socket, "getaddrinfo", slow)
            where = f"one.test:{node.address.port},two.test:{node.address.port}"
            if is_async:
                async with votesync.open_async(where, timeout=LIMIT) as log:
                    await log.append("slow")
            else:
                with votesync.open(where, timeout=LIMIT) as log:
                    await asyncio.to_thread(log.append, "slow")
            assert len(node.file) == 1


def test_a_location_may_have_spaces_between_addresses_and_a_tilde():
    assert resolve_target(" a:1, b:2,\n") == "a:1,b:2"
    assert resolve_target("~/lab") == os.path.join(os.path.expanduser("~"), "lab")
