"""Reads when the lines of a local node's log were printed, from the file that `local/time_recorder` writes beside it."""

import os
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.support.debug_log import suppress_and_log

_RECORD = re.compile(rb"(\d+) (\d+\.\d+)\n")
_RECORD_DELAY_SECONDS = 2.0  # if a record has not come after this time, the recorder has ended


class LineTimes:
    """The times of the log at `path`, for a reader that only moves forward."""

    def __init__(self, path: Path) -> None:
        self._path = path.with_suffix(".times")
        self._position = 0  # after the last record that was read, which has `_size` and `_time`
        self._size = 0
        self._time = 0.0
        self._is_recording = True

    def read_chunks(self, log: BinaryIO, limit: int) -> Iterator[tuple[bytes, float]] | None:
        """Return the rest of the log in chunks of at most `limit` bytes, each with its Unix time; None if it has no times."""
        with suppress_and_log(FileNotFoundError, PermissionError):
            return self._date_chunks(log, self._path.open("rb"), limit)
        return None

    def _date_chunks(self, log: BinaryIO, records: BinaryIO, limit: int) -> Iterator[tuple[bytes, float]]:
        with records:
            status = os.fstat(log.fileno())
            while log.tell() < status.st_size:
                if not self._wait_for_record(records, log.tell(), status.st_mtime):
                    self._size = status.st_size
                    self._time = max(self._time, status.st_mtime)
                chunk = log.read(min(limit, self._size - log.tell()))
                if not chunk:  # the log was emptied
                    return
                yield chunk.replace(b"\0", b""), self._time

    def _wait_for_record(self, records: BinaryIO, offset: int, changed_at: float) -> bool:
        """Read on to the record of the byte at `offset`, and return whether there is one."""
        is_expected = self._is_recording and time.time() < changed_at + _RECORD_DELAY_SECONDS
        for _ in poll_for(_RECORD_DELAY_SECONDS if is_expected else 0, 0.005):
            records.seek(self._position)
            while self._size <= offset and (line := records.readline()).endswith(b"\n"):
                self._position += len(line)
                self._is_recording = True
                if record := _RECORD.fullmatch(line):
                    self._size = int(record[1])
                    self._time = max(self._time, float(record[2]))
            if self._size > offset:
                return True
        self._is_recording = False
        return False
