"""Finds the outages of a run, the times in which the cluster made no progress, with their causes and ends. Does no I/O.

An idle cluster writes nothing either. So a time counts only if a message or a round was waiting, or if there was no leader or
no majority.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, pairwise
from operator import itemgetter
from typing import NamedTuple

from votesync_cli.evidence.votelog.downtimes import MemberList, find_voters
from votesync_cli.evidence.votelog.events import Election, Event, Start
from votesync_cli.evidence.votelog.incidents import Incident, MajorityLoss, find_causes, find_majority_losses
from votesync_cli.evidence.votelog.vote_stats import RUN_ENDED, LeadershipPeriod, VoteStats

MIN_OUTAGE_US = 1_000_000
_Period = tuple[int, int]
_Ack = tuple[int, int]  # when a message was acknowledged, and how long it had waited by then


class Outage(NamedTuple):
    """A time without progress, and what the evidence says about it. `is_open` means that it lasted until the run ended.

    `deposed` is the leader whose leadership ended first, and `deposed_by` the causes of that, if known. `active` are all
    incidents that overlap it. `elected` is the last leader that was elected in it, and `forced` the last timer that
    `fault timeout` made expire. `is_logged` means that there are logs of all nodes for that time, so that no incident is
    missing from `active`.
    """

    start: int
    end: int
    is_open: bool
    losses: tuple[MajorityLoss, ...]
    deposed: LeadershipPeriod | None
    deposed_by: tuple[Incident, ...]
    elected: LeadershipPeriod | None
    forced: Election | None
    active: tuple[Incident, ...]
    is_logged: bool = True

    @property
    def causes(self) -> list[Incident]:
        """The incidents that are known to have caused it."""
        return [*self.deposed_by, *(cause for loss in self.losses for cause in (*loss.causes, *loss.last_causes))]


def find_outages(
    stats: VoteStats,
    acks: Sequence[_Ack],
    incidents: Sequence[Incident],
    events: Sequence[Event],
    member_lists: Sequence[MemberList],
    end: int,
) -> list[Outage]:
    """Return the outages up to `end`, in the order of time."""
    writes = _list_writes(stats, acks)
    progress = [end for _, end in writes]
    timeouts = [event for event in events if isinstance(event, Election) and event.forced]
    losses = list(find_majority_losses(incidents, member_lists, end))
    successions = _list_successions(stats.leaderships, end)
    blocked = [(loss.start, loss.end) for loss in losses]
    blocked += [(period.end, next_start) for period, next_start in successions]
    blocked += _list_long_waits(stats, acks, writes)
    outages = []
    for since, until in find_stalls(blocked, progress, end):
        deposed, next_start = next((pair for pair in successions if _has_ended_in(*pair, since, until, end)), (None, end))
        elected = [period for period in stats.leaderships if since < period.start <= until]
        outage = Outage(
            start=since,
            end=until,
            is_open=until >= end and not (progress and progress[-1] >= until),
            losses=tuple(loss for loss in losses if loss.start < until and loss.end > since),
            deposed=deposed,
            deposed_by=find_causes(incidents, deposed, next_start, member_lists) if deposed else (),
            elected=elected[-1] if elected else None,
            forced=next((event for event in reversed(timeouts) if since < event.t <= until), None),
            active=tuple(each for each in incidents if each.span.start < until and each.span.end > since),
            is_logged=_is_logged(events, member_lists, since),
        )
        outages.append(outage)
    return outages


def _is_logged(events: Sequence[Event], member_lists: Sequence[MemberList], t: int) -> bool:
    """Return whether the logs of all nodes had begun at a time, and go on after it."""
    started = {event.node for event in events if isinstance(event, Start) and event.t <= t}
    return bool(started) and started >= find_voters(member_lists, t) and t < events[-1].t


def _list_successions(leaderships: Sequence[LeadershipPeriod], end: int) -> list[tuple[LeadershipPeriod, int]]:
    """Return each leadership that ended during the run, with the time of the next election, or else `end`."""
    next_starts = [*(period.start for period in leaderships[1:]), end]
    return [(period, start) for period, start in zip(leaderships, next_starts, strict=False) if period.why != RUN_ENDED]


def _list_writes(stats: VoteStats, acks: Sequence[_Ack]) -> list[_Period]:
    """Return the rounds that wrote messages, sorted by their ends. Acknowledgements stand in for those that the logs lack.

    If there are vote logs, a late acknowledgement does not count, since its message may have been written long before.
    """
    written = [(round_.start, round_.end) for round_ in stats.rounds if round_.is_write_logged and round_.messages]
    acknowledged = [(ack - wait, ack) for ack, wait in acks if wait < MIN_OUTAGE_US or not written]
    return sorted([*written, *acknowledged], key=itemgetter(1))


def _has_ended_in(period: LeadershipPeriod, next_start: int, since: int, until: int, run_end: int) -> bool:
    """Return whether a leadership ended before `until`, and had no successor at `since`."""
    return period.end <= until and period.end < run_end and next_start > since


def _list_long_waits(stats: VoteStats, acks: Sequence[_Ack], writes: Sequence[_Period]) -> Iterator[_Period]:
    """Yield the times in which a round or a message waited. One that waited while later ones were written does not count."""
    waits = [(round_.start, round_.end) for round_ in stats.rounds if round_.duration_us >= MIN_OUTAGE_US]
    waits += [(ack - wait, ack) for ack, wait in acks if wait >= MIN_OUTAGE_US]
    latest_starts = list(accumulate((start for start, _ in writes), max))
    for since, until in waits:
        first = bisect_right(writes, since + MIN_OUTAGE_US, key=itemgetter(1))
        last = bisect_left(writes, until - MIN_OUTAGE_US, key=itemgetter(1)) - 1
        if last < first or latest_starts[last] <= since:
            yield since, until


def _merge(periods: Iterable[_Period], end: int) -> list[_Period]:
    """Return the union of periods, up to `end`."""
    merged: list[_Period] = []
    for since, until in sorted((since, min(until, end)) for since, until in periods):
        if merged and since <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(merged[-1][1], until))
        elif since < until:
            merged.append((since, until))
    return merged


def find_stalls(blocked: Iterable[_Period], progress: Sequence[int], end: int) -> Iterator[_Period]:
    """Yield the parts of the `blocked` times up to `end` that are long enough and have no `progress`. `chaos` asks this too."""
    for since, until in _merge(blocked, end):
        within = progress[bisect_right(progress, since) : bisect_left(progress, until)]
        yield from ((first, last) for first, last in pairwise([since, *within, until]) if last - first >= MIN_OUTAGE_US)
