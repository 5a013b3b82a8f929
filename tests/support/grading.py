"""Grades one node with `votesync grade`, or a folder of submissions with examples/grade_submissions.py."""

import csv
import json
import shutil
import subprocess
import sys

from tests.support.cli import ROOT, votesync


def graded(directory, node, scenario, *words, code):
    """Return the grade of each promise in one run, the counterexamples and breaches of the contract, and the last row."""
    command = ["--json", "grade", *filter(None, [node]), "--scenario", scenario, "--seed", "1", *words]
    done = votesync(directory, *command, code=code)
    assert done.stdout, done.stderr
    *rows, total = map(json.loads, done.stdout.splitlines())
    grades = {row["promise"]: row["grade"] for row in rows if "means" in row}
    stories = {row["promise"]: row["counterexample"] for row in rows if "counterexample" in row}
    if total["contract"]:
        stories["contract"] = total["contract"][0]
    return grades, {name: json.dumps(story).replace('\\"', '"') for name, story in stories.items()}, total


SCRIPT = ROOT / "examples" / "grade_submissions.py"


def grade_folder(directory, *options):
    command = [sys.executable, SCRIPT, "submissions", "results", "--engine", "local", *options]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    with (directory / "results" / "grades.csv").open(encoding="utf-8-sig", newline="") as file:
        return done, {row["student"]: row for row in csv.DictReader(file)}


def submit(directory, student, example=None):
    folder = directory / "submissions" / student
    folder.mkdir(parents=True)
    if example:
        shutil.copy(ROOT / "examples" / "nodes" / example, folder / "node.py")
    return folder
