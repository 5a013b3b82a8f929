"""The one place that moves or deletes a project's data: for a fresh start, for `down -v`, and for a recovery.

It accepts only what votesync has created in `.votesync`, and what the compose file declares as the cluster's: the shared file,
the histories, the marker files, and the nodes' data directories. What another service mounts in one of these
directories stays where it is. What is moved aside stays on its disk. A file that the user has declared is copied and emptied,
and so are the files in which a database keeps a part of its content.
"""

import contextlib
import itertools
import os
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from node_runtime.file_system import file_size, find_relative_path, ignore_refusal, is_inside, is_same_path, remove_tree
from node_runtime.permissions import limit_permissions
from node_runtime.protocol.layout import ARRIVALS_FILE
from node_runtime.state_paths import name_old_directory
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.compose.hand_written import list_common_data_dirs
from votesync_cli.cluster.project.emptying import copy_and_empty, refill_file
from votesync_cli.cluster.project.file_set import list_with_companions
from votesync_cli.cluster.project.kept_files import list_kept_files
from votesync_cli.cluster.project.moves import can_move, is_kept_name, is_on_same_mount, list_entries, move_path
from votesync_cli.cluster.project.other_mounts import list_other_mounts
from votesync_cli.cluster.project.project_files import (
    HISTORY_DIR,
    chown_to_invoking_user,
    invoking_user,
    make_directory,
    relative_to_cwd,
    translate_os_errors,
    write_file,
)
from votesync_cli.cluster.project.recovery import RECOVERIES_FILE, RecoveryDir, is_installation_begun
from votesync_cli.cluster.project.scripts import list_named_scripts
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CheckFailed, EnvironmentFault
from votesync_cli.output.advice import quote_word
from votesync_cli.output.progress import is_showing_steps, print_note, print_progress
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

Move = tuple[Path, Path]  # a source and its target
_NODE_FILE_STEMS = {"state", "promised", "journal", "lock", "faults", "votes", "admin"}  # in a data directory


def choose_target(project: ComposeProject, source: Path, usual: Path, folder: str) -> Path:
    """Return where a file or a directory of the cluster can be moved without leaving its disk. Nothing is changed.

    That is `usual` if possible. Otherwise it is in a new `folder` of the cluster's directory above the source, or else of the
    source itself. For example, `.votesync/old-1/n` becomes `.votesync/data/old-1/n` or `.votesync/data/n/old-1`.

    Raises: CheckFailed if it is not the cluster's; EnvironmentFault if it cannot be moved.
    """
    _require_cluster_path(project, source)
    if _is_emptied_in_place(project, source):
        return usual
    targets = [usual, *(root / folder / usual.name for root in _list_roots(project) if is_inside(source.parent, root))]
    if os.path.isdir(source) and not _has_other_data(project, source):
        targets.append(source / folder)
    if any(is_inside(source.parent, directory) for directory in _list_data_dirs(project).values()):
        targets.append(source.parent / folder / source.name)
    with translate_os_errors(source):
        # A link to another disk stays if it can, so that the new data goes there too.
        if not _links_to_unknown_files(project, source):
            targets.sort(key=lambda target: not is_on_same_mount(source, target))
        for target in targets:
            if can_move(source, target):
                return target
        hint = _advise_on_move(project, source)
    raise EnvironmentFault(f"Cannot move {_display_path(source, project)} aside on its disk.", hint)


def _list_declared_files(project: ComposeProject) -> list[Path]:
    """Return the declared file, and the companions that it has if it is a database. They need not exist."""
    return list_with_companions(project.declared_file) if project.declared_file else []


def _is_emptied_in_place(project: ComposeProject, path: Path) -> bool:
    """Return whether a path is a declared file, which may be mounted on its own, and can be emptied without harm.

    One that a container has created as root, or that has another name too, is moved, and a new file takes its place.
    """
    return path in _list_declared_files(project) and _is_own_file(path)


def _is_own_file(path: Path) -> bool:
    """Return whether this user can read and write a file, and the file has no other name."""
    return not path.is_symlink() and os.access(path, os.R_OK | os.W_OK) and path.stat().st_nlink == 1


def _advise_on_move(project: ComposeProject, source: Path) -> str:
    """Return how to make a path movable, and with it the rest of the cluster's data."""
    if source in _list_declared_files(project):
        files = [file for file in _list_declared_files(project) if file.exists()]
        return f"It may belong to root. Run `{format_chown(None, files)}`, and try again."
    directories = list_root_owned_dirs(project)
    if any(is_inside(source, directory) for directory in directories):
        return f"The cluster's data belongs to root. Run `{format_chown(project, directories)}`, and try again."
    return "Make it writable (it may belong to root) and keep other data and mounts out of it, or move its content yourself."


def list_root_owned_dirs(project: ComposeProject) -> list[Path]:
    """Return the directories in the project that have or lead to the cluster's data, and to which only root can write.

    If a mounted directory is missing, Docker creates it as root, and its parents too.
    """
    data = _list_cluster_dirs(project)
    paths = {step for path in data for step in (path, *path.parents) if is_inside(step, project.directory)}
    paths.discard(project.directory)
    return sorted(path for path in paths if os.path.isdir(path) and path.stat().st_uid == 0 and not os.access(path, os.W_OK))


def _list_cluster_dirs(project: ComposeProject) -> list[Path]:
    data = [service.data_dir for service in project.services if service.data_dir]  # listing `.votesync` may be forbidden
    data += list_common_data_dirs(project).values()
    return [project.state_dir, *_list_roots(project), journals.find_markers_dir(project), *data]


def format_chown(project: ComposeProject | None, directories: Sequence[Path]) -> str:
    """Return the command that gives these directories to the user, with their content if all of that is the cluster's."""
    uid, gid = invoking_user()
    paths = sorted({path.resolve() for path in directories})  # `chown -R` follows no link
    other_mounts = [mount for mount in list_other_mounts(project) if mount != project.shared_dir] if project else []
    is_recursive = not any(is_inside(mount, path) for mount in other_mounts for path in paths)
    if project is not None:  # a directory above the cluster's data may have other people's files
        is_recursive &= all(any(is_inside(path, own) for own in _list_cluster_dirs(project)) for path in paths)
    words = (quote_word(relative_to_cwd(path)) for path in paths if not is_recursive or set(paths).isdisjoint(path.parents))
    return f"sudo chown {'-R ' if is_recursive else ''}{uid}:{gid} {' '.join(words)}"


def list_folders(project: ComposeProject, folder: str) -> list[Path]:
    """Return the existing directories to which `choose_target` may have given the name `folder`."""
    parents = [*_list_roots(project), *journals.list_data_dirs(project).values()]
    return [parent / folder for parent in parents if os.path.isdir(parent / folder)]


def _list_data_dirs(project: ComposeProject) -> dict[str, Path]:
    return journals.list_data_dirs(project) | list_common_data_dirs(project)


def _list_roots(project: ComposeProject) -> list[Path]:
    return [project.paths.data, project.shared_dir, project.shared_dir / HISTORY_DIR]


def _links_to_unknown_files(project: ComposeProject, path: Path) -> bool:
    """Return whether a data directory of votesync's node is a link to one that has more than such a node writes."""
    is_journal = project.node_kind.is_built_in and path in journals.list_data_dirs(project).values()
    if not is_journal or not path.is_symlink() or not os.access(path, os.R_OK):
        return False
    return not all(_is_node_file(path / name) for name in list_entries(path))


def _has_other_data(project: ComposeProject, directory: Path) -> bool:
    """Return whether the shared directory or another data directory is inside a directory."""
    others = [path for path in journals.list_data_dirs(project).values() if not is_same_path(path, directory)]
    return any(is_inside(path, directory) for path in (project.shared_dir, *others))


def move_data(project: ComposeProject, source: Path, target: Path) -> None:
    """Give a file or a directory of the cluster a new name, durably. If the target is inside it, move its content there.

    Raises: CheckFailed if it is not the cluster's; EnvironmentFault.
    """
    _require_cluster_path(project, source)
    try:
        move_path(source, target)
    except OSError as error:
        raise EnvironmentFault(f"Cannot move {source} to {target}: {error.strerror}.", "Move it yourself.") from None


def describe_move(project: ComposeProject, source: Path, target: Path) -> str:
    """Return what is moved and where to, as the object of a sentence."""
    return f"{_describe_source(project, source, target)} to {_display_path(target, project)}"


def _describe_source(project: ComposeProject, source: Path, target: Path) -> str:
    part = "the content of " if target.parent == source or source in _list_declared_files(project) else ""
    return part + _display_path(source, project)


def _report_move(project: ComposeProject, source: Path, target: Path) -> None:
    print_progress(f"Moved {describe_move(project, source, target)}.")


def delete_data(project: ComposeProject, path: Path) -> None:
    """Delete a file or a directory of the cluster, if it exists. `lost+found` and what was moved aside in it stay.

    Raises: CheckFailed if it is not the cluster's; EnvironmentFault.
    """
    _require_cluster_path(project, path)
    with translate_os_errors(path):
        if path.is_dir() and (path.is_symlink() or any(map(is_kept_name, os.listdir(path)))):
            for name in list_entries(path):
                _delete_path(path / name)
        else:
            _delete_path(path)


def _delete_path(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        remove_tree(path)
    elif os.path.lexists(path):
        path.unlink()


def _require_cluster_path(project: ComposeProject, path: Path) -> None:
    roots = [project.state_dir, *_list_declared_files(project)]
    if project.nodes:
        roots += [*journals.find_outputs(project), project.shared_dir / HISTORY_DIR, journals.find_markers_dir(project)]
        roots += list_kept_files(project)
        roots += [service.data_dir for service in project.services if service.data_dir is not None]
        roots += list_common_data_dirs(project).values()
    # A link counts by where it is and by where it leads, because only one of the two may be named in the file.
    is_declared = any(is_inside(path, root) or is_inside(path.parent, root) for root in roots)
    # Parts of `.votesync` may be links to another disk.
    is_declared = is_declared or (path.is_relative_to(project.state_dir) and ".." not in path.parts)
    if not is_declared or any(is_inside(kept, path) for kept in (project.file, project.state_dir)):
        raise CheckFailed(
            f"{_display_path(path, project)} is more than the cluster's data, so votesync does not move or delete it.",
            "Give each node a directory of its own at DATA_DIR.",
        )


# --- what other services mount ---


def _list_protected_paths(project: ComposeProject, directory: Path, other_mounts: Sequence[Path]) -> list[Path]:
    """Return what has to stay of a data directory or of the histories, because a service mounts it for another purpose.

    A service that mounts a directory above it, such as the whole project, says nothing about its content. Nor does one that
    looks at the files which votesync itself writes there.
    """
    node_mounts = [
        mount.source
        for node in project.nodes
        for mount in node.volumes
        if not any(is_same_path(mount.source, own) for own in (directory, node.mounted_data_dir, node.shared_dir) if own)
    ]
    paths = [path for path in (*other_mounts, *node_mounts) if _leads_through(path, directory) and os.path.lexists(path)]
    is_history = directory == project.shared_dir / HISTORY_DIR
    if not paths or not (is_history or project.node_kind.is_built_in):
        return paths
    is_own = _is_history_file if is_history else _is_node_file
    unknown = [directory / name for name in list_entries(directory) if not is_own(directory / name)]
    if any(is_same_path(path, directory) for path in paths):
        return unknown
    return [path for path in paths if any(_leads_through(path, entry) for entry in unknown)]


def _is_node_file(path: Path) -> bool:
    return path.name.partition(".")[0] in _NODE_FILE_STEMS


def _leads_through(path: Path, directory: Path) -> bool:
    """Return whether a path is in a directory, or follows a link that is."""
    return any(is_inside(step, directory) for step in (path, *path.parents))


def _list_parts_without(path: Path, protected: Sequence[Path]) -> Iterator[Path]:
    """Yield the largest parts of a file or a directory that have none of the `protected` paths."""
    if not any(_leads_through(each, path) for each in protected):
        yield path
    elif not any(is_same_path(each, path) for each in protected):
        for name in list_entries(path):
            entry = path / name
            if not entry.is_symlink() or not any(_leads_through(each, entry) for each in protected):
                yield from _list_parts_without(entry, protected)


def _report_protected_paths(project: ComposeProject, paths: Sequence[Path]) -> None:
    if names := dict.fromkeys(_display_path(path, project) for path in paths):
        print_note(
            f"Left as it is, since another service mounts it: {', '.join(names)}."
            " If your nodes keep anything there, remove that yourself."
        )
        if any(is_same_path(path, directory) for path in paths for directory in _list_data_dirs(project).values()):
            print_note("If that service has no files of its own there, give it the same DATA_DIR as the node.")
    unused = [*(service.name for service in project.switched_off), *project.inactive_services]
    if unused and project.node_kind.is_hand_written and _list_data_dirs(project):
        print_note(
            f"The data of services that are switched off was left as it is: {', '.join(unused)}."
            " Remove that of a node before you switch it on."
        )


# --- a fresh start ---


def plan_fresh_start(project: ComposeProject) -> list[Move]:
    """Return what a fresh start moves aside. Nothing is changed.

    Raises: CheckFailed if any of it is not the cluster's; EnvironmentFault if any of it cannot be moved.
    """
    plans = (_plan_moves(project, journals.timestamp(seconds_later)) for seconds_later in itertools.count())
    # Two starts may fall into one second, and a rename would overwrite the older file.
    return next(moves for moves in plans if not any(os.path.lexists(target) for _, target in moves))


def _plan_moves(project: ComposeProject, stamp: str) -> list[Move]:
    moves = _list_needed_moves(project, stamp)
    return [(source, choose_target(project, source, usual, name_old_directory(stamp))) for source, usual in moves]


def _list_needed_moves(project: ComposeProject, stamp: str) -> list[Move]:
    protected = _map_protected_paths(project)
    moves = []
    with translate_os_errors(project.directory):
        for source, target in _list_moves(project, stamp):
            parts = filter(_has_content, _list_parts_without(source, protected.get(source, ())))
            moves += [(part, target / part.relative_to(source)) for part in parts]
    return moves


def _map_protected_paths(project: ComposeProject) -> dict[Path, list[Path]]:
    """Return what has to stay of each data directory, and of the histories."""
    directories = list(filter(_has_content, (project.shared_dir / HISTORY_DIR, *_list_data_dirs(project).values())))
    other_mounts = list_other_mounts(project) if directories else []
    with translate_os_errors(project.directory):
        return {directory: _list_protected_paths(project, directory, other_mounts) for directory in directories}


def _list_moves(project: ComposeProject, stamp: str) -> Iterator[Move]:
    """Yield all that a cluster may have written, each with its target in a project that is on one disk."""
    old = project.paths.locate_old_data(stamp)
    yield from ((file, old / file.name) for file in _list_declared_files(project) if file_size(file))
    for output in () if project.declared_file else journals.find_outputs(project):
        # Hand-written nodes may need the empty file of their project.
        if file_size(output) or not project.node_kind.is_hand_written or _needs_new_empty_file(project, output):
            yield output, output.with_name(f"output-{stamp}.txt")
    for kept in list_kept_files(project) if project.node_kind.is_built_in else ():
        yield kept, old / "-".join(kept.relative_to(project.shared_dir).parts)
    history = project.shared_dir / HISTORY_DIR
    old_history = project.shared_dir / f"{HISTORY_DIR}-{stamp}"
    entries = sorted(history.glob("*"))
    if project.node_kind.is_hand_written and not all(map(_is_history_file, entries)):
        yield from ((path, old_history / path.name) for path in entries if _is_history_file(path))
    elif history.is_dir():
        yield history, old_history
    yield journals.find_markers_dir(project), old / "marks"
    yield project.paths.members, old / project.paths.members.name
    yield RecoveryDir(project).path, old / "recovery"
    for name, directory in _list_data_dirs(project).items():
        yield directory, old / name


def _needs_new_empty_file(project: ComposeProject, path: Path) -> bool:
    """Return whether a file is empty, and a node may be unable to write it although it could write a new file there."""
    if not os.path.isfile(path) or file_size(path) or not os.access(path.parent, os.W_OK):
        return False
    return any(_may_write(node.user, path.parent.stat()) and not _may_write(node.user, path.stat()) for node in project.nodes)


def _may_write(user: str, status: os.stat_result) -> bool:
    """Return whether a service's `user` is known to have write permission. Without a number, it may be any user."""
    uid, _, gid = user.partition(":")
    if uid == str(status.st_uid):
        return bool(status.st_mode & stat.S_IWUSR)
    return bool(status.st_mode & (stat.S_IWGRP if gid == str(status.st_gid) else stat.S_IWOTH))


def create_empty_file(path: Path, model: Path | None = None) -> None:
    """Create a file that those users can write who can write its directory, or the file `model`.

    It is no more open than `model`, unless other users may need that, because they can write the directory.
    """
    status = path.parent.stat()
    mode = model.stat().st_mode if model and model.exists() else 0
    path.touch(exist_ok=False)
    chown_to_invoking_user(path, (status.st_uid, status.st_gid))
    with ignore_refusal():
        path.chmod((status.st_mode | mode) & 0o666)
    if model and mode and (model.stat().st_uid == path.stat().st_uid or not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)):
        limit_permissions(path, model)


def _is_history_file(path: Path) -> bool:
    return path.suffix in {".jsonl", ".lock"} or path.name in {ARRIVALS_FILE, RECOVERIES_FILE}


def _has_content(path: Path) -> bool:
    """Return whether a path is a file, or a directory that is not known to be empty."""
    with suppress_and_log(PermissionError):  # a container may run as another user
        return path.is_file() or (path.is_dir() and bool(list_entries(path)))
    return True


def start_fresh(project: ComposeProject, moves: list[Move]) -> None:
    """Make the moves of `plan_fresh_start`, and say what went where, and what nodes of the user's may still find.

    Raises: CommandFailed if the declared file is being written; EnvironmentFault. The earlier moves are undone then.
    """
    common_dirs = list_common_data_dirs(project).values()
    with translate_os_errors(project.directory), contextlib.ExitStack() as undo:
        undo.callback(_move_all_back, project, moves)
        copies = {source: target for source, target in moves if _is_emptied_in_place(project, source)}
        copy_and_empty(copies)
        for source, target in moves:
            if source in copies:
                continue
            status = source.stat()
            move_data(project, source, target)
            is_needed = project.declared_file or (not status.st_size and project.node_kind.is_hand_written)
            if source == project.output and is_needed and not source.exists():
                create_empty_file(source, target if project.declared_file else None)
            if source in common_dirs and not source.exists():  # the nodes may run as a user that only their image names
                make_directory(source, (status.st_uid, status.st_gid))
                with ignore_refusal():
                    source.chmod(stat.S_IMODE(status.st_mode))
        undo.pop_all()
    for source, target in _summarize_moves(project, moves) if is_showing_steps() else moves:
        _report_move(project, source, target)
    protected = _map_protected_paths(project)
    _report_protected_paths(project, [path for paths in protected.values() for path in paths])
    if kept := _list_kept_places(project, [directory for directory, paths in protected.items() if paths]):
        print_note(f"Not moved, so your nodes still find what is there: {', '.join(kept)}.")


def list_moved(moves: Sequence[Move]) -> list[Move]:
    """Return those moves of `plan_fresh_start` that have been made and not undone. No target existed before."""
    return [(source, target) for source, target in moves if os.path.lexists(target)]


def describe_moved(project: ComposeProject, moves: Sequence[Move]) -> list[str]:
    """Return sentences that say where these moves have left the old data."""
    return [
        f"Not moved back: {_describe_source(project, source, target)} is in {_display_path(target, project)}."
        for source, target in _summarize_moves(project, moves)
    ]


def _summarize_moves(project: ComposeProject, moves: Sequence[Move]) -> list[Move]:
    """Return the moves for a reader: one for the directories in `.votesync/data`, and none for the number of nodes."""
    summary = []
    for source, target in moves:
        is_usual = source.parent == project.paths.data and target.parent != source
        if source != project.paths.members:
            summary.append((source.with_name("*"), target.parent) if is_usual else (source, target))
    return list(dict.fromkeys(summary))


def undo_fresh_start(project: ComposeProject, moves: list[Move]) -> bool:
    """Move everything back, unless the new cluster has written anything in its place. Return whether it is back.

    Raises: EnvironmentFault.
    """
    # `up` itself and the service `links` write these, whatever the nodes do.
    own_paths = [project.paths.members]
    own_paths += [service.data_dir for service in project.services if service.role == "links" and service.data_dir]
    if any(source not in own_paths for source, _ in _list_needed_moves(project, journals.timestamp())):
        return False
    for path in own_paths:
        delete_data(project, path)
    _move_all_back(project, moves)
    if list_moved(moves):
        return False
    if moves:
        print_progress("Moved the old data back, since the new nodes have written nothing. To try again, repeat --fresh.")
    return True


def _move_all_back(project: ComposeProject, moves: Sequence[Move]) -> None:
    for source, target in list_moved(moves):
        _move_back(project, source, target)
    for directory in {target.parent for _, target in moves if is_kept_name(target.parent.name)}:
        with suppress_and_log(OSError):  # it is not empty, or was not created
            directory.rmdir()


def _move_back(project: ComposeProject, source: Path, target: Path) -> None:
    """Undo one move, unless a program has written a file in its place."""
    is_copy = source in _list_declared_files(project) and _is_own_file(target)
    if is_copy and not source.exists():  # a database deletes an empty companion
        with translate_os_errors(source):
            create_empty_file(source, project.output if project.output.exists() else target)
    if is_copy and _is_emptied_in_place(project, source):
        with translate_os_errors(source):
            refill_file(source, target)
        return
    if file_size(source):
        return
    if target.parent != source and source.exists():  # an empty directory or file
        delete_data(project, source)
    with translate_os_errors(source):
        move_path(target, source)


def _list_kept_places(project: ComposeProject, reported: Sequence[Path]) -> list[str]:
    """Return the places with content to which nodes of the user's can write, except source code and those `reported`."""
    nodes = [node for node in project.nodes if not node.runs_votesync]
    paths = [mount.source for node in nodes for mount in node.volumes if not mount.read_only]
    directory = project.output.parent if project.declared_file else project.shared_dir
    is_mounted = not project.declared_file or any(node.find_mount_of(directory) for node in nodes)
    paths = [path for path in paths if not is_same_path(path, directory)]
    if nodes and is_mounted and not _has_source(project, directory):
        earlier = ("output-", f"{HISTORY_DIR}-", ".")
        paths += [path for path in sorted(directory.glob("*")) if not path.name.startswith(earlier)]
    paths = [
        path
        for path in paths
        if path not in (*reported, project.output, *_list_declared_files(project)) and not _has_source(project, path)
    ]
    names = [_display_path(path, project) for path in paths if not is_kept_name(path.name) and _has_content(path)]
    return list(dict.fromkeys([*names, *(volume for node in nodes for volume in node.other_volumes)]))


def _has_source(project: ComposeProject, path: Path) -> bool:
    """Return whether a path has the compose file, the context of a build, or a script that a service's command names."""
    sources: list[Path | None] = [project.file]
    for service in project.services:
        sources.append(service.build.context if service.build else None)
        sources += map(service.host_path, list_named_scripts(service.command, service.working_dir))
    return any(is_inside(source, path) for source in sources if source)


# --- `down -v`, a removed member, and a recovery ---


def remove_journals(project: ComposeProject) -> list[str]:
    """Remove those data directories of nodes that are inside the project's `.votesync`. Return what was removed.

    Raises: EnvironmentFault.
    """
    if not project.node_kind.is_built_in and all(map(journals.is_fresh, project.nodes)):
        return []  # their empty directories show that they can continue the file
    directories = [*journals.list_data_dirs(project).values(), RecoveryDir(project).path]
    directories = [path for path in directories if path.exists() and is_inside(path.resolve().parent, project.state_dir)]
    protected = _map_protected_paths(project) if directories else {}
    with translate_os_errors(project.directory):
        removed = [part for path in directories for part in _list_parts_without(path, protected.get(path, ()))]
    if removed:
        # A killed node has not synced the file, and without the journals nothing could restore it.
        for output in filter(Path.is_file, {project.output, *project.outputs.values()}):
            with translate_os_errors(output):
                system.sync_path(output)
    for path in removed:
        delete_data(project, path)
    _report_protected_paths(project, [path for directory in directories for path in protected.get(directory, ())])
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
        print_note(f"The marker files were kept. {error.message}")


def clear_member_count(project: ComposeProject) -> None:
    """Delete the recorded number of nodes if no node has a journal, so that the next cluster may have any size.

    Raises: EnvironmentFault.
    """
    if project.nodes and not project.has_assumed_roles and all(map(journals.is_fresh, project.nodes)):
        delete_data(project, project.paths.members)


def plan_retirement(project: ComposeProject, name: str) -> Move | None:
    """Return how `retire_journal` moves the journal of a service, or None if there is none. Nothing is changed.

    Call it before the member is removed, which cannot be undone.

    Raises: CheckFailed if the directory is not the cluster's; EnvironmentFault if it cannot be moved.
    """
    journal = journals.list_data_dirs(project).get(name, project.paths.data / name)
    if not os.path.exists(journal):
        return None
    old = project.paths.locate_old_data(journals.timestamp())
    return journal, choose_target(project, journal, old / name, old.name)


def retire_journal(project: ComposeProject, name: str, node: int) -> None:
    """Move a former member's journal aside, so that the next node with its id starts with an empty one, and say where to.

    Raises: EnvironmentFault.
    """
    if move := plan_retirement(project, name):
        move_data(project, *move)
        _report_move(project, *move)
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
