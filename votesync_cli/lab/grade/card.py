"""The score card: what all runs together say of each promise, for people, for programs and for a course's machinery. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from xml.etree import ElementTree as Xml

from votesync_cli.lab.grade.judge import Grade, PromiseGrade
from votesync_cli.lab.grade.promises import PROMISES, SUITE_NAMES
from votesync_cli.lab.grade.scenarios import SCENARIOS
from votesync_cli.lab.grade.story import FailureStory
from votesync_cli.result import Part, Quote, Table, plural
from votesync_cli.verify.findings import names as list_of


@dataclass(frozen=True, slots=True)
class Played:
    """One run of a scenario with its findings; `seconds` is how long it took, `is_stuck` whether somebody waited in vain."""

    scenario: str
    seed: int
    findings: tuple[PromiseGrade, ...]
    seconds: float = 0.0
    is_stuck: bool = False

    @property
    def broken(self) -> dict[str, FailureStory]:
        """The promises that it broke, each with its counterexample."""
        return {finding.promise: finding.shown for finding in self.findings if finding.shown is not None}

    def of(self, promise: str) -> PromiseGrade:
        """The finding for a promise."""
        return next(finding for finding in self.findings if finding.promise == promise)


@dataclass(frozen=True, slots=True)
class CardRow:
    """A promise over all runs: its grade, the runs that exercised it, and those that broke it."""

    promise: str
    grade: Grade
    exercised: tuple[Played, ...]
    broken: tuple[Played, ...]

    @property
    def detail(self) -> str:
        """Where it was kept or broken."""
        names = dict.fromkeys(played.scenario for played in (self.broken or self.exercised))
        if self.grade is Grade.BROKEN:
            return f"by {list_of(list(names))}"
        return f"in {plural(len(names), 'scenario')}" if names else ""


@dataclass(frozen=True, slots=True)
class Card:
    """The result of `grade`. `node` is the command that was graded; None: votesync's own node."""

    node: str | None
    played: tuple[Played, ...]

    @property
    def rows(self) -> tuple[CardRow, ...]:
        """A row for each promise."""
        return tuple(self._row(promise) for promise in PROMISES)

    def _row(self, promise: str) -> CardRow:
        exercised = tuple(played for played in self.played if played.of(promise).grade is not Grade.UNTRIED)
        broken = tuple(played for played in exercised if played.of(promise).grade is Grade.BROKEN)
        grade = Grade.BROKEN if broken else Grade.KEPT if exercised else Grade.UNTRIED
        return CardRow(promise, grade, exercised, broken)

    @property
    def exit_code(self) -> int:
        """0: nothing is broken; 1: something is; 3: nothing was exercised."""
        grades = {row.grade for row in self.rows}
        return 1 if Grade.BROKEN in grades else 0 if Grade.KEPT in grades else 3

    @property
    def page(self) -> tuple[Part, ...]:
        """The table, the first counterexample of each broken promise, and the sum."""
        table = Table(
            ("promise", "grade", "where"), tuple((PROMISES[row.promise], str(row.grade), row.detail) for row in self.rows)
        )
        broken = [part for row in self.rows if row.broken for part in self._shown(row)]
        return (table, *broken, "", self.sentence)

    def _shown(self, row: CardRow) -> Iterator[Part]:
        """The smallest counterexample: scenarios are played from the simplest on."""
        first = min(row.broken, key=lambda played: (list(SCENARIOS).index(played.scenario), played.seed))
        shown = first.broken[row.promise]
        yield f"\n{PROMISES[row.promise]}? No: {shown.what}."
        yield Quote(shown.lines)
        yield f"{SCENARIOS[first.scenario].summary} Again: {self.again(first)}"

    def again(self, played: Played) -> str:
        """The command that repeats one run."""
        node = "" if self.node is None else f" {shlex.quote(self.node)}"
        return f"votesync grade{node} --scenario {played.scenario} --seed {played.seed}"

    @property
    def sentence(self) -> str:
        """The result in one sentence."""
        grades = [row.grade for row in self.rows]
        kept, broken, untried = (grades.count(grade) for grade in (Grade.KEPT, Grade.BROKEN, Grade.UNTRIED))
        name = "votesync's own node" if self.node is None else f"`{self.node}`"
        more = f"; {untried} not exercised" if untried else ""
        runs = plural(len(self.played), "run")
        return f"{name} keeps {plural(kept, 'promise')} and breaks {broken or 'none'}{more} ({runs})."

    def to_json(self) -> Iterator[dict[str, Any]]:
        """A line for each run and promise, then one for each promise, then one for the whole."""
        for played in self.played:
            for finding in played.findings:
                line = {
                    "scenario": played.scenario,
                    "seed": played.seed,
                    "promise": finding.promise,
                    "grade": finding.grade.word,
                }
                yield line | ({} if finding.shown is None else {"counterexample": finding.shown.to_json()})
        for row in self.rows:
            yield {"promise": row.promise, "means": PROMISES[row.promise], "grade": row.grade.word}
        yield {"node": self.node, "exit_code": self.exit_code, "sentence": self.sentence}

    def junit(self) -> str:
        """JUnit's XML: a suite for each promise, a test for each scenario; what was not exercised is skipped."""
        root = Xml.Element("testsuites", name="votesync grade")
        for promise, title in SUITE_NAMES.items():
            suite = Xml.SubElement(root, "testsuite", name=title)
            for name in dict.fromkeys(played.scenario for played in self.played):
                self._add_case(suite, promise, name)
            for total, path in ("tests", "testcase"), ("failures", "*/failure"), ("skipped", "*/skipped"):
                suite.set(total, str(len(suite.findall(path))))
        Xml.indent(root)
        return Xml.tostring(root, encoding="unicode", xml_declaration=True) + "\n"

    def _add_case(self, suite: Xml.Element, promise: str, name: str) -> None:
        runs = tuple(played for played in self.played if played.scenario == name)
        row, seconds = Card(self.node, runs)._row(promise), sum(played.seconds for played in runs)
        case = Xml.SubElement(suite, "testcase", classname=promise, name=name, time=f"{seconds:.3f}")
        if row.broken:
            shown = row.broken[0].broken[promise]
            failure = Xml.SubElement(case, "failure", message=shown.what)
            failure.text = "\n".join([*(f"{kind}: {text}" for kind, text in shown.lines), self.again(row.broken[0])])
        elif not row.exercised:
            Xml.SubElement(case, "skipped", message="not exercised")
