"""The result of a comparison: one table with a column for each node. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from votesync_cli.insight.numbers import Spread
from votesync_cli.lab.grade.card import Card, Played
from votesync_cli.lab.grade.judge import Grade
from votesync_cli.lab.grade.promises import ANSWERED, CLOCKS, MINORITY, RECOVERY
from votesync_cli.lab.grade.scenarios import SCENARIOS
from votesync_cli.lab.grade.setup import Setup
from votesync_cli.result import Part, Table
from votesync_cli.votes.text import duration

_LIVENESS = frozenset({ANSWERED, MINORITY, CLOCKS, RECOVERY})  # promises that a node breaks by standing still


class Contender(NamedTuple):
    """`node` is the command that runs a program, None for votesync's own node. `theory`: messages for an entry, as it says."""

    name: str
    node: str | None
    theory: str = ""


class Cost(NamedTuple):
    """What `entries` cost the clients and the nodes.

    `each` is the number of messages between the nodes for an entry, None if some entries were never written. `wait` has
    microseconds from the first attempt to the acknowledgement. `even` is Jain's index of the clients' mean waits: 1 if all wait
    equally long. `overtaken` is the share of entries that come after another client's entry which was sent later.
    """

    entries: int
    each: float | None = None
    wait: Spread | None = None
    even: float | None = None
    overtaken: float | None = None


@dataclass(frozen=True, slots=True)
class ContenderResult:
    """One node. `played` has a run of each scenario; one without findings could not be played."""

    contender: Contender
    cost: Cost
    played: tuple[Played, ...]

    @property
    def card(self) -> Card:
        """The score card of `votesync grade` for these runs."""
        return Card(Setup(self.contender.node), tuple(one for one in self.played if one.findings))

    @property
    def kept(self) -> str:
        """How many of the promises that were exercised it keeps."""
        grades = [row.grade for row in self.card.rows]
        return f"{grades.count(Grade.KEPT)} of {len(grades) - grades.count(Grade.UNTRIED)}"

    def to_json(self) -> dict[str, Any]:
        """For `--json`. Durations are in microseconds."""
        cost = self.cost._asdict() | {"wait": self.cost.wait._asdict() if self.cost.wait else None}
        promises = {row.promise: row.grade.word for row in self.card.rows}
        scenarios = {one.scenario: fate(one).lower() for one in self.played}
        return {
            "node": self.contender.name,
            "command": self.contender.node,
            "theory": self.contender.theory,
            **cost,
            "promises": promises,
            "scenarios": scenarios,
        }


def fate(played: Played) -> str:
    """What became of a node in a scenario, in a word. To break a promise about the file is worse than to stand still."""
    if not played.findings:
        return "-"
    return "BREAKS" if played.broken.keys() - _LIVENESS else "stops" if played.broken else "survives"


_ROWS: Sequence[tuple[str, Callable[[ContenderResult], str]]] = (
    ("messages per entry", lambda one: "" if one.cost.each is None else f"{one.cost.each:.1f}"),
    ("in theory", lambda one: one.contender.theory),
    ("median wait", lambda one: duration(one.cost.wait.p50) if one.cost.wait else ""),
    ("longest wait", lambda one: duration(one.cost.wait.most) if one.cost.wait else ""),
    ("evenness of waits", lambda one: "" if one.cost.even is None else f"{one.cost.even:.2f}"),
    ("overtaken", lambda one: "" if one.cost.overtaken is None else f"{one.cost.overtaken:.0%}"),
    ("promises kept", lambda one: one.kept),
)

MEANING = (
    "survives: all promises are kept. stops: messages are not answered. BREAKS: the file is wrong, although clients were told "
    "that all is well."
)


@dataclass(frozen=True, slots=True)
class Comparison:
    """All nodes, after the same load and the same scenarios."""

    nodes: int
    messages: int
    columns: tuple[ContenderResult, ...]
    exit_code: int = 0  # the nodes were compared; what became of them is the result

    @property
    def load(self) -> str:
        """The load under which the costs were measured."""
        return f"{self.nodes} nodes, with a client at each that sends {self.messages} messages, one at a time."

    @property
    def table(self) -> Table:
        """A row for each measure, then one for each scenario."""
        rows = [(name, *map(value, self.columns)) for name, value in _ROWS]
        runs = zip(*(column.played for column in self.columns), strict=True)
        rows += [(run[0].scenario, *map(fate, run)) for run in runs]
        return Table(("", *(column.contender.name for column in self.columns)), tuple(rows))

    @property
    def scenarios(self) -> tuple[str, ...]:
        """What happens in each."""
        return tuple(f"{one.scenario}: {SCENARIOS[one.scenario].summary}" for one in self.columns[0].played)

    @property
    def broken(self) -> tuple[str, ...]:
        """For each node that breaks a promise about the file, the first case, and the command that repeats it."""
        return tuple(filter(None, map(_first, self.columns)))

    @property
    def page(self) -> tuple[Part, ...]:
        """The load, the table, what its words mean, and how promises were broken."""
        return (self.load, "", self.table, "", *self.scenarios, "", MEANING, *(["", *self.broken] if self.broken else []))

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object for each node."""
        for column in self.columns:
            yield {"nodes": self.nodes, "messages": self.messages, **column.to_json()}


def _first(column: ContenderResult) -> str:
    for played in column.played:
        for promise, story in played.broken.items():
            if promise not in _LIVENESS:
                return f"{column.contender.name}: {story.what}. See: {column.card.again(played)}"
    return ""
