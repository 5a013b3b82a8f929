"""Asks the real docker compose about the cases. `python -m tests.compose.real` records its answers."""

import fcntl
import json
import os
import subprocess
import tempfile
from functools import cache
from pathlib import Path

import pytest

from tests.compose.cases import CASES

ANSWERS = Path(__file__).with_name("answers.json")
FETCHED = Path(__file__).resolve().parents[2] / ".compose" / "bin" / "docker-compose"


def find_compose():
    """The command of a docker compose 2 or later: the one in COMPOSE, the one that fetch.sh installs, or Docker's plugin."""
    if os.environ.get("COMPOSE"):
        return [os.environ["COMPOSE"]]
    for command in ([str(FETCHED)], ["docker", "compose"]):
        try:
            subprocess.run([*command, "version"], capture_output=True, check=True)
        except OSError, subprocess.CalledProcessError:
            continue
        return command
    return None


@cache
def require_compose():
    """Return the command of docker compose 2 or later, which is fetched if there is none. Without it, the test is skipped."""
    with (Path(tempfile.gettempdir()) / f"votesync-compose-{os.getuid()}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # several workers may need it at once
        if find_compose() is None:
            fetched = subprocess.run(["bash", ANSWERS.with_name("fetch.sh")], capture_output=True, text=True, check=False)
            if fetched.returncode != 0:
                pytest.skip(f"docker compose is not installed and cannot be fetched: {fetched.stderr.strip()[-200:]}")
    return find_compose()


def project_directory(parent):
    """A new directory for a case. Its name is the name of the project."""
    directory = parent / "project"
    directory.mkdir()
    return directory


def ask_compose(command, case, parent):
    """The project's name and its service as `docker compose config` prints them, or None if compose refuses the files.

    Paths below `parent` begin with /cases instead.
    """
    directory = project_directory(parent)
    environment = {"PATH": os.environ["PATH"], "DOCKER_CONFIG": str(Path.home() / ".docker"), **case.write(directory)}
    words = [*command, "config", "--format", "json"]
    done = subprocess.run(words, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        return None
    project = json.loads(done.stdout.replace("$$", "$").replace(str(parent), "/cases"))
    return {"name": project["name"], **project["services"]["a"]}


def record_answers():
    """Write answers.json, one case in each line."""
    command = find_compose()
    if command is None:
        raise SystemExit("docker compose 2 or later is not installed: bash tests/compose/fetch.sh")
    lines = []
    for name, case in CASES.items():
        with tempfile.TemporaryDirectory() as parent:
            answer = ask_compose(command, case, Path(parent))
        lines.append(f"{json.dumps(name)}: {json.dumps(answer, sort_keys=True)}")
    ANSWERS.write_text("{\n" + ",\n".join(lines) + "\n}\n", "utf-8")


if __name__ == "__main__":
    record_answers()
