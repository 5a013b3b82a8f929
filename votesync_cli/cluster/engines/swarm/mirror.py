"""Copies the files of services on other hosts to where the compose file mounts them, so that every command finds them."""

import hashlib
import os
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime.file_system import ignore_refusal
from node_runtime.protocol.blocks import KEPT_PREFIX, SEPARATOR
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.engines.swarm.connection import SupervisorConnection
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors
from votesync_cli.cluster.project.journals import runs_on_swarm
from votesync_cli.cluster.project.project_files import (
    HISTORY_DIR,
    file_starts_with,
    relative_to_cwd,
    replace_atomically,
    translate_os_errors,
)
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.uploads import find_local_journals
from votesync_cli.errors import CheckFailed, VotesyncError
from votesync_cli.output.progress import print_warning
from votesync_cli.support.debug_log import suppress_and_log

_JOURNAL = "data/journal/"
REMOTE_OUTPUT = "shared/output.txt"
_ROUND_TIMEOUT = 2.0  # seconds until a round is completely written, even if its writer fails


class RemoteFile(NamedTuple):
    """A file of a service: its remote name (`data/journal/00000001.log`), size, and modification time in nanoseconds."""

    name: str
    size: int
    mtime_ns: int


def remote_files(connection: SupervisorConnection) -> list[RemoteFile]:
    """Return all files of a service.

    Raises: VotesyncError.
    """
    return [RemoteFile(*row) for row in connection.ask("files", timeout=30.0).header["files"]]


def has_other_cluster_here(project: ComposeProject) -> bool:
    """Return whether the directory has journals of its own, and has not started the swarm's services."""
    return bool(find_local_journals(project)) and not runs_on_swarm(project)


def fetch_all(supervisors: Supervisors, project: ComposeProject) -> Mapping[str, VotesyncError]:
    """Copy histories, then journals, then output files. Return the errors by service.

    The cluster may be running. In this order, whatever a history shows as acknowledged is also in the later copies.
    """
    existing = supervisors.list_services(project)
    names = [service.name for service in project.services if service.name in existing]
    errors = _fetch_matching(supervisors, project, names, is_history)
    journal_errors = _fetch_matching(supervisors, project, names, _is_journal)
    # A node may have deleted or renamed a file since it listed it, so there is a second try.
    to_retry = journal_errors.keys() - errors.keys()
    errors |= _fetch_matching(supervisors, project, to_retry, _is_journal)
    return errors | _fetch_matching(supervisors, project, names, lambda file_name: file_name == REMOTE_OUTPUT)


def copy_histories(directory: Path, project: ComposeProject) -> None:
    """Copy the histories of this machine's clients to those of the hosts, unless they are unchanged.

    Raises: EnvironmentFault.
    """
    for source in directory.glob("*.jsonl"):
        target = project.shared_dir / HISTORY_DIR / source.name
        with translate_os_errors(target), suppress_and_log(FileNotFoundError):  # it has just been pruned
            status = source.stat()
            copied = target.stat() if target.exists() else None
            if copied is None or (copied.st_size, copied.st_mtime_ns) != (status.st_size, status.st_mtime_ns):
                with source.open("rb") as stream, replace_atomically(target, is_private=True) as temporary:
                    temporary.write_bytes(stream.read(status.st_size))
                    _set_modification_time(temporary, status.st_mtime_ns)


def _set_modification_time(path: Path, nanoseconds: int) -> None:
    """Give a copy the time of its original. Where the file system refuses that, the file is copied again the next time."""
    with ignore_refusal():
        os.utime(path, ns=(nanoseconds, nanoseconds))


def fetch_outputs(supervisors: Supervisors, project: ComposeProject, names: Collection[str]) -> Mapping[str, VotesyncError]:
    """Copy the output files of the nodes among `names`, and the bytes that their repairs kept. Return the errors by service."""
    nodes = [node.name for node in project.nodes if node.name in names]
    return _fetch_matching(supervisors, project, nodes, _is_output)


def _fetch_matching(
    supervisors: Supervisors, project: ComposeProject, names: Iterable[str], is_wanted: Callable[[str], bool]
) -> dict[str, VotesyncError]:
    """Copy the wanted files of the services `names`, and delete outdated copies of journal files. Return errors by service."""
    if has_other_cluster_here(project):
        refusal = CheckFailed("They would replace the data of another cluster in this directory.", "Use another directory.")
        return dict.fromkeys(names, refusal)
    longest: dict[Path, tuple[str, RemoteFile]] = {}  # several nodes' files may map to one local path; the longest is copied

    def listing(name: str) -> list[RemoteFile]:
        with supervisors.connect(project, name) as connection:
            return [file for file in remote_files(connection) if is_wanted(file.name)]

    def copy(target: Path) -> Path | None:
        name, file = longest[target]
        with supervisors.connect(project, name) as connection:
            return fetch_file(connection, file, target)

    listings, errors = query_in_parallel(names, listing)
    for name, files in listings.items():
        _drop_deleted(project.service(name), files)
        for file in files:
            target = _local_path(project, project.service(name), file.name)
            if target is not None and (target not in longest or file.size > longest[target][1].size):
                longest[target] = name, file
    kept_files, failed = query_in_parallel(longest, copy)
    for kept in filter(None, kept_files.values()):
        _drop_or_report_kept(project, kept)
    return errors | {longest[target][0]: error for target, error in failed.items()}


def _local_path(project: ComposeProject, service: Service, name: str) -> Path | None:
    """Return the local path of a remote file, according to the compose file. All histories share one directory."""
    kind, _, rest = name.partition("/")
    shared = project.shared_dir if is_history(name) else service.shared_dir
    directory = {"data": service.data_dir, "shared": shared}.get(kind)
    if directory is None or not rest or ".." in rest.split("/"):
        return None
    return directory / rest


def _drop_deleted(service: Service, files: list[RemoteFile]) -> None:
    """Delete the copies of segments and checkpoints that a node has replaced by newer checkpoints."""
    names = {file.name.removeprefix(_JOURNAL) for file in files if file.name.startswith(_JOURNAL)}
    # An index exists only once the node has written a checkpoint or a restart point. Until then, no copy is deleted.
    if service.data_dir is not None and any(name.endswith(".index") for name in names):
        for copy in service.data_dir.glob("journal/[0-9]*"):
            if copy.name not in names:
                copy.unlink(missing_ok=True)


def _drop_or_report_kept(project: ComposeProject, kept: Path) -> None:
    """Delete a kept file if another node's copy has all of it, as while a new node catches up. Otherwise name it."""
    for output in project.outputs.values():
        with suppress_and_log(OSError):  # a copy that cannot be read proves nothing
            if file_starts_with(output, kept):
                kept.unlink()
                return
    print_warning(f"A host's file lacks bytes that its copy here had. Kept that copy as {relative_to_cwd(kept)}.")


def is_history(name: str) -> bool:
    """Return whether this is the history of a client."""
    return name.startswith(f"shared/{HISTORY_DIR}/") and name.endswith(".jsonl")


def _is_journal(name: str) -> bool:
    return name.startswith(_JOURNAL) and not name.endswith(".tmp")


def _is_output(name: str) -> bool:
    return name == REMOTE_OUTPUT or name.startswith(f"shared/{KEPT_PREFIX}")


def _size_to_fetch(remote: RemoteFile, target: Path) -> int:
    """Return how many bytes to copy. Since the listing, another command may have copied more of a growing output file."""
    if remote.name == REMOTE_OUTPUT:
        with suppress_and_log(FileNotFoundError):
            return max(remote.size, target.stat().st_size)
    return remote.size


def _keep_unless_continued(old: Path, new: Path) -> Path | None:
    """Rename an old copy that the new one does not start with, as it may be the last (invariant 115). Return its new path."""
    if not old.exists() or file_starts_with(new, old):
        return None
    with old.open("rb") as stream:
        digest = hashlib.file_digest(stream, "sha256").hexdigest()
    return old.replace(old.with_name(f"{KEPT_PREFIX}0-{digest[:12]}.txt"))


def _complete_last_round(connection: SupervisorConnection, out: BinaryIO, size: int) -> int:
    """Extend the copy of a shared file to the end of the round that is being written. Return its new size.

    If the round does not end in time, the copy keeps its incomplete round.
    """
    round_end = b"\n" + SEPARATOR
    deadline = time.monotonic() + _ROUND_TIMEOUT
    start = out.seek(max(0, size - len(round_end)))  # the copy may already end with all or part of a separator
    tail = b""
    while True:
        tail += connection.ask("read", file=REMOTE_OUTPUT, start=start + len(tail), wait=0.1).body
        position = tail.find(round_end)
        if position >= 0:
            out.write(tail)
            return start + position + len(round_end)
        if not size or time.monotonic() > deadline:  # an empty file has no round to complete
            return size


def fetch_file(connection: SupervisorConnection, remote: RemoteFile, target: Path) -> Path | None:
    """Make a private copy atomically, with holes for zeros, unless the local file has the same size and modification time.

    If that would destroy bytes of an output file, keep the old file under another name, and return its path.

    Raises: VotesyncError.
    """
    with translate_os_errors(target), suppress_and_log(FileNotFoundError):
        local = target.stat()
        if (local.st_size, local.st_mtime_ns) == (remote.size, remote.mtime_ns):
            return None
    with replace_atomically(target, is_private=True) as temporary:
        with temporary.open("wb") as out:
            offset = 0
            while offset < _size_to_fetch(remote, target):
                reply = connection.ask("read", file=remote.name, timeout=30.0, start=offset)
                # The supervisor skips holes, so `start` may lie after `offset`. `length` includes the zeros that it strips
                # from the end of the body.
                offset = out.seek(int(reply.header["start"]))
                out.write(reply.body)
                offset += int(reply.header["length"])
                if not reply.header["length"]:
                    break  # the file became shorter, as a journal can
            if remote.name == REMOTE_OUTPUT:
                offset = _complete_last_round(connection, out, offset)
            out.truncate(offset)
        _set_modification_time(temporary, remote.mtime_ns)
        return _keep_unless_continued(target, temporary) if remote.name == REMOTE_OUTPUT else None
