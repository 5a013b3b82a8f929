"""For any facts about a run, exit code 0 stands beside no crash, hang, doubt or "no", and all displays give the same result."""

import json
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.support.run_reports import FINISHED, NO_LOSS, PASSED, make_report
from votesync_cli.chaos.results import ChaosResult, Counts
from votesync_cli.evidence.runs.results import RunSummary, run_details, run_listing
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.runs.verdicts import RunVerdict
from votesync_cli.operations.run_outcome import advise_on_count, apply_facts
from votesync_cli.verify.answers import Code, Finding, Question, TurnCount
from votesync_cli.verify.conclusion import decide, read_conclusion
from votesync_cli.verify.outcome import decide_outcome, select_observations
from votesync_cli.verify.run_facts import ChaosFacts, IdleNode, RunFacts, summarize_file
from votesync_cli.views.report.tables import build_headline
from votesync_cli.views.timeline.page import describe_verdict

NOON = datetime(2027, 1, 4, 12, tzinfo=UTC)
RUN = Run(Path("run"), "lab", "docker", 2, 2, NOON, NOON, NOON, False, 4, 2)
CORRECT = summarize_file(make_report(PASSED, NO_LOSS))
SLOW = ChaosFacts("finished", "delay", 3, required_delays=2, tested_writes=9, tested_writers=2, delays_writes=True)
DEAD = IdleNode("a", "KeyError: 1", ["Traceback", "KeyError: 1"], error_at=2.0)
COUNTS = [0, 1, 4, 20]
EXIT_CODES = {"PASS": 0, "FAIL": 1, "INCONCLUSIVE": 3}


def vary(base, **choices):
    """Change a few fields of the facts of a correct run. If all fields were random, hardly any run would come near a pass."""
    choices = {name: [False, True] for name, value in base._asdict().items() if isinstance(value, bool)} | choices
    changes = [(name, value) for name, values in choices.items() for value in values]
    return st.lists(st.sampled_from(changes), max_size=4).map(lambda chosen: base._replace(**dict(chosen)))


FILES = vary(
    CORRECT,
    **dict.fromkeys(("messages", "rounds", "senders", "unread_lines"), COUNTS),
    **{name: [["a clause"]] for name in ("problems", "writer_problems", "format_differences")},
    by_client=[{"a": 2, "b": 2}, {"a": 3, "b": 1}],
    broken_rules=[{rule: "it is broken"} for rule in ("order", "one-writer", "no-loss")],
    untested_order=["no times"],
)
STATES = vary(
    FINISHED,
    **{name: [["a"]] for name in ("running_clients", "stopped_clients", "stopped_nodes", "crashed", "problems")},
    restart_errors=[["a was started again"]],
    finished_clients=[[]],
    unanswered=[1],
    stalled_seconds=[20.0],
    idle_nodes=[[IdleNode("a")], [DEAD]],
    written_at=[3.0],
)
CHAOS = vary(
    SLOW,
    **dict.fromkeys(("tested", "tested_writes", "clients", "minimum"), COUNTS),
    **{name: [["a clause"]] for name in ("crashes", "failures", "doubts", "gaps", "lagging_clients")},
    ending=["writing", "writing without rounds", "stalled"],
    two_writers=["a and b"],
    writes_by_node=[{"a": 3}],
)
FINDINGS = st.lists(st.builds(Finding.of, st.sampled_from(Question), st.sampled_from(Code), st.just("a clause")), max_size=8)
OBSERVATIONS = [[Finding.of(question, code, "it was seen")] for question in Question for code in (Code.PASSED, Code.CRASH)]
REQUESTS = vary(
    RunFacts(CORRECT, FINISHED),
    untested_code=["It is old."],
    expected_messages=[4, 20],
    turns=[TurnCount(20), TurnCount(3, 1, is_rewritten=True, is_complete=True)],
    observations=OBSERVATIONS,
)
FACTS = st.builds(
    lambda facts, file, state, chaos: facts._replace(file=file, state=state, chaos=chaos),
    REQUESTS,
    FILES,
    STATES,
    st.none() | CHAOS,
)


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
@example(RunFacts(CORRECT, FINISHED._replace(crashed=["a"]), SLOW))
@example(RunFacts(CORRECT, FINISHED._replace(crashed=["a"]), untested_code="It is old."))
@example(RunFacts(CORRECT, FINISHED._replace(restart_errors=["a was started again"]), SLOW))
def test_exit_code_0_stands_beside_no_crash_hang_doubt_or_no(facts):
    report = apply_facts(make_report(), facts)
    totals = copy_as_json(list(report.to_json()))[-1]
    state = facts.state
    chaos = facts.chaos or SLOW
    is_proven = state.crashed or chaos.crashes or chaos.failures or facts.file.broken_rules
    is_doubtful = state.restart_errors or state.problems or facts.file.problems or facts.may_be_stale
    replies = {row["answer"] for row in (*totals["answers"], *totals["findings"])}
    assert report.exit_code == EXIT_CODES[totals["verdict"]]
    assert (report.exit_code == 1) == ("no" in replies)
    if is_proven or is_doubtful or "probably not" in replies:
        assert report.exit_code != 0
    if is_proven and not chaos.has_repeated_clients:
        assert report.exit_code == 1
    if state.crashed or chaos.crashes:
        assert totals["answers"][0]["answer"] in ("no", "probably not")


@settings(max_examples=500)
@given(FACTS)
def test_nodes_that_stay_up_and_write_nothing_more_pass_only_if_the_file_is_known_to_be_whole(facts):
    file = facts.file._replace(is_lossless=False)
    state = facts.state._replace(idle_nodes=[IdleNode("a")], needs_no_clients=True)
    idle = facts._replace(
        file=file, state=state, expected_messages=None, observations=(), is_built_in=False, is_only_text=False
    )
    assert decide_outcome(idle).result != "PASS"


@settings(max_examples=500)
@given(FACTS)
def test_strict_never_gives_a_better_result(facts):
    usual, strict = (decide_outcome(facts._replace(is_strict=is_strict)).result for is_strict in (False, True))
    assert strict == usual or (usual, strict) == ("PASS", "INCONCLUSIVE")


@settings(max_examples=500)
@given(FACTS)
def test_a_suggested_number_of_messages_gives_a_pass(facts):
    if step := advise_on_count(facts):
        assert decide_outcome(facts._replace(expected_messages=int(step.split()[-1]))).result == "PASS"


@settings(max_examples=500)
@given(FACTS, CHAOS)
def test_a_later_check_keeps_the_failures_that_only_chaos_has_seen(facts, chaos):
    tested = facts._replace(chaos=chaos, observations=(), untested_code="", is_built_in=False)
    observations = select_observations(decide_outcome(tested), chaos)
    later = decide_outcome(RunFacts(CORRECT, FINISHED, observations=observations))
    if chaos.crashes or chaos.failures or chaos.two_writers:
        assert later.result != "PASS"


def test_a_crash_that_the_test_may_have_caused_is_a_doubt_for_a_later_check_too():
    chaos = SLOW._replace(crashes=["a exited"], crash_excuse="a tried to use ptrace")
    facts = RunFacts(CORRECT, FINISHED._replace(crashed=["a"]))
    tested = decide_outcome(facts._replace(chaos=chaos))
    assert tested.sentence == "INCONCLUSIVE: a exited. The test may have caused that: a tried to use ptrace."
    assert decide_outcome(facts._replace(observations=select_observations(tested, chaos))).sentence == tested.sentence


@settings(max_examples=400)
@given(FACTS)
@example(RunFacts(CORRECT, FINISHED))
def test_all_displays_agree(facts):
    report = apply_facts(make_report(), facts)
    conclusion = report.conclusion
    rows = copy_as_json(list(report.to_json()))
    verdict = rows[-1]["verdict"]
    sentence = rows[-1]["sentence"]
    stored = RunVerdict().with_rules(rows).with_conclusion(conclusion, "verify", NOON)
    summary = RunSummary(RUN, stored, 0, latest=True)
    details = dict(run_details(summary, {}, (), (), "latest").page[1].rows)
    chaos = ChaosResult(7, 1.0, (), Counts(0, 0, 0, 0, 0, 0), conclusion, (), None, Path("record"))
    assert sentence.startswith(f"{verdict}: ")
    assert report.page[-1] == chaos.page[-1] == sentence
    assert report.exit_code == chaos.exit_code == EXIT_CODES[verdict]
    assert list(chaos.to_json())[-1]["sentence"] == sentence
    assert ": ".join(build_headline(SimpleNamespace(shown_verdict=report))).lower() == sentence.lower()
    assert verdict in run_listing("runs", [summary]).page[0].rows[0]
    assert details["verdict"].startswith(f"{verdict}, by verify")
    assert f"{verdict}: {details['reason']}." == sentence
    for page in describe_verdict(rows), describe_verdict(stored.rows):
        assert (page["verdict"], page["text"]) == (verdict, sentence)


@given(FACTS)
def test_a_stored_conclusion_is_read_whole(facts):
    stored = copy_as_json(decide_outcome(facts).to_json())
    assert read_conclusion(stored).to_json() == stored
