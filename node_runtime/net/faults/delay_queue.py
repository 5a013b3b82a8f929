"""A queue of data that a fault holds back, for the links of votesync's own nodes and for the relay."""

import asyncio
import heapq
import itertools
import weakref
from collections.abc import Callable, Iterator

from node_runtime.clock import steady_ticks


class DelayQueue:
    """Holds data until its due time, then calls `on_due`. Data that is due at the same tick keeps its order.

    `on_due` is a method of the queue's owner. The reference to it is weak, or the two would form a cycle (invariant 121).
    """

    def __init__(self, on_due: Callable[[], None]) -> None:
        self.size = 0  # bytes
        self._on_due = weakref.WeakMethod(on_due)
        self._heap: list[tuple[int, int, bytes]] = []  # (due tick, insertion order, data)
        self._order = itertools.count()
        self._timer: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return len(self._heap)

    def put(self, due: int, data: bytes) -> None:
        """Hold data back until tick `due`."""
        is_next = not self._heap or due < self._heap[0][0]
        heapq.heappush(self._heap, (due, next(self._order), data))
        self.size += len(data)
        if is_next:
            self._reset_timer()

    def take_due(self, now: int) -> Iterator[bytes]:
        """Yield the data that is due. Items are removed one by one, so that a nested call keeps the order."""
        while self._heap and self._heap[0][0] <= now:
            _, _, data = heapq.heappop(self._heap)
            self.size -= len(data)
            yield data
        self._reset_timer()

    def clear(self) -> None:
        """Drop everything."""
        self._heap.clear()
        self.size = 0
        self._reset_timer()

    def _reset_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._heap and (on_due := self._on_due()) is not None:
            delay = max(0, self._heap[0][0] - steady_ticks()) / 1_000_000
            self._timer = asyncio.get_running_loop().call_later(delay, on_due)
