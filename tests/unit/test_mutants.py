"""The mutants of `python -m tests.mutants` match the current code: each patch applies, and each named test exists."""

import shutil
from pathlib import Path

import pytest

from tests.mutants.__main__ import row, summary
from tests.mutants.catalogue import MUTANTS
from tests.mutants.mutant import Mutant, PatchError
from tests.mutants.runner import HANG, Verdict, reject_unknown_names

ROOT = Path(__file__).resolve().parent.parent.parent


def copy_of(mutant: Mutant, root: Path) -> Path:
    """The one file that the mutant patches, in a tree of its own."""
    place = root / "node_runtime" / mutant.file
    place.parent.mkdir(parents=True)
    return Path(shutil.copy(ROOT / "node_runtime" / mutant.file, place))


def test_there_are_enough_mutants_with_unique_names():
    assert len(MUTANTS) >= 40
    assert len({mutant.name for mutant in MUTANTS}) == len(MUTANTS)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_each_patch_applies_and_its_tests_exist(mutant, tmp_path):
    path = copy_of(mutant, tmp_path)
    before = path.read_text("utf-8")
    mutant.apply(tmp_path)
    assert path.read_text("utf-8") != before
    assert all((ROOT / test.partition("::")[0]).is_file() for test in mutant.tests)


def test_a_patch_that_does_not_apply_is_an_error(tmp_path):
    stray = Mutant("stray", "0", "core/quorum.py", "no such line", "", ())
    copy_of(stray, tmp_path)
    with pytest.raises(PatchError, match="occurs 0 times"):
        stray.apply(tmp_path)
    with pytest.raises(PatchError, match="is not valid Python"):
        Mutant("syntax", "0", "core/quorum.py", "return nodes // 2 + 1", "return (", ()).apply(tmp_path)


def test_the_table_shows_what_detected_each_mutant_and_which_survived():
    one, two, three = MUTANTS[:3]
    verdicts = [
        Verdict(one, "unit/cli/votelog/test_stream.py::test_a", "OneVote", 7, 8),
        Verdict(two, "unit/cli/votelog/test_stream.py::test_b[x|y]", seeds=400),
        Verdict(three, seeds=400),
    ]
    rows = list(map(row, verdicts))
    assert rows[0].endswith("unit/cli/votelog/test_stream.py::test_a; OneVote at seed 7, the 8. tried")
    assert rows[1].endswith("unit/cli/votelog/test_stream.py::test_b[x|y]; nothing in 400 seeds")
    assert rows[2].endswith("SURVIVED: nothing in 400 seeds")
    assert summary(verdicts) == "3 mutants: 1 noticed by the simulator, 2 by tests, 1 survived.\n"


def test_a_mutant_that_only_makes_a_run_hang_survives():
    assert not Verdict(MUTANTS[0], HANG, HANG).caught
    assert Verdict(MUTANTS[0], HANG, "OneVote", 7, 8).caught


@pytest.mark.parametrize("error", ["'Log' object has no attribute 'stop'", "name 'stop' is not defined"])
def test_a_patch_that_fails_on_an_unknown_name_is_an_error_and_not_a_detection(error):
    with pytest.raises(PatchError, match=error):
        reject_unknown_names(MUTANTS[0], f"E   {error}")
    reject_unknown_names(MUTANTS[0], "E   AttributeError: 'NoneType' object has no attribute 'index'")
