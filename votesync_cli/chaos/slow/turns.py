"""Tells the nodes' turns at the file apart, for the plan of the slow test and for its count. Does no I/O.

A change begins a turn if the last one was another node's, if the node has read the file since, or if it discards all that the
node has written. Otherwise the calls do not show whether one turn has two writes, and only their distance suggests it.
"""

from collections import Counter

from votesync_cli.chaos.slow.accesses import TURN_GAP_S, Arrived, Done, Program
from votesync_cli.verify.result.stored_facts import TurnCount

_LONGEST_BURST_S = 1.0  # of writes without a gap that are taken for one turn


class TurnCounter:
    """The `counts` of each node's turns, without the writes that may only set the file up."""

    def __init__(self) -> None:
        self.counts = Counter[str]()
        self._first_contents: list[Done] = []
        self._has_guessed = False
        self._has_rewritten = False
        self._readers: set[Program] = set()
        self._has_written_after_read = False
        self._first_calls: dict[int, Arrived] = {}  # of the turns, until they are done
        self._later_calls: set[int] = set()
        self._last: Done | None = None  # the last change within a turn
        self._began_at = 0.0
        self._has_read = False  # the program of the last change has, since then
        self._has_emptied = False  # within the current turn

    def note_write(self, write: Arrived) -> bool:
        """Note a change that is about to be made, and that is no part of the set-up. Return whether it begins a turn."""
        if self._continues_turn(write):
            self._later_calls.add(write.call)
            return False
        self.counts[write.node] += 1
        self._first_calls[write.call] = write
        self._has_emptied = False
        return True

    def note_result(self, result: Done) -> None:
        """Note what a call has done."""
        first = self._first_calls.pop(result.call, None)
        is_in_turn = first is not None or result.call in self._later_calls
        self._later_calls.discard(result.call)
        if result.operation is None:
            if first and first.operation != "open":  # a lease does not show whether an `open` has led to a write
                self.counts -= Counter([first.node])
        elif result.operation == "read":
            self._readers.add(result.program)
            self._has_read |= self._last is not None and self._last.program == result.program
        elif is_in_turn:
            earlier = [self._last] if self._last else self._first_contents
            is_overwrite = result.operation == "write" and any(map(result.overwrites, earlier))
            self._has_rewritten |= is_overwrite or result.operation in ("empty", "replace")
            self._has_written_after_read |= result.program in self._readers
            self._has_emptied |= result.operation == "empty"
            self._has_read = False
            self._began_at = result.at if first else self._began_at
            self._last = result
        elif result.text and not result.start:
            self._first_contents.append(result)

    def summarize(self, *, has_seen_all: bool) -> TurnCount:
        """Return the count. A write that gives a rewritten file its first content is a turn like any other.

        But nodes that read the file before they write do not replace each other's first content in their turns.
        """
        first_contents = len(self._first_contents) if self._has_rewritten else 0
        if first_contents > 1 and self._has_written_after_read:
            first_contents = 0
        is_complete = has_seen_all and not self._has_guessed and first_contents <= 1
        return TurnCount(self.counts.total() + first_contents, self._has_rewritten, is_complete)

    def _continues_turn(self, write: Arrived) -> bool:
        last = self._last
        if last is None or last.node != write.node:
            return False
        if last.operation == "empty":
            return True
        if self._has_read or write.operation in ("empty", "replace"):
            return False
        if write.operation == "resize":  # it cuts off the rest of a longer value
            return True
        is_soon = write.at - last.at < TURN_GAP_S and write.at - self._began_at < _LONGEST_BURST_S
        self._has_guessed |= not (self._has_emptied and is_soon)
        return is_soon
