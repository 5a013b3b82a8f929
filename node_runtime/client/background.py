"""Threads for the client library, which exist only while they have work, and the hooks that run when a process ends.

These threads must import nothing: a process that is forked meanwhile would have half a module for ever.
"""

from __future__ import annotations

import atexit
import contextlib
import encodings.ascii
import encodings.idna  # noqa: F401 - a name lookup would import it in a thread
import logging
import os
import queue
import sys
import threading
import weakref
from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

T = TypeVar("T")

AT_EXIT = 10.0  # seconds that a program waits at its end for what it has posted, and for its last log records
IDLE_S = 1.0  # a thread without work ends after so long
JOB_POLL_S = 0.01  # how often a driver checks whether a `Job` is done


def start_thread(name: str, target: Callable[[], None]) -> bool:
    """Start a daemon thread; return False if this process cannot have one now."""
    if sys.is_finalizing() or _is_uwsgi_master():
        return False
    try:
        threading.Thread(target=target, name=name, daemon=True).start()
    except RuntimeError:  # Python 3.12 and later start no thread while the program ends
        return False
    return True


def _is_uwsgi_master() -> bool:
    """uWSGI forks without telling Python. If a thread waits for the GIL at that moment, the new worker hangs."""
    uwsgi = sys.modules.get("uwsgi")
    return hasattr(uwsgi, "worker_id") and uwsgi is not None and uwsgi.worker_id() == 0 and uwsgi.mule_id() == 0


class Job(Generic[T]):
    """Calls a function that has no timeout, such as a name lookup, in a thread; without threads, at once."""

    def __init__(self, function: Callable[[], T]) -> None:
        self.is_done = False
        self.result: T | None = None
        self.error: Exception | None = None
        self._function = function
        if not start_thread("votesync-lookup", self._run):
            self._run()

    def _run(self) -> None:
        try:
            self.result = self._function()
        except Exception as error:  # noqa: BLE001 - the owner of the job handles it
            self.error = error
        self.is_done = True


class Worker:
    """At most one thread, which calls `work` again for as long as `has_work` is true.

    `start` waits for no lock, so a signal handler may call it even if it has interrupted another `start`.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._running = threading.Lock()
        self.is_running = self._running.locked

    def start(self, work: Callable[[], None], has_work: Callable[[], bool]) -> bool:
        """Make sure that the thread runs; return False if there can be none."""
        return self.is_running() or start_thread(self._name, lambda: self.run(work, has_work))

    def run(self, work: Callable[[], None], has_work: Callable[[], bool]) -> None:
        """Do the work in the calling thread, unless another one does."""
        # `has_work` is asked after the release: whoever added work before that saw this thread running, and relies on it.
        while has_work() and self._running.acquire(blocking=False):
            try:
                work()
            finally:
                self._running.release()


class Callbacks:
    """Runs code of the program one call after the other, in a thread of its own, so that it may use the log and block."""

    def __init__(self) -> None:
        self._queue: queue.SimpleQueue[Callable[[], object]] = queue.SimpleQueue()
        self._worker = Worker("votesync-callbacks")
        self._thread_id: int | None = None

    def put(self, callback: Callable[[], object]) -> None:
        """Queue a callback. If there can be no thread, `wait` calls it."""
        self._queue.put(callback)
        self._worker.start(self._call_until_idle, self._has_work)

    def wait(self, timeout: float) -> None:
        """Wait until the queued callbacks have returned, for `timeout` seconds at most."""
        if threading.get_ident() == self._thread_id or not (self._has_work() or self._worker.is_running()):
            return
        reached = threading.Event()
        self._queue.put(reached.set)
        if not self._worker.start(self._call_until_idle, self._has_work):
            self._worker.run(lambda: self._call_until_idle(0.0), self._has_work)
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


class Unfinished(Protocol):
    """Something that may hold messages when its process ends."""

    def finish(self) -> None:
        """Wait for the messages, and report on stderr those that are left."""


class ExitHooks:
    """Finishes what was added in this process, in each of the ways in which a Python process ends in good order."""

    def __init__(self) -> None:
        self.have_run = False  # nothing waits for later messages
        self._added: weakref.WeakKeyDictionary[Unfinished, tuple[int, int]] = weakref.WeakKeyDictionary()
        atexit.register(self._run_last)
        # Workers of `multiprocessing` end without `atexit`, but they do run this hook.
        with contextlib.suppress(RuntimeError):  # the program is ending already
            threading._register_atexit(self._run)  # type: ignore[attr-defined]  # as `concurrent.futures` does

    def add(self, unfinished: Unfinished, order: int) -> None:
        """Finish this when the current process ends, the lowest `order` first."""
        self._added[unfinished] = (os.getpid(), order)
        # The pool processes of Celery end with `os._exit`, and announce that only with this signal.
        signal = getattr(sys.modules.get("celery.signals"), "worker_process_shutdown", None)
        if signal is not None:
            signal.connect(self._run, weak=False, dispatch_uid="votesync")

    def _run(self, **_: object) -> None:
        for unfinished, (pid, _order) in sorted(self._added.copy().items(), key=lambda item: item[1]):
            if pid == os.getpid():
                unfinished.finish()

    def _run_last(self) -> None:
        self._run()
        self.have_run = True


exit_hooks = ExitHooks()
