"""Makes a backup of a cluster that runs or is stopped. The nodes take no part in it."""

import contextlib
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from node_runtime import __version__
from node_runtime.errors import JournalError, NodeError
from node_runtime.protocol.block_parser import BODY_START
from node_runtime.protocol.messages import Round
from node_runtime.recovery.export import ExportSink, LogExport, find_last_needed_round
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.remote_storage import RemoteStorage
from node_runtime.recovery.survivors import LOCAL_DISK, OldJournal, count_voters, inspect_live_journal, locate_journal
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import restore_records
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, RemoteHosts
from votesync_cli.cluster.engines.journal_facts import find_journal_place
from votesync_cli.cluster.project.journal_place import Place
from votesync_cli.cluster.project.journals import find_outputs, is_fresh
from votesync_cli.cluster.project.project_files import file_error
from votesync_cli.cluster.project.recovery import current_generation
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.errors import CheckFailed, VotesyncError
from votesync_cli.operations.backup import archive
from votesync_cli.operations.backup.archive import Manifest, Spool
from votesync_cli.operations.backup.percentage import show_percentage
from votesync_cli.operations.backup.settings import find_setting_files
from votesync_cli.operations.recovery.remains import find_data_dirs, read_node_config
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_warning
from votesync_cli.support.debug_log import suppress_and_log

_ATTEMPTS = 3  # a node may replace or delete a file of its journal while that is read
_MAX_LEFT_OUT = 1000  # names in the manifest, whose size is limited
_LogEnd = tuple[Round, list[OldJournal], dict[int, str]]


class _ArchiveSink(ExportSink):
    """Collects the members that come from the journals, on the disk of the archive."""

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self.members = {name: Spool(directory, stack) for name in (OUTPUT_FILE, archive.TEXT_BLOCKS)}
        self.messages = 0

    def write_file(self, data: bytes) -> None:
        self.members[OUTPUT_FILE].write(data)
        self.messages += data.count(BODY_START)

    def add_text_block(self, offset: int) -> None:
        self.members[archive.TEXT_BLOCKS].write(b"%d\n" % offset)

    def set_checkpoint(self, chunks: Iterable[bytes]) -> None:
        spool = Spool(self._directory, self._stack)
        for chunk in chunks:
            spool.write(chunk)
        self.members[archive.CHECKPOINT] = spool


def create_backup(engine: Engine, project: ComposeProject, environment: Mapping[str, str], path: Path) -> Manifest:
    """Write an archive with every message that has been acknowledged by now. `environment` is that of the compose files.

    Raises: VotesyncError.
    """
    try:
        archive.remove_abandoned_drafts(path.parent)
        archive.require_unused(path)
        with contextlib.ExitStack() as stack:
            return _write_backup(engine, project, environment, path, _ArchiveSink(path.parent, stack))
    except NodeError as error:
        hint = f"Run {format_command('status')}, which says what the cluster needs."
        raise CheckFailed(f"No backup was made, since it might lack messages: {str(error).removesuffix('.')}.", hint) from None
    except OSError as error:
        raise file_error(Path(error.filename2 or error.filename or path), error) from None


def _write_backup(
    engine: Engine, project: ComposeProject, environment: Mapping[str, str], path: Path, sink: _ArchiveSink
) -> Manifest:
    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    files, left_out = find_setting_files(project, environment)
    settings = {name: file.read_bytes() for name, file in files.items()}
    modes = {name: file.stat().st_mode & 0o777 for name, file in files.items()}
    with show_percentage("Looking for the last message"):
        target, journals, problems = _find_end(engine, project, _locate_journals(engine, project))
    export = LogExport(target, _measure_files(engine, project, journals), sink)
    with show_percentage("Saving the messages", lambda: sink.members[OUTPUT_FILE].size, target.end):
        export.run(journals)
    members: dict[str, Spool | bytes] = {**settings, **sink.members}
    names = {file: name.removeprefix(archive.PROJECT) for name, file in files.items()}
    manifest = Manifest(
        format=archive.FORMAT,
        version=__version__,
        created=created,
        project=project.name,
        engine=selection.find_last_engine(project) or engine.name,
        nodes=len(project.nodes),
        generation=current_generation(project),
        tag=journals[0].owner.tag.hex(),
        messages=sink.messages,
        compose_files=[names[file] for file in project.files if file in names],
        revoked_keys=sorted(key.hex() for key in export.revoked_keys),
        left_out=left_out[:_MAX_LEFT_OUT],
        files={name: archive.describe_content(content) for name, content in members.items()},
    )
    archive.write_archive(path, {archive.MANIFEST: manifest.encode(), **members}, modes)
    for node, problem in sorted((problems | export.problems).items()):
        advice = f"The backup is complete, but check that node with {format_command('status')}."
        print_warning(f"Could not use the journal of node {node}: {problem.removesuffix('.')}. {advice}")
    return manifest


def _locate_journals(engine: Engine, project: ComposeProject) -> list[OldJournal]:
    """Return the journals that the nodes use. Refuse a directory that does not lead to them, or has outdated keys."""
    restore_records(engine, project)
    nodes = [service for service in engine.observe(project) if service.role == "node"]
    tag = read_node_config(project, project.nodes[0]).cluster_tag
    if engine.hosts:
        if not nodes:
            problem = "The journals on other hosts can only be read through their services, and there are none."
            raise CheckFailed(problem, f"Run {format_command('up')} first.")
        volumes = {node.id: _open_volume(engine.hosts, project, node.service) for node in nodes}
        return [locate_journal(volume.as_storage(), tag, node, "data") for node, volume in volumes.items()]
    if find_journal_place(project) is Place.HOSTS:
        problem = f"Project {project.name} is on the swarm engine, so the journals on this machine may lack messages."
        raise CheckFailed(problem, "Run the command with --engine swarm.")
    if any(node.state in ACTIVE_STATES and node.may_use_other_files for node in nodes):
        raise CheckFailed(
            "The nodes may be using other files than those in this directory.", f"See {format_command('status')}."
        )
    directories = find_data_dirs(project)
    if all(map(is_fresh, project.nodes)):
        raise CheckFailed(
            f"Project {project.name} has no journals to make a backup from.", f"Run {format_command('up')} first."
        )
    return [locate_journal(LOCAL_DISK, tag, node, str(directory)) for node, directory in directories.items()]


def _open_volume(hosts: RemoteHosts, project: ComposeProject, name: str) -> RemoteStorage:
    def ask(method: Callable[..., Any], *arguments: object) -> Any:
        try:
            return method(project, name, *arguments)
        except VotesyncError as error:
            raise OSError(error.message.removesuffix(".")) from None

    return RemoteStorage(partial(ask, hosts.list_remote_files), partial(ask, hosts.read_remote_file))


def _find_end(engine: Engine, project: ComposeProject, journals: Sequence[OldJournal]) -> _LogEnd:
    """Return the last round that the backup needs, the usable journals, and the problems of the other voters by node id."""

    def attempt() -> _LogEnd:
        files = _measure_files(engine, project, journals)
        survivors = list(map(inspect_live_journal, journals))
        quorum = count_voters(survivors, read_node_config(project, project.nodes[0]).peers)
        usable = [survivor.journal for survivor in survivors if survivor.node in quorum.able_to_vote]
        known = {survivor.node: survivor.problem for survivor in survivors}
        problems = {node: known.get(node) or "it is missing" for node in quorum.voters if node not in quorum.able_to_vote}
        return find_last_needed_round(survivors, quorum, files), usable, problems

    for _ in range(_ATTEMPTS - 1):
        with suppress_and_log(JournalError, OSError):
            return attempt()
    return attempt()


def _measure_files(engine: Engine, project: ComposeProject, journals: Sequence[OldJournal]) -> list[OldFile]:
    """Return the shared file, or those of its copies that can be reached."""
    places = [(LOCAL_DISK, str(path)) for path in find_outputs(project)]
    if engine.hosts:
        places = [(journal.storage, f"shared/{OUTPUT_FILE}") for journal in journals]
    files = []
    for storage, path in places:
        with suppress_and_log(OSError):
            if info := storage.stat(path):
                files.append(OldFile(storage, path, info.size))
    return files
