"""What has ended in the library is freed at once. A program may run for months, and may have turned the collector off."""

import asyncio
import contextlib
import json
import logging
import socket
import sys

import pytest

import votesync
from node_runtime.client import background
from node_runtime.errors import NodeError
from tests.support.cli import python
from tests.support.cli import votesync as run_command
from tests.support.cycles import forbid_cycles
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, until
from votesync import blocking
from votesync_cli import Cluster
from votesync_cli.cluster.project.certificates import open_authority

TEXT = "x" * 4000
SHORT_S = 0.03
UVLOOP_CYCLE = "SSLProtocol -> TCPTransport"  # left by any TLS connect that is cancelled just as TCP gets connected


@pytest.fixture(scope="module")
def places(tmp_path_factory):
    """Access files by name: two that work, and one for each way in which connections fail."""
    root = tmp_path_factory.mktemp("memory")
    with (
        Cluster(1, directory=root / "plain") as plain_cluster,
        Cluster(1, directory=root / "tls", tls=True) as tls_cluster,
        socket.create_server(("127.0.0.1", 0), backlog=1000) as silent,
    ):
        plain, tls = (json.loads(run_command(cluster.directory, "access").stdout) for cluster in (plain_cluster, tls_cluster))
        silent_nodes = {0: f"127.0.0.1:{silent.getsockname()[1]}"}
        contents = {
            "plain": plain,
            "tls": tls,
            "down": tls | {"nodes": {0: f"localhost:{free_port()}"}},
            "invalid host": plain | {"nodes": {0: "a..b:1"}},  # fails before any name server is asked
            "silent": plain | {"nodes": silent_nodes},
            "silent tls": tls | {"nodes": silent_nodes},
            "wrong token": tls | {"token": "old", "read_token": "old"},
            "wrong authority": tls | {"authority": open_authority(root / "other", "test").ca_file.read_text()},
            "invalid file": {},
        }
        for name, content in contents.items():
            (root / f"{name}.json").write_text(json.dumps(content))
        yield {name: root / f"{name}.json" for name in contents}


@pytest.fixture(autouse=True)
def end_idle_threads_early(monkeypatch):
    monkeypatch.setattr(blocking, "IDLE_S", SHORT_S)
    monkeypatch.setattr(background.Callbacks._call_until_idle, "__defaults__", (SHORT_S,))


@contextlib.contextmanager
def await_threads():
    """Wait for the threads that a block has started. What they refer to is not garbage yet."""
    threads = set(sys._current_frames())
    yield
    until(lambda: set(sys._current_frames()) <= threads, "the end of the library's threads")


def use_log(where, timeout, allow_failure):
    with votesync.Log(where, timeout=timeout) as log:
        for call in (
            lambda: log.append_all([TEXT, TEXT]),
            lambda: log.post(TEXT).result(),
            lambda: log.post(TEXT).add_done_callback(id),
            log.flush,
            lambda: log.is_written(votesync.Unknown("", "job", 1)),
            lambda: list(log.read()),
            lambda: next(log.read()),
        ):
            with allow_failure:
                call()
        with contextlib.suppress(votesync.ClientError):
            log.append_all([TEXT, "\n"])
    with allow_failure:
        votesync.Log(where, timeout=timeout).append("never closed")


async def use_async_log(where, timeout, allow_failure):
    async def read_all():
        return [entry async for entry in log.read()]

    async def follow():
        async with contextlib.aclosing(log.read(follow=True)) as entries, asyncio.timeout(timeout):
            await anext(entries)

    async with votesync.AsyncLog(where, timeout=timeout) as log:
        for call in (
            lambda: log.append_all([TEXT, TEXT]),
            lambda: log.post(TEXT),
            lambda: log.post(TEXT) and log.flush(),
            lambda: log.is_written(votesync.Unknown("", "job", 1)),
            read_all,
            follow,
            lambda: anext(log.read()),
        ):
            with allow_failure:
                await call()
        with contextlib.suppress(TimeoutError, votesync.ClientError):
            async with asyncio.timeout(0):
                await log.append(TEXT)
    with allow_failure:
        await votesync.AsyncLog(where, timeout=timeout).append("never closed")


def use_asyncio(*arguments):
    asyncio.run(use_async_log(*arguments))


def use_uvloop(*arguments):
    pytest.importorskip("uvloop").run(use_async_log(*arguments))


def use_handler(where, timeout, _):
    with contextlib.closing(votesync.LogHandler(where, timeout=timeout, capacity=2)) as handler:
        for _ in range(3):
            handler.handle(logging.makeLogRecord({"msg": TEXT}))


WORKING = ["plain", "tls"]
FAILING = ["down", "invalid host", "silent", "silent tls", "wrong token", "wrong authority", "invalid file"]


@pytest.mark.parametrize("use", [use_log, use_asyncio, use_uvloop, use_handler])
@pytest.mark.parametrize("name", WORKING + FAILING)
def test_what_has_ended_leaves_no_cycle(places, monkeypatch, name, use):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", LIMIT if name in WORKING else SHORT_S)
    with forbid_cycles(UVLOOP_CYCLE), await_threads():
        if name in WORKING:
            use(places[name], LIMIT, contextlib.nullcontext())
        else:
            use(places[name], SHORT_S, contextlib.suppress(NodeError, TimeoutError))


async def continue_after_restart(where, directory):
    with votesync.open(where, timeout=LIMIT) as log, contextlib.closing(votesync.LogHandler(where)) as handler:
        async with votesync.open_async(where, timeout=LIMIT) as async_log:
            start = log.append("start")
            entries = log.read(follow=True, after=start)
            async_entries = async_log.read(follow=True, after=start)
            for is_restarted in (False, True):
                if is_restarted:  # in another process, because the command line leaves cycles
                    python("-m", "votesync_cli", "restart", "0", cwd=directory)
                log.append(TEXT)
                await async_log.append(TEXT)
                handler.handle(logging.makeLogRecord({"msg": TEXT}))
                handler.flush()
                for _ in range(3):
                    assert next(entries) == await anext(async_entries)


@pytest.mark.parametrize(("name", "module"), [("plain", "asyncio"), ("tls", "asyncio"), ("tls", "uvloop")])
def test_a_connection_that_a_node_has_ended_leaves_no_cycle(places, name, module):
    run = pytest.importorskip(module).run
    with forbid_cycles(UVLOOP_CYCLE), await_threads():
        run(continue_after_restart(places[name], places[name].with_suffix("")))


async def cancel_at_each_step(where):
    async with votesync.open_async(where, timeout=LIMIT) as log:
        for steps in range(20):
            entries = log.read()
            calls = [log.append(TEXT), log.is_written(votesync.Unknown("", "job", 1)), anext(entries)]
            tasks = [asyncio.create_task(call) for call in calls]
            for _ in range(steps):
                await asyncio.sleep(0)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, entries.aclose(), log.close(), return_exceptions=True)


@pytest.mark.parametrize("module", ["asyncio", "uvloop"])
@pytest.mark.parametrize("name", ["silent", "silent tls", "wrong authority"])
def test_a_cancelled_call_leaves_no_cycle(places, name, module):
    run = pytest.importorskip(module).run
    with forbid_cycles(UVLOOP_CYCLE), await_threads():
        run(cancel_at_each_step(places[name]))
