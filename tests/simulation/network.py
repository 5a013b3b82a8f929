"""The network between simulated nodes: loss, delay, duplicates, reordering, stale replay, reconnects, cuts of every shape.

Each node has two connections to each other one, as in the real transport: what is urgent may overtake bulk data.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from node_runtime.protocol.messages import Ballot, FetchReply, Forward, NodeId, PeerMessage
from tests.simulation.plan import MILLI, SECOND
from tests.simulation.shapes import Link

if TYPE_CHECKING:
    from tests.simulation.world import World

BASE_DELAY = (50, 300)
BUFFERED = 50 * MILLI  # how long a narrow link takes to send what its own queue holds; the rest waits in the sender
MAX_QUEUE = 16 * 1024 * 1024  # bytes that a sender queues for one link


class Pipe:
    """A link of limited bandwidth with the bytes that wait for it."""

    def __init__(self, rate: int) -> None:
        """`rate` is bytes a second."""
        self.rate = rate
        self.busy = False  # whether the sender was told that the link is busy
        self._empty_at = 0  # when the queue will be empty

    def wait(self, now: int) -> int:
        """Return the time until the queue is empty."""
        return max(0, self._empty_at - now)

    def push(self, now: int, size: int, *, bulk: bool) -> int | None:
        """Queue a message. Return when its last byte leaves, or None if the queue is full.

        Urgent messages wait for the queue of the link only, but they take bandwidth like all others.
        """
        wait = self.wait(now)
        duration = size * SECOND // self.rate
        if wait * self.rate // SECOND + size > MAX_QUEUE:
            return None
        self._empty_at = now + wait + duration
        return self._empty_at if bulk else now + min(wait, BUFFERED) + duration


class Network:
    """Directed links. Without faults each of a link's connections is first in, first out, as TCP is."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._last_arrival: dict[tuple[Link, bool], int] = {}
        self._cuts: dict[int, frozenset[Link]] = {}
        self._cut_count = 0
        self._cut: frozenset[Link] = frozenset()
        self._connection: dict[Link, int] = {}
        self._pipes: dict[Link, Pipe] = {}
        self.loss = self.duplicate = self.reorder = self.replay = 0.0
        self.latency = self.extra_delay = 0
        self.sent = self.delivered = self.overflowed = 0
        self.lose: Callable[[Link, PeerMessage], bool] | None = None  # selects messages that are always dropped

    def narrow(self, rates: Mapping[Link, int]) -> None:
        """Limit the bandwidth of these links, in bytes per second. All other links become unlimited."""
        for link, pipe in self._pipes.items():
            if pipe.busy:
                self._world.nodes[link[0]].link_busy(link[1], False)
        self._pipes = {link: Pipe(rate) for link, rate in rates.items()}

    # --- faults ---

    def cut(self, links: Iterable[Link]) -> int:
        """Drop all messages on these directed links, silently. Return the number to pass to `heal`."""
        self._cut_count += 1
        self._cuts[self._cut_count] = frozenset(links)
        self._cut = frozenset().union(*self._cuts.values())
        return self._cut_count

    def heal(self, number: int | None = None) -> None:
        """End one cut, or all."""
        if number is None:
            self._cuts.clear()
        else:
            self._cuts.pop(number, None)
        self._cut = frozenset().union(*self._cuts.values())

    def drop_all(self) -> None:
        """Break all connections, as a power loss on all machines does."""
        for sender in self._world.nodes:
            for receiver in self._world.nodes:
                self._break((sender.id, receiver.id))

    def forget(self, node: NodeId) -> None:
        """Drop all messages in flight to or from a node."""
        for other in self._world.nodes:
            self._break((node, other.id))
            self._break((other.id, node))

    def reconnect(self, sender: NodeId, receiver: NodeId) -> None:
        """Break a connection, and reestablish it a little later. Messages in flight may be lost (invariant 53)."""
        world = self._world
        if sender == receiver:
            return
        if world.rng.random() < 0.5:  # otherwise the old connection's messages still arrive, among the new one's
            self._break((sender, receiver))
        node = world.nodes[sender]
        node.link(receiver, False)
        world.after(world.rng.randint(50, 500) * MILLI, lambda: node.link(receiver, True))

    def _break(self, link: Link) -> None:
        self._connection[link] = self._connection.get(link, 0) + 1

    # --- messages ---

    def send(self, sender: NodeId, receiver: NodeId, message: PeerMessage, *, bulk: bool = False) -> None:
        """Deliver a message some time later, or not at all, or twice."""
        rng = self._world.rng
        link = (sender, receiver)
        self.sent += 1
        if link in self._cut or (self.lose is not None and self.lose(link, message)):
            return
        if self.loss and rng.random() < self.loss:
            return
        departure = self._departure_time(link, message, bulk=bulk)
        if departure is None:
            self.overflowed += 1
            return
        due = departure + self.latency + rng.randint(*BASE_DELAY)
        if self.extra_delay:
            due += rng.randint(0, self.extra_delay)
        if not (self.reorder and rng.random() < self.reorder):
            due = max(due, self._last_arrival.get((link, bulk), 0))
            self._last_arrival[link, bulk] = due
        self._deliver_at(due, link, message)
        if self.duplicate and rng.random() < self.duplicate:
            self._deliver_at(due + rng.randint(0, 50 * MILLI), link, message)
        if self.replay and rng.random() < self.replay:
            self._deliver_at(due + rng.randint(100, 3000) * MILLI, link, message)

    def _departure_time(self, link: Link, message: PeerMessage, *, bulk: bool) -> int | None:
        """Return when a message leaves its sender, or None if the queue is full. Tell the sender if the link is busy."""
        now = self._world.now
        pipe = self._pipes.get(link)
        if pipe is None:
            return now
        departure = pipe.push(now, size_of(message), bulk=bulk)
        if not pipe.busy and pipe.wait(now) > BUFFERED:
            self._report_busy(link, pipe)
        return departure

    def _report_busy(self, link: Link, pipe: Pipe) -> None:
        node = self._world.nodes[link[0]]
        pipe.busy = True
        node.link_busy(link[1], True)

        def check_drained() -> None:
            if self._pipes.get(link) is not pipe:
                return
            wait = pipe.wait(self._world.now) - BUFFERED // 2
            if wait > 0:
                self._world.after(wait, check_drained)
            else:
                pipe.busy = False
                node.link_busy(link[1], False)

        check_drained()

    def _deliver_at(self, due: int, link: Link, message: PeerMessage) -> None:
        world = self._world
        connection = self._connection.get(link, 0)

        def deliver() -> None:
            if connection == self._connection.get(link, 0) and link not in self._cut:
                self.delivered += 1
                world.nodes[link[1]].receive(link[0], message)

        world.after(due - world.now, deliver)

    # --- connections ---

    def link_down(self, node: NodeId) -> None:
        """Discard the queues of a process that ended, and tell its peers after a moment."""
        for link, pipe in self._pipes.items():
            if node in link:
                self._pipes[link] = Pipe(pipe.rate)
        self._notify_peers(node, up=False)

    def link_up(self, node: NodeId) -> None:
        """Connect a process that has started with its peers, in both directions."""
        self._notify_peers(node, up=True)

    def _notify_peers(self, node: NodeId, *, up: bool) -> None:
        world = self._world
        for other in world.nodes:
            if other.id == node:
                continue
            delay = world.rng.randint(100, 5000)
            if other.core is not None:
                world.after(delay, lambda other=other: other.link(node, up))
                if up:
                    started = world.nodes[node]
                    world.after(delay, lambda other=other, started=started: started.link(other.id, True))


def size_of(message: PeerMessage) -> int:
    """Return the approximate size of a message on the wire."""
    if isinstance(message, Ballot):
        return 110 + sum(len(round_.encoded) for round_ in message.rounds)
    if isinstance(message, Forward):
        return 40 + sum(len(forwarded.block) + 26 for forwarded in message.messages)
    return 60 + (len(message.data) if isinstance(message, FetchReply) else 0)
