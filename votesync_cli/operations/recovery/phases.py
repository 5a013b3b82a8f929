"""Recovers a cluster in two phases, so that an interruption at any point does no harm (invariant 112).

`prepare_recovery` writes the new journals and the new file beside the old ones, and ends by writing a plan. Until then the
old cluster is untouched. `install_recovery` puts everything in place; each of its steps can be repeated, and once it has
recorded the new generation, no node starts until all are done.
"""

import json
import os
import shutil
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path

from node_runtime.file_system import identify_path, is_same_path, remove_tree
from node_runtime.permissions import limit_permissions
from node_runtime.protocol.codec import MAX_FRAME
from node_runtime.recovery.old_file import parse_messages
from node_runtime.recovery.rebuild import NewNode, rebuild
from node_runtime.recovery.salvage import Salvage
from node_runtime.recovery.survivors import LOCAL_DISK
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import discard_remote_data
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project import journals, recovery, removal
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.moves import RECOVERED_DIR, move_path
from votesync_cli.cluster.project.project_files import (
    HISTORY_DIR,
    chown_to_invoking_user,
    complete_file,
    file_starts_with,
    make_directory,
    relative_to_cwd,
    remove_drafts,
    replace_atomically,
    separate_file,
    service_user,
    write_file,
)
from votesync_cli.cluster.project.recovery import RecoveryDir
from votesync_cli.cluster.project.services import JOURNAL_DIR, ComposeProject, Service
from votesync_cli.cluster.project.state import Intent
from votesync_cli.cluster.project.upgrade import list_earlier_staged_dirs
from votesync_cli.cluster.project.uploads import link_or_copy
from votesync_cli.errors import CheckFailed
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.recovery.histories import count_lost_acks, find_sent_lines, write_without_lost_acks
from votesync_cli.operations.recovery.remains import Remains, convert_recovery_errors, data_dir_of
from votesync_cli.operations.remove import remove_cluster
from votesync_cli.operations.saving import save_draft
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.support import system


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    """Everything that `install_recovery` needs. `identities` (of the new journals) and `old_keys` are hex, by service."""

    engine: str
    generation: int
    stamp: str
    size: int
    lost_acks: int
    identities: Mapping[str, str]
    old_keys: Mapping[str, str]


def read_plan(project: ComposeProject) -> RecoveryPlan | None:
    """Return the plan of a recovery that has to be finished, if there is one.

    Raises: CheckFailed if it is damaged.
    """
    path = RecoveryDir(project).plan
    if not recovery.is_installation_begun(project):
        return None
    try:
        return RecoveryPlan(**json.loads(path.read_bytes()))
    except (OSError, ValueError, TypeError) as error:
        raise CheckFailed(f"Cannot read {path}: {error}.", f"Remove it, and run {format_command('recover')} again.") from None


# --- the first phase ---


def require_movable_journals(project: ComposeProject) -> None:
    """Check that the old journals can be moved aside. Nothing is changed.

    Raises: VotesyncError.
    """
    for name in journals.list_data_dirs(project):
        removal.plan_retirement(project, name)
    for node in project.nodes:
        _staged_dir(project, node)


def prepare_recovery(engine: Engine, project: ComposeProject, remains: Remains) -> tuple[RecoveryPlan, Salvage]:
    """Write the new cluster's files under temporary names. The old nodes have to be stopped.

    Raises: VotesyncError.
    """
    staging = RecoveryDir(project)
    is_remote = engine.hosts is not None
    generation = recovery.current_generation(project) + 1
    old_keys = {node.name: authority_of(project).key_fingerprint(node.id) for node in project.nodes if project.is_secured}
    with convert_recovery_errors(project):
        _clear_staging(project)
        nodes = []
        for node in project.nodes:
            data_dir = staging.uploads / node.name if is_remote else _staged_dir(project, node)
            config = replace(remains.configs[node.id], generation=generation, data_dir=str(data_dir))
            address = f"{node.name}:{config.peer_address.port}"
            nodes.append(NewNode(LOCAL_DISK, config, address, bytes.fromhex(old_keys.get(node.name, ""))))
        find_sent = partial(find_sent_lines, project.shared_dir / HISTORY_DIR)
        rebuilt = rebuild(remains.survivors, remains.files, nodes, LOCAL_DISK, str(staging.output), find_sent)
        for node in project.nodes:
            if is_remote:  # this machine has copies of the journals, as after any `verify`
                for file in (staging.uploads / node.name / JOURNAL_DIR).iterdir():
                    link_or_copy(file, _staged_dir(project, node) / JOURNAL_DIR / file.name)
            _chown_tree(_staged_dir(project, node), service_user(node))
        lost_acks = _stage_histories(project, rebuilt.salvage)
    identities = {node.name: rebuilt.identities[node.id].hex() for node in project.nodes}
    size = rebuilt.salvage.log.last.end
    plan = RecoveryPlan(engine.name, generation, journals.timestamp(), size, lost_acks, identities, old_keys)
    write_file(staging.plan, json.dumps(asdict(plan), indent=1) + "\n")
    return plan, rebuilt.salvage


def _clear_staging(project: ComposeProject) -> None:
    """Remove what an earlier attempt had prepared."""
    staging = RecoveryDir(project)
    removal.discard_recovery_plan(project)
    removal.delete_data(project, staging.path)
    for node in project.nodes:
        staged = _staged_dir(project, node)
        for path in filter(os.path.exists, (staged, _ready_dir(staged), *_find_other_staged_dirs(project, node))):
            remove_tree(path)
    make_directory(staging.histories)


def _stage_histories(project: ComposeProject, salvage: Salvage) -> int:
    """Write the histories that change, and return the number of acknowledged messages that are lost."""
    last_seq = salvage.log.sessions.last_seq
    lost = count_lost_acks(project.shared_dir / HISTORY_DIR, last_seq)
    for path in lost:
        staged = RecoveryDir(project).histories / path.name
        write_without_lost_acks(path, staged, last_seq)
        system.sync_path(staged)
    system.sync_path(RecoveryDir(project).histories)
    return sum(lost.values())


def _staged_dir(project: ComposeProject, node: Service) -> Path:
    """Return where a node's new journal is prepared, which is on the disk of its data directory."""
    return removal.choose_target(project, data_dir_of(node).resolve(), RecoveryDir(project).path / node.name, RECOVERED_DIR)


def _ready_dir(staged: Path) -> Path:
    """Return the name that a prepared journal gets once the old one is out of its way."""
    return staged.with_name(f"{staged.name}-ready")


def _find_other_staged_dirs(project: ComposeProject, node: Service) -> list[Path]:
    """Return the other places that have a prepared journal of a node, perhaps on the wrong disk."""
    paths = list_earlier_staged_dirs(RecoveryDir(project).path, project.paths.data, data_dir_of(node).resolve(), node.name)
    return [path for path in paths if os.path.isdir(path) and not is_same_path(path, _staged_dir(project, node))]


def _chown_tree(directory: Path, owner: tuple[int, int] | None) -> None:
    for path in (directory, *directory.rglob("*")):
        chown_to_invoking_user(path, owner)


# --- the second phase ---


def install_recovery(
    global_options: GlobalOptions, engine: Engine, project: ComposeProject, plan: RecoveryPlan, *, is_resumed: bool = False
) -> ComposeProject:
    """Remove the old cluster's services, move its files aside, and put the new ones in their place.

    If the plan `is_resumed`, the shared file may have got messages since the plan was written. Such a file is kept.

    Returns the project as the compose file describes it afterwards. Raises: VotesyncError.
    """
    staging = RecoveryDir(project)
    remove_cluster(engine, project)
    # The local engine may recover a Docker project while Docker is off. Only `--engine` changes the project's engine.
    is_requested = global_options.engine == plan.engine
    if next_engine := plan.engine if is_requested else selection.find_last_engine(project):
        selection.record_last_engine(project, next_engine)
    for line in discard_remote_data(engine, project):  # with no service left, this only forgets the volumes
        print_progress(line)
    diagnose_project(engine, project).require(Intent.DISCARD)
    recovery.record_generation(project, plan.generation)
    with convert_recovery_errors(project):
        journals.mark_recovered(project, {} if plan.engine in selection.REMOTE_ENGINES else plan.identities)
        _install_journals(project, plan)
        for output in journals.find_outputs(project):
            limit_permissions(staging.output, output)  # for the file that takes its place
            if not file_starts_with(staging.output, output) and not (is_resumed and _continues(output, staging.output)):
                _move_output_aside(project, output, plan.stamp)
        for node_id, output in project.outputs.items():
            separate_file(output)
            complete_file(staging.output, output, service_user(project.find_service(str(node_id))))
        _install_histories(project, plan)
    for node in project.nodes:
        if plan.old_keys.get(node.name) and authority_of(project).key_fingerprint(node.id) == plan.old_keys[node.name]:
            authority_of(project).renew(node.id)
    record = {"generation": plan.generation, "at": plan.stamp, "size": plan.size, "lost_acks": plan.lost_acks}
    recovery.record_recovery(project.shared_dir / HISTORY_DIR, record)
    journals.record_member_count(project)  # the new compose file takes the initial members from this record
    draft = draft_compose_file(global_options, {}, force=False)
    save_draft(draft)
    with convert_recovery_errors(project):
        remove_drafts(project.paths.tls)
        staging.plan.unlink()
        system.sync_path(staging.path)
        if not staging.uploads.exists():
            removal.delete_data(project, staging.path)
    return draft.project


def old_generation_dir(project: ComposeProject, plan: RecoveryPlan) -> Path:
    """Return the directory that keeps the journals and histories of the old cluster."""
    return project.paths.locate_old_data(f"{plan.stamp}-generation-{plan.generation - 1}")


def list_old_journal_dirs(project: ComposeProject, plan: RecoveryPlan) -> list[Path]:
    """Return the directories to which the old journals were moved, on whichever disks they are."""
    old = old_generation_dir(project, plan)
    elsewhere = removal.list_folders(project, old.name)
    is_used = any(path.name != HISTORY_DIR for path in old.glob("*"))
    return [old, *elsewhere] if is_used or not elsewhere else elsewhere


def _install_journals(project: ComposeProject, plan: RecoveryPlan) -> None:
    old = old_generation_dir(project, plan)
    make_directory(old)
    wanted = {identify_path(data_dir_of(node)) for node in project.nodes}
    for former in project.paths.list_node_dirs():
        if identify_path(former) not in wanted:
            removal.move_data(project, former, removal.choose_target(project, former, old / former.name, old.name))
    for node in project.nodes:
        _install_journal(project, node, old)
    for emptied in removal.list_folders(project, RECOVERED_DIR):
        remove_tree(emptied)


def _install_journal(project: ComposeProject, node: Service, old: Path) -> None:
    """Put a node's new journal in the place of its old one, or do what an interruption has left of that.

    In a mount point, the files move one by one. The name of the prepared directory then says whose files are in place.
    """
    data_dir = data_dir_of(node).resolve()
    staged = _staged_dir(project, node)
    ready = _ready_dir(staged)
    for earlier in _find_other_staged_dirs(project, node):
        _move_across_disks(earlier, staged)
        _chown_tree(staged, service_user(node))
    if staged.exists():
        if data_dir.exists():
            removal.move_data(project, data_dir, removal.choose_target(project, data_dir, old / node.name, old.name))
        move_path(staged, ready)
    if ready.exists():
        move_path(ready, data_dir)


def _move_across_disks(source: Path, target: Path) -> None:
    """Copy the files of a directory, and remove it. After an interruption, another call does the rest."""
    for path in filter(Path.is_file, source.rglob("*")):
        _copy_durably(path, target / path.relative_to(source))
    system.sync_path(target.parent)
    remove_tree(source)


def _continues(output: Path, recovered: Path) -> bool:
    """Return whether a file has the recovered log, and another message after it."""
    with output.open("rb") as stream:
        stream.seek(recovered.stat().st_size)
        return bool(parse_messages(stream.read(MAX_FRAME), lambda _: 0)) and file_starts_with(output, recovered)


def _move_output_aside(project: ComposeProject, output: Path, stamp: str) -> None:
    kept = output.with_name(f"output-{stamp}.txt")
    if kept.exists():  # from before an interruption
        kept = output.with_name(f"output-{stamp}-{os.urandom(2).hex()}.txt")
    removal.move_data(project, output, kept)
    print_progress(f"Moved {relative_to_cwd(output)} to {kept.name}: it has bytes that are not in the recovered log.")


def _install_histories(project: ComposeProject, plan: RecoveryPlan) -> None:
    history = project.shared_dir / HISTORY_DIR
    for staged in sorted(RecoveryDir(project).histories.glob("*.jsonl")):
        original = old_generation_dir(project, plan) / HISTORY_DIR / staged.name
        if not original.exists():
            _copy_durably(history / staged.name, original)
        _copy_durably(staged, history / staged.name)
        staged.unlink()
    # On other hosts, the clients get new volumes, whose histories would be copied over these.
    if plan.engine in selection.REMOTE_ENGINES:
        for path in history.glob("client_*.jsonl"):
            if path.suffixes == [".jsonl"]:
                removal.move_data(project, path, path.with_suffix(f".generation-{plan.generation - 1}.jsonl"))


def _copy_durably(source: Path, target: Path) -> None:
    """Copy a file, so that `target` is complete or unchanged."""
    with replace_atomically(target, original=source) as draft:
        shutil.copyfile(source, draft)
