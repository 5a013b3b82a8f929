"""Brings what services wrote on other hosts to this machine, so that every verb finds it where it is on one machine.

Files go to where the compose file mounts them, logs below `.votesync/swarm/<project>/`. A log only grows, so only what is
new is fetched, and several programs may do it at the same time: they write the same bytes to the same places. What its
supervisor has thinned out before anybody fetched it is a hole in the copy, too.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import time
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime import platform
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.engines.swarm.link import SupervisorLink
from votesync_cli.project.project_files import HISTORY, give, make_directory, unusable
from votesync_cli.project.services import ComposeProject, Service

JOURNAL = "data/journal/"
OUTPUT = "shared/output.txt"
_ROUND = 2.0  # seconds in which a round is written to its end, also if its writer fails
_OVERLAP = 256  # bytes that tell whether a log still goes on where its copy ends
PIECE = 4 * 1024 * 1024  # bytes that a supervisor sends at a time


def mirrored_log(directory: Path, service: str) -> Path:
    """The copy of a service's log; a link, which points to another file once the service was created anew."""
    return directory / f"{service}.log"


def sync_log(link: SupervisorLink, directory: Path, service: str, wait: float = 0.0) -> int:
    """Fetch what the log has more than its copy; where that is nothing, wait up to `wait` seconds for it. Returns the bytes.

    Raises: VotesyncError.
    """
    about = link.ask("look").header
    name = str(about["log"])
    path, copy = mirrored_log(directory, service), directory / f"{service}.{name}"
    make_directory(directory)
    try:
        with os.fdopen(os.open(copy, os.O_RDWR | os.O_CREAT, 0o644), "rb+") as out:
            if not path.is_symlink() or path.readlink() != Path(copy.name):
                _point(path, copy)
            start = at = out.seek(0, os.SEEK_END)
            overlap = platform.read_at(out.fileno(), _OVERLAP, max(0, at - _OVERLAP))
            is_there = at - len(overlap) >= int(about["thinned"])  # else there is nothing left to compare it with
            if overlap and is_there and not link.ask("read", file=name, start=at - len(overlap)).body.startswith(overlap):
                out.truncate(0)  # its host lost power, and with it the end of the log
                start = at = 0
            while True:
                header, piece = link.ask("read", file=name, wait=wait, start=at)
                platform.write_at(out.fileno(), piece, header["start"])
                if header["length"] < PIECE:
                    at = int(header["start"]) + len(piece)
                    break
                at = int(header["start"]) + PIECE
    except OSError as error:
        raise unusable(directory, error) from None
    return at - start


def _point(path: Path, copy: Path) -> None:
    """Let the link point to this copy, and remove the others."""
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    with contextlib.suppress(FileNotFoundError):
        draft.unlink()
    draft.symlink_to(copy.name)
    draft.replace(path)
    for old in path.parent.glob(f"{path.stem}.log-*"):
        if old != copy:
            old.unlink()


class RemoteFile(NamedTuple):
    """A file of a service: its name there (`data/journal/00000001.log`), its size, and when it changed, in nanoseconds."""

    name: str
    size: int
    changed: int


def remote_files(link: SupervisorLink) -> list[RemoteFile]:
    """All files of a service.

    Raises: VotesyncError.
    """
    return [
        RemoteFile(str(name), int(size), int(changed))
        for name, size, changed in link.ask("files", timeout=30.0).header["files"]
    ]


def target_of(project: ComposeProject, service: Service, name: str) -> Path | None:
    """Where the compose file has this file on this machine; histories are in one directory for all."""
    kind, _, rest = name.partition("/")
    shared = project.shared_dir if is_history(name) else service.shared_dir
    directory = {"data": service.data_dir, "shared": shared}.get(kind)
    if directory is None or not rest or ".." in rest.split("/"):
        return None
    return directory / rest


def drop_deleted(service: Service, files: list[RemoteFile]) -> None:
    """Delete the copies of segments and checkpoints that a node has replaced by newer checkpoints."""
    names = {file.name.removeprefix(JOURNAL) for file in files if file.name.startswith(JOURNAL)}
    if service.data_dir is not None and any(name.endswith(".index") for name in names):
        for copy in service.data_dir.glob("journal/[0-9]*"):
            if copy.name not in names:
                copy.unlink(missing_ok=True)


def is_history(name: str) -> bool:
    """Whether this is the history of a client."""
    return name.startswith(f"shared/{HISTORY}/") and name.endswith(".jsonl")


def _whole_rounds(link: SupervisorLink, out: BinaryIO, size: int) -> int:
    """Complete the copy of a shared file up to the end of the round that is being written; returns its size."""
    end, tail, deadline = b"\n" + SEPARATOR, b"", time.monotonic() + _ROUND
    start = out.seek(max(0, size - len(end)))
    while (position := (tail := tail + link.ask("read", file=OUTPUT, start=start + len(tail), wait=0.1).body).find(end)) < 0:
        if not size or time.monotonic() > deadline:
            return size
    out.write(tail)
    return start + position + len(end)


def fetch(link: SupervisorLink, remote: RemoteFile, target: Path) -> None:
    """Copy a file, with holes for zeros, unless size and time say that it is here. It is replaced when the copy is complete.

    Raises: VotesyncError.
    """
    draft = target.with_name(f".{target.name}.{secrets.token_hex(4)}.new")
    try:
        with contextlib.suppress(FileNotFoundError):
            here = target.stat()
            if (here.st_size, here.st_mtime_ns) == (remote.size, remote.changed):
                return
        make_directory(target.parent)
        with draft.open("wb") as out:
            at = 0
            while at < remote.size:
                reply = link.ask("read", file=remote.name, timeout=30.0, start=at)
                at = out.seek(int(reply.header["start"]))
                out.write(reply.body)
                at += int(reply.header["length"])
                if not reply.header["length"]:
                    break  # it became shorter, as the end of a journal can
            out.truncate(at if remote.name != OUTPUT else _whole_rounds(link, out, at))
        os.utime(draft, ns=(remote.changed, remote.changed))
        give(draft)
        draft.replace(target)
    except OSError as error:
        raise unusable(target, error) from None
    finally:
        draft.unlink(missing_ok=True)
