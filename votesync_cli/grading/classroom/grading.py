"""Grades the students of a class with a script's function, and keeps their rows and their reports in agreement."""

import json
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from threading import Event
from typing import Any

from node_runtime.file_system import is_same_path
from votesync_cli.errors import Interrupted, UsageError, VotesyncError
from votesync_cli.grading.classroom.folders import is_empty_folder, name_student
from votesync_cli.grading.classroom.resumption import GradedStudents
from votesync_cli.grading.classroom.table import ClassTable
from votesync_cli.output.escapes import escape_codes, escape_text
from votesync_cli.output.progress import print_progress, redirect_warnings
from votesync_cli.support.debug_log import log_suppressed_error

NOT_GRADED = "not graded"
_EARLIER_RESULT = "This is an earlier result. The latest attempt was not graded:"
# All but tabs, line ends and bytes that are not UTF-8, so that a copy of a student's file keeps its lines and its encoding.
_TEXT_IN_LINE = re.compile(r"(?:[^\t\r\n\udc80-\udcff]|\r(?!\n))+")
_CODES_IN_JSON = re.compile(r"[\x7f-\x9f]")  # JSON has to escape only the control characters below these

# Takes a submission, the folder for its reports, and an event that Ctrl-C sets. Returns the cells, with `outcome` and `notes`.
# The console shows the cell `headline`, if there is one, in place of the outcome.
GradeStudent = Callable[[Path, Path, Event], Mapping[str, Any]]


def grade_class(submissions: Path, table: Path, columns: Sequence[str], grade_student: GradeStudent, jobs: int = 1) -> int:
    """Grade each submission into a folder beside the CSV file `table`, and return the exit code of the script."""
    try:
        students = _list_students(submissions.resolve(), table.parent)
        rows = ClassTable.read(table, columns)  # an unreadable table has to fail before anybody is graded
        graded = GradedStudents(table, sys.argv[1:])
        done = [name for name, path in students.items() if _has_mark(rows.get_cells(name)) and graded.has_graded(name, path)]
        if done:
            _print_remark(f"The last grading was interrupted. These keep the rows that it gave them: {', '.join(done)}.")
        students = {name: path for name, path in students.items() if name not in done}
        are_all_graded = _grade_students(students, table, columns, grade_student, jobs, graded)
        graded.forget_students()
    except VotesyncError as error:
        _print_remark(f"{error.message} {error.hint}")
        return error.exit_code
    except KeyboardInterrupt:
        log_suppressed_error()
        print_progress("Stopped. The students who were not finished keep their earlier rows and reports.")
        print_progress("The same command goes on with them.")
        return Interrupted.exit_code
    if not are_all_graded:
        print_progress(f"For those that were not graded, the column `notes` of {table} says why.")
    return 0 if are_all_graded else 1


def print_line(text: str) -> None:
    """Print a line that may have a student's names or output. Their escape codes are shown as text."""
    encoding = sys.stdout.encoding or "utf-8"  # it may lack a letter of a student's name
    sys.stdout.write(f"{escape_text(text)}\n".encode(encoding, "backslashreplace").decode(encoding))
    sys.stdout.flush()


def _print_remark(text: str) -> None:
    print_progress(escape_codes(text))  # also in a pipe, which may lead to `tee` or to a log that is read on a terminal


def _escape_reports(result: Path, earlier: Mapping[Path, bytes]) -> None:
    """Turn the escape codes in a student's new reports into text, whichever script has written them. Raises: OSError."""
    for path in filter(Path.is_file, [*result.glob("*.txt"), *result.glob("*.jsonl")]):
        content = path.read_bytes()
        text = content.decode(errors="surrogateescape")
        if path.suffix == ".jsonl":
            text = _CODES_IN_JSON.sub(lambda match: json.dumps(match[0])[1:-1], text)
        else:
            text = _TEXT_IN_LINE.sub(lambda match: escape_text(match[0]), text)
        escaped = text.encode(errors="surrogateescape")
        if content not in (escaped, earlier.get(path)):
            path.write_bytes(escaped)


def _list_students(submissions: Path, results: Path) -> dict[str, Path]:
    """Return each student's folder with files, or else their archive, and name the other entries. Raises: UsageError."""
    students: dict[str, Path] = {}
    for path in sorted(submissions.glob("*"), key=lambda path: (is_empty_folder(path), path)):
        student = name_student(path)
        if not student or is_same_path(path, results):
            print_line(f"{path.name}: left out, since it is not a student's folder")
        elif student in students:
            print_line(f"{path.name}: left out, since {students[student].name} is graded")
        else:
            students[student] = path
    if not students:
        raise UsageError(f"{submissions} has no subfolders or archives.", "Put each submission into a folder of its own.")
    return dict(sorted(students.items()))


def _grade_students(
    students: Mapping[str, Path],
    table: Path,
    columns: Sequence[str],
    grade_student: GradeStudent,
    jobs: int,
    graded: GradedStudents,
) -> bool:
    """Return whether all were graded. Whoever gets no new row gets their earlier reports back."""
    earlier_reports: dict[str, dict[Path, bytes]] = {}
    stop = Event()

    def grade(student: str) -> Mapping[str, Any]:
        result = table.parent / student
        result.mkdir(parents=True, exist_ok=True)
        earlier_reports[student] = {path: path.read_bytes() for path in result.iterdir() if path.is_file()}
        warnings: list[str] = []
        with redirect_warnings(warnings.append):
            cells = dict(grade_student(students[student], result, stop))
        _escape_reports(result, earlier_reports[student])
        for warning in dict.fromkeys(warnings):  # each new copy of the submission repeats them
            _print_remark(f"{student}: {warning}")
            cells["notes"] = f"{cells['notes']} {warning}".strip()
        return cells

    are_all_graded = True
    pool = ThreadPoolExecutor(jobs)
    try:
        tasks = {pool.submit(grade, student): student for student in students}
        for task in as_completed(tasks):
            student = tasks[task]
            cells = task.result()
            if _update_row(table, columns, student, cells):
                del earlier_reports[student]
                graded.add_student(student, students[student])
            print_line(f"{student}: {cells.get('headline', cells['outcome'])}")
            if cells["outcome"] == NOT_GRADED:
                _print_remark(f"{student}: {cells['notes']}")
                are_all_graded = False
    finally:
        stop.set()
        try:
            pool.shutdown(cancel_futures=True)  # after Ctrl-C, which has reached the running commands too
        finally:
            for reports in earlier_reports.values():
                for path, content in reports.items():
                    path.write_bytes(content)
    return are_all_graded


def _has_mark(cells: Mapping[str, Any]) -> bool:
    return cells.get("outcome", "") not in ("", NOT_GRADED) and cells.get("runs_left", "") in ("", "0", 0)


def _update_row(path: Path, columns: Sequence[str], student: str, cells: Mapping[str, Any]) -> bool:
    """Return whether a student's row was replaced. A failed attempt, as without Docker, only adds a note to an earlier mark."""
    table = ClassTable.read(path, columns)
    earlier = table.get_cells(student)
    keeps_mark = _has_mark(earlier) and not _has_mark(cells)
    if keeps_mark:
        notes = earlier["notes"].partition(_EARLIER_RESULT)[0].strip()
        table.set_cells(student, {"notes": f"{notes} {_EARLIER_RESULT} {cells['notes']}".strip()})
        _print_remark(f"{student} keeps the earlier result: {earlier['outcome']}.")
    else:
        table.set_cells(student, {column: cells.get(column, "") for column in columns})
    table.write(path)
    return not keeps_mark
