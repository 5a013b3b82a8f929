"""Copies the files of services on other hosts to where the compose file mounts them, so that every verb finds them."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.engines.polling import each
from votesync_cli.engines.swarm.link import SupervisorLink
from votesync_cli.engines.swarm.supervisors import Supervisors
from votesync_cli.errors import VotesyncError
from votesync_cli.project.project_files import HISTORY, replacing, using
from votesync_cli.project.services import ComposeProject, Service

_JOURNAL = "data/journal/"
REMOTE_OUTPUT = "shared/output.txt"
_ROUND = 2.0  # seconds in which a round is written to its end, also if its writer fails


class RemoteFile(NamedTuple):
    """A file of a service: its name there (`data/journal/00000001.log`), its size, and when it changed, in nanoseconds."""

    name: str
    size: int
    changed: int


def remote_files(link: SupervisorLink) -> list[RemoteFile]:
    """All files of a service.

    Raises: VotesyncError.
    """
    return [RemoteFile(*row) for row in link.ask("files", timeout=30.0).header["files"]]


def fetch_all(supervisors: Supervisors, project: ComposeProject) -> Mapping[str, VotesyncError]:
    """Copy histories, then journals, then output files; returns why some could not be copied, by service."""
    existing = supervisors.deployed(project)
    names = [service.name for service in project.services if service.name in existing]
    errors = _fetch_kind(supervisors, project, names, is_history)
    # A node may have deleted or renamed a file since it listed it, so there is a second try.
    again = _fetch_kind(supervisors, project, names, _is_journal).keys() - errors.keys()
    errors |= _fetch_kind(supervisors, project, again, _is_journal)
    return errors | _fetch_kind(supervisors, project, names, lambda name: name == REMOTE_OUTPUT)


def _fetch_kind(
    supervisors: Supervisors, project: ComposeProject, names: Iterable[str], is_wanted: Callable[[str], bool]
) -> dict[str, VotesyncError]:
    furthest: dict[Path, tuple[str, RemoteFile]] = {}  # several nodes' copies may have one place here

    def listing(name: str) -> list[RemoteFile]:
        with supervisors.link(project, name) as link:
            return [file for file in remote_files(link) if is_wanted(file.name)]

    def copy(target: Path) -> None:
        name, file = furthest[target]
        with supervisors.link(project, name) as link:
            fetch(link, file, target)

    listings, errors = each(names, listing)
    for name, files in listings.items():
        _drop_deleted(project.service(name), files)
        for file in files:
            target = _target_of(project, project.service(name), file.name)
            if target is not None and (target not in furthest or file.size > furthest[target][1].size):
                furthest[target] = name, file
    _, failed = each(furthest, copy)
    return errors | {furthest[target][0]: error for target, error in failed.items()}


def _target_of(project: ComposeProject, service: Service, name: str) -> Path | None:
    """Where the compose file has this file on this machine; histories are in one directory for all."""
    kind, _, rest = name.partition("/")
    shared = project.shared_dir if is_history(name) else service.shared_dir
    directory = {"data": service.data_dir, "shared": shared}.get(kind)
    if directory is None or not rest or ".." in rest.split("/"):
        return None
    return directory / rest


def _drop_deleted(service: Service, files: list[RemoteFile]) -> None:
    """Delete the copies of segments and checkpoints that a node has replaced by newer checkpoints."""
    names = {file.name.removeprefix(_JOURNAL) for file in files if file.name.startswith(_JOURNAL)}
    if service.data_dir is not None and any(name.endswith(".index") for name in names):
        for copy in service.data_dir.glob("journal/[0-9]*"):
            if copy.name not in names:
                copy.unlink(missing_ok=True)


def is_history(name: str) -> bool:
    """Whether this is the history of a client."""
    return name.startswith(f"shared/{HISTORY}/") and name.endswith(".jsonl")


def _is_journal(name: str) -> bool:
    return name.startswith(_JOURNAL) and not name.endswith(".tmp")


def _whole_rounds(link: SupervisorLink, out: BinaryIO, size: int) -> int:
    """Complete the copy of a shared file up to the end of the round that is being written; returns its size."""
    end, tail, deadline = b"\n" + SEPARATOR, b"", time.monotonic() + _ROUND
    start = out.seek(max(0, size - len(end)))
    while (
        position := (tail := tail + link.ask("read", file=REMOTE_OUTPUT, start=start + len(tail), wait=0.1).body).find(end)
    ) < 0:
        if not size or time.monotonic() > deadline:
            return size
    out.write(tail)
    return start + position + len(end)


def fetch(link: SupervisorLink, remote: RemoteFile, target: Path) -> None:
    """Copy a file, with holes for zeros, unless size and time say that it is here. It is replaced when the copy is complete.

    Raises: VotesyncError.
    """
    with using(target), contextlib.suppress(FileNotFoundError):
        here = target.stat()
        if (here.st_size, here.st_mtime_ns) == (remote.size, remote.changed):
            return
    with replacing(target) as draft:
        with draft.open("wb") as out:
            at = 0
            while at < remote.size:
                reply = link.ask("read", file=remote.name, timeout=30.0, start=at)
                at = out.seek(int(reply.header["start"]))
                out.write(reply.body)
                at += int(reply.header["length"])
                if not reply.header["length"]:
                    break  # it became shorter, as the end of a journal can
            out.truncate(at if remote.name != REMOTE_OUTPUT else _whole_rounds(link, out, at))
        os.utime(draft, ns=(remote.changed, remote.changed))
