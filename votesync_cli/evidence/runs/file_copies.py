"""Keeps a copy of the file while a program of the user's starts, since that may empty it.

A project has one spare copy. It is removed once it is no longer needed and the file still has all of it. Otherwise it gets a
name with the time, and stays until the user removes it. No copy is made of bytes that are stored for good already.
"""

from __future__ import annotations

import itertools
import os
import shutil
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import file_size, ignore_refusal
from votesync_cli.cluster.project.journals import timestamp
from votesync_cli.cluster.project.project_files import (
    file_starts_with,
    make_directory,
    relative_to_cwd,
    remove_unlocked_drafts,
    replace_atomically,
)
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.gather import CopyBudget
from votesync_cli.progress import print_note

_MAX_SPARE_SHARE = 0.01  # of the free disk space, after the command that has made the copy


def keep_file(project: ComposeProject) -> Path:
    """Return a copy of the project's file as it is now. Raises: EnvironmentFault, OSError."""
    spare = project.paths.locate_spare_copy(project.name)
    existing = _find_lasting_copy(project) or (spare if _is_same(spare, project.output) else None)
    if existing != spare:
        release_spare_copy(project)
    if existing is not None:
        return existing
    make_directory(spare.parent)
    _require_room(project)
    with replace_atomically(spare) as draft:
        draft.touch(0o600)
        with project.output.open("rb") as source, draft.open("wb") as target:
            platform.try_lock(target.fileno())  # tells other commands that this draft is still being written
            shutil.copyfileobj(source, target)
        with ignore_refusal():
            draft.chmod(_choose_mode(project.output.stat(), draft.stat()))
    return spare


def _find_lasting_copy(project: ComposeProject) -> Path | None:
    """Return a copy of the project's file as it is now, from a recorded run or from an earlier start. Raises: OSError."""
    recorded = [run.path / OUTPUT_FILE for run in reversed(store.project_runs(project)) if run.state == "kept"]
    copies = (*recorded, *project.paths.kept.glob("output-*.txt"))
    return next((copy for copy in copies if _is_same(copy, project.output)), None)


def _require_room(project: ComposeProject) -> None:
    """Raise EnvironmentFault unless all copies together, with a new one, fit into the size limit of a run."""
    size = file_size(project.output)
    room = max(0, CopyBudget.default(project.paths.kept).bytes - store.disk_size(project.paths.kept))
    if size > room:
        problem = f"It has {size:,} bytes, and {relative_to_cwd(project.paths.kept)} may take only {room:,} more."
        raise EnvironmentFault(problem, "Free some disk space.")


def _choose_mode(original: os.stat_result, copy: os.stat_result) -> int:
    """Return the permissions of the original. If the copy has another group, that group gets only what everybody has."""
    mode = original.st_mode & 0o777
    return mode if copy.st_gid == original.st_gid else mode & 0o707 | (mode & 0o007) << 3


def release_large_copy(project: ComposeProject) -> None:
    """Release the spare copy at the end of a command if the disk is so full that the cluster may need its room.

    If the file still has all of the copy, the copy is deleted, so a program that empties the file later loses that content.
    """
    size = file_size(project.paths.locate_spare_copy(project.name))
    with suppress_and_log(OSError):  # the file system does not tell its size
        if size and (disk := shutil.disk_usage(project.state_dir)).total and size > disk.free * _MAX_SPARE_SHARE:
            print_note(f"The disk has little room, so the spare copy of {project.output.name} is not kept after this command.")
            release_spare_copy(project)


def release_spare_copy(project: ComposeProject) -> None:
    """Remove the spare copy if the file has all of it, and otherwise say where it stays."""
    spare = project.paths.locate_spare_copy(project.name)
    with store.warn_on_failure(f"{relative_to_cwd(spare)} stays"):
        remove_unlocked_drafts(spare.parent.glob(".*.new"))
        if not project.nodes or not spare.is_file():
            return
        if has_all_of(project.output, spare):
            spare.unlink()
        else:
            print_note(describe_old_file(project.output, keep_for_good(project, spare)))


def keep_for_good(project: ComposeProject, copy: Path) -> Path:
    """Return where a copy from `keep_file` is from now on, so that no later one replaces it. Raises: OSError."""
    if copy != project.paths.locate_spare_copy(project.name):
        return copy
    name = f"output-{timestamp()}"
    paths = (copy.with_name(f"{name}-{number}.txt" if number > 1 else f"{name}.txt") for number in itertools.count(1))
    return copy.rename(next(path for path in paths if not path.exists()))


def describe_old_file(file: Path, copy: Path) -> str:
    """Return the sentences for a file that has lost some of its `copy` at an unknown time."""
    loss = f"{file.name} no longer has all that it had before votesync last started a service"
    return f"{loss}. The old file is in {relative_to_cwd(copy)}."


def has_all_of(file: Path, copy: Path) -> bool:
    """Return whether the file still exists, and begins with the content of its copy. Raises: OSError."""
    return file.is_file() and file_starts_with(file, copy)


def _is_same(copy: Path, file: Path) -> bool:
    return copy.is_file() and copy.stat().st_size == file.stat().st_size and file_starts_with(file, copy)
