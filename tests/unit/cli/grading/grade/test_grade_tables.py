"""Why a run does not show that a promise is kept, which hint a missing answer gets, and the outcome of all runs."""

from dataclasses import replace

import pytest

from tests.support.grade_builders import SECOND, resend, sent_message
from votesync_cli.grading.grade import promises as named
from votesync_cli.grading.grade.card import CONTRACT, SILENT_NODES_NOTE, TEXT_PROTOCOL_NOTE, ScenarioResult, ScoreCard
from votesync_cli.grading.grade.failure_report import FailureReport
from votesync_cli.grading.grade.judge import (
    NO_PROGRESS_REASON,
    STALLED_CONTEST_REASON,
    TEXT_PROTOCOL_REASON,
    WHOLE_LINE_HINT,
    Grade,
    PromiseGrade,
    find_wrong_last_seq,
    judge_trial,
)
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.trial import PhaseOutcome, ReaderViolation, Reply, SplitWriting, Trial, TrialFault, WrongLastSeq
from votesync_cli.sections.reader import CriticalSection
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.verdict import CheckedFile, Counterexample, Place, Status, Verdict

FIRST, LATER = sent_message("c0", 1, 0, 1), sent_message("c1", 1, 2, 3)
WAITING = sent_message("c0", 1, 0)
REPLY = Reply(SECOND, 0, "no")
BLOCKS = tuple(Place(line, "Container 0 \nMensagem: client c0 time: 1 - message: 1") for line in (1, 3))
STUCK = {"phase_outcomes": (PhaseOutcome(named.ANSWERED, 2, SECOND, 10.0, (("c0", 1),)),)}
SPLIT = {"splits": (SplitWriting(0, SECOND),)}
CONTEST = {"is_contest": True, "sections": (CriticalSection(1, 2, 0), CriticalSection(3, 4, 1))}
BOTH_LATE = PhaseOutcome(named.ANSWERED, 2, SECOND, 10.0, (("c0", 1), ("c1", 1)))
IN_TIME = replace(BOTH_LATE, late=(), has_all_answers=True)
FIRST_UNWRITTEN = {"phase_outcomes": (replace(IN_TIME, late=(("c0", 1),)),), "protocol": "text"}


def make_report(status, rules=RULES, places=()):
    return CheckedFile(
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
    """Grade a variant of TRIAL, in which two clients got one answer each, one after the other, and a node was killed."""
    return next(each for each in judge_trial(replace(TRIAL, **changes)) if each.promise == promise)


@pytest.mark.parametrize(
    ("promise", "changes", "reason"),
    [
        pytest.param(named.PREFIX, {"changes_seen": 1}, "the file changed at most once", id="the file is written at once"),
        pytest.param(named.PREFIX, {"changes_seen": 1} | STUCK, NO_PROGRESS_REASON, id="the nodes hang after one write"),
        pytest.param(named.PREFIX, {"problem": "exited"}, "the nodes did not start", id="the program exits at its start"),
        pytest.param(named.NO_LOSS, {"messages": (WAITING,)}, "no message was acknowledged", id="the nodes never answer"),
        pytest.param(
            named.NO_LOSS,
            {"report": make_report(Status.NOT_CHECKED)},
            "`verify` had too little",
            id="verify could not check the rule",
        ),
        pytest.param(named.NO_DUPLICATE, {}, "no client had to send", id="every first attempt is answered"),
        pytest.param(named.NO_DUPLICATE, {"protocol": "text"}, TEXT_PROTOCOL_REASON, id="the text protocol has no retries"),
        pytest.param(named.ORDER, {"messages": (WAITING, LATER)}, "only one client", id="one of two clients still waits"),
        pytest.param(
            named.ORDER,
            {"report": make_report(Status.FAIL, ["complete"], BLOCKS[1:])} | STUCK,
            NO_PROGRESS_REASON,
            id="the nodes hang before the last separator",
        ),
        pytest.param(
            named.REAL_TIME,
            {"messages": (FIRST, sent_message("c1", 1, at=0, answered=3))},
            "no client sent",
            id="both clients send at once",
        ),
        pytest.param(
            named.ONE_WRITER, {"sections": (CriticalSection(1, 2, 0),)}, "only one node", id="a single node prints sections"
        ),
        pytest.param(named.MINORITY, SPLIT, "both sides", id="the nodes write on through a partition"),
        pytest.param(named.RECOVERY, {"faults": TRIAL.faults[1:]}, "no fault had an effect", id="only an unused link was cut"),
        pytest.param(named.ONE_WRITER, CONTEST | STUCK, STALLED_CONTEST_REASON, id="the nodes deadlock when all want the lock"),
    ],
)
def test_a_promise_is_not_exercised_if_the_run_could_not_have_broken_it(promise, changes, reason):
    """A program earns nothing for a promise that was never at risk.

    For example, nothing can be lost without an acknowledgement, and nothing can be written twice without a retry.
    """
    finding = judge(promise, **changes)
    assert finding.grade is Grade.NOT_EXERCISED
    assert reason in finding.reason


@pytest.mark.parametrize(
    ("promise", "changes"),
    [
        pytest.param(named.PREFIX, STUCK, id="the file grew twice before the nodes hung"),
        pytest.param(named.NO_LOSS, {"messages": (FIRST,)}, id="a single message is acknowledged"),
        pytest.param(named.NO_DUPLICATE, {"messages": (resend(WAITING, at=1, node=1),)}, id="a client retries at another node"),
        pytest.param(named.REAL_TIME, {"protocol": "text"}, id="a text node answers after it has written"),
        pytest.param(named.ONE_WRITER, {"peer_messages": 5}, id="the nodes log votes and print no sections"),
        pytest.param(named.RECOVERY, SPLIT, id="the nodes answer after a partition"),
        pytest.param(named.ANSWERED, {"faults": (), "phase_outcomes": (IN_TIME,)}, id="all answers come in time"),
        pytest.param(
            named.ONE_WRITER,
            CONTEST | FIRST_UNWRITTEN | {"messages": (FIRST, sent_message("c0", 2, at=2, answered=3))},
            id="the nodes lose a message in a contest, but go on",
        ),
    ],
)
def test_a_promise_is_kept_if_the_run_could_have_broken_it_and_did_not(promise, changes):
    assert judge(promise, **changes).grade is Grade.KEPT


@pytest.mark.parametrize(
    ("promise", "changes"),
    [
        pytest.param(
            named.ORDER,
            {"report": make_report(Status.FAIL, ["complete"], BLOCKS[1:])},
            id="the nodes finish without a separator",
        ),
        pytest.param(
            named.ORDER,
            {"report": make_report(Status.FAIL, ["order"], BLOCKS[1:])} | STUCK,
            id="the nodes hang after an unsorted round",
        ),
        pytest.param(
            named.PREFIX,
            {"protocol": "text", "reader_violations": (ReaderViolation(named.PREFIX, "cut"),)},
            id="a text node cuts the file",
        ),
    ],
)
def test_a_promise_is_broken_by_a_violation_that_waiting_nodes_do_not_explain(promise, changes):
    """Nodes that hang may still be about to write the separator, but no later write sorts a round or undoes a cut."""
    assert judge(promise, **changes).grade is Grade.BROKEN


@pytest.mark.parametrize(
    ("fields", "what", "hint"),
    [
        pytest.param({}, "c0 got no answer within 10 s when it was sent again", "Known.", id="the earlier of two alike"),
        pytest.param({"replies": [REPLY], "is_rejected": True}, "c1 was not acknowledged", "", id="a rejection before silence"),
        pytest.param(
            {"needs_several_reads": True, "answered": None},
            "c1 got no answer within 10 s",
            WHOLE_LINE_HINT,
            id="a request that needs several reads",
        ),
    ],
)
def test_the_clearest_of_two_missing_answers_is_shown(fields, what, hint):
    messages = FIRST, replace(LATER, **fields)
    shown = judge(named.ANSWERED, messages=messages, phase_outcomes=(BOTH_LATE,), hint="Known.").counterexample
    assert shown.what == f"message 1 of client {what}"
    assert shown.hint.removesuffix(" If the nodes only need more time, use --timeout.") == hint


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


def test_a_wrong_last_seq_counts_unless_a_loss_explains_it():
    wrong = WrongLastSeq(0, "c0", b"0", 1)
    assert find_wrong_last_seq(Trial(report=make_report(Status.PASS), wrong_last_seqs=(wrong,))) == wrong
    assert find_wrong_last_seq(Trial(report=make_report(Status.FAIL), wrong_last_seqs=(wrong,))) is None


def play(grade=Grade.KEPT, scenario="retry", **fields):
    example = FailureReport("stuck", suggests_deadlock=True) if grade is Grade.BROKEN else None
    return ScenarioResult(scenario, 1, tuple(PromiseGrade(promise, grade, example) for promise in named.PROMISES), **fields)


@pytest.mark.parametrize(
    ("run", "outcome"),
    [
        pytest.param(play(), "ok", id="all promises are kept"),
        pytest.param(play(no_effect="none"), "not exercised", id="the fault had no effect"),
        pytest.param(play(uncounted=("order",)), "breaks order, which does not count", id="an ungraded promise is broken"),
    ],
)
def test_a_run_is_ok_only_if_its_fault_had_an_effect_and_it_broke_nothing(run, outcome):
    assert run.outcome == outcome


BREACH = (FailureReport("breach"),)


@pytest.mark.parametrize(
    ("runs", "fields", "result", "reason", "exit_code"),
    [
        pytest.param([play()], {}, "PASS", "passed", 0, id="a correct node"),
        pytest.param([play(Grade.NOT_EXERCISED)], {}, "INCONCLUSIVE", "no-evidence", 3, id="no run shows anything"),
        pytest.param([play(), play(Grade.BROKEN)], {}, "FAIL", "broken-rule", 1, id="one of two runs breaks a promise"),
        pytest.param([play(), play(breaches=BREACH)], {}, "FAIL", "broken-rule", 1, id="one of two runs breaks the contract"),
        pytest.param(
            [play(Grade.BROKEN, CONTRACT)], {"has_started": False}, "FAIL", "failed-start", 1, id="the program does not start"
        ),
    ],
)
def test_the_worst_run_decides_the_result(runs, fields, result, reason, exit_code):
    card = ScoreCard(GradeSetup("node", protocol="text"), tuple(runs), **fields)
    assert (card.result, card.reason) == (result, reason)
    assert card.exit_code == exit_code


@pytest.mark.parametrize(
    ("run", "fields", "note"),
    [
        pytest.param(play(), {}, TEXT_PROTOCOL_NOTE, id="the node speaks the text protocol"),
        pytest.param(play(Grade.NOT_EXERCISED, peer_messages=0), {}, SILENT_NODES_NOTE, id="the nodes never talk"),
        pytest.param(play(Grade.BROKEN), {}, "deadlock", id="the nodes hang"),
        pytest.param(play(), {"lone_writer": 0}, "Not exercised: minority", id="a node writes without the others"),
        pytest.param(
            play(), {"needed_node_finding": "of node 0"}, "no consensus, because of node 0", id="the others need one node"
        ),
        pytest.param(play(no_effect="no link was used"), {}, "retry, because no link was used", id="a fault had no effect"),
    ],
)
def test_a_note_explains_what_limits_the_score(run, fields, note):
    card = ScoreCard(GradeSetup("node", protocol="text"), (run,), **fields)
    assert note in "\n".join(card.all_notes)


def play_in_vain(reason, scenario="dead-node", **fields):
    return ScenarioResult(
        scenario, 1, tuple(PromiseGrade(promise, Grade.NOT_EXERCISED, reason=reason, **fields) for promise in named.PROMISES)
    )


@pytest.mark.parametrize(
    ("runs", "reason"),
    [
        pytest.param(
            [play_in_vain("rare"), play_in_vain("common"), play_in_vain("common")],
            "common",
            id="the most common of several reasons",
        ),
        pytest.param(
            [play(), play_in_vain("doubt", "one-client", is_in_doubt=True)],
            "doubt",
            id="a doubt outweighs a run that kept the promise",
        ),
        pytest.param([play_in_vain("other", "one-client")], "needs another scenario", id="no chosen scenario stops a node"),
    ],
)
def test_the_card_gives_one_reason_why_no_run_has_shown_that_a_minority_may_fail(runs, reason):
    card = ScoreCard(GradeSetup("node", protocol="text"), tuple(runs))
    (row,) = (each for each in card.rows if each.promise == named.MINORITY)
    assert row.grade == Grade.NOT_EXERCISED
    assert card.explain_not_exercised(row).partition(":")[0] == reason


@pytest.mark.parametrize(
    ("scenario", "reason"),
    [
        pytest.param("dead-node", "own", id="the scenario stops a node"),
        pytest.param("one-client", "this scenario does not test it", id="the scenario has no fault"),
    ],
)
def test_a_run_gives_its_own_reason_only_for_a_promise_of_its_scenario(scenario, reason):
    assert play_in_vain("own", scenario).explain_not_exercised(named.MINORITY) == reason
