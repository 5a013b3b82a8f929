"""`votesync.open` and the logs that it returns: `Log` for threads and `AsyncLog` for asyncio, with the same methods.

An append returns once the message is in the file. If it fails, it raises `NotWritten` (the message is not in the file and never
will be) or `Unknown` (the outcome is not known yet). Threads may share a `Log`; a forked process gets its own session.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import time
import weakref
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from functools import lru_cache, partial
from typing import Any

from node_runtime.client import background
from node_runtime.client.async_driver import AsyncDriver, ask_last_seq
from node_runtime.client.background import Callbacks, exit_hooks
from node_runtime.client.blocking import BlockingDriver, PerProcess
from node_runtime.client.calls import Append, AwaitCalls, Call, Closed, Flush
from node_runtime.client.credentials import AccessError
from node_runtime.client.entries import Entry, to_datetime
from node_runtime.client.places import Locator, NoClusterError, Where
from node_runtime.client.read_async import read_entries_async
from node_runtime.client.read_blocking import read_entries
from node_runtime.client.sockets import query_last_seq
from node_runtime.client.writer import LOGGER, LogSettings, Writer
from node_runtime.errors import NodeError

DEFAULT_TIMEOUT_S = 30.0  # seconds
_NO_LIMIT = 365 * 86400.0  # for `timeout=None`


class NotWritten(NodeError):
    """The message is not in the file, and will not be. Sending it again cannot create a duplicate."""

    written: Sequence[Entry] = ()  # the messages of `append_all` before this one


class Unknown(NodeError):
    """The message may be in the file, or may still be written. `log.is_written(error)` checks that later.

    `session` and `seq` identify the message. The log keeps resending it until the log is closed.
    """

    written: Sequence[Entry] = ()  # the messages of `append_all` before this one

    def __init__(self, text: str, session: str, seq: int) -> None:
        super().__init__(text)
        self.session = session
        self.seq = seq


def open(where: Where = None, *, session: str | None = None, timeout: float = DEFAULT_TIMEOUT_S, history: bool = True) -> Log:
    """Open the log of a cluster.

    `where` is a project directory, an access file, or addresses (`host:port,host:port`). The default is $VOTESYNC, or else the
    current directory. `session` is the writer's name in the file. Programs that run at the same time need different names, so
    by default each gets a new one. `timeout` is the default for each call, in seconds. With `history`, the log records what it
    sends next to the shared file, if that is on this machine, so that `votesync verify` can check it.

    Raises: NoClusterError, AccessError; ValueError for an invalid session name.
    """
    log = Log(where, session=session, timeout=timeout, history=history)
    log._settings.locator.location()
    return log


def open_async(
    where: Where = None, *, session: str | None = None, timeout: float = DEFAULT_TIMEOUT_S, history: bool = True
) -> AsyncLog:
    """Like `open`, for asyncio: `async with votesync.open_async() as log: await log.append("…")`."""
    log = AsyncLog(where, session=session, timeout=timeout, history=history)
    log.locator.location()
    return log


class _AsyncWriter(AsyncDriver):
    """Drives a writer in one event loop of one process."""

    def __init__(self, settings: LogSettings) -> None:
        self.writer = Writer(settings)
        super().__init__(self.writer.session, self.writer.credentials)
        self.loop = asyncio.get_running_loop()
        self.pid = os.getpid()
        self.posts: set[asyncio.Task[Entry]] = set()
        self.session_name = ""  # outlives the event loop

    async def run(self, call: Call) -> None:
        """Make a call, and return when it is done."""
        done = self.loop.create_future()
        call.on_done = lambda _: None if done.done() else done.set_result(None)
        self.writer.inbox.append(call)
        if self._task is None:
            self._start()
        self._pump_soon()
        try:
            await done
        finally:
            call.is_abandoned = True

    async def close(self) -> None:
        """End the unfinished calls and the session."""
        self.session_name = ""
        await self._stop_and_wait()

    def close_soon(self) -> None:
        """End a session that was not closed. Safe in any thread, in a forked process, and after the event loop has ended."""
        if self.pid != os.getpid():
            return
        with contextlib.suppress(RuntimeError):  # the loop is closed, and the connection with it
            self.loop.call_soon_threadsafe(self._stop)

    def _stop(self) -> None:
        self.writer.abort(Closed("the log was closed"))
        super()._stop()

    def _advance(self, now: float) -> None:
        writer = self.writer
        writer.advance(now)
        self._session = writer.session
        self._credentials = writer.credentials
        self.session_name = writer.session.name
        while writer.log_records:
            LOGGER.log(*writer.log_records.popleft())

    def _outgoing(self, now: float) -> bytes:
        return self.writer.outgoing(now)

    def _wake_at(self, now: float) -> float:
        return self.writer.wake_at(now)

    def _fail(self, error: Exception) -> None:
        self.writer.abort(NodeError(f"the client stopped: {error!r}"))
        self._stop()


class AsyncLog:
    """A log for one event loop at a time; see `open`."""

    def __init__(
        self, where: Where = None, *, session: str | None = None, timeout: float = DEFAULT_TIMEOUT_S, history: bool = True
    ) -> None:
        self.timeout = _NO_LIMIT if timeout is None else timeout
        self.locator = Locator(where)
        self._settings = LogSettings(self.locator, session, history)
        self._current: _AsyncWriter | None = None
        self._finalizer: weakref.finalize[[], AsyncLog] | None = None  # ends the session if the program forgets this log

    def _driver(self) -> _AsyncWriter:
        """Return the driver for this process and event loop. A connection cannot be used across either."""
        driver = self._current
        if driver is not None and driver.pid == os.getpid():
            if driver.loop is asyncio.get_running_loop():
                return driver
            if driver.loop.is_running():
                raise RuntimeError(
                    "this log is in use by another event loop; open one log per event loop, or use `votesync.open`"
                )
        if self._finalizer is not None:
            self._finalizer()
        self._current = _AsyncWriter(self._settings)
        self._finalizer = weakref.finalize(self, self._current.close_soon)
        self._finalizer.atexit = False  # other threads may still append
        return self._current

    @property
    def session(self) -> str:
        """The name under which this program writes now; empty before its first message."""
        driver = self._current
        if driver is None or driver.pid != os.getpid():
            return ""
        return driver.session_name

    async def __aenter__(self) -> AsyncLog:
        return self

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        posts = self._driver().posts
        try:
            if failure is None and posts:
                await asyncio.wait(posts)
        finally:
            await self.close()

    async def append(self, text: str, *, timeout: float | None = None) -> Entry:
        """Append a message, and wait until it is in the file.

        Raises: NotWritten, Unknown.
        """
        return (await self.append_all([text], timeout=timeout))[0]

    async def append_all(self, texts: Iterable[str], *, timeout: float | None = None) -> list[Entry]:
        """Append messages in this order; they are sent without waiting for each other.

        Raises: NotWritten or Unknown for the first one that is not acknowledged; `error.written` has those before it.
        """
        call = _append_call(texts, self.timeout if timeout is None else timeout)
        await self._driver().run(call)
        return _entries_or_raise(call)

    def post(self, text: str, *, timeout: float | None = None) -> asyncio.Task[Entry]:
        """Append a message without waiting. Return a task that yields its entry, or raises as `append` does."""
        posts = self._driver().posts
        task = asyncio.create_task(self.append(text, timeout=timeout))
        posts.add(task)
        task.add_done_callback(posts.discard)
        return task

    async def is_written(self, error: Unknown) -> bool:
        """Return whether a message whose outcome was unknown is in the file by now. False may still become True later.

        Raises: TimeoutError if no node answers.
        """
        access = self.locator.location().access
        async with asyncio.timeout(self.timeout):
            addresses = [address for _, address in access.nodes]
            return await ask_last_seq(addresses, error.session, access.cluster, access.credentials) >= error.seq

    def read(self, *, follow: bool = False, after: int | Entry | None = None) -> AsyncIterator[Entry]:
        """Iterate over the entries of all writers in log order: all acknowledged so far, and with `follow` also new ones.

        `after` is an entry that was read before, or its offset; only later entries are returned.

        Raises: while iterating, LogReplaced, TimeoutError; FileNotFoundError if neither the nodes nor the file may be read.
        """
        return read_entries_async(self.locator, after=after, follow=follow, timeout=self.timeout)

    async def flush(self, *, timeout: float | None = None) -> None:
        """Wait until each `post` has its result, and all that was sent is in the file.

        Raises: TimeoutError.
        """
        driver = self._driver()
        seconds = self.timeout if timeout is None else timeout
        call = Flush(time.monotonic() + seconds)
        if driver.posts:
            async with asyncio.timeout(seconds):
                await asyncio.wait(driver.posts)
        if driver.writer.is_busy:
            await driver.run(call)
        if call.error is not None:
            raise call.error

    async def close(self) -> None:
        """Close the log and cancel unfinished posts. Messages in flight may or may not be written."""
        driver = self._driver()
        for post in driver.posts:
            post.cancel()
        await driver.close()


class _Post(Future[Entry]):
    """The future of `Log.post`. Its callbacks do not run in the worker, so they may use the log and block."""

    def __init__(self, callbacks: Callbacks) -> None:
        super().__init__()
        self._callback_thread = callbacks

    def cancel(self) -> bool:
        """Do not cancel: returning True would claim that the message is not written, which is not known."""
        return self.cancelled()

    def add_done_callback(self, fn: Callable[[Future[Entry]], object]) -> None:
        if self.done():
            super().add_done_callback(fn)
        else:
            super().add_done_callback(lambda future: self._callback_thread.put(partial(fn, future)))

    def settle(self, call: Append) -> None:
        """Set the future's result from a finished call."""
        if isinstance(call.error, Closed):
            super().cancel()
            self.set_running_or_notify_cancel()
            return
        try:
            self.set_result(_entries_or_raise(call)[0])
        except Exception as error:  # noqa: BLE001 - the future passes it on
            self.set_exception(error)


class _BlockingWriter(BlockingDriver):
    """The driver of a `Log` in one process, with its unfinished posts."""

    def __init__(self, settings: LogSettings) -> None:
        super().__init__(settings)
        self.posts: dict[_Post, Log] = {}  # a post keeps its log open
        self._reported: weakref.WeakSet[_Post] = weakref.WeakSet()

    def finish(self) -> None:
        """Wait for the posts at the end of the program, and report those that are not acknowledged."""
        posts = [post for post in self.posts.copy() if post not in self._reported]
        if posts:
            self.drain()
            self._reported.update(posts)
        unacknowledged = [post for post in posts if not post.cancelled() and (not post.done() or post.exception() is not None)]
        if unacknowledged:
            count = len(unacknowledged)
            noun = "message" if count == 1 else "messages"
            sys.stderr.write(f"votesync: {count} posted {noun} may be lost: no acknowledgement came.\n")
        self.callbacks.wait(background.EXIT_TIMEOUT_S)


class Log:
    """A log for programs without asyncio; see `open`. Threads may share it, and it can be pickled for other processes."""

    def __init__(
        self, where: Where = None, *, session: str | None = None, timeout: float = DEFAULT_TIMEOUT_S, history: bool = True
    ) -> None:
        self._settings = LogSettings(Locator(where), session, history)
        self._timeout = _NO_LIMIT if timeout is None else timeout
        self._drivers: PerProcess[_BlockingWriter] = PerProcess()
        self._key = os.urandom(8).hex()
        _logs_by_key[self._key] = self

    def __reduce__(self) -> tuple[Any, ...]:
        settings = self._settings
        where = settings.locator.where
        return _received, (self._key, settings.opener_pid, where, settings.session, self._timeout, settings.keeps_history)

    def _new_driver(self) -> _BlockingWriter:
        driver = self._drivers.create(partial(_BlockingWriter, self._settings))
        finalizer = weakref.finalize(self, driver.close_soon)
        finalizer.atexit = False  # other threads may still append
        exit_hooks.add(driver, order=0)
        return driver

    @property
    def session(self) -> str:
        """The name under which this program writes now; empty before its first message."""
        driver = self._drivers.get()
        return "" if driver is None else driver.writer.session.name

    def __enter__(self) -> Log:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        driver = self._drivers.get()
        if driver is None:
            return
        try:
            if failure is None and driver.posts and not driver.is_interrupted:
                driver.run(AwaitCalls())  # each post has its own timeout
        finally:
            driver.close()
        driver.callbacks.wait(self._timeout)

    def append(self, text: str, *, timeout: float | None = None) -> Entry:
        """Append a message, and wait until it is in the file.

        Raises: NotWritten, Unknown.
        """
        return self.append_all([text], timeout=timeout)[0]

    def append_all(self, texts: Iterable[str], *, timeout: float | None = None) -> list[Entry]:
        """Append messages in this order; they are sent without waiting for each other, which is much faster than `append`.

        Raises: NotWritten or Unknown for the first one that is not acknowledged; `error.written` has those before it.
        """
        call = _append_call(texts, self._timeout if timeout is None else timeout)
        driver = self._drivers.get() or self._new_driver()
        if driver.is_interrupted:
            # A signal handler cannot wait for the code that it has interrupted, so it gets a session of its own.
            spare = BlockingDriver(LogSettings(self._settings.locator, None, self._settings.keeps_history))
            with contextlib.closing(spare):
                spare.run(call)
        else:
            driver.run(call)
        return _entries_or_raise(call)

    def post(self, text: str, *, timeout: float | None = None) -> Future[Entry]:
        """Append a message without waiting. Return a future that yields its entry, or raises as `append` does."""
        driver = self._drivers.get() or self._new_driver()
        post = _Post(driver.callbacks)
        try:
            call = _append_call([text], self._timeout if timeout is None else timeout)
        except TypeError as error:
            post.set_exception(error)
            return post
        call.on_done = partial(_settle_post, driver.posts, post)
        driver.posts[post] = self
        if not driver.submit(call):
            driver.finish()
        return post

    def is_written(self, error: Unknown) -> bool:
        """Return whether a message whose outcome was unknown is in the file by now. False may still become True later.

        Raises: TimeoutError if no node answers.
        """
        return query_last_seq(self._settings.locator.location(), error.session, self._timeout) >= error.seq

    def read(self, *, follow: bool = False, after: int | Entry | None = None) -> Iterator[Entry]:
        """Iterate over the entries of all writers in log order: all acknowledged so far, and with `follow` also new ones.

        `after` is an entry that was read before, or its offset; only later entries are returned.

        Raises: while iterating, LogReplaced, TimeoutError; FileNotFoundError if neither the nodes nor the file may be read.
        """
        return read_entries(self._settings.locator, after=after, follow=follow, timeout=self._timeout)

    def flush(self, *, timeout: float | None = None) -> None:
        """Wait until each `post` has its result, and all that was sent is in the file.

        Raises: TimeoutError.
        """
        driver = self._drivers.get()
        if driver is None:
            return
        if driver.is_interrupted:
            if driver.posts:
                raise TimeoutError("cannot wait for posts in a signal handler that has interrupted this log")
            return
        call = Flush(time.monotonic() + (self._timeout if timeout is None else timeout))
        if driver.writer.is_busy or driver.posts:
            driver.run(call)
        if call.error is not None:
            raise call.error
        driver.callbacks.wait(call.deadline - time.monotonic())

    def close(self) -> None:
        """Close the log and cancel unfinished posts. Messages in flight may or may not be written; call `flush` first."""
        driver = self._drivers.get()
        if driver is not None:
            driver.close()


_logs_by_key: weakref.WeakValueDictionary[str, Log] = weakref.WeakValueDictionary()


@lru_cache(maxsize=64)
def _received(key: str, opener: int, where: str, session: str | None, timeout: float, history: bool) -> Log:
    """Unpickle a log. A worker process gets the same object with each task, so that it writes in one session."""
    log = _logs_by_key.get(key) or Log(where, session=session, timeout=timeout, history=history)
    log._key = key
    log._settings.opener_pid = opener
    return log


def _append_call(texts: Iterable[str], timeout: float) -> Append:
    """Make the call for a batch. A generator runs here, in the caller's thread and before the timeout starts."""
    if isinstance(texts, str):
        raise TypeError("append_all takes several messages; append takes one")
    batch = list(texts)
    for text in batch:
        if not isinstance(text, str):
            raise TypeError(f"a message is a str, not {type(text).__name__}")
    return Append(batch, time.time_ns() // 1000, time.monotonic() + timeout)


def _settle_post(posts: dict[_Post, Log], post: _Post, call: Call) -> None:
    assert isinstance(call, Append)
    post.settle(call)
    del posts[post]


def _entries_or_raise(call: Append) -> list[Entry]:
    """Return the entries of a finished call.

    Raises: NotWritten or Unknown for the first message that is not acknowledged; NoClusterError, AccessError.
    """
    entries = []
    sent_at = to_datetime(call.messages[0].time if call.messages else 0)  # all messages of a call have the same time
    for message in call.messages:
        if message.node is None:
            break
        entries.append(Entry(message.text, call.session, sent_at, message.node, message.offset, message.round, message.seq))
    if len(entries) == len(call.messages) and call.text_error is None:
        return entries
    if isinstance(call.error, NoClusterError | AccessError):
        raise call.error
    failure: NotWritten | Unknown
    if len(entries) == len(call.messages):
        failure = NotWritten(f"Not written: {call.text_error}.")
    elif message.seq and not message.is_refused:
        text = f"Message {message.seq} of {call.session} may or may not be written: {call.error}."
        failure = Unknown(text, call.session, message.seq)
    else:
        failure = NotWritten(f"Not written: {call.error}.")
    failure.written = entries
    raise failure
