"""The one record of which faults are active at which node. Every display reads what it notes in the events. Does no I/O."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from node_runtime.protocol.events import Event, Fault, Heal, Start
from node_runtime.protocol.fault_kinds import LOCAL_KINDS
from node_runtime.protocol.faults import FaultRule, Injection, Route

SAME_COMMAND_SECONDS = 1.0  # the time within which the rules of one command reach all nodes
COMMAND_TIMEOUT_SECONDS = 3.0  # a node that has not followed a command after this time has missed it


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
        # Of the faults that may replace others, which are all cuts and partitions, and those that announce it:
        self._newest_reports: dict[int, Fault] = {}  # by node: its first report of the newest one
        self._first_reports: dict[Injection | None, list[Fault]] = defaultdict(list)  # the first report of each node

    def apply(self, event: Event) -> None:
        """Apply an event. A `fault` or `heal` gets its complete `detail`, and the attributes that its class lists.

        It `is_duplicate` if another line of the same node tells of the same start, replacement or end of a fault.
        """
        if isinstance(event, Start):  # the node logs the faults that survive a restart again
            self._last_starts[event.node] = (event.mono, self._active.pop(event.node, []))
            self._newest_reports.pop(event.node, None)
        elif isinstance(event, Fault):
            self._apply_fault(event)
        elif isinstance(event, Heal):
            self._apply_heal(event)

    def find_skew(self, node: int) -> float:
        """Return by how many seconds `fault skew` has shifted the clock of a node."""
        return sum(rule.amount for rule, _ in self._active[node] if rule.kind == "skew") / 1000

    def identify(self, node: int, rule: FaultRule, ts: float = 0.0) -> FaultRule:
        """Return a rule with its injection. Unnamed rules that begin together and complement each other get the same one."""
        if rule.injection:
            return rule
        route = (rule.sources, rule.targets)
        nodes = rule.sources if rule.kind in LOCAL_KINDS else rule.named_nodes
        similar = self._unnamed[rule.kind, rule.amount_text, rule.is_transport, rule.left_ms is None, nodes]
        fault = next((fault for fault in similar if fault.accepts(node, route, ts)), None)
        if fault is None:
            fault = _UnnamedFault(Injection(f"unnamed-{sum(map(len, self._unnamed.values()))}"), ts)
            similar.append(fault)
        fault.reports.add((node, route))
        routes = fault.injection.routes = tuple(sorted({*fault.injection.routes, route}))
        if rule.kind == "cut" and len(routes) > 1 and all(set(sources).isdisjoint(targets) for sources, targets in routes):
            fault.injection.groups = tuple(sources for sources, _ in routes)
        return replace(rule, injection=fault.injection)

    def _apply_fault(self, event: Fault) -> None:
        rule = self._complete_rule(event)
        active = self._active[event.node]
        event.is_duplicate = any(other.injection == rule.injection for other, _ in active)
        is_announced = rule.injection is not None and rule.injection.replaces
        if (rule.kind == "cut" or is_announced) and not (event.is_duplicate or event.resumed):
            self._newest_reports[event.node] = event
            self._first_reports[rule.injection].append(event)
            self._note_replaced(rule, [old for old, _ in active if is_announced and old.is_replaced_by(rule)])
        left_ms = math.inf if rule.left_ms is None else rule.left_ms
        active.append(_ActiveRule(rule, event.mono + 1000 * left_ms))
        event.active_rules = tuple(other for other, _ in active)

    def _apply_heal(self, event: Heal) -> None:
        self._remove_rule(event)
        event.active_rules = tuple(other for other, _ in self._active[event.node])
        rule = event.detail
        if rule is None:
            return
        event.is_duplicate = any(other.injection == rule.injection for other in event.active_rules)
        newest = self._newest_reports.get(event.node)
        if newest is None or not rule.is_replaced_by(newest.detail):
            return
        is_announced = any(old.injection == rule.injection for old in newest.replaces)
        # Up to 0.7.0, a replacement shows only in that the node heals the old partition right after it got the new one.
        is_right_after = event.mono - newest.mono < SAME_COMMAND_SECONDS * 1e6
        is_inferred = bool(newest.detail.groups) and event.ending == "healed" and is_right_after
        if is_inferred and not is_announced:
            self._note_replaced(newest.detail, [rule])
        if is_announced or is_inferred:
            event.is_replaced = True
            event.is_duplicate = True

    def _note_replaced(self, new: FaultRule, replaced: Iterable[FaultRule]) -> None:
        """Note in each node's report of a new fault what it replaces. A node that was down or is new may not know that."""
        reports = self._first_reports[new.injection]
        known = [old for report in reports for old in report.replaces]
        faults = {old.injection: old for old in (*known, *replaced)}
        for report in reports:
            report.replaces = tuple(faults.values())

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

    def _remove_rule(self, event: Heal) -> None:
        active = self._active[event.node]
        due = event.mono + 1000  # `left_ms` is in whole milliseconds
        if named := event.detail:
            matching = [each for each in active if named in (each.rule, replace(each.rule, injection=None))]
            matching.sort(key=lambda each: each.rule.number != named.number)
        else:
            # Up to 0.6.0, a heal has only the kind. Either a rule has expired, or a new partition replaces the older cuts
            # that name all nodes, or all rules of that kind are healed at once.
            matching = [each for each in active if each.rule.kind == event.fault]
            newest = self._newest_reports.get(event.node)
            everyone = newest.detail.named_nodes if newest else None
            matching.sort(key=lambda each: (min(each.expires, due), each.rule.named_nodes != everyone))
        if matching:
            active.remove(matching[0])
            event.detail = matching[0].rule
        has_expired = named.left_ms == 0 if named else bool(matching) and matching[0].expires <= due
        event.ending = "expired" if has_expired else "healed"


class FaultNews:
    """Picks the one report by which displays tell of the start or the end of a fault, out of those of all nodes.

    The events have to come in the order in which they are shown.
    """

    def __init__(self) -> None:
        self._told_at: dict[Hashable, float] = {}

    def is_repeated(self, event: Event) -> bool:
        """Return whether an event is a `fault` or `heal` that tells nothing new."""
        if not isinstance(event, Fault | Heal):
            return False
        if event.is_duplicate:
            if isinstance(event, Heal) and event.is_replaced:  # the report of the new partition has told of this end
                self._told_at.setdefault(event.occurrence, event.ts)
            return True
        if isinstance(event, Fault) and event.resumed:
            return False
        told_at = self._told_at.get(event.occurrence)
        if told_at is not None:
            # A node may miss the command that heals a fault, and get a later one.
            is_new_command = isinstance(event, Heal) and event.ending == "healed" and not event.late
            if not is_new_command or event.ts - told_at <= COMMAND_TIMEOUT_SECONDS:
                return True
        self._told_at[event.occurrence] = event.ts
        return False


def list_faults(reports: Iterable[tuple[int, FaultRule]]) -> list[tuple[FaultRule, list[int]]]:
    """Return each fault among the (node, rule) pairs of a cluster's status once, with the nodes that report it."""
    tracker = FaultTracker()
    faults: dict[Injection | None, tuple[FaultRule, set[int]]] = {}
    for node, reported in reports:
        rule = tracker.identify(node, reported)
        faults.setdefault(rule.injection, (rule, set()))[1].add(node)
    return [(rule, sorted(nodes)) for rule, nodes in faults.values()]
