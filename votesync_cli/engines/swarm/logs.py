"""Keeps copies of the logs of services on other hosts, which are then read like those of local processes.

A log only grows, so only what is new is fetched, and several programs may do it at the same time: they write the same bytes to
the same places. What its supervisor has thinned out before anybody fetched it is a hole in the copy, too.
"""

from __future__ import annotations

import contextlib
import os
import re
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from node_runtime import platform
from node_runtime.bounded_log import LOG_BYTES, punch_hole
from votesync_cli.engines.polling import each
from votesync_cli.engines.swarm.link import SupervisorLink
from votesync_cli.engines.swarm.supervisors import Supervisors, local_directory
from votesync_cli.errors import VotesyncError
from votesync_cli.project.project_files import make_directory, using
from votesync_cli.project.services import ComposeProject

COPY_BYTES = 3 * LOG_BYTES

_OVERLAP = 256  # bytes that tell whether a log still goes on where its copy ends
_PIECE = 4 * 1024 * 1024  # bytes that a supervisor sends at a time
_FOLLOW = 5.0  # seconds that a supervisor waits for new lines before it says that there are none
_AGAIN = 1.0  # seconds until a host that cannot be reached is tried again


def sync_logs(supervisors: Supervisors, project: ComposeProject, names: Sequence[str]) -> Mapping[str, VotesyncError]:
    """Fetch what is new in these logs; returns why that was not possible for some."""

    def sync(name: str) -> None:
        with supervisors.link(project, name) as link:
            sync_log(link, local_directory(project), name)

    return each(names, sync)[1]


@contextlib.contextmanager
def kept_in_sync(supervisors: Supervisors, project: ComposeProject, names: Sequence[str]) -> Iterator[None]:
    """Keep the copies of these logs up to date while the block runs, whatever happens to their hosts."""
    over = threading.Event()

    def follow(name: str) -> None:
        while not over.is_set():
            with contextlib.suppress(VotesyncError), supervisors.link(project, name) as link:
                while not over.is_set():
                    sync_log(link, local_directory(project), name, _FOLLOW)
            over.wait(_AGAIN)

    for name in names:
        threading.Thread(target=follow, args=[name], name=f"log-{name}", daemon=True).start()
    try:
        yield
    finally:
        over.set()


def mirrored_log(directory: Path, service: str) -> Path:
    """The copy of a service's log; a link, which points to another file once the service was created anew."""
    return directory / f"{service}.log"


def sync_log(link: SupervisorLink, directory: Path, service: str, wait: float = 0.0, limit: int = COPY_BYTES) -> int:
    """Fetch what the log has more than its copy; where that is nothing, wait up to `wait` seconds for it. Returns the bytes.

    The copy keeps up to `limit` bytes of the lines that its host has dropped. Raises: VotesyncError.
    """
    about = link.ask("look").header
    name = str(about["log"])
    path, copy = mirrored_log(directory, service), directory / f"{service}.{name}"
    make_directory(directory)
    with using(directory), os.fdopen(os.open(copy, os.O_RDWR | os.O_CREAT, 0o644), "rb+") as out:
        if not path.is_symlink() or path.readlink() != Path(copy.name):
            _point(path, copy)
        start = at = out.seek(0, os.SEEK_END)
        overlap = platform.read_at(out.fileno(), _OVERLAP, max(0, at - _OVERLAP))
        is_there = at - len(overlap) >= int(about["thinned"])  # else there is nothing left to compare it with
        if overlap and is_there and not link.ask("read", file=name, start=at - len(overlap)).body.startswith(overlap):
            out.truncate(0)  # its host lost power, and with it the end of the log
            start = at = 0
        still_on_host = int(about["log_size"]) - int(about["thinned"])
        if sys.platform == "linux" and platform.disk_space(os.fstat(out.fileno())) > still_on_host + limit:
            _drop_thinned_lines(link, name, out.fileno(), int(about["thinned"]))
        while True:
            header, piece = link.ask("read", file=name, wait=wait, start=at)
            platform.write_at(out.fileno(), piece, header["start"])
            if header["length"] < _PIECE:
                return int(header["start"]) + len(piece) - start
            at = int(header["start"]) + _PIECE


def _drop_thinned_lines(link: SupervisorLink, name: str, handle: int, end: int) -> None:
    """Make the first `end` bytes of a copy equal to the log on the host, where they are mostly holes.

    Raises: VotesyncError, OSError.
    """
    kept = []
    at = 0
    while at < end:  # first, so that a lost connection leaves the copy as it is
        header, piece = link.ask("read", file=name, start=at)
        start = int(header["start"])
        kept += [(start + line.start(), line[0]) for line in re.finditer(rb"[^\0]+", piece[: max(0, end - start)])]
        at = start + _PIECE
    if end:
        punch_hole(handle, 0, end)
    for offset, lines in kept:
        platform.write_at(handle, lines, offset)


def _point(path: Path, copy: Path) -> None:
    """Let the link point to this copy, and remove the others."""
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    draft.unlink(missing_ok=True)
    draft.symlink_to(copy.name)
    draft.replace(path)
    for old in path.parent.glob(f"{path.stem}.log-*"):
        if old != copy:
            old.unlink()
