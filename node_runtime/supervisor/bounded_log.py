"""Limits the disk usage of a log that another process appends to, by replacing old lines with a hole in the file.

No byte moves, so a reader can continue from the offset that it has reached. The lines that record which nodes existed are kept
(`_KEPT_EVENTS`). A `thinned` event marks each range of dropped lines (docs/reference/vote-log.md).
"""

import errno
import os
import re
import sys
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO
lazy import ctypes

from node_runtime.errors import ConfigError
from node_runtime.platform import RESOURCE_ERRORS, find_hole, seek_data
from node_runtime.protocol import votelog

LOG_BYTES = 256 * 1024 * 1024
CHECK_SECONDS = 1.0  # between two checks of the size of a log

_KEPT_EVENTS = (b'"event":"start"', b'"event":"members"', b'"event":"thinned"')
_ROUND = re.compile(rb'"round":(\d+)')
_MIN_HOLE = 64 * 1024  # bytes; a shorter range is not worth a hole
_KEEP_SIZE = 1  # FALLOC_FL_KEEP_SIZE of fallocate(2)
_PUNCH_HOLE = 2  # FALLOC_FL_PUNCH_HOLE


class BoundedLog:
    """The log at `path`, which may use `max_bytes` of disk space. `thinned` is the offset at which its last hole ends."""

    def __init__(self, path: Path, max_bytes: int) -> None:
        self._path = path
        self._max_bytes = max_bytes
        self.thinned = _find_last_hole_end(path)

    def thin(self) -> None:
        """If the log is over its limit, drop old lines until it uses half of the limit.

        Raises: OSError, also if the file system does not support holes.
        """
        if not self._path.exists():
            return
        with self._path.open("rb+") as stream:
            file_stat = os.fstat(stream.fileno())
            if file_stat.st_blocks * 512 <= self._max_bytes:
                return
            stream.seek(max(self.thinned, file_stat.st_size - self._max_bytes // 2))
            stream.readline()  # the rest of a line
            end = stream.tell()
            stream.seek(self.thinned)
            gap = _Gap(self.thinned)
            for line in iter(stream.readline, b""):
                if any(event in line for event in _KEPT_EVENTS):
                    gap.drop(stream)
                    gap = _Gap(gap.end + len(line))
                else:
                    gap.add(line)
                if gap.end >= end:
                    break
            gap.drop(stream)
            self.thinned = end if gap.is_worth_a_hole else gap.start  # a small gap is dropped with the next one


def read_log_limit(env: Mapping[str, str]) -> int:
    """Return how much disk space a log may use.

    Raises: ConfigError.
    """
    setting = env.get("LOG_BYTES") or str(LOG_BYTES)
    if not setting.isdecimal() or int(setting) < 2 * _MIN_HOLE:
        raise ConfigError("LOG_BYTES", setting, f"at least {2 * _MIN_HOLE} bytes")
    return int(setting)


def bound_logs_in_background(env: Mapping[str, str]) -> None:
    """Keep the logs that match LOG_PATTERN in LOG_DIR within LOG_BYTES each. The local engine sets the first two.

    Raises: ConfigError.
    """
    if env.get("LOG_DIR") and env.get("LOG_PATTERN"):
        arguments = (Path(env["LOG_DIR"]), env["LOG_PATTERN"], read_log_limit(env))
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
            if error.errno not in RESOURCE_ERRORS:
                sys.stderr.write(f"votesync: cannot limit the size of this log: {error}\n")
                return


class _Gap:
    """A run of consecutive lines to be dropped, from offset `start` to `end`."""

    def __init__(self, start: int) -> None:
        self.start = start
        self.end = start
        self._count = 0  # events
        self._round = 0  # the highest round that they mention
        self._last_event = b""

    def add(self, line: bytes) -> None:
        """Extend the gap by the next line."""
        self.end += len(line)
        if line.startswith(b'{"ts"'):
            self._last_event = line
            self._count += 1
        if match := _ROUND.search(line):
            self._round = max(self._round, int(match[1]))

    @property
    def is_worth_a_hole(self) -> bool:
        """Whether the gap is large enough to be dropped."""
        return self.end - self.start >= _MIN_HOLE

    def drop(self, stream: BinaryIO) -> None:
        """Replace the lines with a hole that ends in a `thinned` event."""
        if not self.is_worth_a_hole:
            return
        trailer = b"\n"  # ends the line for a reader that had read only part of it
        last = votelog.decode(self._last_event)
        if last is not None:
            header = {name: last[name] for name in ("ts", "mono", "node", "event", "term") if name in last}
            trailer += votelog.encode(header | {"event": "thinned", "count": self._count, "last": self._round})
        punch_hole(stream.fileno(), self.start, self.end - self.start)
        os.pwrite(stream.fileno(), trailer, self.end - len(trailer))


def _find_last_hole_end(path: Path) -> int:
    """Return the end of the last hole that is followed by data, or 0 if there is none."""
    end = 0
    if path.exists():
        with path.open("rb") as stream:
            size = os.fstat(stream.fileno()).st_size
            while size and (hole := find_hole(stream, end)) is not None and hole < size:
                end = seek_data(stream, hole)
                if end == hole:
                    break
    return end


def punch_hole(handle: int, start: int, size: int) -> None:
    """Free a range of a file, which then reads as zeros. Python has no function for this.

    Raises: OSError.
    """
    if sys.platform != "linux":
        raise OSError(errno.ENOTSUP, "only Linux can free the beginning of a file")
    libc = ctypes.CDLL(None, use_errno=True)
    fallocate = getattr(libc, "fallocate64", None) or libc.fallocate
    if fallocate(handle, _KEEP_SIZE | _PUNCH_HOLE, ctypes.c_longlong(start), ctypes.c_longlong(size)):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
