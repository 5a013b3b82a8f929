"""The commands that `votesync live` runs, and what its page says when `verify` gives no verdict."""

import asyncio
import json
import re
import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

from tests.support.waiting import until
from votesync_cli.demo.process import RunningCommand
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live import checker as checker_module
from votesync_cli.live.checker import FileChecker
from votesync_cli.live.feed import RoundFeed
from votesync_cli.live.hub import EventHub
from votesync_cli.live.runner import CommandCancelled, run_program, run_votesync
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Code, Finding, Question


def make_output(code, *rules, next_step=""):
    """Return what `verify --json` gives for this finding."""
    conclusion = decide([Finding(Question.RUNS, code, "the reason")], [Question.RUNS])._replace(next_step=next_step)
    text = "\n".join(map(json.dumps, [*rules, conclusion.to_json()]))
    return subprocess.CompletedProcess([], conclusion.result.exit_code, text, "")


PASSED = make_output(Code.PASSED)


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
def test_a_check_without_a_verdict_is_not_green_and_the_next_one_counts(watcher, failure, reason):
    outcomes = [PASSED, failure, PASSED]

    def run_verify():
        outcome = outcomes.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    hub = EventHub()
    checker = FileChecker(run_verify, watcher, hub)
    proofs = []
    while outcomes:
        checker.check()
        proofs.append(read_proof(hub))
    assert [proof["verdict"] for proof in proofs] == ["PASS", "", "PASS"]
    assert proofs[1]["text"].startswith(reason)


@pytest.fixture
def watcher(tmp_path):
    """A quiet cluster whose file never changes."""
    watcher = SimpleNamespace(
        feed=RoundFeed(lambda *_: []),
        project=SimpleNamespace(directory=tmp_path, output=tmp_path / "output.txt"),
        stopped=threading.Event(),
        service_states={"node": ("running", None, 0)},
        log_filter=SimpleNamespace(is_measured=True),
        is_busy=lambda: False,
    )
    yield watcher
    watcher.stopped.set()


def start_checker(watcher, outputs):
    """Let `verify` give the last of these outputs, and return the list that gets each published result."""
    shown = []
    hub = SimpleNamespace(publish=lambda name, content: name == "proof" and shown.append(content["verdict"]))
    FileChecker(lambda: outputs[-1], watcher, hub).start()
    until(lambda: shown == ["PASS"], "the first result")
    return shown


@pytest.mark.parametrize("content", ["", "a line"])
def test_a_result_changes_although_the_file_and_the_processes_do_not(watcher, monkeypatch, content):
    monkeypatch.setattr(checker_module, "MIN_PAUSE", 0)
    watcher.project.output.write_text(content, "utf-8")
    outputs = [PASSED]
    shown = start_checker(watcher, outputs)
    outputs.append(make_output(Code.TRACEBACK))
    until(lambda: shown == ["PASS", "INCONCLUSIVE"], "the next result")


def test_a_pass_is_withdrawn_when_a_node_ends_even_if_no_check_is_due(watcher, monkeypatch):
    monkeypatch.setattr(checker_module, "MIN_PAUSE", 10**6)
    shown = start_checker(watcher, [PASSED])
    watcher.service_states = {"node": ("exited", 4, 0)}
    until(lambda: shown == ["PASS", ""], "the result to be out of date")


@pytest.mark.parametrize(("code", "count"), [(Code.BROKEN_RULE, 1), (Code.OTHER_FORMAT, 0), (Code.HANG, 0)])
def test_a_rule_that_fails_is_a_broken_promise_only_if_it_is_a_finding(watcher, code, count):
    done = make_output(code, {"rule": "complete", "status": "FAIL", "detail": "no separator"})
    events = {}
    FileChecker(lambda: done, watcher, SimpleNamespace(publish=events.__setitem__)).check()
    assert len(events["violations"]) == count


def test_the_next_step_does_not_show_guests_where_the_project_is(watcher, tmp_path):
    done = make_output(Code.STILL_RUNNING, next_step=f"Wait:\n  votesync wait --file {tmp_path / 'compose.yml'}")
    hub = EventHub()
    FileChecker(lambda: done, watcher, hub).check()
    assert read_proof(hub)["nextStep"] == "Wait:\n  votesync wait --file compose.yml"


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
