"""The state of the cluster over time, in the form in which the page looks it up. Does no I/O.

A frame is the one value from which the ring, the header, the logs and the caption are drawn. It has everything except the last
round of each log, which changes with every round and is kept as points of progress. Times are in microseconds after `origin`.
"""

import math
from bisect import bisect_left
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, product
from operator import attrgetter
from typing import Any, NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.cluster_state import ClusterState, ClusterTracker, NodeState, ProcessState
from votesync_cli.evidence.votelog.events import Event
from votesync_cli.evidence.votelog.text import PRE_CANDIDATE
from votesync_cli.views.timeline import captions
from votesync_cli.views.timeline.election_messages import ElectionMessage
from votesync_cli.views.timeline.fault_captions import describe_links, describe_own_faults, describe_sides, list_faults
from votesync_cli.views.timeline.state_moments import Description, Moment, MomentFinder

DECIDED = -1  # in place of a node, in a point of progress: the last round that is known to be decided
UNKNOWN = -1  # in place of a round


class ProcessChange(NamedTuple):
    """A change of a node's process, as seen from outside. `t` is on the axis of the events.

    `stored_faults` has the ids of the faults with which a node that is down would start again, if they are known.
    """

    t: int
    node: int
    process: ProcessState
    stored_faults: frozenset[str] | None = None
    has_finished: bool = False


class Frame(NamedTuple):
    """The state from time `t` on, in the form that the page receives."""

    t: int
    content: dict[str, Any]


class Progress(NamedTuple):
    """From time `t` on, the log of a node ends with this round."""

    t: int
    node: int
    round: int


class Timer(NamedTuple):
    """The election timer of a follower ran from `start`, the leader's last heartbeat, to `end`."""

    node: int
    start: int
    end: int
    timeout: int


class HeartbeatRoute(NamedTuple):
    """What the faults do to the heartbeats of a leader to one node. `loss` is the share of them that is dropped."""

    leader: int
    receiver: int
    delay_ms: float
    loss: float


class MomentRow(NamedTuple):
    """The frames from `start` to `end`, which the page plays as one scene. `text` describes the last one.

    The times of the `arrows` are after `start`, and so is `won_at`, when an election was won.
    """

    start: int
    end: int
    kind: str
    nodes: Sequence[int]
    term: int
    text: str
    arrows: list[ElectionMessage]
    won_at: int | None


@dataclass(slots=True)
class StateRows:
    """The history from the time `since` on. The first of the `moments` may have begun earlier."""

    since: int = 0
    frames: list[Frame] = field(default_factory=list)
    progress: list[Progress] = field(default_factory=list)
    timers: list[Timer] = field(default_factory=list)
    moments: list[MomentRow] = field(default_factory=list)

    def extended(self, rows: StateRows, limit: float) -> StateRows:
        """Return these rows, continued or revised by later ones. If a list exceeds its limit, drop its older half."""
        frames = _newer_half(_rows_before(self.frames, rows.since, "t") + rows.frames, limit / 10)
        timers = _newer_half(_rows_before(self.timers, rows.since, "end") + rows.timers, limit / 10)
        moments_since = min([rows.since, *(moment.start for moment in rows.moments[:1])])
        moments = _rows_before(self.moments, moments_since, "start") + rows.moments
        moments = _newer_half([moment for moment in moments if moment.start >= frames[0].t], limit / 10)
        progress = _rows_before(self.progress, rows.since, "t") + rows.progress
        if len(progress) > limit:
            kept = _newer_half(progress, limit)
            latest = {point.node: point.round for point in progress[: -len(kept)]}
            progress = [*(Progress(kept[0].t, node, round_number) for node, round_number in latest.items()), *kept]
        return StateRows(0, frames, progress, timers, moments)

    def to_json(self) -> dict[str, Any]:
        """Return the rows for the page. Each frame has only the nodes that differ from the frame before it."""
        frames = []
        known: Mapping[int, Any] = {}
        for t, content in self.frames:
            changed = {number: node for number, node in content["nodes"].items() if known.get(number) != node}
            frames.append([t, content | {"nodes": changed}])
            known = content["nodes"]
        progress = list(chain.from_iterable(self.progress))
        return {"since": self.since, "frames": frames, "progress": progress, "timers": self.timers, "moments": self.moments}


def _rows_before(rows: list[Any], t: int, time_field: str) -> list[Any]:
    return rows[: bisect_left(rows, t, key=attrgetter(time_field))]


def _newer_half(rows: list[Any], limit: float) -> list[Any]:
    return rows[len(rows) // 2 :] if len(rows) > limit else rows


class StateHistory:
    """Builds the history from events and process changes, which are added in the order of time.

    With `shown_rounds`, progress is kept only around those rounds and before each frame.
    """

    def __init__(
        self, origin: int, nodes: Iterable[int] = (), shown_rounds: Container[int] | None = None, names: NodeNames = NUMBERED
    ) -> None:
        self.origin = origin
        self.now = 0
        self.changed_at = -1  # when the page last got something new to show
        self._state = ClusterState(names=names)  # as of the last frame
        self._moment_finder = MomentFinder()
        self._step_time: int | None = None  # `now` on the axis of the events, and not limited to `origin`
        self._previous_now = 0  # of the step before the current one
        self._shown_rounds = shown_rounds
        self._fold = ClusterTracker(nodes)
        self._rows = StateRows()
        self._content: dict[str, Any] = {}
        self._rounds: dict[int, int] = {}  # by node, as of the last point
        self._skipped: dict[int, Progress] = {}
        self._touched: set[int] = set()
        self._has_changed = False

    def add(self, item: Event | ProcessChange) -> None:
        """Add the next item. An item that arrives out of order gets the time of the item before it."""
        if self._step_time is None or item.t > self._step_time:
            self._finish_step()
            self._step_time = item.t
            self._previous_now = self.now
            self.now = max(0, item.t - self.origin)
        if isinstance(item, ProcessChange):
            self._has_changed |= self._fold.set_process(item.node, item.process, has_finished=item.has_finished)
            if item.stored_faults is not None:
                self._has_changed |= self._fold.set_stored_faults(item.node, item.stored_faults)
            return
        self._has_changed |= self._fold.apply(item)
        self._touched.add(item.node)
        self._moment_finder.add_event(item, self._state)
        if isinstance(item, events.State) and item.silent_us is not None and (item.timeout_us or 0) > 0:
            self._rows.timers.append(Timer(item.node, self.now - item.silent_us, self.now, item.timeout_us or 0))

    def take_new_rows(self) -> StateRows:
        """Return the rows that were not returned before, and the newest moment again."""
        self._finish_step()
        self._flush_skipped()
        rows = self._rows
        self._rows = StateRows(self.now + 1, moments=rows.moments[-1:])
        return rows

    def current_state(self) -> ClusterState:
        """Return the state after the last item."""
        return self._fold.state()

    def _finish_step(self) -> None:
        """Record the state after all items with the same time. A node logs several events for one atomic step."""
        if self._step_time is None:
            return
        last_rounds = {node: self._fold.last_round(node) for node in sorted(self._touched)}
        for node, last in last_rounds.items():
            if last is not None and last != self._rounds.get(node):
                self._moment_finder.add_progress(node, last, self._fold.decided)
        if self._has_changed or self._moment_finder.changes:
            self._add_frames(self._step_time)
        for node, last in last_rounds.items():
            self._add_progress(node, UNKNOWN if last is None else last)
        self._add_progress(DECIDED, self._fold.decided)
        self._touched.clear()
        self._has_changed = False

    def _add_frames(self, t: int) -> None:
        """Add the frame of the current step, and before it that of a process or a fault which an election would hide."""
        nodes = {number: self._with_last_round(number, node) for number, node in self._state.nodes.items()}
        before = replace(self._state, nodes=nodes, decided=self._rounds.get(DECIDED, 0))
        after = replace(self._fold.state(), names=before.names)
        finder = self._moment_finder
        is_time_free = self._previous_now < self.now - 1
        if is_time_free and (between := finder.find_state_before_election(before, after)):
            self._add_frame(self.now - 1, between, finder.insert_step(t - 1, before, between))
            before = between
        self._add_frame(self.now, after, finder.finish_step(t, before, after))

    def _add_frame(self, now: int, state: ClusterState, moment: Moment | None) -> None:
        self._state = state
        if moment:
            self._add_moment(now, moment)
        content = describe_frame(self._state, self._moment_finder.newest, self.origin)
        if content != self._content:
            self._content = content
            self._flush_skipped()
            self._rows.frames.append(Frame(now, content))
            self.changed_at = now

    def _add_moment(self, now: int, moment: Moment) -> None:
        """Add the row of a moment that has just begun, or replace that of one that continues."""
        if moment.end < self.origin:
            return  # before the part of the run that is shown
        start = max(moment.start, self.origin)
        arrows = [_place_in_moment(message, start) for message in moment.list_messages()]
        kind, nodes, sentences, term, _ = moment.describe(self._state)
        won_at = next((change.event.t - start for change in moment.changes if isinstance(change.event, events.Leader)), None)
        row = MomentRow(start - self.origin, now, kind, nodes, term, " ".join(sentences), arrows, won_at)
        moments = self._rows.moments
        if moments and moments[-1].start == row.start:
            moments.pop()
        moments.append(row)
        self.changed_at = now

    def _with_last_round(self, number: int, node: NodeState) -> NodeState:
        last = self._rounds.get(number, UNKNOWN)
        return replace(node, last=None if last == UNKNOWN else last)

    def _add_progress(self, node: int, round_number: int) -> None:
        """Record the last round of a node's log."""
        if self._rounds.get(node, UNKNOWN) == round_number:
            return
        self.changed_at = self.now
        self._rounds[node] = round_number
        self._skipped[node] = Progress(self.now, node, round_number)
        shown = self._shown_rounds
        if self._has_changed or shown is None or any(round_number + offset in shown for offset in (-1, 0, 1)):
            self._rows.progress.append(self._skipped.pop(node))

    def _flush_skipped(self) -> None:
        self._rows.progress.extend(self._skipped.values())
        self._skipped.clear()


def _place_in_moment(message: ElectionMessage, start: int) -> ElectionMessage:
    """Return a message with its times after `start`. An earlier moment has shown the first half of one that left before."""
    if message.sent < start and message.kind != "leads":
        return message._replace(sent=-1, arrives=message.arrives - start, fate="released")
    return message._replace(sent=message.sent - start, arrives=message.arrives - start)


def describe_frame(state: ClusterState, moment: Moment | None = None, origin: int = 0) -> dict[str, Any]:
    """Return all that the page draws of a state, except the last rounds. `moment` is the newest one.

    The page shows either the `caption`, or the `headline`, which is its first sentence, followed by the `outlook`.
    While there is no majority, both are the same, so that nothing else takes the place of that.
    """
    description = moment.describe(state) if moment else Description("", (), ())
    outlook = captions.describe_outlook(state)
    sentences = description.sentences[:2]
    if sentences and captions.lacks_majority(state):
        sentences = [sentences[0], outlook]
    return {
        "nodes": {
            number: _describe_node(node, describe_own_faults(number, state), origin) for number, node in state.nodes.items()
        },
        "members": _list_shown_nodes(state),
        "voters": state.voters,
        "leaders": state.leaders,
        "held": state.held_nodes,
        "decidedTerms": state.decided_terms,
        "links": describe_links(state),
        "faults": list_faults(state, origin),
        "sides": describe_sides(state),
        "heartbeats": _list_heartbeat_routes(state),
        "hasMajority": state.has_majority,
        "canDecide": captions.can_decide(state),
        "isDown": captions.is_down(state),
        "summary": captions.summarize_state(state),
        "caption": " ".join(sentences),
        "headline": " ".join(description.sentences[:1]),
        "namedRounds": list(description.rounds),
        "outlook": outlook,
    }


def _describe_node(node: NodeState, fault: str, origin: int) -> dict[str, Any]:
    role = {"role": node.role, "term": node.term, "leader": node.leader, "votedFor": node.voted_for}
    role["isPreCandidate"] = node.shown_role == PRE_CANDIDATE
    timer = {"timeout": node.timeout_us, "timerStart": None if node.timer_start is None else node.timer_start - origin}
    process = {"process": node.process, "hasFinished": node.has_finished}
    return {**process, **role, **timer, "terms": node.terms, "followers": node.followers, "fault": fault}


def _list_heartbeat_routes(state: ClusterState) -> list[HeartbeatRoute]:
    """Return a route from each running leader to each other member."""
    senders = [leader for leader in state.leaders if state.nodes[leader].process == "running"]
    link_faults = state.link_faults
    routes = []
    for leader, member in product(senders, (*state.voters, *state.learners)):
        if leader == member:
            continue
        rules = link_faults.get((leader, member), [])
        delay_ms = sum(rule.amount for rule in rules if rule.kind == "delay")
        arriving_share = math.prod(1 - rule.amount / 100 for rule in rules if rule.kind == "drop")
        is_cut = any(rule.kind == "cut" for rule in rules)
        routes.append(HeartbeatRoute(leader, member, delay_ms, 1 if is_cut else 1 - arriving_share))
    return routes


def _list_shown_nodes(state: ClusterState) -> Sequence[int]:
    """Return the members, and a leader that is about to leave; all nodes if the members are unknown."""
    if not state.voters:
        return sorted(state.nodes)
    return sorted({*state.voters, *state.learners, *state.leaders})
