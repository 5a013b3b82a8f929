"""Reads what is added to a file, and notices when the file has changed in another way. All that follow a file use it."""

from pathlib import Path
from typing import BinaryIO, NamedTuple

from votesync_cli.support.debug_log import log_suppressed_error

COMPARED_BYTES = 1024  # more than a separator, with which every version of a file may end


class NewBytes(NamedTuple):
    """The result of a read. With `starts_over`, what was read before is gone, and `data` is the beginning of the file."""

    data: bytes
    starts_over: bool


class FileCursor:
    """A position in the file at a path: `offset` bytes and `line_count` line ends have been read.

    The file counts as the same while it has the first and the last `compared_bytes` that were read, whatever its size or its
    inode. So a copy with more lines that is renamed to the path has only grown. A missing file counts as empty.
    """

    def __init__(self, path: Path, compared_bytes: int = COMPARED_BYTES) -> None:
        self.path = path
        self._compared_bytes = compared_bytes
        self.rewind()

    def rewind(self) -> None:
        """Go back to the beginning of the file."""
        self.offset = 0
        self.line_count = 0
        self._first_bytes = b""
        self._last_bytes = b""

    def read_new_bytes(self, limit: int = -1, *, whole_lines: bool = False) -> NewBytes:
        """Return up to `limit` new bytes. With `whole_lines`, a line that has not ended is left for later. Raises: OSError."""
        try:
            with self.path.open("rb", buffering=0) as stream:
                starts_over = not self._has_read_bytes(stream)
                stream.seek(0 if starts_over else self.offset)
                data = stream.read(limit)
        except FileNotFoundError:
            log_suppressed_error()
            starts_over = self.offset > 0
            data = b""
        if starts_over:
            self.rewind()
        if whole_lines:
            data = data[: data.rfind(b"\n") + 1]
        self.offset += len(data)
        self.line_count += data.count(b"\n")
        self._first_bytes += data[: self._compared_bytes - len(self._first_bytes)]
        self._last_bytes = (self._last_bytes + data[-self._compared_bytes :])[-self._compared_bytes :]
        return NewBytes(data, starts_over)

    def has_lost_bytes(self) -> bool:
        """Return whether the next read would start over. Raises: OSError."""
        try:
            with self.path.open("rb", buffering=0) as stream:
                return not self._has_read_bytes(stream)
        except FileNotFoundError:
            log_suppressed_error()
            return self.offset > 0

    def _has_read_bytes(self, stream: BinaryIO) -> bool:
        first_bytes = stream.read(len(self._first_bytes))
        stream.seek(self.offset - len(self._last_bytes))
        return first_bytes == self._first_bytes and stream.read(len(self._last_bytes)) == self._last_bytes
