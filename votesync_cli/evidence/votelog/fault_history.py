"""The history of a run's faults: when each node was out of service, and when each fault held. Does no I/O.

The diagram, the page, the report and `explain` all ask it. Times are on the axis of the `Recording`. What has not ended when
the evidence ends lasts `FOREVER`, and a display cuts that to the time that it shows.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from node_runtime.protocol.faults import FaultRule, Injection
from votesync_cli.evidence.votelog.active_faults import ActiveFaults, NodeFault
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


def build_fault_history(recording: Recording) -> FaultHistory:
    """Work out the history from the vote logs, and from the downtimes that were seen from outside."""
    logs: dict[int, list[Event]] = {node: [] for node in recording.nodes}
    silences = []
    lost = LostNodes()
    losses = {FOREVER: lost.since}
    reported: list[NodeFault] = []
    faults = ActiveFaults(reported)
    for event in recording.events:
        log = logs[event.node]
        match event:
            case Start() if log:
                silences.append(Silence(log[-1], event.t, lost.since.get(event.node)))
            case Leader():
                losses[event.t] = dict(lost.since)
        log.append(event)
        lost.apply(event)
        faults.apply(event)
    silences += [Silence(log[-1], FOREVER, lost.since.get(node)) for node, log in logs.items() if log]
    member_lists = list_members(recording.events)
    downtimes = find_downtimes(logs, silences, recording.observed, member_lists)
    has_run_ended = any(isinstance(event, Stop) for event in recording.events[-1:])
    interruptions = [each for each in downtimes if not (has_run_ended and each.is_end_of_run)]
    node_faults = [_find_node_period(own, interruptions) for own in reported]
    joined = _join_periods(node_faults, [own.report for own in reported])
    return FaultHistory(downtimes, joined, node_faults, member_lists, losses)


def _find_node_period(own: NodeFault, downtimes: Sequence[Downtime]) -> FaultPeriod:
    """Return the time in which a node had a fault."""
    report = own.report
    closed_by = own.closed_by
    ended_by = own.ended_by
    period = FaultPeriod(report.detail, report.t, FOREVER, (report.node,), "open")
    if isinstance(closed_by, Heal):
        if isinstance(ended_by, Heal) and ended_by.ending == "healed" and not closed_by.late:
            ended_by = closed_by  # a command reaches one node after the other, which matters to the rounds in between
    elif (down_at := _find_end_of_process(downtimes, report.node, closed_by.t if closed_by else FOREVER)) < FOREVER:
        period = period._replace(end=max(report.t, down_at), ending="down")
    if ended_by is None or ended_by.t > period.end:
        return period
    if isinstance(ended_by, Fault):
        return period._replace(end=ended_by.t, ending="replaced", replaced_by=ended_by.detail)
    return period._replace(end=ended_by.t, ending=ended_by.ending)


def _find_end_of_process(downtimes: Sequence[Downtime], node: int, t: int) -> int:
    """Return since when a node had been down at a time, or that time if it was running."""
    for downtime in reversed(downtimes):
        if downtime.node == node and downtime.kind == "down" and downtime.start < t <= downtime.end:
            t = downtime.start
    return t


def _join_periods(periods: Iterable[FaultPeriod], reports: Iterable[Fault]) -> list[FaultPeriod]:
    """Return a period for each fault, from its first node to its last. One that is injected again continues its period."""
    originals: dict[Injection | None, Injection | None] = {}
    for report in reports:
        for old in report.replaces:
            if old.groups == report.detail.groups:
                originals[report.detail.injection] = originals.get(old.injection, old.injection)
    groups = defaultdict(list)
    for period in periods:
        groups[originals.get(period.fault.injection, period.fault.injection)].append(period)
    joined = []
    for group in groups.values():
        last = max(group, key=lambda period: (period.end, period.ending != "down"))
        nodes = tuple(sorted({node for period in group for node in period.nodes}))
        joined.append(last._replace(fault=group[0].fault, start=group[0].start, nodes=nodes))
    return joined
