"""The session table: the sequence numbers that the log holds of each session, and in which rounds (rules 34 to 36, 65).

The table is replicated state: it follows the appended log, so that a node can check a round before it is decided, and what
is cut off the log is taken back here too. Nodes with equal logs have equal tables.

No session is ever forgotten, for an old retry would then be written twice. Ten million of them fit into the memory of a node
because only those that were active lately are held as Python objects; all others take `ENTRY_BYTES` each.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from heapq import merge
from itertools import chain, groupby
from operator import itemgetter

from node_runtime.protocol.messages import Round

ACTIVE = 16_384  # so many sessions are held as objects at least, and twice as many at most
MARKS = 1 << 20  # shared by all of these; each has at least `LEAST_MARKS`
LEAST_MARKS = 64
ENTRY_BYTES = 24
_KEY_BYTES = 12
_ROUND_BITS = 40
_PREFIX = 2  # bytes of a key that name its bucket

_prefix_of = itemgetter(0)


class SessionTable:
    """For each session a row of marks (number, round): its messages up to `number` stand in the rounds up to `round`.

    Each round that holds messages of a session adds a mark to its row. A row is one flat array, the newest mark last;
    a long one is thinned.
    """

    def __init__(self, active: int = ACTIVE, marks: int = MARKS) -> None:
        self._generation = active
        self._marks = marks
        self._active: dict[str, array[int]] = {}
        self._fading: dict[str, array[int]] = {}  # the generation before, on its way to `_idle`
        self._idle = IdleSessions()
        self._count = 0
        self.final = 0  # rounds up to this one will never be reverted; what was last active there may be stored compactly

    def __len__(self) -> int:
        return self._count

    def start_at(self, index: int, entries: Iterable[bytes]) -> None:
        """Replace everything by the sessions of the checkpoint of a round."""
        self._active, self._fading = {}, {}
        del self._idle  # first, for two tables may not fit into memory
        self._idle = IdleSessions(entries)
        self._count, self.final = len(self._idle), index

    def last(self, session: str) -> int:
        """The last number of a session, 0 for one that was never seen."""
        marks = self._active.get(session) or self._row(session)
        return marks[-2] if marks else 0

    def last_in(self, session: str, index: int) -> int:
        """Its last number in the rounds up to `index`, which is at least `final`; below that, the answer may be too low."""
        marks = self._row(session)
        for at in range(len(marks) - 2, -1, -2):
            if marks[at + 1] <= index:
                return marks[at]
        return 0

    def round_of(self, session: str, seq: int) -> int:
        """The round that holds this message, or a later one if it is old; 0 where the log does not have the message."""
        marks = self._row(session)
        at = 2 * bisect_left(marks[::2], seq)
        return marks[at + 1] if at < len(marks) else 0

    def continues(self, round_: Round) -> bool:
        """Whether each session of the round goes on exactly where the table ends: no duplicate, no gap."""
        for session, first, _ in round_.sessions:
            marks = self._active.get(session) or self._activate(session)
            if (marks[-2] if marks else 0) != first - 1:
                return False
        return True

    def apply(self, round_: Round) -> None:
        """Add the messages of the round that was appended to the log."""
        index = round_.index
        most = max(LEAST_MARKS, self._marks // (len(self._active) + len(self._fading) + 1))
        for session, first, count in round_.sessions:
            marks = self._active.get(session)
            if not marks:
                marks = self._activate(session) if marks is None else marks
                self._count += not marks
            marks.fromlist([first + count - 1, index])
            if len(marks) > 2 * most:
                self._thin(marks, most)
        if self._fading or len(self._active) >= self._generation:
            self._fade(len(round_.sessions.names) + 1)

    def revert(self, round_: Round) -> None:
        """Undo the round that was applied last."""
        assert round_.index > self.final, (round_.index, self.final)
        for session in round_.sessions.names:
            generation = self._active if session in self._active else self._fading
            marks = generation[session]
            del marks[-2:]
            if not marks:
                del generation[session]
                self._count -= 1

    def _row(self, session: str) -> array[int]:
        return self._active.get(session) or self._fading.get(session) or self._idle.row(session)

    def _activate(self, session: str) -> array[int]:
        """The row of a session that a round is about to change; it may still be empty."""
        marks = self._fading.pop(session) if session in self._fading else self._idle.row(session)
        self._active[session] = marks
        return marks

    def _thin(self, marks: array[int], most: int) -> None:
        """Drop marks until the distance between two of them grows with their age. What may be reverted stays exact."""
        newest, kept = marks[-1], array("Q")
        for last, index in zip(reversed(marks[::2]), reversed(marks[1::2]), strict=True):
            if not kept or kept[-2] > self.final or kept[-2] - index >= (newest - index) * 16 // most:
                kept.extend((index, last))
        kept.reverse()
        marks[:] = kept

    def _fade(self, count: int) -> None:
        """Store a few sessions compactly that were not active lately: some with each round, so that no step takes long."""
        fading = self._fading
        for _ in range(min(count, len(fading))):
            session, marks = fading.popitem()
            if marks and marks[-1] > self.final:
                self._active[session] = marks
            elif marks:
                self._idle.store(session, marks[-2], marks[-1])
        if not fading and len(self._active) >= self._generation:
            self._fading, self._active = self._active, fading


class IdleSessions:
    """The last mark of many sessions, each under `entry_key` its name.

    The entries are spread over buckets of a few kilobytes by their first bytes, so that a search is one call of
    `bytearray.find`. They are sorted, so the buckets one behind the other are the sessions of a checkpoint.
    """

    def __init__(self, entries: Iterable[bytes] = ()) -> None:
        self._buckets = dict(_buckets_of(entries))

    def __len__(self) -> int:
        return sum(map(len, self._buckets.values())) // ENTRY_BYTES

    def row(self, session: str) -> array[int]:
        """A new row with the session's mark, or an empty one."""
        key = entry_key(session)
        bucket = self._buckets.get(key[:_PREFIX], b"")
        at = bucket.find(key)
        while at > 0 and at % ENTRY_BYTES:
            at = bucket.find(key, at + 1)
        return array("Q", () if at < 0 else mark_of(bucket[at : at + ENTRY_BYTES]))

    def store(self, session: str, last: int, index: int) -> None:
        """Set the mark of a session."""
        entry = entry_key(session) + (last << _ROUND_BITS | index).to_bytes(ENTRY_BYTES - _KEY_BYTES, "little")
        _put(self._buckets.setdefault(entry[:_PREFIX], bytearray()), entry)

    def merged_with(self, older: Iterable[bytes]) -> Iterator[bytearray]:
        """These entries, and the `older` ones of all other sessions: sorted, a bucket at a time."""
        own = ((prefix, self._buckets[prefix]) for prefix in sorted(self._buckets))
        for _, buckets in groupby(merge(_buckets_of(older), own, key=_prefix_of), _prefix_of):
            merged, *others = [bucket for _, bucket in buckets]
            for newer in others:
                for at in range(0, len(newer), ENTRY_BYTES):
                    _put(merged, newer[at : at + ENTRY_BYTES])
            yield merged


def entry_key(session: str) -> bytes:
    """96 bits that every process computes alike: too many for anybody to find a name with the key of another one's."""
    return blake2b(session.encode(), digest_size=_KEY_BYTES).digest()


def mark_of(entry: bytes | bytearray) -> tuple[int, int]:
    """A session's last number, and the round that holds it."""
    return divmod(int.from_bytes(entry[_KEY_BYTES:], "little"), 1 << _ROUND_BITS)


def _put(bucket: bytearray, entry: bytes | bytearray) -> None:
    key = entry[:_KEY_BYTES]
    at = _first_from(bucket, key)
    bucket[at : at + (ENTRY_BYTES if bucket.startswith(key, at) else 0)] = entry


def _first_from(entries: bytes | bytearray, key: bytes | bytearray) -> int:
    """Where the first of some sorted entries starts that is not less than `key`."""
    return ENTRY_BYTES * bisect_left(range(0, len(entries), ENTRY_BYTES), key, key=lambda at: entries[at : at + _KEY_BYTES])


def _buckets_of(chunks: Iterable[bytes]) -> Iterator[tuple[bytes, bytearray]]:
    """Sorted entries, which come in chunks of any number of them, by bucket."""
    for prefix, parts in groupby(chain.from_iterable(map(_split, chunks)), _prefix_of):
        yield prefix, bytearray().join([part for _, part in parts])


def _split(entries: bytes) -> Iterator[tuple[bytes, bytes]]:
    start = 0
    while start < len(entries):
        prefix = entries[start : start + _PREFIX]
        end = max(start + ENTRY_BYTES, _first_from(entries, prefix + b"\xff" * _KEY_BYTES))
        yield prefix, entries[start:end]
        start = end
