"""Turns findings into the one result of a check, which is also its exit code (docs/reference/exit-codes.md). Does no I/O."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from votesync_cli.result import PagePart, Table
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.verify.finding import FAILURES, Code, Finding, Question, Reply, Step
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


TITLES = {
    Question.RUNS: "Starts and runs?",
    Question.MESSAGES: "Every message, once?",
    Question.WRITERS: "One writer at a time?",
    Question.ORDER: "Earliest time first?",
    Question.FORMAT: "Assignment's format?",
}


class Answer(NamedTuple):
    """The worst reply to a question. The `evidence` is a clause with the facts that support it."""

    question: Question
    answer: Reply
    evidence: str


class NodeRow(NamedTuple):
    """How often a node has written, if that is known, and what it printed last: a line, or an error that may have ended it."""

    name: str
    writes: str
    last_line: str
    error_lines: Sequence[str] = ()


class Conclusion(NamedTuple):
    """What a check has shown. Displays only format it, and no later check reads it.

    Attributes:
        result: PASS, FAIL or INCONCLUSIVE.
        reason: The code of the finding that has decided, or `passed`.
        sentence: The result, followed by the reason in words or by what a PASS rests on.
        answers: The answer to each question.
        findings: All findings, the most important first.
        next_step: A sentence, followed by commands on indented lines. It may be empty.
        idle_nodes: The nodes that still run, if the file has stopped growing and may not be whole.
    """

    result: Result
    reason: Code
    sentence: str
    answers: Sequence[Answer]
    findings: Sequence[Finding] = ()
    next_step: str = ""
    idle_nodes: Sequence[NodeRow] = ()

    @property
    def clause(self) -> str:
        """The sentence without the result, for a heading."""
        return self.sentence.removeprefix(f"{self.result}: ").removesuffix(".")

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


def decide(findings: Iterable[Finding], needs: Collection[Question], steps: Mapping[Step, str] | None = None) -> Conclusion:
    """Return the result of a check that `needs` a "yes" for these questions. A question without findings is not tested.

    The next step is the advice of the findings that decide, followed by the text that `steps` has for their code.
    """
    steps = steps or {}
    found = list(dict.fromkeys(findings))
    asked = {finding.question for finding in found}
    found += [Finding(question, Code.NO_EVIDENCE, "nothing shows it") for question in Question if question not in asked]
    found.sort(key=lambda finding: (list(Reply).index(finding.answer), list(Code).index(finding.code)))
    relevant = [finding for finding in found if finding.answer in FAILURES or finding.question in needs]
    reason = relevant[0].code if relevant else Code.PASSED
    deciding = [finding for finding in relevant if finding.code is reason]
    result = {Reply.NO: Result.FAIL, Reply.YES: Result.PASS}.get(reason.reply, Result.INCONCLUSIVE)
    advice = dict.fromkeys(finding.advice for finding in deciding if finding.advice)
    lacks_only_count = result is Result.INCONCLUSIVE and not advice and steps.get(Step.COUNT)
    separator = "\n" if any("\n" in each for each in advice) else " "  # a command needs its line to itself
    step = separator.join(filter(None, [*advice, steps.get(Step.COUNT if lacks_only_count else reason.step)]))
    answers = [_choose_answer(question, found) for question in Question]
    return Conclusion(result, reason, f"{result}: {_join_texts(deciding)}.", answers, found, step)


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
        return Conclusion(
            Result(fields["verdict"]),
            Code(fields["reason"]),
            str(fields["sentence"]),
            read_answers(fields["answers"]),
            [Finding.from_json(row) for row in fields["findings"]],
            str(fields["next_step"]),
            [NodeRow(**row) for row in fields["idle_nodes"]],
        )
    return None


def read_answers(rows: Iterable[Mapping[str, str]]) -> list[Answer]:
    """Return the answers in the field `answers` of `--json`."""
    return [Answer(Question(row["question"]), Reply(row["answer"]), str(row["evidence"])) for row in rows]


def build_answer_table(answers: Sequence[Answer], findings: Sequence[Finding] = ()) -> Table:
    """Return a row for each answer. The questions that a file in the user's own format leaves open share the last row."""
    own_row = {finding.question for finding in findings if finding.code is not Code.OWN_FORMAT} | {Question.FORMAT}
    shown = [each for each in answers if each.question in own_row or not findings]
    rows = tuple((TITLES[each.question], each.answer.value, each.evidence) for each in shown)
    return Table(("question", "answer", "evidence"), rows)


def show_idle_nodes(nodes: Sequence[NodeRow]) -> Iterator[PagePart]:
    """Yield a row for each node."""
    if any(node.writes for node in nodes):
        yield Table(("node", "writes", "last line"), tuple((node.name, node.writes, node.last_line or "-") for node in nodes))
    elif nodes:
        yield Table(("node", "last line"), tuple((node.name, node.last_line or "-") for node in nodes))
    if nodes:
        yield ""
