"""The file operations that the journal and the shared file use, behind an interface that a simulated disk can implement.

Handles are small integers. Every method may raise OSError, which the caller turns into a NodeError (invariant 56).
"""

import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from errno import EIO, ENOENT, ENOSPC
from functools import partial
from typing import Any, NamedTuple, Protocol

from node_runtime import permissions, platform
from node_runtime.errors import DiskError, JournalGone

Buffer = bytes | bytearray | memoryview

_ZERO_FILL_BYTES = 1024 * 1024
_OPEN_TIMEOUT_SECONDS = 10.0
_OPEN_RETRY_SECONDS = 0.02


class FileInfo(NamedTuple):
    """A file's size in bytes, its identity (device and inode) and its number of hard links."""

    size: int
    identity: tuple[int, int]
    links: int


# For speed: this skips the NamedTuple's Python-level `__new__`, and runs before every write to the shared file.
_new_info: Callable[[Iterable[Any]], FileInfo] = partial(tuple.__new__, FileInfo)


class Storage(Protocol):
    """The operations that a node needs from a disk."""

    def open(self, path: str, *, create: bool = False) -> int:
        """Open a file for reading and writing, without O_TRUNC or O_APPEND (invariants 39, 40)."""

    def close(self, handle: int) -> None:
        """Close a handle, which releases its lock."""

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """Return `size` bytes, or fewer at the end of the file."""

    def pwrite(self, handle: int, data: Buffer, offset: int) -> int:
        """Write data and return the number of bytes written, which may be less than all."""

    def fdatasync(self, handle: int) -> None:
        """Flush a file's data and size to disk."""

    def fstat(self, handle: int) -> FileInfo:
        """Return information about an open file."""

    def stat(self, path: str) -> FileInfo | None:
        """Return information about the file at `path`, or None if it does not exist."""

    def inode(self, path: str) -> int:
        """Return the inode number of the file at `path`. Raises: FileNotFoundError."""

    def truncate(self, handle: int, size: int) -> None:
        """Set the size of a file."""

    def allocate(self, handle: int, size: int) -> None:
        """Extend a file with zeros to at least `size` bytes, and allocate the space."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing any file with the new name."""

    def unlink(self, path: str) -> None:
        """Delete a file."""

    def listdir(self, path: str) -> list[str]:
        """Return the sorted names in a directory."""

    def mkdir(self, path: str) -> None:
        """Create a directory and its parents, unless they exist."""

    def fsync_dir(self, path: str) -> None:
        """Flush the entries of a directory to disk (invariant 26)."""

    def limit_permissions(self, copy: str, original: str) -> None:
        """Take from the other users of a copy what they may not do with the original."""

    def lock(self, handle: int) -> bool:
        """Lock a file exclusively without waiting. Return False if another process holds the lock."""

    def random_id(self) -> bytes:
        """Return 16 random bytes to identify a new journal."""


class OsStorage:
    """The real disk: thin wrappers around `os` functions."""

    def open(self, path: str, *, create: bool = False) -> int:
        """Open a file for reading and writing. A new file gets mode 0644, less the umask."""
        flags = os.O_RDWR | platform.O_BINARY
        if create:
            flags |= os.O_CREAT
        return _open_with_retry(path, flags)

    close = staticmethod(os.close)
    pread = staticmethod(platform.read_at)
    pwrite = staticmethod(platform.write_at)
    truncate = staticmethod(os.ftruncate)
    rename = staticmethod(os.replace)
    unlink = staticmethod(os.unlink)
    limit_permissions = staticmethod(permissions.limit_permissions)
    fdatasync = staticmethod(platform.sync_data)
    allocate = staticmethod(platform.preallocate)  # so that ENOSPC is raised here and not in the middle of a frame

    def fstat(self, handle: int) -> FileInfo:
        """Return information about an open file."""
        return _to_file_info(os.fstat(handle))

    def stat(self, path: str) -> FileInfo | None:
        """Return information about the file at `path`, or None if it does not exist."""
        try:
            return _to_file_info(os.stat(path))
        except FileNotFoundError:
            return None

    def inode(self, path: str) -> int:
        """Return a file's inode number. This runs once per round, so it avoids building a `FileInfo`."""
        return os.stat(path).st_ino

    def listdir(self, path: str) -> list[str]:
        """Return the names in a directory, sorted so that nothing depends on the file system's order."""
        return sorted(os.listdir(path))

    def mkdir(self, path: str) -> None:
        """Create a directory and its parents, unless they exist."""
        os.makedirs(path, exist_ok=True)

    def fsync_dir(self, path: str) -> None:
        """Flush the entries of a directory to disk."""
        if not platform.IS_POSIX:
            return  # Windows cannot open a directory
        handle = _open_with_retry(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            platform.sync_directory(handle)
        finally:
            os.close(handle)

    def lock(self, handle: int) -> bool:
        """Try to lock a file. The kernel releases the lock when the process dies."""
        return platform.try_lock(handle)

    def random_id(self) -> bytes:
        """Return 16 random bytes from the kernel."""
        return os.urandom(16)


def _open_with_retry(path: str, flags: int) -> int:
    """Open a file. If the system is out of descriptors or memory, wait and retry, as if the disk were slow.

    Raises: OSError; for such a shortage only after `_OPEN_TIMEOUT_SECONDS`.
    """
    deadline = time.monotonic() + _OPEN_TIMEOUT_SECONDS
    while True:
        try:
            return os.open(path, flags, 0o644)
        except OSError as error:
            if error.errno not in platform.RESOURCE_ERRORS or time.monotonic() > deadline:
                raise
        time.sleep(_OPEN_RETRY_SECONDS)


@contextmanager
def disk_errors(path: str) -> Iterator[None]:
    """Turn an OSError in the block into a DiskError that names the file (invariants 24, 25)."""
    try:
        yield
    except OSError as error:
        raise disk_error(path, error) from error


@contextmanager
def open_file(storage: Storage, path: str, *, create: bool = False) -> Iterator[int]:
    """Open a file for the duration of the block, and yield its handle."""
    handle = storage.open(path, create=create)
    try:
        yield handle
    finally:
        storage.close(handle)


def disk_error(path: str, error: OSError, kind: type[DiskError] = DiskError) -> DiskError:
    """Convert an OSError into a DiskError with a hint for the user."""
    if error.errno in platform.DISK_FULL_ERRORS:
        hint = "Free some disk space and restart the node."
    else:
        hint = "Check the disk and its permissions, then restart the node."
    return kind(f"{error.filename or path}: {error.strerror or error} (errno {error.errno})", hint)


def check_not_replaced(storage: Storage, path: str, inode: int, data: bytes, offset: int) -> None:
    """Check that `path` still refers to the file `inode`. Data written to a removed file would be lost at a restart.

    Some mounts change inode numbers, so if the number differs, check that the file has the `data` just written at `offset`.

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
    """Write all of `data`, continuing after short writes (invariant 25).

    Raises: OSError.
    """
    written = storage.pwrite(handle, data, offset)
    if written == len(data):
        return
    view = memoryview(data)
    while written < len(view):
        count = storage.pwrite(handle, view[written:], offset + written)
        if count <= 0:
            raise OSError(ENOSPC, "the disk accepts no more data")
        written += count


def write_zeros(storage: Storage, handle: int, start: int, end: int) -> None:
    """Overwrite bytes [start, end) with zeros.

    Raises: OSError.
    """
    for offset in range(start, end, _ZERO_FILL_BYTES):
        write_all(storage, handle, bytes(min(_ZERO_FILL_BYTES, end - offset)), offset)


def is_unreadable(error: OSError) -> bool:
    """Return whether a failed read means that stored data is lost: a bad sector or a missing file."""
    return error.errno in (EIO, ENOENT)


def remove_if_exists(storage: Storage, path: str) -> None:
    """Delete a file if it exists.

    Raises: OSError.
    """
    if storage.stat(path) is not None:
        storage.unlink(path)


def make_dir(storage: Storage, path: str) -> None:
    """Create a directory and its parents, and fsync them so that they survive a power failure (invariant 26).

    Raises: OSError.
    """
    if storage.stat(path) is not None:
        return
    parent = os.path.dirname(path.rstrip("/")) or "."
    make_dir(storage, parent)
    storage.mkdir(path)
    storage.fsync_dir(parent)


def create_durably(storage: Storage, directory: str, name: str, data: bytes) -> int:
    """Create a file with `data`, atomically and durably (invariant 26).

    Returns: the open handle. Raises: OSError.
    """
    handle = create_temp_file(storage, directory, name, 0)
    return publish_temp_file(storage, handle, directory, name, data)


def create_temp_file(storage: Storage, directory: str, name: str, size: int) -> int:
    """Create `name`.tmp and allocate `size` bytes for it. If that fails, the space is released.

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


def publish_temp_file(storage: Storage, handle: int, directory: str, name: str, data: bytes) -> int:
    """Write `data` to a file from `create_temp_file`, fsync it and rename it to `name`.

    Returns: the same handle. Raises: OSError, after closing the handle.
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


def _to_file_info(status: os.stat_result) -> FileInfo:
    return _new_info((status.st_size, (status.st_dev, status.st_ino), status.st_nlink))
