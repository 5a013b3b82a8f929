"""Tries the calls that votesync needs of a file system, so that an error can name the one that is refused."""

import errno
import os
from collections.abc import Callable
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import REFUSAL_ERRORS
from votesync_cli.errors import EnvironmentFault
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_REFUSALS = {*REFUSAL_ERRORS, errno.ENOLCK}  # NFS answers ENOLCK if its server runs no lock manager
_HINT = "Move the project to a local disk; in WSL, to your Linux home directory (docs/reference/platforms.md)."


def find_refused_call(directory: Path) -> EnvironmentFault | None:
    """Make each needed call on a temporary file in a directory, and return the error for the first one that is refused.

    Return None also if that file cannot be created or the disk is full. Whatever writes there next reports those problems.
    """
    name = os.urandom(6).hex()
    path = directory / f".{name}.new"
    renamed = directory / f".{name}.renamed"
    try:
        file = path.open("xb", buffering=0)
    except OSError:
        log_suppressed_error()
        return None
    calls: dict[str, Callable[[], object]] = {
        "lock a file (flock)": lambda: platform.try_lock(file.fileno()),
        "write at an offset (pwrite)": lambda: platform.write_at(file.fileno(), b"\n", 1),
        "shorten a file (ftruncate)": lambda: file.truncate(0),
        "flush a file to disk (fsync)": lambda: platform.sync_data(file.fileno()),
        "close a file (close)": file.close,  # Windows renames no open file
        "rename a file (rename)": lambda: path.replace(renamed),
        "delete a file (unlink)": renamed.unlink,
    }
    for description, call in calls.items():
        try:
            call()
        except OSError as error:
            for clean_up in (file.close, path.unlink):
                with suppress_and_log(OSError):
                    clean_up()
            problem = f"votesync needs to {description}, which the file system of {directory} refuses: {error.strerror}."
            return EnvironmentFault(problem, _HINT) if error.errno in _REFUSALS else None
    return None


def require_needed_calls(directory: Path) -> None:
    """Check that nodes can keep their journals on the file system of a directory.

    Raises: EnvironmentFault.
    """
    if refused := find_refused_call(directory):
        raise refused


def explain_refusal(path: Path, error: OSError) -> EnvironmentFault | None:
    """Return an error that names the refused call if the file system, and not the permissions of `path`, has caused `error`."""
    if error.errno not in _REFUSALS:
        return None
    return find_refused_call(path if os.path.isdir(path) else path.parent)
