"""What is said, and kept with the run, when a file of the user's own has stopped growing while the nodes still run."""

import json
import os
import time
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import start_project
from tests.support.stored_verdicts import store_observations
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.reading.finders import find_project_evidence, find_recorded_evidence
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run
from votesync_cli.operations.verification import check_run
from votesync_cli.verify.finding import Code, Finding, Question
from votesync_cli.verify.result.stored_facts import ChaosFacts
from votesync_cli.views.timeline.page import describe_verdict

COMPOSE = "services:\n" + "".join(f"  {name}: {{image: peer, volumes: [./shared_data:/data]}}\n" for name in "ab")
TOP = ["Traceback (most recent call last):", '  File "/peer.py", line 9, in <module>']
DIED = [*TOP, "    main()", '  File "/peer.py", line 5, in main', "KeyError: 'peer'"]
HANDLED = [TOP[0], *DIED[3:]]
NODE_JS = ["/peer.js:1", "", "TypeError [ERR_INVALID_ARG_TYPE]: not a string", "    at main (/peer.js:1:8)"]
JAVA = ["java.lang.IllegalStateException: no lock", "\tat Peer.main(Peer.java:5)"]
GO_STACK = ["", "goroutine 1 [running]:", "main.main()", "\t/peer.go:5 +0x1d"]
ONE_WRITER = Finding(Question.WRITERS, Code.PASSED, "no second node wrote")
SLOW = ChaosFacts("stalled", "delay", 5, findings=(ONE_WRITER,), tested_writes=5, delays_writes=True)


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Two nodes without clients, whose last write was 100 seconds ago."""
    (tmp_path / ".env").write_text("VOTESYNC_OUTPUT=shared_data/visits.log\n", "utf-8")
    engine = start_project(tmp_path, monkeypatch, COMPOSE)
    recorder.ensure_open_run(engine.project, engine.name)
    engine.project.output.write_bytes(b"a\nb\na\nb\na\n")
    os.utime(engine.project.output, (time.time() - 100,) * 2)
    return engine


def print_lines(lab, lines, seconds_after_write=1):
    moment = lab.project.output.stat().st_mtime + seconds_after_write
    lab.printed["a"] = lines
    lab.logs = lambda _, names, **__: [LogLine("a", line, moment) for line in lines if "a" in names]


def read_json(lab, *words, code=3):
    done = votesync(lab.project.directory, *words, "--json", code=code, quotes_errors=True)
    return json.loads(done.stdout.splitlines()[-1])


def end_slow_test(lab, messages=None, **facts):
    checked = check_run(find_project_evidence(lab.project, lab))
    return conclude_run(checked, Request(messages, is_read_only=True), test=replace(SLOW, **facts)).conclusion


@pytest.mark.parametrize(
    "lines",
    [
        pytest.param(DIED, id="Python's main thread"),
        pytest.param([*DIED, *["b asks for the lock"] * 20], id="its server thread prints on"),
        pytest.param([*NODE_JS, "", "Node.js v20.20.2", "[nodemon] app crashed"], id="Node.js under a watcher"),
        pytest.param([f'Exception in thread "main" {JAVA[0]}', JAVA[1]], id="Java's main thread"),
        pytest.param(["panic: assignment to entry in nil map", *GO_STACK], id="a panic of Go under a shell"),
        pytest.param(["fatal error: concurrent map writes", *GO_STACK], id="Go's runtime under a shell"),
    ],
)
def test_an_uncaught_error_after_the_last_write_is_a_finding(lab, lines):
    print_lines(lab, lines)
    assert read_json(lab, "verify")["reason"] == "traceback"


@pytest.mark.parametrize(
    "lines",
    [
        pytest.param(HANDLED, id="a function has handled it"),
        pytest.param([*TOP, "KeyError: 1", *TOP, "KeyError: 2"], id="it has survived the same error before"),
        pytest.param([*TOP, "ConnectionResetError: [Errno 104]"], id="a peer has left at the end"),
        pytest.param(NODE_JS, id="console.error in Node.js"),
        pytest.param(JAVA, id="printStackTrace in Java"),
        pytest.param(["Error: no peer", *GO_STACK], id="debug.PrintStack in Go"),
    ],
)
def test_an_error_that_may_have_been_handled_is_no_finding(lab, lines):
    print_lines(lab, lines)
    assert read_json(lab, "verify")["reason"] == "done-or-hangs"


def test_an_error_before_the_last_write_is_a_doubt_until_the_file_is_known_to_be_whole(lab):
    print_lines(lab, DIED, seconds_after_write=-1)
    assert "it is not known whether a still wrote" in read_json(lab, "verify")["answers"][0]["evidence"]
    assert read_json(lab, "verify", "--messages", "5")["answers"][0]["answer"] == "yes"


@pytest.mark.parametrize(
    ("state", "code", "runs"),
    [
        pytest.param("exited", 0, "yes", id="it has finished"),
        pytest.param("restarting", 0, "yes", id="restart: always after a success"),
        pytest.param("restarting", 1, "no", id="restart: always after a crash"),
    ],
)
def test_an_exit_with_0_is_no_crash(lab, state, code, runs):
    print_lines(lab, DIED)
    lab.change_all(state=state, exit_code=code, may_finish=True)
    assert read_json(lab, "verify", code=code or 3)["answers"][0]["answer"] == runs


def test_up_does_not_wait_for_nodes_that_are_restarted_after_a_success(lab):
    lab.change_all(state="restarting", exit_code=0)
    nodes = StartMonitor(lab, lab.project, deadline=time.monotonic() + 60).wait_until_ready()
    assert [node.service for node in nodes] == ["a", "b"]


def test_a_terminal_shows_the_traceback_and_the_last_line_of_each_node_as_text(lab):
    print_lines(lab, [*DIED, "\x1b[2Jwaiting"])
    said = lab.run("verify", "--no-color", code=3, is_terminal=True)
    assert 'a | File "/peer.py", line 5, in main' in said
    assert r"NODE LAST LINE a \x1b[2Jwaiting b -" in said
    assert "a printed a traceback, and has not written since (KeyError: 'peer')" in said


def test_a_pipe_ends_with_the_doubt_and_the_test_that_decides_it(lab):
    assert votesync(lab.project.directory, "verify", code=3).stdout.splitlines()[-4:] == [
        "INCONCLUSIVE: the nodes wrote 5 lines, and then stopped.",
        "Test whether one node writes at a time:",
        "  votesync down",
        "  votesync chaos --kinds slow",
    ]


def test_the_slow_test_counts_the_writes_and_passes_only_with_their_number(lab):
    conclusion = end_slow_test(lab, writes_by_node={"a": 3})
    assert conclusion.reason == "done-or-hangs"
    assert [node.writes for node in conclusion.idle_nodes] == ["3 or more", "0 or more"]
    assert end_slow_test(lab, 5).result == "PASS"


@pytest.mark.parametrize(("seconds_after_error", "reason"), [(-1, "traceback"), (1, "done-or-hangs")])
def test_if_every_write_was_seen_only_the_node_s_own_last_write_counts(lab, seconds_after_error, reason):
    print_lines(lab, DIED, seconds_after_write=-10)
    last_writes = {"a": lab.project.output.stat().st_mtime - 10 + seconds_after_error}
    assert end_slow_test(lab, last_write_by_node=last_writes).reason == reason


def test_the_run_keeps_its_conclusion_for_every_display(lab):
    sentence = "INCONCLUSIVE: a printed a traceback, and has not written since (KeyError: 'peer')."
    print_lines(lab, DIED)
    lab.run("verify", code=3)
    path = store.current_run(lab.project).path
    lab.remove_all()
    assert read_json(lab, "verify")["sentence"] == sentence
    assert read_json(lab, "verify", "--run", "latest")["sentence"] == sentence
    lab.run("report", "--run", "latest", "--markdown", "run.md")
    assert sentence in (lab.project.directory / "run.md").read_text("utf-8").replace("**", "")
    assert "verdict INCONCLUSIVE, by verify" in lab.run("runs", "show")
    listed = read_json(lab, "runs", code=0)
    assert (listed["verdict"], listed["reason"]) == ("INCONCLUSIVE", "traceback")
    on_page = describe_verdict(find_recorded_evidence(path).read_result())
    assert (on_page["verdict"], on_page["text"]) == ("INCONCLUSIVE", sentence)


def pass_slow_test(lab):
    """Store what a test keeps that has seen one writer at a time, and has left the nodes running."""
    store_observations(store.current_run(lab.project).path, ONE_WRITER, turns=5)


@pytest.mark.parametrize("has_one_finished", [False, True], ids=["both nodes run", "one has finished"])
def test_a_stop_after_a_passed_test_is_a_doubt_that_the_number_of_lines_decides_also_after_down(lab, has_one_finished):
    pass_slow_test(lab)
    if has_one_finished:
        lab.change("a", state="exited", exit_code=0, may_finish=True)
    totals = read_json(lab, "verify")
    assert totals["reason"] == "done-or-hangs"
    assert totals["next_step"] == "If that is all, run:\n  votesync verify --messages 5"
    lab.remove_all()
    assert read_json(lab, "verify", "--run", "latest")["reason"] == "done-or-hangs"
    assert read_json(lab, "verify", "--messages", "8", code=1)["reason"] == "hang"
    assert read_json(lab, "verify", "--messages", "5", code=0)["reason"] == "passed"


@pytest.mark.parametrize(("exit_code", "code", "reason"), [(137, 3, "killed"), (143, 3, "killed"), (1, 1, "crash")])
def test_a_crash_after_a_passed_test_fails_and_a_signal_from_elsewhere_is_a_doubt(lab, exit_code, code, reason):
    pass_slow_test(lab)
    lab.end(0, exit_code)
    assert read_json(lab, "verify", "--messages", "5", code=code)["reason"] == reason


def test_a_crash_after_a_passed_test_is_kept_when_compose_removes_the_containers(lab):
    pass_slow_test(lab)
    lab.end(0, 1)
    lab.run("verify", code=1)
    lab.services.clear()
    lab.project.output.write_bytes(b"a\nb\n" * 4)  # the other node wrote until it was removed
    assert [read_json(lab, "verify", "--messages", "8", code=1)["reason"] for _ in range(2)] == ["crash"] * 2


@pytest.mark.parametrize("damaged", [7, {"answers": 7}, {"answers": [], "reason": "new"}])
def test_a_damaged_conclusion_is_no_verdict_and_the_next_check_replaces_it(lab, damaged):
    lab.run("verify", code=3)
    file = store.current_run(lab.project).path / store.VERDICT
    file.write_text(json.dumps(store.read_json(file) | {"conclusion": damaged}), "utf-8")
    assert "verdict none" in lab.run("runs", "show")
    lab.run("verify", code=3)
    assert "verdict INCONCLUSIVE, by verify" in lab.run("runs", "show")
