"""examples/grade_submissions.py gives each student a row and a report, whatever the submission does."""

import json
import runpy
import shutil
import subprocess
import sys

import psutil
import pytest

from tests.support.cli import ROOT
from tests.support.grading import SCRIPT, grade_folder, submit
from tests.support.waiting import until

# The keys and types that Gradescope's "Autograder Specifications" allow in results.json, as far as they are of use here.
NUMBER = (int, float)
RESULT_KEYS = {"score": NUMBER, "output": str, "output_format": str, "test_output_format": str, "tests": list}
TEST_KEYS = {"score": NUMBER, "max_score": NUMBER, "status": str, "name": str, "output": str}

SUMMARY = {"verdict": "PASS", "reason": "passed", "contract": [], "runs": 1, "runs_left": 0, "sentence": "", "notes": []}


def read_scores(results):
    """Check the format, and return the score of each test."""
    for item, keys in (results, RESULT_KEYS), *((test, TEST_KEYS) for test in results["tests"]):
        assert all(isinstance(value, keys[key]) and not isinstance(value, bool) for key, value in item.items())
    assert results["output_format"] == results["test_output_format"] == "text"  # what a node prints is never read as HTML
    assert all(test["status"] == ("passed" if test["score"] == test["max_score"] else "failed") for test in results["tests"])
    return [test["score"] for test in results["tests"]]


@pytest.mark.long
def test_each_student_gets_an_outcome_and_a_report(tmp_path):
    submit(tmp_path, "Inês Sá", "raft.py")
    submit(tmp_path, "_cy/lab-3", "raft.py")
    submit(tmp_path, "_cy/__MACOSX")
    submit(tmp_path, "bo", "ricart_agrawala.py")
    (submit(tmp_path, "=empty") / "json.py").write_text("raise SystemExit('imported by grade')", "utf-8")
    (tmp_path / "submissions/=empty/node.py").touch()
    done, rows = grade_folder(tmp_path, "--scenario", "dead-node", "--seed", "1", "--timeout", "5")
    outcomes = {student: row["outcome"] for student, row in rows.items()}
    assert (done.returncode, outcomes) == (
        0,
        {"Inês Sá": "PASS", "_cy": "PASS", "bo": "FAIL", "'=empty": "FAIL"},
    )
    assert (rows["Inês Sá"]["minority"], rows["bo"]["minority"]) == ("kept", "broken")
    assert "Not with --scenario dead-node --seed 1" in (tmp_path / "results/bo/report.txt").read_text("utf-8")
    assert list((tmp_path / "results/bo/.votesync/runs").glob("2*"))
    assert not (tmp_path / "submissions/bo/.votesync").exists()


@pytest.mark.long
def test_students_are_graded_at_once_by_the_required_promises(tmp_path):
    submit(tmp_path, "al", "ricart_agrawala.py")
    submit(tmp_path, "bo", "raft.py")
    source = (ROOT / "tests/e2e/local/graded_nodes/faulty_node.py").read_text("utf-8")
    (submit(tmp_path, "cy") / "node.py").write_text(source.replace("sys.argv[1:]", "['only-flock']"), "utf-8")
    options = ["--scenario", "dead-node", "--seed", "1", "--timeout", "5", "--require", "one-writer,no-loss", "--jobs", "3"]
    _, rows = grade_folder(tmp_path, *options)
    assert [(name, row["outcome"], row["missing"]) for name, row in rows.items()] == [
        ("al", "PASS", ""),
        ("bo", "not exercised", "one-writer"),
        ("cy", "not exercised", "one-writer"),
    ]
    assert rows["al"]["minority"] == "broken"
    assert ["never exchanged a message" in row["notes"] for row in rows.values()] == [False, False, True]
    results = json.loads((tmp_path / "results/bo/results.json").read_bytes())
    assert read_scores(results) == [1, 1, 0]
    assert "not exercised: needs ENTER and LEAVE" in results["tests"][2]["output"]


@pytest.mark.parametrize(
    ("changes", "grade", "outcome", "scores"),
    [
        ({}, "kept", ("PASS", "passed"), [1, 1]),
        ({}, "broken", ("FAIL", "broken-rule"), [1, 0]),
        ({}, "not exercised", ("INCONCLUSIVE", "no-evidence"), [1, 0]),
        ({"runs_left": 1}, "kept", ("INCONCLUSIVE", "stopped"), [0, 0]),
        ({"contract": [{"what": "wrong", "lines": []}]}, "kept", ("FAIL", "broken-rule"), [0, 1]),
        ({"reason": "failed-start", "contract": [{"what": "exited", "lines": []}]}, "broken", ("FAIL", "failed-start"), [0, 0]),
    ],
)
def test_only_a_required_promise_that_is_kept_in_a_whole_grading_passes(changes, grade, outcome, scores):
    script = runpy.run_path(str(SCRIPT))
    summary = SUMMARY | {"verdict": "FAIL", "reason": "broken-rule"} | changes
    rows = [{"promise": "order", "means": "", "grade": grade}, {"promise": "minority", "means": "", "grade": "broken"}, summary]
    assert script["decide_outcome"](summary, [grade]) == outcome
    assert read_scores(script["build_gradescope_results"](rows, ["order"], "")) == scores


@pytest.mark.parametrize(
    ("required", "is_silent", "scores"),
    [(["no-loss"], False, [1, 1]), (["no-loss"], True, [1, 0]), ([], True, [1, 1])],
)
def test_nodes_that_never_talk_get_no_point_for_a_required_promise(tmp_path, required, is_silent, scores):
    summary = SUMMARY | {"silent": is_silent}
    rows = [{"promise": "no-loss", "means": "", "grade": "kept"}, summary]
    cells = runpy.run_path(str(SCRIPT))["write_reports"](tmp_path, rows, ["python node.py"], required)
    assert (cells["outcome"], cells["no-loss"], cells["missing"], cells["score"]) == ("PASS", "kept", "", sum(scores))
    results = json.loads((tmp_path / "results.json").read_bytes())
    assert read_scores(results) == scores
    for text in (tmp_path / "report.txt").read_text("utf-8"), results["output"], results["tests"][1]["output"]:
        assert ("No promise earns a point" in text) == (0 in scores)


def test_a_mistyped_promise_is_refused_before_anybody_is_graded(tmp_path):
    done = subprocess.run([sys.executable, SCRIPT, "a", "b", "--require", "one-writter"], cwd=tmp_path, capture_output=True)
    assert (done.returncode, b"one-writer" in done.stderr) == (2, True)


def test_a_promise_that_no_selected_scenario_tests_is_refused_before_anybody_is_graded(tmp_path):
    submit(tmp_path, "al", "raft.py")
    command = [sys.executable, SCRIPT, "submissions", "results", "--require", "no-loss,no-duplicate", "--only", "calm"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode, (tmp_path / "results").exists()) == (2, False)
    for part in "can exercise no-duplicate", "retry, twins", "--only rough includes retry":
        assert part in done.stderr
    assert "no-loss" not in done.stderr


@pytest.mark.parametrize(
    ("promise", "options", "is_refused"),
    [
        ("minority", "", False),
        ("minority", "--only rough", False),
        ("minority", "--only=calm", True),
        ("minority", "--only calm --scenario dead-node", False),
        ("answered", "--scenario dead-node --seed 1", True),
        ("one-writer", "--scenario one-client", True),
        ("recovery", "--engine local --scenario full-disk", False),
        ("recovery", "--engine docker --scenario full-disk", True),
    ],
)
def test_the_options_of_grade_decide_which_promises_can_be_required(promise, options, is_refused):
    explain_untestable = runpy.run_path(str(SCRIPT))["explain_untestable"]
    assert bool(explain_untestable([promise], ["python node.py", *options.split()])) == is_refused


@pytest.mark.parametrize(("option", "choice"), [("--only=clam", "calm"), ("--scenario=dead-nod", "dead-node")])
def test_a_mistyped_level_or_scenario_is_refused_with_the_choices(option, choice, capsys):
    with pytest.raises(SystemExit, match="2"):
        runpy.run_path(str(SCRIPT))["explain_untestable"]([], ["python node.py", option])
    assert choice in capsys.readouterr().err


def test_without_required_promises_only_those_count_that_are_tested_or_broken():
    grades = {"no-loss": "kept", "one-writer": "not exercised", "no-duplicate": "broken", "minority": "not exercised"}
    counted = runpy.run_path(str(SCRIPT))["list_counted_promises"](grades, ["python node.py", "--only", "calm"])
    assert counted == ["no-loss", "one-writer", "no-duplicate"]


def read_reason(directory):
    """Return why the student `al` was not graded."""
    results = json.loads((directory / "results/al/results.json").read_bytes())
    assert (results["score"], results["output_format"]) == (0, "text")
    return results["output"]


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (["--nodes", "2"], "from 3 to 16"),
        (["--minutes", "0"], "within the time limit"),
        (["--command", "'"], "No closing quotation"),
        (["--user", "no-such-student"], "no such user"),
    ],
)
def test_an_error_of_grade_is_not_held_against_the_student_and_its_reason_is_in_the_results(tmp_path, options, reason):
    submit(tmp_path, "al", "raft.py")
    done, rows = grade_folder(tmp_path, *options)
    assert (done.returncode, rows["al"]["outcome"]) == (1, "not graded")
    assert reason in read_reason(tmp_path)
    assert reason in done.stderr


@pytest.mark.parametrize(("kills_script", "reason"), [(False, "killed by signal 9"), (True, "stopped before it had a result")])
def test_there_are_results_after_a_kill(tmp_path, kills_script, reason):
    submit(tmp_path, "al")
    command = [sys.executable, SCRIPT, "submissions", "results", "--engine", "local"]
    with psutil.Popen(command, cwd=tmp_path) as script:
        until(script.children, "`grade` to start")
        (grading,) = script.children()
        if kills_script:
            script.kill()
        grading.kill()
    assert reason in read_reason(tmp_path)


def test_every_entry_gets_a_row_or_a_message(tmp_path):
    submit(tmp_path, "_eve/lab/src", "raft.py").joinpath("requirements.txt").touch()
    submit(tmp_path, ".al")
    submit(tmp_path, "__MACOSX")
    submit(tmp_path, "bo")
    (tmp_path / "submissions" / "bo.zip").touch()
    (tmp_path / "submissions" / "_eve.zip").touch()
    done, rows = grade_folder(tmp_path, "--nodes", "2")
    assert list(rows) == [".al", "_eve", "bo"]
    assert "bo.zip cannot be unpacked" in rows["bo"]["notes"]
    assert (tmp_path / "results/bo/progress.txt").exists()  # the autograder prints it
    for part in "__MACOSX: left out", "_eve.zip: left out", "_eve: the program is in lab/src", "_eve: requirements.txt":
        assert part in done.stdout


def test_a_mark_is_about_the_program_and_not_about_its_packing(tmp_path):
    source = submit(tmp_path / "packed", "src", "ricart_agrawala.py")
    (source / "run.sh").write_bytes(b"#!/bin/sh\r\nexec python node.py\r\n")
    submit(tmp_path / "packed", "report")
    shutil.make_archive(submit(tmp_path, "al") / "lab", "zip", source.parent)
    submit(tmp_path, "bo", "ricart_agrawala.py")
    (submit(tmp_path, "cy") / "run.sh").write_bytes(b"#!/bin/sh\nexit 1\n")
    _, rows = grade_folder(tmp_path, "--command", "./run.sh", "--scenario", "one-client", "--seed", "1")
    marks = [(row["outcome"], row["score"]) for row in rows.values()]
    assert marks == [("PASS", "5"), ("not graded", ""), ("FAIL", "0")]
    assert "The submission has node.py." in rows["bo"]["notes"]
    for text in rows["al"]["notes"], (tmp_path / "results/al/report.txt").read_text("utf-8"):
        assert "the folder 'lab.zip-unpacked/src' was graded" in text


@pytest.mark.parametrize("grade", ["kept", "broken"])
def test_a_grading_that_reaches_the_time_limit_has_no_score_and_only_the_teacher_is_told_the_option(tmp_path, grade):
    summary = SUMMARY | {"verdict": "INCONCLUSIVE", "reason": "stopped", "runs_left": 21, "reached_minutes": 15}
    rows = [{"promise": "no-loss", "means": "", "grade": grade}, summary]
    cells = runpy.run_path(str(SCRIPT))["write_reports"](tmp_path, rows, ["python node.py"], ["no-loss"])
    report = (tmp_path / "report.txt").read_text("utf-8")
    assert cells["score"] == ""
    assert "Score:" not in report
    for text in cells["notes"], cells["headline"], report, (tmp_path / "results.json").read_text("utf-8"):
        assert "the time limit of 15 minutes with 21 runs left" in text
        assert ("--minutes" in text) == (text == cells["notes"])


def test_a_report_says_which_promises_count_and_how_to_repeat_the_grading(tmp_path):
    summary = SUMMARY | {"silent": False}
    rows = [
        {"promise": "order", "means": "Sorted", "grade": "broken"},
        {"promise": "no-loss", "means": "Whole", "grade": "kept"},
    ]
    runpy.run_path(str(SCRIPT))["write_reports"](tmp_path, [*rows, summary], ["python node.py", "--only", "calm"], ["no-loss"])
    report = (tmp_path / "report.txt").read_text("utf-8")
    assert "kept           Whole\n\nThe assignment does not require these promises:\nbroken         Sorted\n" in report
    assert "no-loss" not in report
    assert report.endswith("  votesync grade 'python node.py' --only calm\n")
