"""The judge: decides from a run's evidence whether each promise was kept, broken or not exercised. No I/O.

A promise counts as kept only if the run could have broken it: without an answer nothing can be lost, and without a
retry nothing can be written twice.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import StrEnum

from votesync_cli.lab.grade import promises as named
from votesync_cli.lab.grade.story import FailureStory, concerned, expected_answer, session_of, tell_overlap, tell_story
from votesync_cli.lab.grade.trial import Awaited, Trial, TrialMessage
from votesync_cli.verify.verdict import Report, Status, Verdict
from votesync_cli.votes.node_output import describe_failure, quote_output
from votesync_cli.votes.sections import Section, find_overlaps


class Grade(StrEnum):
    """The grade of a promise."""

    KEPT = "kept"
    BROKEN = "BROKEN"
    UNTRIED = "not exercised"

    @property
    def word(self) -> str:
        """The grade as it appears in JSON."""
        return self.lower()


@dataclass(frozen=True, slots=True)
class PromiseGrade:
    """The grade of one promise in one run, with a counterexample if it was broken."""

    promise: str
    grade: Grade
    shown: FailureStory | None = None


def judge(trial: Trial) -> tuple[PromiseGrade, ...]:
    """Return a finding for each promise, in the order of `PROMISES`."""
    return tuple(_judge(trial, promise) for promise in named.PROMISES)


def _judge(trial: Trial, promise: str) -> PromiseGrade:
    if not _can_express(trial, promise):
        return PromiseGrade(promise, Grade.UNTRIED)
    broken = next(_violations(trial, promise), None)
    if broken is not None:
        return PromiseGrade(promise, Grade.BROKEN, broken)
    return PromiseGrade(promise, Grade.KEPT if _is_exercised(trial, promise) else Grade.UNTRIED)


def _can_express(trial: Trial, promise: str) -> bool:
    """In the text protocol, `committed` may only mean "accepted", and then says nothing about the order in the file."""
    answers_early = any(violation.promise == named.LOSS for violation in trial.sights)
    return not (trial.protocol == "text" and promise == named.TIME and answers_early)


# --- broken ---


def _violations(trial: Trial, promise: str) -> Iterator[FailureStory]:
    """Yield the violations of a promise, the clearest first."""
    if promise == named.ANSWERED and trial.problem:
        yield FailureStory(trial.problem, tuple(quote_output(trial.outputs, trial.outputs)), trial.hint)
    if promise == named.WRITER:
        overlaps = find_overlaps(_reliable_sections(trial))
        if overlaps:
            yield tell_overlap(trial, overlaps[0], len(overlaps))
    for awaited in trial.awaited:
        if awaited.proves == promise:
            yield from _unanswered(trial, awaited)
    yield from _foreign_blocks(trial, promise)
    for verdict in _verdicts(trial, promise):
        if verdict.status is Status.FAIL and verdict.counterexample is not None:
            places = verdict.counterexample.places
            what = verdict.counterexample.what
            story = tell_story(trial, what, concerned(trial, places), places, expected=named.EXPECTED[promise])
            yield _with_verdict(story, trial.report)
    for violation in trial.sights:
        if violation.promise == promise and not (trial.protocol == "text" and promise == named.LOSS):
            messages = [message for message in trial.messages if (message.session, message.seq) == violation.message]
            yield tell_story(trial, violation.what, messages, expected=named.EXPECTED[promise])


def _with_verdict(story: FailureStory, report: Report | None) -> FailureStory:
    """Add the last line of `verify` to a violation that it has found."""
    if report is None:
        return story
    return replace(story, lines=(*story.lines, ("verify", report.summary.text)))


def _reliable_sections(trial: Trial) -> list[Section]:
    """Return the critical sections whose times can be trusted.

    A full disk can cut off the time in a node's last ENTER line, which then seems to be earlier than it was.
    """
    was_full = any(fault.verb == "fill-disk" for fault in trial.faults)
    return [section for section in trial.sections if section.has_left or not was_full]


def _unanswered(trial: Trial, awaited: Awaited) -> Iterator[FailureStory]:
    late = [message for message in trial.messages if (message.session, message.seq) in awaited.late]
    if not late:
        return
    message = max(late, key=lambda message: (len(message.replies) > 0, -message.began))
    what = f"message {message.seq} of client {message.session} {_describe_outcome(trial, message, awaited.patience)}"
    is_unwritten = message.answered is not None and not _is_written(trial, message)
    expected = named.EXPECTED[named.LOSS] if is_unwritten else expected_answer(trial, message)
    story = tell_story(trial, what, [message], expected=expected, until=awaited.until)
    is_silent = not message.is_rejected and not describe_failure(trial.outputs, ())
    if is_silent:
        yield replace(story, hint=named.WAITING_HINTS[awaited.proves])
    else:
        yield story


def _is_written(trial: Trial, message: TrialMessage) -> bool:
    return any(place.text.endswith(message.line) for place in trial.blocks)


def _describe_outcome(trial: Trial, message: TrialMessage, seconds: float) -> str:
    if message.answered is not None and not _is_written(trial, message):
        return f"was answered, but not written within {seconds:.0f} s"
    if message.replies:
        return "was not acknowledged"
    again = " when it was sent again" if message.answered is not None else ""
    return f"got no answer within {seconds:.0f} s{again}"


def _foreign_blocks(trial: Trial, promise: str) -> Iterator[FailureStory]:
    """Yield malformed blocks and blocks of unknown clients. `verify` cannot judge these, since it does not know all clients."""
    if promise not in (named.ORDER, named.INVENTED):
        return
    sessions = {message.session for message in trial.messages}
    for block in trial.blocks:
        session = session_of(block)
        what = ""
        if promise == named.ORDER and not session:
            what = "does not have the form `client <session> time: <time> - message: <text>`"
        if promise == named.INVENTED and session and session not in sessions:
            what = f"names client {session}, which does not exist"
        if what:
            yield tell_story(trial, f"line {block.line + 1} of the file {what}", (), (block,), expected=named.EXPECTED[promise])


def _verdicts(trial: Trial, promise: str) -> Iterator[Verdict]:
    if trial.report is None:
        return
    by_rule = {verdict.rule: verdict for verdict in trial.report.verdicts}
    yield from (by_rule[rule] for rule in named.RULES.get(promise, ()) if rule in by_rule)


# --- exercised ---


def _is_exercised(trial: Trial, promise: str) -> bool:
    """Return whether the run could have broken the promise."""
    if promise == named.PREFIX:
        return trial.looks > 1
    if promise == named.WRITER and trial.sections:  # sections that take no time on the node's clock can never overlap
        return len({section.node for section in trial.sections if section.end > section.start}) > 1
    if promise in named.RULES:  # `verify` had enough evidence for the promise's first rule, and something to check
        verdict = next(_verdicts(trial, promise), None)
        return verdict is not None and verdict.status is Status.PASS and _could_have_failed(trial, promise)
    if promise == named.MINORITY and trial.peer_messages == 0:
        return False  # nodes that never talk do not notice that one of them has failed
    if promise in (named.MINORITY, named.RECOVERY) and not any(fault.hit for fault in trial.faults):
        return False
    return any(awaited.proves == promise and awaited.messages and not awaited.late for awaited in trial.awaited)


def _could_have_failed(trial: Trial, promise: str) -> bool:
    answers = [(message.session, message.answered) for message in trial.messages if message.answered is not None]
    match promise:
        case named.DOUBLE:
            return trial.protocol == "json" and any(len(message.sent) > 1 for message in trial.messages)
        case named.TIME:  # a client sent a message after another client had got an answer
            for session, answered_at in answers:
                if any(answered_at < message.began and session != message.session for message in trial.messages):
                    return True
            return False
        case named.ORDER | named.WRITER:
            return len({session for session, _ in answers}) > 1
    return bool(answers)
