"""Turns findings into the one result of a check, which is also its exit code (docs/reference/exit-codes.md). Does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from votesync_cli.debug_log import suppress_and_log
from votesync_cli.result import PagePart, Quote, Table
from votesync_cli.verify.answers import FAILURES, Answer, Code, Finding, Question, Reply, read_answers
from votesync_cli.verify.next_step import show_next_step


class Result(StrEnum):
    """How a check ends. The values appear in JSON as `verdict`."""

    PASS = "PASS"
    FAIL = "FAIL"
    INCONCLUSIVE = "INCONCLUSIVE"

    @property
    def exit_code(self) -> int:
        """0 for PASS, 1 for FAIL and 3 for INCONCLUSIVE."""
        return {Result.PASS: 0, Result.FAIL: 1, Result.INCONCLUSIVE: 3}[self]


# The questions for which a check needs a "yes".
NEEDS_MESSAGES = (Question.RUNS, Question.MESSAGES)  # `verify` and `chaos`
NEEDS_ONE_WRITER = (Question.RUNS, Question.WRITERS)  # the slow test, and a file in the user's own format
NEEDS_FORMAT = (Question.FORMAT,)  # a file outside a project
NEEDS_EVERYTHING = tuple(Question)  # --strict


class NodeRow(NamedTuple):
    """How often a node has written, if that is known, and what it printed last: a line, or an error that may have ended it."""

    name: str
    writes: str
    last_line: str
    error_lines: Sequence[str] = ()


class Conclusion(NamedTuple):
    """What a check has shown. A run keeps it, and displays only format it.

    Attributes:
        result: PASS, FAIL or INCONCLUSIVE.
        reason: The code of the finding that has decided, or `passed`.
        clause: The reason in words, or what a PASS rests on.
        answers: The answer to each question.
        findings: All findings, the most important first.
        next_step: A sentence, followed by commands on indented lines. It may be empty.
        idle_nodes: The nodes that still run, if the file has stopped growing and may not be whole.
    """

    result: Result
    reason: Code
    clause: str
    answers: Sequence[Answer]
    findings: Sequence[Finding] = ()
    next_step: str = ""
    idle_nodes: Sequence[NodeRow] = ()

    @property
    def sentence(self) -> str:
        """The result and its reason, in the words of every display."""
        return f"{self.result}: {self.clause}."

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The last lines of a command: the result, its reason and the next step."""
        return self.sentence, *show_next_step(self.next_step)

    def get_reply(self, question: Question) -> Reply:
        """Return the answer to a question."""
        return next((each.answer for each in self.answers if each.question is question), Reply.NOT_TESTED)

    def to_json(self) -> dict[str, Any]:
        """Return its fields in the last row of `--json`, and in the record of a run."""
        return {
            "verdict": self.result.value,
            "reason": self.reason.value,
            "sentence": self.sentence,
            "next_step": self.next_step,
            "answers": [{name: str(value) for name, value in answer._asdict().items()} for answer in self.answers],
            "findings": [finding.to_json() for finding in self.findings],
            "idle_nodes": [node._asdict() for node in self.idle_nodes],
        }


def decide(findings: Iterable[Finding], needs: Collection[Question]) -> Conclusion:
    """Return the result of a check that `needs` a "yes" for these questions. A question without findings is not tested."""
    found = list(dict.fromkeys(findings))
    asked = {finding.question for finding in found}
    found += [Finding(each, Reply.NOT_TESTED, Code.NO_EVIDENCE, "nothing shows it") for each in Question if each not in asked]
    found.sort(key=lambda finding: (list(Reply).index(finding.answer), list(Code).index(finding.code)))
    answers = [_choose_answer(question, found) for question in Question]
    for finding in found:
        if finding.answer in FAILURES or (finding.answer is Reply.NOT_TESTED and finding.question in needs):
            result = Result.FAIL if finding.answer is Reply.NO else Result.INCONCLUSIVE
            same = (each for each in found if each.code is finding.code and each.answer is finding.answer)
            deciding = [each for each in same if each.answer in FAILURES or each.question in needs]
            return Conclusion(result, finding.code, _join_texts(deciding), answers, found)
    clause = _join_texts(finding for finding in found if finding.question in needs)
    return Conclusion(Result.PASS, Code.PASSED, clause, answers, found)


def _choose_answer(question: Question, ordered: Sequence[Finding]) -> Answer:
    """Return the worst reply to a question, with the evidence for that reply."""
    own = [finding for finding in ordered if finding.question is question]
    return Answer(question, own[0].answer, _join_texts(finding for finding in own if finding.answer is own[0].answer))


def _join_texts(findings: Iterable[Finding]) -> str:
    return "; ".join(dict.fromkeys(finding.text for finding in findings))


def read_conclusion(fields: Mapping[str, Any]) -> Conclusion | None:
    """Read the result of `Conclusion.to_json`. Return None if the fields are missing or damaged."""
    if "reason" not in fields:
        return None
    with suppress_and_log(KeyError, TypeError, ValueError):
        result = Result(fields["verdict"])
        return Conclusion(
            result,
            Code(fields["reason"]),
            str(fields["sentence"]).removeprefix(f"{result}: ").removesuffix("."),
            read_answers(fields["answers"]),
            [Finding.from_json(row) for row in fields["findings"]],
            str(fields["next_step"]),
            [NodeRow(**row) for row in fields["idle_nodes"]],
        )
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
