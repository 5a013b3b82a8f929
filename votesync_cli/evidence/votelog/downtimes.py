"""Joins what the logs and the recorded commands say about a node into its downtimes, for `fault_history`. Does no I/O.

A node that is killed logs nothing, and an idle one has logged nothing for a long time before. So the time comes from the
recorded command, or from the first peer that lost the node.
"""

import sys
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from operator import attrgetter
from typing import NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog.events import Event, Fault, Heal, Members, PeerDown, PeerUp, Start, Stop
from votesync_cli.evidence.votelog.text import format_duration

FOREVER = sys.maxsize  # the end of what has not ended when the evidence ends
RECORDING_DELAY_US = 2_000_000  # a command is recorded when it has finished, which may be this long after its effect
_PAST_TENSE = {"kill": "killed", "stop": "stopped", "restart": "restarted", "remove": "removed", "pause": "paused"}


class Downtime(NamedTuple):
    """A time in which a node did not work. `command` is the cause, if known: kill, stop, restart, pause or remove.

    Without `is_dated`, `start` is only the node's last event.
    """

    node: int
    start: int
    end: int
    command: str = ""
    is_dated: bool = True
    is_orderly: bool = False  # the node logged that it stops

    @property
    def is_open(self) -> bool:
        """Whether it had not ended when the evidence ends."""
        return self.end == FOREVER

    @property
    def kind(self) -> str:
        """The state of the process: `paused` or `down`."""
        return "paused" if self.command == "pause" else "down"

    @property
    def verb(self) -> str:
        """The words after "was", such as `killed` or `removed`, or without a command `shut down` or `down`."""
        return _PAST_TENSE.get(self.command, "shut down" if self.is_orderly else "down")

    @property
    def is_end_of_run(self) -> bool:
        """Whether the node shut down for good without a command of its own, as it does in `votesync down`."""
        return self.is_open and self.is_orderly and not self.command

    def is_effect_of(self, stop: Downtime) -> bool:
        """Return whether the node was down because of a recorded command."""
        is_near = self.start - RECORDING_DELAY_US <= stop.start <= self.end + RECORDING_DELAY_US
        return self.kind == "down" and self.node == stop.node and is_near

    def describe(self, names: NodeNames = NUMBERED) -> str:
        """Return what happened, as a sentence."""
        if not self.is_dated:
            return f"{names.name(self.node)} went down at an unknown time after its last event"
        return f"{names.name(self.node)} was {self.verb}"

    def describe_at(self, t: int, names: NodeNames = NUMBERED) -> str:
        """Return the sentence for a display that begins at `t`, with how much earlier it began, and its whole length."""
        text = self.describe(names)
        if self.start < t:
            text += f" {format_duration(t - self.start)} earlier" if self.command else " already"
        return text if self.is_open else f"{text}, for {format_duration(self.end - self.start)}"


class LostNodes:
    """Applies events in the order of time. `since` has the time of the loss for each node that is lost now.

    A node is lost from the first `peer_down` about it, until it logs something or a peer connects to it again. Two kinds of
    `peer_down` say nothing about the node: one for a link that the peer has closed itself, and one from a peer that is no
    voter. A peer that was removed, for example, loses all its links because the healthy nodes close them.
    """

    def __init__(self) -> None:
        self.since: dict[int, int] = {}
        self._voters: tuple[int, ...] | None = None  # None until the members change

    def apply(self, event: Event) -> None:
        """Apply the next event."""
        if self.since.get(event.node, event.t) < event.t:
            del self.since[event.node]
        match event:
            case Members():
                self._voters = event.voters
            case PeerUp():
                self.since.pop(event.peer, None)
            case PeerDown(closed=False) if self._voters is None or event.node in self._voters:
                self.since.setdefault(event.peer, event.t)


@dataclass(slots=True)
class Silence:
    """The time from the last event of a node's process to the node's next start, and the `stops` that were seen in it."""

    last_event: Event
    end: int
    noticed_at: int | None  # when a peer first reported the node as lost
    stops: list[Downtime] = field(default_factory=list)

    def measure_distance(self, t: int) -> int:
        """Return how far a time lies outside it."""
        return max(0, self.last_event.t - t, t - self.end)

    def may_contain(self, stop: Downtime) -> bool:
        """Return whether a stop that was seen from outside can be a part of it."""
        if stop.end < self.last_event.t:
            return False
        if stop.command == "restart":  # it is recorded when the node runs again
            return self.end < FOREVER and not self.stops
        if self.stops:  # a process that had not logged its start yet, if the next start fits the end of this stop better
            return stop.start + stop.end < 2 * self.end
        is_back_unlogged = not stop.is_open and self.end == FOREVER and self.noticed_at is None  # so it writes no vote log
        return self.measure_distance(stop.start) <= RECORDING_DELAY_US and not is_back_unlogged

    def find_start(self) -> int | None:
        """Return when the node went down, or None if nothing says so."""
        if isinstance(self.last_event, Stop):
            return self.last_event.t
        if not self.stops or self.stops[0].command == "restart":
            return self.noticed_at
        if self.noticed_at is not None and 0 <= self.stops[0].start - self.noticed_at < RECORDING_DELAY_US:
            return self.noticed_at
        return max(self.stops[0].start, self.last_event.t)

    def list_downtimes(self) -> Iterator[Downtime]:
        """Yield a downtime for each process that ended in it. The end of a log is none, unless something says so."""
        start = self.find_start()
        if start is None and self.end == FOREVER:
            return
        last = self.last_event
        since = min(self.end, last.t if start is None else start)
        command = self.stops[0].command if self.stops else ""
        downtime = Downtime(last.node, since, self.end, command, start is not None, isinstance(last, Stop))
        for earlier, stop in pairwise(self.stops):
            was_started = earlier.end < stop.start
            if was_started and downtime.start < stop.start < self.end:
                yield downtime._replace(end=stop.start)
                downtime = stop._replace(end=self.end)
        yield downtime


def find_downtimes(
    logs: Mapping[int, Sequence[Event]],
    silences: Sequence[Silence],
    observed: Sequence[Downtime],
    member_lists: Sequence[MemberList],
) -> list[Downtime]:
    """Return the downtimes of the nodes that have `logs`, in the order of their starts. `observed` is as in `Recording`."""
    downtimes = []
    for node, log in logs.items():
        own_silences = [silence for silence in silences if silence.last_event.node == node]
        own = _date_downtimes(log, own_silences, [each for each in observed if each.node == node])
        for removal in _list_removals(node, member_lists):
            own = _apply_removal(own, removal)
        downtimes += own
    return sorted(downtimes, key=attrgetter("start", "node"))


def _date_downtimes(log: Sequence[Event], silences: Sequence[Silence], observed: Iterable[Downtime]) -> list[Downtime]:
    """Return the downtimes of one node. If it does not log its starts, they are as they were observed."""
    logs_starts = any(isinstance(event, Start) for event in log)
    downtimes = []
    for seen in observed:
        if seen.kind == "paused":
            downtimes.append(seen._replace(end=_find_end_of_pause(seen, log)))
        elif candidates := [silence for silence in silences if silence.may_contain(seen)]:
            min(candidates, key=lambda silence: silence.measure_distance(seen.start)).stops.append(seen)
        elif not logs_starts:
            downtimes.append(seen)
    is_still_paused = any(each.kind == "paused" and each.is_open for each in downtimes)  # its peers may have lost it, too
    for silence in silences:
        if silence.end < FOREVER or not is_still_paused:
            downtimes += silence.list_downtimes()
    return sorted(downtimes)


def _find_end_of_pause(pause: Downtime, log: Sequence[Event]) -> int:
    """Return when a pause ended. If that is not recorded, as after `down`, it is when the node logs again."""
    first, last = (bisect_right(log, t, key=attrgetter("t")) for t in (pause.start, pause.end))
    for event in log[first:last]:
        is_own = not isinstance(event, Fault | Heal)  # the links log faults in the name of custom nodes
        if is_own and (event.t > pause.start + RECORDING_DELAY_US or isinstance(event, Stop)):
            return event.t
    return pause.end


def _list_removals(node: int, member_lists: Iterable[MemberList]) -> list[Downtime]:
    """Return the times in which a node that had been a member was none."""
    removals: list[Downtime] = []
    was_member = False
    for t, voters, learners in member_lists:
        is_member = node in voters | learners
        if was_member and not is_member:
            removals.append(Downtime(node, t, FOREVER, "remove"))
        elif is_member and not was_member and removals:
            removals[-1] = removals[-1]._replace(end=t)
        was_member = is_member
    return removals


def _apply_removal(downtimes: list[Downtime], removal: Downtime) -> list[Downtime]:
    """Let a node count as removed from when it is down and no member. That lasts until it is one again, even if it runs."""
    covered = [each for each in downtimes if each.kind == "down" and removal.start <= each.end <= removal.end]
    if not covered:
        return downtimes
    first = covered[0]
    kept = [each for each in downtimes if each not in covered]
    if first.is_dated and first.start < removal.start:
        kept.append(first._replace(end=removal.start))
    return sorted([*kept, removal._replace(start=max(removal.start, first.start), is_orderly=first.is_orderly)])


class MemberList(NamedTuple):
    """The members from time `t` on."""

    t: int
    voters: frozenset[int]
    learners: frozenset[int] = frozenset()


def list_members(events: Iterable[Event]) -> list[MemberList]:
    """Return the first members of a cluster, and each list that a leader proposed."""
    lists: list[MemberList] = []
    for event in events:
        if isinstance(event, Members):
            lists.append(MemberList(event.t, frozenset(event.voters), frozenset(event.learners)))
        elif isinstance(event, Start) and not lists and not event.joins:
            lists.append(MemberList(event.t, frozenset(event.members)))
    return lists


def find_voters(member_lists: Sequence[MemberList], t: int) -> frozenset[int]:
    """Return the voters at a time; none if the logs name no members."""
    index = max(0, bisect_right(member_lists, t, key=attrgetter("t")) - 1)
    return member_lists[index].voters if member_lists else frozenset()


class Addition(NamedTuple):
    """A node that became a member at `start`, for the first time in the run. It was a learner until `end`."""

    node: int
    start: int
    end: int


def find_additions(member_lists: Sequence[MemberList], end: int) -> list[Addition]:
    """Return the nodes that were added to the first members, in the order of time. The logs last until `end`."""
    additions = []
    known: set[int] = set(member_lists[0].voters) if member_lists else set()
    for index, members in enumerate(member_lists):
        for node in sorted((members.voters | members.learners) - known):
            learning_ends = (later.t for later in member_lists[index:] if node not in later.learners)
            additions.append(Addition(node, members.t, next(learning_ends, end)))
            known.add(node)
    return additions
