"""One seed is one run: the same trace on every Python version, with every hash seed, as recorded."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.simulation import recorded
from tests.simulation.plan import Plan
from tests.simulation.runner import run_plan

ROOT = Path(__file__).resolve().parents[2]
MINORS = range(15, 20)


def pythons() -> Iterator[str]:
    """Every other Python that this machine has and that is new enough."""
    root = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    for minor in MINORS:
        found = [shutil.which(f"python3.{minor}"), *map(str, sorted(root.glob(f"versions/3.{minor}.*/bin/python3")))]
        works = next((path for path in found if path and runs(path)), None)
        if works and minor != sys.version_info.minor:
            yield works


def runs(python: str) -> bool:
    """Whether it is a Python at all, and not the shim of one that is not installed."""
    return subprocess.run([python, "-c", ""], capture_output=True, check=False).returncode == 0


def hashes(python: str, hash_seed: str) -> dict[str, str]:
    env = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(ROOT), "PYTHONDONTWRITEBYTECODE": "1"}
    done = subprocess.run(
        [python, "-m", "tests.simulation.recorded"], env=env, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr
    found: dict[str, str] = json.loads(done.stdout)
    return found


@cache
def traces() -> dict[str, str]:
    """The trace hashes in this process."""
    return recorded.now()


def test_the_traces_match_the_recorded_ones():
    assert traces() == recorded.known(), (
        "the core behaves differently: run `python -m tests.simulation --record`, and explain why in the commit"
    )


@pytest.mark.parametrize("hash_seed", ["0", "1", "random"])
def test_the_hash_seed_changes_nothing(hash_seed):
    assert hashes(sys.executable, hash_seed) == traces()


@pytest.mark.parametrize("python", sorted(pythons()))
def test_other_python_versions_change_nothing(python):
    assert hashes(python, "0") == traces()


def test_another_seed_is_another_run():
    assert len(set(traces().values())) == len(recorded.SEEDS)


def test_a_plan_replays_from_its_json():
    for seed in recorded.SEEDS[:3]:
        plan = Plan.draw(seed)
        again = Plan.from_json(plan.to_json())
        assert again == plan
        assert run_plan(again).trace_hash == run_plan(plan).trace_hash
