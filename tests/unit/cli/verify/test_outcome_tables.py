"""From the verdicts of the rules to the exit code, the outcome of a run, and what is shown of both."""

import copy
from dataclasses import replace

import pytest

from tests.support.run_reports import (
    CRASHED,
    EMPTY,
    FAILED,
    FINISHED,
    GAP,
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
from votesync_cli.notes import Note, ServiceTable, Weight
from votesync_cli.result import FileContent, Table
from votesync_cli.verify.next_step import NextStep
from votesync_cli.verify.outcome import decide_outcome
from votesync_cli.verify.run_facts import ChaosFacts, RunFacts, RunState, summarize_file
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


def decide(report, state, **facts):
    return conclude(report, state, **facts)[:2]


EXIT_CODES = {
    "all rules pass": (make_report(PASSED), 0, "PASS"),
    "evidence is missing": (make_report(PARTLY), 0, "PASS"),
    "all rules pass, with --strict": (make_report(PASSED, is_strict=True), 0, "PASS"),
    "evidence is missing, with --strict": (make_report(PARTLY, is_strict=True), 3, "INCONCLUSIVE"),
    "lines follow the evidence, with --strict": (make_report(PASSED, unchecked_bytes=1, is_strict=True), 3, "INCONCLUSIVE"),
    "nothing was written": (make_report(**EMPTY), 3, "INCONCLUSIVE"),
    "an empty file lacks acknowledged messages": (make_report(replace(FAILED, rule="no-loss"), **EMPTY), 1, "FAIL"),
}


@pytest.mark.parametrize(("report", "code", "verdict"), EXIT_CODES.values(), ids=EXIT_CODES)
def test_only_a_violation_fails_and_only_strict_requires_all_evidence(report, code, verdict):
    assert report.exit_code == code
    assert list(report.to_json())[-1]["verdict"] == verdict


def test_a_violation_by_older_code_says_nothing_about_the_current_code():
    assert decide(make_report(FAILED), FINISHED, untested_code="It is old.") == ("not-tested", "Not tested. It is old.")


MISTAKES = {
    "an unsorted round before a crash": (make_report(FAILED), CRASHED),
    "chaos has failed the run": (make_report(Verdict("chaos", Status.FAIL, "stuck")), FINISHED),
    "the last round is open after the clients have finished": (make_report(UNENDED), FINISHED),
    "the open round is not sorted": (make_report(UNENDED, FAILED), RUNNING),
    "a recorded file was cut": (make_report(replace(UNENDED, counterexample=Counterexample("shorter"))), RUNNING),
}


@pytest.mark.parametrize(("report", "state"), MISTAKES.values(), ids=MISTAKES)
def test_a_violation_that_no_later_write_can_repair_is_a_mistake(report, state):
    assert decide(report, state)[0] == "mistake"


HANG = "the run hangs: nothing was written for 20s"
UNFINISHED = {
    "a crash explains the missing messages": (make_report(findings=GAP), CRASHED, "node1 crashed; messages may be missing."),
    "the user has stopped the clients": (make_report(), RunState(stopped_clients=["a", "b"]), "a, b were stopped."),
    "a history shows a waiting message": (make_report(unanswered=1), STALLED, f"{HANG}, and 1 message has no answer."),
    "a client sends for ever": (make_report(), RUNNING, "client1 is still running."),
    "a hang before the first write": (make_report(**EMPTY), STALLED, f"{HANG}, and the clients still run."),
    "a hang within a round": (make_report(PASSED, UNENDED), STALLED, f"{HANG}, and the file ends within a round."),
    "a hang after a lost message": (make_report(findings=GAP), STALLED, "the clients still run, but"),
    "the run was recorded while it went on": (make_report(unchecked_bytes=1), RunState(), "the nodes went on writing"),
    "an unknown client is sending": (make_report(PASSED, OPEN_ROUND), RunState(), "the nodes went on writing"),
}


@pytest.mark.parametrize(("report", "state", "reason"), UNFINISHED.values(), ids=UNFINISHED)
def test_a_run_that_has_not_finished_says_why(report, state, reason):
    outcome, sentence = decide(report, state)
    assert outcome == "not-finished"
    assert f"Not finished: {reason}" in sentence


def test_only_the_user_knows_whether_idle_clients_are_done():
    assert decide(make_report(message_counts=(2, 2)), STALLED)[1] == (
        "The run is either done or hangs:"
        " the clients still run, but nothing was written for 20s. If they have more to send, the run hangs."
    )


CONTENTS = {
    "one client is behind": (make_report(message_counts=(3, 1)), "4 messages, 1 to 3 from each of 2 clients."),
    "only one client gets through": (make_report(message_counts=(4,)), "4 messages of one client."),
    "some messages name no client": (make_report(PARTLY, message_counts=(1, 1)), "4 messages."),
}


@pytest.mark.parametrize(("report", "beginning"), CONTENTS.values(), ids=CONTENTS)
def test_an_unfinished_run_claims_only_what_the_file_shows(report, beginning):
    assert conclude(report, RUNNING).answers[1].evidence.startswith(beginning)


SO_FAR = {
    "the clients are done but stay": (make_report(), STALLED, "no-mistake"),
    "a round is being written": (make_report(PASSED, UNENDED, unanswered=1), RUNNING, "no-mistake"),
    "a message was lost, and the clients stay": (make_report(findings=GAP), STALLED, "possible-mistake"),
    "the clients of a lock stay": (make_report(NOTHING_COMPARED, rounds=4), STALLED, "order-not-tested"),
    "a hang within a round": (make_report(PASSED, UNENDED), STALLED, "not-finished"),
    "a client has given up on a message": (make_report(unanswered=1), FINISHED, "not-finished"),
    "a node has crashed": (make_report(), CRASHED, "not-finished"),
}


@pytest.mark.parametrize(("report", "state", "outcome"), SO_FAR.values(), ids=SO_FAR)
def test_the_outcome_so_far_overlooks_only_that_the_run_goes_on(report, state, outcome):
    """The messages that are there can be judged while the clients still run.

    A crash, or a stop with an open round or an unanswered message, is itself a finding, so that run stays unfinished.
    """
    assert decide(report, state, expected_messages=0)[0] == outcome


FINISHED_RUNS = {
    "nothing was written": (make_report(OPEN_ROUND, **EMPTY), "not-tested"),
    "a client's numbers have a gap": (make_report(findings=GAP), "possible-mistake"),
    "one of two clients is not in the file": (make_report(sessions=1), "possible-mistake"),
    "a history shows that the absent client sent nothing": (make_report(PASSED, NO_LOSS, sessions=1), "no-mistake"),
}


@pytest.mark.parametrize(("report", "outcome"), FINISHED_RUNS.values(), ids=FINISHED_RUNS)
def test_a_finished_run_has_no_mistake_only_if_no_message_seems_to_be_missing(report, outcome):
    assert decide(report, FINISHED)[0] == outcome


UNTESTED_ORDERS = {
    "the messages have another form": (make_report(UNCHECKED, sessions=0), "no message has the form"),
    "some messages have another form": (make_report(PARTLY), "not every message has the form"),
    "the clients' clock is too coarse": (make_report(NOTHING_COMPARED), "have the same time"),
    "a lock that prints nothing": (make_report(NOTHING_COMPARED, rounds=4), "That is normal for a lock."),
}


@pytest.mark.parametrize(("report", "reason"), UNTESTED_ORDERS.values(), ids=UNTESTED_ORDERS)
def test_the_order_is_tested_only_by_a_round_with_two_different_times(report, reason):
    outcome, sentence = decide(report, FINISHED)
    assert outcome == "order-not-tested"
    assert reason in sentence


def test_no_mistake_comes_with_a_warning_only_if_the_numbers_jump():
    unnumbered = Verdict("session-order", Status.NOT_CHECKED, "")
    jumping = replace(unnumbered, remark="client 0 goes from 7 to 3")
    assert "not consecutive" in decide(make_report(PASSED, jumping), FINISHED)[1]
    assert "not consecutive" not in decide(make_report(PASSED, unnumbered), FINISHED)[1]


PAUSES = ChaosFacts("writing", tested=3, clients=2, written=4, minimum=2)
UNDER_PAUSES = {
    "each client has the minimum": ({"written_by_client": (2, 2)}, None, "no-mistake"),
    "only the total is enough": ({"written_by_client": (3, 1)}, None, "not-tested"),
    "each message has another name": ({"written_by_client": (1, 1, 1, 1)}, None, "no-mistake"),
    "one node hangs, and the others go on": ({"lagging_clients": ["b"]}, None, "not-finished"),
    "the clients may be done": ({"ending": "stalled"}, None, "not-finished"),
    "the clients are done but stay": ({"ending": "stalled"}, 4, "no-mistake"),
    "the clients have given up": ({"ending": "finished"}, 5, "not-finished"),
    "the test ends before the clients do": ({}, 5, "no-mistake"),
}


@pytest.mark.parametrize(("seen", "expected", "outcome"), UNDER_PAUSES.values(), ids=UNDER_PAUSES)
def test_a_pass_under_pauses_needs_the_progress_of_each_client(seen, expected, outcome):
    assert decide(make_report(), RUNNING, chaos=PAUSES._replace(**seen), expected_messages=expected)[0] == outcome


NUMBERED = Verdict("session-order", Status.PASS, "")
# The verdicts on a file with one name, how many of the two services are known to be clients, their state, and the outcome.
ONE_NAME = {
    "a running client has no message": ([NUMBERED], 2, RUNNING, "not-tested", "only 1 of the 2 clients"),
    "a finished client has no message": ([NUMBERED], 2, FINISHED, "possible-mistake", "messages of only 1"),
    "either finished service may be a job": ([NUMBERED], 0, FINISHED, "no-mistake", "the file has only 1 name"),
    "running clients may share the name": ([], 2, RUNNING, "no-mistake", "the file has only 1 name"),
    "finished clients may share the name": ([], 2, FINISHED, "no-mistake", "the file has only 1 name"),
    "a monitor runs beside the client": ([NUMBERED], 1, RUNNING, "no-mistake", "the file has only 1 name"),
    "either service may be a monitor": ([NUMBERED], 0, RUNNING, "no-mistake", "the file has only 1 name"),
}


@pytest.mark.parametrize(("verdicts", "known", "state", "outcome", "words"), ONE_NAME.values(), ids=ONE_NAME)
def test_a_missing_name_prevents_a_pass_or_is_mentioned_in_it(verdicts, known, state, outcome, words):
    chaos = PAUSES._replace(known_clients=known, written_by_client=(4,))
    found, sentence = decide(make_report(PASSED, *verdicts, sessions=1), state, chaos=chaos)
    assert found == outcome
    assert words in sentence


@pytest.mark.parametrize(
    ("remark", "outcome"),
    [
        pytest.param("", "not-tested", id="the messages have no numbers"),
        pytest.param("client a repeats the number 1", "no-mistake", id="two clients count under one name"),
    ],
)
def test_two_names_are_two_clients_unless_their_numbers_are_uneven(remark, outcome):
    report = make_report(PASSED, Verdict("session-order", Status.NOT_CHECKED, "", remark=remark))
    chaos = PAUSES._replace(clients=3, known_clients=3, written=6, written_by_client=(4, 2))
    assert decide(report, RUNNING, chaos=chaos)[0] == outcome


@pytest.mark.parametrize(("untested", "words"), [(2, "3 pauses, but not after the last 2."), (0, "3 pauses.")])
def test_a_stall_counts_the_pauses_after_which_the_file_grew(untested, words):
    chaos = PAUSES._replace(ending="stalled", untested=untested)
    assert f"It grew after {words}" in decide(make_report(), RUNNING, chaos=chaos)[1]


def test_the_evidence_has_every_finding_with_the_worst_first():
    facts = RunFacts(summarize_file(make_report(UNCHECKED, findings=GAP)), FINISHED, expected_messages=5)
    assert [each.outcome for each in decide_outcome(facts).evidence] == ["not-finished", "possible-mistake", "order-not-tested"]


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
    *_, totals = make_report(NOTHING_COMPARED, failed_clients=1, may_be_stale=True, outcome="not-finished").to_json()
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


def list_parts(verdict, **fields):
    """Return the names of the parts of a report's text, in their order."""
    table = ServiceTable(Table(("service",), (("<services>",),)), "", has_last_lines=True)
    notes = (
        Note("<note>", problem="<problem>"),
        Note("<repetition>", Weight.REPETITION),
        Note("", is_about_run=True, table=table),
    )
    texts = {"file": "<result>", "caveat": "<caveat>", "outcome_sentence": "<outcome>", "next_step": "<advice>"}
    page = repr(add_notes(make_report(verdict, **texts, **fields), *notes).page)
    page = page.replace("PASS", "<rules>").replace("FAIL", "<rules>").replace("Sort.", "<cause>")
    return " ".join(part.partition(">")[0] for part in page.split("<")[1:])


def test_a_pipe_gets_every_note_and_ends_with_the_result():
    assert list_parts(PASSED) == "rules note repetition services result"
    assert list_parts(FAILED) == "rules cause note repetition services result"


TERMINALS = {
    "built-in nodes pass": (PASSED, {}, "rules note services result problem caveat"),
    "built-in nodes fail": (FAILED, {}, "rules cause note repetition services result caveat"),
    "built-in nodes have written nothing": (PASSED, EMPTY, "services result"),
    "a student's nodes pass": (PASSED, {"outcome": "no-mistake"}, "note services outcome advice"),
    "a student's nodes fail": (FAILED, {"outcome": "mistake"}, "result cause note outcome advice"),
    "a student's nodes hang": (UNENDED, {"outcome": "not-finished"}, "cause note services outcome advice"),
    "a student's nodes have written nothing": (PASSED, EMPTY | {"outcome": "not-tested"}, "services outcome advice"),
    "a student's build has failed": (FAILED, {"outcome": "not-tested", "failed_start": "<failure>"}, "failure advice"),
}


@pytest.mark.parametrize(("verdict", "fields", "parts"), TERMINALS.values(), ids=TERMINALS)
def test_a_terminal_shows_only_the_parts_that_help_in_this_situation(verdict, fields, parts):
    """A student gets the outcome and the next step, because a file can pass every rule although its nodes hang.

    The rules are left out where they would mislead: for an empty file, a hang, or code that has never run.
    """
    assert list_parts(verdict, is_brief=True, **fields) == parts


@pytest.mark.parametrize(
    "fields",
    [{}, {"is_brief": True}, {"is_brief": True, "outcome": "no-mistake"}],
    ids=["in a pipe", "on a terminal", "a student's nodes"],
)
def test_a_stale_copy_and_the_reason_of_strict_are_always_named(fields):
    page = make_report(PARTLY, may_be_stale=True, is_strict=True, **fields).page
    assert "may be stale" in page[-1]
    assert "--strict requires every rule to be fully checked." in page


def test_a_failure_shows_three_causes_and_counts_the_others():
    page = make_report(FAILED, diagnoses=(Diagnosis("edit", "it is edited", file="copy"),) * 4).page
    assert page.count("\nIn copy, it is edited.") == 3
    assert "\nNot shown: 1 more cause (see --json)." in page


@pytest.mark.parametrize(
    "step",
    [
        pytest.param(NextStep("Test it:", "votesync chaos"), id="from votesync"),
        pytest.param(copy.deepcopy(NextStep("Test it:", "votesync chaos")), id="in a copy of the report"),
        pytest.param("Test it:\n  votesync chaos", id="as plain text"),
    ],
)
def test_the_command_of_the_next_step_is_never_wrapped(step):
    report = make_report(outcome="no-mistake", is_brief=True, next_step=step)
    assert report.next_step == "Test it:\n  votesync chaos"
    assert report.page[-2:] == ("Test it:", FileContent("  votesync chaos"))


REPAIRS = FileRepair(1e9, 0, 0, 5), FileRepair(1e9, 1, 0, 5, "kept.txt")


def test_a_failure_shows_only_the_latest_repair():
    *_, earlier, latest, kept, _ = make_report(FAILED, repairs=REPAIRS, is_brief=True).page
    assert earlier == "Not shown: 1 earlier repair (see --json)."
    assert latest.startswith("Node 1 found the file damaged at 2001-09-")
    assert kept == "  What it replaced is in kept.txt."


def test_a_pass_does_not_hide_a_repair():
    passed = make_report(PASSED, replace(PASSED, rule="copies"), repairs=REPAIRS, is_brief=True)
    assert passed.page[-1] == "But a copy of the file was changed and then repaired (see above)."


def test_a_terminal_counts_rounds_where_a_pipe_counts_bytes():
    coverage = Coverage(9, 99, "byte", on_terminal=Coverage(1, 2, "round"))
    report = make_report(Verdict("agreement", Status.NOT_CHECKED, "", "journals", coverage=coverage))
    assert "9 of 99 bytes" in report.sentence
    assert "1 of 2 rounds" in replace(report, is_brief=True).sentence
