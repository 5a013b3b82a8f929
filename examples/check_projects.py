"""Check a folder of compose projects, a subfolder or an archive per student, into a CSV file and a text of feedback for each.

    python check_projects.py submissions results --messages 250 --pauses 60

The results are those of `votesync verify --json` and `votesync chaos --json`.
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
from votesync_cli.grading.classroom.folders import NotGraded, describe_files, prepare_copy
from votesync_cli.grading.classroom.grading import NOT_GRADED, grade_class, print_line
from votesync_cli.output.escapes import escape_codes
from votesync_cli.support.programs import end_process, find_compose

QUESTIONS = {
    "keeps_running": "Starts and runs?",
    "every_message": "Every message, once?",
    "one_writer": "One writer at a time?",
    "earliest_first": "Earliest time first?",
    "format": "Assignment's format?",
}
COLUMNS = ("student", "outcome", "reason", "messages", "under_pauses", "reason_under_pauses", "notes", *QUESTIONS)
ANSWERS = ("no", "probably not", "yes", "not tested")  # of two runs, the table shows the answer that comes first here
WHOLE_RUN_QUESTIONS = ("keeps_running", "every_message")  # the test with slow nodes may end before the clients do
COMPOSE_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
COPY_PATH = re.compile(re.escape(os.path.realpath(tempfile.gettempdir())) + r".votesync-class-\w+.project")
COMMAND_SECONDS = 900  # for any one command, above all for a build
CLEANUP_SECONDS = 60  # for a command to end after it has timed out
POLL_SECONDS = 0.1
FAILED = 1  # this and the next two are exit codes of votesync
ENVIRONMENT = 4
TIMED_OUT = 124
DETAIL_LINES = 40  # of each run
FEEDBACK_WIDTH = 120

Row = dict[str, Any]


class Run(NamedTuple):
    """The last `row` of `--json`, the lines that support it, the `command` that repeats the run, and a teacher's `note`."""

    row: Row
    details: Sequence[str] = ()
    command: str = ""
    note: str = ""

    @classmethod
    def without_result(cls, error: Exception) -> Run:
        return cls({"verdict": NOT_GRADED, "reason": "", "sentence": f"Not graded: {error}", "answers": []})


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

    def run(self, command: list[str], title: str, seconds: float = COMMAND_SECONDS) -> subprocess.CompletedProcess[str]:
        """Run a command until it ends. If it has a title, add it to the transcript. Raises: NotGraded, OSError."""
        if self.stop.is_set():
            raise NotGraded("The check was stopped.")
        with tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:  # a child may keep a pipe open
            process = subprocess.Popen(
                command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr
            )
            try:
                is_in_time = self.wait_until(lambda: process.poll() is not None, seconds)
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

    def run_votesync(self, words: str, seconds: float = COMMAND_SECONDS) -> subprocess.CompletedProcess[str]:
        # -P keeps Python from importing the student's files.
        command = [sys.executable, "-P", "-X", "utf8", "-m", "votesync_cli", "--engine", "docker", *words.split()]
        return self.run(command, "" if "--json" in words else f"votesync {words}", seconds)

    def run_compose(self, *words: str) -> subprocess.CompletedProcess[str]:
        return self.run([*find_compose()[0], *words], "")

    def wait_until(self, is_done: Callable[[], bool], seconds: float) -> bool:
        """Return whether a condition has become true within this time. Raises: NotGraded after Ctrl-C."""
        deadline = time.monotonic() + seconds
        while not is_done():
            if self.stop.wait(POLL_SECONDS):
                raise NotGraded("The check was stopped.")
            if time.monotonic() > deadline:
                return False
        return True

    def read_output(self) -> bytes:
        is_readable = os.access(self.output, os.R_OK) and self.output.is_file()
        is_own = is_readable and self.output.resolve().is_relative_to(self.folder)  # a link may lead to any file
        return self.output.read_bytes() if is_own else b""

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


def read_result(done: subprocess.CompletedProcess[str]) -> Row:
    """Return the last row that a command has printed as JSON. Raises: NotGraded unless it has a result."""
    row: Row = json.loads(done.stdout.strip().rpartition("\n")[2] or "{}")
    if "verdict" not in row:
        raise NotGraded(quote_error(done))
    return row


def list_details(summary: Row) -> Iterator[str]:
    """Yield what supports the result of `chaos`: the violation, and the nodes that have stopped writing."""
    yield from summary.get("violation", ())
    if summary["idle_nodes"]:
        yield "The last line that each node has printed:"
        yield from (f"  {node['name']} | {node['last_line'] or '(nothing)'}" for node in summary["idle_nodes"])


def require_fault_of_project(project: Project, error: str, exit_code: int) -> str:
    """Return the error of a start. Raises: NotGraded unless the project, and not this machine, is known to be its cause."""
    run_docker("version")  # fails if the engine is gone
    if any(file.name in error for file in Path(tempfile.gettempdir()).glob("votesync-crash-*")):  # votesync itself has failed
        raise NotGraded(error)
    if exit_code in (FAILED, TIMED_OUT) or project.run_compose("config", "--quiet").returncode:
        return error
    if exit_code == ENVIRONMENT and project.run_compose("build").returncode:
        return error
    raise NotGraded(error)


def start_project(project: Project) -> str:
    """Start all services, also those to which votesync gives no role. Return the error if that fails. Raises: NotGraded."""
    up = project.run_votesync("up --fresh")
    if up.returncode:
        return require_fault_of_project(project, quote_error(up), up.returncode)
    project.transcript[-1] = project.transcript[-1].removesuffix(up.stdout)  # it suggests commands for a running cluster
    started = {json.loads(line)["service"] for line in project.run_votesync("ps --json").stdout.splitlines()}
    if others := [service for service in project.run_compose("config", "--services").stdout.split() if service not in started]:
        project.other_services = others
        up = project.run_compose("up", "--detach", "--build", "--no-deps", "--", *others)
        if up.returncode:
            output = f"{up.stdout}{up.stderr}"  # Compose prints the output of a build on stdout
            project.transcript.append(output)
            return require_fault_of_project(project, output.strip() or quote_error(up), ENVIRONMENT)
        project.transcript.append(f"Compose has started the other services: {', '.join(others)}.\n")
    return ""


def await_run(project: Project, options: argparse.Namespace) -> bool:
    """Wait until the file has stopped growing. Return whether it has, within the time limit. Raises: NotGraded, OSError."""
    began = time.time()
    words = f"wait --idle {options.idle} --timeout {options.seconds} --json"
    if project.run_votesync(words, options.seconds + COMMAND_SECONDS).returncode == TIMED_OUT:
        return False
    # `wait` ends with the clients that it knows, but a node may answer first and write later.
    return project.wait_until(lambda: project.measure_quiet_seconds(began) >= options.idle, options.seconds + options.idle)


def add_messages(words: str, options: argparse.Namespace) -> str:
    return f"{words} --messages {options.messages}" if options.messages else words


def format_commands(project: Project, *tests: str) -> str:
    """Return the command line with which a student starts the project again, and runs these commands of votesync."""
    commands = ["votesync up --fresh", *(f"votesync {words}" for words in tests)]
    if others := " ".join(project.other_services):
        commands.insert(1, f"docker compose up --detach --build --force-recreate --no-deps {others}")
    return " && ".join(commands)


def record_last_lines(project: Project) -> None:
    """Add to the transcript what the services have printed last, if votesync does not know them all."""
    if project.other_services:
        words = ["logs", "--no-color", "--tail", "10"]
        project.run([*find_compose()[0], *words], f"docker compose {' '.join(words)}")


def check_calm_run(project: Project, result: Path, options: argparse.Namespace) -> Run:
    """Run a project without faults, and keep its file. Raises: NotGraded, OSError."""
    if error := start_project(project):
        verify = project.run_votesync("verify --json")
        if verify.returncode != FAILED:  # it has not seen that start, as of a service without a role
            raise NotGraded(error)
        return Run(read_result(verify), [error], format_commands(project), error)
    has_ended = await_run(project, options)
    words = add_messages("verify", options)
    verify = project.run_votesync(f"{words} --json")
    (result / "verify.jsonl").write_text(verify.stdout, "utf-8")
    (result / "output.txt").write_bytes(project.read_output())
    summary = read_result(verify)
    text = project.run_votesync(words).stdout  # only the text quotes what the services have printed
    record_last_lines(project)
    if "messages_by_client" not in summary:
        raise NotGraded(f"The project runs votesync's own node. The result of `verify` is {summary['verdict']}.")
    notes = [] if has_ended else ["The run had not ended at its time limit. To let it finish, raise --seconds."]
    if not has_ended and summary["reason"] == "missing-messages":  # the nodes may yet write them
        raise NotGraded(notes[0])
    if project.other_services:
        notes.append(f"These services are neither nodes nor clients, so none was checked: {', '.join(project.other_services)}.")
    command = f"{format_commands(project, f'wait --idle {options.idle}')}; votesync {words}"
    return Run(summary, [text], command, " ".join(notes))


def check_slow_run(project: Project, result: Path, options: argparse.Namespace, *, has_other_services: bool) -> Run:
    """Run a project while one node after the other is slow, and keep its file. Raises: NotGraded, OSError."""
    words = add_messages(f"chaos --kinds slow --seed 1 --for {options.pauses}s --drain {options.idle}s", options)
    if not has_other_services:  # votesync would not start those
        words += " --fresh"
    elif error := start_project(project):
        raise NotGraded(error)
    summary = read_result(project.run_votesync(f"{words} --json", options.pauses + COMMAND_SECONDS))
    (result / "output-under-pauses.txt").write_bytes(project.read_output())
    details = list(list_details(summary))
    answers = map(format_answer, summary["answers"])
    project.transcript.append("\n".join([f"$ votesync {words}", *details, *answers, summary["sentence"], ""]))
    record_last_lines(project)
    return Run(summary, details, format_commands(project, words) if has_other_services else f"votesync {words}")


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
    return f"{QUESTIONS[answer['question']]} {answer['answer'].capitalize()}: {answer['evidence']}."


def wrap_texts(texts: Iterable[str]) -> list[str]:
    lines = escape_codes(hide_copy_path("\n".join(texts))).splitlines()
    return [
        part for line in lines for part in textwrap.wrap(line, FEEDBACK_WIDTH, subsequent_indent="  ", break_on_hyphens=False)
    ]


def format_details(title: str, run: Run) -> list[str]:
    """Return the details of a run and its command. Long details lose their middle, as an error often ends with its cause."""
    if run.row["verdict"] == "PASS" or not run.command:
        return []
    lines = wrap_texts(run.details)
    if len(lines) > DETAIL_LINES:
        lines[DETAIL_LINES // 2 : -DETAIL_LINES // 2] = ["…"]
    setting = f"export {OUTPUT_VARIABLE}={shlex.quote(file)}; " if (file := os.environ.get(OUTPUT_VARIABLE)) else ""
    repetition = ["transcript.txt has the full output. To repeat the run in your project:", f"  {setting}{run.command}"]
    return ["", f"{title}:", *lines, *repetition]


def write_feedback(result: Path, calm: Run, slow: Run | None) -> Row:
    """Write feedback.txt, and return the cells of the table, with the `headline` for the console."""
    runs = {"Without delays": calm, "With slow nodes": slow} if slow else {"Without delays": calm}
    sentences = [f"{title}: {run.row['sentence']}" if slow else run.row["sentence"] for title, run in runs.items()]
    answers = select_answers(calm, slow)
    lines = [*wrap_texts(sentences), *([""] if answers else []), *wrap_texts(map(format_answer, answers))]
    for title, run in runs.items():
        lines += format_details(title, run)
    (result / "feedback.txt").write_text("\n".join([*lines, ""]), "utf-8", errors="replace")
    notes = [*sentences, *(format_answer(each) for each in answers if each["answer"] != "yes"), calm.note]
    cells = {
        "outcome": calm.row["verdict"],
        "reason": calm.row["reason"],
        "messages": calm.row.get("blocks", ""),
        "notes": " ".join(hide_copy_path(" ".join(notes)).split()),
        "headline": calm.row["verdict"],
        **{each["question"]: each["answer"] for each in answers},
    }
    if slow:
        cells |= {"under_pauses": slow.row["verdict"], "reason_under_pauses": slow.row["reason"]}
        cells["headline"] += f" (with slow nodes: {slow.row['verdict']})"
    return cells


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
) -> tuple[Run, Run | None]:
    """Run a submission without faults and, if its nodes write, with slow nodes. Raises: NotGraded, OSError."""
    name = f"class-{hashlib.sha256(bytes(result.parent)).hexdigest()[:12]}"  # no other project here has this name
    remove_containers(name)  # an earlier check may have been killed, or may have failed to clean up
    remove_images(name)
    try:
        with open_copy(submission, name, stop, transcript) as project:
            calm = check_calm_run(project, result, options)
            has_written = calm.row["reason"] != "failed-start" and bool(project.read_output())
        if not (options.pauses and has_written):
            return calm, None
        try:
            with open_copy(submission, name, stop, transcript) as second:
                return calm, check_slow_run(second, result, options, has_other_services=bool(project.other_services))
        except (NotGraded, OSError) as error:
            return calm, Run.without_result(error)
    finally:
        remove_images(name)


def check_student(submission: Path, result: Path, stop: Event, *, options: argparse.Namespace) -> Row:
    """Check a submission, write its feedback and its transcript, and return the cells of the table."""
    for earlier in "verify.jsonl", "output.txt", "output-under-pauses.txt":
        (result / earlier).unlink(missing_ok=True)
    transcript: list[str] = []
    try:
        runs = check_submission(submission, result, stop, transcript, options)
    except (NotGraded, OSError) as error:
        runs = Run.without_result(error), None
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
        help="end a run that writes nothing for so long (%(default)s); a hang is recognized only from 15 on",
    )
    parser.add_argument(
        "--pauses", type=int, default=45, metavar="SECONDS", help="how long nodes are slowed down, or 0 (%(default)s)"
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
