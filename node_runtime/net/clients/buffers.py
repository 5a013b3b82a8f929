"""The memory budget that the unprocessed input of all clients shares.

While the budget is exceeded, reads are smaller, and only one client with an incomplete request is read at a time. So every
request is eventually either completed or timed out.
"""

import asyncio
from typing import Protocol

from node_runtime.protocol.budget import REQUEST_BUFFERS

_READ_SIZE = 64 * 1024
_SMALL_READ_SIZE = 4 * 1024  # while the budget is exceeded


class InboxOwner(Protocol):
    """A connection with an inbox."""

    def resume_input(self) -> None:
        """Resume reading an incomplete request."""


class Inboxes:
    """Tracks the total size of all inboxes. `buffer` receives the next read of any connection."""

    def __init__(self) -> None:
        self.total_bytes = 0  # bytes
        self.waiting: dict[InboxOwner, None] = {}  # clients with an incomplete request, oldest first
        self._exempt: InboxOwner | None = None  # the one client that is read despite the budget
        self._full_buffer = memoryview(bytearray(_READ_SIZE))  # shared: it is emptied before the loop reads again
        self.buffer = self._full_buffer

    @property
    def is_over_budget(self) -> bool:
        """Whether the inboxes hold more than their budget."""
        return self.total_bytes > REQUEST_BUFFERS

    def record_size(self, client: InboxOwner, size: int, size_before: int) -> None:
        """Record the new size of a client's inbox, and resume the next waiting client if possible."""
        self.total_bytes += size - size_before
        if self.is_over_budget:
            self.buffer = self._full_buffer[:_SMALL_READ_SIZE]
        else:
            self.buffer = self._full_buffer
        if not size:
            self.waiting.pop(client, None)
            if client is self._exempt:
                self._exempt = None
        if self.waiting and (self._exempt is None or self.total_bytes < REQUEST_BUFFERS // 2):
            self._exempt = next(iter(self.waiting))
            del self.waiting[self._exempt]
            asyncio.get_running_loop().call_soon(self._exempt.resume_input)

    def has_to_wait(self, client: InboxOwner) -> bool:
        """Return whether a client with an incomplete request must pause. If so, queue it for `resume_input`."""
        if not self.is_over_budget or client is self._exempt:
            return False
        if self._exempt is None:
            self._exempt = client
            return False
        self.waiting[client] = None
        return True
