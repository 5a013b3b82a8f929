"""The building blocks of frames and rounds: names, columns of integers, and a reader that checks every length."""

import struct
import sys
from array import array
from functools import lru_cache
from typing import Any

from node_runtime.errors import PeerProtocolError
from node_runtime.protocol.messages import MAX_SESSION

_IS_LITTLE_ENDIAN = sys.byteorder == "little"
# The `struct` format of a name, by its length: skip the length byte, then read the string.
_NAME_FORMATS = {length: f"x{length}s" for length in range(1, MAX_SESSION + 1)}


class Reader:
    """Reads the parts of a byte string in order. Reading past the end raises PeerProtocolError (invariant 51)."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.position = 0

    def read_struct(self, layout: struct.Struct) -> tuple[Any, ...]:
        """Read the fields of a struct."""
        if self.position + layout.size > len(self._data):
            raise PeerProtocolError("truncated data")
        values = layout.unpack_from(self._data, self.position)
        self.position += layout.size
        return values

    def read_chunk(self) -> bytes:
        """Read a byte string that is preceded by its length in 4 bytes."""
        start = self.position + 4
        self.position = start + int.from_bytes(self._data[self.position : start], "little")
        if max(start, self.position) > len(self._data):
            raise PeerProtocolError("truncated data")
        return self._data[start : self.position]

    def read_names(self, count: int, field_codes: str = "") -> list[tuple[Any, ...]]:
        """Read `count` records: a name as `encode_name` writes it, followed by fields with the `struct` codes in `field_codes`.

        Return columns: first the names, then one column for each field.
        """
        # A round may have thousands of sessions. So find the lengths first, and then unpack all records in a single call.
        data = self._data
        position = self.position
        fixed_size = 1 + struct.calcsize(f"<{field_codes}")  # the length byte and the fields
        lengths = []
        try:
            for _ in range(count):
                length = data[position]
                lengths.append(length)
                position += length + fixed_size
            name_formats = map(_NAME_FORMATS.__getitem__, lengths)
            layout = "<" + field_codes.join([*name_formats, ""])  # the empty string adds the fields after the last name
            values = struct.Struct(layout).unpack_from(data, self.position)
        except LookupError, struct.error:
            raise PeerProtocolError("a session name is truncated or has an invalid length") from None
        self.position = position

        width = 1 + len(field_codes)
        names = values[::width]
        if not b"".join(names).isascii():
            raise PeerProtocolError("a session name is not ASCII")
        field_columns = [values[column::width] for column in range(1, width)]
        return [tuple(map(bytes.decode, names)), *field_columns]

    def read_columns(self, typecodes: str, count: int) -> list[array[int]]:
        """Read one column of `count` integers for each `array` type code, as `encode_columns` writes them."""
        columns = [array(typecode) for typecode in typecodes]
        for column in columns:
            start = self.position
            self.position += count * column.itemsize
            if self.position > len(self._data):
                raise PeerProtocolError("truncated data")
            column.frombytes(self._data[start : self.position])
            if not _IS_LITTLE_ENDIAN:
                column.byteswap()
        return columns

    def read_rest(self) -> bytes:
        """Read all remaining bytes."""
        start = self.position
        self.position = len(self._data)
        return self._data[start:]

    def expect_end(self) -> None:
        """Check that all bytes have been read."""
        if self.position != len(self._data):
            raise PeerProtocolError("unexpected bytes at the end")


@lru_cache(maxsize=4096)
def encode_name(name: str) -> bytes:
    """Encode a session's name, preceded by its length in one byte."""
    return bytes((len(name),)) + name.encode("ascii")


def encode_columns(*columns: array[int]) -> bytes:
    """Encode columns of integers, one column after the other, in little-endian order."""
    if not _IS_LITTLE_ENDIAN:
        columns = tuple([array(column.typecode, column) for column in columns])
        for column in columns:
            column.byteswap()
    return b"".join([column.tobytes() for column in columns])
