"""A disk in memory that crashes and fails on demand; deterministic from an injected `random.Random`.

`SimDisk` is the medium; `SimDisk.mount()` gives one process's view of it, which is a `Storage`. Several processes may
mount the same disk, as the nodes do with the shared directory. The page cache is common to all of them, as on one
machine. A crash loses as much as POSIX allows: any subset of the unsynced 512-byte sectors may be lost, and
names that no `fsync_dir` covered may be lost one by one.
"""

import errno
import os
import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from node_runtime.disk.storage import Buffer, FileInfo

SECTOR = 512

NameChange = Callable[[dict[str, "File"]], None]


@dataclass(eq=False)
class File:
    """An inode: what processes see, what is on the medium, and which sectors differ."""

    number: int
    seen: bytearray = field(default_factory=bytearray)
    stored: bytearray = field(default_factory=bytearray)
    dirty: set[int] = field(default_factory=set)
    links: int = 1
    failures: int = 0  # how often the kernel failed to write dirty pages back
    is_reported: bool = True  # whether the latest failure was reported to a descriptor
    locked_by: SimStorage | None = None

    def touch(self, start: int, end: int) -> None:
        """Mark the sectors of [start, end) as dirty."""
        self.dirty.update(range(start // SECTOR, -(-end // SECTOR)))

    def sync(self) -> None:
        """Write the dirty sectors and the size to the medium. Clean sectors are not written again."""
        del self.stored[len(self.seen) :]
        self.stored.extend(bytes(len(self.seen) - len(self.stored)))
        for sector in self.dirty:
            part = slice(sector * SECTOR, (sector + 1) * SECTOR)
            self.stored[part] = self.seen[part]
        self.dirty.clear()

    def fail_write_back(self) -> None:
        """Mark the dirty pages as clean without writing them, as Linux does after a write-back error."""
        self.dirty.clear()
        self.failures += 1
        self.is_reported = False

    def crash(self, rng: random.Random) -> None:
        """Simulate a power loss: keep a random subset of the dirty sectors, and either the old or the new size."""
        any_written = self.dirty and any(rng.random() < 0.5 for _ in self.dirty)
        size = len(self.seen) if rng.random() < 0.5 else len(self.stored)
        for sector in sorted(self.dirty):
            if not any_written or rng.random() < 0.5:
                continue
            start = sector * SECTOR
            part = self.seen[sector * SECTOR : (sector + 1) * SECTOR]
            if len(self.stored) < start + len(part):
                self.stored.extend(bytes(start + len(part) - len(self.stored)))
            self.stored[start : start + len(part)] = part
            size = max(size, min(start + len(part), len(self.seen)))
        del self.stored[size:]
        self.stored.extend(bytes(size - len(self.stored)))
        self.seen[:] = self.stored
        self.dirty.clear()
        self.is_reported = True


@dataclass
class Fault:
    """From the `after`-th coming call of `kind` on (1: the next), on paths that contain `path`, `times` calls fail.

    `error` is an errno; 0 makes a `pwrite` short instead.
    """

    kind: str
    error: int
    after: int = 1
    times: int = 1
    path: str = ""


class SimDisk:
    """The medium and its page cache."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.names: dict[str, File] = {}
        self.faults: list[Fault] = []
        self.calls: deque[tuple[str, str]] = deque(maxlen=10_000)
        self.largest_read = 0
        self._stored_names: dict[str, File] = {}
        self._pending: list[tuple[str, NameChange]] = []
        self._directories = {"/"}
        self._inode_count = 0
        self._mounts: list[SimStorage] = []

    def mount(self) -> SimStorage:
        """Return a new process's view of the disk."""
        storage = SimStorage(self)
        self._mounts.append(storage)
        return storage

    def crash(self) -> None:
        """Simulate a power loss: kill every process, and lose a random part of what was not synced."""
        for storage in list(self._mounts):
            storage.kill()
        for _, change in self._pending:
            if self.rng.random() < 0.5:
                change(self._stored_names)
        self._pending.clear()
        self.names = dict(self._stored_names)
        for file in sorted(set(self.names.values()), key=lambda file: file.number):
            file.crash(self.rng)
            file.links = sum(1 for other in self.names.values() if other is file)

    def fail(self, kind: str, error: int, *, after: int = 1, times: int = 1, path: str = "") -> Fault:
        """Schedule a `Fault` and return it."""
        self.faults.append(Fault(kind, error, after, times, path))
        return self.faults[-1]

    def flip(self, path: str, offset: int, bit: int = 0) -> None:
        """Flip one bit of a file, on the medium and in the page cache."""
        file = self.names[path]
        for data in (file.seen, file.stored):
            if offset < len(data):
                data[offset] ^= 1 << bit

    def content(self, path: str) -> bytes:
        """Return a file's content as processes see it."""
        return bytes(self.names[path].seen)

    def fail_write_back(self, path: str) -> None:
        """Fail the write-back of a file's dirty pages. The next fsync of each descriptor reports it, once."""
        if path in self.names and self.names[path].dirty:
            self.names[path].fail_write_back()

    def put(self, path: str, data: bytes) -> None:
        """Write a whole file durably, as a foreign writer would."""
        file = self.new_file()
        file.seen[:] = data
        file.touch(0, len(data))
        file.sync()
        self.add_directory(os.path.dirname(path))
        self.change(os.path.dirname(path), lambda names: names.__setitem__(path, file))
        self.sync_names(os.path.dirname(path))

    def new_file(self) -> File:
        """Create an inode without a name."""
        self._inode_count += 1
        return File(self._inode_count)

    def change(self, directory: str, change: NameChange) -> None:
        """Change a directory entry. Processes see it at once; it is durable only after `sync_names`."""
        change(self.names)
        self._pending.append((directory, change))

    def sync_names(self, directory: str) -> None:
        """Make the entries of one directory durable."""
        for changed_directory, change in self._pending:
            if changed_directory == directory:
                change(self._stored_names)
        self._pending = [item for item in self._pending if item[0] != directory]

    def check_faults(self, kind: str, path: str) -> bool:
        """Record a call, and raise the error of a fault that is due. Return True if the write must be short."""
        self.calls.append((kind, path))
        for fault in self.faults:
            if fault.kind != kind or fault.path not in path:
                continue
            fault.after -= 1
            if fault.after <= 0 < fault.times:
                fault.times -= 1
                if fault.error:
                    raise OSError(fault.error, os.strerror(fault.error), path)
                return True
        return False

    def has_directory(self, path: str) -> bool:
        """Return True if the directory exists. Directories are durable at once; only files can be lost."""
        return path in self._directories

    def add_directory(self, path: str) -> None:
        """Make a directory and its parents."""
        while path not in self._directories:
            self._directories.add(path)
            path = os.path.dirname(path)

    def forget(self, storage: SimStorage) -> None:
        """Remove the mount of a process that ended."""
        if storage in self._mounts:
            self._mounts.remove(storage)


class SimStorage:
    """One process's open files on a `SimDisk`."""

    def __init__(self, disk: SimDisk) -> None:
        self._disk = disk
        self._open: dict[int, tuple[File, str]] = {}
        self._reported_failures: dict[int, int] = {}  # handle -> how many failures of its file were reported to it
        self._last_handle = 3
        self.broken = False  # this process alone cannot use the disk: its mount is gone

    def kill(self) -> None:
        """Close all handles and release the locks, like kill -9. Written data stays in the page cache."""
        for handle in list(self._open):
            self.close(handle)
        self._disk.forget(self)

    def _check_faults(self, kind: str, path: str) -> bool:
        if self.broken:
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)
        return self._disk.check_faults(kind, path)

    @property
    def handles(self) -> int:
        """How many handles are open."""
        return len(self._open)

    def open(self, path: str, *, create: bool = False) -> int:
        """See `Storage`."""
        self._check_faults("open", path)
        file = self._disk.names.get(path)
        if file is None:
            if not create or not self._disk.has_directory(os.path.dirname(path)):
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
            created = file = self._disk.new_file()
            self._disk.change(os.path.dirname(path), lambda names: names.__setitem__(path, created))
        self._last_handle += 1
        self._open[self._last_handle] = (file, path)
        self._reported_failures[self._last_handle] = file.failures if file.is_reported else file.failures - 1
        return self._last_handle

    def close(self, handle: int) -> None:
        """See `Storage`."""
        file, _ = self._open.pop(handle)
        del self._reported_failures[handle]
        if file.locked_by is self:
            file.locked_by = None

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """See `Storage`."""
        file, path = self._open[handle]
        self._check_faults("pread", path)
        self._disk.largest_read = max(self._disk.largest_read, size)
        return bytes(file.seen[offset : offset + size])

    def pwrite(self, handle: int, data: Buffer, offset: int) -> int:
        """See `Storage`."""
        file, path = self._open[handle]
        if self._check_faults("pwrite", path):
            data = bytes(data)[: max(1, len(data) // 2)]
        if len(file.seen) < offset:
            file.seen.extend(bytes(offset - len(file.seen)))
        file.touch(offset, offset + len(data))
        file.seen[offset : offset + len(data)] = data
        return len(data)

    def fdatasync(self, handle: int) -> None:
        """See `Storage`; a failure is reported once to each descriptor that was open, or to the first one after it."""
        file, path = self._open[handle]
        error = errno.EIO
        try:
            self._check_faults("fdatasync", path)
        except OSError as failure:
            error = failure.errno or error
            file.fail_write_back()
        if self._reported_failures[handle] != file.failures:
            self._reported_failures[handle] = file.failures
            file.is_reported = True
            raise OSError(error, os.strerror(error), path)
        file.sync()

    def fstat(self, handle: int) -> FileInfo:
        """See `Storage`."""
        file, _ = self._open[handle]
        return FileInfo(len(file.seen), (1, file.number), file.links)

    def stat(self, path: str) -> FileInfo | None:
        """See `Storage`."""
        self._check_faults("info_at", path)
        file = self._disk.names.get(path)
        if file is None:
            return FileInfo(0, (1, 0), 2) if self._disk.has_directory(path) else None
        return FileInfo(len(file.seen), (1, file.number), file.links)

    def inode(self, path: str) -> int:
        """See `Storage`."""
        if path not in self._disk.names:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return self._disk.names[path].number

    def truncate(self, handle: int, size: int) -> None:
        """See `Storage`."""
        file, path = self._open[handle]
        self._check_faults("truncate", path)
        file.touch(min(size, len(file.seen)), max(size, len(file.seen)))
        del file.seen[size:]
        file.seen.extend(bytes(size - len(file.seen)))

    def allocate(self, handle: int, size: int) -> None:
        """See `Storage`."""
        file, path = self._open[handle]
        self._check_faults("allocate", path)
        if size <= 0:
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL), path)
        if len(file.seen) < size:
            file.touch(len(file.seen), size)
            file.seen.extend(bytes(size - len(file.seen)))

    def rename(self, old: str, new: str) -> None:
        """See `Storage`; old and new name change together or not at all."""
        self._check_faults("rename", old)
        file = self._disk.names.get(old)
        if file is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), old)
        replaced = self._disk.names.get(new)
        if replaced is not None:
            replaced.links -= 1

        def change(names: dict[str, File]) -> None:
            if names.get(old) is file:
                del names[old]
            names[new] = file

        self._disk.change(os.path.dirname(new), change)

    def unlink(self, path: str) -> None:
        """See `Storage`."""
        self._check_faults("unlink", path)
        file = self._disk.names.get(path)
        if file is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        file.links -= 1

        def change(names: dict[str, File]) -> None:
            names.pop(path, None)

        self._disk.change(os.path.dirname(path), change)

    def listdir(self, path: str) -> list[str]:
        """See `Storage`."""
        self._check_faults("listdir", path)
        if not self._disk.has_directory(path):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return sorted(os.path.basename(name) for name in self._disk.names if os.path.dirname(name) == path)

    def mkdir(self, path: str) -> None:
        """See `Storage`."""
        self._check_faults("mkdir", path)
        self._disk.add_directory(path)

    def fsync_dir(self, path: str) -> None:
        """See `Storage`."""
        self._check_faults("fsync_dir", path)
        self._disk.sync_names(path)

    def lock(self, handle: int) -> bool:
        """See `Storage`."""
        file, _ = self._open[handle]
        if file.locked_by not in (None, self):
            return False
        file.locked_by = self
        return True

    def limit_permissions(self, copy: str, original: str) -> None:
        """Do nothing, since a simulated disk has one user."""

    def random_id(self) -> bytes:
        """Return 16 bytes from the disk's random generator."""
        return self._disk.rng.randbytes(16)
