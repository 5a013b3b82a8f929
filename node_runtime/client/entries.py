"""Reads the shared file entry by entry, also while it grows."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from node_runtime.protocol.blocks import parse_body

_HEADER = re.compile(rb"Container (\d{1,3}) \n\Z")
_BODY = b"Mensagem: "
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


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
    """Makes entries of the lines of the file, which come in order from byte `position` on."""

    def __init__(self, position: int = 0) -> None:
        self.position = position  # behind the last whole entry
        self._at = position
        self._header: tuple[int, int] | None = None  # the node, and where the line begins

    def feed(self, line: bytes) -> Entry | None:
        """The entry that this line, with its line feed, completes."""
        header, start = self._header, self._at
        self._at += len(line)
        if header is not None and line.startswith(_BODY):
            self._header, self.position = None, self._at
            text = line[len(_BODY) : -1].decode(errors="replace")
            body = parse_body(text)
            return (
                Entry(body.text, body.session, moment(float(body.time)), *header) if body else Entry(text, "", _EPOCH, *header)
            )
        match = _HEADER.match(line)
        self._header = (int(match[1]), start) if match is not None else None
        self.position = self.position if match is not None else self._at
        return None


class EntryReader:
    """A place in the file. `news` returns what has been written since the last call, in whole entries."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._position = 0
        self._first: Entry | None = None  # tells this log from the next one

    def news(self) -> Iterator[Entry]:
        """The next entries; none before the first message makes the file.

        Raises: OSError.
        """
        if not self.path.exists():
            return
        with self.path.open("rb") as stream:
            whole_lines = (line for line in islice(stream, 2) if line.endswith(b"\n"))
            first = next(filter(None, map(Parser().feed, whole_lines)), None)
            if first is not None and self._first not in (None, first):  # after `up --fresh`
                self._position = 0
            self._first = first or self._first
            parser = Parser(self._position)
            stream.seek(self._position)
            for line in stream:
                if not line.endswith(b"\n"):
                    return
                entry = parser.feed(line)
                self._position = parser.position
                if entry is not None:
                    yield entry
