"""Finds where the messages of an HTTP/1 stream end. It holds nothing back, so a wrong guess cannot stall a connection."""

import re
import sys

MAX_HEAD = 64 * 1024  # bytes

_START_LINE = re.compile(rb"[A-Z]+ \S+ HTTP/1\.[01]\r?\n|HTTP/1\.[01] (?P<status>\d{3})")
_END_OF_HEAD = re.compile(rb"\n\r?\n")
_END_OF_LINE = re.compile(rb"\n")
_LENGTH = re.compile(rb"\ncontent-length:[ \t]*(\d{1,18})\b", re.IGNORECASE)
_CHUNKED = re.compile(rb"\ntransfer-encoding:[^\n]*chunked", re.IGNORECASE)
_CHUNK_SIZE = re.compile(rb"[0-9a-fA-F]{1,15}\b")


def is_http(start: bytes) -> bool:
    """Return whether these bytes begin an HTTP/1 request or response."""
    return _START_LINE.match(start) is not None


class HttpBoundaries:
    """Follows one direction of a connection through heads, bodies and the chunks of bodies."""

    def __init__(self) -> None:
        self._awaited = "head"  # what comes after the body bytes: "head", "chunk size" or "trailer"
        self._body_bytes = 0  # that are still to come
        self._text = b""  # the beginning of what is awaited

    @property
    def is_between_messages(self) -> bool:
        """Whether the next byte begins a message."""
        return self._awaited == "head" and not self._body_bytes and not self._text

    def consume(self, data: bytes) -> int | None:
        """Return how many of these bytes belong to the current message, or None if they are not HTTP."""
        offset = 0
        while offset < len(data):
            length = self._consume_part(data[offset : offset + MAX_HEAD])
            if length is None:
                return None
            offset += length
            if self.is_between_messages:
                break
        return offset

    def _consume_part(self, data: bytes) -> int | None:
        if self._body_bytes:
            length = min(self._body_bytes, len(data))
            self._body_bytes -= length
            return length
        if self.is_between_messages and not data[:1].isupper():  # such as WebSocket, after its handshake
            return None
        known = len(self._text)
        text = self._text + data
        end = (_END_OF_HEAD if self._awaited == "head" else _END_OF_LINE).search(text)
        if end is None:
            self._text = text
            return len(data) if len(text) <= MAX_HEAD else None
        self._text = b""
        text = text[: end.end()]
        is_valid = self._read_head(text) if self._awaited == "head" else self._read_chunk_line(text)
        return len(text) - known if is_valid else None

    def _read_head(self, head: bytes) -> bool:
        start = _START_LINE.match(head)
        if start is None:
            return False
        status = start["status"]
        if status is not None and (status.startswith(b"1") or status in (b"204", b"304")):
            return True
        if _CHUNKED.search(head):
            self._awaited = "chunk size"
        elif length := _LENGTH.search(head):
            self._body_bytes = int(length[1])
        elif status is not None:
            self._body_bytes = sys.maxsize  # the response ends with its connection
        return True

    def _read_chunk_line(self, line: bytes) -> bool:
        if self._awaited == "trailer":
            if not line.strip():
                self._awaited = "head"
            return True
        digits = _CHUNK_SIZE.match(line)
        if digits is None:
            return False
        if size := int(digits[0], 16):
            self._body_bytes = size + len(b"\r\n")
        else:
            self._awaited = "trailer"
        return True
