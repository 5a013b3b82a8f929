"""Reserves ports of 127.0.0.1 for a project, so that two projects that start at the same time do not choose the same ones.

A reservation is a lock on a file that names the project. Its services inherit the locks of all its ports, so that a port stays
reserved while its node is down. While all of them are down, the project's record says which ports are its own.
"""

import errno
import os
import re
import socket
import stat
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import is_same_path
from node_runtime.port_owners import MAX_OWNER_BYTES, RESERVATIONS_DIR, find_other_owner
from votesync_cli.cluster.engines.local.state import LocalState, PortMap, load_state
from votesync_cli.cluster.engines.polling import wait_until
from votesync_cli.cluster.project.spec import LOOPBACK
from votesync_cli.errors import OPEN_FILES_HINT, EnvironmentFault
from votesync_cli.output.progress import print_note
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.system import is_port_free

LAST_PORT = 65535
_GUARD_TIMEOUT = 2.0  # seconds; a program that takes longer to reserve a port is assumed to be suspended
_FILES_PER_PORT = 5  # the relay has a port's reservation, a TCP and a UDP socket on it, and both ends of a connection


class PortReservations:
    """The ports that this program has reserved. All votesync programs on this machine respect them."""

    def __init__(self) -> None:
        self.held: dict[int, int] = {}  # port -> descriptor

    def choose(self, owner: str, port: int, is_published: bool, *, avoid_time_wait: bool) -> bool:
        """Like `reserve`, for a port that the project does not have yet. One that is not published is shared with nobody."""
        if not is_published and has_wildcard_server(port):
            return False
        return self.reserve(owner, port, is_published, avoid_time_wait=avoid_time_wait)

    def reserve(self, owner: str, port: int, is_published: bool = False, *, avoid_time_wait: bool = False) -> bool:
        """Reserve a port for a project. Return False if another program listens on it or another project has reserved it.

        A published port has no alternative, so it is also taken from another project, unless that is running. `avoid_time_wait`
        is for nodes that may not set SO_REUSEADDR.
        """
        if port in self.held:
            return True
        # The guard lock is needed because the port's file names the previous owner until the new one has written to it.
        guard = _open_lock_file(f"{port}.guard")
        try:
            wait_until(lambda: platform.try_lock(guard), _GUARD_TIMEOUT, 0.002)
            return self._take(owner, port, is_published, reuse=is_published or not avoid_time_wait)
        finally:
            os.close(guard)

    def _take(self, owner: str, port: int, is_published: bool, *, reuse: bool) -> bool:
        fd = _open_lock_file(str(port))
        has_lock = platform.try_lock(fd)
        previous_owner = os.fsdecode(platform.read_at(fd, MAX_OWNER_BYTES, 0))
        was_ours = bool(previous_owner) and is_same_path(previous_owner, owner)
        if not has_lock:  # running services have reserved the port
            os.close(fd)
            return was_ours and is_port_free(port)
        is_usable = is_port_free(port, reuse=reuse)
        if is_usable and not is_published and previous_owner and not was_ours:
            is_usable = not _has_port(_load_other_state(Path(previous_owner)), port)
        if not is_usable:
            os.close(fd)
            return False
        os.ftruncate(fd, 0)
        platform.write_at(fd, os.fsencode(owner), 0)
        self.held[port] = fd
        return True

    def release(self) -> None:
        """Release all ports. A port that a service has inherited stays reserved until it exits. The lock files stay."""
        for fd in self.held.values():
            os.close(fd)
        self.held.clear()


def find_copy_on_port(state: LocalState, port: int) -> Path | None:
    """Return the engine's directory of another project that now has a port of `state`, unless its cluster has another name."""
    owner = find_other_owner(port, Path(state.directory))
    if owner is None:
        return None
    other = _load_other_state(owner)
    if not other.records:  # the other project was removed or moved, or belongs to another user
        return None if is_port_free(port) else owner
    has_same_name = bool(_list_cluster_names(state) & _list_cluster_names(other))
    return owner if has_same_name and _has_port(other, port) else None


def _list_cluster_names(state: LocalState) -> set[str | None]:
    return {record.environment.get("CLUSTER") for record in state.records.values() if record.role == "node"}


def _has_port(state: LocalState, port: int) -> bool:
    return any(port in mapped.values() for mapped in state.ports.values())


def _load_other_state(directory: Path) -> LocalState:
    """Return the state of another project. It is empty if that project is gone, or if this user cannot read it."""
    with suppress_and_log(EnvironmentFault):
        return load_state(directory)
    return LocalState(str(directory))


def has_wildcard_server(port: int) -> bool:
    """Return whether a server has this port on all addresses, as AirPlay has 5000 and 7000, without `is_port_free` noticing.

    macOS lets a node listen on 127.0.0.1 beside such a server. But while the node is down, its clients reach that server.
    """
    if system.system_name() != "macOS":
        return False
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("0.0.0.0", port))  # without listening, which would make the firewall ask the user
        except OSError:
            log_suppressed_error()
            return True
    return False


def check_open_file_limit(ports: PortMap) -> None:
    """Print a note if services with these ports may run out of open files."""
    needed = _FILES_PER_PORT * sum(map(len, ports.values()))
    limit = platform.open_file_limit()
    if needed > limit:
        print_note(f"This cluster may need {needed} open files, but the limit is {limit}. {OPEN_FILES_HINT}")


def address_rewriter(ports: Mapping[str, Mapping[int, int]]) -> Callable[[str], str]:
    """Return a function that replaces `<service>:<port>` of the compose file with `127.0.0.1:<port>` in a text."""
    if not ports:
        return str
    names = "|".join(re.escape(name) for name in sorted(ports, key=len, reverse=True))
    pattern = re.compile(rf"(?<![A-Za-z0-9_.-])({names}):(\d{{1,5}})(?!\d)")

    def replace(match: re.Match[str]) -> str:
        mapped = ports[match[1]].get(int(match[2]), int(match[2]))
        return f"{LOOPBACK}:{mapped}"

    return lambda text: pattern.sub(replace, text)


def _open_lock_file(name: str) -> int:
    """Open a lock file that all users of this machine share. If that fails, open one for this user only."""
    with suppress_and_log(OSError):
        return _open_shared_lock_file(RESERVATIONS_DIR / name)
    try:
        return os.open(_private_lock_dir() / name, os.O_RDWR | os.O_CREAT, 0o600)
    except OSError as error:
        if error.errno == errno.EMFILE:
            raise EnvironmentFault(f"Cannot reserve ports: {error.strerror}.", OPEN_FILES_HINT) from None
        raise EnvironmentFault(
            f"Cannot reserve ports in {tempfile.gettempdir()}: {error.strerror}.",
            "Set TMPDIR to a directory that you can write to.",
        ) from None


def _open_shared_lock_file(path: Path) -> int:
    """Open a lock file that every user may write. It and its directory are created atomically with their final modes.

    Raises: OSError.
    """
    if not path.exists():
        with tempfile.TemporaryDirectory(prefix="votesync-", dir=path.parent.parent) as temporary:
            directory = Path(temporary, "ports")
            file = Path(temporary, "port")
            directory.mkdir()
            directory.chmod(0o1777)
            with suppress_and_log(OSError):  # there is one already
                directory.rename(path.parent)
            file.touch()
            file.chmod(0o666)
            with suppress_and_log(FileExistsError):
                os.link(file, path)
    fd = os.open(path, os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK)
    if not stat.S_ISREG(os.fstat(fd).st_mode):
        os.close(fd)
        raise FileExistsError(errno.EEXIST, "not a regular file", str(path))
    return fd


def _private_lock_dir() -> Path:
    """Return the directory of this user's own reservations.

    Raises: EnvironmentFault if it belongs to somebody else.
    """
    directory = Path(tempfile.gettempdir()) / f"votesync-{os.getuid()}"
    with suppress_and_log(FileExistsError):
        directory.mkdir(mode=0o700)
    status = directory.lstat()
    if status.st_uid != os.getuid() or not directory.is_dir() or directory.is_symlink():
        raise EnvironmentFault(f"{directory} belongs to another user.", "Remove it, or set TMPDIR to another directory.")
    return directory
