"""Finds the messages in the bytes that one node sends to another. It holds nothing back, and changes nothing.

Faults rely only on `has_lines`, whose rule is in docs/reference/node-contract.md. The other boundaries, such as those of HTTP,
serve to count and draw messages, so a wrong one cannot harm a node.
"""

from typing import NamedTuple

from node_runtime.relay.http_framing import HttpBoundaries, is_http

_TEXT_BYTES = bytes([9, 10, 13, *range(32, 127), *range(128, 256)])


class Chunk(NamedTuple):
    """Bytes of a stream. `is_first`: a message begins with them. `is_unfinished`: more of that message is expected."""

    data: bytes
    is_first: bool = True
    is_unfinished: bool = False


def is_text(data: bytes) -> bool:
    """Return whether data has no control characters other than tabs and line ends."""
    return not data.translate(None, _TEXT_BYTES)


def _classify_line(line: bytes) -> str:
    """Return "brackets", "words", or "" for any other line."""
    line = line.rstrip()
    if line[:1] + line[-1:] in (b"{}", b"[]"):
        return "brackets"
    return "words" if line[:1].isalnum() and not line.isdigit() else ""


class MessageSplitter:
    """Splits one direction of one connection. As long as `has_lines` is true, each chunk is one whole line."""

    def __init__(self) -> None:
        self.has_lines = True
        self._line_kinds: set[str] = set()
        self._http: HttpBoundaries | None = None
        self._has_ended_line = False  # all reads were text, and one of them stopped at the end of a line
        self._is_mid_line = False

    def split(self, data: bytes) -> list[Chunk]:
        """Return one read as chunks, which add up to it."""
        if self.has_lines and not self._line_kinds and is_http(data):
            self.has_lines = False
            self._http = HttpBoundaries()
        if self._http is not None:
            return self._split_http(self._http, data)
        if self.has_lines:
            *lines, rest = data.split(b"\n")
            self._line_kinds.update(map(_classify_line, lines))
            self.has_lines = not rest and is_text(data) and self._line_kinds in ({"brackets"}, {"words"})
            if self.has_lines:
                self._has_ended_line = True
                return [Chunk(line + b"\n") for line in lines]
        # Each read counts as a message, unless it continues a line, as when a node writes byte by byte.
        chunk = Chunk(data, is_first=not self._is_mid_line)
        self._has_ended_line = is_text(data) and (self._has_ended_line or data.endswith(b"\n"))
        self._is_mid_line = self._has_ended_line and not data.endswith(b"\n")
        return [chunk]

    def _split_http(self, http: HttpBoundaries, data: bytes) -> list[Chunk]:
        chunks: list[Chunk] = []
        while data:
            is_first = http.is_between_messages
            length = http.consume(data)
            if length is None:
                self._http = None
                return [*chunks, Chunk(data)]
            chunks.append(Chunk(data[:length], is_first, is_unfinished=not http.is_between_messages))
            data = data[length:]
        return chunks
