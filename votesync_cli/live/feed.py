"""Passes the events of a running cluster to the `PageBuilder`, and decides when they are shown. Does no I/O.

Strategy: the logs of the nodes arrive with different delays, and the log of an idle node cannot be told from one that is late.
So `RoundFeed` waits a little, shows what it has, and corrects that if it was wrong. The caller passes each event to `add_event`
as it is read, and calls `take_update` a few times a second. That does three things:

1. It releases events. An event is due `MAX_WAIT` after it was read, and releases all that happened before it. A `written` event
   is due after only `SETTLE_SECONDS`, since its leader's log has the election that led to it.
2. It has the builder turn the released events into states and moments. If one is older than what is built, the builder goes
   back, and the update replaces the page's states from that time on. So the result does not depend on the delays.
3. It draws a row for each round whose `written` event is released. A round that gets another event is drawn again, and one
   that is decided but not written is drawn after `WRITE_TIMEOUT`.

For example, node 0 leads, and the log of node 2 is two seconds late:

    second  is read                                   the update has
    10.0    node 0: ballot and written of round 7     nothing yet
    10.1    node 1: its vote                          nothing yet
    10.3                                              the states up to `written`; row 7
    12.0    node 2: its vote, cast before `written`   the states again, from that vote on; row 7 again, with what node 2 logged

The rest of the class adds what no node can log: that it was killed or frozen (`record_processes`), and when (`_date_crashes`).
"""

import math
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog.clocks import Clocks, measure_zero
from votesync_cli.evidence.votelog.cluster_state import ClusterState, ProcessState
from votesync_cli.evidence.votelog.downtimes import FOREVER, Downtime, LostNodes
from votesync_cli.evidence.votelog.events import Election, Event, Members, PeerDown, RoundEvent, Start, State, Vote, Written
from votesync_cli.evidence.votelog.recording import (
    ManualAction,
    Recording,
    build_recording,
    clock_offset,
    list_commanded_downtimes,
)
from votesync_cli.evidence.votelog.rounds import RoundTrace
from votesync_cli.live.custom_feed import ExchangeFeed, select_recent_rows
from votesync_cli.views.timeline.builder import Item, PageBuilder
from votesync_cli.views.timeline.diagram import Timeline, draw_rounds
from votesync_cli.views.timeline.history import ProcessChange, StateHistory, StateRows
from votesync_cli.views.timeline.page import (
    ROW_MESSAGES,
    ShownMessage,
    build_round_rows,
    describe_between_rounds,
)

SETTLE_SECONDS = 0.3
MAX_WAIT = 1.5  # seconds
WRITE_TIMEOUT = 5.0  # seconds after which a decided round is shown although it is not written
MAX_ROUNDS = 3000  # rows that a new viewer gets; above this, every second row of the older half is dropped
MAX_EVENTS = 5000  # events between the rounds that are kept
MAX_PROGRESS = 60_000  # points in the history of the state
MAX_CHECKPOINTS = 120  # updates that can be revised: half a minute or more
MAX_CRASH_DELAY_US = 10_000_000  # an engine reports a crash at most this long after the peers have noticed it
_REVISED_ROUNDS = 200  # the latest rounds, whose rows are built again if more of their events arrive
_PROCESS_AFTER: Mapping[str, ProcessState] = {
    "kill": "down",
    "stop": "down",
    "pause": "paused",
    "unpause": "running",
    "start": "running",
}

MessagesBetween = Callable[[int, int], Iterable[ShownMessage]]  # the messages between two offsets of the shared file


class FeedUpdate(NamedTuple):
    """What is new or revised. `between` has all marks and bands if they have changed; `end` is the page's present."""

    rows: list[list[Any]]
    states: StateRows | None
    between: dict[str, Any] | None
    end: int


class RoundFeed:
    """The page's data for the run so far. `now` is in seconds on any clock; page times are in microseconds after `origin`."""

    def __init__(self, read_messages: MessagesBetween, nodes: Sequence[int] = (), names: NodeNames = NUMBERED) -> None:
        self.builder = PageBuilder(StateHistory(0, nodes, names=names), MAX_CHECKPOINTS, MAX_PROGRESS)
        self.rows: dict[int, list[Any]] = {}  # by round
        self.diagram = Timeline()  # without rounds
        self.lane_count = max(nodes, default=-1) + 1  # the number of a node is that of its lane
        self.exchanges: ExchangeFeed | None = None
        self.origin: int | None = None
        self.end = 0
        self._read_messages = read_messages
        self._base: int | None = None  # when the axis begins, in Unix microseconds
        self._first_read_at = math.inf  # when the first event was read
        self.clocks = Clocks()
        self._held: list[tuple[float, Item]] = []  # not shown yet, each with the time at which its wait ends
        self._new_items: list[Item] = []  # not passed to the builder yet
        self._crashes: set[ProcessChange] = set()
        self._manual_actions: Sequence[ManualAction] = ()
        self._undrawn_action_times: list[int] = []  # a command changes no frame if the engine has reported its effect before
        self._events: deque[Event] = deque(maxlen=MAX_EVENTS)  # the events between the rounds
        self._last_events: dict[int, Event] = {}  # the last event of each node, which dates its crash if it has crashed
        self._round_events: list[RoundEvent] = []  # of the latest rounds
        self._unwritten_rounds: set[int] = set()  # rounds whose row shows them as only decided
        self._open_rounds: dict[int, float] = {}  # rounds whose row is missing or outdated, with when they last had an event

    @property
    def began(self) -> float | None:
        """When the page's time begins, in Unix seconds."""
        if self.origin is None or self._base is None:
            return None
        return (self._base + self.origin) / 1e6

    @property
    def state(self) -> ClusterState:
        """The state of the cluster in the page's present."""
        return self.builder.history.current_state()

    def add_event(self, event: Event, *, is_shown: bool = True) -> None:
        """Add an event; those of a node come in order. A round that is not shown gets no row, but counts for the state."""
        event.t += self._find_shift(self.clocks.find_event_zero(event))
        event.ts = ((self._base or 0) + event.t) / 1e6  # so that `build_recording` does not shift it again
        self._first_read_at = min(self._first_read_at, event.read_at)
        self._held.append((event.read_at + (SETTLE_SECONDS if isinstance(event, Written) else MAX_WAIT), event))
        self._new_items.append(event)
        named = (*event.voters, *event.learners) if isinstance(event, State | Members) else ()
        self.lane_count = max(self.lane_count, *(node + 1 for node in (event.node, *named)))
        previous = self._last_events.get(event.node)
        self._last_events[event.node] = event
        if isinstance(event, RoundEvent):
            if is_shown:
                self._add_round_event(event)
            return
        is_repeated_pre_vote = _is_pre_vote(event) and _is_pre_vote(previous)
        if isinstance(event, State) or is_repeated_pre_vote:
            return
        if isinstance(event, Start) and previous is not None:
            self._events.append(previous)  # it shows since when the node was down
        if event.kind == "repair":  # it may end the rounds that their own leader has not written
            written = {report.round for report in self._round_events if isinstance(report, Written)}
            for number in (self.rows.keys() & {each.round for each in self._round_events}) - written:
                self._open_rounds.setdefault(number, -math.inf)
        self._events.append(event)

    def set_manual_actions(self, actions: Sequence[ManualAction], now: float) -> None:
        """Set the complete list of manual actions, such as kills and pauses, which the nodes cannot log themselves."""
        known = set(self._manual_actions)
        for action in actions:
            if action not in known and action.node is not None and action.command in _PROCESS_AFTER:
                self.record_processes({action.node: _PROCESS_AFTER[action.command]}, action.t, action.ts, now)
                self._undrawn_action_times.append(action.time_on_axis(self._base))
        self._manual_actions = actions

    def record_processes(
        self, processes: Mapping[int, ProcessState], t: int, ts: float, now: float, finished: Container[int] = ()
    ) -> None:
        """Record the state of processes at `t`, in microseconds of this machine's monotonic clock. `ts` is its Unix time.

        The `finished` nodes are down because they have done their work.
        """
        t += self._find_shift(measure_zero(ts, t))
        for node, process in processes.items():
            self._add_process_change(ProcessChange(t, node, process, has_finished=node in finished), now)

    def record_stored_faults(self, ids: Mapping[int, frozenset[str]], t: int, ts: float, now: float) -> None:
        """Record the ids of the faults on the disks of nodes that are down. The times are as in `record_processes`."""
        t += self._find_shift(measure_zero(ts, t))
        for node, stored in ids.items():
            self._add_process_change(ProcessChange(t, node, "down", stored), now)

    def show_exchanges(self, since: float, t: int, ts: float) -> None:
        """Show custom nodes that log no votes, from `since` on. That and `ts` are Unix seconds; `t` is `ts` on the axis."""
        origin = self._begin_at(t + self._find_shift(measure_zero(ts, t)) - round((ts - since) * 1e6))
        self.exchanges = ExchangeFeed((self._base or 0) + origin)
        self.diagram.has_votes = False
        self.builder.add(ProcessChange(origin - 1, node, "running") for node in range(self.lane_count))

    def take_update(self, now: float) -> FeedUpdate:
        """Return what is new or revised since the last call."""
        self.builder.add(self._new_items)
        if self._crashes or any(isinstance(item, PeerDown | ProcessChange) for item in self._new_items):
            self._date_crashes()
        self._new_items = []
        states = None
        between = None
        if self.builder.items and (self.origin is not None or self._knows_earliest_event(now)):
            self._begin_at(self.builder.items[0].t)
            states = self.builder.advance(self._release(now))
        has_news = states is not None and (bool(states.frames) or self._has_event_since(states.since))
        if has_news or self._take_due_action():
            between = self._redraw_between_rounds()
        rows = self._take_rows(now) if self.exchanges is None else self._take_exchange_rows(self.exchanges)
        if rows:
            self._store_rows(rows)
        self.end = max(self.end, self._find_present(now))
        return FeedUpdate(rows, states, between, self.end)

    def build_single_round(self, events: Sequence[Event], number: int, read_messages: MessagesBetween) -> list[list[Any]]:
        """Return the row of one round, built only from these events; no row if they do not show it as written."""
        lanes = max([self.lane_count, *(event.node + 1 for event in events)])
        recording = build_recording(events, self._base, range(lanes))
        trace = recording.traces.get(number)
        if self.origin is None or trace is None or trace.state != "written":
            return []
        diagram = draw_rounds(recording, {number: trace}, self.origin, recording.events[-1].t)
        return build_round_rows(diagram, {number: _read_round_messages(trace, read_messages)})

    def _find_shift(self, clock_start: int) -> int:
        if self._base is None:
            self._base = clock_start
        return clock_offset(clock_start, self._base)

    def _add_process_change(self, change: ProcessChange, now: float) -> None:
        self.lane_count = max(self.lane_count, change.node + 1)
        self._held.append((now + MAX_WAIT, change))
        self._new_items.append(change)

    def _add_round_event(self, event: RoundEvent) -> None:
        """Open the round of an event, and the earlier rounds about which it tells more than their rows have."""
        self._round_events.append(event)
        self._open_rounds[event.round] = event.read_at
        earlier: set[int] = set()
        if isinstance(event, Vote):
            earlier = self.rows.keys() & range(event.first, event.round)[-_REVISED_ROUNDS:]
        elif isinstance(event, Written):
            earlier = self._unwritten_rounds
            self._unwritten_rounds = set()
        for number in earlier:
            self._open_rounds.setdefault(number, -math.inf)

    def _knows_earliest_event(self, now: float) -> bool:
        """Return whether the page's time can begin. Nothing before that is ever shown, so it waits for the logs.

        An engine may report the processes long before it delivers their logs.
        """
        has_all_logs = len(self._last_events) >= self.lane_count
        return has_all_logs or now >= self._first_read_at + MAX_WAIT

    def _begin_at(self, t: int) -> int:
        """Return the origin, which is the first time that is passed."""
        if self.origin is None:
            self.origin = t
        self.builder.history.origin = self.origin
        return self.origin

    def _release(self, now: float) -> float:
        """Return the time up to which nothing is held back any longer."""
        until = max((item.t for due, item in self._held if due <= now), default=-math.inf)
        self._held = [(due, item) for due, item in self._held if item.t > until]
        return until

    def _date_crashes(self) -> None:
        """Let each node that the engine reports as down be down since a peer lost it, which may be seconds earlier."""
        lost = LostNodes()
        crashes = set()
        for item in self.builder.items:
            if isinstance(item, Event):
                lost.apply(item)
            elif item.process == "paused":  # it was frozen when it was lost, and went down only later
                lost.since.pop(item.node, None)
            elif item.process == "down" and item not in self._crashes:
                t = lost.since.get(item.node, item.t)
                if 0 < item.t - t < MAX_CRASH_DELAY_US:
                    crashes.add(ProcessChange(t, item.node, "down", has_finished=item.has_finished))
        if withdrawn := self._crashes - crashes:
            self.builder.remove(lambda item: isinstance(item, ProcessChange) and item in withdrawn)
        self.builder.add(crashes - self._crashes)
        self._crashes = crashes

    def _take_due_action(self) -> bool:
        """Return whether the history has reached a manual action since the last call."""
        times = self._undrawn_action_times
        self._undrawn_action_times = [t for t in times if t > self.builder.built_until]
        return len(self._undrawn_action_times) < len(times)

    def _has_event_since(self, since: int) -> bool:
        """Return whether there is an event between the rounds from this time of the page on."""
        return any(event.t - (self.origin or 0) >= since for event in self._events)

    def _find_present(self, now: float) -> int:
        """Return the time of the last change, but not beyond the start of a round whose row is about to follow."""
        coming = {number for number, read_at in self._open_rounds.items() if now - read_at <= MAX_WAIT} - self.rows.keys()
        starts = [event.t - (self.origin or 0) for event in self._round_events if event.round in coming]
        return min([self.builder.history.changed_at, *(start - 1 for start in starts)])

    def _make_recording(self, events: Iterable[Event]) -> Recording:
        unique = {id(event): event for event in events}
        return build_recording(sorted(unique.values(), key=attrgetter("node", "seq")), self._base, range(self.lane_count))

    def _record_open_rounds(self) -> Recording:
        first_open = min(self._open_rounds)
        events = [event for event in self._round_events if event.round >= first_open]
        repairs = [event for event in self._events if event.kind == "repair"]  # they may tell how an open round ended
        return self._make_recording([*repairs, *events])

    def _take_exchange_rows(self, exchanges: ExchangeFeed) -> list[list[Any]]:
        breaks = [moment.start for moment in self.builder.states.moments]
        breaks += [item.t - (self.origin or 0) for _, item in self._held if isinstance(item, Event)]
        rows = exchanges.take_rows(sorted(breaks))
        self.end = max([self.end, *(start + duration for _, start, duration, *_ in rows)])
        return rows

    def _take_rows(self, now: float) -> list[list[Any]]:
        """Return the rows of the open rounds that have ended. A round that gets another event later is open again."""
        if self.origin is None or not self._open_rounds:
            return []
        recording = self._record_open_rounds()
        ready = {}
        for number in sorted(self._open_rounds.keys() & recording.traces.keys()):
            trace = recording.traces[number]
            waited = now - self._open_rounds[number]
            if trace.state not in ("written", "decided") or trace.winner is None or trace.winner.leader is None:
                continue  # another leader may decide another round with this number
            if trace.written and trace.written[0].t > self.builder.built_until:
                break  # later ones wait, so that rows are in order
            if not trace.written and waited < (MAX_WAIT if trace.state == "written" else WRITE_TIMEOUT):
                break
            ready[number] = trace
        if not ready:
            return []
        self._open_rounds = {number: read_at for number, read_at in self._open_rounds.items() if number > max(ready)}
        self._unwritten_rounds.update(number for number, trace in ready.items() if trace.state == "decided")
        kept = sorted({event.round for event in self._round_events if event.round <= max(ready)})[-_REVISED_ROUNDS:]
        self._round_events = [event for event in self._round_events if event.round >= kept[0]]
        diagram = draw_rounds(recording, ready, self.origin, recording.events[-1].t)
        return build_round_rows(diagram, {number: self._find_messages(trace) for number, trace in ready.items()})

    def _find_messages(self, trace: RoundTrace) -> list[ShownMessage]:
        """Return the messages of a round. They are read only once, because going back in the file is slow."""
        known: list[ShownMessage] = self.rows[trace.round][ROW_MESSAGES] if trace.round in self.rows else []
        return known or _read_round_messages(trace, self._read_messages)

    def _redraw_between_rounds(self) -> dict[str, Any] | None:
        """Draw the events between the rounds up to the present. Return the marks and bands if they have changed."""
        assert self.origin is not None
        last = int(self.builder.built_until) + 1  # one more, so that what has just ended does not count as open
        recording = self._make_recording(event for event in (*self._events, *self._last_events.values()) if event.t <= last)
        recording.observed = self._list_observed_downtimes()
        diagram = draw_rounds(recording, {}, self.origin, last)
        before = describe_between_rounds(self.diagram)
        diagram.has_votes = self.exchanges is None
        self.diagram = diagram
        after = describe_between_rounds(diagram)
        return after if after != before else None

    def _list_observed_downtimes(self) -> list[Downtime]:
        """Return the recorded commands that ended a process, and each other time in which the ring shows one paused or down."""
        stops = [each for each in list_commanded_downtimes(self._manual_actions, self._base) if each.kind == "down"]
        shown = []
        unfinished: dict[int, Downtime] = {}
        for frame in self.builder.states.frames:
            t = frame.t + (self.origin or 0)
            for number, node in frame.content["nodes"].items():
                if number in unfinished and unfinished[number].kind != node["process"]:
                    shown.append(unfinished.pop(number)._replace(end=t))
                if node["process"] in ("paused", "down") and number not in unfinished:
                    unfinished[number] = Downtime(number, t, FOREVER, "pause" if node["process"] == "paused" else "")
        shown += unfinished.values()
        return stops + [each for each in shown if not any(map(each.is_effect_of, stops))]

    def _store_rows(self, rows: Iterable[list[Any]]) -> None:
        by_round = self.rows | {row[0]: row for row in rows}  # a copy, because other threads read it
        numbers = sorted(by_round)
        if self.exchanges is not None:
            numbers = [row[0] for row in select_recent_rows([by_round[number] for number in numbers])]
        elif len(numbers) > MAX_ROUNDS:
            del numbers[: len(numbers) // 2 : 2]
        self.rows = {number: by_round[number] for number in numbers}


def _is_pre_vote(event: Event | None) -> bool:
    return isinstance(event, Election) and event.pre


def _read_round_messages(trace: RoundTrace, read_messages: MessagesBetween) -> list[ShownMessage]:
    ballot = trace.winner.ballot if trace.winner is not None else None
    if ballot is None or not ballot.count:
        return []
    return list(read_messages(ballot.offset, ballot.end))
