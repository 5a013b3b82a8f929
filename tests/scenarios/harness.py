"""A few cores connected by a fake network, with a file and a clock that the test controls; messages are recorded.

The nodes share one file, or each has a copy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from node_runtime.core.answers import Accepted, Refused
from node_runtime.core.consensus import Core
from node_runtime.core.log import Log
from node_runtime.core.state import Follower, Leader, Limits, Seat, Timing
from node_runtime.core.steps import (
    Asked,
    Compare,
    Compared,
    Copied,
    Copy,
    FileFailed,
    FileShort,
    FileSynced,
    Input,
    Output,
    Persisted,
    Received,
    Submitted,
    TurnDone,
    WriteTurn,
)
from node_runtime.protocol.messages import Ballot, HardState, Message, PeerMessage, Policy, Round
from node_runtime.protocol.round_codec import rendered

MILLI = 1000
TIMING = Timing(400 * MILLI, 800 * MILLI, 80 * MILLI, 250 * MILLI, 10 * MILLI, 5000 * MILLI)


class Peer:
    """One core, and its journal, its clients' answers and its vote log; it obeys the core as `Duties` does."""

    def __init__(self, group: Group, me: int, hard: HardState, journal: Iterable[Round], decided: int, synced: int) -> None:
        self.group, self.me, self.hard, self.journal = group, me, hard, list(journal)
        self.acks: list[tuple[Any, str, int, int | None, int | None]] = []
        self.refused: list[Refused] = []
        self.told: list[tuple[Any, int | None]] = []
        self.events: list[dict[str, Any]] = []
        self.foreign: list[int] = []
        self.file_error = ""  # what the shared file's disk says to this node
        self.held: list[Input] | None = None  # with a list, the results of comparisons go there and not to the core
        log = Log(lambda first, most: self.journal[first - 1 : first])
        log.restore(0, self.journal, decided)
        draw = lambda low, high: min(high, low + me * 20 * MILLI)  # noqa: E731 - node 0 is always the first to stand
        seat = Seat(bytes([me + 1 if group.first < group.nodes else 0]) * 16, is_new=me >= group.first)
        limits = dict(group.options)
        queue_messages = limits.pop("queue_messages", 8192)
        self.core = Core(
            me,
            range(group.first),
            group.policy,
            TIMING,
            hard,
            log,
            draw,
            group.now,
            synced=synced,
            copied=self._good(log),
            seat=seat,
            limits=Limits(**limits),
            queue_messages=queue_messages,
        )
        self.state = self.core.state

    def feed(self, *inputs: Input) -> None:
        """Step and obey until nothing is owed."""
        owed = self.obey(self.core.step(self.group.now, inputs))
        while owed:
            owed = self.obey(self.core.step(self.group.now, owed))

    def obey(self, out: Output) -> list[Input]:
        """Do what an output says, in the order of its fields."""
        back: list[Input] = []
        self.hard = out.state[-1] if out.state else self.hard
        self.group.send(self.me, out.early)
        self.group.send(self.me, out.bulk)
        if out.rounds:
            self.journal[out.rounds[0].index - 1 :] = out.rounds
            back.append(Persisted(out.rounds[-1].index, out.rounds[-1].term))
        self.group.send(self.me, out.replies)
        back += [self._copy(copy) for copy in out.copies]
        back += [self._write(write) for write in out.writes]
        compared = [self._compare(order) for order in out.compare]
        (back if self.held is None else self.held).extend(compared)
        for answer in out.answers:
            if isinstance(answer, Accepted):
                self.acks += [(answer.client, answer.session, *row) for row in answer.rows]
            elif isinstance(answer, Refused):
                self.refused.append(answer)
            else:
                self.told.append((answer.client, answer.last))
        back += [FileFailed(self.file_error) if self.file_error else FileSynced(index) for index in out.sync]
        back += [FileShort() for end in out.check if len(self.file) < end]
        if out.check and self.group.copies:
            del self.file[self.state.log.last.end :]
        self.events += out.trace
        self.foreign += out.foreign
        return back

    @property
    def leading(self) -> Leader:
        """What it holds as a leader, decided in office or not."""
        assert isinstance(self.state.role, Leader)
        return self.state.role

    @property
    def deadline(self) -> int:
        """When it starts an election."""
        assert not isinstance(self.state.role, Leader)
        return self.state.role.deadline

    def patience(self, until: int) -> None:
        """It starts an election at this tick, hears no leader until then, and has not voted for long."""
        assert not isinstance(self.state.role, Leader)
        self.state.role.deadline = until
        self.state.election.voted_at = -(1 << 40)
        if isinstance(self.state.role, Follower):
            self.state.role.heard = -(1 << 40)

    @property
    def file(self) -> bytearray:
        """The file that it writes."""
        return self.group.files[self.me]

    def _good(self, log: Log) -> int | None:
        """Up to which round its copy is right; None if the nodes share one file."""
        if not self.group.copies:
            return None
        rounds = [log.round(index) for index in range(1, log.last.index + 1)]
        return sum(self.file.startswith(b"".join(map(rendered, rounds[: at + 1]))) for at in range(len(rounds)))

    def _copy(self, copy: Copy) -> Copied:
        if self.file_error:
            return Copied(copy, error=self.file_error)
        return Copied(copy, short=self.group.put(copy.start, copy.data, self.me))

    def _write(self, write: WriteTurn) -> TurnDone:
        if self.file_error:
            return TurnDone(write, error=self.file_error)
        return TurnDone(write, short=self.group.put(write.start, write.data, self.me))

    def _compare(self, order: Compare) -> Compared | FileFailed:
        if self.file_error:
            return FileFailed(self.file_error)
        log, file = self.state.log, self.file
        after = min(order.after, log.find_offset(len(file)))
        rounds = [log.round(index) for index in range(after + 1, order.upto + 1)]
        changed = sum(round_.size for round_ in rounds if file[round_.offset : round_.end] != rendered(round_))
        for round_ in rounds:
            self.group.put(round_.offset, rendered(round_), self.me)
        return Compared(after, order.upto, changed, len(file))


class Group:
    """The nodes and all that is between them: `drop` decides what is lost; nodes in `asleep` are paused.

    Where there are more nodes than `first` members, the journal of node n has the identity n + 1, sixteen times.
    """

    def __init__(
        self, nodes: int = 3, policy: Policy = Policy.TURNS, *, copies: int = False, first: int | None = None, **options: Any
    ) -> None:
        self.nodes, self.policy, self.options, self.now = nodes, policy, options, 0
        self.first = nodes if first is None else first  # the nodes before it are the first members
        self.copies, self.file = copies, bytearray()
        self.files = [bytearray() if copies else self.file for _ in range(nodes)]  # of each node
        self.wire: list[tuple[int, int, PeerMessage]] = []
        self.said: list[tuple[int, int, PeerMessage]] = []
        self.asleep: set[int] = set()
        self.drop: Callable[[int, int, PeerMessage], bool] = lambda sender, receiver, message: False
        self.peers = [Peer(self, me, HardState(), (), 0, 0) for me in range(nodes)]

    def restart(self, me: int, **changes: Any) -> Peer:
        """A node starts with what it had made durable, or with what the test says."""
        old = self.peers[me]
        kept = {"hard": old.hard, "journal": old.journal, "decided": old.state.log.decided, "synced": old.state.upto.synced}
        self.peers[me] = Peer(self, me, **{**kept, **changes})
        return self.peers[me]

    def send(self, sender: int, messages: Iterable[tuple[int, PeerMessage]]) -> None:
        """Send a message unless it is dropped."""
        for receiver, message in messages:
            self.said.append((sender, receiver, message))
            if not self.drop(sender, receiver, message):
                self.wire.append((sender, receiver, message))

    def put(self, start: int, data: bytes, me: int = 0) -> bool:
        """Write into the file of a node; whether it is too short for that."""
        file = self.files[me]
        if len(file) >= start:
            file[start : start + len(data)] = data
        return len(file) < start

    def deliver(self) -> None:
        """Deliver all messages in transit, and the replies to them, except to paused nodes."""

        def ready() -> int | None:
            return next((at for at, item in enumerate(self.wire) if item[1] not in self.asleep), None)

        while (at := ready()) is not None:
            sender, receiver, message = self.wire.pop(at)
            self.peers[receiver].feed(Received(sender, message))

    def advance(self, millis: float) -> None:
        """Let time pass; every node that is awake is woken at its deadlines."""
        self.deliver()
        end = self.now + int(millis * MILLI)
        while self.now < end:
            awake = [peer for peer in self.peers if peer.me not in self.asleep]
            due = min((peer.core.deadline() for peer in awake), default=end)
            self.now = min(end, max(due, self.now + MILLI))
            for peer in awake:
                peer.feed()
            self.deliver()

    def elect(self, me: int = 0) -> Peer:
        """Node `me` becomes the leader, before anybody else's time is up."""
        for peer in self.peers:
            peer.patience(self.now + (0 if peer.me == me else 10_000 * MILLI))
        self.peers[me].feed()
        self.deliver()
        assert self.peers[me].state.leads
        return self.peers[me]

    def submit(self, me: int, *messages: Message, client: Any = "client") -> None:
        """A client of a node sends these at once."""
        self.peers[me].feed(Submitted(list(messages), client))

    def ask(self, me: int, session: str, client: Any = "client") -> None:
        """A client asks a node for the last number of a session."""
        self.peers[me].feed(Asked(session, client))

    @property
    def leaders(self) -> list[int]:
        """The nodes that consider themselves leader."""
        return [peer.me for peer in self.peers if peer.state.leads]


def solo(
    me: int = 0,
    nodes: int = 3,
    *,
    term: int = 0,
    voted_for: int | None = None,
    recovering: bool = False,
    journal: Iterable[Round] = (),
    decided: int = 0,
    synced: int = 0,
    **options: int,
) -> Peer:
    """One core alone, with this behind it; what it says stays on the wire of `group`."""
    group = Group(nodes, Policy.TURNS, **options)
    return group.restart(me, hard=HardState(term, voted_for, recovering), journal=list(journal), decided=decided, synced=synced)


def step(peer: Peer, *received: tuple[int, PeerMessage]) -> Output:
    """One step of a core with what it receives; nothing of the output is done."""
    return peer.core.step(peer.group.now, [Received(sender, message) for sender, message in received])


def heartbeat(leader_log: Log, term: int, *rounds: Round, request: int = 1, decided: int = 0, written: int = 0) -> Ballot:
    """A ballot of the leader that has this log: `rounds` follow its end."""
    last = leader_log.last
    return Ballot(term, request, last.index, last.term, last.digest, decided, written, 0, rounds)
