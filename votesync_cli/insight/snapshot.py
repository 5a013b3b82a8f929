"""The current state of a cluster, as shown by `top` and `who`, from its nodes' status and their recent vote logs. Pure."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from votesync_cli.engines.base import NodeStatus
from votesync_cli.insight.numbers import Spread, spread
from votesync_cli.jsonlines import pick
from votesync_cli.result import Answer
from votesync_cli.votes.events import Happening
from votesync_cli.votes.faults import FaultRule
from votesync_cli.votes.rounds import Item, RoundView, VoteView

WINDOW = 10.0  # seconds over which rates are measured
SECONDS = 60  # of the latency's history
MISSED_OF = 200  # rounds in which missing votes are counted
EVENTS = 50  # happenings that are kept
ROUNDS = 20  # rounds that are kept unless more are wanted


class _Ended(NamedTuple):
    ts: float
    rounds: int
    messages: int
    quorum_us: int | None


class Meter:
    """Keeps statistics on a stream of rounds, and its latest items: `rounds` of the rounds."""

    def __init__(self, rounds: int = ROUNDS) -> None:
        self._ended: deque[_Ended] = deque(maxlen=100_000)
        self._missed: deque[list[tuple[int, int]]] = deque(maxlen=MISSED_OF)  # (leader, node without which it decided)
        self.votes: dict[int, VoteView] = {}
        self.happenings: deque[Happening] = deque(maxlen=EVENTS)
        self.rounds: deque[RoundView] = deque(maxlen=rounds)

    def take(self, items: Iterable[Item], every: int = 1) -> None:
        """Add items. If rounds are sampled, each one represents `every` rounds."""
        for item in items:
            if isinstance(item, Happening):
                if not item.is_minor:
                    self.happenings.append(item)
            elif item.state != "replaced":
                self._ended.append(_Ended(item.ts, every, every * (item.count or 0), item.quorum_us))
                self.votes.update(item.votes)
                self.rounds.append(item)
                if item.leader is not None:
                    missing = [node for node, vote in item.votes.items() if vote.kind in ("no", "silent")]
                    self._missed.append([(item.leader, node) for node in missing])

    def recent(self, now: float) -> list[_Ended]:
        """The rounds of the last `WINDOW` seconds; `now` is in Unix seconds."""
        return [ended for ended in self._ended if now - WINDOW <= ended.ts <= now]

    def history(self, now: float) -> tuple[int, ...]:
        """The maximum latency in each of the last `SECONDS` seconds, or 0."""
        greatest: Counter[int] = Counter()
        for ended in self._ended:
            greatest[int(ended.ts)] = max(greatest[int(ended.ts)], ended.quorum_us or 0)
        return tuple(greatest[second] for second in range(int(now) - SECONDS + 1, int(now) + 1))

    def missed(self) -> Mapping[tuple[int, int], int]:
        """(leader, node) -> how many of the last `MISSED_OF` rounds the leader decided without a vote from the node."""
        return Counter(pair for missed in self._missed for pair in missed)


@dataclass(frozen=True, slots=True)
class NodeLine:
    """One node. None means unknown.

    `last` is its last round, `lag` how many it is behind the leader, `written` the size of the file as far as it knows;
    `links` tells whether each peer is connected.
    """

    node: int
    service: str
    state: str
    role: str
    term: int | None
    leader: int | None
    vote: VoteView | None
    queue: int | None
    lag: int | None
    last: int | None
    written: int | None
    healthy: bool | None
    why: str
    links: Mapping[int, bool]

    def to_json(self) -> dict[str, Any]:
        """The node without its links, which the board has, and without `written`, of which it has the greatest."""
        vote = None if self.vote is None else {"vote": self.vote.kind, "us": self.vote.us, "reason": self.vote.reason}
        own = pick(self, "node", "service", "state", "role", "term", "leader")
        return own | {"vote": vote} | pick(self, "queue", "lag", "last", "healthy", "why")


class CurrentTurn(NamedTuple):
    """The current turn; `attempt` counts how often it was granted again."""

    round: int
    turn: int
    writer: int
    attempt: int


@dataclass(frozen=True, slots=True)
class Board:
    """Everything that `top` shows. `waiting` lists the writers after the current turn; rates are per second.

    `quiet` says why no client sends anything, if none does.
    """

    project: str
    ts: float
    term: int | None
    leader: int | None
    written: int | None
    round: int | None
    turn: CurrentTurn | None
    waiting: tuple[int, ...]
    nodes: tuple[NodeLine, ...]
    rounds_s: float
    messages_s: float
    quorum: Spread | None
    history: tuple[int, ...]
    missed: Mapping[tuple[int, int], int]
    faults: tuple[tuple[int, FaultRule], ...]
    happenings: tuple[Happening, ...]
    rounds: tuple[RoundView, ...] = ()
    quiet: str = ""
    view: str = "top"

    @property
    def last_written(self) -> RoundView | None:
        """The last round with known writers. A turn is so short that there is rarely a current one."""
        return next((view for view in reversed(self.rounds) if view.turns), None)

    @property
    def cut(self) -> frozenset[tuple[int, int]]:
        """The (from, to) links that a fault has cut: connected, but nothing gets through."""
        cuts = [rule for _, rule in self.faults if rule.kind == "cut"]
        return frozenset((one, other) for cut in cuts for one in cut.sources for other in cut.targets)

    @property
    def healthy(self) -> int:
        """The number of healthy nodes."""
        return sum(1 for node in self.nodes if node.healthy)

    @property
    def exit_code(self) -> int:
        """1 unless a majority of the nodes is healthy."""
        return 0 if 2 * self.healthy > len(self.nodes) else 1

    def turn_json(self) -> dict[str, Any]:
        """The current writer, the next ones, and the last round."""
        last = self.last_written
        return {
            "holder": self.turn._asdict() if self.turn else None,
            "waiting": list(self.waiting),
            "last_written": {"round": last.round, "writers": list(last.writers)} if last else None,
        }

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object."""
        quorum = self.quorum[1:] if self.quorum else (None, None, None)
        yield {
            **pick(self, "project", "ts", "term", "leader", "round", "written", "healthy"),
            **self.turn_json(),
            "rounds_s": round(self.rounds_s, 2),
            "messages_s": round(self.messages_s, 2),
            "quorum_us": dict(zip(("p50", "p99", "max"), quorum, strict=True)),
            "history_us": list(self.history),
            "nodes": [node.to_json() for node in self.nodes],
            "links": {str(n.node): {str(peer): up for peer, up in sorted(n.links.items())} for n in self.nodes},
            "missed": [{"leader": of, "node": node, "rounds": many} for (of, node), many in sorted(self.missed.items())],
            "faults": [{"node": node, **rule.to_json()} for node, rule in self.faults],
            "events": [happening.to_json() for happening in self.happenings],
        }


def who_writes(board: Board) -> Answer:
    """The writer, its successors or predecessors, and the waiting messages. The exit code is 1 if there is no leader."""
    last, waiting = board.last_written, " then ".join(map(str, board.waiting))
    lines = [_writer(board)]
    if board.turn is not None:
        lines.append(f"Waiting for their turns, in order: {waiting}." if waiting else "It is the last turn of this round.")
    elif last is not None:
        lines.append(f"Round {last.round} was the last, written by node {' then node '.join(map(str, last.writers))}.")
    queues = {str(node.node): node.queue for node in board.nodes if node.queue is not None}
    queued = ", ".join(f"{many:,} at node {node}" for node, many in queues.items() if many)
    lines.append(f"Messages not written yet: {queued}." if queued else "No messages are waiting.")
    row = pick(board, "project", "term", "leader") | board.turn_json() | {"queues": queues}
    return Answer(lines, [row], 0 if board.leader is not None else 1)


def _writer(board: Board) -> str:
    turn, leads = board.turn, f"(node {board.leader} leads term {board.term})"
    if board.leader is None:
        return "No node may write: no reachable node leads a majority."
    if turn is None:
        return f"No node is writing: everything that was decided is in the file {leads}."
    many = f" {turn.attempt} times" if turn.attempt > 1 else ""
    again = f", granted again{many}" if turn.attempt else ""
    return f"Node {turn.writer} may write: turn {turn.turn} of round {turn.round}{again} {leads}."


def board(project: str, nodes: tuple[NodeStatus, ...], meter: Meter, now: float, quiet: str = "") -> Board:
    """Combine the status of the nodes with the statistics; `now` is in Unix seconds."""
    statuses = [(node.node, node.status) for node in nodes if node.status]
    # The leader is the node in the highest term that claims to lead a majority.
    leading = [(node, status) for node, status in statuses if status.get("role") == "leader" and status.get("healthy")]
    leader, status = max(leading, key=lambda one: one[1].get("term", 0), default=(None, {}))
    holder, recent = status.get("holder"), meter.recent(now)
    return Board(
        project=project,
        ts=now,
        term=status.get("term"),
        leader=leader,
        written=max((answer["written"] for _, answer in statuses if "written" in answer), default=None),
        round=max((answer["decided"] for _, answer in statuses if "decided" in answer), default=None),
        turn=CurrentTurn(holder["round"], holder["turn"], holder["writer"], holder.get("attempt", 0)) if holder else None,
        waiting=tuple(status.get("waiting", ())) if holder else (),
        nodes=tuple(_line(node, status.get("peers", {}).get(str(node.node), {}), meter) for node in nodes),
        rounds_s=sum(ended.rounds for ended in recent) / WINDOW,
        messages_s=sum(ended.messages for ended in recent) / WINDOW,
        quorum=spread(ended.quorum_us for ended in recent if ended.quorum_us is not None),
        history=meter.history(now),
        missed=meter.missed(),
        faults=tuple((node.node, FaultRule.parse(row)) for node in nodes for row in node.faults),
        happenings=tuple(meter.happenings),
        rounds=tuple(meter.rounds),
        quiet=quiet,
    )


def _line(node: NodeStatus, link: Mapping[str, Any], meter: Meter) -> NodeLine:
    """`link` is the leader's status of its link to this node."""
    status: Mapping[str, Any] = node.status or {}
    lag = link.get("lag") if link.get("match") != 0 else None  # unknown until the node has answered the leader
    return NodeLine(
        node=node.node,
        service=node.service,
        state=node.state,
        role=status.get("role", "unknown") if status else "-",
        term=status.get("term"),
        leader=status.get("leader"),
        vote=meter.votes.get(node.node),
        queue=status.get("queue"),
        lag=0 if status.get("role") == "leader" else lag,
        last=status.get("last"),
        written=status.get("written"),
        healthy=bool(status.get("healthy")) if status else None,
        why=str(status.get("why") or "") if status else node.problem,
        links={int(peer): bool(link.get("connected")) for peer, link in status.get("peers", {}).items()},
    )
