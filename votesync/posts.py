"""What `post` returns: a future for threads, and a task for asyncio. Both note when the program has seen their result."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Generator
from concurrent.futures import Future
from functools import partial
from typing import Any

from node_runtime.client.background import Callbacks
from node_runtime.client.calls import Append
from node_runtime.client.stored_errors import drop_frames
from votesync.drain import Posts
from votesync.entries import Entry

GetEntries = Callable[[Append], list[Entry]]  # returns the entries of a finished call, or raises its error


def call_in_loop(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Call `callback` at once if this thread runs `loop`, or else when the loop runs next. A closed loop never calls it."""
    if asyncio._get_running_loop() is loop:
        callback()
        return
    with contextlib.suppress(RuntimeError):  # the loop is closed
        loop.call_soon_threadsafe(callback)


class PostFuture(Future[Entry]):
    """The future of `Log.post`. Its callbacks do not run in the worker, so they may use the log and block."""

    def __init__(self, call: Append, posts: Posts, callbacks: Callbacks, get_entries: GetEntries) -> None:
        super().__init__()
        self._call = call
        self._posts = posts
        self._callback_thread = callbacks
        call.on_done = lambda _: self._settle(get_entries)

    def cancel(self) -> bool:
        """Do not cancel: returning True would claim that the message is not written, which is not known."""
        return False

    def add_done_callback(self, fn: Callable[[Future[Entry]], object]) -> None:
        if self.done():
            super().add_done_callback(fn)
        else:
            callbacks = self._callback_thread  # a future keeps its callbacks, so they must not refer to it
            super().add_done_callback(lambda future: callbacks.put(partial(fn, future)))

    def result(self, timeout: float | None = None) -> Entry:
        self.exception(timeout)
        try:
            return super().result()
        finally:
            del self  # as in `Future`: the error refers to this frame, and the future to the error

    def exception(self, timeout: float | None = None) -> BaseException | None:
        error = super().exception(timeout)
        self._posts.note_told(self._call)
        return error

    def _settle(self, get_entries: GetEntries) -> None:
        try:
            self.set_result(get_entries(self._call)[0])
        except Exception as error:  # noqa: BLE001 - the future passes it on
            self.set_exception(drop_frames(error))
        self._posts.note_done(self._call)


class PostTask(asyncio.Task[Entry]):
    """The task of `AsyncLog.post`. Cancelling it leaves the message queued, so nothing but the program may cancel it.

    It is not among `asyncio.all_tasks()`, which the end of `asyncio.run` cancels, and it outlives a task that awaits it.
    """

    def __init__(self, call: Append, posts: Posts, get_entries: GetEntries) -> None:
        self._call = call
        self._posts = posts
        self._get_entries = get_entries
        self._has_ended = asyncio.Event()
        super().__init__(_wait_for_entry(self._has_ended, call, get_entries))
        asyncio._unregister_task(self)  # documented in "Extending asyncio"
        self._log_destroy_pending = False  # `Posts` reports what a closed loop leaves unfinished
        call.on_done = lambda _: self._settle()
        self.add_done_callback(_silence_asyncio)

    def __await__(self) -> Generator[Any, None, Entry]:
        if not self.done():
            yield from _wait_without_cancelling(self)
        try:
            return self.result()
        finally:
            del self  # as in `PostFuture.result`

    def done(self) -> bool:
        return super().done() or self._has_ended_after_its_loop()

    def result(self) -> Entry:
        self.exception()
        try:
            return self._get_entries(self._call)[0] if self._has_ended_after_its_loop() else super().result()
        finally:
            del self  # as in `PostFuture.result`

    def exception(self) -> BaseException | None:
        error = self._find_error() if self._has_ended_after_its_loop() else super().exception()
        self._posts.note_told(self._call)
        return error

    def _has_ended_after_its_loop(self) -> bool:
        """Return whether the call has an outcome that the task cannot take over, because its event loop is closed."""
        return self._call.is_done and not super().done() and self.get_loop().is_closed()

    def _find_error(self) -> Exception | None:
        try:
            self._get_entries(self._call)
        except Exception as error:  # noqa: BLE001 - the task passes it on
            return drop_frames(error)
        return None

    def _settle(self) -> None:
        call_in_loop(self.get_loop(), self._has_ended.set)
        self._posts.note_done(self._call)


class PostTasks:
    """The unfinished tasks of one log. One ordinary task stands for them, for programs that wait for `asyncio.all_tasks()`."""

    def __init__(self) -> None:
        self.unfinished: set[PostTask] = set()
        self._waiter: asyncio.Task[None] | None = None

    def add(self, task: PostTask) -> None:
        """Keep a task until it is done."""
        self.unfinished.add(task)
        task.add_done_callback(self.unfinished.discard)
        if self._waiter is None or self._waiter.done():
            self._waiter = asyncio.Task(self._wait_for_tasks())
            self._waiter._log_destroy_pending = False  # type: ignore[attr-defined]  # as for a `PostTask`

    async def wait(self) -> None:
        """Wait for the tasks that exist now. Unless others are added meanwhile, no task is left afterwards."""
        if self.unfinished:
            await asyncio.wait(self.unfinished)
        if not self.unfinished and (waiter := self._waiter) is not None and not waiter.done():
            self._waiter = None
            waiter.cancel()
            await asyncio.wait([waiter])

    async def _wait_for_tasks(self) -> None:
        while self.unfinished:
            await asyncio.wait(self.unfinished)


async def _wait_for_entry(has_ended: asyncio.Event, call: Append, get_entries: GetEntries) -> Entry:
    await has_ended.wait()
    return get_entries(call)[0]


def _wait_without_cancelling(task: PostTask) -> Generator[Any, None, None]:
    """Wait until a task is done. Unlike `asyncio.shield`, this does not look at its error, which would count as reported."""
    ended = task.get_loop().create_future()

    def wake(_: object) -> None:
        if not ended.done():
            ended.set_result(None)

    task.add_done_callback(wake)
    try:
        yield from ended.__await__()
    finally:
        task.remove_done_callback(wake)


def _silence_asyncio(task: asyncio.Task[Entry]) -> None:
    """Keep asyncio from logging a traceback for each error that is never retrieved: `Posts` reports them in one line."""
    if not task.cancelled():
        asyncio.Task.exception(task)
