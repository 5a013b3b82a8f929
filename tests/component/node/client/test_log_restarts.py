"""A worker that survives restarts: it resumes reading at a cursor, and sends its work again under the same numbers."""

import asyncio
import json
import random
import subprocess
import sys
import time

import pytest

import votesync
from tests.support.cli import votesync as run_command
from tests.support.gateway_node import FakeNode, texts
from tests.support.log_programs import run as run_program
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, eventually
from votesync_cli import Cluster
from votesync_cli.verify.verdict import Status

# Sends its work from the number in its arguments on, and prints each entry.
WORKER = """
import sys, votesync
with votesync.open(session="worker", timeout=None) as log:
    for number in range(int(sys.argv[1]), int(sys.argv[2]) + 1):
        entry = log.append(f"job {number}", seq=number)
        print(number, entry.cursor, flush=True)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, engine="local", directory=tmp_path_factory.mktemp("log") / "restarts") as cluster:
        yield cluster


@pytest.fixture(params=["blocking", "asyncio"])
def append(request):
    """Appends through a log of its own, as a new run of a program does."""

    def append_blocking(where, text, seq, **options):
        with votesync.open(where, **{"session": "job", "timeout": LIMIT} | options) as log:
            return log.append(text, seq=seq)

    async def append_async(where, text, seq, **options):
        async with votesync.open_async(where, **{"session": "job", "timeout": LIMIT} | options) as log:
            return await log.append(text, seq=seq)

    if request.param == "asyncio":
        return append_async
    return lambda *arguments, **options: asyncio.to_thread(append_blocking, *arguments, **options)


def test_a_cursor_resumes_after_its_entry_whether_that_was_appended_or_read(cluster):
    with votesync.open(cluster.directory) as log:
        first, second, third = log.append_all(["ação", "", "third"])
        (read_back, _) = log.read(after=first.cursor)
        assert read_back.cursor == second.cursor
        assert [entry.text for entry in log.read(after=read_back.cursor)] == ["third"]
        assert [*log.read(after=third.cursor)] == []


async def test_a_cursor_notices_a_new_log_with_the_same_texts(append):
    port = free_port()
    cursors = []
    for _ in range(2):
        async with FakeNode(port=port) as node, votesync.open_async(str(node.address)) as log:
            cursors.append((await append(str(node.address), "paid", 1)).cursor)
            assert [entry async for entry in log.read(after=cursors[-1])] == []
            if cursors[1:]:
                with pytest.raises(votesync.LogReplaced, match="another message at offset 0"):
                    await anext(log.read(after=cursors[0]))


async def test_a_repeated_number_writes_nothing_and_returns_the_first_entry(append):
    async with FakeNode() as node:
        first = [await append(str(node.address), "same", seq) for seq in (1, 2)]
        again = [await append(str(node.address), "same", seq) for seq in (1, 2, 3)]
        assert again[:2] == first
        assert [message.seq for message in node.file] == [1, 2, 3]


@pytest.mark.parametrize(
    ("seq", "reason"),
    [
        pytest.param(1, "the file has another text under this number of job", id="another text"),
        pytest.param(3, "the next number of job is 2, not 3", id="a gap"),
    ],
)
async def test_a_wrong_number_is_not_written_and_the_log_goes_on(seq, reason):
    async with FakeNode() as node, votesync.open_async(str(node.address), session="job", timeout=2 * LIMIT) as log:
        await log.append("first", seq=1)
        with pytest.raises(votesync.NotWritten, match=reason):
            await log.append("wrong", seq=seq)
        await log.append("second", seq=2)
        await log.flush()
        assert (texts(node), log.session) == (["first", "second"], "job")


@pytest.mark.parametrize(
    ("session", "seq", "reason"),
    [(None, 1, "open the log with session="), *(("job", seq, "whole number") for seq in (0, -1, 2**53 + 1, 1.0, True, "1"))],
)
async def test_a_number_needs_a_named_session_and_has_to_be_valid(append, session, seq, reason):
    with pytest.raises(ValueError, match=reason):
        await append(f"127.0.0.1:{free_port()}", "text", seq, session=session)


async def test_without_an_answer_the_outcome_is_unknown_since_an_earlier_run_may_have_written_it(append):
    port = free_port()
    with pytest.raises(votesync.Unknown) as failure:
        await append(f"127.0.0.1:{port}", "paid", 1, timeout=0.05)
    async with FakeNode(port=port) as node, votesync.open_async(str(node.address)) as log:
        assert not await log.is_written(failure.value)
        await append(str(node.address), "paid", 1)
        assert await log.is_written(failure.value)


@pytest.mark.parametrize("text", ["paid", "another text"])
async def test_invariant_58_a_message_of_the_crashed_run_may_be_decided_after_the_restart(append, text):
    async with FakeNode() as node:
        node.is_deciding = False
        calls = []
        for each in ("paid", text):
            calls.append(asyncio.create_task(append(str(node.address), each, 1)))
            await eventually(lambda: len(node.queue) == len(calls))
        node.is_deciding = True
        node.decide()
        first, second = await asyncio.gather(*calls, return_exceptions=True)
        assert texts(node) == ["paid"]
        assert second == first if text == "paid" else isinstance(second, votesync.NotWritten)


async def test_invariant_58_a_late_answer_to_a_repeat_does_not_count_for_another_text():
    async with FakeNode() as node, votesync.open_async(str(node.address), session="job") as log:
        await log.append("paid", seq=1)
        await log.append("paid", seq=1)
        node.is_deciding = False
        with pytest.raises(votesync.Unknown):
            await log.append("paid", seq=1, timeout=0.05)
        other = asyncio.create_task(log.append("another text", seq=1))
        await eventually(lambda: node.queue)
        node.is_deciding = True
        node.decide()
        with pytest.raises(votesync.NotWritten):
            await other


async def test_overlapping_calls_and_calls_without_a_number_keep_their_order():
    async with FakeNode() as node, votesync.open_async(str(node.address), session="job", timeout=LIMIT) as log:
        calls = [log.append("a", seq=1), log.append("b"), log.append("a", seq=1), log.append("c", seq=3)]
        assert [entry.seq for entry in await asyncio.gather(*calls)] == [1, 2, 1, 3]
        assert texts(node) == ["a", "b", "c"]


async def test_in_a_replaced_log_the_numbers_are_free_again():
    port = free_port()
    async with votesync.open_async(f"127.0.0.1:{port}", session="job", timeout=LIMIT) as log:
        for text in ("old", "new"):
            async with FakeNode(port=port) as node:
                for seq in (1, 2, 1):
                    await log.append(text, seq=seq)
                assert texts(node) == [text, text]


def test_a_forked_process_and_a_second_log_use_the_numbers_of_the_same_name(cluster):
    program = """
import os, votesync
log = votesync.open(session="shared")
log.append("shared 1", seq=1)
if not os.fork():
    log.append("shared 1", seq=1)
    log.append("shared 2", seq=2)
    os._exit(0)
os.wait()
votesync.open(session="shared").append("shared 3", seq=3)
for number in (4, 3, 2):
    log.append(f"shared {number}", seq=number)
"""
    run_program(program, cluster.directory)
    entries = [entry for entry in votesync.open(cluster.directory).read() if entry.text.startswith("shared")]
    assert [(entry.session, entry.text) for entry in entries] == [("shared", f"shared {number}") for number in (1, 2, 3, 4)]
    assert not cluster.verify().failed


def test_a_program_that_may_not_read_learns_that_its_repeat_is_written_but_not_where(tmp_path):
    with Cluster(1, engine="local", tls=True, directory=tmp_path / "one") as cluster:
        access = tmp_path / "team.votesync"
        access.write_text(json.dumps(json.loads(run_command(cluster.directory, "access").stdout) | {"read_token": None}))
        with votesync.open(access, session="job") as log:
            assert [log.append("paid", seq=1).offset for _ in range(2)] == [0, None]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 6))])
def test_invariant_58_each_number_is_written_once_although_the_worker_and_the_leader_are_killed(tmp_path, seed):
    chance = random.Random(seed)
    returned = {}

    def run_worker(last, lines=None, kills_leader=False):
        first = max(1, len(returned) - chance.randrange(3))
        command = [sys.executable, "-c", WORKER, str(first), str(last)]
        with subprocess.Popen(command, cwd=cluster.directory, stdout=subprocess.PIPE, text=True) as worker:
            output = [worker.stdout.readline() for _ in range(lines or 0)]
            if kills_leader:
                cluster.kill("leader")
                cluster.start("all")
            if lines:
                time.sleep(chance.uniform(0, 0.01))  # a random moment within the next appends
                worker.kill()
            for number, cursor in (line.split() for line in [*output, *worker.stdout] if line.endswith("\n")):
                assert returned.setdefault(int(number), cursor) == cursor

    with Cluster(3, engine="local", directory=tmp_path / "three") as cluster:
        for turn in range(8):
            run_worker(10**6, lines=chance.randint(1, 8), kills_leader=turn in (2, 5))
        last = len(returned) + 3
        run_worker(last)
        entries = [*votesync.open(cluster.directory).read()]
        assert [entry.text for entry in entries] == [f"job {number}" for number in range(1, last + 1)]
        assert [entry.cursor for entry in entries] == [returned[number] for number in range(1, last + 1)]
        report = cluster.verify()
        assert not report.failed
        assert report.unanswered == 0
        checked = {verdict.rule for verdict in report.verdicts if verdict.status is Status.PASS}
        assert checked >= {"no-loss", "no-duplicate", "no-invention", "real-time"}
