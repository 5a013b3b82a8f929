"""Keeps other users of the machine out of private directories, and out of the copies of private files.

These functions only take permissions away. Where the file system or the owner of a file refuses that, nothing changes.
"""

import contextlib
import os
import stat
from collections.abc import Iterable

from node_runtime.file_system import AnyPath, ignore_refusal
from node_runtime.platform import is_own_file

PRIVATE_FILE = 0o600
PRIVATE_DIRECTORY = 0o700
_GROUP_AND_OTHERS = 0o077


def make_private(path: AnyPath | int) -> None:
    """Let only its owner use a file or a directory, if it exists. A directory that all users share, such as /tmp, stays open.

    Raises: OSError.
    """
    with contextlib.suppress(FileNotFoundError, NotADirectoryError), ignore_refusal():
        mode = stat.S_IMODE(os.stat(path).st_mode)
        if mode & _GROUP_AND_OTHERS and not mode & stat.S_ISVTX:
            os.chmod(path, mode & ~_GROUP_AND_OTHERS)


def limit_permissions(copy: AnyPath, original: AnyPath) -> None:
    """Take from the other users of a copy what they may not do with the original, if that exists.

    Raises: OSError.
    """
    with contextlib.suppress(FileNotFoundError), ignore_refusal():
        wanted = os.stat(original)
        actual = os.stat(copy)
        allowed = wanted.st_mode
        if actual.st_gid != wanted.st_gid:  # the members of that group are among the original's others
            allowed &= ~stat.S_IRWXG | (allowed & stat.S_IRWXO) << 3
        if excess := actual.st_mode & ~allowed & _GROUP_AND_OTHERS:
            os.chmod(copy, stat.S_IMODE(actual.st_mode) & ~excess)


def adopt_umask(directories: Iterable[AnyPath]) -> None:
    """Let this process create nothing that is more open than these directories. A container does not inherit a umask.

    The directory of another user does not count, because that user could not read the private files of this process.
    """
    umask = os.umask(_GROUP_AND_OTHERS)
    for directory in directories:
        with contextlib.suppress(OSError):  # whoever needs the directory creates it, or reports the error
            status = os.stat(directory)
            if is_own_file(status):
                umask |= ~status.st_mode & _GROUP_AND_OTHERS
    os.umask(umask)
