"""Helpers for tests of who may use a file."""

import os
import stat

import pytest

NOBODY = 65534
needs_modes = pytest.mark.skipif(os.name != "posix", reason="files have no modes on Windows")
needs_root = pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="only root can make files of two users")


@pytest.fixture(autouse=True)
def usual_umask():
    """Begin each test of the importing module with the umask 022, and undo its changes of that."""
    before = os.umask(0o022)
    yield
    os.umask(before)


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def list_open_files(directory, content=b""):
    """Return the files with this content that another user can read, who can enter the directory above `directory`."""
    if not mode_of(directory) & 0o011:
        return []
    paths = sorted(directory.iterdir())
    files = [path.name for path in paths if path.is_file() and mode_of(path) & 0o044 and content in path.read_bytes()]
    return files + [f"{path.name}/{name}" for path in paths if path.is_dir() for name in list_open_files(path, content)]
