"""Prepares a project from a backup: unpacks it, and recovers a cluster from its file, as `votesync recover` does.

`.votesync/restore` exists from the first step to the last. Meanwhile no other command uses the project, and another restore of
the same archive does the rest. It keeps the project's files, so that the user can correct one in between.
"""

import contextlib
import hashlib
import os
import shutil
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import IO

from node_runtime.file_system import file_size, ignore_refusal, is_same_path, remove_tree
from node_runtime.permissions import make_private
from node_runtime.protocol.layout import STATE_DIR_NAME
from node_runtime.recovery.saved_file import SavedFile
from node_runtime.recovery.survivors import LOCAL_DISK
from node_runtime.state_paths import StatePaths, name_old_directory
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import inspect_hosts
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.cluster_id import mark_as_separate, read_cluster_id
from votesync_cli.cluster.engines.context import compose_sources, resolve_project_name
from votesync_cli.cluster.project import recovery
from votesync_cli.cluster.project.journals import is_fresh
from votesync_cli.cluster.project.key_directory import prepare_key_directory, remove_keys
from votesync_cli.cluster.project.project_files import (
    HISTORY_DIR,
    chown_to_invoking_user,
    hold_lock,
    make_directory,
    remove_drafts,
    replace_atomically,
    translate_os_errors,
)
from votesync_cli.cluster.project.removal import delete_data
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.backup.archive import CHECKPOINT, MANIFEST, PROJECT, TEXT_BLOCKS, ArchiveReader, Manifest
from votesync_cli.operations.backup.percentage import show_percentage
from votesync_cli.operations.backup.settings import find_outside_data
from votesync_cli.operations.draft import ComposeDraft, draft_compose_file
from votesync_cli.operations.recovery import phases
from votesync_cli.operations.recovery.remains import read_remains
from votesync_cli.operations.saving import save_draft
from votesync_cli.output.advice import ProjectFlags, format_command
from votesync_cli.output.progress import print_note, print_warning, redirect_steps
from votesync_cli.result import format_size
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

_LOST_AND_FOUND = "lost+found"  # even an empty disk has this directory


class _NameTaken(CheckFailed):
    """A cluster exists that has the name or the identity of the restored project."""


def check_archive(reader: ArchiveReader, file: IO[bytes]) -> None:
    """Read the rest of an archive, and write nothing. Raises: CheckFailed."""
    with show_percentage("Checking the archive", file.tell, os.fstat(file.fileno()).st_size):
        for _ in reader.read_members():
            pass  # the reader checks each member


def restore_backup(global_options: GlobalOptions, path: Path, file: IO[bytes]) -> ComposeProject:
    """Prepare the project of an open archive in the current directory, for the engine in the options.

    Raises: VotesyncError.
    """
    directory = Path.cwd()
    staging = StatePaths.of(directory).restore
    reader = ArchiveReader(path, file)
    manifest = reader.manifest
    with translate_os_errors(directory):
        is_first_attempt = not staging.exists()
        if is_first_attempt:
            _require_empty(directory, path)
            _require_space(directory, manifest)
        check_archive(reader, file)
        make_directory(staging)
        # The archive is private, and does not say which directories have protected its files.
        chown_to_invoking_user(directory)
        make_private(directory)
        with hold_lock(staging / "lock", 0.0, "Another votesync is restoring a backup here"):
            _unpack(ArchiveReader(path, file), directory, staging)
            try:
                project = _prepare_project(global_options, manifest, staging)
            except _NameTaken:
                if is_first_attempt:  # the advised `down` may have to run here, and refuses a partly restored project
                    _remove_unpacked(directory, manifest, path)
                raise
            for parent, _, _ in os.walk(directory):
                system.sync_path(Path(parent))
        remove_tree(staging)
        system.sync_path(project.state_dir)
    return project


def _require_empty(directory: Path, archive: Path) -> None:
    paths = StatePaths.of(directory)
    harmless = {paths.root, directory / _LOST_AND_FOUND, *_list_traces_of_down(paths)}
    for entry in [*sorted(directory.iterdir()), *sorted(paths.root.glob("*"))]:
        if entry not in harmless and not is_same_path(entry, archive):
            raise UsageError(
                f"{directory} is not empty: it has {entry.relative_to(directory)}.",
                "Create an empty directory, and run the command there.",
            )


def _list_traces_of_down(paths: StatePaths) -> set[Path]:
    """Return what `down` may leave in an empty directory. A restore keeps it."""
    return {paths.runs, paths.swarm, *paths.root.glob(paths.locate_lock("*").name)}


def _require_space(directory: Path, manifest: Manifest) -> None:
    """Refuse unless there is room for the members, the restored file, and its size once more for each node."""
    needed = sum(entry["size"] for entry in manifest.files.values()) + manifest.size * (1 + manifest.nodes)
    free = shutil.disk_usage(directory).free
    if needed > free:
        raise EnvironmentFault(
            f"Restoring this backup needs at least {format_size(needed)}, but only {format_size(free)} are free.",
            "Free some disk space, or use a directory on another disk.",
        )


def _unpack(reader: ArchiveReader, directory: Path, staging: Path) -> None:
    encoded = reader.manifest.encode()
    if (staging / MANIFEST).exists() and (staging / MANIFEST).read_bytes() != encoded:
        raise UsageError("Another backup is partly restored here.", "Name that archive again, or use an empty directory.")
    remove_drafts(directory)
    _write_with_mode(staging / MANIFEST, 0o600, [encoded])
    paths = StatePaths.of(directory)
    for member, chunks in reader.read_members():
        target = directory / member.name.removeprefix(PROJECT) if member.name.startswith(PROJECT) else staging / member.name
        if target == paths.cluster_id and paths.generation.exists():
            continue  # an earlier attempt has decided whether the cluster keeps its identity
        if paths.tls in target.parents:
            prepare_key_directory(paths, directory.name)
        if not os.path.lexists(target):
            _write_with_mode(target, member.mode, chunks)


def _write_with_mode(path: Path, mode: int, chunks: Iterable[bytes]) -> None:
    with replace_atomically(path) as draft, draft.open("wb") as stream:
        with ignore_refusal():
            draft.chmod(mode & 0o777)
        stream.writelines(chunks)


def _remove_unpacked(directory: Path, manifest: Manifest, archive: Path) -> None:
    """Remove what this command has put into a directory that was empty. `.votesync/restore` goes last."""
    paths = StatePaths.of(directory)
    remove_keys(paths)
    names = {name.split("/")[1] for name in manifest.files if name.startswith(PROJECT)} | {".env"}
    last = paths.restore if any(map(Path.exists, _list_traces_of_down(paths))) else paths.root
    for path in (*map(directory.joinpath, names - {_LOST_AND_FOUND, STATE_DIR_NAME}), paths.tls, paths.cluster_id, last):
        if path.is_dir():
            remove_tree(path)
        elif not is_same_path(path, archive):
            path.unlink(missing_ok=True)


def _prepare_project(global_options: GlobalOptions, manifest: Manifest, staging: Path) -> ComposeProject:
    draft = _draft_project(global_options, manifest)
    project = draft.project
    engine_name = global_options.engine or manifest.engine
    for name in dict.fromkeys([engine_name, "local"]):
        _require_free_name(name, project)
    identity = read_cluster_id(project)
    is_original_elsewhere = identity is None and project.paths.cluster_id.exists()
    is_renamed = global_options.project not in {None, manifest.project}
    if is_renamed:
        project.paths.cluster_id.unlink(missing_ok=True)
    original = replace(project, name=manifest.project)
    was_on_hosts = manifest.engine in selection.REMOTE_ENGINES  # which may all be lost
    if is_renamed or (is_original_elsewhere and (not was_on_hosts or _has_cluster(manifest.engine, original))):
        mark_as_separate(project)
    elif identity and not was_on_hosts:
        _require_free_name(manifest.engine, original, identity)
    # The archive's files may name the original project. A later `down` without -p would then remove the original's cluster.
    if project.name != resolve_project_name(GlobalOptions()):
        _add_variable("COMPOSE_PROJECT_NAME", project.name)
    plan = phases.read_plan(project)
    is_installed = plan is None and not any(map(is_fresh, project.nodes)) and _has_saved_messages(project.output, manifest)
    if not is_installed:
        # The local engine writes the journals for every engine, since it cannot touch another directory's cluster.
        with contextlib.closing(selection.connect_engine("local")) as engine, redirect_steps(lambda _: None):
            if plan is None:
                delete_data(project, project.managed_context)  # a partly written source file would look like an edit
                save_draft(draft)
                recovery.record_generation(project, _find_last_generation(engine_name, project, manifest))
                plan = _prepare_journals(engine, project, manifest, staging)
            (staging / OUTPUT_FILE).unlink()
            project = phases.install_recovery(global_options, engine, project, plan)
    delete_data(project, project.paths.recovery)
    for old in project.state_dir.glob(name_old_directory("*")):
        if not any(map(Path.is_file, old.rglob("*"))):
            remove_tree(old)
    history = project.shared_dir / HISTORY_DIR
    for record in recovery.read_recoveries(history):
        recovery.record_recovery(history, record | {"backup": manifest.created})
    selection.record_last_engine(project, engine_name)
    return project


def _find_last_generation(engine_name: str, project: ComposeProject, manifest: Manifest) -> int:
    """Return the generation that the restored one follows. A swarm may have had later ones than the backup's."""
    swarm = None
    with suppress_and_log(VotesyncError), contextlib.closing(selection.connect_engine(engine_name)) as engine:
        swarm = inspect_hosts(engine, project)
    return max(manifest.generation, recovery.current_generation(project), swarm.discarded_generation if swarm else 0)


def _has_cluster(engine_name: str, project: ComposeProject, identity: str | None = None) -> bool:
    """Return whether an engine answers, and has journals or services with the project's name (and this `identity`, if any)."""
    with suppress_and_log(VotesyncError), contextlib.closing(selection.connect_engine(engine_name)) as engine:
        has_services = any(identity in {None, service.cluster_id} for service in engine.observe(project))
        return has_services or (engine.hosts is not None and engine.hosts.has_remote_journals(project))
    return False


def _require_free_name(engine_name: str, project: ComposeProject, identity: str | None = None) -> None:
    if not _has_cluster(engine_name, project, identity):
        return
    flags = ProjectFlags(project.name, engine=engine_name)  # the directory may have lost its record of the engine
    removal = f"{format_command('down', flags)} in its directory. If you have moved that directory, move it back for this"
    if engine_name in selection.REMOTE_ENGINES:
        removal = f"{format_command('down -v', flags)} in its directory. If that is lost, see docs/guides/hosts.md"
    raise _NameTaken(
        f"A cluster named {project.name} exists on the {engine_name} engine.",
        f"To restore beside it, add -p with another name. To replace it, first run {removal}.",
    )


def _draft_project(global_options: GlobalOptions, manifest: Manifest) -> ComposeDraft:
    """Return the unpacked project, adapted to this machine and the engine. Refuse one that would write elsewhere."""

    def are_files_found() -> bool:
        found = compose_sources(global_options).files
        return len(found) == len(manifest.compose_files) and all(map(is_same_path, found, manifest.compose_files, strict=False))

    if not are_files_found():
        _add_variable("COMPOSE_FILE", os.pathsep.join(manifest.compose_files))
    if not are_files_found():
        raise UsageError("A variable selects other compose files than the backup's.", "Unset COMPOSE_FILE, and try again.")
    try:
        draft = draft_compose_file(global_options, {}, force=False)
    except UsageError as error:
        error.hint = "The project's files are unpacked here. Correct or complete them, and run the command again."
        raise
    if outside := find_outside_data(draft.project):
        raise UsageError(
            f"The nodes would keep data in {outside}, but a restore writes only to this directory.",
            "Change that path in the files that are now unpacked here, and run the command again.",
        )
    return draft


def _add_variable(name: str, value: str) -> None:
    path = Path(".env").absolute()
    mode, content = (path.stat().st_mode, path.read_bytes()) if path.exists() else (0o644, b"")
    _write_with_mode(path, mode, [content, os.fsencode(f"\n{name}='{value}'\n")])
    if name in os.environ:
        print_warning(f"Set {name} to {value} in .env, but your shell's {name} overrides that. Unset it before you go on.")
    else:
        print_note(f"Set {name} to {value} in .env, so that every command in this directory uses it.")


def _prepare_journals(engine: Engine, project: ComposeProject, manifest: Manifest, staging: Path) -> phases.RecoveryPlan:
    saved = SavedFile(
        LOCAL_DISK,
        str(staging / OUTPUT_FILE),
        manifest.size,
        text_blocks=_read_offsets(staging / TEXT_BLOCKS),
        revoked_keys=frozenset(map(bytes.fromhex, manifest.revoked_keys)),
        checkpoint=str(staging / CHECKPOINT) if CHECKPOINT in manifest.files else "",
        tag=bytes.fromhex(manifest.tag),
    )
    remains = replace(read_remains(engine, project, (), quick=True), survivors=(), files=[saved])
    output = recovery.RecoveryDir(project).output
    with show_percentage("Writing the journals", lambda: file_size(output), manifest.size):
        plan, salvage = phases.prepare_recovery(engine, project, remains)
    if salvage.damaged or not _has_saved_messages(output, manifest):
        problem = f"The backup's {OUTPUT_FILE} is not as votesync's nodes write it."
        raise CheckFailed(problem, "Use another backup, in an empty directory.")
    return plan


def _has_saved_messages(output: Path, manifest: Manifest) -> bool:
    with output.open("rb") as stream:
        return bool(hashlib.file_digest(stream, "sha256").hexdigest() == manifest.files[OUTPUT_FILE]["sha256"])


def _read_offsets(path: Path) -> Iterator[int]:
    with path.open("rb") as lines:
        while line := lines.readline(32):
            if not line.strip().isdigit():
                raise CheckFailed(f"The backup's {TEXT_BLOCKS} is invalid.", "Use another backup, in an empty directory.")
            yield int(line)
