"""Log files of local services: what was written so far, in order of time, then new lines, across restarts.

A vote event contains its time. Any other line has none and stays behind the line before it.
"""

from __future__ import annotations

import heapq
import math
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from operator import attrgetter
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime.protocol import votelog
from votesync_cli.engines.base import LogLine, Sieve
from votesync_cli.engines.polling import ticks

_POLL = 0.1  # seconds between two checks for new lines
_LIVENESS = 0.5  # seconds between two checks whether any service still runs
_LONGEST = 1 << 20  # bytes of a line; longer ones are split
_NEAR = 1 << 16  # bytes that are read rather than searched
_WORDY = 100  # lines without a time that may follow each other, such as a traceback
_BY_TIME = attrgetter("at")
_STAMPED = re.compile(rb'\{"ts":(\d{1,12}\.\d{1,9}),"mono":\d+,"node":\d+,"event":"[^"]+".*\}\n?\Z')


class _Placed(NamedTuple):
    """A line and the time it sorts by: its own, or that of the last line before it that has one."""

    at: float
    line: LogLine


class LogTail:
    """A growing file, from shortly before `since` (Unix seconds) on; if it is replaced or truncated, from its new start."""

    def __init__(self, service: str, path: Path, since: float = 0.0, sieve: Sieve | None = None) -> None:
        self._service = service
        self._path = path
        self._file: BinaryIO | None = None
        self._half = b""
        self._at = 0.0
        self._since = since
        self._sieve = sieve

    def read(self) -> Iterator[_Placed]:
        """The complete lines that were not returned before."""
        while True:
            if self._file is None and not self._open():
                return
            yield from self._rest()
            if not self._replaced():
                return
            yield from self._rest()  # written between the last read and the replacement
            yield from self.last()
            self.close()

    def last(self) -> Iterator[_Placed]:
        """An incomplete last line, if there is one. Ask for it when nobody writes any more."""
        half, self._half = self._half, b""
        if half:
            yield self._placed(half)

    def close(self) -> None:
        """Close the file."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _open(self) -> bool:
        try:
            self._file = self._path.open("rb")
        except FileNotFoundError:
            return False
        if self._since:
            _skip(self._file, self._since)
            self._since = 0.0
        return True

    def _rest(self) -> Iterator[_Placed]:
        assert self._file is not None
        for piece in pieces(self._file, _NEAR):
            whole, newline, self._half = (self._half + piece).rpartition(b"\n")
            text = whole + newline
            if text and self._sieve is not None:
                text = self._sieve(text)
            yield from map(self._placed, text.split(b"\n")[:-1])
            if len(self._half) >= _LONGEST:
                yield from self.last()

    def _replaced(self) -> bool:
        assert self._file is not None
        try:
            there = self._path.stat()
        except FileNotFoundError:
            return False
        here = os.fstat(self._file.fileno())
        return not os.path.samestat(here, there) or there.st_size < self._file.tell()

    def _placed(self, raw: bytes) -> _Placed:
        ts = _time_of(raw)
        self._at = ts or self._at
        return _Placed(self._at, LogLine(self._service, raw.decode(errors="replace").rstrip("\r\n"), ts))


def pieces(file: BinaryIO, size: int) -> Iterator[bytes]:
    """The rest of a log, `size` bytes at a time, without the holes where a supervisor thinned it out."""
    while piece := file.read(size):
        if text := piece.replace(b"\0", b""):
            yield text
        else:
            _to_data(file, file.tell())


def _to_data(file: BinaryIO, place: int) -> None:
    """Go to this place, or to the end of the hole that is there."""
    try:
        file.seek(place, os.SEEK_DATA)
    except OSError:  # no data comes any more, or this file system has no holes
        file.seek(place)


def _time_of(line: bytes) -> float:
    """When an event was logged, 0 for any other line. Nodes write the time first, so most lines need not be decoded."""
    first = _STAMPED.match(line)
    if first is not None:
        return float(first[1])
    event = votelog.decode(line)
    return float(event["ts"]) if event is not None else 0.0


def _skip(file: BinaryIO, since: float) -> None:
    """Seek to shortly before that time by bisection: the log may be hours long and only the last minute wanted."""
    low, high = 0, os.fstat(file.fileno()).st_size
    while high - low > _NEAR:
        middle = (low + high) // 2
        _to_data(file, middle)
        file.readline(_LONGEST)  # the rest of a line
        ts = next(filter(None, (_time_of(file.readline(_LONGEST)) for _ in range(_WORDY))), math.inf)
        low, high = (middle, high) if ts < since else (low, middle)
    file.seek(low)
    if low:
        file.readline(_LONGEST)


def end_of(path: Path, count: int) -> list[str]:
    """The last lines of a file, read from its end; none if there is no file."""
    pieces: list[bytes] = []
    try:
        with path.open("rb") as file:
            left, feeds = file.seek(0, os.SEEK_END), 0
            while left > 0 and feeds <= count:
                size = min(left, _NEAR)
                left = file.seek(left - size)
                pieces.append(file.read(size))
                feeds += pieces[-1].count(b"\n")
    except FileNotFoundError:
        return []
    lines = b"".join(reversed(pieces)).decode(errors="replace").removesuffix("\n").split("\n")
    return lines[-count:] if pieces and count > 0 else []


def read(
    paths: Mapping[str, Path], since: float | None, running: Callable[[], bool] | None, sieve: Sieve | None = None
) -> Iterator[LogLine]:
    """The lines of these files (service -> path) from `since` (Unix seconds) on.

    With `running`, new lines follow until that returns False and everything has been read.
    """
    start = since or 0.0
    tails = [LogTail(service, path, start, sieve) for service, path in paths.items()]
    try:
        yield from _after(start, heapq.merge(*(tail.read() for tail in tails), key=_BY_TIME))
        if running is not None:
            yield from _follow(tails, start, running)
        yield from _after(start, heapq.merge(*(tail.last() for tail in tails), key=_BY_TIME))
    finally:
        for tail in tails:
            tail.close()


def _follow(tails: list[LogTail], start: float, running: Callable[[], bool]) -> Iterator[LogLine]:
    is_running = True
    while is_running:
        is_running = running()  # before the files are read, which then contain all that an ended service wrote
        for _ in ticks(_LIVENESS if is_running else 0, _POLL):
            news = sorted((placed for tail in tails for placed in tail.read()), key=_BY_TIME)
            yield from (placed.line for placed in news if placed.line.ts >= start or not placed.line.ts)


def _after(start: float, lines: Iterable[_Placed]) -> Iterator[LogLine]:
    return (placed.line for placed in lines if placed.at >= start)
