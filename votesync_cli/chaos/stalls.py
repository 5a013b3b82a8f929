"""Tells when the file stalls during `chaos`, by the report's definition of an outage. Does no I/O.

An idle cluster writes nothing either. So a time counts only if a message waits, or if there is no leader or no majority: a
client that cannot open its session records no message.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from votesync_cli.evidence.votelog.events import Event, Leader, Start, StepDown
from votesync_cli.evidence.votelog.outages import MIN_OUTAGE_US

_STALL_S = MIN_OUTAGE_US / 1e6


@dataclass(slots=True)
class StallDetector:
    """Follows one file. Times are in Unix seconds. `leader` is the last known one, and None if the nodes have never had one."""

    node_count: int
    leader: int | None
    written_at: float
    stalled_since: float | None = None
    _is_deposed: bool = False
    _blocked_since: float | None = None  # without a leader or a majority
    _next_look_at: float = 0.0  # no stall can be long enough before this time

    def apply(self, event: Event) -> None:
        """Learn from an event whether the cluster has a leader."""
        if isinstance(event, Leader):
            self.leader = event.node
            self._is_deposed = False
        elif isinstance(event, StepDown | Start) and event.node == self.leader:
            self._is_deposed = True

    def update(
        self, now: float, written_at: float, down: Collection[int], measure_wait: Callable[[], float]
    ) -> tuple[float, str] | None:
        """Return a time and what to say about the file, if a stall has begun or ended.

        `down` are the nodes that do not run. `measure_wait` returns for how long the oldest open message has waited, or 0.
        """
        is_blocked = self._is_deposed or self.leader in down or 2 * len(down) >= self.node_count
        self._blocked_since = (self._blocked_since or now) if is_blocked else None
        if written_at > self.written_at:
            self.written_at = written_at
            if (since := self.stalled_since) is not None:
                self.stalled_since = None
                return written_at, f"is written again, after {written_at - since:.1f} s"
        if self.stalled_since is not None or now < max(self._next_look_at, self.written_at + _STALL_S):
            return None
        waiting_since = min(now - measure_wait(), self._blocked_since or now)
        since = max(self.written_at, waiting_since)
        self._next_look_at = since + _STALL_S
        if now < self._next_look_at:
            return None
        self.stalled_since = since
        return since + _STALL_S, f"has not grown for {_STALL_S:g} s"
