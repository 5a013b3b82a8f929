"""`LogHandler`: the records of Python's `logging`, from many processes, in one file that the cluster writes."""

from __future__ import annotations

import asyncio
import logging
import sys
import time
import weakref
from collections import deque
from concurrent.futures import Future

from node_runtime.client import background
from node_runtime.client.background import AT_EXIT
from node_runtime.client.log import AsyncLog
from node_runtime.client.places import Where
from node_runtime.client.writer import SEARCH_S, SessionWriter
from node_runtime.errors import NodeError
from node_runtime.protocol.blocks import CONTROL
from node_runtime.protocol.messages import MAX_MESSAGE

CAPACITY = 10_000  # records that wait for the cluster
GIVEN_UP = 5.0  # seconds after a flush in vain in which no other one waits: a program that ends flushes several times
PAUSE = 0.005  # seconds

_CUT = " … (cut)"

_handlers: weakref.WeakSet[LogHandler] = weakref.WeakSet()


class LogHandler(logging.Handler):
    r"""Writes log records to the shared file, those of each process in their order. It never blocks the program.

    `where`, `session` and `history` are those of `votesync.open`. While the cluster is down, up to `capacity` records wait.
    More are dropped and counted in `dropped`, and a line in the file says how many. Each record is one line: line ends and
    other control characters are escaped (`\n`).
    """

    def __init__(
        self,
        where: Where = None,
        *,
        level: int = logging.NOTSET,
        capacity: int = CAPACITY,
        session: str | None = None,
        history: bool = True,
    ) -> None:
        self._log = AsyncLog(where, session=session, history=history)
        super().__init__(level)
        self.dropped = 0
        self._capacity = capacity
        self._begin()
        _handlers.add(self)
        background.loop()  # now: a program that is ending may start no thread

    def _begin(self) -> None:
        """In a new process: what waits there belongs to its parent."""
        self._waiting: deque[str] = deque()
        self._missing = 0  # records dropped since the file was told
        self._worker: Future[None] | None = None
        self._news: asyncio.Event | None = None
        self._writer: SessionWriter | None = None
        self._posted = 0  # lines given to this writer
        self._problem = ""  # why the last attempt failed
        self._waits_from = 0.0

    def handle(self, record: logging.LogRecord) -> bool:
        """Pass a record on, unless it tells of this very client: whoever flushes holds the lock, and waits for the client."""
        return not (background.is_here() or record.name == "votesync.log") and bool(super().handle(record))

    def emit(self, record: logging.LogRecord) -> None:
        """Queue a record."""
        try:
            text = one_line(self.format(record))
            loop = background.loop()
        except Exception:  # noqa: BLE001 - as every handler does: a wrong format must not end the program
            self.handleError(record)
            return
        if len(self._waiting) >= self._capacity:
            self.dropped += 1
            self._missing += 1
            return
        self._waiting.append(text)
        if self._worker is None or self._worker.done():
            self._worker = background.start(self._work())
        if self._news is not None:
            loop.call_soon_threadsafe(self._news.set)

    async def _work(self) -> None:
        """Send what waits, for as long as the handler is open."""
        self._news, pause = asyncio.Event(), SEARCH_S[0]
        while True:
            self._news.clear()
            while self._waiting:
                try:
                    await self._send_next()
                    self._problem, pause = "", SEARCH_S[0]
                except NodeError as error:
                    self._problem = str(error)
                    await asyncio.sleep(pause)
                    pause = min(2 * pause, SEARCH_S[1] / 2)
            await self._news.wait()

    async def _send_next(self) -> None:
        writer = await self._log.writer()
        if writer is not self._writer:
            refused = self._unacknowledged()
            self.dropped += refused
            self._missing += refused
            self._writer, self._posted = writer, 0
        if missing := self._missing:
            await writer.post(f"votesync: {missing} log records were dropped here")
            self._missing -= missing
            self._posted += 1
        await writer.post(self._waiting[0])
        self._waiting.popleft()
        self._posted += 1

    def _unacknowledged(self) -> int:
        return self._posted - self._writer.acked if self._writer is not None else 0

    def flush(self) -> None:
        """Wait until the records are in the file, for ten seconds at most; then say on stderr how many are not."""
        if self._worker is None or background.is_here() or time.monotonic() < self._waits_from:
            return
        try:
            background.do(self._until_written(self._worker))
        except TimeoutError:  # not through `logging`, whose only handler may be this one
            left, why = len(self._waiting) + self._unacknowledged(), self._problem or "the cluster did not take them in time."
            sys.stderr.write(f"votesync: {left} log record{'s' * (left != 1)} may be lost: {why}\n")
            self._waits_from = time.monotonic() + GIVEN_UP

    async def _until_written(self, worker: Future[None]) -> None:
        while self._log.locator.known is None and not self._problem and not worker.done():  # the search has a limit of its own
            await asyncio.sleep(PAUSE)
        async with asyncio.timeout(AT_EXIT):
            while self._waiting or self._unacknowledged():
                await asyncio.sleep(PAUSE)

    def close(self) -> None:
        """Write what is left, and end the session.

        A later record begins a new one: `logging.config` closes all handlers, even those that it leaves attached.
        """
        self.flush()
        worker, self._worker = self._worker, None
        if worker is not None:
            worker.cancel()
            background.do(self._log.close())
        super().close()


def one_line(text: str) -> str:
    """The text as a message can have it: control characters escaped, and cut at the longest that a message may be."""
    text = CONTROL.sub(lambda match: repr(match[0])[1:-1], text)
    if 4 * len(text) > MAX_MESSAGE and len(text.encode()) > MAX_MESSAGE:
        text = text.encode()[: MAX_MESSAGE - len(_CUT.encode())].decode(errors="ignore") + _CUT
    return text


def _begin_anew() -> None:
    for handler in _handlers:
        handler._begin()


def _flush_all() -> None:
    for handler in list(_handlers):
        handler.flush()


background.after_fork(_begin_anew)
background.at_exit(_flush_all)
