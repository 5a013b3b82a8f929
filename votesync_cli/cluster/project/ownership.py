"""Finds out whether the data that a project's paths lead to is another project's (docs/internals/project-states.md).

A record beside the data names the project that uses it. A record is copied and moved with the data, so it is never believed as
it is: the data belongs to that project only while that project's paths lead to it too.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from votesync_cli.advice import quote_word
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.path_text import decode_path, encode_path
from votesync_cli.cluster.project.project_files import HISTORY_DIR, MARKERS_DIR, OWNER_FILE, relative_to_cwd, write_file
from votesync_cli.cluster.project.services import JOURNAL_DIR, OUTPUT_FILE, ComposeProject
from votesync_cli.errors import CheckFailed, EnvironmentFault, VotesyncError
from votesync_cli.progress import print_progress

_FORMAT = 1
_STATE_PARTS = ("local", "swarm", "runs", "chaos", "tls")  # of `.votesync`; commands use them without starting a node


class ForeignData(NamedTuple):
    """A path of a project that leads to the data of the project in the directory `owner`, and what to do about it."""

    path: Path
    owner: Path
    explanation: str
    next_step: str


class _Claim(NamedTuple):
    """A project that may use some data: its directory and its compose files."""

    directory: Path
    files: tuple[Path, ...]


def find_foreign_data(project: ComposeProject) -> ForeignData | None:
    """Return the first of a project's directories or files that belongs to another project, or None."""
    return _find_foreign(project, list_data_paths(project))


def require_own_data(project: ComposeProject) -> None:
    """Check that nothing that the project writes or deletes is another project's.

    Raises: CheckFailed.
    """
    if foreign := find_foreign_data(project):
        raise CheckFailed(foreign.explanation, foreign.next_step)


def require_own_state(project: ComposeProject) -> None:
    """Check only the records of services and runs. Through another project's, any command would act on that one's cluster.

    Raises: CheckFailed.
    """
    if foreign := _find_foreign(project, _list_state_paths(project)):
        raise CheckFailed(foreign.explanation, foreign.next_step)


def record_owner(project: ComposeProject) -> None:
    """Name the project in a record beside each part of its data. The caller has checked that none is another project's.

    Nodes work without a record, so one that cannot be written is only a warning.
    """
    directory = _resolve(project.directory)
    files = [os.path.relpath(file, project.directory) if file.parent == project.directory else file for file in project.files]
    text = json.dumps({"format": _FORMAT, "directory": encode_path(directory), "files": list(map(encode_path, files))}) + "\n"
    for path in _list_recorded_paths(project):
        record = _record_of(path)
        with contextlib.suppress(OSError, ValueError):
            if record.read_text(encoding="ascii") == text:
                continue
        try:
            write_file(record, text)
        except EnvironmentFault as error:
            print_progress(f"warning: A copy of this project might not notice whose data this is. {error.message}")


def list_data_paths(project: ComposeProject) -> list[Path]:
    """Return the paths at which votesync writes for a project, parents first. Each may be a link or a mount point."""
    shared = project.shared_dir if project.nodes else project.directory / "shared_data"
    journals = project.state_dir / "data"
    data_dirs = [*sorted(journals.glob("*")), *(service.data_dir for service in project.services if service.data_dir)]
    file_dirs = [shared, *sorted(shared.glob("node_*")), *(node.shared_dir for node in project.nodes if node.shared_dir)]
    paths = [*_list_state_paths(project), journals, project.state_dir / "recovery"]
    for directory in data_dirs:
        if not os.path.isfile(directory):
            paths += [directory, directory / JOURNAL_DIR]
    for directory in file_dirs:
        paths += [directory, directory / OUTPUT_FILE]
    paths += [shared / HISTORY_DIR, shared / MARKERS_DIR, shared / MARKERS_DIR / project.cluster]
    return list(dict.fromkeys(paths))


def _list_state_paths(project: ComposeProject) -> list[Path]:
    state = project.state_dir
    return [state, *(state / name for name in _STATE_PARTS), state / "local" / project.name]


def _list_recorded_paths(project: ComposeProject) -> Iterator[Path]:
    """Yield the resolved paths that get a record. One that is simply inside another is covered by that one's."""
    paths = [_resolve(path) for path in list_data_paths(project) if os.path.exists(path)]
    journals = _resolve(project.state_dir / "data")  # often mounted or copied on its own
    for path in dict.fromkeys(paths):
        if path.parent not in paths or path == journals or (path.is_dir() and os.path.ismount(path)):
            yield path


def _find_foreign(project: ComposeProject, paths: Sequence[Path]) -> ForeignData | None:
    """Return the first path that another project leads to. If a path's own record names this project, it is not asked."""
    existing = [path for path in paths if os.path.exists(path)]
    claims = {path: _read_nearest_claim(path) for path in existing}
    # Data of older versions has no record, and a record may be outdated. Then the project's other records count.
    others = [*filter(None, claims.values()), *_read_earlier_claims(project)]
    reached: dict[_Claim, set[tuple[int, int]]] = {}
    for path, claim in claims.items():
        if claim is not None and _is_same(claim.directory, project.directory):
            continue
        for other in dict.fromkeys([*filter(None, [claim]), *others, *_find_enclosing_project(project, path)]):
            if not os.path.isdir(other.directory) or _is_same(other.directory, project.directory):
                continue
            if other not in reached:
                reached[other] = _identify(_list_reached_paths(project, other))
            if _identify([path]) & reached[other]:
                return _describe_foreign(project, path, other.directory)
            if linked := next(
                (file for file in _list_written_files(project, path) if _identify([file]) & reached[other]), None
            ):
                return _describe_foreign(project, linked, other.directory)
    return None


def _list_reached_paths(project: ComposeProject, claim: _Claim) -> Iterator[Path]:
    """Yield the directories and files of another project. If its compose file is lost or invalid, it is taken for a copy's."""
    try:
        other = load(replace(find_sources(claim.files[0], os.environ), files=claim.files))
        paths = list_data_paths(other)
    except VotesyncError:
        paths = [_transfer_path(path, project, claim.directory) for path in list_data_paths(project)]
        if not os.path.lexists(claim.files[0]):  # then nothing names a path outside of its directory
            paths = [path for path in paths if path.is_relative_to(claim.directory)]
    for path in paths:
        yield path
        yield from _list_files(path)


def _list_written_files(project: ComposeProject, path: Path) -> list[Path]:
    """Return the files in a directory if services change them in place. Other files may have hard links to anywhere."""
    data_dirs = [service.data_dir for service in project.services]
    is_written = path.name in {JOURNAL_DIR, HISTORY_DIR} or path in data_dirs
    return _list_files(path) if is_written else []


def _list_files(directory: Path) -> list[Path]:
    """Return the files in a directory, except records: backup tools may share those between any copies."""
    with contextlib.suppress(OSError):
        return sorted(path for path in directory.iterdir() if path.is_file() and not path.name.endswith(OWNER_FILE))
    return []


def _describe_foreign(project: ComposeProject, path: Path, owner: Path) -> ForeignData:
    name = relative_to_cwd(path)
    explanation = f"{name} belongs to the project in {owner}, which has the same {'directory' if path.is_dir() else 'file'}."
    if not path.is_relative_to(project.directory):
        next_step = f"Stop that cluster, copy {name}, and name the copy in the compose file (docs/guides/backup.md)."
        return ForeignData(path, owner, explanation, next_step)
    directory = _resolve(project.directory)
    target = directory.with_name(f"{directory.name}-own")
    while os.path.lexists(target):
        target = target.with_name(f"{target.name}-own")
    command = f"cp -RLp {quote_word(directory)} {quote_word(target)}"
    next_step = f"For data of your own, stop or pause that cluster, run `{command}`, and use the new directory."
    return ForeignData(path, owner, explanation, next_step)


def _record_of(resolved: Path) -> Path:
    return resolved / OWNER_FILE if os.path.isdir(resolved) else resolved.with_name(f".{resolved.name}{OWNER_FILE}")


def _read_nearest_claim(path: Path) -> _Claim | None:
    """Return the project that is named in the record of a path, or else in that of the nearest directory above it."""
    resolved = _resolve(path)
    for record in (_record_of(resolved), *(parent / OWNER_FILE for parent in resolved.parents)):
        with contextlib.suppress(OSError, ValueError, KeyError, TypeError, AttributeError):  # a damaged record counts as none
            stored = json.loads(record.read_bytes())
            directory = Path(decode_path(stored["directory"]))
            first, *overrides = [directory / decode_path(file) for file in stored["files"]]
            return _Claim(directory, (first, *overrides))
    return None


def _read_earlier_claims(project: ComposeProject) -> list[_Claim]:
    """Return the project in the directory in which this one was last started, which older versions recorded too."""
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
        stored = json.loads((project.state_dir / "cluster-id").read_bytes())
        return _claim_of_copy(project, Path(decode_path(stored["directory"])))
    return []


def _find_enclosing_project(project: ComposeProject, path: Path) -> list[_Claim]:
    """Return the project in whose `.votesync` or `shared_data` a path ends up, which may have no record yet."""
    resolved = _resolve(path)
    directories = [each.parent for each in (resolved, *resolved.parents) if each.name in {".votesync", "shared_data"}]
    return [claim for directory in directories for claim in _claim_of_copy(project, directory)]


def _claim_of_copy(project: ComposeProject, directory: Path) -> list[_Claim]:
    """Return the project in another directory, if that has a compose file of the same name."""
    main, *overrides = [_transfer_path(file, project, directory) for file in project.files]
    return [_Claim(directory, (main, *filter(os.path.isfile, overrides)))] if os.path.isfile(main) else []


def _transfer_path(path: Path, project: ComposeProject, directory: Path) -> Path:
    """Return what a path of the project means in a copy of it."""
    return directory / path.relative_to(project.directory) if path.is_relative_to(project.directory) else path


def _identify(paths: Iterable[Path]) -> set[tuple[int, int]]:
    """Return the devices and inodes, which are the same through every kind of link and mount."""
    identities = set()
    for path in paths:
        with contextlib.suppress(OSError):
            status = path.stat()
            if status.st_ino:  # some file systems have no such numbers
                identities.add((status.st_dev, status.st_ino))
    return identities


def _is_same(first: Path, second: Path) -> bool:
    return _resolve(first) == _resolve(second) or bool(_identify([first]) & _identify([second]))


def _resolve(path: Path) -> Path:
    return Path(os.path.realpath(path))  # unlike `resolve`, this accepts a loop of links
