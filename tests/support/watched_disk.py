"""Watches the file operations of a command on a real disk, and says what a kill or a power failure would leave of them."""

import contextlib
import os
import shutil
import stat
from functools import partial
from pathlib import Path

import pytest

_SYNCS = ("fsync", "fdatasync")
_CALLS = (*_SYNCS, "rename", "replace", "link", "unlink", "mkdir", "rmdir", "chmod")

needs_proc = pytest.mark.skipif(not os.path.isdir("/proc/self/fd"), reason="open files are found through Linux's /proc")


def read_tree(directory):
    """Return the content of each file below a directory, by its relative path."""
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


class WatchedDisk:
    """The files below `root`. All that exist at the start count as synced."""

    def __init__(self, root):
        self.root = root
        self._synced = {}  # by inode: the content of a file, or the inodes in a directory by name
        self._is_busy = False
        for path in (root, *root.rglob("*")):
            self._record_sync(path)

    def _record_sync(self, path):
        status = path.stat()
        if stat.S_ISDIR(status.st_mode):
            self._synced[status.st_ino] = {entry.name: entry.lstat().st_ino for entry in path.iterdir()}
        else:
            self._synced[status.st_ino] = path.read_bytes()

    def read_synced(self, name):
        """Return the content that a file is certain to have after a power failure, or None if it may be missing."""
        found = self._synced[self.root.stat().st_ino]
        for part in Path(name).parts:
            found = self._synced.get(found.get(part)) if isinstance(found, dict) else None
        return found

    def list_unsynced(self, directory="."):
        """Return the files below a directory that a power failure could lose or damage."""
        files = read_tree(self.root / directory)
        return sorted(name for name, data in files.items() if self.read_synced(Path(directory, name)) != data)

    def is_content_synced(self, path):
        """Return whether a file's content is synced, whether or not its name is."""
        return self._synced.get(path.stat().st_ino) == path.read_bytes()

    @contextlib.contextmanager
    def watch(self, before):
        """During the block, call `before(call, path)` ahead of each file operation. A rename or a link passes its source."""
        with pytest.MonkeyPatch.context() as patch:
            for call in _CALLS:
                patch.setattr(os, call, partial(self._perform, before, call, getattr(os, call)))
            yield

    def _perform(self, before, call, function, subject, *arguments, **options):
        if not self._is_busy:
            path = Path(f"/proc/self/fd/{subject}" if isinstance(subject, int) else subject)
            if options.get("dir_fd") is not None:
                path = Path(f"/proc/self/fd/{options['dir_fd']}", subject)
            path = path.resolve()
            has_effect = path.exists() != (call == "mkdir")
            if has_effect and path.is_relative_to(self.root):
                self._is_busy = True
                try:
                    before(call, path)
                finally:
                    self._is_busy = False
                if call in _SYNCS:
                    self._record_sync(path)
        return function(subject, *arguments, **options)


def replay_kills(root, command, is_chosen=lambda _: True):
    """Run a command once. Then put `root` into each state that a kill would have left, and yield the next operation.

    An operation is a text such as "unlink .votesync/members". `is_chosen` selects among them.
    """
    copies = {}

    def keep_copy(call, path):
        operation = f"{call} {path.relative_to(root)}"
        if is_chosen(operation):
            copies[shutil.copytree(root, root.with_name(f"killed-{len(copies)}"))] = operation

    with WatchedDisk(root).watch(keep_copy):
        command()
    assert copies, "the command has performed no such operation"
    for copy, operation in copies.items():
        shutil.rmtree(root)
        copy.rename(root)
        yield operation
