"""`LogHandler` returns when its record is acknowledged, so no ending loses one. In an outage, it waits only once."""

import asyncio
import logging
import signal
import subprocess
import sys
import textwrap
import time

import pytest

import votesync
from node_runtime.client import background
from tests.support.gateway_node import FakeNode, texts
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, eventually
from votesync_cli import Cluster

COUNT = 20
PRELUDE = f"""
import asyncio, logging, multiprocessing, os, signal, sys, threading, votesync
logging.basicConfig(handlers=[votesync.LogHandler(timeout={LIMIT})], format="%(message)s")
def record(numbers=range({COUNT})):
    for number in numbers:
        logging.warning(number)
async def record_in_loop():
    record()
def end(number=signal.SIGKILL):
    os.kill(os.getpid(), number)
"""
ENDINGS = [
    pytest.param("record(); end()", -signal.SIGKILL, id="SIGKILL"),
    pytest.param("record(); end(signal.SIGTERM)", -signal.SIGTERM, id="SIGTERM"),
    pytest.param("record(); os._exit(3)", 3, id="os._exit"),
    pytest.param("record(); os.execvp('true', ['true'])", 0, id="exec"),
    pytest.param("asyncio.run(record_in_loop()); end()", -signal.SIGKILL, id="in an event loop"),
    pytest.param("threading.Thread(target=lambda: [record(), end()]).start()", -signal.SIGKILL, id="in a thread"),
    *(
        pytest.param(
            f"with multiprocessing.get_context('{method}').Pool(2) as pool:\n    pool.map(record, zip(range({COUNT})))",
            0,
            id=f"a pool with {method}",
        )
        for method in ("fork", "forkserver", "spawn")
    ),
]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, engine="local", directory=tmp_path_factory.mktemp("log") / "waits") as cluster:
        yield cluster


@pytest.fixture
def run(cluster, tmp_path):
    """Runs a program that prints nothing; returns its exit status, and the texts that it has added to the file."""

    def run(main):
        log = votesync.open(cluster.directory)
        before = len([*log.read()])
        (tmp_path / "main.py").write_text(f"{PRELUDE}\nif __name__ == '__main__':\n{textwrap.indent(main, '    ')}")
        done = subprocess.run([sys.executable, tmp_path / "main.py"], cwd=cluster.directory, timeout=LIMIT, capture_output=True)
        assert done.stderr == b""
        return done.returncode, [entry.text for entry in log.read()][before:]

    return run


def emit(handler, text):
    handler.handle(logging.makeLogRecord({"msg": text}))


@pytest.mark.parametrize(("main", "status"), ENDINGS)
def test_invariant_118_no_ending_loses_a_record_whose_call_has_returned(run, main, status):
    returned, written = run(main)
    assert returned == status
    assert sorted(map(int, written)) == list(range(COUNT))


def test_a_signal_handler_that_interrupts_a_step_waits_for_its_record_too(run):
    main = """
record([0])
signal.signal(signal.SIGTERM, lambda *_: [record([1]), end()])
sys.settrace(lambda frame, *_: signal.raise_signal(signal.SIGTERM) if frame.f_code.co_name == "advance" else None)
record([2])
"""
    assert run(main) == (-signal.SIGKILL, ["0", "1"])


@pytest.mark.parametrize("function", ["_work_until_idle", "advance", "locate"])
def test_code_that_logs_in_a_thread_of_the_library_does_not_wait_for_that_thread(run, function):
    """The garbage collector runs finalizers in any thread. Here, the main thread also holds the handler's lock meanwhile."""
    main = f"""
import _thread
(handler,) = logging.root.handlers
logged = []
def trace(frame, *_):
    if frame.f_code.co_name == "{function}" and not logged:
        logged.append(True)
        logging.warning("from the library's thread")
start = _thread.start_new_thread
_thread.start_new_thread = lambda target, _: start(lambda: [sys.settrace(trace), target()], ())
handler._timeout = 0 if "{function}" != "locate" else handler._timeout
with handler.lock:
    record([0])
    handler._timeout = {LIMIT}
    handler.flush()
"""
    assert run(main) == (0, ["0", "from the library's thread"])


async def test_the_records_of_several_threads_share_a_round():
    async with FakeNode() as node:
        handler = votesync.LogHandler(str(node.address), timeout=LIMIT)
        node.is_deciding = False
        calls = [asyncio.create_task(asyncio.to_thread(emit, handler, text)) for text in "abc"]
        await eventually(lambda: len(node.queue) == 3)
        assert [call.done() for call in calls] == [False] * 3
        node.decide()
        await asyncio.gather(*calls)
        await asyncio.to_thread(handler.close)


async def test_in_an_outage_only_the_first_record_waits_and_afterwards_all_do_again(caplog):
    async with FakeNode() as node:
        handler = votesync.LogHandler(str(node.address), timeout=0.05)
        node.is_deciding = False
        await asyncio.to_thread(emit, handler, "timed out")
        assert caplog.messages[0].startswith("log records wait for the cluster: ")
        handler._timeout = 2 * LIMIT
        emit(handler, "queued")  # the node shares this event loop, so it could not answer
        node.is_deciding = True
        node.decide()
        await asyncio.to_thread(handler.flush)
        node.is_deciding = False
        call = asyncio.create_task(asyncio.to_thread(emit, handler, "awaited"))
        await eventually(lambda: node.queue)
        assert not call.done()
        node.decide()
        await call
        assert texts(node) == ["timed out", "queued", "awaited"]
        await asyncio.to_thread(handler.close)


def test_the_first_record_of_an_outage_waits_for_two_seconds():
    handler = votesync.LogHandler(f"127.0.0.1:{free_port()}")
    began = time.monotonic()
    emit(handler, "lost")
    assert time.monotonic() - began >= 2
    handler.close()


def test_the_timeout_does_not_count_the_first_search_for_the_cluster(cluster, monkeypatch):
    """The command line finds a cluster on Docker, and needs a second or more for that."""
    handler = votesync.LogHandler(cluster.directory / "compose.yml", timeout=0.001)
    emit(handler, "found")
    assert handler._settings.locator.cached_location is not None
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", LIMIT)
    handler.close()


async def test_with_a_timeout_of_zero_no_record_waits(caplog):
    async with FakeNode() as node:
        handler = votesync.LogHandler(str(node.address), timeout=0)
        emit(handler, "queued")  # the node shares this event loop, so it could not answer
        assert caplog.messages == []
        await eventually(lambda: texts(node) == ["queued"])
        await asyncio.to_thread(handler.close)


def test_a_negative_timeout_is_refused():
    with pytest.raises(ValueError, match="timeout: must be 0 seconds or more, not -1"):
        votesync.LogHandler(timeout=-1)
