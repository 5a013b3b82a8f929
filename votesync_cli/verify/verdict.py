"""The checker's results: a verdict for each rule, the first counterexample, and the report."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum
from typing import Any

from votesync_cli.jsonlines import pick_attributes
from votesync_cli.notes import Note, list_separate_lines
from votesync_cli.result import PagePart, Quote, plural
from votesync_cli.verify.answers import Code, Finding, Question, build_answer_table
from votesync_cli.verify.conclusion import NEEDS_FORMAT, Conclusion, Result, decide, show_idle_nodes
from votesync_cli.verify.summary import describe_report
from votesync_cli.verify.wording import RuleRow, capitalize, describe_failure, describe_success

MAX_SHOWN = 3  # causes, and repairs


class Status(StrEnum):
    """PASS and FAIL are proven; NOT_CHECKED means that evidence is missing, for all of the file or for a part."""

    PASS = "PASS"
    FAIL = "FAIL"
    NOT_CHECKED = "NOT CHECKED"


@dataclass(frozen=True, slots=True)
class Place:
    """A quoted line, or a range of lines.

    Attributes:
        line: The number of the first line, counted from 1; 0 means that it is unknown.
        text: The quoted text. For a range of lines, the text is not a quotation.
        source: The file that has the line. It is empty for the checked file.
        last_line: The number of the last line of a range; otherwise 0.
    """

    line: int
    text: str
    source: str = ""
    last_line: int = 0

    @property
    def lines(self) -> range:
        """The numbers of its lines."""
        return range(self.line, (self.last_line or self.line + self.text.count("\n")) + 1)

    def to_json(self) -> dict[str, Any]:
        """Return the object for `--json`."""
        row: dict[str, Any] = {"line": self.line, "text": self.text}
        if self.source:
            row["source"] = self.source
        return row


@dataclass(frozen=True, slots=True)
class Counterexample:
    """One violation of a rule.

    Attributes:
        what: A sentence about the violation.
        places: The lines that show it.
        votes: The related events of the vote logs.
        hint: A sentence about its likely cause or its remedy; it may be empty.
    """

    what: str
    places: tuple[Place, ...] = ()
    votes: tuple[Mapping[str, Any], ...] = ()
    hint: str = ""

    @property
    def quote(self) -> Quote:
        """The lines that show the violation, with their numbers, followed by the vote-log events."""
        lines = []
        for place in self.places:
            for number, line in enumerate(place.text.split("\n"), place.line):
                label = f"{place.source} {number or ''}".strip()
                lines.append((label, line))
        for vote in self.votes:
            event = json.dumps(dict(vote), ensure_ascii=False, separators=(",", ":"))
            lines.append(("vote log", event))
        return Quote(tuple(lines))

    def to_json(self) -> dict[str, Any]:
        """Return the object for `--json`."""
        row: dict[str, Any] = {
            "what": self.what,
            "places": [place.to_json() for place in self.places],
            "votes": [dict(vote) for vote in self.votes],
        }
        if self.hint:
            row["hint"] = self.hint
        return row


@dataclass(frozen=True, slots=True)
class Coverage:
    """How much of a run the evidence covers for a rule: `checked` of `total` units, such as "message" or "round".

    `noun` is the user's word for the unit, if that is another.
    """

    checked: int
    total: int
    unit: str
    noun: str = ""

    @property
    def is_complete(self) -> bool:
        """Whether there was something to check, and all of it was checked."""
        return 0 < self.total <= self.checked

    def __str__(self) -> str:
        return f"{self.checked:,} of {plural(self.total, self.noun or self.unit)}"


@dataclass(frozen=True, slots=True)
class Verdict:
    """The verdict on one rule.

    Attributes:
        rule: The name of the rule (docs/reference/promises.md).
        status: Whether the rule holds, is broken, or could not be checked.
        detail: What was checked.
        needs: Which evidence is missing.
        violations: How many violations were found.
        counterexample: The first violation.
        coverage: How much of the run the evidence covers.
        damaged: The evidence that is at fault, if the rule fails although nothing is wrong with the file.
        remark: An observation that proves nothing, but is worth a look.
        found_by: The command that found the failure earlier, if this check could not see it.
        has_compared_nothing: Whether it passes only because the run has no case of it, as `order` for rounds of one message.
    """

    rule: str
    status: Status
    detail: str
    needs: str = ""
    violations: int = 0
    counterexample: Counterexample | None = None
    coverage: Coverage | None = None
    damaged: str = ""
    remark: str = ""
    found_by: str = ""
    has_compared_nothing: bool = False

    @property
    def is_partly_checked(self) -> bool:
        """Whether the rule holds for a part of the run, and evidence is missing for the rest."""
        return self.status is Status.NOT_CHECKED and self.coverage is not None and self.coverage.checked > 0

    @property
    def summary(self) -> str:
        """The verdict in detail: the number of violations, what was checked, and what is missing."""
        parts = []
        if self.violations:
            parts.append(plural(self.violations, "violation"))
        if self.is_partly_checked:
            parts.append(f"checked for only {self.coverage}")
        if self.detail:
            parts.append(self.detail)
        if self.needs:
            parts.append(f"needs {self.needs}")
        if self.found_by:
            parts.append(f"found earlier by {self.found_by}")
        return "; ".join(parts)

    def to_json(self) -> dict[str, Any]:
        """Return the object for `--json`, without empty optional fields."""
        optional = pick_attributes(self, "needs", "violations", "damaged", "found_by")
        optional["counterexample"] = self.counterexample and self.counterexample.to_json()
        optional["coverage"] = self.coverage and pick_attributes(self.coverage, "checked", "total", "unit")
        if self.coverage and self.coverage.noun not in ("", self.coverage.unit):
            optional["coverage"]["noun"] = self.coverage.noun
        row = {"rule": self.rule, "status": str(self.status), "detail": self.detail}
        return row | {name: value for name, value in optional.items() if value}


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """One cause of a failure: a kind of change in `file`, or else the name of a rule. `quote` has labelled lines."""

    cause: str
    what: str
    line: int = 0
    quote: tuple[tuple[str, str], ...] = ()
    hint: str = ""
    file: str = ""


@dataclass(frozen=True, slots=True)
class FileRepair:
    """At `ts` (Unix seconds), a node restored bytes between `start` and `end`. The file `kept` has what it overwrote."""

    ts: float
    node: int
    start: int
    end: int
    kept: str = ""
    lines: tuple[int, int] | None = None  # the first and the last of them in the checked file, if they are known


@dataclass(frozen=True, slots=True)
class Report:
    """The result of one `verify`.

    Attributes:
        file: The name of the checked file.
        size: How many bytes were checked.
        blocks: How many messages these bytes hold.
        rounds: How many rounds they hold.
        sessions: How many sessions have written these messages.
        seconds: How long the check took.
        verdicts: The verdict on each rule.
        findings: What the check has found besides the verdicts. None of it breaks a rule.
        unchecked_bytes: How many bytes follow the first `size` bytes of a recorded file. They are newer than its evidence.
        repairs: The repairs of the file that nodes have logged.
        diagnoses: The causes of a failure that the journals prove.
        advice: How to get the decided file back after a failure.
        last_round: The number that the nodes gave the last of the `rounds`; 0 if it is not known.
        unanswered: How many messages of this run have no answer. They break no rule, but the run has not finished.
        failed_clients: How many clients have exited with an error.
        whole_lines: How many lines the checked bytes have, without an unfinished message at their end.
        caveat: That nodes have written none of the file since they were started, and how to test them; otherwise empty.
        older_lines: A sentence if a part of the file is from an earlier start of the user's nodes, or may be.
        may_be_stale: Whether the file is a copy that could not be brought up to date from the hosts of a swarm.
        message_counts: How many messages each client of the user's nodes has in the file; empty for a large file.
        failed_start: A sentence if the user's current code could not be started. The text then shows no rules.
        client_names: The clients of `message_counts`.
        malformed: What the lines that break `framing` show besides another format: "mixed" messages of two writers,
            "broken" messages, "unread" ones, or "extra" text between whole ones. It is "own" for a declared file in a
            format of the user's, which breaks no rule. Otherwise it is empty.
        first_number: The highest number with which a client begins to count its messages.
        has_leading_separator: Whether a separator precedes the first message.
        may_be_custom: Whether nodes of the user's may have written the file. The text then shows the answers, not the rules.
        is_only_text: Whether the file belongs to no project and no run. The text then shows the rules all the same.
        decision: The `conclusion`, once the state of the run is known.
    """

    file: str
    size: int
    blocks: int
    rounds: int
    sessions: int
    seconds: float
    verdicts: tuple[Verdict, ...]
    findings: tuple[Note, ...] = ()
    unchecked_bytes: int = 0
    repairs: tuple[FileRepair, ...] = ()
    diagnoses: tuple[Diagnosis, ...] = ()
    advice: str = ""
    last_round: int = 0
    unanswered: int = 0
    failed_clients: int = 0
    whole_lines: int = 0
    caveat: str = ""
    older_lines: str = ""
    may_be_stale: bool = False
    message_counts: tuple[int, ...] = ()
    failed_start: str = ""
    client_names: tuple[str, ...] = ()
    malformed: str = ""
    first_number: int = 0
    has_leading_separator: bool = False
    may_be_custom: bool = False
    is_only_text: bool = False
    decision: Conclusion | None = field(default=None, compare=False)

    @property
    def conclusion(self) -> Conclusion:
        """The result, its reason, the five answers and the next step. Without a `decision`, it covers only the rules."""
        if self.decision is not None:
            return self.decision
        clause = describe_report(self, "the file")
        findings = [Finding.of_broken_rule(verdict.rule, clause) for verdict in self.failed]
        findings.append(Finding.of(Question.FORMAT, Code.PASSED if self.size else Code.EMPTY_FILE, clause))
        return decide(findings, NEEDS_FORMAT)._replace(next_step=self.advice)

    @property
    def verdict(self) -> str:
        """PASS, FAIL or INCONCLUSIVE."""
        return self.conclusion.result.value

    @property
    def exit_code(self) -> int:
        """0 for PASS, 1 for FAIL and 3 for INCONCLUSIVE."""
        return self.conclusion.result.exit_code

    @property
    def notes(self) -> tuple[str, ...]:
        """The sentences of the `findings` about the file and the evidence."""
        return tuple(note.sentence for note in self.findings if not note.is_about_run)

    @property
    def stall(self) -> tuple[str, ...]:
        """The sentences of the `findings` about unanswered messages, and about the nodes and clients that have failed."""
        return tuple(note.sentence for note in self.findings if note.is_about_run)

    @property
    def failed(self) -> tuple[Verdict, ...]:
        """The rules that the file breaks."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.FAIL)

    @property
    def unchecked(self) -> tuple[Verdict, ...]:
        """The rules that are not proven for the whole file."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.NOT_CHECKED)

    @property
    def messages_by_client(self) -> dict[str, int]:
        """How many messages each client has in the file; empty unless that accounts for all of them."""
        counts = dict(zip(self.client_names, self.message_counts, strict=True))
        return counts if sum(counts.values()) == self.blocks else {}

    @property
    def is_empty(self) -> bool:
        """Whether there was nothing to check."""
        return self.size == 0 and not self.failed

    @property
    def sentence(self) -> str:
        """Which rules the file passes or violates, in one sentence that names it. `conclusion` has the result of the run."""
        return f"{describe_report(self, self.file)}."

    @property
    def details(self) -> tuple[PagePart, ...]:
        """The text before the result: the rules or the answers, why they fail, the repairs and the notes."""
        if self.failed_start:
            return ()
        return tuple(_describe_users_run(self) if self.may_be_custom and not self.is_only_text else _describe_rules(self))

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The text output. Its last lines are the result, its reason and the next step."""
        return *self.details, *self.conclusion.page

    @property
    def causes(self) -> tuple[Diagnosis, ...]:
        """Why the file fails: the diagnoses, or without them the first violations of the rules."""
        # Without any separator, the whole file is one round. That it is not sorted then follows from the other failures.
        failed = sorted(self.failed, key=lambda verdict: verdict.rule == "order" and not self.rounds)
        return self.diagnoses or diagnose_violations(failed)

    def counterexamples(self, *, votes: bool = True) -> Iterator[PagePart]:
        """Yield the first violation of each failed rule and the lines that show it, after an empty line.

        With `votes`, include the related events of the vote log.
        """
        for verdict in self.failed:
            counterexample = verdict.counterexample
            if counterexample is None:
                continue
            more = f" (the first of {verdict.violations:,})" if verdict.violations > 1 else ""
            yield f"\n{verdict.rule}: {counterexample.what}{more}"
            yield counterexample.quote if votes else replace(counterexample, votes=()).quote
            if counterexample.hint:
                yield counterexample.hint

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield one object per rule, then one with the result."""
        for verdict in self.verdicts:
            yield verdict.to_json()
        yield {
            **self.conclusion.to_json(),
            **pick_attributes(self, "file", "size", "blocks", "rounds", "sessions", "unchecked_bytes", "unanswered"),
            **({"failed_clients": self.failed_clients} if self.failed_clients else {}),
            **({"may_be_stale": True} if self.may_be_stale else {}),
            "seconds": round(self.seconds, 3),
            "failed": [verdict.rule for verdict in self.failed],
            "not_checked": [verdict.rule for verdict in self.unchecked],
            "notes": [*self.notes, *self.stall],
            "causes": [pick_attributes(diagnosis, "cause", "what", "line", "file") for diagnosis in self.causes],
            "repairs": [pick_attributes(repair, "ts", "node", "start", "end", "kept") for repair in self.repairs],
            **(_list_fields_of_users_nodes(self) if self.may_be_custom else {}),
        }


def _list_fields_of_users_nodes(report: Report) -> dict[str, Any]:
    return {
        "messages_by_client": report.messages_by_client,
        "nothing_compared": [verdict.rule for verdict in report.verdicts if verdict.has_compared_nothing],
        "older_lines": report.older_lines,
    }


def _describe_rules(report: Report) -> Iterator[PagePart]:
    """Yield what is shown of a run of votesync's own nodes, or of a file alone: the rules, the repairs and the notes."""
    stall = (*report.stall, *_show_services(report.findings))
    if report.is_empty:
        yield from stall
        return
    rows = [_make_row(verdict) for verdict in report.verdicts]
    yield from (*describe_failure(rows), *_describe_causes(report)) if report.failed else describe_success(rows)
    yield from _describe_repairs(report)
    yield from _describe_notes(report.findings)
    yield from stall
    yield from filter(None, (report.caveat, report.sentence))


def _describe_users_run(report: Report) -> Iterator[PagePart]:
    """Yield what is shown of a run of the user's nodes: the broken rules with their lines, the notes, and the answers."""
    conclusion = report.conclusion
    details: list[PagePart] = []
    if report.failed:
        details += [report.sentence, *_describe_causes(report)]
    elif conclusion.result is not Result.FAIL:
        details += [f"{capitalize(verdict.remark)}." for verdict in report.verdicts if verdict.remark]
    details += _describe_findings(report)
    details += show_finding_lines(conclusion)
    details += filter(None, [report.older_lines])
    yield from details
    if details and details[-1]:
        yield ""
    yield from show_answers(report, with_nodes=not any(note.stalled_seconds for note in report.findings))


def show_finding_lines(conclusion: Conclusion) -> Iterator[PagePart]:
    """Yield the last steps of the two nodes of a finding of the slow test."""
    for finding in conclusion.findings:
        if finding.lines:
            yield from ("The last steps of the two nodes were:", Quote(finding.lines))


def show_answers(report: Report, *, with_nodes: bool = True) -> tuple[PagePart, ...]:
    """Return the idle nodes and the five answers; nothing for votesync's own nodes, or if the reason says all."""
    conclusion = report.conclusion
    if not report.may_be_custom or conclusion.reason is Code.OLD_CODE or report.failed_start:
        return ()
    nodes = show_idle_nodes(conclusion.idle_nodes if with_nodes else ())
    return *nodes, build_answer_table(conclusion.answers, conclusion.findings), ""


def drop_false_leads(report: Report) -> list[Note]:
    """Return the notes, without the hints on a stall if a broken rule or an error has to be fixed first."""
    notes = list(report.findings)
    has_mistake = any(finding.code is Code.BROKEN_RULE for finding in report.conclusion.findings)
    if has_mistake or any(note.is_about_run and note.problem and note.separate_quote for note in notes):
        notes = [replace(note, table=None, quote=note.separate_quote) for note in notes]
        notes = [note for note in notes if not note.explains_pause or note.stalled_seconds or note.quote]
    return notes


def _describe_findings(report: Report) -> Iterator[PagePart]:
    """Yield the notes that add to the answers."""
    notes = [note for note in drop_false_leads(report) if not note.is_in_outcome]
    yield from _describe_repairs(report)
    if not report.is_empty:
        yield from _describe_notes(notes)
    yield from (note.sentence for note in notes if note.is_about_run)
    yield from _show_services(notes)


def add_notes(report: Report, *notes: Note) -> Report:
    """Return the report with these notes after its own."""
    return replace(report, findings=(*report.findings, *notes))


def _describe_notes(notes: Iterable[Note]) -> Iterator[PagePart]:
    """Yield the notes about the file and the evidence, each with its lines."""
    for note in notes:
        if not note.is_about_run and not note.repeats_table:
            yield note.sentence
            if note.quote:
                yield Quote(note.quote)


def _show_services(notes: Sequence[Note]) -> Iterator[PagePart]:
    """Yield the table of a stalled run, and the printed lines that are not in it."""
    for table in filter(None, (note.table for note in notes)):
        yield table.rows
        if table.legend:
            yield table.legend
    if lines := list_separate_lines(notes):
        yield Quote(lines)


def diagnose_violations(failed: Iterable[Verdict]) -> tuple[Diagnosis, ...]:
    """Return the first violation of each rule, without raw evidence. Skip one that is in the lines of another."""
    diagnoses = []
    seen_lines: set[int] = set()
    for verdict in failed:
        example = verdict.counterexample
        if example is None:
            continue
        lines = {line for place in example.places if not place.source for line in place.lines}
        if lines.isdisjoint(seen_lines):
            more = f" (the first of {verdict.violations:,})" if verdict.violations > 1 else ""
            events = [place for place in example.places if place.source and place.text.startswith("{")]
            quote = Counterexample(
                "", tuple(place for place in example.places if not place.last_line and place not in events)
            ).quote
            diagnoses.append(Diagnosis(verdict.rule, example.what + more, min(lines, default=0), quote.lines, example.hint))
        seen_lines |= lines
    return tuple(diagnoses)


def _make_row(verdict: Verdict) -> RuleRow:
    part = str(verdict.coverage) if verdict.is_partly_checked else ""
    return RuleRow(
        verdict.rule,
        str(verdict.status),
        verdict.summary,
        verdict.needs,
        part,
        verdict.damaged,
        verdict.remark,
        verdict.found_by,
    )


def _describe_causes(report: Report) -> Iterator[PagePart]:
    """Yield the first causes with the lines that show them."""
    causes = report.causes
    for diagnosis in causes[:MAX_SHOWN]:
        is_other_file = diagnosis.file not in ("", report.file)
        what = diagnosis.what
        yield f"\nIn {diagnosis.file}, {what}." if is_other_file else f"\n{capitalize(what)}."
        if diagnosis.quote:
            yield Quote(diagnosis.quote)
        if diagnosis.hint:
            yield diagnosis.hint
    if len(causes) > MAX_SHOWN:
        yield f"\nNot shown: {plural(len(causes) - MAX_SHOWN, 'more cause')} (see --json)."
    yield ""


def _describe_repairs(report: Report) -> Iterator[str]:
    """Yield what each of the latest repairs of the file did. Below a failure, there is room for only one."""
    shown = report.repairs[-1 if report.failed else -MAX_SHOWN :]
    file = "its copy" if any(verdict.rule == "copies" for verdict in report.verdicts) else "the file"
    if earlier := len(report.repairs) - len(shown):
        yield f"Not shown: {plural(earlier, 'earlier repair')} (see --json)."
    for repair in shown:
        moment = datetime.fromtimestamp(repair.ts).astimezone()
        is_today = moment.date() == datetime.now().astimezone().date()
        time = moment.strftime("%H:%M:%S" if is_today else "%Y-%m-%d %H:%M:%S")
        part = f"bytes {repair.start:,} to {repair.end:,}"
        if repair.lines:
            first, last = repair.lines
            part = f"line {first}" if first == last else f"lines {first} to {last}"
        yield f"Node {repair.node} found {file} damaged at {time}, and repaired {part}."
        if repair.kept:
            yield f"  What it replaced is in {repair.kept}."
