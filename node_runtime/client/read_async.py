"""Reads the log with asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing

from node_runtime.client import read_machine as machine
from node_runtime.client.entries import Entry, EntryParser
from node_runtime.client.places import Locator
from node_runtime.client.read_blocking import RECEIVE_SIZE, execute_locally, start_read
from node_runtime.client.read_cursor import Cursor
from node_runtime.errors import ClientProtocolError


def read_entries_async(locator: Locator, *, after: int | Entry | None, follow: bool, timeout: float) -> AsyncIterator[Entry]:
    """Iterate over the entries after `after`, in log order. With `follow`, wait for new ones.

    Raises: TypeError, ValueError for `after`; while iterating, see `Read.run`.
    """
    return _read(locator, Cursor(after), follow=follow, timeout=timeout)


async def _read(locator: Locator, cursor: Cursor, *, follow: bool, timeout: float) -> AsyncIterator[Entry]:
    steps = start_read(cursor, follow=follow, timeout=timeout)
    parser = EntryParser()
    result: object = None
    with closing(_Driver(locator)) as driver:
        while True:
            try:
                action = steps.send(result)
            except StopIteration:
                return
            if isinstance(action, machine.Deliver):
                for entry in parser.feed(action.data, end=cursor.position):
                    yield entry
                result = None
                await asyncio.sleep(0)  # with data in the buffer, nothing else would let other tasks run
            else:
                result = await driver.execute(action)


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
                async with asyncio.timeout(action.timeout):
                    return await self._reader.read(RECEIVE_SIZE)
            if isinstance(action, machine.Connect):
                async with asyncio.timeout(action.timeout):
                    await self._connect(action)
            elif isinstance(action, machine.Sleep):
                await asyncio.sleep(action.seconds)
            else:
                self.close()
        except (OSError, ClientProtocolError) as error:
            return error
        return None

    def close(self) -> None:
        """Close the connection, if there is one."""
        if self._writer is not None:
            self._writer.transport.abort()  # close() would wait for a node that hangs to end TLS
            self._writer = None

    async def _connect(self, action: machine.Connect) -> None:
        address = action.address
        self._reader, self._writer = await asyncio.open_connection(address.host, address.port, ssl=action.credentials.tls)
        action.credentials.check(self._writer)
        self._writer.write(action.request)
