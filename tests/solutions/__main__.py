"""Measures how many runs of the wrong solutions `chaos --kinds slow` catches, and that it blames no correct one.

    python -m tests.solutions [--runs 3] [--jobs 2] [--messages 50] [--kinds pause | --calm] [NAME ...]

It needs Docker with Compose. The seeds count from 1. The exit code is 1 if a correct solution is blamed, or if clearly
fewer wrong runs are caught than docs/guides/chaos.md says.
"""

import argparse
import json
import os
import shutil
import statistics
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.e2e.docker.docker_cluster import list_tags, remove_tags, wipe
from tests.support.cli import python

HERE = Path(__file__).parent
MINIMUM = 0.65  # of the wrong runs
BLAMES = ("mistake", "possible-mistake", "stuck")


class Run(NamedTuple):
    """`outcome` is that of votesync, or `stuck` if it says that the file stopped, and messages are missing."""

    solution: str
    outcome: str
    seconds: float  # from the start of the command to its exit


def run_solution(solution, seed, messages, kinds, is_calm):
    """Test a copy of a solution as a student would, and print what votesync has said."""
    name = f"vst{os.getpid()}-{seed}-{solution.replace('_', '-')}"
    with tempfile.TemporaryDirectory() as parent:
        directory = shutil.copytree(HERE / "common", Path(parent, name))
        shutil.copytree(HERE / solution, directory, dirs_exist_ok=True)
        client = directory / "client.py"
        client.write_text(client.read_text("utf-8").replace("range(50)", f"range({messages})"), "utf-8")
        expected = messages * (directory / "docker-compose.yml").read_text("utf-8").count("client.py")

        def votesync(words, code=None):
            return python("-m", "votesync_cli", *words.split(), code=code, cwd=directory, timeout=900)

        try:
            if is_calm:
                votesync("up --fresh --timeout 300", code=0)
                votesync("wait --idle 10")
            began = time.monotonic()
            done = votesync("verify --json" if is_calm else f"chaos --kinds {kinds} --seed {seed} --drain 15s --fresh --json")
            seconds = time.monotonic() - began
        finally:
            wipe(name)
            remove_tags(*list_tags(f"{name}*"))
    assert done.stdout, done.stderr
    verdict = json.loads(done.stdout.splitlines()[-1])
    lines = [verdict["outcome_sentence"]] if is_calm else verdict["explanation"]
    outcome = verdict["outcome"]
    has_stopped = outcome == "not-finished" or verdict.get("stalled")
    if outcome not in BLAMES and has_stopped and verdict["blocks" if is_calm else "messages"] < expected:
        outcome = "stuck"
    print("\n    ".join([f"{solution}, run {seed}: {outcome} after {seconds:.1f} s", *lines]), flush=True)
    return Run(solution, outcome, seconds)


def summarize_runs(runs, kind):
    """Print the outcomes of the `wrong` or `correct` solutions. Return how many runs were blamed, and how many there are."""
    outcomes = Counter(run.outcome for run in runs if run.solution.startswith(kind))
    blamed = sum(outcomes[outcome] for outcome in BLAMES)
    print(f"{blamed} of {outcomes.total()} runs of {kind} solutions were blamed: {dict(outcomes)}")
    if seconds := [run.seconds for run in runs if run.solution.startswith(kind) and run.outcome in BLAMES]:
        print(f"Those took a median of {statistics.median(seconds):.1f} s.")
    return blamed, outcomes.total()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", default=sorted(path.parent.name for path in HERE.glob("*/docker-compose.yml")))
    parser.add_argument("--runs", type=int, default=3, help="of each solution")
    parser.add_argument("--jobs", type=int, default=2, help="projects at once")
    parser.add_argument("--messages", type=int, default=50, help="of each client")
    parser.add_argument("--kinds", default="slow", help="of `chaos`")
    parser.add_argument("--calm", action="store_true", help="run `verify` without pauses instead, for comparison")
    options = parser.parse_args()

    def repeat_solution(name):  # one run after the other, since some solutions have a `container_name`
        return [run_solution(name, seed, options.messages, options.kinds, options.calm) for seed in range(1, options.runs + 1)]

    with ThreadPoolExecutor(options.jobs) as pool:
        runs = [run for repeated in pool.map(repeat_solution, options.names) for run in repeated]
    caught, wrong = summarize_runs(runs, "wrong")
    summarize_runs(runs, "correct")
    blamed = {(run.solution, run.outcome) for run in runs if run.solution.startswith("correct") and run.outcome in BLAMES}
    return 1 if blamed or (caught < MINIMUM * wrong and options.kinds == "slow" and not options.calm) else 0


if __name__ == "__main__":
    sys.exit(main())
