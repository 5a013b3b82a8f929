"""The current state of a cluster, as shown by `top` and `who`, from its nodes' status and their recent vote logs. No I/O."""

import re
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from node_runtime.protocol import votelog
from node_runtime.protocol.fault_tracker import list_faults
from node_runtime.protocol.faults import FaultRule
from votesync_cli.cluster.engines.base import NodeStatus, State, name_nodes
from votesync_cli.cluster.engines.node_report import CurrentTurn, NodeReport
from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.cluster_advice import advise_on_cluster, lacks_majority
from votesync_cli.evidence.lag import count_lag, find_leader
from votesync_cli.evidence.votelog.events import Ballot, ClusterEvent, Decided
from votesync_cli.evidence.votelog.rounds import MAX_LOST_ROUNDS, RoundView, StreamItem, VoteView
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.stream import VoteStream
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.result import CommandResult
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.support.majority import is_majority
from votesync_cli.views.stats import Distribution, compute_distribution

RATE_WINDOW = 10.0  # seconds over which rates are measured
HISTORY_SECONDS = 60  # the length of the latency history
MISSED_VOTE_ROUNDS = 200  # rounds in which missing votes are counted
WHOLE_ROUNDS = MISSED_VOTE_ROUNDS + MAX_LOST_ROUNDS  # the last rounds of old logs, which are decoded whole
MAX_EVENTS = 50  # cluster events that are kept
DEFAULT_ROUNDS = 20  # rounds that are kept by default
_NODE_ID = re.compile(r"-?[0-9]{1,18}")


class _FinishedRound(NamedTuple):
    ts: float
    rounds: int
    messages: int
    quorum_us: int | None


class RoundMeter:
    """Keeps statistics on a stream of rounds, the latest cluster events, and the latest `rounds` rounds."""

    def __init__(self, rounds: int = DEFAULT_ROUNDS) -> None:
        self._finished: deque[_FinishedRound] = deque(maxlen=100_000)
        self._missed: deque[list[tuple[int, int]]] = deque(maxlen=MISSED_VOTE_ROUNDS)  # (leader, node without which it decided)
        self._voters = VoterHistory()
        self.votes: dict[int, VoteView] = {}
        self.cluster_events: deque[ClusterEvent] = deque(maxlen=MAX_EVENTS)
        self.rounds: deque[RoundView] = deque(maxlen=rounds)

    def add_items(self, items: Iterable[StreamItem], every: int = 1) -> None:
        """Add items. If rounds are sampled, each one represents `every` rounds."""
        for item in items:
            self._voters.observe(item)
            if isinstance(item, ClusterEvent):
                if item.is_always_in_json or not item.is_routine:
                    self.cluster_events.append(item)
            elif item.state != "replaced":
                self._finished.append(_FinishedRound(item.ts, every, every * (item.count or 0), item.quorum_us))
                self.votes.update(item.votes)
                self.rounds.append(item)
                if item.leader is not None:
                    missing = [node for node, vote in item.votes.items() if vote.kind in ("no", "silent")]
                    voters = self._voters.voters_of(item.round)
                    self._missed.append([(item.leader, node) for node in missing if voters is None or node in voters])

    def add_logs(self, lines: Iterable[str], nodes: Iterable[int], last_round: int) -> None:
        """Add vote logs that have reached `last_round`. Only the rounds shortly before it are decoded whole."""
        stream = VoteStream(nodes)
        sampler = Sampler(skip_up_to=last_round - WHOLE_ROUNDS)
        for items in stream.read_old_lines(self._skip_old_rounds(lines, sampler, stream)):
            self.add_items(items)
        self.add_items(stream.close())

    def _skip_old_rounds(self, lines: Iterable[str], sampler: Sampler, stream: VoteStream) -> Iterator[str]:
        """Yield the lines for the stream. The skipped rounds show only in the rates and the latencies, so count them here."""
        message_counts: dict[int, int] = {}
        decisions: dict[int, tuple[float, int]] = {}
        member_rounds: list[str] = []  # never skipped, since they show whether a change of the members was decided
        for line in lines:
            if sampler.wants_line(line) or (member_rounds and any(each in line for each in member_rounds)):
                yield line
                if '"event":"members"' in line and (row := votelog.decode(line)):
                    member_rounds.append(f'"round":{row.get("round", 0)},')
            elif '"event":"ballot"' in line or '"event":"decided"' in line:
                event = stream.reader.read(line)
                if isinstance(event, Ballot):
                    message_counts[event.round] = event.count
                elif isinstance(event, Decided):
                    decisions[event.round] = (event.ts, event.quorum_us)
        for number, (ts, quorum_us) in decisions.items():
            self._finished.append(_FinishedRound(ts, 1, message_counts.get(number, 0), quorum_us))

    def recent_rounds(self, now: float) -> list[_FinishedRound]:
        """Return the rounds of the last `RATE_WINDOW` seconds. `now` is in Unix seconds."""
        return [finished for finished in self._finished if now - RATE_WINDOW <= finished.ts <= now]

    def latency_history(self, now: float) -> tuple[int, ...]:
        """Return the maximum latency in each of the last `HISTORY_SECONDS` seconds, or 0 for a second without rounds."""
        maximum: Counter[int] = Counter()
        for finished in self._finished:
            second = int(finished.ts)
            maximum[second] = max(maximum[second], finished.quorum_us or 0)
        return tuple(maximum[second] for second in range(int(now) - HISTORY_SECONDS + 1, int(now) + 1))

    def count_missed_votes(self) -> Mapping[tuple[int, int], int]:
        """Count for each (leader, node) the recent rounds that the leader decided without a vote from the node."""
        return Counter(pair for missed in self._missed for pair in missed)


@dataclass(frozen=True, slots=True)
class NodeSnapshot:
    """The state of one node. None means unknown.

    `lag` is how many rounds it is behind the leader; `links` tells whether each peer is connected.
    """

    node: int
    service: str
    state: State
    role: str  # as in the JSON
    report: NodeReport
    vote: VoteView | None
    lag: int | None
    healthy: bool | None
    why: str
    links: Mapping[int, bool]

    def to_json(self) -> dict[str, Any]:
        """Return the node as JSON. `links` and `written` are omitted, because the snapshot has them for the whole cluster."""
        vote = None
        if self.vote is not None:
            vote = {"vote": self.vote.kind, "us": self.vote.us, "reason": self.vote.reason}
        return {
            **pick_attributes(self, "node", "service", "state", "role"),
            **pick_attributes(self.report, "term", "leader"),
            "vote": vote,
            "queue": self.report.queue,
            "lag": self.lag,
            "last": self.report.last,
            **pick_attributes(self, "healthy", "why"),
        }


@dataclass(frozen=True, slots=True)
class ClusterSnapshot:
    """Everything that `top` shows. `waiting` lists the writers after the current turn; rates are per second.

    `idle_hint` says why no client sends anything, if none does, and how to change that. `advice` says what to do if no
    majority works. `has_details` is False for custom nodes that report neither roles nor rounds.
    """

    project: str
    ts: float
    term: int | None
    leader: int | None
    written: int | None
    round: int | None
    turn: CurrentTurn | None
    waiting: tuple[int, ...]
    nodes: tuple[NodeSnapshot, ...]
    rounds_per_second: float
    messages_per_second: float
    quorum: Distribution | None
    latency_history: tuple[int, ...]
    missed_votes: Mapping[tuple[int, int], int]
    faults: tuple[tuple[int, FaultRule], ...]
    cluster_events: tuple[ClusterEvent, ...]
    rounds: tuple[RoundView, ...] = ()
    idle_hint: str = ""
    advice: str = ""
    has_details: bool = True
    names: NodeNames = NUMBERED
    view: str = "top.text"

    @property
    def last_written(self) -> RoundView | None:
        """The last round with known writers. A turn is so short that there is rarely a current one."""
        return next((view for view in reversed(self.rounds) if view.turns), None)

    @property
    def cut_links(self) -> frozenset[tuple[int, int]]:
        """The (from, to) links that a fault has cut: connected, but nothing gets through."""
        return frozenset(link for fault, _ in list_faults(self.faults) if fault.kind == "cut" for link in fault.links)

    @property
    def healthy(self) -> int:
        """The number of healthy nodes."""
        return sum(1 for node in self.nodes if node.healthy)

    @property
    def exit_code(self) -> int:
        """1 unless a majority of the nodes is healthy."""
        return 0 if is_majority(self.healthy, len(self.nodes)) else 1

    def turn_json(self) -> dict[str, Any]:
        """Return the current writer, the next writers and the last written round as JSON."""
        last = self.last_written
        return {
            "holder": self.turn._asdict() if self.turn else None,
            "waiting": list(self.waiting),
            "last_written": {"round": last.round, "writers": list(last.writers)} if last else None,
        }

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield the snapshot as one JSON object."""
        quorum: dict[str, int | None] = {"p50": None, "p99": None, "max": None}
        if self.quorum:
            quorum = {"p50": self.quorum.p50, "p99": self.quorum.p99, "max": self.quorum.maximum}
        yield {
            **pick_attributes(self, "project", "ts", "term", "leader", "round", "written", "healthy"),
            **self.turn_json(),
            "rounds_s": round(self.rounds_per_second, 2),
            "messages_s": round(self.messages_per_second, 2),
            "quorum_us": quorum,
            "history_us": list(self.latency_history),
            "nodes": [node.to_json() for node in self.nodes],
            "links": {str(node.node): {str(peer): up for peer, up in sorted(node.links.items())} for node in self.nodes},
            "missed": [
                {"leader": leader, "node": node, "rounds": count} for (leader, node), count in sorted(self.missed_votes.items())
            ],
            "faults": [{"node": node, **rule.to_json()} for node, rule in self.faults],
            "events": [event.to_json() for event in self.cluster_events],
        }


def build_who_result(snapshot: ClusterSnapshot) -> CommandResult:
    """Build the output of `who`: the current writer, the next or last writers, and the number of waiting messages.

    The exit code is 1 if there is no leader.
    """
    last = snapshot.last_written
    lines = [_describe_writer(snapshot)]
    if snapshot.turn is not None and snapshot.waiting:
        lines.append(f"Waiting for their turns, in order: {' then '.join(map(str, snapshot.waiting))}.")
    elif snapshot.turn is not None:
        lines.append("It is the last turn of this round.")
    elif last is not None:
        writers = " then node ".join(map(str, last.writers))
        if last.end is not None and last.end < (snapshot.written or 0):
            lines.append(f"The logs end at round {last.round}, written by node {writers}, but the file has later rounds.")
        else:
            lines.append(f"Round {last.round} was the last, written by node {writers}.")
    queues = {str(node.node): node.report.queue for node in snapshot.nodes if node.report.queue is not None}
    queued = ", ".join(f"{count:,} at node {node}" for node, count in queues.items() if count)
    if queued:
        lines.append(f"Messages not written yet: {queued}.")
    elif snapshot.leader is not None:  # otherwise, the nodes refuse messages, and these wait at their clients
        lines.append("No messages are waiting.")
    if snapshot.advice:
        lines.append(snapshot.advice)
    row = pick_attributes(snapshot, "project", "term", "leader") | snapshot.turn_json() | {"queues": queues}
    return CommandResult(lines, [row], 0 if snapshot.leader is not None else 1)


def describe_leader(snapshot: ClusterSnapshot) -> str:
    """Return who leads, and in which term if the node has told that."""
    if snapshot.leader is None:
        return "no leader"
    return f"{snapshot.names.name(snapshot.leader)} leads" + ("" if snapshot.term is None else f" term {snapshot.term}")


def _describe_writer(snapshot: ClusterSnapshot) -> str:
    turn = snapshot.turn
    leads = f"({describe_leader(snapshot)})"
    if snapshot.leader is None:
        return "No node may write: no reachable node leads a majority."
    if turn is None:
        return f"No node is writing: everything that was decided is in the file {leads}."
    times = f" {turn.attempt} times" if turn.attempt > 1 else ""
    again = f", granted again{times}" if turn.attempt else ""
    return f"Node {turn.writer} may write: turn {turn.turn} of round {turn.round}{again} {leads}."


def build_snapshot(
    project: str, nodes: tuple[NodeStatus, ...], meter: RoundMeter, now: float, idle_hint: str = ""
) -> ClusterSnapshot:
    """Combine the status of the nodes with the statistics; `now` is in Unix seconds."""
    leader, report = find_leader(nodes)
    recent = meter.recent_rounds(now)
    return ClusterSnapshot(
        project=project,
        ts=now,
        term=report.term,
        leader=leader,
        written=max((node.report.written for node in nodes if node.report.written is not None), default=None),
        round=max((node.report.decided for node in nodes if node.report.decided is not None), default=None),
        turn=report.turn,
        waiting=report.waiting if report.turn else (),
        nodes=tuple(_build_node_line(node, count_lag(node, nodes), meter) for node in nodes),
        rounds_per_second=sum(finished.rounds for finished in recent) / RATE_WINDOW,
        messages_per_second=sum(finished.messages for finished in recent) / RATE_WINDOW,
        quorum=compute_distribution(finished.quorum_us for finished in recent if finished.quorum_us is not None),
        latency_history=meter.latency_history(now),
        missed_votes=meter.count_missed_votes(),
        faults=tuple((node.node, rule) for node in nodes for rule in node.faults),
        cluster_events=tuple(meter.cluster_events),
        rounds=tuple(meter.rounds),
        idle_hint="" if lacks_majority(nodes) else idle_hint,
        advice=advise_on_cluster(nodes),
        names=name_nodes(nodes),
        has_details=bool(meter.rounds) or any(node.kind.is_built_in or node.report.role_name for node in nodes),
    )


def _build_node_line(node: NodeStatus, lag: int | None, meter: RoundMeter) -> NodeSnapshot:
    report = node.report
    role = "unknown" if report.role_name is None else report.role_name
    return NodeSnapshot(
        node=node.node,
        service=node.service,
        state=node.state,
        role=role if node.has_answered else "-",
        report=report,
        vote=meter.votes.get(node.node),
        lag=lag,
        healthy=node.is_healthy if node.has_answered else None,
        why=node.report.why_without_advice if node.has_answered else node.problem,
        links={int(peer): link.is_connected for peer, link in report.peers.items() if _NODE_ID.fullmatch(peer)},
    )
