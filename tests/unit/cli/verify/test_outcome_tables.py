"""From the verdicts of the rules to the exit code, the result of a run, and what is shown of it."""

from dataclasses import replace

import pytest

from tests.support.run_reports import (
    CRASHED,
    EMPTY,
    FAILED,
    FINISHED,
    GAP,
    NO_HISTORY,
    NO_LOSS,
    NOTHING_COMPARED,
    OPEN_ROUND,
    PARTLY,
    PASSED,
    RUNNING,
    STALLED,
    UNCHECKED,
    UNENDED,
    conclude,
    make_report,
)
from votesync_cli.notes import Note, ServiceTable
from votesync_cli.operations.run_outcome import add_next_step, apply_facts
from votesync_cli.result import FileContent, Table
from votesync_cli.verify.answers import Code, Finding, Question, TurnCount
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.run_facts import ChaosFacts, IdleNode, RunFacts, RunState, summarize_file
from votesync_cli.verify.verdict import (
    Counterexample,
    Coverage,
    Diagnosis,
    FileRepair,
    Place,
    Status,
    Verdict,
    add_notes,
)

NUMBERED = Verdict("session-order", Status.PASS, "")
FRAMED = Verdict("framing", Status.PASS, "")
ONE_WRITER = Verdict("one-writer", Status.PASS, "")
AGREED = Verdict("agreement", Status.PASS, "")
WHOLE = make_report(FRAMED, PASSED, NO_LOSS, ONE_WRITER, AGREED)


def decide(report, state, **facts):
    """Return the result with its reason, and the sentence."""
    conclusion = conclude(report, state, **facts)
    return f"{conclusion.result} {conclusion.reason}", conclusion.sentence


def judge(report, state=FINISHED, **facts):
    return apply_facts(report, RunFacts(summarize_file(report), state, **facts))


# A run of votesync's own nodes, and its result without and with --strict.
OWN_NODES = {
    "all rules pass": (WHOLE, FINISHED, {}, "PASS passed", "PASS passed"),
    "clients still send": (WHOLE, RUNNING, {}, "PASS passed", "PASS passed"),
    "the user has killed a node": (WHOLE, RunState(stopped_nodes=["a"]), {}, "PASS passed", "PASS passed"),
    "the clients keep no history": (
        make_report(FRAMED, PASSED, NO_HISTORY, ONE_WRITER, AGREED),
        RunState(),
        {},
        "PASS passed",
        "INCONCLUSIVE no-evidence",
    ),
    "nothing would show a loss": (make_report(), RunState(), {}, "INCONCLUSIVE no-evidence", "INCONCLUSIVE no-evidence"),
    "lines follow the evidence": (replace(WHOLE, unchecked_bytes=1), FINISHED, {}, "PASS passed", "INCONCLUSIVE no-evidence"),
    "a message has no answer": (replace(WHOLE, unanswered=1), FINISHED, {}, "PASS passed", "INCONCLUSIVE unanswered"),
    "the file was repaired": (WHOLE, FINISHED, {"is_repaired": True}, "PASS passed", "INCONCLUSIVE repaired"),
    "the copy may be stale": (WHOLE, FINISHED, {"may_be_stale": True}, *["INCONCLUSIVE stale-copy"] * 2),
    "there is no majority": (WHOLE, RunState(write_obstacle="it is down"), {}, *["INCONCLUSIVE cannot-write"] * 2),
    "nothing was written": (make_report(**EMPTY), RunState(), {}, *["INCONCLUSIVE empty-file"] * 2),
    "a node has crashed": (WHOLE, CRASHED, {}, *["FAIL crash"] * 2),
    "an empty file lacks messages": (
        make_report(replace(FAILED, rule="no-loss"), **EMPTY),
        FINISHED,
        {},
        *["FAIL broken-rule"] * 2,
    ),
    "the last round is open": (make_report(NO_LOSS, UNENDED), RUNNING, {}, *["FAIL broken-rule"] * 2),
    "the clients have sent fewer": (WHOLE, FINISHED, {"expected_messages": 5}, *["FAIL missing-messages"] * 2),
    "the clients may send more": (WHOLE, RUNNING, {"expected_messages": 5}, *["INCONCLUSIVE still-running"] * 2),
}


@pytest.mark.parametrize(("report", "state", "facts", "usual", "strict"), OWN_NODES.values(), ids=OWN_NODES)
def test_the_result_for_votesyncs_own_nodes(report, state, facts, usual, strict):
    assert decide(report, state, is_built_in=True, **facts)[0] == usual
    assert decide(report, state, is_built_in=True, is_strict=True, **facts)[0] == strict


def test_a_file_outside_a_project_passes_by_its_format_and_says_so():
    assert decide(make_report(), RunState(), is_only_text=True) == (
        "PASS passed",
        "PASS: the file has only messages and separators, but only the text was checked.",
    )


def test_a_file_of_older_code_does_not_pass_the_current_code():
    assert decide(WHOLE, FINISHED, untested_code="It is old.") == ("INCONCLUSIVE old-code", "INCONCLUSIVE: it is old.")


HANG = "FAIL: the run hangs: nothing was written for 20s"
RUNS = {
    "an unsorted round before a crash": (make_report(FAILED), CRASHED, "FAIL crash", "node1 crashed"),
    "the last round is open in the end": (make_report(UNENDED), FINISHED, "FAIL missing-messages", "the end of the file"),
    "the open round is not sorted": (make_report(UNENDED, FAILED), RUNNING, "FAIL broken-rule", "not sorted"),
    "a recorded file was cut": (
        make_report(replace(UNENDED, counterexample=Counterexample("shorter"))),
        RUNNING,
        "FAIL broken-rule",
        "the end of the file",
    ),
    "a crash explains the missing messages": (make_report(findings=GAP), CRASHED, "FAIL crash", "node1 crashed."),
    "the user has stopped the clients": (
        make_report(),
        RunState(stopped_clients=["a", "b"]),
        "INCONCLUSIVE stopped",
        "a, b were",
    ),
    "a history shows a waiting message": (make_report(unanswered=1), STALLED, "FAIL hang", f"{HANG}, and 1 message has no"),
    "a client has given up on a message": (
        make_report(unanswered=1),
        FINISHED,
        "INCONCLUSIVE possible-hang",
        "1 message has no",
    ),
    "a client sends for ever": (make_report(), RUNNING, "INCONCLUSIVE still-running", "client1 is still running."),
    "a round is being written": (make_report(PASSED, UNENDED), RUNNING, "INCONCLUSIVE still-running", "client1 is still"),
    "a hang before the first write": (make_report(**EMPTY), STALLED, "FAIL hang", f"{HANG}, and the clients still run."),
    "a hang within a round": (make_report(PASSED, UNENDED), STALLED, "FAIL hang", f"{HANG}, and the file ends within a round."),
    "the clients may be done": (make_report(), STALLED, "INCONCLUSIVE done-or-hangs", "wrote 4 messages, and then stopped"),
    "a hang after a lost message": (make_report(findings=GAP), STALLED, "INCONCLUSIVE possible-loss", "may be missing"),
    "it was recorded while it went on": (make_report(unchecked_bytes=1), RunState(), "INCONCLUSIVE still-running", "went on"),
    "an unknown client is sending": (make_report(PASSED, OPEN_ROUND), RunState(), "INCONCLUSIVE still-running", "went on"),
    "nothing was written": (make_report(OPEN_ROUND, **EMPTY), FINISHED, "INCONCLUSIVE empty-file", "written nothing"),
    "one of two clients is not in the file": (make_report(sessions=1), FINISHED, "INCONCLUSIVE possible-loss", "of only 1"),
    "the absent client has sent nothing": (make_report(PASSED, NO_LOSS, sessions=1), FINISHED, "PASS passed", "the histories"),
}


@pytest.mark.parametrize(("report", "state", "result", "words"), RUNS.values(), ids=RUNS)
def test_the_result_of_a_calm_run_says_why(report, state, result, words):
    found, sentence = decide(report, state)
    assert found == result
    assert words in sentence


def test_an_open_round_is_no_broken_rule_while_the_run_goes_on():
    assert judge(make_report(PASSED, UNENDED), RUNNING).failed == ()
    assert judge(make_report(PASSED, UNENDED), STALLED).failed == (UNENDED,)


OWN_FILE = make_report(UNCHECKED, blocks=0, rounds=0, sessions=0, whole_lines=24, malformed="own")
SERVERS = RunState(needs_no_clients=True, idle_nodes=[IdleNode("a")])
TESTED = [Finding.of(Question.WRITERS, Code.PASSED, "no second node came")]
APPENDED = TurnCount(12, earlier_lines=12)
REWRITES = TurnCount(24, is_rewritten=True, is_complete=True)
FROM_NOTHING = REWRITES._replace(first_contents=1)


@pytest.mark.parametrize(
    ("lines", "facts", "result"),
    [
        pytest.param(24, {}, "INCONCLUSIVE done-or-hangs", id="without a number"),
        pytest.param(24, {"expected_messages": 24}, "PASS passed", id="all lines"),
        pytest.param(24, {"expected_messages": 12, "turns": TurnCount(12)}, "PASS passed", id="two lines in each turn"),
        pytest.param(1, {"expected_messages": 24, "turns": REWRITES}, "PASS passed", id="all turns at a counter"),
        pytest.param(1, {"expected_messages": 30, "turns": REWRITES}, "FAIL hang", id="too few turns"),
        pytest.param(1, {"expected_messages": 25, "turns": REWRITES}, "FAIL hang", id="the last turn is missing"),
        pytest.param(1, {"expected_messages": 25, "turns": FROM_NOTHING}, "PASS passed", id="the first turn finds no file"),
        pytest.param(1, {"expected_messages": 24, "turns": FROM_NOTHING}, "PASS passed", id="a node sets the file up"),
        pytest.param(99, {"expected_messages": 24, "turns": REWRITES}, "PASS passed", id="indented JSON"),
        pytest.param(99, {"expected_messages": 30, "turns": REWRITES}, "INCONCLUSIVE possible-loss", id="lines may be meant"),
        pytest.param(1, {"expected_messages": 30, "turns": TurnCount(24)}, "INCONCLUSIVE possible-loss", id="unseen turns"),
        pytest.param(24, {"expected_messages": 30, "turns": TurnCount(24)}, "FAIL hang", id="too few lines"),
        pytest.param(24, {"expected_messages": 12, "turns": APPENDED}, "PASS passed", id="after the lines of an earlier run"),
        pytest.param(24, {"expected_messages": 24, "turns": APPENDED}, "INCONCLUSIVE possible-loss", id="only with old lines"),
        pytest.param(24, {"expected_messages": 16, "turns": APPENDED}, "FAIL hang", id="too few new lines"),
        pytest.param(1, {"expected_messages": 30}, "INCONCLUSIVE possible-loss", id="a line that may be rewritten"),
        pytest.param(24, {"expected_messages": 1}, "INCONCLUSIVE extra-messages", id="too many lines"),
        pytest.param(24, {"expected_messages": 24, "observations": []}, "INCONCLUSIVE no-evidence", id="without the slow test"),
    ],
)
def test_nodes_that_stay_up_pass_with_the_number_of_their_lines_or_turns(lines, facts, result):
    assert decide(replace(OWN_FILE, whole_lines=lines), SERVERS, **{"observations": TESTED} | facts)[0] == result


CONTENTS = {
    "one client is behind": (make_report(message_counts=(3, 1)), "4 messages, 1 to 3 from each of 2 clients."),
    "only one client gets through": (make_report(message_counts=(4,)), "4 messages of one client."),
    "some messages name no client": (make_report(PARTLY, message_counts=(1, 1)), "4 messages."),
}


@pytest.mark.parametrize(("report", "beginning"), CONTENTS.values(), ids=CONTENTS)
def test_an_unfinished_run_claims_only_what_the_file_shows(report, beginning):
    assert conclude(report, RUNNING).answers[1].evidence.startswith(beginning)


UNTESTED_ORDERS = {
    "the messages have another form": (make_report(UNCHECKED, sessions=0), "no message has the form"),
    "some messages have another form": (make_report(PARTLY), "not every message has the form"),
    "the clients' clock is too coarse": (make_report(NOTHING_COMPARED), "have the same time"),
    "a lock that prints nothing": (make_report(NOTHING_COMPARED, rounds=4), "That is normal for a lock"),
}


@pytest.mark.parametrize(("report", "reason"), UNTESTED_ORDERS.values(), ids=UNTESTED_ORDERS)
def test_the_order_is_tested_only_by_a_round_with_two_different_times(report, reason):
    order = conclude(report, FINISHED).answers[3]
    assert order.answer == "not tested"
    assert reason in order.evidence


def test_the_result_mentions_the_numbers_only_if_the_numbers_jump():
    unnumbered = Verdict("session-order", Status.NOT_CHECKED, "")
    jumping = replace(unnumbered, remark="client 0 goes from 7 to 3")
    assert "not consecutive" in decide(make_report(PASSED, jumping), FINISHED)[1]
    assert "not consecutive" not in decide(make_report(PASSED, unnumbered), FINISHED)[1]


PAUSES = ChaosFacts("writing", tested=3, clients=2, written=4, minimum=2)
UNDER_PAUSES = {
    "each client has the minimum": ({"written_by_client": (2, 2)}, None, "PASS passed"),
    "only the total is enough": ({"written_by_client": (3, 1)}, None, "INCONCLUSIVE too-little-load"),
    "each message has another name": ({"written_by_client": (1, 1, 1, 1)}, None, "PASS passed"),
    "one node hangs, and the others go on": ({"lagging_clients": ["b"]}, None, "INCONCLUSIVE done-or-hangs"),
    "the clients may be done": ({"ending": "stalled"}, None, "INCONCLUSIVE done-or-hangs"),
    "the clients are done but stay": ({"ending": "stalled"}, 4, "PASS passed"),
    "the clients have more to send": ({"ending": "stalled"}, 5, "FAIL hang"),
    "the clients have given up": ({"ending": "finished"}, 5, "FAIL missing-messages"),
    "the test ends before the clients do": ({}, 5, "PASS passed"),
}


@pytest.mark.parametrize(("seen", "expected", "result"), UNDER_PAUSES.values(), ids=UNDER_PAUSES)
def test_a_pass_under_pauses_needs_the_progress_of_each_client(seen, expected, result):
    report = make_report(PASSED, NUMBERED)
    assert decide(report, RUNNING, chaos=PAUSES._replace(**seen), expected_messages=expected)[0] == result


# The verdicts on a file with one name, how many of the two services are known to be clients, their state, and the reason.
ONE_NAME = {
    "a running client has no message": ([NUMBERED], 2, RUNNING, "too-little-load", "only 1 of the 2 clients"),
    "a finished client has no message": ([NUMBERED], 2, FINISHED, "possible-loss", "messages of only 1"),
    "either finished service may be a job": ([NUMBERED], 0, FINISHED, "no-evidence", "the file has only 1 name"),
    "running clients may share the name": ([], 2, RUNNING, "no-evidence", "the file has only 1 name"),
    "a monitor runs beside the client": ([NUMBERED], 1, RUNNING, "no-evidence", "the file has only 1 name"),
}


@pytest.mark.parametrize(("verdicts", "known", "state", "reason", "words"), ONE_NAME.values(), ids=ONE_NAME)
def test_a_missing_name_prevents_a_pass(verdicts, known, state, reason, words):
    chaos = PAUSES._replace(known_clients=known, written_by_client=(4,))
    found, sentence = decide(make_report(PASSED, *verdicts, sessions=1), state, chaos=chaos)
    assert found == f"INCONCLUSIVE {reason}"
    assert words in sentence


@pytest.mark.parametrize(
    ("remark", "result"),
    [
        pytest.param("", "INCONCLUSIVE too-little-load", id="the messages have no numbers"),
        pytest.param("client a repeats the number 1", "INCONCLUSIVE no-evidence", id="two clients count under one name"),
    ],
)
def test_two_names_are_two_clients_unless_their_numbers_are_uneven(remark, result):
    report = make_report(PASSED, Verdict("session-order", Status.NOT_CHECKED, "", remark=remark))
    chaos = PAUSES._replace(clients=3, known_clients=3, written=6, written_by_client=(4, 2))
    assert decide(report, RUNNING, chaos=chaos)[0] == result


@pytest.mark.parametrize(("untested", "words"), [(2, "3 pauses, but not after the last 2."), (0, "3 pauses.")])
def test_a_stall_counts_the_pauses_after_which_the_file_grew(untested, words):
    chaos = PAUSES._replace(ending="stalled", untested=untested)
    assert f"It grew after {words}" in decide(make_report(), RUNNING, chaos=chaos)[1]


def test_the_most_important_finding_comes_first():
    findings = conclude(make_report(UNCHECKED, findings=GAP), FINISHED, expected_messages=5).findings
    assert [each.code for each in findings[:3]] == ["missing-messages", "possible-loss", "done-or-hangs"]


def test_the_summary_of_a_rule_says_what_was_found_and_what_is_missing():
    assert replace(FAILED, detail="4 checked", found_by="grade").summary == "1 violation; 4 checked; found earlier by grade"
    assert PARTLY.summary == "checked for only 1 of 4 messages; needs times"
    assert UNCHECKED.summary == "needs times"


def test_json_has_the_optional_fields_of_a_rule_only_with_a_value():
    assert PASSED.to_json() == {"rule": "order", "status": "PASS", "detail": ""}
    assert PARTLY.to_json()["coverage"] == {"checked": 1, "total": 4, "unit": "message"}
    assert replace(PASSED, coverage=Coverage(1, 1, "session", "client")).to_json()["coverage"]["noun"] == "client"
    assert FAILED.to_json()["counterexample"]["hint"] == "Sort."
    assert FAILED.to_json()["counterexample"]["places"][1] == {"line": 0, "text": "{}", "source": "log"}


def test_json_says_what_a_pass_does_not_cover():
    *_, totals = make_report(NOTHING_COMPARED, failed_clients=1, may_be_stale=True, may_be_custom=True).to_json()
    assert totals["nothing_compared"] == ["order"]
    assert totals["failed_clients"] == 1
    assert totals["may_be_stale"] is True


BAD_LINE_4 = Verdict("framing", Status.FAIL, "", violations=2, counterexample=Counterexample("bad", (Place(4, "b"),)))


def test_two_violations_in_the_same_lines_are_one_cause_which_quotes_no_raw_event():
    assert make_report(FAILED, BAD_LINE_4).causes == (
        Diagnosis("order", "it is late", 3, (("3", "a"), ("4", "b"), ("copy 9", "c")), "Sort."),
    )


def test_without_any_separator_the_order_is_not_the_first_cause():
    assert make_report(FAILED, BAD_LINE_4, rounds=0).causes[0].what == "bad (the first of 2)"


def test_a_counterexample_quotes_all_its_evidence():
    title, quote, hint = make_report(FAILED).counterexamples()
    assert title == "\norder: it is late"
    assert quote.lines == (("3", "a"), ("4", "b"), ("log", "{}"), ("copy 9", "c"), ("vote log", '{"é":1}'))
    assert hint == "Sort."


def list_parts(verdict, state, is_built_in, **fields):
    """Return the names of the parts of a report's text, in their order."""
    table = ServiceTable(Table(("service",), (("<services>",),)), "", has_last_lines=True)
    notes = Note("<note>"), Note("<repetition>", repeats_table=True), Note("", is_about_run=True, table=table)
    report = judge(add_notes(make_report(verdict, NO_LOSS, file="<file>", **fields), *notes), state, is_built_in=is_built_in)
    *details, result, step = add_next_step(report, "<step>").page
    assert result == report.conclusion.sentence
    page = repr([*details, step]).replace("'rule'", "<rules>").replace("'question'", "<answers>").replace("Sort.", "<cause>")
    return " ".join(part.partition(">")[0] for part in page.split("<")[1:])


TEXTS = {
    "built-in nodes pass": (PASSED, FINISHED, True, {"caveat": "<caveat>"}, "rules note services caveat file step"),
    "built-in nodes fail": (FAILED, FINISHED, True, {}, "rules cause note services file step"),
    "built-in nodes have written nothing": (PASSED, FINISHED, True, EMPTY, "services step"),
    "a student's nodes pass": (PASSED, FINISHED, False, {}, "note services answers step"),
    "a student's nodes fail": (FAILED, FINISHED, False, {}, "file cause note answers step"),
    "a student's nodes hang": (UNENDED, STALLED, False, {}, "file cause note services answers step"),
    "a student's nodes have written nothing": (PASSED, FINISHED, False, EMPTY, "services answers step"),
    "a student's build has failed": (FAILED, FINISHED, False, {"failed_start": "It failed."}, "step"),
}


@pytest.mark.parametrize(("verdict", "state", "is_built_in", "fields", "parts"), TEXTS.values(), ids=TEXTS)
def test_the_text_has_only_the_parts_that_help_and_ends_with_the_result_and_the_next_step(
    verdict, state, is_built_in, fields, parts
):
    assert list_parts(verdict, state, is_built_in, **fields) == parts


def test_a_failure_shows_three_causes_and_counts_the_others():
    page = make_report(FAILED, diagnoses=(Diagnosis("edit", "it is edited", file="copy"),) * 4).page
    assert page.count("\nIn copy, it is edited.") == 3
    assert "\nNot shown: 1 more cause (see --json)." in page


@pytest.mark.parametrize(
    "step",
    [
        pytest.param(format_next_step("Test it:", "votesync chaos"), id="from a check"),
        pytest.param("Test it:\n  votesync chaos", id="as a run has stored it"),
    ],
)
def test_the_command_of_the_next_step_is_never_wrapped(step):
    report = add_next_step(make_report(), step)
    assert report.conclusion.next_step == "Test it:\n  votesync chaos"
    assert report.page[-2:] == ("Test it:", FileContent("  votesync chaos"))


REPAIRS = FileRepair(1e9, 0, 0, 5), FileRepair(1e9, 1, 0, 5, "kept.txt")


def test_a_failure_shows_only_the_latest_repair():
    *_, earlier, latest, kept, _ = make_report(FAILED, repairs=REPAIRS).details
    assert earlier == "Not shown: 1 earlier repair (see --json)."
    assert latest.startswith("Node 1 found the file damaged at 2001-09-")
    assert kept == "  What it replaced is in kept.txt."


def test_a_pass_does_not_hide_a_repair():
    passed = make_report(PASSED, replace(PASSED, rule="copies"), repairs=REPAIRS)
    assert passed.details[-3].startswith("Node 1 found its copy damaged")
