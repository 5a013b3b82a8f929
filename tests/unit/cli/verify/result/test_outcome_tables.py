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
    make_facts,
    make_report,
)
from tests.support.verify_builders import add_result
from votesync_cli.chaos.shortage import find_missing_load
from votesync_cli.operations.run_outcome import PAUSE_REASONS
from votesync_cli.result import FileContent, Table
from votesync_cli.verify.finding import Code, Step, on_messages, on_writers
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.result.judge import judge_run
from votesync_cli.verify.result.run_facts import IdleNode, RunState, summarize_file
from votesync_cli.verify.result.stored_facts import ChaosFacts, TurnCount
from votesync_cli.verify.verdict import Counterexample, Coverage, Diagnosis, FileRepair, Place, Report, Status, Verdict

NUMBERED = Verdict("session-order", Status.PASS, "")
FRAMED = Verdict("framing", Status.PASS, "")
ONE_WRITER = Verdict("one-writer", Status.PASS, "")
AGREED = Verdict("agreement", Status.PASS, "")
WHOLE = make_report(FRAMED, PASSED, NO_LOSS, ONE_WRITER, AGREED)


def decide(report, state, **facts):
    """Return the result with its reason, and the result's line below the answers."""
    conclusion = conclude(report, state, **facts)
    said = [answer.evidence + "." for answer in conclusion.answers if not facts.get("is_only_text")]
    return f"{conclusion.result} {conclusion.reason}", "\n".join([*said, conclusion.sentence])


# A run of votesync's own nodes, and its result without and with --strict.
OWN_NODES = {
    "all rules pass": (WHOLE, FINISHED, {}, "PASS passed", "PASS passed"),
    "clients still send": (WHOLE, RUNNING, {}, "PASS passed", "PASS passed"),
    "the user has killed a node": (WHOLE, RunState(), {"down_nodes": "a was killed"}, "PASS passed", "PASS passed"),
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
    assert decide(report, state, may_be_custom=False, **facts)[0] == usual
    assert decide(report, state, may_be_custom=False, is_strict=True, **facts)[0] == strict


def test_a_file_outside_a_project_passes_by_its_format_and_says_so():
    assert decide(make_report(), RunState(), is_only_text=True) == (
        "PASS passed",
        "PASS: 4 messages; 1 rule holds, but only the text was checked.",
    )


def test_a_file_of_older_code_does_not_pass_the_current_code():
    conclusion = conclude(WHOLE, FINISHED, untested_code="It is old.")
    assert (conclusion.reason, conclusion.sentence) == ("old-code", "INCONCLUSIVE: it is old.")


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
    "the first write is late": (make_report(**EMPTY), STALLED, "INCONCLUSIVE possible-hang", "20s, and the file is empty"),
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


UP = FINISHED._replace(has_running_nodes=True)
TWICE = (on_messages(Code.POSSIBLE_LOSS, "a message is in the file twice", is_repetition=True),)


@pytest.mark.parametrize(
    ("report", "state", "expected", "result"),
    [
        pytest.param(make_report(PASSED, NUMBERED), UP, 0, "INCONCLUSIVE done-or-hangs", id="the nodes stay up"),
        pytest.param(make_report(PASSED, NUMBERED), UP, 4, "PASS passed", id="and the user names the number"),
        pytest.param(make_report(PASSED, NO_LOSS), UP, 0, "PASS passed", id="or the clients keep histories"),
        pytest.param(make_report(PASSED, NUMBERED), FINISHED, 0, "PASS passed", id="the nodes have exited too"),
        pytest.param(make_report(PASSED, NUMBERED), UP, 8, "FAIL missing-messages", id="half of the messages are missing"),
        pytest.param(make_report(**EMPTY), UP, 8, "INCONCLUSIVE possible-hang", id="the nodes may begin late"),
        pytest.param(make_report(**EMPTY), FINISHED, 8, "FAIL missing-messages", id="they have exited without a write"),
        pytest.param(make_report(findings=TWICE), UP, 3, "FAIL broken-rule", id="a repetition is one message too many"),
        pytest.param(make_report(findings=TWICE), UP, 4, "INCONCLUSIVE possible-loss", id="it may have been sent twice"),
    ],
)
def test_clients_that_have_finished_do_not_show_that_their_messages_were_written(report, state, expected, result):
    assert decide(report, state, expected_messages=expected)[0] == result


OWN_FILE = make_report(UNCHECKED, blocks=0, rounds=0, sessions=0, whole_lines=24, malformed="own")
SERVERS = RunState(needs_no_clients=True, idle_nodes=[IdleNode("a")])
TESTED = ChaosFacts("stalled", findings=(on_writers(Code.PASSED, "no second node came"),))
APPENDED = {"turns": TurnCount(12), "earlier_count": 12}
REWRITES = {"turns": TurnCount(24, is_rewritten=True, is_complete=True)}


@pytest.mark.parametrize(
    ("lines", "expected", "facts", "result"),
    [
        pytest.param(24, 0, {}, "INCONCLUSIVE done-or-hangs", id="without a number"),
        pytest.param(24, 24, {}, "PASS passed", id="all lines"),
        pytest.param(24, 12, {"turns": TurnCount(12)}, "INCONCLUSIVE extra-messages", id="appended lines are not turns"),
        pytest.param(13, 13, {"turns": TurnCount(12)}, "PASS passed", id="a header is a line like any other"),
        pytest.param(12, 13, {"turns": TurnCount(11)}, "FAIL hang", id="so it hides no missing turn"),
        pytest.param(1, 24, REWRITES, "PASS passed", id="all turns at a counter"),
        pytest.param(1, 25, REWRITES, "FAIL hang", id="the last turn is missing"),
        pytest.param(1, 12, {"turns": TurnCount(12)}, "PASS passed", id="the turns append to one line"),
        pytest.param(99, 24, REWRITES, "PASS passed", id="indented JSON"),
        pytest.param(30, 30, REWRITES, "FAIL hang", id="the lines of a rewritten file do not count"),
        pytest.param(1, 30, {"turns": TurnCount(24, is_rewritten=True)}, "INCONCLUSIVE done-or-hangs", id="unseen turns"),
        pytest.param(24, 12, APPENDED, "PASS passed", id="after the lines of an earlier run"),
        pytest.param(24, 24, APPENDED, "FAIL hang", id="only with old lines"),
        pytest.param(4, 12, {"is_appended": True}, "FAIL hang", id="wait has seen the lines being appended"),
        pytest.param(1, 30, {}, "INCONCLUSIVE done-or-hangs", id="a line that may be rewritten"),
        pytest.param(24, 24, {"last_test": None}, "INCONCLUSIVE no-evidence", id="without the slow test"),
    ],
)
def test_nodes_that_stay_up_pass_with_the_number_of_their_lines_or_turns(lines, expected, facts, result):
    report = replace(OWN_FILE, whole_lines=lines)
    found, sentence = decide(report, SERVERS, expected_messages=expected, **{"last_test": TESTED} | facts)
    assert found == result
    assert not result.startswith("FAIL") or f"and {expected} were expected" in sentence


def test_a_count_of_lines_passes_without_a_claim_about_each_message():
    conclusion = conclude(OWN_FILE, SERVERS, expected_messages=24, last_test=TESTED)
    assert conclusion.result == "PASS"
    assert conclusion.answers[1][1:] == (
        "not tested",
        "the nodes wrote 24 lines, as expected, but only their number was checked",
    )


@pytest.mark.parametrize("lines", [1, 99])
def test_a_calm_check_does_not_count_the_turns_at_a_file_that_may_be_rewritten(lines):
    finished = RunState(needs_no_clients=True, have_nodes_finished=True)
    conclusion = conclude(replace(OWN_FILE, whole_lines=lines), finished, expected_messages=6)
    assert [answer.answer for answer in conclusion.answers[:2]] == ["yes", "not tested"]
    assert conclusion.reason.step is Step.SLOW_TEST


def test_a_pass_does_not_say_that_nothing_has_crashed_if_a_node_of_the_user_was_killed():
    found, said = decide(OWN_FILE, SERVERS, expected_messages=24, last_test=TESTED, down_nodes="b was killed or stopped")
    assert found == "PASS passed"
    assert said.startswith("the nodes wrote 24 lines, and b was killed or stopped.")


LATE_ERROR = RunState(needs_no_clients=True, idle_nodes=[IdleNode("b", "", ["KeyError: 1"], 20.0)], written_at=30.0)


@pytest.mark.parametrize(
    ("last_writes", "reply", "words"),
    [
        pytest.param({}, "probably not", "not known whether b still wrote", id="a lease does not show who wrote"),
        pytest.param({"a": 30.0, "b": 10.0}, "probably not", "has not written since", id="only another node wrote later"),
        pytest.param({"a": 30.0, "b": 25.0}, "not tested", "then stopped", id="it has handled the error"),
    ],
)
def test_a_traceback_before_the_last_write_of_another_node_is_not_hidden(last_writes, reply, words):
    running = conclude(OWN_FILE, LATE_ERROR, chaos=replace(TESTED, last_write_by_node=last_writes)).answers[0]
    assert running.answer == reply
    assert words in running.evidence


def test_nodes_that_leave_their_file_empty_have_written_all_the_same():
    chaos = replace(TESTED, ending="finished", tested=9, tested_writes=9, delays_writes=True)
    conclusion = conclude(make_report(**EMPTY), RunState(needs_no_clients=True), chaos=chaos)
    assert conclusion.reason == "passed"
    assert "the nodes have emptied the file again" in conclusion.answers[1].evidence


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


PAUSES = ChaosFacts("writing", tested=3, clients=2)
UNDER_PAUSES = {
    "the clients still send": ({}, 0, "PASS passed"),
    "one node hangs, and the others go on": ({"lagging_clients": ["b"]}, 0, "INCONCLUSIVE done-or-hangs"),
    "the clients may be done": ({"ending": "stalled"}, 0, "INCONCLUSIVE done-or-hangs"),
    "the clients are done but stay": ({"ending": "stalled"}, 4, "PASS passed"),
    "the clients have more to send": ({"ending": "stalled"}, 5, "FAIL hang"),
    "the clients have given up": ({"ending": "finished"}, 5, "FAIL missing-messages"),
    "the test ends before the clients do": ({}, 5, "INCONCLUSIVE still-running"),
    "it has started the clients again": ({"controls_clients": True}, 3, "PASS passed"),
}


@pytest.mark.parametrize(("seen", "expected", "result"), UNDER_PAUSES.values(), ids=UNDER_PAUSES)
def test_a_pass_under_pauses_needs_the_progress_of_each_client(seen, expected, result):
    report = make_report(PASSED, NUMBERED)
    assert decide(report, RUNNING, chaos=replace(PAUSES, **seen), expected_messages=expected)[0] == result


# The verdicts on a file with one name, how many of the two services are known to be clients, their state, and the reason.
ONE_NAME = {
    "a finished client has no message": ([NUMBERED], 2, FINISHED, "possible-loss", "messages of only 1"),
    "either finished service may be a job": ([NUMBERED], 0, FINISHED, "no-evidence", "the file has only 1 name"),
    "running clients may share the name": ([], 2, RUNNING, "no-evidence", "the file has only 1 name"),
    "a monitor runs beside the client": ([NUMBERED], 1, RUNNING, "no-evidence", "the file has only 1 name"),
}


@pytest.mark.parametrize(("verdicts", "known", "state", "reason", "words"), ONE_NAME.values(), ids=ONE_NAME)
def test_a_missing_name_prevents_a_pass(verdicts, known, state, reason, words):
    chaos = replace(PAUSES, known_clients=known)
    found, sentence = decide(make_report(PASSED, *verdicts, sessions=1), state, chaos=chaos)
    assert found == f"INCONCLUSIVE {reason}"
    assert words in sentence


@pytest.mark.parametrize(
    ("known", "by_client", "remark", "words"),
    [
        pytest.param(0, (2, 2), "", None, id="each client has the minimum"),
        pytest.param(0, (3, 1), "", "a client got 1 message written", id="only the total is enough"),
        pytest.param(0, (1, 1, 1, 1), "", None, id="each message has another name"),
        pytest.param(3, (4, 2), "", "only 2 of the 3 clients", id="a client has no message"),
        pytest.param(3, (4, 2), "client a repeats the number 1", None, id="two clients count under one name"),
    ],
)
def test_each_client_has_to_write_enough_under_the_faults(known, by_client, remark, words):
    file = summarize_file(make_report(PASSED, Verdict("session-order", Status.NOT_CHECKED, "", remark=remark)))
    gap = find_missing_load(replace(PAUSES, known_clients=known), file, sum(by_client), by_client, minimum=2)
    assert words in gap.fact if words else gap is None


@pytest.mark.parametrize(("untested", "words"), [(2, "3 pauses, but not after the last 2."), (0, "3 pauses.")])
def test_a_stall_counts_the_pauses_after_which_the_file_grew(untested, words):
    chaos = replace(PAUSES, ending="stalled", untested=untested)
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
    *_, totals = replace(
        add_result(make_report(NOTHING_COMPARED)), failed_clients=1, may_be_stale=True, may_be_custom=True
    ).to_json()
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
    title, quote, hint = add_result(make_report(FAILED)).counterexamples()
    assert title == "\norder: it is late"
    assert quote.lines == (("3", "a"), ("4", "b"), ("log", "{}"), ("copy 9", "c"), ("vote log", '{"é":1}'))
    assert hint == "Sort."


def list_parts(verdict, state, is_built_in, *, has_failed_start=False, **fields):
    """Return the names of the parts of a report's text, in their order."""
    checked = make_report(verdict, NO_LOSS, file="<file>", remarks=("<note>",), **fields)
    untested = {"has_failed_start": has_failed_start, "untested_code": "It failed." if has_failed_start else ""}
    conclusion = judge_run(make_facts(checked, state, may_be_custom=not is_built_in, **untested), dict.fromkeys(Step, "<step>"))
    services = Table(("service",), (("<services>",),))
    remarks = (services,) if conclusion.reason in PAUSE_REASONS else ()
    report = replace(Report.of(checked, conclusion), may_be_custom=not is_built_in, run_remarks=remarks, caveat="<caveat>")
    *details, result, step = report.page
    assert result == report.conclusion.sentence
    page = repr([*details, step]).replace("'rule'", "<rules>").replace("'question'", "<answers>").replace("Sort.", "<cause>")
    return " ".join(part.partition(">")[0] for part in page.split("<")[1:])


TEXTS = {
    "built-in nodes pass": (PASSED, FINISHED, True, {}, "rules note caveat step"),
    "built-in nodes fail": (FAILED, FINISHED, True, {}, "rules cause note caveat step"),
    "built-in nodes have written nothing": (PASSED, FINISHED, True, EMPTY, "note step"),
    "a student's nodes pass": (PASSED, FINISHED, False, {}, "note answers step"),
    "a student's nodes fail": (FAILED, FINISHED, False, {}, "file cause note answers step"),
    "a student's nodes hang": (UNENDED, STALLED, False, {}, "file cause note services answers step"),
    "a student's nodes have written nothing": (PASSED, FINISHED, False, EMPTY, "note answers step"),
    "a student's build has failed": (FAILED, FINISHED, False, {"has_failed_start": True}, "step"),
}


@pytest.mark.parametrize(("verdict", "state", "is_built_in", "fields", "parts"), TEXTS.values(), ids=TEXTS)
def test_the_text_has_only_the_parts_that_help_and_ends_with_the_result_and_the_next_step(
    verdict, state, is_built_in, fields, parts
):
    assert list_parts(verdict, state, is_built_in, **fields) == parts


def test_a_failure_shows_three_causes_and_counts_the_others():
    page = add_result(make_report(FAILED, diagnoses=(Diagnosis("edit", "it is edited", file="copy"),) * 4)).page
    assert page.count("\nIn copy, it is edited.") == 3
    assert "\nNot shown: 1 more cause (see --json)." in page


def test_the_command_of_the_next_step_is_never_wrapped():
    report = add_result(make_report(FAILED, advice=format_next_step("Test it:", "votesync chaos")))
    assert report.conclusion.next_step == "Test it:\n  votesync chaos"
    assert report.page[-2:] == ("Test it:", FileContent("  votesync chaos"))


REPAIRS = FileRepair(1e9, 0, 0, 5), FileRepair(1e9, 1, 0, 5, "kept.txt")


def test_a_failure_shows_only_the_latest_repair():
    *_, earlier, latest, kept = add_result(make_report(FAILED, repairs=REPAIRS)).details
    assert earlier == "Not shown: 1 earlier repair (see --json)."
    assert latest.startswith("Node 1 found the file damaged at 2001-09-")
    assert kept == "  What it replaced is in kept.txt."


def test_a_pass_does_not_hide_a_repair():
    passed = add_result(make_report(PASSED, replace(PASSED, rule="copies"), repairs=REPAIRS))
    assert passed.details[-2].startswith("Node 1 found its copy damaged")
