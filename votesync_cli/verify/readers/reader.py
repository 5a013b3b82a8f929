"""Reads `output.txt` in chunks and yields batches of blocks, malformed lines, and one `FileEnd`.

Memory use does not grow with the file or its lines: a line longer than any node writes is skipped, not kept.
There are two paths. The fast one splits a chunk with one regular expression, and succeeds if there is nothing but separators
between the blocks. Any other chunk is read line by line, to find out what is wrong with it.
"""

import re
from bisect import bisect_right
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from itertools import compress
from typing import BinaryIO, NamedTuple

from node_runtime.protocol.blocks import SEPARATOR, find_text_problem, is_session, parse_body
from node_runtime.protocol.messages import MAX_MESSAGE, MAX_NODES

CHUNK_SIZE = 64 * 1024
MAX_LINE = 64 * 1024
MAX_DIGITS = 19  # of a time, before the decimal point; so many has a Unix time in nanoseconds
_OTHER_SEPARATOR = b"?"  # in `gaps`, for a line that only resembles a separator
CRLF_LINE = "the line ends in CR LF instead of LF"
LONE_HEADER = "a `Container` line without its `Mensagem` line"
UNKNOWN_LINE = "not a message and not a separator"
NO_TRAILING_SPACE = "the `Container` line lacks its trailing space"
_QUOTED_BYTES = 200  # of a malformed line

_NATIVE_BLOCK = re.compile(rb"Container (\d++) \nMensagem: client ([\w.:-]++) time: (\d++) - message: (.*+)\n")
_HEADER = re.compile(rb"Container (\d{1,9}) ?\Z")
_TORN_HEADER = re.compile(rb"C(o(n(t(a(i(n(e(r( (\d{1,2} ?)?)?)?)?)?)?)?)?)?)?")
_BODY_PREFIX = b"Mensagem: "
_SEPARATOR_LINE = SEPARATOR[:-1]
_WRONG_SEPARATOR = re.compile(rb"#+\Z|\s*([^0-9A-Za-z\0- ]{1,3} ?)\1\1")  # such as `-----`, `-=-=-=` or `### round 1 ###`
_NODE_IDS = frozenset(b"%d" % node for node in range(MAX_NODES))
_VALID_GAPS = frozenset((b"", SEPARATOR))


@dataclass(eq=False)
class BlockBatch:
    """Blocks in the order of the file, as columns of bytes.

    `line` and `offset` say where the batch begins. `gaps[i]` is what precedes block `i`: nothing or a separator. The last gap
    follows the last block.

    A batch `is_uniform` if it came from the fast path: all bodies are native and have integer times. Other batches have
    `bodies`, `lines` and `ends` instead of `raw`. There, a body that cannot be parsed has an empty session and time, and one
    in the legacy format has its session in brackets (`[3]`), which no native session can have.
    """

    line: int
    offset: int
    nodes: list[bytes]
    sessions: list[bytes]
    times: list[bytes]
    texts: list[bytes]
    gaps: list[bytes]
    raw: bytes = b""
    is_uniform: bool = True
    time_width: int = 0  # the number of digits of every time in a uniform batch; 0 if they differ
    is_numeric: bool = False  # all texts are digits or empty
    bodies: list[bytes] = field(default_factory=list)
    lines: list[int] = field(default_factory=list)
    ends: list[tuple[int, int]] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self.nodes)

    @cached_property
    def round_starts(self) -> list[int]:
        """The indexes of the blocks that follow a separator; `len(batch)` if a separator ends the batch."""
        return list(compress(range(len(self.gaps)), self.gaps))

    def line_of(self, index: int) -> int:
        """Return the number of the first line of a block."""
        if not self.is_uniform:
            return self.lines[index]
        return self.line + 2 * index + bisect_right(self.round_starts, index)

    def body_of(self, index: int) -> bytes:
        """Return the text after `Mensagem: ` of a block."""
        if not self.is_uniform:
            return self.bodies[index]
        return b"client %b time: %b - message: %b" % (self.sessions[index], self.times[index], self.texts[index])

    def round_ends(self) -> list[tuple[int, int]]:
        """Return (line of the separator, offset after it) for each round that ends in this batch."""
        if not self.is_uniform:
            return self.ends
        ends = []
        position = 0  # of the separator in `raw`
        for index in self.round_starts:
            if index > 0:
                position = self.raw.index(b"\n" + SEPARATOR, position) + 1
            line = self.line_of(index) - 1 if index < len(self) else self.last_line
            ends.append((line, self.offset + position + len(SEPARATOR)))
        return ends

    @property
    def last_line(self) -> int:
        """The number of the last line of the batch."""
        return self.line + 2 * len(self) + len(self.round_starts) - 1


IndexedBlock = tuple[BlockBatch, int]  # a batch, and the index of a block in it


@dataclass(frozen=True, slots=True)
class Malformed:
    """`count` lines, from `line` on, that are neither a block nor a separator. `text` quotes the first of them."""

    line: int
    text: bytes
    reason: str
    count: int = 1
    all_lines: bytes = b""  # if there are several
    offset: int = 0  # of a `LONE_HEADER`


@dataclass(frozen=True, slots=True)
class FileEnd:
    """How the file ends."""

    size: int
    open_round_line: int  # the first line of a last round without a separator, or 0
    torn: bytes | None = None  # an incomplete last line or block
    torn_line: int = 0  # the line at which `torn` begins; without it, the line after the last
    has_leading_separator: bool = False  # before the first block, so the separators may begin the rounds


def read_blocks(
    stream: BinaryIO, limit: int | None = None, progress: Callable[[int], None] | None = None
) -> Iterator[BlockBatch | Malformed | FileEnd]:
    """Read a file, or its first `limit` bytes; `progress` gets the number of bytes read after each chunk.

    Raises: OSError.
    """
    scanner = _Scanner()
    rest = b""
    size = 0
    while data := stream.read(CHUNK_SIZE if limit is None else min(CHUNK_SIZE, limit - size)):
        size += len(data)
        chunk = rest + data if rest else data
        cut = _find_split_point(chunk)
        rest = chunk[cut:]
        if cut:
            yield from scanner.take_lines(chunk[:cut])
        if len(rest) > MAX_LINE:
            start = rest
            remaining = None if limit is None else limit - size
            rest, skipped = _skip_line(stream, remaining)
            size += skipped
            yield from scanner.take_overlong_line(start, len(start) + skipped - len(rest))
        if progress is not None:
            progress(size)
    yield from scanner.finish(rest, size)


def _find_split_point(chunk: bytes) -> int:
    """Return where the last block of `chunk` begins, since it may be incomplete, or else the end of the last whole line."""
    last_block = chunk.rfind(b"\nContainer ") + 1
    if last_block and len(chunk) - last_block <= MAX_LINE:
        return last_block
    return chunk.rfind(b"\n") + 1


def _skip_line(stream: BinaryIO, limit: int | None) -> tuple[bytes, int]:
    """Discard the rest of a line, reading up to `limit` bytes. Return the bytes read after it, and the total read."""
    bytes_read = 0
    while data := stream.read(CHUNK_SIZE if limit is None else min(CHUNK_SIZE, limit - bytes_read)):
        bytes_read += len(data)
        end = data.find(b"\n") + 1
        if end:
            return data[end:], bytes_read
    return b"", bytes_read


class _Header(NamedTuple):
    """A `Container` line whose `Mensagem` line has not been read yet."""

    line: int
    node: bytes
    text: bytes
    offset: int


class _Scanner:
    """Parses chunks of whole lines. It keeps the number and offset of the next line, and an unfinished block or round."""

    def __init__(self) -> None:
        self.line = 1
        self.offset = 0
        self.round_line = 0  # the first line of the open round, or 0
        self._has_blocks = False
        self._has_leading_separator = False
        self._header: _Header | None = None
        self._batch = BlockBatch(0, 0, [], [], [], [], [b""], is_uniform=False)

    def take_lines(self, chunk: bytes) -> Iterator[BlockBatch | Malformed]:
        """Process complete lines."""
        batch = None if self._header is not None else self._parse_fast(chunk)
        if batch is None:
            yield from self._parse_by_line(chunk)
            return
        self._has_blocks = True
        if batch.gaps[-1]:
            self.round_line = 0
        elif batch.round_starts:
            self.round_line = batch.line_of(batch.round_starts[-1])
        elif not self.round_line:
            self.round_line = batch.line_of(0)
        self.line = batch.last_line + 1
        self.offset += len(chunk)
        yield batch

    def _parse_fast(self, chunk: bytes) -> BlockBatch | None:
        """Return the chunk as one batch if it has only valid native blocks and separators, otherwise None."""
        parts = _NATIVE_BLOCK.split(chunk)
        # `split` returns the text before each match, followed by the match's four groups.
        gaps = parts[0::5]
        nodes = parts[1::5]
        sessions = parts[2::5]
        times = parts[3::5]
        texts = parts[4::5]
        if not nodes or not _VALID_GAPS.issuperset(gaps) or not _NODE_IDS.issuperset(nodes):
            return None
        if gaps[0] and not self.round_line:  # a separator without a block before it
            return None
        joined = b"".join(texts)
        numeric = joined.isdigit()
        if not numeric and not _is_printable(joined):
            return None
        if len(joined) > MAX_MESSAGE and max(map(len, texts)) > MAX_MESSAGE:
            return None
        widths = set(map(len, times))
        if max(widths) > MAX_DIGITS:
            return None
        width = 0 if len(widths) > 1 else widths.pop()
        return BlockBatch(
            self.line, self.offset, nodes, sessions, times, texts, gaps, raw=chunk, time_width=width, is_numeric=numeric
        )

    # --- the slow path ---

    def _parse_by_line(self, chunk: bytes) -> Iterator[BlockBatch | Malformed]:
        lines = chunk.split(b"\n")
        del lines[-1]  # chunks end with a newline
        if self._header is None and b"Container " not in chunk and _SEPARATOR_LINE not in chunk and b"Mensagem:" not in chunk:
            yield Malformed(self.line, lines[0][:_QUOTED_BYTES], UNKNOWN_LINE, len(lines), chunk)
            self.line += len(lines)
            self.offset += len(chunk)
            return
        for line in lines:
            yield from self._take_line(line)
            self.line += 1
            self.offset += len(line) + 1
        yield from self._flush()

    def _flush(self) -> Iterator[BlockBatch]:
        batch = self._batch
        if batch.nodes or batch.ends:
            self._batch = BlockBatch(0, 0, [], [], [], [], [b""], is_uniform=False)
            yield batch

    def _take_line(self, line: bytes) -> Iterator[Malformed]:
        if line.endswith(b"\r"):
            yield Malformed(self.line, line, CRLF_LINE)
            line = line[:-1]
        if self._header is not None:
            if line.startswith(_BODY_PREFIX):
                yield from self._take_block(line[len(_BODY_PREFIX) :])
                return
            yield Malformed(self.line - 1, self._header.text, LONE_HEADER, offset=self._header.offset)
            self._header = None
        self._has_leading_separator |= not self._has_blocks and bool(_WRONG_SEPARATOR.match(line))
        header = _HEADER.match(line)
        if header is not None:
            if header[1] not in _NODE_IDS:
                yield Malformed(self.line, line, f"a node id must be between 0 and {MAX_NODES - 1}")
            elif not line.endswith(b" "):
                yield Malformed(self.line, line, NO_TRAILING_SPACE)
            self._header = _Header(self.line, header[1], line, self.offset)
        elif line == _SEPARATOR_LINE:
            if not self.round_line:
                yield Malformed(self.line, line, "a separator without a message before it")
            else:
                self._close_round(self.offset + len(line) + 1)
        elif line.startswith(b"Mensagem:"):
            yield Malformed(self.line, line[:_QUOTED_BYTES], "a `Mensagem` line without its `Container` line")
        elif not line.strip():
            yield Malformed(self.line, line[:_QUOTED_BYTES], "an empty line, which is not a message and not a separator")
        else:
            reason = UNKNOWN_LINE
            if not line.strip(b"#"):
                reason = f"a separator has 56 #, but this line has {len(line)}"
            yield Malformed(self.line, line[:_QUOTED_BYTES], reason)
            if self.round_line and _WRONG_SEPARATOR.match(line):  # otherwise, `order` and `complete` would fail too
                self._close_round(self.offset + len(line) + 1, _OTHER_SEPARATOR)

    def _close_round(self, end: int, gap: bytes = SEPARATOR) -> None:
        self._batch.gaps[-1] = gap
        self._batch.ends.append((self.line, end))
        self.round_line = 0

    def _take_block(self, body: bytes) -> Iterator[Malformed]:
        assert self._header is not None
        line, node, *_ = self._header
        self._header = None
        problem = _describe_invalid_body(body)
        if problem:
            yield Malformed(line + 1, _BODY_PREFIX + body[:_QUOTED_BYTES], problem)
        self._has_blocks = True
        self.round_line = self.round_line or line
        session, time, text = _split_body(body)
        batch = self._batch
        batch.gaps.append(b"")
        batch.nodes.append(node)
        batch.sessions.append(session)
        batch.times.append(time)
        batch.texts.append(text)
        batch.bodies.append(body)
        batch.lines.append(line)

    def take_overlong_line(self, start: bytes, size: int) -> Iterator[BlockBatch | Malformed]:
        """Handle a line of `size` bytes, longer than any node writes; only its start was kept."""
        if self._header is not None:
            yield Malformed(self.line - 1, self._header.text, LONE_HEADER, offset=self._header.offset)
            self._header = None
        yield from self._flush()
        yield Malformed(self.line, start[:_QUOTED_BYTES], f"a line of more than {MAX_LINE:,} bytes, which no node writes")
        self.line += 1
        self.offset += size

    def finish(self, rest: bytes, size: int) -> Iterator[BlockBatch | Malformed | FileEnd]:
        """Process the last bytes, which may lack their newline."""
        complete_size = rest.rfind(b"\n") + 1
        if complete_size:
            yield from self.take_lines(rest[:complete_size])
        torn = rest[complete_size:]
        if torn and not self._is_valid_prefix(torn):
            yield Malformed(self.line, torn[:_QUOTED_BYTES], UNKNOWN_LINE)
            torn = b""
        if torn == _SEPARATOR_LINE:
            self._close_round(self.offset + len(torn))
            yield from self._flush()
        torn_line = self.line
        if self._header is not None:
            torn = self._header.text + b"\n" + torn
            torn_line = self._header.line
        yield FileEnd(size, self.round_line, torn or None, torn_line, self._has_leading_separator)

    def _is_valid_prefix(self, torn: bytes) -> bool:
        """Return True if a last line without a newline is the beginning of a valid line."""
        if self._header is not None:
            return _BODY_PREFIX.startswith(torn[: len(_BODY_PREFIX)])
        if self.round_line and torn == _SEPARATOR_LINE[: len(torn)]:
            return True
        return _TORN_HEADER.fullmatch(torn) is not None


def _is_printable(joined: bytes) -> bool:
    try:
        return joined.replace(b"\t", b"").decode().isprintable()
    except UnicodeDecodeError:
        return False


def _describe_invalid_body(body: bytes) -> str:
    """Return why no node can have written this body, or an empty string if it is valid."""
    try:
        text = body.decode()
    except UnicodeDecodeError:
        return "the body is not UTF-8"
    if len(body) > MAX_MESSAGE + 256:
        return f"the body is longer than the limit of {MAX_MESSAGE:,} bytes for a message"
    # `find_text_problem` also limits the length, which a body may exceed by its prefix. So each half is checked separately.
    half = len(text) // 2
    control = find_text_problem(text[:half]) or find_text_problem(text[half:])
    return f"the body {control}" if control else ""


def _split_body(body: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the session, time and text of a body. For a free-form body, return two empty values and the body."""
    try:
        parsed = parse_body(body.decode())
    except UnicodeDecodeError:
        parsed = None
    if parsed is None or len(parsed.time.partition(".")[0]) > MAX_DIGITS or not parsed.time.isascii():
        return b"", b"", body
    session = parsed.session
    if not body.startswith(b"client "):  # the legacy format
        session = f"[{session}]"
    elif not is_session(session):
        return b"", b"", body
    return session.encode(), parsed.time.encode(), parsed.text.encode()
