"""The five questions about a run, the findings that answer them, and the table that every display shows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from votesync_cli.result import Table


class Question(StrEnum):
    """The values appear in JSON and as columns of a class's table, so they never change."""

    RUNS = "keeps_running"
    MESSAGES = "every_message"
    WRITERS = "one_writer"
    ORDER = "earliest_first"
    FORMAT = "format"


TITLES = {
    Question.RUNS: "Starts and runs?",
    Question.MESSAGES: "Every message, once?",
    Question.WRITERS: "One writer at a time?",
    Question.ORDER: "Earliest time first?",
    Question.FORMAT: "Assignment's format?",
}
# A rule that is not listed is about the messages.
_QUESTION_OF_RULE = {
    "one-writer": Question.WRITERS,
    **dict.fromkeys(("order", "session-order", "real-time", "majority"), Question.ORDER),
}


class Reply(StrEnum):
    """The worst comes first. NO is proven, and PROBABLY_NOT is a doubt. The values appear in JSON, so they never change."""

    NO = "no"
    PROBABLY_NOT = "probably not"
    NOT_TESTED = "not tested"
    YES = "yes"


FAILURES = (Reply.NO, Reply.PROBABLY_NOT)


class Code(StrEnum):
    """What was found. Of the findings with one reply, the first in this list is the reason. The values never change."""

    # These are proven.
    FAILED_START = "failed-start"
    CRASH = "crash"
    TWO_WRITERS = "two-writers"
    LOST_UPDATE = "lost-update"
    BROKEN_RULE = "broken-rule"
    HANG = "hang"
    MISSING_MESSAGES = "missing-messages"
    OTHER_FORMAT = "other-format"
    # These are doubts.
    REPEATED_CLIENTS = "repeated-clients"
    SIDE_EFFECT = "side-effect"
    POSSIBLE_TWO_WRITERS = "possible-two-writers"
    TRACEBACK = "traceback"
    RESTART = "restart"
    CANNOT_WRITE = "cannot-write"
    POSSIBLE_HANG = "possible-hang"
    POSSIBLE_LOSS = "possible-loss"
    EXTRA_MESSAGES = "extra-messages"
    STALE_COPY = "stale-copy"
    # These say why a question was not tested.
    OLD_CODE = "old-code"
    STOPPED = "stopped"
    STILL_RUNNING = "still-running"
    UNANSWERED = "unanswered"
    EMPTY_FILE = "empty-file"
    TOO_LITTLE_LOAD = "too-little-load"
    DONE_OR_HANGS = "done-or-hangs"
    REPAIRED = "repaired"
    OWN_FORMAT = "own-format"
    NO_EVIDENCE = "no-evidence"
    # This is the code of every "yes".
    PASSED = "passed"

    @property
    def reply(self) -> Reply:
        """The answer that a finding with this code gives."""
        codes = list(Code)
        firsts = {Reply.YES: Code.PASSED, Reply.NOT_TESTED: Code.OLD_CODE, Reply.PROBABLY_NOT: Code.REPEATED_CLIENTS}
        return next((reply for reply, first in firsts.items() if codes.index(self) >= codes.index(first)), Reply.NO)


class Finding(NamedTuple):
    """One answer to a question. `text` is a clause with the facts, and `lines` are the labelled lines that show them."""

    question: Question
    answer: Reply
    code: Code
    text: str
    lines: tuple[tuple[str, str], ...] = ()

    @classmethod
    def of(cls, question: Question, code: Code, text: str, lines: Iterable[tuple[str, str]] = ()) -> Finding:
        """Return a finding with the answer that its code gives."""
        return cls(question, code.reply, code, text, tuple(lines))

    @classmethod
    def of_broken_rule(cls, rule: str, text: str) -> Finding:
        """Return the finding for a rule that is broken."""
        return cls.of(_QUESTION_OF_RULE.get(rule, Question.MESSAGES), Code.BROKEN_RULE, text)

    def to_json(self) -> dict[str, Any]:
        """Return its object in the field `findings` of `--json`."""
        row = {"question": self.question.value, "answer": self.answer.value, "code": self.code.value, "text": self.text}
        return {**row, "lines": list(map(list, self.lines))} if self.lines else row

    @classmethod
    def from_json(cls, row: Mapping[str, Any]) -> Finding:
        """Read the result of `to_json`. Raises: KeyError, TypeError or ValueError if it is damaged."""
        lines = [(str(label), str(line)) for label, line in row["lines"]] if "lines" in row else []
        return cls.of(Question(row["question"]), Code(row["code"]), str(row["text"]), lines)


class Answer(NamedTuple):
    """The `evidence` is a clause with the facts that support the answer, or with the step that would test the question."""

    question: Question
    answer: Reply
    evidence: str


def read_answers(rows: Iterable[Mapping[str, str]]) -> list[Answer]:
    """Return the answers in the field `answers` of `--json`."""
    return [Answer(Question(row["question"]), Reply(row["answer"]), str(row["evidence"])) for row in rows]


def build_answer_table(answers: Sequence[Answer], findings: Sequence[Finding] = ()) -> Table:
    """Return a row for each answer. The questions that a file in the user's own format leaves open share the last row."""
    own_row = {finding.question for finding in findings if finding.code is not Code.OWN_FORMAT} | {Question.FORMAT}
    shown = [each for each in answers if each.question in own_row or not findings]
    rows = tuple((TITLES[each.question], each.answer.value, each.evidence) for each in shown)
    return Table(("question", "answer", "evidence"), rows)


class TurnCount(NamedTuple):
    """How many turns the slow test has seen at the file. The field names are JSON keys."""

    seen: int = 0
    first_contents: int = 0  # further writes, which were either first turns or have only set the file up
    is_rewritten: bool = False  # so the file's lines do not count the turns
    is_complete: bool = False  # the test has seen all calls from the start to the end, and these left no doubt
    earlier_lines: int = 0  # that the file had before the test started the nodes, and to which they have appended
