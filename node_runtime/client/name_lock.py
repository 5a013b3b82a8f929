"""The lock that reserves a session's name, and with it its history, for one writer on this machine."""

import contextlib
import os
from pathlib import Path

from node_runtime import platform


class NameLock:
    """Holds at most one lock file. The system releases it when the process ends."""

    def __init__(self) -> None:
        self._held: tuple[Path, int] | None = None  # with its descriptor

    def acquire(self, path: Path) -> bool:
        """Take the lock without waiting; return False if another writer has it.

        Raises: OSError.
        """
        path.parent.mkdir(parents=True, exist_ok=True)
        while self._held is None:
            descriptor = platform.open_lock_file(path)
            with contextlib.ExitStack() as cleanup, contextlib.suppress(FileNotFoundError):
                cleanup.callback(os.close, descriptor)
                if not platform.try_lock(descriptor):
                    return False
                if os.path.samestat(os.fstat(descriptor), path.stat()):  # or else its last holder has just removed it
                    cleanup.pop_all()
                    self._held = (path, descriptor)
        return True

    def renew(self) -> bool:
        """Lock the file again if its directory was replaced by a copy; return False if another writer has it now.

        Raises: OSError.
        """
        if self._held is None:
            return True
        path, descriptor = self._held
        with contextlib.suppress(FileNotFoundError):
            if os.path.samestat(os.fstat(descriptor), path.stat()):
                return True
        self.release()
        return self.acquire(path)

    def release(self) -> None:
        """Remove the lock file. Closing it would not be enough, because forked processes keep it open."""
        held, self._held = self._held, None  # in one step: the end of a process may release it in another thread
        if held is None:
            return
        path, descriptor = held
        with contextlib.suppress(OSError):  # `up --fresh` may have moved it away
            if os.path.samestat(os.fstat(descriptor), path.stat()):
                platform.remove_lock_file(path, is_held=True)
        os.close(descriptor)
        platform.remove_lock_file(path, is_held=False)
