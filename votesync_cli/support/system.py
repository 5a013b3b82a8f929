"""The operating system calls that only the command line needs. `node_runtime/platform.py` has those that a node needs too.

Platform-specific modules are imported inside the functions, so this module can be imported everywhere.
"""

import contextlib
import errno
import functools
import os
import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO
lazy import atexit
lazy import ctypes
lazy import shlex
lazy import shutil
lazy import socket
lazy import subprocess
lazy import tempfile

from node_runtime.file_system import REFUSAL_ERRORS, UNSUPPORTED_ERRORS, ignore_refusal
from node_runtime.platform import IS_POSIX, STOP_SIGNALS, full_fsync, is_readable
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

EOF_KEYS = "Ctrl-D" if IS_POSIX else "Ctrl-Z and Enter"  # the keys that end input on a terminal
# For advice. Overwriting leaves a file its owner and its mounts, unless it cannot be written; copying keeps the source's mode.
OVERWRITE_COMMAND = "cp -f --" if IS_POSIX else "copy /Y"
COPY_COMMAND = "cp -p --" if IS_POSIX else "copy /Y"
REMOVE_COMMAND = "rm -f --" if IS_POSIX else "del /Q"

_ENABLE_VIRTUAL_TERMINAL_PROCESSING = 4


# --- files ---


def disk_usage(status: os.stat_result) -> int:
    """Return the bytes that a file occupies on disk, or its size if the system does not report that."""
    blocks = getattr(status, "st_blocks", None)
    return status.st_size if blocks is None else int(blocks) * 512


def sync_path(path: os.PathLike[str]) -> None:
    """Flush a file or the entries of a directory to disk, as far as the system supports it."""
    if not IS_POSIX and os.path.isdir(path):
        return
    handle = os.open(path, os.O_RDONLY if IS_POSIX else os.O_RDWR)
    try:
        full_fsync(handle)
    except OSError as error:
        # For a file on NFS, "permission denied" means that its data was not written.
        if error.errno not in (REFUSAL_ERRORS if os.path.isdir(path) else UNSUPPORTED_ERRORS):
            raise
        log_suppressed_error()
    finally:
        os.close(handle)


def is_open_for_writing(path: os.PathLike[str]) -> bool:
    """Return whether a process, also one in a container, is known to have a file open for writing.

    Only Linux tells, and only to root or the file's owner: it refuses a read lease then. On NFS and SMB, the answer is
    always False. Raises: OSError.
    """
    with open(path, "rb") as file:
        return not try_to_delay_writers(file.fileno())


def try_to_delay_writers(handle: int) -> bool:
    """Let every `open` for writing wait until this handle for reading is closed, if the system allows that.

    Return False if the file is known to be open for writing; see `is_open_for_writing`.
    """
    return _take_lease(handle, is_exclusive=False) != errno.EAGAIN or _is_on_network(os.fstat(handle).st_dev)


def delay_other_opens(handle: int) -> None:
    """Let every `open` of a file wait until this handle is closed, if the system allows that and no other handle exists."""
    _take_lease(handle, is_exclusive=True)


def _take_lease(handle: int, *, is_exclusive: bool) -> int | None:
    """Take a lease until the handle is closed, or return the number of the error. See "Leases" in fcntl(2)."""
    if sys.platform != "linux":
        return errno.ENOSYS
    import fcntl

    try:
        fcntl.fcntl(handle, fcntl.F_SETSIG, signal.SIGURG)  # which is ignored; the usual SIGIO would end this process
        fcntl.fcntl(handle, fcntl.F_SETLEASE, fcntl.F_WRLCK if is_exclusive else fcntl.F_RDLCK)
    except OSError as error:
        if error.errno != errno.EAGAIN:  # which is an answer, and a caller may ask thousands of times
            log_suppressed_error()
        return error.errno
    return None


@functools.cache
def _is_on_network(device: int) -> bool:
    """Return whether a device is NFS or SMB, which also refuse a lease if their server has not granted one."""
    pattern = rf"^\d+ \d+ {os.major(device)}:{os.minor(device)} .* - (nfs|cifs|smb)"
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as mounts:
        return re.search(pattern, mounts.read(), re.MULTILINE) is not None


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


def is_port_free(port: int, *, reuse: bool = True) -> bool:
    """Return whether a server could listen on this port of the loopback now; with `reuse`, TIME_WAIT does not matter."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        if reuse and IS_POSIX:  # on Windows, it would let two servers have the same port
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            probe.listen(1)
        except OSError:
            log_suppressed_error()
            return False
    return True


def find_state_directory(uid: int) -> Path | None:
    """Return where programs keep the state of this user, or None if the user has no home directory."""
    is_caller = uid == current_user_ids()[0]  # under sudo, the variables are root's
    if is_caller and os.path.isabs(named := os.environ.get("XDG_STATE_HOME") or os.environ.get("LOCALAPPDATA", "")):
        return Path(named)
    home = Path(os.path.expanduser("~" if is_caller else f"~{os.environ.get('SUDO_USER') or uid}"))
    return home / ".local" / "state" if home.is_absolute() and os.path.isdir(home) else None


def current_user_ids() -> tuple[int, int]:
    """Return the (uid, gid) of this process. On Windows return root's, since any container user may write to its drives."""
    return (os.getuid(), os.getgid()) if hasattr(os, "getuid") else (0, 0)


def limit_file_size(pid: int, size: int) -> None:
    """Keep another process from writing past `size` bytes of any file. This works only on Linux.

    It calls the C library, because some builds of Python lack `resource.prlimit`.

    Raises: OSError, such as ProcessLookupError.
    """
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


@contextlib.contextmanager
def treat_termination_as_interrupt(*, ends_process: bool = False) -> Iterator[None]:
    """Let SIGTERM and SIGHUP raise KeyboardInterrupt, unless they are ignored, as under `nohup`.

    They do so only once: `timeout` sends its signal twice, and the second one must not interrupt the cleanup.
    With `ends_process`, the signal still ends the process, once the block has ended.
    """
    signals = [number for number in STOP_SIGNALS if signal.getsignal(number) == signal.SIG_DFL]
    received = []

    def interrupt(first: int, _: object) -> None:
        received.append(first)
        for number in signals:
            signal.signal(number, lambda *_: None)  # child processes would inherit SIG_IGN
        raise KeyboardInterrupt

    for number in signals:
        signal.signal(number, interrupt)
    try:
        yield
    finally:
        for number in signals:
            signal.signal(number, signal.SIG_DFL)
        if ends_process and received:
            signal.raise_signal(received[0])


def lower_priority(increment: int) -> None:
    """Lower the scheduling priority of this process, if the system allows it."""
    if hasattr(os, "nice"):
        with suppress_and_log(OSError):
            os.nice(increment)


# --- pipes, terminals and shells ---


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
    directory = tempfile.mkdtemp(prefix="votesync-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    with open(os.path.join(directory, "stdin"), "wb") as copy:
        shutil.copyfileobj(sys.stdin.buffer, copy)
    return copy.name


def enable_ansi_escapes(stream: TextIO) -> bool:
    """Return whether a terminal supports ANSI escape sequences. On Windows, enable them first."""
    if sys.platform == "win32":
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


def shell_quote(text: str) -> str:
    """Quote an argument for this system's shell."""
    if IS_POSIX:
        return shlex.quote(text)
    return subprocess.list2cmdline([text])
