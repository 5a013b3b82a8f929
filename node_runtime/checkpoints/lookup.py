"""Compares a repeated message with the file when the journal no longer has its round (invariant 98).

A block names its session but not its sequence number. The checkpoint has the session's last number and the range of the file
that contains that message, so any earlier message is found by counting the session's blocks backwards from there. A range is
used only if it matches its hash.

A client of the text protocol can write any session's name into its block. Such a block after the message makes the count
wrong, so that another message is compared, and the client gets `conflict` instead of an acknowledgement.
"""

import hashlib
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from node_runtime.checkpoints.task import SECOND, Task, TaskContext, TaskState, split_range
from node_runtime.core.rounds import MAX_BLOCK
from node_runtime.core.search import Search
from node_runtime.core.sessions import ENTRY_BYTES, decode_position, entry_key
from node_runtime.core.steps import CHECKPOINT, LookedUp
from node_runtime.errors import FileDiskError
from node_runtime.protocol.block_parser import NATIVE_BLOCK_START
from node_runtime.protocol.blocks import is_same_message
from node_runtime.protocol.checkpoint import Checkpoint, HashedRange

_MAX_BLOCK_START_BYTES = 128  # no match of NATIVE_BLOCK_START is longer
_READ_BYTES = 256 * 1024
_REPAIR_WAIT = 2 * SECOND  # how long a client waits for the repair of a damaged range


@dataclass
class _Cursor:
    """The progress of a search, which runs backwards: up to the end of range `range_index`, the session has reached `seq`."""

    checkpoint: Checkpoint
    range_index: int
    seq: int
    unmatched: set[int]  # sequence numbers whose text has not been confirmed
    damaged_since: int | None = None

    @property
    def file_range(self) -> HashedRange:
        return self.checkpoint.hashed_range(self.range_index)


class FileLookups:
    """The searches that the core could not finish in the log. Searches that need the same range share one read of it."""

    def __init__(self, context: TaskContext, mark_suspect: Callable[[int, int], None]) -> None:
        self._context = context
        self._mark_suspect = mark_suspect
        self._cursors: dict[Search, _Cursor] = {}

    def start_search(self, search: Search) -> None:
        """Start looking in the file for the messages that the search has not found in the log."""
        start = NATIVE_BLOCK_START.match(search.messages[0].block)
        if start is None or start[1] != search.session.encode():  # the text protocol, whose session names no other client knows
            self._context.report(LookedUp(search, frozenset()))
            return
        files = self._context.journal.checkpoints
        base = files.base
        assert base is not None
        if (CHECKPOINT, base.round.index) in self._context.core.damage:
            self._context.report(LookedUp(search, frozenset(), is_unreadable=True))
            return

        def read_entry(offset: int) -> bytes:
            return files.read(base, offset, ENTRY_BYTES)

        # Find the session's entry in the checkpoint, and then the range of the file that has its last round.
        entry_offsets = base.sessions[::ENTRY_BYTES]
        position = bisect_left(entry_offsets, entry_key(search.session), key=read_entry)
        last_seq, last_round = decode_position(read_entry(entry_offsets[position]))
        checkpoint = base.checkpoint
        range_index = bisect_left(
            range(checkpoint.range_count), last_round, key=lambda index: checkpoint.hashed_range(index).last
        )
        unmatched = set(range(search.first, search.missing_seq + 1))
        self._cursors[search] = _Cursor(checkpoint, range_index, last_seq, unmatched)

    def search_next_range(self) -> Task[None]:
        """Search the newest range that any search needs, so that a search far back delays no other."""
        while not self._cursors:
            yield TaskState.IDLE
        file_range = max(cursor.file_range for cursor in self._cursors.values())
        searches = [search for search, cursor in self._cursors.items() if cursor.file_range == file_range]
        try:
            yield from self._search_range(file_range, searches)
        except FileDiskError:
            self._give_up(list(self._cursors))
            raise

    def _search_range(self, file_range: HashedRange, searches: list[Search]) -> Task[None]:
        offsets = yield from self._find_blocks(file_range, [search.session for search in searches])
        if offsets is None:
            self._mark_suspect(file_range.start, file_range.end)
            self._give_up([search for search in searches if self._has_timed_out(self._cursors[search])])
            yield from self._context.sleep(SECOND)
            return
        for search in searches:
            self._compare(search, offsets[search.session.encode()])
            yield TaskState.BUSY

    def _has_timed_out(self, cursor: _Cursor) -> bool:
        now = self._context.core.now
        if cursor.damaged_since is None:
            cursor.damaged_since = now
        return now - cursor.damaged_since >= _REPAIR_WAIT

    def _give_up(self, searches: list[Search]) -> None:
        """End searches that need an unreadable part of the file, so that their clients get an answer (invariant 106)."""
        for search in searches:
            del self._cursors[search]
            self._context.report(LookedUp(search, frozenset(), is_unreadable=True))

    def _find_blocks(self, file_range: HashedRange, sessions: Iterable[str]) -> Task[dict[bytes, array[int]] | None]:
        """Return the offsets of these sessions' blocks in a range, or None if the range is damaged."""
        offsets = {session.encode(): array("Q") for session in sessions}
        hasher = hashlib.sha256()
        for offset, size in split_range(file_range.start, file_range.end, _READ_BYTES):
            data = self._context.file.read(offset, size + _MAX_BLOCK_START_BYTES)
            hasher.update(data[:size])
            for match in NATIVE_BLOCK_START.finditer(data):
                if match[1] in offsets and match.start() < size:
                    offsets[match[1]].append(offset + match.start())
            yield TaskState.BUSY
        return offsets if hasher.digest() == file_range.sha256 else None

    def _compare(self, search: Search, offsets: array[int]) -> None:
        """Compare a search's messages with the session's blocks at `offsets`, then move on to the previous range."""
        cursor = self._cursors[search]
        first_seq = cursor.seq - len(offsets) + 1
        for seq in range(max(first_seq, search.first), min(cursor.seq, search.missing_seq) + 1):
            lines = self._context.file.read(offsets[seq - first_seq], MAX_BLOCK).split(b"\n", 2)[:2]
            if is_same_message(search.messages[seq - search.first].block, b"\n".join([*lines, b""])):
                cursor.unmatched.discard(seq)
        cursor.range_index -= 1
        cursor.seq = first_seq - 1
        if cursor.seq < search.first or cursor.range_index < 0:
            del self._cursors[search]
            self._context.report(LookedUp(search, frozenset(cursor.unmatched)))
