"""Reads the log with asyncio."""

import asyncio
import socket
import ssl
from collections.abc import AsyncGenerator, Iterator
from contextlib import closing, suppress
from typing import Any
from weakref import WeakSet

from node_runtime.client.async_driver import sleep, time_limit, wait_until_done
from node_runtime.client.places import Locator
from node_runtime.client.sockets import FAILURES
from node_runtime.client.stored_errors import copy_error, drop_frames
from node_runtime.protocol.config import Address
from votesync import read_machine as machine
from votesync.entries import Entry, EntryParser
from votesync.read_blocking import RECEIVE_SIZE, execute_locally, start_read
from votesync.read_cursor import Cursor


class AsyncReader(AsyncGenerator[Entry]):
    """Iterates over the entries from `cursor` on, in log order. With `follow`, it joins `followers` and waits for new ones.

    A generator would end when one wait for its next entry is cancelled. Here a task waits, and the next call takes it over.

    Raises: see `Read.run`.
    """

    def __init__(
        self, locator: Locator, followers: WeakSet[AsyncReader], cursor: Cursor, *, follow: bool, timeout: float
    ) -> None:
        self._cursor = cursor
        self._chunks = _read_chunks(locator, self._cursor, follow=follow, timeout=timeout)
        self._followers = followers if follow else WeakSet()
        self._parser = EntryParser()
        self._entries: Iterator[Entry] = iter(())
        self._task: asyncio.Task[bytes | None] | None = None  # stays after an error, so that each later call raises it too
        self._is_stopped = False

    async def asend(self, value: None) -> Entry:
        while (entry := next(self._entries, None)) is None:
            if self._is_stopped:
                await self.aclose()
                raise StopAsyncIteration
            self._followers.add(self)
            task = self._task = self._task or self._start_fetching()
            if not task.done():
                await wait_until_done(task)
            if task is self._task and not self._is_stopped:
                if (error := task.exception()) is not None:
                    raise copy_error(error)
                chunk = task.result()
                self._task = None
                self._is_stopped = chunk is None
                self._entries = self._parser.feed(chunk or b"", end=self._cursor.position)
        return entry

    async def athrow(self, *error: Any) -> Entry:
        await self.aclose()
        return await super().athrow(*error)

    async def aclose(self) -> None:
        self.stop()
        self._entries = iter(())
        if self._task is not None and not self._task.done():
            await wait_until_done(self._task)
        await self._chunks.aclose()

    def stop(self) -> None:
        """End the iteration after the entries that have arrived. Safe in any thread."""
        self._is_stopped = True
        if self._task is not None:
            with suppress(RuntimeError):  # its event loop is closed
                self._task.get_loop().call_soon_threadsafe(self._task.cancel)

    def _start_fetching(self) -> asyncio.Task[bytes | None]:
        task = asyncio.create_task(_fetch_chunk(self._chunks))
        task.add_done_callback(lambda _: self)  # until then, even a reader that the program has dropped stays a follower
        return task


async def _fetch_chunk(chunks: AsyncGenerator[bytes]) -> bytes | None:
    return await anext(chunks, None)


async def _read_chunks(locator: Locator, cursor: Cursor, *, follow: bool, timeout: float) -> AsyncGenerator[bytes]:
    steps = start_read(cursor, follow=follow, timeout=timeout)
    result: object = None
    with closing(_Driver(locator)) as driver:
        while True:
            try:
                action = steps.send(result)
            except StopIteration:
                return
            if isinstance(action, machine.Deliver):
                result = None
                yield action.data
            else:
                result = await driver.execute(action)


async def _open_streams(address: Address, tls: ssl.SSLContext | None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first address of a host that answers. A cancelled lookup in uvloop's own connect would leave a cycle."""
    found = await asyncio.get_running_loop().getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
    *others, last = (str(each[4][0]) for each in found)
    name = address.host if tls else None
    for host in others:
        try:
            return await asyncio.open_connection(host, address.port, ssl=tls, server_hostname=name)
        except ssl.SSLError:  # a node has answered
            raise
        except OSError as error:
            drop_frames(error)
    return await asyncio.open_connection(last, address.port, ssl=tls, server_hostname=name)


class _Driver:
    """Executes the actions of one read."""

    def __init__(self, locator: Locator) -> None:
        self._locator = locator
        self._reader: asyncio.StreamReader | None = None
        self._writer: asyncio.StreamWriter | None = None

    async def execute(self, action: machine.Action) -> object:
        """Execute an action and return its result. A connection error is returned, not raised."""
        if action == machine.Locate(again=False) and self._locator.cached_location is not None:
            return self._locator.cached_location
        if isinstance(action, machine.Locate | machine.ReadFile):
            return await asyncio.to_thread(execute_locally, self._locator, action)
        try:
            if isinstance(action, machine.Receive):
                assert self._reader is not None
                async with time_limit(action.timeout):
                    return await self._reader.read(RECEIVE_SIZE)
            if isinstance(action, machine.Connect):
                async with time_limit(action.timeout):
                    await self._connect(action)
            elif isinstance(action, machine.Sleep):
                await sleep(action.seconds)
            else:
                self.close()
        except FAILURES as error:
            return drop_frames(error)
        return None

    def close(self) -> None:
        """Close the connection, if there is one."""
        if self._writer is not None:
            self._writer.transport.abort()  # close() would wait for a node that hangs to end TLS
            self._writer = None

    async def _connect(self, action: machine.Connect) -> None:
        self._reader, self._writer = await _open_streams(action.address, action.credentials.tls)
        action.credentials.check(self._writer)
        self._writer.write(action.request)
