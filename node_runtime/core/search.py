"""Finds messages in the log that clients repeat: where they stand, and whether it is the same message that stands there.

The session table names the round of a message, or a later one if it is old. From there, the log is searched backwards, segment
by segment. What a segment holds is remembered, so that nobody reads it in vain twice; and whatever is read is looked at for all
searches. The one that has waited longest decides where to read, so each of them ends. One that reaches the base of a compacted
log goes on in the file (`checkpoints/lookup`).
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain
from typing import Any

from node_runtime.core.log import Log
from node_runtime.protocol.blocks import is_same
from node_runtime.protocol.budget import INDEX, SEARCHED, size_of
from node_runtime.protocol.messages import Message, Round, Row

SEGMENT = 256  # rounds
PAUSE = 10_000  # ticks from the beginning of one step that searches to the next one, so that others get their turn
NEVER = 1 << 62
_BUDGET = 256 * 1024  # what a step may cost, about in bytes
_READ = 64 * 1024  # bytes that are read from the journal at a time
_LEAST_READ = 32 * 1024  # what reading costs at least
_OPENED = 8
_LOOK = 1024  # what it costs to look at a round, or at what is remembered of a segment


class _Opened:
    """A round whose messages are looked up."""

    def __init__(self, round_: Round) -> None:
        self.index = round_.index
        self._round = round_
        self._ends = list(accumulate(round_.lengths, initial=round_.offset))
        self._spans = {
            session: (number, first, first + count) for number, (session, first, count) in enumerate(round_.sessions)
        }

    def places(self, session: str, first: int, stop: int) -> Iterator[tuple[int, int, bytes]]:
        """The messages of a session that have the numbers from `first` up to `stop`: number, offset in the file, block."""
        number, begin, end = self._spans.get(session, (0, 0, 0))
        round_, ends, at = self._round, self._ends, -1
        moved = round_.body - round_.offset
        for seq in range(begin, min(end, stop)):
            at = round_.session_of.index(number, at + 1)
            if seq >= first:
                yield seq, ends[at], round_.encoded[ends[at] + moved : ends[at + 1] + moved]


class Search:
    """Messages of one session with consecutive numbers that `client` repeats. All of them are in the log."""

    def __init__(self, messages: Sequence[Message], client: Any, index: int) -> None:
        self.messages = messages
        self.client = client
        self.session, self.first = messages[0].session, messages[0].seq
        self.rows: dict[int, Row] = {}  # what was found, by number
        self.conflicts: set[int] = set()  # the numbers under which another message stands
        self.wanted = messages[-1].seq  # the highest number that is missing
        self.index = index  # the last round that may hold it
        self.is_unreadable = False  # it has ended at damaged data

    @property
    def is_done(self) -> bool:
        """Whether everything is found."""
        return self.wanted < self.first

    def look_into(self, opened: _Opened) -> bool:
        """Take what the round holds; whether it held something."""
        before = len(self.rows)
        for seq, offset, block in opened.places(self.session, self.first, self.wanted + 1):
            self.rows[seq] = seq, opened.index, offset
            if not is_same(self.messages[seq - self.first].block, block):
                self.conflicts.add(seq)
        while self.wanted in self.rows:
            self.wanted -= 1
        return len(self.rows) > before


class _Reading:
    """A segment that is being read for some searches: the next round, and the first number of each session so far."""

    def __init__(self, segment: int, searches: Sequence[Search]) -> None:
        self.segment = segment
        self.next = segment * SEGMENT + 1
        self.firsts: dict[int, int] = {}
        self.searches = searches


class Searches:
    """All searches of a node. New ones are `near`; the `far` ones did not find their message where it was expected."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._near: deque[Search] = deque()
        self._far: list[Search] = []  # the oldest first
        self.for_the_file: list[Search] = []  # they have reached the base of the log
        self._in_file: list[Search] = []
        self.due = NEVER  # when to go on
        self._paused_until = 0
        self._bytes = 0
        self._spent = 0
        self._reading: _Reading | None = None
        self._opened: dict[int, _Opened] = {}  # the rounds that were looked up last
        self._segments: dict[int, tuple[array[int], array[int]]] = {}  # by number: hashes of sessions, their first numbers
        self._index_bytes = 0

    def __len__(self) -> int:
        return len(self._near) + len(self._far) + len(self._in_file)

    def __iter__(self) -> Iterator[Search]:
        return chain(self._in_file, self._far, self._near)

    def begin(self, messages: Sequence[Message], client: Any) -> bool:
        """Look for messages of one session with consecutive numbers, all of which are in the log; False if too many wait."""
        size = size_of(messages)
        if self and self._bytes + size > SEARCHED:
            return False
        self._bytes += size
        self.due = min(self.due, self._paused_until)
        self._near.append(Search(messages, client, self._round_of(messages[-1])))
        return True

    def go_on(self, now: int) -> list[Search]:
        """Search for a limited time; returns what has come to its end."""
        self._spent = 0
        done = self._search_far() if self._far else []
        while self._near and self._spent < _BUDGET:
            search = self._near.popleft()
            while not search.is_done and self._look_near(search):
                search.index = self._round_of(search.messages[search.wanted - search.first])
            (done if search.is_done else self._far).append(search)
        while self._far and self._spent < _BUDGET:
            done += self._search_far()
        self._bytes -= sum(size_of(search.messages) for search in done)
        has_more = self._near or self._far
        self._paused_until = now + PAUSE if has_more else now
        self.due = self._paused_until if has_more else NEVER
        return done

    def hand_over(self) -> list[Search]:
        """The searches that have to go on in the file, each once."""
        searches, self.for_the_file = self.for_the_file, []
        return searches

    def end(self, search: Search, conflicts: frozenset[int], *, is_unreadable: bool = False) -> None:
        """The rest of a search was compared with the file, which does not tell the rounds."""
        for seq in range(search.first, search.wanted + 1):
            if seq not in search.rows:
                search.rows[seq] = seq, None, None
                search.conflicts |= conflicts & {seq}
        search.wanted = search.first - 1
        search.is_unreadable = is_unreadable
        self._in_file.remove(search)
        self._near.append(search)
        self.due = min(self.due, self._paused_until)

    def _round_of(self, message: Message) -> int:
        return min(self._log.sessions.round_of(message.session, message.seq), self._log.decided)

    def _look_near(self, search: Search) -> bool:
        """Most repeated messages are new enough for the session table to name their round."""
        if search.index <= self._log.base.index:
            return False
        opened = self._opened.get(search.index)
        self._spent += _LOOK
        if opened is None:
            round_ = self._log.round_if_sound(search.index)
            if round_ is None:
                return False
            self._spent += len(round_.encoded) // 8 + (0 if self._log.is_in_memory(search.index) else _LEAST_READ)
            opened = self._opened[search.index] = _Opened(round_)
            if len(self._opened) > _OPENED:
                del self._opened[next(iter(self._opened))]
        return search.look_into(opened)

    def _search_far(self) -> list[Search]:
        """Take a step back for the oldest search; returns those that have come to their end."""
        if self._reading is None:
            search = self._far[0]
            if 0 < self._log.base.index >= search.index:
                self._in_file.append(self._far.pop(0))
                self.for_the_file.append(search)
                return []
            segment = (search.index - 1) // SEGMENT
            if not self._may_hold(segment, search):
                search.index = segment * SEGMENT
                return []
            self._reading = _Reading(segment, tuple(self._far))
        self._read(self._reading)
        done = [search for search in self._far if search.is_done]
        if done:
            self._far = [search for search in self._far if not search.is_done]
        return done

    def _may_hold(self, segment: int, search: Search) -> bool:
        """Whether a segment may hold what is missing, as far as it is known."""
        assert segment >= 0, f"message {search.wanted} of {search.session} is not in the log"
        self._spent += _LOOK
        summary = self._segments.pop(segment, None)
        if summary is None:
            return True
        self._segments[segment] = summary  # the last one to be forgotten
        hashes, firsts = summary
        key = hash(search.session)
        at = bisect_left(hashes, key)
        return at < len(hashes) and hashes[at] == key and firsts[at] <= search.wanted

    def _read(self, reading: _Reading) -> None:
        """Read the next rounds of a segment."""
        end = min((reading.segment + 1) * SEGMENT, self._log.decided)
        reading.next = max(reading.next, self._log.base.index + 1)
        rounds = [round_ for round_ in self._log.batch_if_sound(reading.next, _READ) if round_.index <= end]
        if not rounds and reading.next <= end:
            self._give_up(reading)
            return
        wanted = defaultdict[str, list[Search]](list)
        for search in self._far:
            wanted[search.session].append(search)
        for round_ in rounds:
            sessions = {session: first for session, first, _ in round_.sessions}
            for session in wanted.keys() & sessions.keys():
                opened = _Opened(round_)
                for search in wanted[session]:
                    search.look_into(opened)
            for session, first in sessions.items():
                reading.firsts.setdefault(hash(session), first)
        self._spent += max(_LEAST_READ, sum(len(round_.encoded) + _LOOK for round_ in rounds))
        reading.next += len(rounds)
        if reading.next > end:
            self._finish(reading)

    def _give_up(self, reading: _Reading) -> None:
        """End the searches that depend on a segment with a damaged round, so that their clients get an answer (rule 106)."""
        self._reading = None
        self._spent += _LEAST_READ
        for search in reading.searches:
            if not search.is_done and (search.index - 1) // SEGMENT == reading.segment:
                search.wanted = search.first - 1
                search.is_unreadable = True

    def _finish(self, reading: _Reading) -> None:
        self._reading = None
        start = reading.segment * SEGMENT
        for search in reading.searches:
            if start < search.index <= start + SEGMENT:
                search.index = start
        if reading.next > start + SEGMENT:
            pairs = sorted(reading.firsts.items())
            hashes, firsts = array("q", [key for key, _ in pairs]), array("Q", [first for _, first in pairs])
            self._index_bytes += 16 * len(pairs) + 256 - self._size_of(reading.segment)
            self._segments[reading.segment] = hashes, firsts
        while self._index_bytes > INDEX:
            oldest = next(iter(self._segments))
            self._index_bytes -= self._size_of(oldest)
            del self._segments[oldest]

    def _size_of(self, segment: int) -> int:
        return 16 * len(self._segments[segment][0]) + 256 if segment in self._segments else 0
