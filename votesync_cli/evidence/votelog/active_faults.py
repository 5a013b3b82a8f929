"""The faults that are active in a cluster at one moment, computed from the events of its vote logs. Does no I/O.

The nodes log a command one after the other, but it counts for all of them from the first report on. So the state never shows
half of a fault. Only a node that turns out to have missed the command is corrected later.
"""

from collections import defaultdict
from collections.abc import Container
from dataclasses import dataclass, replace

from node_runtime.protocol.fault_tracker import COMMAND_TIMEOUT_SECONDS
from node_runtime.protocol.faults import FaultRule, Injection
from votesync_cli.evidence.votelog.events import Event, Fault, Heal, PeerDown, PeerUp, Start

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


class ActiveFaults:
    """Applies events in the order of time."""

    def __init__(self) -> None:
        self.changes = FaultChanges()
        self._faults: dict[Injection | None, ActiveFault] = {}
        self._reported: dict[int, dict[Injection | None, ActiveFault]] = defaultdict(dict)  # what each node has logged
        self._awaited: dict[int, dict[Injection | None, int]] = defaultdict(dict)  # since when a node owes a report

    def apply(self, event: Event, absent: Container[int] = ()) -> bool:
        """Apply any event, and return whether the faults may have changed. `absent` nodes get no commands."""
        if isinstance(event, Start):  # the node logs the faults that survive a restart again
            self._reported.pop(event.node, None)
            self._awaited.pop(event.node, None)
            for injection in list(self._faults):
                self._follow_report(event.node, injection)
        elif isinstance(event, Fault):
            self._apply_fault(event, absent)
        elif isinstance(event, Heal):
            self._apply_heal(event)
        elif isinstance(event, PeerDown | PeerUp):  # a node that was frozen may log these before it catches up on commands
            return False
        else:
            return bool(self._awaited.get(event.node)) and self._correct_missed_commands(event)
        return True

    def list_faults(self, down: Container[int] = ()) -> tuple[ActiveFault, ...]:
        """Return the faults in the order in which they began, without the nodes that are down."""
        faults = [
            replace(fault, nodes=frozenset(node for node in fault.nodes if node not in down)) for fault in self._faults.values()
        ]
        return tuple(fault for fault in faults if fault.nodes)

    def _apply_fault(self, event: Fault, absent: Container[int]) -> None:
        rule = event.detail
        expires = None if rule.left_ms is None else event.t + round(1000 * rule.left_ms)
        reported = ActiveFault(rule, frozenset([event.node]), expires, event.replaces)
        self._reported[event.node][rule.injection] = reported
        self._awaited[event.node].pop(rule.injection, None)
        for old in event.replaces:
            self._end(old.injection, event.t)
        if rule.injection in self._faults or event.resumed:
            self._follow_report(event.node, rule.injection)
            return
        self.changes = replace(self.changes, begun_count=self.changes.begun_count + 1)
        others = {node for node in rule.nodes if node not in absent} - {event.node}
        self._faults[rule.injection] = replace(reported, nodes=reported.nodes | others, number=self.changes.begun_count)
        for node in others:
            self._awaited[node][rule.injection] = event.t

    def _apply_heal(self, event: Heal) -> None:
        if event.detail is None:
            return
        injection = event.detail.injection
        if event.ending == "expired" and injection in self._faults:
            self.changes = replace(self.changes, expired=(*self.changes.expired[-_REMEMBERED:], injection))
        self._end(injection, event.t)
        if all(rule.injection != injection for rule in event.active_rules):
            self._reported[event.node].pop(injection, None)
            self._awaited[event.node].pop(injection, None)

    def _end(self, injection: Injection | None, t: int) -> None:
        if self._faults.pop(injection, None) is None:
            return
        self.changes = replace(self.changes, ended=(*self.changes.ended[-_REMEMBERED:], injection))
        for node, reported in self._reported.items():
            if injection in reported:
                self._awaited[node][injection] = t

    def _correct_missed_commands(self, event: Event) -> bool:
        """Believe the log of a node that runs, and still has not reported what the other nodes have."""
        awaited = self._awaited[event.node]
        missed = [injection for injection, since in awaited.items() if event.t - since > COMMAND_TIMEOUT_SECONDS * 1e6]
        for injection in missed:
            del awaited[injection]
            reported = self._reported[event.node].get(injection)
            has_expired = reported is not None and reported.expires is not None and reported.expires <= event.t
            if not has_expired:
                self._follow_report(event.node, injection)
        return bool(missed)

    def _follow_report(self, node: int, injection: Injection | None) -> None:
        """Let a node apply a fault if its own log says so."""
        fault = self._faults.get(injection)
        reported = self._reported[node].get(injection)
        if fault is None:
            if reported is not None:
                self._faults[injection] = replace(reported, replaces=())
            return
        nodes = fault.nodes | {node} if reported else fault.nodes - {node}
        if nodes:
            self._faults[injection] = replace(fault, nodes=nodes)
        else:
            del self._faults[injection]
