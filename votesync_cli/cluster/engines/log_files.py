"""Reads logs that are files on this machine: the existing lines in order of time, then new lines, across restarts.

A vote event or a record of the links contains its time. Any other line has that of `line_times`, or else none, and is then
sorted after the one before it.
"""

import heapq
import math
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import dropwhile
from operator import attrgetter
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime import platform
from node_runtime.protocol import votelog
from node_runtime.protocol.link_records import RECORD_START
from votesync_cli.cluster.engines.base import LineFilter, LogLine
from votesync_cli.cluster.engines.line_times import LineTimes
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_POLL = 0.1  # seconds between two checks for new lines
_LIVENESS_INTERVAL = 0.5  # seconds between two checks whether any service still runs
_MAX_LINE_BYTES = 1 << 20  # bytes of a line; longer ones are split
_CHUNK_BYTES = 1 << 16  # bytes read at a time; a search by bisection stops at this size
_MAX_UNTIMED_LINES = 100  # lines without a time that may follow each other, such as a traceback
_BY_TIME = attrgetter("sort_time")
_EVENT_LINE = re.compile(rb'\{"ts":(\d{1,12}\.\d{1,9}),"mono":\d+,"node":\d+,"event":"[^"]+".*\}\n?\Z')


class _TimedLine(NamedTuple):
    """A line and the time it sorts by: its own, or that of the last line before it that has one."""

    sort_time: float
    line: LogLine


class LogTail:
    """Reads a growing file from shortly before `since` (Unix seconds). If it is replaced or truncated, starts over."""

    def __init__(self, service: str, path: Path, since: float = 0.0, line_filter: LineFilter | None = None) -> None:
        self._service = service
        self._path = path
        self._file: BinaryIO | None = None
        self._partial_line = b""
        self._times = LineTimes(path)
        self._printed_at = 0.0  # of the last chunk that was read
        self._last_time = 0.0
        self._since = since
        self._line_filter = line_filter

    def read(self) -> Iterator[_TimedLine]:
        """Yield the complete lines that were not returned before."""
        while True:
            if self._file is None and not self._open():
                return
            yield from self._read_to_end()
            if not self._was_replaced():
                return
            yield from self._read_to_end()  # written between the last read and the replacement
            yield from self.read_partial_line()
            self.close()

    def read_partial_line(self) -> Iterator[_TimedLine]:
        """Yield the incomplete last line, if there is one. Call this when the writer has exited."""
        line = self._partial_line
        self._partial_line = b""
        if line:
            yield self._parse_line(line)

    def close(self) -> None:
        """Close the file."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _open(self) -> bool:
        try:
            self._file = self._path.open("rb")
        except FileNotFoundError:
            log_suppressed_error()
            return False
        self._times = LineTimes(self._path)
        if self._since:
            _seek_to_time(self._file, self._since)
            self._since = 0.0
        return True

    def _read_to_end(self) -> Iterator[_TimedLine]:
        assert self._file is not None
        without_times = ((chunk, 0.0) for chunk in read_chunks(self._file, _CHUNK_BYTES))
        for chunk, printed_at in self._times.read_chunks(self._file, _CHUNK_BYTES) or without_times:
            self._printed_at = printed_at
            complete, newline, self._partial_line = (self._partial_line + chunk).rpartition(b"\n")
            text = complete + newline
            if text and self._line_filter is not None:
                text = self._line_filter(text)
            yield from map(self._parse_line, text.split(b"\n")[:-1])
            if len(self._partial_line) >= _MAX_LINE_BYTES:
                yield from self.read_partial_line()

    def _was_replaced(self) -> bool:
        assert self._file is not None
        try:
            on_disk = self._path.stat()
        except FileNotFoundError:
            log_suppressed_error()
            return False
        opened = os.fstat(self._file.fileno())
        return not os.path.samestat(opened, on_disk) or on_disk.st_size < self._file.tell()

    def _parse_line(self, raw: bytes) -> _TimedLine:
        ts = _time_of(raw) or self._printed_at
        self._last_time = ts or self._last_time
        return _TimedLine(self._last_time, LogLine(self._service, raw.decode(errors="replace").rstrip("\r\n"), ts))


def read_chunks(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield the rest of a log in chunks of `size` bytes, without the holes where a supervisor deleted old lines."""
    while chunk := file.read(size):
        if text := chunk.replace(b"\0", b""):
            yield text
        else:
            platform.seek_data(file, file.tell())


def _time_of(line: bytes) -> float:
    """Return when an event was logged, or 0 for any other line. Nodes write the time first, so most need no decoding."""
    match = _EVENT_LINE.match(line)
    if match is not None:
        return float(match[1])
    if record := RECORD_START.match(line[:80].decode(errors="replace")):
        return float(record[1])
    event = votelog.decode(line)
    return float(event["ts"]) if event is not None else 0.0


def _seek_to_time(file: BinaryIO, since: float) -> None:
    """Seek to shortly before that time by bisection: the log may be hours long and only the last minute wanted."""
    low = 0
    high = os.fstat(file.fileno()).st_size
    while high - low > _CHUNK_BYTES:
        middle = (low + high) // 2
        platform.seek_data(file, middle)
        file.readline(_MAX_LINE_BYTES)  # the rest of a line
        if _next_time(file) < since:
            low = middle
        else:
            high = middle
    file.seek(low)
    if low:
        file.readline(_MAX_LINE_BYTES)


def _next_time(file: BinaryIO) -> float:
    """Read on to the next line that has a time, and return that time. Return infinity if there is none nearby."""
    for _ in range(_MAX_UNTIMED_LINES):
        if ts := _time_of(file.readline(_MAX_LINE_BYTES)):
            return ts
    return math.inf


def read_last_lines(path: Path, count: int) -> list[str]:
    """Return the last lines of a file, read from its end, or none if there is no file."""
    chunks: list[bytes] = []
    with suppress_and_log(FileNotFoundError), path.open("rb") as file:
        offset = file.seek(0, os.SEEK_END)
        newlines = 0
        while offset > 0 and newlines <= count:
            size = min(offset, _CHUNK_BYTES)
            offset = file.seek(offset - size)
            chunks.append(file.read(size))
            newlines += chunks[-1].count(b"\n")
    lines = b"".join(reversed(chunks)).decode(errors="replace").removesuffix("\n").split("\n")
    return lines[-count:] if chunks and count > 0 else []


def read_logs(
    paths: Mapping[str, Path],
    since: float | None,
    running: Callable[[], bool] | None,
    line_filter: LineFilter | None = None,
    on_caught_up: Callable[[], None] = lambda: None,
) -> Iterator[LogLine]:
    """Yield the lines of these files (service -> path) from `since` (Unix seconds) on.

    With `running`, new lines follow until that returns False and everything has been read. `on_caught_up` is called
    before them.
    """
    start = since or 0.0
    tails = [LogTail(service, path, start, line_filter) for service, path in paths.items()]
    try:
        # Only the start of each log is skipped, so no line is lost if the clock is set back later.
        old_lines = (dropwhile(lambda timed: timed.sort_time < start, tail.read()) for tail in tails)
        yield from (timed.line for timed in heapq.merge(*old_lines, key=_BY_TIME))
        if running is not None:
            on_caught_up()
            yield from _follow(tails, start, running)
        partial_lines = heapq.merge(*(tail.read_partial_line() for tail in tails), key=_BY_TIME)
        yield from (timed.line for timed in partial_lines if timed.sort_time >= start)
    finally:
        for tail in tails:
            tail.close()


def _follow(tails: list[LogTail], start: float, running: Callable[[], bool]) -> Iterator[LogLine]:
    is_running = True
    while is_running:
        is_running = running()  # before the files are read, which then contain all that an ended service wrote
        for _ in poll_for(_LIVENESS_INTERVAL if is_running else 0, _POLL):
            # Merged and not sorted: each log keeps its own order, even if `fault skew` has set its clock back.
            new_lines = heapq.merge(*(list(tail.read()) for tail in tails), key=_BY_TIME)
            yield from (timed.line for timed in new_lines if timed.line.ts >= start or not timed.line.ts)


def lines_from_chunks(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Split a stream of chunks of any size into lines."""
    rest = bytearray()  # it grows in place, so that a long line takes linear time
    for chunk in chunks:
        *lines, last = chunk.split(b"\n")
        if lines:
            lines[0] = bytes(rest) + lines[0]
            rest.clear()
        rest += last
        yield from lines
    if rest:
        yield bytes(rest)
