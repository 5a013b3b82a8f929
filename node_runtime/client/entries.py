"""The entries of the log, how they are parsed from the file, and the errors of reading."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from node_runtime.errors import NodeError
from node_runtime.protocol.blocks import parse_body

_BLOCK = re.compile(rb"^Container (\d{1,3}) \nMensagem: (.*)\n", re.MULTILINE)
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class LogReplaced(NodeError):
    """The log does not continue what this reader has seen: it was restored, started over or recovered."""


class ReadDenied(PermissionError, FileNotFoundError):
    """The nodes do not let this client read. Programs written for 0.2 expect a `FileNotFoundError` if they cannot read."""


class Entry(NamedTuple):
    """A message in the file. `time` is when it was sent, by its sender's clock; `offset` is the position of its first byte.

    `round` and `seq` (its number in its session) are known of one's own messages. Of several that were appended together, the
    nodes tell the `offset` of the last one only. A free text of the text protocol has an empty `session` and the time 0.
    """

    text: str
    session: str
    time: datetime
    node: int
    offset: int | None
    round: int | None = None
    seq: int | None = None


def moment(microseconds: float) -> datetime:
    """The time of a message, which other clients may have made up."""
    try:
        return _EPOCH + timedelta(microseconds=microseconds)
    except OverflowError:
        return datetime.max.replace(tzinfo=UTC)


class Parser:
    """Makes entries of the bytes of the file, which come in order from offset `position` on, in chunks of any size."""

    def __init__(self, position: int = 0) -> None:
        self._end = position  # of all bytes so far
        self._rest = b""  # the start of an entry whose end has not come yet

    def feed(self, chunk: bytes, end: int | None = None) -> Iterator[Entry]:
        """Return the entries that this chunk completes. `end` is the offset behind it, if the caller has skipped bytes."""
        self._end = self._end + len(chunk) if end is None else end
        data = self._rest + chunk
        last_line = data.rfind(b"\n") + 1
        line_before = data.rfind(b"\n", 0, max(0, last_line - 1)) + 1
        cut = line_before if data.startswith(b"Container ", line_before) else last_line
        self._rest = data[cut:]
        return _parse(data[:cut], self._end - len(data))


def _parse(data: bytes, offset: int) -> Iterator[Entry]:
    """Yield the entries in whole lines that begin at `offset`. Lines that are no part of a block are skipped."""
    for block in _BLOCK.finditer(data):
        node = int(block[1])
        text = block[2].decode(errors="replace")
        body = parse_body(text)
        if body is None:
            yield Entry(text, "", _EPOCH, node, offset + block.start())
        else:
            yield Entry(body.text, body.session, moment(float(body.time)), node, offset + block.start())
