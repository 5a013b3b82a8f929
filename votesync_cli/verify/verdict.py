"""The verdict on each rule, and the `Report` that collects them with the result of the run, as text and as JSON."""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from datetime import datetime
from enum import StrEnum
from typing import Any, Self

from votesync_cli.result import PagePart, Quote, Table, list_sentences, plural
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.verify.decision import Conclusion, Result, build_answer_table, show_idle_nodes
from votesync_cli.verify.finding import Code, Finding
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.wording import NEEDS_INTACT_FILE, capitalize, count_unanswered

MAX_SHOWN = 3  # causes, and repairs
MAX_NAMED_RULES = 3  # if more rules have no evidence, they are counted instead of named
_COLUMNS = ("rule", "verdict", "detail")
_DETAIL_WIDTH = 52  # what the other columns leave of 80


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

    @property
    def is_open_round(self) -> bool:
        """Whether it is the failure of a file that ends within a round."""
        return self.rule == "complete" and bool(self.counterexample and self.counterexample.places)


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
class CheckedFile:
    """The first `size` bytes of a `file`, with their `blocks` (messages), `rounds` and `sessions`, and each rule's verdict."""

    file: str
    size: int
    blocks: int
    rounds: int
    sessions: int
    seconds: float  # that the check took
    verdicts: tuple[Verdict, ...]
    findings: tuple[Finding, ...] = ()  # signs of a mistake that no rule can prove
    remarks: tuple[PagePart, ...] = ()  # about the file and the evidence; no result depends on them
    unchecked_bytes: int = 0  # that follow in a recorded file, and are newer than its evidence
    repairs: tuple[FileRepair, ...] = ()
    diagnoses: tuple[Diagnosis, ...] = ()  # the causes of a failure that the journals prove
    advice: str = ""  # how to get the decided file back after a failure
    last_round: int = 0  # the number that the nodes gave the last of the `rounds`; 0 if it is not known
    unanswered: int = 0  # messages of this run
    whole_lines: int = 0  # without an unfinished message at the end
    message_counts: tuple[int, ...] = ()  # of each of the `client_names`; only for the user's nodes, and a small file
    client_names: tuple[str, ...] = ()
    # What the lines that break `framing` show besides another format: "mixed" messages of two writers, "broken" messages,
    # "unread" ones, or "extra" text between whole ones. It is "own" for a declared file in a format of the user's.
    malformed: str = ""
    first_number: int = 0  # the highest one with which a client begins to count its messages
    has_leading_separator: bool = False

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
        """Which rules the file passes or violates, in one sentence that names it."""
        return f"{describe_report(self, self.file)}."

    @property
    def causes(self) -> tuple[Diagnosis, ...]:
        """Why the file fails: the diagnoses, or without them the first violations of the rules."""
        # Without any separator, the whole file is one round. That it is not sorted then follows from the other failures.
        failed = sorted(self.failed, key=lambda verdict: verdict.rule == "order" and not self.rounds)
        return self.diagnoses or diagnose_violations(failed)

    @property
    def notes(self) -> tuple[str, ...]:
        """The sentences about the file and the evidence."""
        remarks = (part for part in self.remarks if isinstance(part, str))
        return *remarks, *(finding.detail for finding in self.findings)

    def add_remarks(self, *remarks: PagePart) -> Self:
        """Return a copy with these remarks after its own."""
        return replace(self, remarks=(*self.remarks, *remarks))


@dataclass(frozen=True, slots=True, kw_only=True)
class Report(CheckedFile):
    """The result of one `verify`.

    Attributes:
        file: The name of the checked file.
        size: How many bytes were checked.
        blocks: How many messages these bytes hold.
        rounds: How many rounds they hold.
        verdicts: The verdict on each rule.
        conclusion: The result, its reason, the five answers and the next step.
        run_remarks: What is shown about unanswered messages, about services that have ended, and about why nothing is written.
        failed_clients: How many clients have crashed.
        caveat: A sentence, if votesync's own nodes have written none of the file since they were started.
        older_lines: A sentence, if a part of the file is from an earlier start of the user's nodes, or may be.
        may_be_stale: Whether the file is a copy that could not be brought up to date from the hosts of a swarm.
        may_be_custom: Whether nodes of the user's may have written the file. The text then shows the answers.
        is_only_text: Whether the file belongs to no project and no run. The text then shows the rules all the same.
    """

    conclusion: Conclusion
    run_remarks: tuple[PagePart, ...] = ()
    failed_clients: int = 0
    caveat: str = ""
    older_lines: str = ""
    may_be_stale: bool = False
    may_be_custom: bool = False
    is_only_text: bool = False

    @classmethod
    def of(cls, checked: CheckedFile, conclusion: Conclusion) -> Report:
        """Return the report on a `checked` file with this `conclusion`."""
        return cls(*(getattr(checked, field.name) for field in fields(CheckedFile)), conclusion=conclusion)

    @property
    def verdict(self) -> str:
        """PASS, FAIL or INCONCLUSIVE."""
        return self.conclusion.result.value

    @property
    def exit_code(self) -> int:
        """0 for PASS, 1 for FAIL and 3 for INCONCLUSIVE."""
        return self.conclusion.result.exit_code

    @property
    def stall(self) -> tuple[str, ...]:
        """The sentences about how the services and their messages stand."""
        return tuple(list_sentences(self.run_remarks))

    @property
    def details(self) -> tuple[PagePart, ...]:
        """The text before the result: the rules or the answers, why they fail, the repairs and the remarks."""
        if self.conclusion.reason is Code.FAILED_START:
            return ()
        return tuple(_describe_users_run(self) if self.may_be_custom and not self.is_only_text else _describe_rules(self))

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The text output. Its last lines are the result, its reason and the next step."""
        return *self.details, *self.conclusion.page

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


def describe_report(report: CheckedFile, file: str) -> str:
    """Return a clause about `file`, of which this is the report."""
    if report.malformed == "own" and not report.failed:
        return f"{file} has {plural(report.whole_lines, 'line')} in a format of your own, so the order is not tested"
    text = _sum_up_rules(report, file)
    return f"{text}; {count_unanswered(report.unanswered)}" if report.unanswered else text


def _sum_up_rules(report: CheckedFile, file: str) -> str:
    counts = f"{plural(report.blocks, 'message')} in {plural(report.rounds, 'round')}"
    if report.last_round > report.rounds:
        counts += ", not counting empty rounds"
    if report.failed:
        return f"{_name_failed_rules(report.failed, file)} ({counts})"
    if report.unchecked_bytes:
        start = f"The first {report.whole_lines:,} lines of {file} pass {_describe_passed(report)} ({counts})"
        return f"{start}; the evidence does not cover the lines after them"
    if report.size == 0:
        return f"{file} is empty, so there is nothing to check"
    return f"{file} passes {_describe_passed(report)} ({counts})"


def _name_failed_rules(failed: Sequence[Verdict], file: str) -> str:
    names = ", ".join(verdict.rule for verdict in failed)
    if all(verdict.damaged for verdict in failed):
        damaged = " and ".join(verdict.damaged for verdict in failed)
        return f"Damage in {damaged} violates {names}; nothing is wrong with {file} itself"
    if not any(verdict.rule in RULES for verdict in failed):  # `grade` adds rows for promises that the file cannot show
        return f"The nodes break {plural(len(failed), 'promise')}: {names}"
    return f"{file} violates {names}"


def _describe_passed(report: CheckedFile) -> str:
    """Return how many rules pass, followed by those that were checked in part or not at all."""
    rules = report.verdicts
    unchecked = report.unchecked
    if not unchecked:
        return plural(len(rules), "rule")
    by_coverage = defaultdict[str, list[str]](list)
    without_evidence = []
    for verdict in unchecked:
        if verdict.is_partly_checked:
            by_coverage[str(verdict.coverage)].append(verdict.rule)
        else:
            without_evidence.append(verdict.rule)
    parts = [f"{len(rules) - len(unchecked)} of {plural(len(rules), 'rule')}"]
    parts += [f"{', '.join(names)} checked for only {coverage}" for coverage, names in by_coverage.items()]
    if len(without_evidence) > MAX_NAMED_RULES:
        parts.append(f"{len(without_evidence)} were not checked")
    elif without_evidence:
        parts.append(f"not checked: {', '.join(without_evidence)}")
    return "; ".join(parts)


def _list_fields_of_users_nodes(report: Report) -> dict[str, Any]:
    return {
        "messages_by_client": report.messages_by_client,
        "nothing_compared": [verdict.rule for verdict in report.verdicts if verdict.has_compared_nothing],
        "older_lines": report.older_lines,
    }


def _describe_rules(report: Report) -> Iterator[PagePart]:
    """Yield what is shown of a run of votesync's own nodes, or of a file alone: the rules, the repairs and the remarks."""
    if report.is_empty:
        yield from _describe_findings(report)
        return
    rules = report.verdicts
    yield from (*describe_failure(rules), *_describe_causes(report)) if report.failed else describe_success(rules)
    yield from _describe_findings(report)
    says_more = report.unchecked_bytes or any(verdict.damaged for verdict in report.failed)  # than the table and the result
    yield from filter(None, (report.caveat, report.sentence if says_more else ""))


def _describe_users_run(report: Report) -> Iterator[PagePart]:
    """Yield what is shown of a run of the user's nodes: the broken rules with their lines, the remarks, and the answers."""
    details: list[PagePart] = []
    if report.failed:
        details += [report.sentence, *_describe_causes(report)]
    elif report.conclusion.result is not Result.FAIL:
        details += [f"{capitalize(verdict.remark)}." for verdict in report.verdicts if verdict.remark]
    details += _describe_findings(report)
    details += filter(None, [report.older_lines])
    yield from details
    if details and details[-1]:
        yield ""
    yield from show_answers(report, with_nodes=not any(isinstance(part, Table) for part in report.run_remarks))


def _describe_findings(report: Report) -> Iterator[PagePart]:
    """Yield the repairs, the remarks and the lines of the findings. A printed line is shown once."""
    yield from _describe_repairs(report)
    yield from report.remarks
    yield from (part for part in report.run_remarks if not isinstance(part, Quote))
    printed: list[tuple[str, str]] = []
    for quote in (part for part in report.run_remarks if isinstance(part, Quote)):
        printed += [line for line in quote.lines if line not in printed]
    if printed:
        yield Quote(tuple(printed))
    yield from show_finding_lines(report.conclusion.findings, shown=printed)


def show_finding_lines(findings: Iterable[Finding], shown: Collection[tuple[str, str]] = ()) -> Iterator[PagePart]:
    """Yield the details and the lines of the findings, except for lines that are `shown` already."""
    for finding in findings:
        if finding.detail:
            yield finding.detail
        if not set(finding.lines).issubset(shown):
            yield Quote(finding.lines)


def show_answers(report: Report, *, with_nodes: bool = True) -> tuple[PagePart, ...]:
    """Return the idle nodes and the five answers; nothing for votesync's own nodes, or if the reason says all."""
    conclusion = report.conclusion
    if not report.may_be_custom or conclusion.reason in (Code.OLD_CODE, Code.FAILED_START):
        return ()
    nodes = show_idle_nodes(conclusion.idle_nodes if with_nodes else ())
    return *nodes, build_answer_table(conclusion.answers, conclusion.findings), ""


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


def describe_success(rows: Sequence[Verdict]) -> Iterator[PagePart]:
    """Yield a row for each rule, and the evidence that is missing."""
    yield Table(_COLUMNS, tuple((row.rule, row.status.value, _describe_rule(row)) for row in rows))
    yield ""
    rules_by_needs = defaultdict[str, list[str]](list)
    for row in rows:
        if row.status is not Status.NOT_CHECKED:
            continue
        if row.remark:
            yield f"{capitalize(row.remark)}."
        is_in_table = row.rule not in RULES or (_has_room_for_needs(row) and not row.is_partly_checked)
        if row.needs and not is_in_table:
            rules_by_needs[row.needs].append(row.rule)
    for needs, rules in rules_by_needs.items():
        yield f"A full check of {', '.join(rules)} needs {needs}."


def _describe_rule(row: Verdict) -> str:
    """Return the last column of a rule's row."""
    if row.found_by:
        return f"found earlier by {row.found_by}, with more evidence"
    rule = RULES.get(row.rule)
    if rule is None:  # `grade` adds rows for promises that the file cannot show
        return row.summary
    if row.status is Status.PASS:
        return rule.checks
    if row.status is Status.FAIL:
        return "a node's journal is damaged" if row.damaged else rule.failure
    if row.is_partly_checked:
        return f"checked for only {row.coverage}"
    return f"needs {row.needs if _has_room_for_needs(row) else 'more evidence, see below'}"


def _has_room_for_needs(row: Verdict) -> bool:
    return len(f"needs {row.needs}") <= _DETAIL_WIDTH


def describe_failure(rows: Sequence[Verdict]) -> Iterator[PagePart]:
    """Yield a row for each rule that fails, and the names of the others."""
    yield Table(_COLUMNS, tuple((row.rule, row.status.value, _describe_rule(row)) for row in rows if row.status is Status.FAIL))
    rules_by_label = defaultdict[str, list[str]](list)
    for row in rows:
        if row.status is not Status.FAIL:
            reason = " because of the damage" if row.needs == NEEDS_INTACT_FILE else ""
            rules_by_label[f"{row.status}{reason}"].append(row.rule)
    for label, rules in rules_by_label.items():
        yield f"{label}: {', '.join(rules)}"
