"""The score card: the grade of each promise over all runs, and the outcome. `card_output` shows it. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from votesync_cli.errors import Interrupted
from votesync_cli.lab.grade.failure_report import FailureReport
from votesync_cli.lab.grade.judge import Grade, PromiseGrade
from votesync_cli.lab.grade.promises import PROMISES
from votesync_cli.lab.grade.scenarios import SCENARIOS
from votesync_cli.lab.grade.setup import GradeSetup

CONTRACT = "contract"  # the name of the check that precedes the scenarios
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
    """The grades of all runs. `breaches` and `notes` are what the contract check has found.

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
        return tuple(build_row(promise, self.played) for promise in PROMISES)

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


def build_row(promise: str, runs: tuple[ScenarioResult, ...]) -> CardRow:
    """Return the row of a promise for these runs."""
    exercised = tuple(played for played in runs if played.finding_for(promise).grade is not Grade.NOT_EXERCISED)
    broken = tuple(played for played in exercised if played.finding_for(promise).grade is Grade.BROKEN)
    return CardRow(promise, exercised, broken)
