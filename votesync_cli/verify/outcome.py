"""Decides what a run of the user's nodes has shown, from the answers to the five `questions`. Does no I/O.

A file can pass every rule although its nodes hang, and it can break a rule although only its format differs.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from node_runtime.protocol.formatting import join_with_and
from votesync_cli.result import plural
from votesync_cli.verify.answers import FAILURES, FORMAT_QUESTIONS, Answer, Question, Reply
from votesync_cli.verify.conclusion import PASSES, Conclusion, NodeRow, Outcome, Reason, Word, choose_word
from votesync_cli.verify.questions import Finding, Severity, has_stopped_after_error, list_findings, may_hang, may_lack_messages
from votesync_cli.verify.run_facts import RunFacts

_REPEATED_CLIENTS = (
    "the clients had finished, so chaos started them again, which your nodes need not support."
    " Let them still be sending when it begins, for example 200 messages that are 0.2 s apart"
)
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


def decide_outcome(facts: RunFacts) -> Conclusion:
    """Return what a run has shown. `verify`, `report`, `live`, `chaos` and the script for a class all take it from here."""
    by_question = {question: list_findings(question, facts) for question in Question}
    if facts.chaos and facts.chaos.has_repeated_clients:
        by_question = {question: list(map(_excuse_repetition, found)) for question, found in by_question.items()}
    answers = [_choose_answer(question, found) for question, found in by_question.items()]
    findings = sorted(dict.fromkeys(each for found in by_question.values() for each in found), key=lambda each: each.severity)
    severity = min(each.severity for question, found in by_question.items() if question.decides for each in found)
    outcome = _OUTCOMES[severity][0]
    is_calm_lock = outcome is Outcome.ORDER_NOT_TESTED and facts.file.is_of_lock and not facts.chaos
    is_idle = _is_done_or_hanging(severity, facts)
    word = choose_word(Outcome.NO_MISTAKE if is_calm_lock else outcome, answers, may_hang=is_idle)
    if word is Word.PASS and (facts.state.restart_errors or facts.state.late_problems):
        word = Word.PARTLY_TESTED
    heading = _choose_heading(severity, word, answers, facts, is_calm_lock=is_calm_lock)
    text = "; ".join(_list_clauses(severity, answers, findings))
    evidence = [Reason(_OUTCOMES[each.severity][0], each.text) for each in findings if each.severity is not Severity.NONE]
    sentence = f"{heading}. {text}." if severity is Severity.OLD_CODE else f"{heading}: {text}."
    nodes = list(_describe_idle_nodes(facts))
    own_format = _describe_own_format(answers, facts)
    return Conclusion(outcome, sentence, evidence or [Reason(outcome, text)], heading, answers, word, nodes, own_format)


def _describe_own_format(answers: Sequence[Answer], facts: RunFacts) -> str:
    """Return `Conclusion.own_format`. It is empty if one of those answers has a failure or advice, which need their row."""
    shared = {each.question: each for each in answers if each.question in FORMAT_QUESTIONS}
    is_untested = all(each.answer is Reply.NOT_TESTED for each in shared.values())
    if facts.file.has_own_format and is_untested and shared[Question.ORDER].evidence == facts.file.untested_order:
        return f"{facts.file.content} in a format of your own"
    return ""


def _list_clauses(severity: Severity, answers: Sequence[Answer], findings: Sequence[Finding]) -> list[str]:
    """Return what a success rests on, or else the reasons for the outcome and all other failures."""
    if _OUTCOMES[severity][0] in PASSES:
        return [each.evidence for each in answers if each.question.decides or each.answer in FAILURES]
    return [each.text for each in findings if each.severity is severity or each.reply in FAILURES]


def _is_done_or_hanging(severity: Severity, facts: RunFacts) -> bool:
    """Return whether the file has stopped while services run, and that is the worst that is known."""
    if _OUTCOMES[severity][0] in PASSES:  # clients that await no answer also finish while the nodes hang
        return may_hang(facts) or bool(facts.state.idle_nodes and may_lack_messages(facts))
    return severity is Severity.IDLE or (severity is Severity.IDLE_AFTER_FAULTS and may_hang(facts))


def _describe_idle_nodes(facts: RunFacts) -> Iterator[NodeRow]:
    """Yield a row for each node, if the file has stopped and they may hang, or one of them may have died."""
    nodes = facts.state.idle_nodes
    failed = [node for node in nodes if has_stopped_after_error(node, facts)]
    if facts.untested_code or not (failed or may_hang(facts) or may_lack_messages(facts)):
        return
    chaos = facts.chaos
    for node in nodes:
        writes = ""
        if chaos and chaos.writes_by_node:
            writes = f"{chaos.writes_by_node.get(node.name, 0):,}{'' if chaos.last_write_by_node else ' or more'}"
        yield NodeRow(node.name, writes, node.last_line, node.error_lines if node in failed else ())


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


def _choose_heading(severity: Severity, word: Word, answers: Sequence[Answer], facts: RunFacts, *, is_calm_lock: bool) -> str:
    """Return the words for the outcome, or more exact ones for a situation that those would misrepresent."""
    outcome, heading = _OUTCOMES[severity]
    chaos = facts.chaos
    if word is Word.DONE_OR_HANGS:
        if any(each.question is Question.WRITERS and each.answer is Reply.YES for each in answers):
            return "No two writers were seen, and the run is either done or hangs"
        return "The run is either done or hangs"
    if outcome not in PASSES:
        return heading
    if word is Word.OTHER_FORMAT:
        return describe_other_format(answers)
    if word is Word.POSSIBLE_MISTAKE:
        return _OUTCOMES[Severity.SIGN][1]
    if is_calm_lock and facts.file.has_own_format:
        heading = f"No mistake found in {facts.file.content}, whose order is not tested"
    elif is_calm_lock:
        heading = "No mistake found, and there are no rounds to sort"
    elif outcome is Outcome.NO_MISTAKE and chaos:
        heading += f" after {plural(chaos.tested, chaos.noun)}"
    if chaos and chaos.delays_writes and not chaos.tested_writes:
        return f"The writes were not tested. {heading}"
    return heading


def describe_other_format(answers: Sequence[Answer]) -> str:
    """Return the heading for a file whose format differs. That is the only fault only if everything else was tested."""
    untested = [each.question.subject for each in reversed(answers) if each.answer is Reply.NOT_TESTED]
    if not untested:
        return "Only the format differs"
    return f"The format differs, and this run could not test {join_with_and(untested)}"
