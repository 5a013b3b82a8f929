"""The score card as text, JSON and JUnit XML. No I/O."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any
from xml.etree import ElementTree as Xml

from votesync_cli.grading.grade.card import CONTRACT, CardRow, ScenarioResult, ScoreCard, build_row
from votesync_cli.grading.grade.failure_report import FailureReport, omit_shown_faults
from votesync_cli.grading.grade.judge import Grade
from votesync_cli.grading.grade.promises import PROMISES, REPORT_ORDER
from votesync_cli.grading.grade.scenarios import SCENARIOS
from votesync_cli.grading.grade.setup import DEFAULT_NODES, DEFAULT_TIMEOUT, GradeSetup
from votesync_cli.output.advice import format_command_line, quote_word
from votesync_cli.result import FileContent, PagePart, Quote, Table, plural
from votesync_cli.verify.readers.quoting import join_names as list_of

CONTRACT_TITLE = "The node keeps the contract"


@dataclass(frozen=True, slots=True)
class CardOutput:
    """The result of `grade`."""

    card: ScoreCard

    @property
    def exit_code(self) -> int:
        """The exit code of the card."""
        return self.card.exit_code

    # --- text output ---

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The table, the smallest counterexample of each broken promise, the breaches of the contract, and the summary."""
        contract = [part for breach in self.card.contract_breaches for part in _failure_parts(CONTRACT_TITLE, breach)]
        if self.card.is_unplayable:
            return (*contract, *_describe_recorded_check(self.card.played[0], self.card.breaches[0]), "", self.sentence)
        rows = sorted(self.card.rows, key=lambda row: REPORT_ORDER.index(row.promise) if row.broken else len(REPORT_ORDER))
        cells = tuple((PROMISES[row.promise], str(row.grade), self._detail(row)) for row in rows)
        broken = [part for index, row in enumerate(rows) if row.broken for part in self._counterexample(row, rows[:index])]
        return (Table(("promise", "grade", "where"), cells), *broken, *contract, "", *self.card.all_notes, self.sentence)

    def _detail(self, row: CardRow) -> str:
        """Say where a promise was kept or broken, or what would exercise it."""
        names = list(dict.fromkeys(played.scenario for played in (row.broken or row.exercised)))
        if row.broken and self.card.setup.repeat > 1:
            tried = sum(played.scenario in names for played in self.card.played)
            return f"by {list_of(names)}, in {len(row.broken)} of {plural(tried, 'run')}"
        if row.broken:
            return f"by {list_of(names)}"
        if row.doubt:
            return "in doubt: see below"
        return f"in {plural(len(names), 'scenario')}" if names else self.card.explain_not_exercised(row)

    def _counterexample(self, row: CardRow, above: list[CardRow]) -> Iterator[PagePart]:
        played = row.smallest
        failure_report = played.broken[row.promise]
        shown = [line for other in above if other.smallest is played for line in played.broken[other.promise].lines]
        lines = omit_shown_faults(failure_report.lines, shown)
        yield from _failure_parts(PROMISES[row.promise], replace(failure_report, lines=lines))
        yield f"Scenario {played.scenario}: {SCENARIOS[played.scenario].summary}"
        commands = [format_repeat_command(self.card.setup, played), *_inspection_commands(played, failure_report)]
        if len(commands) == 1:
            yield "To repeat it:"
        else:
            yield "To repeat it, and to inspect the recorded run:"
        yield from (FileContent(f"  {command}") for command in commands)  # never wrapped, so that they can be pasted

    @property
    def sentence(self) -> str:
        """The result and its reason in one sentence."""
        return f"{self.card.result}: {self._describe_grades()}"

    def _describe_grades(self) -> str:
        name = "votesync's own node" if self.card.setup.command is None else f"`{self.card.setup.command}`"
        if self.card.is_unplayable and self.card.breaches[0].suggests_deadlock:
            return f"{name} seems to deadlock on its first messages, so no scenario was played."
        if self.card.is_unplayable:
            return f"{name} does not keep the contract (docs/reference/node-contract.md), so no scenario was played."
        grades = [row.grade for row in self.card.rows]
        kept = plural(grades.count(Grade.KEPT), "promise")
        clauses = [f"{name} keeps {kept} and breaks {grades.count(Grade.BROKEN) or 'none'}"]
        if Grade.NOT_EXERCISED in grades:
            clauses.append(f"{grades.count(Grade.NOT_EXERCISED)} not exercised")
        if self.card.contract_breaches:
            clauses.append("it does not keep the contract")
        if self.card.are_nodes_silent:
            clauses.append("its nodes never exchanged a message through PEERS")
        if self.card.runs_left:
            clauses.append(self._unfinished_clause)
        return f"{'; '.join(clauses)} ({plural(len(self.card.played), 'run')})."

    @property
    def _unfinished_clause(self) -> str:
        return f"grading was stopped with {plural(self.card.runs_left, 'run')} left"

    # --- JSON and JUnit output ---

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield an object for each run and promise, then one for each promise, then a summary."""
        for played in self.card.played:
            for finding in played.findings:
                line: dict[str, Any] = {
                    "scenario": played.scenario,
                    "seed": played.seed,
                    "promise": finding.promise,
                    "grade": finding.grade.json_value,
                }
                if finding.counterexample is not None:
                    line["counterexample"] = finding.counterexample.to_json()
                if finding.grade is Grade.NOT_EXERCISED:
                    line["reason"] = played.explain_not_exercised(finding.promise)
                yield line
        for row in self.card.rows:
            line = {"promise": row.promise, "means": PROMISES[row.promise], "grade": row.grade.json_value}
            if row.broken and row.smallest.run is not None:
                line["run"] = str(row.smallest.run)
            if row.grade is Grade.NOT_EXERCISED:
                line["reason"] = self.card.explain_not_exercised(row)
            yield line
        yield {
            "node": self.card.setup.command,
            "protocol": self.card.setup.protocol,
            "contract": [breach.to_json() for breach in self.card.contract_breaches],
            "notes": self.card.all_notes,
            "silent": self.card.are_nodes_silent,
            "no_consensus": self.card.no_consensus or None,
            "verdict": self.card.result.value,
            "reason": self.card.reason.value,
            "runs": 0 if self.card.is_unplayable else len(self.card.played),
            "runs_left": self.card.runs_left,
            "exit_code": self.card.exit_code,
            "sentence": self.sentence,
        }

    def to_junit(self) -> str:
        """Return JUnit XML: a suite for each promise, and a test for each scenario. What was not exercised is skipped."""
        root = Xml.Element("testsuites", name="votesync grade")
        for promise, title in PROMISES.items():
            suite = Xml.SubElement(root, "testsuite", name=title)
            for name in dict.fromkeys(played.scenario for played in self.card.played):
                self._add_case(suite, promise, name)
        if self.card.contract_breaches:
            suite = Xml.SubElement(root, "testsuite", name=CONTRACT_TITLE)
            for breach in self.card.contract_breaches:
                _add_failure(Xml.SubElement(suite, "testcase", classname=CONTRACT, name=breach.what), breach, "")
        if self.card.runs_left:  # or else the runs so far would look like a pass
            suite = Xml.SubElement(root, "testsuite", name="All runs are played")
            case = Xml.SubElement(suite, "testcase", classname="grade", name="unfinished")
            Xml.SubElement(case, "failure", message=self._unfinished_clause)
        for suite in root:
            for total, path in ("tests", "testcase"), ("failures", "*/failure"), ("skipped", "*/skipped"):
                suite.set(total, str(len(suite.findall(path))))
        Xml.indent(root)
        return Xml.tostring(root, encoding="unicode", xml_declaration=True) + "\n"

    def _add_case(self, suite: Xml.Element, promise: str, name: str) -> None:
        runs = tuple(played for played in self.card.played if played.scenario == name)
        row = build_row(promise, runs)
        seconds = sum(played.seconds for played in runs)
        case = Xml.SubElement(suite, "testcase", classname=promise, name=name, time=f"{seconds:.3f}")
        if row.broken:
            _add_failure(case, row.smallest.broken[promise], format_repeat_command(self.card.setup, row.smallest))
        elif row.grade is Grade.NOT_EXERCISED:
            skipped = Xml.SubElement(case, "skipped", message="not exercised")
            skipped.text = row.doubt or runs[0].explain_not_exercised(promise)


def format_repeat_command(setup: GradeSetup, played: ScenarioResult) -> str:
    """Return the command that repeats one run."""
    words = ["grade"]
    if setup.command:
        words.append(quote_word(setup.command))
    if played.scenario != CONTRACT:
        words += ["--scenario", played.scenario, "--seed", str(played.seed)]
    if setup.nodes != DEFAULT_NODES:
        words += ["--nodes", str(setup.nodes)]
    if setup.timeout != DEFAULT_TIMEOUT:
        words += ["--timeout", f"{setup.timeout:g}"]
    if setup.repeat > 1:
        words += ["--repeat", str(setup.repeat)]
    return format_command_line(" ".join(words))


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
    return [format_command_line(f"{command} --run {played.run.name}") for command in commands]


def _add_failure(case: Xml.Element, failure_report: FailureReport, command: str) -> None:
    failure = Xml.SubElement(case, "failure", message=failure_report.what)
    quoted = [f"{kind}: {text}" for kind, text in failure_report.lines]
    failure.text = "\n".join(filter(None, [*quoted, failure_report.hint, command]))
