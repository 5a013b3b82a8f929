"""Finds when faults were active, for the diagram, the page and the report. Does no I/O.

Times are on the axis of the `Recording`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Literal, NamedTuple

from node_runtime.protocol.faults import FaultRule, Injection
from votesync_cli.evidence.votelog.events import Event, Fault, Heal, Start, Stop
from votesync_cli.evidence.votelog.lost_nodes import LostNodes
from votesync_cli.evidence.votelog.recording import Recording


class FaultInterval(NamedTuple):
    """The time in which a node had a fault.

    `fault` is one of the rules of the fault. `is_open` means that the interval had not ended when the logs end.
    """

    node: int
    start: int
    end: int
    kind: str
    text: str
    fault: FaultRule
    is_open: bool = False


class FaultPeriod(NamedTuple):
    """The time in which a fault was active at any node. `fault` is its first rule, and `nodes` are those that reported it.

    The `ending` is `down` if the nodes that had it went down, or lost it in a restart.
    """

    fault: FaultRule
    start: int
    end: int
    nodes: tuple[int, ...]
    ending: Literal["healed", "expired", "replaced", "down", "open"]
    replaced_by: FaultRule | None = None

    @property
    def title(self) -> str:
        """The fault in the words of `votesync fault`."""
        return self.fault.title

    @property
    def is_open(self) -> bool:
        """Whether the fault was still active when the logs end."""
        return self.ending == "open"


def find_fault_periods(recording: Recording, start: int | None = None, end: int | None = None) -> list[FaultPeriod]:
    """Return a period for each fault between two times, clipped to them. By default, these are the ends of the run.

    A fault that is replaced ends when its successor starts. One that is injected again continues its period.
    """
    events = recording.events
    if not events:
        return []
    start = events[0].t if start is None else start
    end = events[-1].t if end is None else end
    intervals: dict[Injection | None, list[FaultInterval]] = defaultdict(list)
    for interval in _find_logged_intervals(recording, max(end, events[-1].t)):
        intervals[interval.fault.injection].append(interval)
    reports: dict[Injection | None, list[Fault | Heal]] = defaultdict(list)
    for event in events:
        if isinstance(event, Fault | Heal) and event.detail:
            reports[event.detail.injection].append(event)
    periods = {injection: _build_period(intervals[injection], reports[injection]) for injection in intervals}
    _apply_replacements(periods, [event for event in events if isinstance(event, Fault)])
    return [
        period._replace(start=max(period.start, start), end=min(period.end, end))
        for period in sorted(periods.values(), key=attrgetter("start"))
        if period.start <= end and period.end >= start
    ]


def _build_period(intervals: Sequence[FaultInterval], reports: Sequence[Fault | Heal]) -> FaultPeriod:
    first = next(report for report in reports if isinstance(report, Fault))
    heals = [report for report in reports if isinstance(report, Heal)]
    end = max(interval.end for interval in intervals)
    period = FaultPeriod(first.detail, first.t, end, tuple(sorted({interval.node for interval in intervals})), "down")
    if expired := [heal.t for heal in heals if heal.ending == "expired"]:  # a frozen node logs that late
        return period._replace(end=expired[0], ending="expired")
    if any(interval.is_open for interval in intervals):
        return period._replace(ending="open")
    if heals and heals[-1].late:  # it had ended while that node was frozen
        timely = [heal.t for heal in heals if not heal.late]
        return period._replace(end=max(timely, default=end), ending="healed")
    return period._replace(ending="healed") if heals else period


def _apply_replacements(periods: dict[Injection | None, FaultPeriod], reports: Sequence[Fault]) -> None:
    """End each period that a new fault replaces, or join the two if the fault is the same."""
    ended: set[Injection | None] = set()
    starts = {injection: period.start for injection, period in periods.items()}
    for report in reports:
        new = report.detail
        for old in report.replaces:
            if old.injection in ended or old.injection not in periods or new.injection not in periods:
                continue
            ended.add(old.injection)
            earlier = periods[old.injection]
            later = periods[new.injection]
            if old.groups == new.groups:
                del periods[old.injection]
                nodes = tuple(sorted({*earlier.nodes, *later.nodes}))
                periods[new.injection] = later._replace(fault=earlier.fault, start=earlier.start, nodes=nodes)
            else:
                periods[old.injection] = earlier._replace(end=starts[new.injection], ending="replaced", replaced_by=new)


def find_fault_intervals(recording: Recording, start: int, end: int) -> list[FaultInterval]:
    """Return the intervals between two times, clipped to them."""
    return [
        interval._replace(start=max(interval.start, start), end=min(interval.end, end))
        for interval in _find_logged_intervals(recording, end)
        if interval.start <= end and interval.end >= start
    ]


def _find_logged_intervals(recording: Recording, end: int) -> Iterator[FaultInterval]:
    """Yield each fault of a node until it was healed or the node went down."""
    active: dict[int, dict[Injection | None, Fault]] = defaultdict(dict)  # by node: the first report of each fault
    healed: set[Injection | None] = set()
    last_events: dict[int, Event] = {}
    lost = LostNodes()
    for event in recording.events:
        faults = active[event.node]
        match event:
            case Start() if last_event := last_events.get(event.node):
                down_at = lost.since.get(event.node, last_event.t)
                yield from (_fault_interval(fault, down_at) for fault in active.pop(event.node).values())
            case Fault():
                faults.setdefault(event.detail.injection, event)
            case Heal(detail=FaultRule(injection=injection)) if injection in faults and _is_last_rule(event, injection):
                healed.add(injection)
                yield _fault_interval(faults.pop(injection), event.t)
        last_events[event.node] = event
        lost.apply(event)

    has_run_ended = bool(last_events) and isinstance(recording.events[-1], Stop)
    still_paused = {node for _, until, node in recording.paused if until >= end}  # these are reported as lost, too
    for node, last_event in last_events.items():
        is_down = isinstance(last_event, Stop) or (node in lost.since and node not in still_paused)
        for injection, fault in active[node].items():
            is_open = not is_down or (has_run_ended and isinstance(last_event, Stop) and injection not in healed)
            yield _fault_interval(fault, end if is_open else lost.since.get(node, last_event.t))._replace(is_open=is_open)


def _is_last_rule(heal: Heal, injection: Injection | None) -> bool:
    return all(rule.injection != injection for rule in heal.active_rules)


def _fault_interval(report: Fault, until: int) -> FaultInterval:
    return FaultInterval(report.node, report.t, until, report.detail.name, str(report.detail), report.detail)
