"""The incidents of a run (faults, and nodes that were down or paused), and which of them caused an election. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from node_runtime.protocol.config import Tunables
from votesync_cli.evidence.votelog.fault_intervals import FaultInterval
from votesync_cli.evidence.votelog.recording import ManualAction
from votesync_cli.views.report.event_rows import FaultSpan
from votesync_cli.views.report.vote_stats import CONNECTION_LOST, LeadershipPeriod
from votesync_cli.views.timeline.diagram import PROCESS_STATES

SAME_OUTAGE_US = 500_000  # nodes that go down and come back within this time of each other are one incident
NOTICE_DELAY_US = 2_000_000  # the time within which nodes notice that a fault has begun or ended
_STOPPING_COMMANDS = frozenset({"kill", "stop", "restart"})
_LINK_KINDS = frozenset({"cut", "partition", "drop", "rate", "delay"})  # these can keep heartbeats from arriving in time
_HARMLESS_MS = Tunables().election_min_ms / 2  # a shorter delay fits twice into the default election timeout


class Incident(NamedTuple):
    """One fault, with its interval at each node that it affected."""

    intervals: tuple[FaultInterval, ...]

    @property
    def span(self) -> FaultSpan:
        """Its time, kind and nodes."""
        first = self.intervals[0]
        nodes = tuple(sorted({interval.node for interval in self.intervals}))
        span = FaultSpan(first.start, max(interval.end for interval in self.intervals), first.kind, nodes)
        return span._replace(sides=first.fault.groups, title=first.fault.title) if first.fault and first.fault.routes else span


def add_manual_actions(
    intervals: Iterable[FaultInterval], actions: Iterable[tuple[int, ManualAction]], end: int
) -> list[FaultInterval]:
    """Give each outage the command that began it, and its time. Add those that the logs, which go up to `end`, do not show."""
    merged = list(intervals)
    for t, action in actions:
        if action.command not in _STOPPING_COMMANDS or action.node is None:
            continue
        outages = [
            interval
            for interval in merged
            if (interval.node, interval.kind, interval.command) == (action.node, "down", "")
            and interval.start - NOTICE_DELAY_US <= t <= interval.end + NOTICE_DELAY_US
        ]
        if not outages:
            merged.append(FaultInterval(action.node, t, max(t, end), "down", "", command=action.command))
            continue
        outage = min(outages, key=lambda interval: max(interval.start - t, t - interval.end))
        # A command is recorded when it has finished. An outage that nobody noticed begins at the node's last event.
        start = min(t, outage.start) if t - outage.start < NOTICE_DELAY_US else t
        merged[merged.index(outage)] = outage._replace(start=start, end=max(start, outage.end), command=action.command)
    return merged


def group_incidents(intervals: Iterable[FaultInterval]) -> list[Incident]:
    """Combine the intervals of each fault, and the outages of nodes that go down and come back together."""
    faults: dict[object, list[FaultInterval]] = {}
    outages: list[list[FaultInterval]] = []
    for interval in sorted(intervals, key=lambda interval: (interval.kind, interval.start)):
        if interval.fault:
            faults.setdefault(interval.fault.injection, []).append(interval)
        elif outages and all(_is_same_outage(other, interval) for other in outages[-1]):
            outages[-1].append(interval)
        else:
            outages.append([interval])
    return sorted((Incident(tuple(group)) for group in (*faults.values(), *outages)), key=lambda incident: incident.span)


def _is_same_outage(first: FaultInterval, other: FaultInterval) -> bool:
    is_simultaneous = abs(first.start - other.start) <= SAME_OUTAGE_US and abs(first.end - other.end) <= SAME_OUTAGE_US
    return is_simultaneous and first.node != other.node and (first.kind, first.command) == (other.kind, other.command)


def find_cause(
    incidents: Sequence[Incident], previous: LeadershipPeriod, elected: LeadershipPeriod, node_count: int
) -> Incident | None:
    """Return the incident that can have ended the `previous` leadership, or None if there is none.

    It has to be active at that time, and either stop the leader, or be the last of those that leave it without a majority.
    """
    # Nobody logs when a lost leader went away, so that may have been at any time until the next election.
    latest = elected.start if previous.why == CONNECTION_LOST else min(elected.start, previous.end)
    active = [
        (incident, interval)
        for incident in incidents
        for interval in incident.intervals
        if interval.start <= latest and _has_lasted(interval, previous) and not _is_harmless(interval)
    ]
    active.sort(key=lambda pair: pair[1].end < previous.end)  # those that had just ended come last
    for incident, interval in active:
        if interval.kind in PROCESS_STATES and interval.node == previous.node:
            return incident
    lost_peers: set[int] = set()
    for incident, interval in active:
        lost_peers |= _find_lost_peers(interval, previous.node)
        if lost_peers and 2 * len(lost_peers) >= node_count:
            return incident
    failing_disks = (incident for incident, interval in active if interval.kind == "eio" and interval.node == previous.node)
    return next(failing_disks, None)


def _has_lasted(interval: FaultInterval, leadership: LeadershipPeriod) -> bool:
    """Return whether a fault lasted until about the end of a leadership. One that ended before its start cannot count."""
    return interval.end >= max(leadership.start, leadership.end - NOTICE_DELAY_US)


def _is_harmless(interval: FaultInterval) -> bool:
    fault = interval.fault
    return fault is not None and fault.kind == "delay" and fault.amount + fault.jitter < _HARMLESS_MS


def _find_lost_peers(interval: FaultInterval, leader: int) -> set[int]:
    """Return the other nodes that a leader may not hear from because of a fault."""
    if interval.fault is None:
        return {interval.node}
    if interval.kind not in _LINK_KINDS:
        return set()
    return {node for link in interval.fault.links if leader in link for node in link} - {leader}
