"""Counts how often `votesync grade` catches each bug of `graded_nodes/buggy_raft.py`, and prints a Markdown table.

    python -m tests.e2e.local.raft_bugs                     each bug in the scenario that aims at it, and `none`
    python -m tests.e2e.local.raft_bugs --runs 3 --scenario leader-changes forgets-vote
    python -m tests.e2e.local.raft_bugs --no-op             the same, with leaders that begin with an empty entry

A run counts if it breaks any promise. Its seed is its number; the nodes' own timeouts are random.
"""

import argparse
import os
import shlex
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from votesync_cli.grading.grade.play import play_scenario
from votesync_cli.grading.grade.setup import GradeSetup

PROGRAM = Path(__file__).parent / "graded_nodes" / "buggy_raft.py"
SCENARIOS = ("leader-changes", "old-entries", "election-restart")
CAUGHT_BY = {
    "commits-old-term": "old-entries",
    "forgets-vote": "election-restart",
    "acknowledges-early": "old-entries",
    "votes-for-any-log": "election-restart",
    "forgets-log": "restart",
    "ignores-entry-terms": "old-entries",
}


def raft_with(bug):
    return shlex.join(["python", str(PROGRAM), *bug.split()])


def breaks_a_promise(bug, scenario, seed):
    return bool(play_scenario(GradeSetup(raft_with(bug)), scenario, seed, threading.Event()).broken)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("bugs", nargs="*", default=["none", *CAUGHT_BY])
    parser.add_argument("--runs", type=int, default=20)
    parser.add_argument("--scenario", action="append")
    parser.add_argument("--no-op", action="store_const", const=" no-op", default="")
    options = parser.parse_args()
    print("| bug | scenario | runs that break a promise |\n| --- | --- | --- |")
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for bug in options.bugs:
            for scenario in options.scenario or ([CAUGHT_BY[bug]] if bug in CAUGHT_BY else SCENARIOS):
                caught = sum(pool.map(partial(breaks_a_promise, bug + options.no_op, scenario), range(1, options.runs + 1)))
                print(f"| {bug}{options.no_op} | {scenario} | {caught} of {options.runs} |", flush=True)


if __name__ == "__main__":
    main()
