"""What the operating system can do: the one module that knows where Linux, macOS and Windows differ.

Nothing here imports what only one of them has until it is called, so that every program can import it everywhere.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal
import sys
import time
from collections.abc import Callable
from typing import TextIO

IS_POSIX = os.name == "posix"  # what nodes need as processes: fork, UNIX sockets, signals that pause. Containers run anywhere
BINARY = getattr(os, "O_BINARY", 0)  # for `os.open`: without it, Windows translates line ends
NO_LINKS = getattr(os, "O_NOFOLLOW", 0)
ENDINGS = tuple(getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK") if hasattr(signal, name))

END_OF_INPUT = "Ctrl-D" if IS_POSIX else "Ctrl-Z and Enter"  # how people end what they type

FULL = {errno.ENOSPC, errno.EDQUOT}
SHORTAGES = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}  # the system may have again soon what it lacks now
_MISSING = {errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOSYS, errno.ENOTTY}  # a file system does not have this call
_ZEROS = 1024 * 1024

_LOCKED = 1 << 30  # Windows locks bytes, and then only the holder can read them: take one behind all that a file says
_ESCAPES = 4  # ENABLE_VIRTUAL_TERMINAL_PROCESSING


# --- files ---


def lock(handle: int, *, shared: bool = False) -> bool:
    """Lock an open file without waiting; False where another process has it. It is released when the file is closed.

    On Windows, a shared lock is like any other: two who ask at the same moment may each believe that a third one has it.
    """
    if sys.platform == "win32":
        import msvcrt

        place = os.lseek(handle, 0, os.SEEK_CUR)
        os.lseek(handle, _LOCKED, os.SEEK_SET)
        try:
            msvcrt.locking(handle, msvcrt.LK_NBLCK, 1)
        except OSError:
            return False
        finally:
            os.lseek(handle, place, os.SEEK_SET)
        return True
    import fcntl

    try:
        fcntl.flock(handle, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _read_at(handle: int, size: int, offset: int) -> bytes:
    os.lseek(handle, offset, os.SEEK_SET)
    return os.read(handle, size)


def _write_at(handle: int, data: bytes | bytearray | memoryview, offset: int) -> int:
    os.lseek(handle, offset, os.SEEK_SET)
    return os.write(handle, data)


# `pread` and `pwrite`. Where there are none, the file's position moves, so no two threads may share the file.
read_at: Callable[[int, int, int], bytes] = getattr(os, "pread", _read_at)
write_at: Callable[[int, bytes | bytearray | memoryview, int], int] = getattr(os, "pwrite", _write_at)


def remove_lock_file(path: str | os.PathLike[str], *, is_held: bool) -> None:
    """Remove a lock file, called once while it `is_held` and once after: Windows only removes files that nobody has open.

    Elsewhere it has to go before its lock does. Later, it might be the new one of somebody else.
    """
    if is_held == IS_POSIX:
        with contextlib.suppress(FileNotFoundError, *([] if IS_POSIX else [PermissionError])):
            os.unlink(path)


def disk_space(status: os.stat_result) -> int:
    """Bytes that a file takes on the disk, as far as the system says."""
    blocks = getattr(status, "st_blocks", None)
    return status.st_size if blocks is None else int(blocks) * 512


def free_space(path: str) -> int:
    """Bytes that are left for this process on the disk of a directory; 0 if it cannot be asked any more."""
    try:
        status = os.statvfs(path)
    except OSError:
        return 0
    return status.f_bavail * status.f_frsize


def sync_data(handle: int) -> None:
    """Return when a file's bytes and its size are on the disk."""
    if hasattr(os, "fdatasync"):
        os.fdatasync(handle)
    else:
        _sync(handle)


def sync_names(handle: int) -> None:
    """Return when the names in an open directory are on the disk. Some mounts have no such call: they keep names themselves."""
    try:
        _sync(handle)
    except OSError as error:
        if error.errno not in _MISSING:
            raise


def sync_path(path: os.PathLike[str]) -> None:
    """Return when a file, or the names in a directory, are on the disk, as far as the system offers that."""
    if not IS_POSIX and os.path.isdir(path):
        return
    handle = os.open(path, os.O_RDONLY if IS_POSIX else os.O_RDWR)
    try:
        sync_names(handle)
    finally:
        os.close(handle)


def _sync(handle: int) -> None:
    """fsync; that of macOS leaves everything in the drive's own memory, where a power failure loses it."""
    if IS_POSIX:
        import fcntl

        if hasattr(fcntl, "F_FULLFSYNC"):
            try:
                fcntl.fcntl(handle, fcntl.F_FULLFSYNC)
            except OSError as error:
                if error.errno not in _MISSING:
                    raise
            else:
                return
    os.fsync(handle)


def reserve(handle: int, size: int) -> None:
    """Make a file at least `size` bytes long, and reserve the room: a full disk shows here."""
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(handle, 0, size)
        except OSError as error:
            if error.errno not in _MISSING:
                raise
        else:
            return
    end = os.fstat(handle).st_size
    while end < size:  # as glibc does where a file system cannot reserve room, and musl does not
        end += write_at(handle, bytes(min(_ZEROS, size - end)), end)


def boot_id() -> str | None:
    """Names this run of the machine, on which all monotonic clocks are one. None where the system has no such name."""
    with contextlib.suppress(OSError), open("/proc/sys/kernel/random/boot_id", encoding="ascii") as linux:
        return linux.read().strip()
    if not IS_POSIX:
        return None
    import ctypes

    sysctl = getattr(ctypes.CDLL(None), "sysctlbyname", None)
    buffer = ctypes.create_string_buffer(64)
    if sysctl is None or sysctl(b"kern.bootsessionuuid", buffer, ctypes.byref(ctypes.c_size_t(len(buffer))), None, 0):
        return None
    return buffer.value.decode("ascii")


# --- users and processes ---


def name() -> str:
    """Linux, WSL, macOS or Windows."""
    if sys.platform == "linux" and "microsoft" in os.uname().release.lower():
        return "WSL"
    return {"linux": "Linux", "darwin": "macOS", "win32": "Windows"}.get(sys.platform, sys.platform)


def is_root() -> bool:
    """Whether this process may give files to other users."""
    return hasattr(os, "geteuid") and os.geteuid() == 0


def change_owner(path: str | os.PathLike[str], uid: int, gid: int) -> None:
    """Give a file, or a link itself, to a user; only root can."""
    os.chown(path, uid, gid, follow_symlinks=False)


def user() -> tuple[int, int]:
    """The (uid, gid) of this process. On Windows, nobody has one, and containers may write to its drives as any user: root."""
    return (os.getuid(), os.getgid()) if hasattr(os, "getuid") else (0, 0)


def allow_descriptors(count: int) -> None:
    """Let this process have `count` open files, or as many as its user may have."""
    if not IS_POSIX:
        return  # there is no such limit
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, count)), hard))


def most_descriptors() -> int:
    """How many open files this process may have."""
    try:
        import resource
    except ImportError:  # Windows, where sockets are none of them
        return 1 << 20
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def let_others_go_first(by: int) -> None:
    """Run with less priority, where the system lets a process choose."""
    if hasattr(os, "nice"):
        with contextlib.suppress(OSError):
            os.nice(by)


# --- pipes, terminals and shells ---


def is_readable(handle: int, wait: float) -> bool:
    """Whether there is input within `wait` seconds, or its end."""
    if sys.platform == "win32":
        return _is_readable_on_windows(handle, wait)
    import select

    return bool(select.select([handle], [], [], wait)[0])


def _is_readable_on_windows(handle: int, wait: float) -> bool:
    """`select` knows only sockets there. A file can always be read; a keyboard has one line at a time."""
    if sys.platform == "win32":
        import _winapi
        import msvcrt

        until = time.monotonic() + wait
        while not os.isatty(handle):
            try:
                if _winapi.PeekNamedPipe(msvcrt.get_osfhandle(handle), 0)[0]:
                    return True
            except OSError:  # no pipe, or one whose writer is gone
                return True
            if time.monotonic() >= until:
                break
            time.sleep(0.005)
    return False


def read_input(handle: int, size: int) -> bytes:
    """Some bytes; none at the end. What is typed on Windows comes as UTF-8, whatever the code page."""
    if IS_POSIX or not os.isatty(handle):
        return os.read(handle, size)
    return sys.stdin.readline().encode()


def input_as_file() -> str:
    """Where standard input can be opened by name. Windows needs a copy for that, which is gone when this process is."""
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


def understands_escapes(stream: TextIO) -> bool:
    """Whether this terminal understands colours in the text; those of Windows are asked to."""
    if sys.platform == "win32":
        import ctypes
        import msvcrt

        console, mode = ctypes.c_void_p(msvcrt.get_osfhandle(stream.fileno())), ctypes.c_ulong()
        system = ctypes.windll.kernel32
        is_console = system.GetConsoleMode(console, ctypes.byref(mode))
        return bool(is_console and system.SetConsoleMode(console, mode.value | _ESCAPES))
    return True


def is_reader_gone(error: OSError) -> bool:
    """Whether a write failed because nobody reads the pipe any more."""
    return isinstance(error, BrokenPipeError) or (not IS_POSIX and error.errno == errno.EINVAL and error.filename is None)


def quoted(text: str) -> str:
    """A word as this system's shells take it."""
    if IS_POSIX:
        import shlex

        return shlex.quote(text)
    import subprocess

    return subprocess.list2cmdline([text])
