"""`votesync up` and `down` on Docker, beside a current Docker Compose on the same file, and the cost of an idle cluster."""

from __future__ import annotations

import subprocess
import tempfile
import time
from pathlib import Path

import psutil

from benchmarks.procs import BenchmarkError, child_environment, python
from benchmarks.store import Result, say

NODES = (5, 15, 32)
IDLE_SECONDS = 21.0  # one interval of the health checks of the largest cluster
COMMAND_TIMEOUT = 300  # seconds
VOTESYNC = python("-m", "votesync_cli", "--engine", "docker")
COMPOSE = ["docker", "compose"]


def compare_with_compose(directory: Path, repetitions: int) -> Result:
    """Start and remove clusters of each size with both tools, in turns. Each start has a new project, whose image is built."""
    version = _run(directory, *COMPOSE, "version", "--short").strip()
    engine = _run(directory, "docker", "version", "--format", "{{.Server.Version}}").strip()
    _measure_votesync(directory, 1, measures_idle=False)  # builds the image
    points = [{"nodes": nodes, "repetitions": []} for nodes in NODES]
    for repetition in range(repetitions):
        for point in points:
            figures = _measure_votesync(directory, point["nodes"], measures_idle=repetition == 0)
            figures |= _measure_compose(directory, point["nodes"])
            say(f"{point['nodes']} nodes: {figures}")
            point["repetitions"].append(figures)
    return {"points": points, "versions": f"Docker Engine {engine}, Compose {version}"}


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
    done = subprocess.run(
        command, cwd=directory, env=child_environment(), capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=False
    )
    if done.returncode != 0:
        raise BenchmarkError(f"`{' '.join(command)}` ended with {done.returncode}: {done.stderr.strip()[-300:]}")
    return done.stdout
