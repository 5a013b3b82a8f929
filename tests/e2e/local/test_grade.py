"""`votesync grade` on real clusters: votesync's own node keeps everything, and each classic mistake is found."""

import json
import shlex

import pytest

from tests.cli import ROOT, votesync

NAIVE = shlex.join(["python", f"{ROOT}/examples/nodes/naive.py"])


def graded(directory, *words, code):
    """What one run says of the promises that it exercised."""
    lines = votesync(directory, "--json", "grade", *words, code=code).stdout.splitlines()
    rows = [row for row in map(json.loads, lines) if "scenario" in row and row["grade"] != "not exercised"]
    return {row["promise"]: row for row in rows}


@pytest.mark.long
def test_the_own_node_survives_dead_writers(tmp_path):
    grades = graded(tmp_path, "--scenario", "dead-writer", "--seed", "1", code=0)
    assert {row["grade"] for row in grades.values()} == {"kept"}
    assert {"minority", "recovery", "no-loss", "one-writer"} <= set(grades)


def test_an_answer_before_the_message_is_written_is_found(tmp_path):
    grades = graded(tmp_path, NAIVE, "--scenario", "one-client", "--seed", "1", "--junit", "grade.xml", code=1)
    assert {promise for promise, row in grades.items() if row["grade"] == "broken"} == {"no-loss"}
    assert {"sent", "answered"} <= {line["kind"] for line in grades["no-loss"]["counterexample"]["lines"]}
    assert '<testcase classname="no-loss" name="one-client"' in (tmp_path / "grade.xml").read_text("utf-8")


@pytest.mark.long
@pytest.mark.parametrize(("scenario", "promise"), [("equal-times", "answered"), ("dead-node", "minority")])
def test_a_node_that_waits_for_ever_is_found_though_it_answers_at_once(tmp_path, scenario, promise):
    grades = graded(tmp_path, NAIVE, "--scenario", scenario, "--seed", "1", code=1)
    assert grades[promise]["grade"] == "broken"


def test_a_command_needs_no_quotes_and_its_runs_are_counted(tmp_path):
    done = votesync(tmp_path, "grade", *shlex.split(NAIVE), "--scenario", "one-client", "--seed", "1", code=1)
    assert "  1 of 1  one-client, seed 1: breaks no-loss\n" in done.stderr
    assert f"`{NAIVE}` keeps " in done.stdout


@pytest.mark.parametrize(("words", "error"), [(["--scenario", "dead-nod"], "Choose dead-node"), (["'"], "is not a command")])
def test_what_cannot_be_graded_is_said(tmp_path, words, error):
    assert error in votesync(tmp_path, "grade", *words, code=2).stderr
