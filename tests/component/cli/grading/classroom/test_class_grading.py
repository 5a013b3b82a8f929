"""Grading again loses no row, and each report agrees with its row."""

import json
import os

import pytest

from votesync_cli.grading.classroom.grading import grade_class
from votesync_cli.output.progress import print_warning

HEADER = "student,outcome,notes"


def grade(directory, folder, **outcomes):
    """Give these students their outcomes, where "Ctrl-C" interrupts. Their note is the `folder`. Return the exit code."""

    def grade_student(submission, result, stop):
        outcome = outcomes[submission.name]
        (result / "report.txt").write_text(outcome, "utf-8")
        if outcome == "Ctrl-C":
            raise KeyboardInterrupt
        return {"outcome": outcome, "notes": folder}

    for student in outcomes:
        (directory / folder / student).mkdir(parents=True, exist_ok=True)
    return grade_class(directory / folder, directory / "grades.csv", HEADER.split(","), grade_student)


def read_table(directory):
    return (directory / "grades.csv").read_text("utf-8-sig").splitlines()


def test_a_late_submission_changes_only_its_own_row(tmp_path):
    grade(tmp_path, "first", al="passes", cy="fails", **{"=di": "fails"})
    rows = [HEADER, "'=di,passes,late", "al,passes,first", "bo,fails,late", "cy,passes,late"]
    assert grade(tmp_path, "late", bo="fails", cy="passes", **{"=di": "passes"}) == 0
    assert read_table(tmp_path) == rows


def test_an_interrupted_student_keeps_the_row_and_the_report(tmp_path):
    grade(tmp_path, "first", al="passes", bo="passes")
    assert grade(tmp_path, "again", al="Ctrl-C") == 130
    assert read_table(tmp_path) == [HEADER, "al,passes,first", "bo,passes,first"]
    assert (tmp_path / "al/report.txt").read_text("utf-8") == "passes"


def test_after_ctrl_c_the_same_command_goes_on_with_the_other_students_only_once(tmp_path):
    assert grade(tmp_path, "class", al="passes", bo="Ctrl-C") == 130
    assert grade(tmp_path, "class", al="fails", bo="passes") == 0
    assert read_table(tmp_path) == [HEADER, "al,passes,class", "bo,passes,class"]
    grade(tmp_path, "class", al="fails", bo="fails")
    assert read_table(tmp_path) == [HEADER, "al,fails,class", "bo,fails,class"]


@pytest.mark.parametrize("change", ["a new submission", "other options", "a deleted table"])
def test_after_ctrl_c_a_student_is_graded_again_if_the_row_may_be_outdated(tmp_path, monkeypatch, change):
    grade(tmp_path, "class", al="passes", bo="Ctrl-C")
    if change == "a new submission":
        (tmp_path / "class/al/node.py").touch()
        os.utime(tmp_path / "class/al/node.py", (4e9, 4e9))
    elif change == "other options":
        monkeypatch.setattr("sys.argv", ["script", "--messages", "5"])
    else:
        (tmp_path / "grades.csv").unlink()
    grade(tmp_path, "class", al="fails", bo="passes")
    assert read_table(tmp_path)[1] == "al,fails,class"


def test_a_failed_attempt_adds_one_note_to_the_earlier_mark(tmp_path):
    grade(tmp_path, "first", al="passes")
    grade(tmp_path, "second", al="not graded")
    row = "al,passes,first This is an earlier result. The latest attempt was not graded: third"
    assert grade(tmp_path, "third", al="not graded") == 1
    assert read_table(tmp_path) == [HEADER, row]
    assert (tmp_path / "al/report.txt").read_text("utf-8") == "passes"


def test_a_warning_about_each_copy_of_a_submission_is_once_in_its_row(tmp_path, capsys):
    def grade_student(submission, result, stop):
        print_warning("Files may be missing.")
        print_warning("Files may be missing.")
        return {"outcome": "fails", "notes": "It hangs."}

    (tmp_path / "class/al").mkdir(parents=True)
    grade_class(tmp_path / "class", tmp_path / "grades.csv", HEADER.split(","), grade_student)
    assert read_table(tmp_path) == [HEADER, "al,fails,It hangs. warning: Files may be missing."]
    assert capsys.readouterr().err == "al: warning: Files may be missing.\n"


@pytest.mark.parametrize("delimiter", ",;\t", ids=["saved in English", "saved in Portuguese", "saved with tabs"])
def test_a_table_from_a_spreadsheet_keeps_the_teachers_cells(tmp_path, delimiter):
    saved = "bonus,student,outcome\r\n=1+1,Inês Sá,fails,ask her\r\n\r\n0,bo\r\n"
    (tmp_path / "grades.csv").write_bytes(saved.replace(",", delimiter).encode())
    rows = ["bonus,student,outcome,,notes", "=1+1,Inês Sá,passes,ask her,late", "0,bo,,,"]
    assert grade(tmp_path, "late", **{"Inês Sá": "passes"}) == 0
    assert [line.split(delimiter) for line in read_table(tmp_path)] == [row.split(",") for row in rows]


@pytest.mark.parametrize(
    "content",
    ["student\nInês\n".encode("cp1252"), b"Lab 3\nstudent\nal\n"],
    ids=["saved in the code page of Windows", "a title above the header"],
)
def test_a_table_that_cannot_be_read_is_left_alone_before_anybody_is_graded(tmp_path, content, capsys):
    (tmp_path / "grades.csv").write_bytes(content)
    assert grade(tmp_path, "late", bo="passes") == 2
    assert (tmp_path / "grades.csv").read_bytes() == content
    assert not (tmp_path / "bo").exists()
    assert "Save it as CSV in UTF-8" in capsys.readouterr().err


def test_a_name_that_is_not_utf8_is_printed_with_an_escape(tmp_path, capsys):
    assert grade(tmp_path, "first", **{"Jo\udce3o": "passes"}) == 0
    assert capsys.readouterr().out == "Jo\\udce3o: passes\n"


def test_a_grading_that_runs_out_of_time_replaces_no_score(tmp_path):
    (tmp_path / "class/al").mkdir(parents=True)
    (tmp_path / "grades.csv").write_text("student,outcome,runs_left,score,notes\nal,passes,0,8,\n", "utf-8")
    cells = {"outcome": "unfinished", "runs_left": 21, "score": "", "notes": "No score."}
    grade_class(tmp_path / "class", tmp_path / "grades.csv", ["student", *cells], lambda *_: cells)
    assert read_table(tmp_path)[1].startswith("al,passes,0,8,This is an earlier result.")


def test_escape_codes_of_a_student_stay_text_in_every_file_and_on_the_console(tmp_path, capsys):
    name = "al\x1b[31m"
    printed = "\x1b]0;title\x07\x9b2J\rok"
    (tmp_path / "class" / name).mkdir(parents=True)
    (tmp_path / "class/list\x1b[2J.pdf").touch()

    def grade_student(submission, result, stop):
        (result / "output.txt").write_bytes(printed.encode() + b"\tvota\xe7\xe3o\r\n")
        (result / "verify.jsonl").write_text(json.dumps([printed], ensure_ascii=False) + "\n", "utf-8")
        print_warning(printed)
        return {"outcome": "not graded", "notes": printed}

    for _ in range(2):  # the second grading has to find the student's row
        grade_class(tmp_path / "class", tmp_path / "grades.csv", HEADER.split(","), grade_student)
    shown = r"\x1b]0;title\x07\x9b2J\rok"
    assert read_table(tmp_path) == [HEADER, rf"al\x1b[31m,not graded,{shown} warning: {shown}"]
    assert (tmp_path / name / "output.txt").read_bytes() == shown.encode() + b"\tvota\xe7\xe3o\r\n"
    row = (tmp_path / name / "verify.jsonl").read_text("ascii")
    assert json.loads(row) == [printed]
    console = "".join(capsys.readouterr())
    assert r"list\x1b[2J.pdf: left out" in console
    assert console.replace("\n", "").isprintable()


def test_a_file_that_the_teacher_has_put_beside_a_report_stays_as_it_is(tmp_path):
    (tmp_path / "al").mkdir()
    (tmp_path / "al/remarks.txt").write_bytes(b"\x1b[1mgood")
    grade(tmp_path, "class", al="passes")
    assert (tmp_path / "al/remarks.txt").read_bytes() == b"\x1b[1mgood"
