"""Gives each node of a temporary cluster a writable copy of the user's folder, so that no node sees the files of another.

Copying has to be quick, since it is done for every run. So installed packages, and whatever exceeds the limits, become symbolic
links to the original.
"""

import shutil
from collections import deque
from itertools import islice
from pathlib import Path, PurePath

from node_runtime import platform
from node_runtime.file_system import is_inside
from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, copy_file, make_directory
from votesync_cli.support.debug_log import suppress_and_log

MAX_FILES = 1000
MAX_BYTES = 32 * 1024 * 1024
PARENTS = 3  # directories above a local copy that look like those above the original
_LINKED_NAMES = (".git", "node_modules", "target")
_SKIPPED_NAMES = (STATE_DIR_NAME, "__pycache__")


def copy_folder(source: Path, target: Path, source_for_node: PurePath) -> bool:
    """Copy `source` to `target`, level by level. Links lead to `source_for_node`. Return whether it was within the limits.

    Raises: OSError, EnvironmentFault.
    """
    make_directory(target)
    waiting = deque(sorted(source.iterdir()))
    files_left = MAX_FILES - len(waiting)
    bytes_left = MAX_BYTES
    is_within_limits = True
    while waiting:
        entry = waiting.popleft()
        if entry.name in _SKIPPED_NAMES or (not entry.is_symlink() and is_inside(target, entry)):
            continue
        relative = entry.relative_to(source)
        # What cannot be read is linked too, so that the node gets the error if it needs it.
        with suppress_and_log(PermissionError, FileNotFoundError, shutil.SpecialFileError):
            if not _is_dependency(entry):
                children = sorted(entry.iterdir()) if entry.is_dir() and not entry.is_symlink() else []
                size = entry.lstat().st_size
                if not platform.IS_POSIX or (len(children) <= max(0, files_left) and size <= bytes_left):
                    _copy_entry(entry, target / relative)
                    waiting += children
                    files_left -= len(children)
                    bytes_left -= size
                    continue
                is_within_limits = False
        (target / relative).symlink_to(source_for_node / relative)
    return is_within_limits


def _is_dependency(entry: Path) -> bool:
    """Return whether an entry holds packages or build results. On Windows, making a link needs a privilege, so none does."""
    return platform.IS_POSIX and entry.is_dir() and (entry.name in _LINKED_NAMES or (entry / "pyvenv.cfg").exists())


def _copy_entry(entry: Path, copy: Path) -> None:
    """Copy a file, or a directory without its content. A link is never followed: it could lead to the teacher's files."""
    if entry.is_symlink():
        copy.symlink_to(entry.readlink())
    elif entry.is_dir():
        make_directory(copy)
    elif entry.is_file():
        copy_file(entry, copy)
        chown_to_invoking_user(copy)
    else:
        raise shutil.SpecialFileError(entry)


def link_surroundings(source: Path, root: Path) -> Path:
    """Build the directories above `source` in `root`, as links, and return the place for its copy. Then `../lib` works there.

    Raises: OSError, EnvironmentFault.
    """
    place = root
    for directory in reversed([source, *source.parents][:-1][:PARENTS]):
        make_directory(place)
        with suppress_and_log(PermissionError):  # a directory may be entered without being readable
            for sibling in islice(directory.parent.iterdir(), MAX_FILES):
                if sibling != directory:
                    (place / sibling.name).symlink_to(sibling)
        place /= directory.name
    return place
