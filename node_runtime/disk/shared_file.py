"""The shared file, which contains only decided bytes at their agreed offsets, and the marks of the nodes that write it.

Every write is a `pwrite` at an agreed offset (rule 39); the file is never truncated, renamed or removed (rule 40), and
nothing is written where it would leave a hole (rule 41). Only a node's own copy loses what somebody else appended (rule 73).
"""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from typing import NamedTuple

from node_runtime.disk.storage import Storage, create_durably, disk_error, disk_errors, make_dir, opened, write_all
from node_runtime.errors import DiskError, FileDiskError, NewerFormatError, SharedFileError
from node_runtime.protocol.checkpoint import Checkpoint, Stretch

OUTPUT_NAME = "output.txt"
MARK_DIR = ".votesync"
REPLACED = b"replaced\n"  # what `votesync replace` writes into the mark of a lost journal
_STEP = 64
_READ = 1024 * 1024
CHECKED_AT_START = 256 * 1024 * 1024  # bytes before the newest checkpoint; all of them could take hours
_UNKNOWN = (-1, -1)


class Repair(NamedTuple):
    """What a repair did: bytes [start, end) are right now, about `changed` of them were not before.

    `short` is None, or the size of the file where it turned out to be shorter than where the repair should go on; the
    repair must then begin again from there at the latest (rule 41).
    """

    start: int
    end: int
    changed: int
    short: int | None = None


class SharedFile:
    """The open `output.txt`."""

    def __init__(self, storage: Storage, shared_dir: str) -> None:
        self._storage = storage
        self._directory = shared_dir
        self.path = f"{shared_dir}/{OUTPUT_NAME}"
        self._handle = -1
        self._syncing = -1
        self._swap = threading.Lock()  # guards which handle is in use and which is being synced; never held over I/O
        self._identity = _UNKNOWN
        self._compared = _UNKNOWN

    @classmethod
    def open(cls, storage: Storage, shared_dir: str) -> SharedFile:
        """Open the file; create it if there is none.

        Raises: FileDiskError.
        """
        file = cls(storage, shared_dir)
        try:
            make_dir(storage, shared_dir)
        except OSError as error:
            raise file._error(error) from error
        file.reopen()
        file.accept()
        return file

    def reopen(self) -> None:
        """Use a new descriptor, which hears nothing of write-back failures that others were told of before (rule 60).

        Raises: FileDiskError.
        """
        try:
            self._reopen()
        except OSError as error:
            raise self._fail(error) from error

    def _reopen(self) -> int:
        """Open what is at the path now; its size."""
        try:
            handle = self._storage.open(self.path, create=True)
        except FileNotFoundError:  # somebody removed the directory
            make_dir(self._storage, self._directory)
            handle = self._storage.open(self.path, create=True)
        self._switch(handle)
        info = self._storage.info(self._handle)
        if info.identity != self._identity:
            self._storage.fsync_dir(self._directory)  # also where it exists: its maker may have died before this
            self._identity = info.identity
        return info.size

    def is_another(self) -> bool:
        """Whether somebody has put another file in its place since `accept`, as many editors do when they save."""
        return self._identity not in (self._compared, _UNKNOWN)

    def accept(self) -> None:
        """Call this when the file that is there now is compared from its beginning."""
        self._compared = self._identity

    def _switch(self, handle: int) -> None:
        """Use another handle; the old one is closed here, or by `sync` if it is at work on it in its thread."""
        with self._swap:
            old, self._handle = self._handle, handle
            unused = old >= 0 and old != self._syncing
        if unused:
            self._storage.close(old)

    def _size(self) -> int:
        """The size of the file at the path; opens it again where somebody removed or replaced it."""
        info = self._storage.info_at(self.path)
        if info is None or info.identity != self._identity:
            return self._reopen()
        return info.size

    def size(self) -> int:
        """The size in bytes.

        Raises: FileDiskError.
        """
        try:
            return self._size()
        except OSError as error:
            raise self._fail(error) from error

    def write(self, start: int, data: bytes) -> int | None:
        """Write `data` at `start`; None when it is written, else the size of a file that is shorter (rule 41).

        Raises: FileDiskError.
        """
        try:
            size = self._size()
            if size < start:
                return size
            if self._storage.pwrite(self._handle, data, start) != len(data):
                write_all(self._storage, self._handle, data, start)
        except OSError as error:
            raise self._fail(error) from error
        return None

    def write_durably(self, start: int, data: bytes) -> bool:
        """Write and fsync, on a descriptor of its own, for `sync` may be at work; False if the file is too short.

        Raises: FileDiskError.
        """
        with closing(SharedFile(self._storage, self._directory)) as twin:
            if twin.write(start, data) is not None:
                return False
            twin.sync()
        return True

    def repair(self, start: int, chunks: Iterable[bytes], *, rewrite: bool = False) -> Repair:
        """Compare the file from `start` with the bytes that belong there and write those that differ (rules 40, 44).

        `rewrite`: write the equal ones too. After a failed fsync, here or on another node, the kernel may show bytes
        that never reached the disk (rule 45). Raises: FileDiskError.
        """
        position, changed = start, 0
        try:
            for chunk in chunks:
                size = self._size()
                if size < position:
                    return Repair(start, position, changed, size)
                changed += self._set(position, chunk, rewrite)
                position += len(chunk)
        except OSError as error:
            raise self._fail(error) from error
        return Repair(start, position, changed)

    def _set(self, position: int, wanted: bytes, rewrite: bool) -> int:
        """Make the file hold `wanted` at `position`; how many bytes of it were not there."""
        actual = self._storage.pread(self._handle, len(wanted), position)
        if actual == wanted and not rewrite:
            return 0
        parts = list(_differences(actual, wanted))
        for low, high in [(0, len(wanted))] if rewrite else parts:
            write_all(self._storage, self._handle, wanted[low:high], position + low)
        return sum(high - low for low, high in parts)

    def cut(self, size: int) -> None:
        """Remove what follows byte `size` of a node's own copy.

        Raises: FileDiskError.
        """
        try:
            self._storage.truncate(self._handle, size)
        except OSError as error:
            raise self._fail(error) from error

    def read(self, start: int, size: int) -> bytes:
        """Up to `size` bytes from `start` on.

        Raises: FileDiskError.
        """
        try:
            self._size()
            return self._storage.pread(self._handle, size, start)
        except OSError as error:
            raise self._fail(error) from error

    def sync(self) -> None:
        """Return when the file's bytes are on the disk; may run in a thread of its own, one at a time.

        Raises: FileDiskError; everything since the last successful sync must be written again then (rule 45).
        """
        with self._swap:
            handle = self._syncing = self._handle
        try:
            self._storage.fdatasync(handle)
        except OSError as error:
            raise self._error(error) from error
        finally:
            with self._swap:
                self._syncing = -1
                replaced = handle != self._handle
            if replaced:
                self._storage.close(handle)

    def close(self) -> None:
        """Give the handle back."""
        self._switch(-1)

    def _fail(self, error: OSError) -> DiskError:
        """The next call opens the file anew: a descriptor may be beyond repair (ESTALE) though the file is well."""
        self._identity = _UNKNOWN
        return self._error(error)

    def _error(self, error: OSError) -> DiskError:
        return disk_error(self.path, error, FileDiskError)


def _differences(actual: bytes, wanted: bytes) -> Iterator[tuple[int, int]]:
    """The parts [low, high) of `wanted` that `actual` does not have; parts that are close to each other are one."""
    low = high = -1
    for at in range(0, len(actual), _STEP):
        old, new = actual[at : at + _STEP], wanted[at : min(at + _STEP, len(actual))]
        if old == new:
            continue
        places = [at + place for place, pair in enumerate(zip(old, new, strict=True)) if pair[0] != pair[1]]
        if low >= 0 and places[0] - high > _STEP:
            yield low, high
            low = -1
        low, high = low if low >= 0 else places[0], places[-1] + 1
    if len(actual) < len(wanted):
        if low >= 0 and len(actual) - high > _STEP:
            yield low, high
            low = -1
        low, high = low if low >= 0 else len(actual), len(wanted)
    if low >= 0:
        yield low, high


class PrefixCheck:
    """Compares the file as it is at start with this node's own rounds, fed in the order of replay.

    A difference is proof of somebody else's file only below what was decided and fsynced; above that it may be a
    write that a crash has torn, which the next leader repairs.
    """

    def __init__(self, file: SharedFile) -> None:
        self._file = file
        self.size = file.size()
        self.mismatch_at: int | None = None
        self.wrong: list[Stretch] = []  # before the checkpoint
        self._buffer = b""
        self._from = 0

    @property
    def good_until(self) -> int:
        """Up to where the file has the bytes that were fed."""
        if self.wrong:
            return self.wrong[0].start
        return self.size if self.mismatch_at is None else self.mismatch_at

    def begin(self, checkpoint: Checkpoint) -> None:
        """Rounds will be fed from here on: compare the newest of the bytes before them with their hashes.

        Raises: DiskError.
        """
        for stretch in checkpoint.stretches(min(self.size, checkpoint.round.end) - CHECKED_AT_START):
            if stretch.start >= self.size:
                break
            content = hashlib.sha256()
            for offset in range(stretch.start, stretch.end, _READ):
                content.update(self._file.read(offset, min(_READ, stretch.end - offset)))
            if content.digest() != stretch.sha256:
                self.wrong.append(stretch)

    def feed(self, offset: int, data: bytes) -> None:
        """These bytes belong at `offset`, in place of all that was fed at or behind it.

        Raises: DiskError.
        """
        if self.mismatch_at is not None and self.mismatch_at >= offset:
            self.mismatch_at = None
        if self.mismatch_at is not None or offset >= self.size:
            return
        actual = self._bytes(offset, min(len(data), self.size - offset))
        if not data.startswith(actual):
            same = next(at for at, pair in enumerate(zip(actual, data, strict=False)) if pair[0] != pair[1])
            self.mismatch_at = offset + same

    def _bytes(self, offset: int, length: int) -> bytes:
        at = offset - self._from
        if at < 0 or at + length > len(self._buffer):
            self._buffer = self._file.read(offset, max(length, _READ))
            self._from, at = offset, 0
        return self._buffer[at : at + length]


def claim(
    storage: Storage, marks: str, path: str, node: int, fresh: bool, identity: bytes, replace: Callable[[], None]
) -> None:
    """Leave this node's mark, the name of its journal, in the directory `marks`; refuse a file that is not this cluster's.

    `fresh` and `identity` are the journal's. Raises: SharedFileError where this node's mark names another journal (rule
    28), or where a fresh cluster finds a file at `path` that nobody of it wrote; DiskError. Where the operator has written
    into the mark that the journal is replaced, a fresh one may take its place; `replace` is called before it does.
    """
    name = f"node_{node}"
    mark = identity.hex().encode() + b"\n"
    with disk_errors(marks):
        make_dir(storage, marks)
        marked = [entry for entry in storage.listdir(marks) if entry.startswith("node_") and "." not in entry]
        if name in marked:
            old_mark = _content(storage, f"{marks}/{name}")
            if old_mark == REPLACED and fresh:
                replace()
                storage.close(create_durably(storage, marks, name, mark))
            elif len(old_mark) > len(mark):  # later versions will say more
                raise NewerFormatError(f"{marks}/{name}")
            elif old_mark != mark:
                raise SharedFileError(
                    f"the journal of node {node} that {path} was written with is gone, so it is not the same voter any more"
                    " (rule 28). Restore the journal, or run `votesync up --fresh`, which moves the file to"
                    " output-<UTC time>.txt and starts over."
                )
            return
        output = storage.info_at(path)
        if fresh and not marked and output is not None and output.size:
            raise SharedFileError(
                f"{path} contains {output.size} bytes that this cluster did not write. Run `votesync up --fresh`, which moves"
                " it to output-<UTC time>.txt, or move it yourself."
            )
        storage.close(create_durably(storage, marks, name, mark))


def _content(storage: Storage, path: str) -> bytes:
    with opened(storage, path) as handle:
        return storage.pread(handle, _STEP, 0)
