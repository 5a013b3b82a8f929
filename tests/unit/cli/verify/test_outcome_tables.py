"""From the verdicts of the rules to the exit code, the outcome of a run, and what is shown of both."""

from dataclasses import replace

import pytest

from votesync_cli.notes import FILE_HAS_STOPPED, Note, ServiceTable, Weight
from votesync_cli.result import Table
from votesync_cli.verify.outcome import RunState, decide_outcome
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.verdict import (
    Counterexample,
    Coverage,
    Diagnosis,
    FileRepair,
    Place,
    Report,
    Status,
    Verdict,
    add_notes,
)

PASSED = Verdict("order", Status.PASS, "")
TRIVIAL = replace(PASSED, has_compared_nothing=True)
UNCHECKED = Verdict("order", Status.NOT_CHECKED, "", "times", coverage=Coverage(0, 4, "message"))
PARTLY = replace(UNCHECKED, coverage=Coverage(1, 4, "message"))
OPEN_ROUND = Verdict("complete", Status.NOT_CHECKED, "")
NO_HISTORY = Verdict("no-loss", Status.NOT_CHECKED, "")
EXAMPLE = Counterexample("it is late", (Place(3, "a\nb"), Place(0, "{}", "log"), Place(9, "c", "copy")), ({"é": 1},), "Sort.")
FAILED = Verdict("order", Status.FAIL, "", violations=1, counterexample=EXAMPLE)
UNENDED = replace(FAILED, rule="complete")
RUNNING = {"running_clients": "a"}
EMPTY = {"size": 0, "blocks": 0}


def make_report(*verdicts, **fields):
    return replace(Report("file", 99, 4, 2, 2, 0.0, verdicts or (PASSED, NO_HISTORY)), **fields)


@pytest.mark.parametrize(
    ("report", "codes"),
    [
        (make_report(PASSED), (0, 0)),
        (make_report(PARTLY), (0, 3)),
        (make_report(PASSED, unchecked_bytes=1), (0, 3)),
        (make_report(**EMPTY), (3, 3)),
        (make_report(FAILED, **EMPTY), (1, 1)),
    ],
)
def test_the_exit_code_without_and_with_strict(report, codes):
    assert (report.exit_code, replace(report, is_strict=True).exit_code) == codes
    assert list(report.to_json())[-1]["verdict"] == {0: "PASS", 1: "FAIL", 3: "INCONCLUSIVE"}[codes[0]]
    assert report.is_empty == (codes[0] == 3)


@pytest.mark.parametrize(
    ("report", "state", "outcome", "text"),
    [
        (make_report(FAILED), {"untested_code": "Old."}, "not-tested", "Old."),
        (make_report(FAILED, Verdict("chaos", Status.FAIL, "stuck")), {"crashed": "a"}, "mistake", "; stuck."),
        (make_report(problems=("a gap",)), {"crashed": "a"}, "not-finished", ": a crashed. The file has"),
        (make_report(problems=("a gap",)), {"stopped_clients": "a"}, "not-finished", ": a gap, and a was stopped."),
        (make_report(unchecked_bytes=1), {"stopped_clients": "ab"}, "not-finished", "were stopped."),
        (make_report(unanswered=1), {"running_clients": "a"}, "not-finished", "1 message has no answer."),
        (make_report(**EMPTY), {"running_clients": "a"}, "not-finished", "a is still running. The nodes have written nothing"),
        (
            make_report(),
            {"running_clients": "ab", "is_past": True, "is_stalled": True},
            "not-finished",
            "were still running. The file stops",
        ),
        (make_report(unchecked_bytes=1), {}, "not-finished", "went on writing"),
        (make_report(PASSED, OPEN_ROUND, NO_HISTORY), {}, "not-finished", "went on writing"),
        (make_report(TRIVIAL, OPEN_ROUND, NO_HISTORY, blocks=3), {}, "not-finished", "only one message"),
        (make_report(OPEN_ROUND, **EMPTY), {"finished_clients": "a"}, "not-tested", "1 client finished, but"),
        (make_report(problems=("a gap",)), {}, "possible-mistake", "a gap"),
        (make_report(sessions=1), {"finished_clients": "ab"}, "possible-mistake", "2 clients finished"),
        (make_report(PASSED, replace(PASSED, rule="no-loss")), {"finished_clients": "abc"}, "no-mistake", "3 clients"),
        (make_report(UNCHECKED, sessions=0), {"finished_clients": "ab"}, "order-not-tested", "no message"),
        (make_report(NO_HISTORY, PARTLY), {}, "order-not-tested", "not every message"),
        (make_report(TRIVIAL, NO_HISTORY, blocks=3), {}, "order-not-tested", "the same time"),
        (make_report(TRIVIAL, blocks=2), {}, "order-not-tested", "only one message"),
        (make_report(problems=(FILE_HAS_STOPPED,)), {"finished_clients": "ab"}, "no-mistake", "4 messages"),
        # A round without its end is no mistake if the run has stopped within it.
        (make_report(UNENDED), RUNNING, "not-finished", "The file ends within round 3, after 4 messages in all."),
        (make_report(UNENDED), {}, "mistake", RULES["complete"].failure),
        (make_report(UNENDED, FAILED), RUNNING, "mistake", RULES["order"].failure),
        (make_report(replace(UNENDED, counterexample=Counterexample("shorter"))), RUNNING, "mistake", "Mistake found"),
        (make_report(replace(UNENDED, counterexample=None)), RUNNING, "mistake", "Mistake found"),
    ],
)
def test_the_first_outcome_that_applies(report, state, outcome, text):
    decided, sentence = decide_outcome(report, RunState(**state))
    assert (decided, text in sentence) == (outcome, True), sentence


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        ({}, {}),
        ({"unanswered": 1}, {}),
        ({"problems": ("a gap",)}, {}),
        ({}, {"crashed": "a"}),
        ({}, {"stopped_clients": "a"}),
    ],
)
def test_a_stall_may_be_harmless_only_if_nothing_else_is_wrong(fields, state):
    _, sentence = decide_outcome(make_report(**fields), RunState(running_clients="b", is_stalled=True, **state))
    assert ("without exiting" in sentence) == (not fields and not state)


@pytest.mark.parametrize(
    ("verdict", "summary"),
    [
        (replace(FAILED, detail="4 checked", found_by="grade"), "1 violation; 4 checked; found earlier by grade"),
        (PARTLY, "checked for only 1 of 4 messages; needs times"),
        (UNCHECKED, "needs times"),
    ],
)
def test_the_summary_of_a_rule(verdict, summary):
    assert verdict.summary == summary


def test_json_has_the_optional_fields_only_with_a_value():
    renamed = replace(TRIVIAL, rule="no-loss", coverage=Coverage(1, 1, "session", "client"))
    fields = {"failed_clients": 1, "may_be_stale": True, "outcome": "mistake"}
    failed, passed, partly, totals = make_report(FAILED, renamed, PARTLY, seconds=0.12345, **fields).to_json()
    assert (failed["counterexample"]["hint"], failed["counterexample"]["places"][1]["source"]) == ("Sort.", "log")
    assert (passed["coverage"]["noun"], "noun" in partly["coverage"], "needs" in passed) == ("client", False, False)
    assert totals == totals | fields | {"nothing_compared": ["no-loss"], "seconds": 0.123}


def test_each_violation_is_quoted_once():
    same_lines = Verdict("framing", Status.FAIL, "", violations=2, counterexample=Counterexample("bad", (Place(4, "b"),)))
    in_range = replace(
        same_lines,
        rule="majority",
        counterexample=Counterexample("few", (Place(5, "range", last_line=9), Place(5, "{")), on_terminal="Few"),
    )
    nowhere = replace(FAILED, rule="no-loss", counterexample=Counterexample("lost"))
    report = make_report(Verdict("chaos", Status.FAIL, ""), FAILED, same_lines, in_range, nowhere)
    quote = ("3", "a"), ("4", "b"), ("copy 9", "c")
    assert report.causes == (
        Diagnosis("order", "it is late", 3, quote, "Sort."),
        Diagnosis("majority", "few (the first of 2)", 5, (("5", "{"),), on_terminal="Few (the first of 2)"),
        Diagnosis("no-loss", "lost"),
    )
    assert replace(report, rounds=0).causes[0].cause == "framing"
    assert in_range.counterexample.places[0].lines == range(5, 10)
    title, lines, hint, second, *_ = report.counterexamples()
    assert (title, hint, second) == ("\norder: it is late", "Sort.", "\nframing: bad (the first of 2)")
    assert lines.lines == (*quote[:2], ("log", "{}"), quote[2], ("vote log", '{"é":1}'))


TABLE = ServiceTable(Table(("service",), (("<row>",),)), "<legend>", has_last_lines=False)
NOTES = [
    Note("<note>", quote=(("1", "<quote>"),), problem="<problem>"),
    Note("<repeated>", Weight.REPETITION),
    Note("<minor>", is_in_outcome=True),
    Note("<stall>", quote=(("a", "<printed>"),), is_about_run=True, table=TABLE),
]
STALL = "stall row legend printed"
BRIEF = {"is_brief": True}


@pytest.mark.parametrize(
    ("verdict", "fields", "parts"),
    [
        (PASSED, {}, f"passed last note quote repeated minor {STALL} file stale"),
        (PASSED, BRIEF, f"passed note quote minor {STALL} file problem caveat stale"),
        (PARTLY, {"is_strict": True, "outcome": "no-mistake"}, f"last note quote repeated minor {STALL} strict file stale"),
        (FAILED, {}, f"cause note quote repeated minor {STALL} file stale"),
        (FAILED, BRIEF, f"cause note quote repeated minor {STALL} file caveat stale"),
        (PASSED, BRIEF | EMPTY, f"{STALL} file stale"),
        (PASSED, BRIEF | {"outcome": "no-mistake"}, f"passed note quote {STALL} outcome step stale"),
        (PARTLY, BRIEF | {"outcome": "no-mistake", "is_strict": True}, f"strict note quote {STALL} outcome step stale"),
        (FAILED, BRIEF | {"outcome": "mistake"}, f"cause note quote {STALL} file step stale"),
        (PASSED, BRIEF | EMPTY | {"outcome": "not-tested"}, f"{STALL} outcome step stale"),
        (FAILED, BRIEF | {"outcome": "not-finished"}, f"cause note quote {STALL} outcome step stale"),
    ],
)
def test_the_parts_of_the_text_and_their_order(verdict, fields, parts):
    texts = {"file": "<file>", "caveat": "<caveat>", "outcome_sentence": "<outcome>", "next_step": "<step>"}
    page = repr(add_notes(make_report(verdict, last_round=3, may_be_stale=True, **texts, **fields), *NOTES).page)
    for phrase, name in {
        "PASS": "passed",
        "The last round is number": "last",
        "--strict requires": "strict",
        "may be stale": "stale",
        "Sort.": "cause",
    }.items():
        page = page.replace(phrase, f"<{name}>")
    assert [part.partition(">")[0] for part in page.split("<")[1:]] == parts.split()


@pytest.mark.parametrize(("count", "hidden"), [(3, []), (4, ["\nNot shown: 1 more cause (see --json)."])])
def test_a_failure_shows_three_causes_and_one_repair(count, hidden):
    repairs = FileRepair(1e9, 0, 0, 5), FileRepair(1e9, 1, 0, 5, "kept.txt")
    causes = (Diagnosis("edit", "it is edited", file="copy"),) * count
    page = make_report(FAILED, replace(PASSED, rule="copies"), diagnoses=causes, repairs=repairs, advice="Run it.").page
    assert page[2:-3] == (
        *["\nIn copy, it is edited."] * 3,
        *hidden,
        "Run it.",
        "",
        "Not shown: 1 earlier repair (see --json).",
    )
    assert page[-3].startswith("Node 1 found its copy damaged at 2001-09-")
    assert "kept.txt" in page[-2]
    passed = make_report(PASSED, replace(PASSED, rule="copies"), repairs=repairs, is_brief=True)
    assert passed.page[-1] == "But a copy of the file was changed and then repaired (see above)."


@pytest.mark.parametrize(
    ("rule", "remark", "is_said"),
    [("session-order", "a jump", True), ("session-order", "", False), ("majority", "other", False)],
)
def test_no_mistake_comes_with_a_warning_if_the_numbers_jump(rule, remark, is_said):
    outcome, sentence = decide_outcome(
        make_report(PASSED, NO_HISTORY, replace(NO_HISTORY, rule=rule, remark=remark)), RunState()
    )
    assert (outcome, "not consecutive" in sentence) == ("no-mistake", is_said)


BY_BYTES = Verdict(
    "agreement", Status.NOT_CHECKED, "", "journals", coverage=Coverage(9, 99, "byte", on_terminal=Coverage(1, 2, "round"))
)


@pytest.mark.parametrize(
    ("report", "shown", "hidden"),
    [
        (make_report(PASSED, BY_BYTES), "9 of 99 bytes", "stale"),
        (make_report(PASSED, BY_BYTES, **BRIEF), "1 of 2 rounds", "bytes"),
        (
            make_report(
                FAILED, replace(TRIVIAL, rule="real-time"), replace(PASSED, rule="no-loss"), outcome="mistake", **BRIEF
            ),
            "no-loss",
            "real-time",
        ),
        (make_report(FAILED, **BRIEF), "It is late.", "stale"),
        (make_report(repairs=(FileRepair(1e9, 0, 0, 5, "kept.txt"),), **BRIEF), "found the file damaged", "incomplete"),
    ],
)
def test_what_the_text_shows_and_leaves_out(report, shown, hidden):
    page = repr(report.page)
    assert (shown in page, hidden in page) == (True, False), page
