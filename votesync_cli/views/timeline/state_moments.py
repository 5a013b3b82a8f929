"""Divides the history of a cluster into the moments that the page plays between the rounds. Does no I/O.

The rules:

1. Each change that a viewer should see has a topic. `TOPICS` lists them, with what causes a change and how it is described.
2. A change continues the newest moment if that has the same topic and subject, and ended at most `SAME_MOMENT_US` ago or
   sent a message that arrives now. So nodes that are killed together are one moment, and so are the votes of an election, even
   over slow links. Any other change begins a moment.
3. Only the newest moment is ever continued, so moments never overlap.
4. If a node changes several things in one step, the first topic in `TOPICS` counts, and the others are added to its caption.
   But an election is played slowly and may be skipped, so it must not contain a change of a process or a fault. Such a change
   gets a step of its own, just before: a node that answers a candidate was running again before it did so.
5. Each state gets a caption of its own, which describes the newest moment in that state. So it cannot contradict the state.
6. A note that another node has already made begins no moment, until a process, a fault or the leader has changed.

Times are on the axis of the events.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.cluster_state import ClusterState, NodeState, term_at
from votesync_cli.evidence.votelog.events import ClusterEvent, Event
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.evidence.votelog.wording import EventLine, merge_reports
from votesync_cli.verify.wording import capitalize
from votesync_cli.views.timeline import captions, election_captions
from votesync_cli.views.timeline.election_messages import ElectionEvent, ElectionMessage, ElectionMessages
from votesync_cli.views.timeline.fault_captions import find_begun_faults

SAME_MOMENT_US = 700_000
_COMPARED_ROUNDS = 256  # more than a leader can have undecided

# Events that get no note: other topics cover them, or they are too frequent.
_FAULT_EVENTS = events.Start | events.Stop | events.Fault | events.Heal | events.PeerDown
_NO_NOTE = _FAULT_EVENTS | events.Refused | events.Dropped | events.Thinned | events.Timeout


class Change(NamedTuple):
    """Something that a viewer should see.

    `subject` tells moments of one topic apart, such as the term of an election; None fits any. `dropped` are the rounds that
    `node` removed from its log. A change that is `minor` is left out if it cannot continue a moment.
    """

    topic: str
    subject: int | str | None = None
    event: Event | None = None
    messages: Sequence[ElectionMessage] = ()
    node: int = -1
    dropped: range = range(0)
    is_minor: bool = False


class Description(NamedTuple):
    """How the page shows a moment. `kind` is election, tie, down, paused, fault, up, heal, log, stuck or note.

    `rounds` are those that the sentences name, and that the logs therefore have to show.
    """

    kind: str
    nodes: Sequence[int]
    sentences: Sequence[str]
    term: int = 0
    rounds: Sequence[int] = ()


@dataclass(slots=True)
class Moment:
    """Changes that belong together, and the state before the first of them."""

    start: int
    end: int
    before: ClusterState
    changes: list[Change]
    remarks: list[Moment] = field(default_factory=list)  # on simultaneous changes of other topics

    def describe(self, state: ClusterState) -> Description:
        """Describe the moment as it appears in a state."""
        description = TOPICS[self.changes[0].topic](self, state)
        parts = [description, *(remark.describe(state) for remark in self.remarks)]
        sentences = [sentence for part in parts for sentence in part.sentences]
        return description._replace(sentences=sentences, rounds=[number for part in parts for number in part.rounds])

    def list_messages(self) -> list[ElectionMessage]:
        """Return each message once, with its arrival if that is logged."""
        return list({message.identity: message for change in self.changes for message in change.messages}.values())

    def is_continued_by(self, t: int, changes: Sequence[Change]) -> bool:
        """Return whether changes of one topic at this time belong to the moment."""
        subject = next((change.subject for change in self.changes if change.subject is not None), None)
        has_same_subject = subject is None or all(change.subject in (subject, None) for change in changes)
        is_arrival = any(self.start <= message.sent <= self.end for change in changes for message in change.messages)
        return changes[0].topic == self.changes[0].topic and has_same_subject and (is_arrival or t - self.end <= SAME_MOMENT_US)


# --- what each topic says ---


def _describe_election(moment: Moment, state: ClusterState) -> Description:
    """Describe an election. Its kind is `tie` until somebody has won it."""
    logged = [change.event for change in moment.changes if change.event is not None]
    for win in reversed(logged):
        if isinstance(win, events.Leader):
            return Description("election", [win.node], [election_captions.describe_win(win, state)], win.term)
    candidates = sorted({event.node for event in logged if isinstance(event, events.Election)})
    term = max([logged[0].term, *(message.term for change in moment.changes for message in change.messages)])
    return Description("tie", candidates, election_captions.describe_open_election(logged, state), term)


def _describe_failure(moment: Moment, state: ClusterState) -> Description:
    nodes = captions.changed_processes(moment.before, state)
    kind = "down" if nodes else "fault"
    if {state.nodes[node].process for node in nodes} == {"paused"}:
        kind = "paused"
    return Description(kind, nodes, captions.describe_change(moment.before, state))


def _describe_recovery(moment: Moment, state: ClusterState) -> Description:
    nodes = captions.changed_processes(moment.before, state)
    return Description("up" if nodes else "heal", nodes, captions.describe_change(moment.before, state))


def _describe_logs(moment: Moment, state: ClusterState) -> Description:
    dropped = {change.node: change.dropped for change in moment.changes if change.dropped}
    caught_up = {change.node for change in moment.changes if not change.dropped and _has_other_leader(change.node, state)}
    named = sorted({number for rounds in dropped.values() for number in (rounds[0], rounds[-1])})
    return Description("log", sorted({*dropped, *caught_up}), captions.describe_log_changes(dropped, caught_up), rounds=named)


def _has_other_leader(node: int, state: ClusterState) -> bool:
    """Return whether a node has a leader to catch up with. One that wakes up may still read messages of a former leader."""
    return any(leader != node and state.nodes[leader].process == "running" for leader in state.leaders[:1])


def _describe_stuck(moment: Moment, state: ClusterState) -> Description:
    ballots = [change.event for change in moment.changes if isinstance(change.event, events.Ballot)]
    first = ballots[0]
    sentences = captions.describe_stuck(first, ballots[-1].round, state)
    return Description("stuck", [first.node], sentences, first.term, [first.round])


def _describe_note(moment: Moment, state: ClusterState) -> Description:
    logged = [change.event for change in moment.changes if isinstance(change.event, ClusterEvent)]
    nodes = sorted({event.node for event in logged})
    if isinstance(logged[0], events.NoQuorum):
        return Description("note", nodes, [*captions.describe_rejections(nodes, state)], logged[0].term)
    lines: dict[str, list[EventLine]] = {}
    for line in merge_reports(logged):
        lines.setdefault(_find_statement(line.event), []).append(line)
    return Description("note", nodes, [f"{capitalize(_join_lines(same))}." for same in lines.values()], logged[0].term)


def _find_statement(event: ClusterEvent) -> str:
    """Return what an event says, in the same words for all nodes."""
    return event.kind if isinstance(event, events.NoQuorum) else event.fill(event.phrase)


def _join_lines(lines: Sequence[EventLine]) -> str:
    """Return one sentence for lines that differ only in their node."""
    nodes = sorted({node for line in lines for node in line.nodes})
    if nodes == sorted(lines[0].nodes):
        return lines[0].text
    return f"{format_nodes(nodes)} report the same: {_find_statement(lines[0].event)}"


TOPICS: dict[str, Callable[[Moment, ClusterState], Description]] = {
    "election": _describe_election,  # a node asks for votes or PreVotes, answers, wins, or follows the winner
    "failure": _describe_failure,  # a process stops running, or a fault begins
    "recovery": _describe_recovery,  # a process runs again, or a fault ends
    "log": _describe_logs,  # a node's undecided rounds are overwritten, or it has caught up after a recovery
    "stuck": _describe_stuck,  # a leader that cannot reach a majority proposes a round, or gets a vote on it
    "note": _describe_note,  # any other rare event
}


# --- finding the changes ---


class MomentFinder:
    """Finds the changes in each step of a history, and applies the rules to them. A step is all that has the same time."""

    def __init__(self) -> None:
        self.newest: Moment | None = None
        self.changes: list[Change] = []  # of the current step
        self._election_messages = ElectionMessages()
        self._last_stuck: events.Ballot | None = None
        self._behind: set[int] = set()  # nodes that missed rounds and are reachable again
        self._noted: dict[str, tuple[str, int]] = {}  # by the kind of event: the last statement, and who made it first

    def add_event(self, event: Event, state: ClusterState) -> None:
        """Add an event of the current step. `state` is that before the step."""
        if isinstance(event, events.Ballot):
            self._add_ballot(event, state)
        elif isinstance(event, events.Vote):
            self._add_vote(event)
        elif isinstance(event, ElectionEvent):
            self._add_election_event(event, state)
        elif isinstance(event, ClusterEvent) and not isinstance(event, _NO_NOTE) and not event.is_routine:
            self._add_note(event)

    def add_progress(self, node: int, last: int, decided: int) -> None:
        """Add the last round of a node's log in the current step."""
        if node in self._behind and last >= decided:
            self._behind.remove(node)
            self.changes.append(Change("log", node=node))

    def find_state_before_election(self, before: ClusterState, after: ClusterState) -> ClusterState | None:
        """Return the state with only the processes and faults changed, if the step has such a change and an election."""
        if not any(change.topic == "election" for change in self.changes):
            return None
        nodes = dict(before.nodes)
        for number in captions.changed_processes(before, after):
            nodes[number] = replace(nodes.get(number, NodeState()), process=after.nodes[number].process)
        state = replace(
            before, nodes=nodes, faults=after.faults, stored_faults=after.stored_faults, fault_changes=after.fault_changes
        )
        return state if captions.describe_change(before, state) else None

    def insert_step(self, t: int, before: ClusterState, after: ClusterState) -> Moment | None:
        """Add a step without events before the current one. Return the moment that it began or continued, if any."""
        return self._apply_rules(t, before, [*_compare_states(before, after)])

    def finish_step(self, t: int, before: ClusterState, after: ClusterState) -> Moment | None:
        """Return the moment that the step began or continued, if any."""
        changes = [change for change in self.changes if change.topic != "log" or _has_other_leader(change.node, after)]
        changes += _compare_states(before, after)
        self.changes = []
        return self._apply_rules(t, before, changes)

    def _apply_rules(self, t: int, before: ClusterState, changes: Sequence[Change]) -> Moment | None:
        if any(change.topic == "recovery" for change in changes):
            self._behind.update(_find_behind(before))
        if any(change.topic in ("failure", "recovery") or isinstance(change.event, events.Leader) for change in changes):
            self._noted.clear()
        moment = None
        for topic in TOPICS:
            of_topic = [change for change in changes if change.topic == topic]
            major = [change for change in of_topic if not change.is_minor]
            if moment is not None:
                if major:
                    moment.remarks.append(Moment(t, t, before, major))
            elif of_topic and self.newest is not None and self.newest.is_continued_by(t, of_topic):
                moment = self.newest
                moment.end = t
                moment.changes += of_topic
            elif major:
                moment = self.newest = Moment(t, t, before, major)
        return moment

    def _add_note(self, event: ClusterEvent) -> None:
        statement = _find_statement(event)
        last_statement, first_node = self._noted.get(event.kind, ("", event.node))
        # A node reports each batch of messages that it rejects, but anything else only when it happens again.
        is_told = statement == last_statement and (event.node != first_node or isinstance(event, events.NoQuorum))
        if not is_told:
            self._noted[event.kind] = (statement, event.node)
        self.changes.append(Change("note", event.kind, event, is_minor=is_told))

    def _add_election_event(self, event: ElectionEvent, state: ClusterState) -> None:
        if getattr(event, "skipped", 0):
            return  # it only says that what has been shown still goes on
        messages = self._election_messages.add(event, state)
        match event:
            case events.Election(pre=True, forced=False, asked=()):
                return  # such a log has nothing else of a PreVote, and this twice a second
            case events.Election():
                change = Change("election", event.for_term, event, messages)
            case events.Leader() | events.Follow():
                change = Change("election", event.term, event, messages, is_minor=isinstance(event, events.Follow))
            case events.VoteRefused():
                change = Change("election", None, event, messages)
            case _:
                is_late = self._election_messages.is_won(messages[0].term)
                change = Change("election", None, event, messages, is_minor=is_late)
        self.changes.append(change)

    def _add_ballot(self, ballot: events.Ballot, state: ClusterState) -> None:
        if not state.voters or len(state.reachable_voters(ballot.node)) >= state.majority:
            return
        is_repeated = self._last_stuck is not None and _follows_closely(ballot, self._last_stuck)
        self._last_stuck = ballot
        self.changes.append(Change("stuck", ballot.term, ballot, is_minor=is_repeated))

    def _add_vote(self, vote: events.Vote) -> None:
        """Add a vote if it is on the first round of a moment of the topic `stuck`."""
        ballot = self.newest.changes[0].event if self.newest is not None else None
        if isinstance(ballot, events.Ballot) and vote.ok and vote.first <= ballot.round <= vote.round:
            there = ElectionMessage("ballot", ballot.node, vote.node, ballot.t, vote.t, vote.term)
            back = ElectionMessage("vote", vote.node, ballot.node, vote.t, vote.t, vote.term)
            self.changes.append(Change("stuck", vote.term, vote, [there, back], is_minor=True))


def _follows_closely(event: Event, earlier: Event) -> bool:
    """Return whether an event only adds to an earlier one. It then does not interrupt a moment of another topic."""
    return event.term == earlier.term and event.t - earlier.t <= SAME_MOMENT_US


def _compare_states(before: ClusterState, after: ClusterState) -> Iterator[Change]:
    """Yield the changes of processes, faults and logs that no single event tells."""
    changed = captions.changed_processes(before, after)
    if changed or before.faults != after.faults or before.stored_faults != after.stored_faults:
        is_failure = bool(find_begun_faults(before, after))
        if changed:
            is_failure = any(after.nodes[node].process != "running" for node in changed)
        is_known = not captions.describe_change(before, after)  # another node has reported it already
        yield Change("failure" if is_failure else "recovery", is_minor=is_known)
    for number, node in after.nodes.items():
        if dropped := _find_dropped(before.nodes.get(number), node):
            yield Change("log", node=number, dropped=dropped)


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
