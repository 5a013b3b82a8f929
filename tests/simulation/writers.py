"""Writers of the client library in the simulator: the real `Session`, which talks to the real `JsonHandler` of each node.

They share a few names and send the same text. Like a list of addresses, their list of nodes has the wrong ids.
"""

import json
import math
from collections import Counter, defaultdict
from dataclasses import replace
from functools import partial

from node_runtime.client.session import Message, Session
from node_runtime.core.steps import ReadRequested, Submitted
from node_runtime.net.clients.json_protocol import JsonHandler, SessionOwners
from node_runtime.protocol.config import Address
from tests.simulation.checkers import Checker, Notifier, Violation
from tests.simulation.health_checkers import EveryRequestIsAnswered
from tests.simulation.plan import MILLI, SECOND, Plan
from tests.simulation.promise_checkers import Converged, NothingLost, RealTime
from tests.simulation.world import World
from tests.support.formats import messages_of

TEXT = "sold one ticket"
MAX_WRITERS = 8


class Wire:
    """One connection. For its handler, it is also the node and the sink of the replies."""

    cluster = "sim"
    cluster_id = "1234"

    def __init__(self, writer, link):
        self.writer = writer
        self.link = link
        self.world = writer.world
        self.node = self.world.nodes[link.address.port]
        self.starts = self.node.starts
        self.handler = JsonHandler(self.node.id, self, self, owners=self.world.owners[self.node.id, self.starts])
        self.world.wires.append(self)  # so that the garbage collector has no influence on `owners`
        self.is_cut = False
        self._due = {}

    @property
    def is_open(self):
        return not self.is_cut and self.node.core is not None and self.node.starts == self.starts

    def send(self, data):
        self._deliver("request", lambda: self.handler.feed(data, 1 << 20))

    def reply(self, text):
        self._deliver("reply", lambda: self.writer.receive(self.link, json.loads(text)))

    def _deliver(self, direction, action):
        world = self.world
        self._due[direction] = max(self._due.get(direction, 0), world.now + world.rng.randint(50, 300))
        world.after(self._due[direction] - world.now, lambda: self.is_open and action())

    def submit(self, messages, client):
        self.node.enqueue_input(Submitted(messages, client))

    def ask_last_seq(self, session, answer):
        self.node.enqueue_input(ReadRequested(session, answer))

    def leader_id(self):
        return self.node.state.role.leader if self.is_open else None

    def can_take(self, *, has_pending=False):
        return True

    def outage_reason(self):
        return ""

    def on_refused(self, port, reason):
        assert reason == "session_taken"


class SimWriter:
    """A program that appends `plan.messages` messages, up to `plan.window` at a time, and is never closed."""

    def __init__(self, world, name, home):
        self.world = world
        self.number = int(name.removeprefix("c"))
        self.session = Session(world.rng.choice(world.names), None, window=world.plan.window, writer=1000 * self.number)
        ids = [node.id for node in world.nodes]
        world.rng.shuffle(ids)
        self.session.set_cluster([(guess, Address("sim", node)) for guess, node in enumerate(ids)], "sim", None)
        self.message_limit = world.plan.messages
        self.messages = []
        self.wires = {}
        self._step_at = math.inf

    @property
    def finished(self):
        return self.session.acked == self.message_limit

    def start(self):
        self._append()
        self._watch_connections()

    def receive(self, link, reply):
        for message in self.session.receive(link, reply, self.world.now / SECOND):
            self.world.returned.append(message)
        self._step()

    def _append(self):
        world = self.world
        count = min(world.rng.randint(1, world.plan.window), self.message_limit - len(self.messages))
        messages = [Message(TEXT, world.time_of(self)) for _ in range(count)]
        self.messages += messages
        self.session.add(messages)
        self._step()
        if len(self.messages) < self.message_limit:
            world.after(world.rng.randint(0, world.think_ms) * MILLI, self._append)

    def _watch_connections(self):
        world = self.world
        for link, wire in self.wires.items():
            if "failover" in world.plan.kinds and world.now < world.plan.fault_until and world.rng.random() < 0.05:
                wire.is_cut = True
            if not wire.is_open:
                self.session.drop(link, world.now / SECOND)
        self._step()
        if not self.finished:
            world.after(world.rng.randint(1, 40) * MILLI, self._watch_connections)

    def _step(self):
        session = self.session
        now = self.world.now / SECOND
        session.advance(now)
        if session.error is not None:
            raise Violation("OwnLine", f"writer {self.number} was stopped: {session.error}")
        self.wires = {link: wire for link, wire in self.wires.items() if link in session.failover.links}
        for link in session.failover.links:
            if link not in self.wires:
                self.wires[link] = Wire(self, link)
                self.wires[link].send(session.connected(link, now))
        while data := session.outgoing(now):
            self.wires[session.failover.link].send(data)
        if session.failover.wake_at < self._step_at and not self.finished:
            self._step_at = session.failover.wake_at
            self.world.after(max(1, math.ceil((self._step_at - now) * SECOND)), partial(self._wake, self._step_at))

    def _wake(self, step_at):
        if step_at == self._step_at:
            self._step_at = math.inf
            self._step()


class AnySender(Checker):
    """Tells `Truth` that a decided message was sent. Under a shared name, only the log shows whose message has a number."""

    def on_decided(self, world, node, round_):
        for message in messages_of(round_):
            world.texts.setdefault((message.session, message.seq), (message.time, TEXT))


class OwnLine(Checker):
    """Every call that returned has its own line in the file, and the file has no other lines (invariant 58)."""

    def at_end(self, world):
        if not all(writer.finished for writer in world.clients):
            raise Violation(self, f"only {[writer.session.acked for writer in world.clients]} messages were acknowledged")
        numbers = Counter((message.session, message.seq) for message in world.returned)
        if shared := [number for number, count in numbers.items() if count > 1]:
            raise Violation(self, f"several calls returned for each of the lines {shared}")
        returned = Counter(f"Mensagem: client {each.session} time: {each.time} - message: {TEXT}" for each in world.returned)
        lines = world.content(world.member_file_owners[0]).decode().split("\n")
        written = Counter(line for line in lines if line.startswith("Mensagem: "))
        if written != returned:
            raise Violation(self, f"the file lacks {returned - written}, and has {written - returned} too many")


class WriterWorld(World):
    """A world whose clients are writers of the library. With `same_clock`, all of their messages have the same time."""

    def __init__(self, plan, names=("worker",), *, same_clock=False):
        self.names = names
        self.same_clock = same_clock
        self.owners = defaultdict(SessionOwners)  # by node and its number of starts
        self.wires = []
        self.returned = []
        super().__init__(replace(plan, crowd=0, kinds=plan.kinds - {"usurp", "endless"}), client=SimWriter)
        replaced = (NothingLost, RealTime, Converged, EveryRequestIsAnswered)  # these need the records of a `SimClient`
        kept = [checker for checker in self.checkers if not isinstance(checker, replaced)]
        self.checkers = [AnySender(), *kept, OwnLine()]
        self.notify = Notifier(self, self.checkers)

    def time_of(self, writer):
        """Return the time for a message. Unless `same_clock` is set, no two writers get the same microsecond."""
        return 7 if self.same_clock else self.now // MAX_WRITERS * MAX_WRITERS + writer.number


def plan_with_faults(seed):
    """Return a plan with the faults of any seed, and with connections that break."""
    plan = Plan.draw(seed, copies=seed % 3 == 0)
    return replace(plan, clients=2 + seed % (MAX_WRITERS - 1), kinds=plan.kinds | {"failover"})
