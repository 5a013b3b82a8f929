"""Splits the bytes that one node sends to another into messages, since only whole messages can be dropped or duplicated.

Messages are lines of text, or the frames of votesync's own nodes. In any other protocol, each read counts as one message, which
can be delayed but not removed from the stream.
"""

from __future__ import annotations

from node_runtime.protocol.codec import FRAME, MAGIC

_TEXT_BYTES = bytes([9, 10, 13, *range(32, 127), *range(128, 256)])

Chunk = tuple[bytes, bool]  # the bytes, and whether they are a whole message


def is_text(data: bytes) -> bool:
    """Return whether data has no control characters other than tabs and line ends."""
    return not data.translate(None, _TEXT_BYTES)


class MessageSplitter:
    """Splits one direction of one connection. `count` is the number of messages that have started."""

    def __init__(self) -> None:
        self.count = 0
        self._kind = ""  # "text", "frames" or "bytes", once it is known
        self._rest = b""  # the beginning of a message whose end has not arrived
        self._has_lines = False
        self._is_mid_line = False  # the beginning of the current line has been passed on already

    def split(self, data: bytes, *, wait: bool) -> list[Chunk]:
        """Return the chunks that can be passed on now. With `wait`, an incomplete line is held until its end arrives."""
        if not data:
            return []
        data = self._rest + data
        self._rest = b""
        if not self._kind:
            self._kind = "frames" if data.startswith(MAGIC) else "text"
        if self._kind == "frames":
            return self._split_frames(data)
        if self._kind == "text" and is_text(data):
            return self._split_lines(data, wait=wait)
        self._kind = "bytes"
        self.count += 1
        return [(data, False)]

    def flush(self) -> bytes:
        """Release and return the incomplete line that was held, if any."""
        if self._kind == "frames":
            return b""
        rest = self._rest
        self._rest = b""
        if rest:
            self._is_mid_line = True
        return rest

    def _split_lines(self, data: bytes, *, wait: bool) -> list[Chunk]:
        *lines, rest = data.split(b"\n")
        chunks = [(line + b"\n", True) for line in lines]
        if lines and self._is_mid_line:
            chunks[0] = (lines[0] + b"\n", False)
            self.count -= 1  # counted when it began
            self._is_mid_line = False
        if lines:
            self._has_lines = True
        self.count += len(lines)
        if rest and wait and self._has_lines and not self._is_mid_line:
            self._rest = rest
        elif rest:
            continues_line = self._is_mid_line and self._has_lines
            if not continues_line:
                self.count += 1
            self._is_mid_line = True
            chunks.append((rest, False))
        return chunks

    def _split_frames(self, data: bytes) -> list[Chunk]:
        chunks: list[Chunk] = []
        offset = 0
        while len(data) - offset >= FRAME.size:
            magic, *_, length, _ = FRAME.unpack_from(data, offset)
            if magic != MAGIC:
                self._kind = "bytes"
                return [*chunks, (data[offset:], False)]
            end = offset + FRAME.size + length
            if end > len(data):
                break
            chunks.append((data[offset:end], True))
            offset = end
        self._rest = data[offset:]
        self.count += len(chunks)
        return chunks
