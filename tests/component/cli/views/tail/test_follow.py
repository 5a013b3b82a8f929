"""Following logs: threads, queues and pipes, with the log lines of a fictitious cluster."""

import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator

import pytest

from tests.support.cli import ROOT, python
from tests.support.following import follower_of
from tests.support.run_builders import sample_run
from tests.support.tail_pipeline import Kept, made, show_to
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.stream import Selection, VoteStream
from votesync_cli.views.tail.follow import Backlog, TailPipeline, follow_logs, print_logs_to_end


def test_all_events_are_read_and_other_lines_are_skipped():
    kept = Kept()
    lines = [LogLine("cluster_sync_1", "Traceback: no event"), *made(5)]
    assert print_logs_to_end(iter(lines), show_to(kept)) == 0
    assert kept.rounds() == [2, 3, 4, 5, 6]


def test_an_empty_result_is_reported(capsys):
    kept = Kept()
    show = TailPipeline(VoteStream(range(3)), Selection(events=frozenset({"timeout"})), kept, Backlog(None))
    assert print_logs_to_end(iter(made()), show) == 0
    assert (kept.rounds(), capsys.readouterr().err) == ([], "No matching rounds or events.\n")


def test_the_number_of_last_rounds_is_respected_while_new_ones_are_written():
    kept = Kept()
    show = show_to(kept, 2)
    show.live_from = 0.0  # whatever the logs say was written after `tail` began
    assert print_logs_to_end(iter(made(5)), show) == 0
    assert kept.rounds() == [5, 6]


@pytest.mark.parametrize(("written", "shown"), [(99, [2, 3, 4]), (5, [2, 3, 4, 6]), (4, [2, 3, 4, 5, 6])])
def test_rounds_that_were_written_after_the_leaders_log_was_read_are_left_out(written, shown):
    lines = made(5)
    ends = [place for place, line in enumerate(lines) if '"event":"written"' in line.line]
    early = [line for place, line in enumerate(lines) if line.service != "cluster_sync_1" or place <= ends[2]]
    kept = Kept()
    asked: list[int] = []

    def by_now(last: int) -> int:
        asked.append(last)
        return written

    assert print_logs_to_end(iter(early), show_to(kept), by_now) == 0
    assert (asked, kept.rounds()) == ([6], shown)


def test_following_shows_rounds_before_the_logs_end():
    kept = Kept()

    def lines() -> Iterator[LogLine]:
        yield from made()
        with contextlib.suppress(AssertionError):  # the logs have to end in any case
            until(lambda: kept.rounds() == [2, 3, 4], "the rounds to be shown")
        early.extend(kept.rounds())

    early = []
    assert follow_logs(follower_of(lines()), show_to(kept), Sampler(), sample=True) == 0
    assert early == [2, 3, 4]


def test_the_last_rounds_of_a_finished_run_are_shown():
    kept = Kept()
    assert follow_logs(follower_of(made(6)), show_to(kept, keep=2), Sampler(), sample=True) == 0
    assert kept.rounds() == [6, 7]


def test_the_backlog_ends_when_the_engine_says_so_however_slow_it_is():
    kept = Kept()
    early = []

    def lines():
        time.sleep(0.8)  # the slow engine
        yield from made(6)
        yield None
        with contextlib.suppress(AssertionError):  # the logs have to end in any case
            early.extend(until(kept.rounds, "the last round to be shown"))

    assert follow_logs(follower_of(lines()), show_to(kept, keep=1), Sampler(), sample=True) == 0
    assert early == kept.rounds() == [7]


def test_an_engine_failure_is_reported():
    def lines() -> Iterator[LogLine]:
        yield from made()
        raise EnvironmentFault("The engine went away.", "Start it again.")

    with pytest.raises(EnvironmentFault, match="went away"):
        follow_logs(follower_of(lines()), show_to(Kept()), Sampler(), sample=True)


def test_an_endless_stream_of_lines_does_not_block_the_output():
    def lines() -> Iterator[LogLine]:
        while True:
            yield from made(1)

    with follower_of(lines()) as follower:
        until(lambda: list(follower.take_lines()), "a look at the lines to end with some")


FOLLOWER = """
import json, sys, threading
from tests.support.tail_pipeline import made
from tests.support.following import follower_of
from votesync_cli.output import streams
from votesync_cli.commands import typer_adapter
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.tail.follow import JsonOutput, Backlog, TailPipeline, follow_logs
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.stream import Selection, VoteStream

def lines():
    yield from made()
    threading.Event().wait()

def command(common):
    return follow_logs(follower_of(lines()), TailPipeline(VoteStream(range(3)), Selection(), JsonOutput(), Backlog(None)),
    Sampler(), sample=False)

streams.tolerate_closed_pipes()
sys.exit(typer_adapter._run(command, GlobalOptions(), {}))
"""


PLAIN_FOLLOWER = FOLLOWER.replace(
    "def command(common):\n",
    """def command(common):
    from votesync_cli.views.tail.follow import take_batches
    for number, line in enumerate(line for batch in take_batches(follower_of(lines())) for line in batch):
        if number == 0:
            print(line.line, flush=True)
""",
)


@pytest.mark.parametrize("program", [FOLLOWER, PLAIN_FOLLOWER], ids=["votes", "output of other nodes"])
def test_json_into_head_ends_even_without_new_lines(program):
    with subprocess.Popen(
        [sys.executable, "-c", program], stdout=subprocess.PIPE, stderr=subprocess.PIPE, cwd=ROOT, text=True
    ) as process:
        first = json.loads(process.stdout.readline())
        assert first["event"] == "start"
        process.stdout.close()
        assert process.wait(LIMIT) == 0
        assert process.stderr.read() == ""


def test_a_recorded_run_ends_quietly_on_a_closed_pipe(tmp_path):
    run = sample_run().write_run(tmp_path / "run")
    reading, writing = os.pipe()
    os.close(reading)
    with os.fdopen(writing, "wb") as gone:
        assert python("-m", "votesync_cli", "tail", "--run", run, "--json", stdout=gone).stderr == ""
