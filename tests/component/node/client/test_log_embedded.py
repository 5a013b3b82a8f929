"""`import votesync` inside what programs are built with: `logging.config`, callbacks, pools of processes, `asyncio.run`."""

import asyncio
import json
import pickle
from concurrent.futures import ThreadPoolExecutor

import pytest

import votesync
from node_runtime.client import background
from node_runtime.errors import ConfigError
from tests.support import log_programs
from tests.support.gateway_node import FakeNode
from tests.support.log_programs import texts
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, until
from votesync_cli import Cluster
from votesync_cli.errors import TimedOut

written_by = log_programs.written_by


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, directory=tmp_path_factory.mktemp("log") / "embedded") as cluster:
        yield cluster


@pytest.mark.parametrize("before", [[], ["before"]])
def test_a_handler_outlives_the_configuration_of_a_web_server(written_by, before):
    """It closes all handlers while it holds the lock of `logging`, and leaves those of the root logger attached."""
    program = f"""
import atexit, logging.config
logging.getLogger().addHandler(votesync.LogHandler())
atexit.register(logging.warning, "at the end")
for text in {before}:
    logging.warning(text)
logging.config.dictConfig({{"version": 1, "disable_existing_loggers": False}})
logging.warning("after")
"""
    assert texts(written_by(program)) == [*before, "after", "at the end"]


@pytest.mark.parametrize("first", ["log.append('appended')", "logging.debug('logged')"])
def test_a_forked_process_may_log_at_the_level_of_asyncios_own_records(written_by, first):
    program = f"""
import multiprocessing
logging.basicConfig(level=logging.DEBUG, format="%(message)s", handlers=[votesync.LogHandler()])
log = votesync.open()
multiprocessing.get_context("fork").Process(target=lambda: {first}).start()
"""
    assert [text in first for text in texts(written_by(program))] == [True]


def test_a_post_does_not_claim_to_be_cancelled(monkeypatch):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", 0.05)
    log = votesync.open(f"127.0.0.1:{free_port()}")
    post = log.post("on its way")
    assert not post.cancel()
    log.close()
    assert isinstance(post.exception(LIMIT), votesync.NotWritten)
    assert not post.cancelled()


def test_a_callback_may_log_and_append_and_flush_waits_for_it(written_by):
    program = """
logging.getLogger().addHandler(votesync.LogHandler())
log, finished = votesync.open(), []
def then(future):
    log.append("appended")
    log.post("posted").result()
    logging.warning("logged")
    finished.append(future)
log.post("first").add_done_callback(then)
log.flush()
assert finished
"""
    assert texts(written_by(program)) == ["first", "appended", "posted", "logged"]


def test_a_callback_that_fails_is_logged_and_the_next_one_is_called(caplog):
    called = []
    with votesync.open(f"127.0.0.1:{free_port()}", timeout=1) as log:
        post = log.post("nobody takes it")
        post.add_done_callback(lambda _: 1 / 0)
        post.add_done_callback(called.append)
    assert until(lambda: called, "the second callback") == [post]
    assert "ZeroDivisionError" in caplog.text


def test_the_history_has_the_acknowledgement_of_a_program_that_ends_at_once(written_by, cluster):
    (entry,) = written_by("import os\nlog = votesync.open()\nlog.append('last')\nos._exit(0)")
    lines = (cluster.history / f"{entry.session}.jsonl").read_text().splitlines()
    assert [json.loads(line)["event"] for line in lines] == ["begin", "invoke", "ok"]


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_log_may_be_sent_to_a_pool_whose_workers_get_a_session_each(written_by, cluster, method):
    program = f"""
import multiprocessing
def work(log, number):
    log.append(str(number))
if __name__ == "__main__":
    log = votesync.open(session="{method}")
    log.append("parent")
    with multiprocessing.get_context("{method}").Pool(2) as pool:
        pool.starmap(work, [(log, number) for number in range(20)], chunksize=1)
"""
    parent, *workers = written_by(program)
    assert sorted(map(int, texts(workers))) == list(range(20))
    sessions = {entry.session for entry in workers}
    assert (parent.session, len(sessions) <= 2, {name.split(".")[0] for name in sessions}) == (method, True, {method})
    assert method not in sessions
    assert not cluster.verify().failed


def test_errors_find_their_way_out_of_a_pool():
    unknown = votesync.Unknown("maybe", "session", 7)
    unknown.written = ["an entry"]
    for error in (unknown, votesync.NotWritten("no"), ConfigError("PORT", "x", "a number"), TimedOut("late", "wait")):
        copy = pickle.loads(pickle.dumps(error))  # noqa: S301 - made in this line
        assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


@pytest.mark.parametrize(
    "each", ["for _ in range(200): votesync.open().append('x')", "asyncio.run(main())"], ids=["threads", "asyncio"]
)
def test_a_log_that_is_forgotten_gives_its_descriptors_back(written_by, each):
    program = f"""
import asyncio, resource
resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))
async def main():
    for _ in range(200):
        await votesync.open_async().append("x")
{each}
"""
    assert len(written_by(program)) == 200


def test_an_async_log_goes_on_in_the_next_event_loop_and_in_a_forked_process(written_by, cluster):
    program = """
import asyncio, os
log = votesync.open_async(session="loops")
asyncio.run(log.append("one"))
asyncio.run(log.append("two"))
if not os.fork():
    asyncio.run(log.append("child"))
    os._exit(0)
os.wait()
asyncio.run(log.append("three"))
"""
    entries = written_by(program)
    assert texts(entries) == ["one", "two", "child", "three"]
    assert [entry.session == "loops" for entry in entries] == [True, True, False, True]
    assert not cluster.verify().failed


async def test_two_event_loops_at_once_are_told_what_to_do(cluster):
    async with votesync.open_async(cluster.directory) as log:
        await log.append("here")
        with ThreadPoolExecutor() as pool, pytest.raises(RuntimeError, match="another event loop"):
            pool.submit(asyncio.run, log.append("there")).result()


async def test_messages_move_up_behind_one_that_timed_out_before_any_node_had_it():
    port = free_port()
    async with votesync.open_async(f"127.0.0.1:{port}") as log:
        posts = [log.post("a", timeout=0.05), log.post("b"), log.post("c")]
        with pytest.raises(votesync.NotWritten):
            await posts.pop(0)
        posts.append(log.post("d"))
        async with FakeNode(port=port):
            assert [(entry.text, entry.seq) for entry in await asyncio.gather(*posts)] == [("b", 1), ("c", 2), ("d", 3)]


def test_a_name_that_no_session_can_have_is_refused_at_once(cluster):
    for begin in (votesync.open, votesync.open_async, votesync.LogHandler):
        with pytest.raises(ValueError, match="session 'worker 1': must be"):
            begin(cluster.directory, session="worker 1")
