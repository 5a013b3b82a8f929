"""The checker's results: a verdict for each rule, the first counterexample, and the report."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum
from typing import Any

from votesync_cli.jsonlines import pick_attributes
from votesync_cli.notes import Note, Weight, list_separate_lines
from votesync_cli.result import PagePart, Quote, Table, plural
from votesync_cli.verify.answers import build_answer_table
from votesync_cli.verify.conclusion import PASSES, Conclusion, Outcome, Word, show_idle_nodes
from votesync_cli.verify.next_step import show_next_step
from votesync_cli.verify.summary import Summary, TerminalFacts, describe_report, summarize
from votesync_cli.verify.wording import (
    NEEDS_ON_BLOCKS,
    RuleRow,
    capitalize,
    describe_failure,
    describe_success,
    rename_blocks,
)

STRICT_HINT = "--strict requires every rule to be fully checked."
_STALE_COPY = "This copy may be stale: it could not be brought up to date from the swarm."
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
        on_terminal: What a terminal shows instead of `what`, with messages and lines for blocks and bytes; it may be empty.
    """

    what: str
    places: tuple[Place, ...] = ()
    votes: tuple[Mapping[str, Any], ...] = ()
    hint: str = ""
    on_terminal: str = ""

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

    `noun` is the user's word for the unit, if that is another. `on_terminal` counts the same in another unit than bytes.
    """

    checked: int
    total: int
    unit: str
    noun: str = ""
    on_terminal: Coverage | None = field(default=None, compare=False)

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
    on_terminal: str = ""  # as in `Counterexample`


@dataclass(frozen=True, slots=True)
class FileRepair:
    """At `ts` (Unix seconds), a node restored bytes between `start` and `end`. The file `kept` has what it overwrote."""

    ts: float
    node: int
    start: int
    end: int
    kept: str = ""
    lines: tuple[int, int] | None = None  # the first and the last of them in the checked file, if they are known
    was_written: bool = False  # a node has logged that it wrote the first of them

    @property
    def proves_change(self) -> bool:
        """Whether the file is known to have been changed. Otherwise, the bytes may have been missing since all nodes died."""
        return bool(self.kept) or self.was_written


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
        is_strict: Whether `exit_code` is 3 if some rule is not fully checked.
        repairs: The repairs of the file that nodes have logged.
        diagnoses: The causes of a failure that the journals prove.
        advice: How to get the decided file back after a failure.
        last_round: The number that the nodes gave the last of the `rounds`; 0 if it is not known.
        unanswered: How many messages have no answer. They break no rule, but the run has not finished.
        failed_clients: How many clients have exited with an error. That breaks no rule either.
        is_brief: Whether the text is for a terminal. It then speaks of messages and lines instead of blocks and bytes, and
            a pass says nothing twice and ends with the `problems`.
        whole_lines: How many lines the checked bytes have, without an unfinished message at their end.
        caveat: That nodes have written none of the file since they were started, and how to test them; otherwise empty.
            It is the last line on a terminal. In a pipe and with `--json`, `verify` prints it on stderr.
        outcome: What a run of the user's nodes has shown: "no-mistake", "mistake", "possible-mistake", "not-finished",
            "not-tested" or "order-not-tested" (docs/reference/promises.md). It is empty for votesync's own nodes.
        outcome_sentence: The same in words, with the facts that it rests on.
        older_lines: A sentence if a part of the file is from an earlier start of the user's nodes, or may be.
        next_step: The advice that follows the outcome; it may be empty.
        may_be_stale: Whether the file is a copy that could not be brought up to date from the hosts of a swarm.
        message_counts: How many messages each client of the user's nodes has in the file; empty for a large file.
        failed_start: A sentence if the user's current code could not be started. A terminal then shows no verdict.
        outcome_so_far: The `outcome` of the messages that are there, if the run merely goes on; otherwise the `outcome`.
        sentence_so_far: The same in words.
        client_names: The clients of `message_counts`.
        outcome_fields: What `--json` says about the outcome.
        malformed: What the lines that break `framing` show besides another format: "mixed" messages of two writers,
            "broken" messages, "unread" ones, or "extra" text between whole ones. It is "own" for a declared file in a
            format of the user's, which breaks no rule. Otherwise it is empty.
        first_number: The highest number with which a client begins to count its messages.
        has_leading_separator: Whether a separator precedes the first message.
        conclusion: What a run of the user's nodes has shown. `outcome` and `outcome_sentence` are taken from it.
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
    is_strict: bool = False
    repairs: tuple[FileRepair, ...] = ()
    diagnoses: tuple[Diagnosis, ...] = ()
    advice: str = ""
    last_round: int = 0
    unanswered: int = 0
    failed_clients: int = 0
    is_brief: bool = False
    whole_lines: int = 0
    caveat: str = ""
    outcome: str = ""
    outcome_sentence: str = ""
    older_lines: str = ""
    next_step: str = ""
    may_be_stale: bool = False
    message_counts: tuple[int, ...] = ()
    failed_start: str = ""
    outcome_so_far: str = ""
    sentence_so_far: str = ""
    client_names: tuple[str, ...] = ()
    outcome_fields: Mapping[str, Any] = field(default_factory=dict, compare=False)
    malformed: str = ""
    first_number: int = 0
    has_leading_separator: bool = False
    conclusion: Conclusion | None = field(default=None, compare=False)

    @property
    def notes(self) -> tuple[str, ...]:
        """The sentences of the `findings` about the file and the evidence."""
        return tuple(note.sentence for note in self.findings if not note.is_about_run)

    @property
    def stall(self) -> tuple[str, ...]:
        """The sentences of the `findings` about unanswered messages, and about the nodes and clients that have failed."""
        return tuple(note.sentence for note in self.findings if note.is_about_run)

    @property
    def problems(self) -> tuple[str, ...]:
        """A clause for each problem in the `findings`, beginning with those of the run."""
        notes = sorted(self.findings, key=lambda note: not note.is_about_run)
        return tuple(dict.fromkeys(note.problem for note in notes if note.problem))

    @property
    def failed(self) -> tuple[Verdict, ...]:
        """The rules that the file breaks."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.FAIL)

    @property
    def unchecked(self) -> tuple[Verdict, ...]:
        """The rules that are not proven for the whole file."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.NOT_CHECKED)

    @property
    def is_empty(self) -> bool:
        """Whether there was nothing to check."""
        return self.size == 0 and not self.failed

    @property
    def is_fully_checked(self) -> bool:
        """Whether the evidence covered every rule for all of the file."""
        return not self.unchecked and not self.unchecked_bytes

    @property
    def exit_code(self) -> int:
        """1 if a rule failed; 3 if there was nothing to check, or `is_strict` and not everything was checked; otherwise 0."""
        if self.failed:
            return 1
        if self.is_empty or (self.is_strict and not self.is_fully_checked):
            return 3
        return 0

    @property
    def sentence(self) -> str:
        """The result in one sentence that names the file."""
        if self.malformed == "own" and not self.failed:
            return f"{self.file} has {plural(self.whole_lines, 'line')} in a format of your own, so the order is not tested."
        sentence = describe_report(self._list_shown_rows(), self.file, self._terminal_facts)
        return f"{sentence} {_STALE_COPY}" if self.may_be_stale and (self.is_empty or not self.is_brief) else sentence

    @property
    def summary(self) -> Summary:
        """The result without the name of the file."""
        summary = summarize(self._list_shown_rows(), self._terminal_facts)
        assert summary is not None
        return summary

    @property
    def _terminal_facts(self) -> TerminalFacts | None:
        return TerminalFacts(self.whole_lines, self.last_round > self.rounds) if self.is_brief else None

    @property
    def _shown_verdicts(self) -> tuple[Verdict, ...]:
        return tuple(map(_reword_for_terminal, self.verdicts)) if self.is_brief else self.verdicts

    def _list_shown_rows(self) -> list[Mapping[str, Any]]:
        return list(replace(self, verdicts=self._shown_verdicts).to_json())

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The text output: the rules, what they mean or why they fail, the repairs, and the closing sentence."""
        if self.is_brief and self.outcome:
            return tuple(_describe_outcome(self, [_make_row(verdict) for verdict in self._shown_verdicts]))
        stall = (*self.stall, *_show_services(self.findings))
        if self.is_empty:
            return (*stall, *_end_with_answers(self))
        rows = [_make_row(verdict) for verdict in self._shown_verdicts]
        is_brief = self.is_brief and not self.failed
        if self.failed:
            parts = [*describe_failure(rows), *_describe_causes(self)]
        else:
            parts = [*describe_success(rows, self.unanswered, is_brief=is_brief)]
        parts.extend(_describe_repairs(self))
        if self.last_round > self.rounds and not self.failed and not is_brief:
            parts.append(f"The last round is number {self.last_round:,}: rounds without messages are not in the file.")
        parts.extend(_describe_notes(self.findings, is_brief=is_brief))
        parts.extend(stall)
        if self.exit_code == 3:
            parts.append(STRICT_HINT)
        parts.extend(_end_with_answers(self))
        if self.is_brief and (last_line := _describe_reservations(self)):
            parts.append(last_line)
        if self.is_brief and self.may_be_stale:
            parts.append(_STALE_COPY)
        return tuple(parts)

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
        """Yield one object per rule, then one with the overall verdict."""
        for verdict in self.verdicts:
            yield verdict.to_json()
        yield {
            "verdict": {0: "PASS", 1: "FAIL", 3: "INCONCLUSIVE"}[self.exit_code],
            **pick_attributes(self, "file", "size", "blocks", "rounds", "sessions", "unchecked_bytes", "unanswered"),
            **({"failed_clients": self.failed_clients} if self.failed_clients else {}),
            **({"may_be_stale": True} if self.may_be_stale else {}),
            "seconds": round(self.seconds, 3),
            "failed": [verdict.rule for verdict in self.failed],
            "not_checked": [verdict.rule for verdict in self.unchecked],
            "notes": [*self.notes, *self.stall],
            "causes": [pick_attributes(diagnosis, "cause", "what", "line", "file") for diagnosis in self.causes],
            "repairs": [pick_attributes(repair, "ts", "node", "start", "end", "kept") for repair in self.repairs],
            **(_list_outcome_fields(self) if self.outcome else {}),
        }


def _list_outcome_fields(report: Report) -> dict[str, Any]:
    rules = [verdict.rule for verdict in report.verdicts if verdict.has_compared_nothing]
    fields = pick_attributes(report, "outcome", "outcome_sentence", "outcome_so_far", "sentence_so_far", "older_lines")
    return {**report.outcome_fields, **fields, "nothing_compared": rules}


def show_answers(report: Report, *, is_brief: bool = False) -> tuple[Table, ...]:
    """Return the table of the five answers; nothing for votesync's own nodes, and for code that has not written the file.

    With `is_brief`, as on a terminal, the questions that a file of the user's own format cannot answer share one row.
    """
    if report.conclusion is None or report.caveat or report.failed_start:
        return ()
    return (build_answer_table(report.conclusion.answers, report.conclusion.own_format if is_brief else ""),)


def _end_with_answers(report: Report) -> Iterator[PagePart]:
    """Yield the end of the text for a pipe. The last line is about the rules, unless that would misrepresent the run."""
    for table in show_answers(report):
        yield from (table, "")
    yield report.sentence
    fitting_outcomes = (Outcome.MISTAKE,) if report.failed else PASSES
    may_hang = report.conclusion is not None and report.conclusion.word is Word.DONE_OR_HANGS
    if may_hang or (report.outcome and report.outcome not in fitting_outcomes):
        yield report.outcome_sentence


def _describe_outcome(report: Report, rows: Sequence[RuleRow]) -> Iterator[PagePart]:
    """Yield what a terminal shows of a run of the user's nodes: the details, the answers, and what to do next."""
    if report.failed_start:
        yield f"Not tested. {report.failed_start}"
    else:
        details = [*_describe_rules(report, rows), *_describe_findings(report)]
        yield from details
        if details and details[-1]:
            yield ""
        yield from show_conclusion(report, with_nodes=not any(note.stalled_seconds for note in report.findings))
    yield from filter(None, (report.older_lines, *show_next_step(report.next_step)))
    if report.may_be_stale:
        yield _STALE_COPY


def show_conclusion(report: Report, *, with_nodes: bool = True) -> tuple[PagePart, ...]:
    """Return the idle nodes, the five answers and what follows from them, or else the outcome in one sentence."""
    if report.conclusion and (table := show_answers(report, is_brief=True)):
        nodes = show_idle_nodes(report.conclusion.idle_nodes if with_nodes else ())
        return *nodes, *table, "", f"{report.conclusion.heading}."
    return (report.outcome_sentence,)


def _describe_rules(report: Report, rows: Sequence[RuleRow]) -> Iterator[PagePart]:
    """Yield the broken rules, which give the exit code, with their lines. The answers say the rest, except to --strict."""
    if report.failed:
        if report.outcome != Outcome.NOT_FINISHED or report.is_strict:  # a run that stops leaves its last round open
            yield report.sentence
        yield from _describe_causes(report)
    elif report.size and report.exit_code == 3:
        yield from describe_success(rows, report.unanswered, is_brief=True)
        yield STRICT_HINT
    else:
        yield from (f"{capitalize(row.remark)}." for row in rows if row.remark)


def drop_false_leads(report: Report) -> list[Note]:
    """Return the notes, without the hints on a stall if a broken rule or an error has to be fixed first."""
    notes = list(report.findings)
    if report.outcome == Outcome.MISTAKE or any(note.is_about_run and note.problem and note.separate_quote for note in notes):
        notes = [replace(note, table=None, quote=note.separate_quote) for note in notes]
        notes = [note for note in notes if not note.explains_pause or note.stalled_seconds or note.quote]
    return notes


def _describe_findings(report: Report) -> Iterator[PagePart]:
    """Yield the notes that add to the outcome."""
    notes = [note for note in drop_false_leads(report) if not note.is_in_outcome]
    yield from _describe_repairs(report)
    if not report.is_empty:
        yield from _describe_notes(notes, is_brief=True)
    is_duration_said = report.outcome == Outcome.NOT_FINISHED
    yield from (note.sentence for note in notes if note.is_about_run and not (note.stalled_seconds and is_duration_said))
    yield from _show_services(notes)


def add_notes(report: Report, *notes: Note) -> Report:
    """Return the report with these notes after its own."""
    return replace(report, findings=(*report.findings, *notes))


def _describe_reservations(report: Report) -> str:
    """Return what a person must not miss besides the verdict; it may be empty."""
    problems = list(report.problems)
    if report.repairs:
        file = "a copy of the file" if any(verdict.rule == "copies" for verdict in report.verdicts) else "the file"
        damage = "changed" if any(repair.proves_change for repair in report.repairs) else "incomplete"
        problems.append(f"{file} was {damage} and then repaired")
    if report.failed or not problems:
        return report.caveat
    return f"But {', and '.join(problems)} (see above). {report.caveat}".rstrip()


def _describe_notes(notes: Iterable[Note], *, is_brief: bool) -> Iterator[PagePart]:
    """Yield the notes about the file and the evidence, each with its lines."""
    for note in notes:
        if not note.is_about_run and not (is_brief and note.weight is Weight.REPETITION):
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
            diagnosis = Diagnosis(verdict.rule, example.what + more, min(lines, default=0), quote.lines, example.hint)
            diagnoses.append(replace(diagnosis, on_terminal=example.on_terminal + more) if example.on_terminal else diagnosis)
        seen_lines |= lines
    return tuple(diagnoses)


def _reword_for_terminal(verdict: Verdict) -> Verdict:
    """Return the verdict with a coverage and needs that speak of neither blocks nor bytes."""
    coverage = verdict.coverage
    if coverage is not None:
        coverage = coverage.on_terminal or replace(coverage, unit=rename_blocks(coverage.unit))
    needs = rename_blocks(verdict.needs) if verdict.needs in NEEDS_ON_BLOCKS else verdict.needs
    return replace(verdict, coverage=coverage, needs=needs)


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
    """Yield the first causes with the lines that show them, and then the advice."""
    causes = report.causes
    for diagnosis in causes[:MAX_SHOWN]:
        is_other_file = diagnosis.file not in ("", report.file)
        what = diagnosis.on_terminal if report.is_brief and diagnosis.on_terminal else diagnosis.what
        yield f"\nIn {diagnosis.file}, {what}." if is_other_file else f"\n{capitalize(what)}."
        if diagnosis.quote:
            yield Quote(diagnosis.quote)
        if diagnosis.hint:
            yield diagnosis.hint
    if len(causes) > MAX_SHOWN:
        yield f"\nNot shown: {plural(len(causes) - MAX_SHOWN, 'more cause')} (see --json)."
    yield from show_next_step(report.advice)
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
        if report.is_brief and repair.lines:
            first, last = repair.lines
            part = f"line {first}" if first == last else f"lines {first} to {last}"
        state = "incomplete" if report.is_brief and not repair.proves_change else "damaged"  # scripts look for this word
        yield f"Node {repair.node} found {file} {state} at {time}, and repaired {part}."
        if repair.kept:
            yield f"  What it replaced is in {repair.kept}."
