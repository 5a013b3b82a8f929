"""From the events of a running cluster to rows for its page: each round once, when all of it has been heard. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from votesync_cli.insight.timeline.diagram import Band, Timeline, live_picture
from votesync_cli.insight.timeline.page import ShownMessage, between, entries, round_rows
from votesync_cli.votes.blocks import FileRound
from votesync_cli.votes.events import AboutRound, Event, Start
from votesync_cli.votes.recording import Deed, Recording, from_events, pauses
from votesync_cli.votes.rounds import RoundTrace

SETTLED = 0.3  # seconds after its last event in which late votes on a round may still come
GIVEN_UP = 5.0  # seconds after which a round that is not complete is shown as it is
MOST_ROUNDS = 3000  # rows that a new viewer gets; above it, every second one of the older half goes
MOST_EVENTS = 5000  # events between the rounds

MessagesBetween = Callable[[int, int], Iterable[ShownMessage]]  # the messages between two offsets of the shared file


class News(NamedTuple):
    """What is new: rows of rounds, everything between the rounds if that has changed, and the time of the last event."""

    rows: list[list[Any]]
    between: dict[str, Any] | None
    end: int


class Chronicle:
    """The run so far. Times are in seconds of one clock of the reader; those of the rows are microseconds from `zero`."""

    def __init__(self, lines: MessagesBetween, nodes: Sequence[int] = ()) -> None:
        self._nodes = nodes
        self.rows: deque[list[Any]] = deque()
        self.between: dict[str, Any] = {"moments": [], "marks": [], "bands": []}
        self.picture = Timeline()
        self.zero: int | None = None
        self.end = 0
        self.deeds: Sequence[Deed] = ()  # what was done by hand, which no node can log
        self._lines = lines
        self._base: int | None = None
        self._happenings: list[Event] = []  # between the rounds, in the order in which they were heard
        self._open: list[AboutRound] = []  # of rounds that have no row yet
        self._latest: dict[int, Event] = {}  # the last event of each node: when it died, if it did
        self._unvoted: list[list[Any]] = []
        self._done = 0
        self._has_news = False

    def did(self, deeds: Sequence[Deed]) -> None:
        """Nodes were frozen or woken."""
        self.deeds, self._has_news = deeds, True

    def wrote(self, rounds: Iterable[FileRound], now: int) -> None:
        """Nodes that log no votes have written these rounds by `now`, in microseconds of the monotonic clock."""
        for round_ in () if self._done or self._open else rounds:
            self.zero = now if self.zero is None else self.zero
            self.end = max(self.end, now - self.zero)
            row = [round_.ordinal, now - self.zero, 0, "written", None, 0, len(round_.blocks), [], [], [], entries(round_)]
            self._unvoted.append(row)

    def hear(self, event: Event, *, is_past: bool = False) -> None:
        """Add an event; those of a node come in order. Rounds of the past get no row."""
        if isinstance(event, Start) and event.node in self._latest:
            self._happenings.append(self._latest[event.node])  # since when it was down
        self._latest[event.node], self._has_news = event, True
        if not isinstance(event, AboutRound):
            self._happenings.append(event)
            del self._happenings[:-MOST_EVENTS]
        elif event.round > self._done and not is_past:
            self._open.append(event)

    def take(self, now: float) -> News:
        """The rows that are complete by now."""
        grown, self._unvoted = self._unvoted, []
        self._keep(grown)
        if not (self._has_news or self._open):
            return News(grown, None, self.end)
        events = sorted([*self._happenings, *self._open, *self._latest.values()], key=lambda event: event.seq)
        recording = from_events(list({id(event): event for event in events}.values()), self._base, self._nodes)
        self._has_news = False
        times = [*(event.t for event in recording.events), *(deed.at(recording.base) + 1 for deed in self.deeds)]
        if not recording.events and self.zero is None:  # the axis begins with the first event or message
            return News(grown, None, self.end)
        if self.zero is None:
            self.zero, self._base = times[0], recording.base
        last = max([self.zero, *times])
        recording.paused = pauses(self.deeds, recording.base, last)
        self.end = max(self.end, last - self.zero)
        ready = self._ready(recording, now)
        self.picture = live_picture(recording, ready, self.zero, last)
        self.picture.bands += self._silent_deaths(recording, last)
        rows = round_rows(self.picture, {index: _entries(trace, self._lines) for index, trace in ready.items()})
        if ready:
            self._done = max(ready)
            self._open = [event for event in self._open if event.round > self._done]
            self._keep(rows)
        before, self.between = self.between, between(self.picture)
        return News([*grown, *rows], self.between if self.between != before else None, self.end)

    def rows_of(self, events: Sequence[Event], number: int, lines: MessagesBetween) -> list[list[Any]]:
        """The row of one round, made of these events alone; none if they do not show it written. Changes nothing."""
        recording = from_events(events, self._base, self._nodes)
        trace = recording.traces.get(number)
        if self.zero is None or trace is None or trace.state != "written":
            return []
        picture = live_picture(recording, {number: trace}, self.zero, recording.events[-1].t)
        return round_rows(picture, {number: _entries(trace, lines)})

    def _silent_deaths(self, recording: Recording, last: int) -> list[Band]:
        """Of nodes that keep no vote log, only the deeds show that they were killed or stopped."""
        zero, nodes = self.picture.zero, recording.nodes
        silent = {*nodes} - {event.node for event in recording.events if isinstance(event, Start | AboutRound)}
        return [
            Band(nodes.index(node), max(0, since - zero), until - zero, "down", f"node {node} was down", is_open=until >= last)
            for since, until, node in pauses(self.deeds, recording.base, last, ("kill", "stop"))
            if node in silent and until >= zero
        ]

    def _ready(self, recording: Recording, now: float) -> Mapping[int, RoundTrace]:
        heard: dict[int, float] = {}
        for event in self._open:
            heard[event.round] = max(heard.get(event.round, 0.0), event.heard)
        ready = {}
        for index in sorted(heard.keys() & recording.traces.keys()):
            trace = recording.traces[index]
            if now - heard[index] < (SETTLED if trace.state == "written" else GIVEN_UP):
                break  # later ones wait, so that rows are in order
            ready[index] = trace
        return ready

    def _keep(self, rows: Iterable[list[Any]]) -> None:
        self.rows.extend(rows)
        if len(self.rows) > MOST_ROUNDS:
            older = len(self.rows) // 2
            self.rows = deque(row for place, row in enumerate(self.rows) if place >= older or place % 2)


def _entries(trace: RoundTrace, lines: MessagesBetween) -> list[ShownMessage]:
    ballot = trace.winner.ballot if trace.winner is not None else None
    return list(lines(ballot.offset, ballot.end)) if ballot is not None and ballot.count else []
