"""The score card: the grade of each promise over all runs, as text, JSON and JUnit XML. No I/O."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as Xml

from votesync_cli.errors import Interrupted
from votesync_cli.lab.grade.failure_report import FailureReport
from votesync_cli.lab.grade.judge import Grade, PromiseGrade
from votesync_cli.lab.grade.promises import MINORITY, NO_DUPLICATE, ONE_WRITER, PROMISES, REAL_TIME, SUITE_NAMES
from votesync_cli.lab.grade.scenarios import SCENARIOS
from votesync_cli.lab.grade.setup import DEFAULT_NODES, DEFAULT_TIMEOUT, GradeSetup
from votesync_cli.result import FileContent, PagePart, Quote, Table, plural
from votesync_cli.verify.findings import join_names as list_of

CONTRACT = "contract"  # the name of the check that precedes the scenarios
CONTRACT_TITLE = "The node keeps the contract"
SILENT_NODES_NOTE = "The nodes never exchanged a message over the addresses in PEERS, so their coordination was not tested."
TEXT_PROTOCOL_NOTE = (
    "The node speaks the text protocol, so each client stayed with its own node and never sent a message twice."
)


@dataclass(frozen=True, slots=True)
class ScenarioResult:
    """One run of a scenario with its findings.

    `is_stuck`: it waited so long that the scenario is not played again. `messages` is how many messages the clients
    sent, and `peer_messages` how many the nodes sent, if known. `breaches` are violations of the contract, and
    `run` is the directory of the recorded run. `no_effect` says why its fault had no effect, if it had none.
    """

    scenario: str
    seed: int
    findings: tuple[PromiseGrade, ...]
    seconds: float = 0.0
    is_stuck: bool = False
    messages: int = 0
    peer_messages: int | None = None
    breaches: tuple[FailureReport, ...] = ()
    notes: tuple[str, ...] = ()
    run: Path | None = None
    no_effect: str = ""

    @property
    def broken(self) -> dict[str, FailureReport]:
        """The promises that it broke, each with its counterexample."""
        return {finding.promise: finding.counterexample for finding in self.findings if finding.counterexample is not None}

    @property
    def outcome(self) -> str:
        """The result in a few words."""
        if self.broken:
            return f"breaks {', '.join(self.broken)}"
        return "not exercised" if self.no_effect else "ok"

    def finding_for(self, promise: str) -> PromiseGrade:
        """Return the finding for a promise."""
        return next(finding for finding in self.findings if finding.promise == promise)


@dataclass(frozen=True, slots=True)
class CardRow:
    """A promise over all runs: the runs that exercised it, and those that broke it."""

    promise: str
    exercised: tuple[ScenarioResult, ...]
    broken: tuple[ScenarioResult, ...]

    @property
    def grade(self) -> Grade:
        """Broken if any run broke it; otherwise kept if any run exercised it."""
        if self.broken:
            return Grade.BROKEN
        return Grade.KEPT if self.exercised else Grade.NOT_EXERCISED

    @property
    def smallest(self) -> ScenarioResult:
        """The run to show: the one with the fewest messages, of the simplest scenario that broke the promise."""
        order = [CONTRACT, *SCENARIOS]
        return min(self.broken, key=lambda played: (order.index(played.scenario), played.messages, played.seed))


@dataclass(frozen=True, slots=True)
class ScoreCard:
    """The result of `grade`. `breaches` and `notes` are what the contract check has found.

    `has_started` is whether the nodes came to accept clients there. `runs_left` were not played because `grade` was stopped.
    """

    setup: GradeSetup
    played: tuple[ScenarioResult, ...]
    breaches: tuple[FailureReport, ...] = ()
    notes: tuple[str, ...] = ()
    has_started: bool = True
    runs_left: int = 0

    @property
    def rows(self) -> tuple[CardRow, ...]:
        """A row for each promise."""
        return tuple(_build_row(promise, self.played) for promise in PROMISES)

    @property
    def contract_breaches(self) -> tuple[FailureReport, ...]:
        """The breaches that the contract check found, or else those of the first run that has any."""
        return self.breaches or next((played.breaches for played in self.played if played.breaches), ())

    @property
    def is_unplayable(self) -> bool:
        """Whether the contract check failed so badly that no scenario was played."""
        return any(played.scenario == CONTRACT for played in self.played)

    @property
    def are_nodes_silent(self) -> bool:
        """Whether the nodes sent each other nothing in any run."""
        return {played.peer_messages for played in self.played} == {0}

    @property
    def all_notes(self) -> list[str]:
        """The notes of the contract check and of all runs, without duplicates."""
        notes = list(self.notes)
        for played in self.played:
            notes += played.notes
        if self.setup.protocol == "text" and not self.is_unplayable:
            notes.append(TEXT_PROTOCOL_NOTE)
        if self.are_nodes_silent:
            notes.append(SILENT_NODES_NOTE)
        for reason, names in self._group_unexercised_scenarios().items():
            notes.append(f"Not exercised: {', '.join(names)}, because {reason}.")
        return list(dict.fromkeys(notes))

    def _group_unexercised_scenarios(self) -> dict[str, list[str]]:
        """Return the scenarios whose fault had no effect in any run, by the reason."""
        exercised = {played.scenario for played in self.played if played.broken or not played.no_effect}
        reasons = {played.scenario: played.no_effect for played in self.played if played.scenario not in exercised}
        return {reason: [name for name in reasons if reasons[name] == reason] for reason in reasons.values()}

    @property
    def outcome(self) -> str:
        """The result in a few words, for programs."""
        grades = {row.grade for row in self.rows}
        if not self.has_started:
            return "does not start"
        if Grade.BROKEN in grades and not self.is_unplayable:
            return "breaks a promise"
        if self.contract_breaches:
            return "breaks the contract"
        if self.runs_left:
            return "unfinished"
        return "passes" if Grade.KEPT in grades else "not exercised"

    @property
    def exit_code(self) -> int:
        """0: nothing is broken; 1: a promise or the contract is; 3: nothing was exercised; 130: it was stopped early."""
        if self.runs_left:
            return Interrupted.exit_code
        grades = {row.grade for row in self.rows}
        if Grade.BROKEN in grades or self.contract_breaches:
            return 1
        return 0 if Grade.KEPT in grades else 3

    # --- text output ---

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The table, the breaches of the contract, the smallest counterexample of each broken promise, and the summary."""
        contract = [part for breach in self.contract_breaches for part in _failure_parts(CONTRACT_TITLE, breach)]
        if self.is_unplayable:
            return (*contract, *_describe_recorded_check(self.played[0], self.breaches[0]), "", self.sentence)
        cells = tuple((PROMISES[row.promise], str(row.grade), self._detail(row)) for row in self.rows)
        broken: list[PagePart] = []
        for row in self.rows:
            if row.broken:
                broken += self._counterexample(row)
        return (Table(("promise", "grade", "where"), cells), *contract, *broken, "", *self.all_notes, self.sentence)

    def _detail(self, row: CardRow) -> str:
        """Say where a promise was kept or broken, or what would exercise it."""
        names = list(dict.fromkeys(played.scenario for played in (row.broken or row.exercised)))
        if row.broken and self.setup.repeat > 1:
            tried = sum(played.scenario in names for played in self.played)
            return f"by {list_of(names)}, in {len(row.broken)} of {plural(tried, 'run')}"
        if row.broken:
            return f"by {list_of(names)}"
        if names:
            return f"in {plural(len(names), 'scenario')}"
        if row.promise == ONE_WRITER and self.setup.command is not None:
            return "needs ENTER and LEAVE lines of two nodes (docs/reference/node-contract.md)"
        if row.promise in (NO_DUPLICATE, REAL_TIME) and self.setup.protocol == "text":
            return "the text protocol cannot show it"
        if row.promise == MINORITY and self.are_nodes_silent:
            return "the nodes never talked"
        return ""

    def _counterexample(self, row: CardRow) -> Iterator[PagePart]:
        played = row.smallest
        failure_report = played.broken[row.promise]
        yield from _failure_parts(PROMISES[row.promise], failure_report)
        yield f"Scenario {played.scenario}: {SCENARIOS[played.scenario].summary}"
        commands = [self.repeat_command(played), *_inspection_commands(played, failure_report)]
        if len(commands) == 1:
            yield "To repeat it:"
        else:
            yield "To repeat it, and to inspect the recorded run:"
        yield from (FileContent(f"  {command}") for command in commands)  # never wrapped, so that they can be pasted

    def repeat_command(self, played: ScenarioResult) -> str:
        """Return the command that repeats one run."""
        setup = self.setup
        words = ["votesync", "grade"]
        if setup.command:
            words.append(setup.command)
        if played.scenario != CONTRACT:
            words += ["--scenario", played.scenario, "--seed", str(played.seed)]
        if setup.nodes != DEFAULT_NODES:
            words += ["--nodes", str(setup.nodes)]
        if setup.timeout != DEFAULT_TIMEOUT:
            words += ["--timeout", f"{setup.timeout:g}"]
        if setup.repeat > 1:
            words += ["--repeat", str(setup.repeat)]
        if setup.engine == "docker":
            words += ["--engine", "docker"]
        return shlex.join(words)

    @property
    def sentence(self) -> str:
        """The result in one sentence."""
        name = "votesync's own node" if self.setup.command is None else f"`{self.setup.command}`"
        if self.is_unplayable:
            return f"{name} does not keep the contract (docs/reference/node-contract.md), so no scenario was played."
        grades = [row.grade for row in self.rows]
        kept = plural(grades.count(Grade.KEPT), "promise")
        clauses = [f"{name} keeps {kept} and breaks {grades.count(Grade.BROKEN) or 'none'}"]
        if Grade.NOT_EXERCISED in grades:
            clauses.append(f"{grades.count(Grade.NOT_EXERCISED)} not exercised")
        if self.contract_breaches:
            clauses.append("it does not keep the contract")
        if self.are_nodes_silent:
            clauses.append("its nodes never exchanged a message")
        if self.runs_left:
            clauses.append(self._unfinished_clause)
        return f"{'; '.join(clauses)} ({plural(len(self.played), 'run')})."

    @property
    def _unfinished_clause(self) -> str:
        return f"grading was stopped with {plural(self.runs_left, 'run')} left"

    # --- JSON and JUnit output ---

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield an object for each run and promise, then one for each promise, then a summary."""
        for played in self.played:
            for finding in played.findings:
                line: dict[str, Any] = {
                    "scenario": played.scenario,
                    "seed": played.seed,
                    "promise": finding.promise,
                    "grade": finding.grade.json_value,
                }
                if finding.counterexample is not None:
                    line["counterexample"] = finding.counterexample.to_json()
                yield line
        for row in self.rows:
            line = {"promise": row.promise, "means": PROMISES[row.promise], "grade": row.grade.json_value}
            if row.broken and row.smallest.run is not None:
                line["run"] = str(row.smallest.run)
            yield line
        yield {
            "node": self.setup.command,
            "protocol": self.setup.protocol,
            "contract": [breach.to_json() for breach in self.contract_breaches],
            "notes": self.all_notes,
            "outcome": self.outcome,
            "runs": 0 if self.is_unplayable else len(self.played),
            "runs_left": self.runs_left,
            "exit_code": self.exit_code,
            "sentence": self.sentence,
        }

    def to_junit(self) -> str:
        """Return JUnit XML: a suite for each promise, and a test for each scenario. What was not exercised is skipped."""
        root = Xml.Element("testsuites", name="votesync grade")
        for promise, title in SUITE_NAMES.items():
            suite = Xml.SubElement(root, "testsuite", name=title)
            for name in dict.fromkeys(played.scenario for played in self.played):
                self._add_case(suite, promise, name)
        if self.contract_breaches:
            suite = Xml.SubElement(root, "testsuite", name=CONTRACT_TITLE)
            for breach in self.contract_breaches:
                _add_failure(Xml.SubElement(suite, "testcase", classname=CONTRACT, name=breach.what), breach, "")
        if self.runs_left:  # or else the runs so far would look like a pass
            suite = Xml.SubElement(root, "testsuite", name="All runs are played")
            case = Xml.SubElement(suite, "testcase", classname="grade", name="unfinished")
            Xml.SubElement(case, "failure", message=self._unfinished_clause)
        for suite in root:
            for total, path in ("tests", "testcase"), ("failures", "*/failure"), ("skipped", "*/skipped"):
                suite.set(total, str(len(suite.findall(path))))
        Xml.indent(root)
        return Xml.tostring(root, encoding="unicode", xml_declaration=True) + "\n"

    def _add_case(self, suite: Xml.Element, promise: str, name: str) -> None:
        runs = tuple(played for played in self.played if played.scenario == name)
        row = _build_row(promise, runs)
        seconds = sum(played.seconds for played in runs)
        case = Xml.SubElement(suite, "testcase", classname=promise, name=name, time=f"{seconds:.3f}")
        if row.broken:
            _add_failure(case, row.smallest.broken[promise], self.repeat_command(row.smallest))
        elif not row.exercised:
            Xml.SubElement(case, "skipped", message="not exercised")


def _build_row(promise: str, runs: tuple[ScenarioResult, ...]) -> CardRow:
    exercised = tuple(played for played in runs if played.finding_for(promise).grade is not Grade.NOT_EXERCISED)
    broken = tuple(played for played in exercised if played.finding_for(promise).grade is Grade.BROKEN)
    return CardRow(promise, exercised, broken)


def _failure_parts(title: str, failure_report: FailureReport) -> Iterator[PagePart]:
    yield f"\n{title}? No: {failure_report.what.removesuffix('.')}."
    yield Quote(failure_report.lines)
    if failure_report.hint:
        yield f"Hint: {failure_report.hint}"


def _describe_recorded_check(played: ScenarioResult, failure_report: FailureReport) -> Iterator[PagePart]:
    if played.run is not None:
        yield f"The nodes' full output is in {played.run / 'votes'}."
    commands = _inspection_commands(played, failure_report)
    if commands:
        yield "To inspect the recorded run:"
        yield from (FileContent(f"  {command}") for command in commands)


def _inspection_commands(played: ScenarioResult, failure_report: FailureReport) -> list[str]:
    if played.run is None or not played.messages:
        return []
    commands = ["timeline"]
    if failure_report.subject:
        commands.append(f"explain {failure_report.subject}")
    commands.append("live")
    return [f"votesync {command} --run {played.run.name}" for command in commands]


def _add_failure(case: Xml.Element, failure_report: FailureReport, command: str) -> None:
    failure = Xml.SubElement(case, "failure", message=failure_report.what)
    quoted = [f"{kind}: {text}" for kind, text in failure_report.lines]
    failure.text = "\n".join(filter(None, [*quoted, failure_report.hint, command]))
