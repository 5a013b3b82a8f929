"""What a run of the user's nodes has shown. `outcome` decides it, the run keeps it, and displays only format it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from votesync_cli.debug_log import suppress_and_log
from votesync_cli.result import PagePart, Quote, Table
from votesync_cli.verify.answers import FAILURES, Answer, Question, Reply, read_answers


class Outcome(StrEnum):
    """The values of `Report.outcome`. They appear in JSON, so they never change."""

    NOT_TESTED = "not-tested"
    MISTAKE = "mistake"
    NOT_FINISHED = "not-finished"
    POSSIBLE_MISTAKE = "possible-mistake"
    ORDER_NOT_TESTED = "order-not-tested"
    NO_MISTAKE = "no-mistake"


PASSES = (Outcome.NO_MISTAKE, Outcome.ORDER_NOT_TESTED)


class Word(StrEnum):
    """What every display calls a run. Only PASS gets a tick, and only FAIL a cross."""

    FAIL = "FAIL"
    POSSIBLE_MISTAKE = "POSSIBLE MISTAKE"
    UNFINISHED = "UNFINISHED"
    NOT_TESTED = "NOT TESTED"
    DONE_OR_HANGS = "DONE OR HANGS"
    OTHER_FORMAT = "OTHER FORMAT"
    ORDER_NOT_TESTED = "ORDER NOT TESTED"
    PARTLY_TESTED = "PARTLY TESTED"
    PASS = "PASS"


_WORD_OF_OUTCOME = {
    Outcome.NOT_TESTED: Word.NOT_TESTED,
    Outcome.MISTAKE: Word.FAIL,
    Outcome.NOT_FINISHED: Word.UNFINISHED,
    Outcome.POSSIBLE_MISTAKE: Word.POSSIBLE_MISTAKE,
    Outcome.ORDER_NOT_TESTED: Word.ORDER_NOT_TESTED,
}


class Reason(NamedTuple):
    """An outcome, and a clause with the facts that support it."""

    outcome: Outcome
    text: str


class NodeRow(NamedTuple):
    """How often a node has written, if that is known, and what it printed last: a line, or an error that may have ended it."""

    name: str
    writes: str
    last_line: str
    error_lines: Sequence[str] = ()


class Conclusion(NamedTuple):
    """What a run has shown. The `evidence` has the worst reason first. The `sentence` is the `heading` with its reasons."""

    outcome: Outcome
    sentence: str
    evidence: Sequence[Reason]
    heading: str
    answers: Sequence[Answer]
    word: Word
    idle_nodes: Sequence[NodeRow] = ()  # if the file has stopped while they run, and may not be whole
    own_format: str = ""  # a clause about the file, if its format is the only reason why the `FORMAT_QUESTIONS` are not tested

    @property
    def summary(self) -> str:
        """The heading with the one reason that matters most, for a display that has room for only a line."""
        reasons = [each.evidence for each in self.answers if each.is_failure]
        if self.outcome not in PASSES or self.word is Word.ORDER_NOT_TESTED:
            reasons += [each.text for each in self.evidence]
        elif self.word in (Word.PARTLY_TESTED, Word.DONE_OR_HANGS):
            reasons += [each.evidence for each in self.answers if each.question is Question.MESSAGES]
        return f"{self.heading}: {reasons[0]}." if reasons else f"{self.heading}."

    def to_json(self) -> dict[str, Any]:
        """Return its fields in the last row of `--json`, and in the record of a run."""
        return {
            "word": self.word.value,
            "outcome": self.outcome.value,
            "outcome_sentence": self.sentence,
            "heading": self.heading,
            "answers": [{name: str(value) for name, value in answer._asdict().items()} for answer in self.answers],
            "evidence": [{"kind": reason.outcome.value, "text": reason.text} for reason in self.evidence],
            "idle_nodes": [node._asdict() for node in self.idle_nodes],
            "own_format": self.own_format,
        }


def choose_word(outcome: Outcome, answers: Sequence[Answer], *, may_hang: bool = False) -> Word:
    """Return the word for a run. PASS needs a "yes" for the messages or for the writers, and no failure of any kind."""
    replies = {each.question: each.answer for each in answers}
    if failures := {each.answer for each in answers if each.is_failure}:
        if Reply.NO in failures and outcome is not Outcome.NOT_TESTED:  # the code has not run, if its start has failed
            return Word.FAIL
        return Word.POSSIBLE_MISTAKE if outcome in PASSES else _WORD_OF_OUTCOME[outcome]
    if may_hang:
        return Word.DONE_OR_HANGS
    if outcome in PASSES and any(reply in FAILURES for reply in replies.values()):
        return Word.OTHER_FORMAT
    if outcome is not Outcome.NO_MISTAKE:
        return _WORD_OF_OUTCOME[outcome]
    return Word.PASS if Reply.YES in (replies.get(Question.MESSAGES), replies.get(Question.WRITERS)) else Word.PARTLY_TESTED


def read_conclusion(fields: Mapping[str, Any]) -> Conclusion | None:
    """Read the result of `to_json`; None if it is missing or damaged. Without a `word`, the answers decide that."""
    if "answers" not in fields:
        return None
    with suppress_and_log(KeyError, TypeError, ValueError):
        outcome = Outcome(fields["outcome"])
        answers = read_answers(fields["answers"])
        word = Word(fields["word"]) if "word" in fields else choose_word(outcome, answers)
        evidence = [Reason(Outcome(row["kind"]), str(row["text"])) for row in fields["evidence"]]
        nodes = [NodeRow(**row) for row in fields.get("idle_nodes", ())]
        sentence = str(fields["outcome_sentence"])
        own_format = str(fields.get("own_format", ""))
        return Conclusion(outcome, sentence, evidence, str(fields["heading"]), answers, word, nodes, own_format)
    return None


def show_idle_nodes(nodes: Sequence[NodeRow]) -> Iterator[PagePart]:
    """Yield the first error that may have ended a node, and then a row for each node."""
    if failed := next((node for node in nodes if node.error_lines), None):
        yield from (Quote(tuple((failed.name, line) for line in failed.error_lines)), "")
    if any(node.writes for node in nodes):
        yield Table(("node", "writes", "last line"), tuple((node.name, node.writes, node.last_line or "-") for node in nodes))
    elif nodes:
        yield Table(("node", "last line"), tuple((node.name, node.last_line or "-") for node in nodes))
    if nodes:
        yield ""
