"""Reads which project of the local engine has last reserved a port of this machine."""

import os
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import is_same_path

RESERVATIONS_DIR = Path("/tmp/votesync-ports")  # every user finds it, whatever the TMPDIR
MAX_OWNER_BYTES = 8192  # the owner of a reservation is the path of the engine's directory in a project


def find_other_owner(port: int, directory: Path) -> Path | None:
    """Return the directory for which a port was last reserved. None if that is `directory`, or if none is known."""
    try:
        fd = os.open(RESERVATIONS_DIR / str(port), os.O_RDONLY | platform.O_NOFOLLOW | platform.O_NONBLOCK)
        try:
            owner = os.fsdecode(os.read(fd, MAX_OWNER_BYTES))
        finally:
            os.close(fd)
    except OSError:  # the reservations are temporary files
        return None
    return Path(owner) if owner and not is_same_path(owner, directory) else None
