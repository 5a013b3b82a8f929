"""Locks that keep the nodes of two clusters from writing one file at the same time (invariant 119).

A copy of a cluster has the same name and the same journals, so nothing that is stored tells the two apart. But only one
process can hold the lock of a node, and two majorities always have a node in common. Clusters with different names need not
have one, so a node also looks for locks with another name.

A node holds two locks, because a file can change its name and a name can change its file:

- The empty file `.votesync/<file>.locks/<node>.<cluster>`, beside the file that `output.txt` resolves to. This lock stays when
  an editor replaces `output.txt`.
- One byte of `output.txt` itself, far beyond its end. This lock is seen through hard links, and through mounts of the file
  alone. The offset of the byte says which node holds it.
"""

import contextlib
import os
import threading
import time
import zlib
from collections.abc import Container

from node_runtime import platform
from node_runtime.disk.storage import OsStorage, make_dir
from node_runtime.protocol.config import OUTPUT_NAME
from node_runtime.protocol.layout import MARKER_DIR
from node_runtime.protocol.status import RaftRole

REFUSING: RaftRole = "refusing"  # the role in the status of a node that did not get its lock

_PATIENCE_SECONDS = 1.0  # whoever tests a lock holds it for a moment
_RETRY_SECONDS = 0.02
_FOLLOW_SECONDS = 1.0

# The offset of a locked byte is _FIRST_BYTE plus three fields: a CRC-32 of the cluster's name, the node's id, and random bits
# that tell two processes with the same id apart.
_FIRST_BYTE = 1 << 62
_NODE_BITS = 8
_RANDOM_BITS = 21
_END_BYTE = _FIRST_BYTE + (1 << (32 + _NODE_BITS + _RANDOM_BITS))


def lock_output(shared_dir: str, cluster: str, node: int) -> bool:
    """Take this node's locks on the file until the process ends. Return False, and hold none, if another cluster has the file.

    Where no lock can be made, the node cannot tell, and goes on. It reports a failing disk when it opens the file.
    """
    output = f"{shared_dir}/{OUTPUT_NAME}"
    storage = OsStorage()
    try:
        make_dir(storage, shared_dir)
        handle = storage.open(output, create=True)  # fails for a link to a disk that is not mounted
    except OSError:
        return True
    own_byte = _choose_byte(cluster, node)
    if not _lock_own_byte(handle, own_byte) or not _lock_own_file(shared_dir, cluster, node):
        os.close(handle)
        return False
    threading.Thread(target=_follow_file, args=(output, handle, own_byte), name="output-lock", daemon=True).start()
    return True


def has_other_writer(shared_dir: str, cluster: str, own_nodes: Container[int]) -> bool:
    """Return whether the file in this directory is locked by any other node than these nodes of this cluster."""
    holders = {(node, _hash_name(name)) for node, name in find_lock_holders(shared_dir)}
    output = f"{shared_dir}/{OUTPUT_NAME}"
    if os.path.isfile(output):
        with contextlib.suppress(OSError), open(output, "rb") as file:
            holders.update(map(_decode_byte, platform.list_locked_bytes(file.fileno(), _FIRST_BYTE, _END_BYTE)))
    return any(node not in own_nodes or name_hash != _hash_name(cluster) for node, name_hash in holders)


def find_lock_holders(shared_dir: str, ignored_cluster: str = "") -> set[tuple[int, str]]:
    """Return the id and the cluster's name of each running node that holds a lock file for the file in this directory."""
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


def _lock_own_file(shared_dir: str, cluster: str, node: int) -> bool:
    """Lock this node's lock file. Return False if another process holds it, or if another cluster holds one beside it."""
    directory = _lock_directory(shared_dir)
    with contextlib.suppress(OSError):  # a directory of another user, or a file system without locks
        make_dir(OsStorage(), directory)
        handle = platform.open_lock_file(f"{directory}/{node}.{cluster}")
        deadline = time.monotonic() + _PATIENCE_SECONDS
        while not platform.try_lock(handle) or find_lock_holders(shared_dir, ignored_cluster=cluster):
            if time.monotonic() >= deadline:
                os.close(handle)
                return False
            time.sleep(_RETRY_SECONDS)
    return True


def _lock_own_byte(handle: int, own_byte: int) -> bool:
    """Lock this node's byte of the file. Return False if a node with the same id or of another cluster has locked one."""
    deadline = time.monotonic() + _PATIENCE_SECONDS
    with contextlib.suppress(OSError):  # a file system without locks on byte ranges
        platform.lock_byte(handle, own_byte)  # before looking, so that two nodes which start together cannot miss each other
        while any(_is_in_conflict(own_byte, byte) for byte in platform.list_locked_bytes(handle, _FIRST_BYTE, _END_BYTE)):
            if time.monotonic() >= deadline:
                return False
            time.sleep(_RETRY_SECONDS)
    return True


def _follow_file(output: str, handle: int, own_byte: int) -> None:
    """Move the lock to the new file whenever the output is replaced. That also frees the disk space of the old file."""
    while True:
        time.sleep(_FOLLOW_SECONDS)
        with contextlib.suppress(OSError):  # the file is missing until a node writes it again
            if not os.path.samestat(os.fstat(handle), os.stat(output)):
                old_handle = handle
                handle = os.open(output, os.O_RDONLY)
                os.close(old_handle)
                platform.lock_byte(handle, own_byte)


def _hash_name(cluster: str) -> int:
    return zlib.crc32(os.fsencode(cluster))


def _choose_byte(cluster: str, node: int) -> int:
    holder = _hash_name(cluster) << _NODE_BITS | node
    return _FIRST_BYTE + (holder << _RANDOM_BITS) + int.from_bytes(os.urandom(4)) % (1 << _RANDOM_BITS)


def _decode_byte(offset: int) -> tuple[int, int]:
    """Return the node's id and the hash of the cluster's name that are part of the offset of a locked byte."""
    name_hash, node = divmod((offset - _FIRST_BYTE) >> _RANDOM_BITS, 1 << _NODE_BITS)
    return node, name_hash


def _is_in_conflict(own_byte: int, other_byte: int) -> bool:
    """Return whether another locked byte shows that a second cluster uses the file.

    It does if its holder has another cluster's name, or this node's id: a copy of the project has the same name, but a cluster
    has only one node 2. Some file systems also list this node's own byte, which is no conflict.
    """
    own_node, own_cluster = _decode_byte(own_byte)
    other_node, other_cluster = _decode_byte(other_byte)
    return other_byte != own_byte and (other_node == own_node or other_cluster != own_cluster)
