"""Compares a repeated message with the file, when the journal no longer has its round (rule 98).

A block names its session but not its number. The checkpoint knows the session's last number and in which stretch that message
stands, so counting the session's blocks backwards from there finds any other. Only stretches that match their hash count.
"""

from __future__ import annotations

import hashlib
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from node_runtime.checkpoints.job import SECOND, Job, Pause, Workplace, blocks
from node_runtime.core.rounds import MAX_BLOCK
from node_runtime.core.search import Search
from node_runtime.core.sessions import ENTRY_BYTES, entry_key, mark_of
from node_runtime.core.steps import CHECKPOINT, LookedUp
from node_runtime.errors import FileDiskError
from node_runtime.protocol.block_parser import NATIVE_BLOCK_START
from node_runtime.protocol.blocks import is_same
from node_runtime.protocol.checkpoint import Checkpoint, Stretch

_LONGEST_START = 128
_READ = 256 * 1024
_REPAIR_WAIT = 2 * SECOND  # how long a client waits for the repair of a damaged stretch


@dataclass
class _Cursor:
    """How far back a search has come: the session's last message up to the end of stretch `number` has the number `seq`."""

    checkpoint: Checkpoint
    number: int
    seq: int
    unmatched: set[int]
    damaged_since: int | None = None

    @property
    def stretch(self) -> Stretch:
        return self.checkpoint.stretch(self.number)


class Lookups:
    """The searches that the core could not finish in the log. Those that need the same stretch share one reading of it."""

    def __init__(self, place: Workplace, suspect: Callable[[int, int], None]) -> None:
        self._place = place
        self._suspect = suspect
        self._cursors: dict[Search, _Cursor] = {}

    def begin(self, search: Search) -> None:
        """Look for all messages that the search has not found."""
        start = NATIVE_BLOCK_START.match(search.messages[0].block)
        if start is None or start[1] != search.session.encode():  # the text protocol: nobody else knows the session's name
            self._place.report(LookedUp(search, frozenset()))
            return
        files = self._place.journal.checkpoints
        base = files.base
        assert base is not None
        if (CHECKPOINT, base.round.index) in self._place.core.damage:
            self._place.report(LookedUp(search, frozenset(), is_unreadable=True))
            return
        entries, checkpoint = base.sessions[::ENTRY_BYTES], base.checkpoint
        at = bisect_left(entries, entry_key(search.session), key=lambda offset: files.read(base, offset, ENTRY_BYTES))
        seq, index = mark_of(files.read(base, entries[at], ENTRY_BYTES))
        number = bisect_left(range(checkpoint.stretch_count), index, key=lambda number: checkpoint.stretch(number).last)
        self._cursors[search] = _Cursor(checkpoint, number, seq, set(range(search.first, search.wanted + 1)))

    def look_up(self) -> Job[None]:
        """Read the newest stretch that somebody needs, so that a search far back delays no other."""
        while not self._cursors:
            yield Pause.IDLE
        stretch = max(cursor.stretch for cursor in self._cursors.values())
        searches = [search for search, cursor in self._cursors.items() if cursor.stretch == stretch]
        try:
            yield from self._look_into(stretch, searches)
        except FileDiskError:
            self._give_up(list(self._cursors))
            raise

    def _look_into(self, stretch: Stretch, searches: list[Search]) -> Job[None]:
        offsets = yield from self._find_blocks(stretch, [search.session for search in searches])
        if offsets is None:
            self._suspect(stretch.start, stretch.end)
            self._give_up([search for search in searches if self._has_waited_enough(self._cursors[search])])
            yield from self._place.rest(SECOND)
            return
        for search in searches:
            self._compare(search, offsets[search.session.encode()])
            yield Pause.BUSY

    def _has_waited_enough(self, cursor: _Cursor) -> bool:
        now = self._place.core.now
        if cursor.damaged_since is None:
            cursor.damaged_since = now
        return now - cursor.damaged_since >= _REPAIR_WAIT

    def _give_up(self, searches: list[Search]) -> None:
        """End searches that need a part of the file which cannot be read, so that their clients get an answer (rule 106)."""
        for search in searches:
            del self._cursors[search]
            self._place.report(LookedUp(search, frozenset(), is_unreadable=True))

    def _find_blocks(self, stretch: Stretch, sessions: Iterable[str]) -> Job[dict[bytes, array[int]] | None]:
        """Where the blocks of these sessions start; None if the stretch is damaged."""
        offsets, content = {session.encode(): array("Q") for session in sessions}, hashlib.sha256()
        for offset, size in blocks(stretch.start, stretch.end, _READ):
            data = self._place.file.read(offset, size + _LONGEST_START)
            content.update(data[:size])
            for match in NATIVE_BLOCK_START.finditer(data):
                if match[1] in offsets and match.start() < size:
                    offsets[match[1]].append(offset + match.start())
            yield Pause.BUSY
        return offsets if content.digest() == stretch.sha256 else None

    def _compare(self, search: Search, offsets: array[int]) -> None:
        cursor = self._cursors[search]
        first = cursor.seq - len(offsets) + 1
        for seq in range(max(first, search.first), min(cursor.seq, search.wanted) + 1):
            lines = self._place.file.read(offsets[seq - first], MAX_BLOCK).split(b"\n", 2)[:2]
            if is_same(search.messages[seq - search.first].block, b"\n".join([*lines, b""])):
                cursor.unmatched.discard(seq)
        cursor.number, cursor.seq = cursor.number - 1, first - 1
        if cursor.seq < search.first or cursor.number < 0:
            del self._cursors[search]
            self._place.report(LookedUp(search, frozenset(cursor.unmatched)))
