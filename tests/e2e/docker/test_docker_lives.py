"""The table of lives on a real Docker. `docker events` says what has happened, and each command has to agree with it."""

import json
import os
import time

import pytest

from tests.e2e.docker.docker_cluster import docker, wipe
from tests.support.cli import votesync
from tests.support.life_table import CASES
from tests.support.waiting import until

# It ends as a file tells it to. With `policy`, only its exit code 9 makes Docker start it again.
PROGRAM = """
import ctypes, os, pathlib, sys, time
print(sys.argv[1], file=open("/data/log.txt", "a"), flush=True)
order = pathlib.Path("/data", sys.argv[1])
while not (order.exists() and (words := order.read_text().split())):
    time.sleep(0.05)
order.unlink()
if words[0] == "oom":
    hoard = [b"x" * 2**20 for _ in range(999)]
ctypes.string_at(0) if words[-1] == "139" else os._exit(9 if words[0] == "policy" else int(words[1]))
"""
SERVICE = """  {name}:
    image: {image}
    init: true
    command: python3 /program.py {name}
    volumes: [./data:/data, ./program.py:/program.py:ro]
    mem_limit: 48m
    memswap_limit: 48m
    restart: "{restart}"
    x-votesync: {{role: {role}}}
"""
QUICK = ("exit 1, docker start", "votesync kill, votesync start, docker kill")
ENDS = ("crash", "restart", "killed")


@pytest.fixture
def name():
    yield (project := f"vst{os.getpid()}-lives")
    wipe(project)


def play(directory, name, service, step):
    container = f"{name}-{service}-1"
    match step.split():
        case ["votesync", command]:
            votesync(directory, command, service, "-p", name)
        case ["look"]:
            votesync(directory, "verify", "-p", name, code=None)
        case ["docker", command]:
            docker(command, *{"rm": ["-f"], "restart": ["-t", "1"]}.get(command, []), container)
        case [_, *_]:
            (directory / "data" / service).write_text(step, encoding="utf-8")
            template = "{{.State.Running}} {{.RestartCount}}"
            state = "true 1" if step == "policy" else "false 0"
            until(lambda: docker("inspect", "-f", template, container).strip() == state, f"the end of {service}")


def list_ends(directory, name, *words):
    rows = votesync(directory, *words, "-p", name, "--json", code=None).stdout.splitlines()
    return {finding["code"] for finding in json.loads(rows[-1])["findings"]}.intersection(ENDS)


@pytest.mark.parametrize(("service", "column"), [("a", "of_users_node"), ("sender", "of_users_client")])
@pytest.mark.parametrize(
    "case",
    [pytest.param(case, id=case.steps or "nothing", marks=() if case.steps in QUICK else pytest.mark.long) for case in CASES],
)
def test_every_command_gives_the_finding_of_the_table(base_image, tmp_path, name, case, service, column):
    restart = "on-failure" if case.steps == "policy" else "no"
    roles = {"a": "node", "b": "node", "sender": "client"}
    services = (SERVICE.format(name=each, image=base_image, restart=restart, role=role) for each, role in roles.items())
    (tmp_path / "data").mkdir()
    files = {"compose.yml": "services:\n" + "".join(services), "program.py": PROGRAM, ".env": "VOTESYNC_OUTPUT=data/log.txt\n"}
    for file, text in files.items():
        (tmp_path / file).write_text(text, encoding="utf-8")
    votesync(tmp_path, "up", "-p", name, "--engine", "docker")
    began = time.time()
    for step in case.steps.split(", "):
        play(tmp_path, name, service, step)
    filters = ["--filter", f"container={name}-{service}-1", "--filter", "event=die", "--since", str(began)]
    codes = docker("events", *filters, "--until", str(time.time()), "--format", "{{.Actor.Attributes.exitCode}}").split()
    found = list_ends(tmp_path, name, "verify")
    assert found == {getattr(case, column)} - {None}
    assert found or set(codes) <= {"0", "137", "143"}, "no end with an error goes unnoticed"
    assert "crash" not in found or case.steps == "oom" or not set(codes) <= {"0", "137", "143"}, "a crash has its proof"
    assert found == list_ends(tmp_path, name, "verify")
    votesync(tmp_path, "down", "-p", name)
    assert found == list_ends(tmp_path, name, "verify") == list_ends(tmp_path, name, "verify", "--run", "latest")
    votesync(tmp_path, "report", "-p", name, "--markdown", "report.md", code=None)
    assert ("**FAIL**" in (tmp_path / "report.md").read_text(encoding="utf-8")) == ("crash" in found)
