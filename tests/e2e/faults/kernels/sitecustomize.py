"""Python loads this at its start where it is in PYTHONPATH: from then on, the system answers as the one that `KERNEL` names.

Tables of what calls answer elsewhere, each with the source of the fact. Only Python's own calls pass through here, so uvloop
is hidden.
"""

from __future__ import annotations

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
    """What a call does that the system refuses."""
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
        fcntl, "fcntl", lambda usual: lambda handle, what, *more: fsync(handle) if what == 51 else usual(handle, what, *more)
    )
    os.fsync = lambda handle: sys.exit(f"fsync({handle}) reaches no platter")

    # xnu, bsd/kern/uipc_socket.c, sosetoptlock: "the socket has been shutdown, no more sockopt's": EINVAL
    class Socket(socket.socket):
        def setsockopt(self, *option: Any) -> None:
            fail(errno.EINVAL) if is_over(self) else super().setsockopt(*option)

    socket.socket = Socket

    def without_proc(usual: Call) -> Call:
        return lambda path, *more, **named: fail(errno.ENOENT, path) if _in_proc(path) else usual(path, *more, **named)

    change(os, "open", without_proc)
    change(builtins, "open", without_proc)
    change(os.path, "exists", lambda usual: lambda path: not _in_proc(path) and usual(path))


def virtiofs() -> None:
    """Linux in a virtual machine, on a directory (`MOUNT`) that macOS shares with it."""
    mount = os.environ["MOUNT"]

    # github.com/containers/podman/issues/27629: chmod of a socket: "Invalid argument"; 27630: "has no support for sockets"
    def chmod(usual: Call) -> Call:
        def changed(path: Any, *more: Any, **named: Any) -> None:
            is_refused = str(path).startswith(mount) and stat.S_ISSOCK(os.stat(path).st_mode)
            fail(errno.EINVAL, path) if is_refused else usual(path, *more, **named)

        return changed

    change(os, "chmod", chmod)


def musl() -> None:
    """Alpine, on a file system that cannot reserve room."""
    # musl, src/fcntl/posix_fallocate.c: the system call and nothing else, where glibc writes zeros instead
    change(os, "posix_fallocate", lambda _: lambda *_: fail(errno.EOPNOTSUPP))


def full() -> None:
    """A disk that is full as long as there is a file `FULL`."""
    is_full = os.environ["FULL"]
    change(os, "posix_fallocate", lambda usual: lambda *to: fail(errno.ENOSPC) if os.path.exists(is_full) else usual(*to))


def change(module: Any, name: str, new: Callable[[Call], Call]) -> None:
    """Put another function in the place of one of the system's."""
    setattr(module, name, new(getattr(module, name)))


def _in_proc(path: Any) -> bool:
    return str(path).startswith("/proc/")


sys.modules["uvloop"] = None
{"macos": macos, "virtiofs": virtiofs, "musl": musl, "full": full, "plain": bool}[os.environ["KERNEL"]]()
