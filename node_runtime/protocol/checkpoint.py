"""A checkpoint: all that a node needs to know of the log up to one decided round, and its bytes (docs/CHECKPOINTS.md).

It follows from the log alone, so every node makes the same bytes (rule 90): a head, the sessions, and a seal.
"""

from __future__ import annotations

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
_END = b"VSND"  # so a sealed file never ends in a zero, which recorded runs leave out
_STRETCH = struct.Struct("<QQ32s")  # last round, end in the file, SHA-256
HEADER = struct.Struct("<4sH8sIQQ")  # magic, version, cluster tag, number of rounds, bytes of rounds, bytes of stretches
SEAL_BYTES = 32 + len(_END)


class Stretch(NamedTuple):
    """Bytes [start, end) of the file, from one checkpoint to the next, as the rounds up to `last` have them."""

    start: int
    end: int
    last: int
    sha256: bytes


class Checkpoint(NamedTuple):
    """The head of a checkpoint. The sessions are never in memory as a whole, for there may be millions."""

    round: Round
    changes: tuple[Round, ...]  # all rounds that list members
    hashes: bytes  # the stretches, packed: a year of heavy use has 200,000

    @property
    def stretch_count(self) -> int:
        """How many stretches the file has up to here."""
        return len(self.hashes) // _STRETCH.size

    def stretch(self, number: int) -> Stretch:
        """One stretch, counted from 0."""
        last, end, sha256 = _STRETCH.unpack_from(self.hashes, number * _STRETCH.size)
        start = _STRETCH.unpack_from(self.hashes, (number - 1) * _STRETCH.size)[1] if number else 0
        return Stretch(start, end, last, sha256)

    def stretches(self, offset: int = 0) -> Iterator[Stretch]:
        """The stretch that holds the byte at `offset`, and all later ones."""
        numbers = range(self.stretch_count)
        return map(self.stretch, numbers[bisect_right(numbers, offset, key=lambda number: self.stretch(number).end) :])

    def followed_by(self, round_: Round, changes: list[Round], sha256: bytes) -> Checkpoint:
        """The next checkpoint, given the changes of members and the hash of the file since this one."""
        return Checkpoint(round_, (*self.changes, *changes), self.hashes + _STRETCH.pack(round_.index, round_.end, sha256))


def encode_head(checkpoint: Checkpoint, tag: bytes) -> bytes:
    """What stands in front of the sessions."""
    rounds = (*checkpoint.changes, checkpoint.round)
    packed = b"".join(pack_rounds(rounds))
    return (
        HEADER.pack(_MAGIC, CHECKPOINT_VERSION, tag, len(rounds), len(packed), len(checkpoint.hashes))
        + packed
        + checkpoint.hashes
    )


def head_size(header: bytes) -> int:
    """The length of the head that begins with these `HEADER.size` bytes."""
    return HEADER.size + int(sum(HEADER.unpack_from(header)[-2:]))


def is_newer(header: bytes) -> bool:
    """Whether a later version of votesync wrote the sealed checkpoint that begins like this."""
    return bool(HEADER.unpack_from(header)[1] > CHECKPOINT_VERSION)


def decode_head(head: bytes, tag: bytes) -> Checkpoint:
    """Read what `encode_head` wrote.

    Raises: PeerProtocolError.
    """
    if len(head) < HEADER.size or len(head) != head_size(head):
        raise PeerProtocolError("a checkpoint is cut short")
    magic, version, cluster, count, round_bytes, hash_bytes = HEADER.unpack_from(head)
    if (magic, version, cluster) != (_MAGIC, CHECKPOINT_VERSION, tag) or not count or hash_bytes % _STRETCH.size:
        raise PeerProtocolError("not a checkpoint of this cluster")
    *changes, round_ = unpack_rounds(head[HEADER.size : HEADER.size + round_bytes], count)
    return Checkpoint(round_, tuple(changes), head[HEADER.size + round_bytes :])


def seal(content: hashlib._Hash) -> bytes:
    """The last bytes of a file, given the SHA-256 of all before them."""
    return content.digest() + _END
