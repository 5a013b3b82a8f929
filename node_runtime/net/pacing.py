"""Schedules the clients' requests, so that no connection starves the others or the node (rule 61).

Each connection gets a slice of its requests processed at once. If it has more, the node stops reading from it, so that TCP
applies backpressure, and it joins one of two queues, which are served round robin:

- the backlog, for connections with new messages, served between the steps of the node as far as it has room, or in intervals
  while other connections append too, because their messages wait for those in the same round. The intervals are longer on a
  slow machine, where the same rate would leave no time for the others;
- the limited queue, for connections whose requests add no messages (questions, duplicates, errors). Together they get up to
  1,000 requests per second, and at most a tenth of the node's time. After each slice, the queue pauses for as long as the
  slice was worth, so that whoever asks one thing after the other hardly waits.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from node_runtime.clock import busy_ticks, steady_ticks

SLICE = 64  # requests of a connection that are processed at once, at most
FIRST_SLICE = 8  # the same before any of its messages is in the file
FREE_REQUESTS = 8  # requests without a new message per half second; a connection with more is limited
FREE_BURST = 32  # unless they are so few
_SHARED_PAUSE_S = 0.008, 0.040  # between two slices of the backlog while others append: at least, at most
_SHARED_FACTOR = 40  # times the processor time for reading a slice, which is a small part of what it costs the cluster
_LIMITED_SLICE = 16  # requests, shared by as many limited connections
_PAUSE_S = 0.001  # after a limited slice, for each of its requests
_PAUSE_FACTOR = 9  # the pause is at least so many times as long as the slice, and the step of the node that it led to


class Paced(Protocol):
    """A connection with unprocessed requests."""

    def work(self, most: int = SLICE) -> int:
        """Process up to `most` requests, and join a queue again if any are left; returns how many of them were no messages."""

    def is_waiting(self) -> bool:
        """Whether the node owes it an answer, and so has to take a step."""


class Pacer:
    """The two queues. `room` says how many messages the node takes from the backlog now, `is_shared` whether others append."""

    def __init__(self, room: Callable[[], int], is_shared: Callable[[], bool]) -> None:
        self._room = room
        self._is_shared = is_shared
        self._backlog_timer: asyncio.TimerHandle | None = None
        self.backlog: dict[Paced, None] = {}  # both in the order of arrival
        self._limited: dict[Paced, None] = {}
        self._is_scheduled = False
        self._timer: asyncio.TimerHandle | None = None
        self._limited_from = 0.0  # when the next limited slice may start

    def enqueue(self, client: Paced, *, is_limited: bool) -> None:
        """Call `client.work` when it is its turn."""
        if is_limited:
            self._limited[client] = None
            self._arm()
            return
        self.backlog[client] = None
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._continue)

    def discard(self, client: Paced) -> None:
        """The connection is closed."""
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
        busy = busy_ticks()
        self._serve_backlog(min(room, SLICE))
        least, most = _SHARED_PAUSE_S
        pause = min(max(least, _SHARED_FACTOR * (busy_ticks() - busy) / 1_000_000), most)
        self._backlog_timer = asyncio.get_running_loop().call_later(pause, self._end_pause)

    def close(self) -> None:
        """Process nothing more."""
        self.backlog.clear()
        self._limited.clear()
        for timer in (self._timer, self._backlog_timer):
            if timer is not None:
                timer.cancel()

    def _serve_backlog(self, room: int) -> None:
        while self.backlog and room > 0:
            _pop_first(self.backlog).work(min(SLICE, room))
            room -= SLICE

    def _end_pause(self) -> None:
        self._backlog_timer = None
        self.resume()

    def _continue(self) -> None:
        self._is_scheduled = False
        self.resume()

    def _arm(self) -> None:
        if self._timer is None and self._limited:
            self._timer = asyncio.get_running_loop().call_at(self._limited_from, self._serve_limited)

    def _serve_limited(self) -> None:
        began, busy = steady_ticks(), busy_ticks()
        many = min(len(self._limited), _LIMITED_SLICE)
        clients = [_pop_first(self._limited) for _ in range(many)]
        requests = sum([max(1, client.work(_LIMITED_SLICE // many)) for client in clients])
        if any(client.is_waiting() for client in clients):
            # Runs after the step of the node, in which all clients may have waited for the disk.
            asyncio.get_running_loop().call_soon(lambda: self._pause(steady_ticks() - began, requests))
        else:
            self._pause(busy_ticks() - busy, requests)

    def _pause(self, spent: int, requests: int) -> None:
        pause = max(_PAUSE_S * requests, _PAUSE_FACTOR * spent / 1_000_000)
        self._limited_from = asyncio.get_running_loop().time() + pause
        self._timer = None
        self._arm()


def _pop_first(queue: dict[Paced, None]) -> Paced:
    client = next(iter(queue))
    del queue[client]
    return client
