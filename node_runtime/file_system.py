"""What differs between file systems: how paths are spelled, which calls are refused, and when a deleted file disappears.

docs/reference/platforms.md lists the calls that votesync needs. Every other call is made inside `ignore_refusal`.
"""

import contextlib
import errno
import os
from collections.abc import Iterator
lazy import shutil

AnyPath = str | os.PathLike[str]

UNSUPPORTED_ERRORS = {errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOSYS, errno.ENOTTY}
REFUSAL_ERRORS = {*UNSUPPORTED_ERRORS, errno.EPERM, errno.EACCES}

# NFS, FUSE, and the SMB clients of Linux and macOS give such a name to a deleted file, until the last program closes it.
_DELETED_FILE_PREFIXES = (".nfs", ".fuse_hidden", ".__smb", ".smbdelete")


def file_size(path: AnyPath) -> int:
    """Return the size of a file, or 0 if there is none."""
    return os.path.getsize(path) if os.path.isfile(path) else 0


def read_small_file(path: AnyPath, max_mebibytes: int = 2) -> bytes:
    """Return the content of a file that a user has named. By mistake, that may be a huge file or an endless device.

    Raises: OSError, also if the file is too large.
    """
    max_bytes = max_mebibytes << 20
    with open(path, "rb") as file:
        data = file.read(max_bytes + 1)
    if len(data) > max_bytes:
        raise OSError(errno.EFBIG, f"it is larger than {max_mebibytes} MiB", os.fspath(path))
    return data


def identify_path(path: AnyPath) -> tuple[int | str, ...]:
    """Return a value that is equal for all paths of one file or directory, for use in sets. It must not be stored.

    That is the device and the inode. If the file does not exist, or its file system has no inode numbers, it is the identity
    of its directory, followed by its name.
    """
    if "\0" in os.fspath(path):  # a path from a damaged record, which no file can have
        return (os.fspath(path),)
    with contextlib.suppress(OSError):
        status = os.stat(path)
        if status.st_ino:
            return status.st_dev, status.st_ino
    directory, name = os.path.split(os.path.normcase(os.path.realpath(path)))
    return (*identify_path(directory), name) if name else (directory,)


def is_same_path(first: AnyPath, second: AnyPath) -> bool:
    """Return whether two paths lead to the same file or directory, which need not exist.

    Only the file system knows. Even resolved paths can differ, through letter case, Unicode forms, mounts and hard links.
    """
    return identify_path(first) == identify_path(second)


def find_relative_path(path: AnyPath, directory: AnyPath) -> str | None:
    """Return what follows `directory` in `path`, however the two are spelled, or None if `path` does not start with it.

    Symbolic links in the result are not followed, so it may lead out of the directory. `is_inside` follows them.
    """
    wanted = identify_path(directory)
    parent = os.path.abspath(path)
    while identify_path(parent) != wanted:
        parent, name = os.path.split(parent)
        if not name:
            return None
    return os.path.relpath(path, parent)


def is_inside(path: AnyPath, directory: AnyPath) -> bool:
    """Return whether a path leads to `directory` or to something below it."""
    return find_relative_path(os.path.realpath(path), directory) is not None


@contextlib.contextmanager
def ignore_refusal() -> Iterator[None]:
    """Leave the block without an error if the file system refuses or lacks a call, such as `chmod` on a Windows drive in WSL.

    Other errors, such as those of a full or failing disk, are raised.
    """
    try:
        yield
    except OSError as error:
        if error.errno not in REFUSAL_ERRORS:
            raise


def is_deleted_file(name: str) -> bool:
    """Return whether an entry of a directory is a deleted file that some program still has open."""
    return name.startswith(_DELETED_FILE_PREFIXES)


def remove_tree(directory: AnyPath) -> None:
    """Remove a directory with its content. Symbolic links are not followed.

    On NFS, a deleted file keeps a hidden name while some program has it open. The directories above such a file remain, and
    are empty once it is closed.

    Raises: OSError.
    """
    try:
        shutil.rmtree(directory)
    except OSError as error:
        if error.errno not in {errno.ENOTEMPTY, errno.EBUSY, errno.ENOENT}:
            raise
        shutil.rmtree(directory, ignore_errors=True)  # the first attempt has stopped at the hidden file
        if not all(is_deleted_file(name) for _, _, names in os.walk(directory) for name in names):
            raise
