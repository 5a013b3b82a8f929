"""An event loop in a thread, which programs without one share. A forked process gets one of its own.

The thread must import nothing: a process that is forked meanwhile would have half a module for ever.
"""

from __future__ import annotations

import asyncio
import encodings.ascii
import encodings.idna  # noqa: F401 - for the names of hosts
import os
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeVar

T = TypeVar("T")

_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None
_thread: threading.Thread | None = None
_left: list[object] = []  # by the parents of this process


class _Pool(ThreadPoolExecutor):
    """Goes on working while the program ends: the last log records may have to look for their cluster first."""

    def submit(self, work: Callable[..., T], /, *args: Any, **options: Any) -> Future[T]:
        try:
            return super().submit(work, *args, **options)
        except RuntimeError:  # Python starts no more work in threads
            future = Future[T]()
            future.set_result(work(*args, **options))
            return future


def loop() -> asyncio.AbstractEventLoop:
    """The loop, which runs."""
    global _loop, _thread
    with _lock:
        if _loop is None:
            fresh = asyncio.new_event_loop()
            fresh.set_default_executor(_Pool())
            _thread = threading.Thread(target=fresh.run_forever, name="votesync", daemon=True)
            _thread.start()
            _loop = fresh
        return _loop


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


def is_here() -> bool:
    """Whether this is the thread of the loop, which must not wait for itself."""
    return threading.current_thread() is _thread


def _forget() -> None:
    """In a forked process: the thread of the loop is not there, and whoever held the lock neither.

    The old loop and its tasks are kept for ever. Their end would close connections of the parent, whose selector is shared.
    """
    global _lock, _loop, _thread
    if _loop is not None:
        _left.append((_loop, asyncio.all_tasks(_loop)))
    _lock, _loop, _thread = threading.Lock(), None, None


def after_fork(then: Callable[[], None]) -> None:
    """Call this in forked processes, where there are any."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=then)


after_fork(_forget)
