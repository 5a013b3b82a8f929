"""A program that records when local nodes print their lines: `time_recorder.py DIRECTORY PID:SERVICE ...`.

The nodes write to their logs themselves, so no output depends on this process. Beside each `SERVICE.log`, it appends lines of
`SIZE TIME` to `SERVICE.times`: the log had that many bytes at that Unix time. It ends with the last of the processes.

It may get the processor only after several nodes have answered each other. So the order does not come from the clock, but from
Linux's inotify, which reports each write. Other systems tell only when a log was last changed, and are asked often.

It is run by its path and imports only the standard library, so that it starts sooner than the nodes do.
"""

import contextlib
import os
import re
import select
import struct
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

_IDLE_SECONDS = 0.5  # between two checks whether the nodes still run
_POLL_SECONDS = 0.005  # between two looks at the logs, without inotify
_PAUSE_SECONDS = 0.0005  # the same with it, so that a node that prints all the time does not keep this process busy
_MAX_ATTEMPTS = 10  # to measure all logs while no node writes
_MAX_READ_BYTES = 1 << 20  # what a log has gained beyond this gets the time of its last write
_IN_MODIFY = 2
_EVENT = struct.Struct("iIII")  # struct inotify_event, whose last field is the length of the name that follows
_PIECE = re.compile(rb"[^\n]+|\n")


def divide_among_writes(text: bytes, count: int) -> Iterator[int]:
    """Yield how many bytes of a text were there after each of `count` writes, whose sizes inotify does not report.

    That is exact if each write was a line, or if each line and its end were two writes, as with Python's `print`.
    """
    ends = [0, *(piece.end() for piece in _PIECE.finditer(text))]
    for number in range(1, count + 1):
        yield ends[number * (len(ends) - 1) // count]


class _Log:
    """A node's log, whose first `size` bytes have their times. Its methods raise OSError."""

    def __init__(self, stem: str) -> None:
        self.handle = os.open(f"{stem}.log", os.O_RDONLY)
        self._times = os.open(f"{stem}.times", os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o666)
        length = os.fstat(self._times).st_size
        records, _, cut_off = os.pread(self._times, 100, max(0, length - 100)).rpartition(b"\n")
        os.ftruncate(self._times, length - len(cut_off))
        self.size = int(records.split()[-2]) if records else 0

    def list_sizes(self, size: int, write_count: int) -> list[int]:
        """Return the size of the log after each of the writes that have brought it to `size`."""
        if size < self.size:  # a script that prints with `> /dev/stderr` empties its log
            os.ftruncate(self._times, 0)
            self.size = 0
        text = os.pread(self.handle, min(size - self.size, _MAX_READ_BYTES), self.size)
        sizes = [self.size + length for length in divide_among_writes(text, write_count)]
        return [*sizes[:-1], size]

    def record(self, size: int, microseconds: int) -> None:
        """Record that the log had this size at a Unix time."""
        if size > self.size:
            os.write(self._times, b"%d %d.%06d\n" % (size, *divmod(microseconds, 1_000_000)))
            self.size = size


class TimeRecorder:
    """Records the times for the logs of these services. Its methods raise OSError."""

    def __init__(self, directory: str, services: Iterable[str]) -> None:
        self._logs = {f"{service}.log": _Log(f"{directory}/{service}") for service in services}
        self._last_time = 0
        # inotify merges equal events that follow each other. Those of a file and of its directory alternate, so none is lost.
        self._events = _watch_writes([directory, *(f"{directory}/{name}" for name in self._logs)])

    def wait_for_write(self) -> None:
        """Return when a log may have grown."""
        if self._events is None:
            time.sleep(_POLL_SECONDS)
        else:
            time.sleep(_PAUSE_SECONDS)
            select.select([self._events], [], [], _IDLE_SECONDS)

    def record_new_lines(self) -> None:
        """Record what was printed since the last call, with times that rise in the order of the writes."""
        writes = self._read_writes()
        for _ in range(_MAX_ATTEMPTS):
            statuses = {name: os.fstat(log.handle) for name, log in self._logs.items()}
            if not (later_writes := self._read_writes()):
                break
            writes += later_writes
        unreported = [name for name, log in self._logs.items() if statuses[name].st_size != log.size and name not in writes]
        writes += sorted(unreported, key=lambda name: statuses[name].st_mtime_ns)
        counts = Counter(writes)
        sizes = {name: iter(self._logs[name].list_sizes(statuses[name].st_size, counts[name])) for name in counts}
        now = time.time_ns() // 1000
        for name, following in zip(writes, [*writes[1:], None], strict=False):
            size = next(sizes[name])
            if name != following:
                self._last_time = max(self._last_time + 1, now)
                self._logs[name].record(size, self._last_time)

    def _read_writes(self) -> list[str]:
        """Return the name of a log for each write since the last call, in their order."""
        names = []
        with contextlib.suppress(BlockingIOError):  # there was none
            data = b"" if self._events is None else os.read(self._events, _MAX_READ_BYTES)
            end = 0
            while end < len(data):
                start = end + _EVENT.size
                end = start + _EVENT.unpack_from(data, end)[-1]
                names.append(os.fsdecode(data[start:end].rstrip(b"\0")))
        return [name for name in names if name in self._logs]


def _watch_writes(paths: Sequence[str]) -> int | None:
    """Return a descriptor on which inotify reports writes; None without it, or if this user may have no more of them."""
    with contextlib.suppress(ImportError, AttributeError):
        import ctypes  # here, since a Python may be built without it

        libc = ctypes.CDLL(None)
        handle: int = libc.inotify_init1(os.O_NONBLOCK)
        if handle >= 0 and all(libc.inotify_add_watch(handle, os.fsencode(path), _IN_MODIFY) >= 0 for path in paths):
            return handle
    return None


def _is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError, PermissionError:  # the latter: the pid now belongs to another user
        return False
    return True


def main(directory: str, *nodes: str) -> None:
    """Record the times until all nodes have ended."""
    services = {int(pid): service for pid, _, service in (node.partition(":") for node in nodes)}
    recorder = TimeRecorder(directory, services.values())
    while any(map(_is_running, services)):
        recorder.record_new_lines()
        recorder.wait_for_write()
    recorder.record_new_lines()


if __name__ == "__main__":
    main(*sys.argv[1:])
