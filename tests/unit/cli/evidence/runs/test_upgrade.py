"""What earlier releases stored in a run is read in today's form, and reading it changes no file."""

import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from tests.support.run_reports import FINISHED, make_report
from tests.support.sketches import client_state, make_files, node_state
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.recorded_services import add_services, list_recorded_services
from votesync_cli.evidence.runs.verdicts import read_verdict
from votesync_cli.verify.conclusion import read_conclusion
from votesync_cli.verify.run_facts import ChaosFacts, RunFacts, summarize_file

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


def make_facts(**chaos):
    return RunFacts(summarize_file(make_report()), FINISHED, ChaosFacts("finished", **chaos)).to_json()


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


@pytest.mark.parametrize(
    ("required_delays", "delays_writes"), [pytest.param(3, True, id="slow nodes"), pytest.param(0, False, id="random faults")]
)
def test_facts_of_0_17_0_tell_the_kind_of_test_by_the_required_delays(tmp_path, required_delays, delays_writes):
    facts = make_facts(required_delays=required_delays)
    del facts["chaos"]["delays_writes"]
    [row] = read_stored_verdict(tmp_path, chaos=[{"facts": facts}]).chaos
    assert RunFacts.from_json(row["facts"]).chaos.delays_writes is delays_writes


def test_facts_of_0_17_0_keep_the_clauses_of_their_broken_rules(tmp_path):
    facts = make_facts()
    facts["file"]["broken_rules"] = ["a round is not sorted"]
    [row] = read_stored_verdict(tmp_path, chaos=[{"facts": facts}]).chaos
    assert list(RunFacts.from_json(row["facts"]).file.broken_rules.values()) == ["a round is not sorted"]


@pytest.mark.parametrize("command", ["verify", "chaos"])
def test_facts_of_0_19_0_keep_the_names_of_their_broken_rules(tmp_path, command):
    facts = make_facts()
    facts["file"] |= {"broken_rules": ["a round is not sorted"], "rule_names": ["order"]}
    [row] = getattr(read_stored_verdict(tmp_path, **{command: [{"facts": facts}]}), command)
    assert RunFacts.from_json(row["facts"]).file.broken_rules == {"order": "a round is not sorted"}


def test_chaos_of_0_19_0_keeps_the_reasons_for_its_verdict(tmp_path):
    stored = {"verdict": "FAIL", "seed": 3, "wrong": ["node 1 exited"], "doubts": ["too few messages"]}
    verdict = read_stored_verdict(tmp_path, chaos=[stored])
    assert verdict.rows[0]["detail"] == "with seed 3: node 1 exited"
    assert verdict.chaos[0]["inconclusive_reasons"] == ["too few messages"]


@pytest.mark.parametrize(
    ("checked", "word"),
    [
        pytest.param({"size": 99, "verdict": "PASS"}, "UNFINISHED", id="verify has passed the same file"),
        pytest.param({"size": 99, "verdict": "FAIL"}, None, id="verify has found more"),
        pytest.param({"size": 120, "verdict": "PASS"}, None, id="verify has checked a longer file"),
    ],
)
def test_the_conclusion_of_0_18_0_is_that_of_chaos_while_it_holds(tmp_path, checked, word):
    chaos = CRASH | {"verdict": "INCONCLUSIVE", "facts": make_facts()}
    conclusion = read_conclusion(read_stored_verdict(tmp_path, verify=[checked], chaos=[chaos]).conclusion)
    assert (conclusion and conclusion.word) == word


@pytest.mark.parametrize("chaos", [7, [7], [{"answers": 7}], [CRASH | {"outcome": "new"}], [{"facts": {"chaos": 7}}]])
def test_a_damaged_record_of_chaos_leaves_the_verdict_of_the_rules(tmp_path, chaos):
    assert read_stored_verdict(tmp_path, verify=[{"verdict": "PASS"}], chaos=chaos).word == "PASS"
