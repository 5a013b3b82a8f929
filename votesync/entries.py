"""The `Entry` that readers get, the conversion of the file's bytes to entries, and the errors of reading."""

import hashlib
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from node_runtime.errors import ClientError
from node_runtime.protocol.block_parser import find_blocks, split_incomplete_block
from node_runtime.protocol.blocks import parse_body

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class LogReplaced(ClientError):
    """The log does not continue what this reader has seen: it was restored, started over or recovered."""


class ReadUnavailable(FileNotFoundError, ClientError):
    """The file is not on this machine, and the nodes do not send it."""


class ReadDenied(PermissionError, ReadUnavailable):
    """The nodes do not let this client read."""


class Entry(NamedTuple):
    """A message in the file.

    Attributes:
        text: The text of the message.
        session: The name of its client. It is empty if the line in the file names none, as the assignment's clients may do.
        time: When the message was sent, by its sender's clock. If `session` is empty, the time is unknown too, and this
            is 1970-01-01.
        node: The id of the node through which the message was sent.
        offset: The position of the message's first byte in the file. It is None only in the result of an append that was sent
            again, if `--keep recent` had deleted its round by then, or if it repeats a `seq` and the log cannot be read.
        round: The round that holds the message. It is set only in the result of an append.
        seq: The number of the message in its session. It is set only in the result of an append.
    """

    text: str
    session: str
    time: datetime
    node: int
    offset: int | None
    round: int | None = None
    seq: int | None = None

    @property
    def cursor(self) -> str:
        """A short string that `read` takes as `after`, in place of this entry. Raises ValueError if `offset` is None."""
        if self.offset is None:
            raise ValueError("the offset of this entry is not known")
        # These fields are equal in an appended entry and the same entry when it is read back.
        content = f"{self.session} {(self.time - _EPOCH) // timedelta(microseconds=1)} {self.text}"
        return f"{self.offset}-{hashlib.sha256(content.encode(errors='replace')).hexdigest()[:16]}"


def to_datetime(microseconds: float) -> datetime:
    """Convert Unix microseconds to a datetime. Clients can send any number, so an overflow gives `datetime.max`."""
    try:
        return _EPOCH + timedelta(microseconds=microseconds)
    except OverflowError:
        return datetime.max.replace(tzinfo=UTC)


class EntryParser:
    """Converts the file's bytes to entries. It takes them in order from offset `position`, in chunks of any size."""

    def __init__(self, position: int = 0) -> None:
        self._end = position  # the offset after the last byte that was fed
        self._rest = b""  # the start of an entry that is still incomplete

    def feed(self, chunk: bytes, end: int | None = None) -> Iterator[Entry]:
        """Return the entries that this chunk completes. `end` is the offset after it, if the caller has skipped bytes."""
        if end is None:
            end = self._end + len(chunk)
        self._end = end
        data = self._rest + chunk
        complete, self._rest = split_incomplete_block(data)
        return _parse_entries(complete, end - len(data))


def _parse_entries(data: bytes, offset: int) -> Iterator[Entry]:
    """Yield the entries in `data`, which consists of whole lines and begins at `offset` of the file."""
    for start, node, text in find_blocks(data):
        body = parse_body(text)
        if body is None:
            yield Entry(text, "", _EPOCH, node, offset + start)
        else:
            yield Entry(body.text, body.session, to_datetime(float(body.time)), node, offset + start)
