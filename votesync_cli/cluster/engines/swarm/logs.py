"""Keeps local copies of the logs of services on other hosts. The copies are read like the logs of local processes.

A log only grows, so only new bytes are fetched. Several programs may do that at the same time, since they write the same bytes
at the same offsets. Lines that the supervisor deleted before they were fetched are a hole in the copy too.
"""

import contextlib
import os
import re
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import ignore_refusal
from node_runtime.supervisor.bounded_log import LOG_BYTES, punch_hole
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.engines.swarm.connection import SupervisorConnection
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors, local_directory
from votesync_cli.cluster.project.project_files import make_directory, translate_os_errors
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

COPY_BYTES = 3 * LOG_BYTES

_OVERLAP = 256  # bytes that are compared to check that a log still matches the end of its copy
_CHUNK_BYTES = 4 * 1024 * 1024  # bytes that a supervisor sends at a time
_FOLLOW_TIMEOUT = 5.0  # seconds that a supervisor waits for new lines before it says that there are none
_RETRY_DELAY = 1.0  # seconds until a host that cannot be reached is tried again


def sync_logs(supervisors: Supervisors, project: ComposeProject, names: Sequence[str]) -> Mapping[str, VotesyncError]:
    """Fetch the new lines of these logs. Return the errors by service."""

    def sync(name: str) -> None:
        with supervisors.connect(project, name) as link:
            sync_log(link, local_directory(project), name)

    _, errors = query_in_parallel(names, sync)
    return errors


@contextlib.contextmanager
def keep_logs_in_sync(supervisors: Supervisors, project: ComposeProject, names: Sequence[str]) -> Iterator[None]:
    """Keep the copies of these logs up to date while the block runs, whatever happens to their hosts."""
    stopped = threading.Event()

    def follow(name: str) -> None:
        while not stopped.is_set():
            with suppress_and_log(VotesyncError), supervisors.connect(project, name) as link:
                while not stopped.is_set():
                    sync_log(link, local_directory(project), name, _FOLLOW_TIMEOUT)
            stopped.wait(_RETRY_DELAY)

    for name in names:
        threading.Thread(target=follow, args=[name], name=f"log-{name}", daemon=True).start()
    try:
        yield
    finally:
        stopped.set()


def log_copy_path(directory: Path, service: str) -> Path:
    """Return the path of a service's copied log. It is a symlink, which changes when the service is recreated."""
    return directory / f"{service}.log"


def sync_log(link: SupervisorConnection, directory: Path, service: str, wait: float = 0.0, limit: int = COPY_BYTES) -> int:
    """Fetch the bytes that the copy lacks, and return how many. If there are none, wait up to `wait` seconds for some.

    The copy keeps up to `limit` bytes of the lines that its host has deleted.

    Raises: VotesyncError.
    """
    info = link.ask("look").header
    name = str(info["log"])
    symlink = log_copy_path(directory, service)
    copy = directory / f"{service}.{name}"
    make_directory(directory)
    with translate_os_errors(directory), os.fdopen(os.open(copy, os.O_RDWR | os.O_CREAT, 0o644), "rb+") as out:
        if not symlink.is_symlink() or symlink.readlink() != Path(copy.name):
            _switch_symlink(symlink, copy)
        start = offset = out.seek(0, os.SEEK_END)
        overlap = platform.read_at(out.fileno(), _OVERLAP, max(0, offset - _OVERLAP))
        can_compare = offset - len(overlap) >= int(info["thinned"])  # else the host has deleted these bytes
        if overlap and can_compare and not link.ask("read", file=name, start=offset - len(overlap)).body.startswith(overlap):
            out.truncate(0)  # its host lost power, and with it the end of the log
            start = offset = 0
        still_on_host = int(info["log_size"]) - int(info["thinned"])
        if sys.platform == "linux" and system.disk_usage(os.fstat(out.fileno())) > still_on_host + limit:
            with ignore_refusal():  # a file system without holes keeps the whole copy
                _drop_thinned_lines(link, name, out.fileno(), int(info["thinned"]))
        while True:
            header, chunk = link.ask("read", file=name, wait=wait, start=offset)
            platform.write_at(out.fileno(), chunk, header["start"])
            if header["length"] < _CHUNK_BYTES:
                return int(header["start"]) + len(chunk) - start
            offset = int(header["start"]) + _CHUNK_BYTES


def _drop_thinned_lines(link: SupervisorConnection, name: str, fd: int, end: int) -> None:
    """Make the first `end` bytes of a copy equal to the log on the host, where they are mostly holes.

    Raises: VotesyncError, OSError.
    """
    kept = []
    offset = 0
    while offset < end:  # fetch before writing, so that a lost connection leaves the copy unchanged
        header, chunk = link.ask("read", file=name, start=offset)
        start = int(header["start"])
        kept += [(start + line.start(), line[0]) for line in re.finditer(rb"[^\0]+", chunk[: max(0, end - start)])]
        offset = start + _CHUNK_BYTES
    if end:
        punch_hole(fd, 0, end)
    for start, lines in kept:
        platform.write_at(fd, lines, start)


def _switch_symlink(path: Path, copy: Path) -> None:
    """Point the symlink `path` at this copy, and remove the older copies."""
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    temporary.unlink(missing_ok=True)
    try:
        temporary.symlink_to(copy.name)
    except OSError as error:
        problem = f"For a swarm, votesync needs to create a symbolic link in {path.parent}, which failed: {error.strerror}."
        raise EnvironmentFault(problem, "Move the project to a local disk with free space.") from None
    temporary.replace(path)
    for old in path.parent.glob(f"{path.stem}.log-*"):
        if old != copy:
            old.unlink()
