"""Lets a run share large files with the run before it, so that each `down` or upgrade stores only what is new.

The file and the histories only grow. So the earlier run's copy is continued and hard-linked, and its `run.json` notes how many
bytes belong to it. Journal files that have not changed are hard-linked as they are. Any run can be removed on its own.
"""

import os
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from votesync_cli.cluster.project.project_files import file_starts_with, replace_atomically
from votesync_cli.cluster.project.services import OUTPUT_FILE
from votesync_cli.evidence.runs import store
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error

MIN_BYTES = 1024 * 1024  # smaller files are not worth it, so the runs of a class stay plain directories
_CHUNK_BYTES = 1024 * 1024


def share_files(stage: Path, earlier: store.Run) -> None:
    """Replace the files below `stage` by links to those of an earlier run, if those are identical or a prefix of them.

    Raises: VotesyncError, OSError.
    """
    shared = list(_find_shareable_files(stage, earlier))
    lengths = {name: (earlier.path / name).stat().st_size for name in shared if _may_grow(name)}
    if not lengths.keys() <= earlier.lengths.keys():
        store.write_run(replace(earlier, lengths=lengths | dict(earlier.lengths)))  # before any of its files grows
    for name in shared:
        _append_and_link(earlier.path / name, stage / name)


def _find_shareable_files(stage: Path, earlier: store.Run) -> Iterator[str]:
    old_sizes = {name: status.st_size for name, status in store.walk_files(earlier.path)}
    for name, status in store.walk_files(stage):
        old_size = old_sizes.get(name, 0)
        is_unchanged_journal = name.startswith(f"{store.JOURNALS}/") and old_size == status.st_size
        is_candidate = old_size >= MIN_BYTES and (_may_grow(name) or is_unchanged_journal)
        if is_candidate and file_starts_with(stage / name, earlier.path / name):
            yield name


def _may_grow(name: str) -> bool:
    return name == OUTPUT_FILE or name.startswith(f"{store.HISTORY}/")


def _append_and_link(old: Path, new: Path) -> None:
    """Append to `old` what `new` has beyond it, and make `new` another name of it."""
    link = new.with_name(f".{new.name}.link")
    try:
        os.link(old, link)
    except OSError:
        log_suppressed_error()
        return  # this file system has no hard links, so the run keeps its own copy
    with new.open("rb") as source, link.open("ab") as target:
        source.seek(target.tell())
        shutil.copyfileobj(source, target, _CHUNK_BYTES)
    system.sync_path(link)
    link.replace(new)


def unshare_files(run: store.Run) -> store.Run:
    """Give a run its own copies of the files that later runs have continued. Call this before its evidence is read.

    Raises: EnvironmentFault.
    """
    if not run.lengths:
        return run
    for name, status in list(store.walk_files(run.path)):
        if name in run.lengths and (status.st_size > run.lengths[name] or status.st_nlink > 1):
            with replace_atomically(run.path / name) as draft:
                shutil.copyfile(run.path / name, draft)
                os.truncate(draft, min(status.st_size, run.lengths[name]))
    return store.write_run(replace(run, lengths={}))
