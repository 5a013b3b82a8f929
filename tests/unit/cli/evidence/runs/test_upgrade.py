"""What earlier releases stored in a run is read in today's form, and reading it changes no file."""

import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from tests.support.sketches import client_state, make_files, node_state
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.recorded_services import add_services, list_recorded_services
from votesync_cli.evidence.runs.verdicts import read_verdict

NOON = datetime(2026, 11, 24, 12, tzinfo=UTC)
FIRST_RUN = {"votesync": "run", "format": 1, "project": "lab", "engine": "local", "nodes": 2, "clients": 1}
FIRST_RUN |= dict.fromkeys(("started", "kept", "ended"), "2026-11-24T12:00:00Z")
CRASH = {
    "outcome": "not-finished",
    "outcome_sentence": "Not finished: a has crashed.",
    "heading": "Not finished",
    "answers": [],
    "evidence": [],
}


def read_stored_run(directory, *files, **keys):
    make_files(directory, *files)
    (directory / store.RUN_FILE).write_text(json.dumps(FIRST_RUN | keys), "utf-8")
    return store.read_run(directory)


def read_stored_verdict(directory, **keys):
    (directory / store.VERDICT).write_text(json.dumps(keys), "utf-8")
    return read_verdict(directory)


@pytest.mark.parametrize(
    ("keys", "cut_logs"),
    [
        pytest.param({}, (), id="nothing is missing"),
        pytest.param({"missing": ["a log"]}, ("cluster_sync_1",), id="0.1.0 does not say which log is incomplete"),
        pytest.param({"missing": ["a journal"], "cut_logs": []}, (), id="the run says that no log is incomplete"),
    ],
)
def test_each_log_may_be_incomplete_unless_the_run_names_them(tmp_path, keys, cut_logs):
    assert read_stored_run(tmp_path, "votes/cluster_sync_1.log", **keys).cut_logs == cut_logs


@pytest.mark.parametrize(
    ("file", "keys", "kind"),
    [
        pytest.param("clients/client_1.log", {}, "built-in", id="only logs of services"),
        pytest.param("clients/links.log", {}, "linked", id="a log of the links"),
        pytest.param("clients/printed.jsonl", {}, "hand-written", id="printed lines"),
        pytest.param("clients/printed.jsonl", {"node_kind": "edited"}, "edited", id="the run names the kind"),
        pytest.param("compose.yml", {"kept": None}, "", id="nothing was gathered"),
    ],
)
def test_the_gathered_files_show_the_kind_of_the_nodes(tmp_path, file, keys, kind):
    assert read_stored_run(tmp_path, file, **keys).node_kind == kind


def test_the_nodes_are_known_by_their_logs_and_exit_codes(tmp_path):
    run = read_stored_run(tmp_path, "votes/cluster_sync_1.log", "votes/other.log", exit_codes={1: 3}, node_names={1: "b"})
    assert list_recorded_services(run) == [node_state(0), replace(node_state(1, "exited", exit_code=3), service="b")]


def test_a_run_of_today_is_read_as_it_was_written(tmp_path):
    make_files(tmp_path, "votes/cluster_sync_1.log", "votes/cluster_sync_2.log", "clients/links.log")
    run = store.Run(tmp_path, "lab", "local", 2, 1, NOON, NOON, missing=("a journal",), node_kind="edited")
    run = store.write_run(add_services(run, [node_state(0), client_state(0)]))
    assert store.read_run(tmp_path) == run


def test_reading_changes_no_file(tmp_path):
    read_stored_run(tmp_path, "votes/cluster_sync_1.log")
    read_stored_verdict(tmp_path, chaos=[CRASH])
    stored = {file.name: json.loads(file.read_text("utf-8")) for file in tmp_path.iterdir() if file.is_file()}
    assert stored == {"run.json": FIRST_RUN, "verdict.json": {"chaos": [CRASH]}}


def conclude(word, question="keeps_running", answer="yes", evidence="it ran"):
    return {"word": word, "heading": word, "answers": [{"question": question, "answer": answer, "evidence": evidence}]}


@pytest.mark.parametrize(
    ("totals", "old", "result"),
    [
        pytest.param({"verdict": "PASS"}, {}, "PASS passed", id="built-in nodes pass"),
        pytest.param({"verdict": "FAIL"}, {}, "FAIL broken-rule", id="built-in nodes fail"),
        pytest.param({"verdict": "INCONCLUSIVE"}, {}, "INCONCLUSIVE no-evidence", id="an empty file"),
        pytest.param({"verdict": "PASS", "failed_clients": 5}, {}, "FAIL crash", id="clients have failed"),
        pytest.param({"verdict": "PASS", "may_be_stale": True}, {}, "INCONCLUSIVE no-evidence", id="a stale copy"),
        pytest.param({"verdict": "PASS"}, conclude("PASS"), "PASS passed", id="the user's nodes pass"),
        pytest.param({"verdict": "PASS"}, conclude("ORDER NOT TESTED"), "PASS passed", id="the order is not needed"),
        pytest.param({"verdict": "PASS"}, conclude("FAIL", answer="no", evidence="a crashed"), "FAIL crash", id="a crash"),
        pytest.param({"verdict": "PASS"}, conclude("FAIL", answer="no", evidence="the run hangs"), "FAIL hang", id="a hang"),
        pytest.param({"verdict": "PASS"}, conclude("DONE OR HANGS"), "INCONCLUSIVE no-evidence", id="done or hangs"),
        pytest.param(
            {"verdict": "PASS"},
            conclude("POSSIBLE MISTAKE", "one_writer", "probably not"),
            "INCONCLUSIVE possible-two-writers",
            id="a doubt",
        ),
    ],
)
def test_the_verdict_and_the_word_of_0_19_0_become_one_result(tmp_path, totals, old, result):
    conclusion = read_stored_verdict(tmp_path, verify=[totals], conclusion=old).conclusion
    assert f"{conclusion.result} {conclusion.reason}" == result


def test_chaos_of_0_19_0_keeps_what_only_it_has_seen(tmp_path):
    wrong = ["node 1 exited unexpectedly", "output.txt violates order (2 blocks in 1 round)."]
    stored = conclude("FAIL", "one_writer", "yes", "no second node came") | {"verdict": "FAIL", "wrong": wrong}
    verdict = read_stored_verdict(tmp_path, chaos=[stored | {"facts": {"chaos": {"ended_at": 7.5}}}])
    (test,) = verdict.read_facts().tests
    assert [(each.code, each.text) for each in test.findings] == [("passed", "no second node came"), ("crash", wrong[0])]
    assert (verdict.conclusion.result, test.ended_at) == ("FAIL", 7.5)


@pytest.mark.parametrize(
    ("checked", "result"),
    [
        pytest.param({"size": 99, "verdict": "PASS"}, "INCONCLUSIVE", id="verify has passed the same file"),
        pytest.param({"size": 99, "verdict": "FAIL"}, "FAIL", id="verify has found more"),
        pytest.param({"size": 120, "verdict": "PASS"}, "PASS", id="verify has checked a longer file"),
    ],
)
def test_the_conclusion_of_0_18_0_is_that_of_chaos_while_it_holds(tmp_path, checked, result):
    chaos = CRASH | {"verdict": "INCONCLUSIVE", "facts": {"file": {"size": 99}}}
    assert read_stored_verdict(tmp_path, verify=[checked], chaos=[chaos]).conclusion.result == result


@pytest.mark.parametrize(
    "damage", [{"answers": 7}, {"answers": [{"question": "new"}]}, {"wrong": 7}, {"facts": {"chaos": 7}}, {"facts": 7}]
)
def test_a_damaged_record_of_chaos_leaves_the_verdict_of_the_rules(tmp_path, damage):
    assert (
        read_stored_verdict(tmp_path, verify=[{"verdict": "PASS"}], chaos=[{"verdict": "PASS"} | damage]).conclusion.result
        == "PASS"
    )


@pytest.mark.parametrize("chaos", [7, [7]])
def test_a_record_of_chaos_without_rows_leaves_the_verdict_of_the_rules(tmp_path, chaos):
    assert read_stored_verdict(tmp_path, verify=[{"verdict": "PASS"}], chaos=chaos).conclusion.result == "PASS"


@pytest.mark.parametrize(("expected", "seen"), [(12, 12), (13, 13)], ids=["the first content set it up", "it was a turn"])
def test_what_0_20_0_has_stored_beside_its_result_becomes_the_facts_of_the_run(tmp_path, expected, seen):
    broken = {"rule": "order", "status": "FAIL", "detail": ""}
    observation = {"question": "one_writer", "answer": "no", "code": "two-writers", "text": "both came"}
    stored = {"verify": [broken, {"size": 9}], "sha256": "a", "observations": [observation], "expected_messages": expected}
    facts = read_stored_verdict(tmp_path, format=2, turns={"seen": 12, "first_contents": 1}, **stored).read_facts()
    assert [(each.row, each.sha256) for each in facts.broken_rules] == [(broken, "a")]
    assert [(each.size, each.expected) for each in facts.file_states] == [(9, expected)]
    assert [(test.findings[0].code, test.turns.seen) for test in facts.tests] == [("two-writers", seen)]
