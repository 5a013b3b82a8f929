"""Simulated clients with retries, failover, windows and skewed clocks. Some switch nodes or reuse sequence numbers."""

from typing import TYPE_CHECKING

from node_runtime.core.steps import ReadRequested, Submitted
from node_runtime.protocol.blocks import DemoBlock, native_body, render_block
from node_runtime.protocol.messages import MessagePosition, RoundMessage
from tests.simulation.plan import MILLI

if TYPE_CHECKING:
    from tests.simulation.world import World


ENDLESS = 1 << 40  # messages


class SimConnection:
    """One FIFO connection from a client to a node. The client ignores replies on a connection that it has replaced."""

    def __init__(self, client: SimClient, node: int) -> None:
        self.client = client
        self.node = node
        self.sent: dict[tuple[str, int], bytes] = {}
        self.answered: dict[str, int] = {}
        self.known = 0  # the last sequence number acknowledged before the client's query
        self._due = 0

    def send(self, messages: list[RoundMessage]) -> None:
        """Send messages to the node."""
        if self.client.world.plan.demo_rounds:
            messages = [message._replace(block=DemoBlock(message.block)) for message in messages]
        self.sent.update({(message.session, message.seq): message.block for message in messages})
        self._to_node(Submitted(messages, self))

    def ask(self, session: str) -> None:
        """Ask the node for the last sequence number of a session, as `hello` does."""

        def reply(last: int | None) -> None:
            world = self.client.world
            world.notify.on_last_seq(self, session, last)
            world.after(world.rng.randint(50, 300), lambda: self.client.on_last_seq(self, last))

        self._to_node(ReadRequested(session, reply))

    def _to_node(self, item: Submitted | ReadRequested) -> None:
        world = self.client.world
        self._due = max(self._due, world.now + world.rng.randint(50, 300))
        world.after(self._due - world.now, lambda: world.nodes[self.node].enqueue_input(item))

    def committed(self, session: str, rows: list[MessagePosition], *, is_duplicate: bool = False) -> None:
        """Deliver the node's acknowledgements to the client."""
        world = self.client.world
        for seq, round_, offset in rows:
            world.notify.on_ack(self, session, seq, round_, offset)
        world.after(world.rng.randint(50, 300), lambda: self.client.on_acks(self, session, [row[0] for row in rows]))

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """Deliver the node's refusal to the client, which retries, perhaps on another node."""
        world = self.client.world
        world.totals.refused += 1
        world.notify.on_refused(self, session, seq, code)
        world.after(world.rng.randint(5, 50) * MILLI, lambda: self.client.on_failure(self, code))


class SimClient:
    """A client that sends `plan.messages` messages, at most `plan.window` at a time, and retries until each is acknowledged.

    A client that `wanders` switches to another node whenever everything is answered, and asks it for its sequence number.
    """

    patience = 1500 * MILLI
    clock_errors: tuple[int, ...] = (0, 0, 0, -20_000)  # one of these is added to the time of each message

    def __init__(self, world: World, session: str, home: int) -> None:
        self.world = world
        self.session = session
        self.connection = SimConnection(self, home)
        self.unanswered: dict[int, tuple[int, str]] = {}
        self.next = 1
        self.message_limit = ENDLESS if "endless" in world.plan.kinds else world.plan.messages
        self.wanders = "wander" in world.plan.kinds and world.rng.random() < 0.5
        self.skew = world.rng.choice((0, 0, -5_000_000, 3_000_000, 700))
        self.codes: list[str] = []
        self._progress_at = 0
        self._thinking = False
        self._asking = False

    @property
    def finished(self) -> bool:
        """Whether everything is sent and acknowledged."""
        return self.next > self.message_limit and not self.unanswered

    def start(self) -> None:
        """Begin sending."""
        self._fill_window()
        self._check_progress()

    def on_acks(self, connection: SimConnection, session: str, seqs: list[int]) -> None:
        """Record acknowledgements and send more. Ignore those from an old connection."""
        if connection is not self.connection:
            return
        for seq in seqs:
            if self.unanswered.pop(seq, None) is not None:
                self.world.acked[session, seq] = self._progress_at = self.world.now
                self.world.totals.acked += 1
        if self.wanders and not self.unanswered and not self.finished:
            self._resume_session_at(self.choose_node())
        else:
            self._send_more()

    def on_failure(self, connection: SimConnection, code: str) -> None:
        """Reconnect after a refusal on the current connection."""
        self.codes.append(code)
        if connection is not self.connection:
            return
        if code == "busy":
            self._reconnect(connection.node)  # the same node resumes its lookup where it stopped
        else:
            self._fail_over()

    def on_last_seq(self, connection: SimConnection, last: int | None) -> None:
        """Continue the session after the sequence number that the node reported, or ask again if it does not know."""
        if connection is not self.connection or not self._asking:
            return
        if last is None:
            self._resume_session_at(self.choose_node())
            return
        self._asking = False
        self.next = last + 1
        self._send_more()

    def _resume_session_at(self, node: int) -> None:
        self.connection = SimConnection(self, node)
        self.connection.known = self.next - 1
        self._asking = True
        self._progress_at = self.world.now
        self.connection.ask(self.session)

    def _send_more(self) -> None:
        """Send more messages after the think time."""
        think = self.world.think_ms
        if not think:
            self._fill_window()
        elif not self._thinking:
            self._thinking = True
            self.world.after(self.world.rng.randint(0, think) * MILLI, self._fill_window)

    def _fill_window(self) -> None:
        plan = self.world.plan
        rng = self.world.rng
        world = self.world
        self._thinking = False
        new_seqs = []
        while self.next <= self.message_limit and len(self.unanswered) < plan.window and not self._asking:
            time = max(0, world.now + self.skew + rng.choice(self.clock_errors) + 6_000_000)
            self.unanswered[self.next] = (time, self._draw_text())
            world.texts[self.session, self.next] = self.unanswered[self.next]
            world.invoked[self.session, self.next] = world.now
            world.totals.submitted += 1
            new_seqs.append(self.next)
            self.next += 1
        self._send(new_seqs)

    def _draw_text(self) -> str:
        rng = self.world.rng
        if rng.random() < 0.9:
            return str(self.next)
        start = rng.choice(("é ", "#" * 56, "Container 0 ", "Mensagem: client c0 time: 1 - message: 1 "))
        return f"{start}{'x' * rng.randint(0, 900)} {self.next}"

    def _send(self, seqs: list[int]) -> None:
        if seqs:
            connection = self.connection
            connection.send([build_message(connection.node, self.session, seq, *self.unanswered[seq]) for seq in seqs])

    def _fail_over(self) -> None:
        plan = self.world.plan
        node = self.connection.node
        if "failover" in plan.kinds or self.world.nodes[node].core is None or not self.world.nodes[node].is_member:
            node = self.choose_node()
        self._reconnect(node)

    def choose_node(self) -> int:
        """Choose a random node to switch to. Dead nodes are skipped, since they refuse a connection at once."""
        return self.world.rng.choice([node.id for node in self.world.nodes if not node.is_dead])

    def _reconnect(self, node: int) -> None:
        if self._asking:
            self._resume_session_at(node)
            return
        self.connection = SimConnection(self, node)
        self._progress_at = self.world.now
        self._send(sorted(self.unanswered))

    def _check_progress(self) -> None:
        """Switch nodes if there has been no progress for too long, and schedule the next check."""
        if self.finished:
            return
        if (self.unanswered or self._asking) and self.world.now - self._progress_at > self.patience:
            self._reconnect(self.choose_node())
        self.world.after(500 * MILLI, self._check_progress)


class ClientGroup(SimClient):
    """Many sessions of one message each, sent together. The keys of `unanswered` number the sessions."""

    def __init__(self, world: World, name: str, home: int) -> None:
        super().__init__(world, name, home)
        self.message_limit = world.plan.crowd
        self.wanders = False

    def _fill_window(self) -> None:
        plan = self.world.plan
        world = self.world
        self._thinking = False
        new_seqs = []
        while self.next <= self.message_limit and len(self.unanswered) < max(1, plan.crowd // 4):
            self.unanswered[self.next] = (world.now, str(self.next))
            world.texts[self._session_name(self.next), 1] = self.unanswered[self.next]
            world.invoked[self._session_name(self.next), 1] = world.now
            world.totals.submitted += 1
            new_seqs.append(self.next)
            self.next += 1
        self._send(new_seqs)

    def _session_name(self, number: int) -> str:
        return f"{self.session}.{number}"

    def _send(self, seqs: list[int]) -> None:
        if seqs:
            connection = self.connection
            connection.send(
                [build_message(connection.node, self._session_name(number), 1, *self.unanswered[number]) for number in seqs]
            )

    def on_acks(self, connection: SimConnection, session: str, seqs: list[int]) -> None:
        """Record the acknowledgement of one session's message."""
        number = int(session.rpartition(".")[2])
        if connection is self.connection and self.unanswered.pop(number, None) is not None:
            self.world.acked[session, 1] = self._progress_at = self.world.now
            self.world.totals.acked += 1
            if len(self.unanswered) <= self.message_limit // 8:
                self._send_more()


class ConflictingClient(SimClient):
    """A client that reuses acknowledged sequence numbers for other messages. None may be acknowledged (invariant 58)."""

    def __init__(self, world: World, victim: SimClient) -> None:
        super().__init__(world, victim.session, 0)
        self._tries = 3

    @property
    def finished(self) -> bool:
        """Always True: the run does not wait for this client."""
        return True

    def start(self) -> None:
        """Send a conflicting message if the victim has an acknowledged one, and schedule the next attempt."""
        rng = self.world.rng
        world = self.world
        taken = [seq for session, seq in world.acked if session == self.session]
        if taken:
            self.connection = SimConnection(self, self.choose_node())
            seq = rng.choice(taken)
            self.connection.send(
                [build_message(self.connection.node, self.session, seq, world.texts[self.session, seq][0], "usurped")]
            )
            self._tries -= 1
        if self._tries:
            world.after(rng.randint(100, 2000) * MILLI, self.start)

    def on_acks(self, connection: SimConnection, session: str, seqs: list[int]) -> None:
        """Do nothing: the checkers report the violation."""

    def on_failure(self, connection: SimConnection, code: str) -> None:
        """Do nothing: a refusal is expected."""


def build_message(node: int, session: str, seq: int, time: int, text: str) -> RoundMessage:
    """Build a message as the node's client port does."""
    return RoundMessage(time, node, session, seq, render_block(node, native_body(session, time, text)))
