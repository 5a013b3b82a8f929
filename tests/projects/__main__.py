"""Runs `chaos --kinds slow` once on each project here: python -m tests.projects [NAME ...]

It needs Docker with Compose. The exit code is 1 unless each correct project passes and each wrong one is caught.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.e2e.docker.docker_cluster import list_tags, remove_tags, wipe
from tests.support.cli import python

HERE = Path(__file__).parent


def read_first_start(name, since):
    """Return the Unix time at which the first container of a project started. The test has removed the containers since."""
    filters = [f"label=com.docker.compose.project={name}", "label=com.docker.compose.oneoff=False", "event=start"]
    command = ["docker", "events", f"--since={since}", f"--until={time.time()}", *(f"--filter={each}" for each in filters)]
    return min(map(int, subprocess.check_output([*command, "--format={{.TimeNano}}"], text=True).split()), default=since * 1e9) / 1e9


def run_project(project):
    """Test a copy of a project, print the verdict, and return whether it is right."""
    name = f"vsp{os.getpid()}-{project.replace('_', '-')}"
    with tempfile.TemporaryDirectory() as parent:
        directory = shutil.copytree(HERE / project, Path(parent, name))
        try:
            words = ["chaos", "--kinds", "slow", "--json"]
            began = time.time()
            done = python("-m", "votesync_cli", *words, code=None, cwd=directory, timeout=900)
            if not done.stdout:
                print(f"{project}: no verdict\n{done.stderr}", flush=True)
                return False
            started = read_first_start(name, began)
        finally:
            wipe(name)
            remove_tags(*list_tags(f"{name}*"))
    *delays, verdict = map(json.loads, done.stdout.splitlines())
    seconds = max((delay["ended"] for delay in delays), default=started) - started
    print(f"{project}: {verdict['outcome']}, {seconds:.1f} s after its start\n    {verdict['outcome_sentence']}", flush=True)
    return verdict["outcome"] in (("mistake", "possible-mistake") if project.startswith("wrong") else ("no-mistake",))


if __name__ == "__main__":
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(run_project, sys.argv[1:] or sorted(path.parent.name for path in HERE.glob("*/.env"))))
    sys.exit(0 if all(results) else 1)
