"""The places that may still have bytes of the file: its copies, the frames of any journal, and the hashes in checkpoints.

Each is read from front to back. Nothing here writes, and everything may raise OSError.
"""

import hashlib
from collections.abc import Iterator, Sequence

from node_runtime.disk.guessing import guess_originals
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.checkpoint import Checkpoint, HashedRange
from node_runtime.protocol.codec import MAX_FRAME
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.recovery.old_file import OldFile

_FIRST_READ_BYTES = 4096
_BUFFER_BYTES = 1024 * 1024


class Source:
    """A part of the file in memory. Subclasses load the part that contains an offset."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._start = 0
        self._data = b""

    def read(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes from `offset` on, as far as this source has them in one piece."""
        self._load(offset, size)
        position = offset - self._start
        return self._data[position : position + size] if position >= 0 else b""

    def read_round(self, offset: int) -> bytes:
        """Return the bytes from `offset` through the next separator, or all that follow if there is none."""
        size = _FIRST_READ_BYTES
        while True:
            data = self.read(offset, size)
            if b"\n" + SEPARATOR in data or len(data) < size or size >= MAX_FRAME // 2:
                return first_round(data)
            size *= 4

    def _load(self, offset: int, size: int) -> None:
        raise NotImplementedError


class CopySource(Source):
    """The shared file, or a node's copy. Nothing proves that its bytes are intact."""

    def __init__(self, file: OldFile) -> None:
        super().__init__(file.path)
        self._file = file

    def _load(self, offset: int, size: int) -> None:
        end = min(offset + size, self._file.size)
        if offset < end and (offset < self._start or end > self._start + len(self._data)):
            self._start = offset
            self._data = self._file.read(offset, min(max(size, _BUFFER_BYTES), self._file.size - offset))


class JournalSource(Source):
    """The decided rounds in a journal, which their checksums prove intact."""

    def __init__(self, path: str, rounds: Iterator[Round]) -> None:
        super().__init__(path)
        self._rounds = rounds

    def _load(self, offset: int, size: int) -> None:
        while self._start + len(self._data) <= offset and (round_ := next(self._rounds, None)) is not None:
            self._start = round_.offset
            self._data = file_bytes_of(round_)


class HashSource(Source):
    """The ranges of the copies that match the hashes of a checkpoint. `failed` is the current range if none does."""

    def __init__(self, path: str, checkpoint: Checkpoint, files: Sequence[OldFile]) -> None:
        super().__init__(path)
        self._checkpoint = checkpoint
        self._files = files
        self._end = 0
        self.failed: range | None = None

    def _load(self, offset: int, size: int) -> None:
        if offset < self._end:
            return
        self.failed = None
        file_range = next(self._checkpoint.hashed_ranges(offset), None)
        if file_range is None:
            return
        data, is_intact = read_verified_range(self._files, file_range)
        self._start = file_range.start
        self._end = file_range.end
        self._data = data if is_intact else b""
        if not is_intact and len(data) == file_range.end - file_range.start:
            self.failed = range(file_range.start, file_range.end)


def first_round(data: bytes) -> bytes:
    """Return `data` through its first separator, or all of it."""
    blocks, separator, _ = data.partition(b"\n" + SEPARATOR)
    return blocks + separator


def read_verified_range(files: Sequence[OldFile], file_range: HashedRange) -> tuple[bytes, bool]:
    """Return a range of the file and whether it matches its hash. If nothing does, return what most copies have."""
    versions = []
    for file in files:
        data = file.read(file_range.start, file_range.end - file_range.start)
        if hashlib.sha256(data).digest() == file_range.sha256:
            return data, True
        versions.append(data)
    if not versions:
        return b"", False
    for guess in guess_originals(versions):
        if hashlib.sha256(guess).digest() == file_range.sha256:
            return bytes(guess), True
    return bytes(next(guess_originals(versions))), False
