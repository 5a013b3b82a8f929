"""Keeps bytes of the output file in a file of their own, before a repair overwrites or cuts them (invariant 115).

A node cannot tell damage from a message that the journals have lost, for example because they were restored from a backup.
"""

import hashlib
import os
from collections.abc import Iterable

from node_runtime.disk.storage import Storage, open_file, write_all
from node_runtime.protocol.blocks import KEPT_PREFIX


def is_lost_by_writing(actual: bytes, expected: bytes) -> bool:
    """Return whether writing `expected` over `actual` destroys anything but the zeros that a power failure leaves."""
    if expected.startswith(actual):
        return False
    offset = 0
    for part in actual.split(b"\0") if actual.strip(b"\0") else ():
        if not expected.startswith(part, offset):
            return True
        offset += len(part) + 1
    return False


def keep_bytes(storage: Storage, path: str, start: int, chunks: Iterable[bytes]) -> str:
    """Durably store the bytes that the file `path` has from `start` on, and return the name of the new file beside it.

    The name follows from the offset and the content, so repeating this after a crash adds no second file.

    Raises: OSError.
    """
    directory = os.path.dirname(path)
    draft = f"{directory}/.{KEPT_PREFIX}{start}.tmp"
    hasher = hashlib.sha256()
    size = 0
    with open_file(storage, draft, create=True) as handle:
        storage.limit_permissions(draft, path)
        for chunk in chunks:
            write_all(storage, handle, chunk, size)
            hasher.update(chunk)
            size += len(chunk)
        storage.truncate(handle, size)
        storage.fdatasync(handle)
    name = f"{KEPT_PREFIX}{start}-{hasher.hexdigest()[:12]}.txt"
    storage.rename(draft, f"{directory}/{name}")
    storage.fsync_dir(directory)
    return name
