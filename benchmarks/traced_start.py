"""Measures how much later a node makes its first write under the tracer of the slow test: python -m benchmarks.traced_start

It needs Docker, and VOTESYNC_BASE_IMAGE or python:3.15-slim. For Java, it mounts the JDK of this machine's `javac`.
"""

import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from datetime import datetime
from pathlib import Path

from votesync_cli.chaos.slow.accesses import Arrived
from votesync_cli.chaos.slow.tracer import Tracer
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.global_options import GlobalOptions

RUNS = 7
IMAGE = os.environ.get("VOTESYNC_BASE_IMAGE", "python:3.15-slim")
PYTHON = "import asyncio, json, logging, socket; socket.create_server(('', 7000)); open('/data/log', 'a').write('x')"
JAVA = """public class Node { public static void main(String[] words) throws Exception {
    new java.net.ServerSocket(7000);
    try (var file = new java.io.FileWriter("/data/log", true)) { file.write("x"); }
} }"""


def run_docker(*words):
    return subprocess.check_output(["docker", *words], text=True).strip()


def measure_start(directory, command, mounts, tracer):
    """Return the seconds from the start of a container's process to its write."""
    file = directory / "data/log"
    file.write_bytes(b"")
    container = run_docker("create", "--network=none", *(f"--volume={mount}" for mount in mounts), IMAGE, *command)
    try:
        if tracer:
            tracer.follow_containers({container: "node"})
        with subprocess.Popen(["docker", "start", "--attach", container]) as node:
            while tracer and node.poll() is None:
                for event in tracer.read_events(0.01):
                    if isinstance(event, Arrived):
                        tracer.release_call(event.call)
        if node.returncode or (tracer and tracer.problem):
            raise SystemExit(f"The node has exited with {node.returncode}. {tracer.problem if tracer else ''}")
        started = datetime.fromisoformat(run_docker("inspect", "--format={{.State.StartedAt}}", container))
        return file.stat().st_mtime - started.timestamp()
    finally:
        run_docker("rm", "--force", container)


def write_project(directory):
    """Write a project for the tracer, and return the command and the mounts of each language's node."""
    data = directory / "data"
    data.mkdir()
    node = {"image": IMAGE, "volumes": ["./data:/data"]}
    (directory / "compose.yml").write_text(json.dumps({"services": {"a": node, "b": node}}), "utf-8")
    (directory / ".env").write_text("VOTESYNC_OUTPUT=data/log\n", "utf-8")
    nodes = {"Python": (["python3", "-c", PYTHON], [f"{data}:/data"])}
    if compiler := shutil.which("javac"):
        (data / "Node.java").write_text(JAVA, "utf-8")
        subprocess.run([compiler, data / "Node.java"], check=True)
        jdk = Path(compiler).resolve().parents[1]
        settings = [f"{path}:{path}:ro" for path in Path("/etc").glob("java-*")]  # Debian's JDK has links to them
        nodes["Java"] = (["/jdk/bin/java", "-cp", "/data", "Node"], [f"{data}:/data", f"{jdk}:/jdk:ro", *settings])
    return nodes


def main():
    with tempfile.TemporaryDirectory() as name, contextlib.chdir(name):
        nodes = write_project(Path(name))
        with (
            open_project(GlobalOptions()) as (engine, project),
            contextlib.closing(Tracer(engine.containers, project, 1)) as tracer,
        ):
            for language, (command, mounts) in nodes.items():
                pairs = [[measure_start(Path(name), command, mounts, each) for each in (None, tracer)] for _ in range(RUNS)]
                plain, traced = map(statistics.median, zip(*pairs, strict=True))
                sys.stdout.write(f"{language}: {plain:.2f} s without the tracer, {traced:.2f} s with it\n")


if __name__ == "__main__":
    main()
