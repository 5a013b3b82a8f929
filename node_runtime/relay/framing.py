"""Finds the messages in the bytes that one node sends to another, so that faults can hit whole messages and nothing else.

Messages are the frames of votesync's own nodes, HTTP requests and responses, or lines of text. A stream that shows any sign of
another protocol is left in one piece from then on: each read counts as one message, which can only be delayed.
"""

from __future__ import annotations

import json
import re
from typing import NamedTuple

from node_runtime.protocol.codec import FRAME, MAGIC
from node_runtime.relay.http_framing import HttpBoundaries, is_http

_TEXT_BYTES = bytes([9, 10, 13, *range(32, 127), *range(128, 256)])
# Lines that belong to a longer message: empty or indented ones, a length, a header, an XML tag, or a piece of JSON.
_PART_OF_MESSAGE = re.compile(rb"""[\s<"'}\]]|[*$]?\d+\s*$|[\w-]+: \S+\s*$|.*[{\[(,:\\]\s*$""")
_FIELD_SEPARATOR = re.compile(rb"[ \t,:;|={]")


class Chunk(NamedTuple):
    """Bytes of a stream. `is_whole`: they are a message that can be removed or repeated without harm to the others.

    `is_first`: a message begins with them. `is_unfinished`: the rest of that message is known to follow.
    """

    data: bytes
    is_whole: bool = False
    is_first: bool = True
    is_unfinished: bool = False


def is_text(data: bytes) -> bool:
    """Return whether data has no control characters other than tabs and line ends."""
    return not data.translate(None, _TEXT_BYTES)


def _classify_line(line: bytes) -> str:
    """Return "json" or "words" for a line that looks like a whole message, and "" for a part of one."""
    if line.startswith((b"{", b"[")) and _is_json(line):
        return "json"
    is_balanced = line.count(b"{") == line.count(b"}") and line.count(b"[") == line.count(b"]")
    return "words" if line and is_balanced and not _PART_OF_MESSAGE.match(line) else ""


def _is_json(line: bytes) -> bool:
    try:
        json.loads(line)
    except (ValueError, RecursionError):
        return False
    return True


class MessageSplitter:
    """Splits one direction of one connection."""

    def __init__(self) -> None:
        self._kind = ""  # "text", "frames", "http" or "bytes", once it is known
        self._http = HttpBoundaries()
        self._rest = b""  # the beginning of a message whose end has not arrived
        self._line_kind = ""  # of the lines so far
        self._has_lines = False
        self._is_mid_line = False  # the beginning of the current line has been passed on already

    @property
    def is_http(self) -> bool:
        """Whether the stream is HTTP, whose messages can be told apart, but not removed from their connection."""
        return self._kind == "http"

    def split(self, data: bytes, *, wait: bool) -> list[Chunk]:
        """Return the chunks that can be passed on now. With `wait`, an incomplete line is held until its end arrives."""
        if not data:
            return []
        data = self._rest + data
        self._rest = b""
        if not self._kind:
            self._kind = _detect_kind(data)
        if self._kind == "frames":
            return self._split_frames(data)
        if self._kind == "http":
            return self._split_http(data)
        if self._kind == "text" and is_text(data) and self._are_lines_messages(data):
            return self._split_lines(data, wait=wait)
        self._kind = "bytes"
        return [Chunk(data)]

    def flush(self) -> bytes:
        """Release and return the incomplete line that was held, if any."""
        if self._kind == "frames":
            return b""
        rest = self._rest
        self._rest = b""
        if rest:
            self._is_mid_line = True
        return rest

    def _are_lines_messages(self, data: bytes) -> bool:
        """Return whether each complete line looks like a whole message, of the same kind as the lines before."""
        lines = data.split(b"\n")[:-1]
        if not self._has_lines and len(lines) > 1 and not _FIELD_SEPARATOR.search(lines[0]):
            return False  # the name of a message, with its fields on the next lines
        for line in lines[1:] if self._is_mid_line else lines:
            kind = _classify_line(line)
            if not kind or self._line_kind not in ("", kind):
                return False
            self._line_kind = kind
        return True

    def _split_lines(self, data: bytes, *, wait: bool) -> list[Chunk]:
        *lines, rest = data.split(b"\n")
        chunks = [Chunk(line + b"\n", is_whole=True) for line in lines]
        if lines and self._is_mid_line:
            chunks[0] = Chunk(lines[0] + b"\n", is_first=False)
            self._is_mid_line = False
        if lines:
            self._has_lines = True
        if rest and wait and self._has_lines and not self._is_mid_line:
            self._rest = rest
        elif rest:
            continues_line = self._is_mid_line and self._has_lines
            self._is_mid_line = True
            chunks.append(Chunk(rest, is_first=not continues_line))
        return chunks

    def _split_http(self, data: bytes) -> list[Chunk]:
        chunks: list[Chunk] = []
        while data:
            is_first = self._http.is_between_messages
            length = self._http.consume(data)
            if length is None:
                self._kind = "bytes"
                return [*chunks, Chunk(data)]
            chunks.append(Chunk(data[:length], is_first=is_first, is_unfinished=not self._http.is_between_messages))
            data = data[length:]
        return chunks

    def _split_frames(self, data: bytes) -> list[Chunk]:
        chunks: list[Chunk] = []
        offset = 0
        while len(data) - offset >= FRAME.size:
            magic, *_, length, _ = FRAME.unpack_from(data, offset)
            if magic != MAGIC:
                self._kind = "bytes"
                return [*chunks, Chunk(data[offset:])]
            end = offset + FRAME.size + length
            if end > len(data):
                break
            chunks.append(Chunk(data[offset:end], is_whole=True))
            offset = end
        self._rest = data[offset:]
        return chunks


def _detect_kind(start: bytes) -> str:
    if start.startswith(MAGIC):
        return "frames"
    return "http" if is_http(start) else "text"
