"""Decides what a run of the user's nodes has shown, from the answers to the five `questions`. Does no I/O.

A file can pass every rule although its nodes hang, and it can break a rule although only its format differs.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.answers import FAILURES, Answer, Question, Reply
from votesync_cli.verify.questions import Finding, Severity, list_findings
from votesync_cli.verify.run_facts import RunFacts

_REPEATED_CLIENTS = (
    "the clients had finished, so chaos started them again, which your nodes need not support."
    " Let them still be sending when it begins, for example 200 messages that are 0.2 s apart"
)


class Outcome(StrEnum):
    """The values of `Report.outcome`. They appear in JSON, so they never change."""

    NOT_TESTED = "not-tested"
    MISTAKE = "mistake"
    NOT_FINISHED = "not-finished"
    POSSIBLE_MISTAKE = "possible-mistake"
    ORDER_NOT_TESTED = "order-not-tested"
    NO_MISTAKE = "no-mistake"


PASSES = (Outcome.NO_MISTAKE, Outcome.ORDER_NOT_TESTED)
_OUTCOMES = {
    Severity.OLD_CODE: (Outcome.NOT_TESTED, "Not tested"),
    Severity.MISTAKE: (Outcome.MISTAKE, "Mistake found"),
    Severity.UNFINISHED: (Outcome.NOT_FINISHED, "Not finished"),
    Severity.IDLE: (Outcome.NOT_FINISHED, "Not finished"),
    Severity.EMPTY_FILE: (Outcome.NOT_TESTED, "Not tested"),
    Severity.SIGN: (Outcome.POSSIBLE_MISTAKE, "Possible mistake"),
    Severity.DOUBT: (Outcome.NOT_TESTED, "Not tested"),
    Severity.UNTESTED_ORDER: (Outcome.ORDER_NOT_TESTED, "The order was not tested"),
    Severity.TOO_FEW_MESSAGES: (Outcome.NOT_TESTED, "Not tested"),
    Severity.IDLE_AFTER_FAULTS: (Outcome.NOT_FINISHED, "Not finished"),
    Severity.NONE: (Outcome.NO_MISTAKE, "No mistake found"),
}


class Reason(NamedTuple):
    """An outcome, and a clause with the facts that support it."""

    outcome: Outcome
    text: str


class Conclusion(NamedTuple):
    """What a run has shown. The `evidence` has the worst reason first. The `sentence` is the `heading` with its reasons."""

    outcome: Outcome
    sentence: str
    evidence: Sequence[Reason]
    heading: str
    answers: Sequence[Answer]
    is_success: bool  # no mistake was found, and the order was tested unless there are no rounds to sort


def decide_outcome(facts: RunFacts) -> Conclusion:
    """Return what a run has shown. `verify`, `report`, `live`, `chaos` and the script for a class all take it from here."""
    by_question = {question: list_findings(question, facts) for question in Question}
    if facts.chaos and facts.chaos.has_repeated_clients:
        by_question = {question: list(map(_excuse_repetition, found)) for question, found in by_question.items()}
    answers = [_choose_answer(question, found) for question, found in by_question.items()]
    findings = sorted(dict.fromkeys(each for found in by_question.values() for each in found), key=lambda each: each.severity)
    severity = findings[0].severity
    outcome = _OUTCOMES[severity][0]
    is_calm_lock = outcome is Outcome.ORDER_NOT_TESTED and facts.file.is_of_lock and not facts.chaos
    heading = _choose_heading(severity, answers, facts, is_calm_lock=is_calm_lock)
    if outcome in PASSES:  # a success says what it rests on
        clauses = [each.evidence for each in answers if each.question is not Question.FORMAT or each.answer is Reply.NO]
    else:
        clauses = [each.text for each in findings if each.severity is severity or each.reply in FAILURES]
    text = "; ".join(clauses)
    evidence = [Reason(_OUTCOMES[each.severity][0], each.text) for each in findings if each.severity is not Severity.NONE]
    sentence = f"{heading}. {text}." if severity is Severity.OLD_CODE else f"{heading}: {text}."
    return Conclusion(
        outcome, sentence, evidence or [Reason(outcome, text)], heading, answers, is_calm_lock or outcome is Outcome.NO_MISTAKE
    )


def read_conclusion(fields: Mapping[str, Any]) -> Conclusion:
    """Return the conclusion for the last row of `--json`."""
    return decide_outcome(RunFacts.from_json(fields["facts"]))


def _excuse_repetition(finding: Finding) -> Finding:
    """Return a finding of a run whose clients were started twice, which a correct program need not survive."""
    if finding.severity is Severity.MISTAKE:
        return Finding(Reply.PROBABLY_NOT, f"{finding.text}. But {_REPEATED_CLIENTS}", Severity.SIGN)
    if finding.severity in (Severity.OLD_CODE, Severity.NONE):
        return finding
    return Finding(Reply.NOT_TESTED, _REPEATED_CLIENTS, Severity.DOUBT)


def _choose_answer(question: Question, findings: Sequence[Finding]) -> Answer:
    """Return the worst reply. Of those with that reply, a finding that matters for the run explains it best."""
    reply = min((each.reply for each in findings), key=list(Reply).index)
    same = [each for each in findings if each.reply is reply]
    shown = [each for each in same if each.severity is not Severity.NONE] or same
    return Answer(question, reply, "; ".join(dict.fromkeys(each.text for each in shown)))


def _choose_heading(severity: Severity, answers: Sequence[Answer], facts: RunFacts, *, is_calm_lock: bool) -> str:
    """Return the words for the outcome, or more exact ones for a situation that those would misrepresent."""
    outcome, heading = _OUTCOMES[severity]
    failed = [each.question for each in answers if each.answer in FAILURES]
    chaos = facts.chaos
    if severity is Severity.IDLE and set(failed) <= {Question.FORMAT}:
        return "The run is either done or hangs"
    if outcome not in PASSES:
        return heading
    if failed == [Question.FORMAT] and facts.file.unread_lines:
        heading = "The format differs, so the messages were not tested"
    elif failed == [Question.FORMAT]:
        heading = "Only the format differs"
    elif is_calm_lock and facts.file.has_own_format:
        heading = f"No mistake found in {plural(facts.file.unread_lines, 'line')}, whose order is not tested"
    elif is_calm_lock:
        heading = "No mistake found, and there are no rounds to sort"
    elif outcome is Outcome.NO_MISTAKE and chaos:
        heading += f" after {plural(chaos.tested, chaos.noun)}"
    if chaos and chaos.delays_writes and not chaos.tested_writes:
        return f"The writes were not tested. {heading}"
    return heading
