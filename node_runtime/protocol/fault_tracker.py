"""The one record of which faults are active at which node. Every display reads what it notes in the events. Does no I/O."""

from collections import defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import replace

from node_runtime.protocol.events import Event, Fault, Heal, Start
from node_runtime.protocol.faults import FaultRule, Injection
from node_runtime.protocol.old_faults import UnnamedRules, is_silent_replacement

COMMAND_TIMEOUT_SECONDS = 3.0  # a node that has not followed a command after this time has missed it


class FaultTracker:
    """Follows the events `start`, `fault` and `heal` of any number of logs. Those of each node have to come in order."""

    def __init__(self) -> None:
        self._active: dict[int, list[FaultRule]] = defaultdict(list)
        self._unnamed = UnnamedRules()
        # Of the faults that may replace others, which are all cuts and partitions, and those that announce it:
        self._newest_reports: dict[int, Fault] = {}  # by node: its first report of the newest one
        self._first_reports: dict[Injection | None, list[Fault]] = defaultdict(list)  # the first report of each node

    def apply(self, event: Event) -> None:
        """Apply an event. A `fault` or `heal` gets its complete `detail`, and the attributes that its class lists.

        It `is_duplicate` if another line of the same node tells of the same start, replacement or end of a fault.
        """
        if isinstance(event, Start):  # the node logs the faults that survive a restart again
            self._unnamed.note_start(event, self._active.pop(event.node, []))
            self._newest_reports.pop(event.node, None)
        elif isinstance(event, Fault):
            self._apply_fault(event)
        elif isinstance(event, Heal):
            self._apply_heal(event)

    def find_skew(self, node: int) -> float:
        """Return by how many seconds `fault skew` has shifted the clock of a node."""
        return sum(rule.amount for rule in self._active[node] if rule.kind == "skew") / 1000

    def _apply_fault(self, event: Fault) -> None:
        if event.detail.injection is None:
            self._unnamed.complete_fault(event, self.find_skew(event.node))
        rule = event.detail
        active = self._active[event.node]
        event.is_duplicate = any(other.injection == rule.injection for other in active)
        is_announced = rule.injection is not None and rule.injection.replaces
        if (rule.kind == "cut" or is_announced) and not (event.is_duplicate or event.resumed):
            self._newest_reports[event.node] = event
            self._first_reports[rule.injection].append(event)
            self._note_replaced(rule, [old for old in active if is_announced and old.is_replaced_by(rule)])
        active.append(rule)
        event.active_rules = tuple(active)

    def _apply_heal(self, event: Heal) -> None:
        self._remove_rule(event)
        event.active_rules = tuple(self._active[event.node])
        rule = event.detail
        if rule is None:
            return
        event.is_duplicate = any(other.injection == rule.injection for other in event.active_rules)
        newest = self._newest_reports.get(event.node)
        if newest is None or not rule.is_replaced_by(newest.detail):
            return
        is_announced = any(old.injection == rule.injection for old in newest.replaces)
        is_inferred = is_silent_replacement(event, newest)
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

    def _remove_rule(self, event: Heal) -> None:
        active = self._active[event.node]
        named = event.detail or self._unnamed.guess_healed_rule(event, active, self._newest_reports.get(event.node))
        if named is None:
            return
        matching = [index for index, rule in enumerate(active) if named in (rule, replace(rule, injection=None))]
        matching.sort(key=lambda index: active[index].number != named.number)
        if matching:
            event.detail = active.pop(matching[0])
        event.ending = "expired" if named.left_ms == 0 else "healed"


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
    unnamed = UnnamedRules()
    faults: dict[Injection | None, tuple[FaultRule, set[int]]] = {}
    for node, reported in reports:
        rule = unnamed.identify(node, reported)
        faults.setdefault(rule.injection, (rule, set()))[1].add(node)
    return [(rule, sorted(nodes)) for rule, nodes in faults.values()]
