"""Reserves ports of 127.0.0.1 for a project, so that two projects that start at the same time do not choose the same ones.

A reservation is a lock on a file that names the project. Its services inherit the locks of all its ports, so that a port stays
reserved while its node is down. While all of them are down, the project's record says which ports are its own.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import socket
import stat
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from node_runtime import platform
from votesync_cli.engines.local.state import load_state
from votesync_cli.engines.polling import wait_until
from votesync_cli.errors import EnvironmentFault
from votesync_cli.project.spec import LOOPBACK

LAST_PORT = 65535
_COMMON = Path("/tmp/votesync-ports")  # every user finds it, whatever the TMPDIR
_GUARD_S = 2.0  # a program that takes longer to reserve a port is suspended, and not waited for
_MOST = 8192  # bytes of a project's name, which is a path


class Reservations:
    """The ports that this program has reserved, among all programs of this machine."""

    def __init__(self) -> None:
        self.held: dict[int, int] = {}  # port -> descriptor

    def take(self, owner: str, port: int, is_published: bool = False, *, avoid_time_wait: bool = False) -> bool:
        """Reserve a port for a project; False if another program listens on it or another project has reserved it.

        A port that `is_published` has no alternative, so it is taken from a project of which nothing runs.
        `avoid_time_wait` is for nodes that may not set SO_REUSEADDR.
        """
        if port in self.held:
            return True
        # One at a time: between locking the port's file and writing its name there, a project looks like the last owner.
        guard = _open(f"{port}.guard")
        try:
            wait_until(lambda: platform.lock(guard), _GUARD_S, 0.002)
            return self._take(owner, port, is_published, reuse=is_published or not avoid_time_wait)
        finally:
            os.close(guard)

    def _take(self, owner: str, port: int, is_published: bool, *, reuse: bool) -> bool:
        handle = _open(str(port))
        if not platform.lock(handle):
            reserved = platform.read_at(handle, _MOST, 0) == os.fsencode(owner)  # by running services of this project
            os.close(handle)
            return reserved and is_free(port)
        before = os.fsdecode(platform.read_at(handle, _MOST, 0))
        is_usable = is_free(port, reuse=reuse)
        if not is_usable or (before not in ("", owner) and not is_published and _is_port_of(Path(before), port)):
            os.close(handle)
            return False
        os.ftruncate(handle, 0)
        platform.write_at(handle, os.fsencode(owner), 0)
        self.held[port] = handle
        return True

    def release(self) -> None:
        """Release all ports, except for those that a service has inherited, until it ends. The small files stay."""
        for handle in self.held.values():
            os.close(handle)
        self.held.clear()


def _is_port_of(project: Path, port: int) -> bool:
    """Whether this project still exists and has the port; one that this user cannot read counts only while it runs."""
    try:
        return any(port in mapped.values() for mapped in load_state(project).ports.values())
    except EnvironmentFault:
        return False


def is_free(port: int, *, reuse: bool = True) -> bool:
    """Whether a server could listen on this port now; with `reuse` (SO_REUSEADDR), TIME_WAIT does not matter."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        if reuse and platform.IS_POSIX:  # on Windows, it would let two servers have the same port
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((LOOPBACK, port))
            probe.listen(1)
        except OSError:
            return False
    return True


def rewriter(ports: Mapping[str, Mapping[int, int]]) -> Callable[[str], str]:
    """A function that replaces `<service>:<port>` of the compose file with `127.0.0.1:<port>` in a text."""
    if not ports:
        return str
    names = "|".join(re.escape(name) for name in sorted(ports, key=len, reverse=True))
    pattern = re.compile(rf"(?<![A-Za-z0-9_.-])({names}):(\d{{1,5}})(?!\d)")

    def replace(match: re.Match[str]) -> str:
        mapped = ports[match[1]].get(int(match[2]), int(match[2]))
        return f"{LOOPBACK}:{mapped}"

    return lambda text: pattern.sub(replace, text)


def _open(name: str) -> int:
    """A file that all users of this machine lock; if they cannot share it, one for this user alone."""
    with contextlib.suppress(OSError):
        return _shared(_COMMON / name)
    try:
        return os.open(_register() / name, os.O_RDWR | os.O_CREAT, 0o600)
    except OSError as error:
        raise EnvironmentFault(
            f"Cannot reserve ports in {tempfile.gettempdir()}: {error.strerror}.",
            "Set TMPDIR to a directory that you can write to.",
        ) from None


def _shared(path: Path) -> int:
    """Open a lock file that every user may write. It and its directory appear with that mode, so nobody finds them closed.

    Raises: OSError.
    """
    if not path.exists():
        with tempfile.TemporaryDirectory(prefix="votesync-", dir=path.parent.parent) as draft:
            directory, file = Path(draft, "ports"), Path(draft, "port")
            directory.mkdir()
            directory.chmod(0o1777)
            with contextlib.suppress(OSError):  # there is one already
                directory.rename(path.parent)
            file.touch()
            file.chmod(0o666)
            with contextlib.suppress(FileExistsError):
                os.link(file, path)
    handle = os.open(path, os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK)
    if not stat.S_ISREG(os.fstat(handle).st_mode):
        os.close(handle)
        raise FileExistsError(errno.EEXIST, "not a regular file", str(path))
    return handle


def _register() -> Path:
    """The directory of this user's own reservations.

    Raises: EnvironmentFault if it belongs to somebody else.
    """
    directory = Path(tempfile.gettempdir()) / f"votesync-{os.getuid()}"
    with contextlib.suppress(FileExistsError):
        directory.mkdir(mode=0o700)
    status = directory.lstat()
    if status.st_uid != os.getuid() or not directory.is_dir() or directory.is_symlink():
        raise EnvironmentFault(f"{directory} belongs to another user.", "Remove it, or set TMPDIR to another directory.")
    return directory
