"""Why a run does not show that a promise is kept, which hint a missing answer gets, and the outcome of all runs."""

from dataclasses import replace

import pytest

from tests.support.grade_builders import SECOND, resend, sent_message
from votesync_cli.lab.grade import promises as named
from votesync_cli.lab.grade.card import CONTRACT, SILENT_NODES_NOTE, TEXT_PROTOCOL_NOTE, ScenarioResult, ScoreCard
from votesync_cli.lab.grade.failure_report import FailureReport
from votesync_cli.lab.grade.judge import (
    NO_PROGRESS_REASON,
    WHOLE_LINE_HINT,
    Grade,
    PromiseGrade,
    find_wrong_last_seq,
    judge_trial,
)
from votesync_cli.lab.grade.setup import GradeSetup
from votesync_cli.lab.grade.trial import PhaseOutcome, ReaderViolation, Reply, SplitWriting, Trial, TrialFault
from votesync_cli.sections.reader import CriticalSection
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.verdict import Counterexample, Place, Report, Status, Verdict

FIRST, LATER = sent_message("c0", 1, 0, 1), sent_message("c1", 1, 2, 3)
WAITING = sent_message("c0", 1, 0)
REPLY = Reply(SECOND, 0, "no")
BLOCKS = tuple(Place(line, "Container 0 \nMensagem: client c0 time: 1 - message: 1") for line in (1, 3))
STUCK = {"phase_outcomes": (PhaseOutcome(named.ANSWERED, 2, SECOND, 10.0, (("c0", 1),)),)}
EARLY = (ReaderViolation(named.NO_LOSS, "early"),)
SPLIT = {"splits": (SplitWriting(0, SECOND),)}


def make_report(status, rules=RULES, places=()):
    return Report(
        "file",
        9,
        2,
        2,
        2,
        0.0,
        tuple(Verdict(rule, status, "", counterexample=Counterexample("wrong", places)) for rule in rules),
    )


TRIAL = Trial(
    (FIRST, LATER),
    faults=(TrialFault("kill", "", 0), TrialFault("cut", "", 0, had_effect=False)),
    phase_outcomes=tuple(PhaseOutcome(promise, 2, SECOND, 10.0) for promise in (named.MINORITY, named.RECOVERY)),
    changes_seen=2,
    report=make_report(Status.PASS),
    blocks=BLOCKS,
)


def judge(promise, **changes):
    return next(each for each in judge_trial(replace(TRIAL, **changes)) if each.promise == promise)


@pytest.mark.parametrize(
    ("promise", "changes", "result"),
    [
        (named.PREFIX, {"changes_seen": 1}, "the file changed at most once"),
        (named.PREFIX, {"changes_seen": 1} | STUCK, NO_PROGRESS_REASON),
        (named.PREFIX, STUCK, "kept"),
        (named.PREFIX, {"problem": "exited"}, "the nodes did not start"),
        (named.PREFIX, {"peer_messages": 0}, "kept"),
        (named.NO_LOSS, {"messages": (WAITING,)}, "no message was acknowledged"),
        (named.NO_LOSS, {"messages": (FIRST,)}, "kept"),
        (named.NO_LOSS, {"report": make_report(Status.NOT_CHECKED)}, "`verify` had too little"),
        (named.NO_DUPLICATE, {"messages": (resend(WAITING, 1, 1),)}, "kept"),
        (named.NO_DUPLICATE, {"messages": (replace(resend(FIRST, 1, 1), replies=[REPLY]),)}, "no client had to send"),
        (named.ORDER, {"messages": (WAITING, LATER)}, "only one client"),
        (named.ORDER, {"report": make_report(Status.FAIL, ["complete"], BLOCKS[1:])}, "BROKEN"),
        (named.ORDER, {"report": make_report(Status.FAIL, ["complete"], BLOCKS[1:])} | STUCK, NO_PROGRESS_REASON),
        (named.ORDER, {"report": make_report(Status.FAIL, ["complete"], BLOCKS[:1])} | STUCK, "BROKEN"),
        (named.ORDER, {"report": make_report(Status.FAIL, ["order"], BLOCKS[1:])} | STUCK, "BROKEN"),
        (named.ORDER, {"blocks": (Place(1, "Container 7 \nMensagem: client c7 time: 1 - message: 1"),)}, "kept"),
        (named.NO_INVENTION, {"blocks": (Place(1, "Container 0 \nMensagem: 1"),)}, "kept"),
        (named.REAL_TIME, {"messages": (FIRST, sent_message("c0", 2, 2, 3), sent_message("c1", 1, 1, 3))}, "no client sent"),
        (named.REAL_TIME, {"protocol": "text"}, "kept"),
        (named.REAL_TIME, {"reader_violations": EARLY}, "kept"),
        (named.PREFIX, {"protocol": "text", "reader_violations": (ReaderViolation(named.PREFIX, "cut"),)}, "BROKEN"),
        (named.ONE_WRITER, {"peer_messages": 5}, "kept"),
        (named.ONE_WRITER, {"sections": (CriticalSection(1, 2, 0),)}, "only one node"),
        (named.MINORITY, SPLIT, "both sides"),
        (named.MINORITY, SPLIT | {"sections": (CriticalSection(1, 3, 0), CriticalSection(2, 4, 1))}, "kept"),
        (named.RECOVERY, SPLIT, "kept"),
        (named.RECOVERY, {"phase_outcomes": (PhaseOutcome(named.RECOVERY, 0, SECOND, 10.0),)}, "no message was sent"),
    ],
)
def test_a_promise_is_kept_only_if_the_run_could_have_broken_it(promise, changes, result):
    finding = judge(promise, **changes)
    assert result in (finding.reason or finding.grade)


@pytest.mark.parametrize(
    ("fields", "what", "hint"),
    [
        ({}, "c0 got no answer within 10 s when it was sent again", "Known."),
        ({"replies": [REPLY], "is_rejected": True}, "c1 was not acknowledged", ""),
        ({"needs_several_reads": True, "answered": None}, "c1 got no answer within 10 s", WHOLE_LINE_HINT),
    ],
)
def test_the_clearest_of_two_missing_answers_is_shown(fields, what, hint):
    phase = PhaseOutcome(named.ANSWERED, 2, SECOND, 10.0, (("c0", 1), ("c1", 1)))
    shown = judge(
        named.ANSWERED, messages=(FIRST, replace(LATER, **fields)), phase_outcomes=(phase,), hint="Known."
    ).counterexample
    assert (shown.what, shown.hint[:6]) == (f"message 1 of client {what}", hint[:6])
    assert find_wrong_last_seq(TRIAL) is None


def play(grade=Grade.KEPT, scenario="retry", **fields):
    example = FailureReport("stuck", suggests_deadlock=True) if grade is Grade.BROKEN else None
    return ScenarioResult(scenario, 1, tuple(PromiseGrade(promise, grade, example) for promise in named.PROMISES), **fields)


@pytest.mark.parametrize(
    ("run", "outcome"),
    [
        (play(), "ok"),
        (play(no_effect="none"), "not exercised"),
        (play(uncounted=("order",)), "breaks order, which does not count"),
    ],
)
def test_the_outcome_of_a_run(run, outcome):
    assert run.outcome == outcome


BREACH = (FailureReport("breach"),)


@pytest.mark.parametrize(
    ("runs", "fields", "outcome", "code", "notes"),
    [
        ([play()], {}, "passes", 0, [TEXT_PROTOCOL_NOTE]),
        ([play(Grade.NOT_EXERCISED, peer_messages=0)], {}, "not exercised", 3, [TEXT_PROTOCOL_NOTE, SILENT_NODES_NOTE]),
        ([play(notes=("Slow.",)), play(breaches=BREACH)], {}, "breaks the contract", 1, ["Slow.", TEXT_PROTOCOL_NOTE]),
        (
            [play(Grade.BROKEN, CONTRACT), play()],
            {"breaches": BREACH},
            "breaks the contract",
            1,
            ["in the check of the contract:"],
        ),
        ([play(Grade.BROKEN, CONTRACT)], {"has_started": False}, "does not start", 1, ["deadlock"]),
        (
            [play(Grade.BROKEN, no_effect="none")],
            {"lone_writer": 0},
            "breaks a promise",
            1,
            ["text", "no consensus", "in retry:"],
        ),
        ([play()], {"lone_writer": 0}, "passes", 0, ["text", "Not exercised: minority"]),
        ([play()], {"needed_node_finding": "of node 0"}, "passes", 0, ["text", "no consensus, because of node 0"]),
    ],
)
def test_the_outcome_of_all_runs(runs, fields, outcome, code, notes):
    card = ScoreCard(GradeSetup("node", protocol="text"), tuple(runs), **fields)
    assert (card.outcome, card.exit_code) == (outcome, code)
    assert all(part in note for part, note in zip(notes, card.all_notes, strict=True))
