"""The deterministic simulator: one thread, virtual time and one seed, with the real core, executor, journal and file.

`World` holds the network, the disks, the clocks and the clients. `faults` injects failures during the run, and the
checkers observe it. The same plan gives the same trace hash on every Python version and with every hash seed.
"""

import hashlib
import heapq
import json
import random
from collections import Counter, deque
from collections.abc import Callable, Iterable
from typing import Any

from node_runtime.protocol.messages import NodeId
from tests.simulation.checkers import Checker, Notifier, Violation
from tests.simulation.clients import ClientGroup, ConflictingClient, SimClient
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

MAX_TRACE_LINES = 400
COUNTED_EVENTS = "leader", "timeout", "voted", "no_quorum", "checkpoint", "compacted", "installed", "repaired", "rolled_back"


class World:
    """The environment of the nodes, and the event loop that drives a run. All times are in microseconds."""

    def __init__(
        self,
        plan: Plan,
        extra: Iterable[Checker] = (),
        kept: int | None = MAX_TRACE_LINES,
        client: type[SimClient] = SimClient,
    ) -> None:
        self.plan = plan
        self.rng = random.Random(f"world {plan.seed}")
        self.reader = random.Random(f"reader {plan.seed}")
        self.now = 0
        self.think_ms = max(plan.think_ms, 600 if "endless" in plan.kinds else 0)  # a client's longest pause
        self.totals = Totals(seeds=1, sizes=Counter({plan.nodes: 1}))
        self.file_was_cut = False  # the file was truncated or removed from outside, so it may have shrunk
        self.damaged_copies: set[NodeId] = set()  # copies that lost power or were changed, until they are repaired
        self.power_lost = False  # unsynced parts of the shared file may be missing until a leader repairs it
        self.lines: deque[str] = deque(maxlen=kept)
        self._events: list[tuple[int, int, Callable[[], None]]] = []  # a heap of (due time, tie breaker, action)
        self._event_count = 0
        self._hash = hashlib.blake2b(digest_size=16)
        self.truth = Truth()
        self.checkers: list[Checker] = [self.truth, *log_checkers(), *file_checkers(), *promise_checkers()]
        self.checkers += [*health_checkers(), *extra]
        self.notify = Notifier(self, self.checkers)
        self.texts: dict[tuple[str, int], tuple[int, str]] = {}  # (session, seq) -> (time, text) of every message sent
        self.invoked: dict[tuple[str, int], int] = {}  # (session, seq) -> when it was first sent
        self.acked: dict[tuple[str, int], int] = {}  # (session, seq) -> when it was acknowledged
        self.shared = SimDisk(random.Random(f"shared {plan.seed}"))
        self.network = Network(self)
        self.nodes = [SimNode(self, node) for node in range(plan.nodes + plan.spares)]
        prefix = "" if plan.demo_rounds else "c"
        self.clients = [client(self, f"{prefix}{number}", number % plan.nodes) for number in range(plan.clients)]
        if plan.crowd:
            self.clients.append(ClientGroup(self, "crowd", 0))
        if "usurp" in plan.kinds:
            self.clients.append(ConflictingClient(self, self.clients[0]))

    # --- the run ---

    def run(self) -> None:
        """Start everything, inject faults until `fault_until`, heal them, and wait until all clients are answered.

        Raises: Violation, or any exception that would stop a node permanently.
        """
        from tests.simulation.faults import FaultInjector
        from tests.simulation.histories import play

        self.start()
        if self.plan.history:
            play(self)
        faults = FaultInjector(self)
        faults.start()
        self.run_until(lambda: self.now >= self.plan.fault_until)
        faults.heal_all()
        limit = self.now + self.plan.heal_for
        self.run_until(lambda: self.now >= limit or self.settled())
        self.finish()

    def start(self) -> None:
        """Schedule the start of the nodes, the clients and the reader of the file."""
        for node in self.nodes:
            self.after(self.rng.randint(0, 50) * MILLI, node.boot)
        for client in self.clients:
            self.after(self.rng.randint(0, 500) * MILLI, client.start)
        self._read_later()

    def finish(self) -> None:
        """Run the final checks, and complete the totals and the trace hash."""
        self.notify.at_end()
        totals = self.totals
        totals.virtual_us = self.now
        totals.sent = self.network.sent
        totals.decided = len(self.truth.rounds)
        fingerprint = (self.rng.random(), self.now, totals.events, totals.steps, totals.sent, totals.acked)
        self._hash.update(repr(fingerprint).encode() + self.content())

    def run_until(self, done: Callable[[], bool]) -> bool:
        """Run events until `done()` is true. Return False if the events ran out first."""
        events = self._events
        while not (finished := done()) and events:
            due, _, action = heapq.heappop(events)
            if due > self.now:
                self.now = due
            self.totals.events += 1
            action()
        return finished

    def after(self, delay: int, action: Callable[[], None]) -> None:
        """Schedule `action` to run `delay` microseconds from now."""
        self._event_count += 1
        heapq.heappush(self._events, (self.now + delay, self._event_count, action))

    def wait(self, delay: int) -> None:
        """Advance time by `delay` from within an event, running the events that become due."""
        end = self.now + delay
        self.after(delay, lambda: None)
        self.run_until(lambda: self.now >= end)

    def settled(self) -> bool:
        """Return True if all clients are answered, all nodes run with the same decided log, and the files match it."""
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
        return all(self.content(node) == bytes(self.truth.file) for node in self.member_file_owners)

    # --- the trace ---

    def trace(self, node: NodeId, event: dict[str, Any]) -> None:
        """Add an event to the trace, its hash and the totals."""
        if event["event"] == "state":  # it only repeats what the other events have caused
            return
        recorded = {name: value for name, value in event.items() if name != "persist_us"}
        line = f"{self.now} {node} {json.dumps(recorded, sort_keys=True)}"
        self._hash.update(line.encode())
        self.lines.append(line)
        kind = event["event"]
        if kind in COUNTED_EVENTS or (kind == "repair" and event["changed"]):
            self.totals.happened[kind] += 1

    @property
    def trace_hash(self) -> str:
        """The hash of the run so far."""
        return self._hash.hexdigest()

    # --- the file: one that is shared, or a copy for each node ---

    @property
    def file_owners(self) -> range:
        """One node id for each output file: all nodes if each has a copy, otherwise only node 0."""
        return range(len(self.nodes) if self.plan.copies else 1)

    @property
    def member_file_owners(self) -> list[NodeId]:
        """The `file_owners` whose file must be complete. A node that is not a member receives no more rounds."""
        return [node for node in self.file_owners if not self.plan.copies or self.nodes[node].is_member]

    def file_location(self, node: NodeId) -> tuple[SimDisk, str]:
        """Return the disk and the path of the file that a node writes."""
        if self.plan.copies:
            return self.nodes[node].disk, COPY
        return self.shared, OUTPUT

    def file_of(self, node: NodeId) -> File | None:
        """Return the file that a node writes, or None if it does not exist."""
        disk, path = self.file_location(node)
        return disk.names.get(path)

    def file_size(self, node: NodeId = 0) -> int:
        """Return the size of a node's file as processes see it."""
        file = self.file_of(node)
        return len(file.seen) if file else 0

    def content(self, node: NodeId = 0) -> bytes:
        """Return the content of a node's file."""
        return self.seen(0, self.file_size(node), node)

    def seen(self, offset: int, size: int, node: NodeId = 0) -> bytes:
        """Return a part of a node's file as processes see it."""
        file = self.file_of(node)
        return bytes(file.seen[offset : offset + size]) if file else b""

    def stored(self, start: int, end: int, node: NodeId = 0) -> bytes:
        """Return a part of a node's file as it is on the medium, where it survives a power loss."""
        file = self.file_of(node)
        return bytes(file.stored[start:end]) if file else b""

    def _read_later(self) -> None:
        """Schedule the next read of the files, less often as they grow. The reader has its own random generator."""

        def read() -> None:
            self.totals.reads += 1
            for node in self.file_owners:
                self.notify.on_read(self.content(node), node)
            self._read_later()

        self.after(self.reader.randint(1, 300) * (MILLI + self.file_size() // MILLI), read)

    # --- what the nodes' disks report (Watcher) ---

    def writes(self, node: NodeId, start: int, data: bytes) -> None:
        """Notify the checkers that a node is about to write to the output file."""
        self.notify.on_write(self.nodes[node], start, data)

    def cuts(self, node: NodeId, size: int) -> None:
        """Check that a node truncates from its copy only what a foreign writer appended (invariant 73)."""
        if self.truth.file.startswith(self.content(node)[: size + 1]):
            raise Violation("OnlyWrites", f"node {node} cuts its copy at {size}, where it is right")

    def died(self, node: NodeId, kind: str, stage: str) -> None:
        """Record that a process died in a disk call."""
        self.totals.deaths[kind] += 1
        self.trace(node, {"event": "died", "call": kind, "stage": stage})

    def forbidden(self, node: NodeId, call: str) -> None:
        """Fail the run, because a node made a call that is forbidden on the output file."""
        raise Violation("OnlyWrites", f"node {node} called {call} on the output file (invariant 40)")

    def lose_power(self) -> None:
        """Record that all machines lost power, including the one with the shared file."""
        self.power_lost = True
        self.trace(-1, {"event": "power_lost"})

    def freeze(self, node: NodeId, ticks: int) -> None:
        """Pause a process in the middle of a disk call."""
        self.nodes[node].freeze(ticks)

    def slow(self, node: NodeId) -> None:
        """Keep a node busy for the duration of one fsync on its own disk."""
        process = self.nodes[node]
        duration = process.fsync
        if self.now < process.slow_until:
            duration += self.rng.randint(5, 300) * MILLI
        if duration:
            process.busy_until = max(self.now, process.busy_until) + duration


__all__ = ["OUTPUT", "SimNode", "Violation", "World"]
