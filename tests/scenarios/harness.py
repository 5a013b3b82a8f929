"""A few cores connected by a fake network, with a file and a clock that the test controls; messages are recorded.

The nodes share one file, or each has a copy.
"""

from collections.abc import Callable, Iterable
from typing import Any

from node_runtime.core.answers import Accepted, Refused
from node_runtime.core.consensus import Core
from node_runtime.core.log import Log
from node_runtime.core.state import Follower, Identity, Leader, Limits, Timing
from node_runtime.core.steps import (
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
    ReadRequested,
    Received,
    Submitted,
    TurnDone,
    WriteTurn,
)
from node_runtime.protocol.messages import Ballot, HardState, PeerMessage, Policy, Round, RoundMessage
from node_runtime.protocol.round_codec import file_bytes_of

MILLISECOND = 1000
TIMING = Timing(400 * MILLISECOND, 800 * MILLISECOND, 80 * MILLISECOND, 250 * MILLISECOND, 10 * MILLISECOND, 5000 * MILLISECOND)


class Peer:
    """One core with an in-memory journal. It executes the output like `Executor`, and records answers and events."""

    def __init__(self, group: Group, me: int, hard: HardState, journal: Iterable[Round], decided: int, synced: int) -> None:
        self.group = group
        self.me = me
        self.hard = hard
        self.journal = list(journal)
        self.acks: list[tuple[Any, str, int, int | None, int | None]] = []
        self.refused: list[Refused] = []
        self.query_answers: list[tuple[Any, int | None]] = []
        self.events: list[dict[str, Any]] = []
        self.foreign: list[int] = []
        self.file_error = ""  # if set, this node's operations on the file fail with this error
        self.delayed_comparisons: list[Input] | None = None  # if set, collects the results of comparisons instead of the core
        log = Log(lambda first, _max_bytes: self.journal[first - 1 : first])
        log.replay_frame(0, self.journal, decided)

        def draw_timeout(low: int, high: int) -> int:
            """Give lower node ids shorter timeouts, so that node 0 is always the first candidate."""
            return min(high, low + me * 20 * MILLISECOND)

        identity_byte = me + 1 if group.first < group.nodes else 0
        identity = Identity(bytes([identity_byte]) * 16, is_new=me >= group.first)
        limits = dict(group.options)
        queue_messages = limits.pop("queue_messages", 8192)
        self.core = Core(
            me,
            range(group.first),
            group.policy,
            TIMING,
            hard,
            log,
            draw_timeout,
            group.now,
            synced=synced,
            copied=self._last_correct_round(log),
            identity=identity,
            limits=Limits(**limits),
            queue_messages=queue_messages,
        )
        self.state = self.core.state

    def feed(self, *inputs: Input) -> None:
        """Step the core with these inputs, then with the results of each output, until there are none."""
        results = self.execute(self.core.step(self.group.now, inputs))
        while results:
            results = self.execute(self.core.step(self.group.now, results))

    def execute(self, output: Output) -> list[Input]:
        """Execute an output in the order of its fields. Return the results for the core."""
        results: list[Input] = []
        if output.hard_states:
            self.hard = output.hard_states[-1]
        self.group.send(self.me, output.early)
        self.group.send(self.me, output.bulk)
        if output.rounds:
            self.journal[output.rounds[0].index - 1 :] = output.rounds
            results.append(Persisted(output.rounds[-1].index, output.rounds[-1].term))
        self.group.send(self.me, output.replies)
        results += [self._copy(copy) for copy in output.copies]
        results += [self._write(write) for write in output.writes]
        compared = [self._compare(request) for request in output.compare]
        if self.delayed_comparisons is None:
            results += compared
        else:
            self.delayed_comparisons.extend(compared)
        for answer in output.answers:
            if isinstance(answer, Accepted):
                self.acks += [(answer.client, answer.session, *row) for row in answer.rows]
            elif isinstance(answer, Refused):
                self.refused.append(answer)
            else:
                self.query_answers.append((answer.client, answer.last))
        results += [FileFailed(self.file_error) if self.file_error else FileSynced(index) for index in output.sync]
        results += [FileShort() for end in output.size_checks if len(self.file) < end]
        if output.size_checks and self.group.copies:
            del self.file[self.state.log.last.end :]
        self.events += output.trace
        self.foreign += output.foreign_writes
        return results

    @property
    def leader_state(self) -> Leader:
        """The node's state as a leader, even if no round of its term is decided yet."""
        assert isinstance(self.state.role, Leader)
        return self.state.role

    @property
    def deadline(self) -> int:
        """The tick at which the node starts an election."""
        assert not isinstance(self.state.role, Leader)
        return self.state.role.deadline

    def set_election_deadline(self, deadline: int) -> None:
        """Make the node start an election at this tick, as if it had not voted or heard a leader for a long time."""
        assert not isinstance(self.state.role, Leader)
        self.state.role.deadline = deadline
        self.state.election.voted_at = -(1 << 40)
        if isinstance(self.state.role, Follower):
            self.state.role.heard_at = -(1 << 40)

    @property
    def file(self) -> bytearray:
        """The file that this node writes."""
        return self.group.files[self.me]

    def _last_correct_round(self, log: Log) -> int | None:
        """Return the last round up to which the node's copy is correct, or None if the nodes share one file."""
        if not self.group.copies:
            return None
        expected = b""
        for index in range(1, log.last.index + 1):
            expected += file_bytes_of(log.round(index))
            if not self.file.startswith(expected):
                return index - 1
        return log.last.index

    def _copy(self, copy: Copy) -> Copied:
        if self.file_error:
            return Copied(copy, error=self.file_error)
        return Copied(copy, short=self.group.write_file(copy.start, copy.data, self.me))

    def _write(self, write: WriteTurn) -> TurnDone:
        if self.file_error:
            return TurnDone(write, error=self.file_error)
        return TurnDone(write, short=self.group.write_file(write.start, write.data, self.me))

    def _compare(self, request: Compare) -> Compared | FileFailed:
        if self.file_error:
            return FileFailed(self.file_error)
        log = self.state.log
        file = self.file
        after = min(request.after, log.find_offset(len(file)))
        rounds = [log.round(index) for index in range(after + 1, request.upto + 1)]
        wrong = [round_ for round_ in rounds if file[round_.offset : round_.end] != file_bytes_of(round_)]
        for round_ in rounds:
            self.group.write_file(round_.offset, file_bytes_of(round_), self.me)
        return Compared(after, request.upto, sum(round_.size for round_ in wrong), len(file), wrong[0].offset if wrong else 0)


class Group:
    """The nodes and their network. `drop` decides which messages are lost, and the nodes in `paused` do not run.

    The nodes below `first` are the initial members. If there are more nodes, the journal identity of node n is 16 bytes of n +
    1.
    """

    def __init__(
        self, nodes: int = 3, policy: Policy = Policy.TURNS, *, copies: int = False, first: int | None = None, **options: Any
    ) -> None:
        self.nodes = nodes
        self.policy = policy
        self.options = options
        self.now = 0
        self.first = nodes if first is None else first
        self.copies = copies
        self.file = bytearray()
        self.files = [bytearray() if copies else self.file for _ in range(nodes)]  # by node
        self.in_transit: list[tuple[int, int, PeerMessage]] = []
        self.sent: list[tuple[int, int, PeerMessage]] = []
        self.paused: set[int] = set()
        self.drop: Callable[[int, int, PeerMessage], bool] = lambda sender, receiver, message: False
        self.peers = [Peer(self, me, HardState(), (), 0, 0) for me in range(nodes)]

    def restart(self, me: int, **changes: Any) -> Peer:
        """Restart a node from its durable state. `changes` override parts of that state."""
        old = self.peers[me]
        kept = {"hard": old.hard, "journal": old.journal, "decided": old.state.log.decided, "synced": old.state.upto.synced}
        self.peers[me] = Peer(self, me, **{**kept, **changes})
        return self.peers[me]

    def send(self, sender: int, messages: Iterable[tuple[int, PeerMessage]]) -> None:
        """Record messages, and put those in transit that are not dropped."""
        for receiver, message in messages:
            self.sent.append((sender, receiver, message))
            if not self.drop(sender, receiver, message):
                self.in_transit.append((sender, receiver, message))

    def write_file(self, start: int, data: bytes, me: int = 0) -> bool:
        """Write into a node's file. Return True, without writing, if the file ends before `start`."""
        file = self.files[me]
        if len(file) < start:
            return True
        file[start : start + len(data)] = data
        return False

    def deliver(self) -> None:
        """Deliver all messages in transit, and the replies to them, except to paused nodes."""

        def next_deliverable() -> int | None:
            for position, (_, receiver, _) in enumerate(self.in_transit):
                if receiver not in self.paused:
                    return position
            return None

        while (position := next_deliverable()) is not None:
            sender, receiver, message = self.in_transit.pop(position)
            self.peers[receiver].feed(Received(sender, message))

    def advance(self, millis: float) -> None:
        """Advance the clock, and step every running node at each deadline."""
        self.deliver()
        end = self.now + int(millis * MILLISECOND)
        while self.now < end:
            running = [peer for peer in self.peers if peer.me not in self.paused]
            due = min((peer.core.deadline() for peer in running), default=end)
            self.now = min(end, max(due, self.now + MILLISECOND))
            for peer in running:
                peer.feed()
            self.deliver()

    def elect(self, me: int = 0) -> Peer:
        """Make node `me` the leader, by letting its election timeout expire first."""
        for peer in self.peers:
            peer.set_election_deadline(self.now + (0 if peer.me == me else 10_000 * MILLISECOND))
        self.peers[me].feed()
        self.deliver()
        assert self.peers[me].state.is_ready_leader
        return self.peers[me]

    def submit(self, me: int, *messages: RoundMessage, client: Any = "client") -> None:
        """Send messages from a client to a node, all at once."""
        self.peers[me].feed(Submitted(list(messages), client))

    def ask(self, me: int, session: str, client: Any = "client") -> None:
        """Ask a node for the last sequence number of a session, as a client would."""
        self.peers[me].feed(ReadRequested(session, client))

    @property
    def leaders(self) -> list[int]:
        """The nodes that consider themselves leader."""
        return [peer.me for peer in self.peers if peer.state.is_ready_leader]


def single_node(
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
    """Return one node that starts from this state. Its messages stay in transit, since nothing delivers them."""
    group = Group(nodes, Policy.TURNS, **options)
    return group.restart(me, hard=HardState(term, voted_for, recovering), journal=list(journal), decided=decided, synced=synced)


def step(peer: Peer, *received: tuple[int, PeerMessage]) -> Output:
    """Step a core once with these messages. Return the output without executing it."""
    return peer.core.step(peer.group.now, [Received(sender, message) for sender, message in received])


def heartbeat(leader_log: Log, term: int, *rounds: Round, request: int = 1, decided: int = 0, written: int = 0) -> Ballot:
    """Return a ballot from a leader with this log. `rounds` follow the end of the log."""
    last = leader_log.last
    return Ballot(term, request, last.index, last.term, last.digest, decided, written, 0, rounds)
