"""Keeps a log that another process appends to within bounds, without moving a byte: old lines become a hole in the file.

Whoever has read up to some byte can go on from there. Lines that tell which nodes there were stay (`_KEPT`); the event
`thinned` stands where others were (docs/VOTELOG.md).
"""

from __future__ import annotations

import errno
import os
import re
import sys
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from node_runtime.errors import ConfigError
from node_runtime.platform import SHORTAGES
from node_runtime.protocol import votelog

LOG_BYTES = 256 * 1024 * 1024
CHECK_SECONDS = 1.0  # between two checks of the size of a log

_KEPT = (b'"event":"start"', b'"event":"members"', b'"event":"thinned"')
_ROUND = re.compile(rb'"round":(\d+)')
_LEAST = 64 * 1024  # bytes: a shorter stretch is not worth a hole
_KEEP_SIZE, _PUNCH_HOLE = 1, 2  # of fallocate(2)


class BoundedLog:
    """The log at `path`, which may take `most` bytes of the disk. `thinned` is the end of its last hole."""

    def __init__(self, path: Path, most: int) -> None:
        self._path = path
        self._most = most
        self.thinned = _last_hole(path)

    def thin(self) -> None:
        """If it takes too much room, drop old lines until it takes half of that.

        Raises: OSError, also where the file system has no holes.
        """
        if not self._path.exists():
            return
        with self._path.open("rb+") as stream:
            about = os.fstat(stream.fileno())
            if about.st_blocks * 512 <= self._most:
                return
            stream.seek(max(self.thinned, about.st_size - self._most // 2))
            stream.readline()  # the rest of a line
            end = stream.tell()
            stream.seek(self.thinned)
            gap = _Gap(self.thinned)
            for line in iter(stream.readline, b""):
                if any(word in line for word in _KEPT):
                    gap.drop(stream)
                    gap = _Gap(gap.end + len(line))
                else:
                    gap.add(line)
                if gap.end >= end:
                    break
            gap.drop(stream)
            self.thinned = end if gap.is_worth_a_hole else gap.start  # else its lines go with the next ones


def log_bytes(env: Mapping[str, str]) -> int:
    """Return how much of the disk a log may take.

    Raises: ConfigError.
    """
    setting = env.get("LOG_BYTES") or str(LOG_BYTES)
    if not setting.isdecimal() or int(setting) < 2 * _LEAST:
        raise ConfigError("LOG_BYTES", setting, f"at least {2 * _LEAST} bytes")
    return int(setting)


def bound_logs_in_background(env: Mapping[str, str]) -> None:
    """Keep the logs that match LOG_PATTERN in LOG_DIR within LOG_BYTES each. The local engine sets the first two.

    Raises: ConfigError.
    """
    if env.get("LOG_DIR") and env.get("LOG_PATTERN"):
        arguments = (Path(env["LOG_DIR"]), env["LOG_PATTERN"], log_bytes(env))
        threading.Thread(target=_bound_logs, args=arguments, name="log limit", daemon=True).start()


def _bound_logs(directory: Path, pattern: str, limit: int) -> None:
    logs: dict[tuple[Path, int], BoundedLog] = {}  # by inode too, since a service that is created again gets a new log
    while True:
        time.sleep(CHECK_SECONDS)
        try:
            for path in directory.glob(pattern):
                key = path, path.stat().st_ino
                if key not in logs:
                    logs[key] = BoundedLog(path, limit)
                logs[key].thin()
        except FileNotFoundError:
            continue  # its service was removed just now
        except OSError as error:
            if error.errno not in SHORTAGES:
                sys.stderr.write(f"votesync: cannot limit the size of this log: {error}\n")
                return


class _Gap:
    """Lines that follow each other and are to be dropped, from byte `start` to `end`."""

    def __init__(self, start: int) -> None:
        self.start = self.end = start
        self._count = self._round = 0
        self._event = b""

    def add(self, line: bytes) -> None:
        """The next line."""
        self.end += len(line)
        if line.startswith(b'{"ts"'):
            self._event = line
            self._count += 1
        if match := _ROUND.search(line):
            self._round = max(self._round, int(match[1]))

    @property
    def is_worth_a_hole(self) -> bool:
        """Whether it has enough bytes to be dropped."""
        return self.end - self.start >= _LEAST

    def drop(self, stream: BinaryIO) -> None:
        """Make a hole of them, and say at its end what was there."""
        if not self.is_worth_a_hole:
            return
        note = b"\n"  # whoever has read half a line of it ends that line here
        last = votelog.decode(self._event)
        if last is not None:
            about = {name: last[name] for name in ("ts", "mono", "node", "event", "term") if name in last}
            note += votelog.encode(about | {"event": "thinned", "count": self._count, "last": self._round})
        punch_hole(stream.fileno(), self.start, self.end - self.start)
        os.pwrite(stream.fileno(), note, self.end - len(note))


def next_data(stream: BinaryIO, start: int) -> int:
    """Go to byte `start` of a file, or to the end of the hole that is there; a hole up to the file's end is read as zeros."""
    try:
        return stream.seek(start, os.SEEK_DATA)
    except OSError as error:
        if error.errno not in (errno.ENXIO, errno.EINVAL):
            raise
        return stream.seek(start)


def _last_hole(path: Path) -> int:
    """Where the last hole ends that has data behind it; 0 if there is none."""
    end = 0
    if path.exists():
        with path.open("rb") as stream:
            size = os.fstat(stream.fileno()).st_size
            while size and (hole := stream.seek(end, os.SEEK_HOLE)) < size:
                end = next_data(stream, hole)
                if end == hole:
                    break
    return end


def punch_hole(handle: int, start: int, size: int) -> None:
    """Give these bytes back to the disk; from then on they are zeros. Python has no function for that.

    Raises: OSError.
    """
    if sys.platform != "linux":
        raise OSError(errno.ENOTSUP, "only Linux can free the beginning of a file")
    import ctypes  # here, since it would slow down the start of every node

    libc = ctypes.CDLL(None, use_errno=True)
    fallocate = getattr(libc, "fallocate64", None) or libc.fallocate
    if fallocate(handle, _KEEP_SIZE | _PUNCH_HOLE, ctypes.c_longlong(start), ctypes.c_longlong(size)):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
