"""The incidents of a run (faults, and nodes that were down, paused or removed), and what they caused. Does no I/O.

An incident is a cause only if it has stopped the leader, or if a majority was impossible with it. That can be computed for cuts
and for nodes that do not run. Whether a delay or a loss of messages was enough for an election is in no log, so these are
never causes.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog.downtimes import Downtime, MemberList, find_voters
from votesync_cli.evidence.votelog.events import Leader, Start
from votesync_cli.evidence.votelog.fault_history import FaultHistory, FaultPeriod
from votesync_cli.evidence.votelog.recording import ChaosFault, ManualAction, Recording
from votesync_cli.evidence.votelog.vote_stats import CONNECTION_LOST, LeadershipPeriod
from votesync_cli.support.majority import includes_majority

SAME_COMMAND_US = 1_500_000  # nodes that go down and come back within this time of each other are one incident
COMMAND_DELAY_US = 200_000  # the effect of a command and its recorded time may be this far apart


class FaultSpan(NamedTuple):
    """An incident as the plots and the JSON have it. `kind` is that of a fault, `client`, `down`, `paused` or `removed`."""

    start: int
    end: int
    kind: str
    nodes: tuple[int, ...]
    sides: tuple[tuple[int, ...], ...]  # of a partition
    title: str
    ending: str  # as in `FaultPeriod`; for nodes `started`, `resumed`, `added`, `open`, or what they were next
    is_same_fault: bool = False  # as another span, because the nodes of a fault of `chaos` came back differently

    @property
    def is_about_nodes(self) -> bool:
        """Whether nodes were out of service, as opposed to a fault of `votesync fault`."""
        return self.kind in ("down", "paused", "removed")

    @property
    def is_delay(self) -> bool:
        """Whether the slow test held a write of a node."""
        return self.kind == "slow"


class Incident(NamedTuple):
    """A fault with its `period`, or the `downtimes` of nodes that went down and came back together.

    It has neither if only the record of `chaos` shows it.
    """

    span: FaultSpan
    period: FaultPeriod | None = None
    downtimes: tuple[Downtime, ...] = ()

    @property
    def is_blocking(self) -> bool:
        """Whether it stops all messages of some links or nodes, from a known time on."""
        is_cut = self.period is not None and self.span.kind in ("cut", "partition")
        return is_cut or any(downtime.is_dated for downtime in self.downtimes)

    @property
    def ends(self) -> list[int]:
        """When it ended, for each of its nodes."""
        return [downtime.end for downtime in self.downtimes] or [self.span.end]

    def cut_if_open(self, t: int) -> Incident:
        """Return it with a span that lasts only until a time, if it has not ended."""
        return self._replace(span=self.span._replace(end=t)) if self.span.ending == "open" else self

    def cut_to_ended(self, t: int) -> Incident:
        """Return it with only those of its nodes that were back at a time."""
        ended = tuple(downtime for downtime in self.downtimes if downtime.end <= t)
        if not ended:
            return self
        nodes = tuple(sorted(downtime.node for downtime in ended))
        return Incident(self.span._replace(end=max(downtime.end for downtime in ended), nodes=nodes), None, ended)


def find_incidents(
    recording: Recording, history: FaultHistory, actions: Sequence[ManualAction], busy_until: int, names: NodeNames
) -> tuple[list[Incident], int]:
    """Return what was broken, and when the run ended.

    Nodes that go down after everything else, without a command, were removed by `votesync down`, which ends the run.
    """
    times = [busy_until, *(action.time_on_axis(recording.base) for action in actions)]
    times += [event.t for event in recording.events[-1:]]
    end = max(times) + 1  # one more, so that what is open is still active at the last of these times
    last_activity = max([busy_until, *(event.t for event in recording.events if isinstance(event, Start | Leader))])
    downtimes = []
    run_end = end
    for downtime in history.downtimes:
        if downtime.is_end_of_run and downtime.start > last_activity:
            run_end = min(run_end, downtime.start)
        else:
            downtimes.append(downtime)
    chaos = list(dict.fromkeys(action.fault for action in actions if action.fault))
    incidents = list_incidents(history.faults, downtimes, chaos, names)
    return [each.cut_if_open(end) for each in incidents], run_end


def list_incidents(
    periods: Iterable[FaultPeriod], downtimes: Sequence[Downtime], chaos: Sequence[ChaosFault] = (), names: NodeNames = NUMBERED
) -> list[Incident]:
    """Return an incident for each fault, and for each group of nodes that went down together, in the order of time.

    Each fault of `chaos` has exactly one incident without `is_same_fault`, even if no log shows it.
    """
    incidents = []
    for period in periods:
        fault = period.fault
        span = FaultSpan(period.start, period.end, fault.name, period.nodes, fault.groups, period.title, period.ending)
        incidents.append(Incident(span, period))
    unclaimed = [incident.span for incident in incidents]
    others = sorted(downtimes, key=attrgetter("start"))
    for injected in chaos:
        own = [each for each in others if each.node in injected.targets and _is_part(injected, each.command, each.start)]
        if own:
            others = [each for each in others if each not in own]
            first, *rest = _group_downtimes(own, downtimes, names)
            incidents += [first, *(each._replace(span=each.span._replace(is_same_fault=True)) for each in rest)]
        elif logged := next((span for span in unclaimed if _is_part(injected, span.kind, span.start)), None):
            unclaimed.remove(logged)
        else:
            incidents.append(Incident(_span_unlogged_fault(injected, names)))
    return sorted([*incidents, *_group_downtimes(others, downtimes, names)], key=attrgetter("span"))


def _group_downtimes(downtimes: Iterable[Downtime], all_downtimes: Sequence[Downtime], names: NodeNames) -> list[Incident]:
    """Return an incident for each group of nodes that went down together, and came back together and in the same way."""
    groups: list[tuple[str, list[Downtime]]] = []
    for downtime in downtimes:
        ending = _find_ending(downtime, all_downtimes)
        recent = (group for its_ending, group in reversed(groups[-8:]) if its_ending == ending)
        if group := next((group for group in recent if all(_is_same_command(other, downtime) for other in group)), None):
            group.append(downtime)
        else:
            groups.append((ending, [downtime]))
    return [Incident(_span_downtimes(group, ending, names), None, tuple(group)) for ending, group in groups]


def _is_part(fault: ChaosFault, kind: str, start: int) -> bool:
    """Return whether something of this kind, which a log shows from `start` on, is the work of a fault of `chaos`."""
    return kind == fault.kind and fault.start - COMMAND_DELAY_US <= start < fault.end


def _span_unlogged_fault(fault: ChaosFault, names: NodeNames) -> FaultSpan:
    if fault.kind == "client":
        title = f"kill {', '.join(f'client {client}' for client in fault.targets)}"
        return FaultSpan(fault.start, fault.end, fault.kind, (), (), title, "started")
    nodes = names.name(*fault.targets)
    title = f"{fault.kind} on {nodes}, which no node logged"
    if fault.kind == "slow":
        title = fault.title or f"delay {nodes}"
    return FaultSpan(fault.start, fault.end, fault.kind, fault.targets, (), title, "healed")


def _is_same_command(first: Downtime, other: Downtime) -> bool:
    is_simultaneous = abs(first.start - other.start) <= SAME_COMMAND_US and abs(first.end - other.end) <= SAME_COMMAND_US
    return is_simultaneous and first.node != other.node and first.verb == other.verb


def _find_ending(downtime: Downtime, all_downtimes: Sequence[Downtime]) -> str:
    ending = {"pause": "resumed", "remove": "added"}.get(downtime.command, "started")
    for later in all_downtimes:
        if later.node == downtime.node and downtime.start < later.start <= downtime.end:
            ending = later.verb
    return "open" if downtime.is_open else ending


def _span_downtimes(downtimes: Sequence[Downtime], ending: str, names: NodeNames) -> FaultSpan:
    first = downtimes[0]
    nodes = tuple(sorted(downtime.node for downtime in downtimes))
    kind = "removed" if first.command == "remove" else first.kind
    end = max(downtime.end for downtime in downtimes)
    title = f"{names.name(*nodes)} {first.verb}"
    return FaultSpan(first.start, end, kind, nodes, (), title, ending)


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
    blocking = [incident for incident in list_active(incidents, earliest, leadership.end) if incident.is_blocking]
    for last in blocking if voters else ():
        together = _list_active_at(blocking, last.span.start)
        reaches_majority = partial(_reaches_majority, leadership.node, voters, last.span.start)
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
    times = {t for incident in blocking for t in (incident.span.start, *incident.ends)} | {each.t for each in member_lists}
    loss = None
    for t in sorted(t for t in times if t < end):
        leaves_majority = partial(_leaves_majority, find_voters(member_lists, t), t)
        active = _list_active_at(blocking, t)
        has_majority = leaves_majority(active)
        if loss is None and not has_majority:
            causes = _find_sufficient_causes(active, leaves_majority)
            loss = MajorityLoss(t, end, causes, causes)
        elif loss is not None and has_majority:
            yield loss._replace(end=t, remedies=tuple(each.cut_to_ended(t) for each in blocking if t in each.ends))
            loss = None
        elif loss is not None and leaves_majority([cause for cause in loss.last_causes if cause in active]):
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


def _leaves_majority(voters: frozenset[int], t: int, incidents: Sequence[Incident]) -> bool:
    """Return whether any voter reaches a majority in spite of these blocking incidents, or the voters are not known."""
    return not voters or any(_reaches_majority(node, voters, t, incidents) for node in voters)


def _reaches_majority(node: int, voters: frozenset[int], t: int, incidents: Sequence[Incident]) -> bool:
    """Return whether a node runs, and can exchange messages with a majority at `t`, in spite of these blocking incidents."""
    stopped = {downtime.node for incident in incidents for downtime in incident.downtimes if t < downtime.end}
    cuts = {frozenset(link) for incident in incidents if incident.period for link in incident.period.fault.links}
    reached = [peer for peer in voters - stopped if frozenset((node, peer)) not in cuts]
    return node not in stopped and includes_majority(reached, voters)
