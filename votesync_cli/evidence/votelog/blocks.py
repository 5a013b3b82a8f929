"""Groups the blocks of a shared file into rounds, with line numbers, and looks up a round or a block. Does no I/O.

A session's messages appear in the file in the order of their numbers and without gaps. So if a session began with message 1,
its k-th block is message k.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from decimal import Decimal
from io import BytesIO
from itertools import chain, pairwise
from typing import NamedTuple

from node_runtime.protocol.block_parser import ROUND_END, find_blocks
from node_runtime.protocol.blocks import SEPARATOR, parse_body

# A separator, or a block that `parse_body` accepts. Group 1 is its session.
_COUNTED_LINE = re.compile(
    rb"\n(?:Container [^\S\n]*+\d{1,9}+[^\S\n]*+\nMensagem: client[ \[](\S+)"
    rb"(?: time: \d++(?:\.\d++)? - message: |\] - \d++(?:\.\d++)? - M\[\d++\](?=\n))|" + ROUND_END[1:] + rb"(?=\n))"
)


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
    """The `ordinal`-th round in the file: bytes `start` to `end`, lines `first_line` to `last_line`.

    `end` and `last_line` are None if the round has no separator yet.
    `find_round` sets `block` if it was asked for a block, and `is_separator` if asked for the line that closes the round.
    """

    start: int
    first_line: int
    end: int | None
    last_line: int | None
    ordinal: int
    blocks: tuple[Block, ...]
    block: Block | None = None
    is_separator: bool = False


@dataclass(frozen=True, slots=True)
class _Skipped:
    """The whole rounds at the beginning of a file that were counted and not parsed. `blocks` counts those of each session."""

    size: int = 0
    lines: int = 0
    rounds: int = 0
    blocks: Counter[str] = field(default_factory=Counter)

    def add(self, text: bytes) -> _Skipped:
        """Return the counts with the rounds of a further text."""
        found = Counter(_COUNTED_LINE.findall(b"\n" + text))
        rounds = found.pop(b"", 0)
        blocks = self.blocks + Counter({session.decode(errors="replace"): count for session, count in found.items()})
        return _Skipped(self.size + len(text), self.lines + text.count(b"\n"), self.rounds + rounds, blocks)


_NOTHING_SKIPPED = _Skipped()


class RoundText(NamedTuple):
    """The `lines` of a round, not parsed yet. The other fields are as in `FileRound`."""

    start: int
    first_line: int
    ordinal: int
    lines: list[bytes]

    def parse(self, session_counts: Counter[str]) -> FileRound:
        """Return the round. Its blocks are numbered after the `session_counts`, and are added to them."""
        data = b"".join(self.lines)
        blocks = _parse_blocks(data, self.start, self.first_line, session_counts)
        if self.lines[-1] != SEPARATOR:
            return FileRound(self.start, self.first_line, None, None, self.ordinal, blocks)
        last_line = self.first_line + len(self.lines) - 1
        return FileRound(self.start, self.first_line, self.start + len(data), last_line, self.ordinal, blocks)


def split_file_rounds(lines: Iterable[bytes], skipped: _Skipped = _NOTHING_SKIPPED) -> Iterator[RoundText]:
    """Yield the text of each round of a file, and what follows the last separator."""
    text = RoundText(skipped.size, skipped.lines + 1, skipped.rounds + 1, [])
    for line in lines:
        text.lines.append(line)
        if line == SEPARATOR:
            yield text
            text = RoundText(text.start + sum(map(len, text.lines)), text.first_line + len(text.lines), text.ordinal + 1, [])
    if text.lines:
        yield text


def parse_file_rounds(lines: Iterable[bytes], skipped: _Skipped = _NOTHING_SKIPPED) -> Iterator[FileRound]:
    """Yield the rounds of a file. Lines that are neither part of a block nor a separator are counted but otherwise ignored."""
    session_counts = skipped.blocks.copy()
    for text in split_file_rounds(lines, skipped):
        round_ = text.parse(session_counts)
        if round_.end is not None or round_.blocks:
            yield round_


def _parse_blocks(data: bytes, start: int, first_line: int, session_counts: Counter[str]) -> tuple[Block, ...]:
    """Return the blocks of the round that begins at byte `start`, and add them to `session_counts`."""
    blocks = []
    line = first_line
    previous_offset = 0
    for offset, node, body in find_blocks(data):
        line += data.count(b"\n", previous_offset, offset)
        previous_offset = offset
        parsed = parse_body(body)
        if parsed is None:
            blocks.append(Block(line, start + offset, node, "", "", body, 0, body))
            continue
        session_counts[parsed.session] += 1
        number = session_counts[parsed.session]
        blocks.append(Block(line, start + offset, node, parsed.session, parsed.time, parsed.text, number, body))
    return tuple(blocks)


def list_misplaced_blocks(blocks: Iterable[Block], *, may_be_built_in: bool = False) -> list[Block]:
    """Return the blocks of a round that have a smaller time than the previous one. The built-in node ignores decimals."""
    timed = [(Decimal(block.time), block) for block in blocks if block.time]
    return [
        below
        for (time, above), (next_time, below) in pairwise(timed)
        if time > next_time and (not may_be_built_in or (int(time), above.node) > (int(next_time), below.node))
    ]


class RoundQuery(NamedTuple):
    """What `find_round` looks for. Set one field: a line, a round's offset or ordinal, or a message (session, number)."""

    line: int | None = None
    offset: int | None = None
    ordinal: int | None = None
    message: tuple[str, int] | None = None

    def is_after(self, skipped: _Skipped) -> bool:
        """Return whether it cannot be in these rounds."""
        if self.message is not None:
            session, number = self.message
            return number > skipped.blocks[session]
        if self.offset is not None:
            return self.offset >= skipped.size
        return (self.line or 0) > skipped.lines or (self.ordinal or 0) > skipped.rounds


def find_round(texts: Iterable[bytes], wanted: RoundQuery) -> FileRound | None:
    """Return the round that contains the wanted line, offset or message, or None. `texts` are whole lines of the file."""
    skipped = _Skipped()
    texts = iter(texts)
    rest = bytearray()
    for text in texts:
        rest += text
        if (last := rest.rfind(ROUND_END + b"\n", max(0, len(rest) - len(text) - 1))) < 0:
            continue
        end = last + 1 + len(SEPARATOR)
        more = skipped.add(bytes(rest[:end]))
        if not wanted.is_after(more):
            break
        skipped = more
        del rest[:end]
    for round_ in parse_file_rounds(chain.from_iterable(map(BytesIO, chain([bytes(rest)], texts))), skipped):
        if wanted.offset == round_.start or wanted.ordinal == round_.ordinal:
            return round_
        if wanted.line is not None and wanted.line == round_.last_line:
            return replace(round_, is_separator=True)
        for block in round_.blocks:
            if wanted.line in (block.line, block.line + 1) or wanted.message == (block.session, block.number):
                return replace(round_, block=block)
    return None


class LineCounter:
    """Counts the lines that begin with certain patterns, in a file that is fed in chunks. Much faster than parsing."""

    def __init__(self, patterns: Iterable[bytes]) -> None:
        self.counts = dict.fromkeys(patterns, 0)
        self.size = 0
        self._tail = b"\n"

    def feed(self, chunk: bytes) -> None:
        """Count the patterns in the next chunk, including those that begin in the previous one."""
        data = self._tail + chunk
        for pattern in self.counts:
            self.counts[pattern] += data.count(pattern) - self._tail.count(pattern)
        self.size += len(chunk)
        self._tail = data[-len(ROUND_END) :]
