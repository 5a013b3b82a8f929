"""Runs `votesync test` on sample solutions as a student would, and counts the results."""

import argparse
import json
import os
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.cli import python
from votesync_cli.verify.decision import Result


def run_test(directory, messages, options=()):
    """Return the rows of `--json`, whose exit code must be that of the result."""
    words = ["test", "--json", "--messages", str(messages), *options]
    done = python("-m", "votesync_cli", *words, code=None, cwd=directory, timeout=900)
    rows = [json.loads(line) for line in done.stdout.splitlines()]
    if not (rows and "verdict" in rows[-1]):
        return [{"verdict": "ERROR", "reason": "", "sentence": done.stderr.strip()}]
    assert done.returncode == Result(rows[-1]["verdict"]).exit_code, rows[-1]
    return rows


def measure(description, names, copy_solution, minimum):
    """Test each solution, and return 1 unless each correct one passes and the `minimum` share of the wrong ones fails.

    `copy_solution` takes a name and a new directory, and returns the number of messages.
    """
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", default=sorted(names))
    parser.add_argument("--jobs", type=int, default=2, help="projects at once")
    parser.add_argument("--seed", default="0")
    options = parser.parse_args()

    def run_solution(name):
        with tempfile.TemporaryDirectory() as parent:
            directory = Path(parent, f"vst{os.getpid()}-{name.partition('_')[2]}")
            messages = copy_solution(name, directory)
            for file in directory.glob("*compose.y*ml"):  # several projects run at once, and a host name reaches a service too
                file.write_text(file.read_text("utf-8").replace("container_name:", "hostname:"), "utf-8")
            *runs, result = run_test(directory, messages, ["--seed", options.seed])
        seconds = " + ".join(f"{run['seconds']:.0f}" for run in runs[1:])
        print(f"{name}: {result['reason']} after {seconds} s\n    {result['sentence']}", flush=True)
        return name.partition("_")[0], result["verdict"]

    with ThreadPoolExecutor(options.jobs) as pool:
        counts = Counter(pool.map(run_solution, options.names))
    print(", ".join(f"{kind} {verdict}: {count}" for (kind, verdict), count in sorted(counts.items())))
    totals = Counter(name.partition("_")[0] for name in options.names)
    return int(counts["correct", "PASS"] < totals["correct"] or counts["wrong", "FAIL"] < minimum * totals["wrong"])
