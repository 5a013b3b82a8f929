"""Finds when nodes were down, paused, removed or added, from their logs and the recorded commands. Does no I/O.

A node that is killed logs nothing, and an idle one has logged nothing for a long time before. So the time comes from the
recorded command, or from the first peer that lost the node. Times are on the axis of the `Recording`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter
from typing import NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog.events import Event, Fault, Heal, Members, Start, Stop
from votesync_cli.evidence.votelog.lost_nodes import LostNodes
from votesync_cli.evidence.votelog.recording import ManualAction, ManualStop, Recording
from votesync_cli.evidence.votelog.text import format_duration

RECORDING_DELAY_US = 2_000_000  # a command is recorded when it has finished, which may be this long after its effect
_PAST_TENSE = {"kill": "killed", "stop": "stopped", "restart": "restarted", "remove": "removed", "pause": "paused"}


class Downtime(NamedTuple):
    """A time in which a node did not work. `command` is the cause, if known: kill, stop, restart, pause or remove.

    `is_open` means that it had not ended when the logs end. Without `is_dated`, `start` is only the node's last event.
    """

    node: int
    start: int
    end: int
    command: str = ""
    is_open: bool = False
    is_dated: bool = True
    is_orderly: bool = False  # the node logged that it stops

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


@dataclass(slots=True)
class _Silence:
    """The time from an event of a node to its next start. `restarted_at` is None if that is the last event of its log."""

    last_event: Event
    restarted_at: int | None
    noticed_at: int | None  # when a peer first reported the node as lost
    stop: ManualStop | None = None
    later_stops: list[ManualStop] = field(default_factory=list)  # of processes that had not logged their start yet

    def contains(self, stop: ManualStop) -> bool:
        """Return whether another command began it, and the start that ends it fits the end of this one, not its beginning."""
        if self.stop is None or stop.node != self.stop.node or stop.command == "restart" or stop.was_down:
            return False
        return self.restarted_at is None or (stop.until is not None and stop.t + stop.until < 2 * self.restarted_at)

    def measure_distance(self, t: int) -> float:
        """Return how far a time lies outside it."""
        return max(0, self.last_event.t - t, t - (inf if self.restarted_at is None else self.restarted_at))

    def find_start(self) -> int | None:
        """Return when the node went down, or None if nothing says so."""
        if isinstance(self.last_event, Stop):
            return self.last_event.t
        if self.stop is None or self.stop.command == "restart":
            return self.noticed_at
        if self.noticed_at is not None and 0 <= self.stop.t - self.noticed_at < RECORDING_DELAY_US:
            return self.noticed_at
        return max(self.stop.t, self.last_event.t)


def find_node_downtimes(recording: Recording, end: int) -> list[Downtime]:
    """Return the downtimes of all nodes in the order of their starts. Those that are open last until `end`."""
    silences = list(_find_silences(recording.events))
    pauses = list(_find_pauses(recording, end))
    downtimes = pauses.copy()
    logging_nodes = {event.node for event in recording.events if isinstance(event, Start)}
    for stop in recording.stops:
        if stop.node in logging_nodes and (running := next((each for each in silences if each.contains(stop)), None)):
            running.later_stops.append(stop)
        elif not _assign_stop(stop, silences) and stop.node not in logging_nodes:
            until = max(stop.t, end) if stop.until is None else stop.until
            downtimes.append(Downtime(stop.node, stop.t, until, stop.command, is_open=stop.until is None))
    still_paused = {pause.node for pause in pauses if pause.is_open}  # their peers may report them as lost, too
    removals = _find_removals(recording.events)
    for silence in silences:
        node = silence.last_event.node
        start = silence.find_start()
        is_open = silence.restarted_at is None
        if is_open and (start is None or node in still_paused):
            continue
        until = max(end, start or 0) if silence.restarted_at is None else silence.restarted_at
        since = min(until, silence.last_event.t if start is None else start)
        command = silence.stop.command if silence.stop else ""
        downtime = Downtime(node, since, until, command, is_open, start is not None, isinstance(silence.last_event, Stop))
        for stop in silence.later_stops:
            if downtime.start < stop.t < until:
                downtimes += _split_at_removal(downtime._replace(end=stop.t, is_open=False), removals, end)
                downtime = Downtime(node, stop.t, until, stop.command, is_open)
        downtimes += _split_at_removal(downtime, removals, end)
    return _drop_repeated_removals(sorted(downtimes, key=lambda downtime: (downtime.start, downtime.node)))


def date_action(action: ManualAction, base: int | None, downtimes: Iterable[Downtime]) -> int:
    """Return when a command took effect. It is recorded once it has finished, so the logs may show its effect earlier."""
    recorded = action.time_on_axis(base)
    is_remedy = action.command in ("start", "unpause")
    own = [each for each in downtimes if each.node == action.node and (is_remedy or each.command == action.command)]
    starts = {each.start for each in own}
    effects = {each.end for each in own} - starts if is_remedy else starts
    nearest = min(effects, key=lambda t: abs(t - recorded), default=recorded)
    return nearest if 0 < recorded - nearest < RECORDING_DELAY_US else recorded


def _find_silences(events: Iterable[Event]) -> Iterator[_Silence]:
    last_events: dict[int, Event] = {}
    lost = LostNodes()
    for event in events:
        if isinstance(event, Start) and event.node in last_events:
            yield _Silence(last_events[event.node], event.t, lost.since.get(event.node))
        last_events[event.node] = event
        lost.apply(event)
    for node, last_event in last_events.items():
        yield _Silence(last_event, None, lost.since.get(node))


def _assign_stop(stop: ManualStop, silences: Sequence[_Silence]) -> bool:
    """Note a command in the silence that it began. Return False if the logs have none."""
    candidates = [silence for silence in silences if silence.last_event.node == stop.node and silence.stop is None]
    if stop.command == "restart":  # it is recorded when the node runs again
        candidates = [silence for silence in candidates if silence.restarted_at is not None and silence.last_event.t <= stop.t]
    else:
        candidates = [silence for silence in candidates if silence.measure_distance(stop.t) <= RECORDING_DELAY_US]
        if stop.until is not None and not any(silence.restarted_at or silence.noticed_at for silence in candidates):
            return False  # the node is back and has not logged that, so it writes no vote log
    if candidates:
        min(candidates, key=lambda silence: silence.measure_distance(stop.t)).stop = stop
    return bool(candidates)


def _find_pauses(recording: Recording, end: int) -> Iterator[Downtime]:
    """Yield the recorded pauses. One whose end is not recorded, as after `down`, ends when the node logs again."""
    known_nodes = recording.nodes if recording.paused else ()  # listing them reads all events
    for since, until, node in recording.paused:
        if node not in known_nodes:
            continue
        # The links log faults in the name of custom nodes, even while those are paused.
        own_events = (event for event in recording.events if event.node == node and not isinstance(event, Fault | Heal))
        later_events = (event for event in own_events if since < event.t < until)
        signs_of_life = (event.t for event in later_events if event.t > since + RECORDING_DELAY_US or isinstance(event, Stop))
        resumed_at = next(signs_of_life, until)
        yield Downtime(node, since, resumed_at, "pause", is_open=resumed_at >= end)


class _Removal(NamedTuple):
    """The time in which a node was no member. It has no `end` if the node was not added again."""

    node: int
    start: int
    end: int | None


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


def _find_removals(events: Iterable[Event]) -> list[_Removal]:
    removals = []
    removed_at: dict[int, int] = {}
    members: frozenset[int] = frozenset()
    for t, voters, learners in list_members(events):
        listed = voters | learners
        removals += [_Removal(node, removed_at.pop(node), t) for node in listed & removed_at.keys()]
        removed_at |= dict.fromkeys(members - listed, t)
        members = listed
    return removals + [_Removal(node, t, None) for node, t in removed_at.items()]


def _split_at_removal(downtime: Downtime, removals: Iterable[_Removal], run_end: int) -> list[Downtime]:
    """Mark the part of a downtime in which the node was no member. That lasts until it is one again, even if it runs before."""
    for node, start, end in removals:
        if node != downtime.node or start > downtime.end or (end is not None and end < downtime.end):
            continue
        until = max(run_end, downtime.end) if end is None else end
        removed = Downtime(node, max(start, downtime.start), until, "remove", is_open=end is None)
        if start <= downtime.start or not downtime.is_dated:
            return [removed]
        return [downtime._replace(end=start, is_open=False), removed]
    return [downtime]


def _drop_repeated_removals(downtimes: Iterable[Downtime]) -> list[Downtime]:
    """Keep one downtime for each removal, although the node may have started and stopped again while it was no member."""
    kept = []
    seen: set[tuple[int, int]] = set()
    for downtime in downtimes:
        if downtime.command == "remove":
            if (downtime.node, downtime.end) in seen:
                continue
            seen.add((downtime.node, downtime.end))
        kept.append(downtime)
    return kept
