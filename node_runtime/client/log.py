"""`votesync.open`: a log that many programs write, for threads (`Log`) and for asyncio (`AsyncLog`), with the same words.

An append returns once the message is in the file. Its error says what is known: `NotWritten` (it is not in the file and will
not be) or `Unknown` (nobody can know yet). A `Log` may be used by many threads; a forked process gets a session of its own.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import time
import weakref
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from concurrent.futures import Future
from functools import lru_cache
from typing import Any, cast

from node_runtime.client import background
from node_runtime.client.client import Ack, Client, OutcomeUnknownError
from node_runtime.client.entries import Entry, EntryReader, moment
from node_runtime.client.link import ask_last_seq
from node_runtime.client.places import ClusterPlace, Locator, Where
from node_runtime.client.writer import SessionWriter
from node_runtime.errors import ClientProtocolError, NodeError
from node_runtime.protocol.blocks import is_session
from node_runtime.protocol.messages import MAX_SESSION

TIMEOUT = 30.0  # seconds
LOOK = 0.05  # seconds between two looks at a file that is followed
_AT_ONCE = 1000  # entries that are read before other tasks get a turn

_Posted = tuple[str, int, asyncio.Future[Ack]]  # text, time, answer


class NotWritten(NodeError):
    """The message is not in the file, and will not be. Sending it again cannot double it."""

    written: Sequence[Entry] = ()  # the messages of `append_all` before this one


class Unknown(NodeError):
    """The message may be in the file, or may still get there: `log.is_written(error)` tells later.

    `session` and `seq` say which one it is. Until the log is closed, it goes on being sent.
    """

    written: Sequence[Entry] = ()  # the messages of `append_all` before this one

    def __init__(self, text: str, session: str, seq: int) -> None:
        super().__init__(text)
        self.session = session
        self.seq = seq


def open(where: Where = None, *, session: str | None = None, timeout: float = TIMEOUT, history: bool = True) -> Log:
    """Open the log of a cluster: of this directory, of another one, of an access file, or at `host:port,host:port`.

    Without `where`, $VOTESYNC says it, or else it is this directory. `session` is the writer's name in the file; programs that
    run at the same time need different ones, so by default each gets a new one. `timeout` is that of each call, in seconds.
    `history`: where the shared file is on this machine, note next to it what was sent, so that `votesync verify` can check it.

    Raises: NoClusterError, AccessError; ValueError for a name that no session can have.
    """
    log = Log(where, session=session, timeout=timeout, history=history)
    log._log.locator.place()
    return log


def open_async(where: Where = None, *, session: str | None = None, timeout: float = TIMEOUT, history: bool = True) -> AsyncLog:
    """The same for asyncio: `async with votesync.open_async() as log: await log.append("…")`."""
    log = AsyncLog(where, session=session, timeout=timeout, history=history)
    log.locator.place()
    return log


class AsyncLog:
    """A log for one event loop at a time; see `open`."""

    def __init__(
        self, where: Where = None, *, session: str | None = None, timeout: float = TIMEOUT, history: bool = True
    ) -> None:
        if session and not is_session(session):
            raise ValueError(f"session {session!r}: must be 1 to {MAX_SESSION} letters, digits or _ . : -")
        self.timeout = timeout
        self.locator = Locator(where)
        self._named, self._keeps_history = session, history
        self._opener = self._user = os.getpid()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._writer: SessionWriter | None = None
        self._parting: weakref.finalize[[], AsyncLog] | None = None  # ends the writer if the program forgets this log
        self._turn = asyncio.Lock()  # calls hand over their messages in the order in which they began
        self._posts: set[asyncio.Task[Entry]] = set()

    def _move_in(self) -> None:
        """The connection and the numbers of another process, or of an event loop that has ended, are not ours."""
        loop, pid = asyncio.get_running_loop(), os.getpid()
        if loop is self._loop and pid == self._user:
            return
        if pid == self._user and self._loop is not None and self._loop.is_running():
            raise RuntimeError("this log is in use by another event loop; open one for each, or share that of `votesync.open`")
        if self._parting is not None:
            self._parting()
        self._loop, self._user, self._writer, self._turn, self._posts = loop, pid, None, asyncio.Lock(), set()

    @property
    def session(self) -> str:
        """The name under which this program writes now; empty before its first message."""
        return self._writer.session if self._writer is not None and self._user == os.getpid() else ""

    async def __aenter__(self) -> AsyncLog:
        return self

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        self._move_in()
        try:
            if failure is None and self._posts:
                await asyncio.wait(self._posts)
        finally:
            await self.close()

    async def append(self, text: str, *, timeout: float | None = None) -> Entry:
        """Append a message, and wait until it is in the file.

        Raises: NotWritten, Unknown.
        """
        return (await self.append_all([text], timeout=timeout))[0]

    async def append_all(self, texts: Iterable[str], *, timeout: float | None = None) -> list[Entry]:
        """Append messages in this order; they are on their way together.

        Raises: NotWritten or Unknown for the first one that is not acknowledged; `error.written` has those before it.
        """
        self._move_in()
        batch, posted = _listed(texts), list[_Posted]()
        writer: SessionWriter | None = None
        try:
            async with asyncio.timeout(self.timeout if timeout is None else timeout):
                async with self._turn:
                    writer = await self.writer()
                    error: Exception | None = await _post(writer, batch, posted)
                if posted:
                    await asyncio.shield(posted[-1][2])  # answers come in order
        except (TimeoutError, ClientProtocolError, OutcomeUnknownError) as cause:
            error = cause
        entries = _entries(posted, writer.session) if writer is not None else []
        if len(entries) == len(batch):
            return entries
        failure = _failure(writer or self._writer, [answer for _, _, answer in posted[len(entries) :]], error)
        failure.written = entries
        raise failure

    def post(self, text: str, *, timeout: float | None = None) -> asyncio.Task[Entry]:
        """Append a message without waiting: the task has its entry, or the error of `append`."""
        task = asyncio.create_task(self.append(text, timeout=timeout))
        self._watch(task)
        return task

    def _watch(self, post: asyncio.Task[Entry]) -> None:
        self._move_in()
        self._posts.add(post)
        post.add_done_callback(self._posts.discard)

    async def _append_posted(self, text: str, timeout: float | None) -> Entry:
        """`post` for another thread, which has made the task."""
        self._watch(cast("asyncio.Task[Entry]", asyncio.current_task()))
        return await self.append(text, timeout=timeout)

    async def is_written(self, error: Unknown) -> bool:
        """Whether a message whose fate was unknown is in the file by now. A no may still become a yes.

        Raises: TimeoutError if no node can say.
        """
        access = self.locator.place().access
        async with asyncio.timeout(self.timeout):
            addresses = [address for _, address in access.nodes]
            return await ask_last_seq(addresses, error.session, access.cluster, access.credentials) >= error.seq

    async def read(self, *, follow: bool = False) -> AsyncIterator[Entry]:
        """Everybody's entries, in the one order; with `follow`, also those to come.

        Raises: FileNotFoundError if the file is on another machine.
        """
        reader = _reader(self.locator.place())
        while True:
            for count, entry in enumerate(reader.news(), 1):
                yield entry
                if count % _AT_ONCE == 0:
                    await asyncio.sleep(0)
            if not follow:
                return
            await asyncio.sleep(LOOK)

    async def flush(self, *, timeout: float | None = None) -> None:
        """Wait until each `post` has its result, and all that was sent is in the file.

        Raises: TimeoutError.
        """
        self._move_in()
        async with asyncio.timeout(self.timeout if timeout is None else timeout):
            if self._posts:
                await asyncio.wait(self._posts)
            if self._writer is not None:
                await self._writer.drain()

    async def close(self) -> None:
        """End, and cancel unfinished posts. What is on its way may be written or not."""
        self._move_in()
        for post in self._posts:
            post.cancel()
        await self._end_session()

    async def _end_session(self) -> None:
        writer, self._writer = self._writer, None
        if writer is not None and self._parting is not None:
            self._parting.detach()
            await writer.close()

    async def writer(self) -> SessionWriter:
        """The current session, for one caller at a time. One that is broken, or whose history is long, is replaced."""
        self._move_in()
        if self.locator.known is None:
            await asyncio.to_thread(self.locator.place)
        writer = self._writer
        if writer is not None and (writer.is_broken or writer.has_long_history):
            if not writer.is_broken:
                await writer.drain()
            await self._end_session()
        if self._writer is None:
            writer = SessionWriter(self.locator, _session_here(self._named, self._opener), keeps_history=self._keeps_history)
            await writer.start()
            self._writer, self._parting = writer, weakref.finalize(self, writer.let_go)
            self._parting.atexit = False  # other threads may still append
        return self._writer


class Log:
    """A log for programs without asyncio; see `open`. Threads may share it, and other processes may be sent it."""

    def __init__(
        self, where: Where = None, *, session: str | None = None, timeout: float = TIMEOUT, history: bool = True
    ) -> None:
        self._log = AsyncLog(where, session=session, timeout=timeout, history=history)
        self._key = secrets.token_hex(8)
        _logs[self._key] = self

    def __reduce__(self) -> tuple[Any, ...]:
        log = self._log
        return _received, (self._key, log._opener, log.locator.where, log._named, log.timeout, log._keeps_history)

    @property
    def session(self) -> str:
        """The name under which this program writes now; empty before its first message."""
        return self._log.session

    def __enter__(self) -> Log:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        if background.has_begun():
            background.do(self._log.__aexit__(failure))
            background.await_callbacks(self._log.timeout)

    def append(self, text: str, *, timeout: float | None = None) -> Entry:
        """Append a message, and wait until it is in the file.

        Raises: NotWritten, Unknown.
        """
        return background.do(self._log.append(text, timeout=timeout))

    def append_all(self, texts: Iterable[str], *, timeout: float | None = None) -> list[Entry]:
        """Append messages in this order; they are on their way together, which is much faster than one by one.

        Raises: NotWritten or Unknown for the first one that is not acknowledged; `error.written` has those before it.
        """
        return background.do(self._log.append_all(_listed(texts), timeout=timeout))

    def post(self, text: str, *, timeout: float | None = None) -> Future[Entry]:
        """Append a message without waiting: the future has its entry, or the error of `append`."""
        return background.post(self._log._append_posted(text, timeout))

    def is_written(self, error: Unknown) -> bool:
        """Whether a message whose fate was unknown is in the file by now. A no may still become a yes.

        Raises: TimeoutError if no node can say.
        """
        return background.do(self._log.is_written(error))

    def read(self, *, follow: bool = False) -> Iterator[Entry]:
        """Everybody's entries, in the one order; with `follow`, also those to come.

        Raises: FileNotFoundError if the file is on another machine.
        """
        reader = _reader(self._log.locator.place())
        while True:
            yield from reader.news()
            if not follow:
                return
            time.sleep(LOOK)

    def flush(self, *, timeout: float | None = None) -> None:
        """Wait until each `post` has its result, and all that was sent is in the file.

        Raises: TimeoutError.
        """
        background.do(self._log.flush(timeout=timeout))
        background.await_callbacks(self._log.timeout if timeout is None else timeout)

    def close(self) -> None:
        """End, and cancel unfinished posts. What is on its way may be written or not; call `flush` first."""
        if background.has_begun():
            background.do(self._log.close())


_logs: weakref.WeakValueDictionary[str, Log] = weakref.WeakValueDictionary()


@lru_cache(maxsize=64)
def _received(key: str, opener: int, where: str, session: str | None, timeout: float, history: bool) -> Log:
    """A log that was pickled. A worker gets the same one with each task, and so writes in one session."""
    log = _logs.get(key) or Log(where, session=session, timeout=timeout, history=history)
    log._key, log._log._opener = key, opener
    return log


def _session_here(named: str | None, opener: int) -> str | None:
    """Only the process that opened a log writes under the very name."""
    return named if not named or opener == os.getpid() else f"{named}.{os.getpid()}"[-MAX_SESSION:]


def _listed(texts: Iterable[str]) -> list[str]:
    """The messages of a batch; a generator runs in its caller's thread."""
    if isinstance(texts, str):
        raise TypeError("append_all takes several messages; append takes one")
    batch = list(texts)
    for text in batch:
        if not isinstance(text, str):
            raise TypeError(f"a message is a str, not {type(text).__name__}")
    return batch


async def _post(client: Client, texts: list[str], posted: list[_Posted]) -> ClientProtocolError | None:
    """Send messages up to the first one that can never be taken; returns what is wrong with it."""
    for text in texts:
        stamp, future = time.time_ns() // 1000, asyncio.get_running_loop().create_future()
        try:
            await client.post(text, stamp, future)
        except ClientProtocolError as error:
            return error
        posted.append((text, stamp, future))
    return None


def _entries(posted: list[_Posted], session: str) -> list[Entry]:
    """The messages that are acknowledged."""
    entries = []
    for text, stamp, answer in posted:
        if not answer.done() or answer.exception() is not None:
            break
        ack = answer.result()
        entries.append(Entry(text, session, moment(stamp), ack.node, ack.offset, ack.round, ack.seq))
    return entries


def _failure(client: Client | None, unanswered: list[asyncio.Future[Ack]], cause: Exception | None) -> NotWritten | Unknown:
    """What is known of the first message without an acknowledgement. What no node has got yet is taken back."""
    if not isinstance(cause, TimeoutError):
        why = str(cause)
    elif client is not None and client.turned_away is not None:
        why = client.turned_away[1]
    else:
        why = "the nodes have no majority, or are busy" if client is not None and client.is_connected else "no node answers"
    if client is not None and unanswered:
        for answer in reversed(unanswered):
            client.withdraw(answer)
        if (seq := client.seq_of(unanswered[0])) is not None:
            return Unknown(f"Message {seq} of {client.session} may or may not be written: {why}.", client.session, seq)
    return NotWritten(f"Not written: {why}.")


def _reader(place: ClusterPlace) -> EntryReader:
    if place.output is None:
        raise FileNotFoundError("The shared file is not on this machine: open the log in the directory of its cluster.")
    return EntryReader(place.output)
