"""Finds the page's moments in the changes of a cluster's state: one per action, such as a partition or a heal. Does no I/O."""

from __future__ import annotations

from dataclasses import dataclass, field

from votesync_cli.analysis.timeline import captions
from votesync_cli.votelog.cluster_state import ClusterState, NodeState, term_at
from votesync_cli.votelog.events import Ballot, Vote

SAME_MOMENT_US = 700_000  # changes of one kind that follow each other within this time are one moment
_COMPARED_ROUNDS = 256  # more than a leader can have undecided


@dataclass(slots=True)
class StateMoment:
    """Something that a viewer should see. `kind` is down, paused, fault, up, heal, log or stuck.

    `votes` has (node, time) for the votes on a round that is stuck.
    """

    start: int
    end: int
    kind: str
    nodes: list[int]
    text: str = ""
    term: int = 0
    votes: list[tuple[int, int]] = field(default_factory=list)


@dataclass(slots=True)
class _ChangeGroup:
    """Changes that belong to one action, such as cutting several links, with the state before the first of them."""

    moment: StateMoment
    before: ClusterState
    is_failure: bool


@dataclass(slots=True)
class _LogChanges:
    moment: StateMoment
    dropped: dict[int, range] = field(default_factory=dict)
    caught_up: set[int] = field(default_factory=set)


class MomentFinder:
    """Collects moments from the changes of the state, in the order of time. The newest moments may still be extended."""

    def __init__(self, limit: int | None = None) -> None:
        self.moments: list[StateMoment] = []
        self._limit = limit
        self._group: _ChangeGroup | None = None
        self._log_changes: _LogChanges | None = None
        self._stuck: tuple[StateMoment, int] | None = None  # with its first round
        self._behind: set[int] = set()  # nodes that missed rounds and are reachable again

    def on_state(self, t: int, before: ClusterState, after: ClusterState) -> None:
        """Compare the states before and after a time."""
        if before.faults != after.faults or captions.changed_processes(before, after):
            self._on_fault_or_recovery(t, before, after)
        for number, node in after.nodes.items():
            if dropped := _find_dropped(before.nodes.get(number), node):
                self._log_changes_at(t, number).dropped[number] = dropped
                self._describe_log_changes()

    def on_progress(self, t: int, node: int, last: int, decided: int) -> None:
        """Handle a change of the last round in a node's log."""
        if node in self._behind and last >= decided:
            self._behind.remove(node)
            self._log_changes_at(t, node).caught_up.add(node)
            self._describe_log_changes()

    def on_ballot(self, t: int, ballot: Ballot, state: ClusterState) -> None:
        """Handle a proposal. If it cannot get a majority, add a `stuck` moment."""
        reachable = len(state.reachable_voters(ballot.node))
        if reachable >= state.majority or not state.voters:
            return
        if self._stuck is None or self._stuck[0].term != ballot.term or t - self._stuck[0].end > SAME_MOMENT_US:
            self._stuck = (self._add(StateMoment(t, t, "stuck", [ballot.node], term=ballot.term)), ballot.round)
        moment, first = self._stuck
        moment.end = t
        moment.text = (
            f"Node {ballot.node} proposes {captions.describe_rounds(first, ballot.round)}, but reaches only"
            f" {captions.describe_share(reachable, state)} nodes. That is not a majority, so the messages wait."
        )

    def on_vote(self, t: int, vote: Vote) -> None:
        """Handle a vote. If it is on a stuck round, add it to that moment."""
        if self._stuck is None or not vote.ok:
            return
        moment, first = self._stuck
        if vote.term == moment.term and vote.first <= first <= vote.round and t - moment.end <= SAME_MOMENT_US:
            moment.votes.append((vote.node, t))
            moment.end = t

    def _on_fault_or_recovery(self, t: int, before: ClusterState, after: ClusterState) -> None:
        changed = captions.changed_processes(before, after)
        if changed:
            is_failure = any(after.nodes[node].process != "running" for node in changed)
        else:
            is_failure = len(after.faults) > len(before.faults)
        group = self._group
        if group is None or group.is_failure != is_failure or t - group.moment.end > SAME_MOMENT_US:
            if not captions.describe_change(before, after):
                return  # the other end of the link has reported it already
            group = _ChangeGroup(self._add(StateMoment(t, t, "", [])), before, is_failure)
            self._group = group
        moment = group.moment
        moment.end = t
        moment.text = captions.describe_change(group.before, after) or moment.text
        moment.nodes = captions.changed_processes(group.before, after)
        moment.kind = _classify_group([after.nodes[node].process for node in moment.nodes], is_failure=is_failure)
        if not is_failure:
            self._behind.update(_find_behind(before))

    def _log_changes_at(self, t: int, node: int) -> _LogChanges:
        if self._log_changes is None or t - self._log_changes.moment.end > SAME_MOMENT_US:
            self._log_changes = _LogChanges(self._add(StateMoment(t, t, "log", [])))
        moment = self._log_changes.moment
        moment.end = t
        moment.nodes = sorted({*moment.nodes, node})
        return self._log_changes

    def _describe_log_changes(self) -> None:
        changes = self._log_changes
        assert changes is not None
        changes.moment.text = captions.describe_log_changes(changes.dropped, changes.caught_up)

    def _add(self, moment: StateMoment) -> StateMoment:
        self.moments.append(moment)
        if self._limit is not None:
            del self.moments[: -self._limit]
        return moment


def _classify_group(processes: list[str], *, is_failure: bool) -> str:
    if not processes:
        return "fault" if is_failure else "heal"
    if not is_failure:
        return "up"
    return "paused" if set(processes) == {"paused"} else "down"


def _find_behind(state: ClusterState) -> list[int]:
    """Return the nodes that lack decided rounds because they were down or cut off from the leader."""
    behind = []
    for number, node in state.nodes.items():
        is_away = node.process != "running" or [node.leader] != state.leaders[:1]
        if is_away and node.last is not None and node.last < state.decided:
            behind.append(number)
    return behind


def _find_dropped(before: NodeState | None, after: NodeState) -> range:
    """Return the rounds of a log that were replaced by those of another term."""
    if before is None or not before.last or not after.last or before.terms == after.terms:
        return range(0)
    for index in range(max(1, before.last - _COMPARED_ROUNDS), min(before.last, after.last) + 1):
        old = term_at(before.terms, index)
        new = term_at(after.terms, index)
        if old is not None and new is not None and old != new:
            return range(index, before.last + 1)
    return range(0)
