"""Why a run does not show that a promise is kept, which hint a missing answer gets, and the outcome of all runs."""

from dataclasses import replace

import pytest

from tests.support.grade_builders import SECOND, resend, sent_message
from votesync_cli.lab.grade import promises as named
from votesync_cli.lab.grade.card import CONTRACT, SILENT_NODES_NOTE, TEXT_PROTOCOL_NOTE, ScenarioResult, ScoreCard
from votesync_cli.lab.grade.failure_report import FailureReport
from votesync_cli.lab.grade.judge import (
    NO_PROGRESS_REASON,
    STALLED_CONTEST_REASON,
    TEXT_PROTOCOL_REASON,
    WHOLE_LINE_HINT,
    Grade,
    PromiseGrade,
    find_wrong_last_seq,
    judge_trial,
)
from votesync_cli.lab.grade.setup import GradeSetup
from votesync_cli.lab.grade.trial import PhaseOutcome, ReaderViolation, Reply, SplitWriting, Trial, TrialFault, WrongLastSeq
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
CONTEST = {"is_contest": True, "sections": (CriticalSection(1, 2, 0), CriticalSection(3, 4, 1))}
BOTH_LATE = PhaseOutcome(named.ANSWERED, 2, SECOND, 10.0, (("c0", 1), ("c1", 1)))
IN_TIME = replace(BOTH_LATE, late=(), has_all_answers=True)
FIRST_UNWRITTEN = {"phase_outcomes": (replace(IN_TIME, late=(("c0", 1),)),), "protocol": "text"}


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
        (named.RECOVERY, {"faults": TRIAL.faults[1:]}, "no fault had an effect"),
        (named.ANSWERED, {"faults": (), "phase_outcomes": (IN_TIME,)}, "kept"),
        (named.ANSWERED, FIRST_UNWRITTEN | {"protocol": "json"}, "kept"),
        (named.NO_DUPLICATE, {"protocol": "text"}, TEXT_PROTOCOL_REASON),
        (named.ONE_WRITER, {"messages": (FIRST,)}, "only one client"),
        # Nodes have stalled in a contest if one of them still waits, but not if they have gone on after a lost message.
        (named.PREFIX, CONTEST | STUCK, "kept"),
        (named.ONE_WRITER, CONTEST | {"phase_outcomes": (IN_TIME,), "protocol": "text"}, "kept"),
        (
            named.ONE_WRITER,
            CONTEST | {"phase_outcomes": (IN_TIME, BOTH_LATE), "messages": (WAITING, replace(LATER, is_rejected=True))},
            STALLED_CONTEST_REASON,
        ),
        (named.ONE_WRITER, CONTEST | FIRST_UNWRITTEN | {"messages": (FIRST, sent_message("c0", 2, 2))}, STALLED_CONTEST_REASON),
        (named.ONE_WRITER, CONTEST | FIRST_UNWRITTEN | {"messages": (FIRST, sent_message("c0", 2, 2, 3))}, "kept"),
    ],
)
def test_a_promise_is_kept_only_if_the_run_could_have_broken_it(promise, changes, result):
    finding = judge(promise, **changes)
    assert result in (finding.reason or finding.grade)
    assert (finding.grade is Grade.KEPT) == (result == "kept")


@pytest.mark.parametrize(
    ("fields", "what", "hint"),
    [
        ({}, "c0 got no answer within 10 s when it was sent again", "Known."),
        ({"replies": [REPLY], "is_rejected": True}, "c1 was not acknowledged", ""),
        ({"needs_several_reads": True, "answered": None}, "c1 got no answer within 10 s", WHOLE_LINE_HINT),
    ],
)
def test_the_clearest_of_two_missing_answers_is_shown(fields, what, hint):
    shown = judge(
        named.ANSWERED, messages=(FIRST, replace(LATER, **fields)), phase_outcomes=(BOTH_LATE,), hint="Known."
    ).counterexample
    assert (shown.what, shown.hint[:6]) == (f"message 1 of client {what}", hint[:6])
    assert find_wrong_last_seq(TRIAL) is None


def test_a_text_node_that_accepts_a_message_has_to_write_it():
    shown = judge(named.ANSWERED, **FIRST_UNWRITTEN).counterexample
    assert shown.what == "message 1 of client c0 was accepted, but not written within 10 s"
    assert ("expected", "an answer counts once the message is in the file") in shown.lines


def test_a_missing_answer_gets_a_hint_although_a_later_message_has_one():
    shown = judge(named.ANSWERED, messages=(WAITING, sent_message("c0", 2, 2, 3)), **STUCK).counterexample
    assert shown.hint == "The nodes may be waiting for each other. If the nodes only need more time, use --timeout."


def test_a_block_of_a_fifth_node_among_four_is_shown_with_the_line_of_its_message():
    block = Place(3, "Container 4 \nMensagem: client c0 time: 1 - message: 1")
    shown = judge(named.NO_INVENTION, blocks=(block,), nodes=4).counterexample
    assert shown.what == "line 4 of the file is in a block of node 4, which does not exist"


@pytest.mark.parametrize(
    ("report", "counts"), [(None, True), (make_report(Status.PASS), True), (make_report(Status.FAIL), False)]
)
def test_a_wrong_last_seq_counts_unless_a_loss_explains_it(report, counts):
    wrong = WrongLastSeq(0, "c0", b"0", 1)
    assert find_wrong_last_seq(Trial(report=report, wrong_last_seqs=(wrong,))) == (wrong if counts else None)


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
        (
            [play(no_effect="of a"), play(scenario="dead-node", no_effect="of b")],
            {},
            "passes",
            0,
            ["text", ": retry, because of a", ": dead-node, because of b"],
        ),
    ],
)
def test_the_outcome_of_all_runs(runs, fields, outcome, code, notes):
    card = ScoreCard(GradeSetup("node", protocol="text"), tuple(runs), **fields)
    assert (card.outcome, card.exit_code) == (outcome, code)
    assert all(part in note for part, note in zip(notes, card.all_notes, strict=True))


def play_in_vain(reason, scenario="dead-node", **fields):
    return ScenarioResult(
        scenario, 1, tuple(PromiseGrade(promise, Grade.NOT_EXERCISED, reason=reason, **fields) for promise in named.PROMISES)
    )


@pytest.mark.parametrize(
    ("runs", "reason"),
    [
        ([play_in_vain("rare"), play_in_vain("common"), play_in_vain("common")], "common"),
        ([play(), play_in_vain("doubt", "one-client", is_in_doubt=True)], "doubt"),
        ([play_in_vain("other", "one-client")], "needs another scenario"),
    ],
)
def test_why_no_run_has_shown_that_a_minority_may_fail(runs, reason):
    card = ScoreCard(GradeSetup("node", protocol="text"), tuple(runs))
    (row,) = (each for each in card.rows if each.promise == named.MINORITY)
    assert (row.grade, card.explain_not_exercised(row).partition(":")[0]) == (Grade.NOT_EXERCISED, reason)


@pytest.mark.parametrize(("scenario", "reason"), [("dead-node", "own"), ("one-client", "this scenario does not test it")])
def test_a_run_gives_its_own_reason_only_for_a_promise_of_its_scenario(scenario, reason):
    assert play_in_vain("own", scenario).explain_not_exercised(named.MINORITY) == reason
