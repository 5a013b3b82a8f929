"""Reads the lines to send: as they arrive, in batches where possible, converted to UTF-8."""

from __future__ import annotations

import codecs
import sys
import time
from collections.abc import Iterator

from node_runtime import platform
from node_runtime.load.bad_lines import CARRIAGE_RETURN_HINT
from votesync_cli.errors import UsageError
from votesync_cli.progress import print_progress

_COLLECT_SECONDS = 0.02  # how long a line waits for further ones to be sent with
_MAX_BATCH_BYTES = 4 << 20  # bytes sent at once
# UTF-32 comes first, because its mark begins like that of UTF-16.
_BOMS = {(codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE): "utf-32", (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE): "utf-16"}


def read_input_lines(lines: list[str] | None, encoding: str | None) -> Iterator[bytes]:
    """Yield the lines given as arguments, or else those of standard input.

    Raises: UsageError if there are none.
    """
    if lines and lines != ["-"]:
        yield b"".join(line.encode(errors="surrogateescape") + b"\n" for line in lines)
        return
    if sys.stdin.isatty():
        print_progress(f"Type your lines; each is sent when you press Enter. Press {platform.EOF_KEYS} to finish.")
    is_empty = True
    for data in read_line_batches(sys.stdin.fileno(), encoding):
        is_empty = False
        yield data
    if is_empty:
        raise UsageError("Nothing to send.", "Pass lines as arguments or on standard input: votesync send hello")


def read_line_batches(source: int, encoding: str | None = None) -> Iterator[bytes]:
    """Yield whole lines from a file descriptor as they arrive, in UTF-8. A missing final line feed is added.

    Raises: UsageError for a line that is too long for any node.
    """
    rest = b""
    transcoder = None
    for chunk in _read_chunks(source):
        if transcoder is None:
            transcoder = _Transcoder(chunk, encoding)
        lines, line_feed, rest = (rest + transcoder.to_utf8(chunk)).rpartition(b"\n")
        if line_feed:
            yield lines + line_feed
        elif len(rest) >= _MAX_BATCH_BYTES:
            hint = CARRIAGE_RETURN_HINT if b"\r" in rest else "A message takes at most 16 KiB."
            raise UsageError("A line of standard input is too long.", hint)
    if transcoder is not None:
        rest += transcoder.to_utf8(b"", final=True)
    if rest:
        yield rest + b"\n"


class _Transcoder:
    """Converts input to UTF-8 without a byte order mark.

    Input that is declared as UTF-8 passes unchecked: the sender rejects invalid lines one by one, with their numbers.
    """

    def __init__(self, start: bytes, encoding: str | None) -> None:
        """`start` is the first chunk, for its byte order mark. Raises: UsageError for an unknown encoding."""
        self._encoding = encoding or next((name for marks, name in _BOMS.items() if start.startswith(marks)), "utf-8")
        try:
            "a".encode(self._encoding)  # rejects codecs that are not for text, such as base64
            is_utf8 = codecs.lookup(self._encoding).name == "utf-8"
            self._decoder = None if is_utf8 else codecs.getincrementaldecoder(self._encoding)()
        except LookupError:
            raise UsageError(
                f"There is no encoding {encoding!r}.", "For example: --encoding cp1252, latin-1 or utf-16."
            ) from None
        self._line = 1
        self._is_first = True

    def to_utf8(self, data: bytes, *, final: bool = False) -> bytes:
        """Convert the next chunk. Raises: UsageError if it is not valid in the encoding."""
        try:
            if self._decoder is not None:
                data = self._decoder.decode(data, final).encode()
        except UnicodeError as error:
            line = self._line
            if isinstance(error, UnicodeDecodeError):
                line += error.object[: error.start].count(b"\n")
            raise UsageError(f"Line {line} is not {self._encoding}.", "Name the right one with --encoding.") from None
        if data and self._is_first:
            data = data.removeprefix(codecs.BOM_UTF8)
            self._is_first = False
        self._line += data.count(b"\n")
        return data


def _read_chunks(source: int) -> Iterator[bytes]:
    """Yield each piece of input together with what follows it at once. Ctrl-C is raised after all that was read is yielded."""
    chunks: list[bytes] = []
    while b"" not in chunks:  # the end of the input
        chunks = []
        try:
            chunks.append(platform.read_input(source, 1 << 16))
            size = len(chunks[0])
            deadline = time.monotonic() + _COLLECT_SECONDS
            while chunks[-1] and size < _MAX_BATCH_BYTES and _is_readable_by(source, deadline):
                chunks.append(platform.read_input(source, 1 << 16))
                size += len(chunks[-1])
        except KeyboardInterrupt:
            yield b"".join(chunks)
            raise
        if size:
            yield b"".join(chunks)


def _is_readable_by(source: int, deadline: float) -> bool:
    seconds = deadline - time.monotonic()
    return seconds > 0 and platform.is_readable(source, seconds)
