"""Paths as text that does not depend on the locale, or on how the project's directory was typed."""

import json
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from node_runtime.file_system import is_same_path
from node_runtime.state_paths import StatePaths
from votesync_cli.output.advice import quote_word
from votesync_cli.support.debug_log import suppress_and_log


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


def remove_directories(value: Any, directories: Iterable[Path]) -> Any:
    """Return a text or a JSON value in which each path is relative to the first of these directories that contains it.

    The key `text` has a line of the user's, which stays as it is.
    """
    paths = [path for each in directories for path in (each.absolute(), each.resolve()) if path != path.parent]
    spellings = [text for path in paths for text in (str(path), path.as_posix(), quote_word(path).strip("'\""))]
    if not spellings:
        return value
    # A directory is followed by a separator or by the end of a word, so that `/lab` is not found in `/lab2` or `/old/lab`.
    pattern = re.compile(rf"(?<![\w.-])(?:{'|'.join(map(re.escape, spellings))})(?:([/\\])|(?!\.?[\w-]))")

    def shorten(item: Any) -> Any:
        if isinstance(item, dict):
            return {key: each if key == "text" else shorten(each) for key, each in item.items()}
        if isinstance(item, list | tuple):
            return [shorten(each) for each in item]
        if isinstance(item, str | Path):
            return pattern.sub(lambda found: "" if found[1] else ".", str(item))
        return item

    return shorten(value)


def read_start_directory(directory: Path) -> Path | None:
    """Return where the project that is now in `directory` was when it was last started, or None if that is not recorded."""
    with suppress_and_log(OSError, ValueError, KeyError, TypeError, AttributeError):
        return Path(decode_path(json.loads(StatePaths.of(directory).cluster_id.read_bytes())["directory"]))
    return None
