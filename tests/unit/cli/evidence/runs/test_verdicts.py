"""Which of two checks gives a run its verdict. A stored FAIL becomes PASS only by a check that knows as much."""

import hashlib
import json
from datetime import UTC, datetime

import pytest

from votesync_cli.evidence.reading.checking import add_earlier_failures
from votesync_cli.evidence.runs.verdicts import RunVerdict, hash_checked_bytes, make_failure_row, read_verdict, write_verdict
from votesync_cli.verify.verdict import Diagnosis, Report, Status, Verdict

NOON = datetime(2026, 11, 24, 12, tzinfo=UTC)
UNCHECKED = "NOT CHECKED"


def add_check(verdict, status, rule="no-loss", size=9, sha256="a", command="verify", **fields):
    rows = [{"rule": rule, "status": status, **fields}, {"verdict": "FAIL" if status == "FAIL" else "PASS", "size": size}]
    return verdict.with_check(command, rows, NOON, sha256)


@pytest.mark.parametrize(
    ("first", "details", "second", "status"),
    [
        ("FAIL", {}, UNCHECKED, "FAIL"),
        ("FAIL", {}, "PASS", "PASS"),
        ("PASS", {}, "FAIL", "FAIL"),
        ("PASS", {}, UNCHECKED, "PASS"),
        ("FAIL", {"sha256": ""}, UNCHECKED, "FAIL"),
        ("FAIL", {"sha256": "other"}, UNCHECKED, UNCHECKED),
        ("FAIL", {"sha256": "", "size": 5}, UNCHECKED, UNCHECKED),
        ("FAIL", {"rule": "one-writer", "size": 5}, UNCHECKED, "FAIL"),
        ("PASS", {"rule": "one-writer", "size": 5}, UNCHECKED, UNCHECKED),
        ("FAIL", {"found_by": "grade", "size": 5}, "PASS", "FAIL"),
    ],
)
def test_the_result_of_a_rule_after_two_checks(first, details, second, status):
    rule = details.get("rule", "no-loss")
    verdict = add_check(add_check(RunVerdict(), first, command="grade", **details), second, rule)
    row, totals = verdict.rows
    is_overruled = status == "FAIL" != second
    assert (row["status"], verdict.word) == (status, "FAIL" if status == "FAIL" else "PASS")
    assert (totals["failed"], totals["not_checked"]) == ([rule] * (status == "FAIL"), [rule] * (status == UNCHECKED))
    assert (verdict.by, "found_by" in row) == ("grade" if is_overruled else "verify", is_overruled)


@pytest.mark.parametrize(("first", "second", "kept"), [(2, 1, "first"), (1, None, "first"), (1, 1, "second"), (1, 2, "second")])
def test_of_two_partial_checks_the_larger_one_stands(first, second, kept):
    verdict = add_check(RunVerdict(), UNCHECKED, coverage={"checked": first}, detail="first")
    assert add_check(verdict, UNCHECKED, coverage={"checked": second}, detail="second").rows[0]["detail"] == kept


@pytest.mark.parametrize(
    ("of_chaos", "of_verify", "word", "failed"),
    [
        (["PASS"], None, "PASS", []),
        (["FAIL", "PASS"], None, "FAIL", ["chaos"]),
        (["PASS", "FAIL"], "PASS", "FAIL", ["chaos"]),
        (["INCONCLUSIVE"], "PASS", "PASS", []),
        (["PASS"], "FAIL", "FAIL", ["no-loss"]),
        (["FAIL"], "FAIL", "FAIL", ["no-loss"]),
        ([], None, "", []),
    ],
)
def test_a_failure_of_chaos_stays_and_is_stored(tmp_path, of_chaos, of_verify, word, failed):
    verdict = RunVerdict()
    for result in of_chaos:
        verdict = verdict.with_check("chaos", [{"verdict": result}], NOON)
    verdict = add_check(verdict, of_verify) if of_verify else verdict
    write_verdict(tmp_path, verdict)
    stored = read_verdict(tmp_path)
    assert (stored.word, [row["rule"] for row in stored.rows if row.get("status") == "FAIL"]) == (word, failed)
    assert stored.to_json() == verdict.to_json()
    assert bool(stored.to_json()) == bool(word)


@pytest.mark.parametrize(("detail", "word"), [("lost", "FAIL"), ("3 messages", "PASS")])
def test_a_failure_that_an_old_version_of_grade_has_stored_stays(tmp_path, detail, word):
    row = {"rule": "no-loss", "status": "FAIL", "detail": detail, "counterexample": {"what": "lost", "places": []}}
    (tmp_path / "verdict.json").write_text(json.dumps({"verify": [row, "damaged", {"verdict": "FAIL"}, None, {}]}))
    assert read_verdict(tmp_path).word == "FAIL"
    assert add_check(read_verdict(tmp_path), "PASS").word == word


@pytest.mark.parametrize("causes", [(), (Diagnosis("edit", "edited"),)])
def test_a_report_gets_the_stored_failures_but_no_stored_pass(causes):
    own = Verdict("order", Status.FAIL, "own"), Verdict("no-loss", Status.PASS, ""), Verdict("majority", Status.NOT_CHECKED, "")
    rows = [make_failure_row(rule, "stored", "grade", 7) for rule in ("order", "no-loss")]
    rows += [{"rule": "majority", "status": "PASS", "detail": ""}, {"rule": "framing", "status": "FAIL"}, {"status": "FAIL"}]
    report = add_earlier_failures(Report("file", 9, 1, 1, 1, 0.0, own, diagnoses=causes), RunVerdict(rows))
    assert [(each.rule, each.found_by) for each in report.failed] == [
        ("order", ""),
        ("no-loss", "grade"),
        ("framing", "verify"),
    ]
    assert (report.failed[1].violations, report.failed[1].counterexample.votes) == (1, ({"mono": 7},))
    assert report.unchecked == own[2:]
    assert [each.cause for each in report.diagnoses] == (["edit", "no-loss"] if causes else [])


@pytest.mark.parametrize("size", [0, 1, 2**20 + 1])
def test_only_the_checked_bytes_identify_a_file(tmp_path, size):
    (tmp_path / "file").write_bytes(bytes(size + 5))
    assert hash_checked_bytes(tmp_path / "file", size) == hashlib.sha256(bytes(size)).hexdigest()
