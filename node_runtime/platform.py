"""Operating system calls. This is the only module of a node that handles the differences between Linux, macOS and Windows.

Platform-specific modules are imported inside the functions, so this module can be imported everywhere.
"""

import contextlib
import errno
import os
import signal
import struct
import sys
import time
from collections.abc import Callable
from typing import BinaryIO
lazy import ctypes
lazy import select
lazy import site
lazy import socket

from node_runtime.file_system import REFUSAL_ERRORS, ignore_refusal, is_same_path

# Running nodes as local processes needs POSIX: fork, UNIX sockets and SIGSTOP. Containers run on any system.
IS_POSIX = os.name == "posix"
O_BINARY = getattr(os, "O_BINARY", 0)  # for `os.open`: without it, Windows translates line ends
O_NOFOLLOW = getattr(os, "O_NOFOLLOW", 0)
O_NONBLOCK = getattr(os, "O_NONBLOCK", 0)
STOP_SIGNALS = tuple(getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK") if hasattr(signal, name))


_WANTED_OPEN_FILES = 8192  # enough for all clients that a node accepts; the default is 256 on macOS, and often 1,024 on Linux

DISK_FULL_ERRORS = {errno.ENOSPC, errno.EDQUOT}
RESOURCE_ERRORS = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}  # temporary, so worth a retry
_ZERO_FILL_BYTES = 1024 * 1024

# Windows locks byte ranges, which other processes then cannot read. So lock a byte far beyond the file's content.
_LOCK_OFFSET = 1 << 30

# A Python that was built with old headers, as some of conda's are, lacks these constants although the system has them.
_F_OFD_GETLK = 36
_F_OFD_SETLK = 37
_SEEK_DATA = getattr(os, "SEEK_DATA", {"linux": 3, "darwin": 4}.get(sys.platform))
_SEEK_HOLE = getattr(os, "SEEK_HOLE", {"linux": 4, "darwin": 3}.get(sys.platform))
_LINUX_TCP_OPTIONS = {"TCP_USER_TIMEOUT": 18, "TCP_NOTSENT_LOWAT": 25}

_FLOCK = struct.Struct("hhqqi0q")  # `struct flock` of Linux: type, whence, start, length and pid


# --- files ---


def is_own_file(status: os.stat_result) -> bool:
    """Return whether the user of this process owns a file. Windows does not tell, so there the answer is False."""
    return IS_POSIX and status.st_uid == os.geteuid()


def open_lock_file(path: str | os.PathLike[str]) -> int:
    """Open or create a file for `try_lock`, and return its descriptor.

    NFS grants an exclusive lock only on a file that is open for writing. A file of another user, such as one that `sudo` has
    left, is opened for reading, which is enough on a local disk.

    Raises: OSError.
    """
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT, 0o644)
    except PermissionError:
        if not os.path.exists(path):
            raise
        return os.open(path, os.O_RDONLY)


def try_lock(handle: int, *, shared: bool = False) -> bool:
    """Lock an open file without waiting. Return False if another process holds the lock. Closing the file releases it.

    Windows has no shared locks. There, a process that only checks whether the file is locked takes the exclusive lock for a
    moment, and another one that checks at that moment gets False.
    """
    if sys.platform == "win32":
        import msvcrt

        position = os.lseek(handle, 0, os.SEEK_CUR)
        os.lseek(handle, _LOCK_OFFSET, os.SEEK_SET)
        try:
            msvcrt.locking(handle, msvcrt.LK_NBLCK, 1)
        except OSError:
            return False
        finally:
            os.lseek(handle, position, os.SEEK_SET)
        return True
    import fcntl

    try:
        fcntl.flock(handle, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def lock_byte(handle: int, offset: int) -> None:
    """Take a shared lock on one byte of an open file, until this descriptor is closed. The byte may lie beyond the file's end.

    This works only on Linux, and does nothing elsewhere. The portable kind of lock would end as soon as the process closes any
    descriptor of the file.

    Raises: OSError.
    """
    if sys.platform == "linux":
        import fcntl

        fcntl.fcntl(handle, _F_OFD_SETLK, _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, offset, 1, 0))


def list_locked_bytes(handle: int, start: int, end: int) -> list[int]:
    """Return the offsets in [start, end) that `lock_byte` has locked through other descriptors of a file.

    If another program has locked a longer range that overlaps this one, some or all of these offsets are not found.

    Raises: OSError.
    """
    if sys.platform == "linux" and start < end:
        import fcntl

        question = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, start, end - start, 0)
        kind, _, offset, length, _ = _FLOCK.unpack(fcntl.fcntl(handle, _F_OFD_GETLK, question))
        if kind != fcntl.F_UNLCK and length == 1 and start <= offset < end:  # the answer is any one of the locks
            return [*list_locked_bytes(handle, start, offset), offset, *list_locked_bytes(handle, offset + 1, end)]
    return []


def _read_at(handle: int, size: int, offset: int) -> bytes:
    os.lseek(handle, offset, os.SEEK_SET)
    return os.read(handle, size)


def _write_at(handle: int, data: bytes | bytearray | memoryview, offset: int) -> int:
    os.lseek(handle, offset, os.SEEK_SET)
    return os.write(handle, data)


# `pread` and `pwrite`. The fallbacks move the file position, so threads must not share the descriptor.
read_at: Callable[[int, int, int], bytes] = getattr(os, "pread", _read_at)
write_at: Callable[[int, bytes | bytearray | memoryview, int], int] = getattr(os, "pwrite", _write_at)


def remove_lock_file(path: str | os.PathLike[str], *, is_held: bool) -> None:
    """Remove a lock file. Call this twice: while the lock is held, and after releasing it.

    Windows can only remove a file that nobody has open, so there the second call removes it. On POSIX the first call does,
    because after the release the path may already belong to another process.
    """
    if is_held == IS_POSIX:
        with contextlib.suppress(FileNotFoundError), ignore_refusal():  # a lock file that remains does no harm
            os.unlink(path)


def seek_data(file: BinaryIO, offset: int) -> int:
    """Seek to `offset`, or to the end of the hole that contains it, and return the new position.

    A hole at the end of the file is not skipped, nor is any hole on a system that cannot find them. Raises: OSError.
    """
    found = _find_offset(file, offset, _SEEK_DATA)
    return file.seek(offset if found is None else found)


def find_hole(file: BinaryIO, offset: int) -> int | None:
    """Return where the first hole from `offset` on begins. The end of the file counts as one. None if the system cannot tell.

    Raises: OSError.
    """
    return _find_offset(file, offset, _SEEK_HOLE)


def _find_offset(file: BinaryIO, offset: int, whence: int | None) -> int | None:
    """Return where `lseek` would go, without moving the file. `file.seek` rejects a `whence` that Python was built without."""
    if whence is None:
        return None
    handle = file.fileno()
    position = os.lseek(handle, 0, os.SEEK_CUR)
    try:
        return os.lseek(handle, offset, whence)
    except OSError as error:
        if error.errno not in {errno.ENXIO, errno.EINVAL, *REFUSAL_ERRORS}:  # nothing follows, or holes are not supported
            raise
        return None
    finally:
        os.lseek(handle, position, os.SEEK_SET)  # the file's buffer relies on this position


def free_space(path: str) -> int:
    """Return the bytes available to this process on a directory's disk, or 0 on an error."""
    try:
        status = os.statvfs(path)
    except OSError:
        return 0
    return status.f_bavail * status.f_frsize


def sync_data(handle: int) -> None:
    """Flush a file's data and size to disk."""
    if hasattr(os, "fdatasync"):
        os.fdatasync(handle)
    else:
        full_fsync(handle)


def sync_directory(handle: int) -> None:
    """Flush the entries of an open directory to disk. Mounts that do not support this persist them on their own."""
    with ignore_refusal():
        full_fsync(handle)


def full_fsync(handle: int) -> None:
    """Fsync a file. On macOS use F_FULLFSYNC, since its fsync leaves the data in the drive's volatile cache."""
    if IS_POSIX:
        import fcntl

        if hasattr(fcntl, "F_FULLFSYNC"):
            with ignore_refusal():
                fcntl.fcntl(handle, fcntl.F_FULLFSYNC)
                return
    os.fsync(handle)


def preallocate(handle: int, size: int) -> None:
    """Extend a file to at least `size` bytes and allocate the space, so that a full disk is detected now."""
    if hasattr(os, "posix_fallocate"):
        with ignore_refusal():
            os.posix_fallocate(handle, 0, size)
            return
    end = os.fstat(handle).st_size
    while end < size:  # write zeros instead; glibc has this fallback built in, but musl does not
        end += write_at(handle, bytes(min(_ZERO_FILL_BYTES, size - end)), end)


def boot_id() -> str | None:
    """Return the ID of the current boot, or None if there is none. Processes with the same ID share a monotonic clock."""
    with contextlib.suppress(OSError), open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
        return file.read().strip()
    if not IS_POSIX:
        return None
    sysctl = getattr(ctypes.CDLL(None), "sysctlbyname", None)
    buffer = ctypes.create_string_buffer(64)
    if sysctl is None or sysctl(b"kern.bootsessionuuid", buffer, ctypes.byref(ctypes.c_size_t(len(buffer))), None, 0):
        return None
    return buffer.value.decode("ascii")


# --- processes ---


def raise_open_file_limit() -> None:
    """Raise the soft limit on open files as far as votesync needs it and the system allows. Child processes inherit it."""
    if not IS_POSIX:
        return  # there is no such limit
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):  # macOS has a further limit, which `getrlimit` does not show
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, _WANTED_OPEN_FILES)), hard))


def open_file_limit() -> int:
    """Return the limit on open files of this process."""
    try:
        import resource
    except ImportError:  # Windows, where sockets do not count as open files
        return 1 << 20
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


# --- sockets, pipes and child processes ---


def find_tcp_option(name: str) -> int | None:
    """Return the number of a socket option such as TCP_USER_TIMEOUT, or None if this system lacks it."""
    return getattr(socket, name, _LINUX_TCP_OPTIONS.get(name) if sys.platform == "linux" else None)


def is_readable(handle: int, timeout: float) -> bool:
    """Wait for input or end of file. Return False if there is neither before the timeout."""
    if sys.platform == "win32":
        return _is_readable_on_windows(handle, timeout)
    return bool(select.select([handle], [], [], timeout)[0])


def _is_readable_on_windows(handle: int, timeout: float) -> bool:
    """Poll a pipe, since `select` only supports sockets on Windows.

    A regular file is always readable. A terminal never counts as readable, since it delivers one line at a time.
    """
    if sys.platform == "win32":
        import _winapi
        import msvcrt

        deadline = time.monotonic() + timeout
        while not os.isatty(handle):
            try:
                if _winapi.PeekNamedPipe(msvcrt.get_osfhandle(handle), 0)[0]:
                    return True
            except OSError:  # not a pipe, or its writer has closed it
                return True
            if time.monotonic() >= deadline:
                break
            time.sleep(0.005)
    return False


def python_path(inherited: str = "") -> str:
    """Return the PYTHONPATH with which another process of this Python imports this votesync, followed by `inherited`.

    site-packages is left out: there it would precede the standard library, and a backport such as `typing` would replace it.
    """
    root = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
    site_dirs = site.getsitepackages()
    if site.ENABLE_USER_SITE:
        site_dirs.append(site.getusersitepackages())
    if any(is_same_path(root, directory) for directory in site_dirs):
        return inherited
    return os.pathsep.join(filter(None, (root, inherited)))
