"""Parses a shared file into rounds and blocks, and finds one of them. Pure.

A session's messages appear in the file in the order of their numbers and without gaps. So if a session began with message 1,
its k-th block is message k.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from node_runtime.protocol.blocks import SEPARATOR, parse_body

_HEADER = b"Container "
_BODY = b"Mensagem: "
BLOCK_START, ROUND_END = b"\n" + _HEADER, b"\n" + SEPARATOR[:-1]


@dataclass(frozen=True, slots=True)
class Block:
    """One message in the file: `line` is the number of its first line, `offset` that of its first byte.

    `number` counts the blocks of its session from 1; it is 0 if the body cannot be parsed.
    """

    line: int
    offset: int
    node: int
    session: str
    time: str
    text: str
    number: int
    body: str


@dataclass(frozen=True, slots=True)
class FileRound:
    """The `ordinal`-th round in the file, from byte `start` and line `first`. `end` and `last` are None if it is not closed.

    `find_round` sets `block` if it was asked for a block, and `is_separator` if asked for the line that closes the round.
    """

    start: int
    first: int
    end: int | None
    last: int | None
    ordinal: int
    blocks: tuple[Block, ...]
    block: Block | None = None
    is_separator: bool = False


def rounds_in(lines: Iterable[bytes]) -> Iterator[FileRound]:
    """Parse a file. Lines that are neither part of a block nor a separator are counted but otherwise ignored."""
    seen: Counter[str] = Counter()
    blocks: list[Block] = []
    offset, start, first, ordinal = 0, 0, 1, 1
    header: tuple[int, int, int] | None = None
    for line, data in enumerate(lines, 1):
        if data == SEPARATOR:
            end = offset + len(data)
            yield FileRound(start, first, end, line, ordinal, tuple(blocks))
            blocks, start, first, ordinal = [], end, line + 1, ordinal + 1
        elif header is not None and data.startswith(_BODY):
            blocks.append(_block(header, data[len(_BODY) :].rstrip(b"\n").decode(errors="replace"), seen))
        header = (line, offset, int(data[10:-1])) if data.startswith(_HEADER) and data[10:-1].strip().isdigit() else None
        offset += len(data)
    if blocks:
        yield FileRound(start, first, None, None, ordinal, tuple(blocks))


def _block(header: tuple[int, int, int], body: str, seen: Counter[str]) -> Block:
    parsed = parse_body(body)
    if parsed is None:
        return Block(*header, "", "", body, 0, body)
    seen[parsed.session] += 1
    return Block(*header, parsed.session, parsed.time, parsed.text, seen[parsed.session], body)


class Wanted(NamedTuple):
    """What to find; set one of them: a line, the offset at which a round starts, or the (session, number) of a message."""

    line: int | None = None
    offset: int | None = None
    message: tuple[str, int] | None = None


def find_round(lines: Iterable[bytes], wanted: Wanted) -> FileRound | None:
    """Find the round that contains what is wanted."""
    for round_ in rounds_in(lines):
        if wanted.offset == round_.start:
            return round_
        if wanted.line is not None and wanted.line == round_.last:
            return replace(round_, is_separator=True)
        for block in round_.blocks:
            if wanted.line in (block.line, block.line + 1) or wanted.message == (block.session, block.number):
                return replace(round_, block=block)
    return None


class LineCounter:
    """Counts how often lines begin with some patterns, in a shared file that is fed in pieces. Much faster than parsing."""

    def __init__(self, patterns: Iterable[bytes]) -> None:
        self.counts = dict.fromkeys(patterns, 0)
        self.size = 0
        self._end = b"\n"

    def feed(self, piece: bytes) -> None:
        """The next piece."""
        data = self._end + piece
        for pattern in self.counts:
            self.counts[pattern] += data.count(pattern) - self._end.count(pattern)
        self.size += len(piece)
        self._end = data[-len(ROUND_END) :]
