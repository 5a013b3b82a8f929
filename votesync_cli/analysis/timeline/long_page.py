"""Produces the page's data for a long run in chunks, from one window of rounds at a time. Does no I/O.

The result equals that of `page.build_page_data` for the whole run, but the run's events are never all in memory.
"""

from __future__ import annotations

import heapq
import math
from bisect import bisect_left
from collections import deque
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Any

from votesync_cli.analysis.timeline import page
from votesync_cli.analysis.timeline.diagram import Timeline, draw_rounds, draw_timeline
from votesync_cli.analysis.timeline.history import ProcessChange, StateHistory
from votesync_cli.votelog.blocks import FileRound
from votesync_cli.votelog.events import Event, Leader, RoundEvent
from votesync_cli.votelog.recording import Recording
from votesync_cli.votelog.rounds import MAX_LOST_ROUNDS

_time_of = attrgetter("t")


class LongPageBuilder:
    """Reads the windows of a run in the order of their rounds. `diagram` has the times of the rounds, but not their events."""

    def __init__(self, outline: Recording, rounds: range, file_rounds: Iterator[FileRound]) -> None:
        self.diagram: Timeline = draw_timeline(outline)
        self.rounds_by_offset: dict[int, int] = {}
        self._end = outline.events[-1].t
        empty_rounds = sum(isinstance(event, Leader) and event.term > 1 for event in outline.events)  # not logged
        step = page.sampling_step(len(rounds) - empty_rounds)
        self._shown_rounds = range(rounds.start, rounds.stop, step)
        self._file_rounds = file_rounds
        # A proposal that was replaced may lie further in the file than the next window's first rounds.
        self._recent_messages: deque[tuple[int, list[page.ShownMessage]]] = deque(maxlen=MAX_LOST_ROUNDS)
        self._replayed_until = -math.inf
        self._history = StateHistory(self.diagram.origin, shown_rounds=self._shown_rounds)
        self._process_changes = deque(sorted(page.find_process_changes(self.diagram), key=_time_of))
        self._waiting_events: list[Event] = [event for event in outline.events if not isinstance(event, RoundEvent)]

    def add_window(self, window: Recording) -> list[list[Any]]:
        """Take the next window, and return the page's rows for its rounds."""
        if not window.traces:
            return []
        self._replay_until_window(window)
        offsets = {offset: number for offset, number in window.rounds_by_offset.items() if number in window.traces}
        self.rounds_by_offset |= offsets
        drawn = draw_rounds(window, window.traces, self.diagram.origin, self._end)
        self.diagram.rounds += drawn.rounds
        if drawn.points and drawn.points[-1].t > self.diagram.end:
            self.diagram.points.append(drawn.points[-1])  # so that the diagram ends where the run does
        return [row for row in page.build_round_rows(drawn, self._read_messages(offsets)) if row[0] in self._shown_rounds]

    def finish(self) -> StateHistory:
        """Return the history of the cluster's state, after the last window."""
        self._replay(math.inf)
        return self._history

    def _replay_until_window(self, window: Recording) -> None:
        """Replay what came before a window, and keep its own events waiting.

        A node that catches up votes on old rounds long after their time, so events may wait for several windows. Events
        between the rounds are taken from the window again, which has them in their order among the events of its rounds.
        """
        start = min(event.t for event in window.events if isinstance(event, RoundEvent) and event.round in window.traces)
        self._replay(start)
        earlier = [event for event in self._waiting_events if isinstance(event, RoundEvent)]
        window_events = [event for event in window.events if self._is_needed(event, window)]
        self._waiting_events = list(heapq.merge(earlier, window_events, key=_time_of))

    def _is_needed(self, event: Event, window: Recording) -> bool:
        if isinstance(event, RoundEvent):
            return event.round in window.traces
        return event.t >= self._replayed_until

    def _replay(self, until: float) -> None:
        self._replayed_until = max(self._replayed_until, until)
        count = bisect_left(self._waiting_events, self._replayed_until, key=_time_of)
        changes = []
        while self._process_changes and self._process_changes[0].t < until:
            changes.append(self._process_changes.popleft())
        items: Iterable[Event | ProcessChange] = heapq.merge(self._waiting_events[:count], changes, key=_time_of)
        for item in items:
            self._history.add(item)
        del self._waiting_events[:count]

    def _read_messages(self, offsets: dict[int, int]) -> dict[int, list[page.ShownMessage]]:
        """Read the file up to the last of these offsets, and return the first messages of the rounds that begin at them."""
        if not offsets:
            return {}
        recent = self._recent_messages
        messages = {offsets[start]: shown for start, shown in recent if start in offsets}
        last_offset = max(offsets)
        while not recent or recent[-1][0] < last_offset:
            found = next(self._file_rounds, None)
            if found is None:
                break
            recent.append((found.start, page.list_shown_messages(found)))
            if found.start in offsets:
                messages[offsets[found.start]] = recent[-1][1]
        return messages
