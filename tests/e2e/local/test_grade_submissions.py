"""examples/grade_submissions.py gives each student a row and a report, whatever the submission does."""

import csv
import shutil
import subprocess
import sys

import pytest

from tests.support.cli import ROOT


def grade_folder(directory, *options):
    script = ROOT / "examples" / "grade_submissions.py"
    command = [sys.executable, script, "submissions", "results", "--engine", "local", *options]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    with (directory / "results" / "grades.csv").open(encoding="utf-8-sig", newline="") as file:
        return done, {row["student"]: row for row in csv.DictReader(file)}


def submit(directory, student, example=None):
    folder = directory / "submissions" / student
    folder.mkdir(parents=True)
    if example:
        shutil.copy(ROOT / "examples" / "nodes" / example, folder / "node.py")
    return folder


@pytest.mark.long
def test_each_student_gets_an_outcome_and_a_report(tmp_path):
    submit(tmp_path, "Inês Sá", "raft.py")
    submit(tmp_path, "_cy/lab-3", "raft.py")
    submit(tmp_path, "_cy/__MACOSX")
    submit(tmp_path, "bo", "ricart_agrawala.py")
    (submit(tmp_path, "=empty") / "json.py").write_text("raise SystemExit('imported by grade')", "utf-8")
    done, rows = grade_folder(tmp_path, "--scenario", "dead-node", "--seed", "1", "--timeout", "5")
    outcomes = {student: row["outcome"] for student, row in rows.items()}
    assert (done.returncode, outcomes) == (
        0,
        {"Inês Sá": "passes", "_cy": "passes", "bo": "breaks a promise", "'=empty": "does not start"},
    )
    assert (rows["Inês Sá"]["minority"], rows["bo"]["minority"]) == ("kept", "broken")
    assert "Not with --scenario dead-node --seed 1" in (tmp_path / "results/bo/report.txt").read_text("utf-8")
    assert list((tmp_path / "results/bo/.votesync/runs").glob("2*"))
    assert not (tmp_path / "submissions/bo/.votesync").exists()


def test_an_error_of_grade_is_not_held_against_the_student(tmp_path):
    submit(tmp_path, "al", "raft.py")
    done, rows = grade_folder(tmp_path, "--nodes", "2")
    assert (done.returncode, rows["al"]["outcome"]) == (1, "not graded")


def test_every_entry_gets_a_row_or_a_message(tmp_path):
    submit(tmp_path, "_eve/lab/src", "raft.py").joinpath("requirements.txt").touch()
    submit(tmp_path, ".al")
    submit(tmp_path, "__MACOSX")
    (tmp_path / "submissions" / "bo.zip").touch()
    done, rows = grade_folder(tmp_path, "--nodes", "2")
    assert list(rows) == [".al", "_eve"]
    for part in "__MACOSX: left out", "bo.zip: left out", "_eve: the program is in lab/src", "_eve: requirements.txt":
        assert part in done.stdout
