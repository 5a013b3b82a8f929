"""The session table: which sequence numbers of each session are in the log, and in which rounds (invariants 34 to 36 and 65).

It is what detects duplicates (section 8 of the Raft paper). The table follows the appended log, not the decided one, so that a
node can check a round before voting for it. Truncating the log reverts the table. Nodes with equal logs have equal tables.

No session is ever forgotten, because a late retry would then be written twice. Ten million sessions fit into a node's memory,
since only recently active ones are Python objects. Each of the others takes `ENTRY_BYTES`.
"""

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from heapq import merge
from itertools import chain, groupby
from operator import itemgetter

from node_runtime.protocol.messages import Round

ACTIVE_SESSIONS = 16_384  # between this many sessions and twice as many are kept as Python objects
MAX_POSITIONS = 1 << 20  # the number of positions that these sessions share
MIN_POSITIONS = 64  # each of them may keep at least this many
ENTRY_BYTES = 24  # of an idle session: its key, then its last number and its round packed into one integer
_KEY_BYTES = 12
_ROUND_BITS = 40
_PREFIX_BYTES = 2  # the number of leading bytes of a key that select its bucket

_prefix_of = itemgetter(0)


class SessionTable:
    """Maps each session to a list of positions.

    A position (seq, round) says that the session's messages up to `seq` are in the rounds up to `round`. Each round with
    messages of the session adds one. To save memory, the list is one flat array, `[seq, round, seq, round, …]`, with the newest
    position last, and a long list is thinned out.

    Sessions age through three stages: active, fading and idle. An idle session keeps only its last position.
    """

    def __init__(self, active: int = ACTIVE_SESSIONS, max_positions: int = MAX_POSITIONS) -> None:
        self._max_active = active
        self._max_positions = max_positions
        self._active: dict[str, array[int]] = {}
        self._fading: dict[str, array[int]] = {}  # previously active sessions, which are moved to `_idle` a few at a time
        self._idle = IdleSessions()
        self._count = 0
        self.final_round = 0  # rounds up to this one are never reverted, so sessions that end there may become idle

    def __len__(self) -> int:
        return self._count

    def reset_to_checkpoint(self, index: int, entries: Iterable[bytes]) -> None:
        """Replace the table with the sessions from the checkpoint of round `index`."""
        self._active = {}
        self._fading = {}
        del self._idle  # free it first, because two tables may not fit into memory
        self._idle = IdleSessions(entries)
        self._count = len(self._idle)
        self.final_round = index

    def last_seq(self, session: str) -> int:
        """Return the last sequence number of a session, or 0 for an unknown session."""
        positions = self._active.get(session) or self._positions_of(session)
        return positions[-2] if positions else 0

    def last_seq_up_to(self, session: str, index: int) -> int:
        """Return a session's last number in the rounds up to `index`. For an index below `final_round`, it may be too low."""
        positions = self._positions_of(session)
        for slot in range(len(positions) - 2, -1, -2):  # newest first
            round_index = positions[slot + 1]
            if round_index <= index:
                return positions[slot]
        return 0

    def round_of(self, session: str, seq: int) -> int:
        """Return the round that holds a message, or 0 if it is not in the log. For an old message it may be a later round."""
        positions = self._positions_of(session)
        seqs = positions[::2]
        found = bisect_left(seqs, seq)
        if found == len(seqs):
            return 0
        return positions[2 * found + 1]

    def continues(self, round_: Round) -> bool:
        """Return True if each session of the round continues exactly where the table ends, with no duplicate and no gap."""
        for session, first_seq, _ in round_.sessions:
            positions = self._active.get(session) or self._activate(session)
            last_seq = positions[-2] if positions else 0
            if first_seq != last_seq + 1:
                return False
        return True

    def apply(self, round_: Round) -> None:
        """Add the messages of a round that has been appended to the log."""
        index = round_.index
        fair_share = self._max_positions // (len(self._active) + len(self._fading) + 1)
        limit = max(MIN_POSITIONS, fair_share)
        for session, first_seq, count in round_.sessions:
            positions = self._active.get(session)
            if positions is None:
                positions = self._activate(session)
            if not positions:
                self._count += 1  # a new session
            positions.fromlist([first_seq + count - 1, index])
            if len(positions) > 2 * limit:
                self._thin_out(positions, limit)
        if self._fading or len(self._active) >= self._max_active:
            self._age_sessions(len(round_.sessions.names) + 1)

    def revert(self, round_: Round) -> None:
        """Undo the round that was applied last."""
        assert round_.index > self.final_round, (round_.index, self.final_round)
        for session in round_.sessions.names:
            stage = self._active
            if session not in stage:
                stage = self._fading
            positions = stage[session]
            del positions[-2:]
            if not positions:
                del stage[session]
                self._count -= 1

    def _positions_of(self, session: str) -> array[int]:
        """Return the positions of a session without changing its stage. They are empty for an unknown session."""
        return self._active.get(session) or self._fading.get(session) or self._idle.positions_of(session)

    def _activate(self, session: str) -> array[int]:
        """Make a session active, because a round is about to change it, and return its positions. They may be empty."""
        positions = self._fading.pop(session, None)
        if positions is None:
            positions = self._idle.positions_of(session)
        self._active[session] = positions
        return positions

    def _thin_out(self, positions: array[int], limit: int) -> None:
        """Drop positions so that the gaps between them grow with their age. Those that a revert may need are all kept."""
        newest_round = positions[-1]
        kept = array("Q")  # built backwards: [round, seq, round, seq, …], newest first
        for seq, index in zip(reversed(positions[::2]), reversed(positions[1::2]), strict=True):
            if kept and kept[-2] <= self.final_round:
                gap = kept[-2] - index
                min_gap = (newest_round - index) * 16 // limit
                if gap < min_gap:
                    continue
            kept.extend((index, seq))
        kept.reverse()
        positions[:] = kept

    def _age_sessions(self, count: int) -> None:
        """Make up to `count` fading sessions idle. When none is left and too many are active, let all active ones fade.

        A few are moved with each round, so that no step takes long.
        """
        fading = self._fading
        for _ in range(min(count, len(fading))):
            session, positions = fading.popitem()
            if not positions:
                continue
            last_seq, last_round = positions[-2:]
            if last_round > self.final_round:
                self._active[session] = positions  # it may still be reverted
            else:
                self._idle.store(session, last_seq, last_round)
        if not fading and len(self._active) >= self._max_active:
            self._fading = self._active
            self._active = fading


class IdleSessions:
    """A compact table of the last position of many sessions, keyed by `entry_key` of their names.

    The entries are spread over buckets of a few kilobytes by their first bytes, so that a lookup is one call of
    `bytearray.find`. Each bucket is sorted, so the buckets in order form the sessions section of a checkpoint.
    """

    def __init__(self, entries: Iterable[bytes] = ()) -> None:
        self._buckets = dict(_group_into_buckets(entries))

    def __len__(self) -> int:
        return sum(map(len, self._buckets.values())) // ENTRY_BYTES

    def positions_of(self, session: str) -> array[int]:
        """Return a new array with the session's last position, or an empty array for an unknown session."""
        key = entry_key(session)
        bucket = self._buckets.get(key[:_PREFIX_BYTES], b"")
        start = bucket.find(key)
        while start > 0 and start % ENTRY_BYTES:  # a match that is not aligned with an entry is a coincidence
            start = bucket.find(key, start + 1)
        if start < 0:
            return array("Q")
        return array("Q", decode_position(bucket[start : start + ENTRY_BYTES]))

    def store(self, session: str, last: int, index: int) -> None:
        """Store a session's last sequence number and the index of the round that holds it."""
        packed = last << _ROUND_BITS | index
        entry = entry_key(session) + packed.to_bytes(ENTRY_BYTES - _KEY_BYTES, "little")
        bucket = self._buckets.setdefault(entry[:_PREFIX_BYTES], bytearray())
        _insert_entry(bucket, entry)

    def merged_with(self, older: Iterable[bytes]) -> Iterator[bytearray]:
        """Yield these entries merged with the `older` ones, sorted, one bucket at a time. For the same session, these win."""
        own = ((prefix, self._buckets[prefix]) for prefix in sorted(self._buckets))
        for _, buckets in groupby(merge(_group_into_buckets(older), own, key=_prefix_of), _prefix_of):
            merged, *others = [bucket for _, bucket in buckets]
            for newer in others:
                for start in range(0, len(newer), ENTRY_BYTES):
                    _insert_entry(merged, newer[start : start + ENTRY_BYTES])
            yield merged


def entry_key(session: str) -> bytes:
    """Return the key of a session: a 96-bit hash that is the same in every process, and too long to find collisions for."""
    return blake2b(session.encode(), digest_size=_KEY_BYTES).digest()


def decode_position(entry: bytes | bytearray) -> tuple[int, int]:
    """Return the last sequence number that an entry holds, and the index of its round."""
    return divmod(int.from_bytes(entry[_KEY_BYTES:], "little"), 1 << _ROUND_BITS)


def _insert_entry(bucket: bytearray, entry: bytes | bytearray) -> None:
    """Insert an entry into a sorted bucket, replacing the entry with the same key if there is one."""
    key = entry[:_KEY_BYTES]
    start = _bisect_entries(bucket, key)
    if bucket.startswith(key, start):
        bucket[start : start + ENTRY_BYTES] = entry
    else:
        bucket[start:start] = entry


def _bisect_entries(entries: bytes | bytearray, key: bytes | bytearray) -> int:
    """Return the byte position of the first of the sorted entries whose key is not less than `key`."""
    starts = range(0, len(entries), ENTRY_BYTES)
    return ENTRY_BYTES * bisect_left(starts, key, key=lambda start: entries[start : start + _KEY_BYTES])


def _group_into_buckets(chunks: Iterable[bytes]) -> Iterator[tuple[bytes, bytearray]]:
    """Yield (prefix, bucket) for sorted entries, which arrive in chunks of any number of whole entries."""
    for prefix, parts in groupby(chain.from_iterable(map(_split_by_prefix, chunks)), _prefix_of):
        yield prefix, bytearray().join([part for _, part in parts])


def _split_by_prefix(entries: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield (prefix, entries) for each run of sorted entries that share a prefix."""
    start = 0
    while start < len(entries):
        prefix = entries[start : start + _PREFIX_BYTES]
        end = max(start + ENTRY_BYTES, _bisect_entries(entries, prefix + b"\xff" * _KEY_BYTES))
        yield prefix, entries[start:end]
        start = end
