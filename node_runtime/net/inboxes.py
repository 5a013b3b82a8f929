"""The memory that the unfinished requests of all clients share.

While it is used up, less is read at a time, and who has sent half a request waits with the other half, all but one: so every
request is finished some time, or given up when it takes too long.
"""

from __future__ import annotations

import asyncio
from typing import Protocol

from node_runtime.protocol.budget import INBOXES

_READ = 64 * 1024
_SMALL_READ = 4 * 1024  # while the memory is used up


class InboxOwner(Protocol):
    """A connection with an inbox."""

    def go_on(self) -> None:
        """Read the other half."""


class Inboxes:
    """`buffer` is where the next read goes."""

    def __init__(self) -> None:
        self.held = 0  # bytes
        self.waiting: dict[InboxOwner, None] = {}  # with half a request, in the order in which they came
        self._first: InboxOwner | None = None  # the one that does not have to wait
        self._whole = memoryview(bytearray(_READ))  # shared: it is emptied before the loop reads again
        self.buffer = self._whole

    @property
    def is_over_budget(self) -> bool:
        """Whether the memory is used up."""
        return self.held > INBOXES

    def change(self, client: InboxOwner, size: int, before: int) -> None:
        """A client's inbox, which had `before` bytes, has `size`."""
        self.held += size - before
        self.buffer = self._whole[:_SMALL_READ] if self.is_over_budget else self._whole
        if not size:
            self.waiting.pop(client, None)
            self._first = None if client is self._first else self._first
        if self.waiting and (self._first is None or self.held < INBOXES // 2):
            self._first = next(iter(self.waiting))
            del self.waiting[self._first]
            asyncio.get_running_loop().call_soon(self._first.go_on)

    def has_to_wait(self, client: InboxOwner) -> bool:
        """Whether a client with half a request has to wait with the other half; then it is told to go on."""
        if not self.is_over_budget or client is self._first:
            return False
        if self._first is None:
            self._first = client
            return False
        self.waiting[client] = None
        return True
