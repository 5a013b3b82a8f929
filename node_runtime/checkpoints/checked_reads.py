"""Reads the file for a client, and returns only bytes that the journal or a checkpoint confirms (invariant 113).

The newest rounds come from memory. For older bytes, a checkpoint has the hashes of long ranges, and the journal gives those of
the ranges after it. A range is hashed once. From then on, the checksums of its pieces show that it has not changed.
"""

import hashlib
import zlib
from array import array
from bisect import bisect_right
from functools import lru_cache

from node_runtime.checkpoints.task import TaskContext, split_range
from node_runtime.core.reads import correct_from_log
from node_runtime.protocol.checkpoint import HashedRange
from node_runtime.protocol.round_codec import file_bytes_of

_PIECE_BYTES = 16 * 1024
_JOURNAL_BYTES = 256 * 1024  # of the rounds in one range after the checkpoint
_KNOWN_RANGES = 1024


class _Mismatch(Exception):
    """A range of the file does not have the decided bytes."""


class CheckedFile:
    """A node's file as its readers get it. A range that differs is added to `suspect_ranges` if this node may repair it."""

    def __init__(self, context: TaskContext, suspect_ranges: set[HashedRange]) -> None:
        self._context = context
        self._suspect_ranges = suspect_ranges
        self._journal_ranges: list[HashedRange] = []  # sorted by their starts
        self._find_checksums = lru_cache(_KNOWN_RANGES)(self._compute_checksums)

    def read(self, start: int, end: int) -> bytes:
        """Return these decided bytes, or fewer if the file lacks them or has others. Raises: FileDiskError."""
        core = self._context.core
        in_memory = core.log.rounds_in_memory(start, end)
        older_end = in_memory[0].offset if in_memory else end
        data = b""
        while (offset := start + len(data)) < older_end:
            piece = self._read_piece(offset)
            if not piece:
                return b""
            data += piece[: end - offset]
        return correct_from_log(core, start, data + self._context.file.read(offset, end - offset))

    def _read_piece(self, offset: int) -> bytes:
        """Return the bytes from `offset` to the end of its piece, or none if they are not confirmed."""
        file_range = self._find_range(offset)
        if file_range is None:
            return b""
        number, skipped = divmod(offset - file_range.start, _PIECE_BYTES)
        piece = self._context.file.read(offset - skipped, min(_PIECE_BYTES, file_range.end - offset + skipped))
        try:
            if zlib.crc32(piece) != self._find_checksums(file_range)[number]:
                raise _Mismatch
        except _Mismatch:
            if self._context.core.maintains_file and self._context.file.size() >= file_range.end:  # a cut is noticed anyway
                self._suspect_ranges.add(file_range)
            return b""
        return piece[skipped:]

    def _compute_checksums(self, file_range: HashedRange) -> array[int]:
        """Return the checksum of each piece of a range that matches its hash. Raises: _Mismatch, FileDiskError."""
        hasher = hashlib.sha256()
        checksums = array("L")
        for offset, size in split_range(file_range.start, file_range.end, _PIECE_BYTES):
            piece = self._context.file.read(offset, size)
            hasher.update(piece)
            checksums.append(zlib.crc32(piece))
        if hasher.digest() != file_range.sha256:
            raise _Mismatch
        return checksums

    def _find_range(self, offset: int) -> HashedRange | None:
        """Return a range that contains the byte at `offset`, or None if the journal is damaged there."""
        newest = self._context.journal.checkpoints.newest
        if newest is not None and offset < newest.round.end:
            return next(newest.checkpoint.hashed_ranges(offset))
        ranges = self._journal_ranges
        place = bisect_right(ranges, offset, key=lambda file_range: file_range.start)
        previous = ranges[place - 1] if place else None
        if previous is not None and offset < previous.end:
            return previous
        log = self._context.core.log
        after = previous.last if previous is not None and previous.end == offset else log.find_offset(offset)
        rounds = log.batch_if_intact(after + 1, _JOURNAL_BYTES)[: self._context.core.last_in_file - after]
        if not rounds or not rounds[0].offset <= offset < rounds[-1].end:
            return None
        digest = hashlib.sha256(b"".join(map(file_bytes_of, rounds))).digest()
        found = HashedRange(rounds[0].offset, rounds[-1].end, rounds[-1].index, digest)
        ranges.insert(place, found)
        if len(ranges) > _KNOWN_RANGES:
            ranges.clear()
        return found
