"""Which broken rules a later check of a run keeps, and how a run's facts are stored."""

import hashlib
import json
from pathlib import Path

import pytest

from votesync_cli.cluster.project.services import BUILT_IN, NodeKind
from votesync_cli.evidence.reading.checking import list_new_broken_rules, recall_broken_rules
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, RunEvidence
from votesync_cli.evidence.runs.verdicts import hash_checked_bytes, read_verdict, update_verdict
from votesync_cli.grading.grade.run_store import make_failure_row
from votesync_cli.verify.result.stored_facts import BrokenRule, FileState, StoredFacts
from votesync_cli.verify.verdict import CheckedFile, Counterexample, Diagnosis, Status, Verdict

USERS = NodeKind("hand-written")


def recall(verdicts, stored, sha256="a", kind=BUILT_IN, **fields):
    """Return what a check with these verdicts reports, if the bytes with the hash "a" had broken the `stored` rules."""
    evidence = RunEvidence("run", Path("file"), 9, Path("history"), None, NO_OVERRIDES, node_kind=kind)
    return recall_broken_rules(CheckedFile("file", 9, 1, 1, 1, 0.0, tuple(verdicts), **fields), evidence, stored, sha256)


@pytest.mark.parametrize(
    ("rule", "status", "sha256", "kind", "stays"),
    [
        pytest.param("no-loss", Status.NOT_CHECKED, "a", BUILT_IN, True, id="the same file without its evidence"),
        pytest.param("agreement", Status.PASS, "a", BUILT_IN, False, id="a journal was repaired"),
        pytest.param("no-loss", Status.NOT_CHECKED, "b", BUILT_IN, False, id="the nodes have repaired the file"),
        pytest.param("one-writer", Status.NOT_CHECKED, "b", BUILT_IN, True, id="two writers, and the file has grown"),
        pytest.param("order", Status.PASS, "b", USERS, True, id="the user's nodes have begun the file again"),
        pytest.param("framing", Status.PASS, "a", USERS, False, id="the user has declared the file since"),
    ],
)
def test_a_broken_rule_stays_unless_the_file_may_have_been_repaired(rule, status, sha256, kind, stays):
    stored = [BrokenRule({"rule": rule, "status": "FAIL", "detail": ""}, "a")]
    failed = recall([Verdict(rule, status, "")], stored, sha256, kind).failed
    assert [each.found_by for each in failed] == (["verify"] if stays else [])


@pytest.mark.parametrize(
    ("detail", "stays"),
    [pytest.param("lost", True, id="grade found the failure"), pytest.param("3 messages", False, id="verify found it")],
)
def test_a_failure_that_an_old_version_of_grade_has_stored_stays(tmp_path, detail, stays):
    """Old versions did not store who found a failure. Only `grade` used the counterexample as the detail."""
    row = {"rule": "no-loss", "status": "FAIL", "detail": detail, "counterexample": {"what": "lost", "places": []}}
    (tmp_path / "verdict.json").write_text(json.dumps({"verify": [row, "damaged", {"verdict": "FAIL"}, None, {}]}))
    verdict = read_verdict(tmp_path)
    assert verdict.conclusion.result == "FAIL"
    assert bool(recall([Verdict("no-loss", Status.PASS, "")], verdict.read_facts().broken_rules).failed) == stays


def test_a_report_gets_the_stored_failures_with_their_causes():
    own = Verdict("order", Status.FAIL, "own"), Verdict("no-loss", Status.PASS, "")
    rows = [*(make_failure_row(rule, "stored", 7) for rule in ("order", "no-loss")), {"rule": "framing", "status": "FAIL"}]
    report = recall(own, list(map(BrokenRule, rows)), diagnoses=(Diagnosis("edit", "edited"),))
    assert [(each.rule, each.found_by) for each in report.failed] == [
        ("order", ""),
        ("no-loss", "grade"),
        ("framing", "verify"),
    ]
    assert report.failed[1].counterexample.votes == ({"mono": 7},)
    assert [each.cause for each in report.diagnoses] == ["edit", "no-loss"]


@pytest.mark.parametrize(
    ("kind", "sha256"),
    [pytest.param(BUILT_IN, "a", id="the same bytes"), pytest.param(USERS, "b", id="the user's nodes have written more")],
)
def test_a_broken_rule_is_stored_once_whatever_its_words(kind, sha256):
    first = Verdict("order", Status.FAIL, "", counterexample=Counterexample("3 is late"))
    stored = list_new_broken_rules([first], (), "a", kind)
    reworded = Verdict("order", Status.FAIL, "", counterexample=Counterexample("line 3 is late"))
    assert list_new_broken_rules([reworded], stored, sha256, kind) == ()


def test_a_loss_that_was_found_again_in_the_grown_file_stays_without_its_evidence():
    failed = [Verdict("no-loss", Status.FAIL, "", counterexample=Counterexample("message 3 is missing"))]
    stored = list_new_broken_rules(failed, (), "a", BUILT_IN)
    stored += list_new_broken_rules(failed, stored, "b", BUILT_IN)
    assert [each.rule for each in recall([Verdict("no-loss", Status.NOT_CHECKED, "")], stored, "b").failed] == ["no-loss"]


def test_facts_are_only_added_and_a_damaged_one_hides_no_other(tmp_path):
    (tmp_path / "verdict.json").write_text(
        json.dumps({"format": 3, "facts": {"file_states": [{"size": "x"}, {"size": 1}], "new": [{}]}})
    )
    update_verdict(tmp_path, lambda verdict: verdict.add_facts(StoredFacts(file_states=(FileState(2),))))
    assert [state.size for state in read_verdict(tmp_path).read_facts().file_states] == [1, 2]


@pytest.mark.parametrize("size", [0, 1, 2**20 + 1])
def test_only_the_checked_bytes_identify_a_file(tmp_path, size):
    (tmp_path / "file").write_bytes(bytes(size + 5))
    assert hash_checked_bytes(tmp_path / "file", size) == hashlib.sha256(bytes(size)).hexdigest()
