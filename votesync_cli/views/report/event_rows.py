"""The rows of the report's table of events, and the fault spans of its plots. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from votesync_cli.evidence.votelog.events import ClusterEvent, Event, Fault, Heal, Vote
from votesync_cli.evidence.votelog.faults import FaultRule
from votesync_cli.evidence.votelog.recording import ManualAction
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.evidence.votelog.timing import group_bursts
from votesync_cli.evidence.votelog.wording import describe_faults, describe_group, event_severity, group_similar_events
from votesync_cli.views.timeline.diagram import PROCESS_STATES

DISRUPTIVE_COMMANDS = frozenset({"kill", "stop", "pause", "restart"})
SAME_EVENT_US = 500_000  # the time within which several nodes log the same event


class EventRow(NamedTuple):
    """A row in the table of events."""

    t: int
    kind: str
    severity: str
    text: str


class FaultSpan(NamedTuple):
    """The time in which a fault was active or nodes were down."""

    start: int
    end: int
    kind: str
    nodes: tuple[int, ...]
    sides: tuple[tuple[int, ...], ...] = ()  # of a partition

    def describe(self, node_count: int) -> str:
        """Return a label such as `node 3 down`, `cut at nodes 0 and 2`, `cut at all nodes` or `partition 0 / 1,2`."""
        if self.sides:
            return str(FaultRule(self.kind, groups=self.sides))
        who = "all nodes" if len(self.nodes) == node_count > 2 else format_nodes(self.nodes)
        if self.kind in PROCESS_STATES:
            return f"{who} {self.kind}"
        return f"{self.kind} at {who}"


def manual_action_rows(actions: Iterable[ManualAction], base: int | None) -> Iterator[EventRow]:
    """Yield a row for each manual action, such as `votesync kill`."""
    for action in actions:
        what = action.target if action.node is None else f"node {action.node}"
        yield EventRow(
            action.time_on_axis(base),
            action.command,
            "bad" if action.command in DISRUPTIVE_COMMANDS else "good",
            f"{what}, manually",
        )


def event_rows(logged: Iterable[Event]) -> list[EventRow]:
    """Return a row for each notable event. What several nodes log at about the same time is combined."""
    rows: list[EventRow] = []
    for burst in group_bursts(filter(_is_notable, logged), SAME_EVENT_US):
        rows += _fault_rows([event for event in burst if isinstance(event, Fault | Heal)])
        for vote in burst:
            if isinstance(vote, Vote):
                text = f"node {vote.node} voted no on round {vote.round}: {vote.reason}"
                rows.append(EventRow(vote.t, "refusal", "bad", text))
        others = [event for event in burst if isinstance(event, ClusterEvent) and not isinstance(event, Fault | Heal)]
        for folded in group_similar_events(others):
            first = folded.event
            rows.append(EventRow(first.t, first.kind, event_severity(first), describe_group(folded)))
    return sorted(rows, key=lambda row: row.t)


def _is_notable(event: Event) -> bool:
    if isinstance(event, Vote):
        return not event.ok
    return isinstance(event, ClusterEvent) and not event.is_routine


def _fault_rows(changes: Sequence[Fault | Heal]) -> Iterator[EventRow]:
    """Yield one row for the same fault, or its healing, at several nodes."""
    groups: dict[tuple[str, str], list[Fault | Heal]] = {}
    for event in changes:
        groups.setdefault((event.kind, event.fault), []).append(event)
    for (kind, fault), group in groups.items():
        first = group[0]
        nodes = sorted({event.node for event in group})
        injected = [event for event in group if isinstance(event, Fault) and event.node == first.node]
        what = describe_faults(injected)[1] if injected else f"{fault} healed"
        yield EventRow(first.t, kind, event_severity(first), f"{format_nodes(nodes)}: {what}")
