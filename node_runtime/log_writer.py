"""Writes the vote log to a file descriptor without ever blocking the node (invariant 70)."""

import os
import select
import stat
import threading
import time
from contextlib import suppress
from queue import SimpleQueue

MAX_BUFFERED = 8 * 1024 * 1024
RETRY_SECONDS = 0.5
CLOSE_TIMEOUT_SECONDS = 2.0


class LogWriter:
    """Writes directly if that does not block, and otherwise through a bounded buffer and a background thread.

    Only a thread is safe for every kind of output: a full pipe blocks its writer, and making the pipe non-blocking would affect
    all processes that share it. After an error, such as a full disk or a closed pipe, the thread keeps retrying, and data that
    does not fit into the buffer is rejected.

    The direct write exists because waking the thread costs more than the write itself.
    """

    def __init__(self, descriptor: int, max_buffered: int = MAX_BUFFERED, retry_seconds: float = RETRY_SECONDS) -> None:
        self._descriptor = descriptor
        self._max_buffered = max_buffered
        self._retry_seconds = retry_seconds
        self._chunks: SimpleQueue[bytes] = SimpleQueue()
        self._direct_descriptor = _open_nonblocking(descriptor)
        self._accepted = 0  # bytes accepted for the thread so far; only the caller's thread changes it
        self._written = 0  # bytes written so far; only the writing thread changes it
        threading.Thread(target=self._run, name="log writer", daemon=True).start()

    @property
    def buffered(self) -> int:
        """The number of bytes that were accepted but are not written yet."""
        return self._accepted - self._written

    def write(self, data: bytes) -> bool:
        """Write or buffer complete lines. If the buffer is full, write nothing and return False."""
        if self._direct_descriptor >= 0 and not self.buffered:
            with suppress(OSError):  # the output is full or broken: leave the data to the thread
                data = data[os.write(self._direct_descriptor, data) :]
            if not data:
                return True
        if self.buffered and self.buffered + len(data) > self._max_buffered:
            return False
        self._accepted += len(data)
        self._chunks.put(data)
        return True

    def close(self, timeout: float = CLOSE_TIMEOUT_SECONDS) -> None:
        """Wait until everything is written. Give up after `timeout` seconds without progress."""
        written = self._written
        deadline = time.monotonic() + timeout
        while self.buffered and time.monotonic() < deadline:
            time.sleep(0.001)
            if self._written != written:
                written = self._written
                deadline = time.monotonic() + timeout
        if self._direct_descriptor not in (-1, self._descriptor):
            os.close(self._direct_descriptor)
        self._direct_descriptor = -1

    def _run(self) -> None:
        while True:
            remaining = memoryview(self._chunks.get())
            while remaining:
                try:
                    count = os.write(self._descriptor, remaining)
                except BlockingIOError:  # another process that shares the descriptor has made it non-blocking
                    select.select([], [self._descriptor], [], self._retry_seconds)
                    continue
                except OSError:
                    time.sleep(self._retry_seconds)
                    continue
                self._written += count
                remaining = remaining[count:]


def _open_nonblocking(descriptor: int) -> int:
    """Return a descriptor for the same output that never waits for a reader, or -1 if there is none.

    A pipe is opened a second time, so that the new descriptor can be non-blocking without affecting the original.
    """
    with suppress(OSError):
        mode = os.fstat(descriptor).st_mode
        if stat.S_ISREG(mode):
            return descriptor
        if stat.S_ISFIFO(mode):
            return os.open(f"/proc/self/fd/{descriptor}", os.O_WRONLY | os.O_NONBLOCK)
    return -1
