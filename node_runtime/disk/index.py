"""A sparse index of the rounds in the journal, which also knows the rounds that a later leader has replaced.

Memory is one entry per 64 KiB of journal, and only since the newest checkpoint: each takes the entries before it
into a file.
"""

from __future__ import annotations

import hashlib
import struct
from array import array
from bisect import bisect_left, bisect_right
from typing import NamedTuple

from node_runtime.protocol.checkpoint import SEAL_BYTES, seal
from node_runtime.protocol.wire import Reader, column_bytes

_STEP = 64 * 1024
_ENDLESS = 2**63
_MAGIC = b"VSI1"  # with the version of the format
_HEADER = struct.Struct("<4sIQQQQII")  # magic, `Resume`, floor, last, number of entries, number of cuts


class FramePlace(NamedTuple):
    """A frame: its segment's number and its offset there."""

    segment: int
    offset: int


class Resume(NamedTuple):
    """The frame at which a replay goes on behind a checkpoint: the one with its round, or the next to be written."""

    segment: int
    offset: int
    frame: int


class RoundMap:
    """Finds the frame to start reading from, for the live rounds after `floor` up to `last`."""

    def __init__(self, floor: int = 0) -> None:
        self.floor = self.last = floor
        self._since = _STEP
        self._firsts = array("Q")
        self._segments = array("I")
        self._offsets = array("Q")
        self._cut_frames = array("Q")  # numbers of the frames that cut, ascending
        self._cut_afters = array("Q")  # the last round that each left, ascending

    def cut(self, number: int, after: int) -> None:
        """Frame `number` replaces every round behind `after`."""
        while self._firsts and self._firsts[-1] > after:
            for column in (self._firsts, self._segments, self._offsets):
                column.pop()
        while self._cut_afters and self._cut_afters[-1] >= after:
            self._cut_frames.pop()
            self._cut_afters.pop()
        self._cut_frames.append(number)
        self._cut_afters.append(after)
        self.last = after
        self._since = _STEP

    def add(self, first: int, last: int, segment: int, offset: int, size: int) -> None:
        """A frame of `size` bytes holds the rounds first..last."""
        if self._since >= _STEP:
            self._firsts.append(first)
            self._segments.append(segment)
            self._offsets.append(offset)
            self._since = 0
        self._since += size
        self.last = last

    def start_entry(self) -> None:
        """Give the next frame an entry of its own, so that it can be read whatever happens to the frames before it."""
        self._since = _STEP

    def has(self, index: int) -> bool:
        """Whether this is the map for a round."""
        return self.floor < index <= self.last

    def find(self, index: int) -> FramePlace:
        """A frame at or before the one that holds the live round `index`, which must exist."""
        at = bisect_right(self._firsts, index) - 1
        return FramePlace(self._segments[at], self._offsets[at])

    def live_to(self, number: int) -> int:
        """The highest round of frame `number` that no later frame has replaced."""
        at = bisect_right(self._cut_frames, number)
        return self._cut_afters[at] if at < len(self._cut_afters) else _ENDLESS

    def encode(self, upto: int, resume: Resume) -> bytes:
        """The index file of the checkpoint of round `upto`: the map up to there, which will never change."""
        count, cuts = bisect_right(self._firsts, upto), bisect_left(self._cut_afters, upto)
        data = _HEADER.pack(_MAGIC, *resume, self.floor, upto, count, cuts)
        data += column_bytes(self._firsts[:count], self._segments[:count], self._offsets[:count])
        data += column_bytes(self._cut_frames[:cuts], self._cut_afters[:cuts])
        return data + seal(hashlib.sha256(data))

    @classmethod
    def decode(cls, data: bytes) -> tuple[Resume, RoundMap] | None:
        """What `encode` wrote; None if it is damaged."""
        if not data.startswith(_MAGIC) or not data.endswith(seal(hashlib.sha256(data[:-SEAL_BYTES]))):
            return None
        reader, rounds = Reader(data), cls()
        _, segment, offset, frame, rounds.floor, rounds.last, count, cuts = reader.take(_HEADER)
        rounds._firsts, rounds._segments, rounds._offsets = reader.columns("QIQ", count)
        rounds._cut_frames, rounds._cut_afters = reader.columns("QQ", cuts)
        return Resume(segment, offset, frame), rounds

    def forget(self, upto: int, resume: Resume) -> None:
        """Drop what `encode` has written."""
        count, cuts = bisect_right(self._firsts, upto), bisect_left(self._cut_afters, upto)
        for column, first in (self._firsts, upto), (self._segments, resume.segment), (self._offsets, resume.offset):
            column[:count] = array(column.typecode, [first])
        del self._cut_frames[:cuts], self._cut_afters[:cuts]
        self.floor = upto

    def __len__(self) -> int:
        return len(self._firsts)
