"""Turns the events of a running cluster into what its page shows: rounds, states, and the moments between. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from votesync_cli.insight.timeline.diagram import Band, Timeline, live_picture
from votesync_cli.insight.timeline.history import ProcessChange, StateHistory, StateRows
from votesync_cli.insight.timeline.page import ShownMessage, between, entries, round_rows
from votesync_cli.votes.blocks import FileRound
from votesync_cli.votes.cluster_state import ClusterState, Process
from votesync_cli.votes.events import AboutRound, Election, Event, Happening, Members, Start, State
from votesync_cli.votes.recording import Deed, Recording, from_events, onto_axis, pauses
from votesync_cli.votes.rounds import RoundTrace

SETTLED = 0.3  # seconds after an event in which earlier ones of other nodes, and late votes, may still be read
GIVEN_UP = 5.0  # seconds after which a decided round is shown although it is not written
MAX_ROUNDS = 3000  # rows that a new viewer gets; above it, every second one of the older half goes
MAX_EVENTS = 5000  # between the rounds
MAX_PROGRESS = 60_000  # points in the history of the state
MAX_MOMENTS = 2000
_EVENTS_FOR_ROUNDS = 100  # the latest events between the rounds, which may tell how an open round ended
_PROCESS_AFTER: Mapping[str, Process] = {
    "kill": "down",
    "stop": "down",
    "pause": "paused",
    "unpause": "running",
    "start": "running",
}

MessagesBetween = Callable[[int, int], Iterable[ShownMessage]]  # the messages between two offsets of the shared file


class Update(NamedTuple):
    """What is new. `between` has everything between the rounds if that has changed; `end` is the time of the last event."""

    rows: list[list[Any]]
    states: StateRows
    between: dict[str, Any] | None
    end: int


class Chronicle:
    """The run so far. `now` is in seconds of any one clock; the times of the page are in microseconds after `zero`."""

    def __init__(self, lines: MessagesBetween, nodes: Sequence[int] = ()) -> None:
        self.rows: deque[list[Any]] = deque()
        self.states = StateRows()
        self.state = ClusterState()
        self.between: dict[str, Any] = {"moments": [], "marks": [], "bands": []}
        self.lane_count = max(nodes, default=-1) + 1  # the number of a node is that of its lane
        self.zero: int | None = None
        self.end = 0
        self._nodes = nodes
        self._lines = lines
        self._history: StateHistory | None = None
        self._base: int | None = None  # when the axis begins, in Unix microseconds
        self._shifts: dict[int, int] = {}  # from the clock of each node to the axis
        self._pending: list[tuple[float, Event | ProcessChange]] = []  # not yet in the history, each with when it was read
        self._deeds: Sequence[Deed] = ()
        self._events: deque[Event] = deque(maxlen=MAX_EVENTS)  # between the rounds
        self._latest: dict[int, Event] = {}  # the last event of each node: when it died, if it did
        self._open: list[AboutRound] = []  # of rounds that have no row yet
        self._unvoted: list[list[Any]] = []
        self._last_row = 0
        self._is_between_stale = False

    @property
    def began(self) -> float | None:
        """When the page's time begins, in Unix seconds."""
        return None if self.zero is None or self._base is None else (self._base + self.zero) / 1e6

    def add_event(self, event: Event, *, is_shown: bool = True) -> None:
        """Add an event; those of a node come in order. A round that is not shown gets no row, but counts for the state."""
        if isinstance(event, Start) or event.node not in self._shifts:
            self._shifts[event.node] = self._find_shift(event.t, event.ts)
        event.t += self._shifts[event.node]
        self._pending.append((event.heard, event))
        named = (*event.voters, *event.learners) if isinstance(event, State | Members) else ()
        self.lane_count = max(self.lane_count, *(node + 1 for node in (event.node, *named)))
        previous = self._latest.get(event.node)
        self._latest[event.node] = event
        if isinstance(event, AboutRound):
            if is_shown and event.round > self._last_row:
                self._open.append(event)
        elif not isinstance(event, State) and not (_is_pre_vote(event) and _is_pre_vote(previous)):
            if isinstance(event, Start) and previous is not None:
                self._events.append(previous)  # since when it was down
            self._events.append(event)

    def set_deeds(self, deeds: Sequence[Deed], now: float) -> None:
        """Take the whole record of what was done to the nodes by hand, which they cannot log."""
        known = set(self._deeds)
        for deed in deeds:
            if deed not in known and deed.node is not None and deed.verb in _PROCESS_AFTER:
                self.observe({deed.node: _PROCESS_AFTER[deed.verb]}, deed.t, deed.ts, now)
        self._deeds = deeds

    def observe(self, processes: Mapping[int, Process], t: int, ts: float, now: float) -> None:
        """Take the state of processes at `t`, in microseconds of this machine's monotonic clock, which is `ts` in Unix time."""
        t += self._find_shift(t, ts)
        for node, process in processes.items():
            self.lane_count = max(self.lane_count, node + 1)
            self._pending.append((now, ProcessChange(t, node, process)))

    def add_file_rounds(self, rounds: Iterable[FileRound], t: int) -> None:
        """Take rounds that nodes without vote logs have written by `t`, in microseconds of the monotonic clock."""
        if self._last_row or self._open:
            return
        for round_ in rounds:
            self.zero = t if self.zero is None else self.zero
            start = t - self.zero
            self.end = max(self.end, start)
            count = len(round_.blocks)
            self._unvoted.append([round_.ordinal, start, 0, "written", None, 0, count, [], [], [], entries(round_), []])

    def take(self, now: float) -> Update:
        """Return what is complete by now."""
        states = self._advance_history(now)
        rows = [*self._unvoted, *self._take_rows(now)]
        self._unvoted = []
        self._keep(rows)
        before = self.between
        if self._is_between_stale:
            self.between = self._describe_between()
            self._is_between_stale = False
        return Update(rows, states, self.between if self.between != before else None, self.end)

    def rows_of(self, events: Sequence[Event], number: int, lines: MessagesBetween) -> list[list[Any]]:
        """Return the row of one round, made of these events alone; none if they do not show it written. Changes nothing."""
        lanes = max([self.lane_count, *(event.node + 1 for event in events)])
        recording = from_events(events, self._base, range(lanes))
        trace = recording.traces.get(number)
        if self.zero is None or trace is None or trace.state != "written":
            return []
        picture = live_picture(recording, {number: trace}, self.zero, recording.events[-1].t)
        return round_rows(picture, {number: _read_entries(trace, lines)})

    def _find_shift(self, t: int, ts: float) -> int:
        clock_start = int(ts * 1e6) - t
        if self._base is None:
            self._base = clock_start
        return onto_axis(clock_start, self._base)

    def _advance_history(self, now: float) -> StateRows:
        """Add the items that no earlier ones can follow any more."""
        settled = [item.t for heard, item in self._pending if now - heard >= SETTLED]
        if not settled:
            return StateRows()
        until = max(settled)
        items = sorted((item for _, item in self._pending if item.t <= until), key=lambda item: item.t)
        self._pending = [(heard, item) for heard, item in self._pending if item.t > until]
        if self._history is None:
            self.zero = items[0].t if self.zero is None else self.zero
            self._history = StateHistory(self.zero, self._nodes, max_moments=MAX_MOMENTS)
        for item in items:
            self._history.add(item)
        states = self._history.take()
        has_events = any(isinstance(item, Happening) and not _is_pre_vote(item) for item in items)
        moments = self._history.finder.moments
        has_new_moment = bool(moments) and moments[-1].end + self._history.zero >= items[0].t
        self._is_between_stale |= has_events or has_new_moment or bool(states.frames)
        if states or has_events:
            self.end = max(self.end, self._history.now)
            self.state = self._history.current_state()
            self.states.extend(states, MAX_PROGRESS)
        return states

    def _record(self, events: Iterable[Event]) -> Recording:
        unique = {id(event): event for event in events}
        return from_events(sorted(unique.values(), key=lambda event: event.seq), self._base, range(self.lane_count))

    def _take_rows(self, now: float) -> list[list[Any]]:
        if self.zero is None or not self._open:
            return []
        recording = self._record([*list(self._events)[-_EVENTS_FOR_ROUNDS:], *self._open])
        ready = self._find_ready(recording, now)
        if not ready:
            return []
        self._last_row = max(ready)
        self._open = [event for event in self._open if event.round > self._last_row]
        picture = live_picture(recording, ready, self.zero, recording.events[-1].t)
        return round_rows(picture, {index: _read_entries(trace, self._lines) for index, trace in ready.items()})

    def _find_ready(self, recording: Recording, now: float) -> dict[int, RoundTrace]:
        heard: dict[int, float] = {}
        for event in self._open:
            heard[event.round] = max(heard.get(event.round, 0.0), event.heard)
        ready = {}
        for index in sorted(heard.keys() & recording.traces.keys()):
            trace = recording.traces[index]
            if trace.state not in ("written", "decided") or trace.winner is None or trace.winner.leader is None:
                continue  # another leader may decide another round with this number
            if now - heard[index] < (SETTLED if trace.state == "written" else GIVEN_UP):
                break  # later ones wait, so that rows are in order
            ready[index] = trace
        return ready

    def _describe_between(self) -> dict[str, Any]:
        assert self._history is not None
        assert self.zero is not None
        last = self.zero + self._history.now + 1  # what ended just now is over
        recording = self._record(event for event in (*self._events, *self._latest.values()) if event.t <= last)
        recording.paused = pauses(self._deeds, self._base, last)
        picture = live_picture(recording, {}, self.zero, last)
        picture.bands += self._find_silent_deaths(recording, picture, last)
        return between(picture, self._history)

    def _find_silent_deaths(self, recording: Recording, picture: Timeline, last: int) -> list[Band]:
        """Of nodes that keep no vote log, only the deeds show that they were killed or stopped."""
        zero = picture.zero
        logging = {event.node for event in recording.events if isinstance(event, Start | AboutRound)}
        return [
            Band(node, max(0, since - zero), until - zero, "down", f"node {node} was down", is_open=until >= last)
            for since, until, node in pauses(self._deeds, self._base, last, ("kill", "stop"))
            if node not in logging and until >= zero
        ]

    def _keep(self, rows: Iterable[list[Any]]) -> None:
        self.rows.extend(rows)
        if len(self.rows) > MAX_ROUNDS:
            older = len(self.rows) // 2
            self.rows = deque(row for index, row in enumerate(self.rows) if index >= older or index % 2)


def _is_pre_vote(event: Event | None) -> bool:
    return isinstance(event, Election) and event.pre


def _read_entries(trace: RoundTrace, lines: MessagesBetween) -> list[ShownMessage]:
    ballot = trace.winner.ballot if trace.winner is not None else None
    return list(lines(ballot.offset, ballot.end)) if ballot is not None and ballot.count else []
