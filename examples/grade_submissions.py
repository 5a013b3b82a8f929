"""Grade a folder of submissions, one subfolder per student, into a CSV file and a report for each.

    python grade_submissions.py submissions results --command "python node.py" --minutes 10

Other options go to `votesync grade`, such as `--only rough`. See docs/guides/teaching.md.
"""

import argparse
import csv
import json
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

CLEANUP_SECONDS = 120  # for `grade` to remove its clusters and print its results after the time limit
COLUMNS = ("student", "outcome", "runs", "runs_left")  # then one for each promise

Row = dict[str, Any]


def run_grade(submission: Path, result: Path, arguments: list[str], minutes: float) -> list[Row]:
    """Grade one submission. Return the lines of JSON, or none if `grade` itself failed."""
    # -P keeps Python from importing the student's files. --file says where the failing runs are kept.
    command = [sys.executable, "-P", "-m", "votesync_cli", "grade", *arguments, "--json"]
    command += ["--file", str(result / "compose.yml"), "--junit", str(result / "junit.xml")]
    with (result / "grade.jsonl").open("wb") as output, (result / "progress.txt").open("wb") as progress:
        grading = subprocess.Popen(command, cwd=submission, stdout=output, stderr=progress)
    try:
        grading.wait(minutes * 60)
    except subprocess.TimeoutExpired:
        grading.terminate()
        try:
            grading.wait(CLEANUP_SECONDS)
        except subprocess.TimeoutExpired:
            grading.kill()
            grading.wait()
            return []
    return [json.loads(line) for line in (result / "grade.jsonl").read_bytes().splitlines()]


def format_failure(title: str, failure: Row) -> list[str]:
    quoted = [f"  {line['kind']:>10} | {line['text']}" for line in failure["lines"]]
    hint = [f"Hint: {failure['hint']}"] if "hint" in failure else []
    return ["", f"{title}: {failure['what']}", *quoted, *hint]


def format_report(rows: list[Row]) -> str:
    """Return the grades, and the first counterexample of each broken promise."""
    summary = rows[-1]
    promises = [row for row in rows if "means" in row]
    lines = [summary["sentence"], "", *(f"{row['grade']:<14} {row['means']}" for row in promises)]
    for breach in summary["contract"]:
        lines += format_failure("The contract is not kept", breach)
    failures = [row for row in rows if "counterexample" in row and row["scenario"] != "contract"]
    for promise in promises:
        first = next((row for row in failures if row["promise"] == promise["promise"]), None)
        if first is not None:
            title = f"{promise['means']}? Not with --scenario {first['scenario']} --seed {first['seed']}"
            lines += format_failure(title, first["counterexample"])
    return "\n".join([*lines, "", *summary["notes"], ""])


def write_table(path: Path, table: list[Row]) -> None:
    columns = dict.fromkeys([*COLUMNS, *(name for row in table for name in row)])
    with path.open("w", encoding="utf-8-sig", errors="replace", newline="") as file:  # Excel needs the mark to read UTF-8
        writer = csv.DictWriter(file, list(columns), extrasaction="ignore")
        writer.writeheader()
        writer.writerows(table)


def is_clutter(path: Path) -> bool:
    """Return whether a program has made this, and not a student."""
    return path.name in ("__MACOSX", ".DS_Store", "Thumbs.db", "desktop.ini", ".git", ".votesync", "__pycache__")


def find_program(submission: Path, command: str) -> Path:
    """Return the folder in which the command runs. A zip file often unpacks into one more folder, which has everything."""
    words = [word for word in shlex.split(command) if not os.path.isabs(word)]
    words += [word.replace(".", "/") + ending for word in words for ending in ("", ".py", ".class")]  # modules and classes
    folder = submission
    while not any(os.path.lexists(folder / word) for word in words):
        entries = [path for path in folder.iterdir() if not is_clutter(path) and not path.name.startswith(".")]
        subfolders = [path for path in entries if path.is_dir() and not path.is_symlink()]
        if len(subfolders) == 1:
            (folder,) = subfolders
        else:
            return submission
    return folder


def grade_student(submission: Path, result: Path, arguments: list[str], minutes: float) -> Row:
    """Write a student's report, and return the row of the table."""
    result.mkdir(parents=True, exist_ok=True)
    (result / "report.txt").unlink(missing_ok=True)
    program = find_program(submission, arguments[0])
    if program != submission:
        print(f"{submission.name}: the program is in {program.relative_to(submission)}")
    if (program / "requirements.txt").exists():
        print(f"{submission.name}: requirements.txt is not installed; see docs/guides/teaching.md")
    rows = run_grade(program, result, arguments, minutes)
    student = submission.name
    if student.startswith(("=", "+", "-", "@")):
        student = f"'{student}"  # or else a spreadsheet would take it for a formula
    if not rows:
        return {"student": student, "outcome": "not graded"}
    (result / "report.txt").write_text(format_report(rows), "utf-8")
    grades = {row["promise"]: row["grade"] for row in rows if "means" in row}
    return {"student": student, **{name: rows[-1][name] for name in COLUMNS[1:]}, **grades}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False)
    parser.add_argument("submissions", type=Path)
    parser.add_argument("results", type=Path)
    parser.add_argument("--command", default="python node.py", help="starts a node in a student's folder (%(default)s)")
    parser.add_argument("--minutes", type=float, default=15, help="time limit for each student (%(default)s)")
    parser.add_argument("--engine", default="docker", help="`local` runs the submissions with your rights (%(default)s)")
    options, others = parser.parse_known_args()
    results = options.results.resolve()
    folders = []
    for path in sorted(options.submissions.resolve().glob("*")):
        if path.is_dir() and path != results and not is_clutter(path):
            folders.append(path)
        else:
            print(f"{path.name}: left out, since it is not a student's folder")
    if not folders:
        parser.error(f"{options.submissions} has no subfolders. Unpack each submission into a folder of its own.")
    arguments = [options.command, "--engine", options.engine, *others]
    table = []
    for folder in folders:
        table.append(grade_student(folder, results / folder.name, arguments, options.minutes))
        write_table(results / "grades.csv", table)
        print(f"{folder.name}: {table[-1]['outcome']}", flush=True)
    if any(row["outcome"] == "not graded" for row in table):
        print(f"For those that were not graded, {options.results}/<student>/progress.txt says why.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
