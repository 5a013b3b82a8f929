"""Finds the lines of a file that a message quotes, and makes them readable."""

import re
from collections.abc import Sequence
from typing import BinaryIO

from votesync_cli.result import escape_text
from votesync_cli.verify.readers.reader import CHUNK_SIZE, BlockBatch
from votesync_cli.verify.verdict import Place

ZERO_BYTES = re.compile(rb"\0{8,}")
_MAX_QUOTED_BYTES = 2000


def locate_block(batch: BlockBatch, index: int) -> Place:
    """Return the line number and the text of a block."""
    node = printable_text(batch.nodes[index])
    body = printable_text(batch.body_of(index))
    return Place(batch.line_of(index), f"Container {node} \nMensagem: {body}")


def locate_offset(file: BinaryIO, offset: int, source: str = "") -> Place:
    """Return the line of a file that contains the byte at `offset`."""
    file.seek(0)
    line = 1
    line_start = 0
    for chunk_start in range(0, offset, CHUNK_SIZE):
        chunk = file.read(min(CHUNK_SIZE, offset - chunk_start))
        line += chunk.count(b"\n")
        if b"\n" in chunk:
            line_start = chunk_start + chunk.rfind(b"\n") + 1
    file.seek(line_start)
    text = file.read(_MAX_QUOTED_BYTES + 1).partition(b"\n")[0]
    return Place(line, printable_text(text), source)


def count_lines(file: BinaryIO, size: int) -> int:
    """Return how many lines begin in the first `size` bytes of a file."""
    return locate_offset(file, size - 1).line if size > 0 else 0


def printable_text(data: bytes) -> str:
    """Return bytes of the file as readable text: escape what is not UTF-8 or could mislead, and shorten a long text."""
    data = ZERO_BYTES.sub(b"<zero bytes>", data)
    text = escape_text(data[:_MAX_QUOTED_BYTES].decode(errors="backslashreplace"))
    if len(data) > _MAX_QUOTED_BYTES:
        text += "…"
    return text


def parse_number(text: bytes) -> int | None:
    """Return a text of digits as an integer, and None for any other text."""
    try:
        return int(text) if text.isdigit() else None
    except ValueError:  # more digits than `int` accepts
        return None


def join_names(items: Sequence[str], limit: int = 3) -> str:
    """Join up to `limit` items and count the rest: `a, b, c and 4 more`."""
    text = ", ".join(items[:limit])
    if len(items) > limit:
        text += f" and {len(items) - limit} more"
    return text
