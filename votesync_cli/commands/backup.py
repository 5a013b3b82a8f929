"""`votesync backup` and `votesync restore`: save a cluster in one archive, and prepare a project from it."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer

from node_runtime import platform
from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.engines.cluster_id import is_separate, read_cluster_id
from votesync_cli.cluster.engines.context import compose_sources, open_engine, read_project
from votesync_cli.cluster.engines.selection import REMOTE_ENGINES, exists_on_engine
from votesync_cli.cluster.project.ignore_file import exclude_saved_files
from votesync_cli.cluster.project.journals import timestamp
from votesync_cli.cluster.project.project_files import translate_os_errors
from votesync_cli.cluster.project.recovery import generation_hint
from votesync_cli.cluster.project.services import OUTPUT_FILE
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.backup.archive import PROJECT, ArchiveReader, Manifest
from votesync_cli.operations.backup.creation import create_backup
from votesync_cli.operations.backup.restoration import check_archive, restore_backup
from votesync_cli.output.advice import ProjectFlags, format_command
from votesync_cli.output.escapes import escape_codes
from votesync_cli.result import CommandResult, format_size, plural
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.support.system import treat_termination_as_interrupt

_MAX_NAMES = 12

TargetArgument = Annotated[
    str,
    typer.Argument(
        metavar="[FILE]", help="The new archive, or a directory in which to create PROJECT-TIME.tar.gz.", show_default=False
    ),
]
ArchiveArgument = Annotated[Path, typer.Argument(metavar="FILE", help="An archive from `votesync backup`.", readable=False)]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Only check the archive, and show what it has.")]


def backup(global_options: GlobalOptions, target: TargetArgument = ".") -> CommandResult:
    """Save the messages, the settings and the keys in one archive, while clients go on writing.

    The archive has every message that was acknowledged before the command began. See docs/guides/backup.md.

    Examples:
      votesync backup /srv/backups     a new archive in that directory
      votesync backup ../monday.tar.gz
    """
    if target == "-":
        raise UsageError("A backup cannot be written to standard output.", "Name a file or a directory.")
    project = read_project(global_options)
    if not project.node_kind.is_built_in:
        hint = f"To save the file and the logs of a run, use {format_command('runs pack')}."
        raise UsageError("Only a cluster of votesync's own nodes can be backed up.", hint)
    path = Path(target)
    if os.path.isdir(path) or target.endswith(("/", os.sep)):
        path /= f"{project.name}-{timestamp()}.tar.gz"
    elif os.path.isdir(path.parent) and not os.path.lexists(path):  # an existing file is the user's, and is refused
        exclude_saved_files(project, path)
    if not os.path.isdir(path.parent):
        raise UsageError(f"There is no directory {path.parent}.", "Create it, or name another one.")
    with treat_termination_as_interrupt(), open_engine(global_options, project) as engine:
        manifest = create_backup(engine, project, compose_sources(global_options).environment, path)
    summary = f"Saved {_describe_messages(manifest)} in {path} ({format_size(path.stat().st_size)})."
    return CommandResult((summary, _describe_files(manifest)), [_list_facts("backup", path, manifest)])


def restore(global_options: GlobalOptions, archive: ArchiveArgument, dry_run: DryRunOption = False) -> CommandResult:
    """Check a backup, and prepare its project in the current directory, which has to be empty.

    `votesync up` then starts it, on the engine that the saved cluster used. For another engine, give --engine to `restore`.
    See docs/guides/backup.md.

    Examples:
      votesync restore ../monday.tar.gz --dry-run    only check the archive
      votesync restore ../monday.tar.gz              then run `votesync up`
      votesync restore ../monday.tar.gz -p trial     beside the original
    """
    if global_options.file is not None:
        raise UsageError("A backup has its own compose files.", "Run the command without --file, in an empty directory.")
    if os.path.isdir(archive):
        hint = "Name the archive of a backup. For a directory that backup.sh has made, see docs/guides/backup.md."
        raise UsageError(f"{archive} is a directory.", hint)
    if not os.path.isfile(archive):
        raise UsageError(f"There is no file {archive}.", "Name the archive of a backup.")
    if not dry_run and not platform.IS_POSIX:
        raise EnvironmentFault("Journals can only be written on Linux, macOS or WSL.", "Run the command in WSL.")
    with translate_os_errors(archive), archive.open("rb") as file:
        reader = ArchiveReader(archive, file)
        manifest = reader.manifest
        facts = _list_facts("restore", archive, manifest) | {"restored": not dry_run}
        content = escape_codes(f"{_describe_messages(manifest)} as of {manifest.created}")
        if dry_run:
            check_archive(reader, file)
            cluster = f"{plural(manifest.nodes, 'node')} on the {manifest.engine} engine"
            return CommandResult(
                (f"{archive} is intact. It has {content}, from {cluster}.", _describe_files(manifest)), [facts]
            )
        engine = global_options.project_flags.engine or manifest.engine
        project = restore_backup(replace(global_options, engine=engine), archive, file)
    keeps_identity = read_cluster_id(project) is not None
    # On a swarm, only the nodes of a separate cluster check the identity in an access file.
    accepts_old_clients = keeps_identity or (engine in REMOTE_ENGINES and not is_separate(project))
    access = "This is a separate cluster, for which programs need a new access file."
    if accepts_old_clients and exists_on_engine(manifest.engine, replace(project, name=manifest.project)):
        access = escape_codes(f"{manifest.project} still exists on the {manifest.engine} engine, and keeps its clients.")
    elif accepts_old_clients:
        access = "Programs go on with their access files, if the nodes get the same addresses."
    start = f"Start {project.name} on the {engine} engine with {format_command('up', ProjectFlags())}."
    left_out = f"Not in the backup: {_join_names(manifest.left_out)}."
    page = (f"Restored {content}.", left_out, access, f"{generation_hint(project)} {start}".strip())
    return CommandResult(page, [facts | {"project": project.name, "engine": engine, "keeps_identity": keeps_identity}])


def _describe_messages(manifest: Manifest) -> str:
    return f"{plural(manifest.messages, 'message')} of {manifest.project} ({format_size(manifest.size)})"


def _describe_files(manifest: Manifest) -> str:
    names = sorted({name.split("/")[1] for name in manifest.files if name.startswith(PROJECT)} - {STATE_DIR_NAME})
    if any(name.endswith(".pem") for name in manifest.files):
        names.append("the secret keys")
    return f"Also in the archive: {_join_names(names)}.\nLeft out: {_join_names(manifest.left_out)}."


def _join_names(names: list[str]) -> str:
    more = ", and more that --json lists" if len(names) > _MAX_NAMES else ""
    return escape_codes(", ".join(names[:_MAX_NAMES])) + more


def _list_facts(command: str, path: Path, manifest: Manifest) -> dict[str, Any]:
    return {
        "verb": command,
        "archive": os.path.abspath(path),
        "archive_size": path.stat().st_size,
        **pick_attributes(manifest, "project", "engine", "created", "nodes", "messages", "size", "left_out"),
        "sha256": manifest.files[OUTPUT_FILE]["sha256"],
        "files": list(manifest.files),
    }
