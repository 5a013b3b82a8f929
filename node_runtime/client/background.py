"""Threads for the client library, which exist only while they have work.

These threads must import nothing: a process that is forked meanwhile would keep a half-imported module.
"""

import _thread
import contextlib
import encodings.ascii
import encodings.idna  # noqa: F401 - a name lookup would import it in a thread
import logging
import os
import queue
import sys
import threading
from collections.abc import Callable, Iterator

from node_runtime.client.stored_errors import drop_frames

# How long a closing log or an exiting program waits for its posts and its last log records. `docker stop` kills the program
# after ten seconds, and the report of a loss has to come before that.
EXIT_TIMEOUT_S = 8.0
IDLE_S = 1.0  # a thread without work ends after this long
JOB_POLL_S = 0.01  # how often a driver checks whether a `Job` is done

# OpenSSL has locks of its own, which a forked process would never get back. So a fork waits until no thread is inside it.
OPENSSL_LOCK = _thread.RLock()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=OPENSSL_LOCK.acquire, after_in_parent=OPENSSL_LOCK.release, after_in_child=OPENSSL_LOCK.release)

_busy_threads: list[tuple[int, int]] = []  # the process and the thread: a forked process uses its parent's thread ids again


@contextlib.contextmanager
def mark_thread_as_busy() -> Iterator[None]:
    """Note that messages depend on this thread. A finalizer or signal handler that logs in it must not wait for its record."""
    key = (os.getpid(), threading.get_ident())
    _busy_threads.append(key)
    try:
        yield
    finally:
        _busy_threads.remove(key)


def is_thread_busy() -> bool:
    """Return whether the caller runs inside `mark_thread_as_busy`."""
    return (os.getpid(), threading.get_ident()) in _busy_threads


def start_thread(target: Callable[[], None]) -> bool:
    """Start a thread that does not keep the program from ending; return False if this process cannot have one now.

    `threading.Thread.start` would wait for the thread. Under gevent, that fails in a signal handler, and elsewhere lets other
    greenlets run while the caller holds the lock of a log handler.
    """
    # An isolated subinterpreter allows no daemon threads. It is freed without waiting for them, which crashes the process.
    if sys.is_finalizing() or _is_uwsgi_master() or not _thread.daemon_threads_allowed():
        return False
    try:
        _thread.start_new_thread(target, ())
    except RuntimeError:  # Python starts no thread while the program ends
        return False
    return True


def _is_uwsgi_master() -> bool:
    """Return True in uWSGI's master, which forks without telling Python. A thread waiting for the GIL hangs the child."""
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id"):
        return False
    return bool(uwsgi.worker_id() == 0 and uwsgi.mule_id() == 0)


class Job[T]:
    """Calls a function that has no timeout, such as a name lookup, in a thread, or directly if none can be started."""

    def __init__(self, function: Callable[[], T]) -> None:
        self.is_done = False
        self.result: T | None = None
        self.error: Exception | None = None
        self._function = function
        if not start_thread(self._run):
            self._run()

    def _run(self) -> None:
        try:
            with mark_thread_as_busy():
                self.result = self._function()
        except Exception as error:  # noqa: BLE001 - the owner of the job handles it
            self.error = drop_frames(error)
        self.is_done = True


class Worker:
    """At most one thread, which calls `work` again for as long as `has_work` is true.

    `start` waits for no lock, so a signal handler may call it even if it has interrupted another `start`.
    """

    def __init__(self, start_thread: Callable[[Callable[[], None]], bool] = start_thread) -> None:
        self._start_thread = start_thread
        # Not a lock: after a KeyboardInterrupt, `start` has to know whether it was the one that made the claim.
        self._claim: dict[str, object] = {}

    def is_running(self) -> bool:
        """Return whether the thread runs, or is about to."""
        return bool(self._claim)

    def start(self, work: Callable[[], None], has_work: Callable[[], bool]) -> bool:
        """Make sure that the thread runs; return False if no thread can be started."""
        if self._claim:
            return True
        token = object()
        is_started = False
        try:
            with mark_thread_as_busy():
                is_started = not self._take(token) or self._start_thread(lambda: self.run(work, has_work, token))
        finally:
            if not is_started:
                self._release(token)
        return is_started

    def run(self, work: Callable[[], None], has_work: Callable[[], bool], token: object) -> None:
        """Do the work in the calling thread, unless another one does. `token` identifies this caller."""
        while self._take(token):
            try:
                work()
            finally:
                self._release(token)
            # Checked after the release: whoever added work before the release saw this thread running, and relies on it.
            if not has_work():
                return

    def _take(self, token: object) -> bool:
        return self._claim.setdefault("owner", token) is token

    def _release(self, token: object) -> None:
        if self._claim.get("owner") is token:
            self._claim.clear()


class Callbacks:
    """Runs the program's callbacks in order, in a separate thread, so that they may use the log and block."""

    def __init__(self) -> None:
        self._queue: queue.SimpleQueue[Callable[[], object]] = queue.SimpleQueue()
        self._worker = Worker()
        self._thread_id: int | None = None

    def put(self, callback: Callable[[], object]) -> None:
        """Queue a callback. If no thread can be started, `wait` calls it."""
        self._queue.put(callback)
        self._worker.start(self._call_until_idle, self._has_work)

    def wait(self, timeout: float) -> None:
        """Wait until the queued callbacks have returned, for `timeout` seconds at most."""
        if threading.get_ident() == self._thread_id or not (self._has_work() or self._worker.is_running()):
            return
        reached = threading.Event()
        self._queue.put(reached.set)
        if not self._worker.start(self._call_until_idle, self._has_work):
            self._worker.run(lambda: self._call_until_idle(0.0), self._has_work, reached)
        reached.wait(max(0.0, min(timeout, threading.TIMEOUT_MAX)))

    def _has_work(self) -> bool:
        return not self._queue.empty()

    def _call_until_idle(self, idle_s: float = IDLE_S) -> None:
        self._thread_id = threading.get_ident()
        with contextlib.suppress(queue.Empty):
            while True:
                _call_and_log_errors(self._queue.get(timeout=idle_s))
        self._thread_id = None


def _call_and_log_errors(callback: Callable[[], object]) -> None:
    try:
        callback()
    except BaseException:  # even `sys.exit` in one callback must not cancel all later ones
        logging.getLogger("votesync").exception("a callback failed")
