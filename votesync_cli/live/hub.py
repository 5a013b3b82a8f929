"""Publishes updates to all viewers of the page. Each viewer reads at its own pace, so a slow one does not delay the others."""

import asyncio
import json
import threading
import time
from collections import Counter, deque
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

from votesync_cli.support.debug_log import suppress_and_log

MAX_VIEWERS = 400
MAX_UPDATES = 1000  # kept for viewers that are behind; a viewer that has missed more reloads the page
# All tabs of a browser share six connections to a server. Further tabs poll, which leaves some for the buttons.
MAX_STREAMS_PER_ADDRESS = 3
POLL_MS = 500
KEEPALIVE_SECONDS = 15.0  # seconds after which an empty line keeps a connection alive


class _Event(NamedTuple):
    number: int
    text: str


def format_event(name: str, content: Any, number: int | None = None) -> str:
    """Return a server-sent event."""
    id_line = "" if number is None else f"id: {number}\n"
    return f"{id_line}event: {name}\ndata: {json.dumps(content, ensure_ascii=False, separators=(',', ':'))}\n\n"


class EventHub:
    """Distributes numbered events. Any thread may publish; streams run in one event loop. `cursor` is the last number."""

    def __init__(self) -> None:
        self.cursor = time.time_ns() // 1000  # above all numbers of an earlier server or run, whose pages then load again
        self._oldest = self.cursor  # a viewer with a lower number has missed something
        self._updates: deque[_Event] = deque()
        self._values: dict[str, _Event] = {}
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._viewers: set[asyncio.Event] = set()
        self._streams: Counter[str] = Counter()
        self._last_event = ""

    @property
    def is_full(self) -> bool:
        """Whether there is no room for one more viewer."""
        return len(self._viewers) >= MAX_VIEWERS

    def append(self, name: str, content: Any) -> None:
        """Publish an update, which adds to the earlier ones."""
        with self._lock:
            self._updates.append(self._make_event(name, content))
            if len(self._updates) > MAX_UPDATES:
                self._oldest = self._updates.popleft().number
        self._wake_viewers()

    def publish(self, name: str, content: Any) -> None:
        """Publish a value, which replaces the earlier one of that name."""
        with self._lock:
            self._values[name] = self._make_event(name, content)
        self._wake_viewers()

    def close(self, last_event: str) -> None:
        """End all streams with an event of this name."""
        self._last_event = last_event
        self._wake_viewers()

    async def stream(self, address: str, cursor: int, *, is_first: bool) -> AsyncIterator[str]:
        """Yield the events after a cursor, and on the first connection of a page all values, too."""
        self._loop = asyncio.get_running_loop()
        wake_up = asyncio.Event()
        is_polling = self._streams[address] >= MAX_STREAMS_PER_ADDRESS
        self._viewers.add(wake_up)
        self._streams += Counter([address])
        try:
            while not self._last_event and cursor >= self._oldest:
                wake_up.clear()
                text, cursor = self._read_after(cursor, with_all_values=is_first)
                is_first = False
                if is_polling:
                    yield f"retry: {POLL_MS}\n{text}{format_event('poll', None, cursor)}"
                    return
                yield text + format_event("synced", None, cursor)
                with suppress_and_log(TimeoutError):
                    await asyncio.wait_for(wake_up.wait(), KEEPALIVE_SECONDS)
            yield format_event(self._last_event or "reload", None)
        finally:
            self._viewers.discard(wake_up)
            self._streams -= Counter([address])

    def _make_event(self, name: str, content: Any) -> _Event:
        self.cursor += 1
        return _Event(self.cursor, format_event(name, content))

    def _read_after(self, cursor: int, *, with_all_values: bool) -> tuple[str, int]:
        with self._lock:
            events = [event for event in self._values.values() if with_all_values or event.number > cursor]
            for event in reversed(self._updates):
                if event.number <= cursor:
                    break
                events.append(event)
            return "".join(event.text for event in sorted(events)), self.cursor

    def _wake_viewers(self) -> None:
        def wake_up() -> None:
            for viewer in self._viewers:
                viewer.set()

        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(wake_up)
