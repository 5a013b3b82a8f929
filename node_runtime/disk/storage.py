"""The few file operations that the journal and the shared file use, so that a simulated disk can replace the real one.

Handles are small integers. Every method may raise OSError; who calls turns it into a named error (rule 56).
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from errno import EIO, ENOENT, ENOSPC
from functools import partial
from typing import Any, NamedTuple, Protocol

from node_runtime import platform
from node_runtime.errors import DiskError, JournalGone

Buffer = bytes | bytearray | memoryview

_CHUNK = 1024 * 1024
_PATIENCE, _PAUSE = 10.0, 0.02


class FileInfo(NamedTuple):
    """Size in bytes, the file's identity (device and inode) and its number of names."""

    size: int
    identity: tuple[int, int]
    links: int


_new_info: Callable[[Iterable[Any]], FileInfo] = partial(tuple.__new__, FileInfo)


class Storage(Protocol):
    """The operations that a node needs from a disk."""

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> int:
        """Open for reading and writing; never truncates, never appends (rules 39, 40)."""

    def close(self, handle: int) -> None:
        """Give the handle back, and the lock on it."""

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """Up to `size` bytes; fewer at the end of the file."""

    def pwrite(self, handle: int, data: Buffer, offset: int) -> int:
        """Write and return how many bytes were taken, which may be fewer than given."""

    def fdatasync(self, handle: int) -> None:
        """Return when the file's bytes and size are on the disk."""

    def info(self, handle: int) -> FileInfo:
        """What is known of an open file."""

    def info_at(self, path: str) -> FileInfo | None:
        """What is known of the file at `path`, None where there is none."""

    def inode(self, path: str) -> int:
        """The number of the file at `path`. Raises: FileNotFoundError."""

    def truncate(self, handle: int, size: int) -> None:
        """Set the size."""

    def allocate(self, handle: int, size: int) -> None:
        """Make the file at least `size` bytes long, zeros where it was shorter, and reserve the room."""

    def rename(self, old: str, new: str) -> None:
        """Give a file another name, over any that has it."""

    def unlink(self, path: str) -> None:
        """Take a name away."""

    def listdir(self, path: str) -> list[str]:
        """The names in a directory, sorted."""

    def mkdir(self, path: str) -> None:
        """Make a directory and its parents; one that exists is fine."""

    def fsync_dir(self, path: str) -> None:
        """Return when the names in a directory are on the disk (rule 26)."""

    def lock(self, handle: int) -> bool:
        """Take the exclusive lock of a file without waiting; False when another process has it."""

    def nonce(self) -> bytes:
        """16 bytes that no other journal has."""


class OsStorage:
    """The real disk: `os` functions and nothing else."""

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> int:
        """Open for reading and writing, mode 0644 where it is made."""
        return _open(path, os.O_RDWR | platform.BINARY | (os.O_CREAT if create else 0) | (os.O_EXCL if exclusive else 0))

    close = staticmethod(os.close)
    pread = staticmethod(platform.read_at)
    pwrite = staticmethod(platform.write_at)
    truncate = staticmethod(os.ftruncate)
    rename = staticmethod(os.replace)
    unlink = staticmethod(os.unlink)
    fdatasync = staticmethod(platform.sync_data)
    allocate = staticmethod(platform.reserve)  # ENOSPC comes here and not in the middle of a frame

    def info(self, handle: int) -> FileInfo:
        """fstat."""
        return _info(os.fstat(handle))

    def info_at(self, path: str) -> FileInfo | None:
        """stat."""
        try:
            return _info(os.stat(path))
        except FileNotFoundError:
            return None

    def inode(self, path: str) -> int:
        """stat, once a round."""
        return os.stat(path).st_ino

    def listdir(self, path: str) -> list[str]:
        """Sorted, so that nothing depends on the directory's own order."""
        return sorted(os.listdir(path))

    def mkdir(self, path: str) -> None:
        """mkdir -p."""
        os.makedirs(path, exist_ok=True)

    def fsync_dir(self, path: str) -> None:
        """Open the directory, fsync, close."""
        handle = _open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            platform.sync_names(handle)
        finally:
            os.close(handle)

    def lock(self, handle: int) -> bool:
        """The kernel gives it back when the process dies."""
        return platform.lock(handle)

    def nonce(self) -> bytes:
        """From the kernel."""
        return os.urandom(16)


def _open(path: str, flags: int) -> int:
    """Open a file; where the system has no descriptor or memory left, wait for it, as for a slow disk.

    Raises: OSError, in such a case after `_PATIENCE` seconds.
    """
    deadline = time.monotonic() + _PATIENCE
    while True:
        try:
            return os.open(path, flags, 0o644)
        except OSError as error:
            if error.errno not in platform.SHORTAGES or time.monotonic() > deadline:
                raise
        time.sleep(_PAUSE)


@contextmanager
def disk_errors(path: str) -> Iterator[None]:
    """Turn an OSError of the block into a DiskError that names the file (rules 24, 25)."""
    try:
        yield
    except OSError as error:
        raise disk_error(path, error) from error


@contextmanager
def opened(storage: Storage, path: str, *, create: bool = False) -> Iterator[int]:
    """The handle of a file, for the time of the block."""
    handle = storage.open(path, create=create)
    try:
        yield handle
    finally:
        storage.close(handle)


def disk_error(path: str, error: OSError, kind: type[DiskError] = DiskError) -> DiskError:
    """The error of the disk, and a hint at the solution."""
    if error.errno in platform.FULL:
        hint = "Free some disk space and restart the node."
    else:
        hint = "Check the disk and its permissions, then restart the node."
    return kind(f"{error.filename or path}: {error.strerror or error} (errno {error.errno})", hint)


def check_in_place(storage: Storage, path: str, inode: int, data: bytes, offset: int) -> None:
    """Check that `path` still leads to the file `inode`, to which `data` was written: nothing can be found again elsewhere.

    Some mounts give a file another number now and then, so its content decides.

    Raises: JournalGone, OSError.
    """
    try:
        if storage.inode(path) == inode:
            return
        handle = storage.open(path)
    except OSError as error:
        if error.errno != ENOENT:
            raise
        raise JournalGone(path) from None
    try:
        if storage.pread(handle, len(data), offset) != data:
            raise JournalGone(path)
    finally:
        storage.close(handle)


def write_all(storage: Storage, handle: int, data: Buffer, offset: int) -> None:
    """Write all of `data`, over short writes too (rule 25).

    Raises: OSError.
    """
    done = storage.pwrite(handle, data, offset)
    if done == len(data):
        return
    view = memoryview(data)
    while done < len(view):
        taken = storage.pwrite(handle, view[done:], offset + done)
        if taken <= 0:
            raise OSError(ENOSPC, "the disk accepts no more data")
        done += taken


def write_zeros(storage: Storage, handle: int, start: int, end: int) -> None:
    """Overwrite bytes [start, end) with zeros.

    Raises: OSError.
    """
    for offset in range(start, end, _CHUNK):
        write_all(storage, handle, bytes(min(_CHUNK, end - offset)), offset)


def is_unreadable(error: OSError) -> bool:
    """Whether a failed read means that stored data is lost: a bad sector, or a file that is gone."""
    return error.errno in (EIO, ENOENT)


def remove(storage: Storage, path: str) -> None:
    """Delete a file, if it is there.

    Raises: OSError.
    """
    if storage.info_at(path) is not None:
        storage.unlink(path)


def make_dir(storage: Storage, path: str) -> None:
    """Make a directory, and its parents, so that a power failure does not take it away again (rule 26).

    Raises: OSError.
    """
    if storage.info_at(path) is not None:
        return
    parent = os.path.dirname(path.rstrip("/")) or "."
    make_dir(storage, parent)
    storage.mkdir(path)
    storage.fsync_dir(parent)


def create_durably(storage: Storage, directory: str, name: str, data: bytes, size: int = 0) -> int:
    """Make the file `name` with `data` (and room for `size` bytes) so that it exists whole or not at all (rule 26).

    Returns: the open handle. Raises: OSError.
    """
    handle = prepare(storage, directory, name, size if size > len(data) else 0)
    return publish(storage, handle, directory, name, data)


def prepare(storage: Storage, directory: str, name: str, size: int) -> int:
    """Reserve room for a new file, which has no name yet; a failure leaves nothing that takes any.

    Returns: the open handle. Raises: OSError.
    """
    handle = storage.open(f"{directory}/{name}.tmp", create=True)
    try:
        storage.truncate(handle, 0)
        if size:
            try:
                storage.allocate(handle, size)
            except OSError:
                storage.truncate(handle, 0)
                raise
    except BaseException:
        storage.close(handle)
        raise
    return handle


def publish(storage: Storage, handle: int, directory: str, name: str, data: bytes) -> int:
    """Write `data` to a file from `prepare`, and give it its name.

    Returns: the same handle. Raises: OSError, and closes it.
    """
    try:
        write_all(storage, handle, data, 0)
        storage.fdatasync(handle)
        storage.rename(f"{directory}/{name}.tmp", f"{directory}/{name}")
        storage.fsync_dir(directory)
    except BaseException:
        storage.close(handle)
        raise
    return handle


def _info(stat: os.stat_result) -> FileInfo:
    return _new_info((stat.st_size, (stat.st_dev, stat.st_ino), stat.st_nlink))
