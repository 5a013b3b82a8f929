"""Finding and removing the files of a test."""

import errno
import os
import shutil
import subprocess

from tests.support.waiting import until


def find_files(directory, pattern):
    """Return the paths that match, sorted. Fail if there are none, since a check of every one of them would then pass."""
    paths = sorted(directory.glob(pattern))
    assert paths, f"nothing in {directory} matches {pattern}"
    return paths


def remove_directory_in_use(directory):
    """Remove a directory in which running processes may create or rename files meanwhile."""

    def try_to_remove():
        try:
            shutil.rmtree(directory)
        except OSError as error:
            if error.errno not in {errno.ENOTEMPTY, errno.ENOENT} or not directory.exists():
                raise
            return False
        return True

    until(try_to_remove, f"{directory} is removed")


def give_to(directory, uid):
    """Give a directory to a user if we are root. Return its owner."""
    if os.geteuid() == 0:
        subprocess.run(["chown", "-R", f"{uid}:{uid}", directory], check=True)
    return directory.stat().st_uid
