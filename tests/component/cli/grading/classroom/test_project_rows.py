"""examples/check_projects.py repeats the results of `votesync test` in its table and its feedback."""

import os
import runpy

import pytest

from tests.support.cli import ROOT
from votesync_cli.errors import UsageError
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Code, Finding, Question, Reply, Step

SCRIPT = runpy.run_path(str(ROOT / "examples/check_projects.py"))
Run = SCRIPT["Run"]
UNTESTED_LOCK = Finding(Question.WRITERS, Code.NO_EVIDENCE, "two writers show only in the test with slow nodes")
TWO_WRITERS = Finding(Question.WRITERS, Code.TWO_WRITERS, "b wrote too")
CRASH = Finding(Question.RUNS, Code.CRASH, "node3 crashed")
UNSORTED = Finding.of_broken_rule("order", "a round is not sorted")
STILL_RUNNING = Finding(Question.RUNS, Code.STILL_RUNNING, "client is still running")
TOO_FEW_WRITES = Finding(Question.WRITERS, Code.TOO_LITTLE_LOAD, "only 1 write could be tested")
LOSS = Finding(Question.MESSAGES, Code.MISSING_MESSAGES, "the nodes wrote 29 messages, and 30 were expected")


def build_run(findings, needs, command):
    """Return a run in which each question without a finding has the answer yes."""
    passes = [Finding(question, Code.PASSED, "it holds") for question in Question]
    return Run(decide([*findings, *passes], needs, dict.fromkeys(Step, f"To repeat this run:\n  {command}")).to_json())


def calm_run(*findings):
    return build_run([*findings, UNTESTED_LOCK], [Question.RUNS, Question.MESSAGES], "votesync test")


def slow_run(*findings):
    return build_run(findings, [Question.RUNS, Question.WRITERS], "votesync test --seed 1")


def failed_start(error):
    return calm_run(Finding(Question.RUNS, Code.FAILED_START, "it failed"))._replace(details=[error])


def write_feedback(directory, calm, slow=None):
    """Return the cells of the table, and the text of feedback.txt."""
    cells = SCRIPT["write_feedback"](directory, calm, slow)
    return cells, (directory / "feedback.txt").read_text("utf-8")


def test_the_script_has_the_questions_and_the_answers_of_verify():
    assert SCRIPT["COLUMNS"][-5:] == ("keeps_running", "every_message", "one_writer", "earliest_first", "format")
    assert set(SCRIPT["ANSWERS"]) == set(Reply)


def test_the_feedback_of_a_pass_is_the_result_and_the_five_answers(tmp_path):
    assert write_feedback(tmp_path, calm_run())[1].splitlines() == [
        "PASS: it holds.",
        "",
        "Starts and runs? Yes: it holds.",
        "Every message, once? Yes: it holds.",
        "One writer at a time? Not tested: two writers show only in the test with slow nodes.",
        "Earliest time first? Yes: it holds.",
        "Assignment's format? Yes: it holds.",
    ]


@pytest.mark.parametrize(
    ("slow", "result", "reason"),
    [
        pytest.param(slow_run(), "PASS", "passed", id="the lock works"),
        pytest.param(slow_run(TWO_WRITERS), "FAIL", "two-writers", id="two nodes write at once"),
        pytest.param(slow_run(TOO_FEW_WRITES), "INCONCLUSIVE", "too-little-load", id="the clients were too quick"),
        pytest.param(Run.without_result(OSError("Docker has stopped.")), "not graded", "", id="Docker has stopped"),
    ],
)
def test_the_table_the_feedback_and_the_console_have_the_result_of_each_run(tmp_path, slow, result, reason):
    cells, feedback = write_feedback(tmp_path, calm_run(), slow)
    assert (cells["outcome"], cells["reason"]) == ("PASS", "passed")
    assert (cells["under_pauses"], cells["reason_under_pauses"]) == (result, reason)
    assert cells["headline"] == f"PASS (with slow nodes: {result})"
    sentences = ["Without delays: PASS: it holds.", f"With slow nodes: {slow.row['sentence']}"]
    assert feedback.splitlines()[:2] == sentences
    assert cells["notes"].startswith(" ".join(sentences))


@pytest.mark.parametrize(
    ("calm", "slow", "answers"),
    [
        pytest.param(calm_run(), slow_run(TWO_WRITERS), "yes, yes, no, yes, yes", id="only slow nodes write at once"),
        pytest.param(calm_run(), slow_run(CRASH), "no, yes, yes, yes, yes", id="only a slow node crashes"),
        pytest.param(calm_run(LOSS), slow_run(), "yes, no, yes, yes, yes", id="a correct lock beside a lost message"),
        pytest.param(calm_run(), slow_run(STILL_RUNNING), "yes, yes, yes, yes, yes", id="the second run is cut short"),
        pytest.param(calm_run(STILL_RUNNING), slow_run(), "not tested, yes, yes, yes, yes", id="the first run is cut short"),
    ],
)
def test_the_table_has_the_answer_of_the_run_that_says_more(tmp_path, calm, slow, answers):
    cells, _ = write_feedback(tmp_path, calm, slow)
    assert ", ".join(cells[question] for question in Question) == answers


def test_the_feedback_has_the_failures_of_both_runs_and_both_commands(tmp_path):
    lines = write_feedback(tmp_path, calm_run(UNSORTED), slow_run(TWO_WRITERS))[1].splitlines()
    assert "Earliest time first? No: a round is not sorted." in lines
    assert "One writer at a time? No: with slow nodes, b wrote too." in lines
    assert [line for line in lines if line.startswith("  votesync")] == ["  votesync test", "  votesync test --seed 1"]


def test_the_feedback_has_the_output_of_a_failed_build_as_text(tmp_path):
    error = "  build | \x1b[31merror\x1b[0m: no `;`\x1b[2J\nThe build failed.\nSee above."
    cells, feedback = write_feedback(tmp_path, failed_start(error))
    assert (cells["outcome"], cells["reason"], cells["keeps_running"]) == ("FAIL", "failed-start", "no")
    assert "  build | error: no `;`\\x1b[2J\nThe build failed.\nSee above.\n" in feedback


def test_a_long_error_keeps_its_beginning_and_its_end(tmp_path):
    error = "\n".join(["The build has failed.", *["step " * 50] * 40, "No such package."])
    lines = write_feedback(tmp_path, failed_start(error))[1].splitlines()
    assert len(lines) == 52
    assert {"The build has failed.", "No such package.", "  votesync test"} <= set(lines)


@pytest.mark.parametrize(("of_teacher", "image"), [("", "python:3.15-slim"), ("teachers", "teachers")])
def test_a_submission_does_not_choose_the_image_that_holds_the_lease(tmp_path, monkeypatch, of_teacher, image):
    monkeypatch.setenv("VOTESYNC_BASE_IMAGE", of_teacher)
    if not of_teacher:
        monkeypatch.delenv("VOTESYNC_BASE_IMAGE")
    (tmp_path / ".env").write_text("VOTESYNC_BASE_IMAGE=students\n", "utf-8")
    node = "{image: any, volumes: ['./shared_data:/shared']}"
    (tmp_path / "compose.yml").write_text(f"services: {{a: {node}, b: {node}}}", "utf-8")

    def refuse(project, _settings):
        raise UsageError(project.python_image, "")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "environ", dict(os.environ))
    monkeypatch.setitem(SCRIPT["run_project"].__globals__, "run_solution", refuse)
    monkeypatch.setitem(SCRIPT["run_project"].__globals__, "read_config", dict)
    calm, _ = SCRIPT["run_project"](tmp_path, tmp_path, None)
    assert calm.row["sentence"].split()[-1] == image
