"""Turns the events of a running cluster into the data of its page: rounds, states, and the moments between rounds. No I/O."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from votesync_cli.analysis.timeline.diagram import Band, Timeline, draw_rounds
from votesync_cli.analysis.timeline.history import ProcessChange, StateHistory, StateRows
from votesync_cli.analysis.timeline.page import ShownMessage, build_round_rows, describe_between_rounds, list_shown_messages
from votesync_cli.votelog.blocks import FileRound
from votesync_cli.votelog.cluster_state import ClusterState, ProcessState
from votesync_cli.votelog.events import ClusterEvent, Election, Event, Members, RoundEvent, Start, State
from votesync_cli.votelog.recording import ManualAction, Recording, build_recording, clock_offset, find_downtimes
from votesync_cli.votelog.rounds import RoundTrace

SETTLE_SECONDS = 0.3  # seconds after an event in which earlier events of other nodes, and late votes, may still be read
WRITE_TIMEOUT = 5.0  # seconds after which a decided round is shown although it is not written
MAX_ROUNDS = 3000  # rows that a new viewer gets; above this, every second row of the older half is dropped
MAX_EVENTS = 5000  # events between the rounds that are kept
MAX_PROGRESS = 60_000  # points in the history of the state
MAX_MOMENTS = 2000
_EVENTS_FOR_ROUNDS = 100  # the latest events between the rounds, which may tell how an open round ended
_PROCESS_AFTER: Mapping[str, ProcessState] = {
    "kill": "down",
    "stop": "down",
    "pause": "paused",
    "unpause": "running",
    "start": "running",
}

MessagesBetween = Callable[[int, int], Iterable[ShownMessage]]  # the messages between two offsets of the shared file


class FeedUpdate(NamedTuple):
    """What is new. `between` has everything between the rounds if that has changed; `end` is the time of the last event."""

    rows: list[list[Any]]
    states: StateRows
    between: dict[str, Any] | None
    end: int


class RoundFeed:
    """The page's data for the run so far. `now` is in seconds on any clock; page times are in microseconds after `origin`."""

    def __init__(self, read_messages: MessagesBetween, nodes: Sequence[int] = ()) -> None:
        self.rows: deque[list[Any]] = deque()
        self.states = StateRows()
        self.state = ClusterState()
        self.between: dict[str, Any] = {"moments": [], "marks": [], "bands": []}
        self.lane_count = max(nodes, default=-1) + 1  # the number of a node is that of its lane
        self.origin: int | None = None
        self.end = 0
        self._nodes = nodes
        self._read_messages = read_messages
        self._history: StateHistory | None = None
        self._base: int | None = None  # when the axis begins, in Unix microseconds
        self._shifts: dict[int, int] = {}  # from the clock of each node to the axis
        self._pending: list[tuple[float, Event | ProcessChange]] = []  # not yet in the history, each with when it was read
        self._manual_actions: Sequence[ManualAction] = ()
        self._events: deque[Event] = deque(maxlen=MAX_EVENTS)  # the events between the rounds
        self._last_events: dict[int, Event] = {}  # the last event of each node, which dates its crash if it has crashed
        self._open_events: list[RoundEvent] = []  # of rounds that have no row yet
        self._file_rows: list[list[Any]] = []  # rows of rounds that are only known from the file
        self._last_row = 0
        self._is_between_stale = False

    @property
    def began(self) -> float | None:
        """When the page's time begins, in Unix seconds."""
        if self.origin is None or self._base is None:
            return None
        return (self._base + self.origin) / 1e6

    def add_event(self, event: Event, *, is_shown: bool = True) -> None:
        """Add an event; those of a node come in order. A round that is not shown gets no row, but counts for the state."""
        if isinstance(event, Start) or event.node not in self._shifts:
            self._shifts[event.node] = self._find_shift(event.t, event.ts)
        event.t += self._shifts[event.node]
        self._pending.append((event.read_at, event))
        named = (*event.voters, *event.learners) if isinstance(event, State | Members) else ()
        self.lane_count = max(self.lane_count, *(node + 1 for node in (event.node, *named)))
        previous = self._last_events.get(event.node)
        self._last_events[event.node] = event
        if isinstance(event, RoundEvent):
            if is_shown and event.round > self._last_row:
                self._open_events.append(event)
            return
        is_repeated_pre_vote = _is_pre_vote(event) and _is_pre_vote(previous)
        if isinstance(event, State) or is_repeated_pre_vote:
            return
        if isinstance(event, Start) and previous is not None:
            self._events.append(previous)  # it shows since when the node was down
        self._events.append(event)

    def set_manual_actions(self, actions: Sequence[ManualAction], now: float) -> None:
        """Set the complete list of manual actions, such as kills and pauses, which the nodes cannot log themselves."""
        known = set(self._manual_actions)
        for action in actions:
            if action not in known and action.node is not None and action.command in _PROCESS_AFTER:
                self.record_processes({action.node: _PROCESS_AFTER[action.command]}, action.t, action.ts, now)
        self._manual_actions = actions

    def record_processes(self, processes: Mapping[int, ProcessState], t: int, ts: float, now: float) -> None:
        """Record the state of processes at `t`, in microseconds of this machine's monotonic clock. `ts` is its Unix time."""
        t += self._find_shift(t, ts)
        for node, process in processes.items():
            self.lane_count = max(self.lane_count, node + 1)
            self._pending.append((now, ProcessChange(t, node, process)))

    def add_file_rounds(self, rounds: Iterable[FileRound], t: int) -> None:
        """Add rounds that nodes without vote logs have written by `t`, in microseconds of the monotonic clock."""
        if self._last_row or self._open_events:
            return
        for round_ in rounds:
            if self.origin is None:
                self.origin = t
            start = t - self.origin
            self.end = max(self.end, start)
            count = len(round_.blocks)
            self._file_rows.append(
                [round_.ordinal, start, 0, "written", None, 0, count, [], [], [], list_shown_messages(round_), []]
            )

    def take_update(self, now: float) -> FeedUpdate:
        """Return what has become complete since the last call."""
        states = self._advance_history(now)
        rows = [*self._file_rows, *self._take_rows(now)]
        self._file_rows = []
        self._store_rows(rows)
        before = self.between
        if self._is_between_stale:
            self.between = self._describe_between()
            self._is_between_stale = False
        return FeedUpdate(rows, states, self.between if self.between != before else None, self.end)

    def build_single_round(self, events: Sequence[Event], number: int, read_messages: MessagesBetween) -> list[list[Any]]:
        """Return the row of one round, built only from these events; no row if they do not show it as written."""
        lanes = max([self.lane_count, *(event.node + 1 for event in events)])
        recording = build_recording(events, self._base, range(lanes))
        trace = recording.traces.get(number)
        if self.origin is None or trace is None or trace.state != "written":
            return []
        diagram = draw_rounds(recording, {number: trace}, self.origin, recording.events[-1].t)
        return build_round_rows(diagram, {number: _read_round_messages(trace, read_messages)})

    def _find_shift(self, t: int, ts: float) -> int:
        clock_start = int(ts * 1e6) - t
        if self._base is None:
            self._base = clock_start
        return clock_offset(clock_start, self._base)

    def _advance_history(self, now: float) -> StateRows:
        """Add the pending items to the history that are so old that no earlier ones can arrive any more."""
        settled = [item.t for read_at, item in self._pending if now - read_at >= SETTLE_SECONDS]
        if not settled:
            return StateRows()
        until = max(settled)
        items = sorted((item for _, item in self._pending if item.t <= until), key=lambda item: item.t)
        self._pending = [(read_at, item) for read_at, item in self._pending if item.t > until]
        if self._history is None:
            if self.origin is None:
                self.origin = items[0].t
            self._history = StateHistory(self.origin, self._nodes, max_moments=MAX_MOMENTS)
        for item in items:
            self._history.add(item)
        states = self._history.take_new_rows()
        has_events = any(isinstance(item, ClusterEvent) and not _is_pre_vote(item) for item in items)
        moments = self._history.moment_finder.moments
        has_new_moment = bool(moments) and moments[-1].end + self._history.origin >= items[0].t
        self._is_between_stale |= has_events or has_new_moment or bool(states.frames)
        if states or has_events:
            self.end = max(self.end, self._history.now)
            self.state = self._history.current_state()
            self.states.extend(states, MAX_PROGRESS)
        return states

    def _make_recording(self, events: Iterable[Event]) -> Recording:
        unique = {id(event): event for event in events}
        return build_recording(sorted(unique.values(), key=lambda event: event.seq), self._base, range(self.lane_count))

    def _take_rows(self, now: float) -> list[list[Any]]:
        if self.origin is None or not self._open_events:
            return []
        recording = self._make_recording([*list(self._events)[-_EVENTS_FOR_ROUNDS:], *self._open_events])
        ready = self._find_ready(recording, now)
        if not ready:
            return []
        self._last_row = max(ready)
        self._open_events = [event for event in self._open_events if event.round > self._last_row]
        diagram = draw_rounds(recording, ready, self.origin, recording.events[-1].t)
        return build_round_rows(
            diagram, {number: _read_round_messages(trace, self._read_messages) for number, trace in ready.items()}
        )

    def _find_ready(self, recording: Recording, now: float) -> dict[int, RoundTrace]:
        """Return the open rounds that are finished, and for which no more events are expected."""
        read_at: dict[int, float] = {}
        for event in self._open_events:
            read_at[event.round] = max(read_at.get(event.round, 0.0), event.read_at)
        ready = {}
        for number in sorted(read_at.keys() & recording.traces.keys()):
            trace = recording.traces[number]
            if trace.state not in ("written", "decided") or trace.winner is None or trace.winner.leader is None:
                continue  # another leader may decide another round with this number
            delay = SETTLE_SECONDS if trace.state == "written" else WRITE_TIMEOUT
            if now - read_at[number] < delay:
                break  # later ones wait, so that rows are in order
            ready[number] = trace
        return ready

    def _describe_between(self) -> dict[str, Any]:
        assert self._history is not None
        assert self.origin is not None
        last = self.origin + self._history.now + 1  # one more, so that what has just ended does not count as open
        recording = self._make_recording(event for event in (*self._events, *self._last_events.values()) if event.t <= last)
        recording.paused = find_downtimes(self._manual_actions, self._base, last)
        diagram = draw_rounds(recording, {}, self.origin, last)
        diagram.bands += self._find_unlogged_downtime(recording, diagram, last)
        return describe_between_rounds(diagram, self._history)

    def _find_unlogged_downtime(self, recording: Recording, diagram: Timeline, last: int) -> list[Band]:
        """Return when nodes without a vote log were down. Only the manual actions show that."""
        origin = diagram.origin
        logging_nodes = {event.node for event in recording.events if isinstance(event, Start | RoundEvent)}
        return [
            Band(node, max(0, since - origin), until - origin, "down", f"node {node} was down", is_open=until >= last)
            for since, until, node in find_downtimes(self._manual_actions, self._base, last, ("kill", "stop"))
            if node not in logging_nodes and until >= origin
        ]

    def _store_rows(self, rows: Iterable[list[Any]]) -> None:
        self.rows.extend(rows)
        if len(self.rows) > MAX_ROUNDS:
            older = len(self.rows) // 2
            self.rows = deque(row for index, row in enumerate(self.rows) if index >= older or index % 2)


def _is_pre_vote(event: Event | None) -> bool:
    return isinstance(event, Election) and event.pre


def _read_round_messages(trace: RoundTrace, read_messages: MessagesBetween) -> list[ShownMessage]:
    ballot = trace.winner.ballot if trace.winner is not None else None
    if ballot is None or not ballot.count:
        return []
    return list(read_messages(ballot.offset, ballot.end))
