"""Check a folder of compose projects, a subfolder or an archive per student, into a CSV file and a text of feedback for each.

    python check_projects.py submissions results --messages 250 --pauses 60

A compose file can take over the machine that runs it, so use a disposable one. See docs/guides/teaching.md.
"""

import argparse
import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path
from threading import Event
from typing import Any, NamedTuple

import yaml

from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.declared_file import read_declared_file
from votesync_cli.cluster.project.services import OUTPUT_VARIABLE
from votesync_cli.cluster.project.spec import BASE_IMAGE_VARIABLE, DEFAULT_BASE_IMAGE
from votesync_cli.errors import VotesyncError
from votesync_cli.escapes import escape_codes
from votesync_cli.lab.classroom.folders import NotGraded, describe_files, prepare_copy
from votesync_cli.lab.classroom.grading import NOT_GRADED, grade_class, print_line
from votesync_cli.programs import end_process, find_compose
from votesync_cli.result import plural
from votesync_cli.verify.answers import FAILURES, TITLES, Answer, Question, Reply
from votesync_cli.verify.conclusion import Conclusion, Outcome, Word
from votesync_cli.verify.outcome import decide_outcome, describe_other_format
from votesync_cli.verify.run_facts import RunFacts

COLUMNS = ("student", "outcome", "messages", "under_pauses", "notes", *(question.value for question in Question))
COMPOSE_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
COPY_PATH = re.compile(re.escape(os.path.realpath(tempfile.gettempdir())) + r".votesync-class-\w+.project")
COMMAND_SECONDS = 900  # for any one command, above all for a build
CLEANUP_SECONDS = 60  # for a command to end after it has timed out
QUIET_SECONDS = 5  # without a write, after which the file of finished clients counts as complete
SETTLE_SECONDS = 2  # after the last required message, in which a service may still crash or write it again
POLL_SECONDS = 0.5
FAILED = 1  # this and the next two are exit codes of votesync
ENVIRONMENT = 4
TIMED_OUT = 124
FEEDBACK_LINES = 30
FEEDBACK_WIDTH = 120
MIN_DETAIL_LINES = 3
COMPLETION_UNKNOWN = "completion-unknown"
PASSES = (Outcome.NO_MISTAKE, Outcome.ORDER_NOT_TESTED, COMPLETION_UNKNOWN)
FINDINGS = (Outcome.MISTAKE, Outcome.POSSIBLE_MISTAKE, Outcome.NOT_FINISHED)
SLOW_TEST = "Any node may be slow, and a correct program then only takes longer. This run's file is output-under-pauses.txt."
SLOW_PASS = "The test with slow nodes has found nothing either. That is no proof that a program is correct."
LAST_LINES = "transcript.txt ends with what each service printed last, which may show what it waits for."
NO_SLOW_RESULT = "The test with slow nodes has no result, which is no sign of a mistake."
FORMAT_RULE = """The format has two lines for each message, as in this example, and a line of 56 # after each round:
  Container 2
  Mensagem: client 2 time: 1797553545915993 - message: 1"""
# The teacher chooses the options, the machine and the number of messages. A student knows only the rules of the handout.
ADVICE_FOR_TEACHER = re.compile(r" --|(send|write) more|send at least|still be sending|Use Linux")
UNPROVEN_RULE = re.compile(r"breaks [\w-]+, which only a history can prove")
# Of two runs, a failure counts most, and a run that has tested a question counts more than one that has not.
REPLY_RANKS = (*FAILURES, Reply.YES, Reply.NOT_TESTED)

Row = dict[str, Any]


class Result(NamedTuple):
    """What one run has shown. The `details` support the `answers`, and the `commands` repeat the run.

    The `error` says why there was no run, or why it has no answers. Only the teacher can follow the `advice`.
    The `last_lines` are those of nodes that may hang.
    """

    outcome: str
    error: str = ""
    messages: int | str = ""
    details: Sequence[str] = ()
    commands: Sequence[str] = ()
    heading: str = ""
    answers: Sequence[Answer] = ()
    advice: str = ""
    word: Word | None = None
    last_lines: Sequence[str] = ()


class Service(NamedTuple):
    """The name of a service, and its exit code unless it still runs."""

    name: str
    exit_code: int | None


class Project:
    """Runs commands in the copy of a submission. `transcript` has what they printed for the student."""

    def __init__(self, folder: Path, name: str, stop: Event, transcript: list[str]) -> None:
        self.folder = folder
        self.name = name
        self.stop = stop
        self.transcript = transcript
        self.other_services: list[str] = []  # votesync gives them no role, so this script has started them
        self.environment = {**os.environ, "COMPOSE_PROJECT_NAME": name, "PWD": str(folder)}
        self.environment.pop("COMPOSE_FILE", None)
        # votesync's own containers run this image, one with the host's processes in view. So `.env` must not choose it.
        self.environment[BASE_IMAGE_VARIABLE] = os.environ.get(BASE_IMAGE_VARIABLE) or DEFAULT_BASE_IMAGE

    @cached_property
    def declared_file(self) -> Path | None:
        """The file that the teacher's environment names, or else the submission's `.env`. It lies inside the project."""
        with suppress(VotesyncError):  # `up` refuses the project for the same reason, and that is reported
            return read_declared_file(find_sources(self.folder / COMPOSE_FILES[0], self.environment))
        return None

    @property
    def output(self) -> Path:
        return self.declared_file or self.folder / "shared_data" / "output.txt"

    def run(
        self, command: list[str], title: str, seconds: float = COMMAND_SECONDS, is_done: Callable[[], bool] = lambda: False
    ) -> subprocess.CompletedProcess[str]:
        """Run a command until it ends or `is_done`. If it has a title, add it to the transcript. Raises: NotGraded, OSError."""
        if self.stop.is_set():
            raise NotGraded("The check was stopped.")
        with tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:  # a child may keep a pipe open
            process = subprocess.Popen(
                command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr
            )
            try:
                is_in_time = self.wait_until(lambda: process.poll() is not None or is_done(), seconds, POLL_SECONDS / 5)
            finally:
                end_process(process, CLEANUP_SECONDS)
            stdout.seek(0)
            stderr.seek(0)
            output, errors = (stream.read().decode(errors="replace") for stream in (stdout, stderr))
        if title:
            self.transcript.append(f"$ {title}\n{errors}{output}".replace(str(self.folder), "."))
        if not is_in_time:
            raise NotGraded(f"`{title or ' '.join(command)}` did not end within {seconds:g} seconds.")
        return subprocess.CompletedProcess(command, process.returncode, output, errors)

    def run_votesync(self, words: str, **limits: Any) -> subprocess.CompletedProcess[str]:
        # -P keeps Python from importing the student's files.
        command = [sys.executable, "-P", "-X", "utf8", "-m", "votesync_cli", "--engine", "docker", *words.split()]
        return self.run(command, "" if "--json" in words else f"votesync {words}", **limits)

    def run_compose(self, *words: str) -> subprocess.CompletedProcess[str]:
        return self.run([*find_compose()[0], *words], "")

    def wait_until(self, is_done: Callable[[], bool], seconds: float, interval: float = POLL_SECONDS) -> bool:
        """Return whether a condition has become true within this time. Raises: NotGraded after Ctrl-C."""
        deadline = time.monotonic() + seconds
        while not is_done():
            if self.stop.wait(interval):
                raise NotGraded("The check was stopped.")
            if time.monotonic() > deadline:
                return False
        return True

    def read_output(self) -> bytes:
        is_readable = os.access(self.output, os.R_OK) and self.output.is_file()
        is_own = is_readable and self.output.resolve().is_relative_to(self.folder)  # a link may lead to any file
        return self.output.read_bytes() if is_own else b""

    def has_messages(self, required: int | None) -> bool:
        """Return whether the finished rounds have the required number of messages, or the whole file if it has no rounds."""
        return required is not None and self.read_output().rsplit(b"\n#", 1)[0].count(b"\nMensagem:") >= required

    def measure_quiet_seconds(self, since: float) -> float:
        """Return for how long the file has not been written, at most since this Unix time."""
        return time.time() - max(since, self.output.stat().st_mtime if self.output.exists() else 0)


def hide_copy_path(text: str) -> str:
    return COPY_PATH.sub("<project>", text)


def quote_error(done: subprocess.CompletedProcess[str]) -> str:
    """Return the error message of a command. Of the progress before it, keep only the output of a build or of Compose."""
    progress, _, message = f"\n{done.stderr}".rpartition("\nvotesync: ")
    quoted = [line for line in progress.split("\n") if line.startswith(("  build | ", "  compose | "))]
    return "\n".join([*quoted, message.strip() or f"A command exited with code {done.returncode}."])


def run_docker(*words: str) -> list[str]:
    """Return the distinct words that a Docker command prints. Raises: NotGraded, OSError."""
    done = subprocess.run(["docker", *words], capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise NotGraded(f"`docker {' '.join(words[:2])}` has failed: {quote_error(done)}")
    return list(dict.fromkeys(done.stdout.split()))


def select_project(name: str) -> tuple[str, ...]:
    return "--quiet", "--filter", f"label=com.docker.compose.project={name}"


def inspect_services(name: str) -> list[Service]:
    """Return the state of each container of a project. Raises: NotGraded, OSError."""
    containers = run_docker("container", "ls", "--all", *select_project(name))
    template = '{{index .Config.Labels "com.docker.compose.service"}},{{.State.Status}},{{.State.ExitCode}}'
    lines = run_docker("container", "inspect", "--format", template, *containers) if containers else []
    states = sorted(line.split(",") for line in lines)
    return [Service(service, int(code) if status in ("exited", "restarting") else None) for service, status, code in states]


def remove_containers(name: str) -> None:
    """Remove a project's containers, networks and volumes. `votesync down` would give each program time to end."""
    selection = select_project(name)
    if containers := run_docker("container", "ls", "--all", *selection):
        run_docker("container", "rm", "--force", "--volumes", *containers)
    for kind in "network", "volume":
        if found := run_docker(kind, "ls", *selection):
            run_docker(kind, "rm", *found)


def remove_images(name: str) -> None:
    if images := run_docker("image", "ls", *select_project(name)):
        run_docker("image", "rm", "--force", *images)
    # Without BuildKit, an image has no such label.
    if tags := run_docker("image", "ls", "--format", "{{.Repository}}:{{.Tag}}", f"{name}*"):
        run_docker("image", "rm", *tags)


def describe_failed_start(outcome: str, evidence: str, error: str) -> Result:
    others = [Answer(each, Reply.NOT_TESTED, "there was no run") for each in Question if each is not Question.RUNS]
    return Result(outcome, error, answers=[Answer(Question.RUNS, Reply.NO, evidence), *others])


def judge_failed_start(project: Project, error: str, exit_code: int) -> Result:
    """Return the result of a project that did not start. Raises: NotGraded unless the project is known to be the cause."""
    run_docker("version")  # fails if the engine is gone
    if any(file.name in error for file in Path(tempfile.gettempdir()).glob("votesync-crash-*")):  # votesync itself has failed
        raise NotGraded(error)
    if project.run_compose("config", "--quiet").returncode or exit_code in (FAILED, TIMED_OUT):
        return describe_failed_start("does-not-start", "it does not start", error)
    if exit_code == ENVIRONMENT and project.run_compose("build").returncode:
        return describe_failed_start("does-not-build", "it does not build", error)
    raise NotGraded(error)


def start_project(project: Project) -> Result | None:
    """Start all services, also those to which votesync gives no role. Return the result if that fails."""
    up = project.run_votesync("up --fresh")
    if up.returncode:
        return judge_failed_start(project, quote_error(up), up.returncode)
    project.transcript[-1] = project.transcript[-1].removesuffix(up.stdout)  # it suggests commands for a running cluster
    started = {service.name for service in inspect_services(project.name)}
    if others := [service for service in project.run_compose("config", "--services").stdout.split() if service not in started]:
        project.other_services = others
        up = project.run_compose("up", "--detach", "--build", "--no-deps", "--", *others)
        if up.returncode:
            output = f"{up.stdout}{up.stderr}"  # Compose prints the output of a build on stdout
            project.transcript.append(output)
            return judge_failed_start(project, output.strip() or quote_error(up), ENVIRONMENT)
        project.transcript.append(f"Compose has started the other services: {', '.join(others)}.\n")
    return None


def await_run(project: Project, options: argparse.Namespace) -> tuple[list[Service], bool]:
    """Wait for the end of the run. Return its clients, and whether the time limit has ended it. Raises: NotGraded, OSError."""
    began = time.time()
    rows = list(map(json.loads, project.run_votesync("ps --json").stdout.splitlines()))
    nodes = {row["service"] for row in rows if row["role"] == "node"}
    names = {*project.other_services, *(row["service"] for row in rows if row["role"] == "client")}

    def list_clients() -> list[Service]:
        services = inspect_services(project.name)
        senders = [service for service in services if service.name in nodes or not project.declared_file]
        if all(service.exit_code is not None for service in senders):  # whichever were the clients, they have ended
            return senders
        return [service for service in services if service.name in names]

    def is_over() -> bool:
        if project.has_messages(options.messages):
            return True
        quiet = project.measure_quiet_seconds(began)
        if quiet >= options.idle:
            return True
        if options.messages or quiet < QUIET_SECONDS:
            return False
        clients = list_clients()
        return bool(clients) and all(client.exit_code is not None for client in clients)

    words = f"wait --idle {options.idle} --timeout {options.seconds} --json"
    wait = project.run_votesync(words, seconds=options.seconds + COMMAND_SECONDS, is_done=is_over)
    if wait.returncode in (0, FAILED):  # `wait` does not know the other services, and a node may answer first and write later
        project.wait_until(is_over, options.seconds)
    elif wait.returncode != TIMED_OUT and not is_over():
        raise NotGraded(quote_error(wait))
    has_reached_limit = time.time() >= began + options.seconds and not is_over()
    if project.has_messages(options.messages):
        project.stop.wait(SETTLE_SECONDS)
    return list_clients(), has_reached_limit


def complete_facts(
    row: Row, required: int | None, clients: Sequence[Service] = (), calm: Row | None = None, idle_seconds: float = 0
) -> RunFacts:
    """Return the facts in the last row of `verify --json` or `chaos --json`, with those that only this script has.

    These are the required messages, the `clients` that it has started itself, the row of the `calm` run before, and the
    `idle_seconds` without a write after which it has ended the run.
    """
    facts = RunFacts.from_json(row["facts"])
    finished = [*facts.state.finished_clients, *(client.name for client in clients if client.exit_code == 0)]
    state = facts.state._replace(
        # If the file has fewer names, some of these services may be jobs that send nothing.
        finished_clients=finished if len(finished) <= facts.file.senders else facts.state.finished_clients,
        stalled_seconds=facts.state.stalled_seconds or idle_seconds,
        running_clients=[*facts.state.running_clients, *(client.name for client in clients if client.exit_code is None)],
        crashed=[*facts.state.crashed, *(client.name for client in clients if client.exit_code)],
    )
    file = facts.file
    has_own_gaps = file.has_uneven_numbers and not file.has_damaged_lines  # damage hides messages from the count
    if calm and has_own_gaps and not RunFacts.from_json(calm["facts"]).file.has_uneven_numbers:
        file = file._replace(problems=[*file.problems, "a client's numbers repeat or have gaps, unlike in the calm run"])
    if calm and facts.chaos and facts.chaos.ending == "stalled":
        facts = facts._replace(chaos=facts.chaos._replace(calm_messages=RunFacts.from_json(calm["facts"]).file.most_messages))
    return facts._replace(file=file, state=state, expected_messages=required or facts.expected_messages)


def judge_row(row: Row, required: int | None, calm: Row | None = None) -> Conclusion:
    """Let votesync judge the last row of `chaos --json`."""
    return decide_outcome(complete_facts(row, required, calm=calm))


def omit_end_of_run(facts: RunFacts) -> RunFacts:
    """Return the facts of a run that was not allowed to end. What its file still lacks is no mistake."""
    is_incomplete = bool(facts.expected_messages) or facts.file.has_open_round or facts.file.is_partly_checked
    return facts._replace(
        file=facts.file._replace(is_partly_checked=is_incomplete),
        state=facts.state._replace(finished_clients=(), unanswered=0, stalled_seconds=0),
        expected_messages=None,
    )


def explain_time_limit(run: Result, required: int | None, seconds: int) -> Result:
    """Name the time limit in the answers that it has left open. A mistake that was found before the limit stays one."""
    limit = f"the time limit of {plural(seconds, 'second')}"
    count = f" with {run.messages} of the {required} messages" if required else ""
    reasons = {
        Question.RUNS: f"nothing has crashed, but the run had not ended at {limit}",
        Question.MESSAGES: f"the run was stopped at {limit}{count}",
    }
    answers = [
        Answer(each.question, Reply.NOT_TESTED, reasons[each.question])
        if each.question in reasons and each.answer not in FAILURES
        else each
        for each in run.answers
    ]
    has_failed = any(each.answer in FAILURES for each in answers)
    heading = run.heading if has_failed else f"No mistake found before {limit}"
    return run._replace(heading=heading, answers=answers, advice="To let this run finish, raise --seconds.")


def list_failures(answers: Iterable[Answer]) -> list[Answer]:
    """Return the answers that decide against a run, the worst first."""
    return sorted((each for each in answers if each.is_failure), key=lambda each: REPLY_RANKS.index(each.answer))


def read_rows(done: subprocess.CompletedProcess[str]) -> list[Row]:
    """Return the rows that a command has printed as JSON. Raises: NotGraded unless the last one has the facts of a run."""
    rows = [json.loads(line) for line in done.stdout.split("\n") if line]
    if not rows or "verdict" not in rows[-1]:
        raise NotGraded(quote_error(done))
    if "facts" not in rows[-1]:
        raise NotGraded(f"The project runs votesync's own node. The verdict of `verify` is {rows[-1]['verdict']}.")
    return rows


def list_details(rows: list[Row], outcome: str) -> list[str]:
    """Return what supports an outcome, from the rows of `verify --json`."""
    if outcome in PASSES:
        return []
    if outcome != Outcome.MISTAKE:
        return list(rows[-1]["signs"])
    causes = [cause["cause"] for cause in rows[-1]["causes"]]  # the other violations may follow from the first one
    mistakes = RunFacts.from_json(rows[-1]["facts"]).file.broken_rules  # a difference in the format is none
    first_cause = [cause for cause in causes if cause in mistakes][:1] or (causes[:1] if mistakes else ["complete"])
    for row in sorted(rows, key=lambda row: row.get("rule") not in first_cause):
        if example := row.get("counterexample"):
            quote = [f"  {place['line'] or ''} | {' '.join(place['text'].split())}" for place in example["places"]]
            return [f"The first case: {example['what']}.", *quote, example.get("hint", "")]
    return []


def list_last_lines(conclusion: Conclusion) -> list[str]:
    """Return what each node has printed last, if the run has a finding and the file has stopped while the nodes still ran."""
    if conclusion.outcome in PASSES or not conclusion.idle_nodes:
        return []
    rows = (f"  {node.name} | {node.last_line or '(nothing)'}" for node in conclusion.idle_nodes)
    return ["The last line that each node has printed:", *rows]


def format_commands(project: Project, *tests: str) -> str:
    """Return the command line with which a student starts the project again, and runs these commands of votesync."""
    commands = ["votesync up --fresh", *(f"votesync {words}" for words in tests)]
    if others := " ".join(project.other_services):
        commands.insert(1, f"docker compose up --detach --build --force-recreate --no-deps {others}")
    return " && ".join(commands)


def summarize_calm_run(
    rows: list[Row],
    required: int | None,
    clients: Sequence[Service],
    others: Sequence[str],
    idle_seconds: float = 0,
    reached_limit: int = 0,
) -> Result:
    """Return the result for the rows of `verify --json`. Of the `clients`, votesync does not know the `others`.

    `reached_limit` is the time limit in seconds, if that has ended the run.
    """
    summary = rows[-1]
    facts = complete_facts(summary, required, [client for client in clients if client.name in others], None, idle_seconds)
    file = facts.file
    is_cut_short = reached_limit and not (required and file.most_messages >= required)
    conclusion = decide_outcome(omit_end_of_run(facts) if is_cut_short else facts)
    details = [*list_details(rows, conclusion.outcome), *filter(None, [summary["older_lines"]])]
    run = Result(conclusion.outcome.value, "", file.most_messages, details, (), conclusion.heading, conclusion.answers)
    run = run._replace(word=conclusion.word, last_lines=[] if is_cut_short else list_last_lines(conclusion))
    if is_cut_short:
        run = explain_time_limit(run, None if file.unread_lines else required, reached_limit)
    if conclusion.outcome in PASSES and not (required or clients):
        doubt = "No service is known to be a client, so it is unknown whether all messages were sent."
        advice = f"{doubt} Give their number with --messages. {run.advice}".strip()
        return run._replace(outcome=COMPLETION_UNKNOWN, details=[doubt, *details], advice=advice)
    return run


def record_last_lines(project: Project) -> None:
    """Add to the transcript what each service has printed last."""
    words = ["logs", "--no-color", "--tail", "10"]
    project.run([*find_compose()[0], *words], f"docker compose {' '.join(words)}")


def check_calm_run(project: Project, result: Path, options: argparse.Namespace) -> Result:
    """Run a project without faults, and keep its file. Raises: NotGraded, OSError."""
    if failure := start_project(project):
        return failure._replace(commands=[format_commands(project)])
    began = time.time()
    clients, has_reached_limit = await_run(project, options)
    quiet = project.measure_quiet_seconds(began)
    verify = project.run_votesync("verify --json")
    (result / "verify.jsonl").write_text(verify.stdout, "utf-8")
    (result / "output.txt").write_bytes(project.read_output())
    rows = read_rows(verify)
    run = summarize_calm_run(
        rows,
        options.messages,
        clients,
        project.other_services,
        idle_seconds=quiet if quiet >= options.idle else 0,
        reached_limit=options.seconds if has_reached_limit else 0,
    )
    is_only_late = has_reached_limit and not list_failures(run.answers)
    if run.outcome in PASSES or is_only_late:  # `verify` knows neither the required messages nor the limit, and would mislead
        return run
    project.run_votesync("verify")
    if run.outcome in (Outcome.NOT_FINISHED, Outcome.NOT_TESTED) and not run.details:
        run = run._replace(details=[verify.stderr])  # it shows where each service has stopped
        if rows[-1]["facts"]["state"]["stalled_seconds"]:  # its table has the last lines then
            run = run._replace(last_lines=())
    if run.outcome == Outcome.NOT_FINISHED and project.other_services:  # `verify` does not quote them
        record_last_lines(project)
        run = run._replace(details=[*run.details, LAST_LINES])
    return run._replace(commands=[f"{format_commands(project, f'wait --idle {options.idle}')}; votesync verify"])


def omit_advice(answer: Answer) -> Answer:
    """Return an answer of `chaos` without the advice that a student cannot follow."""
    if answer.answer in FAILURES:  # it may quote an error of the student's program, with that program's options
        return answer
    sentences = [sentence for sentence in answer.evidence.split(". ") if not ADVICE_FOR_TEACHER.search(sentence)]
    return answer._replace(evidence=". ".join(sentences) or "too few writes could be tested")


def summarize_slow_run(summary: Row, required: int | None, calm: Row, commands: str, seconds: int) -> Result:
    """Return the result for the last row of `chaos --json`, which has run for at most so many `seconds`."""
    conclusion = judge_row(summary, required, calm)
    details = summary["violation"] if conclusion.outcome in FINDINGS else ()
    answers = list(map(omit_advice, conclusion.answers))
    run = Result(conclusion.outcome.value, "", summary["messages"], details, [commands], conclusion.heading, answers)
    if conclusion.outcome == Outcome.NOT_FINISHED:
        run = run._replace(last_lines=list_last_lines(conclusion))
    if summary["facts"]["chaos"]["ending"] != "writing":
        return run
    advice = "To give the test with slow nodes more time, raise --pauses."
    if conclusion.outcome == Outcome.NOT_TESTED:
        return run._replace(details=[f"It was stopped at its time limit of {plural(seconds, 'second')}."], advice=advice)
    return run if answers == list(conclusion.answers) else run._replace(advice=advice)


def check_slow_run(project: Project, result: Path, options: argparse.Namespace, *, has_other_services: bool) -> Result:
    """Run a project while one node after the other is slow, and keep its file. Raises: NotGraded, OSError."""
    words = f"chaos --kinds slow --seed 1 --for {options.pauses}s --drain {options.idle}s"
    if not has_other_services:  # votesync would not start those
        words += " --fresh"
    elif failure := start_project(project):
        raise NotGraded(failure.error)
    summary = read_rows(project.run_votesync(f"{words} --json", seconds=options.pauses + COMMAND_SECONDS))[-1]
    (result / "output-under-pauses.txt").write_bytes(project.read_output())
    project.transcript.append("\n".join([f"$ votesync {words}", *summary["explanation"], ""]))
    calm = json.loads((result / "verify.jsonl").read_bytes().splitlines()[-1])
    commands = format_commands(project, words) if has_other_services else f"votesync {words}"
    run = summarize_slow_run(summary, options.messages, calm, commands, options.pauses)
    if run.outcome == Outcome.NOT_FINISHED:
        record_last_lines(project)
        return run._replace(details=[*run.details, LAST_LINES])
    return run


def combine_answers(calm: Answer, slow: Answer, *, has_calm_passed: bool) -> Answer:
    """Return the answer that says more. If both are the same, only two writers are tested better by slow nodes."""
    needs_whole_run = calm.question in (Question.RUNS, Question.MESSAGES)
    if needs_whole_run and not has_calm_passed and slow.answer not in FAILURES:  # the test may end before the clients do
        return calm
    slow = slow._replace(evidence=f"with slow nodes, {slow.evidence}")
    pair = (slow, calm) if calm.question is Question.WRITERS else (calm, slow)
    return min(pair, key=lambda each: REPLY_RANKS.index(each.answer))


def join_details(calm: Result, slow_details: list[str]) -> list[str]:
    """Return the details of both runs, each under the name of its run. Those that support a failure come first."""
    if not calm.details:
        return slow_details
    first = ["In the run without delays:", *calm.details]
    second = ["In the test with slow nodes:", *slow_details]
    return [*first, *second] if list_failures(calm.answers) else [*second, *first]


def update_heading(calm: Result, answers: Sequence[Answer]) -> str:
    """Return the heading of the calm run, without the open questions that the test with slow nodes has answered."""
    if calm.word is Word.OTHER_FORMAT:
        return describe_other_format(answers)
    is_sorted = any(each.question is Question.ORDER and each.answer is Reply.YES for each in answers)
    return "No mistake found" if calm.word is Word.ORDER_NOT_TESTED and is_sorted else calm.heading


def combine_runs(calm: Result, slow: Result | None) -> Result:
    """Return the one verdict that the feedback, the notes and the console give."""
    if slow is None:
        return calm
    has_calm_passed = calm.outcome in PASSES
    answers = list(map(partial(combine_answers, has_calm_passed=has_calm_passed), calm.answers, slow.answers)) or calm.answers
    outcome = calm.outcome if slow.outcome == calm.outcome else f"{calm.outcome} (with slow nodes: {slow.outcome})"
    both = calm._replace(outcome=outcome, answers=answers, advice=" ".join(filter(None, [calm.advice, slow.advice])))
    if slow.error:
        return both._replace(details=[*calm.details, NO_SLOW_RESULT], advice=f"{both.advice} With slow nodes: {slow.error}")
    has_new_failure = any(each not in calm.answers for each in list_failures(answers))
    if has_new_failure or (has_calm_passed and slow.outcome in FINDINGS):
        # The answers of the calm run may hide why the other one has not finished.
        reasons = [] if has_new_failure else [f"With slow nodes, {slow.answers[0].evidence}."]
        details = join_details(calm, [*reasons, *slow.details, SLOW_TEST])
        both = both._replace(details=details, commands=[*calm.commands, *slow.commands])
        if has_calm_passed:
            heading = "The run without delays has passed, but the test with slow nodes has not"
            return both._replace(outcome=f"{slow.outcome} (with slow nodes)", heading=heading, last_lines=slow.last_lines)
        return both._replace(heading=f"Without delays: {calm.heading}. With slow nodes: {slow.heading}")
    if list_failures(answers):
        reasons = [f"With slow nodes, {each.evidence}." for each in list_failures(slow.answers) if slow.outcome != calm.outcome]
        return both._replace(details=[*calm.details, *reasons])
    has_tested_writers = any(each.question is Question.WRITERS and each.answer is Reply.YES for each in slow.answers)
    remarks = [SLOW_PASS] if has_tested_writers else [NO_SLOW_RESULT, *slow.details]
    return both._replace(heading=update_heading(calm, answers), details=[*calm.details, *remarks])


def wrap_texts(texts: Iterable[str], indent: str = "") -> list[str]:
    lines = escape_codes(hide_copy_path("\n".join(texts))).splitlines()
    return [
        part for line in lines for part in textwrap.wrap(line, FEEDBACK_WIDTH, subsequent_indent=indent, break_on_hyphens=False)
    ]


def format_answer(answer: Answer) -> str:
    return f"{TITLES[answer.question]} {answer.answer.capitalize()}: {answer.evidence}."


def format_answers(answers: Iterable[Answer]) -> list[str]:
    return wrap_texts(map(format_answer, answers), indent="  ")


def format_repetition(commands: Sequence[str]) -> list[str]:
    """Return the lines with which the feedback ends if something has failed."""
    if not commands:
        return []
    setting = f"export {OUTPUT_VARIABLE}={shlex.quote(file)}; " if (file := os.environ.get(OUTPUT_VARIABLE)) else ""
    runs = "both runs" if commands[1:] else "the run"
    return [
        f"transcript.txt has the full output. To repeat {runs} in your project:",
        *(f"  {setting}{each}" for each in commands),
    ]


def format_feedback(verdict: Result) -> str:
    """Return feedback.txt, with the failures first. Long details lose their middle: an error often ends with its cause."""
    failed = list_failures(verdict.answers)
    heading = [f"{verdict.heading}."] if verdict.heading else []
    start = [f"Outcome: {verdict.outcome}", *wrap_texts(heading), *format_answers(failed)]
    others = [each for each in verdict.answers if each not in failed]
    wrong_format = [each for each in others if each.answer in FAILURES]
    end = [*format_answers(wrong_format), *FORMAT_RULE.splitlines()] if wrong_format else []
    end += format_answers(each for each in others if each not in wrong_format)
    if verdict.error and verdict.answers:
        end = ["The other questions were not tested, because there was no run."]
    details = wrap_texts([verdict.error, *(UNPROVEN_RULE.sub("is a mistake", each) for each in verdict.details)])
    last_lines = [escape_codes(line)[:FEEDBACK_WIDTH] for line in verdict.last_lines]
    repetition = format_repetition(verdict.commands)
    room = max(MIN_DETAIL_LINES, FEEDBACK_LINES - len(start) - len(end) - len(last_lines) - len(repetition))
    if len(details) > room:
        details[(room - 1) // 2 : -(room // 2)] = ["…"]
    details += last_lines
    lines = [*start, *details, *end] if failed else [*start, *end, *details]
    return "\n".join([*lines, *repetition, ""])


def format_notes(verdict: Result) -> str:
    """Return what the teacher needs beside the columns: the reason for each answer that is no "yes", and what to change."""
    reasons = [format_answer(each) for each in verdict.answers if each.answer is not Reply.YES]
    texts = [verdict.error] if verdict.error else [f"{verdict.heading}.", *reasons, verdict.advice]
    return " ".join(hide_copy_path(" ".join(texts)).split())


def list_mounted_paths(project: Project) -> Iterator[Path]:
    """Yield the paths of this machine that the services mount; none if Compose rejects the file."""
    config = yaml.safe_load(project.run_compose("config").stdout) or {}
    for service in config.get("services", {}).values():
        for volume in service.get("volumes", []):
            source = Path(volume.partition(":")[0] if isinstance(volume, str) else volume.get("source", ""))
            if source.is_absolute():
                yield Path(os.path.realpath(source))


def prepare_files(project: Project, copy: Path) -> None:
    """Let a container of any user write to what it mounts of the copy. Empty the shared file, as nodes may need one."""
    output = Path(os.path.realpath(project.output))
    for path in output.parent, *list_mounted_paths(project):
        if not path.is_relative_to(copy):
            continue
        if path == output:
            path.touch()
        elif not os.path.lexists(path):  # git drops an empty folder, and Docker would create one that only root can write to
            path.mkdir(parents=True)
        for file in path, *path.rglob("*"):
            if file.is_file() and not file.is_symlink():  # a link may lead to any file
                file.chmod(file.stat().st_mode | 0o666)
    for folder, _, _ in os.walk(copy):
        Path(folder).chmod(0o777)  # the temporary directory above keeps this machine's other users out
    if output.is_relative_to(copy) and output.is_file():
        output.write_bytes(b"")


def has_compose_file(folder: Path) -> bool:
    return any((folder / name).is_file() for name in COMPOSE_FILES)


def simplify_path(folder: Path, copy: Path) -> Path:
    """Rename the folders that lead to a project if Docker may reject their names, such as `Lab 3: votação`. Return its path."""
    path = copy
    for part in folder.relative_to(copy).parts:
        path /= part
        if not re.fullmatch(r"[\w .-]+", part, re.ASCII):
            path = path.rename(path.with_name(hashlib.sha256(os.fsencode(part)).hexdigest()[:12]))
    return path


@contextmanager
def open_copy(submission: Path, name: str, stop: Event, transcript: list[str]) -> Iterator[Project]:
    """Yield a new copy of a submission, and then remove it with its containers. Raises: NotGraded, OSError."""
    scratch = Path(tempfile.mkdtemp(prefix="votesync-class-")).resolve()
    copy = scratch / "project"
    try:
        folder = prepare_copy(submission, copy, has_compose_file)
        if folder is None:
            raise NotGraded(f"There is no compose file. {describe_files(copy)}")
        project = Project(simplify_path(folder, copy), name, stop, transcript)
        prepare_files(project, copy)
        try:
            yield project
        finally:
            remove_containers(name)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
        if scratch.exists():
            print_line(f"{submission.name}: a container has left files in {scratch} that only root can remove")


def check_submission(
    submission: Path, result: Path, stop: Event, transcript: list[str], options: argparse.Namespace
) -> tuple[Result, Result | None]:
    """Run a submission without faults and, if its nodes write, with slow nodes. Raises: NotGraded, OSError."""
    name = f"class-{hashlib.sha256(bytes(result.parent)).hexdigest()[:12]}"  # no other project here has this name
    remove_containers(name)  # an earlier check may have been killed, or may have failed to clean up
    remove_images(name)
    try:
        with open_copy(submission, name, stop, transcript) as project:
            calm = check_calm_run(project, result, options)
            has_written = not calm.error and bool(project.read_output())
        if not (options.pauses and has_written):
            return calm, None
        try:
            with open_copy(submission, name, stop, transcript) as second:
                return calm, check_slow_run(second, result, options, has_other_services=bool(project.other_services))
        except (NotGraded, OSError) as error:
            return calm, Result(NOT_GRADED, str(error))
    finally:
        remove_images(name)


def write_feedback(result: Path, calm: Result, slow: Result | None) -> Row:
    """Write feedback.txt, and return the cells of the table, with the `headline` for the console."""
    verdict = combine_runs(calm, slow)
    (result / "feedback.txt").write_text(format_feedback(verdict), "utf-8", errors="replace")
    return {
        "outcome": calm.outcome,
        "messages": calm.messages,
        "under_pauses": slow.outcome if slow else "",
        "notes": format_notes(verdict),
        "headline": verdict.outcome,
        **{each.question.value: each.answer.value for each in verdict.answers},
    }


def check_student(submission: Path, result: Path, stop: Event, *, options: argparse.Namespace) -> Row:
    """Check a submission, write its feedback and its transcript, and return the cells of the table."""
    for earlier in "verify.jsonl", "output.txt", "output-under-pauses.txt":
        (result / earlier).unlink(missing_ok=True)
    transcript: list[str] = []
    try:
        runs = check_submission(submission, result, stop, transcript, options)
    except (NotGraded, OSError) as error:
        runs = Result(NOT_GRADED, str(error)), None
    (result / "transcript.txt").write_text(hide_copy_path("\n".join(transcript)), "utf-8", errors="replace")
    return write_feedback(result, *runs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False)
    parser.add_argument("submissions", type=Path)
    parser.add_argument("results", type=Path)
    parser.add_argument("--seconds", type=int, default=120, help="time limit of the run without faults (%(default)s)")
    parser.add_argument("--messages", type=int, metavar="N", help="how many the assignment requires, of all clients together")
    parser.add_argument(
        "--idle",
        type=int,
        default=20,
        metavar="SECONDS",
        help="end a run that writes nothing for so long (%(default)s); the feedback shows where it hangs only from 15 on",
    )
    parser.add_argument(
        "--pauses", type=int, default=45, metavar="SECONDS", help="limit of the test with slow nodes, or 0 (%(default)s)"
    )
    options = parser.parse_args()
    for name, minimum in {"seconds": 1, "messages": 1, "idle": 1, "pauses": 0}.items():
        value = getattr(options, name)
        if value is not None and value < minimum:
            parser.error(f"--{name} has to be at least {minimum}.")
    if not find_compose()[0]:
        parser.exit(ENVIRONMENT, "Docker Compose was not found. Install it, since it runs the projects.\n")
    check = partial(check_student, options=options)
    return grade_class(options.submissions, options.results.resolve() / "outcomes.csv", COLUMNS, check)


if __name__ == "__main__":
    sys.exit(main())
