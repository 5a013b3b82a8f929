"""Collects a node's events, gives each its time and line number, and writes them to the vote log."""

from collections import Counter
from collections.abc import Callable
from typing import Any

from node_runtime.clock import Clock
from node_runtime.core.state import CoreState
from node_runtime.protocol import votelog
from node_runtime.protocol.events import EVENT_TYPES

REFUSAL_LOG_INTERVAL = 1_000_000  # minimum ticks between two `refused` events for the same port


class EventLog:
    """The vote log of one process. Events wait in `pending` until the driver calls `write_pending`."""

    def __init__(self, state: CoreState, clock: Clock, write: Callable[[bytes], bool]) -> None:
        """`write` writes lines to the vote log and returns False if it is full."""
        self._state = state
        self._clock = clock
        self._write = write
        self._line = 0  # numbers the events, so that readers of the vote log can detect a gap
        self._faults = 0  # rules whose `fault` was logged, and whose `heal` was not
        self.pending: list[dict[str, Any]] = []
        self.has_urgent_event = False  # it has to be written before the queued messages are sent
        self.step_time: tuple[float, int] | None = None  # wall time and ticks for the events of the current step
        self.dropped = 0  # events that did not fit into the vote log
        self._dropped_reported = 0  # how many of them a `dropped` event has reported
        self.refused: Counter[tuple[str, str]] = Counter()  # by port and reason
        self._refusal_logged_at: dict[str, int] = {}  # by port

    def trace(self, event: dict[str, Any]) -> None:
        """Add the time, the term and a line number to an event, and queue it. An undeclared one becomes a `note`."""
        kind = event["event"]
        if kind not in EVENT_TYPES:
            fields = {name: value for name, value in event.items() if name not in ("event", "term")}
            event = votelog.build_note(kind, fields)
        elif kind in ("ballot", "vote"):
            event["faults"] = self._faults  # so that a reader can begin at this line
        elif kind in ("fault", "heal"):
            self._faults += 1 if kind == "fault" else -1
        if kind in ("ballot", "grant"):
            self.has_urgent_event = True
        wall, ticks = self.step_time or (self._clock.wall(), self._clock.steady())
        event.setdefault("term", self._state.term)
        self._line += 1
        event["line"] = self._line
        self.pending.append({"ts": round(wall, 6), "mono": ticks, "node": self._state.me, "event": ""} | event)

    def add(self, event: str, **fields: Any) -> None:
        """Queue the event of this name."""
        self.trace({"event": event, **fields})

    def count_refusal(self, port: str, reason: str) -> bool:
        """Count refused input. Queue at most one event per second and port, and return whether this call did."""
        self.refused[port, reason] += 1
        now = self._clock.steady()
        if now - self._refusal_logged_at.get(port, -REFUSAL_LOG_INTERVAL) < REFUSAL_LOG_INTERVAL:
            return False
        self._refusal_logged_at[port] = now
        self.add("refused", port=port, reason=reason, count=self.refused.total())
        return True

    def write_pending(self) -> None:
        """Write the queued events. If the vote log is full, drop them and log their count later (invariant 70)."""
        events = self.pending
        self.pending = []
        self.has_urgent_event = False
        unreported = self.dropped - self._dropped_reported
        if unreported:
            self.add("dropped", count=unreported, last=self._state.log.last.index)  # appends to `pending`
        if self._write(votelog.encode(*self.pending, *events)):
            self._dropped_reported = self.dropped
        else:
            self.dropped += len(events)
        self.pending.clear()
