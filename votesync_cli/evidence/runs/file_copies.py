"""Keeps a copy of the file while a program of the user's starts, since that may empty it.

A project has one spare copy. It is removed once it is no longer needed and the file still has all of it. Otherwise it gets a
name with the time, and stays until the user removes it. No copy is made of bytes that are stored for good already.
"""

from __future__ import annotations

import itertools
import shutil
from pathlib import Path

from votesync_cli.cluster.project.journals import timestamp
from votesync_cli.cluster.project.project_files import file_starts_with, relative_to_cwd, replace_atomically
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.progress import print_note


def keep_file(project: ComposeProject) -> Path:
    """Return a copy of the project's file as it is now. Raises: EnvironmentFault, OSError."""
    spare = project.paths.locate_spare_copy(project.name)
    recorded = [run.path / OUTPUT_FILE for run in reversed(store.project_runs(project)) if run.state == "kept"]
    copies = (*recorded, *project.paths.kept.glob("output-*.txt"), spare)
    existing = next((copy for copy in copies if _is_same(copy, project.output)), None)
    if existing != spare:
        release_spare_copy(project)
    if existing is not None:
        return existing
    with replace_atomically(spare) as draft:
        shutil.copyfile(project.output, draft)
    return spare


def release_spare_copy(project: ComposeProject) -> None:
    """Remove the spare copy if the file has all of it, and otherwise say where it stays."""
    spare = project.paths.locate_spare_copy(project.name)
    with store.warn_on_failure(f"{relative_to_cwd(spare)} stays"):
        if not project.nodes or not spare.is_file():
            return
        if project.output.is_file() and file_starts_with(project.output, spare):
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


def _is_same(copy: Path, file: Path) -> bool:
    return copy.is_file() and copy.stat().st_size == file.stat().st_size and file_starts_with(file, copy)
