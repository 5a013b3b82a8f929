"""Decides when the nodes are between two turns, so that a stop leaves their file whole. Does no I/O.

Nothing shows that a node has finished its turn, but the next turn shows it: another node comes to write, or the same one comes
to replace all that it has written. That call is held, and the calls of the current turn go on.
"""

import math
from typing import NamedTuple

from votesync_cli.chaos.slow.accesses import TURN_GAP_S, Arrived, Done
from votesync_cli.evidence.reading.stall import IDLE_SECONDS, STALL_SECONDS

LONGEST_HOLD_S = 25.0  # the tracer lets a call go on after 30 seconds, and Linux ends a lease after 45
_LONGEST_WAIT_S = 20.0
_RESTARTS = ("empty", "replace")  # the operations that discard all that was written before


class FileState(NamedTuple):
    """Whether the file is missing or empty, and for how long it has been unchanged."""

    is_empty: bool
    quiet_seconds: float


class TurnGate:
    """Holds the calls that would begin a turn. With `may_overlap`, the nodes are known not to wait for each other.

    Once it `is_ready`, the nodes can be stopped. If it `is_sure`, it has seen the end of their last turn.
    """

    def __init__(self, now: float, *, may_overlap: bool) -> None:
        self.is_ready = False
        self.is_sure = False
        self.held_since = math.inf  # since when calls have been held without an interruption
        self._began = now
        self._may_overlap = may_overlap
        self._waiting: dict[int, Arrived] = {}
        self._released: set[int] = set()  # the changes that are not done yet
        self._writer = ""  # the node whose change was released last
        self._written_at = -math.inf  # on the clock of the events

    def handle_event(self, event: Arrived | Done) -> None:
        """Note a call, or its end."""
        if isinstance(event, Arrived):
            self._waiting[event.call] = event
            return
        self._waiting.pop(event.call, None)
        if event.call in self._released:
            self._released.remove(event.call)
            self._written_at = event.at

    def release_calls(self, now: float, file: FileState) -> list[int]:
        """Return the calls that go on. The `file` has to be looked at after the last event."""
        calls = [call.call for call in self._waiting.values() if call.operation == "read"]
        changes = [call for call in self._waiting.values() if call.operation != "read"]
        # One change at a time, since each may empty the file. The current writer comes first.
        changes.sort(key=lambda call: call.node != self._writer)
        if not self._released and (change := next((each for each in changes if self._continues_turn(each, now, file)), None)):
            calls.append(change.call)
            changes.remove(change)
            self._released.add(change.call)
            self._writer = change.node
        for call in calls:
            del self._waiting[call]
        if changes or not self.is_ready:
            self.held_since = min(self.held_since, now) if changes else math.inf
        if not self.is_ready:
            self._judge_moment(now, file, changes)
        return calls

    def _continues_turn(self, call: Arrived, now: float, file: FileState) -> bool:
        if file.is_empty:
            return True
        if call.operation in _RESTARTS:
            return False
        if not self._writer:
            return not self.is_ready  # the first call may be from the middle of a turn
        has_no_rival = self.is_ready or now > self._began + STALL_SECONDS  # then only a pause can show the next turn
        may_be_in_turn = call.node == self._writer or (self._may_overlap and call.operation in ("write", "resize"))
        return may_be_in_turn and not (has_no_rival and call.at - self._written_at > TURN_GAP_S)

    def _judge_moment(self, now: float, file: FileState, held: list[Arrived]) -> None:
        is_quiet = file.quiet_seconds > (IDLE_SECONDS if file.is_empty else STALL_SECONDS)
        later = [call for call in held if call.node == self._writer and call.operation not in _RESTARTS]
        has_next_turn = len(held) > len(later) and not self._may_overlap  # otherwise any node may still be in its turn
        self.is_sure = not (self._released or file.is_empty) and (has_next_turn or is_quiet)
        has_paused = not self._released and (bool(later) or is_quiet)
        self.is_ready = self.is_sure or has_paused or now > self._began + _LONGEST_WAIT_S
