"""Runs `chaos --kinds slow` once on each project here: python -m tests.projects [--jobs 4] [NAME ...]

It needs Docker with Compose. The exit code is 1 unless the test of each wrong project exits with another code than 0, and each
correct project reaches PASS: at once, or with the one command that its result prints.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.e2e.docker.docker_cluster import list_tags, remove_tags, wipe
from tests.support.further_step import describe_results, run_check, take_further_step

HERE = Path(__file__).parent


def read_first_start(name, since):
    """Return the Unix time at which the first container of a project started. The test has removed the containers since."""
    filters = [f"label=com.docker.compose.project={name}", "label=com.docker.compose.oneoff=False", "event=start"]
    command = ["docker", "events", f"--since={since}", f"--until={time.time()}", *(f"--filter={each}" for each in filters)]
    return (
        min(map(int, subprocess.check_output([*command, "--format={{.TimeNano}}"], text=True).split()), default=since * 1e9)
        / 1e9
    )


def run_project(project):
    """Test a copy of a project, print the results, and return whether the last one is right."""
    is_correct = project.startswith("correct")
    name = f"vsp{os.getpid()}-{project.replace('_', '-')}"
    with tempfile.TemporaryDirectory() as parent:
        directory = shutil.copytree(HERE / project, Path(parent, name))
        try:
            began = time.time()
            *delays, result = run_check(directory, ["chaos", "--kinds", "slow"])
            started = read_first_start(name, began)
            results = take_further_step(directory, result) if is_correct else [result]
        finally:
            wipe(name)
            remove_tags(*list_tags(f"{name}*"))
    seconds = max((delay["ended"] for delay in delays), default=started) - started
    reasons = ", then ".join(each["reason"] for each in results)
    print(f"{project}: {reasons}, {seconds:.1f} s after its start\n{describe_results(results)}", flush=True)
    return (results[-1]["verdict"] == "PASS") == is_correct


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", default=sorted(path.parent.name for path in HERE.glob("*/.env")))
    parser.add_argument("--jobs", type=int, default=4, help="projects at once")
    options = parser.parse_args()
    with ThreadPoolExecutor(options.jobs) as pool:
        futures = {name: pool.submit(run_project, name) for name in options.names}
    misjudged = [name for name, future in futures.items() if not future.result()]
    print(f"Misjudged: {', '.join(misjudged) or 'none'}.")
    return 1 if misjudged else 0


if __name__ == "__main__":
    sys.exit(main())
