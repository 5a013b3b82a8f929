"""Schedules the clients' requests, so that no connection starves the others or the node (invariant 61).

Each connection gets one slice of its requests processed immediately. If it has more, the node stops reading from it, so that
TCP applies backpressure, and it joins one of two queues, which are served round robin:

- The backlog is for connections with new messages. It is served between the steps of the node, as far as the node has room.
  While other connections are appending too, it is served at intervals, because their messages have to wait for everything in
  the same round. The intervals are longer on a slow machine, where the same rate would leave no time for the others.
- The limited queue is for connections whose requests add no messages (queries, duplicates, errors). Together they get up to
  1,000 requests per second, and at most a tenth of the node's time. The pause after a slice is proportional to its cost, so a
  client that sends one query at a time hardly waits.
"""

import asyncio
from collections.abc import Callable
from typing import Protocol

from node_runtime.clock import cpu_ticks, steady_ticks

SLICE = 64  # requests of a connection that are processed at once, at most
FIRST_SLICE = 8  # the same before any of its messages is in the file
FREE_REQUESTS = 8  # requests without a new message per half second; a connection with more is limited
FREE_BURST = 32  # such requests that are tolerated in a burst
# While others are appending, the pause between two slices of the backlog is a multiple of the CPU time for parsing a slice.
# The factor is large because parsing is a small part of what a slice costs the cluster.
_SHARED_FACTOR = 40
_MIN_SHARED_PAUSE_S = 0.008
_MAX_SHARED_PAUSE_S = 0.040
_LIMITED_SLICE = 16  # requests, divided among up to as many limited connections
_PAUSE_S = 0.001  # after a limited slice, for each of its requests
_PAUSE_FACTOR = 9  # the pause is at least this multiple of the time for the slice and the node's resulting step


class PacedConnection(Protocol):
    """A connection with unprocessed requests."""

    def process_requests(self, limit: int = SLICE) -> int:
        """Process up to `limit` requests, and rejoin a queue if any are left. Return how many of them added no message."""

    def is_waiting(self) -> bool:
        """Return whether the node owes it a reply, and therefore has to take a step."""


class Pacer:
    """Serves the backlog and the limited queue.

    `room` returns how many messages the node can take from the backlog now, and `is_shared` whether others are appending.
    """

    def __init__(self, room: Callable[[], int], is_shared: Callable[[], bool]) -> None:
        self._room = room
        self._is_shared = is_shared
        self._backlog_timer: asyncio.TimerHandle | None = None
        self.backlog: dict[PacedConnection, None] = {}  # both queues are in order of arrival
        self._limited: dict[PacedConnection, None] = {}
        self._is_scheduled = False
        self._limited_timer: asyncio.TimerHandle | None = None
        self._limited_from = 0.0  # when the next limited slice may start

    def enqueue(self, client: PacedConnection, *, is_limited: bool) -> None:
        """Queue a connection, to have its `process_requests` called later."""
        if is_limited:
            self._limited[client] = None
            self._schedule_limited()
            return
        self.backlog[client] = None
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._resume_scheduled)

    def discard(self, client: PacedConnection) -> None:
        """Remove a closed connection from the queues."""
        self.backlog.pop(client, None)
        self._limited.pop(client, None)

    def resume(self) -> None:
        """Process some of the backlog, as long as there is room."""
        if not self.backlog or self._backlog_timer is not None:
            return
        room = self._room()
        if not self._is_shared():
            self._serve_backlog(room)
            return
        cpu_before = cpu_ticks()
        self._serve_backlog(min(room, SLICE))
        pause = _SHARED_FACTOR * (cpu_ticks() - cpu_before) / 1_000_000
        pause = min(max(_MIN_SHARED_PAUSE_S, pause), _MAX_SHARED_PAUSE_S)
        self._backlog_timer = asyncio.get_running_loop().call_later(pause, self._end_pause)

    def close(self) -> None:
        """Empty the queues and cancel the timers."""
        self.backlog.clear()
        self._limited.clear()
        for timer in (self._limited_timer, self._backlog_timer):
            if timer is not None:
                timer.cancel()

    def _serve_backlog(self, room: int) -> None:
        while self.backlog and room > 0:
            _pop_first(self.backlog).process_requests(min(SLICE, room))
            room -= SLICE

    def _end_pause(self) -> None:
        self._backlog_timer = None
        self.resume()

    def _resume_scheduled(self) -> None:
        self._is_scheduled = False
        self.resume()

    def _schedule_limited(self) -> None:
        if self._limited_timer is None and self._limited:
            self._limited_timer = asyncio.get_running_loop().call_at(self._limited_from, self._serve_limited)

    def _serve_limited(self) -> None:
        began = steady_ticks()
        cpu_before = cpu_ticks()
        count = min(len(self._limited), _LIMITED_SLICE)
        clients = [_pop_first(self._limited) for _ in range(count)]
        requests = 0
        for client in clients:
            requests += max(1, client.process_requests(_LIMITED_SLICE // count))
        if any(client.is_waiting() for client in clients):
            # Measure elapsed time after the node's step, during which all clients may have waited for the disk.
            asyncio.get_running_loop().call_soon(lambda: self._pause_limited(steady_ticks() - began, requests))
        else:
            self._pause_limited(cpu_ticks() - cpu_before, requests)

    def _pause_limited(self, spent_ticks: int, requests: int) -> None:
        pause = max(_PAUSE_S * requests, _PAUSE_FACTOR * spent_ticks / 1_000_000)
        self._limited_from = asyncio.get_running_loop().time() + pause
        self._limited_timer = None
        self._schedule_limited()


def _pop_first(queue: dict[PacedConnection, None]) -> PacedConnection:
    client = next(iter(queue))
    del queue[client]
    return client
