"""An event loop in a thread, which programs without one share. A forked process gets one of its own.

The thread must import nothing: a process that is forked meanwhile would have half a module for ever. Nor does it run code of
the program, which may be waiting for the loop: callbacks and log records go to a second thread.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import encodings.ascii
import encodings.idna  # noqa: F401 - for the names of hosts
import logging
import os
import queue
import sys
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from typing import Any, TypeVar

T = TypeVar("T")

AT_EXIT = 10.0  # seconds that a program waits at its end for what it has posted, and for its last log records

inherited: list[object] = []  # from the parents of this process; the end of any of it would close their connections
_logger = logging.getLogger("votesync.log")
_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None
_thread: threading.Thread | None = None
_calling: threading.Thread | None = None
_calls: queue.SimpleQueue[Callable[[], object]]
_posts: set[Future[Any]] = set()
_last_duties: list[Callable[[], None]] = []


class _Pool(ThreadPoolExecutor):
    """Goes on working while the program ends: the last log records may have to look for their cluster first."""

    def submit(self, work: Callable[..., T], /, *args: Any, **options: Any) -> Future[T]:
        try:
            return super().submit(work, *args, **options)
        except RuntimeError:  # Python starts no more work in threads
            future = Future[T]()
            future.set_result(work(*args, **options))
            return future


class _Post(Future[T]):
    """The callbacks that the program adds may use the log, and take their time."""

    def cancel(self) -> bool:
        """Only the loop can. To the program, True would say that the message is not written, which nobody knows."""
        return is_here() and super().cancel()

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        super().add_done_callback(fn if is_here() else partial(_aside, fn))


def loop() -> asyncio.AbstractEventLoop:
    """The loop, which runs."""
    global _loop, _thread, _calling, _calls
    with _lock:
        if _loop is None:
            _thread = threading.current_thread()  # asyncio logs here, and `LogHandler` must not ask for the loop meanwhile
            try:
                fresh, _calls = asyncio.new_event_loop(), queue.SimpleQueue()
            finally:
                _thread = None
            fresh.set_default_executor(_Pool())
            _thread = threading.Thread(target=fresh.run_forever, name="votesync", daemon=True)
            _calling = threading.Thread(target=_call_for_ever, name="votesync-callbacks", daemon=True)
            _thread.start()
            _calling.start()
            _loop = fresh
        return _loop


def has_begun() -> bool:
    """Whether this process has used the loop."""
    return _loop is not None


def start(work: Coroutine[Any, Any, T]) -> Future[T]:
    """Let the loop do something. What is started in order begins in order."""
    return asyncio.run_coroutine_threadsafe(work, loop())


def do(work: Coroutine[Any, Any, T]) -> T:
    """Let the loop do something, and wait for it; an interrupt cancels it."""
    future = start(work)
    try:
        return future.result()
    finally:
        future.cancel()


def post(work: Coroutine[Any, Any, T]) -> Future[T]:
    """`start` something whose future goes to the program. The end of the program waits for it."""
    future = start(work)
    _posts.add(future)
    future.add_done_callback(_posts.discard)
    future.__class__ = _Post  # asyncio makes the future, and takes no class for it
    return future


def is_here() -> bool:
    """Whether this is the thread of the loop, which must not wait for itself."""
    return threading.current_thread() is _thread


def log_record(level: int, message: str, *args: object) -> None:
    """Log what a client does. `logging` has locks, and holds one while it flushes the handlers that it replaces."""
    _aside(_logger.log, level, message, *args)


def await_callbacks(timeout: float) -> None:
    """Wait until the callbacks of all finished posts have returned, but no longer than so many seconds."""
    if has_begun() and threading.current_thread() is not _calling:
        reached = threading.Event()
        _calls.put(reached.set)
        reached.wait(timeout)


def _aside(function: Callable[..., object], *args: object) -> None:
    if is_here():
        _calls.put(partial(function, *args))
    else:
        function(*args)


def _call_for_ever() -> None:
    while True:
        try:
            _calls.get()()
        except BaseException:  # even `sys.exit` in one callback must not cancel all later ones
            logging.getLogger("votesync").exception("a callback failed")


def at_exit(duty: Callable[[], None]) -> None:
    """Call this when the program ends, after the posts are finished."""
    _last_duties.append(duty)


def _finish() -> None:
    """Nothing that the program has handed over is lost without a word."""
    posts = _posts.copy()
    wait(posts, AT_EXIT)
    _posts.difference_update(posts)
    if left := sum(not post.cancelled() and (not post.done() or post.exception() is not None) for post in posts):
        sys.stderr.write(f"votesync: {left} posted message{'s' * (left != 1)} may be lost: no acknowledgement came.\n")
    await_callbacks(AT_EXIT)
    for duty in _last_duties:
        duty()


def _forget() -> None:
    """In a forked process: the threads are not there, and whoever held the lock neither."""
    global _lock, _loop, _thread, _calling
    if _loop is not None:
        inherited.append((_loop, asyncio.all_tasks(_loop)))
    _lock, _loop, _thread, _calling = threading.Lock(), None, None, None
    _posts.clear()


def after_fork(then: Callable[[], None]) -> None:
    """Call this in forked processes, where there are any."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=then)


after_fork(_forget)
atexit.register(_finish)
# Workers of `multiprocessing` end without `atexit`, but they do run this hook, which comes before the other threads end.
with contextlib.suppress(RuntimeError):  # the program is ending already
    threading._register_atexit(_finish)  # type: ignore[attr-defined]  # as `concurrent.futures` does
