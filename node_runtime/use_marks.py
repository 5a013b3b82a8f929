"""Tells a reader without nodes whether the file has every acknowledged message (invariant 113).

A message is acknowledged before the file is fsynced, so a power cut can take the end of the file, until a leader repairs it.
Once a node knows that this repair is done, it creates an empty file beside the marker files, and locks it. At a clean stop it
fsyncs the file, and removes its mark and those of dead nodes. So the file is whole while a mark is locked, or if there is none.
"""

import contextlib
from collections.abc import Iterable
from pathlib import Path

from node_runtime import platform
from node_runtime.disk.stop_mark import read_size_at_stop
from node_runtime.disk.storage import OsStorage
from node_runtime.file_system import file_size
from node_runtime.output_lock import is_locked

_PREFIX = "in-use-"


def set_mark(marker_dir: str, node: int) -> int | None:
    """Mark the file as in use by this node. Return the descriptor that holds the lock, or None if the disk refuses."""
    with contextlib.suppress(OSError):  # the other nodes set marks too
        handle = platform.open_lock_file(f"{marker_dir}/{_PREFIX}{node}")
        platform.try_lock(handle)
        OsStorage().fsync_dir(marker_dir)
        return handle
    return None


def list_unlocked_marks(marker_dir: str) -> list[Path]:
    """Return the marks of the nodes that write no more."""
    return [mark for mark in Path(marker_dir).glob(f"{_PREFIX}*") if not is_locked(mark)]


def remove_marks(marks: Iterable[Path]) -> None:
    """Remove marks that were unlocked before the file was fsynced."""
    for mark in marks:
        with contextlib.suppress(OSError):  # a mark that stays only makes a reader ask for the nodes
            mark.unlink()


def is_known_whole(output: Path, markers: Path) -> bool:
    """Return whether a file has all that was acknowledged. `markers` has a directory of marker files for each cluster."""
    marks = list(markers.glob(f"*/{_PREFIX}*"))
    if marks:
        return any(map(is_locked, marks))
    directories = {str(mark.parent) for mark in markers.glob("*/stopped-*")}
    return all(file_size(output) >= read_size_at_stop(OsStorage(), directory) for directory in directories)


def is_in_use(markers: Path) -> bool:
    """Return whether a node that runs on this machine looks after the file."""
    return any(map(is_locked, markers.glob(f"*/{_PREFIX}*")))
