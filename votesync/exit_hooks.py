"""Lets each log and handler send its waiting messages when the process ends, or report that they may be lost.

Each object that holds messages adds itself to `exit_hooks`, which calls the object's `finish` method before the process ends.
A Python process ends in one of three ways:

1. The main process ends through `atexit`, where the hooks are registered. Its `os._exit` is left as it is.
2. A forked child ends with `os._exit`, which skips `atexit`. There, `os._exit` is replaced by a function that runs the hooks
   first.
3. SIGTERM or SIGHUP ends it. While messages wait, `stop_signals` defers these signals until it has run the hooks.

For example:

    log = votesync.open()   # `cover_forks_of`: from now on, a fork replaces `os._exit` in the child

    def work():
        log.post("done")    # `add`: the child gets a driver of its own, with one waiting message
        return 0

    if os.fork() == 0:
        os._exit(work())    # the replacement calls the driver's `finish`, and then the real `os._exit`

The last line looks up `os._exit` before it calls `work`, so the replacement has to be in place when `fork` returns. If the
child opens the first log itself, or was forked by C code, `cover_forked_child` replaces `os._exit` when the child queues its
first message.

The hooks may run several times, so `finish` reports each message only once. From their last run on, `have_run` tells the
drivers to wait for each further message themselves.
"""

from __future__ import annotations

import atexit
import contextlib
import math
import os
import sys
import threading
import traceback
import weakref
from collections.abc import Callable
from typing import Protocol

from node_runtime.client import background
from node_runtime.client.real_time import monotonic
from votesync.stop_signals import StopSignals

_FORKED_WITHOUT_EXEC = 0x40  # PF_FORKNOEXEC, among the flags of a process on Linux


class Finishable(Protocol):
    """Something that may hold messages when its process ends."""

    @property
    def has_messages(self) -> bool:
        """Whether `finish` would have something to wait for or to report."""

    def finish(self) -> None:
        """Wait for the acknowledgements of the messages, and report on stderr how many messages have none."""


class ExitHooks:
    """Calls `finish` on the objects that this process has added, after the threads of the process have ended."""

    def __init__(self) -> None:
        self._signals = StopSignals(self._has_messages, self._run)
        self._has_begun_last_run = False
        self._has_ended_last_run = False
        self._added: weakref.WeakKeyDictionary[Finishable, tuple[int, int]] = weakref.WeakKeyDictionary()
        self._main_pid = None if _is_child_that_skips_atexit() else os.getpid()  # every other process is a forked one
        # All logs and handlers. A closed one stays in this set, because its next message opens it again.
        self._logs: weakref.WeakSet[object] = weakref.WeakSet()
        atexit.register(_AtExit(self))
        if hasattr(os, "register_at_fork"):  # Windows cannot fork
            os.register_at_fork(after_in_child=self._cover_new_child)

    @property
    def have_run(self) -> bool:
        """Whether the last run of the hooks has begun. They do not wait for messages that are queued later."""
        return self._has_begun_last_run or self._signals.deadline != math.inf

    @property
    def will_run_soon(self) -> bool:
        """Whether the process is ending, and the hooks will run once more."""
        return not self.have_run and not threading.main_thread().is_alive()

    def choose_deadline(self) -> float:
        """Return when a wait for messages that begins now has to end. After a signal, all waits share one limit."""
        return min(monotonic() + background.EXIT_TIMEOUT_S, self._signals.deadline)

    def add(self, unfinished: Finishable, order: int) -> None:
        """Register an object whose `finish` is called when this process exits. Objects with a lower `order` finish first."""
        self._added[unfinished] = (os.getpid(), order)
        # Celery terminates a pool process as soon as the process has sent this signal.
        signal = getattr(sys.modules.get("celery.signals"), "worker_process_shutdown", None)
        if signal is not None:
            signal.connect(self._run, weak=False, dispatch_uid="votesync")

    def cover_forks_of(self, log: object) -> None:
        """Make every child that is forked from now on send its waiting messages before `os._exit`.

        This applies for as long as `log`, which is a log or a handler, exists.
        """
        self._logs.add(log)

    def cover_forked_child(self) -> None:
        """In a forked child, replace `os._exit` by a function that runs the hooks first. In the main process, do nothing.

        Call this method whenever a message is queued whose sender does not wait for the acknowledgement.
        """
        if os.getpid() != self._main_pid and not isinstance(os._exit, _ExitAfterHooks):
            os._exit = _ExitAfterHooks(os._exit)  # type: ignore[assignment]  # it returns only if the wrapped function does

    def defer_signals(self) -> None:
        """Make SIGTERM and SIGHUP wait for the hooks. Call this method after such a message is queued."""
        if not self._has_ended_last_run:
            self._signals.defer()

    def _cover_new_child(self) -> None:
        self._signals.release_in_child()
        if self._logs:
            self.cover_forked_child()

    def _list_added(self) -> list[Finishable]:
        """Return the objects of this process, in the order in which they finish."""
        added = [reference() for reference in self._added.keyrefs()]  # iterating fails if another thread adds one
        own = [unfinished for unfinished in added if unfinished is not None and self._added[unfinished][0] == os.getpid()]
        return sorted(own, key=self._added.__getitem__)

    def _has_messages(self) -> bool:
        return not self._has_ended_last_run and any(unfinished.has_messages for unfinished in self._list_added())

    def _run(self, **_: object) -> None:
        with contextlib.ExitStack() as stack:  # if Ctrl-C interrupts one `finish`, the other objects are still finished
            for unfinished in reversed(self._list_added()):
                stack.callback(unfinished.finish)

    def _run_last(self) -> None:
        self._has_begun_last_run = True  # set before the run, because daemon threads may post further messages during the run
        try:
            self._run()
        finally:
            self._has_ended_last_run = True
            self._signals.release()  # the thread that looks for a signal ends with the interpreter


class _AtExit:
    """Runs the hooks twice: when `atexit` calls this object, and when `atexit` drops its reference to this object.

    `atexit` drops its references after it has called all registered functions. So the second run sends the messages that
    later `atexit` functions have queued. If an `atexit` function is the first to import this module, this object is
    registered too late to be called, and only the second run happens.
    """

    def __init__(self, hooks: ExitHooks) -> None:
        self._hooks = hooks
        self._pid = os.getpid()

    def __call__(self) -> None:
        self._hooks._run()

    def __del__(self) -> None:
        if self._pid == os.getpid():  # `multiprocessing` clears `atexit` at the start of a forked child
            self._hooks._run_last()
            self._hooks._signals.await_thread()


class _ExitAfterHooks:
    """Stands in for `os._exit` in a forked child: runs the hooks, and then calls the function that it has replaced."""

    def __init__(self, wrapped: Callable[[int], object]) -> None:
        self.__wrapped__ = wrapped

    def __call__(self, status: int) -> object:
        try:
            exit_hooks._run_last()
        finally:
            # The process continues if a test has replaced the real `os._exit` by a mock.
            exit_hooks._has_begun_last_run = False
            exit_hooks._has_ended_last_run = False
            result = self.__wrapped__(status)
        return result


def _is_child_that_skips_atexit() -> bool:
    """Return whether this process is expected to end with `os._exit`, which skips `atexit`.

    That is true of a process that was forked before it imported this module, and of the workers of some task queues.
    """
    # RQ's `SpawnWorker` and billiard's "spawn" start a new interpreter, and still end it with `os._exit`. Every version of
    # RQ sets RQ_WORKER_ID for a job, but only some set RQ_JOB_ID.
    if "--billiard-fork" in sys.orig_argv or ("-c" in sys.orig_argv and "RQ_WORKER_ID" in os.environ):
        return True
    try:
        with open("/proc/self/stat", "rb") as status:
            flags = status.read().rpartition(b")")[2].split()[6]
    except OSError:
        return _has_forking_caller()
    return bool(int(flags) & _FORKED_WITHOUT_EXEC)


def _has_forking_caller() -> bool:
    """Return whether the code of any function on the call stack names both `fork` and `_exit`.

    A forked child usually has such a function on its stack: the function that has forked the child, and that will end it.
    """
    frames = (frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top))
    return any({"fork", "_exit"} <= set(frame.f_code.co_names) for frame in frames)


exit_hooks = ExitHooks()
