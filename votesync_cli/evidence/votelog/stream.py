"""Merges the vote logs of all nodes into one ordered stream of rounds and cluster events. Does no I/O.

The order follows from the logs. Events of a node keep the order of its log, rounds are sorted by number, and a cluster event
comes before the first round that ended after it and that its node's log had not reached. Timestamps only decide what the logs
leave open. No clock is read here: `now` is passed in.

A round is emitted when it is known to be written and every other node's log has progressed as far, so the order in which lines
arrive does not matter. A node that has been silent for `HOLD_BACK_SECONDS` is not waited for until it logs something again.
"""

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from votesync_cli.evidence.votelog.events import ClusterEvent, Event, Follow, Leader, LogPosition, LogReader, Start
from votesync_cli.evidence.votelog.rounds import ROUND, RoundAssembler, StreamItem

HOLD_BACK_SECONDS = 0.3
MAX_BUFFERED = 4096

# The phases of a term, in their order.
_ELECTION = 0
_ELECTED = 1  # the `leader` event itself
_LEADER_KNOWN = 2


@dataclass(frozen=True, slots=True)
class Selection:
    """Which items to show. Empty sets mean all; `since` is in Unix seconds."""

    nodes: frozenset[int] = frozenset()
    events: frozenset[str] = frozenset()
    since: float | None = None

    @property
    def wants_rounds(self) -> bool:
        """Whether rounds are among the selected kinds of items."""
        return not self.events or ROUND in self.events

    def matches(self, item: StreamItem) -> bool:
        """Return whether `item` is selected."""
        if self.events and item.kind not in self.events:
            return False
        if self.nodes and self.nodes.isdisjoint(item.involved_nodes):
            return False
        return self.since is None or item.ts >= self.since


@dataclass(slots=True)
class _NodeProgress:
    """How far a node's log has been read: its position, and the phase within that term."""

    position: LogPosition = LogPosition()  # noqa: RUF009 - a tuple
    phase: int = _ELECTION
    is_silent: bool = False
    boot: str = ""  # names the monotonic clock of its process; empty if its `start` was not read


class _PendingEvent(NamedTuple):
    """A cluster event that has not been emitted, and the phase of the term in which it was logged."""

    phase: int
    event: ClusterEvent
    boot: str


class VoteStream:
    """Takes log lines, which have to be in order for each node, and returns rounds and cluster events in one order.

    `nodes` are the nodes to wait for; the logs may name more. About `max_buffered` rounds are buffered at most.
    """

    def __init__(self, nodes: Iterable[int] = (), *, max_buffered: int = MAX_BUFFERED) -> None:
        self._nodes: dict[int, _NodeProgress] = {node: _NodeProgress() for node in nodes}
        self._max_buffered = max_buffered
        self.reader = LogReader()
        self._cluster = 0
        self._rounds = RoundAssembler()
        self._pending: list[_PendingEvent] = []
        self._ready: list[StreamItem] = []

    def add_line(self, line: str | bytes, now: float = 0.0) -> Event | None:
        """Add a line that was read at `now`, and return its event. Lines that are not events are ignored."""
        event = self.reader.read(line, now)
        if event is not None:
            self._add_event(event)
        return event

    def read_old_lines(self, lines: Iterable[str]) -> Iterator[list[StreamItem]]:
        """Add lines that were logged before, and yield the items that are ready, in batches."""
        for number, line in enumerate(lines, 1):
            if '"event":"turn"' not in line:  # a round takes its turns from the grants, so these need no decoding
                self.add_line(line)
            if number % 500 == 0:
                yield self.take_ready()
        yield self.take_ready()

    def mark_silent(self, node: int) -> None:
        """Do not wait for a node until it logs something again."""
        self._nodes.setdefault(node, _NodeProgress()).is_silent = True

    def take_ready(self, now: float = 0.0) -> list[StreamItem]:
        """Remove and return the items that are ready, in order."""
        items = self._ready
        self._ready = []
        rounds = self._rounds
        while (index := rounds.lowest_round()) is not None:
            end = rounds.find_end_event(index)
            is_full = len(rounds) > self._max_buffered
            if not is_full and (end is None or not self._is_settled(index, end, now)):
                break
            self._emit_round(index, end, items)
        if len(self._pending) > self._max_buffered:
            overdue = self._pending[: -self._max_buffered // 2]
        else:
            overdue = [pending for pending in self._pending if self._is_overdue(pending.event, now)]
        self._emit_events(overdue, items)
        return items

    def close(self) -> list[StreamItem]:
        """Remove and return all remaining items. Call this when the logs have ended."""
        items = self._ready
        self._ready = []
        self._flush(items)
        return items

    def _add_event(self, event: Event) -> None:
        if isinstance(event, Start):
            for member in event.members:
                self._nodes.setdefault(member, _NodeProgress())
        if event.position_before.cluster > self._cluster:
            self._cluster = event.position_before.cluster
            self._flush(self._ready)
            self._rounds = RoundAssembler()
        node = self._nodes.setdefault(event.node, _NodeProgress())
        if isinstance(event, Start):
            node.boot = event.boot
        if (event.position_before.cluster, event.position_before.term) > (node.position.cluster, node.position.term):
            node.phase = _ELECTION
        if isinstance(event, ClusterEvent):
            if isinstance(event, Leader | Follow):
                node.phase = _LEADER_KNOWN
            phase = _ELECTED if isinstance(event, Leader) else node.phase
            self._pending.append(_PendingEvent(phase, event, node.boot))
        self._rounds.add_event(event)
        node.position = event.position_after
        node.is_silent = False

    def _flush(self, items: list[StreamItem]) -> None:
        while (index := self._rounds.lowest_round()) is not None:
            self._emit_round(index, self._rounds.find_end_event(index), items)
        self._emit_events(list(self._pending), items)

    def _is_overdue(self, event: Event, now: float) -> bool:
        return now - event.read_at >= HOLD_BACK_SECONDS

    def _is_settled(self, index: int, end: Event, now: float) -> bool:
        """Return whether no log can add anything before the end of this round.

        If the wait for lagging logs is over, their nodes are marked as silent and the round counts as settled.
        """
        round_position = LogPosition(self._cluster, end.term, index)
        lagging = [
            node
            for number, node in self._nodes.items()
            if not node.is_silent and number != end.node and node.position < round_position
        ]
        if lagging and self._is_overdue(end, now):
            for node in lagging:
                node.is_silent = True
            return True
        return not lagging

    def _emit_round(self, index: int, end: Event | None, items: list[StreamItem]) -> None:
        """Append a round to `items`, after the cluster events that precede it."""
        last_event = end or self._rounds.last_known_event(index)
        if self._pending:
            timely = self._rounds.timely_voters(index, last_event)
            earlier = [
                pending
                for pending in self._pending
                if self._precedes(pending.event, index, last_event, pending.event.node in timely)
            ]
            self._emit_events(earlier, items)
        items.extend(self._rounds.emit_round(index, end, self._nodes))

    def _precedes(self, event: Event, index: int, end: Event, voted_in_time: bool) -> bool:
        """Return whether a cluster event was logged before a round ended and before the node's log reached it."""
        if event.node == end.node:
            return event.seq < end.seq
        if event.position_before >= LogPosition(self._cluster, end.term, index):
            return False
        return event.ts <= end.ts or (voted_in_time and event.seq < self._rounds.last_vote_seq(index, event.node))

    def _emit_events(self, due: list[_PendingEvent], items: list[StreamItem]) -> None:
        if due:
            due_ids = {id(pending) for pending in due}
            self._pending = [pending for pending in self._pending if id(pending) not in due_ids]
            items.extend(pending.event for pending in _sort_events(due))


def _sort_events(due: list[_PendingEvent]) -> list[_PendingEvent]:
    """Sort the cluster events between two rounds by time, except where the logs prove another order around an election.

    What a node logged before it voted for a leader comes before that leader's election, and what it logged once it knew the
    leader (or a later term) comes after it. The order within each log is kept.
    """
    times = _find_ascending_times(due)
    leaders = [pending.event for pending in due if isinstance(pending.event, Leader)]
    elections: dict[int, tuple[float, tuple[int, ...]]] = {}  # the time and the voters, by term
    latest = 0.0
    for leader in sorted(leaders, key=lambda leader: leader.term):
        latest = max(latest, times[leader.node, leader.seq])
        elections[leader.term] = (latest, leader.votes)

    def sort_key(pending: _PendingEvent) -> tuple[float, int, int, int, int]:
        phase, event, _ = pending
        not_before = 0.0
        not_after = math.inf
        for term, (elected_at, voters) in elections.items():
            if (term, _ELECTED) <= (event.term, phase):
                not_before = max(not_before, elected_at)
            elif event.node in voters:
                not_after = min(not_after, elected_at)
        ts = min(max(times[event.node, event.seq], not_before), not_after)
        return (ts, event.term, phase, event.node, event.seq)

    return sorted(due, key=sort_key)


def _find_ascending_times(due: list[_PendingEvent]) -> dict[tuple[int, int], float]:
    """Return a time for each event, by its node and `seq`, that never decreases within a log.

    The wall clock may have been set, so it is used only if the events are not known to share a monotonic clock.
    """
    is_one_boot = all(pending.boot and pending.boot == due[0].boot for pending in due)
    times = {}
    latest: dict[int, float] = {}  # by node
    for _, event, _ in due:
        latest[event.node] = max(latest.get(event.node, 0.0), event.mono if is_one_boot else event.ts)
        times[event.node, event.seq] = latest[event.node]
    return times
