"""`import votesync` under what servers do to a process: forks in C, signal handlers, `os._exit`, no threads, no cluster."""

import asyncio
import logging
import os
import shutil
import socket
import sys
import threading
import time

import pytest

import votesync
from node_runtime.client import background, places
from node_runtime.client.credentials import Access, Credentials
from node_runtime.client.places import ClusterLocation
from tests.support.gateway_node import FakeNode, Relay
from tests.support.gateway_node import texts as texts_of_node
from tests.support.gateway_tls import credentials_of, guarded
from tests.support.log_programs import (
    texts,
    written_by,  # noqa: F401 - a fixture
)
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, eventually
from votesync_cli import Cluster
from votesync_cli.cluster.project.certificates import open_authority


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, directory=tmp_path_factory.mktemp("log") / "processes") as cluster:
        yield cluster


@pytest.fixture
def run(written_by):  # noqa: F811 - the fixture
    """Runs a program; returns the texts that it has added to the file."""
    return lambda program: texts(written_by(program))


def test_an_append_needs_no_thread_and_nothing_needs_an_event_loop(run):
    """Under gevent, all threads are one, and Django refuses to work where it sees a running loop."""
    program = """
import asyncio, sys
asyncio.BaseEventLoop.__init__ = None
log = votesync.open()
log.append("appended")
assert len(sys._current_frames()) == 1
log.post("posted").result()
logging.getLogger().addHandler(votesync.LogHandler())
logging.warning("logged")
"""
    assert run(program) == ["appended", "posted", "logged"]


def test_a_fork_that_runs_no_hooks_is_noticed(written_by, cluster):  # noqa: F811 - the fixture
    program = """
import ctypes, os, sys, time
logging.getLogger().addHandler(votesync.LogHandler())
log = votesync.open()
log.append("parent")
logging.warning("parent")
logging.root.handlers[0].flush()
while len(sys._current_frames()) > 1:  # Python does not survive such a fork if a thread waits for the GIL
    time.sleep(0.01)
if ctypes.PyDLL(None).fork() == 0:
    log.append("child")
    logging.warning("child")
    logging.shutdown()
    os._exit(0)
os.wait()
log.append("parent again")
"""
    entries = written_by(program)
    assert texts(entries) == ["parent", "parent", "child", "child", "parent again"]
    assert len({entry.session for entry in entries}) == 4


def test_a_process_that_must_start_no_thread_writes_at_once(run):
    program = """
import os, sys, types
sys.modules["uwsgi"] = types.SimpleNamespace(worker_id=lambda: 0, mule_id=lambda: 0)
logging.getLogger().addHandler(votesync.LogHandler())
logging.warning("logged")
assert votesync.open().post("posted").done()
assert len(sys._current_frames()) == 1
os._exit(0)
"""
    assert run(program) == ["logged", "posted"]


def test_what_comes_after_the_exit_hooks_is_written(run):
    program = """
import atexit
atexit.register(lambda: log.post("posted"))
atexit.register(logging.warning, "logged")
log = votesync.open()
logging.getLogger().addHandler(votesync.LogHandler())
"""
    assert sorted(run(program)) == ["logged", "posted"]


@pytest.mark.parametrize("outer", ["log.append", "log.post", "logging.warning"])
def test_a_signal_handler_may_use_the_log_wherever_it_interrupts(run, cluster, outer):
    """The signal comes at the entry of every function of the library, once each."""
    program = f"""
import signal, sys
logging.getLogger().addHandler(votesync.LogHandler(timeout=None))
log = votesync.open()
seen = set()
def handle(*_):
    (log.append if "{outer}" == "log.append" else {outer})("handler")
def trace(frame, event, _):
    if frame.f_globals["__name__"].startswith(("node_runtime.", "votesync.")) and frame.f_code not in seen:
        seen.add(frame.f_code)
        signal.raise_signal(signal.SIGINT)
signal.signal(signal.SIGINT, handle)
log.append("first")
sys.settrace(trace)
{outer}("interrupted")
sys.settrace(None)
log.flush()
log.append(str(len(seen)))
"""
    written = run(program)
    (signals,) = filter(str.isdigit, written)
    assert written.count("handler") == int(signals) > 5
    assert written.count("interrupted") == 1


@pytest.mark.long
def test_a_log_goes_on_after_a_keyboard_interrupt_at_any_point(run, cluster):
    program = """
import itertools, sys
for position in itertools.count():
    with votesync.open(timeout=None) as log:
        log.append(f"before {position}")
        calls = itertools.count()
        def trace(frame, event, _):
            if frame.f_globals["__name__"].startswith(("node_runtime.", "votesync.")) and next(calls) == position:
                raise KeyboardInterrupt
        try:
            sys.settrace(trace)
            log.append(f"interrupted {position}")
            sys.settrace(None)
            break
        except KeyboardInterrupt:
            log.append(f"after {position}")
"""
    written = run(program)
    assert len(written) == len(set(written))
    assert sum(text.startswith("before") for text in written) == sum(text.startswith("after") for text in written) + 1 > 20
    assert not cluster.verify().failed


@pytest.mark.parametrize("where", ["an empty place", "a closed port"])
def test_a_handler_does_not_wait_for_a_cluster_that_is_not_there(tmp_path, capsys, monkeypatch, where):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", 2 * LIMIT)
    handler = votesync.LogHandler(tmp_path / "nowhere" if where == "an empty place" else f"127.0.0.1:{free_port()}", timeout=0)
    handler.handle(logging.makeLogRecord({"msg": "lost"}))
    began = time.monotonic()
    handler.close()
    assert time.monotonic() - began < LIMIT
    assert capsys.readouterr().err.startswith("votesync: 1 log record may be lost: ")


async def test_records_that_waited_when_their_handler_was_closed_are_written_with_the_next_one(monkeypatch, capsys):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", 0.01)
    port = free_port()
    handler = votesync.LogHandler(f"127.0.0.1:{port}", timeout=0)
    handler.handle(logging.makeLogRecord({"msg": "early"}))
    handler.close()
    async with FakeNode(port=port) as node:
        handler.handle(logging.makeLogRecord({"msg": "late"}))
        await eventually(lambda: len(node.file) == 2)
        await asyncio.to_thread(handler.close)
    assert texts_of_node(node) == ["early", "late"]


async def test_a_message_whose_call_timed_out_goes_on_being_sent_without_another_call():
    async with FakeNode() as node, Relay(node) as relay:
        log = votesync.open(f"localhost:{relay.address.port}", timeout=LIMIT)
        await asyncio.to_thread(log.append, "first")
        node.is_deciding = False
        with pytest.raises(votesync.Unknown) as failure:
            await asyncio.to_thread(log.append, "second", timeout=0.05)
        assert not await asyncio.to_thread(log.is_written, failure.value)
        await eventually(lambda: node.queue)
        node.queue.clear()
        node.is_deciding = True
        relay.cut()
        await eventually(lambda: len(node.file) == 2)
        assert await asyncio.to_thread(log.is_written, failure.value)
        log.close()


def test_a_node_that_died_between_two_calls_never_gets_the_message(tmp_path):
    with Cluster(1, directory=tmp_path / "one") as cluster, votesync.open(cluster.directory) as log:
        log.append("first")
        cluster.kill("all")
        with pytest.raises(votesync.NotWritten, match="no node answers"):
            log.append("second", timeout=0.1)


def test_every_call_ends_by_its_timeout_while_a_name_lookup_hangs(monkeypatch):
    released = threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: released.wait(LIMIT) and [])
    with votesync.open("localhost:1", timeout=0.05) as log:
        with pytest.raises(votesync.NotWritten):
            log.append("lost")
        assert isinstance(log.post("lost").exception(), votesync.NotWritten)
        with pytest.raises(TimeoutError):
            log.is_written(votesync.Unknown("", "session", 1))
    released.set()


async def test_a_blocking_log_speaks_tls_and_names_wrong_credentials(tmp_path, monkeypatch):
    own = open_authority(tmp_path / "own", "test")
    right = credentials_of(own)
    messages = ["x" * 16_000] * 100

    def append(credentials, **options):
        monkeypatch.setattr(places, "locate", lambda _: ClusterLocation(Access("test", ((0, node.address),), credentials)))
        with votesync.open("anywhere", timeout=LIMIT, **options) as log:
            log.append_all(messages)

    async with guarded(own) as node:
        await asyncio.to_thread(append, right)
        with pytest.raises(votesync.NotWritten, match="token"):
            await asyncio.to_thread(append, Credentials(right.tls, "wrong" * 10))
        with pytest.raises(votesync.NotWritten, match="another authority"):
            await asyncio.to_thread(append, credentials_of(open_authority(tmp_path / "other", "test")), session="named")
    assert texts_of_node(node) == messages


@pytest.mark.parametrize("executable", [shutil.which("false"), os.path.realpath(sys.executable)], ids=["uwsgi", "pyuwsgi"])
def test_the_lookup_needs_no_sys_executable_and_runs_no_file_of_the_project(cluster, monkeypatch, executable):
    monkeypatch.setattr(sys, "executable", executable)
    monkeypatch.setattr(places, "_read_local_engine_state", lambda _: None)  # as for a cluster on Docker
    for module in ("secrets", "json"):
        (cluster.directory / f"{module}.py").write_text("raise SystemExit('a file of the project ran')")
    try:
        assert places.locate(cluster.directory).history == cluster.output.with_name("history")
    finally:
        for module in ("secrets", "json"):
            (cluster.directory / f"{module}.py").unlink()
