"""Runs mutants: for each patched copy, first the tests that should fail, then the simulator until it fails."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass, replace
from pathlib import Path

from tests.mutants.mutant import Mutant, PatchError

ROOT = Path(__file__).resolve().parent.parent.parent
COPIED = ("node_runtime", "votesync", "votesync_cli", "templates", "tests", "pyproject.toml")
TEST_SECONDS = 600  # only ends a test that hangs; a busy machine needs minutes for the slowest
BASELINE_SECONDS = 1200  # all tests in one go, maybe on a busy machine
HANG = "(hang)"  # in place of the name of a test or a checker
_FAILED = re.compile(r"^(?:FAILED|ERROR) (\S+)", re.MULTILINE)
# An attribute that is missing on None is left out, because a real defect can cause that error.
_UNKNOWN_NAME = re.compile(r"name '\w+' is not defined|'(?!NoneType')[\w.]+' (?:object )?has no attribute '\w+'")


@dataclass(frozen=True)
class Limits:
    """The limits for each mutant. With `both`, the simulator runs even if a test has caught the mutant."""

    seeds: int
    seconds: float
    both: bool
    tests: bool = True


@dataclass(frozen=True)
class Verdict:
    """What noticed a mutant: a test, a checker of the simulator after so many seeds, or nothing."""

    mutant: Mutant | None = None
    test: str = ""
    checker: str = ""
    seed: int | None = None
    seeds: int = 0
    text: str = ""
    took_s: float = 0.0

    @property
    def caught(self) -> bool:
        """Whether a test or a checker failed. A run that hangs has not shown what is wrong, so it does not count."""
        return self.is_caught_by_test or self.is_caught_by_simulator

    @property
    def is_caught_by_test(self) -> bool:
        return self.test not in ("", HANG)

    @property
    def is_caught_by_simulator(self) -> bool:
        return self.checker not in ("", HANG)


class BaselineError(Exception):
    """The unpatched code does not pass, so the mutants cannot be judged."""


def check_baseline(mutants: list[Mutant], limits: Limits) -> None:
    """Check that the unpatched code passes the mutants' tests and some seeds.

    Raises: BaselineError.
    """
    with tempfile.TemporaryDirectory(prefix="mutants-") as directory:
        root = Path(directory)
        _copy(root)
        tests = sorted({test for mutant in mutants for test in mutant.tests})
        found = _run_tests(root, tests, BASELINE_SECONDS)[0] if limits.tests else ""
        if found:
            raise BaselineError(f"without any patch {found} fails. Fix that first.")
        run = _run_seeds(root, 20, limits.seconds)
        if run.checker:
            raise BaselineError(f"without any patch seed {run.seed} fails: {run.text}. Fix that first.")


def run_mutant(mutant: Mutant, limits: Limits) -> Verdict:
    """Run one mutant.

    Raises: PatchError.
    """
    started = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="mutant-") as directory:
        root = Path(directory)
        _copy(root)
        mutant.apply(root)
        test = output = ""
        if limits.tests and mutant.tests:
            test, output = _run_tests(root, list(mutant.tests))
        found = Verdict()
        if limits.both or test in ("", HANG):
            found = _run_seeds(root, limits.seeds, limits.seconds)
    reject_unknown_names(mutant, output + found.text)
    return replace(found, mutant=mutant, test=test, took_s=time.monotonic() - started)


def reject_unknown_names(mutant: Mutant, output: str) -> None:
    """Make sure that a run has not failed only because the patch uses a name that the code no longer has.

    Raises: PatchError.
    """
    if match := _UNKNOWN_NAME.search(output):
        raise PatchError(f"{mutant.name}: the patch uses an unknown name: {match[0]}. Fix the patch.")


def _copy(root: Path) -> None:
    """Copy the project with its bytecode, so that only the patched file is compiled again."""
    for name in COPIED:
        source = ROOT / name
        if source.is_dir():
            shutil.copytree(source, root / name, ignore=shutil.ignore_patterns(".*"))
        else:
            shutil.copy(source, root / name)


def _run_tests(root: Path, tests: list[str], seconds: float = TEST_SECONDS) -> tuple[str, str]:
    """Run tests. Return the name of the first test that fails (or HANG, or ""), and the report of its failure."""
    try:
        result = _run_in_copy(root, seconds, "tests", *tests)
    except subprocess.TimeoutExpired:
        return HANG, ""
    if result.returncode == 0:
        return "", ""
    match = _FAILED.search(result.stdout)
    if match is None:
        raise BaselineError(f"the tests {tests} could not be run: {(result.stdout + result.stderr)[-500:]}")
    return match[1].removeprefix("tests/"), result.stdout


def _run_seeds(root: Path, count: int, seconds: float) -> Verdict:
    """Run seeds of the simulator and return the checkers' verdict."""
    try:
        result = _run_in_copy(root, seconds + 60, "seeds", "0", str(count), str(seconds))
    except subprocess.TimeoutExpired:
        return Verdict(checker=HANG, text="the simulator did not end")
    lines = result.stdout.splitlines()
    if result.returncode not in (0, 1) or not lines:
        return Verdict(checker="(crash)", text=result.stderr[-300:])
    return Verdict(**json.loads(lines[-1]))


def _run_in_copy(root: Path, seconds: float, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PYTHONPATH": str(root), "PYTHONDONTWRITEBYTECODE": "1", "NO_COLOR": "1"}
    environment["MALLOC_ARENA_MAX"] = "1"  # or each thread reserves 64 MiB of the limited address space for good
    return subprocess.run(
        [sys.executable, "-m", "tests.mutants.inside", *arguments],
        cwd=root,
        env=environment,
        capture_output=True,
        text=True,
        timeout=seconds,
        check=False,
    )
