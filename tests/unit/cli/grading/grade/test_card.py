"""The score card over all runs, as a page, as JSON and as JUnit's XML; and the table of scenarios behind it."""

import inspect
import re
import runpy
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree as Xml

import pytest

from tests.support.grading import SCRIPT
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.grading.grade import command
from votesync_cli.grading.grade.card import ScenarioResult, ScoreCard
from votesync_cli.grading.grade.card_output import CardOutput
from votesync_cli.grading.grade.command import plan_runs
from votesync_cli.grading.grade.failure_report import FailureReport
from votesync_cli.grading.grade.judge import Grade, PromiseGrade
from votesync_cli.grading.grade.promises import MINORITY, NO_DUPLICATE, NO_LOSS, PROMISES, REPORT_ORDER
from votesync_cli.grading.grade.scenarios import BEHAVIORS, LEVELS, SCENARIOS, select_scenarios
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.views.page import render_page_text

LOST = FailureReport("message 1 of client c0 is gone", (("sent", "message 1 <&>"),))


def played(scenario, seed, **grades):
    by_promise = {promise: grades.get(promise.replace("-", "_"), Grade.NOT_EXERCISED) for promise in PROMISES}
    return ScenarioResult(
        scenario, seed, tuple(PromiseGrade(p, g, LOST if g is Grade.BROKEN else None) for p, g in by_promise.items()), 1.5
    )


CARD = ScoreCard(
    GradeSetup("python my node.py"),
    (
        played("restart", 1, no_loss=Grade.BROKEN, minority=Grade.KEPT),
        played("one-client", 1, no_loss=Grade.KEPT),
        played("dead-node", 2, no_loss=Grade.BROKEN),
    ),
)


def test_a_promise_is_broken_if_one_run_breaks_it_and_kept_only_if_one_run_tried_it():
    grades = {row.promise: row.grade for row in CARD.rows}
    assert (grades[NO_LOSS], grades[MINORITY], grades[NO_DUPLICATE]) == (Grade.BROKEN, Grade.KEPT, Grade.NOT_EXERCISED)
    assert CARD.exit_code == 1
    assert ScoreCard(GradeSetup(), (played("restart", 1, minority=Grade.KEPT),)).exit_code == 0
    assert ScoreCard(GradeSetup(), (played("restart", 1),)).exit_code == 3


def test_the_page_shows_the_simplest_scenario_that_breaks_a_promise_and_how_to_repeat_it():
    page = render_page_text(CardOutput(CARD).page)
    assert page.count("message 1 of client c0 is gone") == 1
    assert "votesync grade 'python my node.py' --scenario dead-node --seed 2" in page
    assert page.splitlines()[-1] == "FAIL: `python my node.py` keeps 1 promise and breaks 1; 9 not exercised (3 runs)."


def test_the_broken_safety_promises_come_first_and_an_overlap_before_its_damage():
    run = played("twins", 1, answered=Grade.BROKEN, no_loss=Grade.BROKEN, one_writer=Grade.BROKEN)
    output = CardOutput(ScoreCard(GradeSetup(), (run,)))
    titles = ["One node writes at a time", "No acknowledged message is lost", "Every message is answered"]
    page = render_page_text(output.page)
    assert re.findall("|".join(PROMISES.values()), page)[:3] == titles
    assert re.findall(r"(.*)\? No:", page) == titles
    assert run.outcome == "breaks one-writer, no-loss, answered"
    assert [row["promise"] for row in output.to_json() if "means" in row] == list(PROMISES)
    assert sorted(REPORT_ORDER) == sorted(PROMISES)


def test_json_has_a_line_for_each_run_and_promise_and_ends_with_the_sum():
    rows = list(CardOutput(CARD).to_json())
    assert len(rows) == 3 * len(PROMISES) + len(PROMISES) + 1
    assert {"scenario": "restart", "seed": 1, "promise": NO_LOSS, "grade": "broken", "counterexample": LOST.to_json()} in rows
    assert rows[-1]["exit_code"] == 1


def test_junit_has_a_test_for_each_promise_and_scenario():
    root = Xml.fromstring(CardOutput(CARD).to_junit())
    assert len(root.findall("testsuite/testcase")) == 3 * len(PROMISES)
    assert [case.get("name") for case in root.findall(f"testsuite/testcase[@classname='{NO_LOSS}'][failure]")] == [
        "restart",
        "dead-node",
    ]
    suite = next(suite for suite in root if suite.get("name") == PROMISES[NO_LOSS])
    assert (suite.get("tests"), suite.get("failures"), suite.get("skipped")) == ("3", "2", "0")
    assert "message 1 <&>" in (suite.findtext("testcase/failure") or "")


def test_the_page_names_the_recorded_run_with_the_fewest_messages_and_repeats_the_options():
    story = replace(LOST, subject="c0:1")
    runs = [
        replace(played("twins", seed, no_loss=Grade.BROKEN), messages=messages, run=Path(f"runs/run-{seed}"))
        for seed, messages in ((1, 30), (2, 12))
    ]
    runs = [
        replace(run, findings=tuple(replace(f, counterexample=f.counterexample and story) for f in run.findings))
        for run in runs
    ]
    card = ScoreCard(GradeSetup("node", nodes=5, timeout=30, repeat=50), (*runs, played("twins", 3, no_loss=Grade.KEPT)))
    assert "by twins, in 2 of 3 runs" in render_page_text(CardOutput(card).page)
    assert [
        line.strip() for line in render_page_text(CardOutput(card).page, 40).splitlines() if line.startswith("  votesync")
    ] == [
        "votesync grade node --scenario twins --seed 2 --nodes 5 --timeout 30 --repeat 50",
        "votesync timeline --run run-2",
        "votesync explain c0:1 --run run-2",
        "votesync live --run run-2",
    ]


def test_a_breach_of_the_contract_fails_the_grading_although_all_promises_are_kept():
    breach = FailureReport("node 0 answered last_seq 0", hint="Count.")
    card = ScoreCard(GradeSetup("node"), (replace(played("restart", 1, no_loss=Grade.KEPT), breaches=(breach,)),))
    assert card.exit_code == 1
    assert "The node keeps the contract? No: node 0 answered last_seq 0.\nHint: Count.\n" in render_page_text(
        CardOutput(card).page
    )
    assert CardOutput(card).sentence.endswith("it does not keep the contract (1 run).")
    assert Xml.fromstring(CardOutput(card).to_junit()).find("testsuite/testcase[@classname='contract']/failure") is not None


@pytest.mark.parametrize(("counts", "is_said"), [((0, 0), True), ((0, None), True), ((0, 4), False), ((None, None), False)])
def test_nodes_that_never_talk_are_pointed_out(counts, is_said):
    card = ScoreCard(
        GradeSetup("node"), tuple(replace(played("retry", 1, no_loss=Grade.KEPT), peer_messages=n) for n in counts)
    )
    assert ("never exchanged a message" in CardOutput(card).sentence) == is_said
    assert list(CardOutput(card).to_json())[-1]["silent"] == is_said


def test_nodes_that_talk_in_the_contract_check_or_past_the_links_are_not_silent():
    run = replace(played("majority-cut", 1), peer_messages=0)
    assert not ScoreCard(GradeSetup("node"), (run,), peer_messages=3).are_nodes_silent
    assert not ScoreCard(GradeSetup("node"), (run, replace(run, needs_network=True))).are_nodes_silent


def test_a_scenario_is_named_as_not_exercised_if_none_of_its_runs_had_an_effect():
    idle = [replace(played(name, 1), no_effect="nothing was hit") for name in ("loss", "duplicates", "reordering")]
    card = ScoreCard(GradeSetup("node"), (*idle, played("loss", 2, no_loss=Grade.KEPT)))
    assert card.all_notes == ["Not exercised: duplicates, reordering, because nothing was hit."]


def test_a_doubt_in_one_run_outweighs_the_runs_that_kept_the_promise():
    run = played("minority-cut", 1)
    doubt = PromiseGrade("one-writer", Grade.NOT_EXERCISED, reason="both sides wrote", is_in_doubt=True)
    run = replace(run, findings=tuple(doubt if finding.promise == doubt.promise else finding for finding in run.findings))
    card = ScoreCard(GradeSetup("node"), (played("twins", 1, one_writer=Grade.KEPT), run))
    (row,) = [row for row in CardOutput(card).to_json() if "means" in row and row["promise"] == "one-writer"]
    assert (row["grade"], row["reason"], run.outcome) == ("not exercised", "both sides wrote", "not exercised")
    assert card.all_notes == ["Not exercised: one-writer, because both sides wrote."]
    proven = replace(card, played=(*card.played, played("majority-cut", 1, one_writer=Grade.BROKEN)))
    assert (proven.result, proven.all_notes) == ("FAIL", [])


def test_a_run_with_line_faults_is_only_a_note_in_a_full_grade():
    lost = played("loss", 2, no_loss=Grade.BROKEN, minority=Grade.KEPT)
    assert lost.discount_line_faults() == lost
    discounted = replace(lost, has_line_faults=True).discount_line_faults()
    card = ScoreCard(GradeSetup("node"), (played("twins", 1, no_loss=Grade.KEPT), discounted, replace(discounted, seed=3)))
    assert [row.promise for row in card.rows if row.grade is not Grade.NOT_EXERCISED] == [NO_LOSS]
    assert (card.result, card.exit_code) == ("PASS", 0)
    (note,) = card.all_notes
    assert note.startswith("Not counted: loss breaks no-loss")
    assert note.endswith("--scenario loss --seed 2.")


def test_an_unfinished_grading_never_looks_like_a_pass():
    card = ScoreCard(GradeSetup("node"), (played("restart", 1, no_loss=Grade.KEPT),), runs_left=2)
    assert (card.result, card.reason, card.exit_code) == ("INCONCLUSIVE", "stopped", 130)
    assert replace(card, runs_left=0).result == "PASS"
    assert (
        Xml.fromstring(CardOutput(card).to_junit()).find("*/*/failure").get("message") == "grading was stopped with 2 runs left"
    )
    assert replace(CARD, runs_left=2).result == "FAIL"


def test_hints_name_only_options_of_grade():
    sources = [path.read_text("utf-8") for path in Path(command.__file__).parent.glob("*.py") if path.name != "command.py"]
    named = {option for source in sources for option in re.findall(r"(?:use|[Ww]ith) --([a-z-]+)", source)}
    assert {"timeout", "nodes"} <= named <= {"engine", *inspect.signature(command.grade).parameters}


def test_runs_are_repeated_and_those_that_need_json_are_left_out_for_the_text_protocol():
    assert plan_runs(GradeSetup(repeat=2), ["twins", "any-text"], 3) == [("twins", 3), ("any-text", 3)] * 2
    assert plan_runs(GradeSetup(protocol="text"), ["twins", "any-text"], None) == [("any-text", 1)]
    assert "again" not in {phase.behavior for phase in SCENARIOS["restart"].phases_for(1, GradeSetup(protocol="text"))}


@pytest.mark.parametrize("setup", [GradeSetup(), GradeSetup(nodes=5)])
@pytest.mark.parametrize("name", SCENARIOS)
def test_the_faults_of_a_scenario_are_words_of_the_command_line(name, setup):
    scenario = SCENARIOS[name]
    assert scenario.summary.endswith(".")
    for phase in (phase for seed in scenario.seeds_for(setup) for phase in scenario.phases_for(seed, setup)):
        assert phase.behavior in BEHAVIORS
        assert phase.proves in {"", *PROMISES}
        for action, *words in map(str.split, phase.faults):
            if action not in {"kill", "start", "pause", "unpause", "heal", "fill-disk"}:
                parse_fault([action, *words], range(setup.nodes), lambda _: [])


def test_each_node_is_the_victim_of_one_seed():
    scenario = SCENARIOS["dead-node"]
    setup = GradeSetup(nodes=5)
    victims = [scenario.phases_for(seed, setup)[0].faults for seed in scenario.seeds_for(setup)]
    assert victims == [(f"kill {node}",) for node in range(5)]


def test_a_level_includes_those_below_it():
    calm, rough, cruel = (select_scenarios(level, None) for level in LEVELS)
    assert len(calm) < len(rough) < len(cruel) == len(SCENARIOS)
    assert select_scenarios(None, None) == cruel


def idle_run(scenario, reason):
    return ScenarioResult(scenario, 1, tuple(PromiseGrade(promise, Grade.NOT_EXERCISED, reason=reason) for promise in PROMISES))


@pytest.mark.parametrize(
    ("card", "reason"),
    [
        (ScoreCard(GradeSetup("node"), (idle_run("one-client", "other"),)), "needs another scenario: retry, twins and "),
        (ScoreCard(GradeSetup("node", protocol="text"), (idle_run("one-client", "other"),)), "the text protocol"),
        (ScoreCard(GradeSetup("node"), (), runs_left=3), "grading was stopped"),
        (ScoreCard(GradeSetup("node"), (*[idle_run("clocks", "other")] * 3, idle_run("retry", "its own"))), "its own"),
        (
            ScoreCard(GradeSetup("node"), (replace(played("retry", 1), has_line_faults=True).discount_line_faults(),)),
            "the fault acted on single lines",
        ),
    ],
)
def test_every_output_says_why_a_promise_was_not_exercised(card, reason):
    output = CardOutput(card)
    rows = [row for row in output.to_json() if "grade" in row]
    assert all(row["reason"] for row in rows)
    assert next(row["reason"] for row in rows if "means" in row and row["promise"] == NO_DUPLICATE).startswith(reason)
    assert reason in render_page_text(output.page)
    assert all(skipped.text for skipped in Xml.fromstring(output.to_junit()).iter("skipped"))


FORGETS_LOG = "Hint: If this is Raft, the usual cause of a failure in restart is that a node forgets its log."


@pytest.mark.parametrize(
    ("other", "hints"),
    [
        pytest.param(played("one-client", 1, no_loss=Grade.KEPT), [FORGETS_LOG], id="only the restart loses messages"),
        pytest.param(replace(CARD.played[2], has_faults=True), [FORGETS_LOG], id="a simpler scenario is shown"),
        pytest.param(played("one-client", 1, no_loss=Grade.BROKEN), [], id="messages are lost without any fault"),
        pytest.param(replace(played("one-client", 1), peer_messages=0), [], id="the nodes never talk"),
    ],
)
def test_a_failed_raft_is_told_the_usual_cause(other, hints):
    restart = replace(played("restart", 1, no_loss=Grade.BROKEN), has_faults=True)
    notes = ScoreCard(GradeSetup("node"), (other, restart)).all_notes
    assert [note for note in notes if note.startswith("Hint")] == hints


@pytest.mark.parametrize(("seeds", "count"), [((1, 1), 1), ((1, 2), 2)], ids=["one run", "two runs"])
def test_the_faults_of_a_run_are_printed_once(seeds, count):
    faults = (("fault", "1.00 s  kill 0"), ("fault", "2.00 s  kill 1"), ("fault", "3.00 s  kill 2"))
    findings = {seed: {promise: PromiseGrade(promise, Grade.KEPT) for promise in PROMISES} for seed in seeds}
    findings[seeds[0]][NO_LOSS] = PromiseGrade(NO_LOSS, Grade.BROKEN, FailureReport("lost", faults[:2]))
    findings[seeds[1]][NO_DUPLICATE] = PromiseGrade(NO_DUPLICATE, Grade.BROKEN, FailureReport("twice", faults))
    runs = tuple(ScenarioResult("restart", seed, tuple(grades.values())) for seed, grades in findings.items())
    output = CardOutput(ScoreCard(GradeSetup("node"), runs))
    rows = list(output.to_json())
    for text in render_page_text(output.page), runpy.run_path(str(SCRIPT))["format_report"](rows, "", [], []):
        assert text.count("kill 0") == count
        assert text.count("kill 2") == 1
    assert str(rows).count("kill 0") == 2
