"""`votesync up` and `down` on Docker, beside a current Docker Compose on the same file, and the cost of an idle cluster."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import psutil

from benchmarks.procs import ROOT, BenchmarkError, child_environment, python
from benchmarks.store import Result, say
from votesync_cli.cluster.engines.docker.images.build_context import image_name
from votesync_cli.cluster.project.spec import BASE_IMAGE_VARIABLE, DEFAULT_BASE_IMAGE
from votesync_cli.support.programs import command_output

NODES = (5, 15, 32)
IDLE_SECONDS = 21.0  # one interval of the health checks of the largest cluster
EDIT_SECONDS = 1.0  # in which the clients that were just started send their messages
COMMAND_TIMEOUT = 300  # seconds
VOTESYNC = python("-m", "votesync_cli", "--engine", "docker")
COMPOSE = ["docker", "compose"]


class Tool(NamedTuple):
    """The commands with which a user starts a project, starts it with any edits, and removes it."""

    up: list[str]
    update: list[str]
    down: list[str]


TOOLS = {
    "votesync": Tool([*VOTESYNC, "up"], [*VOTESYNC, "up"], [*VOTESYNC, "down"]),
    "compose": Tool([*COMPOSE, "up", "-d"], [*COMPOSE, "up", "-d", "--build"], [*COMPOSE, "down"]),
}


def compare_with_compose(directory: Path, repetitions: int, only: Sequence[str] = ()) -> Result:
    """Measure what a user of each tool waits for, in turns, in a generated project and in a hand-written one."""
    versions = _describe_versions(directory)
    measurements = {"five generated nodes": _measure_generated, "`examples/assignment`": _measure_assignment}
    measurements = {title: measure for title, measure in measurements.items() if title.strip("`").startswith(tuple(only) or "")}
    projects = {title: {name: [] for name in TOOLS} for title in measurements}
    for _ in range(repetitions):
        for title, measure in measurements.items():
            for name, tool in TOOLS.items():
                with _open_unbuilt_project(directory) as project:
                    figures = measure(project, tool)
                say(f"{title}, {name}: {figures}")
                projects[title][name].append(figures)
    return {"projects": projects, "versions": versions}


def _measure_generated(project: Path, tool: Tool) -> dict[str, float]:
    _run(project, *VOTESYNC, "generate", "--nodes", "5", "--messages", "5")
    figures = {"the first `up`": _time(project, *tool.up)}
    _run(project, *VOTESYNC, "wait")
    figures["`down`"] = _time(project, *tool.down)
    figures["the next `up`"] = _time(project, *tool.up)
    return figures


def _measure_assignment(project: Path, tool: Tool) -> dict[str, float]:
    for name in "Dockerfile", "compose.yml", "node.py", "client.py":
        shutil.copy(ROOT / "examples/assignment" / name, project)
    (project / "shared_data").mkdir()
    figures = {"the first `up`": _time(project, *tool.update)}
    figures["`up` without an edit"] = _time(project, *tool.update)
    with (project / "node.py").open("a", encoding="utf-8") as file:
        file.write("# An edit.\n")
    figures["`up` after an edit"] = _time(project, *tool.update)
    figures["`down`"] = _time(project, *tool.down)
    return figures


def compare_fresh_starts(directory: Path, repetitions: int) -> Result:
    """Measure with each tool, in turns, how long starting over takes after an edit of programs that ignore SIGTERM."""
    runs = {"votesync": [], "compose": []}
    with _open_unbuilt_project(directory) as ours, _open_unbuilt_project(directory) as theirs:
        for project, tool in (ours, "votesync"), (theirs, "compose"):
            _write_plain_project(project)
            _run(project, *TOOLS[tool].update)
        for _ in range(repetitions):
            _edit_plain_node(ours)
            fresh = _time(ours, *VOTESYNC, "up", "--fresh")
            figures = {}
            for command in "up -d --build", "up -d --build -t 0":
                _edit_plain_node(theirs)
                figures[f"beside `compose {command}`"] = _time(theirs, *COMPOSE, *command.split())
            say(f"up --fresh: {fresh}, {figures}")
            runs["votesync"].append(dict.fromkeys(figures, fresh))
            runs["compose"].append(figures)
        for project in ours, theirs:
            _run(project, *COMPOSE, "kill")
    return {"projects": {"`up --fresh` after an edit": runs}, "versions": _describe_versions(directory)}


def _write_plain_project(project: Path) -> None:
    """Write three nodes and three clients that never exit. Each is plain Python as process 1."""
    source = ROOT / "tests/support/plain_project"
    shutil.copy(source / "sync.py", project)
    (project / "client.py").write_text((source / "client.py").read_text("utf-8") + "time.sleep(86400)\n", "utf-8")
    (project / "Dockerfile").write_text(f"FROM {project.name}:base\nWORKDIR /app\nCOPY *.py ./\n", "utf-8")
    (project / "shared_data").mkdir()
    services = {}
    for number in range(3):
        node = f"cluster_sync_{number + 1}"
        common = {"build": ".", "environment": [f"NUMERO={number}", "TOTAL=3", "PORTA=8001", f"SERVIDOR={node}"]}
        services[node] = common | {"command": "python3 sync.py", "volumes": ["./shared_data:/app/shared_data"]}
        services[f"client_{number + 1}"] = common | {"command": "python3 client.py", "depends_on": [node]}
    (project / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")


def _edit_plain_node(project: Path) -> None:
    time.sleep(EDIT_SECONDS)
    with (project / "sync.py").open("a", encoding="utf-8") as file:
        file.write("# An edit.\n")


@contextlib.contextmanager
def _open_unbuilt_project(directory: Path) -> Iterator[Path]:
    """Yield an empty project for which the engine has only the base image, and remove its containers and images afterwards.

    The base image gets a new layer, so no cache applies, and nobody's cache has to be deleted.
    """
    name = f"votesync-bench-{uuid.uuid4().hex[:8]}"
    base = f"{name}:base"
    original = os.environ.get(BASE_IMAGE_VARIABLE) or DEFAULT_BASE_IMAGE
    with tempfile.TemporaryDirectory(dir=directory) as parent, contextlib.ExitStack() as cleanup:
        Path(parent, "Dockerfile").write_text(f"FROM {original}\nCOPY Dockerfile /{name}\n", "utf-8")
        _run(parent, "docker", "build", "--tag", base, ".")
        cleanup.callback(_run, parent, "docker", "rmi", "--force", image_name(base), base)
        project = Path(parent, name)
        project.mkdir()
        (project / ".env").write_text(f"{BASE_IMAGE_VARIABLE}={base}\n", "utf-8")
        cleanup.callback(_run, project, *COMPOSE, "down", "--rmi", "all")
        yield project


def _describe_versions(directory: Path) -> str:
    compose = _run(directory, *COMPOSE, "version", "--short").strip()
    engine, _, driver = _run(directory, "docker", "info", "--format", "{{.ServerVersion}} {{.DriverStatus}}").partition(" ")
    store = "containerd" if "io.containerd.snapshotter" in driver else "classic"
    buildx = "buildx" if command_output(["docker", "buildx", "version"]) else "no buildx"
    return f"Docker Engine {engine} with the {store} image store, {buildx}, Compose {compose}"


def compare_sizes(directory: Path, repetitions: int) -> Result:
    """Start and remove clusters of each size with both tools, in turns. Each start has a new project, whose image is built."""
    versions = _describe_versions(directory)
    _measure_votesync(directory, 1, measures_idle=False)  # builds the image
    points = [{"nodes": nodes, "repetitions": []} for nodes in NODES]
    for repetition in range(repetitions):
        for point in points:
            figures = _measure_votesync(directory, point["nodes"], measures_idle=repetition == 0)
            figures |= _measure_compose(directory, point["nodes"])
            say(f"{point['nodes']} nodes: {figures}")
            point["repetitions"].append(figures)
    return {"points": points, "versions": versions}


def _measure_votesync(directory: Path, nodes: int, *, measures_idle: bool) -> dict[str, float]:
    figures = {}
    with tempfile.TemporaryDirectory(prefix="votesync-bench-", suffix="x", dir=directory) as project:
        try:
            figures["up"] = _time(project, *VOTESYNC, "up", "--nodes", str(nodes), "--messages", "5")
            _run(project, *VOTESYNC, "wait")
            if measures_idle:
                figures["idle"] = psutil.cpu_percent(IDLE_SECONDS) / 100 * psutil.cpu_count()
        finally:
            figures["down"] = _time(project, *VOTESYNC, "down")
    return figures


def _measure_compose(directory: Path, nodes: int) -> dict[str, float]:
    figures = {}
    with tempfile.TemporaryDirectory(prefix="votesync-bench-", suffix="x", dir=directory) as project:
        _run(project, *VOTESYNC, "generate", "--nodes", str(nodes), "--messages", "5")
        _run(project, *COMPOSE, "build")
        try:
            figures["compose up"] = _time(project, *COMPOSE, "up", "-d")
            _run(project, *VOTESYNC, "wait")
        finally:
            figures["compose down"] = _time(project, *COMPOSE, "down")
            _run(project, *VOTESYNC, "down")  # removes the project's tag of the image
    return figures


def _time(directory: Path | str, *command: str) -> float:
    """Return the seconds that a command takes."""
    began = time.monotonic()
    _run(directory, *command)
    return round(time.monotonic() - began, 2)


def _run(directory: Path | str, *command: str) -> str:
    """Return what a command prints. Raises: BenchmarkError if it fails."""
    environment = child_environment()
    environment.pop("COMPOSE_PROJECT_NAME", None)
    environment.pop("COMPOSE_FILE", None)
    if Path(directory, ".env").exists():  # it names the project's own base image
        environment.pop(BASE_IMAGE_VARIABLE, None)
    done = subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=False
    )
    if done.returncode != 0:
        raise BenchmarkError(f"`{' '.join(command)}` ended with {done.returncode}: {done.stderr.strip()[-300:]}")
    return done.stdout
