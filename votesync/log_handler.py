"""`LogHandler`: a handler for Python's `logging` that writes the records of many processes to the shared file."""

from __future__ import annotations

import logging
import math
import threading
import time
import weakref
from collections.abc import Callable
from functools import partial

from node_runtime.client.calls import Append, Call, Closed
from node_runtime.client.places import Where
from node_runtime.client.real_time import monotonic
from node_runtime.client.sockets import try_pause
from node_runtime.client.writer import LOGGER, LogSettings
from node_runtime.protocol.formatting import plural
from votesync.blocking import BlockingDriver, PerProcess
from votesync.drain import INTERRUPTED
from votesync.exit_hooks import exit_hooks
from votesync.records import to_single_line
from votesync.reports import ClusterHandler, report_loss, reporting_threads, write_to_stderr
from votesync.settings import HistoryOption, create_settings

__all__ = ["CAPACITY", "LogHandler", "to_single_line"]

CAPACITY = 10_000  # the default limit on records that wait for the cluster
DROP_REPORT_INTERVAL_S = 10.0
PATIENCE_S = 3.0  # a cluster that has acknowledged nothing for this long counts as down


class _RecordQueue(BlockingDriver):
    """The records of one handler in one process.

    It takes no lock, because a signal handler may log in the middle of any method.
    """

    def __init__(self, settings: LogSettings, capacity: int) -> None:
        super().__init__(settings)
        self._capacity = capacity
        self._queued = 0
        self._overflowed = 0
        self._written = 0
        self._failed = 0
        self._progress_at = 0.0  # when a record was last written, or added to an empty queue
        self._announced = 0  # dropped records that a line in the file mentions, or will
        self._reported = (0, 0)  # the counters at the last warning on stderr
        self._reported_drops = 0
        self._report_drops_at = 0.0
        self._unsent: list[str] = []  # not sent before the handler was closed
        self._last_error = ""  # why the latest record was dropped, unless the queue was full

    @property
    def dropped(self) -> int:
        """How many records were dropped."""
        return self._overflowed + self._failed

    @property
    def _waiting(self) -> int:
        return self._queued - self._written - self._failed

    @property
    def has_messages(self) -> bool:
        """Whether records wait, or were dropped and neither the file nor the latest report mentions them."""
        return self.writer.is_busy or (self.dropped > self._announced and self._reported != (self._queued, self._overflowed))

    def put(self, text: str) -> None:
        """Queue a record. If the queue is full, wait for room, or count the record as dropped if the cluster is down."""
        exit_hooks.cover_forked_child()
        has_worker = True
        while self._unsent:
            has_worker = self._submit_text(self._unsent.pop(0), self._record_done)
        if not self._waiting:
            self._progress_at = monotonic()
        if self._waiting >= self._capacity and not self._wait_for_room():
            self._overflowed += 1
            self._last_error = ""
        else:
            self._queued += 1
            has_worker = self._submit_text(text, self._record_done)
        self._report_drops(write_to_stderr)  # the worker cannot, if the process has no descriptor left for it
        if not has_worker:
            self.finish()

    def finish(self) -> None:
        """Wait for the records, and report on stderr those that the file neither has nor mentions."""
        reason: str | None = INTERRUPTED
        try:
            reason = self._drain_records()
        finally:
            self._report(reason)
            super().finish()

    def _wait_for_room(self) -> bool:
        """Wait until the queue has room. Return False if the cluster is down, or if this thread cannot wait."""
        while self._waiting >= self._capacity:
            if not self._waiting or self._is_cluster_down() or self.is_interrupted or not try_pause():
                return False
        return True

    def _is_cluster_down(self) -> bool:
        session = self.writer.session
        if monotonic() >= self._progress_at + PATIENCE_S or session.refusal is not None:
            return True
        if not session.name:
            return self.writer.search_error is not None
        return not session.is_ready and session.failover.failures >= len(session.failover.nodes) > 0

    def _step(self, call: Call | None = None) -> float:
        seconds = super()._step(call)
        # For the drops that no record follows. In another thread, because stderr may lead to `logging`, which may wait here.
        self._report_drops(lambda text: self.callbacks.put(partial(write_to_stderr, text)))
        return seconds

    def _report_drops(self, write: Callable[[str], None]) -> None:
        """Say that records were dropped, and why: at the first drop, and then once in `DROP_REPORT_INTERVAL_S` at most."""
        knows_cause = self._last_error or self.writer.session.name or self.writer.search_error
        if self.dropped == self._reported_drops or not knows_cause or monotonic() < self._report_drops_at:
            return
        self._reported_drops = self.dropped
        self._report_drops_at = monotonic() + DROP_REPORT_INTERVAL_S
        cause = self._last_error or f"the queue is full: {self.writer.explain_delay()}."
        write(f"dropped {plural(self.dropped, 'log record')} so far: {cause}")

    def _drain_records(self) -> str | None:
        reason = None
        if self.writer.is_busy:
            reason = self.drain()
        if reason is None and self.writer.is_busy and self.dropped:
            reason = self.drain()  # the line about dropped records was queued during the first one
        return reason

    def _report(self, reason: str | None) -> None:
        lost = self.dropped - self._announced
        if reason is not None:
            lost += self._waiting
        if lost and self._reported != (self._queued, self._overflowed):
            self._reported = (self._queued, self._overflowed)
            report_loss(lost, "log record", reason or self._last_error or "the handler's capacity was exceeded.")

    def _submit_text(self, text: str, on_done: Callable[[Call], None]) -> bool:
        call = Append([text], time.time_ns() // 1000, math.inf)
        call.on_done = on_done
        return self.submit(call)

    def _record_done(self, call: Call) -> None:
        if call.error is None:
            missing = self.dropped - self._announced
            if missing:
                self._announced += missing
                self._submit_text(f"votesync: {missing} log records were dropped here", partial(self._notice_done, missing))
            self._progress_at = monotonic()
            self._written += 1
        elif isinstance(call.error, Closed) and not call.messages[0].seq:
            self._unsent.append(call.messages[0].text)
        else:
            self._last_error = f"{call.error}."
            self._failed += 1

    def _notice_done(self, missing: int, call: Call) -> None:
        if call.error is not None:
            self._announced -= missing


class LogHandler(ClusterHandler):
    """Writes log records to the shared file. The records of one process keep their order.

    A background thread sends the records, so logging does not wait for the cluster. It does wait in uWSGI's master process and
    in subinterpreters, where such a thread is unsafe.
    Each record becomes one line: line ends and other control characters are escaped, as in a string literal of Python.

    Args:
        where: The cluster, as for `votesync.open`.
        level: The lowest level of the records to write.
        capacity: How many records may be queued. A further one waits for room, unless the cluster is down. Then it is dropped
            and counted in `dropped`, and lines on stderr and in the file say how many.
        session: The writer's name in the file, as for `votesync.open`.
        history: Whether or where to record what is sent, as for `votesync.open`.

    Raises:
        ValueError: The session name is invalid.
    """

    def __init__(
        self,
        where: Where = None,
        *,
        level: int = logging.NOTSET,
        capacity: int = CAPACITY,
        session: str | None = None,
        history: HistoryOption = True,
    ) -> None:
        self._settings = create_settings(where, session, history)
        self._capacity = capacity
        self._queues: PerProcess[_RecordQueue] = PerProcess()
        self._dropped_offset = 0
        super().__init__(level)
        exit_hooks.cover_forks_of(self)

    @property
    def dropped(self) -> int:
        """How many records this process has dropped."""
        queue = self._queues.get()
        return self._dropped_offset + (0 if queue is None else queue.dropped)

    @dropped.setter
    def dropped(self, count: int) -> None:
        self._dropped_offset += count - self.dropped

    def handle(self, record: logging.LogRecord) -> bool:
        """Pass `record` to `emit`, unless a filter rejects it or this library has logged it. Return whether it was passed."""
        if record.name == LOGGER.name or threading.get_ident() in reporting_threads:
            return False
        return bool(super().handle(record))

    def emit(self, record: logging.LogRecord) -> None:
        """Format `record`, and queue it. As in every handler, an error goes to `handleError`."""
        try:
            queue = self._queues.get() or self._new_queue()
            queue.put(to_single_line(self.format(record)))
        except Exception:  # noqa: BLE001 - as every handler does: a wrong format must not end the program
            self.handleError(record)

    def _new_queue(self) -> _RecordQueue:
        queue = self._queues.create(partial(_RecordQueue, self._settings, self._capacity))
        finalizer = weakref.finalize(self, queue.close_soon)
        finalizer.atexit = False
        exit_hooks.add(queue, order=1)  # after the posts, whose callbacks may log
        return queue

    def flush(self) -> None:
        """Wait until the records are in the file, for eight seconds at most; then say on stderr how many are not."""
        queue = self._queues.get()
        if queue is not None:
            queue.finish()

    def close(self) -> None:
        """Write the remaining records, and end the session.

        A later record begins a new one: `logging.config` closes all handlers, even those that it leaves attached.
        """
        queue = self._queues.get()
        if queue is not None:
            queue.finish()
            queue.close()
        super().close()
