"""The score card: the grade of each promise over all runs, and the result. `card_output` shows it. No I/O."""

from collections import Counter
from dataclasses import dataclass, field, replace
from pathlib import Path

from votesync_cli.errors import Interrupted
from votesync_cli.grading.grade.consensus import ISOLATION_SCENARIO, Dependence, explain_no_majority, find_suspect
from votesync_cli.grading.grade.failure_report import FailureReport
from votesync_cli.grading.grade.judge import TEXT_PROTOCOL_REASON, Grade, PromiseGrade
from votesync_cli.grading.grade.promises import MINORITY, NO_DUPLICATE, PROMISES, REPORT_ORDER
from votesync_cli.grading.grade.scenarios import RAFT_BUGS, SCENARIOS, list_scenarios_testing
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.verify.decision import Result
from votesync_cli.verify.finding import Code, Reply
from votesync_cli.verify.readers.quoting import join_names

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
    `has_line_faults`: the links did something to single lines that TCP never does.
    """

    scenario: str
    seed: int
    findings: tuple[PromiseGrade, ...]
    seconds: float = 0.0
    is_stuck: bool = False
    messages: int = 0
    peer_messages: int | None = None
    needs_network: bool = False  # the nodes stopped when the network of their containers was cut
    breaches: tuple[FailureReport, ...] = ()
    notes: tuple[str, ...] = ()
    run: Path | None = None
    no_effect: str = ""
    has_faults: bool = False
    has_line_faults: bool = False
    uncounted: tuple[str, ...] = ()  # the promises that it broke, if that does not count
    dependence: Dependence = field(default_factory=Dependence)

    @property
    def broken(self) -> dict[str, FailureReport]:
        """The promises that it broke, each with its counterexample, in `REPORT_ORDER`."""
        findings = sorted(self.findings, key=lambda finding: REPORT_ORDER.index(finding.promise))
        return {finding.promise: finding.counterexample for finding in findings if finding.counterexample is not None}

    @property
    def outcome(self) -> str:
        """The result in a few words."""
        if self.broken:
            return f"breaks {', '.join(self.broken)}"
        if self.uncounted:
            return f"breaks {', '.join(self.uncounted)}, which does not count"
        return "not exercised" if self.proves_nothing else "ok"

    @property
    def proves_nothing(self) -> bool:
        """Whether its fault had no effect, or not the one that the scenario is about."""
        return bool(self.no_effect) or any(finding.is_in_doubt for finding in self.findings)

    def is_unsettled(self) -> bool:
        """Return whether it may have failed only because an election took too long."""
        return bool(self.broken) and not self.breaches and all(report.is_unsettled for report in self.broken.values())

    def discount_line_faults(self) -> ScenarioResult:
        """Return the run as it counts in a full grade: if it had line faults, it neither keeps nor breaks anything."""
        if not self.has_line_faults:
            return self
        reason = "the fault acted on single lines, which TCP never does"
        findings = tuple(PromiseGrade(finding.promise, Grade.NOT_EXERCISED, reason=reason) for finding in self.findings)
        return replace(self, findings=findings, breaches=(), run=None, uncounted=tuple(self.broken))

    def finding_for(self, promise: str) -> PromiseGrade:
        """Return the finding for a promise."""
        return next(finding for finding in self.findings if finding.promise == promise)

    def is_about(self, promise: str) -> bool:
        """Return whether its scenario can exercise a promise. A failed check of the contract concerns all."""
        return self.scenario == CONTRACT or promise in SCENARIOS[self.scenario].promises

    def explain_not_exercised(self, promise: str) -> str:
        """Say why it did not exercise a promise."""
        return self.finding_for(promise).reason if self.is_about(promise) else "this scenario does not test it"


@dataclass(frozen=True, slots=True)
class CardRow:
    """A promise over all runs: the runs that exercised it, and those that broke it.

    `doubt` says why no run can show that it is kept, if one has raised a doubt. `reason` is the commonest one for which
    the runs that were about the promise did not exercise it.
    """

    promise: str
    exercised: tuple[ScenarioResult, ...]
    broken: tuple[ScenarioResult, ...]
    doubt: str = ""
    reason: str = ""

    @property
    def grade(self) -> Grade:
        """Broken if any run broke it; otherwise kept if any run exercised it, and none has raised a doubt."""
        if self.broken:
            return Grade.BROKEN
        return Grade.KEPT if self.exercised and not self.doubt else Grade.NOT_EXERCISED

    @property
    def smallest(self) -> ScenarioResult:
        """The run to show: the one with the fewest messages, of the simplest scenario that broke the promise."""
        order = [CONTRACT, *SCENARIOS]
        return min(self.broken, key=lambda played: (order.index(played.scenario), played.messages, played.seed))


@dataclass(frozen=True, slots=True)
class ScoreCard:
    """The grades of all runs. `breaches`, `notes` and `peer_messages` are what the contract check has found.

    `has_started` is whether the nodes came to accept clients there. `runs_left` were not played because `grade` was stopped.
    """

    setup: GradeSetup
    played: tuple[ScenarioResult, ...]
    breaches: tuple[FailureReport, ...] = ()
    notes: tuple[str, ...] = ()
    has_started: bool = True
    runs_left: int = 0
    peer_messages: int = 0
    needed_node_finding: str = ""  # what the runs without the `suspect` have proved
    lone_writer: int | None = None  # a node that wrote although no other one ever ran

    @property
    def rows(self) -> tuple[CardRow, ...]:
        """A row for each promise. Nodes that need no majority put `minority` in doubt."""
        rows = (build_row(promise, self.played) for promise in PROMISES)
        return tuple(replace(row, doubt=row.doubt or self._no_majority) if row.promise == MINORITY else row for row in rows)

    def explain_not_exercised(self, row: CardRow) -> str:
        """Say why a promise is neither kept nor broken."""
        if row.doubt or row.reason:
            return row.doubt or row.reason
        if self.setup.protocol == "text" and row.promise == NO_DUPLICATE:
            return TEXT_PROTOCOL_REASON
        if self.runs_left:
            return "grading was stopped before a scenario had tested it"
        playable = [name for name in list_scenarios_testing(row.promise) if SCENARIOS[name].is_playable(self.setup)]
        return f"needs another scenario: {join_names(playable, limit=2)}"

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
        """Whether the nodes sent each other nothing, in the contract check and in every run whose messages were counted.

        Nodes that need their network do send each other messages, although not to the addresses in PEERS.
        """
        if self.peer_messages or any(played.needs_network for played in self.played):
            return False
        return {played.peer_messages for played in self.played} - {None} == {0}

    @property
    def _no_majority(self) -> str:
        return explain_no_majority((played.dependence for played in self.played), self.lone_writer)

    @property
    def no_consensus(self) -> str:
        """Why the runs show that the program is no consensus at all, or "" if they do not show that."""
        return self._no_majority or self.needed_node_finding

    @property
    def needs_lone_runs(self) -> bool:
        """Whether each node has to be tried alone. Silent nodes may find each other at fixed addresses, even in other runs."""
        is_asked = self.setup.command is not None and any(played.scenario == ISOLATION_SCENARIO for played in self.played)
        return is_asked and not (self.no_consensus or self.are_nodes_silent)

    @property
    def suspect(self) -> int | None:
        """The node that the others may be unable to do without, if further runs have to decide that."""
        runs = {name: [played.dependence for played in self.played if played.scenario == name] for name in SCENARIOS}
        return None if self.no_consensus or self.setup.command is None else find_suspect(runs)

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
        elif (finding := self.no_consensus) and not any(row.doubt == finding and not row.broken for row in self.rows):
            notes.append(f"This is no consensus, because {finding}.")
        if deadlocked := self._list_deadlocked_scenarios():
            notes.append(
                f"Possible deadlock in {', '.join(deadlocked)}: the nodes made no progress and sent each other nothing."
            )
        notes += [f"Not exercised: {row.promise}, because {row.doubt}." for row in self.rows if row.doubt and not row.broken]
        for reason, names in self._group_unexercised_scenarios().items():
            notes.append(f"Not exercised: {', '.join(names)}, because {reason}.")
        uncounted = {played.scenario: played for played in reversed(self.played) if played.uncounted}
        notes += map(_describe_uncounted, reversed(uncounted.values()))
        return list(dict.fromkeys([*notes, *self._list_raft_hints()]))

    def _list_raft_hints(self) -> list[str]:
        """Return the usual cause for each failed scenario. A promise that breaks even without faults has another cause."""
        if self.no_consensus or self.are_nodes_silent:
            return []
        broken_anyway = {promise for played in self.played if not played.has_faults for promise in played.broken}
        failed = {played.scenario for played in self.played if played.broken.keys() - broken_anyway}
        hint = "Hint: If this is Raft, the usual cause of a failure in {} is that a node {}."
        return [hint.format(name, bug) for name, bug in RAFT_BUGS.items() if name in failed]

    def _list_deadlocked_scenarios(self) -> list[str]:
        runs = [played for played in self.played if any(report.suggests_deadlock for report in played.broken.values())]
        names = ("the check of the contract" if played.scenario == CONTRACT else played.scenario for played in runs)
        return list(dict.fromkeys(names))

    def _group_unexercised_scenarios(self) -> dict[str, list[str]]:
        """Return the scenarios whose fault had no effect in any run, by the reason."""
        exercised = {played.scenario for played in self.played if played.broken or not played.no_effect}
        reasons = {played.scenario: played.no_effect for played in self.played if played.scenario not in exercised}
        return {reason: [name for name in reasons if reasons[name] == reason] for reason in reasons.values()}

    @property
    def reason(self) -> Code:
        """The code of what decides the result. A broken rule is a promise or the contract."""
        grades = {row.grade for row in self.rows}
        if not self.has_started:
            return Code.FAILED_START
        if Grade.BROKEN in grades or self.contract_breaches:
            return Code.BROKEN_RULE
        if self.runs_left:
            return Code.STOPPED
        return Code.PASSED if Grade.KEPT in grades else Code.NO_EVIDENCE

    @property
    def result(self) -> Result:
        """FAIL if something is broken, PASS if a whole grading has kept a promise, and otherwise INCONCLUSIVE."""
        return {Reply.YES: Result.PASS, Reply.NO: Result.FAIL}.get(self.reason.reply, Result.INCONCLUSIVE)

    @property
    def exit_code(self) -> int:
        """That of the result, or 130 if the grading was stopped early."""
        return Interrupted.exit_code if self.runs_left else self.result.exit_code


def _describe_uncounted(played: ScenarioResult) -> str:
    return (
        f"Not counted: {played.scenario} breaks {', '.join(played.uncounted)}, but it removes, repeats or reorders single "
        f"lines, which TCP never does. See it with --scenario {played.scenario} --seed {played.seed}."
    )


def build_row(promise: str, runs: tuple[ScenarioResult, ...]) -> CardRow:
    """Return the row of a promise for these runs."""
    exercised = tuple(played for played in runs if played.finding_for(promise).grade is not Grade.NOT_EXERCISED)
    broken = tuple(played for played in exercised if played.finding_for(promise).grade is Grade.BROKEN)
    findings = [played.finding_for(promise) for played in runs]
    doubt = next((finding.reason for finding in findings if finding.is_in_doubt), "")
    reasons = Counter(played.finding_for(promise).reason for played in runs if played.is_about(promise))
    del reasons[""]
    return CardRow(promise, exercised, broken, doubt, max(reasons, key=reasons.__getitem__, default=""))
