"""The commands that `votesync live` runs, and what its page says when `verify` gives no verdict."""

import asyncio
import json
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from votesync_cli.global_options import GlobalOptions
from votesync_cli.lab.demo.process import RunningCommand
from votesync_cli.lab.live.checker import FileChecker
from votesync_cli.lab.live.feed import RoundFeed
from votesync_cli.lab.live.hub import EventHub
from votesync_cli.lab.live.runner import CommandCancelled, run_program, run_votesync

PASSED = subprocess.CompletedProcess([], 0, '{"verdict": "PASS", "blocks": 1, "rounds": 1}\n', "")


def read_proof(hub):
    async def read():
        return await anext(hub.stream("viewer", hub.cursor, is_first=True))

    return json.loads(re.search(r"event: proof\ndata: (.*)", asyncio.run(read()))[1])


@pytest.mark.parametrize(
    ("failure", "reason"),
    [
        (subprocess.TimeoutExpired([], 120), "Not checked: that took more than 120 seconds."),
        (CommandCancelled(), "Not checked while the cluster is busy."),
        (subprocess.CompletedProcess([], 4, "", "Docker does not answer.\nStart it."), "Not checked: Docker does not answer."),
    ],
)
def test_a_check_without_a_verdict_is_not_green_and_the_next_one_counts(failure, reason):
    outcomes = [PASSED, failure, PASSED]

    def run_verify():
        outcome = outcomes.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    hub = EventHub()
    checker = FileChecker(run_verify, SimpleNamespace(feed=RoundFeed(lambda *_: [])), hub)
    proofs = []
    while outcomes:
        checker.check()
        proofs.append(read_proof(hub))
    assert [proof["verdict"] for proof in proofs] == ["PASS", "", "PASS"]
    assert proofs[1]["text"].startswith(reason)


@pytest.mark.parametrize(("outcome", "count"), [("mistake", 1), ("order-not-tested", 0), ("not-finished", 0)])
def test_a_rule_that_fails_is_a_broken_promise_only_if_it_is_a_mistake(outcome, count):
    rows = [{"rule": "complete", "status": "FAIL", "detail": "no separator"}, {"verdict": "FAIL", "outcome": outcome}]
    done = subprocess.CompletedProcess([], 1, "\n".join(map(json.dumps, rows)), "")
    events = {}
    watcher = SimpleNamespace(feed=RoundFeed(lambda *_: []))
    FileChecker(lambda: done, watcher, SimpleNamespace(publish=events.__setitem__)).check()
    assert len(events["violations"]) == count


def test_a_cancelled_command_is_killed(tmp_path):
    global_options = GlobalOptions("class", tmp_path / "compose.yml", "local", no_color=True, plain=False)
    endless = [sys.executable, "-c", "import threading; open('started', 'w').close(); threading.Event().wait()"]
    with pytest.raises(CommandCancelled):  # `run_program` waits for the process, so this ends only if it was killed
        run_program(global_options, endless, should_cancel=(tmp_path / "started").exists)


def test_the_page_and_the_demo_import_no_file_of_the_project(tmp_path):
    for module in ("secrets", "json"):
        (tmp_path / f"{module}.py").write_text("open('imported', 'w').close()")
    global_options = GlobalOptions("class", tmp_path / "compose.yml", "local", no_color=True, plain=False)
    assert run_votesync(global_options, ["send", "--help"]).returncode == 0
    assert RunningCommand("votesync send --help", tmp_path).finish().exit_code == 0
    assert not (tmp_path / "imported").exists()
