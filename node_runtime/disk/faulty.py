"""A node's disks, with support for the injected faults `fsync` and `eio`."""

import os
import time
from errno import EIO

from node_runtime.disk.storage import OsStorage


class SlowStorage(OsStorage):
    """The real disk, with an optional delay after each fsync. The delay blocks the caller, as a slow disk would."""

    delay = 0.0  # seconds

    def fdatasync(self, handle: int) -> None:
        """Fsync a file, then sleep."""
        super().fdatasync(handle)
        self._sleep()

    def fsync_dir(self, path: str) -> None:
        """Fsync a directory, then sleep."""
        super().fsync_dir(path)
        self._sleep()

    def _sleep(self) -> None:
        if self.delay:
            time.sleep(self.delay)


class FailingStorage(OsStorage):
    """The real disk, with optional write-back errors: writes succeed, but the next fsync fails with EIO."""

    fails = False

    def fdatasync(self, handle: int) -> None:
        """Fsync a file, or raise EIO if the fault is active."""
        if self.fails:
            raise OSError(EIO, os.strerror(EIO))
        super().fdatasync(handle)


class FaultyDisks:
    """The disk of the journal and that of the shared file."""

    def __init__(self) -> None:
        self.journal = SlowStorage()
        self.shared = FailingStorage()

    def set_faults(self, delay: int, *, fails: bool) -> None:
        """Delay each fsync of the journal by `delay` ticks. If `fails` is set, make each fsync of the shared file fail."""
        self.journal.delay = delay / 1_000_000
        self.shared.fails = fails
