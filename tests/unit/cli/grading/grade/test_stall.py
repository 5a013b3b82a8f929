"""A run without progress is described by what was seen, and only a silence that nothing explains suggests a deadlock."""

import json
from dataclasses import replace

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.grade_builders import SECOND, make_trial, round_bytes, sent_message
from votesync_cli.evidence.votelog.activity import PeerMessage
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.grading.grade.card import CONTRACT, ScenarioResult, ScoreCard
from votesync_cli.grading.grade.card_output import CardOutput
from votesync_cli.grading.grade.contract import ContractResult
from votesync_cli.grading.grade.contract_rules import Exchange, judge_exchange, judge_missing_block
from votesync_cli.grading.grade.judge import Grade, PromiseGrade, judge_trial
from votesync_cli.grading.grade.promises import PROMISES
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.stall import MAX_MESSAGES, PeerLog, Stall
from votesync_cli.grading.grade.trial import PhaseOutcome, ReaderViolation, TrialFault
from votesync_cli.sections.reader import CriticalSection


def peer_message(seconds, source, target, kind, fate=""):
    moment = int(seconds * SECOND)
    return PeerMessage(moment, moment, source, target, kind, f"{kind} 1", 9, fate)


REQUESTS = (peer_message(0.1, 0, 1, "request"), peer_message(0.2, 1, 0, "request"))
HEARTBEATS = tuple(peer_message(tenth / 10, 0, 1, "ping") for tenth in range(3, 100))
STALL = Stall({0, 1}, 0, 10 * SECOND, 10.0, PeerLog(REQUESTS))


def stalled_trial(directory, proves="answered", **changes):
    messages = [replace(sent_message(f"c{node}", 1, 0.0, node=node), awaited_nodes={node}) for node in (0, 1)]
    awaited = PhaseOutcome(proves, 2, 10 * SECOND, 10.0, (("c0", 1), ("c1", 1)))
    trial = replace(make_trial(directory, b"", *messages), phase_outcomes=(awaited,), peer_log=STALL.log, peer_messages=2)
    return replace(trial, changes_seen=0, **changes)


def judge(trial, promise="answered"):
    return next(finding for finding in judge_trial(trial) if finding.promise == promise)


def text_of(failure_report):
    return "\n".join(f"{kind}: {text}" for kind, text in failure_report.lines)


def test_a_deadlock_is_shown_with_the_last_messages_the_silence_and_the_waiting_nodes(tmp_path):
    too_late = peer_message(10.5, 0, 1, "sent when the clients had left")
    shown = judge(stalled_trial(tmp_path, peer_log=PeerLog((*REQUESTS, too_late)))).counterexample
    assert text_of(shown).splitlines()[1:5] == [
        "message: 0.10 s  node 0 to node 1: request 1",
        "message: 0.20 s  node 1 to node 0: request 1",
        "silence: 0.20 s  from here on, the nodes sent each other nothing for 9.8 s",
        "waiting: 10.00 s  nodes 0 and 1 each have an unanswered client",
    ]
    assert shown.suggests_deadlock
    assert "looks like a deadlock" in shown.hint
    assert "use --timeout" not in shown.hint


@pytest.mark.parametrize(
    ("changes", "seen"),
    [
        ({"peer_log": PeerLog((*REQUESTS, *HEARTBEATS))}, "did not fall silent"),
        ({"peer_log": PeerLog(REQUESTS, is_complete=False)}, "the last ones are unknown"),
        ({"peer_log": PeerLog()}, "no message has passed"),
        ({"peer_log": None}, "an unanswered client"),
        ({"proves": "minority"}, "nothing for 9.8 s"),
        ({"hint": "The links dropped 1."}, "nothing for 9.8 s"),
        ({"outputs": {1: NodeOutput(("KeyError: 'x'",), 1)}}, "nothing for 9.8 s"),
    ],
)
def test_no_deadlock_is_claimed_without_a_silence_or_if_something_else_explains_it(tmp_path, changes, seen):
    shown = judge(stalled_trial(tmp_path, **changes), changes.get("proves", "answered")).counterexample
    assert seen in text_of(shown)
    assert "nodes 0 and 1 each have an unanswered client" in text_of(shown)
    assert (shown.suggests_deadlock, "deadlock" in shown.hint) == (False, False)
    assert ("use --timeout" in shown.hint) == ("peer_log" in changes), "more time is of no use to silent nodes"


@pytest.mark.parametrize(
    ("command", "ended", "is_rejected", "waiting"),
    [
        pytest.param("kill", None, False, "node 0 has", id="node 1 is dead"),
        pytest.param("kill", 1, False, "nodes 0 and 1 each have", id="node 1 was killed and runs again"),
        pytest.param("pause", None, False, "nodes 0 and 1 each have", id="node 1 is paused"),
        pytest.param("pause", 1, True, "node 0 has", id="node 1 has rejected its message"),
    ],
)
def test_nobody_waits_for_a_node_that_is_dead_or_has_refused(tmp_path, command, ended, is_rejected, waiting):
    trial = stalled_trial(tmp_path, faults=(TrialFault(command, "", 0, ended, victims=(1,)),))
    trial.messages[1].is_rejected = is_rejected
    assert f"{waiting} an unanswered client" in text_of(judge(trial).counterexample)


def test_heartbeats_do_not_displace_the_other_messages():
    steps = replace(STALL, log=PeerLog((*REQUESTS, *HEARTBEATS))).list_steps()
    assert [step.text.partition(": ")[2] for step in steps if step.kind == "message"] == ["request 1", "request 1", "ping 1"]


def test_quoted_messages_are_few_short_and_harmless_to_a_terminal():
    wild = peer_message(0.5, 0, 1, "\x1b[2J\n" + "x" * 900, "dropped")
    *_, last = quoted = [step.text for step in replace(STALL, log=PeerLog((wild,) * 50)).list_steps() if step.kind == "message"]
    assert len(quoted) == MAX_MESSAGES
    assert last == "node 0 to node 1 (dropped): \\x1b[2J\\n" + "x" * 75 + "…"


def test_the_log_is_incomplete_only_if_its_end_was_left_out():
    fields = {"message": 1, "from": 0, "to": 1, "sent": 7, "arrives": [7], "size": 2, "text": "ok"}
    message = json.dumps({"ts": 5.5, "mono": 7, **fields}, separators=(",", ":"))
    gap = '{"ts":6.5,"mono":9,"unrecorded":3}'
    log = PeerLog.parse([gap, "something else", message], clock_offset=-SECOND)
    assert ([(item.t, item.content) for item in log.messages], log.is_complete) == ([(4_500_000, "ok")], True)
    assert not PeerLog.parse([message, gap]).is_complete


@pytest.mark.parametrize("sections", [(), (CriticalSection(10, 20, 0),)])
def test_nodes_that_never_got_to_enter_are_not_told_to_print_enter(tmp_path, sections):
    assert "stopped making progress" in judge(stalled_trial(tmp_path, sections=sections), "one-writer").reason


TWO_SECTIONS = (CriticalSection(10, 20, 0), CriticalSection(30, 40, 1))


@pytest.mark.parametrize("sections", [(), TWO_SECTIONS], ids=["at-once", "later"])
def test_a_deadlock_in_a_contest_puts_one_writer_in_doubt_whenever_it_comes(tmp_path, sections):
    finding = judge(stalled_trial(tmp_path, sections=sections, is_contest=True), "one-writer")
    assert (finding.grade, finding.is_in_doubt) == ("not exercised", True)
    assert "when all of them wanted to write" in finding.reason


def test_a_lock_that_stops_for_another_reason_than_a_contest_keeps_one_writer(tmp_path):
    assert judge(stalled_trial(tmp_path, sections=TWO_SECTIONS), "one-writer").grade == "kept"


@pytest.mark.parametrize(("missing", "grade"), [(["c0", "c1"], "not exercised"), (["c0"], "kept")])
def test_nodes_that_answer_first_have_stalled_in_a_contest_only_if_all_have_stopped_writing(tmp_path, missing, grade):
    messages = [sent_message(f"c{node}", 1, 0.0, 0.01, node=node) for node in (0, 1)]
    awaited = PhaseOutcome("answered", 2, 10 * SECOND, 10.0, tuple((session, 1) for session in missing), has_all_answers=True)
    trial = replace(make_trial(tmp_path, b"", *messages), phase_outcomes=(awaited,), sections=TWO_SECTIONS, is_contest=True)
    assert judge(trial, "one-writer").grade == grade


def test_nodes_that_reject_a_message_in_a_contest_have_not_stalled(tmp_path):
    trial = stalled_trial(tmp_path, sections=TWO_SECTIONS, is_contest=True)
    rejected = tuple(replace(message, is_rejected=True) for message in trial.messages)
    assert judge(replace(trial, messages=rejected), "one-writer").grade == "kept"


@pytest.mark.parametrize("is_contest", [False, True])
def test_nodes_that_wrote_without_entering_are_told_to_print_enter(tmp_path, is_contest):
    blocks = make_trial(tmp_path, round_bytes(sent_message("c0", 1, 0.0))).blocks
    assert "needs ENTER" in judge(stalled_trial(tmp_path, blocks=blocks, is_contest=is_contest), "one-writer").reason


def test_nodes_that_answer_first_and_then_deadlock_are_shown_in_the_same_way(tmp_path):
    messages = [sent_message(f"c{node}", 1, 0.0, 0.01, node=node) for node in (0, 1)]
    awaited = PhaseOutcome("answered", 2, 10 * SECOND, 10.0, (("c0", 1), ("c1", 1)), has_all_answers=True)
    trial = replace(make_trial(tmp_path, b"", *messages), phase_outcomes=(awaited,), peer_log=STALL.log)
    shown = judge(trial, "no-loss").counterexample
    assert "nodes 0 and 1 each have acknowledged a message that is not in the file" in text_of(shown)
    assert shown.suggests_deadlock
    for other_cause in (
        {"peer_log": PeerLog((*REQUESTS, *HEARTBEATS))},
        {"hint": "The links dropped 1."},
        {"outputs": {1: NodeOutput(("KeyError: 'x'",), 1)}},
        {"phase_outcomes": (replace(awaited, proves="minority"),)},
        {"phase_outcomes": (replace(awaited, has_all_answers=False),)},
    ):
        assert not judge(replace(trial, **other_cause), "no-loss").counterexample.suggests_deadlock, other_cause
    with_junk = replace(trial, report=make_trial(tmp_path, b"junk\n", *messages).report)
    assert not judge(with_junk, "order").counterexample.suggests_deadlock


@pytest.mark.parametrize("protocol", ["json", "text"])
def test_nodes_that_skip_a_message_and_write_the_next_one_have_not_stalled(tmp_path, protocol):
    messages = [sent_message("c0", seq, seq / 10, seq / 10 + 0.01) for seq in (1, 2, 3)]
    awaited = PhaseOutcome("answered", 3, 10 * SECOND, 10.0, (("c0", 1), ("c0", 3)), has_all_answers=True)
    trial = make_trial(tmp_path, round_bytes(messages[1]), *messages)
    findings = judge_trial(replace(trial, phase_outcomes=(awaited,), peer_log=STALL.log, protocol=protocol))
    broken = ScenarioResult("any-text", 1, findings).broken
    assert "no-loss" in broken
    for shown in broken.values():
        assert (shown.suggests_deadlock, shown.hint, "silence" in text_of(shown)) == (False, "", False)


def test_a_killed_node_is_not_waiting_and_a_slow_kill_shows_when_it_was_complete(tmp_path):
    kill = TrialFault("kill", "kill 0", 0, victims=(0,), applied=4 * SECOND)
    shown = text_of(judge(stalled_trial(tmp_path, "minority", faults=(kill,)), "minority").counterexample)
    for line in "0.00 s  kill 0: requested", "4.00 s  kill 0: in effect by now", "s  node 1 has an unanswered client":
        assert line in shown


def test_the_card_notes_a_possible_deadlock(tmp_path):
    runs = [ScenarioResult("equal-times", seed, judge_trial(stalled_trial(tmp_path))) for seed in (1, 2)]
    (note,) = ScoreCard(GradeSetup("node"), tuple(runs)).all_notes
    assert note.startswith("Possible deadlock in equal-times:")


def test_a_deadlock_in_the_check_of_the_contract_is_called_one():
    shown = judge_exchange(Exchange(0, "`append`", b"{}\n", {"ok": True}), {0: NodeOutput()}, STALL).failure_report
    assert "node 1 to node 0: request 1" in text_of(shown)
    findings = [PromiseGrade(promise, Grade.NOT_EXERCISED) for promise in PROMISES if promise != "answered"]
    run = ScenarioResult(CONTRACT, 1, (PromiseGrade("answered", Grade.BROKEN, shown), *findings))
    assert "seems to deadlock" in CardOutput(ScoreCard(GradeSetup("node"), (run,), (shown,))).sentence


def test_a_message_that_is_never_written_behind_right_ones_is_lost_and_not_malformed():
    file = round_bytes(sent_message("c0", 1, 0.0))
    breach = judge_missing_block(sent_message("c1", 1, 0.0), 1, file, {}, replace(STALL, nodes={1}, has_answers=True))
    assert breach.promise == "no-loss"
    assert "deadlock" in breach.failure_report.hint
    assert "node 1 has acknowledged a message that is not in the file" in text_of(breach.failure_report)


@pytest.mark.parametrize(
    ("is_stuck", "cut", "grade"),
    [(True, len(SEPARATOR), "kept"), (False, len(SEPARATOR), "BROKEN"), (True, len(SEPARATOR) + 3, "BROKEN")],
    ids=["waiting", "finished", "half a line"],
)
def test_a_round_that_the_nodes_are_still_waiting_to_end_does_not_break_the_order(tmp_path, is_stuck, cut, grade):
    written = [sent_message("c0", 1, 0.0, 0.1), sent_message("c1", 1, 0.0, 0.1)]
    data = b"".join(map(round_bytes, written))[:-cut]
    awaited = PhaseOutcome("minority", 3, 10 * SECOND, 10.0, (("c2", 1),) if is_stuck else ())
    trial = make_trial(tmp_path, data, *written, sent_message("c2", 1, 0.0))
    assert judge(replace(trial, phase_outcomes=(awaited,)), "order").grade == grade


@pytest.mark.parametrize("is_rejected", [False, True])
def test_a_request_that_needs_several_reads_is_shown_with_that_rule_and_not_as_a_deadlock(tmp_path, is_rejected):
    trial = stalled_trial(tmp_path)
    short, long = trial.messages
    long = replace(long, needs_several_reads=True, is_rejected=is_rejected)
    shown = judge(replace(trial, messages=(short, long))).counterexample
    assert (shown.subject, shown.suggests_deadlock) == ("c1:1", False)
    assert "Read up to the newline" in shown.hint


def test_an_overlap_is_shown_with_the_last_messages_of_its_two_nodes(tmp_path):
    with_a_third = [peer_message(0.3 + kind / 100, 2, 0, f"kind{kind}") for kind in range(2 * MAX_MESSAGES)]
    unrelated = (peer_message(0.9, 2, 3, "elsewhere"), peer_message(1.2, 0, 1, "later"))
    sections = (CriticalSection(SECOND, 2 * SECOND, 0), CriticalSection(SECOND + 1, 2 * SECOND, 1))
    trial = stalled_trial(tmp_path, sections=sections, peer_log=PeerLog((*REQUESTS, *with_a_third, *unrelated)))
    shown = text_of(judge(trial, "one-writer").counterexample).splitlines()
    assert shown[:2] == ["message: 0.100000 s  node 0 to node 1: request 1", "message: 0.200000 s  node 1 to node 0: request 1"]
    assert [line.partition(":")[0] for line in shown[2:-1]] == ["message"] * MAX_MESSAGES + ["enter"] * 2 + ["leave"] * 2
    assert "node 2 to node 0: kind19" in shown[MAX_MESSAGES + 1]


BUSY = PeerLog((*REQUESTS, *HEARTBEATS))


@pytest.mark.parametrize(
    ("changes", "is_played_again"),
    [
        pytest.param({}, True, id="the first election does not end"),
        pytest.param({"faults": (TrialFault("delay", "delay all", 0),)}, True, id="nor does it over slow links"),
        pytest.param({"peer_log": STALL.log}, False, id="a silent deadlock"),
        pytest.param({"peer_log": PeerLog()}, False, id="the nodes never talk"),
        pytest.param({"sections": (CriticalSection(1, 2, 0),)}, False, id="a token circles past a waiting node"),
        pytest.param({"hint": "The links dropped 1."}, False, id="a lost message"),
        pytest.param({"outputs": {1: NodeOutput(("KeyError: 'x'",), 1)}}, False, id="a crash"),
        pytest.param({"reader_violations": (ReaderViolation("prefix", "cut off"),)}, False, id="the file is damaged too"),
    ],
)
def test_only_a_run_that_a_slow_election_explains_is_played_again(tmp_path, changes, is_played_again):
    trial = stalled_trial(tmp_path, **{"peer_log": BUSY, **changes})
    assert ScenarioResult("all-at-once", 1, judge_trial(trial)).is_unsettled() == is_played_again


@pytest.mark.parametrize(
    ("killed_at", "is_unsettled"),
    [pytest.param(1, False, id="the kill stops the answers"), pytest.param(9, True, id="they had stopped long before")],
)
def test_answers_that_stop_at_a_fault_count_at_once(tmp_path, killed_at, is_unsettled):
    trial = stalled_trial(tmp_path, "minority", peer_log=BUSY, faults=(TrialFault("kill", "kill 2", killed_at * SECOND),))
    trial = replace(trial, messages=(*trial.messages, sent_message("c2", 1, 0.0, 0.9)))
    assert judge(trial, "minority").counterexample.is_unsettled == is_unsettled


@pytest.mark.parametrize(("log", "is_unsettled"), [(BUSY, True), (STALL.log, False)], ids=["an election", "a deadlock"])
def test_the_contract_is_checked_again_after_a_slow_election(log, is_unsettled):
    exchange = Exchange(0, "`hello`", b"{}\n", {"ok": True}, reply=b'{"ok":false,"retry":true}')
    breach = judge_exchange(exchange, {0: NodeOutput()}, replace(STALL, log=log))
    assert ContractResult(GradeSetup("node"), (breach,)).is_unsettled() == is_unsettled
