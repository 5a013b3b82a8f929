"""The one record of which faults are active at which node. Every display reads what it notes in the events. Does no I/O."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from node_runtime.protocol.events import Event, Fault, Heal, Start
from node_runtime.protocol.faults import FaultRule, Injection, Route

SAME_COMMAND_SECONDS = 1.0  # the time within which the rules of one command reach all nodes


class _ActiveRule(NamedTuple):
    rule: FaultRule
    expires: float  # on the node's monotonic clock


@dataclass(slots=True)
class _UnnamedFault:
    """A fault whose rules name no injection, with the (node, route) of each rule so far."""

    injection: Injection
    began: float
    reports: set[tuple[int, Route]] = field(default_factory=set)

    def accepts(self, node: int, route: Route, ts: float) -> bool:
        """Return whether a rule is another node's report of this fault, or one more direction of it."""
        if abs(ts - self.began) > SAME_COMMAND_SECONDS or (node, route) in self.reports:
            return False
        return all(known == route or set(known[0]).isdisjoint(route[0]) for known in self.injection.routes)


class FaultTracker:
    """Follows the events `start`, `fault` and `heal` of any number of logs. Those of each node have to come in order."""

    def __init__(self) -> None:
        self._active: dict[int, list[_ActiveRule]] = defaultdict(list)
        self._last_starts: dict[int, tuple[int, list[_ActiveRule]]] = {}  # the time, and the rules before it
        self._unnamed: dict[object, list[_UnnamedFault]] = defaultdict(list)  # by their parameters and nodes

    def apply(self, event: Event) -> None:
        """Apply an event. A `fault` or `heal` gets its complete `detail`, `active_rules` and `is_duplicate`."""
        if isinstance(event, Start):  # the node logs the faults that survive a restart again
            self._last_starts[event.node] = (event.mono, self._active.pop(event.node, []))
        elif isinstance(event, Fault | Heal):
            active = self._active[event.node]
            rule = self._complete_rule(event) if isinstance(event, Fault) else self._remove_rule(event)
            event.is_duplicate = rule is not None and any(other.injection == rule.injection for other, _ in active)
            if isinstance(event, Fault):
                left_ms = math.inf if event.detail.left_ms is None else event.detail.left_ms
                active.append(_ActiveRule(event.detail, event.mono + 1000 * left_ms))
            event.active_rules = tuple(other for other, _ in active)

    def find_skew(self, node: int) -> float:
        """Return by how many seconds `fault skew` has shifted the clock of a node."""
        return sum(rule.amount for rule, _ in self._active[node] if rule.kind == "skew") / 1000

    def identify(self, node: int, rule: FaultRule, ts: float = 0.0) -> FaultRule:
        """Return a rule with its injection. Unnamed rules that begin together and complement each other get the same one."""
        if rule.injection:
            return rule
        route = (rule.sources, rule.targets)
        nodes = frozenset(rule.sources + rule.targets)
        similar = self._unnamed[rule.kind, rule.amount_text, rule.left_ms is None, nodes]
        fault = next((fault for fault in similar if fault.accepts(node, route, ts)), None)
        if fault is None:
            fault = _UnnamedFault(Injection(f"unnamed-{sum(map(len, self._unnamed.values()))}"), ts)
            similar.append(fault)
        fault.reports.add((node, route))
        routes = fault.injection.routes = tuple(sorted({*fault.injection.routes, route}))
        if rule.kind == "cut" and len(routes) > 1 and all(set(sources).isdisjoint(targets) for sources, targets in routes):
            fault.injection.groups = tuple(sources for sources, _ in routes)
        return replace(rule, injection=fault.injection)

    def _complete_rule(self, event: Fault) -> FaultRule:
        rule = event.detail
        started_at, stored = self._last_starts.get(event.node, (0, []))
        survivor = next((old for old in stored if replace(old.rule, injection=None) == rule), None)
        if survivor and event.mono - started_at < SAME_COMMAND_SECONDS * 1e6:
            stored.remove(survivor)
            rule = replace(rule, injection=survivor.rule.injection)
            event.resumed = True
        skew = self.find_skew(event.node) + (rule.amount / 1000 if rule.kind == "skew" else 0)
        event.detail = self.identify(event.node, rule, event.ts - skew)
        return event.detail

    def _remove_rule(self, event: Heal) -> FaultRule | None:
        active = self._active[event.node]
        if named := event.detail:
            matching = [each for each in active if named in (each.rule, replace(each.rule, injection=None))]
            matching.sort(key=lambda each: each.rule.number != named.number)
        else:
            # Up to 0.6.0, a heal has only the kind. Either a rule has expired, or a new partition replaces the older cuts
            # that name all nodes, or all rules of that kind are healed at once.
            matching = [each for each in active if each.rule.kind == event.fault]
            due = event.mono + 1000  # `left_ms` is in whole milliseconds
            matching.sort(key=lambda each: (min(each.expires, due), -len({*each.rule.sources, *each.rule.targets})))
        if matching:
            active.remove(matching[0])
            event.detail = matching[0].rule
        return event.detail


def list_faults(reports: Iterable[tuple[int, FaultRule]]) -> list[tuple[FaultRule, list[int]]]:
    """Return each fault among the (node, rule) pairs of a cluster's status once, with the nodes that report it."""
    tracker = FaultTracker()
    faults: dict[Injection | None, tuple[FaultRule, set[int]]] = {}
    for node, reported in reports:
        rule = tracker.identify(node, reported)
        faults.setdefault(rule.injection, (rule, set()))[1].add(node)
    return [(rule, sorted(nodes)) for rule, nodes in faults.values()]
