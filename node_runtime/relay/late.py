"""Holds back whole connections and datagrams, so that `grade` can deliver them after later ones, at a moment of its choice.

A connection that is already open is left alone, since TCP keeps its order.
"""

import asyncio
from collections.abc import Iterable

from node_runtime.protocol.messages import NodeId

MAX_HELD = 128  # each connection needs a file descriptor; further ones pass


class LateMessages:
    """The connections and datagrams of one node that are held back, the oldest first."""

    def __init__(self) -> None:
        self._targets = frozenset[NodeId]()
        self._held: list[asyncio.Future[None]] = []

    def __len__(self) -> int:
        return len(self._held)

    def set_targets(self, targets: Iterable[NodeId]) -> None:
        """From now on, hold back what goes to these nodes. What is held already stays so."""
        self._targets = frozenset(targets)

    def hold(self, target: NodeId) -> asyncio.Future[None] | None:
        """Return a future that is done when a new connection or datagram may go on, or None if it may do so at once."""
        if target not in self._targets or len(self._held) >= MAX_HELD:
            return None
        self._held.append(asyncio.get_running_loop().create_future())
        return self._held[-1]

    def release(self, count: int) -> None:
        """Let the oldest `count` go on."""
        for future in self._held[:count]:
            if not future.cancelled():
                future.set_result(None)
        del self._held[:count]
