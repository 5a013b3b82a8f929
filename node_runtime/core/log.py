"""The replicated log in memory: its newest rounds, how far it is decided, and the sessions up to its end.

Older rounds are read back through `read`, which the driver backs with the journal and the simulator with its own.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Sequence

from node_runtime.core.sessions import SessionTable
from node_runtime.protocol.budget import KEPT
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import GENESIS, Member, Policy, Round, SessionSpans

Read = Callable[[int, int], Sequence[Round]]

KEPT_BYTES = KEPT
BYTES_A_SESSION = 256  # about what a session takes in memory while it is active


_NONE = array("I")
ORIGIN = Round(0, 0, GENESIS, Policy.TURNS, 0, 0, 0, 0, SessionSpans(), _NONE, _NONE, _NONE, _NONE, 0, b"")
"""What stands before the first round of every log."""


class Log:
    """The rounds from `base` to `last`; the newest `kept_bytes` are in memory, the rest behind `read(first, max_bytes)`.

    `read` ends the process at damage. `read_if_sound` returns nothing there and has the damage repaired, so it is used wherever
    the caller can wait or give up.
    """

    def __init__(self, read: Read, kept_bytes: int = KEPT_BYTES, read_if_sound: Read | None = None) -> None:
        self._read = read
        self._read_if_sound = read_if_sound or read
        self._kept_bytes = kept_bytes
        self._rounds: list[Round] = []
        self._bytes = 0
        self._first = 1  # the oldest round in memory
        self.base = ORIGIN  # older rounds are gone: the journal was compacted
        self.last = ORIGIN
        self.decided = 0
        self.sessions = SessionTable(active=max(1, kept_bytes // BYTES_A_SESSION))
        self.lists: list[tuple[int, tuple[Member, ...]]] = []  # of members, each with its round; the last one counts
        self.expelled: list[tuple[int, bytes]] = []  # keys of former members, each with its round
        self.raised = 0  # the round that raises the level, if there is one

    def append(self, round_: Round) -> None:
        """Put one checked round at the end."""
        assert round_.index == self.last.index + 1, (round_.index, self.last)
        assert round_.parent == self.last.digest
        self._rounds.append(round_)
        self._bytes += len(round_.encoded)
        self.sessions.apply(round_)
        self.last = round_
        if round_.members:
            self._note_change(round_)

    def start_at(self, checkpoint: Checkpoint, sessions: Iterable[bytes], base: Round) -> None:
        """Replace everything by a checkpoint. The journal can read back what follows `base`."""
        last = checkpoint.round
        self.base, self.last, self.decided = base, last, last.index
        self._rounds, self._first, self._bytes = [last], last.index, len(last.encoded)
        self.sessions.start_at(last.index, sessions)
        self.lists, self.expelled, self.raised = [], [], 0
        for change in checkpoint.changes:
            self._note_change(change)

    def _note_change(self, round_: Round) -> None:
        self.lists.append((round_.index, round_.members))
        if round_.level:
            self.raised = round_.index
        if round_.expelled:
            self.expelled.append((round_.index, round_.expelled))

    @property
    def members(self) -> tuple[Member, ...]:
        """The newest list of members in this log, decided or not (rule 77); empty where it has none."""
        return self.lists[-1][1] if self.lists else ()

    @property
    def listed(self) -> int:
        """The round that holds `members`, 0 where there is none."""
        return self.lists[-1][0] if self.lists else 0

    @property
    def level(self) -> int:
        """The level that is decided: 1 if every member can follow a compacted log (rule 96)."""
        return int(0 < self.raised <= self.decided)

    def restore(self, after: int, rounds: Sequence[Round], decided: int) -> None:
        """Replay one frame of the journal: `rounds` replace everything after round `after`; `decided` was known by then.

        Memory stays flat, because only undecided rounds can still be cut (rule 59). A stored decided index is a hint and
        never above the last durable round (rule 23).
        """
        self.cut_after(after)
        for round_ in rounds:
            self.append(round_)
        self.decide(max(self.decided, min(decided, self.last.index)))
        self.trim(self.decided)  # a cut down to the decided round must not need the journal, which is still being read

    def cut_after(self, index: int) -> None:
        """Truncate the log after round `index`; the removed rounds must be undecided (rule 12)."""
        assert index >= self.decided, f"rounds after {index} are to be cut, but {self.decided} is decided"
        while self.last.index > index:
            before = self.round(self.last.index - 1)
            cut = self._rounds.pop()
            self._bytes -= len(cut.encoded)
            self.sessions.revert(cut)
            self.last = before
            if cut.members:
                self.lists.pop()
            if cut.expelled:
                self.expelled.pop()
            if cut.level:
                self.raised = 0

    def decide(self, index: int) -> None:
        """Raise `decided` to `index`."""
        assert self.decided <= index <= self.last.index, (self.decided, index, self.last.index)
        self.decided = index

    def trim(self, keep_from: int) -> None:
        """Drop decided rounds before `keep_from` from memory while they exceed `kept_bytes`."""
        keep_from = min(keep_from, self.decided + 1)
        self.sessions.final = max(self.sessions.final, keep_from - 1)
        drop = 0
        while self._bytes > self._kept_bytes and drop < len(self._rounds) - 1 and self._rounds[drop].index < keep_from:
            self._bytes -= len(self._rounds[drop].encoded)
            drop += 1
        if drop:
            del self._rounds[:drop]
            self._first += drop

    def round(self, index: int) -> Round:
        """Return a round that the log must have, `ORIGIN` for 0."""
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

    def round_if_sound(self, index: int) -> Round | None:
        """Return a round that the log must have, or None if it is damaged in the journal."""
        if self._first <= index <= self.last.index:
            return self._rounds[index - self._first]
        if index in (0, self.base.index):
            return self.round(index)
        stored = self._read_if_sound(index, 1)
        return stored[0] if stored else None

    def batch_if_sound(self, first: int, max_bytes: int) -> tuple[Round, ...]:
        """Return what `batch` does, but only up to the first round that is damaged in the journal."""
        if first >= self._first:
            return self.batch(first, max_bytes)
        return tuple([round_ for round_ in self._read_if_sound(first, max_bytes) if round_.index <= self.last.index])

    def is_in_memory(self, index: int) -> bool:
        """Whether a round can be looked up without reading the journal."""
        return index >= self._first

    def batch(self, first: int, max_bytes: int) -> tuple[Round, ...]:
        """Rounds from `first` on, at least one if there is one, up to about `max_bytes`."""
        if first > self.last.index:
            return ()
        if first < self._first:
            return tuple([round_ for round_ in self._read(first, max_bytes) if round_.index <= self.last.index])
        start, size = first - self._first, 0
        for stop in range(start, len(self._rounds)):
            size += len(self._rounds[stop].encoded)
            if size > max_bytes and stop > start:
                return tuple(self._rounds[start:stop])
        return tuple(self._rounds[start:])

    def find_offset(self, offset: int) -> int:
        """The index of the last round that ends at or before `offset`, or else of the base; by bisection.

        Where the journal is damaged, the result may be an earlier round.
        """
        low, high = self.base.index, self.last.index
        if self._rounds and self._rounds[0].end <= offset:
            low = max(low, self._first)
        while low < high:
            middle = (low + high + 1) // 2
            round_ = self.round_if_sound(middle)
            if round_ is not None and round_.end <= offset:
                low = middle
            else:
                high = middle - 1
        return low
