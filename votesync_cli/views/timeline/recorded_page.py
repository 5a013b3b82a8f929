"""Passes a recorded run to the `PageBuilder`: at once, or one window of rounds at a time if it is long. Does no I/O."""

from collections import Counter, deque
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Any

from votesync_cli.evidence.votelog.blocks import RoundText, parse_file_rounds, split_file_rounds
from votesync_cli.evidence.votelog.events import Event, Leader, RoundEvent
from votesync_cli.evidence.votelog.recording import Recording
from votesync_cli.evidence.votelog.rounds import MAX_LOST_ROUNDS
from votesync_cli.evidence.votelog.text import one_two_five_series
from votesync_cli.evidence.votelog.timing import find_round_span
from votesync_cli.views.timeline import page
from votesync_cli.views.timeline.builder import PageBuilder
from votesync_cli.views.timeline.diagram import Timeline, draw_rounds
from votesync_cli.views.timeline.exchanges import build_exchange_row, list_steps, split_exchanges
from votesync_cli.views.timeline.history import ProcessChange, StateHistory

MAX_PAGE_ROUNDS = 20_000  # a longer run is sampled: its page has every second, fifth, tenth … round


class RecordedPage:
    """The page of a diagram, whose `events` are those that it was drawn from. For a long run, both begin without rounds."""

    def __init__(
        self, diagram: Timeline, events: Sequence[Event], rounds: range, file_lines: Iterable[bytes], *, is_whole: bool = False
    ) -> None:
        self._is_whole = is_whole  # it has all messages of its rounds
        self.diagram = diagram
        self.rounds_by_offset: dict[int, int] = {}
        empty_rounds = sum(isinstance(event, Leader) and event.term > 1 for event in events)  # not logged
        step = next(step for step in one_two_five_series() if len(rounds) - empty_rounds <= step * MAX_PAGE_ROUNDS)
        self.shown_rounds: Container[int] = rounds[::step]
        self._file_lines = file_lines
        self._file_texts = split_file_rounds(file_lines)
        # A proposal that was replaced may lie further in the file than the next window's first rounds.
        self._recent_texts: deque[RoundText] = deque(maxlen=MAX_LOST_ROUNDS)
        self._builder = PageBuilder(StateHistory(diagram.origin, shown_rounds=self.shown_rounds, names=diagram.names))
        self._builder.add([*events, *_find_process_changes(diagram)])

    def build_rows(self, drawn: Timeline, rounds_by_offset: Mapping[int, int]) -> list[list[Any]]:
        """Return the page's rows for the rounds of a diagram. Rounds have to come in their order."""
        self.rounds_by_offset |= rounds_by_offset
        offsets = {offset: number for offset, number in rounds_by_offset.items() if number in self.shown_rounds}
        rows = page.build_round_rows(drawn, self._read_messages(offsets))
        return [row for row in rows if row[0] in self.shown_rounds]

    def build_exchange_rows(self) -> list[list[Any]]:
        """Return the rows of custom nodes that log no votes."""
        diagram = self.diagram
        breaks = {point.t for point in diagram.points if point.event is not None}
        breaks.update(*((band.start, band.end) for band in diagram.bands if not band.is_open))
        breaks.update(band.start for band in diagram.bands)
        exchanges = split_exchanges(list_steps(diagram, parse_file_rounds(self._file_lines)), sorted(breaks))
        return [build_exchange_row(number, steps, is_whole=self._is_whole) for number, steps in enumerate(exchanges, 1)]

    def add_window(self, window: Recording) -> list[list[Any]]:
        """Add the next window of a long run, and return the page's rows for its rounds."""
        if not window.traces:
            return []
        self._add_events(window)
        origin = self.diagram.origin
        spans = filter(None, map(find_round_span, window.traces.values()))
        self.diagram.rounds += [span._replace(start=span.start - origin, end=span.end - origin) for span in spans]
        last = max(window.traces)  # it is drawn to find the end of the run
        traces = {number: trace for number, trace in window.traces.items() if number in self.shown_rounds or number == last}
        drawn = draw_rounds(window, traces, origin, window.events[-1].t, has_bands=False)
        if drawn.points and drawn.points[-1].t > self.diagram.end:
            self.diagram.points.append(drawn.points[-1])  # so that the diagram ends where the run does
        offsets = {offset: number for offset, number in window.rounds_by_offset.items() if number in window.traces}
        return self.build_rows(drawn, offsets)

    def finish(self, title: str, verdict: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
        """Return all data of the page except its `rounds`."""
        self._builder.advance(self.diagram.origin + self.diagram.end)
        return self._builder.describe(self.diagram, title, verdict)

    def _add_events(self, window: Recording) -> None:
        """Build the history up to a window, and add the window's events.

        The events between the rounds are taken from the window again, which has them in order among those of its rounds.
        """
        builder = self._builder
        builder.advance(min(e.t for e in window.events if isinstance(e, RoundEvent) and e.round in window.traces) - 1)
        builder.remove(lambda item: not isinstance(item, RoundEvent | ProcessChange))

        def is_needed(event: Event) -> bool:
            if isinstance(event, RoundEvent):
                return event.round in window.traces
            return event.t > builder.built_until

        builder.add(event for event in window.events if is_needed(event))

    def _read_messages(self, offsets: Mapping[int, int]) -> dict[int, list[page.ShownMessage]]:
        """Read the file up to the last of these offsets, and return the first messages of the rounds that begin at them."""
        if not offsets:
            return {}
        recent = self._recent_texts
        texts = [text for text in recent if text.start in offsets]
        last_offset = max(offsets)
        while not recent or recent[-1].start < last_offset:
            found = next(self._file_texts, None)
            if found is None:
                break
            recent.append(found)
            if found.start in offsets:
                texts.append(found)
        return {offsets[text.start]: page.list_shown_messages(text.parse(Counter()), is_whole=self._is_whole) for text in texts}


def _find_process_changes(diagram: Timeline) -> Iterator[ProcessChange]:
    """Yield the changes that are only known afterwards: a node was paused or killed, or was down since it restarted."""
    if not diagram.has_votes:  # such nodes log neither their start nor their end
        yield from (ProcessChange(diagram.origin - 1, diagram.node_of(lane), "running") for lane in range(diagram.nodes))
    for band in diagram.bands:
        node = diagram.node_of(band.lane)
        start = diagram.origin + band.start
        if band.kind == "paused" or (band.kind == "down" and not diagram.has_votes):
            yield ProcessChange(start, node, "paused" if band.kind == "paused" else "down")
            if not band.is_open:
                yield ProcessChange(diagram.origin + band.end, node, "running")
        elif band.kind == "down" and (not band.is_open or (band.downtime and band.downtime.command)):
            yield ProcessChange(start, node, "down" if band.downtime and band.downtime.is_dated else "unknown")
