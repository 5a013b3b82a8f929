"""Finds out whether a path of a project leads to the data of another project (docs/internals/project-states.md).

An owner record beside the data names the project that used the data last. Such a record is copied and moved with the data, so
it only says which project to look at. The data belongs to that project as long as its own paths lead to the same data, and
until it releases the data with `down -v`.
"""

import json
import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import identify_path, is_same_path
from node_runtime.protocol.layout import MARKER_DIR, SHARED_DIR_NAME, STATE_DIR_NAME
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.journals import is_fresh
from votesync_cli.cluster.project.key_directory import has_own_link
from votesync_cli.cluster.project.loading import load_project
from votesync_cli.cluster.project.path_text import decode_path, encode_path, read_start_directory
from votesync_cli.cluster.project.project_files import (
    HISTORY_DIR,
    OWNER_FILE,
    find_broken_link,
    relative_to_cwd,
    write_file,
)
from votesync_cli.cluster.project.services import JOURNAL_DIR, OUTPUT_FILE, ComposeProject
from votesync_cli.errors import CheckFailed, EnvironmentFault, VotesyncError
from votesync_cli.output.advice import format_command, get_project_flags, quote_word
from votesync_cli.output.progress import print_warning
from votesync_cli.support.debug_log import suppress_and_log

_FORMAT = 1


class _Claim(NamedTuple):
    """The directory and the compose files of a project that may be the owner of some data."""

    directory: Path
    files: tuple[Path, ...]


def find_foreign_data(project: ComposeProject) -> tuple[str, str] | None:
    """Return the problem and its solution, if one of a project's directories or files belongs to another project."""
    return _find_foreign(project, list_data_paths(project))


def require_own_data(project: ComposeProject) -> None:
    """Check that no file or directory which the project writes or deletes belongs to another project.

    Raises: CheckFailed.
    """
    if foreign := find_foreign_data(project):
        raise CheckFailed(*foreign)


def describe_other_cluster(project: ComposeProject) -> tuple[str, str] | None:
    """Return the problem and its solution, if starting or removing a project would remove the services of another file."""
    file = project.other_cluster_file
    if file is None:
        return None
    down = format_command("down", replace(get_project_flags(), file=relative_to_cwd(file)))
    problem = f"The cluster of {file.name} exists in this directory, under the same project name as {project.file.name}."
    return problem, f"Remove it first with {down}, or use another directory."


def require_own_state(project: ComposeProject) -> None:
    """Check that the project's records of its services and runs do not belong to another project.

    If `.votesync` is a link into another project, for example, `kill all` would kill the nodes of that project.

    Raises: CheckFailed.
    """
    if foreign := _find_foreign(project, _list_state_paths(project)):
        raise CheckFailed(*foreign)


def record_owner(project: ComposeProject) -> None:
    """Write an owner record that names the project beside each part of its data.

    The caller has checked that none of the data belongs to another project. Nodes work without owner records, so a record that
    cannot be written causes only a warning.
    """
    directory = _resolve(project.directory)
    files = [os.path.relpath(file, project.directory) if file.parent == project.directory else file for file in project.files]
    text = json.dumps({"format": _FORMAT, "directory": encode_path(directory), "files": list(map(encode_path, files))}) + "\n"
    for path in _list_recorded_paths(project):
        record = _record_of(path)
        # Docker creates a missing directory as root. Then no copy of the project can move or delete anything in it either.
        if project.has_assumed_roles and not os.access(record.parent, os.W_OK):
            continue
        with suppress_and_log(OSError, ValueError):
            if record.read_text(encoding="ascii") == text:
                continue
        try:
            write_file(record, text)
        except EnvironmentFault as error:
            print_warning(f"A copy of this project might not notice whose data this is. {error.message}")


def read_last_used_file(project: ComposeProject) -> Path | None:
    """Return the compose file with which a project's directory was used last, or None if that is not recorded."""
    claim = _read_claim(project.state_dir / OWNER_FILE)
    return None if claim is None else _transfer_path(claim.files[0], claim.directory, project.directory)


def load_project_in_old_place(project: ComposeProject) -> ComposeProject | None:
    """Return the project that is now in the directory from which this one was moved or copied, if there is one."""
    claim = _read_claim(project.state_dir / OWNER_FILE)
    return None if claim is None or is_same_path(claim.directory, project.directory) else _load_claim(claim)


def list_data_paths(project: ComposeProject) -> list[Path]:
    """Return the directories and files that votesync writes for a project. A directory comes before its content.

    The user may have replaced any of them by a link or a mount point.
    """
    shared = project.shared_dir if project.nodes else project.directory / SHARED_DIR_NAME
    journals = project.paths.data
    data_dirs = [*sorted(journals.glob("*")), *(service.data_dir for service in project.services if service.data_dir)]
    file_dirs = [shared, *sorted(shared.glob("node_*")), *(node.shared_dir for node in project.nodes if node.shared_dir)]
    paths = [*_list_state_paths(project), journals, project.paths.recovery]
    for directory in data_dirs:
        if not os.path.isfile(directory):
            paths += [directory, directory / JOURNAL_DIR]
    for directory in [shared] if project.declared_file else file_dirs:
        paths += [directory, directory / OUTPUT_FILE]
    paths += [shared / HISTORY_DIR, shared / MARKER_DIR, shared / MARKER_DIR / project.cluster]
    return list(dict.fromkeys(paths))


def _list_state_paths(project: ComposeProject) -> list[Path]:
    """Return the directories in `.votesync` that commands use even if they start no node."""
    paths = project.paths
    keys = [] if has_own_link(paths) else [paths.tls]  # a copy of the project replaces that link
    return [paths.root, paths.local, paths.swarm, paths.runs, paths.chaos, *keys, paths.local / project.name]


def _list_recorded_paths(project: ComposeProject) -> Iterator[Path]:
    """Yield the resolved data paths that get an owner record of their own.

    The record of a directory also covers the paths directly inside it, unless they are mount points.
    """
    paths = [_resolve(path) for path in list_data_paths(project) if os.path.exists(path)]
    journals = _resolve(project.paths.data)  # This directory is often mounted or copied on its own.
    for path in dict.fromkeys(paths):
        if path.parent not in paths or path == journals or (path.is_dir() and os.path.ismount(path)):
            yield path


def _find_foreign(project: ComposeProject, paths: Sequence[Path]) -> tuple[str, str] | None:
    """Return the problem and its solution for the first of these paths whose data belongs to another project, or None.

    If the owner record of a path names this project, the path belongs to it, and no other project is looked at.
    """
    existing = [path for path in paths if os.path.exists(path)]
    claims = {path: _read_nearest_claim(path) for path in existing}
    # Data may lack an owner record, and a record may be outdated. So a project that is named in the record of any path is
    # a possible owner of all paths.
    candidates = [*filter(None, claims.values()), *_read_earlier_claims(project)]
    owned: dict[_Claim, set[object]] = {}
    for path, claim in claims.items():
        if claim is not None and is_same_path(claim.directory, project.directory):
            continue
        for other in dict.fromkeys([*filter(None, [claim]), *candidates, *_find_enclosing_project(project, path)]):
            if not os.path.isdir(other.directory) or is_same_path(other.directory, project.directory):
                continue
            if other not in owned:
                owned[other] = set(map(identify_path, _list_owned_paths(project, other)))
            for used in (path, *_list_written_files(project, path)):
                if identify_path(used) in owned[other]:
                    return _describe_foreign(project, used, other)
    return None


def _list_owned_paths(project: ComposeProject, claim: _Claim) -> Iterator[Path]:
    """Yield the directories and files of the other project in `claim` that `project` must not use.

    A project without a cluster has released its data to all projects except its own copies. A copy leads to the data by
    accident, whereas any other project was pointed there by its user.

    If the compose file of the other project is missing or invalid, that project is assumed to have the same paths as `project`.
    """
    other = _load_claim(claim)
    if other is None:
        paths = [_transfer_path(path, project.directory, claim.directory) for path in list_data_paths(project)]
        if not os.path.lexists(claim.files[0]):  # Only a compose file can name a path outside of the project's directory.
            paths = [path for path in paths if path.is_relative_to(claim.directory)]
    elif _has_cluster(other) or _is_copy(project, claim.directory):
        paths = list_data_paths(other)
    else:
        paths = _list_state_paths(other)
    for path in paths:
        yield path
        yield from _list_files(path)


def _load_claim(claim: _Claim) -> ComposeProject | None:
    """Return the project of a claim, or None if its compose files are missing or invalid."""
    with suppress_and_log(VotesyncError):
        return load_project(replace(find_sources(claim.files[0], os.environ), files=claim.files))
    return None


def _has_cluster(project: ComposeProject) -> bool:
    """Return whether a project has services or journals. A link to a disk that is not mounted may hide journals."""
    has_services = bool(project.paths.list_recorded_projects())
    return has_services or not all(map(is_fresh, project.nodes)) or any(map(find_broken_link, list_data_paths(project)))


def _is_copy(project: ComposeProject, original: Path) -> bool:
    """Return whether a project may have been copied from the project in the directory `original` after that had run.

    Either the project was last started in that directory, or it has journals that are not recorded as its own.
    """
    started_in = read_start_directory(project.directory)
    if started_in is not None and is_same_path(started_in, original):
        return True
    claims = [_read_nearest_claim(node.data_dir) for node in project.nodes if node.data_dir and not is_fresh(node)]
    return any(claim is None or not is_same_path(claim.directory, project.directory) for claim in claims)


def _list_written_files(project: ComposeProject, path: Path) -> list[Path]:
    """Return the files in a directory of journals or histories, and no files for any other path.

    Services change these files in place, so they would also change the files of another project through hard links.
    """
    data_dirs = [service.data_dir for service in project.services]
    is_written = path.name in {JOURNAL_DIR, HISTORY_DIR} or path in data_dirs
    return _list_files(path) if is_written else []


def _list_files(directory: Path) -> list[Path]:
    """Return the files in a directory, except owner records.

    An owner record is replaced and never changed in place, so a hard link to it does no harm.
    """
    with suppress_and_log(OSError):
        return sorted(path for path in directory.iterdir() if path.is_file() and not path.name.endswith(OWNER_FILE))
    return []


def _describe_foreign(project: ComposeProject, path: Path, claim: _Claim) -> tuple[str, str]:
    """Return the error message for a path of `project` that leads to the data of the project in `claim`."""
    owner = claim.directory
    kind = "directory" if path.is_dir() else "file"
    explanation = f"{relative_to_cwd(path)} belongs to the project in {owner}, which has the same {kind}."
    other = _load_claim(claim)
    may_be_running = other is None or _has_cluster(other)
    stop = "stop or pause that cluster, " if may_be_running else ""
    next_step = f"For data of your own, {stop}{_describe_copying(project, path)}."
    if other is not None and path not in _list_state_paths(project) and not _is_copy(project, owner):
        next_step += f" To use the {kind} in turn, remove that cluster with `down -v` in its directory, then add --fresh here."
    return explanation, next_step


def _describe_copying(project: ComposeProject, path: Path) -> str:
    """Return the steps that give a project its own copy of the data at a path, as the end of a sentence."""
    if not path.is_relative_to(project.directory):
        return f"copy {relative_to_cwd(path)}, and name the copy in the compose file (docs/guides/backup.md)"
    directory = _resolve(project.directory)
    target = directory.with_name(f"{directory.name}-own")
    while os.path.lexists(target):
        target = target.with_name(f"{target.name}-own")
    return f"run `cp -RLp {quote_word(directory)} {quote_word(target)}`, and use the new directory"


def _record_of(resolved: Path) -> Path:
    """Return the path of the owner record, which is inside a directory, and beside a file."""
    return resolved / OWNER_FILE if os.path.isdir(resolved) else resolved.with_name(f".{resolved.name}{OWNER_FILE}")


def _read_nearest_claim(path: Path) -> _Claim | None:
    """Return the project that the owner record of a path names.

    If the path has no record, or a damaged one, the record of the nearest directory above it counts.
    """
    resolved = _resolve(path)
    records = _record_of(resolved), *(parent / OWNER_FILE for parent in resolved.parents)
    return next(filter(None, map(_read_claim, records)), None)


def _read_claim(record: Path) -> _Claim | None:
    with suppress_and_log(OSError, ValueError, KeyError, TypeError, AttributeError):
        stored = json.loads(record.read_bytes())
        directory = Path(decode_path(stored["directory"]))
        first, *overrides = [directory / decode_path(file) for file in stored["files"]]
        return _Claim(directory, (first, *overrides))
    return None


def _read_earlier_claims(project: ComposeProject) -> list[_Claim]:
    """Return the project that is now in the directory where `project` was last started, if there is one.

    For a copy, that project is its original. This finds it also if the data has no owner records.
    """
    started_in = read_start_directory(project.directory)
    return [] if started_in is None else _claim_of_copy(project, started_in)


def _find_enclosing_project(project: ComposeProject, path: Path) -> list[_Claim]:
    """Return the projects into whose `.votesync` or `shared_data` a path leads.

    This finds the owner of data that has no owner record, such as the target of a link to `../lab/shared_data`.
    """
    resolved = _resolve(path)
    directories = [each.parent for each in (resolved, *resolved.parents) if each.name in {STATE_DIR_NAME, SHARED_DIR_NAME}]
    return [claim for directory in directories for claim in _claim_of_copy(project, directory)]


def _claim_of_copy(project: ComposeProject, directory: Path) -> list[_Claim]:
    """Return the project in another directory, if that directory has a compose file with the same name as `project` has."""
    main, *overrides = [_transfer_path(file, project.directory, directory) for file in project.files]
    return [_Claim(directory, (main, *filter(os.path.isfile, overrides)))] if os.path.isfile(main) else []


def _transfer_path(path: Path, original: Path, directory: Path) -> Path:
    """Return the path that a copy in `directory` of the project in `original` has in place of `path`.

    For example, `lab/shared_data` becomes `copy/shared_data`. A path outside of the project stays as it is.
    """
    return directory / path.relative_to(original) if path.is_relative_to(original) else path


def _resolve(path: Path) -> Path:
    """Follow the symbolic links in a path. Unlike `Path.resolve`, this function accepts a loop of links."""
    return Path(os.path.realpath(path))
