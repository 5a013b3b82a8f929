"""Paths as text that does not depend on the locale, or on how the project's directory was typed."""

from __future__ import annotations

import json
import os
from pathlib import Path

from node_runtime.file_system import is_same_path
from node_runtime.state_paths import StatePaths
from votesync_cli.debug_log import suppress_and_log


def encode_path(path: str | os.PathLike[str]) -> str:
    """Return a path as text that is the same in every locale, for a hash or for another program."""
    return os.fsencode(path).decode("utf-8", "surrogateescape")


def decode_path(text: str) -> str:
    """Return the path for a text of `encode_path`."""
    return os.fsdecode(text.encode("utf-8", "surrogateescape"))


def encode_resolved_path(path: Path) -> str:
    """Resolve a path and return it as text, with its project's directory spelled as it was when the cluster was started.

    On macOS, `~/Documents/lab/shared_data` and `~/documents/lab/shared_data` thus give the same text, and the same hash.
    """
    resolved = path.resolve()
    for directory in (resolved, *resolved.parents):
        started_in = read_start_directory(directory)
        if started_in is not None and is_same_path(started_in, directory):
            return encode_path(started_in.resolve() / resolved.relative_to(directory))
    return encode_path(resolved)


def read_start_directory(directory: Path) -> Path | None:
    """Return where the project that is now in `directory` was when it was last started, or None if that is not recorded."""
    with suppress_and_log(OSError, ValueError, KeyError, TypeError, AttributeError):
        return Path(decode_path(json.loads(StatePaths.of(directory).cluster_id.read_bytes())["directory"]))
    return None
