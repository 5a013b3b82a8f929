"""A sparse index from rounds to journal positions. It also records which rounds a later leader has overwritten.

It has one entry per 64 KiB of journal. Only the entries since the newest checkpoint are in memory: each checkpoint moves the
earlier ones into its index file.
"""

import hashlib
import struct
from array import array
from bisect import bisect_left, bisect_right
from typing import NamedTuple

from node_runtime.protocol.checkpoint import SEAL_BYTES, seal
from node_runtime.protocol.wire import Reader, encode_columns

_BYTES_PER_ENTRY = 64 * 1024
_NO_LIMIT = 2**63
_MAGIC = b"VSI1"  # with the version of the format
_HEADER = struct.Struct("<4sIQQQQII")  # magic, `ResumePosition`, floor, last, entry count, overwrite count


class FramePosition(NamedTuple):
    """The position of a frame: a segment number and an offset in that segment."""

    segment: int
    offset: int


class ResumePosition(NamedTuple):
    """The frame at which a replay resumes after a checkpoint: the one with its round, or the next to be written."""

    segment: int
    offset: int
    frame: int


class RoundMap:
    """Maps the live rounds after `floor`, up to `last`, to the frame where reading should start."""

    def __init__(self, floor: int = 0) -> None:
        self.floor = floor
        self.last = floor
        self._bytes_since_entry = _BYTES_PER_ENTRY
        # The entries, as three parallel arrays.
        self._first_rounds = array("Q")
        self._segments = array("I")
        self._offsets = array("Q")
        # The overwrites, as two parallel arrays in ascending order: the frame's number, and the last round that it kept.
        self._overwrite_frames = array("Q")
        self._overwrite_afters = array("Q")

    def record_overwrite(self, number: int, after: int) -> None:
        """Record that frame `number` overwrites every round after round `after`."""
        while self._first_rounds and self._first_rounds[-1] > after:
            for column in (self._first_rounds, self._segments, self._offsets):
                column.pop()
        while self._overwrite_afters and self._overwrite_afters[-1] >= after:
            self._overwrite_frames.pop()
            self._overwrite_afters.pop()
        self._overwrite_frames.append(number)
        self._overwrite_afters.append(after)
        self.last = after
        self._bytes_since_entry = _BYTES_PER_ENTRY

    def add(self, first: int, last: int, segment: int, offset: int, size: int) -> None:
        """Record that a frame of `size` bytes holds the rounds from `first` to `last`."""
        if self._bytes_since_entry >= _BYTES_PER_ENTRY:
            self._first_rounds.append(first)
            self._segments.append(segment)
            self._offsets.append(offset)
            self._bytes_since_entry = 0
        self._bytes_since_entry += size
        self.last = last

    def index_next_frame(self) -> None:
        """Give the next frame an entry of its own, so that it can be read whatever happens to the frames before it."""
        self._bytes_since_entry = _BYTES_PER_ENTRY

    def covers(self, index: int) -> bool:
        """Return whether this map covers a round."""
        return self.floor < index <= self.last

    def find(self, index: int) -> FramePosition:
        """Return the position of a frame at or before the one that holds the live round `index`, which must exist."""
        entry = bisect_right(self._first_rounds, index) - 1
        return FramePosition(self._segments[entry], self._offsets[entry])

    def last_live_round(self, number: int) -> int:
        """Return the highest round that frame `number` can hold without being overwritten by a later frame."""
        next_overwrite = bisect_right(self._overwrite_frames, number)
        if next_overwrite == len(self._overwrite_afters):
            return _NO_LIMIT
        return self._overwrite_afters[next_overwrite]

    def encode(self, upto: int, resume: ResumePosition) -> bytes:
        """Return the index file for the checkpoint of round `upto`: the map up to that round, which can no longer change."""
        entries = bisect_right(self._first_rounds, upto)
        overwrites = bisect_left(self._overwrite_afters, upto)
        data = _HEADER.pack(_MAGIC, *resume, self.floor, upto, entries, overwrites)
        data += encode_columns(self._first_rounds[:entries], self._segments[:entries], self._offsets[:entries])
        data += encode_columns(self._overwrite_frames[:overwrites], self._overwrite_afters[:overwrites])
        return data + seal(hashlib.sha256(data))

    @classmethod
    def decode(cls, data: bytes) -> tuple[ResumePosition, RoundMap] | None:
        """Decode the result of `encode`. Return None if it is damaged."""
        if not data.startswith(_MAGIC) or not data.endswith(seal(hashlib.sha256(data[:-SEAL_BYTES]))):
            return None
        reader = Reader(data)
        round_map = cls()
        _, segment, offset, frame, round_map.floor, round_map.last, entries, overwrites = reader.read_struct(_HEADER)
        round_map._first_rounds, round_map._segments, round_map._offsets = reader.read_columns("QIQ", entries)
        round_map._overwrite_frames, round_map._overwrite_afters = reader.read_columns("QQ", overwrites)
        return ResumePosition(segment, offset, frame), round_map

    def discard_through(self, upto: int, resume: ResumePosition) -> None:
        """Drop the entries that `encode` has written. One entry for `resume` replaces them."""
        entries = bisect_right(self._first_rounds, upto)
        overwrites = bisect_left(self._overwrite_afters, upto)
        self._first_rounds[:entries] = array("Q", [upto])
        self._segments[:entries] = array("I", [resume.segment])
        self._offsets[:entries] = array("Q", [resume.offset])
        del self._overwrite_frames[:overwrites]
        del self._overwrite_afters[:overwrites]
        self.floor = upto

    def __len__(self) -> int:
        return len(self._first_rounds)
