"""Records how long the shared file was when its nodes stopped.

The journals do not tell whether their last rounds were written, so without this mark a file that was cut looks like one whose
writers were interrupted. The mark decides only what is reported as damage (invariant 104), and never what is repaired.

A mark is an empty file beside the marker files, with the numbers in its name. So nodes that stop together cannot overwrite each
other's mark, and the highest numbers count.
"""

import contextlib
import re
from collections.abc import Collection
from typing import NamedTuple

from node_runtime.disk.storage import Storage, disk_errors

_NAME = re.compile(r"stopped-(\d+)-(\d+)-(\d+)")


class StopMark(NamedTuple):
    """The term and the index of the last round in the log, and the size of the file."""

    term: int
    round: int
    size: int

    @property
    def name(self) -> str:
        """The name of the mark's file."""
        return f"stopped-{self.term}-{self.round}-{self.size}"


def write_stop_mark(storage: Storage, marker_dir: str, mark: StopMark) -> None:
    """Record a stop, and remove the earlier marks.

    Raises: OSError.
    """
    earlier = _list_marks(storage, marker_dir)
    highest = _merge_marks(earlier | {mark})
    if highest not in earlier:
        storage.close(storage.open(f"{marker_dir}/{highest.name}", create=True))
        storage.fsync_dir(marker_dir)
    for outdated in sorted(earlier - {highest}):
        with contextlib.suppress(FileNotFoundError):  # another node has removed it
            storage.unlink(f"{marker_dir}/{outdated.name}")


def read_size_at_stop(storage: Storage, marker_dir: str) -> int:
    """Return the largest size with which a node has left the file; 0 without a mark.

    Raises: DiskError.
    """
    with disk_errors(marker_dir):
        return max((mark.size for mark in _list_marks(storage, marker_dir)), default=0)


def _list_marks(storage: Storage, marker_dir: str) -> set[StopMark]:
    matches = [_NAME.fullmatch(name) for name in storage.listdir(marker_dir)]
    return {StopMark(*map(int, match.groups())) for match in matches if match}


def _merge_marks(marks: Collection[StopMark]) -> StopMark:
    return max(marks)._replace(size=max(mark.size for mark in marks))
