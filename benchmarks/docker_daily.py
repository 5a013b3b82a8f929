"""The commands that a user repeats while working on a project, beside Compose. Writes `results/docker-daily.md`."""

from __future__ import annotations

import argparse
import contextlib
import sys
import tempfile
import time
from pathlib import Path

from benchmarks import machine, store, tables
from benchmarks.docker_up import (
    TOOLS,
    VOTESYNC,
    Tool,
    copy_assignment,
    describe_versions,
    measure_updates,
    open_unbuilt_project,
    run_command,
    time_command,
)


def measure_assignment(project: Path, tool: Tool) -> dict[str, float]:
    """Start the hand-written project, and measure its updates and its removal."""
    run_command(project, *tool.up)
    return measure_updates(project, tool)


def measure_generated(project: Path, tool: Tool) -> dict[str, float]:
    """Measure the removal of a generated cluster whose clients have finished. votesync starts it, since that is faster."""
    run_command(project, *VOTESYNC, "up", "--nodes", "5", "--messages", "5")
    run_command(project, *VOTESYNC, "wait")
    return {"`down`": time_command(project, *tool.down)}


def compare_tools(directory: Path, seconds: float) -> store.Result:
    """Measure both tools in turns, at least once, and again while another repetition fits into these seconds."""
    deadline = time.monotonic() + seconds
    hand_written = {name: [] for name in TOOLS}
    generated = {name: [] for name in TOOLS}
    with contextlib.ExitStack() as cleanup:
        assignments = {name: cleanup.enter_context(open_unbuilt_project(directory)) for name in TOOLS}
        for project in assignments.values():
            copy_assignment(project)
        cluster = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="votesync-bench-", suffix="x", dir=directory)))
        cleanup.callback(run_command, cluster, *VOTESYNC, "down")
        while True:
            began = time.monotonic()
            for name, tool in TOOLS.items():
                hand_written[name].append(measure_assignment(assignments[name], tool))
                generated[name].append(measure_generated(cluster, tool))
                store.say(f"{name}: {hand_written[name][-1]}, generated: {generated[name][-1]}")
            duration = time.monotonic() - began
            if time.monotonic() + duration > deadline:
                break
    projects = {"`examples/assignment`": hand_written, "five generated nodes": generated}
    return {"projects": projects, "versions": describe_versions(directory)}


def main() -> None:
    """Measure, and print and store the page."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", type=Path, default=Path(tempfile.gettempdir()), help="where the projects go")
    parser.add_argument("--seconds", type=float, default=230, help="the time for all repetitions (default: 230)")
    options = parser.parse_args()
    result = {"machine": machine.describe(options.dir), **compare_tools(options.dir, options.seconds)}
    paragraphs = [
        "# Repeated commands on Docker",
        "`python -m benchmarks.docker_daily` wrote this page.",
        tables.render("docker-up", result),
    ]
    page = "\n\n".join(paragraphs) + "\n"
    sys.stdout.write(page)
    (store.RESULTS / "docker-daily.md").write_text(page, "utf-8")


if __name__ == "__main__":
    main()
