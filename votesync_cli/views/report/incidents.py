"""The incidents of a run (faults, and nodes that were down, paused or removed), and what they caused. Does no I/O."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from node_runtime.protocol.config import Tunables
from votesync_cli.evidence.votelog.downtimes import Downtime, MemberList
from votesync_cli.evidence.votelog.fault_intervals import FaultPeriod
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.views.report.vote_stats import CONNECTION_LOST, LeadershipPeriod

SAME_COMMAND_US = 1_500_000  # nodes that go down and come back within this time of each other are one incident
NOTICE_DELAY_US = 2_000_000  # the time within which nodes notice that a fault has begun or ended
_LINK_KINDS = frozenset({"cut", "partition", "drop", "rate", "delay"})  # these can keep heartbeats from arriving in time
_HARMLESS_MS = Tunables().election_min_ms / 2  # a shorter delay fits twice into the default election timeout


class FaultSpan(NamedTuple):
    """An incident as the plots and the JSON have it. `kind` is that of a fault, or `down`, `paused` or `removed`."""

    start: int
    end: int
    kind: str
    nodes: tuple[int, ...]
    sides: tuple[tuple[int, ...], ...]  # of a partition
    title: str
    ending: str  # as in `FaultPeriod`; for nodes `started`, `resumed`, `added`, `open`, or what they were next

    @property
    def is_about_nodes(self) -> bool:
        """Whether nodes were out of service, as opposed to a fault of `votesync fault`."""
        return self.kind in ("down", "paused", "removed")


class Incident(NamedTuple):
    """A fault with its `period`, or the `downtimes` of nodes that went down and came back together."""

    span: FaultSpan
    period: FaultPeriod | None = None
    downtimes: tuple[Downtime, ...] = ()

    @property
    def is_harmless(self) -> bool:
        """Whether it is a delay that is too short to cause an election."""
        fault = self.period.fault if self.period else None
        return fault is not None and fault.kind == "delay" and fault.amount + fault.jitter < _HARMLESS_MS


def list_incidents(periods: Iterable[FaultPeriod], downtimes: Sequence[Downtime]) -> list[Incident]:
    """Return an incident for each fault, and for each group of nodes that went down together, in the order of time."""
    incidents = []
    for period in periods:
        fault = period.fault
        span = FaultSpan(period.start, period.end, fault.name, period.nodes, fault.groups, period.title, period.ending)
        incidents.append(Incident(span, period))
    groups: list[list[Downtime]] = []
    for downtime in sorted(downtimes, key=attrgetter("start")):
        recent_groups = (group for group in reversed(groups[-8:]) if all(_is_same_command(other, downtime) for other in group))
        if group := next(recent_groups, None):
            group.append(downtime)
        else:
            groups.append([downtime])
    incidents += [Incident(_span_downtimes(group, downtimes), None, tuple(group)) for group in groups]
    return sorted(incidents, key=attrgetter("span"))


def _is_same_command(first: Downtime, other: Downtime) -> bool:
    is_simultaneous = abs(first.start - other.start) <= SAME_COMMAND_US and abs(first.end - other.end) <= SAME_COMMAND_US
    return is_simultaneous and first.node != other.node and (first.verb, first.is_open) == (other.verb, other.is_open)


def _span_downtimes(downtimes: Sequence[Downtime], all_downtimes: Sequence[Downtime]) -> FaultSpan:
    first = downtimes[0]
    nodes = tuple(sorted(downtime.node for downtime in downtimes))
    kind = "removed" if first.command == "remove" else first.kind
    ending = {"paused": "resumed", "removed": "added"}.get(kind, "started")
    for later in all_downtimes:
        if later.node == first.node and later is not first and first.start < later.start <= first.end:
            ending = later.verb
    end = max(downtime.end for downtime in downtimes)
    title = f"{format_nodes(nodes)} {first.verb}"
    return FaultSpan(first.start, end, kind, nodes, (), title, "open" if first.is_open else ending)


def find_voters(member_lists: Sequence[MemberList], t: int) -> frozenset[int]:
    """Return the voters at a time; none if the logs name no members."""
    index = max(0, bisect_right(member_lists, t, key=attrgetter("t")) - 1)
    return member_lists[index].voters if member_lists else frozenset()


# --- the cause of an election ---


def find_cause(
    incidents: Sequence[Incident], previous: LeadershipPeriod, next_start: int, voters: Collection[int]
) -> Incident | None:
    """Return the incident that can have ended the `previous` leadership before `next_start`, or None if there is none.

    It has to be active at that time, and either stop the leader, or be the last of those that leave it without a majority.
    """
    # Nobody logs when a lost leader went away, so that may have been at any time until the next election.
    latest = next_start if previous.why == CONNECTION_LOST else min(next_start, previous.end)
    active = [
        incident
        for incident in incidents
        if incident.span.start <= latest and _has_lasted(incident.span, previous) and not incident.is_harmless
    ]
    active.sort(key=lambda incident: incident.span.end < previous.end)  # those that had just ended come last
    for incident in active:
        if incident.downtimes and previous.node in incident.span.nodes:
            return incident
    lost_peers: set[int] = set()
    for incident in active:
        lost_peers |= _find_lost_peers(incident, previous.node).intersection(voters)
        if lost_peers and 2 * len(lost_peers) >= len(voters):
            return incident
    failing_disks = (incident for incident in active if incident.span.kind == "eio" and previous.node in incident.span.nodes)
    return next(failing_disks, None)


def _has_lasted(span: FaultSpan, leadership: LeadershipPeriod) -> bool:
    """Return whether a fault lasted until about the end of a leadership. One that ended before its start cannot count."""
    return span.end >= max(leadership.start, leadership.end - NOTICE_DELAY_US)


def _find_lost_peers(incident: Incident, leader: int) -> set[int]:
    """Return the other nodes that a leader may not hear from because of an incident."""
    if incident.period is None:
        return set(incident.span.nodes)
    if incident.span.kind not in _LINK_KINDS:
        return set()
    return {node for link in incident.period.fault.links if leader in link for node in link} - {leader}


# --- times without a majority ---


class MajorityLoss(NamedTuple):
    """A time in which no voter could reach a majority. It took all the `causes`, and ended when the `remedies` ended.

    If some of the causes ended earlier, the `last_causes` kept it going.
    """

    start: int
    end: int
    causes: tuple[Incident, ...]
    last_causes: tuple[Incident, ...]
    remedies: tuple[Incident, ...] = ()


def find_majority_losses(incidents: Sequence[Incident], member_lists: Sequence[MemberList], end: int) -> Iterator[MajorityLoss]:
    """Yield the times up to `end` in which cuts and nodes out of service left no majority."""
    blocking = [
        incident
        for incident in incidents
        if incident.span.kind in ("cut", "partition") or any(downtime.is_dated for downtime in incident.downtimes)
    ]
    times = {t for incident in blocking for t in (incident.span.start, incident.span.end)} | {each.t for each in member_lists}
    loss = None
    for t in sorted(t for t in times if t < end):
        voters = find_voters(member_lists, t)
        active = [incident for incident in blocking if incident.span.start <= t < incident.span.end]
        has_majority = not voters or _has_majority(voters, active)
        if loss is None and not has_majority:
            causes = _find_sufficient_causes(voters, active)
            loss = MajorityLoss(t, end, causes, causes)
        elif loss is not None and has_majority:
            yield loss._replace(end=t, remedies=tuple(incident for incident in blocking if incident.span.end == t))
            loss = None
        elif loss is not None and not all(cause in active for cause in loss.last_causes):
            loss = loss._replace(last_causes=_find_sufficient_causes(voters, active))
    if loss is not None:
        yield loss


def _find_sufficient_causes(voters: frozenset[int], incidents: Sequence[Incident]) -> tuple[Incident, ...]:
    """Return some of the incidents that leave no majority by themselves, and of which none can be left out."""
    causes = list(incidents)
    for incident in incidents:
        others = [other for other in causes if other is not incident]
        if not _has_majority(voters, others):
            causes = others
    return tuple(causes)


def _has_majority(voters: frozenset[int], incidents: Sequence[Incident]) -> bool:
    """Return whether a running voter can exchange messages with enough others."""
    running = voters.difference(*(incident.span.nodes for incident in incidents if incident.downtimes))
    cuts = {frozenset(link) for incident in incidents if incident.period for link in incident.period.fault.links}
    return any(2 * sum(frozenset((node, peer)) not in cuts for peer in running) > len(voters) for node in running)
