"""For any facts about a run, exit code 0 stands beside no crash, hang, doubt or "no", and all displays give the same result."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.support.run_reports import FINISHED, GAP, NO_LOSS, PASSED, make_report
from votesync_cli.chaos.results import ChaosResult, Counts
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, RunEvidence
from votesync_cli.evidence.runs.results import RunSummary, run_details, run_listing
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.runs.verdicts import RunVerdict
from votesync_cli.operations.next_steps import Request, list_steps
from votesync_cli.verify.decision import decide, read_conclusion
from votesync_cli.verify.finding import Code, Finding, Question, Step, on_run, on_writers
from votesync_cli.verify.result.judge import judge_run
from votesync_cli.verify.result.run_facts import IdleNode, RunFacts, summarize_file
from votesync_cli.verify.result.stored_facts import ChaosFacts, StoredFacts, TurnCount
from votesync_cli.verify.verdict import Report
from votesync_cli.views.report.tables import build_headline
from votesync_cli.views.timeline.page import describe_verdict

NOON = datetime(2027, 1, 4, 12, tzinfo=UTC)
RUN = Run(Path("run"), "lab", "docker", 2, 2, NOON, NOON, NOON, False, 4, 2)
CORRECT = summarize_file(make_report(PASSED, NO_LOSS))
SLOW = ChaosFacts("finished", "delay", 3, findings=(on_writers(Code.PASSED, "no second node came"),), delays_writes=True)
LAGGING = replace(SLOW, lagging_clients=("a",))
CRASH = on_run(Code.CRASH, "a crashed")
RECORDED = RunEvidence("run", Path("file"), 0, Path("history"), None, NO_OVERRIDES)
DEAD = IdleNode("a", "KeyError: 1", ["Traceback", "KeyError: 1"], error_at=2.0)
COUNTS = [0, 1, 4, 20]
EXIT_CODES = {"PASS": 0, "FAIL": 1, "INCONCLUSIVE": 3}


def vary(base, **choices):
    """Change a few fields of the facts of a correct run. If all fields were random, hardly any run would come near a pass."""
    is_tuple = isinstance(base, tuple)
    values = base._asdict() if is_tuple else {name: getattr(base, name) for name in base.__slots__}
    choices = {name: [False, True] for name, value in values.items() if isinstance(value, bool)} | choices
    changes = [(name, value) for name, values in choices.items() for value in values]
    return st.lists(st.sampled_from(changes), max_size=4).map(lambda chosen: type(base)(**values | dict(chosen)))


FILES = vary(
    CORRECT,
    **dict.fromkeys(("messages", "rounds", "senders", "unread_lines"), COUNTS),
    format_differences=[["a clause"]],
    signs=[GAP, [on_writers(Code.POSSIBLE_TWO_WRITERS, "both were inside")]],
    by_client=[{"a": 2, "b": 2}, {"a": 3, "b": 1}],
    broken_rules=[{rule: "it is broken"} for rule in ("order", "one-writer", "no-loss")],
    untested_order=["no times"],
)
STATES = vary(
    FINISHED,
    **{name: [["a"]] for name in ("running_clients", "stopped_clients")},
    finished_clients=[[]],
    unanswered=[1],
    stalled_seconds=[20.0],
    idle_nodes=[[IdleNode("a")], [DEAD]],
    written_at=[3.0],
)
CHAOS = vary(
    SLOW,
    **dict.fromkeys(("tested", "clients"), COUNTS),
    findings=[
        (),
        (on_run(Code.HANG, "it hangs"),),
        *((on_writers(code, "b came"),) for code in (Code.TWO_WRITERS, Code.NO_EVIDENCE)),
    ],
    lagging_clients=[("a",)],
    ending=["writing", "writing without rounds", "stalled"],
    writes_by_node=[{"a": 3}],
)
FINDINGS = st.lists(st.builds(Finding, st.sampled_from(Question), st.sampled_from(Code), st.just("a clause")), max_size=8)
REQUESTS = vary(
    RunFacts(CORRECT, FINISHED),
    untested_code=["It is old."],
    expected_messages=[4, 20],
    earlier_count=[1],
    turns=[TurnCount(20), TurnCount(3, is_rewritten=True, is_complete=True)],
    service_findings=[[(CRASH, None)], [(on_run(Code.RESTART, "a was started again"), None)]],
    down_nodes=["a was killed"],
)


@st.composite
def draw_facts(draw):
    """Return the facts of a check: without a test, at the end of one, or later."""
    facts = draw(REQUESTS)._replace(file=draw(FILES), state=draw(STATES))
    test = draw(st.none() | CHAOS)
    if test is None:
        return facts._replace(is_test=False)
    return facts._replace(tests=[test], last_test=test, chaos=test if facts.is_test or draw(st.booleans()) else None)


FACTS = draw_facts()


def make_full_report(facts):
    return Report.of(make_report(), judge_run(facts))


def find_step(facts):
    return judge_run(facts, list_steps(facts, RECORDED, Request(), repair="")).next_step


def copy_as_json(value):
    return json.loads(json.dumps(value))


@given(FINDINGS, st.sets(st.sampled_from(Question), min_size=1))
def test_the_first_row_of_the_table_that_applies_gives_the_result(findings, needs):
    answers = {finding.answer for finding in findings}
    has_every_yes = all({each.answer for each in findings if each.question is question} == {"yes"} for question in needs)
    expected = "PASS" if has_every_yes and "probably not" not in answers else "INCONCLUSIVE"
    assert decide(findings, needs).result == ("FAIL" if "no" in answers else expected)


@settings(max_examples=1000)
@given(FACTS)
@example(RunFacts(CORRECT, FINISHED, [(CRASH, None)], untested_code="It is old."))
@example(RunFacts(CORRECT._replace(is_gone=True), FINISHED, [(CRASH, None)]))
def test_exit_code_0_stands_beside_no_crash_hang_doubt_or_no(facts):
    report = make_full_report(facts)
    totals = copy_as_json(list(report.to_json()))[-1]
    seen = [
        *(finding for finding, _ in facts.service_findings),
        *(finding for test in facts.tests for finding in test.findings),
    ]
    replies = {row["answer"] for row in (*totals["answers"], *totals["findings"])}
    assert report.exit_code == EXIT_CODES[totals["verdict"]]
    assert (report.exit_code == 1) == ("no" in replies)
    if facts.may_be_stale or "probably not" in {*replies, *(finding.answer for finding in seen)}:
        assert report.exit_code != 0
    is_excused = any(test.has_repeated_clients for test in facts.tests)  # then the failures that it has seen are doubts
    if facts.file.broken_rules or any(finding.answer == "no" for finding in seen):
        assert report.exit_code in ((1, 3) if is_excused and not facts.file.broken_rules else (1,))


@settings(max_examples=500)
@given(FACTS)
def test_nodes_that_stay_up_and_write_nothing_more_pass_only_if_the_file_is_known_to_be_whole(facts):
    file = facts.file._replace(is_lossless=False)
    state = facts.state._replace(idle_nodes=[IdleNode("a")], needs_no_clients=True)
    idle = facts._replace(file=file, state=state, expected_messages=0, may_be_custom=True, is_only_text=False)
    assert judge_run(idle).result != "PASS"


@settings(max_examples=500)
@given(FACTS)
def test_strict_never_gives_a_better_result(facts):
    usual, strict = (judge_run(facts._replace(is_strict=is_strict)).result for is_strict in (False, True))
    assert strict == usual or (usual, strict) == ("PASS", "INCONCLUSIVE")


@settings(max_examples=500)
@given(FACTS)
def test_fewer_than_the_expected_messages_never_pass(facts):
    assert judge_run(facts._replace(expected_messages=21)).result != "PASS"


@settings(max_examples=1000)
@given(FACTS)
@example(RunFacts(CORRECT._replace(unread_lines=1), FINISHED, tests=[LAGGING], last_test=LAGGING, chaos=LAGGING, is_test=True))
def test_a_suggested_number_of_messages_gives_a_pass(facts):
    step = find_step(facts)
    if step.startswith("If ") and ", run:" in step:
        assert judge_run(facts._replace(expected_messages=int(step.split()[-1]))).result == "PASS"


@settings(max_examples=500)
@given(FACTS)
def test_a_fail_has_a_next_step(facts):
    assert judge_run(facts).result != "FAIL" or "votesync " in find_step(facts)


@settings(max_examples=500)
@given(FACTS)
def test_a_pass_is_one_short_line(facts):
    conclusion = judge_run(facts)
    assert conclusion.result != "PASS" or len(conclusion.sentence.split()) <= 20


@settings(max_examples=500)
@given(FACTS)
def test_no_hang_is_proven_now_while_a_node_of_the_user_is_down(facts):
    down = facts._replace(may_be_custom=True, down_nodes="a was killed", tests=(), is_test=False, file_states=())
    assert judge_run(down).reason not in (Code.HANG, Code.MISSING_MESSAGES)


@settings(max_examples=500)
@given(FACTS)
def test_an_inconclusive_result_has_a_next_step_that_keeps_the_options(facts):
    if judge_run(facts).result == "INCONCLUSIVE":
        step = find_step(facts)
        assert "votesync " in step
        assert facts.is_only_text or ("--strict" in step, "--messages" in step) >= (
            facts.is_strict,
            bool(facts.expected_messages),
        )


@pytest.mark.parametrize(
    ("file", "nodes", "beginning"),
    [
        pytest.param({}, [IdleNode("a")], "If that is all, run:", id="the nodes may be done"),
        pytest.param({}, [DEAD], "If your program has handled that error", id="a node may have died"),
        pytest.param({"is_partly_checked": True}, [], "The rest needs a check too.", id="the file has more than was counted"),
    ],
)
def test_a_number_of_messages_is_suggested_unless_the_finding_has_advice_of_its_own(file, nodes, beginning):
    state = FINISHED._replace(idle_nodes=nodes, needs_no_clients=True)
    assert find_step(RunFacts(CORRECT._replace(is_lossless=False, **file), state)).startswith(beginning)


def test_only_the_finding_that_decides_gives_its_advice():
    findings = [
        on_writers(Code.TOO_LITTLE_LOAD, "one write", advice="Write more."),
        on_run(Code.HANG, "it hangs", advice="Look."),
    ]
    assert decide(findings, set(Question), {Step.FIND_HANG: "Repeat.", Step.TEST: "Test."}).next_step == "Look. Repeat."


@given(CHAOS)
def test_the_facts_of_a_test_are_read_as_they_were_stored(test):
    facts = StoredFacts(tests=(test,))
    assert RunVerdict(copy_as_json(RunVerdict().add_facts(facts).facts)).read_facts() == facts


@settings(max_examples=400)
@given(FACTS)
@example(RunFacts(CORRECT, FINISHED))
def test_all_displays_agree(facts):
    report = make_full_report(facts)
    conclusion = report.conclusion
    rows = copy_as_json(list(report.to_json()))
    verdict = rows[-1]["verdict"]
    sentence = rows[-1]["sentence"]
    stored = RunVerdict().with_result(conclusion, "verify", rows)
    summary = RunSummary(RUN, stored, 0, latest=True)
    details = dict(run_details(summary, {}, (), (), "latest").page[1].rows)
    chaos = ChaosResult(7, 1.0, (), Counts(0, 0, 0, 0, 0, 0), conclusion, (), None, Path("record"))
    assert sentence.startswith(f"{verdict}: ")
    ending = (sentence, *filter(None, [conclusion.next_step]))
    assert report.page[-len(ending) :] == tuple(chaos.page[-len(ending) :]) == ending
    assert report.exit_code == chaos.exit_code == EXIT_CODES[verdict]
    assert list(chaos.to_json())[-1]["sentence"] == sentence
    assert ": ".join(build_headline(SimpleNamespace(shown_verdict=report))).lower() == sentence.lower()
    assert verdict in run_listing("runs", [summary]).page[0].rows[0]
    assert details["verdict"].startswith(f"{verdict}, by verify")
    assert details["reason"] == sentence
    for page in describe_verdict(rows), describe_verdict(stored.rows):
        assert (page["verdict"], page["text"]) == (verdict, sentence)


@given(FACTS)
def test_a_stored_conclusion_is_read_whole(facts):
    stored = copy_as_json(judge_run(facts).to_json())
    assert read_conclusion(stored).to_json() == stored
