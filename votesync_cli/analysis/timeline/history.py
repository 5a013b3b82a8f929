"""The state of the cluster over time, in the form in which the page looks it up. Does no I/O.

A frame has everything except the last round of each log. That changes with every round, so it is kept as points of progress.
Times are in microseconds after `origin`.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any, NamedTuple

from votesync_cli.analysis.timeline import captions
from votesync_cli.analysis.timeline.state_moments import MomentFinder
from votesync_cli.votelog import events
from votesync_cli.votelog.cluster_state import ClusterState, ClusterTracker, NodeState, ProcessState
from votesync_cli.votelog.events import Event

DECIDED = -1  # in place of a node, in a point of progress: the last round that is known to be decided
UNKNOWN = -1  # in place of a round


class ProcessChange(NamedTuple):
    """A change of a node's process, as seen from outside. `t` is on the axis of the events."""

    t: int
    node: int
    process: ProcessState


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


@dataclass(slots=True)
class StateRows:
    """A part of the history."""

    frames: list[Frame] = field(default_factory=list)
    progress: list[Progress] = field(default_factory=list)
    timers: list[Timer] = field(default_factory=list)

    def __bool__(self) -> bool:
        return bool(self.frames or self.progress or self.timers)

    def extend(self, rows: StateRows, limit: int) -> None:
        """Append later rows. If a list exceeds its limit, drop its older half."""
        self.frames = _newer_half(self.frames + rows.frames, limit // 10)
        self.timers = _newer_half(self.timers + rows.timers, limit // 10)
        progress = self.progress + rows.progress
        if len(progress) > limit:
            kept = _newer_half(progress, limit)
            latest = {point.node: point.round for point in progress[: -len(kept)]}
            progress = [*(Progress(kept[0].t, node, round_number) for node, round_number in latest.items()), *kept]
        self.progress = progress

    def to_json(self) -> dict[str, Any]:
        """Return the rows for the page. Each frame has only the nodes that differ from the frame before it."""
        frames = []
        known: Mapping[int, Any] = {}
        for t, content in self.frames:
            changed = {number: node for number, node in content["nodes"].items() if known.get(number) != node}
            frames.append([t, content | {"nodes": changed}])
            known = content["nodes"]
        flat_progress = list(chain.from_iterable(self.progress))
        return {"frames": frames, "progress": flat_progress, "timers": self.timers}


def _newer_half(rows: list[Any], limit: int) -> list[Any]:
    return rows[len(rows) // 2 :] if len(rows) > limit else rows


class StateHistory:
    """Builds the history from events and process changes, which are added in the order of time.

    With `shown_rounds`, progress is kept only around those rounds and before each frame. `max_moments` bounds the moments.
    """

    def __init__(
        self, origin: int, nodes: Iterable[int] = (), shown_rounds: Container[int] | None = None, max_moments: int | None = None
    ) -> None:
        self.state = ClusterState()  # as of the last frame
        self.moment_finder = MomentFinder(max_moments)
        self.election_captions: dict[int, str] = {}  # a sentence for each term that has a leader
        self.now = 0
        self.origin = origin
        self._step_time: int | None = None  # `now` before it is limited to 0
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
        if self._step_time is None or item.t - self.origin > self._step_time:
            self._finish_step()
            self._step_time = item.t - self.origin
            self.now = max(0, self._step_time)
        if isinstance(item, ProcessChange):
            self._has_changed |= self._fold.set_process(item.node, item.process)
            return
        self._has_changed |= self._fold.apply(item)
        self._touched.add(item.node)
        match item:
            case events.Ballot():
                self.moment_finder.on_ballot(self._step_time, item, self.state)
            case events.Vote():
                self.moment_finder.on_vote(self._step_time, item)
            case events.Leader():
                self.election_captions[item.term] = captions.describe_election_win(
                    item.node, item.term, len(item.votes), self._fold.state()
                )
            case events.State(silent_us=int(silent), timeout_us=int(timeout)) if timeout > 0:
                self._rows.timers.append(Timer(item.node, self._step_time - silent, self._step_time, timeout))

    def take_new_rows(self) -> StateRows:
        """Return the rows that were not returned before."""
        self._finish_step()
        self._flush_skipped()
        rows = self._rows
        self._rows = StateRows()
        return rows

    def current_state(self) -> ClusterState:
        """Return the state after the last item."""
        return self._fold.state()

    def _finish_step(self) -> None:
        """Record the state after all items with the same time. A node logs several events for one atomic step."""
        if self._step_time is None:
            return
        if self._has_changed:
            self._add_frame(self._step_time)
        for node in sorted(self._touched):
            last = self._fold.last_round(node)
            if self._add_progress(node, UNKNOWN if last is None else last) and last is not None:
                self.moment_finder.on_progress(self._step_time, node, last, self._fold.decided)
        self._add_progress(DECIDED, self._fold.decided)
        self._touched.clear()
        self._has_changed = False

    def _add_frame(self, t: int) -> None:
        nodes = {number: self._with_last_round(number, node) for number, node in self.state.nodes.items()}
        before = replace(self.state, nodes=nodes, decided=self._rounds.get(DECIDED, 0))
        self.state = self._fold.state()
        self.moment_finder.on_state(t, before, self.state)
        content = describe_frame(self.state)
        if content != self._content:
            self._content = content
            self._flush_skipped()
            self._rows.frames.append(Frame(self.now, content))

    def _with_last_round(self, number: int, node: NodeState) -> NodeState:
        last = self._rounds.get(number, UNKNOWN)
        return replace(node, last=None if last == UNKNOWN else last)

    def _add_progress(self, node: int, round_number: int) -> bool:
        """Record the last round of a node's log. Return True if it changed."""
        if self._rounds.get(node, UNKNOWN) == round_number:
            return False
        self._rounds[node] = round_number
        self._skipped[node] = Progress(self.now, node, round_number)
        shown = self._shown_rounds
        if self._has_changed or shown is None or any(round_number + offset in shown for offset in (-1, 0, 1)):
            self._rows.progress.append(self._skipped.pop(node))
        return True

    def _flush_skipped(self) -> None:
        self._rows.progress.extend(self._skipped.values())
        self._skipped.clear()


def describe_frame(state: ClusterState) -> dict[str, Any]:
    """Return all that the page draws of a state, except the last rounds."""
    faults = dict(captions.list_node_faults(state))
    return {
        "nodes": {number: _describe_node(node, faults.get(number, "")) for number, node in state.nodes.items()},
        "members": _list_shown_nodes(state),
        "voters": state.voters,
        "leaders": state.leaders,
        "decidedTerms": state.decided_terms,
        "links": {f"{a}-{b}": text for (a, b), text in captions.describe_link_faults(state).items()},
        "hasMajority": state.has_majority,
        "canDecide": captions.can_decide(state),
        "isDown": captions.is_down(state),
        "summary": captions.summarize_state(state),
        "outlook": captions.describe_outlook(state),
    }


def _describe_node(node: NodeState, fault: str) -> dict[str, Any]:
    role = {"role": node.role, "term": node.term, "leader": node.leader}
    return {"process": node.process, **role, "terms": node.terms, "fault": fault}


def _list_shown_nodes(state: ClusterState) -> Sequence[int]:
    """Return the members, and a leader that is about to leave; all nodes if the members are unknown."""
    if not state.voters:
        return sorted(state.nodes)
    return sorted({*state.voters, *state.learners, *state.leaders})
