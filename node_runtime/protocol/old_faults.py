"""Works out what the logs of 0.7.0 and older do not say about faults. Does no I/O.

Up to 0.6.0, a rule names no injection, a `fault` does not say that it is resumed, and a `heal` has only the kind of its rule.
Up to 0.7.0, a partition does not announce that it replaces another one.
"""

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from node_runtime.protocol.events import Fault, Heal, Start
from node_runtime.protocol.fault_kinds import LOCAL_KINDS
from node_runtime.protocol.faults import FaultRule, Injection, Route

SAME_COMMAND_SECONDS = 1.0  # the time within which the rules of one command reach all nodes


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


class UnnamedRules:
    """Completes the rules that name no injection, and the events about them."""

    def __init__(self) -> None:
        self._faults: dict[object, list[_UnnamedFault]] = defaultdict(list)  # by their parameters and nodes
        self._last_starts: dict[int, tuple[int, list[FaultRule]]] = {}  # the time, and the rules before it
        self._expiries: dict[tuple[int, FaultRule], float] = {}  # by node and rule, on the node's monotonic clock

    def identify(self, node: int, rule: FaultRule, ts: float = 0.0) -> FaultRule:
        """Return a rule with its injection. Unnamed rules that begin together and complement each other get the same one."""
        if rule.injection:
            return rule
        route = (rule.sources, rule.targets)
        nodes = rule.sources if rule.kind in LOCAL_KINDS else rule.named_nodes
        similar = self._faults[rule.kind, rule.amount_text, rule.is_transport, rule.left_ms is None, nodes]
        fault = next((fault for fault in similar if fault.accepts(node, route, ts)), None)
        if fault is None:
            fault = _UnnamedFault(Injection(f"unnamed-{sum(map(len, self._faults.values()))}"), ts)
            similar.append(fault)
        fault.reports.add((node, route))
        routes = fault.injection.routes = tuple(sorted({*fault.injection.routes, route}))
        if rule.kind == "cut" and len(routes) > 1 and all(set(sources).isdisjoint(targets) for sources, targets in routes):
            fault.injection.groups = tuple(sources for sources, _ in routes)
        return replace(rule, injection=fault.injection)

    def note_start(self, event: Start, rules: list[FaultRule]) -> None:
        """Remember the rules that a node had before it started."""
        self._last_starts[event.node] = (event.mono, rules)

    def complete_fault(self, event: Fault, skew: float) -> None:
        """Give the rule of an event its injection. `skew` is that of the node's clock before the event, in seconds."""
        rule = event.detail
        started_at, stored = self._last_starts.get(event.node, (0, []))
        survivor = next((old for old in stored if replace(old, injection=None) == rule), None)
        if survivor and event.mono - started_at < SAME_COMMAND_SECONDS * 1e6:
            stored.remove(survivor)
            rule = replace(rule, injection=survivor.injection)
            event.resumed = True
        if rule.kind == "skew":
            skew += rule.amount / 1000
        event.detail = self.identify(event.node, rule, event.ts - skew)
        self._expiries[event.node, event.detail] = math.inf if rule.left_ms is None else event.mono + 1000 * rule.left_ms

    def guess_healed_rule(self, event: Heal, active: Iterable[FaultRule], newest_cut: Fault | None) -> FaultRule | None:
        """Return the rule that a `heal` without a `detail` has ended. Its `left_ms` is 0 if it has expired.

        Either a rule has expired, or a new partition replaces the older cuts that name all nodes, or all rules of that kind are
        healed at once.
        """
        due = event.mono + 1000  # `left_ms` is in whole milliseconds
        everyone = newest_cut.detail.named_nodes if newest_cut else None
        expiries = {rule: self._expiries.get((event.node, rule), math.inf) for rule in active if rule.kind == event.fault}
        healed = min(expiries, key=lambda rule: (min(expiries[rule], due), rule.named_nodes != everyone), default=None)
        return healed and replace(healed, left_ms=0 if expiries[healed] <= due else None)


def is_silent_replacement(heal: Heal, newest_cut: Fault) -> bool:
    """Return whether a node heals a rule right after it got a partition, which is all that shows of a replacement."""
    is_right_after = heal.mono - newest_cut.mono < SAME_COMMAND_SECONDS * 1e6
    return bool(newest_cut.detail.groups) and heal.ending == "healed" and is_right_after
