"""Makes system calls behave as on the system that `KERNEL` names. Python loads this at startup if it is in PYTHONPATH.

Each emulated behavior cites its source. Only Python's own calls pass through here, so uvloop
is hidden.
"""

import builtins
import errno
import fcntl
import os
import socket
import stat
import sys
from collections.abc import Callable
from typing import Any

Call = Callable[..., Any]


def fail(error: int, *about: object) -> None:
    """Raise the OSError of a refused system call."""
    raise OSError(error, os.strerror(error), *about)


def is_over(sock: socket.socket) -> bool:
    """Whether this was a connection that the other side has reset."""
    try:
        return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == b"\x07" and sock.getsockname()[1] > 0  # TCP_CLOSE
    except OSError:
        return False


# Python's documentation of `os`: fdatasync "is not available on MacOS"; posix_fallocate: "Availability: Unix, not macOS"
MACOS_LACKS = {
    "os": ("fdatasync", "posix_fallocate"),
    "socket": ("TCP_KEEPIDLE", "TCP_USER_TIMEOUT"),
}


def macos() -> None:
    """The kernel of macOS, for processes of the local engine."""
    for module, names in MACOS_LACKS.items():
        for name in names:
            delattr(__import__(module), name)
    fsync = os.fsync

    # fsync(2) of macOS: the drive "may not physically write the data to the platters for quite some time"; F_FULLFSYNC does
    fcntl.F_FULLFSYNC = 51
    change(
        fcntl,
        "fcntl",
        lambda original: lambda handle, what, *args: fsync(handle) if what == 51 else original(handle, what, *args),
    )
    os.fsync = lambda handle: sys.exit(f"fsync({handle}) reaches no platter")

    # xnu, bsd/kern/uipc_socket.c, sosetoptlock: "the socket has been shutdown, no more sockopt's": EINVAL
    class Socket(socket.socket):
        def setsockopt(self, *option: Any) -> None:
            if is_over(self):
                fail(errno.EINVAL)
            super().setsockopt(*option)

    socket.socket = Socket

    def without_proc(original: Call) -> Call:
        return lambda path, *args, **kwargs: fail(errno.ENOENT, path) if _in_proc(path) else original(path, *args, **kwargs)

    change(os, "open", without_proc)
    change(builtins, "open", without_proc)
    change(os.path, "exists", lambda original: lambda path: not _in_proc(path) and original(path))


def virtiofs() -> None:
    """Linux in a virtual machine, on a directory (`MOUNT`) that macOS shares with it."""
    mount = os.environ["MOUNT"]

    # github.com/containers/podman/issues/27629: chmod of a socket: "Invalid argument"; 27630: "has no support for sockets"
    def chmod(original: Call) -> Call:
        def changed(path: Any, *args: Any, **kwargs: Any) -> None:
            is_refused = str(path).startswith(mount) and stat.S_ISSOCK(os.stat(path).st_mode)
            if is_refused:
                fail(errno.EINVAL, path)
            original(path, *args, **kwargs)

        return changed

    change(os, "chmod", chmod)


def musl() -> None:
    """Alpine, on a file system that cannot reserve room."""
    # musl, src/fcntl/posix_fallocate.c: the system call and nothing else, where glibc writes zeros instead
    change(os, "posix_fallocate", lambda _: lambda *_: fail(errno.EOPNOTSUPP))


def full() -> None:
    """A disk that is full as long as there is a file `FULL`."""
    is_full = os.environ["FULL"]
    change(os, "posix_fallocate", lambda original: lambda *to: fail(errno.ENOSPC) if os.path.exists(is_full) else original(*to))


def change(module: Any, name: str, new: Callable[[Call], Call]) -> None:
    """Replace a module's function with `new(original)`."""
    setattr(module, name, new(getattr(module, name)))


def _in_proc(path: Any) -> bool:
    return str(path).startswith("/proc/")


sys.modules["uvloop"] = None
{"macos": macos, "virtiofs": virtiofs, "musl": musl, "full": full, "plain": bool}[os.environ["KERNEL"]]()
