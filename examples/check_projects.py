"""Check a folder of compose projects, a subfolder or an archive per student, into a CSV file and a text of feedback for each.

    python check_projects.py submissions results --messages 250 --pauses 60

It runs `votesync test` on each, but goes on with the slow runs even if the calm one has failed.
A compose file can take over the machine that runs it, so use a disposable one. See docs/guides/teaching.md.
"""

import argparse
import json
import os
import shutil
import sys
import textwrap
from collections.abc import Iterable, Sequence
from concurrent.futures import ProcessPoolExecutor, wait
from contextlib import closing
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any, NamedTuple

from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project.compose.sources import FILE_NAMES
from votesync_cli.cluster.project.spec import BASE_IMAGE_VARIABLE, DEFAULT_BASE_IMAGE
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs.verdicts import read_verdict
from votesync_cli.global_options import GlobalOptions
from votesync_cli.grading.classroom.folders import NotGraded, describe_files, prepare_copy
from votesync_cli.grading.classroom.grading import NOT_GRADED, grade_class
from votesync_cli.operations.solution.copies import ComposeRefusal, read_config
from votesync_cli.operations.solution.runs import Outcome, Settings, describe_failed_start, run_solution
from votesync_cli.output.escapes import escape_codes
from votesync_cli.result import join_parts
from votesync_cli.verify.decision import TITLES

COLUMNS = ("student", "outcome", "reason", "messages", "under_pauses", "reason_under_pauses", "notes", *TITLES)
ANSWERS = ("no", "probably not", "yes", "not tested")  # of two runs, the table shows the answer that comes first here
WHOLE_RUN_QUESTIONS = ("keeps_running", "every_message")  # only the calm run can answer them with yes
LIMIT_SECONDS = 1800  # for one student, above all for a build
DETAIL_LINES = 40  # of each run

Row = dict[str, Any]


class Run(NamedTuple):
    """A result as in `--json`, and the lines that support it."""

    row: Row
    details: Sequence[str] = ()

    @classmethod
    def without_result(cls, error: object) -> Run:
        return cls({"verdict": NOT_GRADED, "reason": "", "sentence": f"Not graded: {error}", "answers": []})


def keep_run(outcome: Outcome, file: Path) -> Run:
    """Copy the file that the nodes have written. Raises: OSError."""
    if outcome.record and (outcome.record.path / "output.txt").is_file():
        shutil.copyfile(outcome.record.path / "output.txt", file)
    return Run({"messages": 0, **outcome.fields, **outcome.conclusion.to_json()}, join_parts(["", *outcome.evidence]))


def run_project(folder: Path, result: Path, settings: Settings) -> tuple[Run, Run | None]:
    """Return the calm run, and the slow run that says most. This needs a process of its own. Raises: OSError."""
    os.chdir(folder)
    os.environ.pop("COMPOSE_FILE", None)
    # votesync's own containers run this image, one with the host's processes in view. So `.env` must not choose it.
    os.environ |= {
        BASE_IMAGE_VARIABLE: os.environ.get(BASE_IMAGE_VARIABLE) or DEFAULT_BASE_IMAGE,
        "COMPOSE_PROJECT_NAME": "class",
    }
    outcomes: list[Outcome] = []
    problem = None
    try:
        read_config()  # only what Compose refuses is the student's mistake, and not what votesync cannot read
        with closing(run_solution(read_project(GlobalOptions()), settings)) as running:
            for outcome in running:
                outcomes.append(outcome)
                if (outcomes[2:] and outcome.is_failure) or (len(outcomes) == 2 and not outcome.fields.get("turns")):
                    break
    except ComposeRefusal as error:
        outcomes.append(describe_failed_start(error, (), {})._replace(title="build"))
    except VotesyncError as error:
        problem = Run.without_result(f"{error.message} {error.hint}")
    texts = (f"{each.title}: {each.conclusion.sentence}\n" + "\n".join(join_parts(["", *each.evidence])) for each in outcomes)
    (result / "transcript.txt").write_text("\n".join(texts), "utf-8", errors="replace")
    if problem and not outcomes[1:]:
        return problem, None
    calm = outcomes[:2][-1]
    rows = read_verdict(calm.record.path).rows if calm.record else []
    (result / "verify.jsonl").write_text(
        "".join(f"{json.dumps(row)}\n" for row in rows or [calm.conclusion.to_json()]), "utf-8"
    )
    slow = max(outcomes[2:], key=lambda each: each.rank, default=None)
    return keep_run(calm, result / "output.txt"), problem or (slow and keep_run(slow, result / "output-under-pauses.txt"))


def check_submission(submission: Path, result: Path, stop: Event, settings: Settings) -> tuple[Run, Run | None]:
    """Unpack a submission, and run it. Raises: NotGraded, OSError."""
    scratch = result.parent / ".project"  # always the same place, so that the containers of a killed check are found
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(0o700)
    try:
        folder = prepare_copy(submission, scratch / "files", lambda each: any((each / name).is_file() for name in FILE_NAMES))
        if folder is None:
            raise NotGraded(f"There is no compose file. {describe_files(scratch / 'files')}")
        folder = folder.rename(scratch / "project")
        for path in folder, *folder.rglob("*"):
            if not path.is_symlink():  # a container may have any user, and `scratch` keeps this machine's other users out
                path.chmod(path.stat().st_mode | (0o777 if path.is_dir() else 0o666))
        with ProcessPoolExecutor(1) as pool:
            running = pool.submit(run_project, folder, result, settings)
            for _ in range(LIMIT_SECONDS):
                if wait([running], 1).done:
                    return running.result()
                if stop.is_set():
                    break
            pool.terminate_workers()
        raise NotGraded("The check was stopped, or has taken too long.")
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def select_answers(calm: Run, slow: Run | None) -> list[Row]:
    """Return for each question the answer of the run that says more."""
    answers = {each["question"]: each for each in calm.row["answers"]}
    for each in slow.row["answers"] if slow else ():
        question = each["question"]
        is_partial = each["answer"] == "yes" and question in WHOLE_RUN_QUESTIONS
        if not is_partial and ANSWERS.index(each["answer"]) < ANSWERS.index(answers[question]["answer"]):
            answers[question] = each | {"evidence": f"with slow nodes, {each['evidence']}"}
    return list(answers.values())


def format_answer(answer: Row) -> str:
    return f"{TITLES[answer['question']]} {answer['answer'].capitalize()}: {answer['evidence']}."


def wrap_texts(texts: Iterable[str]) -> list[str]:
    lines = escape_codes("\n".join(texts)).splitlines()
    return [part for line in lines for part in textwrap.wrap(line, 120, subsequent_indent="  ", break_on_hyphens=False)]


def format_details(title: str, run: Run) -> list[str]:
    """Return the details of a run and its command. Long details lose their middle, as an error often ends with its cause."""
    if run.row["verdict"] == "PASS" or "next_step" not in run.row:
        return []
    lines = wrap_texts(run.details)
    if len(lines) > DETAIL_LINES:
        lines[DETAIL_LINES // 2 : -DETAIL_LINES // 2] = ["…"]
    return ["", f"{title}:", *lines, *run.row["next_step"].splitlines()]


def write_feedback(result: Path, calm: Run, slow: Run | None) -> Row:
    """Write feedback.txt, and return the cells of the table, with the `headline` for the console."""
    runs = {"Without delays": calm, "With slow nodes": slow} if slow else {"Without delays": calm}
    sentences = [f"{title}: {run.row['sentence']}" if slow else run.row["sentence"] for title, run in runs.items()]
    answers = select_answers(calm, slow)
    lines = [*wrap_texts(sentences), *([""] if answers else []), *wrap_texts(map(format_answer, answers))]
    for title, run in runs.items():
        lines += format_details(title, run)
    (result / "feedback.txt").write_text("\n".join([*lines, ""]), "utf-8", errors="replace")
    notes = [*sentences, *(format_answer(each) for each in answers if each["answer"] != "yes")]
    cells = {
        "outcome": calm.row["verdict"],
        "reason": calm.row["reason"],
        "messages": calm.row.get("messages", ""),
        "notes": " ".join(" ".join(notes).split()),
        "headline": calm.row["verdict"],
        **{each["question"]: each["answer"] for each in answers},
    }
    if slow:
        cells |= {"under_pauses": slow.row["verdict"], "reason_under_pauses": slow.row["reason"]}
        cells["headline"] += f" (with slow nodes: {slow.row['verdict']})"
    return cells


def check_student(submission: Path, result: Path, stop: Event, *, settings: Settings) -> Row:
    """Check a submission, write its feedback, and return the cells of the table."""
    for earlier in "verify.jsonl", "output.txt", "output-under-pauses.txt", "transcript.txt":
        (result / earlier).unlink(missing_ok=True)
    try:
        return write_feedback(result, *check_submission(submission, result, stop, settings))
    except (NotGraded, OSError) as error:
        return write_feedback(result, Run.without_result(error), None)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False)
    parser.add_argument("submissions", type=Path)
    parser.add_argument("results", type=Path)
    parser.add_argument("--seconds", type=int, default=120, help="time limit of a run, without its delays (%(default)s)")
    parser.add_argument("--messages", type=int, metavar="N", help="how many the assignment requires, of all clients together")
    parser.add_argument("--idle", type=int, default=20, help="end a run that writes nothing for so long; a hang needs 15 (20)")
    parser.add_argument("--pauses", type=int, default=45, help="for how many seconds nodes are delayed, or 0 (%(default)s)")
    options = parser.parse_args()
    for name, minimum in {"seconds": 1, "messages": 1, "idle": 1, "pauses": 0}.items():
        value = getattr(options, name)
        if value is not None and value < minimum:
            parser.error(f"--{name} has to be at least {minimum}.")
    command = " ".join(filter(None, ["votesync test", options.messages and f"--messages {options.messages}"]))
    command += f" --for {options.pauses}s" if options.pauses else ""
    settings = Settings(options.messages, options.pauses, 0, command, options.idle, options.seconds)
    check = partial(check_student, settings=settings)
    return grade_class(options.submissions, options.results.resolve() / "outcomes.csv", COLUMNS, check)


if __name__ == "__main__":
    sys.exit(main())
