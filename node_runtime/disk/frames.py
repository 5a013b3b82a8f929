"""The journal's format: segment headers, frames and the watermark (docs/internals/journal-format.md).

Integers are little-endian, and frames are aligned to 8 bytes. Each checksum is seeded with the cluster and the node, so a frame
from another journal is invalid. A length is checked against the rest of the segment before any memory is allocated for it
(invariant 19).
"""

import struct
import zlib
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from node_runtime.disk.state_file import check_owner, check_version
from node_runtime.disk.storage import Storage
from node_runtime.errors import JournalError, NewerFormatError

JOURNAL_VERSION = 2
SEGMENT_HEADER_BYTES = 64
FRAME_MAGIC = b"\xf5VJ\x00"  # 0xf5 and 0x00 never occur in a message's text

_SEGMENT_MAGIC = b"VSJL"
_SEGMENT = struct.Struct("<4sHH8sQQ")  # magic, version, node, tag, segment number, number of its first frame
_CRC = struct.Struct("<I")
_FRAME_PREFIX = struct.Struct("<4sI")  # magic, checksum over everything after it
_FRAME_FIELDS = struct.Struct("<IQQQQI")  # payload bytes, frame number, decided, synced, after, number of rounds
_FRAME_HEADER = struct.Struct(_FRAME_PREFIX.format + _FRAME_FIELDS.format.removeprefix("<"))
_WATERMARK = struct.Struct("<4sIQ")  # magic, checksum, frame number
_WATERMARK_MAGIC = b"VSWM"  # later formats will change the last letter
_READ_BYTES = 64 * 1024
_SCAN_BYTES = 1024 * 1024
FRAME_HEADER_BYTES = _FRAME_HEADER.size
WATERMARK_BYTES = _WATERMARK.size
MAX_PAYLOAD = 1 << 30


class JournalOwner(NamedTuple):
    """The cluster and the node that a journal belongs to."""

    tag: bytes
    node: int

    @property
    def checksum_seed(self) -> int:
        """The initial value of the checksums."""
        return zlib.crc32(self.tag + struct.pack("<H", self.node))


class Frame(NamedTuple):
    """A stored frame: bytes [start, end) of its segment, holding the `round_count` rounds that follow round `after`."""

    start: int
    end: int
    number: int
    decided: int
    synced: int
    after: int
    round_count: int
    payload: bytes


def encode_segment_header(owner: JournalOwner, number: int, first: int) -> bytes:
    """Return the header of segment `number`, whose first frame has the number `first`."""
    head = _SEGMENT.pack(_SEGMENT_MAGIC, JOURNAL_VERSION, owner.node, owner.tag, number, first)
    return (head + _CRC.pack(zlib.crc32(head))).ljust(SEGMENT_HEADER_BYTES, b"\0")


def read_first_frame_number(header: bytes, path: str, owner: JournalOwner, number: int) -> int | None:
    """Return the number of a segment's first frame, or None if the header is damaged or belongs to another segment.

    Raises: JournalError if the header is intact but has another cluster, node or format (invariant 27).
    """
    if len(header) < SEGMENT_HEADER_BYTES:
        return None
    check_version(path, header, _SEGMENT_MAGIC, (JOURNAL_VERSION,), _SEGMENT.size)
    head = header[: _SEGMENT.size]
    magic, version, node, tag, stored_number, first = _SEGMENT.unpack(head)
    if magic != _SEGMENT_MAGIC or _CRC.unpack_from(header, _SEGMENT.size)[0] != zlib.crc32(head):
        return None
    if version != JOURNAL_VERSION:
        raise JournalError(
            f"{path} has format {version}, but this node reads format {JOURNAL_VERSION}",
            "Use the votesync version that wrote it.",
        )
    check_owner(path, (tag, node), owner)
    return int(first) if stored_number == number else None


def read_segment_owner(header: bytes, path: str) -> JournalOwner | None:
    """Return the owner named in a segment's header, or None if it is damaged. Used by `verify`, which knows no owner.

    Raises: NewerFormatError.
    """
    if len(header) < SEGMENT_HEADER_BYTES:
        return None
    check_version(path, header, _SEGMENT_MAGIC, (JOURNAL_VERSION,), _SEGMENT.size)
    if _CRC.unpack_from(header, _SEGMENT.size)[0] != zlib.crc32(header[: _SEGMENT.size]):
        return None
    magic, _, node, tag, _, _ = _SEGMENT.unpack_from(header)
    return JournalOwner(tag, node) if magic == _SEGMENT_MAGIC else None


def encode_frame(
    seed: int, number: int, decided: int, synced: int, after: int, round_count: int, payload: Sequence[bytes]
) -> bytes:
    """Encode a frame, padded to a multiple of 8 bytes. The payload is given in chunks."""
    size = sum(map(len, payload))
    body = _FRAME_FIELDS.pack(size, number, decided, synced, after, round_count)
    checksum = zlib.crc32(body, seed)
    for chunk in payload:
        checksum = zlib.crc32(chunk, checksum)
    padding = bytes(-size % 8)
    return b"".join((_FRAME_PREFIX.pack(FRAME_MAGIC, checksum), body, *payload, padding))


def encode_watermark(seed: int, number: int) -> bytes:
    """Encode the watermark: the number of the last frame whose fdatasync has returned."""
    return _WATERMARK.pack(_WATERMARK_MAGIC, zlib.crc32(number.to_bytes(8, "little"), seed), number)


def decode_watermark(seed: int, data: bytes, path: str = "promised") -> int | None:
    """Decode the watermark. Return None if it is damaged.

    Raises: NewerFormatError.
    """
    if len(data) < _WATERMARK.size:
        return None
    magic, checksum, number = _WATERMARK.unpack_from(data)
    is_intact = checksum == zlib.crc32(number.to_bytes(8, "little"), seed)
    if magic == _WATERMARK_MAGIC:
        return int(number) if is_intact else None
    if magic[:-1] == _WATERMARK_MAGIC[:-1] and magic[-1:].isupper() and not is_intact:
        raise NewerFormatError(path)
    return None


class FrameReader:
    """Reads the frames of one segment through a buffer of limited size."""

    def __init__(self, storage: Storage, handle: int, size: int, seed: int) -> None:
        self._storage = storage
        self._handle = handle
        self._size = size
        self._seed = seed
        self._buffer = b""
        self._buffer_offset = 0

    def _read_buffered(self, offset: int, length: int) -> bytes:
        start = offset - self._buffer_offset
        if start < 0 or start + length > len(self._buffer):
            self._buffer = self._storage.pread(self._handle, max(length, _READ_BYTES), offset)
            self._buffer_offset = offset
            start = 0
        return self._buffer[start : start + length]

    def frame_at(self, offset: int) -> Frame | None:
        """Return the frame that starts at `offset`, or None if no intact frame does."""
        if offset + FRAME_HEADER_BYTES > self._size:
            return None
        header = self._read_buffered(offset, FRAME_HEADER_BYTES)
        if len(header) < FRAME_HEADER_BYTES or not header.startswith(FRAME_MAGIC):
            return None
        _, checksum, length, number, decided, synced, after, round_count = _FRAME_HEADER.unpack(header)
        if length > self._size - offset - FRAME_HEADER_BYTES or length > MAX_PAYLOAD:
            return None
        payload = self._read_buffered(offset + FRAME_HEADER_BYTES, length)
        if zlib.crc32(payload, zlib.crc32(header[_FRAME_PREFIX.size :], self._seed)) != checksum:
            return None
        padding = -length % 8
        end = offset + FRAME_HEADER_BYTES + length + padding
        return Frame(offset, end, number, decided, synced, after, round_count, payload)

    def frames(self, offset: int) -> Iterator[Frame]:
        """Yield consecutive intact frames from `offset` on, until there is none."""
        while (frame := self.frame_at(offset)) is not None:
            yield frame
            offset = frame.end

    def has_frame(self, offset: int, min_number: int) -> bool:
        """Return whether an intact frame with at least the given number starts anywhere at or after `offset`."""
        return self._find_frame(offset, min_number) is not None

    def all_frames(self) -> Iterator[Frame]:
        """Yield every intact frame, also those that follow damage."""
        offset = 0
        while (frame := self.frame_at(offset) or self._find_frame(offset, 0)) is not None:
            yield frame
            offset = frame.end

    def _find_frame(self, offset: int, min_number: int) -> Frame | None:
        chunk_offset = offset
        while chunk_offset < self._size:
            chunk = self._storage.pread(self._handle, _SCAN_BYTES + len(FRAME_MAGIC), chunk_offset)
            position = chunk.find(FRAME_MAGIC) if FRAME_MAGIC[0] in chunk else -1  # one byte is much quicker to rule out
            while position >= 0:
                if (chunk_offset + position) % 8 == 0:
                    frame = self.frame_at(chunk_offset + position)
                    if frame is not None and frame.number >= min_number:
                        return frame
                position = chunk.find(FRAME_MAGIC, position + 1)
            chunk_offset += _SCAN_BYTES
        return None

    def end_of_data(self, offset: int) -> int:
        """Return the end of the last non-zero byte at or after `offset`, or `offset` if all are zero."""
        end = offset
        for chunk_offset in range(offset, self._size, _SCAN_BYTES):
            data = self._storage.pread(self._handle, _SCAN_BYTES, chunk_offset)
            if data != bytes(len(data)):  # most of a segment is zeros, and this is faster than stripping them
                end = chunk_offset + len(data.rstrip(b"\0"))
        return end
