"""The judge: decides from a run's evidence whether each promise was kept, broken or not exercised. No I/O.

A promise counts as kept only if the run could have broken it: without an answer nothing can be lost, and without a
retry nothing can be written twice. A run whose fault had no effect keeps nothing.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import StrEnum

from node_runtime.protocol.block_parser import find_blocks
from votesync_cli.evidence.votelog.node_output import describe_failure, quote_output
from votesync_cli.grading.grade import promises as named
from votesync_cli.grading.grade.exclusion import (
    NO_PROGRESS_REASON,
    explain_doubt,
    explain_untested_exclusion,
    find_outside_writes,
)
from votesync_cli.grading.grade.failure_report import (
    FailureReport,
    describe_outside_write,
    describe_overlap,
    describe_reader_violation,
    describe_violation,
    expected_answer,
    messages_at,
    session_of,
)
from votesync_cli.grading.grade.stall import EARLY_ANSWER_HINT, MORE_TIME_HINT, Stall
from votesync_cli.grading.grade.trial import PhaseOutcome, Trial, TrialMessage, WrongLastSeq
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.verify.verdict import Status, Verdict, describe_report

TEXT_PROTOCOL_REASON = "the text protocol cannot show it"
STALLED_CONTEST_REASON = "the nodes stopped making progress when all of them wanted to write at once"
WHOLE_LINE_HINT = "This request was long or sent in two parts, so one recv() may not return all of it. Read up to the newline."
_ACCEPTED_MESSAGE_RULE = "an answer counts once the message is in the file"


class Grade(StrEnum):
    """The grade of a promise."""

    KEPT = "kept"
    BROKEN = "BROKEN"
    NOT_EXERCISED = "not exercised"

    @property
    def json_value(self) -> str:
        """The grade as it appears in JSON."""
        return self.lower()


@dataclass(frozen=True, slots=True)
class PromiseGrade:
    """The grade of one promise in one run, with a counterexample if it was broken.

    `reason` says why it was not exercised.
    `is_in_doubt`: the run looks as if it was broken, without proof, so that other runs cannot show that it is kept.
    """

    promise: str
    grade: Grade
    counterexample: FailureReport | None = None
    reason: str = ""
    is_in_doubt: bool = False


def judge_trial(trial: Trial) -> tuple[PromiseGrade, ...]:
    """Return a finding for each promise, in the order of `PROMISES`."""
    return tuple(_judge(trial, promise) for promise in named.PROMISES)


def find_wrong_last_seq(trial: Trial) -> WrongLastSeq | None:
    """Return the first `last_seq` that breaks the contract, if there is one.

    If acknowledged messages are missing, even a node that counts those in the file answers too few. That costs only `no-loss`.
    """
    if not trial.wrong_last_seqs or any(verdict.status is Status.FAIL for verdict in _verdicts(trial, named.NO_LOSS)):
        return None
    return trial.wrong_last_seqs[0]


def _judge(trial: Trial, promise: str) -> PromiseGrade:
    if not _can_express(trial, promise):
        return PromiseGrade(promise, Grade.NOT_EXERCISED, reason=TEXT_PROTOCOL_REASON)
    broken = next(_violations(trial, promise), None)
    if broken is not None:
        return PromiseGrade(promise, Grade.BROKEN, broken)
    if promise == named.ONE_WRITER and (doubt := explain_doubt(trial) or _explain_stalled_contest(trial)):
        return PromiseGrade(promise, Grade.NOT_EXERCISED, reason=doubt, is_in_doubt=True)
    if promise != named.ANSWERED and any(awaited.proves == promise and awaited.late for awaited in trial.phase_outcomes):
        return PromiseGrade(promise, Grade.NOT_EXERCISED, reason="a lost message ended its scenario", is_in_doubt=True)
    reason = _explain_not_exercised(trial, promise)
    return PromiseGrade(promise, Grade.NOT_EXERCISED if reason else Grade.KEPT, reason=reason)


def _can_express(trial: Trial, promise: str) -> bool:
    """In the text protocol, `committed` may only mean "accepted", and then says nothing about the order in the file."""
    answers_early = any(violation.promise == named.NO_LOSS for violation in trial.reader_violations)
    return not (trial.protocol == "text" and promise == named.REAL_TIME and answers_early)


# --- broken ---


def _violations(trial: Trial, promise: str) -> Iterator[FailureReport]:
    """Yield the violations of a promise, the clearest first."""
    if promise == named.ANSWERED and trial.problem:
        yield FailureReport(trial.problem, tuple(quote_output(trial.outputs, trial.outputs)), trial.hint)
    if promise == named.ONE_WRITER:
        if overlaps := find_overlaps(trial.sections):
            yield describe_overlap(trial, overlaps[0], len(overlaps))
        yield from (describe_outside_write(trial, write) for write in find_outside_writes(trial))
    for awaited in trial.phase_outcomes:
        if awaited.proves == promise and not _is_loss(trial, awaited):
            yield from _unanswered(trial, awaited)
    yield from _foreign_blocks(trial, promise)
    yield from _failed_rules(trial, promise)
    for violation in trial.reader_violations:
        if violation.promise == promise and not (trial.protocol == "text" and promise == named.NO_LOSS):
            yield describe_reader_violation(trial, violation)


def _failed_rules(trial: Trial, promise: str) -> Iterator[FailureReport]:
    """Yield the violations that `verify` has found. Messages may be missing only because the nodes still wait to write them."""
    waits = [awaited for awaited in trial.phase_outcomes if promise == named.NO_LOSS and _may_be_waiting(trial, awaited)]
    waits = [awaited for awaited in waits if not _has_skipped_messages(trial, awaited)]
    stall = _observe_stall(trial, waits[0]) if waits else None
    for verdict in _verdicts(trial, promise):
        if verdict.status is Status.FAIL and verdict.counterexample is not None:
            places = verdict.counterexample.places
            if verdict.rule == "complete" and trial.is_stuck and places == trial.blocks[-1:]:
                continue  # the file ends with a whole block, and the node that would end its round is still waiting
            what = verdict.counterexample.what
            failure_report = describe_violation(
                trial, what, messages_at(trial, places), places, expected=named.EXPECTED[promise], stall=stall
            )
            if stall is not None:
                is_unexplained = waits[0].proves == named.ANSWERED and not (trial.hint or describe_failure(trial.outputs, ()))
                suggests_deadlock = stall.is_silent and is_unexplained
                failure_report = replace(failure_report, hint=EARLY_ANSWER_HINT, suggests_deadlock=suggests_deadlock)
            assert trial.report is not None  # it has the verdict
            yield replace(
                failure_report, lines=(*failure_report.lines, ("verify", f"{describe_report(trial.report, 'The file')}."))
            )


def _unanswered(trial: Trial, awaited: PhaseOutcome) -> Iterator[FailureReport]:
    late = _late_messages(trial, awaited)
    if not late:
        return
    message = max(late, key=lambda message: (message.needs_several_reads, len(message.replies) > 0, -message.began))
    what = f"message {message.seq} of client {message.session} {_describe_outcome(message, awaited)}"
    expected = _ACCEPTED_MESSAGE_RULE if awaited.has_all_answers else expected_answer(trial, message)
    stall = _observe_stall(trial, awaited)
    has_stopped = not (message.is_rejected or _has_skipped_messages(trial, awaited))
    shown_stall = stall if has_stopped else replace(stall, nodes=(), log=None)
    failure_report = describe_violation(trial, what, [message], expected=expected, stall=shown_stall)
    if stall.is_busy and has_stopped and _may_be_electing(trial, awaited):
        failure_report = replace(failure_report, is_unsettled=True)
    if message.needs_several_reads:
        yield replace(failure_report, hint=WHOLE_LINE_HINT)
    elif not has_stopped:
        yield failure_report
    elif describe_failure(trial.outputs, ()):
        yield replace(failure_report, hint=trial.hint)
    elif awaited.proves == named.ANSWERED and not trial.hint and stall.hint:
        yield replace(failure_report, hint=stall.hint, suggests_deadlock=stall.is_silent)
    else:
        hint = trial.hint or named.WAITING_HINTS[awaited.proves]
        yield replace(failure_report, hint=hint if stall.is_silent else f"{hint} {MORE_TIME_HINT}")


def _may_be_electing(trial: Trial, awaited: PhaseOutcome) -> bool:
    """Return whether the answers never began, or had stopped well before the first fault, and nothing else explains that.

    Nodes with critical sections have a lock, whose rare hang must not get a second chance.
    """
    if awaited.has_all_answers or trial.sections or trial.hint or describe_failure(trial.outputs, ()):
        return False
    answers = [message.answered for message in trial.messages if message.answered is not None]
    return not answers or all(fault.began - max(answers) >= awaited.patience / 2 * 1e6 for fault in trial.faults)


def _has_skipped_messages(trial: Trial, awaited: PhaseOutcome) -> bool:
    """Return whether the file has a later message of a client than one that was acknowledged and is missing."""
    if not awaited.has_all_answers:
        return False
    acknowledged = {(message.session, message.seq) for message in trial.messages if message.answered is not None}
    written = acknowledged.difference(awaited.late)
    return any((session, seq + 1) in written for session, seq in awaited.late)


def _late_messages(trial: Trial, awaited: PhaseOutcome) -> list[TrialMessage]:
    return [message for message in trial.messages if (message.session, message.seq) in awaited.late]


def _observe_stall(trial: Trial, awaited: PhaseOutcome) -> Stall:
    """Return what was seen while the clients of a phase waited in vain."""
    late = _late_messages(trial, awaited)
    if awaited.has_all_answers:
        nodes = {message.answerer for message in late if message.answerer is not None}
    else:
        nodes = {node for message in late if not message.is_rejected for node in message.awaited_nodes}
    nodes -= {node for fault in trial.faults if fault.command == "kill" and fault.ended is None for node in fault.victims}
    return Stall(nodes, trial.origin, awaited.until, awaited.patience, trial.peer_log, has_answers=awaited.has_all_answers)


def _is_loss(trial: Trial, awaited: PhaseOutcome) -> bool:
    """Return whether the late messages of a phase count only as lost, and not against the promise of the phase."""
    if not awaited.has_all_answers:
        return False
    return (trial.protocol == "json" and awaited.proves == named.ANSWERED) or not _may_be_waiting(trial, awaited)


def _may_be_waiting(trial: Trial, awaited: PhaseOutcome) -> bool:
    """Return whether nodes that have answered may still be waiting to write: after `committed`, or if all have stopped."""
    if not awaited.has_all_answers or any(violation.promise == named.PREFIX for violation in trial.reader_violations):
        return False
    last_seqs = {message.session: message.seq for message in trial.messages}
    return bool(awaited.late) and (trial.protocol == "text" or last_seqs.items() <= set(awaited.late))


def _describe_outcome(message: TrialMessage, awaited: PhaseOutcome) -> str:
    if awaited.has_all_answers:
        return f"was accepted, but not written within {awaited.patience:.0f} s"
    if message.replies:
        return "was not acknowledged"
    again = " when it was sent again" if message.answered is not None else ""
    return f"got no answer within {awaited.patience:.0f} s{again}"


def _foreign_blocks(trial: Trial, promise: str) -> Iterator[FailureReport]:
    """Yield malformed blocks and blocks of unknown clients or nodes. `verify` does not know them all."""
    if promise not in (named.ORDER, named.NO_INVENTION):
        return
    sessions = {message.session for message in trial.messages}
    for block in trial.blocks:
        session = session_of(block)
        what = ""
        if promise == named.ORDER and not session:
            what = "does not have the form `client <session> time: <time> - message: <text>`"
        if promise == named.NO_INVENTION and session and session not in sessions:
            what = f"names client {session}, which does not exist"
        node = next((node for _, node, _ in find_blocks(block.text.encode(errors="replace"))), 0)
        if promise == named.NO_INVENTION and node >= trial.nodes:
            what = f"is in a block of node {node}, which does not exist"
        if what:
            yield describe_violation(
                trial, f"line {block.line + 1} of the file {what}", (), (block,), expected=named.EXPECTED[promise]
            )


def _verdicts(trial: Trial, promise: str) -> Iterator[Verdict]:
    if trial.report is None:
        return
    by_rule = {verdict.rule: verdict for verdict in trial.report.verdicts}
    yield from (by_rule[rule] for rule in named.RULES.get(promise, ()) if rule in by_rule)


# --- exercised ---


def _explain_stalled_contest(trial: Trial) -> str:
    """Say so if the nodes stopped while they competed for the lock; "" if they did not.

    A lock that deadlocks on a tie gets through some runs, in which no tie happens. Those must not keep `one-writer` for it,
    and neither must the sections before the deadlock, or else its grade would depend on luck.
    """
    if not trial.is_contest or (trial.blocks and not trial.sections):  # nodes that print no ENTER are told that instead
        return ""
    has_stalled = any(_has_stalled(trial, awaited) for awaited in trial.phase_outcomes)
    return STALLED_CONTEST_REASON if has_stalled else ""


def _has_stalled(trial: Trial, awaited: PhaseOutcome) -> bool:
    """Return whether a phase ended with nodes that were still waiting, and not with a lost or rejected message."""
    if awaited.has_all_answers:
        return _may_be_waiting(trial, awaited) and not _has_skipped_messages(trial, awaited)
    return any(not message.is_rejected for message in _late_messages(trial, awaited))


def _explain_not_exercised(trial: Trial, promise: str) -> str:
    """Say why the run could not have broken the promise; "" if it could."""
    if trial.problem:
        return "the nodes did not start"
    if trial.no_effect:
        return trial.no_effect
    if promise == named.ONE_WRITER and (trial.sections or trial.peer_messages is not None):
        reason = explain_untested_exclusion(trial)
        # Custom nodes that print a vote log need no sections: `verify` checks their permissions.
        return reason if trial.sections or _explain_unchecked_rule(trial, promise) else ""
    if promise == named.NO_DUPLICATE and trial.protocol == "text":
        return TEXT_PROTOCOL_REASON
    if promise == named.MINORITY and trial.peer_messages == 0:
        return "the nodes never talked"  # so they do not notice that one of them has failed
    if promise in named.RULES:
        reason = _explain_unchecked_rule(trial, promise)
    elif promise == named.PREFIX:
        reason = "" if trial.changes_seen > 1 else "the file changed at most once"
    else:
        reason = _explain_untested_phase(trial, promise)
    return NO_PROGRESS_REASON if reason and trial.is_stuck else reason


def _explain_untested_phase(trial: Trial, promise: str) -> str:
    """Say why the answers in no phase show that the promise is kept; "" if those in one do."""
    if promise == named.MINORITY and trial.splits and not find_overlaps(trial.sections):
        return "both sides of a partition kept writing, so it may not have separated the nodes"
    if promise in (named.MINORITY, named.RECOVERY) and not any(fault.had_effect for fault in trial.faults):
        return "no fault had an effect"
    if not any(awaited.proves == promise and awaited.messages for awaited in trial.phase_outcomes):
        return "no message was sent that could show it"
    return ""


def _explain_unchecked_rule(trial: Trial, promise: str) -> str:
    """Say why `verify` had nothing to check for the first rule of the promise, or too little evidence; "" if it had both."""
    answers = [(message.session, message.answered) for message in trial.messages if message.answered is not None]
    if not answers and promise != named.NO_DUPLICATE:
        return "no message was acknowledged"
    if promise == named.NO_DUPLICATE and all(len(message.sent) - len(message.replies) <= 1 for message in trial.messages):
        return "no client had to send a message twice"
    if promise in (named.ORDER, named.ONE_WRITER) and len({session for session, _ in answers}) < 2:
        return "only one client got an answer"
    if promise == named.REAL_TIME and not any(_has_sent_after(trial, session, moment) for session, moment in answers):
        return "no client sent a message after another one had got its answer"
    verdict = next(_verdicts(trial, promise), None)
    if verdict is None or verdict.status is not Status.PASS:
        return "`verify` had too little evidence for it"
    return ""


def _has_sent_after(trial: Trial, session: str, moment: int) -> bool:
    """Return whether a client other than `session` began a message after this moment."""
    return any(moment < message.began and session != message.session for message in trial.messages)
