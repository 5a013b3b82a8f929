"""The format of a checkpoint: everything that a node needs to know about the log up to one decided round.

See docs/internals/journal-format.md.

A checkpoint consists of a head, the sessions, and a seal (a hash of both). It depends only on the log, so every node writes the
same bytes (invariant 90).
"""

import hashlib
import struct
from bisect import bisect_right
from collections.abc import Iterator
from typing import NamedTuple

from node_runtime.errors import PeerProtocolError
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import pack_rounds, unpack_rounds

CHECKPOINT_VERSION = 1
_MAGIC = b"VSCP"
_END = b"VSND"  # so that a sealed file never ends in a zero byte; recorded runs omit trailing zeros
_RANGE = struct.Struct("<QQ32s")  # last round, end in the file, SHA-256
HEADER = struct.Struct("<4sH8sIQQ")  # magic, version, cluster tag, number of rounds, bytes of rounds, bytes of hashes
SEAL_BYTES = 32 + len(_END)


class HashedRange(NamedTuple):
    """The bytes [start, end) of the file between two checkpoints, and their hash. `last` is the last round in them."""

    start: int
    end: int
    last: int
    sha256: bytes


class Checkpoint(NamedTuple):
    """The head of a checkpoint. The sessions are not part of it, because there may be too many to hold in memory at once."""

    round: Round
    changes: tuple[Round, ...]  # all rounds that list members
    hashes: bytes  # the hashed ranges of the file, packed, because a year of heavy use produces 200,000

    @property
    def range_count(self) -> int:
        """The number of hashed ranges in the file up to this checkpoint."""
        return len(self.hashes) // _RANGE.size

    def hashed_range(self, number: int) -> HashedRange:
        """Return one hashed range, counting from 0."""
        last, end, sha256 = _RANGE.unpack_from(self.hashes, number * _RANGE.size)
        start = 0
        if number:
            _, start, _ = _RANGE.unpack_from(self.hashes, (number - 1) * _RANGE.size)  # the end of the previous range
        return HashedRange(start, end, last, sha256)

    def hashed_ranges(self, offset: int = 0) -> Iterator[HashedRange]:
        """Iterate over the hashed range that contains the byte at `offset`, and all later ones."""
        numbers = range(self.range_count)
        first = bisect_right(numbers, offset, key=lambda number: self.hashed_range(number).end)
        return map(self.hashed_range, numbers[first:])

    def followed_by(self, round_: Round, changes: list[Round], sha256: bytes) -> Checkpoint:
        """Return the next checkpoint, given the changes of members and the hash of the file's bytes since this one."""
        hashes = self.hashes + _RANGE.pack(round_.index, round_.end, sha256)
        return Checkpoint(round_, (*self.changes, *changes), hashes)


def encode_head(checkpoint: Checkpoint, tag: bytes) -> bytes:
    """Return the bytes that precede the sessions."""
    rounds = (*checkpoint.changes, checkpoint.round)
    packed = b"".join(pack_rounds(rounds))
    header = HEADER.pack(_MAGIC, CHECKPOINT_VERSION, tag, len(rounds), len(packed), len(checkpoint.hashes))
    return header + packed + checkpoint.hashes


def head_size(header: bytes) -> int:
    """Return the length of the head that begins with these `HEADER.size` bytes."""
    *_, round_bytes, hash_bytes = HEADER.unpack_from(header)
    return int(HEADER.size + round_bytes + hash_bytes)


def is_newer(header: bytes) -> bool:
    """Return True if the sealed checkpoint with this header was written by a later version of votesync."""
    _, version, *_ = HEADER.unpack_from(header)
    return bool(version > CHECKPOINT_VERSION)


def decode_head(head: bytes, tag: bytes) -> Checkpoint:
    """Read what `encode_head` wrote.

    Raises: PeerProtocolError.
    """
    if len(head) < HEADER.size or len(head) != head_size(head):
        raise PeerProtocolError("truncated checkpoint")
    magic, version, cluster, count, round_bytes, hash_bytes = HEADER.unpack_from(head)
    if (magic, version, cluster) != (_MAGIC, CHECKPOINT_VERSION, tag) or not count or hash_bytes % _RANGE.size:
        raise PeerProtocolError("not a checkpoint of this cluster")
    *changes, round_ = unpack_rounds(head[HEADER.size : HEADER.size + round_bytes], count)
    return Checkpoint(round_, tuple(changes), head[HEADER.size + round_bytes :])


def seal(content: hashlib._Hash) -> bytes:
    """Return the last bytes of a file, given the SHA-256 of everything before them."""
    return content.digest() + _END
