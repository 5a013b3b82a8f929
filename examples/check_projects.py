"""Check a folder of compose projects, a subfolder or an archive per student, into a CSV file and a text of feedback for each.

    python check_projects.py submissions results

A compose file can take over the machine that runs it, so use a disposable one. See docs/guides/teaching.md.
"""

import argparse
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from threading import Event
from typing import NamedTuple

from votesync_cli.lab.classroom.folders import NotGraded, describe_files, prepare_copy
from votesync_cli.lab.classroom.grading import NOT_GRADED, grade_class
from votesync_cli.programs import find_compose

COLUMNS = ("student", "outcome", "notes")
COMPOSE_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
COMMAND_SECONDS = 900  # for any one command, above all for a build
CLEANUP_SECONDS = 60  # for a command to end after that
QUIET_SECONDS = 5  # without a write, after which the file of finished clients counts as complete
FAILED = 1  # this and the next three are exit codes of votesync
INCONCLUSIVE = 3
ENVIRONMENT = 4
TIMED_OUT = 124
NO_CLIENTS_NOTE = "No service is known to be a client, so it is unknown whether all messages were sent."


class Result(NamedTuple):
    """A student's cells in the table."""

    outcome: str
    notes: str


class Project:
    """Runs commands in the copy of a submission. `transcript` has what they printed for the student."""

    def __init__(self, folder: Path, name: str, stop: Event, transcript: list[str]) -> None:
        self.folder = folder
        self.output = folder / "shared_data" / "output.txt"
        self.stop = stop
        self.transcript = transcript
        self.environment = {**os.environ, "COMPOSE_PROJECT_NAME": name, "PWD": str(folder)}
        self.environment.pop("COMPOSE_FILE", None)

    def run(self, command: list[str], title: str, seconds: float = COMMAND_SECONDS) -> subprocess.CompletedProcess[str]:
        """Run a command, and add it to the transcript if it has a title. Raises: NotGraded, OSError."""
        if self.stop.is_set():
            raise NotGraded("The check was stopped.")
        with tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:  # a child may keep a pipe open
            process = subprocess.Popen(
                command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr
            )
            is_in_time = await_process(process, seconds)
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


def await_process(process: subprocess.Popen[bytes], seconds: float) -> bool:
    """Return whether a process has ended within this time. If not, end it."""
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        process.terminate()
        try:
            process.wait(CLEANUP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        return False
    return True


def quote_error(done: subprocess.CompletedProcess[str]) -> str:
    """Return the error message of a command, without the progress before it."""
    return f"\n{done.stderr}".rpartition("\nvotesync: ")[2].strip() or f"A command exited with code {done.returncode}."


def run_docker(*words: str) -> list[str]:
    """Return the distinct words that a Docker command prints. Raises: NotGraded, OSError."""
    done = subprocess.run(["docker", *words], capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise NotGraded(f"`docker {' '.join(words[:2])}` has failed: {quote_error(done)}")
    return list(dict.fromkeys(done.stdout.split()))


def remove_leftovers(name: str) -> None:
    """Remove what Docker has of a project. `votesync down` leaves volumes, images, and services such as a database."""
    selection = "--quiet", "--filter", f"label=com.docker.compose.project={name}"
    if containers := run_docker("container", "ls", "--all", *selection):
        run_docker("container", "rm", "--force", "--volumes", *containers)
    for kind in "network", "volume":
        if found := run_docker(kind, "ls", *selection):
            run_docker(kind, "rm", *found)
    if images := run_docker("image", "ls", *selection):
        run_docker("image", "rm", "--force", *images)
    # Without BuildKit, an image has no such label.
    if tags := run_docker("image", "ls", "--format", "{{.Repository}}:{{.Tag}}", f"{name}*"):
        run_docker("image", "rm", *tags)


def judge_failed_start(project: Project, error: str, exit_code: int) -> Result:
    """Return the result of a project that did not start. Raises: NotGraded unless the project is known to be the cause."""
    run_docker("version")  # fails if the engine is gone
    if error.startswith("internal error"):
        raise NotGraded(error)
    if project.run_compose("config", "--quiet").returncode or exit_code in (FAILED, TIMED_OUT):
        return Result("does-not-start", error)
    if exit_code == ENVIRONMENT and project.run_compose("build").returncode:
        return Result("does-not-build", error)
    raise NotGraded(error)


def start_project(project: Project, name: str) -> Result | None:
    """Start all services, also those to which votesync gives no role. Return the result if that fails."""
    up = project.run_votesync("up --fresh")
    if up.returncode:
        return judge_failed_start(project, quote_error(up), up.returncode)
    project.transcript[-1] = project.transcript[-1].removesuffix(up.stdout)  # it suggests commands for a running cluster
    selection = "--all", "--filter", f"label=com.docker.compose.project={name}"
    started = run_docker("container", "ls", *selection, "--format", '{{.Label "com.docker.compose.service"}}')
    if others := [service for service in project.run_compose("config", "--services").stdout.split() if service not in started]:
        up = project.run_compose("up", "--detach", "--build", "--no-deps", "--", *others)
        if up.returncode:
            return judge_failed_start(project, quote_error(up), ENVIRONMENT)
        project.transcript.append(f"Compose has started the other services: {', '.join(others)}.\n")
    return None


def await_last_write(project: Project, seconds: float) -> None:
    """Wait while the file grows, since a node may answer its client first and write later."""
    deadline = time.monotonic() + seconds
    last_size = None
    while time.monotonic() < deadline:
        size = project.output.stat().st_size if project.output.exists() else 0
        if size == last_size or project.stop.wait(QUIET_SECONDS):
            return
        last_size = size


def judge_run(project: Project, result: Path, seconds: float) -> Result:
    """Wait for the clients, and return the outcome of `verify`. Raises: NotGraded, OSError."""
    wait = project.run_votesync(f"wait --timeout {seconds:g}", seconds + COMMAND_SECONDS)
    notes = []
    if wait.returncode == INCONCLUSIVE:
        notes.append(NO_CLIENTS_NOTE)
        project.stop.wait(seconds)
    elif wait.returncode == 0:
        await_last_write(project, seconds)
    elif wait.returncode not in (FAILED, TIMED_OUT):
        raise NotGraded(quote_error(wait))
    verify = project.run_votesync("verify --json")
    (result / "verify.jsonl").write_text(verify.stdout, "utf-8")
    has_passed = project.run_votesync("verify").returncode == 0
    if not verify.stdout.strip():
        raise NotGraded(quote_error(verify))
    summary = json.loads(verify.stdout.strip().rpartition("\n")[2])
    if has_passed:  # the last sentence counts the rules that had evidence, which a student would take for a mark
        project.transcript[-1] = project.transcript[-1].rsplit(f"\n{summary['file']}", 1)[0] + "\n"
    if "outcome" not in summary:
        raise NotGraded(f"The project runs votesync's own node. The verdict of `verify` is {summary['verdict']}.")
    return Result(summary["outcome"], " ".join(filter(None, [summary["outcome_sentence"], summary["older_lines"], *notes])))


def prepare_files(project: Project) -> None:
    """Let a container of any user write to the copy, which has lost its owner. Empty an output.txt, as nodes may need one."""
    for folder, _, _ in os.walk(project.folder):
        Path(folder).chmod(0o777)  # the temporary directory above keeps this machine's other users out
    for file in project.output.parent.rglob("*"):
        if file.is_file() and file.resolve() == file:  # a link may lead to any file
            file.chmod(file.stat().st_mode | 0o666)
            if file == project.output:
                file.write_bytes(b"")


def check_project(project: Project, name: str, result: Path, seconds: float) -> Result:
    """Run a project, keep its file, and remove it from Docker. Raises: NotGraded, OSError."""
    remove_leftovers(name)  # of a check that was killed, or that could not remove them
    prepare_files(project)
    try:
        if failure := start_project(project, name):
            return failure
        judged = judge_run(project, result, seconds)
        project.run_votesync("down --no-keep --json")
    finally:
        remove_leftovers(name)
    output = project.output
    if os.access(output, os.R_OK) and output.is_file() and output.resolve() == output:  # a link may lead to any file
        shutil.copyfile(output, result / output.name)
    return judged


def has_compose_file(folder: Path) -> bool:
    return any((folder / name).is_file() for name in COMPOSE_FILES)


def check_student(submission: Path, result: Path, stop: Event, *, seconds: float) -> dict[str, str]:
    """Check a copy of a submission, write feedback.txt, and return the cells of the table."""
    name = f"class-{hashlib.sha256(bytes(result.parent)).hexdigest()[:12]}"  # no other project on this machine has it
    for earlier in "verify.jsonl", "output.txt":
        (result / earlier).unlink(missing_ok=True)
    transcript: list[str] = []
    scratch = Path(tempfile.mkdtemp(prefix="votesync-class-")).resolve()
    copy = scratch / "project"
    try:
        folder = prepare_copy(submission, copy, has_compose_file)
        if folder is None:
            raise NotGraded(f"There is no compose file. {describe_files(copy)}")
        outcome, notes = check_project(Project(folder, name, stop, transcript), name, result, seconds)
    except (NotGraded, OSError) as error:
        outcome, notes = NOT_GRADED, str(error)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
        if scratch.exists():
            print(f"{result.name}: a container has left files in {scratch} that only root can remove", file=sys.stderr)
    notes = notes.replace(str(copy), ".")
    (result / "feedback.txt").write_text("\n".join([f"Outcome: {outcome}", notes, "", *transcript]), "utf-8", errors="replace")
    return {"outcome": outcome, "notes": " ".join(notes.split())}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False)
    parser.add_argument("submissions", type=Path)
    parser.add_argument("results", type=Path)
    parser.add_argument("--seconds", type=int, default=120, help="how long to wait for a project's clients (%(default)s)")
    options = parser.parse_args()
    if options.seconds < 1:
        parser.error("--seconds has to be at least 1.")
    if not find_compose()[0]:
        parser.exit(ENVIRONMENT, "Docker Compose was not found. Install it, since it runs the projects.\n")
    check = partial(check_student, seconds=options.seconds)
    return grade_class(options.submissions, options.results.resolve() / "outcomes.csv", COLUMNS, check)


if __name__ == "__main__":
    sys.exit(main())
