"""What `post` returns: a future for threads, and a task for asyncio. Both note when the program has seen their result."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator
from concurrent.futures import Future
from functools import partial
from typing import Any

from node_runtime.client.background import Callbacks
from node_runtime.client.calls import Append, Closed
from votesync.drain import Posts
from votesync.entries import Entry

GetEntries = Callable[[Append], list[Entry]]  # returns the entries of a finished call, or raises its error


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
        return self.cancelled()

    def add_done_callback(self, fn: Callable[[Future[Entry]], object]) -> None:
        if self.done():
            super().add_done_callback(fn)
        else:
            super().add_done_callback(lambda future: self._callback_thread.put(partial(fn, future)))

    def result(self, timeout: float | None = None) -> Entry:
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        error = super().exception(timeout)
        self._posts.note_told(self._call)
        return error

    def _settle(self, get_entries: GetEntries) -> None:
        try:
            if isinstance(self._call.error, Closed):
                super().cancel()
                self.set_running_or_notify_cancel()
            else:
                self.set_result(get_entries(self._call)[0])
        except Exception as error:  # noqa: BLE001 - the future passes it on
            self.set_exception(error)
        self._posts.note_done(self._call)


class PostTask(asyncio.Task[Entry]):
    """The task of `AsyncLog.post`. Cancelling it, as the end of `asyncio.run` does, leaves the message queued."""

    def __init__(self, call: Append, posts: Posts, get_entries: GetEntries) -> None:
        self._call = call
        self._posts = posts
        self._has_ended = asyncio.Event()
        super().__init__(self._wait(get_entries))
        call.on_done = lambda _: self._settle()
        self.add_done_callback(_silence_asyncio)

    def __await__(self) -> Generator[Any, None, Entry]:
        if not self.done():
            yield from super().__await__()
        return self.result()

    def result(self) -> Entry:
        self.exception()
        return super().result()

    def exception(self) -> BaseException | None:
        error = super().exception()
        self._posts.note_told(self._call)
        return error

    async def _wait(self, get_entries: GetEntries) -> Entry:
        await self._has_ended.wait()
        if isinstance(self._call.error, Closed):
            raise asyncio.CancelledError
        return get_entries(self._call)[0]

    def _settle(self) -> None:
        self._has_ended.set()
        self._posts.note_done(self._call)


def _silence_asyncio(task: asyncio.Task[Entry]) -> None:
    """Keep asyncio from logging a traceback for each error that is never retrieved: `Posts` reports them in one line."""
    if not task.cancelled():
        asyncio.Task.exception(task)
