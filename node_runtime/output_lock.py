"""Locks that keep the nodes of two clusters from writing one file at the same time (invariant 119).

A copy of a cluster has the same name and the same journals, so nothing that is stored tells the two apart. But only one
process can hold the lock of a node, and two majorities always have a node in common. Clusters with different names need not
have one, so a node also looks for locks with another name.

The locks are empty files, `.votesync/<file>.locks/<node>.<cluster>`, beside the file that `output.txt` resolves to.
"""

from __future__ import annotations

import contextlib
import os
import time

from node_runtime import platform
from node_runtime.disk.storage import OsStorage, make_dir
from node_runtime.protocol.config import MARKER_DIR, OUTPUT_NAME

REFUSING = "refusing"  # the role in the status of a node that did not get its lock

_PATIENCE_SECONDS = 1.0  # whoever tests a lock holds it for a moment
_RETRY_SECONDS = 0.02


def lock_output(shared_dir: str, cluster: str, node: int) -> bool:
    """Take this node's lock on the file until the process ends. Return False, and hold none, if another cluster has the file.

    Where no lock can be made, the node cannot tell, and goes on. It reports a failing disk when it opens the file.
    """
    try:
        handle = _open_own_lock(shared_dir, f"{node}.{cluster}")
    except OSError:
        return True
    deadline = time.monotonic() + _PATIENCE_SECONDS
    with contextlib.suppress(OSError):  # a file system without locks
        while not platform.try_lock(handle) or find_lock_holders(shared_dir, ignored_cluster=cluster):
            if time.monotonic() >= deadline:
                os.close(handle)
                return False
            time.sleep(_RETRY_SECONDS)
    return True


def find_lock_holders(shared_dir: str, ignored_cluster: str = "") -> set[tuple[int, str]]:
    """Return the id and the cluster's name of each running node that writes the file in this directory."""
    directory = _lock_directory(shared_dir)
    try:
        names = os.listdir(directory)
    except OSError:
        return set()
    holders = set()
    for name in names:
        node, _, cluster = name.partition(".")
        if node.isdecimal() and cluster != ignored_cluster and is_locked(f"{directory}/{name}"):
            holders.add((int(node), cluster))
    return holders


def is_locked(path: str | os.PathLike[str]) -> bool:
    """Return whether another process is known to hold the lock on a file."""
    with contextlib.suppress(OSError), open(path, "rb") as lock:
        return not platform.try_lock(lock.fileno(), shared=True)
    return False


def _lock_directory(shared_dir: str) -> str:
    directory, name = os.path.split(os.path.realpath(f"{shared_dir}/{OUTPUT_NAME}"))
    return f"{directory}/{MARKER_DIR}/{name}.locks"


def _open_own_lock(shared_dir: str, name: str) -> int:
    """Open a lock file, or create it. One that another user has created can be locked without the right to write it.

    Raises: OSError.
    """
    storage = OsStorage()
    make_dir(storage, shared_dir)
    os.close(storage.open(f"{shared_dir}/{OUTPUT_NAME}", create=True))  # fails for a link to a disk that is not mounted
    directory = _lock_directory(shared_dir)
    make_dir(storage, directory)
    try:
        return storage.open(f"{directory}/{name}", create=True)
    except PermissionError:
        return os.open(f"{directory}/{name}", os.O_RDONLY)
