"""Three laws for a compose project that was written by hand, whatever it mounts and whichever variables it sets.

1. No command changes, moves or deletes a file of the user's.
2. A command that refuses changes nothing at all.
3. A command that only reads, starts or stops sends a node nothing, and does not even connect to it.
"""

import json
import os
import random
import subprocess
import sys

import pytest

from tests.e2e.docker.docker_cluster import wipe
from tests.support.cli import ROOT, votesync
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.project.compose.validation import VARIABLES
from votesync_cli.commands.app import COMMANDS

# It records each connection and each byte, and answers as a node of the assignment's text protocol does.
NODE = """\
import os, socket, sys
server = socket.create_server((os.environ["BIND"], int(os.environ["PORT"])))
print("listening", flush=True)
while True:
    with server.accept()[0] as client, open(os.environ["RECORD"], "ab", 0) as record:
        record.write(b"connection\\n")
        try:
            while data := client.recv(1024):
                record.write(data)
                client.sendall(b"committed")
        except OSError as error:
            print(error, file=sys.stderr)
"""
OUTPUT = f"Container 0 \nMensagem: client 0 time: 368186 - message: 1\n{'#' * 56}\n"
DECOYS = (
    "src/faults.json",
    "src/state",
    "src/journal/00000001.seg",
    "conf/peers.json",
    "single.txt",
    "shared_data/notes.txt",
    "shared_data/history/notes.md",
    "shared_data/node_0/output.txt",
    "../outside/output.txt",
)
DATA_MOUNTS = ("./src:/data", "./src:/data:ro", ".:/data", "../outside:/data", "./single.txt:/data", "./conf:/elsewhere")
NEEDED_VARIABLES = {"ID", "PEERS", "BIND", "PORT", "CLUSTER_PORT", "SHARED_DIR"}

# Each command has its exit code in a project that `up` has started, and in one that it refuses.
SILENT_COMMANDS = (
    ("ps", 0, 0),
    ("tail --no-follow", 0, 1),
    ("tail --no-follow --event round", 0, 1),
    ("verify", 3, 3),  # these nodes have written none of the file
    ("file", 0, 0),
    ("access", 0, 1),
    ("explain 1", 3, 3),
    ("timeline", 0, 0),
    ("report --json", 0, 0),
    ("runs", 0, 0),
    ("runs keep", 0, 1),
    ("doctor", 0, 0),
    ("completion bash", 0, 0),
    ("demo", 0, 0),
    ("wait --timeout 1", 3, 3),
    ("up --dry-run", 0, 2),
    ("pause 0", 0, 1),
    ("unpause 0", 0, 1),
    ("stop 0", 0, 1),
    ("start 0", 0, 1),
    ("kill 1", 0, 1),
    ("restart 1", 0, 1),
    ("up", 0, 2),
    ("up --fresh", 0, 2),
    ("up --nodes 4", 2, 2),
    ("generate", 2, 2),
    ("fault delay 0 5ms", 1, 1),
    ("fault heal", 0, 1),
    ("start all", 0, 1),
    ("chaos --for 1s --kinds delay", 3, 2),
    ("replace 0", 2, 2),
    ("backup", 2, 2),
    ("restore node.py", 1, 1),
    ("recover --yes", 2, 2),
    ("test --for 0s", 2, 2),  # tests/e2e/docker/test_docker_test_command.py shows that a whole test changes nothing
    ("grade --scenario no-such", 2, 2),
    ("compare --scenario no-such", 2, 2),
)
ASKING_COMMANDS = (
    ("status --timeout 1", 1, 1),
    ("top --once", 1, 1),
    ("who --timeout 1", 0, 1),
    ("kill leader", 1, 1),
    ("send --timeout 1 hello", 4, 1),  # the nodes' variables name credentials that cannot be read
    ("bench --nodes 9", 2, 2),
)
WITHOUT_CLUSTER = (
    ("down", 0, 0),
    ("verify", 3, 3),  # --fresh has moved the file
    ("tail", 0, 1),
    ("up --fresh", 0, 2),
    ("down -v", 0, 0),
    ("recover --yes", 2, 2),
    ("runs prune --keep 0", 0, 0),
    ("down -v", 0, 0),
)
CHANGING = ("up", "down", "generate", "replace", "recover", "backup", "restore", "start", "restart", "fault", "chaos")


class Project:
    """A project with two nodes, which a seed determines. Every fifth has a network of its own, so that `up` refuses it."""

    def __init__(self, root, seed, engine, image):
        self.root = root
        self.can_start = seed % 5 != 0
        self.directory = root / "project"
        self.record = root.parent / "record" / "received"
        self.environment = {"COMPOSE_PROJECT_NAME": f"vst{os.getpid()}-own{seed}"}
        self.engine = "--engine", engine
        self.record.parent.mkdir()
        for name in DECOYS:
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(f"the user's {name}\n", "utf-8")
        (self.directory / "node.py").write_text(NODE, "utf-8")
        services = self._generate_services(random.Random(seed), seed, image)
        (self.directory / "compose.yml").write_text(json.dumps({"services": services, "networks": {"lab": {}}}), "utf-8")
        self.users_files = self.read_files()
        (self.directory / "shared_data" / "output.txt").write_text(OUTPUT, "utf-8")

    def _generate_services(self, generator, seed, image):
        foreign_values = (str(self.root / "outside"), "..", "../../conf", "/data", "/data/..", "/")
        names = sorted(VARIABLES["node"] - NEEDED_VARIABLES - ({"DATA_DIR"} if seed % 2 else set()))
        variables = {name: generator.choice(foreign_values) for name in names}
        variables |= {"BIND": "0.0.0.0", "PORT": "5000", "CLUSTER_PORT": "6000", "PEERS": "0=a:6000,1=b:6000"}
        variables["RECORD"] = str(self.record)
        volumes = ["./shared_data:/shared", "./node.py:/app/node.py:ro", DATA_MOUNTS[seed % len(DATA_MOUNTS)]]
        volumes += [f"{self.root / 'outside'}:{self.root / 'outside'}", f"{self.record.parent}:{self.record.parent}"]
        node = {"image": image, "init": True, "working_dir": "/app", "command": "python3 node.py", "volumes": volumes}
        if not self.can_start:
            node["networks"] = ["lab"]
        return {name: {**node, "environment": {**variables, "ID": number}} for number, name in enumerate("ab")}

    def read_files(self):
        """Return the content of each file and None for each directory, but for the logs that running nodes write."""
        paths = [path for path in self.root.rglob("*") if "local" not in path.relative_to(self.root).parts]
        return {path: path.read_bytes() if path.is_file() else None for path in paths}

    def run(self, line, code, code_if_refused, *, may_ask=False):
        before = self.read_files()
        self.record.write_bytes(b"")
        expected = code if self.can_start else code_if_refused
        done = votesync(self.directory, *self.engine, *line.split(), code=expected, **self.environment)
        after = self.read_files()
        said = f"votesync {line}: {done.stdout}{done.stderr}"
        assert self.users_files.items() <= after.items(), said
        assert after == before or done.returncode == 0 or not line.startswith(CHANGING), said
        assert may_ask or self.record.read_bytes() == b"", said

    def open_live_page(self):
        command = [sys.executable, "-m", "votesync_cli", "live", "--no-open", *self.engine]
        environment = {**os.environ, **self.environment, "PYTHONPATH": str(ROOT)}
        self.record.write_bytes(b"")
        with (self.record.parent / "live").open("w+") as log:
            process = subprocess.Popen(command, cwd=self.directory, env=environment, stdout=log, stderr=log)
            until(lambda: log.seek(0) or "http://" in log.read() or process.poll() is not None, "the page is served")
            process.terminate()
            process.wait(LIMIT)
        assert self.record.read_bytes() == b""


def test_every_command_is_tried():
    tried = {line.split()[0] for line, *_ in (*SILENT_COMMANDS, *ASKING_COMMANDS, *WITHOUT_CLUSTER)} | {"live"}
    assert tried == COMMANDS.keys()


# Every change tries each of the mounts once, and `make long` a second time with other variables.
PROJECTS = [pytest.param("local", seed, marks=() if seed < len(DATA_MOUNTS) else pytest.mark.long) for seed in range(12)]


@pytest.mark.parametrize(("engine_name", "seed"), [*PROJECTS, ("docker", 6), pytest.param("docker", 7, marks=pytest.mark.long)])
def test_the_files_and_the_nodes_of_the_user_are_left_alone(request, tmp_path, engine_name, seed):
    image = request.getfixturevalue("base_image") if engine_name == "docker" else "python:3.15-slim"
    project = Project(tmp_path / "home", seed, engine_name, image)
    try:
        project.run("down -v", 0, 0)
        project.run("up", 0, 2)
        for step in SILENT_COMMANDS:
            project.run(*step)
        if project.can_start:
            project.open_live_page()
            project.run("status --timeout 1", 1, 1, may_ask=True)
            assert project.record.read_bytes(), "the node records what it receives"
        for step in ASKING_COMMANDS:
            project.run(*step, may_ask=True)
        for step in WITHOUT_CLUSTER:
            project.run(*step)
        assert not project.can_start or not (project.directory / "shared_data" / "output.txt").exists(), "--fresh has moved it"
    finally:
        votesync(project.directory, "down", "--no-keep", *project.engine, code=None, **project.environment)
        if engine_name == "docker":
            wipe(project.environment["COMPOSE_PROJECT_NAME"])
