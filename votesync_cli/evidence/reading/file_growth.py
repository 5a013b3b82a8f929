"""Follows the file while `wait` runs: since when it has not grown, and how many messages it has."""

from __future__ import annotations

from pathlib import Path

from votesync_cli.debug_log import suppress_and_log

_MESSAGE_START = b"\nMensagem:"
_READ_BYTES = 16 * 1024 * 1024  # in one call, so that a large file does not delay the caller


class FileGrowth:
    """What repeated looks at a file have shown. The time of its last change is not used: another clock may have set it."""

    def __init__(self) -> None:
        self._size: int | None = None
        self._changed_at = 0.0
        self._counted_bytes = 0
        self._count = 0

    def measure_idle_seconds(self, size: int | None, now: float) -> float:
        """Return for how long the file has had this size. A file of unknown size may be growing."""
        if size is None or size != self._size:
            self._size = size
            self._changed_at = now
        return now - self._changed_at

    def count_messages(self, file: Path) -> int | None:
        """Return how many messages the file has, or None if it cannot be read, or has not been read to its end yet."""
        with suppress_and_log(OSError), file.open("rb") as stream:
            if file.stat().st_size < self._counted_bytes:  # a program has emptied the file
                self._counted_bytes = self._count = 0
            stream.seek(max(0, self._counted_bytes - len(_MESSAGE_START) + 1))  # the last read may have ended within it
            data = stream.read(_READ_BYTES)
            self._count += data.count(_MESSAGE_START)
            self._counted_bytes = stream.tell()
            return self._count if len(data) < _READ_BYTES else None
        return None
