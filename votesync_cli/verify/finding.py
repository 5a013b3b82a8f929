"""A finding, and the one table that gives each of its codes a reply and a next step."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from functools import partial
from typing import Any


class Question(StrEnum):
    """The values appear in JSON and as columns of a class's table, so they never change."""

    RUNS = "keeps_running"
    MESSAGES = "every_message"
    WRITERS = "one_writer"
    ORDER = "earliest_first"
    FORMAT = "format"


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


class Step(Enum):
    """What the user does next. `operations/next_steps` has the words and the commands for each."""

    FIX = auto()  # the program, and try it again
    FIND_HANG = auto()
    REPAIR = auto()  # the file
    START = auto()  # a new run
    WAIT = auto()
    LOOK = auto()  # at the state of the cluster
    WRITE = auto()  # the first message
    TEST = auto()  # again, or for the first time
    SLOW_TEST = auto()
    COUNT = auto()  # with --messages. It has a text only if that number gives a PASS, and then takes the place of the others
    TEST_MORE = auto()


class Code(StrEnum):
    """What was found, with its `reply` and its `step`. The values appear in JSON, so they never change.

    Of several findings with the same reply, the first in this table is the reason of the result.
    """

    reply: Reply
    step: Step

    FAILED_START = "failed-start", Reply.NO, Step.START
    CRASH = "crash", Reply.NO, Step.FIX
    TWO_WRITERS = "two-writers", Reply.NO, Step.FIX
    LOST_UPDATE = "lost-update", Reply.NO, Step.FIX
    BROKEN_RULE = "broken-rule", Reply.NO, Step.REPAIR
    HANG = "hang", Reply.NO, Step.FIND_HANG
    MISSING_MESSAGES = "missing-messages", Reply.NO, Step.FIX
    OTHER_FORMAT = "other-format", Reply.NO, Step.REPAIR
    REPEATED_CLIENTS = "repeated-clients", Reply.PROBABLY_NOT, Step.START
    SIDE_EFFECT = "side-effect", Reply.PROBABLY_NOT, Step.TEST
    POSSIBLE_TWO_WRITERS = "possible-two-writers", Reply.PROBABLY_NOT, Step.TEST
    TRACEBACK = "traceback", Reply.PROBABLY_NOT, Step.START
    CANNOT_WRITE = "cannot-write", Reply.PROBABLY_NOT, Step.LOOK
    RESTART = "restart", Reply.PROBABLY_NOT, Step.START
    KILLED = "killed", Reply.PROBABLY_NOT, Step.START
    POSSIBLE_HANG = "possible-hang", Reply.PROBABLY_NOT, Step.TEST
    POSSIBLE_LOSS = "possible-loss", Reply.PROBABLY_NOT, Step.TEST
    EXTRA_MESSAGES = "extra-messages", Reply.PROBABLY_NOT, Step.START
    STALE_COPY = "stale-copy", Reply.PROBABLY_NOT, Step.LOOK
    OLD_CODE = "old-code", Reply.NOT_TESTED, Step.START
    STOPPED = "stopped", Reply.NOT_TESTED, Step.START
    STILL_RUNNING = "still-running", Reply.NOT_TESTED, Step.WAIT
    UNANSWERED = "unanswered", Reply.NOT_TESTED, Step.WAIT
    EMPTY_FILE = "empty-file", Reply.NOT_TESTED, Step.WRITE
    TOO_LITTLE_LOAD = "too-little-load", Reply.NOT_TESTED, Step.TEST
    DONE_OR_HANGS = "done-or-hangs", Reply.NOT_TESTED, Step.TEST
    REPAIRED = "repaired", Reply.NOT_TESTED, Step.START
    OWN_FORMAT = "own-format", Reply.NOT_TESTED, Step.SLOW_TEST
    NO_EVIDENCE = "no-evidence", Reply.NOT_TESTED, Step.SLOW_TEST
    PASSED = "passed", Reply.YES, Step.TEST_MORE

    def __new__(cls, value: str, reply: Reply = Reply.NO, step: Step = Step.FIX) -> Code:
        """Make a member from its row of the table."""
        code = str.__new__(cls, value)
        code._value_ = value
        code.reply = reply
        code.step = step
        return code


@dataclass(frozen=True, slots=True)
class Finding:
    """One answer to a question. `text` is a clause with the facts, and `lines` are the labelled lines that show them."""

    question: Question
    code: Code
    text: str
    lines: tuple[tuple[str, str], ...] = ()
    detail: str = ""  # sentences that are shown above the lines
    advice: str = ""  # sentences that are shown only if this finding decides the result
    is_gap: bool = False  # in the clients' numbers, which is no doubt if the run has as many messages as --messages says
    is_repetition: bool = False  # of a message, which is proof if the run has more than that

    @property
    def answer(self) -> Reply:
        """The reply of its code."""
        return self.code.reply

    @classmethod
    def of_broken_rule(cls, rule: str, text: str) -> Finding:
        """Return the finding for a rule that is broken."""
        return cls(_QUESTION_OF_RULE.get(rule, Question.MESSAGES), Code.BROKEN_RULE, text)

    def to_json(self) -> dict[str, Any]:
        """Return its object in the field `findings` of `--json`."""
        row = {"question": self.question.value, "answer": self.answer.value, "code": self.code.value, "text": self.text}
        optional = {"lines": list(map(list, self.lines)), "detail": self.detail}
        return row | {name: value for name, value in optional.items() if value}

    @classmethod
    def from_json(cls, row: Mapping[str, Any]) -> Finding:
        """Read the result of `to_json`. Raises: KeyError, TypeError or ValueError if it is damaged."""
        lines = tuple((str(label), str(line)) for label, line in row["lines"]) if "lines" in row else ()
        return cls(Question(row["question"]), Code(row["code"]), str(row["text"]), lines, str(row.get("detail", "")))


Findings = Iterator[Finding]
on_run = partial(Finding, Question.RUNS)
on_messages = partial(Finding, Question.MESSAGES)
on_writers = partial(Finding, Question.WRITERS)
on_order = partial(Finding, Question.ORDER)
on_format = partial(Finding, Question.FORMAT)
