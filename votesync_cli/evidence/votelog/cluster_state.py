"""The state of a cluster at one moment, computed from the events of its vote logs. Does no I/O.

It keeps a few values for each node, and no events. What the logs do not show is None or `unknown`: if a node
logs no `state`, its log is unknown, and so is its term while another node is in a higher one.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

from node_runtime.protocol.faults import FaultRule
from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.active_faults import ActiveFault, ActiveFaults, FaultChanges, Link
from votesync_cli.evidence.votelog.downtimes import LostNodes
from votesync_cli.evidence.votelog.events import Event
from votesync_cli.evidence.votelog.text import PRE_CANDIDATE
from votesync_cli.support.majority import count_majority, includes_majority

ProcessState = Literal["running", "paused", "down", "unknown"]
Terms = tuple[tuple[int, int], ...]  # (first round, term) for the newest terms of a log


@dataclass(frozen=True, slots=True)
class NodeState:
    """One node. A node that is down keeps its term and its log, which are on its disk.

    `process` is `unknown` if a peer has lost the node and it has logged nothing since. `role` is leader, follower, candidate or
    recovering. `voters` and `learners` are the members according to its own log. `logs_state` is true if it logs
    `state` events. `followers` is as in the event `State`.

    `timeout_us` is its election timeout. That runs since `timer_start`, or, if that is None, since the last heartbeat.
    `refused_by` are the nodes whose refusals have reached it since it last asked for votes or PreVotes.
    """

    process: ProcessState = "unknown"
    role: str | None = None
    term: int | None = None
    leader: int | None = None
    last: int | None = None
    terms: Terms = ()
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    logs_state: bool = False
    asks_pre_votes: bool = False  # if it is a candidate
    voted_for: int | None = None
    followers: Mapping[int, tuple[int | None, int]] | None = None
    timeout_us: int | None = None
    timer_start: int | None = None
    refused_by: frozenset[int] = frozenset()
    has_finished: bool = False  # it is down because it has done its work

    @property
    def shown_role(self) -> str | None:
        """The role as people see it: a candidate that only asks for pre-votes is a pre-candidate."""
        return PRE_CANDIDATE if self.role == "candidate" and self.asks_pre_votes else self.role

    @property
    def is_leader(self) -> bool:
        """Whether it considers itself the leader. A leader that was frozen or cut off may have a successor already."""
        return self.role == "leader" and self.process != "down"


_UNKNOWN_NODE = NodeState()


def term_at(terms: Terms, index: int) -> int | None:
    """Return the term of a round that a log has; None if that round is older than what the node reported."""
    for first, term in reversed(terms):
        if first <= index:
            return term
    return None


@dataclass(frozen=True, slots=True)
class ClusterState:
    """All nodes. The rounds up to `decided` are known to be decided, and have the `decided_terms`.

    `faults` has each fault once, if a node applies it that is neither down nor silent. `stored_faults` has those whose
    members are all down or silent. They have no effect now, and continue when one of these nodes starts again.
    """

    nodes: dict[int, NodeState] = field(default_factory=dict)
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    decided: int = 0
    decided_terms: Terms = ()
    faults: tuple[ActiveFault, ...] = ()
    fault_changes: FaultChanges = field(default_factory=FaultChanges)
    stored_faults: tuple[ActiveFault, ...] = ()
    names: NodeNames = NUMBERED

    @property
    def majority(self) -> int:
        """How many votes a decision needs."""
        return count_majority(len(self.voters))

    @property
    def leaders(self) -> list[int]:
        """The nodes that consider themselves the leader, the one with the highest term first."""
        leaders = [number for number, node in self.nodes.items() if node.is_leader]
        return sorted(leaders, key=lambda number: self.nodes[number].term or 0, reverse=True)

    @property
    def held_nodes(self) -> list[int]:
        """The nodes whose election timers are held."""
        return sorted({node for fault in self.faults if fault.rule.kind == "hold" for node in fault.nodes})

    @property
    def link_faults(self) -> dict[Link, list[FaultRule]]:
        """A rule of each fault of a link, for the links that have any."""
        links: dict[Link, list[FaultRule]] = {}
        for fault in self.faults:
            for link in fault.links:
                links.setdefault(link, []).append(fault.rule)
        return links

    @property
    def cuts(self) -> set[Link]:
        """The links that are cut. A cut from 0 to 1 counts as (0, 1) and (1, 0), since a request needs its answer."""
        cuts = {link for fault in self.faults if fault.rule.kind == "cut" for link in fault.links}
        return cuts | {(target, source) for source, target in cuts}

    @property
    def sides(self) -> list[list[int]]:
        """The groups of members that cannot reach each other; none if the network is whole.

        A partition keeps its sides even if a node has missed it or was added later, and so still connects them.
        """
        members = sorted({*self.voters, *self.learners} or self.nodes)
        down = {number for number, node in self.nodes.items() if node.process == "down"}
        named_cuts = {link for fault in self.faults if fault.rule.kind == "cut" for link in fault.rule.links}
        groups = _find_connected_groups(members, self.cuts | {link for link in named_cuts if down.issuperset(link)})
        partitions = [fault.rule for fault in self.faults if fault.rule.groups and fault.number]
        if len(groups) == 1 and partitions:
            groups = [side for group in partitions[-1].groups if (side := [node for node in group if node in members])]
        return groups if len(groups) > 1 else []

    @property
    def has_majority(self) -> bool | None:
        """Whether a running voter can reach a majority of running voters; None if that depends on what is unknown."""
        return self.has_majority_on(self.voters)

    def has_majority_on(self, side: Sequence[int]) -> bool | None:
        """Return what `has_majority` is if only these nodes may lead."""
        if not self.voters:
            return None
        if self._reaches_majority(side, self.voters_in_state("running")):
            return True
        if self._reaches_majority(side, self.voters_in_state("running", "unknown")):
            return None
        return False

    def voters_in_state(self, *processes: ProcessState) -> list[int]:
        """Return the voters whose process is in one of these states."""
        return [number for number in self.voters if self.nodes[number].process in processes]

    def reachable_voters(self, node: int) -> list[int]:
        """Return the voters that may still answer a node, including that node."""
        cuts = self.cuts
        return [other for other in self.voters_in_state("running", "unknown") if (node, other) not in cuts]

    def _reaches_majority(self, side: Sequence[int], answering: list[int]) -> bool:
        cuts = self.cuts
        for node in {*side} & {*answering}:
            reachable = [other for other in answering if (node, other) not in cuts]
            if includes_majority(reachable, self.voters):
                return True
        return False


def _find_connected_groups(nodes: Sequence[int], cuts: set[Link]) -> list[list[int]]:
    """Return the groups of nodes between which no link is left."""
    remaining = list(nodes)
    groups = []
    while remaining:
        group = [remaining.pop(0)]
        for node in group:  # the group grows during the loop
            group += [other for other in remaining if (node, other) not in cuts and (other, node) not in cuts]
            remaining = [other for other in remaining if other not in group]
        groups.append(sorted(group))
    return groups


class ClusterTracker:
    """Applies events in the order of time; `state()` returns the cluster after the last one.

    `nodes` are included even if they log nothing.
    """

    def __init__(self, nodes: Iterable[int] = ()) -> None:
        self._nodes = {number: NodeState() for number in nodes}
        self._last: dict[int, int] = {}  # the last round of each log; kept apart because it changes with every round
        self._faults = ActiveFaults()
        self._lost = LostNodes()
        self._stored_ids: dict[int, frozenset[str]] = {}  # of the faults on the disk of a node that is down, if they were read
        self._logged_voters = tuple(self._nodes)  # for nodes that log no `state`
        self._logged_learners: tuple[int, ...] = ()
        self._members_round = 0
        self._decided_terms: Terms = ()
        self.decided = 0

    def apply(self, event: Event) -> bool:
        """Apply one event. Return False if it changed nothing, or only `decided` or the `last_round` of its node."""
        self._lost.apply(event)
        match event:
            case events.RoundEvent():
                have_faults_changed = self._faults.correct_missed_commands(event)
                return self._apply_round_event(event) or have_faults_changed
            case events.Fault() | events.Heal():
                absent = [number for number, node in self._nodes.items() if node.process in ("down", "paused")]
                self._faults.apply(event, absent)
                self._nodes.setdefault(event.node, NodeState())
                if isinstance(event, events.Heal):
                    self._forget_released_timer(event)
                return True
        self._faults.apply(event)
        self._nodes[event.node] = self._apply_to_node(self._mark_running(event), event)
        self._apply_to_others(event)
        return True

    def set_process(self, number: int, process: ProcessState, *, has_finished: bool = False) -> bool:
        """Set the state of a process as seen from outside. Return True if it changed.

        No node can log that it was killed or frozen.
        """
        node = self._nodes.get(number, NodeState())
        awaits_start = node.process == "down" and node.term is not None  # only its `start` event ends that
        if node.process == process or awaits_start:
            return False
        self._nodes[number] = replace(node, process=process, has_finished=has_finished)
        return True

    def set_stored_faults(self, number: int, ids: frozenset[str]) -> bool:
        """Set the faults that a node which is down has on its disk. Return True if they changed.

        `fault heal` deletes them there, and no node logs that.
        """
        if self._process_of(number) != "down" or self._stored_ids.get(number) == ids:
            return False
        self._stored_ids[number] = ids
        return True

    def last_round(self, number: int) -> int | None:
        """Return the last round in a node's log, or None if that is unknown."""
        return self._last.get(number)

    def state(self) -> ClusterState:
        """Return the cluster as it is now."""
        newest_term = max((node.term or 0 for node in self._nodes.values()), default=0)
        nodes = {number: self._build_node_state(number, newest_term) for number in sorted(self._nodes)}
        voters, learners = self._find_members(nodes)
        for number in (*voters, *learners):
            nodes.setdefault(number, NodeState())
        faults = self._faults.list_faults([number for number, node in nodes.items() if node.process == "down"])
        silent = {
            number
            for number, node in nodes.items()
            if node.process == "unknown" and self._nodes.get(number, node).term is not None
        }
        faults = tuple(fault for fault in faults if not fault.nodes <= silent)
        stored = self._list_stored_faults(faults, {*voters, *learners} or {*nodes})
        return ClusterState(nodes, voters, learners, self.decided, self._decided_terms, faults, self._faults.changes, stored)

    def _list_stored_faults(self, active: Iterable[ActiveFault], members: set[int]) -> tuple[ActiveFault, ...]:
        """Return the faults that are not active, with the members that still have them. A removed node loses its faults."""
        active_injections = {fault.rule.injection for fault in active}
        stored = []
        for fault in self._faults.list_faults():
            injection = fault.rule.injection
            if injection is None or injection in active_injections:
                continue
            healed = {number for number, ids in self._stored_ids.items() if injection.id not in ids}
            if nodes := (fault.nodes & members) - healed:
                stored.append(replace(fault, nodes=nodes))
        return tuple(stored)

    def _build_node_state(self, number: int, newest_term: int) -> NodeState:
        node = replace(self._nodes[number], last=self._last.get(number))
        is_outdated = node.process == "unknown" and (node.term or 0) < newest_term  # nobody knows what it believes now
        if node.process == "down" or is_outdated:
            node = replace(node, role=None, leader=None)
        # Without `state`, only a leader logs that it has adopted a higher term.
        if not node.logs_state and not node.is_leader and (node.term or 0) < newest_term:
            node = replace(node, role=None, term=None, leader=None)
        return node

    def _find_members(self, nodes: dict[int, NodeState]) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """Return the voters and the learners in the most up-to-date log, which is the one that Raft would keep."""
        reported = [node for node in nodes.values() if node.logs_state]
        if not reported:
            return self._logged_voters, self._logged_learners
        newest = max(reported, key=lambda node: (node.terms[-1][1] if node.terms else 0, node.last or 0))
        return newest.voters, newest.learners

    def _mark_running(self, event: Event) -> NodeState:
        node = self._nodes.get(event.node, _UNKNOWN_NODE)
        # If a node logs no `state` event, its role has to be inferred: a candidate that logs an event of a later term
        # has become a follower. If it has begun that term itself, the event is `election`, which makes it a candidate again.
        if node.role == "candidate" and node.term != event.term and not node.logs_state:
            node = replace(node, role="follower")
        return replace(node, process="running", term=event.term, voted_for=node.voted_for if node.term == event.term else None)

    def _apply_round_event(self, event: events.RoundEvent) -> bool:
        node = self._nodes.get(event.node, _UNKNOWN_NODE)
        has_changed = node.process != "running" or node.term != event.term
        if has_changed:
            self._nodes[event.node] = self._mark_running(event)
        if isinstance(event, events.Decided):
            return self._decide(event.round, node.terms) or has_changed
        is_appended = isinstance(event, events.Ballot) or (isinstance(event, events.Vote) and event.ok)
        if is_appended and node.logs_state:
            self._last[event.node] = event.round
        if isinstance(event, events.Ballot) and node.role != "leader":  # the log begins after its election
            self._nodes[event.node] = replace(self._nodes[event.node], role="leader", leader=event.node)
            return True
        return has_changed

    def _decide(self, index: int, terms: Terms) -> bool:
        """Note that a log with these terms is decided up to a round. Returns whether the decided terms have changed."""
        if index < self.decided:
            return False
        before = self._decided_terms
        self.decided = index
        self._decided_terms = terms
        return terms != before

    def _apply_to_node(self, node: NodeState, event: Event) -> NodeState:
        match event:
            case events.State():
                self._last[event.node] = event.last
                self._decide(event.decided, event.terms)
                if event.role != node.role:  # no other event has told of this role, and so none of its timer
                    node = replace(node, timeout_us=None, timer_start=None)
                members = replace(node, voters=event.voters, learners=event.learners, logs_state=True)
                votes = replace(members, voted_for=event.voted_for, followers=event.followers)
                return replace(votes, role=event.role, leader=event.leader, terms=event.terms)
            case events.Start():
                self._last.pop(event.node, None)
                self._stored_ids.pop(event.node, None)
                return NodeState("running", "recovering" if event.recovering else "follower", event.term)
            case events.Dropped() | events.Thinned():
                self._last.pop(event.node, None)
                return NodeState("running", term=event.term)
            case events.Stop():
                return replace(node, process="down")
        return _apply_election_event(node, event)

    def _apply_to_others(self, event: Event) -> None:
        match event:
            case events.PeerDown() if event.peer in self._lost.since and self._process_of(event.peer) == "running":
                self.set_process(event.peer, "unknown")
            case events.PeerUp() if self._process_of(event.peer) == "unknown":
                self.set_process(event.peer, "running")
            case events.Start() if not self._members_round and not event.joins:
                self._logged_voters = tuple(event.members)
            case events.Members():
                self._members_round = event.round
                self._logged_voters = event.voters
                self._logged_learners = event.learners

    def _process_of(self, number: int) -> ProcessState | None:
        node = self._nodes.get(number)
        return node.process if node else None

    def _forget_released_timer(self, event: events.Heal) -> None:
        """A released timer starts over, with a timeout that is not logged. The next heartbeat restores that of a follower."""
        node = self._nodes.get(event.node)
        if event.fault == "hold" and node is not None and node.timer_start is not None:
            self._nodes[event.node] = replace(node, timeout_us=None, timer_start=None)


def _apply_election_event(node: NodeState, event: Event) -> NodeState:
    """Follow a node through an election. For a node that logs no `state`, this is the only source of its role."""
    follower = "recovering" if node.role == "recovering" else "follower"
    match event:
        case events.Election():
            node = replace(node, timeout_us=event.timeout_us, timer_start=event.t, refused_by=frozenset())
            return replace(node, role="candidate", leader=None, asks_pre_votes=event.pre)
        case events.VoteReceived(granted=False) if event.pre == node.asks_pre_votes:
            return replace(node, refused_by=node.refused_by | {event.voter})
        case events.Leader():
            return replace(node, role="leader", leader=event.node, timeout_us=None, timer_start=None)
        case events.Follow():
            return replace(node, role=follower, leader=event.leader, timeout_us=event.timeout_us, timer_start=None)
        case events.Voted():
            node = replace(node, timeout_us=event.timeout_us, timer_start=event.t)
            return replace(node, role=follower, leader=None, voted_for=event.candidate)
        case events.StepDown():
            return replace(node, role=follower, leader=None)
        case events.Restored():
            return replace(node, role="follower")
    return node
