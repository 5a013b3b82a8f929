"""The parts of frames and rounds: names, columns of integers, and a reader that never runs past the end."""

from __future__ import annotations

import struct
import sys
from array import array
from functools import lru_cache
from typing import Any

from node_runtime.errors import PeerProtocolError
from node_runtime.protocol.messages import MAX_SESSION

_LITTLE = sys.byteorder == "little"
_NAME_FORMS = {length: f"x{length}s" for length in range(1, MAX_SESSION + 1)}


class Reader:
    """Takes parts off a byte string, never past its end (rule 51). What is not there raises PeerProtocolError."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.at = 0

    def take(self, form: struct.Struct) -> tuple[Any, ...]:
        """The fields of a struct."""
        if self.at + form.size > len(self._data):
            raise PeerProtocolError("cut short")
        values = form.unpack_from(self._data, self.at)
        self.at += form.size
        return values

    def chunk(self) -> bytes:
        """Bytes behind their length."""
        start = self.at + 4
        self.at = start + int.from_bytes(self._data[self.at : start], "little")
        if max(start, self.at) > len(self._data):
            raise PeerProtocolError("cut short")
        return self._data[start : self.at]

    def names(self, count: int, behind: str = "") -> list[tuple[Any, ...]]:
        """So many names, as `name_bytes` wrote them, each with the fields `behind` it: a column of names, and one a field."""
        data, at, step, lengths = self._data, self.at, 1 + struct.calcsize(f"<{behind}"), []
        try:
            for _ in range(count):
                lengths.append(length := data[at])
                at += length + step
            form = "<" + behind.join([*map(_NAME_FORMS.__getitem__, lengths), ""])
            fields = struct.Struct(form).unpack_from(data, self.at)  # all in one call: a round may have thousands
        except (LookupError, struct.error):
            raise PeerProtocolError("a session name is cut short or out of bounds") from None
        self.at, width = at, 1 + len(behind)
        if not b"".join(fields[::width]).isascii():
            raise PeerProtocolError("a session name is not ASCII")
        return [tuple(map(bytes.decode, fields[::width])), *[fields[first::width] for first in range(1, width)]]

    def columns(self, typecodes: str, count: int) -> list[array[int]]:
        """For each type so many integers, as `column_bytes` wrote them."""
        columns = [array(typecode) for typecode in typecodes]
        for column in columns:
            start, self.at = self.at, self.at + count * column.itemsize
            if self.at > len(self._data):
                raise PeerProtocolError("cut short")
            column.frombytes(self._data[start : self.at])
            if not _LITTLE:
                column.byteswap()
        return columns

    def rest(self) -> bytes:
        """All that is left."""
        start, self.at = self.at, len(self._data)
        return self._data[start:]

    def end(self) -> None:
        """Nothing is left."""
        if self.at != len(self._data):
            raise PeerProtocolError("bytes are left over")


@lru_cache(maxsize=4096)
def name_bytes(name: str) -> bytes:
    """A session's name behind its length."""
    return bytes((len(name),)) + name.encode("ascii")


def column_bytes(*columns: array[int]) -> bytes:
    """Integers one behind the other, little-endian, column by column."""
    if not _LITTLE:
        columns = tuple([array(column.typecode, column) for column in columns])
        for column in columns:
            column.byteswap()
    return b"".join([column.tobytes() for column in columns])
