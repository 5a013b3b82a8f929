"""The replicated log: its newest rounds, its commit index, and the sessions and members that follow from it.

Only recent rounds are kept in memory. Older ones are read back from the journal, through a function that the driver provides.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence

from node_runtime.core.sessions import SessionTable
from node_runtime.protocol.budget import LOG_CACHE, UNWRITTEN
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import GENESIS, Member, Policy, Round, SessionSpans

ReadRounds = Callable[[int, int], Sequence[Round]]  # (first round, max_bytes) -> rounds from the journal

KEPT_BYTES = LOG_CACHE
RECENT_ROUNDS = 20  # more than twice as many as a busy leader has under way by default
RECENT_FACTOR = UNWRITTEN // LOG_CACHE  # these rounds may take so many times `kept_bytes`
BYTES_PER_SESSION = 256  # the approximate memory use of an active session


_EMPTY = array("I")
ORIGIN = Round(0, 0, GENESIS, Policy.TURNS, 0, 0, 0, 0, SessionSpans(), _EMPTY, _EMPTY, _EMPTY, _EMPTY, 0, b"")
"""Round 0: the placeholder that precedes the first round of every log."""


class Log:
    """The rounds from `base` to `last`. The newest of them are in memory; see `trim`.

    Older rounds come from one of two functions. `read` ends the process if the journal is damaged. `read_if_intact` returns
    nothing in that case and starts a repair, so it is used wherever the caller can wait or give up.
    """

    def __init__(self, read: ReadRounds, kept_bytes: int = KEPT_BYTES, read_if_intact: ReadRounds | None = None) -> None:
        self._read = read
        self._read_if_intact = read_if_intact or read
        self._kept_bytes = kept_bytes
        self._rounds: list[Round] = []
        self._bytes = 0
        self._first = 1  # the oldest round in memory
        self.base = ORIGIN  # the rounds before it have been deleted by compaction
        self.last = ORIGIN
        self.decided = 0  # Raft's commitIndex
        self.sessions = SessionTable(active=max(1, kept_bytes // BYTES_PER_SESSION))
        self.member_lists: list[tuple[int, tuple[Member, ...]]] = []  # (round, members); the last one is in effect
        self.revoked_keys: list[tuple[int, bytes]] = []  # (round, key of a former member)
        self.level_round = 0  # the round that raises the level of the log format, or 0

    def append(self, round_: Round) -> None:
        """Append a round that has already been checked."""
        assert round_.index == self.last.index + 1, (round_.index, self.last)
        assert round_.parent == self.last.digest
        self._rounds.append(round_)
        self._bytes += len(round_.encoded)
        self.sessions.apply(round_)
        self.last = round_
        if round_.members:
            self._apply_member_round(round_)

    def reset_to_checkpoint(self, checkpoint: Checkpoint, sessions: Iterable[bytes], base: Round) -> None:
        """Replace the whole log with a checkpoint. The rounds after `base` can still be read from the journal."""
        last = checkpoint.round
        self.base = base
        self.last = last
        self.decided = last.index
        self._rounds = [last]
        self._first = last.index
        self._bytes = len(last.encoded)
        self.sessions.reset_to_checkpoint(last.index, sessions)
        self.member_lists = []
        self.revoked_keys = []
        self.level_round = 0
        for change in checkpoint.changes:
            self._apply_member_round(change)

    def _apply_member_round(self, round_: Round) -> None:
        self.member_lists.append((round_.index, round_.members))
        if round_.level:
            self.level_round = round_.index
        if round_.revoked_key:
            self.revoked_keys.append((round_.index, round_.revoked_key))

    @property
    def members(self) -> tuple[Member, ...]:
        """The newest list of members in the log, decided or not (invariant 77). Empty if there is none."""
        return self.member_lists[-1][1] if self.member_lists else ()

    @property
    def members_round(self) -> int:
        """The index of the round that holds `members`, or 0 if there is none."""
        return self.member_lists[-1][0] if self.member_lists else 0

    @property
    def level(self) -> int:
        """The decided level of the log format: 1 if every member supports compaction (invariant 96), otherwise 0."""
        return 1 if 0 < self.level_round <= self.decided else 0

    def replay_frame(self, after: int, rounds: Sequence[Round], decided: int) -> None:
        """Replay one frame of the journal, in which `rounds` replace everything after round `after`.

        `decided` is the commit index that was stored with the frame. It is only a hint, and is capped at the last round on disk
        (invariant 23). Memory use stays flat, because only undecided rounds can still be truncated (invariant 59).
        """
        self.truncate_after(after)
        for round_ in rounds:
            self.append(round_)
        self.decide(max(self.decided, min(decided, self.last.index)))
        # Keep the last decided round: truncating back to it must not need the journal, which is still being replayed.
        self.trim(self.decided)

    def truncate_after(self, index: int) -> None:
        """Delete the rounds after `index` and undo their effects. Decided rounds are never deleted (invariant 12)."""
        assert index >= self.decided, f"rounds after {index} are to be cut, but {self.decided} is decided"
        while self.last.index > index:
            previous = self.round(self.last.index - 1)
            removed = self._rounds.pop()
            self._bytes -= len(removed.encoded)
            self.sessions.revert(removed)
            self.last = previous
            if removed.members:
                self.member_lists.pop()
            if removed.revoked_key:
                self.revoked_keys.pop()
            if removed.level:
                self.level_round = 0

    def decide(self, index: int) -> None:
        """Advance the commit index to `index`."""
        assert self.decided <= index <= self.last.index, (self.decided, index, self.last.index)
        self.decided = index

    def trim(self, keep_from: int) -> None:
        """Drop decided rounds before `keep_from` from memory, oldest first, until at most `kept_bytes` remain.

        The newest `RECENT_ROUNDS` may fill the larger budget of unwritten rounds. Under load, the unwritten rounds alone exceed
        `kept_bytes`, and the next checkpoint and the slower followers still need those just before them. Their number is
        limited because a small round takes several times its encoded size in memory.
        """
        keep_from = min(keep_from, self.decided + 1)
        self.sessions.final_round = max(self.sessions.final_round, keep_from - 1)
        dropped = 0
        while self._bytes > self._kept_bytes and dropped < len(self._rounds) - 1:  # the last round always stays
            oldest = self._rounds[dropped]
            if oldest.index >= keep_from:
                break
            if oldest.index > self.last.index - RECENT_ROUNDS and self._bytes <= RECENT_FACTOR * self._kept_bytes:
                break
            self._bytes -= len(oldest.encoded)
            dropped += 1
        if dropped:
            del self._rounds[:dropped]
            self._first += dropped

    def round(self, index: int) -> Round:
        """Return the round with this index, which must be in the log. Round 0 is `ORIGIN`."""
        assert 0 <= index <= self.last.index, (index, self.last.index)
        if index == self.last.index:
            return self.last
        if index >= self._first:
            return self._rounds[index - self._first]
        if index == 0:
            return ORIGIN
        if index == self.base.index:
            return self.base
        stored = self._read(index, 1)
        assert [round_.index for round_ in stored[:1]] == [index], f"round {index} is not in the journal"
        return stored[0]

    def round_if_intact(self, index: int) -> Round | None:
        """Like `round`, but return None if the round is damaged in the journal."""
        if self._first <= index <= self.last.index:
            return self._rounds[index - self._first]
        if index in (0, self.base.index):
            return self.round(index)
        stored = self._read_if_intact(index, 1)
        return stored[0] if stored else None

    def batch_if_intact(self, first: int, max_bytes: int) -> tuple[Round, ...]:
        """Like `batch`, but stop before the first round that is damaged in the journal."""
        if first >= self._first:
            return self.batch(first, max_bytes)
        return tuple([round_ for round_ in self._read_if_intact(first, max_bytes) if round_.index <= self.last.index])

    def is_in_memory(self, index: int) -> bool:
        """Return True if a round can be looked up without reading the journal."""
        return index >= self._first

    def rounds_in_memory(self, start: int, end: int) -> list[Round]:
        """Return the rounds in memory that lie in the bytes [start, end) of the file, wholly or partly."""
        first = bisect_right(self._rounds, start, key=lambda round_: round_.end)
        stop = bisect_left(self._rounds, end, key=lambda round_: round_.offset)
        return self._rounds[first:stop]

    def batch(self, first: int, max_bytes: int) -> tuple[Round, ...]:
        """Return the rounds from `first` on, up to about `max_bytes`. The first one is included even if it is larger."""
        if first > self.last.index:
            return ()
        if first < self._first:
            return tuple([round_ for round_ in self._read(first, max_bytes) if round_.index <= self.last.index])
        start = first - self._first
        size = 0
        for stop in range(start, len(self._rounds)):
            size += len(self._rounds[stop].encoded)
            if size > max_bytes and stop > start:
                return tuple(self._rounds[start:stop])
        return tuple(self._rounds[start:])

    def find_offset(self, offset: int) -> int:
        """Return the index of the last round that ends at or before a file offset, or else the index of the base.

        This is a binary search. If it meets damage in the journal, the result may be an earlier round.
        """
        low = self.base.index
        high = self.last.index
        if self._rounds and self._rounds[0].end <= offset:
            low = max(low, self._first)
        while low < high:
            middle = (low + high + 1) // 2
            round_ = self.round_if_intact(middle)
            if round_ is not None and round_.end <= offset:
                low = middle
            else:
                high = middle - 1
        return low
