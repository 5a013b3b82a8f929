"""Grade a folder of submissions, a subfolder or an archive per student, into a CSV file, reports and Gradescope's JSON.

    python grade_submissions.py submissions results --command "python node.py" --require answered,no-loss,one-writer --only calm

Other options go to `votesync grade`, as `--only` does. docs/guides/teaching.md has sets of options for two assignments.
"""

import argparse
import json
import os
import shlex
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

from votesync_cli.grading.classroom.folders import NotGraded
from votesync_cli.grading.classroom.grading import NOT_GRADED, grade_class, print_line
from votesync_cli.grading.classroom.program import run_program
from votesync_cli.grading.grade.failure_report import omit_shown_faults
from votesync_cli.grading.grade.promises import PROMISES, REPORT_ORDER
from votesync_cli.grading.grade.scenarios import LEVELS, SCENARIOS, list_scenarios_testing, select_scenarios
from votesync_cli.result import plural
from votesync_cli.support.programs import end_process

CLEANUP_SECONDS = 120  # for `grade` to remove its clusters and print its results after the time limit
COLUMNS = ("student", "outcome", "reason", "runs", "runs_left", *PROMISES, "missing", "notes", "score")
QUOTED_LINES = 5  # of the error message of `grade`
STOPPED = "the grading was stopped before it had a result, for example by a limit on time or memory."
SILENT_NODES_RULE = (
    "No promise earns a point, because the nodes never exchanged a message over the addresses in PEERS. "
    "The assignment is to coordinate them by such messages."
)
NO_CONSENSUS_RULE = (
    "No promise earns a point, because {}. "
    "The assignment is that any majority of the nodes can write, and that no minority can."
)
# `grade` gives up root itself, and not through `su`. Linux then keeps the nodes, although they have the same user, from its
# memory and from its output.
RUN_AS_USER = """
import os, pwd, sys
from votesync_cli.__main__ import main
user = pwd.getpwnam(sys.argv.pop(1))
os.initgroups(user.pw_name, user.pw_gid)
os.setgid(user.pw_gid)
os.setuid(user.pw_uid)
os.environ.update(HOME=user.pw_dir, USER=user.pw_name, LOGNAME=user.pw_name)
for module in (os, sys.modules["votesync_cli"]):
    directory = os.path.dirname(module.__file__)
    if not os.access(directory, os.R_OK | os.X_OK):
        sys.exit(f"The user {user.pw_name} cannot read {directory}. Install Python and votesync where every user can.")
main()
"""

Row = dict[str, Any]
QuotedLine = tuple[str, str]  # a label and a text


def run_grade(submission: Path, result: Path, arguments: list[str], minutes: float, user: str | None) -> list[Row]:
    """Grade one submission, and return the lines of JSON. Raises: NotGraded, OSError."""
    program = ["-m", "votesync_cli"]
    writable = result
    if user is not None:
        program = ["-c", RUN_AS_USER, user]
        writable = result / "unprotected"
        writable.mkdir(exist_ok=True)
        shutil.chown(writable, user)
    # -P keeps Python from importing the student's files. --file says where the failing runs are kept.
    command = [sys.executable, "-P", *program, "grade", *arguments, "--json"]
    command += ["--file", str(writable / "compose.yml"), "--junit", str(writable / "junit.xml")]
    with (result / "grade.jsonl").open("wb") as output, (result / "progress.txt").open("wb") as progress:
        grading = subprocess.Popen(command, cwd=submission, stdin=subprocess.DEVNULL, stdout=output, stderr=progress)
    try:
        grading.wait(minutes * 60)
    except subprocess.TimeoutExpired:
        end_process(grading, CLEANUP_SECONDS)
        if grading.returncode < 0:
            raise NotGraded(f"`votesync grade` reported nothing within {describe_limit(minutes)}.") from None
        *rows, summary = read_rows(result, grading.returncode)
        return [*rows, {**summary, "reached_minutes": minutes}]
    return read_rows(result, grading.returncode)


def describe_limit(minutes: float) -> str:
    return f"the time limit of {minutes:g} {'minute' if minutes == 1 else 'minutes'}"


def read_rows(result: Path, exit_code: int) -> list[Row]:
    """Return the lines of JSON that `grade` has printed, if they are complete. Raises: NotGraded, OSError."""
    if exit_code < 0:
        raise NotGraded(f"`votesync grade` was killed by signal {-exit_code}. Linux sends signal 9 if it runs out of memory.")
    whole_lines = (result / "grade.jsonl").read_bytes().split(b"\n")[:-1]
    rows = [json.loads(line) for line in whole_lines]
    if not rows or "verdict" not in rows[-1]:
        last_lines = (result / "progress.txt").read_text("utf-8", errors="replace").splitlines()[-QUOTED_LINES:]
        raise NotGraded("\n".join([f"`votesync grade` exited with code {exit_code}.", *last_lines]))
    return rows


def list_promises(rows: list[Row]) -> list[Row]:
    """Return the row of each promise: first the broken ones, in the order in which `grade` shows them."""
    promises = [row for row in rows if "means" in row]
    broken = sorted((row for row in promises if row["grade"] == "broken"), key=lambda row: REPORT_ORDER.index(row["promise"]))
    return broken + [row for row in promises if row not in broken]


def format_failure(title: str, failure: Row, shown: list[QuotedLine]) -> list[str]:
    """Return the lines of a failure without the faults that were `shown` for its run, and add them to `shown`."""
    lines = omit_shown_faults([(line["kind"], line["text"]) for line in failure["lines"]], shown)
    shown.extend(lines)
    quoted = [f"  {kind:>10} | {text}" for kind, text in lines]
    hint = [f"Hint: {failure['hint']}"] if "hint" in failure else []
    return ["", f"{title}: {failure['what']}", *quoted, *hint]


def format_counterexample(rows: list[Row], promise: Row, shown_by_run: dict[str, list[QuotedLine]]) -> list[str]:
    """Return the first counterexample of a promise, if a scenario has broken it."""
    for row in rows:
        if "counterexample" in row and row["promise"] == promise["promise"] and row["scenario"] != "contract":
            run = f"--scenario {row['scenario']} --seed {row['seed']}"
            title = f"{promise['means']}? Not with {run}"
            return format_failure(title, row["counterexample"], shown_by_run.setdefault(run, []))
    return []


def format_breaches(summary: Row) -> list[str]:
    return [line for breach in summary["contract"] for line in format_failure("The contract is not kept", breach, [])]


def format_grade(promise: Row) -> str:
    reason = f" ({promise['reason']})" if "reason" in promise else ""
    return f"{promise['grade']:<14} {promise['means']}{reason}"


def format_report(rows: list[Row], verdict: str, required: list[str], arguments: list[str]) -> str:
    """Return the grades and the first counterexample of each broken promise. What the assignment requires comes first."""
    summary = rows[-1]
    promises = list_promises(rows)
    counted = [promise for promise in promises if not required or promise["promise"] in required]
    others = [promise for promise in promises if promise not in counted and promise["grade"] != "not exercised"]
    lines = [*filter(None, [verdict]), summary["sentence"], ""]
    if required:
        lines.append(
            "The assignment requires these promises. Each one that is kept earns a point, and so does the node contract."
        )
    lines += map(format_grade, counted)
    if others:
        lines += ["", "The assignment does not require these promises:", *map(format_grade, others)]
    shown_by_run: dict[str, list[QuotedLine]] = {}
    for promise in *counted, *others:
        lines += format_counterexample(rows, promise, shown_by_run)
    repetition = ["To repeat the grading, run this command in the folder of your program. Any option above belongs to it."]
    repetition.append(f"  votesync grade {shlex.join(arguments)}")
    return "\n".join([*lines, *format_breaches(summary), "", *summary["notes"], *repetition, ""])


def decide_outcome(summary: Row, required_grades: list[str]) -> tuple[str, str]:
    """Return the result of `grade` and its reason as if there were only the required promises, which all have to be kept."""
    if not required_grades or summary["reason"] == "failed-start":
        return summary["verdict"], summary["reason"]
    if "broken" in required_grades or summary["contract"]:
        return "FAIL", "broken-rule"
    if summary["runs_left"]:
        return "INCONCLUSIVE", "stopped"
    return ("INCONCLUSIVE", "no-evidence") if "not exercised" in required_grades else ("PASS", "passed")


def describe_grades(summary: Row, required: list[str]) -> str:
    """Return the last line of `grade`. Its result is about all promises, so it is left out if only some are required."""
    return str(summary["sentence"].removeprefix(f"{summary['verdict']}: ") if required else summary["sentence"])


def find_objection(summary: Row, required: list[str]) -> str:
    """Say why a submission has not done the assignment; "" if it has. To require `minority` is to ask for consensus."""
    if required and summary["silent"]:
        return SILENT_NODES_RULE
    if "minority" in required and summary["no_consensus"]:
        return NO_CONSENSUS_RULE.format(summary["no_consensus"])
    return ""


def explain_no_score(summary: Row) -> str:
    """Say why a grading has no score; "" if it has one. The missing runs might keep or break any promise."""
    if not summary["runs_left"]:
        return ""
    left = f"with {plural(summary['runs_left'], 'run')} left"
    if "reached_minutes" not in summary:
        return f"No score: the grading was stopped {left}, and has to be repeated."
    limit = describe_limit(summary["reached_minutes"])
    return f"No score: the grading reached {limit} {left}, and has to be repeated with a higher limit."


def build_gradescope_results(rows: list[Row], counted: list[str], verdict: str, objection: str = "") -> Row:
    """Return Gradescope's results.json: a point for the contract, and one for each of the `counted` promises that is kept.

    An `objection` says why no promise earns its point. Gradescope needs a score, so an unfinished grading gets 0 there.
    """
    summary = rows[-1]
    checks = [("The node keeps the contract", not summary["contract"], format_breaches(summary))]
    for promise in rows:
        if "means" in promise and promise["promise"] in counted:
            grade = ": ".join(filter(None, [promise["grade"], promise.get("reason")]))
            details = [*filter(None, [grade, objection]), *format_counterexample(rows, promise, {})]
            checks.append((promise["means"], promise["grade"] == "kept" and not objection, details))
    tests = []
    for name, is_kept, details in checks:
        has_passed = is_kept and not summary["runs_left"]
        score = {"score": int(has_passed), "max_score": 1, "status": "passed" if has_passed else "failed"}
        tests.append({"name": name, **score, "output": "\n".join(details).strip()})
    output = "\n".join(filter(None, [summary["sentence"], verdict, objection, *summary["notes"]]))
    return {"output": output, "output_format": "text", "test_output_format": "text", "tests": tests}


def list_testable_promises(arguments: list[str]) -> list[str]:
    """Return the promises that `grade` can exercise with these arguments. Exit if they name an unknown level or scenario."""
    parser = argparse.ArgumentParser(usage=argparse.SUPPRESS, add_help=False, allow_abbrev=False)
    parser.add_argument("--only", choices=LEVELS)
    parser.add_argument("--scenario", choices=SCENARIOS)
    parser.add_argument("--engine")
    options, _ = parser.parse_known_args(arguments[1:])
    names = select_scenarios(options.only, options.scenario)
    if options.engine == "docker":
        names = [name for name in names if name != "full-disk"]  # the disk of a container cannot be filled
    return [promise for promise in PROMISES if any(promise in SCENARIOS[name].promises for name in names)]


def list_counted_promises(grades: dict[str, str], arguments: list[str]) -> list[str]:
    """Return the promises that are worth a point if none is required: those that could be exercised, and any broken one."""
    testable = list_testable_promises(arguments)
    return [promise for promise, grade in grades.items() if promise in testable or grade == "broken"]


def explain_untestable(required: list[str], arguments: list[str]) -> str:
    """Name the required promises that no selected scenario can exercise, with the scenarios that can; "" if there is none."""
    testable = list_testable_promises(arguments)
    lines = []
    for promise in required:
        if promise not in testable:
            names = list_scenarios_testing(promise)
            lines.append(f"No selected scenario can exercise {promise}, so every student would lose its point.")
            lines.append(f"Take it out of --require, or play one of these scenarios: {', '.join(names)}.")
            lines.append(f"--only {SCENARIOS[names[0]].level} includes {names[0]}.")
    return "\n".join(lines)


def write_results(result: Path, content: Row) -> None:
    """Replace results.json in one step, so that it is whole even if this script is killed."""
    draft = result / "results.json.new"
    draft.write_text(json.dumps(content, indent=2), "utf-8")
    draft.replace(result / "results.json")


def write_not_graded(result: Path, reason: str) -> None:
    write_results(result, {"score": 0, "output": f"Not graded: {reason}", "output_format": "text"})
    (result / "report.txt").write_text(f"Not graded: {reason}\n", "utf-8", errors="replace")


def give_to_user(folder: Path, user: str) -> None:
    """Make a user the owner of a folder and its content, but not of what its links lead to. Raises: LookupError, OSError."""
    for parent, _, files in os.walk(folder, topdown=False):  # the user gets access to the folder last
        for path in [*(Path(parent, name) for name in files), Path(parent)]:
            if not path.is_symlink():
                shutil.chown(path, user)


def grade_copy(
    submission: Path, result: Path, stop: Event, arguments: list[str], minutes: float, user: str | None
) -> list[Row]:
    """Grade a copy of a submission, and return the lines of JSON. Raises: NotGraded, OSError, LookupError, ValueError."""
    rows: list[Row] = []

    def try_folder(scratch: Path, folder: Path, place: Path) -> list[str]:
        if place.parts:
            print_line(f"{result.name}: the program is in {place}")
        if (folder / "requirements.txt").exists():
            print_line(f"{result.name}: requirements.txt is not installed; see docs/guides/teaching.md")
        if user is not None:
            give_to_user(scratch, user)
        if stop.is_set():
            raise NotGraded(STOPPED)
        rows[:] = run_grade(folder, result, arguments, minutes, user)
        summary = rows[-1]
        if place.parts:
            summary["notes"].append(f"The program in the folder {place.as_posix()!r} was graded.")
        breaches = summary["contract"] if summary["reason"] == "failed-start" else []
        return [text for breach in breaches for text in (breach["what"], *(line["text"] for line in breach["lines"]))]

    run_program(submission, arguments[0], try_folder)
    return rows


def grade_student(
    submission: Path, result: Path, stop: Event, *, arguments: list[str], minutes: float, required: list[str], user: str | None
) -> Row:
    """Write a student's reports, and return the cells of the table. `arguments` are those of `votesync grade`."""
    write_not_graded(result, STOPPED)
    (result / "progress.txt").write_bytes(b"")
    try:
        rows = grade_copy(submission, result, stop, arguments, minutes, user)
    except (NotGraded, OSError, LookupError, ValueError) as error:  # the last two: an unknown user, or a malformed command
        write_not_graded(result, str(error))
        return {"outcome": NOT_GRADED, "notes": " ".join(str(error).split())}
    return write_reports(result, rows, arguments, required)


def write_reports(result: Path, rows: list[Row], arguments: list[str], required: list[str]) -> Row:
    """Score the lines that `grade` has printed, write report.txt and results.json, and return the cells of the table."""
    summary = rows[-1]
    grades = {row["promise"]: row["grade"] for row in rows if "means" in row}
    outcome, reason = decide_outcome(summary, [grades[promise] for promise in required])
    rows = [*rows[:-1], summary | {"sentence": describe_grades(summary, required)}]
    verdict = f"Outcome for the promises that the assignment requires: {outcome}." if required else ""
    no_score = explain_no_score(summary)
    objection = no_score or find_objection(summary, required)
    results = build_gradescope_results(rows, required or list_counted_promises(grades, arguments), verdict, objection)
    score = sum(test["score"] for test in results["tests"])
    if not no_score:
        verdict += f" Score: {score} of {len(results['tests'])}."
    verdict = f"{verdict}\n{objection}".strip()
    (result / "report.txt").write_text(format_report(rows, verdict, required, arguments), "utf-8")
    write_results(result, results)
    advice = "Raise --minutes." if no_score and "reached_minutes" in summary else ""
    return {
        "outcome": outcome,
        "reason": reason,
        "runs": summary["runs"],
        "runs_left": summary["runs_left"],
        **grades,
        "missing": " ".join(promise for promise in required if grades[promise] != "kept"),
        "notes": " ".join(filter(None, [no_score, advice, *summary["notes"]])),
        "score": "" if no_score else score,
        "headline": f"{outcome}. {no_score}" if no_score else outcome,
    }


def parse_promises(text: str) -> list[str]:
    names = text.replace(",", " ").split()
    if not names or not set(names) <= set(PROMISES):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of these promises: {', '.join(PROMISES)}")
    return names


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False)
    parser.add_argument("submissions", type=Path)
    parser.add_argument("results", type=Path)
    parser.add_argument("--command", default="python node.py", help="starts a node in a student's folder (%(default)s)")
    parser.add_argument(
        "--minutes", type=float, default=15, help="for each student; an unfinished grading has no score (%(default)s)"
    )
    parser.add_argument("--engine", default="docker", help="`local` runs the submissions with your rights (%(default)s)")
    parser.add_argument(
        "--require", type=parse_promises, action="extend", default=[], metavar="PROMISE,…", help="only these have to be kept"
    )
    parser.add_argument("--jobs", type=int, default=1, help="how many students are graded at once (%(default)s)")
    parser.add_argument("--user", help="as root on Linux: run the submissions as this user, who cannot write the results")
    options, others = parser.parse_known_args()
    if options.jobs < 1:
        parser.error("--jobs has to be at least 1.")
    arguments = [options.command, "--engine", options.engine, *others]
    required = list(dict.fromkeys(options.require))
    if problem := explain_untestable(required, arguments):
        parser.exit(2, f"{problem}\n")
    grade = partial(grade_student, arguments=arguments, minutes=options.minutes, required=required, user=options.user)
    return grade_class(options.submissions, options.results.resolve() / "grades.csv", COLUMNS, grade, options.jobs)


if __name__ == "__main__":
    sys.exit(main())
