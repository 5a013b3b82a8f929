"""Moves files and directories within their file system, and finds out beforehand whether that can work.

Data is never copied to another disk, which may be too small for it. A directory that cannot be renamed, such as a mount point,
stays where it is, and its content moves to a directory inside it. `removal` decides what may be moved.
"""

import contextlib
import errno
import os
import re
from pathlib import Path

from node_runtime.file_system import is_deleted_file
from node_runtime.state_paths import name_old_directory
from votesync_cli.cluster.project.project_files import OWNER_FILE, make_directory
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

RECOVERED_DIR = ".votesync-recovered"  # where `recover` prepares a journal that is not on the disk of `.votesync`
_KEPT_NAME = re.compile(r"lost\+found|" + name_old_directory(r"\d{8}T\d{6}Z(-generation-\d+)?"))


def is_kept_name(name: str) -> bool:
    """Return whether an entry of a directory belongs to the file system, or has data that was moved aside."""
    return _KEPT_NAME.fullmatch(name) is not None


def list_entries(directory: Path) -> list[str]:
    """Return the names of the present data in a directory.

    That leaves out the kept names, the record of its owner, a prepared recovery, and deleted files that are still open.

    Raises: OSError.
    """
    names = [name for name in os.listdir(directory) if name != OWNER_FILE and not name.startswith(RECOVERED_DIR)]
    return sorted(name for name in names if not is_kept_name(name) and not is_deleted_file(name))


def is_on_same_mount(first: Path, second: Path) -> bool:
    """Return whether two paths lead to one mount of one file system. They need not exist.

    Raises: OSError.
    """
    first = _find_nearest_directory(first)
    second = _find_nearest_directory(second)
    if first.stat().st_dev != second.stat().st_dev:
        return False
    # A bind mount has the device of its source. Linux compares the mounts of a rename before it looks for the file.
    missing = f".{os.urandom(8).hex()}"
    try:
        os.rename(first / missing, second / missing)
    except OSError as error:
        log_suppressed_error()
        return error.errno != errno.EXDEV
    return True


def _find_nearest_directory(path: Path) -> Path:
    return next(filter(os.path.isdir, (path, *path.parents)), path)


def can_move(source: Path, target: Path) -> bool:
    """Return whether the mounts and the permissions allow `move_path`. Nothing is changed.

    Raises: OSError.
    """
    if target.parent == source:
        is_usable = os.access(source, os.R_OK | os.W_OK)
        return is_usable and all(can_move(source / name, target / name) for name in list_entries(source))
    directories = [source.parent, target.parent]
    if source.is_dir() and not source.is_symlink():
        if not is_on_same_mount(source, source.parent):
            return False
        if source.parent != target.parent:
            directories.append(source)  # its entry `..` changes
    is_writable = all(os.access(_find_nearest_directory(path), os.W_OK) for path in directories)
    return is_writable and is_on_same_mount(source.parent, target.parent)


def move_path(source: Path, target: Path) -> None:
    """Rename a file or a directory, durably. If one of the two is directly inside the other, move the content instead.

    Raises: OSError, EnvironmentFault.
    """
    if target.parent == source:
        _move_content(source, target)
    elif source.parent == target:
        _move_content(source, target)
        source.rmdir()
    else:
        make_directory(target.parent)
        source.rename(target)
        _sync_directories(target.parent, source.parent)


def _move_content(source: Path, target: Path) -> None:
    """Move all entries of a directory, or none. After a crash, another call moves the rest."""
    make_directory(target)
    with contextlib.ExitStack() as undo:
        # The state file comes last, so that a part of a journal is taken neither for a whole one nor for none.
        for name in sorted(list_entries(source), key=lambda name: name == "state"):
            (source / name).rename(target / name)
            undo.callback((target / name).rename, source / name)
        undo.pop_all()
    _sync_directories(target, source)


def _sync_directories(*directories: Path) -> None:
    for directory in directories:
        with suppress_and_log(PermissionError):  # a directory that may be written, but not read
            system.sync_path(directory)
