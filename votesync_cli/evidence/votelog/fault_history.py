"""The history of a run's faults: when each node was out of service, and when each fault held. Does no I/O.

The diagram, the page, the report and `explain` all ask it. Times are on the axis of the `Recording`. What has not ended when
the evidence ends lasts `FOREVER`, and a display cuts that to the time that it shows.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

from node_runtime.protocol.fault_tracker import COMMAND_TIMEOUT_SECONDS
from node_runtime.protocol.faults import FaultRule, Injection
from votesync_cli.evidence.votelog.downtimes import (
    FOREVER,
    Downtime,
    LostNodes,
    MemberList,
    Silence,
    find_downtimes,
    list_members,
)
from votesync_cli.evidence.votelog.events import Event, Fault, Heal, Leader, Start, Stop
from votesync_cli.evidence.votelog.recording import Recording


class FaultPeriod(NamedTuple):
    """The time in which `nodes` had a fault. `fault` is its first rule.

    The `ending` is `healed`, `expired`, `replaced` or `open`, or `down` if the nodes went down with the fault.
    """

    fault: FaultRule
    start: int
    end: int
    nodes: tuple[int, ...]
    ending: str
    replaced_by: FaultRule | None = None

    @property
    def title(self) -> str:
        """The fault in the words of `votesync fault`."""
        return self.fault.title

    @property
    def is_open(self) -> bool:
        """Whether the fault was still active when the logs end."""
        return self.ending == "open"


@dataclass(frozen=True, slots=True)
class FaultHistory:
    """The `downtimes` and the periods of the `faults`, in the order of their starts. `node_faults` has each fault by node.

    `losses` says which nodes their peers had lost, and since when, at the time of each election and at `FOREVER`.
    """

    downtimes: Sequence[Downtime]
    faults: Sequence[FaultPeriod]
    node_faults: Sequence[FaultPeriod]
    member_lists: Sequence[MemberList]
    losses: Mapping[int, Mapping[int, int]]


class _Ending(NamedTuple):
    """The first report that a fault has ended."""

    t: int
    how: str
    replaced_by: FaultRule | None = None


def build_fault_history(recording: Recording) -> FaultHistory:
    """Work out the history from the vote logs, and from the downtimes that were seen from outside."""
    logs: dict[int, list[Event]] = {node: [] for node in recording.nodes}
    silences = []
    lost = LostNodes()
    losses = {FOREVER: lost.since}
    endings: dict[Injection | None, _Ending] = {}
    originals: dict[Injection | None, Injection | None] = {}  # of each fault that was only injected again
    for event in recording.events:
        log = logs[event.node]
        match event:
            case Start() if log:
                silences.append(Silence(log[-1], event.t, lost.since.get(event.node)))
            case Leader():
                losses[event.t] = dict(lost.since)
            case Heal(detail=FaultRule(injection=injection)):
                endings.setdefault(injection, _Ending(event.t, event.ending))
            case Fault(detail=new):
                for old in event.replaces:
                    endings.setdefault(old.injection, _Ending(event.t, "replaced", new))
                    if old.groups == new.groups:
                        originals[new.injection] = originals.get(old.injection, old.injection)
        log.append(event)
        lost.apply(event)
    silences += [Silence(log[-1], FOREVER, lost.since.get(node)) for node, log in logs.items() if log]
    member_lists = list_members(recording.events)
    downtimes = find_downtimes(logs, silences, recording.observed, member_lists)
    has_run_ended = any(isinstance(event, Stop) for event in recording.events[-1:])
    node_faults = []
    for node, log in logs.items():
        own = [each for each in downtimes if each.node == node and not (has_run_ended and each.is_end_of_run)]
        for report, closing in _pair_reports(log):
            node_faults.append(_find_node_period(report, closing, own, endings.get(report.detail.injection)))
    node_faults.sort(key=attrgetter("start"))
    return FaultHistory(downtimes, _join_periods(node_faults, originals), node_faults, member_lists, losses)


def _pair_reports(log: Iterable[Event]) -> Iterator[tuple[Fault, Heal | Start | None]]:
    """Yield a node's first report of each fault, with the `heal` of its last rule, or else with the node's next start."""
    reports: dict[Injection | None, Fault] = {}
    for event in log:
        match event:
            case Start():  # the node logs the faults that survive a restart again
                yield from ((report, event) for report in reports.values())
                reports = {}
            case Fault():
                reports.setdefault(event.detail.injection, event)
            case Heal(detail=FaultRule(injection=injection)) if injection in reports:
                if all(rule.injection != injection for rule in event.active_rules):
                    yield reports.pop(injection), event
    yield from ((report, None) for report in reports.values())


def _find_node_period(
    report: Fault, closing: Heal | Start | None, downtimes: Sequence[Downtime], ending: _Ending | None
) -> FaultPeriod:
    """Return the time in which a node had a fault. `downtimes` are those of the node."""
    period = FaultPeriod(report.detail, report.t, FOREVER, (report.node,), "open")
    if isinstance(closing, Heal):
        period = period._replace(end=closing.t, ending=closing.ending)
    elif (down_at := _find_end_of_process(downtimes, closing.t if closing else FOREVER)) < FOREVER:
        period = period._replace(end=max(report.t, down_at), ending="down")
    if ending is None or not period.start <= ending.t <= period.end:
        return period
    if isinstance(closing, Heal) and not closing.late and ending.how == "healed":
        return period  # a command reaches one node after the other, which matters to the rounds in between
    was_paused = any(each.kind == "paused" and each.start <= ending.t < each.end for each in downtimes)
    was_frozen = closing.late if isinstance(closing, Heal) else was_paused
    if was_frozen or ending.how == "expired" or period.end - ending.t <= COMMAND_TIMEOUT_SECONDS * 1e6:
        return period._replace(end=ending.t, ending=ending.how, replaced_by=ending.replaced_by)
    return period  # the node has missed the command


def _find_end_of_process(downtimes: Sequence[Downtime], t: int) -> int:
    """Return since when a node had been down at a time, or that time if it was running."""
    for downtime in reversed(downtimes):
        if downtime.kind == "down" and downtime.start < t <= downtime.end:
            t = downtime.start
    return t


def _join_periods(periods: Iterable[FaultPeriod], originals: Mapping[Injection | None, Injection | None]) -> list[FaultPeriod]:
    """Return a period for each fault, from its first node to its last. One that is injected again continues its period."""
    groups = defaultdict(list)
    for period in periods:
        groups[originals.get(period.fault.injection, period.fault.injection)].append(period)
    joined = []
    for group in groups.values():
        last = max(group, key=lambda period: (period.end, period.ending != "down"))
        nodes = tuple(sorted({node for period in group for node in period.nodes}))
        joined.append(last._replace(fault=group[0].fault, start=group[0].start, nodes=nodes))
    return joined
