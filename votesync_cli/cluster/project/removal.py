"""The one place that moves or deletes a project's data: for a fresh start, for `down -v`, and for a recovery.

It accepts only what votesync has created in `.votesync`, and what the compose file declares as the cluster's: the shared file,
the histories, the marker files, and each node's own data directory.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import find_relative_path, is_inside, is_same_path, remove_tree
from node_runtime.protocol.layout import ARRIVALS_FILE
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.project_files import (
    HISTORY_DIR,
    MEMBERS_FILE,
    file_size,
    make_directory,
    translate_os_errors,
    write_file,
)
from votesync_cli.cluster.project.recovery import RECOVERIES_FILE, RecoveryDir, is_installation_begun
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CheckFailed, EnvironmentFault
from votesync_cli.progress import print_progress

Move = tuple[Path, Path]  # a source and its target


def move_data(project: ComposeProject, source: Path, target: Path) -> None:
    """Give a file or a directory of the cluster a new name, durably.

    Raises: CheckFailed if it is not the cluster's; EnvironmentFault.
    """
    _require_cluster_path(project, source)
    make_directory(target.parent)
    try:
        source.rename(target)
        with contextlib.suppress(PermissionError):  # a directory that may be written, but not read
            platform.sync_path(target.parent)
            platform.sync_path(source.parent)
    except OSError as error:
        raise EnvironmentFault(f"Cannot move {source} to {target}: {error.strerror}.", "Move it yourself.") from None


def delete_data(project: ComposeProject, path: Path) -> None:
    """Delete a file or a directory of the cluster, if it exists.

    Raises: CheckFailed if it is not the cluster's; EnvironmentFault.
    """
    _require_cluster_path(project, path)
    with translate_os_errors(path):
        if path.is_dir():
            remove_tree(path)
        elif os.path.lexists(path):
            path.unlink()


def _require_cluster_path(project: ComposeProject, path: Path) -> None:
    roots = [project.state_dir]
    if project.nodes:
        roots += [*journals.find_outputs(project), project.shared_dir / HISTORY_DIR, journals.find_markers_dir(project)]
        roots += [service.data_dir for service in project.services if service.data_dir is not None]
    # A link counts by where it is and by where it leads, because only one of the two may be named in the file.
    is_declared = any(is_inside(path, root) or is_inside(path.parent, root) for root in roots)
    # Parts of `.votesync` may be links to another disk.
    is_declared = is_declared or (path.is_relative_to(project.state_dir) and ".." not in path.parts)
    if not is_declared or any(is_inside(kept, path) for kept in (project.file, project.state_dir)):
        raise CheckFailed(
            f"{_display_path(path, project)} is more than the cluster's data, so votesync does not move or delete it.",
            "Give each node a directory of its own at DATA_DIR.",
        )


# --- a fresh start ---


def plan_fresh_start(project: ComposeProject) -> list[Move]:
    """Return what a fresh start moves aside. Nothing is changed.

    Raises: CheckFailed if any of it is not the cluster's; EnvironmentFault.
    """
    with translate_os_errors(project.directory):
        moves = [move for move in _list_moves(project, journals.timestamp()) if _has_content(move[0])]
    for source, _ in moves:
        _require_cluster_path(project, source)
    return moves


def _list_moves(project: ComposeProject, stamp: str) -> Iterator[Move]:
    old = project.state_dir / f"old-{stamp}"
    for output in journals.find_outputs(project):
        yield output, output.with_name(f"output-{stamp}.txt")
    history = project.shared_dir / HISTORY_DIR
    old_history = project.shared_dir / f"{HISTORY_DIR}-{stamp}"
    entries = sorted(history.glob("*"))
    if project.node_kind.is_hand_written and not all(map(_is_history_file, entries)):
        yield from ((path, old_history / path.name) for path in entries if _is_history_file(path))
    elif history.is_dir():
        yield history, old_history
    yield journals.find_markers_dir(project), old / "marks"
    yield project.state_dir / "data" / MEMBERS_FILE, old / MEMBERS_FILE
    yield RecoveryDir(project).path, old / "recovery"
    for name, directory in journals.list_data_dirs(project).items():
        yield directory, old / name


def _is_history_file(path: Path) -> bool:
    return path.suffix in {".jsonl", ".lock"} or path.name in {ARRIVALS_FILE, RECOVERIES_FILE}


def _has_content(path: Path) -> bool:
    """Return whether a path is a file, or a directory that is not known to be empty."""
    try:
        return path.is_file() or (path.is_dir() and bool(journals.list_entries(path)))
    except PermissionError:  # a container may run as another user
        return True


def start_fresh(project: ComposeProject, moves: list[Move]) -> None:
    """Make the moves of `plan_fresh_start`, and say what went where, and what nodes of the user's may still find.

    Raises: EnvironmentFault if one of them fails. The earlier ones are undone then.
    """
    with translate_os_errors(project.directory), contextlib.ExitStack() as undo:
        for source, target in moves:
            move_data(project, source, target)
            undo.callback(target.rename, source)
        undo.pop_all()
    for source, target in moves:
        print_progress(f"Moved {_display_path(source, project)} to {_display_path(target, project)}.")
    if kept := _list_kept_places(project):
        print_progress(
            f"note: Left as it is, since it is not declared as the cluster's data: {', '.join(kept)}."
            " If your nodes keep anything there, remove that yourself."
        )


def undo_fresh_start(project: ComposeProject, moves: list[Move]) -> bool:
    """Move everything back, unless the new cluster has written anything in its place. Return whether it is back.

    Raises: EnvironmentFault.
    """
    # `up` itself and the service `links` write these, whatever the nodes do.
    own_paths = [project.state_dir / "data" / MEMBERS_FILE]
    own_paths += [service.data_dir for service in project.services if service.role == "links" and service.data_dir]
    if any(source not in own_paths for source, _ in plan_fresh_start(project)):
        return False
    for path in own_paths:
        delete_data(project, path)
    for source, target in moves:
        if source.exists():  # an empty directory
            delete_data(project, source)
        with translate_os_errors(source):
            target.rename(source)
    if moves:
        print_progress("Moved the old data back, since the new nodes have written nothing. To try again, repeat --fresh.")
    return True


def _list_kept_places(project: ComposeProject) -> list[str]:
    """Return the names of all places with content to which nodes of the user's can write."""
    nodes = [node for node in project.nodes if not node.runs_votesync]
    paths = [mount.source for node in nodes for mount in node.volumes if not mount.read_only]
    paths = [path for path in paths if not is_same_path(path, project.shared_dir)]
    if nodes:
        earlier = ("output-", f"{HISTORY_DIR}-", ".")
        paths += [path for path in sorted(project.shared_dir.glob("*")) if not path.name.startswith(earlier)]
    names = [_display_path(path, project) for path in paths if _has_content(path)]
    return list(dict.fromkeys([*names, *(volume for node in nodes for volume in node.other_volumes)]))


# --- `down -v`, a removed member, and a recovery ---


def remove_journals(project: ComposeProject) -> list[str]:
    """Remove those data directories of nodes that are inside the project's `.votesync`. Return their paths.

    Raises: EnvironmentFault.
    """
    if not project.node_kind.keeps_journals and all(map(journals.is_fresh, project.nodes)):
        return []  # their empty directories show that they can continue the file
    directories = [*journals.list_data_dirs(project).values(), RecoveryDir(project).path]
    removed = [path for path in directories if path.exists() and is_inside(path.resolve().parent, project.state_dir)]
    if removed:
        # A killed node has not synced the file, and without the journals nothing could restore it.
        for output in filter(Path.is_file, {project.output, *project.outputs.values()}):
            with translate_os_errors(output):
                platform.sync_path(output)
    for path in removed:
        delete_data(project, path)
    return list(map(str, removed))


def remove_markers(project: ComposeProject) -> None:
    """After the journals were removed, delete the marker files unless there is a shared file for them to protect.

    They would only prevent a new start.
    """
    if not project.services or any(map(file_size, journals.find_outputs(project))):
        return
    try:
        delete_data(project, journals.find_markers_dir(project))
    except EnvironmentFault as error:
        print_progress(f"note: The marker files were kept. {error.message}")


def clear_member_count(project: ComposeProject) -> None:
    """Delete the recorded number of nodes if no node has a journal, so that the next cluster may have any size.

    Raises: EnvironmentFault.
    """
    if project.nodes and all(map(journals.is_fresh, project.nodes)):
        delete_data(project, project.state_dir / "data" / MEMBERS_FILE)


def retire_journal(project: ComposeProject, name: str, node: int) -> None:
    """Move a former member's journal aside, so that the next node with its id starts with an empty one, and say where to.

    Raises: EnvironmentFault.
    """
    journal = journals.list_data_dirs(project).get(name, project.state_dir / "data" / name)
    old = project.state_dir / f"old-{journals.timestamp()}" / name
    if journal.exists():
        move_data(project, journal, old)
        print_progress(f"Moved {_display_path(journal, project)} to {_display_path(old, project)}.")
    write_file(journals.find_markers_dir(project) / f"node_{node}", journals.REPLACED.decode())


def discard_recovery_plan(project: ComposeProject) -> None:
    """Remove what a recovery has prepared, if its installation has not begun.

    Raises: EnvironmentFault.
    """
    staging = RecoveryDir(project)
    if staging.plan.exists() and not is_installation_begun(project):
        delete_data(project, staging.plan)  # first, so that no plan is left without its files
        delete_data(project, staging.path)


def _display_path(path: Path, project: ComposeProject) -> str:
    return find_relative_path(path, project.directory) or str(path)
