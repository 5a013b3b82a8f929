"""What `post` returns: a future for threads, and one for asyncio. Both note when the program has seen their result."""

import asyncio
import contextlib
from collections.abc import Callable, Generator
from concurrent.futures import Future
from functools import partial
from typing import Any

from node_runtime.client.async_driver import wait_until_done
from node_runtime.client.background import Callbacks
from node_runtime.client.calls import Append
from node_runtime.client.stored_errors import drop_frames
from votesync.drain import Posts
from votesync.entries import Entry

GetEntries = Callable[[Append], list[Entry]]  # returns the entries of a finished call, or raises its error


def call_in_loop(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Call `callback` at once, unless another thread runs `loop`. Then that thread calls it."""
    try:
        is_here = asyncio.get_running_loop() is loop
    except RuntimeError:  # this thread runs none
        is_here = False
    with contextlib.suppress(RuntimeError):  # the loop is closed, so it cannot run the callbacks of a future
        if is_here or not loop.is_running():
            callback()
        else:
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


class AsyncPostFuture(asyncio.Future[Entry]):
    """The future of `AsyncLog.post`. Cancelling it leaves the message queued, so it outlives a task that awaits it."""

    def __init__(self, call: Append, posts: Posts, get_entries: GetEntries) -> None:
        super().__init__()
        self._call = call
        self._posts = posts
        call.on_done = lambda _: self._settle(get_entries)

    def __await__(self) -> Generator[Any, None, Entry]:
        if not self.done():
            yield from wait_until_done(self).__await__()
        try:
            return self.result()
        finally:
            del self  # as in `PostFuture.result`

    def result(self) -> Entry:
        self.exception()
        try:
            return super().result()
        finally:
            del self  # as in `PostFuture.result`

    def exception(self) -> BaseException | None:
        error = super().exception()
        self._posts.note_told(self._call)
        return error

    def _settle(self, get_entries: GetEntries) -> None:
        call_in_loop(self.get_loop(), partial(self._set_outcome, get_entries))
        self._posts.note_done(self._call)

    def _set_outcome(self, get_entries: GetEntries) -> None:
        if self.cancelled():
            return
        try:
            entry = get_entries(self._call)[0]
        except Exception as error:  # noqa: BLE001 - the future passes it on
            try:
                self.set_exception(drop_frames(error))
            finally:
                super().exception()  # or else asyncio logs each error that is never retrieved; `Posts` counts them in one line
        else:
            self.set_result(entry)
