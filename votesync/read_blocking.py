"""Reads the log without an event loop, over the same kind of connection as a blocking writer."""

import secrets
import time
from collections.abc import Generator
from contextlib import closing, suppress
from weakref import WeakSet

from node_runtime.client.places import Locator
from node_runtime.client.real_time import monotonic
from node_runtime.client.sockets import FAILURES, BlockingConnection
from node_runtime.client.stored_errors import drop_frames
from node_runtime.errors import ClientError
from node_runtime.protocol.messages import MAX_NODES
from votesync import read_machine as machine
from votesync.entries import Entry, EntryParser
from votesync.read_cursor import Cursor
from votesync.read_file import find_longest_copy, read_chunk

RECEIVE_SIZE = 64 * 1024


def read_entries(
    locator: Locator, followers: WeakSet[Cursor], cursor: Cursor, *, follow: bool, timeout: float
) -> Generator[Entry]:
    """Iterate over the entries from `cursor` on. With `follow`, wait for new ones until `followers` is cleared.

    Raises: see `Read.run`.
    """
    readers = followers if follow else WeakSet()
    readers.add(cursor)
    parser = EntryParser()
    with closing(read_chunks(locator, cursor, follow=follow, timeout=timeout)) as chunks:
        for chunk in chunks:
            if cursor not in readers:
                return
            yield from parser.feed(chunk, end=cursor.position)


def read_original(locator: Locator, repeat: Entry, timeout: float) -> Entry:
    """Return the entry of a repeated message with the time and node that the file has. Only a read can tell these."""
    if repeat.offset is not None:
        cursor = Cursor()
        cursor.start = repeat.offset
        entries = read_entries(locator, WeakSet(), cursor, follow=False, timeout=timeout)
        with closing(entries), suppress(ClientError, OSError, StopIteration):  # the message is written all the same
            original = next(entries)
            if (original.session, original.text) == (repeat.session, repeat.text):
                return original._replace(round=repeat.round, seq=repeat.seq)
    return repeat._replace(offset=None)  # or else its cursor would not match the file


def read_chunks(locator: Locator, cursor: Cursor, *, follow: bool, timeout: float) -> Generator[bytes]:
    """Yield the bytes of the log from `cursor` on. While nothing arrives, yield an empty chunk periodically."""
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
                result = driver.execute(action)


def start_read(cursor: Cursor, *, follow: bool, timeout: float) -> machine.Steps[None]:
    """Return the steps of a read that uses the real clock and begins at a random node."""
    first_node = secrets.randbelow(MAX_NODES)  # `random` would disturb the sequence of a program that has seeded it
    return machine.Read(cursor, follow=follow, timeout=timeout, clock=monotonic, first_node=first_node).run()


def execute_locally(locator: Locator, action: machine.Locate | machine.ReadFile) -> object:
    """Execute an action that needs no connection."""
    if isinstance(action, machine.ReadFile):
        return read_chunk(find_longest_copy(action.path), action.offset)
    if action.again:
        locator.refresh()
    return locator.location()


class _Driver:
    """Executes the actions of one read."""

    def __init__(self, locator: Locator) -> None:
        self._locator = locator
        self._connection: BlockingConnection | None = None

    def execute(self, action: machine.Action) -> object:
        """Execute an action and return its result. A connection error is returned, not raised."""
        if isinstance(action, machine.Locate | machine.ReadFile):
            return execute_locally(self._locator, action)
        try:
            if isinstance(action, machine.Receive):
                assert self._connection is not None
                return self._connection.receive(RECEIVE_SIZE, action.timeout)
            if isinstance(action, machine.Connect):
                self._connection = BlockingConnection(action.address, action.credentials)
                self._connection.open(action.request, action.timeout)
            elif isinstance(action, machine.Sleep):
                time.sleep(action.seconds)
            else:
                self.close()
        except FAILURES as error:
            return drop_frames(error)
        return None

    def close(self) -> None:
        """Close the connection, if there is one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None
