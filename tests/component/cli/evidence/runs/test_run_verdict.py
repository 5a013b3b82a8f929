"""A run has one verdict, which all commands show. A check that knows less never overrules one that knew more."""

import json
import re
import shutil

import pytest

from tests.support.cli import votesync
from tests.support.stored_verdicts import store_failure, store_observations
from tests.support.successive_runs import Lab
from tests.support.verify_builders import write_histories
from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.verdicts import read_verdict, update_verdict
from votesync_cli.grading.grade.run_store import make_failure_row
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Code, Finding, Question
from votesync_cli.views.timeline.page import describe_verdict


@pytest.fixture
def run(tmp_path):
    """The directory of a correct run with vote logs and histories."""
    lab = Lab(tmp_path)
    path = lab.run().path
    (path / store.HISTORY).mkdir()
    write_histories(path / store.HISTORY, lab.rounds)
    return path


def collect_verdicts(run):
    """Return the verdicts that report, verify, runs and the page show, one after the other."""
    directory = run.parents[2]
    votesync(directory, "report", "--run", "latest", "--markdown", "report.md", "--html", "report.html")
    return {
        re.search(r"(?m)^\*\*([A-Z]+)", (directory / "report.md").read_text("utf-8"))[1],
        {0: "PASS", 1: "FAIL", 3: "INCONCLUSIVE"}[votesync(directory, "verify", "--run", "latest", code=None).returncode],
        json.loads(votesync(directory, "runs", "--json").stdout)["verdict"],
        json.loads(votesync(directory, "runs", "show", "--json").stdout)["verdicts"]["verdict"],
        describe_verdict(find_recorded_evidence(run).read_result())["verdict"],
    }


def replace_text(run, old, new):
    file = run / "output.txt"
    file.write_bytes(file.read_bytes().replace(old, new))


@pytest.mark.parametrize(("promise", "is_of_older_version"), [("one-writer", False), ("no-loss", True), ("answered", False)])
def test_what_grade_saw_stands_although_the_evidence_passes(tmp_path, run, promise, is_of_older_version):
    store_failure(run, promise, "a node misbehaved", origin_mono=7)
    if is_of_older_version:
        row = make_failure_row(promise, "a node misbehaved")
        del row["found_by"]
        (run / store.VERDICT).write_text(json.dumps({"verify": [row, {"verdict": "FAIL", "origin_mono": 7}]}), "utf-8")
    assert collect_verdicts(run) == {"FAIL"}
    assert read_verdict(run).rows[-1]["origin_mono"] == 7, "the timeline counts seconds from it, as grade did"
    votesync(tmp_path, "runs", "pack", "-o", "run.tar.gz")
    said = votesync(tmp_path, "verify", "--run", "run.tar.gz", code=1).stdout
    assert "found earlier by grade" in said
    assert "A node misbehaved." in said


def test_a_failed_run_whose_nodes_wrote_no_file_fails(run):
    (run / "output.txt").unlink()
    store_failure(run, "answered", "no answer")
    assert collect_verdicts(run) == {"FAIL"}


@pytest.mark.parametrize(("code", "verdict"), [(Code.CRASH, "FAIL"), (Code.RESTART, "INCONCLUSIVE"), (Code.PASSED, "PASS")])
def test_what_only_chaos_saw_stands_although_the_evidence_passes(run, code, verdict):
    assert collect_verdicts(run) == {"PASS"}
    store_observations(run, Finding(Question.RUNS, code, "node 1 exited"))
    assert collect_verdicts(run) == {verdict}


def test_a_failure_outlasts_its_evidence_but_not_a_repair_of_the_file(run):
    replace_text(run, b"message: 1", b"message: 7")
    assert collect_verdicts(run) == {"FAIL"}
    shutil.rmtree(run / store.HISTORY)
    assert collect_verdicts(run) == {"FAIL"}
    replace_text(run, b"message: 7", b"message: 1")
    assert collect_verdicts(run) == {"PASS"}


def test_the_report_shows_a_new_failure_but_only_a_check_stores_it(tmp_path, run):
    votesync(tmp_path, "verify", "--run", "latest")
    replace_text(run, b"message: 1", b"message: 7")
    assert "FAIL: " in votesync(tmp_path, "report", "--run", "latest").stdout
    assert read_verdict(run).conclusion.result == "PASS"
    votesync(tmp_path, "verify", "--run", "latest", code=1)
    assert read_verdict(run).conclusion.result == "FAIL"


@pytest.mark.parametrize("look", [("report",), ("verify", "--for-page")], ids=["report", "the check of live"])
def test_a_page_shows_the_result_of_a_strict_check_and_keeps_it(tmp_path, run, look):
    said = votesync(tmp_path, "verify", "--run", "latest", "--strict", "--json", code=3).stdout.splitlines()[-1]
    shown = votesync(tmp_path, *look, "--run", "latest", code=None).stdout
    assert json.loads(said)["sentence"] in " ".join(shown.split())
    assert json.loads(votesync(tmp_path, "runs", "--json").stdout)["verdict"] == "INCONCLUSIVE"


def test_a_stored_pass_is_no_evidence(tmp_path, run):
    votesync(tmp_path, "verify", "--run", "latest")
    shutil.rmtree(run / store.VOTES)
    totals = json.loads(votesync(tmp_path, "verify", "--run", "latest", "--json").stdout.splitlines()[-1])
    assert "majority" in totals["not_checked"]
    assert "majority" in read_verdict(run).rows[-1]["not_checked"]


@pytest.mark.parametrize(("word", "shown"), [("PASS", ""), ("INCONCLUSIVE", ""), ("FAIL", "FAIL")])
def test_the_page_shows_a_verdict_on_a_shorter_file_as_outdated_unless_it_is_a_crash(run, word, shown):
    rule = {"rule": "framing", "status": "FAIL" if word == "FAIL" else "PASS", "detail": ""}
    code = {"PASS": Code.PASSED, "INCONCLUSIVE": Code.POSSIBLE_LOSS, "FAIL": Code.CRASH}[word]
    conclusion = decide([Finding(Question.MESSAGES, code, "1 message in 1 round")], [Question.MESSAGES])
    rows = [rule, {"verdict": word, "size": 10, "blocks": 1, "rounds": 1}]
    update_verdict(run, lambda verdict: verdict.with_result(conclusion, "verify", rows))
    on_page = describe_verdict(find_recorded_evidence(run).read_result())
    assert on_page["verdict"] == shown
    assert ("has changed" in on_page["text"]) == ("1 message in 1 round" in on_page.get("before", "")) == (word != "FAIL")
    votesync(run.parents[2], "verify", "--run", "latest")
    assert collect_verdicts(run) == {"PASS"}, "after a check of the whole file"
