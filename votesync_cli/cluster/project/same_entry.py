"""Tells whether the file that is being checked is one that a node writes."""

from pathlib import Path

from node_runtime.file_system import is_same_path


def is_same_entry(first: Path, second: Path) -> bool:
    """Return whether two paths lead to the same file in the same directory.

    A hard link in another directory does not count, because it belongs to a backup or is another node's copy.
    """
    return is_same_path(first, second) and is_same_path(first.resolve().parent, second.resolve().parent)
