"""Tells when the file stalls during `chaos`. Does no I/O.

This collects the times in which a message waits, or there is no leader or no majority. `find_stalls` decides which of them
count, as it does for the report.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from votesync_cli.evidence.votelog.active_faults import ActiveFaults
from votesync_cli.evidence.votelog.cluster_state import ClusterState, NodeState
from votesync_cli.evidence.votelog.events import Event, Leader, Start, StepDown
from votesync_cli.evidence.votelog.outages import MIN_OUTAGE_US, find_stalls

_STALL_S = MIN_OUTAGE_US / 1e6


@dataclass(slots=True)
class StallDetector:
    """Follows one file. Times are in Unix seconds. `leader` is the last known one, and None if the nodes have never had one."""

    voters: tuple[int, ...]
    leader: int | None
    written_at: float
    stalled_since: float | None = None
    _faults: ActiveFaults = field(default_factory=ActiveFaults)
    _is_deposed: bool = False
    _blocked_since: float | None = None  # without a leader or a majority
    _blocked: dict[float, float] = field(default_factory=dict)  # start and end of each blocked time since the last write
    _waiting_since: float = 0.0  # no unanswered message was sent before this time

    def apply(self, event: Event) -> None:
        """Learn from an event whether the cluster has a leader, and which links are cut."""
        self._faults.apply(event)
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
        if self._is_deposed or self.leader in down or not self._has_majority(down):
            self._blocked_since = self._blocked_since or now
            self._blocked[self._blocked_since] = now
        else:
            self._blocked_since = None
        if written_at > self.written_at:
            self.written_at = written_at
            self._blocked = {start: end for start, end in self._blocked.items() if end > written_at}
            if (since := self.stalled_since) is not None:
                self.stalled_since = None
                return written_at, f"is written again, after {written_at - since:.1f} s"
        if self.stalled_since is not None or self._find_stall(now) is None:
            return None
        self._waiting_since = now - measure_wait()  # this reads the histories, so it is done only if there can be a stall
        self.stalled_since = self._find_stall(now)
        if self.stalled_since is None:
            return None
        return self.stalled_since + _STALL_S, f"has not grown for {_STALL_S:g} s"

    def _has_majority(self, down: Collection[int]) -> bool:
        nodes = {node: NodeState(process="down" if node in down else "running") for node in self.voters}
        return bool(ClusterState(nodes, self.voters, faults=self._faults.list_faults(down)).has_majority)

    def _find_stall(self, now: float) -> float | None:
        """Return the start of a stall that lasts until now, if there is one."""
        blocked = [(_to_us(start), _to_us(end)) for start, end in (*self._blocked.items(), (self._waiting_since, now))]
        written_at = _to_us(self.written_at)
        stalls = find_stalls(blocked, [written_at], _to_us(now))
        return next((start / 1e6 for start, end in stalls if start >= written_at and end == _to_us(now)), None)


def _to_us(seconds: float) -> int:
    return round(seconds * 1e6)
