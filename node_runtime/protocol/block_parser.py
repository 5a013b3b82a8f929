"""The lenient parser of `output.txt`, for everything that reads or displays the file. Does no I/O.

It finds the blocks and skips all other lines, because the file may be damaged or written by a custom node. `blocks` describes
the format and renders it. `votesync verify` has a strict parser of its own, so that a mistake here cannot change a verdict.
"""

import re
from collections.abc import Iterator

from node_runtime.protocol.blocks import SEPARATOR

HEADER_PREFIX = b"Container "
BODY_PREFIX = b"Mensagem: "

# Search patterns. The leading newline makes them match only at the start of a line.
BLOCK_START = b"\n" + HEADER_PREFIX
BODY_START = b"\n" + BODY_PREFIX
ROUND_END = b"\n" + SEPARATOR.removesuffix(b"\n")

# The start of a block of the JSON protocol, exactly as a node writes it. Group 1 is the session.
NATIVE_BLOCK_START = re.compile(HEADER_PREFIX + rb"\d+ " + BODY_START + rb"client (\S+) time: ")

# Group 1 is the node id, with any whitespace around it. Group 2 is the body.
_BLOCK = re.compile(b"^" + HEADER_PREFIX + rb"[^\S\n]*(\d{1,9})[^\S\n]*" + BODY_START + b"(.*)", re.MULTILINE)


def find_blocks(data: bytes) -> Iterator[tuple[int, int, str]]:
    """Yield the offset in `data`, the node id and the body of each block. `data` must begin at the start of a line."""
    for match in _BLOCK.finditer(data):
        yield match.start(), int(match[1]), match[2].decode(errors="replace")


def split_incomplete_block(data: bytes) -> tuple[bytes, bytes]:
    """Split `data` into the part that can be parsed now and the rest: an incomplete line, or a block without a full body."""
    complete_size = data.rfind(b"\n") + 1
    last_line_start = data.rfind(b"\n", 0, max(0, complete_size - 1)) + 1
    if data.startswith(HEADER_PREFIX, last_line_start):
        complete_size = last_line_start
    return data[:complete_size], data[complete_size:]
