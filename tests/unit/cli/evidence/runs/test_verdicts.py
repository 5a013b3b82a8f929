"""Which of two checks gives a run its verdict. A stored FAIL becomes PASS only by a check that knows as much."""

import hashlib
import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from votesync_cli.evidence.reading.checking import add_earlier_failures
from votesync_cli.evidence.runs.verdicts import RunVerdict, hash_checked_bytes, make_failure_row, read_verdict, write_verdict
from votesync_cli.verify.answers import Code, Finding, Question, TurnCount
from votesync_cli.verify.conclusion import NEEDS_MESSAGES, decide
from votesync_cli.verify.verdict import Diagnosis, Report, Status, Verdict

NOON = datetime(2026, 11, 24, 12, tzinfo=UTC)
UNCHECKED = "NOT CHECKED"


def add_check(verdict, status, rule="no-loss", size=9, sha256="a", **fields):
    """Return the verdict after a check has given one rule this status, for a file of this size and hash."""
    rows = [{"rule": rule, "status": status, **fields}, {"verdict": "FAIL" if status == "FAIL" else "PASS", "size": size}]
    return verdict.with_rules(rows, sha256)


@pytest.mark.parametrize("status", ["PASS", "FAIL"])
def test_a_result_stands_if_a_later_check_of_the_same_file_lacks_the_evidence(status):
    stored = add_check(RunVerdict(), status)
    assert add_check(stored, UNCHECKED).verify[0]["status"] == status


@pytest.mark.parametrize(
    ("earlier", "later"),
    [pytest.param("FAIL", "PASS", id="the rule now holds"), pytest.param("PASS", "FAIL", id="the rule is now broken")],
)
def test_a_later_check_with_all_evidence_replaces_the_result(earlier, later):
    stored = add_check(RunVerdict(), earlier)
    assert add_check(stored, later).verify[0]["status"] == later


def test_a_failure_that_an_old_version_stored_without_a_hash_stands_for_a_file_of_the_same_size():
    stored = add_check(RunVerdict(), "FAIL", size=9, sha256="")
    assert add_check(stored, UNCHECKED, size=9, sha256="new").verify[0]["status"] == "FAIL"


def test_a_failure_says_nothing_about_a_file_that_has_replaced_the_checked_one():
    stored = add_check(RunVerdict(), "FAIL", sha256="old")
    assert add_check(stored, UNCHECKED, sha256="new").verify[0]["status"] == UNCHECKED


def test_two_nodes_that_wrote_at_once_remain_a_failure_after_the_file_has_grown():
    stored = add_check(RunVerdict(), "FAIL", rule="one-writer", size=5)
    assert add_check(stored, UNCHECKED, rule="one-writer", size=9).verify[0]["status"] == "FAIL"


def test_a_pass_says_nothing_about_a_file_that_has_grown_since():
    stored = add_check(RunVerdict(), "PASS", rule="one-writer", size=5)
    assert add_check(stored, UNCHECKED, rule="one-writer", size=9).verify[0]["status"] == UNCHECKED


def test_no_later_pass_removes_a_failure_that_grade_saw_while_the_nodes_ran():
    """Such a failure, which has `found_by`, leaves no evidence that `verify` could find."""
    stored = add_check(RunVerdict(), "FAIL", found_by="grade", size=5)
    assert add_check(stored, "PASS", size=9).verify[0]["status"] == "FAIL"


def test_a_failure_that_stands_is_listed_in_the_totals():
    verdict = add_check(add_check(RunVerdict(), "FAIL"), UNCHECKED)
    assert verdict.has_failures
    assert verdict.verify[-1]["failed"] == ["no-loss"]


@pytest.mark.parametrize(
    ("first", "second", "kept"),
    [
        pytest.param(2, 1, "first", id="the second covers less"),
        pytest.param(1, 1, "second", id="both cover as much"),
        pytest.param(1, 2, "second", id="the second covers more"),
    ],
)
def test_of_two_partial_checks_the_larger_one_stands(first, second, kept):
    """`first` and `second` are the numbers of messages for which each check had evidence."""
    verdict = add_check(RunVerdict(), UNCHECKED, coverage={"checked": first}, detail="first")
    assert add_check(verdict, UNCHECKED, coverage={"checked": second}, detail="second").verify[0]["detail"] == kept


def test_a_failure_of_chaos_stays_after_another_test_and_is_stored(tmp_path):
    crash = Finding.of(Question.RUNS, Code.CRASH, "a exited")
    doubt = Finding.of(Question.WRITERS, Code.POSSIBLE_TWO_WRITERS, "b came too", [("0.1 s  b", "opens")])
    tested = Finding.of(Question.WRITERS, Code.PASSED, "nobody came")
    turns = TurnCount(9, 1, is_rewritten=True, earlier_lines=2)
    verdict = RunVerdict().with_chaos([{"seed": 1}], [crash, doubt], TurnCount(5), NOON)
    verdict = verdict.with_chaos([{"seed": 2}], [tested], turns, NOON)
    verdict = add_check(verdict, "PASS").with_conclusion(decide([crash, doubt], NEEDS_MESSAGES), "chaos", NOON)
    write_verdict(tmp_path, verdict)
    stored = read_verdict(tmp_path)
    assert (stored.result, stored.chaos, stored.observations, stored.turns) == ("FAIL", [{"seed": 1}], [crash, tested], turns)
    assert stored.to_json() == verdict.to_json()


@pytest.mark.parametrize(("sha256", "is_complete"), [("old", True), ("new", False)])
def test_the_count_of_turns_is_complete_only_until_the_file_changes(sha256, is_complete):
    verdict = RunVerdict(sha256="old", turns=TurnCount(9, is_complete=True))
    assert verdict.with_rules([], sha256).turns == TurnCount(9, is_complete=is_complete)


def test_the_number_of_messages_is_kept_only_while_the_file_is_the_same():
    stored = replace(add_check(RunVerdict(), "PASS"), expected_messages=4)
    assert add_check(stored, "PASS").expected_messages == 4
    assert add_check(stored, "PASS", sha256="other").expected_messages is None


@pytest.mark.parametrize(
    ("detail", "word"),
    [
        pytest.param("lost", "FAIL", id="grade found the failure"),
        pytest.param("3 messages", "PASS", id="verify found the failure"),
    ],
)
def test_a_failure_that_an_old_version_of_grade_has_stored_stays(tmp_path, detail, word):
    """`grade` sees failures that leave no evidence, so a later pass of `verify` does not refute them.

    Old versions did not store who found a failure. Only `grade` used the counterexample as the detail.
    """
    row = {"rule": "no-loss", "status": "FAIL", "detail": detail, "counterexample": {"what": "lost", "places": []}}
    (tmp_path / "verdict.json").write_text(json.dumps({"verify": [row, "damaged", {"verdict": "FAIL"}, None, {}]}))
    assert read_verdict(tmp_path).result == "FAIL"
    assert add_check(read_verdict(tmp_path), "PASS").verify[0]["status"] == word


def test_a_report_gets_the_stored_failures_but_no_stored_pass():
    causes = (Diagnosis("edit", "edited"),)
    own = Verdict("order", Status.FAIL, "own"), Verdict("no-loss", Status.PASS, ""), Verdict("majority", Status.NOT_CHECKED, "")
    rows = [make_failure_row(rule, "stored", "grade", 7) for rule in ("order", "no-loss")]
    rows += [{"rule": "majority", "status": "PASS", "detail": ""}, {"rule": "framing", "status": "FAIL"}, {"status": "FAIL"}]
    report = add_earlier_failures(Report("file", 9, 1, 1, 1, 0.0, own, diagnoses=causes), RunVerdict(rows))
    assert [(each.rule, each.found_by) for each in report.failed] == [
        ("order", ""),
        ("no-loss", "grade"),
        ("framing", "verify"),
    ]
    assert report.failed[1].violations == 1
    assert report.failed[1].counterexample.votes == ({"mono": 7},)
    assert report.unchecked == own[2:]
    assert [each.cause for each in report.diagnoses] == ["edit", "no-loss"]


@pytest.mark.parametrize("size", [0, 1, 2**20 + 1])
def test_only_the_checked_bytes_identify_a_file(tmp_path, size):
    (tmp_path / "file").write_bytes(bytes(size + 5))
    assert hash_checked_bytes(tmp_path / "file", size) == hashlib.sha256(bytes(size)).hexdigest()
