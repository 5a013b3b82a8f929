"""One lock algorithm gets the same grades in every wire style, although the links can take only lines apart."""

import shlex
import sys
import threading
from pathlib import Path

import pytest

from votesync_cli.grading.grade.card import ScoreCard
from votesync_cli.grading.grade.command import plan_runs, play_all
from votesync_cli.grading.grade.judge import Grade
from votesync_cli.grading.grade.play import play_scenario
from votesync_cli.grading.grade.run_store import RunStore
from votesync_cli.grading.grade.setup import GradeSetup

PROGRAM = Path(__file__).with_name("graded_nodes") / "styled_lock.py"
STYLES = ("lines", "pickles", "length", "bytes")
# Those of a full grade in which the links do most to the traffic.
SCENARIOS = ("equal-times", "restart", "majority-cut", "resets", "overtaking", "loss", "duplicates", "reordering")
# Each row of the table: a variant of the lock, and the promises that it breaks.
BROKEN = {
    "resends": set(),
    "plain": {"answered"},  # a reset loses a request or an OK
}

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    """Each node gets a copy of the working directory."""
    (tmp_path / "node").mkdir()
    monkeypatch.chdir(tmp_path / "node")


def set_up(variant, style):
    return GradeSetup(shlex.join([sys.executable, str(PROGRAM), variant, style]), "local", timeout=5, counts_line_faults=False)


def grade_lock(variant, style, runs):
    setup = set_up(variant, style)
    cards = []
    play_all(ScoreCard(setup, ()), plan_runs(setup, SCENARIOS, seed=1), runs, cards.append)
    return {row.promise: row.grade for row in cards[-1].rows}


@pytest.mark.parametrize("variant", BROKEN)
def test_a_lock_gets_equal_grades_in_every_style(tmp_path, variant):
    row = {style: grade_lock(variant, style, RunStore(tmp_path)) for style in STYLES}
    assert row == dict.fromkeys(STYLES, row["lines"])
    assert {promise for promise, grade in row["lines"].items() if grade is Grade.BROKEN} == BROKEN[variant]


@pytest.mark.parametrize("style", STYLES)
def test_a_split_brain_is_found_in_every_style(style):
    setup = set_up("impatient", style)
    assert any("one-writer" in play_scenario(setup, "majority-cut", seed, threading.Event()).broken for seed in (1, 2, 3))
