"""Reads the lines that are to be sent: as they come, several at a time if available, in UTF-8 whatever wrote them."""

from __future__ import annotations

import codecs
import sys
from collections.abc import Iterator

from node_runtime import platform
from votesync_cli.errors import UsageError
from votesync_cli.progress import say

_PAUSE = 0.05  # seconds without input after which the lines so far are sent
_MOST = 4 << 20  # bytes sent at once


def given_lines(lines: list[str] | None, encoding: str | None) -> Iterator[bytes]:
    """These lines, or those of standard input.

    Raises: UsageError where there are none.
    """
    if lines and lines != ["-"]:
        yield b"".join(line.encode(errors="surrogateescape") + b"\n" for line in lines)
        return
    if sys.stdin.isatty():
        say(f"Type your lines; each is sent when you press Enter. Press {platform.END_OF_INPUT} to finish.")
    empty = True
    for data in line_batches(sys.stdin.fileno(), encoding):
        empty = False
        yield data
    if empty:
        raise UsageError("Nothing to send.", "Pass lines as arguments or on standard input: votesync send hello")


def line_batches(source: int, encoding: str | None = None) -> Iterator[bytes]:
    """Whole lines out of a descriptor, as they come, in UTF-8; the last one gets the line feed that it may lack.

    Raises: UsageError for a line that no node would take.
    """
    rest, text = b"", None
    while read := _read(source):
        text = text or _Text(read, encoding)
        lines, feed, rest = (rest + text.utf8(read)).rpartition(b"\n")
        if feed:
            yield lines + feed
        elif len(rest) >= _MOST:
            raise UsageError("A line of standard input is too long.", "A message takes at most 16 KiB.")
    if text is not None and (rest := rest + text.utf8(b"", final=True)):
        yield rest + b"\n"


class _Text:
    """Turns what somebody's program has written into UTF-8, without a byte order mark.

    Bytes that claim to be UTF-8 stay as they are: the node's client refuses single lines, with their numbers.
    """

    def __init__(self, start: bytes, encoding: str | None) -> None:
        """`start` is how the text begins. Raises: UsageError for an unknown encoding."""
        self._encoding = encoding or ("utf-16" if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8")
        try:
            "a".encode(self._encoding)  # some codecs are for other things than text
            is_utf8 = codecs.lookup(self._encoding).name == "utf-8"
            self._decoder = None if is_utf8 else codecs.getincrementaldecoder(self._encoding)()
        except LookupError:
            raise UsageError(
                f"There is no encoding {encoding!r}.", "For example: --encoding cp1252, latin-1 or utf-16."
            ) from None
        self._line, self._is_first = 1, True

    def utf8(self, data: bytes, *, final: bool = False) -> bytes:
        """The next part. Raises: UsageError where it is not in the encoding."""
        try:
            data = data if self._decoder is None else self._decoder.decode(data, final).encode()
        except UnicodeError as error:
            line = self._line + (error.object[: error.start].count(b"\n") if isinstance(error, UnicodeDecodeError) else 0)
            raise UsageError(f"Line {line} is not {self._encoding}.", "Name the right one with --encoding.") from None
        if data and self._is_first:
            data, self._is_first = data.removeprefix(codecs.BOM_UTF8), False
        self._line += data.count(b"\n")
        return data


def _read(source: int) -> bytes:
    """Wait for input, then take what follows immediately; empty at the end of the input."""
    read = [platform.read_input(source, 1 << 16)]
    size = len(read[0])
    while read[-1] and size < _MOST and platform.is_readable(source, _PAUSE):
        read.append(platform.read_input(source, 1 << 16))
        size += len(read[-1])
    return b"".join(read)
