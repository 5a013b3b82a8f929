"""The deterministic world: one thread, virtual time, one seed; real core, duties, journal and shared file.

The world holds the network, the disks, the clocks and the clients; `faults` breaks them while the run lasts, and the
checkers watch. The same plan gives the same trace hash on every Python and hash seed.
"""

from __future__ import annotations

import hashlib
import heapq
import json
import random
from collections import Counter, deque
from collections.abc import Callable, Iterable
from typing import Any

from node_runtime.protocol.messages import NodeId
from tests.simulation.checkers import Checker, Tell, Violation
from tests.simulation.clients import Crowd, SimClient, Usurper
from tests.simulation.disk import File, SimDisk
from tests.simulation.file_checkers import file_checkers
from tests.simulation.health_checkers import health_checkers
from tests.simulation.log_checkers import log_checkers
from tests.simulation.network import Network
from tests.simulation.node_disk import COPY, OUTPUT
from tests.simulation.plan import MILLI, Plan
from tests.simulation.process import SimNode
from tests.simulation.promise_checkers import promise_checkers
from tests.simulation.totals import Totals
from tests.simulation.truth import Truth

KEPT_LINES = 400
COUNTED = "leader", "timeout", "voted", "no_quorum", "checkpoint", "compacted", "installed", "repaired", "rolled_back"


class World:
    """Everything outside the nodes, and the run itself."""

    def __init__(
        self,
        plan: Plan,
        extra: Iterable[Checker] = (),
        kept: int | None = KEPT_LINES,
        client: type[SimClient] = SimClient,
    ) -> None:
        self.plan = plan
        self.rng = random.Random(f"world {plan.seed}")
        self.reader = random.Random(f"reader {plan.seed}")
        self.now = 0
        self.think_ms = max(plan.think_ms, 600 if "endless" in plan.kinds else 0)  # clients wait so long before they go on
        self.totals = Totals(seeds=1, sizes=Counter({plan.nodes: 1}))
        self.cut_by_hand = False  # somebody has cut or removed the shared file: it may have become shorter
        self.unsure: set[NodeId] = set()  # copies that lost power or were changed, until they are repaired
        self.power_lost = False  # what was not synced in the shared file may be missing, until a leader has repaired it
        self.lines: deque[str] = deque(maxlen=kept)
        self._events: list[tuple[int, int, Callable[[], None]]] = []
        self._numbers = 0
        self._hash = hashlib.blake2b(digest_size=16)
        self.truth = Truth()
        self.checkers: list[Checker] = [self.truth, *log_checkers(), *file_checkers(), *promise_checkers()]
        self.checkers += [*health_checkers(), *extra]
        self.tell = Tell(self, self.checkers)
        self.texts: dict[tuple[str, int], tuple[int, str]] = {}  # (session, seq) -> (time, text), all that clients sent
        self.invoked: dict[tuple[str, int], int] = {}
        self.acked: dict[tuple[str, int], int] = {}
        self.shared = SimDisk(random.Random(f"shared {plan.seed}"))
        self.network = Network(self)
        self.nodes = [SimNode(self, node) for node in range(plan.nodes + plan.spares)]
        self.clients = [client(self, f"c{number}", number % plan.nodes) for number in range(plan.clients)]
        if plan.crowd:
            self.clients.append(Crowd(self, "crowd", 0))
        if "usurp" in plan.kinds:
            self.clients.append(Usurper(self, self.clients[0]))

    # --- the run ---

    def run(self) -> None:
        """Start everything, break it until `fault_until`, heal it, and wait until all clients are answered.

        Raises: Violation; whatever stops a node for good.
        """
        from tests.simulation.faults import FaultMaker
        from tests.simulation.histories import play

        self.start()
        if self.plan.history:
            play(self)
        faults = FaultMaker(self)
        faults.start()
        self.run_until(lambda: self.now >= self.plan.fault_until)
        faults.heal_all()
        limit = self.now + self.plan.heal_for
        self.run_until(lambda: self.now >= limit or self.settled())
        self.finish()

    def start(self) -> None:
        """The nodes boot, the clients begin, somebody reads the file now and then."""
        for node in self.nodes:
            self.after(self.rng.randint(0, 50) * MILLI, node.boot)
        for client in self.clients:
            self.after(self.rng.randint(0, 500) * MILLI, client.start)
        self._read_later()

    def finish(self) -> None:
        """Everything has healed: ask the checkers, close the trace hash."""
        self.tell.at_end()
        totals = self.totals
        totals.virtual_us, totals.sent, totals.decided = self.now, self.network.sent, len(self.truth.rounds)
        fingerprint = (self.rng.random(), self.now, totals.events, totals.steps, totals.sent, totals.acked)
        self._hash.update(repr(fingerprint).encode() + self.content())

    def run_until(self, done: Callable[[], bool]) -> bool:
        """Let time pass until `done`, asked after each event; whether it came."""
        events = self._events
        while not (finished := done()) and events:
            due, _, action = heapq.heappop(events)
            if due > self.now:
                self.now = due
            self.totals.events += 1
            action()
        return finished

    def after(self, delay: int, action: Callable[[], None]) -> None:
        """Do something `delay` microseconds from now."""
        self._numbers += 1
        heapq.heappush(self._events, (self.now + delay, self._numbers, action))

    def wait(self, delay: int) -> None:
        """Let the world go on for so long from within an event; what is due meanwhile happens now."""
        end = self.now + delay
        self.after(delay, lambda: None)
        self.run_until(lambda: self.now >= end)

    def settled(self) -> bool:
        """Whether all clients are answered, all nodes run and hold the same decided log, and the file shows it."""
        if not all(client.finished for client in self.clients):
            return False
        end = len(self.truth.rounds)
        for node in self.nodes:
            if node.core is None and not node.is_dead:
                return False
            if not node.is_member:
                continue
            if node.state.recovering or node.state.intake.held:
                return False
            log = node.core.state.log
            if not log.decided == end == log.last.index:
                return False
        return all(self.content(node) == bytes(self.truth.file) for node in self.complete)

    # --- the trace ---

    def trace(self, node: NodeId, event: dict[str, Any]) -> None:
        """Everything that happens goes into the trace hash."""
        if event["event"] == "state":  # it only repeats what the other events have caused
            return
        kept = {name: value for name, value in event.items() if name != "persist_us"}
        line = f"{self.now} {node} {json.dumps(kept, sort_keys=True)}"
        self._hash.update(line.encode())
        self.lines.append(line)
        kind = event["event"]
        if kind in COUNTED or (kind == "repair" and event["changed"]):
            self.totals.happened[kind] += 1

    @property
    def trace_hash(self) -> str:
        """The hash of the run so far."""
        return self._hash.hexdigest()

    # --- the file: one that is shared, or a copy for each node ---

    @property
    def holders(self) -> range:
        """A node for each file."""
        return range(len(self.nodes) if self.plan.copies else 1)

    @property
    def complete(self) -> list[NodeId]:
        """The same, without the copies of those that are no members and get no rounds any more."""
        return [node for node in self.holders if not self.plan.copies or self.nodes[node].is_member]

    def place(self, node: NodeId) -> tuple[SimDisk, str]:
        """Where the file is that a node writes."""
        return (self.nodes[node].disk, COPY) if self.plan.copies else (self.shared, OUTPUT)

    def file_of(self, node: NodeId) -> File | None:
        """The file that a node writes."""
        disk, path = self.place(node)
        return disk.names.get(path)

    def file_size(self, node: NodeId = 0) -> int:
        """The size of a node's file as processes see it."""
        file = self.file_of(node)
        return len(file.seen) if file else 0

    def content(self, node: NodeId = 0) -> bytes:
        """A node's file."""
        return self.seen(0, self.file_size(node), node)

    def seen(self, offset: int, size: int, node: NodeId = 0) -> bytes:
        """A part of a node's file as processes see it."""
        file = self.file_of(node)
        return bytes(file.seen[offset : offset + size]) if file else b""

    def stored(self, start: int, end: int, node: NodeId = 0) -> bytes:
        """What a loss of power would certainly leave of a part of a node's file."""
        file = self.file_of(node)
        return bytes(file.stored[start:end]) if file else b""

    def _read_later(self) -> None:
        """A reader that looks at random moments, more rarely as the file grows; it has dice of its own."""

        def read() -> None:
            self.totals.reads += 1
            for node in self.holders:
                self.tell.on_read(self.content(node), node)
            self._read_later()

        self.after(self.reader.randint(1, 300) * (MILLI + self.file_size() // MILLI), read)

    # --- what the nodes' disks report (Watcher) ---

    def writes(self, node: NodeId, start: int, data: bytes) -> None:
        """A node is about to write into the output file."""
        self.tell.on_write(self.nodes[node], start, data)

    def cuts(self, node: NodeId, size: int) -> None:
        """A node may cut off its copy only what somebody else has appended (rule 73)."""
        if self.truth.file.startswith(self.content(node)[: size + 1]):
            raise Violation("OnlyWrites", f"node {node} cuts its copy at {size}, where it is right")

    def died(self, node: NodeId, kind: str, stage: str) -> None:
        """A process died in this call."""
        self.totals.deaths[kind] += 1
        self.trace(node, {"event": "died", "call": kind, "stage": stage})

    def forbidden(self, node: NodeId, call: str) -> None:
        """No node may make this call on the output file."""
        raise Violation("OnlyWrites", f"node {node} called {call} on the output file (rule 40)")

    def lose_power(self) -> None:
        """Everything is down, the machine with the shared file too; the checkers know from here on."""
        self.power_lost = True
        self.trace(-1, {"event": "power_lost"})

    def freeze(self, node: NodeId, ticks: int) -> None:
        """A process is paused in the middle of a call."""
        self.nodes[node].freeze(ticks)

    def slow(self, node: NodeId) -> None:
        """A node waits for its own disk, which may be slow, always or just now."""
        slow = self.nodes[node]
        took = slow.fsync
        if self.now < slow.slow_until:
            took += self.rng.randint(5, 300) * MILLI
        if took:
            slow.busy_until = max(self.now, slow.busy_until) + took


__all__ = ["OUTPUT", "SimNode", "Violation", "World"]
