"""The laws of `verify` (see `verdicts/laws.py`) on a few runs; `make verdicts` checks 5,000."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.simulation.verdicts.laws import check_seeds

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("first", [0, 1])
def test_the_laws_hold(first):
    outcome = check_seeds(range(first, 132, 7))  # each corruption, with and without copies and complete histories
    assert outcome.broken == []
    assert (
        min(
            outcome.counts[name]
            for name in ("law 1", "law 2", "law 3", "law 4, complete evidence", "fully checked with complete evidence")
        )
        >= 5
    )
    assert outcome.counts["law 4, exact"] >= 0.8 * outcome.counts["law 4, complete evidence"], "the floor for so few runs"


def test_a_changed_last_round_fails_although_one_voter_has_no_journal():
    """No journal marks that round as decided, but three of five have it."""
    outcome = check_seeds([2521])
    assert (outcome.broken, outcome.counts["FAIL of agreement"] > 0) == ([], True)


def test_histories_of_two_boots_in_one_file_do_not_fail_although_a_begin_is_missing():
    assert check_seeds([1751]).broken == []


def test_a_loss_stays_proved_when_two_parts_of_an_exclusive_history_complete_each_other():
    outcome = check_seeds([778])
    assert (outcome.broken, outcome.counts["law 3"]) == ([], 1)


def test_changes_among_identical_messages_are_counted_from_the_right_line():
    outcome = check_seeds([4120, 4807, 4846])
    assert (outcome.broken, outcome.counts["law 4, complete evidence"]) == ([], 3)


def test_a_cut_right_before_a_newline_is_placed_in_the_right_line():
    outcome = check_seeds([123, 2104])
    assert (outcome.broken, outcome.counts["law 4, exact"]) == ([], 2)


class Mutant(NamedTuple):
    """A defect of the checker that breaks a law: `old` becomes `new` in a file of `votesync_cli/verify`."""

    law: int
    file: str
    old: str
    new: str


MUTANTS = {
    "a round without a ballot is a violation": Mutant(
        1, "rules/votes.py", "self._uncovered_lines.append(first)", "return 'was not voted on'"
    ),
    "a line that is read twice is a second grant": Mutant(
        1, "readers/vote_evidence.py", "setdefault(key, granted) != granted", "setdefault(key, granted) is not granted"
    ),
    "a finished history covers its whole session": Mutant(
        1, "rules/matching.py", "return self.history.is_exclusive and ", "return "
    ),
    "line numbers of a history are ignored": Mutant(1, "readers/history.py", "if number != self._line and", "if False and"),
    "a missing journal counts as a whole one": Mutant(1, "rules/journal.py", "if not voters <= whole:", "if False:"),
    "a damaged journal is taken for a short one": Mutant(
        2, "rules/journal.py", "if journal.damage]\n        damaged_evidence", "if False]\n        damaged_evidence"
    ),
    "bytes after the last decided round are accepted": Mutant(
        2, "rules/journal.py", "self._check_undecided(last + 1, end)", "pass"
    ),
    "a second start forgets the evidence before it": Mutant(
        3,
        "readers/vote_evidence.py",
        "            newest.on_start(event)\n",
        "            evidence = VoteIndex() if event['node'] in newest.first_round_times else evidence\n",
    ),
    "a single change gets no diagnosis": Mutant(
        4, "diagnosis/causes.py", "is None or not found:", "is None or len(found) < 2:"
    ),
    "changes are only counted": Mutant(4, "diagnosis/changes.py", "if len(gaps) > _MAX_GAPS:", "if gaps:"),
}


@pytest.mark.parametrize("name", MUTANTS)
def test_each_mutant_of_the_checker_applies(name):
    mutant = MUTANTS[name]
    source = (ROOT / "votesync_cli" / "verify" / mutant.file).read_text("utf-8")
    assert source.count(mutant.old) == 1, "the code has changed: update the mutant"


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if mutant.law == 4 else pytest.mark.long) for name, mutant in MUTANTS.items()]
)
def test_a_defect_of_the_checker_breaks_a_law(tmp_path, name):
    mutant = MUTANTS[name]
    shutil.copytree(ROOT / "votesync_cli", tmp_path / "votesync_cli", ignore=shutil.ignore_patterns("__pycache__"))
    path = tmp_path / "votesync_cli" / "verify" / mutant.file
    source = path.read_text("utf-8")
    path.write_text(source.replace(mutant.old, mutant.new), "utf-8")
    program = f"import runpy, sys; sys.path.insert(1, {str(ROOT)!r}); "  # after the directory with the mutant
    program += "runpy.run_module('tests.simulation.verdicts', run_name='__main__')"
    words = [sys.executable, "-c", program, "--seeds", "0:400", "--jobs", "1", "--until", str(mutant.law)]
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert f"breaks law {mutant.law}:" in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize("name", MUTANTS)
def test_each_defect_applies_to_the_code_of_today(name):
    mutant = MUTANTS[name]
    assert (ROOT / "votesync_cli" / "verify" / mutant.file).read_text("utf-8").count(mutant.old) == 1
