"""`python -m tests.engines KIND [ENGINE…]`: runs the tour or all Docker tests on the engines of machine.sh."""

import argparse
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.run_all import add_note

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = {"docker": "docker", "rootless": "docker", "userns": "docker", "podman": "podman"}  # what fetch.sh calls them
TOUR = ["tests/engines/tour.py", "tests/engines/hand_written.py"]
SUITE = "tests/e2e/docker", "-m", "", "--numprocesses", "2", "--dist", "loadgroup", "-vv"  # a line for each test
# The arguments of pytest, and the seconds after which the machine is switched off. test_podman.py starts its own engine.
TESTS = {
    "tour": ([], 1500),
    "whole-tour": (["-m", ""], 3000),
    "suite": ([*SUITE, "--ignore", "tests/e2e/docker/test_podman.py"], 7200),
}
FETCH_SECONDS = 400


def run_script(seconds, script, *words, capture=True):
    """Run a script of the checkout for a limited time. Return whether it succeeded, and the output that was captured."""
    command = ["timeout", "--foreground", "--verbose", str(seconds), "bash", ROOT / script, *words]
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE if capture else None, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, text=True, errors="replace", check=False, **streams)
    return done.returncode == 0, done.stdout or ""


def fetch(script, *words):
    """Run a script that fetches programs. Return why it has failed, or ""."""
    has_succeeded, output = run_script(FETCH_SECONDS, script, *words)
    return "" if has_succeeded else (output.strip().splitlines() or ["no reason given"])[-1]


def fetch_engines(engines):
    """Return the engines whose packages are there. Each other one is named in the summary."""
    with ThreadPoolExecutor() as pool:
        compose = pool.submit(fetch, "tests/compose/fetch.sh")
        fetches = {name: pool.submit(fetch, "tests/engines/fetch.sh", name) for name in {PACKAGES[each] for each in engines}}
    if compose.result():
        add_note(f"Debian's Compose is used, because the current one cannot be fetched: {compose.result()}")
    problems = {engine: fetches[PACKAGES[engine]].result() for engine in engines}
    for engine, problem in problems.items():
        if problem:
            add_note(f"SKIPPED {engine}, whose packages cannot be fetched: {problem}")
    return [engine for engine in engines if not problems[engine]]


def list_machines(kind, engines):
    """Return the engine and the test files of each machine. Docker's tour is the longest, so it gets one for each file."""
    machines = []
    for engine in engines:
        if kind == "suite":
            machines.append((engine, []))
        elif engine == "docker":
            machines += [(engine, [file]) for file in TOUR]
        else:
            machines.append((engine, TOUR))
    return machines


def run_tests(kind, engine, files, *, is_alone):
    """Run the tests on a new machine with this engine, print their output, and return whether they passed."""
    arguments, seconds = TESTS[kind]
    began = time.monotonic()
    pytest = sys.executable, "-m", "pytest", "-p", "no:cacheprovider"  # the user cannot write to the checkout
    if kind != "suite":  # a tour is one process, so the checkout's bytecode serves it better than an empty cache of its own
        pytest = "env", "--unset", "PYTHONPYCACHEPREFIX", *pytest, "--durations", "5"
    has_passed, output = run_script(
        seconds, "tests/engines/machine.sh", engine, *pytest, *files, *arguments, capture=not is_alone
    )
    print(f"-- {engine}, {time.monotonic() - began:.0f} seconds\n{output}", flush=True)
    if not has_passed:
        add_note(f"FAILED on {engine}; to run only this engine, add ON={engine}")
    return has_passed


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.engines", description=__doc__)
    parser.add_argument("kind", choices=TESTS)
    parser.add_argument("engines", nargs="*", metavar="ENGINE", help=f"{', '.join(PACKAGES)}; all of them by default")
    options = parser.parse_args()
    if unknown := set(options.engines) - set(PACKAGES):
        parser.error(f"unknown engine {min(unknown)}; there are {', '.join(PACKAGES)}")
    engines = options.engines or list(PACKAGES)
    if sys.platform != "linux" or os.geteuid() != 0:
        add_note(f"SKIPPED {', '.join(engines)}: only root on Linux can start these engines")
        return int(os.environ.get("VOTESYNC_REQUIRE_DOCKER") == "1")
    machines = list_machines(options.kind, fetch_engines(engines))
    with ThreadPoolExecutor(len(machines) or 1) as pool:
        runs = [pool.submit(run_tests, options.kind, *machine, is_alone=len(machines) == 1) for machine in machines]
    return int(not all(run.result() for run in runs))


if __name__ == "__main__":
    sys.exit(main())
