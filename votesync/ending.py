"""The end of a log or a process: each accepted message is written, or the program is told.

`Drain` is the wait for the last messages, `Posts` counts those that nobody knows to be missing, and `ExitHooks` runs both when
the process ends. Each driver makes the calls of a `Drain` in its own way.
"""

from __future__ import annotations

import atexit
import contextlib
import math
import os
import sys
import threading
import time
import traceback
import weakref
from collections.abc import Callable, Iterator
from typing import Protocol

from node_runtime.client import background
from node_runtime.client.calls import Append, Flush
from node_runtime.client.places import Locator
from node_runtime.client.writer import Writer
from votesync.reports import report_loss

REPORT_AFTER_S = 10.0  # how long a program that keeps posting has to look at a failed post before that is reported
INTERRUPTED = "the wait was interrupted."
_NO_NODE_S = 1.0  # how long a drain waits for a cluster that has never accepted a connection
_GIVEN_UP_S = 5.0  # after a failed drain, others end at once for this long: an exiting program flushes several times
_FORKED_WITHOUT_EXEC = 0x40  # PF_FORKNOEXEC, among the flags of a process on Linux


class Drain:
    """Decides how long to wait for the last messages of a writer: at most `EXIT_TIMEOUT_S`."""

    def __init__(self, writer: Writer, locator: Locator) -> None:
        self.failure: str | None = None  # why the latest wait gave up
        self._writer = writer
        self._locator = locator
        self._given_up_until = 0.0

    def plan_calls(self) -> Iterator[Flush]:
        """Yield the calls to make, each after the previous one has ended. Afterwards, `failure` has the result."""
        writer = self._writer
        if time.monotonic() < self._given_up_until and not writer.session.is_ready:
            return
        deadline = time.monotonic() + background.EXIT_TIMEOUT_S
        while True:
            was_located = self._locator.cached_location is not None
            call = Flush(deadline)
            if not writer.session.has_connected:
                call.deadline = min(deadline, time.monotonic() + _NO_NODE_S)
            yield call
            if call.error is None:
                self.failure = None
                self._given_up_until = 0.0
                return
            if not isinstance(call.error, TimeoutError):
                self.failure = str(call.error)
                break
            if not was_located:  # the search has a time limit of its own
                deadline = time.monotonic() + background.EXIT_TIMEOUT_S
            elif time.monotonic() >= deadline or self._is_refused_by_all():
                self.failure = f"{call.error}."
                break
        self._given_up_until = time.monotonic() + _GIVEN_UP_S

    def _is_refused_by_all(self) -> bool:
        session = self._writer.session
        return not session.has_connected and session.failover.failures >= len(session.failover.nodes) > 0


class Posts:
    """The posts of one log in one process. It takes no lock, because a signal handler may post in the middle of any method."""

    def __init__(self) -> None:
        self.pending: dict[Append, object] = {}  # each with its log, which a post keeps open
        self._unreported: dict[Append, bool] = {}  # pending or failed, and the program has not been told
        self._report_at = math.inf
        self._pid = os.getpid()
        exit_hooks.add(self, order=2)

    def __del__(self, getpid: Callable[[], int] = os.getpid) -> None:
        # The futures refer to this object, so nobody can look at their errors any more.
        if getpid() == self._pid and self._unreported:
            self.finish()

    @property
    def needs_drain(self) -> bool:
        """Whether a post is pending that has not been reported."""
        return any(call in self._unreported for call in self.pending.copy())

    def add(self, call: Append, log: object) -> None:
        """Note a new post."""
        if time.monotonic() >= self._report_at:
            self.finish()
        exit_hooks.cover_forked_child()
        self.pending[call] = log
        self._unreported[call] = True

    def note_done(self, call: Append) -> None:
        """Note that a post has its result."""
        call.on_done = None  # it refers to this object, which has to be freed with the last future
        if _is_acknowledged(call):
            self._unreported.pop(call, None)
        else:
            self._report_at = min(self._report_at, time.monotonic() + REPORT_AFTER_S)
        self.pending.pop(call, None)

    def note_told(self, call: Append) -> None:
        """Note that the program has the post's result."""
        self._unreported.pop(call, None)

    def finish(self, reason: str | None = None) -> None:
        """Report the failed posts whose errors the program has not seen. With a reason to give up, also the pending ones."""
        calls = [call for call in self._unreported.copy() if call.is_done or reason is not None]
        self._report_at = math.inf
        missing = [call for call in calls if self._unreported.pop(call, False) and not _is_acknowledged(call)]
        if missing:
            cause = missing[0].error or missing[0].text_error
            report_loss(len(missing), "posted message", reason or f"{str(cause).removesuffix('.')}.")


def _is_acknowledged(call: Append) -> bool:
    return call.text_error is None and call.first_unacknowledged() is None


class Finishable(Protocol):
    """Something that may hold messages when its process ends."""

    def finish(self) -> None:
        """Wait for the messages, and report on stderr those that are left."""


class ExitHooks:
    """Calls `finish` on the objects that this process has added, after its threads have ended."""

    def __init__(self) -> None:
        self.have_run = False  # nothing waits for later messages
        self._added: weakref.WeakKeyDictionary[Finishable, tuple[int, int]] = weakref.WeakKeyDictionary()
        self._main_pid = None if _is_child_that_skips_atexit() else os.getpid()  # every other process is a forked one
        atexit.register(_AtExit(self))

    @property
    def will_run_soon(self) -> bool:
        """Whether the process is ending, and the hooks will run once more."""
        return not self.have_run and not threading.main_thread().is_alive()

    def add(self, unfinished: Finishable, order: int) -> None:
        """Register an object to be finished when the current process exits. Lower `order` comes first."""
        self._added[unfinished] = (os.getpid(), order)
        # Celery terminates a pool process as soon as that has sent this signal.
        signal = getattr(sys.modules.get("celery.signals"), "worker_process_shutdown", None)
        if signal is not None:
            signal.connect(self._run, weak=False, dispatch_uid="votesync")

    def cover_forked_child(self) -> None:
        """Call this for each message that nobody waits for: a forked child ends with `os._exit`, which skips `atexit`."""
        if os.getpid() != self._main_pid and not isinstance(os._exit, _ExitAfterHooks):
            os._exit = _ExitAfterHooks(os._exit)  # type: ignore[assignment]  # it returns only if the wrapped function does

    def _run(self, **_: object) -> None:
        added = sorted(self._added.copy().items(), key=lambda item: item[1])
        with contextlib.ExitStack() as stack:  # Ctrl-C ends one wait, and the later objects still get their turn
            for unfinished, (pid, _order) in reversed(added):
                if pid == os.getpid():
                    stack.callback(unfinished.finish)

    def _run_last(self) -> None:
        self.have_run = True  # first, because daemon threads may go on posting
        self._run()


class _AtExit:
    """Runs the hooks as an `atexit` function, and again when `atexit` releases it, which is after all its functions.

    The second run is for what later functions send, and it is the only one if such a function imports this module.
    """

    def __init__(self, hooks: ExitHooks) -> None:
        self._hooks = hooks
        self._pid = os.getpid()

    def __call__(self) -> None:
        self._hooks._run()

    def __del__(self) -> None:
        if self._pid == os.getpid():  # `multiprocessing` clears `atexit` at the start of a forked child
            self._hooks._run_last()


class _ExitAfterHooks:
    """Stands in for `os._exit` in a forked child: runs the hooks, and then calls the function that it has replaced."""

    def __init__(self, wrapped: Callable[[int], object]) -> None:
        self.__wrapped__ = wrapped

    def __call__(self, status: int) -> object:
        try:
            exit_hooks._run_last()
        finally:
            exit_hooks.have_run = False  # the process continues if the function is a mock
            result = self.__wrapped__(status)
        return result


def _is_child_that_skips_atexit() -> bool:
    """Return whether this process was forked before it imported this module, or is known to end like a forked one."""
    # RQ's `SpawnWorker` and billiard's "spawn" start a new interpreter, and still end it with `os._exit`.
    if "--billiard-fork" in sys.orig_argv or ("-c" in sys.orig_argv and "RQ_JOB_ID" in os.environ):
        return True
    try:
        with open("/proc/self/stat", "rb") as status:
            flags = status.read().rpartition(b")")[2].split()[6]
    except OSError:
        return _has_forking_caller()
    return bool(int(flags) & _FORKED_WITHOUT_EXEC)


def _has_forking_caller() -> bool:
    """Return whether a running function calls both `fork` and `_exit`, as the one at the base of a forked child does."""
    frames = (frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top))
    return any({"fork", "_exit"} <= set(frame.f_code.co_names) for frame in frames)


exit_hooks = ExitHooks()
