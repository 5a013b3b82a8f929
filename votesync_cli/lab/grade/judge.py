"""The judge: turns what a run left behind into promises kept, broken or not exercised. Pure.

A promise is kept only where the run could have broken it: without an answer nothing can be lost, and without a second try
nothing can be written twice.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from votesync_cli.lab.grade import promises as named
from votesync_cli.lab.grade.story import FailureStory, concerned, session_of, story
from votesync_cli.lab.grade.trial import Trial
from votesync_cli.verify.verdict import Status, Verdict


class Grade(StrEnum):
    """What became of a promise."""

    KEPT = "kept"
    BROKEN = "BROKEN"
    UNTRIED = "not exercised"

    @property
    def word(self) -> str:
        """For programs."""
        return self.lower()


@dataclass(frozen=True, slots=True)
class PromiseGrade:
    """What one run says of one promise."""

    promise: str
    grade: Grade
    shown: FailureStory | None = None


def judge(trial: Trial) -> tuple[PromiseGrade, ...]:
    """A finding for each promise, in the order of `PROMISES`."""
    return tuple(_judge(trial, promise) for promise in named.PROMISES)


def _judge(trial: Trial, promise: str) -> PromiseGrade:
    broken = next(_violations(trial, promise), None)
    if broken is not None:
        return PromiseGrade(promise, Grade.BROKEN, broken)
    return PromiseGrade(promise, Grade.KEPT if _is_exercised(trial, promise) else Grade.UNTRIED)


# --- broken ---


def _violations(trial: Trial, promise: str) -> Iterator[FailureStory]:
    """What breaks the promise, the clearest first."""
    if promise == named.ANSWERED and trial.problem:
        yield FailureStory(trial.problem, tuple(("log", line) for line in trial.log))
    yield from _unanswered(trial, promise)
    yield from _strange(trial, promise)
    for verdict in _verdicts(trial, promise):
        if verdict.status is Status.FAIL and verdict.counterexample is not None:
            places = verdict.counterexample.places
            yield story(trial, verdict.counterexample.what, concerned(trial, places), places)
    for sight in trial.sights:
        if sight.promise == promise:
            messages = [message for message in trial.messages if (message.session, message.seq) == sight.message]
            yield story(trial, sight.what, messages)


def _unanswered(trial: Trial, promise: str) -> Iterator[FailureStory]:
    for awaited in trial.awaited:
        late = [message for message in trial.messages if (message.session, message.seq) in awaited.late]
        if awaited.proves == promise and late:
            first = max(late, key=lambda message: (len(message.replies) > 0, -message.began))
            became = "was not acknowledged" if first.replies else f"got no answer within {awaited.patience:.0f} s"
            if first.answered is not None:
                became = f"was answered, but not written within {awaited.patience:.0f} s"
            what = f"message {first.seq} of client {first.session} {became}"
            yield story(trial, what, [first], until=awaited.until)


def _strange(trial: Trial, promise: str) -> Iterator[FailureStory]:
    """Blocks of another form, and of clients that do not exist. `verify` does not judge them: it cannot know all clients."""
    sessions = {message.session for message in trial.messages}
    for place in trial.blocks:
        session = session_of(place)
        if promise == named.ORDER and not session:
            form = "client <session> time: <time> - message: <text>"
            yield story(trial, f"line {place.line + 1} of the file does not have the form `{form}`", (), (place,))
        if promise == named.INVENTED and session and session not in sessions:
            yield story(trial, f"line {place.line + 1} of the file names client {session}, which does not exist", (), (place,))


def _verdicts(trial: Trial, promise: str) -> Iterator[Verdict]:
    by_rule = {verdict.rule: verdict for verdict in trial.report.verdicts} if trial.report is not None else {}
    yield from (by_rule[rule] for rule in named.RULES.get(promise, ()) if rule in by_rule)


# --- exercised ---


def _is_exercised(trial: Trial, promise: str) -> bool:
    """Whether the run could have broken the promise."""
    if promise == named.PREFIX:
        return trial.looks > 1
    if promise in named.RULES:  # `verify` had all that it needs for the promise's first rule, and something to find
        verdict = next(_verdicts(trial, promise), None)
        return verdict is not None and verdict.status is Status.PASS and _has_occasion(trial, promise)
    if promise in (named.MINORITY, named.RECOVERY) and not any(fault.hit for fault in trial.faults):
        return False
    return any(awaited.proves == promise and awaited.messages for awaited in trial.awaited)


def _has_occasion(trial: Trial, promise: str) -> bool:
    answers = [(message.session, message.answered) for message in trial.messages if message.answered is not None]
    match promise:
        case named.DOUBLE:
            return any(len(message.sent) > 1 for message in trial.messages)
        case named.TIME:  # a client sent a message after another client had got an answer
            return any(at < message.began and other != message.session for other, at in answers for message in trial.messages)
        case named.ORDER | named.WRITER:
            return len({session for session, _ in answers}) > 1
    return bool(answers)
