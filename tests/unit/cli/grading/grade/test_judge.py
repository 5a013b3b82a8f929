"""What one run says of each promise: kept only where it could have been broken, and broken with the lines that show it."""

from dataclasses import replace

import pytest

from tests.support.grade_builders import SECOND, make_trial, resend, round_bytes, sent_message
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.grading.grade import promises as named
from votesync_cli.grading.grade.failure_report import describe_change
from votesync_cli.grading.grade.judge import Grade, find_wrong_last_seq, judge_trial
from votesync_cli.grading.grade.trial import (
    PhaseOutcome,
    ReaderViolation,
    Reply,
    SplitWriting,
    Trial,
    TrialFault,
    TrialMessage,
    WrongLastSeq,
)
from votesync_cli.sections.reader import CriticalSection

FIRST, SECOND_ONE = sent_message("c0", 1, 0.0, 0.1), sent_message("c1", 1, 0.2, 0.3, node=1)
GOOD = round_bytes(FIRST) + round_bytes(SECOND_ONE, node=1)


def grades(run):
    return {finding.promise: finding.grade for finding in judge_trial(run)}


def broken(run, promise):
    shown = next(finding.counterexample for finding in judge_trial(run) if finding.promise == promise)
    assert shown is not None, f"{promise} is not broken"
    return shown


def lines_of(shown):
    return [f"{kind}: {text}" for kind, text in shown.lines]


def test_what_could_not_be_broken_is_not_exercised(tmp_path):
    by_promise = grades(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE))
    kept = {named.NO_LOSS, named.NO_INVENTION, named.ORDER, named.REAL_TIME, named.PREFIX}
    assert {promise for promise, grade in by_promise.items() if grade is Grade.KEPT} == kept
    assert {grade for promise, grade in by_promise.items() if promise not in kept} == {Grade.NOT_EXERCISED}


def test_without_any_answer_nothing_is_kept(tmp_path):
    by_promise = grades(replace(make_trial(tmp_path, b"", sent_message("c0", 1, 0.0)), changes_seen=0))
    assert set(by_promise.values()) == {Grade.NOT_EXERCISED}


def test_a_message_that_was_answered_and_is_not_there_is_shown_with_its_fault(tmp_path):
    run = make_trial(tmp_path, round_bytes(SECOND_ONE, node=1), FIRST, SECOND_ONE)
    faults = (TrialFault("kill", "Killed node 0", SECOND // 20), TrialFault("kill", "Killed node 1", 5 * SECOND))
    shown = broken(replace(run, faults=faults), named.NO_LOSS)
    assert "acknowledged but is not in the file" in shown.what
    assert lines_of(shown) == [
        'sent: 0.00 s  client c0 to node 0, message 1: "1", time 1001',
        "fault: 0.05 s  Killed node 0",
        "answered: 0.10 s  node 0 says that message 1 is in the file",
        "file: no block for message 1 of client c0",
        "expected: the message is in the file when it is acknowledged, and stays there",
        "verify: The file violates no-loss (1 message in 1 round).",
    ]


def test_a_second_copy_is_shown_with_both_places(tmp_path):
    twice = resend(FIRST, 0.05, node=1)
    shown = broken(make_trial(tmp_path, GOOD + round_bytes(FIRST, node=1), twice, SECOND_ONE), named.NO_DUPLICATE)
    assert [line for line in lines_of(shown) if line.startswith("line")] == [
        "line 1: Container 0 ",
        "line 2: Mensagem: client c0 time: 1001 - message: 1",
        "line 7: Container 1 ",
        "line 8: Mensagem: client c0 time: 1001 - message: 1",
    ]


def test_a_message_that_was_sent_again_and_stands_there_once_proves_that_nothing_is_doubled(tmp_path):
    assert grades(make_trial(tmp_path, GOOD, resend(FIRST, 0.05, node=1), SECOND_ONE))[named.NO_DUPLICATE] is Grade.KEPT


def test_a_block_of_another_form_is_shown_with_the_right_form(tmp_path):
    shown = broken(make_trial(tmp_path, b"Container 0 \nMensagem: 1\n" + b"#" * 56 + b"\n", FIRST), named.ORDER)
    assert "`client <session> time: <time> - message: <text>`" in shown.what
    assert "line 2: Mensagem: 1" in lines_of(shown)


def test_a_block_of_a_client_that_does_not_exist_is_invented(tmp_path):
    run = make_trial(tmp_path, GOOD + round_bytes(sent_message("c7", 1, 0.0)), FIRST, SECOND_ONE)
    assert "names client c7" in broken(run, named.NO_INVENTION).what
    assert grades(run)[named.NO_LOSS] is not Grade.BROKEN


def test_a_missing_answer_breaks_the_promise_that_it_would_have_proven(tmp_path):
    lost = sent_message("c0", 1, 0.0)
    run = replace(
        make_trial(tmp_path, GOOD, lost, SECOND_ONE),
        faults=(TrialFault("kill", "Killed node 2", 0),),
        phase_outcomes=(PhaseOutcome(named.MINORITY, 2, 10 * SECOND, 10.0, (("c0", 1),)),),
    )
    assert broken(run, named.MINORITY).what == "message 1 of client c0 got no answer within 10 s"
    assert lines_of(broken(run, named.MINORITY))[-2:] == [
        "line 2: Mensagem: client c0 time: 1001 - message: 1",
        'expected: {"ok":true,"session":"c0","seq":1}',
    ]
    assert "waiting for the one that has failed" in broken(run, named.MINORITY).hint
    assert grades(run)[named.ANSWERED] is Grade.NOT_EXERCISED


def lose_first_message(directory, proves, **changes):
    awaited = PhaseOutcome(proves, 2, 10 * SECOND, 10.0, (("c0", 1),), has_all_answers=True)
    run = make_trial(directory, round_bytes(SECOND_ONE, node=1), FIRST, SECOND_ONE)
    return replace(run, phase_outcomes=(awaited,), **changes)


@pytest.mark.parametrize("proves", named.WAITING_HINTS)
def test_a_lost_message_is_reported_only_as_a_loss(tmp_path, proves):
    findings = {finding.promise: finding for finding in judge_trial(lose_first_message(tmp_path, proves))}
    assert [promise for promise in findings if findings[promise].grade is Grade.BROKEN] == [named.NO_LOSS]
    assert findings[named.NO_LOSS].counterexample.hint == ""
    expected = (Grade.KEPT, False) if proves == named.ANSWERED else (Grade.NOT_EXERCISED, True)
    assert (findings[proves].grade, findings[proves].is_in_doubt) == expected


@pytest.mark.parametrize(("proves", "grade"), [(named.ANSWERED, Grade.KEPT), (named.MINORITY, Grade.BROKEN)])
def test_nodes_that_answer_but_write_for_no_client_any_more_may_be_waiting(tmp_path, proves, grade):
    awaited = PhaseOutcome(proves, 2, 10 * SECOND, 10.0, (("c0", 1), ("c1", 1)), has_all_answers=True)
    run = replace(make_trial(tmp_path, b"", FIRST, SECOND_ONE), phase_outcomes=(awaited,))
    assert "waiting for each other" in broken(run, named.NO_LOSS).hint
    assert grades(run)[proves] is grade


def test_a_node_that_said_committed_may_still_be_waiting_unless_the_file_was_overwritten(tmp_path):
    run = lose_first_message(tmp_path, named.ANSWERED, protocol="text")
    assert broken(run, named.ANSWERED).what == "message 1 of client c0 was accepted, but not written within 10 s"
    overwritten = replace(run, reader_violations=(ReaderViolation(named.PREFIX, "3 bytes are gone"),))
    assert grades(overwritten)[named.ANSWERED] is Grade.KEPT


def test_a_low_last_seq_breaks_the_contract_only_if_no_message_is_lost(tmp_path):
    wrong = WrongLastSeq(1, "c0", b'{"ok":true,"session":"c0","last_seq":0}', 1)
    assert find_wrong_last_seq(replace(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE), wrong_last_seqs=(wrong,))) == wrong
    assert find_wrong_last_seq(lose_first_message(tmp_path, named.RECOVERY, wrong_last_seqs=(wrong,))) is None


def test_what_a_node_answered_instead_is_shown(tmp_path):
    strange = replace(sent_message("c0", 1, 0.0), replies=[Reply(SECOND, 0, '{"ok": true}')])
    run = replace(
        make_trial(tmp_path, b"", strange), phase_outcomes=(PhaseOutcome(named.ANSWERED, 1, 2 * SECOND, 10.0, (("c0", 1),)),)
    )
    assert broken(run, named.ANSWERED).what == "message 1 of client c0 was not acknowledged"
    assert 'answered: 1.00 s  node 0: {"ok": true}' in lines_of(broken(run, named.ANSWERED))


def test_a_fault_that_hit_nothing_proves_nothing(tmp_path):
    awaited = (PhaseOutcome(named.MINORITY, 2, SECOND, 10.0),)
    for hit, grade in ((True, Grade.KEPT), (False, Grade.NOT_EXERCISED)):
        run = replace(
            make_trial(tmp_path, GOOD, FIRST, SECOND_ONE),
            faults=(TrialFault("cut", "", 0, had_effect=hit),),
            phase_outcomes=awaited,
        )
        assert grades(run)[named.MINORITY] is grade


def test_a_run_whose_fault_had_no_effect_keeps_nothing_but_can_break_a_promise(tmp_path):
    run = replace(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE), no_effect="nothing was dropped")
    assert set(grades(run).values()) == {Grade.NOT_EXERCISED}
    shrunk = replace(run, reader_violations=(ReaderViolation(named.PREFIX, "3 bytes are gone"),))
    assert grades(shrunk)[named.PREFIX] is Grade.BROKEN


def test_an_overwritten_block_is_shown_with_its_replacement_and_the_nodes_of_both(tmp_path):
    rival = sent_message("c2", 1, 0.4, 0.5, node=2)
    final = round_bytes(FIRST) + round_bytes(rival, node=2)
    run = make_trial(tmp_path, final, FIRST, SECOND_ONE, rival)
    shown = broken(replace(run, reader_violations=(describe_change(GOOD, final, SECOND),)), named.PREFIX)
    assert shown.what == (
        "line 4 of the file, which readers had seen, was overwritten: a block of node 1 was replaced by a block of node 2"
    )
    assert lines_of(shown)[:8] == [
        'sent: 0.20 s  client c1 to node 1, message 1: "1", time 1001',
        "answered: 0.30 s  node 1 says that message 1 is in the file",
        'sent: 0.40 s  client c2 to node 2, message 1: "1", time 1001',
        "answered: 0.50 s  node 2 says that message 1 is in the file",
        "before: line 4: Container 1 ",
        "before: line 5: Mensagem: client c1 time: 1001 - message: 1",
        "after: line 4: Container 2 ",
        "after: line 5: Mensagem: client c2 time: 1001 - message: 1",
    ]


def test_a_change_of_any_byte_is_quoted_in_both_versions():
    for offset in range(len(GOOD)):
        number = GOOD.count(b"\n", 0, offset) + 1
        overwritten = describe_change(GOOD, GOOD[:offset] + b"\xff" + GOOD[offset + 1 :], 0)
        cut = describe_change(GOOD, GOOD[:offset], 0)
        for change, verb in (overwritten, "overwritten"), (cut, "cut off"):
            assert change.what.startswith(f"line {number} of the file, which readers had seen, was {verb}")
            before = change.versions["before"]
            assert before.text.split("\n")[number - before.line] == GOOD.decode().split("\n")[number - 1]
        assert "\\xff" in overwritten.versions["after"].text
        assert all(before.text.startswith(place.text) for place in cut.versions.values())


def test_an_answer_that_came_too_early_is_a_loss_that_was_lucky(tmp_path):
    sight = ReaderViolation(named.NO_LOSS, "message 1 of client c0 was answered before it was in the file", ("c0", 1))
    shown = broken(replace(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE), reader_violations=(sight,)), named.NO_LOSS)
    assert shown.what == sight.what
    assert any(line.startswith("answered: 0.10 s") for line in lines_of(shown))


def test_nodes_that_do_not_start_answer_nobody():
    run = Trial(problem="Node 0 ended with exit code 1", outputs={0: NodeOutput(("NameError: name 'sys' is not defined",), 1)})
    assert lines_of(broken(run, named.ANSWERED)) == ["node 0: NameError: name 'sys' is not defined"]
    assert set(grades(run).values()) == {Grade.BROKEN, Grade.NOT_EXERCISED}


def test_a_missing_answer_is_shown_with_the_error_of_another_node(tmp_path):
    outputs = {0: NodeOutput(("waiting for node 2",)), 1: NodeOutput(("idle",)), 2: NodeOutput(("KeyError: 'x'",), 1)}
    awaited = (PhaseOutcome(named.ANSWERED, 1, SECOND, 10.0, (("c0", 1),)),)
    shown = broken(
        replace(make_trial(tmp_path, b"", sent_message("c0", 1, 0.0)), phase_outcomes=awaited, outputs=outputs), named.ANSWERED
    )
    assert shown.what == "message 1 of client c0 got no answer within 10 s; node 2 exited with code 1 after KeyError: 'x'"
    assert lines_of(shown)[-2:] == ["node 0: at the end  waiting for node 2", "node 2: KeyError: 'x'"]


def test_a_message_that_could_not_even_be_sent_has_no_answer(tmp_path):
    unsent = TrialMessage("c0", 1, 7, "1", silences=[Reply(SECOND, 0, "refused the connection")])
    awaited = (PhaseOutcome(named.ANSWERED, 1, 2 * SECOND, 10.0, (("c0", 1),)),)
    shown = broken(replace(make_trial(tmp_path, b""), messages=(unsent,), phase_outcomes=awaited), named.ANSWERED)
    assert lines_of(shown)[0] == "no answer: 0.00 s  node 0 refused the connection"


def test_printed_critical_sections_decide_whether_one_node_writes_at_a_time(tmp_path):
    run = make_trial(tmp_path, GOOD, FIRST, SECOND_ONE)
    assert (
        grades(replace(run, sections=(CriticalSection(10, 20, 0), CriticalSection(20, 30, 1))))[named.ONE_WRITER] is Grade.KEPT
    )
    assert (
        grades(replace(run, sections=(CriticalSection(10, 20, 0), CriticalSection(20, 30, 0))))[named.ONE_WRITER]
        is Grade.NOT_EXERCISED
    )
    assert (
        grades(replace(run, sections=(CriticalSection(10, 10, 0), CriticalSection(10, 10, 1))))[named.ONE_WRITER]
        is Grade.NOT_EXERCISED
    )
    shown = broken(replace(run, sections=(CriticalSection(10, 25, 1), CriticalSection(20, 30, 0))), named.ONE_WRITER)
    assert shown.what == "node 0 entered the critical section while node 1 was in it"
    assert shown.subject == "c0:1"
    assert lines_of(shown)[:3] == ["enter: 0.000010 s  node 1", "enter: 0.000020 s  node 0", "leave: 0.000025 s  node 1"]


def test_nodes_that_never_talk_have_not_shown_that_they_survive_a_failure(tmp_path):
    faults = (TrialFault("kill", "kill 2", 0),)
    run = replace(
        make_trial(tmp_path, GOOD, FIRST, SECOND_ONE),
        faults=faults,
        phase_outcomes=(PhaseOutcome(named.MINORITY, 2, SECOND, 10.0),),
    )
    assert grades(replace(run, peer_messages=3))[named.MINORITY] is Grade.KEPT
    assert grades(replace(run, peer_messages=0))[named.MINORITY] is Grade.NOT_EXERCISED


def test_committed_may_come_before_the_write_but_the_message_has_to_follow(tmp_path):
    early = (ReaderViolation(named.NO_LOSS, "answered before it was in the file", ("c0", 1)),)
    swapped = make_trial(
        tmp_path, round_bytes(SECOND_ONE, node=1) + round_bytes(FIRST), resend(FIRST, 0.05, node=0), SECOND_ONE
    )
    by_promise = grades(replace(swapped, reader_violations=early, protocol="text"))
    assert [by_promise[promise] for promise in (named.NO_LOSS, named.REAL_TIME, named.NO_DUPLICATE)] == [
        Grade.KEPT,
        Grade.NOT_EXERCISED,
        Grade.NOT_EXERCISED,
    ]
    lost = make_trial(tmp_path, round_bytes(SECOND_ONE, node=1), FIRST, SECOND_ONE)
    assert grades(replace(lost, reader_violations=early, protocol="text"))[named.NO_LOSS] is Grade.BROKEN


def test_a_block_of_a_node_that_does_not_exist_is_invented(tmp_path):
    far = sent_message("c1", 1, 0.2, 0.3, node=3)
    run = make_trial(tmp_path, round_bytes(FIRST) + round_bytes(far, node=3), FIRST, far)
    assert "node 3, which does not exist" in broken(run, named.NO_INVENTION).what
    assert grades(replace(run, nodes=4))[named.NO_INVENTION] is Grade.KEPT


def one_writer(run, **changes):
    return next(finding for finding in judge_trial(replace(run, **changes)) if finding.promise == named.ONE_WRITER)


@pytest.mark.parametrize(
    ("sections", "lines", "reason"),
    [
        ([], (), "needs ENTER and LEAVE lines"),
        ([], ("ENTER",), "no Unix time. A node printed `ENTER`"),
        ([(1, 2, 0), (3, 4, 0)], (), "only one node"),
        ([(1, 1, 0, False), (3, 3, 1, False)], (), "no LEAVE"),
        ([(1, 1, 0), (3, 3, 1)], (), "the same time"),
    ],
)
def test_the_true_reason_is_given_why_no_sections_could_overlap(tmp_path, sections, lines, reason):
    run = replace(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE), peer_messages=5, outputs={0: NodeOutput(lines)})
    finding = one_writer(run, sections=tuple(CriticalSection(*section) for section in sections))
    assert (finding.grade, finding.is_in_doubt) == (Grade.NOT_EXERCISED, False)
    assert reason in finding.reason


SHORT = (CriticalSection(10, 20, 0), CriticalSection(30, 40, 1))
HELD = (*SHORT, CriticalSection(50, SECOND // 5, 0))
SPLIT = SplitWriting(0, SECOND)


@pytest.mark.parametrize(
    ("sections", "split", "reason"),
    [
        ((), SPLIT, "needs ENTER and LEAVE"),
        (SHORT, SPLIT, "no node could be held"),
        (HELD, replace(SPLIT, began=60), "no node could be held"),
        (HELD, SPLIT, "With --engine docker"),
        (HELD, replace(SPLIT, cut_problem="Could not cut."), "Could not cut"),
        (HELD, replace(SPLIT, is_network_cut=True), "although their network was cut"),
    ],
)
def test_writing_on_both_sides_of_a_partition_raises_a_doubt(tmp_path, sections, split, reason):
    finding = one_writer(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE), sections=sections, splits=(split,))
    assert (finding.grade, finding.is_in_doubt) == (Grade.NOT_EXERCISED, True)
    assert reason in finding.reason


def test_an_overlap_or_a_cut_network_settles_the_doubt(tmp_path):
    run = make_trial(tmp_path, GOOD, FIRST, SECOND_ONE)
    assert one_writer(run, sections=(*HELD, CriticalSection(60, 70, 1)), splits=(SPLIT,)).grade is Grade.BROKEN
    stopped = replace(SPLIT, is_network_cut=True, has_stopped=True)
    assert one_writer(run, sections=SHORT, splits=(stopped,)).grade is Grade.KEPT


def test_sections_of_nodes_that_never_talk_do_not_show_that_messages_keep_them_apart(tmp_path):
    run = replace(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE), sections=SHORT)
    assert one_writer(run, peer_messages=4).grade is Grade.KEPT
    silent = one_writer(run, peer_messages=0)
    assert (silent.grade, silent.is_in_doubt) == (Grade.NOT_EXERCISED, False)
    assert "not by a file lock" in silent.reason
    stopped = replace(SPLIT, is_network_cut=True, has_stopped=True)
    assert one_writer(run, peer_messages=0, splits=(stopped,)).grade is Grade.KEPT


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"problem": "node 0 exited"},
        {"no_effect": "nothing was dropped"},
        {"protocol": "text"},
        {"peer_messages": 0},
        {"messages": (), "changes_seen": 0},
        {"report": None},
        {"splits": (SPLIT,)},
    ],
)
def test_whatever_is_not_exercised_has_a_reason_and_nothing_else_has(tmp_path, changes):
    for finding in judge_trial(replace(make_trial(tmp_path, GOOD, FIRST, SECOND_ONE), **changes)):
        assert bool(finding.reason) == (finding.grade is Grade.NOT_EXERCISED), finding


@pytest.mark.parametrize(
    ("entries", "link_delay", "is_in_doubt"),
    [
        ([(0, 0), (5, 1), (10, 2)], 0.04, True),
        ([(0, 0), (5, 1), (10, 2)], 0.0, False),
        ([(0, 0), (41, 1), (82, 2)], 0.04, False),
        ([(0, 0), (5, 0), (50, 1), (55, 1)], 0.04, False),  # a node keeps the lock
        ([(0, 1), (5, 0), (50, 2), (55, 0)], 0.04, True),  # only one node enters too soon
        ([(-20, 0), (-15, 1), (-10, 2), (50, 0)], 0.04, False),  # before the links were slow
    ],
)
def test_nodes_that_take_turns_faster_than_a_message_travels_raise_a_doubt(tmp_path, entries, link_delay, is_in_doubt):
    sections = tuple(CriticalSection(1000 * at, 1000 * at + 100, node) for at, node in entries)
    run = make_trial(tmp_path, GOOD, FIRST, SECOND_ONE)
    finding = one_writer(run, sections=sections, link_delay=link_delay, peer_messages=6)
    assert (finding.is_in_doubt, finding.grade is Grade.KEPT) == (is_in_doubt, not is_in_doubt)
