"""The one pass over the vote logs that tells which node has which fault. Does no I/O.

The state of a cluster asks it for the present moment, and `fault_history` for what each node has had.

The nodes log a command one after the other, but it counts for all of them from the first report on. So the state never shows
half of a fault. Only a node that turns out to have missed the command is corrected later.
"""

from collections import defaultdict
from collections.abc import Container, Iterator
from dataclasses import dataclass, replace
from operator import attrgetter

from node_runtime.protocol.fault_tracker import COMMAND_TIMEOUT_SECONDS
from node_runtime.protocol.faults import FaultRule, Injection
from votesync_cli.evidence.votelog.events import Event, Fault, Heal, PeerDown, PeerUp, Start, Stop

Link = tuple[int, int]  # from, to

_REMEMBERED = 64  # more faults than end in one moment


@dataclass(frozen=True, slots=True)
class ActiveFault:
    """One fault, and the `nodes` that apply it. It `expires` at that time on the axis of the events, or lasts until healed.

    `replaces` has the faults that it ended. `number` counts the faults as they begin. It is 0 for one that was not active for
    a while, but that a node still had.
    """

    rule: FaultRule
    nodes: frozenset[int]
    expires: int | None = None
    replaces: tuple[FaultRule, ...] = ()
    number: int = 0

    @property
    def links(self) -> list[Link]:
        """The links that it disturbs now. A node applies a fault to what it sends, and a cut also to what it receives."""
        is_cut = self.rule.kind == "cut"
        return [(a, b) for a, b in self.rule.links if a in self.nodes or (is_cut and b in self.nodes)]


@dataclass(frozen=True, slots=True)
class FaultChanges:
    """How many faults have begun, and which have lately `ended`. A fault that comes or goes with its nodes does neither.

    `expired` has those of the ended faults whose time was up.
    """

    begun_count: int = 0
    ended: tuple[Injection | None, ...] = ()
    expired: tuple[Injection | None, ...] = ()


@dataclass(slots=True)
class NodeFault:
    """A fault at one process of a node. `report` is its own first one if it `is_logged`, and until then that of another node.

    `ended_by` is the first report of any node that the fault is over. It is withdrawn if this node turns out to have missed
    that command. `closed_by` is the node's own `heal` of the last rule, or else its next start.
    """

    fault: ActiveFault
    report: Fault
    is_logged: bool = False
    ended_by: Fault | Heal | None = None
    closed_by: Heal | Start | None = None


class ActiveFaults:
    """Applies events in the order of time. Each fault that a node reports is added to `record`, and kept up to date there."""

    def __init__(self, record: list[NodeFault] | None = None) -> None:
        self.changes = FaultChanges()
        self._record = record
        self._open: dict[int, dict[Injection | None, NodeFault]] = defaultdict(dict)  # by node

    def apply(self, event: Event, absent: Container[int] = ()) -> bool:
        """Apply any event, and return whether the faults may have changed. `absent` nodes get no commands."""
        if isinstance(event, Start):  # the node logs the faults that survive a restart again
            for own in self._open.pop(event.node, {}).values():
                own.closed_by = event
        elif isinstance(event, Fault):
            self._apply_fault(event, absent)
        elif isinstance(event, Heal):
            self._apply_heal(event)
        else:
            return self.correct_missed_commands(event)
        return True

    def list_faults(self, down: Container[int] = ()) -> tuple[ActiveFault, ...]:
        """Return the faults in the order of their numbers, without the nodes that are down."""
        faults: dict[Injection | None, ActiveFault] = {}
        for node, own_faults in self._open.items():
            for injection, own in own_faults.items():
                if not own.ended_by and node not in down:
                    fault = faults.get(injection, own.fault)
                    faults[injection] = replace(fault, nodes=fault.nodes | {node})
        return tuple(sorted(faults.values(), key=attrgetter("number", "rule.title")))

    def _find_active(self, injection: Injection | None) -> Iterator[NodeFault]:
        return (own for own_faults in self._open.values() if (own := own_faults.get(injection)) and not own.ended_by)

    def _find_fault(self, report: Fault) -> ActiveFault:
        """Return the active fault that a report is about, or else a new one without a number."""
        rule = report.detail
        expires = None if rule.left_ms is None else report.t + round(1000 * rule.left_ms)
        return next((own.fault for own in self._find_active(rule.injection)), ActiveFault(rule, frozenset(), expires))

    def _apply_fault(self, event: Fault, absent: Container[int]) -> None:
        injection = event.detail.injection
        if (known := self._open[event.node].get(injection)) and known.is_logged:
            return  # a further rule
        for old in event.replaces:
            self._end(old.injection, event)
        fault = self._find_fault(event)
        if not event.resumed and not any(self._find_active(injection)):
            self.changes = replace(self.changes, begun_count=self.changes.begun_count + 1)
            fault = replace(fault, replaces=event.replaces, number=self.changes.begun_count)
            for node in event.detail.nodes:
                if node not in absent:
                    self._open[node].setdefault(injection, NodeFault(fault, event))
        own = self._open[event.node][injection] = NodeFault(fault, event, is_logged=True)
        if self._record is not None:
            self._record.append(own)

    def _apply_heal(self, event: Heal) -> None:
        if event.detail is None:
            return
        injection = event.detail.injection
        if self._end(injection, event) and event.ending == "expired":
            self.changes = replace(self.changes, expired=(*self.changes.expired[-_REMEMBERED:], injection))
        is_last_rule = all(rule.injection != injection for rule in event.active_rules)
        if is_last_rule and (own := self._open[event.node].pop(injection, None)):
            own.closed_by = event

    def _end(self, injection: Injection | None, event: Fault | Heal) -> bool:
        """End a fault at all nodes, and return whether it was active."""
        active = list(self._find_active(injection))
        for own in active:
            own.ended_by = event
        if active:
            self.changes = replace(self.changes, ended=(*self.changes.ended[-_REMEMBERED:], injection))
        return bool(active)

    def correct_missed_commands(self, event: Event) -> bool:
        """Believe a node that runs, and still has not reported what the others have. Return whether that changed anything."""
        # A node that was frozen may log these events before it catches up on commands.
        if not self._open.get(event.node) or isinstance(event, PeerDown | PeerUp | Stop):
            return False
        overdue = event.t - COMMAND_TIMEOUT_SECONDS * 1e6
        has_changed = False
        for injection, own in list(self._open[event.node].items()):
            if not own.is_logged and own.report.t < overdue:
                del self._open[event.node][injection]
                has_changed = True
            elif own.ended_by and own.ended_by.t < overdue:
                fault = self._find_fault(own.report)
                if fault.expires is None or fault.expires > event.t:
                    own.fault = fault
                    own.ended_by = None
                    has_changed = True
        return has_changed
