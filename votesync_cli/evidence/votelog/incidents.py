"""The incidents of a run (faults, and nodes that were down, paused or removed), and what they caused. Does no I/O.

An incident is a cause only if it has stopped the leader, or if a majority was impossible with it. That can be computed for cuts
and for nodes that do not run. Whether a delay or a loss of messages was enough for an election is in no log, so these are
never causes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from votesync_cli.evidence.votelog.downtimes import Downtime, MemberList, find_voters
from votesync_cli.evidence.votelog.fault_intervals import FaultPeriod
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.evidence.votelog.vote_stats import CONNECTION_LOST, LeadershipPeriod

SAME_COMMAND_US = 1_500_000  # nodes that go down and come back within this time of each other are one incident
COMMAND_DELAY_US = 200_000  # the effect of a command and its recorded time may be this far apart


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
    def is_blocking(self) -> bool:
        """Whether it stops all messages of some links or nodes, from a known time on."""
        return self.span.kind in ("cut", "partition") or any(downtime.is_dated for downtime in self.downtimes)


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


# --- the end of a leadership ---


def find_causes(
    incidents: Sequence[Incident], leadership: LeadershipPeriod, next_start: int, member_lists: Sequence[MemberList]
) -> tuple[Incident, ...]:
    """Return the incidents that have ended a leadership, in the order of time, or none if the cause is not known.

    It is known if the leader was down or paused, or if cuts and nodes out of service left it without a majority.
    `next_start` is when the next leader was elected.
    """
    # Nobody logs when a lost leader went away, so that may have been at any time until the next election.
    latest = next_start if leadership.why == CONNECTION_LOST else leadership.end
    earliest = max(leadership.start, leadership.end - COMMAND_DELAY_US)
    for incident in list_active(incidents, earliest, latest):
        if incident.downtimes and leadership.node in incident.span.nodes:
            return (incident,)
    voters = find_voters(member_lists, leadership.end)
    reaches_majority = partial(_reaches_majority, leadership.node, voters)
    blocking = [incident for incident in list_active(incidents, earliest, leadership.end) if incident.is_blocking]
    for last in blocking if voters else ():
        together = _list_active_at(blocking, last.span.start)
        if not reaches_majority(together):
            return _find_sufficient_causes(together, reaches_majority)
    return ()


def list_active(incidents: Iterable[Incident], since: int, until: int) -> list[Incident]:
    """Return the incidents that had not ended before `since`, and had begun by `until`."""
    return [incident for incident in incidents if incident.span.end >= since and incident.span.start <= until]


def _list_active_at(incidents: Iterable[Incident], t: int) -> list[Incident]:
    return [incident for incident in incidents if incident.span.start <= t < incident.span.end]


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
    blocking = [incident for incident in incidents if incident.is_blocking]
    times = {t for incident in blocking for t in (incident.span.start, incident.span.end)} | {each.t for each in member_lists}
    loss = None
    for t in sorted(t for t in times if t < end):
        leaves_majority = partial(_leaves_majority, find_voters(member_lists, t))
        active = _list_active_at(blocking, t)
        has_majority = leaves_majority(active)
        if loss is None and not has_majority:
            causes = _find_sufficient_causes(active, leaves_majority)
            loss = MajorityLoss(t, end, causes, causes)
        elif loss is not None and has_majority:
            yield loss._replace(end=t, remedies=tuple(incident for incident in blocking if incident.span.end == t))
            loss = None
        elif loss is not None and not all(cause in active for cause in loss.last_causes):
            loss = loss._replace(last_causes=_find_sufficient_causes(active, leaves_majority))
    if loss is not None:
        yield loss


def _find_sufficient_causes(
    incidents: Sequence[Incident], leaves_majority: Callable[[Sequence[Incident]], bool]
) -> tuple[Incident, ...]:
    """Return some of the incidents that leave no majority by themselves, and of which none can be left out."""
    causes = list(incidents)
    for incident in incidents:
        others = [other for other in causes if other is not incident]
        if not leaves_majority(others):
            causes = others
    return tuple(causes)


def _leaves_majority(voters: frozenset[int], incidents: Sequence[Incident]) -> bool:
    """Return whether any voter reaches a majority in spite of these blocking incidents, or the voters are not known."""
    return not voters or any(_reaches_majority(node, voters, incidents) for node in voters)


def _reaches_majority(node: int, voters: frozenset[int], incidents: Sequence[Incident]) -> bool:
    """Return whether a node runs, and can exchange messages with a majority, in spite of these blocking incidents."""
    stopped = {stopped for incident in incidents if incident.downtimes for stopped in incident.span.nodes}
    cuts = {frozenset(link) for incident in incidents if incident.period for link in incident.period.fault.links}
    reached = [peer for peer in voters - stopped if frozenset((node, peer)) not in cuts]
    return node not in stopped and 2 * len(reached) > len(voters)
