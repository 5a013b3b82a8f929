"""The five answers about a run of the user's nodes, and the result that follows from them."""

from dataclasses import replace

import pytest

from tests.support.run_reports import (
    CRASHED,
    EMPTY,
    FAILED,
    FINISHED,
    GAP,
    NOTHING_COMPARED,
    PASSED,
    STALLED,
    UNCHECKED,
    UNENDED,
    conclude,
    make_report,
)
from votesync_cli.verify.finding import Code, on_run, on_writers
from votesync_cli.verify.result.run_facts import IdleNode, RunState
from votesync_cli.verify.result.stored_facts import ChaosFacts
from votesync_cli.verify.verdict import Counterexample, Place, Status, Verdict

NUMBERED = Verdict("session-order", Status.PASS, "")
UNFRAMED = Verdict(
    "framing", Status.FAIL, "", violations=1, counterexample=Counterexample("line 3: an empty line", (Place(3, ""),))
)
EVEN = {"message_counts": (2, 2)}
CORRECT = make_report(PASSED, NUMBERED, **EVEN)
LOCK = make_report(NOTHING_COMPARED, NUMBERED, rounds=4, **EVEN)
NO_SEPARATORS = make_report(UNCHECKED, NUMBERED, UNENDED, rounds=0, **EVEN)
OWN_FORMAT = make_report(UNFRAMED, UNCHECKED, blocks=0, rounds=0, sessions=0, whole_lines=4, malformed="unread")
SLOW = ChaosFacts("finished", "delay", 3, findings=(on_writers(Code.PASSED, "no second node came"),), delays_writes=True)
TWO_WRITERS = replace(SLOW, findings=(on_writers(Code.TWO_WRITERS, "b came too"),), is_cut_short=True)
SHORT = replace(SLOW, findings=(on_writers(Code.TOO_LITTLE_LOAD, "only 1 write could be tested"),))
HANG = replace(SLOW, ending="stalled")
RESTARTED = {"service_findings": [(on_run(Code.RESTART, "a was started again"), None)]}
SECTIONS = Verdict("one-writer", Status.PASS, "")
LETTERS = {"yes": "y", "no": "n", "probably not": "p", "not tested": "-"}
# The answers are in the order of the questions: it runs, every message, one writer, earliest first, the format.
ANSWERS = {
    "a correct solution": (CORRECT, FINISHED, {}, "yy-yy", "PASS passed"),
    "the clients give up on a deadlock": (CORRECT, FINISHED, {"expected_messages": 20}, "-n-yy", "FAIL missing-messages"),
    "the nodes may write after their clients have finished": (
        CORRECT,
        FINISHED._replace(may_write=True),
        {"expected_messages": 20},
        "---yy",
        "INCONCLUSIVE still-running",
    ),
    "a deadlock before any write": (make_report(**EMPTY, rounds=0), FINISHED, {}, "-----", "INCONCLUSIVE empty-file"),
    "the user has killed a node": (CORRECT, STALLED, {"down_nodes": "node1 was killed"}, "---yy", "INCONCLUSIVE stopped"),
    "the nodes were stopped after the run": (CORRECT, FINISHED, {"down_nodes": "node1 was killed"}, "yy-yy", "PASS passed"),
    "a correct solution with slow nodes": (CORRECT, FINISHED, {"chaos": SLOW}, "yyyyy", "PASS passed"),
    "a correct lock": (LOCK, FINISHED, {}, "yy--y", "PASS passed"),
    "a correct lock with slow nodes": (LOCK, FINISHED, {"chaos": SLOW}, "yyy-y", "PASS passed"),
    "no separators": (NO_SEPARATORS, FINISHED, {}, "yy--n", "FAIL other-format"),
    "no separators, with slow nodes": (NO_SEPARATORS, FINISHED, {"chaos": SLOW}, "yyy-n", "FAIL other-format"),
    "empty lines, with slow nodes": (
        make_report(UNFRAMED, PASSED, NUMBERED, **EVEN),
        FINISHED,
        {"chaos": SLOW},
        "yyyyn",
        "FAIL other-format",
    ),
    "no separators, and a lost message": (NO_SEPARATORS, FINISHED, {"expected_messages": 5}, "-n--n", "FAIL missing-messages"),
    "no separators, and a hang": (NO_SEPARATORS, STALLED, {"expected_messages": 5}, "nn--n", "FAIL hang"),
    "no separators, and clients that stay": (NO_SEPARATORS, STALLED, {"expected_messages": 4}, "yy--n", "FAIL other-format"),
    "empty lines": (make_report(UNFRAMED, PASSED, NUMBERED, **EVEN), FINISHED, {}, "yy-yn", "FAIL other-format"),
    "empty lines, and a wrong order": (
        make_report(UNFRAMED, FAILED, NUMBERED, **EVEN),
        FINISHED,
        {},
        "yy-nn",
        "FAIL broken-rule",
    ),
    "only the last separator is missing": (
        make_report(PASSED, NUMBERED, UNENDED, **EVEN),
        FINISHED,
        {},
        "yy-yn",
        "FAIL other-format",
    ),
    "the last round lacks a message": (
        make_report(PASSED, UNENDED, message_counts=(3, 1)),
        FINISHED,
        {},
        "-n-yy",
        "FAIL missing-messages",
    ),
    "a format of its own": (OWN_FORMAT, FINISHED, {"expected_messages": 4}, "y---n", "FAIL other-format"),
    "a hang with slow nodes in any format": (OWN_FORMAT, STALLED, {"chaos": HANG}, "--y-n", "FAIL other-format"),
    "a single tested write": (
        CORRECT,
        FINISHED,
        {"chaos": SHORT},
        "yy-yy",
        "INCONCLUSIVE too-little-load",
    ),
    "ENTER lines of a calm run": (make_report(PASSED, NUMBERED, SECTIONS, **EVEN), FINISHED, {}, "yy-yy", "PASS passed"),
    "too few lines in any format": (OWN_FORMAT, FINISHED, {"expected_messages": 5}, "-n--n", "FAIL missing-messages"),
    "a loss or a hang in any format": (OWN_FORMAT, STALLED, {"expected_messages": 5}, "-n--n", "FAIL missing-messages"),
    "a crash in any format": (OWN_FORMAT, CRASHED, {}, "n---n", "FAIL crash"),
    "a restart after an error": (CORRECT, FINISHED, RESTARTED, "py-yy", "INCONCLUSIVE restart"),
    "a restart before the slow test": (CORRECT, FINISHED, RESTARTED | {"chaos": SLOW}, "pyyyy", "INCONCLUSIVE restart"),
    "mixed lines": (make_report(UNFRAMED, PASSED, malformed="mixed"), FINISHED, {}, "y-ny-", "FAIL broken-rule"),
    "half a message": (make_report(UNFRAMED, PASSED, malformed="broken"), FINISHED, {}, "yn-y-", "FAIL broken-rule"),
    "a gap in the numbers": (make_report(findings=GAP), FINISHED, {}, "yp-yy", "INCONCLUSIVE possible-loss"),
    "messages without numbers": (make_report(**EVEN), FINISHED, {}, "y--yy", "INCONCLUSIVE no-evidence"),
    "more messages than expected": (CORRECT, FINISHED, {"expected_messages": 3}, "yp-yy", "INCONCLUSIVE extra-messages"),
    "no client is known": (CORRECT, RunState(), {}, "---yy", "INCONCLUSIVE no-evidence"),
    "two traced writers": (LOCK, FINISHED, {"chaos": TWO_WRITERS}, "yyn-y", "FAIL two-writers"),
    "the second one writes first": (
        make_report(FAILED, NUMBERED, **EVEN),
        FINISHED,
        {"chaos": TWO_WRITERS},
        "yynny",
        "FAIL two-writers",
    ),
    "the build has failed": (
        CORRECT,
        FINISHED,
        {"untested_code": "It failed.", "has_failed_start": True},
        "n----",
        "FAIL failed-start",
    ),
}


@pytest.mark.parametrize(("report", "state", "facts", "replies", "result"), ANSWERS.values(), ids=ANSWERS)
def test_each_question_is_answered_on_its_own_and_the_result_follows(report, state, facts, replies, result):
    conclusion = conclude(report, state, **facts)
    assert "".join(LETTERS[each.answer] for each in conclusion.answers) == replies
    assert f"{conclusion.result} {conclusion.reason}" == result


@pytest.mark.parametrize(
    ("counts", "facts", "last_lines"),
    [
        pytest.param((2, 2), {"expected_messages": 20}, ["waiting"], id="short of the expected messages"),
        pytest.param((3, 1), {}, ["waiting"], id="a client has fewer"),
        pytest.param((3, 1), {"chaos": SLOW}, ["waiting"], id="a client has fewer with slow nodes"),
        pytest.param((3, 1), {"expected_messages": 4}, [], id="all expected messages"),
        pytest.param((2, 2), {}, [], id="no sign of a missing message"),
    ],
)
def test_the_last_lines_are_shown_if_messages_may_be_missing_although_the_clients_have_finished(counts, facts, last_lines):
    report = make_report(PASSED, NUMBERED, message_counts=counts)
    conclusion = conclude(report, FINISHED._replace(idle_nodes=[IdleNode("a", "waiting")]), **facts)
    assert [node.last_line for node in conclusion.idle_nodes] == last_lines
    assert (conclusion.result == "PASS") == (not last_lines)
