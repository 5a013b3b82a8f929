"""Recorded trace hashes of some seeds, which reveal every change in the core's behaviour.

`python -m tests.simulation --record` updates them; review which seeds changed and why. `python -m tests.simulation.recorded`
prints the hashes as they are now, as JSON, for comparing Pythons and hash seeds.
"""

import json
from pathlib import Path

from tests.simulation.plan import Plan
from tests.simulation.runner import run_plan

FILE = Path(__file__).with_name("recorded.json")
SEEDS = (3, 19, 27, 44, 58, 96, 133, 211, 1433)  # in the last one, writers get rounds of their own


def now() -> dict[str, str]:
    """Compute the trace hash of each recorded seed with the current code."""
    return {str(seed): run_plan(Plan.draw(seed)).trace_hash for seed in SEEDS}


def known() -> dict[str, str]:
    """Return the recorded trace hashes."""
    found: dict[str, str] = json.loads(FILE.read_text("utf-8"))
    return found


def record() -> None:
    """Record the hashes."""
    FILE.write_text(json.dumps(now(), indent=2) + "\n", "utf-8")


if __name__ == "__main__":
    print(json.dumps(now()))
