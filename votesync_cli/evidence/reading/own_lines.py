"""Reads a file that has no message in the assignment's format, so that the displays can show its lines as they are."""

import sys
from collections import deque
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import file_size
from node_runtime.protocol.block_parser import BODY_START, find_blocks
from votesync_cli.evidence.reading.file_cursor import FileCursor
from votesync_cli.output.escapes import escape_text
from votesync_cli.result import plural

MAX_PAGE_LINES = 200  # the last lines, which the page and the report show
MAX_LINE_BYTES = 400  # of a longer line, only the beginning and the end are shown
_CHUNK_BYTES = 1024 * 1024
_COMPARED_BYTES = 64 * 1024  # a program may change a value in the middle of a small file
_BINARY_BYTES = 8000  # a zero byte among so many first ones makes a file binary, as for Git
_HEADER_BYTES = 64  # more than a block has before its text


class OwnLine(NamedTuple):
    """A line as text without control codes. A binary file has a single line with the number 0, which describes the file."""

    number: int
    text: str


class OwnLineReader:
    """Follows a file, and keeps its last `keep` lines (None: all), `with_messages` also in the assignment's format."""

    def __init__(self, path: Path, keep: int | None = MAX_PAGE_LINES, *, with_messages: bool = False) -> None:
        self._with_messages = with_messages
        self._cursor = FileCursor(path, _COMPARED_BYTES)
        self._lines = deque[OwnLine](maxlen=keep)
        self._start_over()

    def _start_over(self) -> None:
        self._lines.clear()
        self._open_line = bytearray()
        self._last_bytes = b""
        self._has_messages = False
        self._is_binary = False

    def read_lines(self, size: int = sys.maxsize) -> list[OwnLine]:
        """Return the last lines that the first `size` bytes have now, even one that has not ended. Raises: OSError.

        A file with a message in the assignment's format has none.
        """
        while self._read_chunk(size):
            pass
        may_begin_block = self._cursor.line_count <= 1 and any(find_blocks(self._last_bytes.partition(b"\n")[0] + BODY_START))
        if (self._has_messages or may_begin_block) and not self._with_messages:
            return []
        if self._is_binary:
            return [OwnLine(0, f"binary data, {plural(min(size, file_size(self._cursor.path)), 'byte')}")]
        lines = self._lines.copy()
        if self._open_line:
            lines.append(OwnLine(self._cursor.line_count + 1, _format_line(self._open_line)))
        return list(lines)

    def _read_chunk(self, size: int) -> bool:
        """Read on, and return whether more may be left. Raises: OSError."""
        cursor = self._cursor
        if self._is_binary:  # messages may follow zero bytes, and a new reader would search one chunk for them
            size = max(cursor.offset, min(size, _CHUNK_BYTES))
        limit = 0 if self._has_messages and not self._with_messages else min(_CHUNK_BYTES, size - cursor.offset)
        data, starts_over = cursor.read_new_bytes(limit)
        if starts_over:
            self._start_over()
        self._has_messages |= any(find_blocks(self._last_bytes + data))
        self._is_binary |= b"\0" in data[: max(0, _BINARY_BYTES - (cursor.offset - len(data)))]
        self._last_bytes += data
        if len(self._last_bytes) > _HEADER_BYTES:  # the dots keep the middle of a line from looking like its beginning
            self._last_bytes = b"..." + self._last_bytes[-_HEADER_BYTES:]
        *ended, rest = data.split(b"\n")
        if ended:
            ended[0] = bytes(self._open_line) + ended[0]
            self._open_line.clear()
        self._open_line += rest
        numbered = deque(enumerate(ended, cursor.line_count - len(ended) + 1), self._lines.maxlen)
        self._lines += (OwnLine(number, _format_line(line)) for number, line in numbered)
        return len(data) == _CHUNK_BYTES or (starts_over and limit < _CHUNK_BYTES)


def read_own_lines(path: Path, size: int, *, with_messages: bool = False) -> list[OwnLine]:
    """Return the last lines within `size` bytes, once. Docker mounts a directory for a missing file. Raises: OSError."""
    return OwnLineReader(path, with_messages=with_messages).read_lines(size) if path.is_file() else []


def is_binary_file(path: Path) -> bool:
    """Return whether the displays describe this file, instead of showing its lines. Raises: OSError."""
    return any(line.number == 0 for line in read_own_lines(path, _BINARY_BYTES))


def _format_line(line: bytes | bytearray) -> str:
    if len(line) <= MAX_LINE_BYTES:
        text = line.decode(errors="backslashreplace")
    else:  # a cut may split a character
        start = line[: MAX_LINE_BYTES // 4].decode(errors="ignore")
        end = line[-MAX_LINE_BYTES // 4 :].decode(errors="ignore")
        text = f"{start} … ({len(line):,} bytes in all) … {end}"
    return escape_text(text.removesuffix("\r").expandtabs(4))
