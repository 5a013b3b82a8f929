"""Measures how many runs of the wrong solutions `chaos --kinds slow` catches, and that each correct one passes.

    python -m tests.solutions [--runs 3] [--jobs 2] [--messages 50] [--kinds pause | --calm] [NAME ...]

It needs Docker with Compose. The seeds count from 1. The exit code is 1 if a correct solution does not reach PASS, at once
or with the one command that its result prints. It is also 1 if clearly fewer wrong runs
are caught than docs/guides/chaos.md says.
"""

import argparse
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
from tests.support.further_step import describe_results, run_check, take_further_step

HERE = Path(__file__).parent
MINIMUM = 0.65  # of the wrong runs


class Run(NamedTuple):
    """The last result of a run. It `is_caught` if votesync has a failure or a doubt, or says that a short file has stopped."""

    solution: str
    reason: str
    is_caught: bool
    seconds: float  # from the start of the first check to its exit


def run_solution(solution, seed, messages, kinds, is_calm):
    """Test a copy of a solution as a student would, and print what votesync has said."""
    name = f"vst{os.getpid()}-{seed}-{solution.replace('_', '-')}"
    with tempfile.TemporaryDirectory() as parent:
        directory = shutil.copytree(HERE / "common", Path(parent, name))
        shutil.copytree(HERE / solution, directory, dirs_exist_ok=True)
        client = directory / "client.py"
        client.write_text(client.read_text("utf-8").replace("range(50)", f"range({messages})"), "utf-8")
        expected = messages * (directory / "docker-compose.yml").read_text("utf-8").count("client.py")

        try:
            if is_calm:
                python("-m", "votesync_cli", "up", "--fresh", "--timeout", "300", cwd=directory, timeout=900)
                python("-m", "votesync_cli", "wait", "--idle", "10", code=None, cwd=directory, timeout=900)
            began = time.monotonic()
            words = "verify" if is_calm else f"chaos --kinds {kinds} --seed {seed} --drain 15s --fresh"
            result = run_check(directory, words.split())[-1]
            seconds = time.monotonic() - began
            results = take_further_step(directory, result) if solution.startswith("correct") else [result]
        finally:
            wipe(name)
            remove_tags(*list_tags(f"{name}*"))
    is_stuck = result["reason"] == "done-or-hangs" and result["blocks" if is_calm else "messages"] < expected
    is_caught = is_stuck or any(each["answer"] in ("no", "probably not") for each in result["answers"])
    reasons = ", then ".join(each["reason"] for each in results)
    print(f"{solution}, run {seed}: {reasons} after {seconds:.1f} s\n{describe_results(results)}", flush=True)
    return Run(solution, results[-1]["reason"], is_caught, seconds)


def summarize_runs(runs, kind):
    """Print the reasons of the `wrong` or `correct` solutions, and return their runs."""
    runs = [run for run in runs if run.solution.startswith(kind)]
    seconds = [run.seconds for run in runs if run.is_caught]
    print(f"{len(seconds)} of {len(runs)} runs of {kind} solutions were blamed: {dict(Counter(run.reason for run in runs))}")
    if seconds:
        print(f"Those took a median of {statistics.median(seconds):.1f} s.")
    return runs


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
    wrong = summarize_runs(runs, "wrong")
    misjudged = [run for run in summarize_runs(runs, "correct") if run.is_caught or run.reason != "passed"]
    has_caught_too_few = False
    if options.kinds == "slow" and not options.calm:  # the others are only for comparison
        has_caught_too_few = sum(run.is_caught for run in wrong) < MINIMUM * len(wrong)
    print(f"Misjudged: {', '.join(run.solution for run in misjudged) or 'none'}.")
    return 1 if misjudged or has_caught_too_few else 0


if __name__ == "__main__":
    sys.exit(main())
