"""Operating system calls. This is the only module that handles the differences between Linux, macOS and Windows.

Platform-specific modules are imported inside the functions, so this module can be imported everywhere.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal
import struct
import sys
import time
from collections.abc import Callable
from typing import BinaryIO, TextIO

from node_runtime.file_system import REFUSAL_ERRORS, UNSUPPORTED_ERRORS, ignore_refusal, is_same_path

# Running nodes as local processes needs POSIX: fork, UNIX sockets and SIGSTOP. Containers run on any system.
IS_POSIX = os.name == "posix"
O_BINARY = getattr(os, "O_BINARY", 0)  # for `os.open`: without it, Windows translates line ends
O_NOFOLLOW = getattr(os, "O_NOFOLLOW", 0)
STOP_SIGNALS = tuple(getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK") if hasattr(signal, name))

EOF_KEYS = "Ctrl-D" if IS_POSIX else "Ctrl-Z and Enter"  # the keys that end input on a terminal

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
_ENABLE_VIRTUAL_TERMINAL_PROCESSING = 4


# --- files ---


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


def disk_usage(status: os.stat_result) -> int:
    """Return the bytes that a file occupies on disk, or its size if the system does not report that."""
    blocks = getattr(status, "st_blocks", None)
    return status.st_size if blocks is None else int(blocks) * 512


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
        _full_fsync(handle)


def sync_directory(handle: int) -> None:
    """Flush the entries of an open directory to disk. Mounts that do not support this persist them on their own."""
    with ignore_refusal():
        _full_fsync(handle)


def sync_path(path: os.PathLike[str]) -> None:
    """Flush a file or the entries of a directory to disk, as far as the system supports it."""
    if not IS_POSIX and os.path.isdir(path):
        return
    handle = os.open(path, os.O_RDONLY if IS_POSIX else os.O_RDWR)
    try:
        _full_fsync(handle)
    except OSError as error:
        # For a file on NFS, "permission denied" means that its data was not written.
        if error.errno not in (REFUSAL_ERRORS if os.path.isdir(path) else UNSUPPORTED_ERRORS):
            raise
    finally:
        os.close(handle)


def _full_fsync(handle: int) -> None:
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
    import ctypes

    sysctl = getattr(ctypes.CDLL(None), "sysctlbyname", None)
    buffer = ctypes.create_string_buffer(64)
    if sysctl is None or sysctl(b"kern.bootsessionuuid", buffer, ctypes.byref(ctypes.c_size_t(len(buffer))), None, 0):
        return None
    return buffer.value.decode("ascii")


# --- users and processes ---


def system_name() -> str:
    """Return "Linux", "WSL", "macOS" or "Windows"."""
    if sys.platform == "linux" and "microsoft" in os.uname().release.lower():
        return "WSL"
    return {"linux": "Linux", "darwin": "macOS", "win32": "Windows"}.get(sys.platform, sys.platform)


def is_root() -> bool:
    """Return whether this process runs as root, and so may change the owner of files."""
    return hasattr(os, "geteuid") and os.geteuid() == 0


def change_owner(path: str | os.PathLike[str], uid: int, gid: int) -> None:
    """Change the owner of a file if its file system allows that, without following symbolic links. Requires root."""
    with ignore_refusal():
        os.chown(path, uid, gid, follow_symlinks=False)


def current_user_ids() -> tuple[int, int]:
    """Return the (uid, gid) of this process. On Windows return root's, since any container user may write to its drives."""
    return (os.getuid(), os.getgid()) if hasattr(os, "getuid") else (0, 0)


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


def limit_file_size(pid: int, size: int) -> None:
    """Keep another process from writing past `size` bytes of any file. This works only on Linux.

    It calls the C library, because some builds of Python lack `resource.prlimit`.

    Raises: OSError, such as ProcessLookupError.
    """
    import ctypes
    import resource

    libc = ctypes.CDLL(None, use_errno=True)
    prlimit = getattr(libc, "prlimit64", None) or libc.prlimit
    limits = (ctypes.c_uint64 * 2)()  # the soft and the hard limit
    if prlimit(pid, resource.RLIMIT_FSIZE, None, limits) == 0:
        limits[0] = size
        if prlimit(pid, resource.RLIMIT_FSIZE, limits, None) == 0:
            return
    code = ctypes.get_errno()
    raise OSError(code, os.strerror(code))


def lower_priority(increment: int) -> None:
    """Lower the scheduling priority of this process, if the system allows it."""
    if hasattr(os, "nice"):
        with contextlib.suppress(OSError):
            os.nice(increment)


# --- sockets, pipes, terminals and shells ---


def find_tcp_option(name: str) -> int | None:
    """Return the number of a socket option such as TCP_USER_TIMEOUT, or None if this system lacks it."""
    import socket

    return getattr(socket, name, _LINUX_TCP_OPTIONS.get(name) if sys.platform == "linux" else None)


def is_readable(handle: int, timeout: float) -> bool:
    """Wait for input or end of file. Return False if there is neither before the timeout."""
    if sys.platform == "win32":
        return _is_readable_on_windows(handle, timeout)
    import select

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


def read_input(handle: int, size: int) -> bytes:
    """Read some bytes, or none at end of file. Terminal input on Windows is returned as UTF-8 in any code page."""
    # Python handles a signal that arrives just before a blocking call only when that call returns.
    # Short waits keep such a Ctrl-C from being ignored until the next input.
    while IS_POSIX and not is_readable(handle, 0.2):
        pass
    if IS_POSIX or not os.isatty(handle):
        return os.read(handle, size)
    return sys.stdin.readline().encode()


def stdin_path() -> str:
    """Return a path from which stdin can be read. On Windows this is a temporary copy, deleted at exit."""
    if IS_POSIX:
        return "/dev/stdin"
    import atexit
    import shutil
    import tempfile

    directory = tempfile.mkdtemp(prefix="votesync-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    with open(os.path.join(directory, "stdin"), "wb") as copy:
        shutil.copyfileobj(sys.stdin.buffer, copy)
    return copy.name


def enable_ansi_escapes(stream: TextIO) -> bool:
    """Return whether a terminal supports ANSI escape sequences. On Windows, enable them first."""
    if sys.platform == "win32":
        import ctypes
        import msvcrt

        console = ctypes.c_void_p(msvcrt.get_osfhandle(stream.fileno()))
        mode = ctypes.c_ulong()
        kernel32 = ctypes.windll.kernel32
        is_console = kernel32.GetConsoleMode(console, ctypes.byref(mode))
        return bool(is_console and kernel32.SetConsoleMode(console, mode.value | _ENABLE_VIRTUAL_TERMINAL_PROCESSING))
    return True


def is_broken_pipe(error: OSError) -> bool:
    """Return whether a write failed because the reader has closed the pipe."""
    return isinstance(error, BrokenPipeError) or (not IS_POSIX and error.errno == errno.EINVAL and error.filename is None)


def python_path(inherited: str = "") -> str:
    """Return the PYTHONPATH with which another process of this Python imports this votesync, followed by `inherited`.

    site-packages is left out: there it would precede the standard library, and a backport such as `typing` would replace it.
    """
    import site

    root = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
    site_dirs = site.getsitepackages()
    if site.ENABLE_USER_SITE:
        site_dirs.append(site.getusersitepackages())
    if any(is_same_path(root, directory) for directory in site_dirs):
        return inherited
    return os.pathsep.join(filter(None, (root, inherited)))


def shell_quote(text: str) -> str:
    """Quote an argument for this system's shell."""
    if IS_POSIX:
        import shlex

        return shlex.quote(text)
    import subprocess

    return subprocess.list2cmdline([text])
