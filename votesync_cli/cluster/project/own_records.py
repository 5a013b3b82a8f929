"""Recognizes by their content the files that votesync's own node has written. Another program may use the same file names."""

import os
import re
from pathlib import Path

from node_runtime.protocol.layout import MARKER_DIR
from votesync_cli.cluster.project.services import Service
from votesync_cli.support.debug_log import suppress_and_log

# How the files in a data directory begin, in every format (docs/internals/journal-format.md).
_HEADERS = {"state": b"VSST", "promised": b"VSW"}
_MARKER = re.compile(rb"[0-9a-f]{32}\b|replaced\n")  # the identity of a journal, or what `replace` writes
_START_BYTES = 64


def has_own_journal(data_dir: Path) -> bool:
    """Return whether a data directory has a file with the header of votesync's node."""
    return any(_read_start(data_dir / name).startswith(header) for name, header in _HEADERS.items())


def has_run_own_node(node: Service) -> bool:
    """Return whether votesync's node has recorded that it ran as this service.

    A marker file outlives the journal, but also the compose file for which it was written. So it counts only for a service
    that has a data directory, as votesync's node must, and only if no other program has written to that.
    """
    if node.data_dir is None:
        return False
    return has_own_journal(node.data_dir) or (_has_marker(node) and not _has_visible_files(node.data_dir))


def _has_marker(node: Service) -> bool:
    variables = node.environment
    root = node.host_path(variables.get("MARKS_DIR") or f"{variables.get('SHARED_DIR', '/shared').rstrip('/')}/{MARKER_DIR}")
    return root is not None and bool(
        _MARKER.match(_read_start(root / variables.get("CLUSTER", "votesync") / f"node_{node.id}"))
    )


def _has_visible_files(directory: Path) -> bool:
    with suppress_and_log(OSError):  # it is gone, or only the node's user may read it
        return any(not name.startswith(".") for name in os.listdir(directory))
    return False


def _read_start(path: Path) -> bytes:
    """Return the first bytes of a regular file, or none if there is no such file that can be read."""
    if not os.path.isfile(path):
        return b""
    with suppress_and_log(OSError), path.open("rb") as stream:
        return stream.read(_START_BYTES)
    return b""
