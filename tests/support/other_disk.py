"""A second file system, and mount points."""

import contextlib
import os
import subprocess
import tempfile
from pathlib import Path

import pytest


@contextlib.contextmanager
def use_other_disk(directory):
    """Yield an empty directory on another file system than `directory`. Without one, the test is skipped."""
    places = [place for place in ("/dev/shm", "/var/tmp") if os.access(place, os.W_OK)]
    others = [place for place in places if os.stat(place).st_dev != directory.stat().st_dev]
    if not others:
        pytest.skip("there is no second file system")
    with tempfile.TemporaryDirectory(prefix="votesync-test-", dir=others[0]) as disk:
        yield Path(disk)


@contextlib.contextmanager
def mount_again(directory, mode="rw"):
    """Make a directory a mount point with the same content and device. Without the privilege, the test is skipped."""
    if subprocess.run(["mount", "-o", f"bind,{mode}", directory, directory], capture_output=True, check=False).returncode:
        pytest.skip("this user cannot mount")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)
