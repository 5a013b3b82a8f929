"""The five questions about a run of the user's nodes, the form of their answers, and the table that every display shows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from votesync_cli.result import Table


class Question(StrEnum):
    """The values appear in JSON and as columns of a class's table, so they never change."""

    RUNS = "keeps_running"
    MESSAGES = "every_message"
    WRITERS = "one_writer"
    ORDER = "earliest_first"
    FORMAT = "format"

    @property
    def decides(self) -> bool:
        """Whether its answer decides the outcome of a run. Otherwise it is only shown."""
        return _DECLARATIONS[self].decides

    @property
    def subject(self) -> str:
        """What it tests, as the object of a sentence."""
        return _DECLARATIONS[self].subject


class _Declaration(NamedTuple):
    title: str
    subject: str
    decides: bool


_DECLARATIONS = {
    Question.RUNS: _Declaration("Starts and runs?", "whether the nodes finish", decides=True),
    Question.MESSAGES: _Declaration("Every message, once?", "the messages", decides=True),
    Question.WRITERS: _Declaration("One writer at a time?", "the writers", decides=True),
    Question.ORDER: _Declaration("Earliest time first?", "the order", decides=True),
    Question.FORMAT: _Declaration("Assignment's format?", "the format", decides=False),
}
TITLES = {question: declaration.title for question, declaration in _DECLARATIONS.items()}
FORMAT_QUESTIONS = (Question.MESSAGES, Question.ORDER, Question.FORMAT)  # only the assignment's format can give them a "yes"


class Reply(StrEnum):
    """The worst comes first. The values appear in JSON, so they never change."""

    NO = "no"
    PROBABLY_NOT = "probably not"
    NOT_TESTED = "not tested"
    YES = "yes"


FAILURES = (Reply.NO, Reply.PROBABLY_NOT)


class Answer(NamedTuple):
    """The `evidence` is a clause with the facts that support the answer, or with the step that would test the question."""

    question: Question
    answer: Reply
    evidence: str

    @property
    def is_failure(self) -> bool:
        """Whether it counts against the run."""
        return self.question.decides and self.answer in FAILURES


def read_answers(rows: Iterable[Mapping[str, str]]) -> list[Answer]:
    """Return the answers in the field `answers` of `--json`."""
    return [Answer(Question(row["question"]), Reply(row["answer"]), str(row["evidence"])) for row in rows]


def build_answer_table(answers: Sequence[Answer], own_format: str = "") -> Table:
    """Return a row for each answer. With the clause `own_format`, the questions that need the assignment's share the last."""
    separate = [each for each in answers if not (own_format and each.question in FORMAT_QUESTIONS)]
    rows = [(TITLES[each.question], each.answer.value, each.evidence) for each in separate]
    if own_format:
        rows.append((TITLES[Question.FORMAT], Reply.NOT_TESTED.value, f"{own_format}, so no messages are counted or sorted"))
    return Table(("question", "answer", "evidence"), tuple(rows))
