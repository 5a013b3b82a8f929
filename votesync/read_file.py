"""Reads the file of a cluster on this machine, without its nodes."""

import re
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.block_parser import BODY_START, ROUND_END
from node_runtime.protocol.layout import MARKER_DIR
from node_runtime.use_marks import is_in_use, is_known_whole

CHUNK = 256 * 1024
_COPY_DIRECTORY = re.compile(r"node_\d+")


def read_chunk(path: Path, offset: int, *, whole_lines: bool = True) -> bytes:
    """Return the next bytes from `offset` on; none if the file ends before it, or does not exist.

    With `whole_lines`, the end is left out if nodes will overwrite it: a line that is still being written, or lines that an
    editor has added.

    Raises: OSError.
    """
    try:
        with path.open("rb") as file:
            if offset > file_size(path):  # seek() refuses offsets that no file can have
                return b""
            file.seek(offset)
            data = file.read(CHUNK)
    except FileNotFoundError:
        return b""
    if whole_lines and len(data) < CHUNK:
        return _cut_after_last_block(data[: data.rfind(b"\n") + 1])
    return data


def _cut_after_last_block(lines: bytes) -> bytes:
    """Return `lines` up to the last block or separator. Without either, as from a custom node, return all unless blank."""
    last_line = max(lines.rfind(BODY_START), lines.rfind(ROUND_END))
    if last_line < 0:
        return lines if lines.strip() else b""
    return lines[: lines.index(b"\n", last_line + 1) + 1]


def find_longest_copy(path: Path) -> Path:
    """Return the longest copy if `path` is one node's copy of the file, and otherwise `path`.

    Each copy is a prefix of the longest, and a node acknowledges only what its own copy has.
    """
    if not _is_copy(path):
        return path
    return max(path.parent.parent.glob(f"node_*/{path.name}"), key=file_size, default=path)


def is_whole(path: Path) -> bool:
    """Return whether the file, or its longest copy, is known to have every acknowledged message."""
    return is_known_whole(path, _find_markers(path))


def has_running_node(path: Path) -> bool:
    """Return whether a node is known to look after the file."""
    return is_in_use(_find_markers(path))


def _find_markers(path: Path) -> Path:
    return (path.parent.parent if _is_copy(path) else path.parent) / MARKER_DIR


def _is_copy(path: Path) -> bool:
    """Only a shared file has the nodes' marker files next to it."""
    return bool(_COPY_DIRECTORY.fullmatch(path.parent.name)) and not any(path.parent.glob(f"{MARKER_DIR}/*/node_*"))
