"""Merges the vote logs of all nodes into one ordered stream of rounds and happenings. Pure.

The order follows from the logs. Events of a node keep the order of its log, rounds are sorted by number, and a happening comes
before the first round that ended after it and that its node's log had not reached. Timestamps only decide what the logs leave
open. No clock is read here: `now` is passed in.

A round is emitted when it is known to be written and every other node's log has progressed as far, so the order in which lines
arrive does not matter. A node that has been quiet for `hold_back` seconds is not waited for until it logs something again.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from votesync_cli.votes.events import Event, Follow, Happening, Leader, LogReader, Position, Start
from votesync_cli.votes.rounds import Item, RoundFold

HOLD_BACK = 0.3
MOST_WAITING = 4096


@dataclass(frozen=True, slots=True)
class Selection:
    """Which items to show. Empty sets mean all; `since` is in Unix seconds."""

    nodes: frozenset[int] = frozenset()
    events: frozenset[str] = frozenset()
    since: float | None = None

    def has(self, item: Item) -> bool:
        """Whether `item` is wanted."""
        is_meant = (not self.events or item.kind in self.events) and (not self.nodes or bool(self.nodes & item.about))
        return is_meant and (self.since is None or item.ts >= self.since)


@dataclass(slots=True)
class _Node:
    """The progress of a node's log. `phase` within a term: 0 during the election, 2 once the leader is known."""

    place: Position = Position()  # noqa: RUF009 - a tuple
    phase: int = 0
    quiet: bool = False


class _Waiting(NamedTuple):
    phase: int
    happening: Happening


class VoteStream:
    """Takes log lines, which have to be in order for each node, and returns rounds and happenings in one order.

    `nodes` are the nodes to wait for; the logs may name more. `hold_back` is in seconds, and about `most` rounds are buffered
    at most.
    """

    def __init__(self, nodes: Iterable[int] = (), *, hold_back: float = HOLD_BACK, most: int = MOST_WAITING) -> None:
        self._nodes: dict[int, _Node] = {node: _Node() for node in nodes}
        self._hold_back = hold_back
        self._most = most
        self._reader = LogReader()
        self._cluster = 0
        self._rounds = RoundFold()
        self._waiting: list[_Waiting] = []
        self._ready: list[Item] = []

    @property
    def waiting(self) -> int:
        """How many rounds are buffered."""
        return len(self._rounds)

    def read(self, line: str | bytes, now: float = 0.0) -> None:
        """Add a line that was read at `now`. Lines that are not events are ignored."""
        event = self._reader.read(line, now)
        if event is not None:
            self._feed(event)

    def hush(self, node: int) -> None:
        """Do not wait for a node until it logs something again."""
        self._nodes.setdefault(node, _Node()).quiet = True

    def take(self, now: float = 0.0) -> list[Item]:
        """The items that are ready, in order."""
        out, self._ready = self._ready, []
        rounds = self._rounds
        while (index := rounds.head()) is not None:
            end = rounds.ending(index)
            full = len(rounds) > self._most
            if not full and (end is None or not self._is_settled(index, end, now)):
                break
            self._tell(index, end, out)
        late = [waiting for waiting in self._waiting if now - waiting.happening.heard >= self._hold_back > 0]
        if len(self._waiting) > self._most:
            late = self._waiting[: -self._most // 2]
        self._tell_happenings(late, out)
        return out

    def close(self) -> list[Item]:
        """All remaining items; for logs that have ended."""
        out, self._ready = self._ready, []
        self._flush(out)
        return out

    # --- inside ---

    def _feed(self, event: Event) -> None:
        if isinstance(event, Start):
            for member in event.members:
                self._nodes.setdefault(member, _Node())
        if event.before.cluster > self._cluster:
            self._cluster = event.before.cluster
            self._flush(self._ready)
            self._rounds = RoundFold()
        node = self._nodes.setdefault(event.node, _Node())
        if event.before[:2] > node.place[:2]:
            node.phase = 0
        if isinstance(event, Happening):
            phase = 1 if isinstance(event, Leader) else 2 if isinstance(event, Follow) else node.phase
            self._waiting.append(_Waiting(phase, event))
            node.phase = 2 if phase else 0
        self._rounds.note(event)
        node.place, node.quiet = event.after, False

    def _flush(self, out: list[Item]) -> None:
        while (index := self._rounds.head()) is not None:
            self._tell(index, self._rounds.ending(index), out)
        self._tell_happenings(list(self._waiting), out)

    def _is_settled(self, index: int, end: Event, now: float) -> bool:
        """Whether no log can add anything before the end of this round, or the others have been waited for long enough."""
        key = Position(self._cluster, end.term, index)
        missing = [node for number, node in self._nodes.items() if not (node.quiet or number == end.node or node.place >= key)]
        if missing and now - end.heard >= self._hold_back > 0:
            for node in missing:
                node.quiet = True
            return True
        return not missing

    def _tell(self, index: int, end: Event | None, out: list[Item]) -> None:
        rounds, last = self._rounds, end or self._rounds.last_word(index)
        if self._waiting:
            in_time = rounds.in_time(index, last)
            early = [w for w in self._waiting if self._precedes(w.happening, index, last, w.happening.node in in_time)]
            self._tell_happenings(early, out)
        out.extend(rounds.tell(index, end, self._nodes))

    def _precedes(self, event: Event, index: int, end: Event, in_time: bool) -> bool:
        """Whether a happening comes before a round: before the round ended and before the node's log reached it."""
        if event.node == end.node:
            return event.seq < end.seq
        if event.before >= Position(self._cluster, end.term, index):
            return False
        return event.ts <= end.ts or (in_time and event.seq < self._rounds.vote_place(index, event.node))

    def _tell_happenings(self, due: list[_Waiting], out: list[Item]) -> None:
        if due:
            gone = {id(waiting) for waiting in due}
            self._waiting = [waiting for waiting in self._waiting if id(waiting) not in gone]
            out.extend(waiting.happening for waiting in _in_order(due))


def _in_order(due: list[_Waiting]) -> list[_Waiting]:
    """Sort happenings between two rounds by time, except where the logs prove another order around an election.

    What a node logged before it voted for a leader comes before that leader's election, and what it logged once it knew the
    leader (or a later term) comes after it. The order within each log is kept.
    """
    elected: dict[int, tuple[float, tuple[int, ...]]] = {}
    latest = 0.0
    for leader in sorted((w.happening for w in due if isinstance(w.happening, Leader)), key=lambda leader: leader.term):
        latest = max(latest, leader.ts)
        elected[leader.term] = (latest, leader.votes)

    def rank(waiting: _Waiting) -> tuple[float, int, int, int, int]:
        phase, event = waiting
        after = max((at for term, (at, _) in elected.items() if (term, 1) <= (event.term, phase)), default=0.0)
        voted = (at for term, (at, votes) in elected.items() if (term, 1) > (event.term, phase) and event.node in votes)
        return (min(max(event.ts, after), min(voted, default=math.inf)), event.term, phase, event.node, event.seq)

    return sorted(due, key=rank)
