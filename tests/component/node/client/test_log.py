"""`import votesync`: what programs write together, what they know when something fails, and what `verify` finds."""

import asyncio
import json
import logging
import os
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import votesync
from node_runtime.protocol.blocks import find_text_problem
from tests.support.cli import ROOT
from tests.support.cli import votesync as votesync_in
from tests.support.log_programs import run
from tests.support.waiting import LIMIT, until
from votesync.records import to_single_line
from votesync_cli import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(3, directory=tmp_path_factory.mktemp("log") / "many") as cluster:
        yield cluster


@pytest.fixture
def log(cluster):
    with votesync.open(cluster.directory) as log:
        yield log


def test_an_entry_says_where_it_is_and_everybody_reads_the_same_order(log, cluster):
    one = log.append("paid 12.50")
    many = log.append_all(f"line {number}" for number in range(500))
    assert [entry.seq for entry in (one, *many)] == list(range(1, 502))
    assert cluster.output.read_bytes()[one.offset :].split(b"\n")[1].endswith(b"paid 12.50")
    own = [entry for entry in log.read() if entry.session == log.session]
    assert [entry.text for entry in own] == ["paid 12.50", *(f"line {number}" for number in range(500))]
    assert (own[0].time, own[0].offset, own[0].node) == (one.time, one.offset, one.node)


def test_threads_share_a_log_and_futures_keep_their_order(log):
    with ThreadPoolExecutor(8) as pool:
        entries = list(pool.map(log.append, map(str, range(200))))
    assert sorted(entry.seq or 0 for entry in entries) == list(range(1, 201))
    posted = [log.post(f"p{number}") for number in range(50)]
    log.flush()
    assert [future.result().seq for future in posted] == list(range(201, 251))


def test_ten_processes_and_their_forks_lose_nothing_and_verify_knows_all_of_it(cluster):
    program = """
import os, votesync
log = votesync.open()
log.append("parent")
children = []
for child in range(5):
    pid = os.fork()
    if not pid:
        log.append_all(f"worker {child}: {number}" for number in range(50))
        log.close()
        os._exit(0)
    children.append(pid)
assert all(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0 for pid in children)
log.append("parent again")
log.close()
"""
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda _: run(program, cluster.directory), range(2)))
    with votesync.open(cluster.directory) as log:
        entries = [entry for entry in log.read() if entry.text.startswith(("worker", "parent"))]
    by_session = Counter(entry.session for entry in entries)
    assert sorted(by_session.values()) == [2, 2, *([50] * 10)]
    report = cluster.verify()
    assert not report.failed
    assert "no-loss" not in [verdict.rule for verdict in report.unchecked]


def test_without_any_node_a_message_is_known_not_to_be_written(tmp_path):
    with Cluster(1, directory=tmp_path / "one") as cluster:
        log = votesync.open(cluster.directory, timeout=1.0)
        cluster.kill("all")
        with pytest.raises(votesync.NotWritten, match="no node answers"):
            log.append("lost")
        cluster.start("all")
        log.append("found", timeout=LIMIT)
        log.close()
        assert b"lost" not in cluster.output.read_bytes()
        assert not cluster.verify().failed


def test_without_a_majority_the_fate_is_unknown_and_can_be_asked_for_later(tmp_path):
    with Cluster(3, directory=tmp_path / "three") as cluster:
        with votesync.open(cluster.directory) as log:
            log.append("first")
            cluster.pause("follower", "follower")
            cluster.pause("majority")
            with pytest.raises((votesync.Unknown, votesync.NotWritten)) as failure:
                log.append("in between", timeout=1.0)
            cluster.unpause("all")
            if isinstance(failure.value, votesync.Unknown):
                until(lambda: log.is_written(failure.value), "the message to be written")
            log.append("last", timeout=LIMIT)
            texts = [entry.text for entry in log.read()]
        assert texts == ["first", *(["in between"] if isinstance(failure.value, votesync.Unknown) else []), "last"]
        assert not cluster.verify().failed


def test_asyncio_has_the_same_words(cluster):
    async def program():
        async with votesync.open_async(cluster.directory, session="async") as log:
            await asyncio.gather(*(log.append(f"a{number}") for number in range(20)))
            texts = []
            async for entry in log.read(follow=True):
                texts += [entry.text] if entry.session == "async" else []
                if len(texts) == 20:
                    return texts
        raise AssertionError

    assert asyncio.run(program()) == [f"a{number}" for number in range(20)]


@pytest.mark.parametrize("text", ["a\nb", "x" * 20_000, "\0"])
def test_what_can_never_be_written_is_refused_and_the_log_goes_on(log, text):
    with pytest.raises(votesync.NotWritten, match="message"):
        log.append(text)
    log.append("the next one")


def test_when_one_of_several_is_refused_those_before_it_are_written(log, cluster):
    with pytest.raises(votesync.NotWritten, match="message"):
        log.append_all(["before it", "two\nlines", "behind it"])
    assert [entry.text for entry in log.read() if entry.session == log.session] == ["before it"]


@pytest.mark.parametrize("wrong", ["text", [5], [b"bytes"]])
def test_what_is_no_message_is_named(log, wrong):
    with pytest.raises(TypeError, match=r"append|a message is a str"):
        log.append_all(wrong)


def test_a_program_finds_the_cluster_of_its_directory_whatever_its_name(tmp_path):
    named = ["-p", f"any-{os.getpid()}", "--engine", "local"]
    votesync_in(tmp_path, "up", *named, "--nodes", "1", "--clients", "0", "--insecure")
    try:
        access = json.loads(votesync_in(tmp_path, "access", "--here", "--json").stdout)
        with votesync.open(",".join(access["nodes"].values())) as log:
            log.append("found")
        assert b"found" in Path(access["output"]).read_bytes()
    finally:
        votesync_in(tmp_path, "down", *named)


def test_a_place_without_a_cluster_is_named(tmp_path):
    with pytest.raises(votesync.NoClusterError, match="votesync up"):
        votesync.open(tmp_path)
    with pytest.raises(votesync.NoClusterError, match="HOST:PORT"):
        votesync.open("10.0.0.5")
    with pytest.raises(votesync.NotWritten, match="no node answers"):
        votesync.open("127.0.0.1:1", timeout=0.3).append("x")


def test_log_records_of_many_processes_are_in_one_file_in_the_order_of_each(cluster):
    program = """
import gc, logging, multiprocessing, votesync
logging.basicConfig(level="INFO", format="%(levelname)s %(message)s", handlers=[votesync.LogHandler()])
def work(number):
    gc.collect()
    for count in range(100):
        logging.info("job %d record %d", number, count)
    try:
        1 / 0
    except ZeroDivisionError:
        logging.exception("job %d failed", number)
jobs = [multiprocessing.get_context("fork").Process(target=work, args=(number,)) for number in range(4)]
logging.info("begin")
logging.root.handlers[0].flush()
[job.start() for job in jobs]
[job.join() for job in jobs]
logging.info("end")
"""
    run(program, cluster.directory)
    with votesync.open(cluster.directory) as log:
        entries = [entry for entry in log.read() if entry.text.startswith(("INFO", "ERROR"))]
    sessions: dict[str, list[str]] = {}
    for entry in entries:
        sessions.setdefault(entry.session, []).append(entry.text)
    assert ["INFO begin", "INFO end"] in sessions.values()
    jobs = [texts for texts in sessions.values() if "job" in texts[0]]
    assert len(jobs) == 4
    for texts in jobs:
        assert [text.rpartition(" ")[2] for text in texts[:-1]] == list(map(str, range(100)))
        assert r"\nZeroDivisionError: division by zero" in texts[-1]


def test_a_fork_never_interrupts_an_import(cluster):
    """The child would have half a module for ever, and lose its records."""
    program = """
import logging, sys, votesync
handler = votesync.LogHandler()
logging.getLogger().addHandler(handler)
before = {*sys.modules}
logging.warning("first")
handler.flush()
print(*{*sys.modules} - before)
"""
    assert run(program, cluster.directory).split() == []


def test_a_module_that_another_thread_is_importing_does_no_harm(cluster):
    program = """
import sys, types, votesync
with votesync.open() as log:
    log.append("first")
    for name in "multiprocessing", "gevent.exceptions":
        sys.modules[name] = types.ModuleType(name)
    print(log.post("posted").result().text)
"""
    assert run(program, cluster.directory).split() == ["posted"]


def test_the_workers_of_the_example_lose_nothing(cluster):
    run((ROOT / "examples" / "workers.py").read_text("utf-8"), cluster.directory)
    with votesync.open(cluster.directory) as log:
        texts = [entry.text.partition(" INFO ")[2] for entry in log.read() if " INFO " in entry.text]
    own = [text for text in texts if "worker" in text]
    master = [text for text in own if not text.startswith("worker")]
    assert master == ["the master forks its workers", "all workers are done"]  # a worker's first record may overtake the first
    assert own[-1] == master[-1]
    for worker in range(4):
        served = [text for text in own if text.startswith(f"worker {worker}")]
        assert served == [f"worker {worker} served request {request}" for request in range(100)]


def test_tests_that_run_side_by_side_write_one_log(cluster):
    words = ["-m", "pytest", "-q", "-p", "xdist", "-n", "2", "-p", "no:cacheprovider", str(ROOT / "examples" / "side_by_side")]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST")}
    environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"  # a user has not all of ours, which take long
    done = subprocess.run([sys.executable, *words], cwd=cluster.directory, env=environment, capture_output=True, check=False)
    assert done.returncode == 0, done.stdout.decode()
    with votesync.open(cluster.directory) as log:
        entries = [(entry.session, entry.text) for entry in log.read() if entry.text.startswith("gw")]
    assert sum("INFO looking for" in text for _, text in entries) == 6
    assert sum("INFO passed" in text for _, text in entries) == 6
    assert len({session for session, _ in entries}) == len({text.split()[0] for _, text in entries}) == 2


def test_a_handler_does_not_block_through_an_outage_and_says_what_it_dropped(tmp_path):
    with Cluster(1, directory=tmp_path / "one") as cluster:
        handler = votesync.LogHandler(cluster.directory, capacity=10)
        logger = logging.Logger("program")
        logger.addHandler(handler)
        logger.warning("before")
        until(lambda: cluster.output.exists() and b"before" in cluster.output.read_bytes(), "the first record")
        cluster.kill("all")
        for number in range(5000):
            logger.warning("record %d", number)
        assert handler.dropped > 0
        cluster.start("all")
        until(lambda: b"log records were dropped" in cluster.output.read_bytes(), "the file to say so")
        handler.close()
        assert not cluster.verify().failed


@pytest.mark.parametrize("text", ["a\r\nb\x1b[31m", "é" * 10_000, "\ud800", "tab\tand space"])
def test_any_record_becomes_a_line_that_nodes_take(text):
    assert find_text_problem(to_single_line(text).replace("\t", " ")) is None


def test_importing_it_costs_nothing(tmp_path):
    program = "import sys; before = {*sys.modules}; import votesync; print(*{*sys.modules} - before)"
    assert not {"asyncio", "ssl", "logging", "socket", "votesync_cli"} & set(run(program, tmp_path).split())


def test_the_command_line_gives_own_lines_back(log, cluster):
    entries = log.append_all(["- milk", "Mensagem: x", "Container 0 ", "#" * 56, "é\t1"])
    own = ["--session", log.session]
    assert votesync_in(cluster.directory, "file", "--messages", *own).stdout.splitlines() == [entry.text for entry in entries]
    rows = [
        json.loads(line) for line in votesync_in(cluster.directory, "file", "--json", "--since", "1h", *own).stdout.splitlines()
    ]
    assert [row["text"] for row in rows] == [entry.text for entry in entries]
    assert rows[-1]["offset"] == entries[-1].offset
    assert votesync_in(cluster.directory, "file", "--since", "2100-01-01", *own).stdout == ""


def test_a_message_that_was_refused_is_not_written(log, cluster):
    with pytest.raises(votesync.NotWritten) as refusal:
        log.append("two\nlines")
    assert log.is_written(refusal.value) is False

    async def ask():
        async with votesync.open_async(cluster.directory) as other:
            return await other.is_written(refusal.value)

    assert asyncio.run(ask()) is False
