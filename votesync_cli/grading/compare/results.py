"""The result of a comparison: one table with a column for each node. No I/O."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.grading.grade.card import ScenarioResult, ScoreCard
from votesync_cli.grading.grade.card_output import format_repeat_command
from votesync_cli.grading.grade.judge import Grade
from votesync_cli.grading.grade.promises import ANSWERED, CLOCKS, MINORITY, RECOVERY
from votesync_cli.grading.grade.scenarios import SCENARIOS
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.result import PagePart, Table
from votesync_cli.views.stats import Distribution

_LIVENESS = frozenset({ANSWERED, MINORITY, CLOCKS, RECOVERY})  # promises that a node breaks by making no progress


class Contender(NamedTuple):
    """A node implementation to compare.

    `node` is the command that runs it, or None for votesync's own node. `theory` is the number of messages per
    entry that its docstring states.
    """

    name: str
    node: str | None
    theory: str = ""


class Cost(NamedTuple):
    """What `entries` entries cost the clients and the nodes.

    `messages_per_entry` counts messages between the nodes; it is None if some entries were never written. `wait`
    has microseconds from the first attempt to the acknowledgement. `evenness` is Jain's index of the clients' mean
    waits: 1 if all wait equally long. `overtaken` is the share of entries that come after another client's entry
    which was sent later.
    """

    entries: int
    messages_per_entry: float | None = None
    wait: Distribution | None = None
    evenness: float | None = None
    overtaken: float | None = None


@dataclass(frozen=True, slots=True)
class ContenderResult:
    """The result for one node. `played` has one run of each scenario; a run without findings could not be played."""

    contender: Contender
    cost: Cost
    played: tuple[ScenarioResult, ...]

    @property
    def card(self) -> ScoreCard:
        """The score card of `votesync grade` for these runs."""
        return ScoreCard(GradeSetup(self.contender.node), tuple(run for run in self.played if run.findings))

    @property
    def promises_kept(self) -> str:
        """How many of the promises that were exercised it keeps."""
        grades = [row.grade for row in self.card.rows]
        return f"{grades.count(Grade.KEPT)} of {len(grades) - grades.count(Grade.NOT_EXERCISED)}"

    def to_json(self) -> dict[str, Any]:
        """Return its row of `--json`. Durations are in microseconds."""
        cost = {
            "entries": self.cost.entries,
            "messages_per_entry": self.cost.messages_per_entry,
            "wait": self.cost.wait._asdict() if self.cost.wait else None,
            "evenness": self.cost.evenness,
            "overtaken": self.cost.overtaken,
        }
        promises = {row.promise: row.grade.json_value for row in self.card.rows}
        scenarios = {run.scenario: scenario_outcome(run).lower() for run in self.played}
        return {
            "node": self.contender.name,
            "command": self.contender.node,
            "theory": self.contender.theory,
            **cost,
            "promises": promises,
            "scenarios": scenarios,
        }


def scenario_outcome(played: ScenarioResult) -> str:
    """Return the outcome of a scenario in a word or two. A wrong file is worse than a lack of progress."""
    if not played.findings:
        return "-"
    if played.proves_nothing and not played.broken:
        return "not exercised"
    if played.broken.keys() - _LIVENESS:
        return "BREAKS"
    return "stops" if played.broken else "survives"


_ROWS: Sequence[tuple[str, Callable[[ContenderResult], str]]] = (
    (
        "messages per entry",
        lambda result: "" if result.cost.messages_per_entry is None else f"{result.cost.messages_per_entry:.1f}",
    ),
    ("in theory", lambda result: result.contender.theory),
    ("median wait", lambda result: format_duration(result.cost.wait.p50) if result.cost.wait else ""),
    ("longest wait", lambda result: format_duration(result.cost.wait.maximum) if result.cost.wait else ""),
    ("evenness of waits", lambda result: "" if result.cost.evenness is None else f"{result.cost.evenness:.2f}"),
    ("overtaken", lambda result: "" if result.cost.overtaken is None else f"{result.cost.overtaken:.0%}"),
    ("promises kept", lambda result: result.promises_kept),
)

LEGEND = (
    "survives: all promises are kept. stops: messages are not answered. BREAKS: the file is wrong, although clients got "
    "acknowledgements."
)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The results of all nodes under the same load and in the same scenarios."""

    nodes: int
    messages: int
    columns: tuple[ContenderResult, ...]
    exit_code: int = 0  # the comparison succeeded, however the nodes did

    @property
    def load(self) -> str:
        """The load under which the costs were measured."""
        return f"{self.nodes} nodes, with a client at each that sends {self.messages} messages, one at a time."

    @property
    def table(self) -> Table:
        """A row for each measure, then one for each scenario."""
        rows = [(name, *map(value, self.columns)) for name, value in _ROWS]
        runs = zip(*(column.played for column in self.columns), strict=True)
        rows += [(run[0].scenario, *map(scenario_outcome, run)) for run in runs]
        return Table(("", *(column.contender.name for column in self.columns)), tuple(rows))

    @property
    def scenarios(self) -> tuple[str, ...]:
        """A line that describes each scenario."""
        return tuple(f"{run.scenario}: {SCENARIOS[run.scenario].summary}" for run in self.columns[0].played)

    @property
    def broken(self) -> tuple[str, ...]:
        """For each node that breaks a promise about the file, the first case, and the command that repeats it."""
        return tuple(filter(None, map(_describe_first_violation, self.columns)))

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The load, the table, its legend, and how promises were broken."""
        parts: list[PagePart] = [self.load, "", self.table, "", *self.scenarios, "", LEGEND]
        if self.broken:
            parts += ["", *self.broken]
        return tuple(parts)

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield one object for each node."""
        for column in self.columns:
            yield {"nodes": self.nodes, "messages": self.messages, **column.to_json()}


def _describe_first_violation(column: ContenderResult) -> str:
    for played in column.played:
        for promise, failure_report in played.broken.items():
            if promise not in _LIVENESS:
                return (
                    f"{column.contender.name}: {failure_report.what}. See: {format_repeat_command(column.card.setup, played)}"
                )
    return ""
