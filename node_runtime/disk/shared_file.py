"""The shared output file, and the marker files that record which journals it was written with.

The file contains only decided bytes, and each is written with `pwrite` at its agreed offset, so repeating a write is harmless
(invariant 39). The file is never truncated, renamed or removed (invariant 40), and no write may leave a hole (invariant 41).
The one exception: a node truncates its own copy to remove what another program appended (invariant 73). Whatever a write or a
truncation would destroy is kept in another file first (invariant 115).
"""

import hashlib
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from typing import NamedTuple

from node_runtime.disk.kept import is_lost_by_writing, keep_bytes
from node_runtime.disk.stop_mark import StopMark, write_stop_mark
from node_runtime.disk.storage import Storage, create_durably, disk_error, disk_errors, make_dir, open_file, write_all
from node_runtime.errors import LOST_JOURNAL_HINT, DiskError, FileDiskError, NewerFormatError, SharedFileError
from node_runtime.protocol.block_parser import BLOCK_START, BODY_START, ROUND_END
from node_runtime.protocol.checkpoint import Checkpoint, HashedRange
from node_runtime.protocol.config import OUTPUT_NAME
from node_runtime.protocol.messages import MAX_MESSAGE

REPLACED_MARKER = b"replaced\n"  # what `votesync replace` writes into the marker of a lost journal
STARTUP_CHECK_BYTES = 256 * 1024 * 1024  # bytes before the newest checkpoint; checking all of them could take hours
_DIFF_STEP = 64  # bytes that are compared at a time; differences closer than this are merged
_MAX_MARKER_BYTES = 64
_READ_BYTES = 1024 * 1024
_UNKNOWN_IDENTITY = (-1, -1)
_MAX_BLOCK_BYTES = MAX_MESSAGE + 1024  # the longest text, and ample room for the rest of its block
_BLOCK_OR_ROUND_END = re.compile(BLOCK_START + b"|" + ROUND_END)


class RepairResult(NamedTuple):
    """The result of a repair: bytes [start, end) are correct now, and about `changed` of them were wrong.

    `first_changed` is the offset of the first of those. If the file ended before the next offset to repair, `truncated_size` is
    its size. The repair must then restart at or before that offset, so that it leaves no hole (invariant 41).
    """

    start: int
    end: int
    changed: int
    first_changed: int = 0
    truncated_size: int | None = None


class SharedFile:
    """The open `output.txt`. `on_kept` is called with the name of each file that keeps bytes [start, end) of it."""

    def __init__(self, storage: Storage, shared_dir: str) -> None:
        self._storage = storage
        self._directory = shared_dir
        self.path = f"{shared_dir}/{OUTPUT_NAME}"
        self._handle = -1
        self._syncing_handle = -1
        self._handle_lock = threading.Lock()  # guards the two handles above; never held during I/O
        self._identity = _UNKNOWN_IDENTITY
        self._accepted_identity = _UNKNOWN_IDENTITY  # the file that was last compared with the log from its start
        self._written_end = 0  # where the last write of a turn or a copy ended
        self.on_kept: Callable[[str, int, int], None] = lambda _name, _start, _end: None

    @classmethod
    def open(cls, storage: Storage, shared_dir: str) -> SharedFile:
        """Open the file, creating it if necessary.

        Raises: FileDiskError.
        """
        file = cls(storage, shared_dir)
        try:
            make_dir(storage, shared_dir)
        except OSError as error:
            raise file._error(error) from error
        file.reopen()
        file.accept_replacement()
        return file

    def reopen(self) -> None:
        """Switch to a new descriptor, which does not report write-back errors that were already reported (invariant 60).

        Raises: FileDiskError.
        """
        try:
            self._reopen()
        except OSError as error:
            raise self._fail(error) from error

    def _reopen(self) -> int:
        """Open the file that is at the path now. Return its size."""
        try:
            handle = self._storage.open(self.path, create=True)
        except FileNotFoundError:  # the directory was removed
            make_dir(self._storage, self._directory)
            handle = self._storage.open(self.path, create=True)
        self._switch_handle(handle)
        info = self._storage.fstat(self._handle)
        if info.identity != self._identity:
            self._storage.fsync_dir(self._directory)  # even if the file existed: its creator may have crashed before this
            self._identity = info.identity
        return info.size

    def was_replaced(self) -> bool:
        """Return whether the file was replaced since `accept_replacement`, as many editors do when they save."""
        return self._identity not in (self._accepted_identity, _UNKNOWN_IDENTITY)

    def accept_replacement(self) -> None:
        """Accept the current file as the expected one. The caller must compare it with the log from its start."""
        self._accepted_identity = self._identity

    def _switch_handle(self, handle: int) -> None:
        """Switch to another handle and close the old one. If `sync` is using that in its thread, `sync` closes it."""
        with self._handle_lock:
            old_handle = self._handle
            self._handle = handle
            is_unused = old_handle >= 0 and old_handle != self._syncing_handle
        if is_unused:
            self._storage.close(old_handle)

    def _current_size(self) -> int:
        """Return the size of the file at the path. Reopen it if it was removed or replaced."""
        info = self._storage.stat(self.path)
        if info is None or info.identity != self._identity:
            return self._reopen()
        return info.size

    def size(self) -> int:
        """Return the size in bytes.

        Raises: FileDiskError.
        """
        try:
            return self._current_size()
        except OSError as error:
            raise self._fail(error) from error

    def write(self, start: int, data: bytes) -> int | None:
        """Write `data` at `start` and return None.

        If the file ends before `start`, write nothing and return its size, because the write would leave a hole (invariant 41).

        Raises: FileDiskError.
        """
        try:
            size = self._current_size()
            if size < start:
                return size
            # A file that ends where this node's last write ended has nothing new, which saves a read on the hot path.
            if size > start and size != self._written_end:
                self._keep_differing_chunks(start, [data])
            # Calling `pwrite` first saves a function call on the hot path. `write_all` handles the rare short write.
            if self._storage.pwrite(self._handle, data, start) != len(data):
                write_all(self._storage, self._handle, data, start)
        except OSError as error:
            raise self._fail(error) from error
        self._written_end = start + len(data) if size <= start + len(data) else 0
        return None

    def write_durably(self, start: int, data: bytes) -> bool:
        """Write and fsync. Return False if the file ends before `start`.

        This uses a separate descriptor, because `sync` may be running in its thread.

        Raises: FileDiskError.
        """
        with closing(SharedFile(self._storage, self._directory)) as file:
            file.on_kept = self.on_kept
            if file.write(start, data) is not None:
                return False
            file.sync()
        return True

    def repair(self, start: int, chunks: Sequence[bytes], *, rewrite: bool = False) -> RepairResult:
        """Compare the file from `start` on with the expected `chunks`, and write the bytes that differ (invariants 40, 44).

        With `rewrite`, write the equal bytes too: after a failed fsync on any node, the page cache may hold bytes that never
        reached the disk (invariant 45).
        Raises: FileDiskError.
        """
        position = start
        changed = 0
        first_changed = 0
        try:
            self._keep_differing_chunks(start, chunks)
            for chunk in chunks:
                size = self._current_size()
                if size < position:
                    return RepairResult(start, position, changed, first_changed, size)
                differences = self._repair_chunk(position, chunk, rewrite)
                if differences and not changed:
                    first_changed = position + differences[0][0]
                changed += sum(high - low for low, high in differences)
                position += len(chunk)
        except OSError as error:
            raise self._fail(error) from error
        return RepairResult(start, position, changed, first_changed)

    def _repair_chunk(self, position: int, expected: bytes, rewrite: bool) -> list[tuple[int, int]]:
        """Make the file contain `expected` at `position`. Return the ranges of `expected` that were wrong or missing."""
        actual = self._storage.pread(self._handle, len(expected), position)
        if actual == expected and not rewrite:
            return []
        differences = _find_differences(actual, expected)
        to_write = [(0, len(expected))] if rewrite else differences
        for start, end in to_write:
            write_all(self._storage, self._handle, expected[start:end], position + start)
        return differences

    def truncate(self, size: int) -> None:
        """Move the bytes after the first `size` to another file. Only allowed for a node's own copy.

        Raises: FileDiskError.
        """
        try:
            end = self._current_size()
            if any(chunk.strip(b"\0") for chunk in self._read_chunks(size, end)):
                self._keep(size, end)
            self._storage.truncate(self._handle, size)
        except OSError as error:
            raise self._fail(error) from error

    def _keep_differing_chunks(self, start: int, chunks: Sequence[bytes]) -> None:
        """Keep what writing `chunks` at `start` would destroy: from the first chunk that differs to the last, in one file."""
        size = self._current_size()
        lost = []
        for chunk in chunks:
            if start < size and is_lost_by_writing(self._storage.pread(self._handle, len(chunk), start), chunk):
                lost.append(range(start, min(start + len(chunk), size)))
            start += len(chunk)
        if lost:
            self._keep(lost[0].start, self._find_end_of_block(lost[-1][-1]))

    def _find_end_of_block(self, offset: int) -> int:
        """Return the end of the block that contains the byte at `offset`, so that no kept message is cut in two."""
        following = self._storage.pread(self._handle, _MAX_BLOCK_BYTES, offset)
        boundary = _BLOCK_OR_ROUND_END.search(following)
        return offset + (len(following) if boundary is None else boundary.start() + 1)

    def _keep(self, start: int, end: int) -> None:
        self.on_kept(keep_bytes(self._storage, self.path, start, self._read_chunks(start, end)), start, end)

    def _read_chunks(self, start: int, end: int) -> Iterator[bytes]:
        for offset in range(start, end, _READ_BYTES):
            yield self._storage.pread(self._handle, min(_READ_BYTES, end - offset), offset)

    def read(self, start: int, size: int) -> bytes:
        """Return up to `size` bytes from `start` on.

        Raises: FileDiskError.
        """
        try:
            self._current_size()
            return self._storage.pread(self._handle, size, start)
        except OSError as error:
            raise self._fail(error) from error

    def sync(self) -> None:
        """Fsync the file. Safe to call from another thread, but only from one at a time.

        Raises: FileDiskError. Everything since the last successful sync must then be written again (invariant 45).
        """
        with self._handle_lock:
            handle = self._handle
            self._syncing_handle = handle
        try:
            self._storage.fdatasync(handle)
        except OSError as error:
            raise self._error(error) from error
        finally:
            with self._handle_lock:
                self._syncing_handle = -1
                replaced = handle != self._handle
            if replaced:
                self._storage.close(handle)

    def mark_stop(self, marker_dir: str, term: int, index: int, known_size: int) -> None:
        """Record the size of the file, or `known_size` if it has just been cut. `term` and `index` name the last round."""
        with suppress(OSError):  # the node has to stop anyway, and the mark never changes what is repaired
            info = self._storage.stat(self.path)
            if info is not None:
                write_stop_mark(self._storage, marker_dir, StopMark(term, index, max(info.size, known_size)))

    def close(self) -> None:
        """Close the file."""
        self._switch_handle(-1)

    def _fail(self, error: OSError) -> DiskError:
        """Return the error to raise, and make the next call reopen the file.

        A descriptor can be permanently broken (ESTALE) even though the file is fine.
        """
        self._identity = _UNKNOWN_IDENTITY
        return self._error(error)

    def _error(self, error: OSError) -> DiskError:
        return disk_error(self.path, error, FileDiskError)


def _find_differences(actual: bytes, expected: bytes) -> list[tuple[int, int]]:
    """Return the ranges [start, end) of `expected` that are different or missing in `actual`. Nearby ranges are merged."""
    ranges: list[tuple[int, int]] = []

    def add_range(start: int, end: int) -> None:
        if ranges and start - ranges[-1][1] <= _DIFF_STEP:
            start, _ = ranges.pop()
        ranges.append((start, end))

    for start in range(0, len(actual), _DIFF_STEP):
        end = min(start + _DIFF_STEP, len(actual))
        if actual[start:end] != expected[start:end]:
            offsets = [offset for offset in range(start, end) if actual[offset] != expected[offset]]
            add_range(offsets[0], offsets[-1] + 1)
    if len(actual) < len(expected):
        add_range(len(actual), len(expected))
    return ranges


def find_last_message(read: Callable[[int, int], bytes], start: int, size: int) -> int:
    """Return an offset inside the last message of a file of `size` bytes, or -1 if it has none from `start` on.

    `read(offset, length)` returns bytes of the file.
    """
    for end in range(size, start, -_READ_BYTES):
        offset = max(start, end - _READ_BYTES)
        position = read(offset, end - offset + len(BODY_START)).rfind(BODY_START)
        if position >= 0:
            return offset + position
    return -1


class PrefixCheck:
    """Compares the file at startup with this node's rounds, which are fed in the order of the replay.

    A difference proves a foreign change only in the part that was decided and fsynced. After that part it may be a write that
    was torn by a crash, which the next leader repairs.
    """

    def __init__(self, file: SharedFile) -> None:
        self._file = file
        self.size = file.size()
        self.mismatch_at: int | None = None
        self.bad_ranges: list[HashedRange] = []  # ranges before the checkpoint that do not match their hashes
        self._buffer = b""
        self._buffer_offset = 0

    @property
    def matching_bytes(self) -> int:
        """The length of the prefix of the file that matches the journal."""
        if self.bad_ranges:
            return self.bad_ranges[0].start
        return self.size if self.mismatch_at is None else self.mismatch_at

    def check_checkpoint(self, checkpoint: Checkpoint) -> None:
        """Compare the last bytes before a checkpoint with its hashes. The rounds after it are fed next.

        Raises: DiskError.
        """
        for file_range in checkpoint.hashed_ranges(min(self.size, checkpoint.round.end) - STARTUP_CHECK_BYTES):
            if file_range.start >= self.size:
                break
            hasher = hashlib.sha256()
            for offset in range(file_range.start, file_range.end, _READ_BYTES):
                hasher.update(self._file.read(offset, min(_READ_BYTES, file_range.end - offset)))
            if hasher.digest() != file_range.sha256:
                self.bad_ranges.append(file_range)

    def feed(self, offset: int, data: bytes) -> None:
        """Compare the file at `offset` with `data`, which replaces anything fed earlier at or after that offset.

        Raises: DiskError.
        """
        if self.mismatch_at is not None and self.mismatch_at >= offset:
            self.mismatch_at = None
        if self.mismatch_at is not None or offset >= self.size:
            return
        actual = self._read_buffered(offset, min(len(data), self.size - offset))
        if not data.startswith(actual):
            matching = next(index for index in range(len(actual)) if actual[index] != data[index])
            self.mismatch_at = offset + matching

    def _read_buffered(self, offset: int, length: int) -> bytes:
        start = offset - self._buffer_offset
        if start < 0 or start + length > len(self._buffer):
            self._buffer = self._file.read(offset, max(length, _READ_BYTES))
            self._buffer_offset = offset
            start = 0
        return self._buffer[start : start + length]


def claim_file(
    storage: Storage,
    marker_dir: str,
    path: str,
    node: int,
    is_fresh: bool,
    identity: bytes,
    on_replace: Callable[[], None],
    began_alone: bool = False,
) -> None:
    """Write this node's marker file, which contains its journal's identity. Reject a file of another cluster.

    `is_fresh` and `identity` describe the journal. If `votesync replace` has marked the old journal as replaced, a fresh one
    may take over; `on_replace` is called before the marker is written.
    Raises: SharedFileError if the marker names another journal (invariant 28), or if a fresh cluster finds data at `path` that
    none of its nodes wrote; DiskError.
    """
    name = f"node_{node}"
    marker = identity.hex().encode() + b"\n"
    with disk_errors(marker_dir):
        make_dir(storage, marker_dir)
        marker_names = [entry for entry in storage.listdir(marker_dir) if entry.startswith("node_") and "." not in entry]
        # If the cluster began with this node alone, any marker shows that it has had a journal. It would begin a second log.
        if name in marker_names or (marker_names and is_fresh and began_alone):
            old_marker = _read_marker(storage, f"{marker_dir}/{name}") if name in marker_names else b""
            if old_marker == REPLACED_MARKER and is_fresh:
                on_replace()
                storage.close(create_durably(storage, marker_dir, name, marker))
            elif len(old_marker) > len(marker):  # later versions may add fields
                raise NewerFormatError(f"{marker_dir}/{name}")
            elif old_marker != marker:
                raise SharedFileError(
                    f"the journal of node {node} that {path} was written with is gone, so it is not the same voter any more."
                    f" Restore the journal, or {LOST_JOURNAL_HINT}. To start over, run `votesync up --fresh`."
                )
            return
        output = storage.stat(path)
        if is_fresh and not marker_names and output is not None and output.size:
            raise SharedFileError(
                f"{path} contains {output.size} bytes that this cluster did not write. Continue it with `votesync recover`,"
                " or run `votesync up --fresh`, which moves it to output-<UTC time>.txt, or move it yourself."
            )
        storage.close(create_durably(storage, marker_dir, name, marker))


def _read_marker(storage: Storage, path: str) -> bytes:
    with open_file(storage, path) as handle:
        return storage.pread(handle, _MAX_MARKER_BYTES, 0)
