"""Simulates a run that keeps every promise, and records the evidence that real clients and nodes would leave of it."""

import json
import random
from collections import defaultdict
from dataclasses import dataclass, field, replace
from pathlib import Path

from node_runtime.client.history import History
from node_runtime.protocol.votelog import encode
from tests.simulation.checkers import Checker, Notifier
from tests.simulation.clients import SimClient
from tests.simulation.plan import MILLI, SECOND, Plan
from tests.simulation.promise_checkers import NothingLost
from tests.simulation.world import World

WALL_CLOCK = 1_790_000_000 * SECOND


@dataclass(frozen=True)
class Run:
    """A file and evidence. Each history and each vote log is a list of lines; a journal is a data directory."""

    file: bytes
    histories: tuple[list[bytes], ...] = ()
    votes: tuple[list[bytes], ...] = ()
    journals: tuple[Path, ...] = ()
    copies: dict[int, Path] = field(default_factory=dict)
    has_copies: bool = False

    def __add__(self, other: Run) -> Run:
        """The same file with the evidence of both."""
        return replace(
            self,
            histories=self.histories + other.histories,
            votes=self.votes + other.votes,
            journals=self.journals + other.journals,
            copies=self.copies | other.copies,
        )


class RecordingClient(SimClient):
    """Writes a history with the real `History`, and has its own kind of texts and of clock.

    Unless it is `faithful`, another program continues its session now and then: with the same history, a new one or none.
    """

    def set_up(self, directory: Path, *, faithful: bool) -> None:
        self.random = random.Random(f"history {self.world.plan.seed} {self.session}")
        self.texts = self.random.choice(("counter", "counter", "numbers", "same", "any"))
        self.clock = self.random.choice(("microseconds", "microseconds", "seconds", "simulated"))
        self.faithful = faithful
        self.wanders = False
        self.is_exclusive = faithful and self.random.random() < 0.3
        self.has_repeats = self.texts in ("same", "numbers")
        self.boots = defaultdict(list)  # by file: the boot id of each `begin`
        self._directory = directory
        self._boot = "first"
        self._mono_offset = 0
        self._history = None
        self._invoked = 0
        self._open(0 if faithful or self.random.random() < 0.7 else None)

    def _open(self, file: int | None) -> None:
        self._file = file
        self._history = None
        if file is not None:
            path = self._directory / f"{self.session}-{file}.jsonl"
            self._history = History(path, self.session)
            self.boots[path].append(self._boot)
            self._history.begin(min(self.unanswered, default=self.next), None, exclusive=self.is_exclusive)

    def close(self) -> None:
        """End the batch, if it has a history."""
        if self._history is not None:
            self._history.done(0, 0, 0, complete=True)
            self._history.close()

    def _draw_text(self) -> str:
        if self.texts == "any":
            return super()._draw_text()
        return {"counter": str(self.next), "numbers": str(self.random.randint(20, 23)), "same": "ping"}[self.texts]

    def _fill_window(self) -> None:
        if self.clock == "microseconds":
            self.skew = WALL_CLOCK
        elif self.clock == "seconds":
            self.skew = WALL_CLOCK - self.world.now % SECOND
        if not self.faithful and not self.unanswered and not self.finished and self.random.random() < 0.25:
            self._hand_over()
        super()._fill_window()

    def _hand_over(self) -> None:
        self.close()
        if self.random.random() < 0.2:
            self._boot = f"{self.session} rebooted at {self.next}"
            self._mono_offset = self.random.randint(-self.world.now, 5 * SECOND)
        self._open(self.random.choice((self._file, self.next, None)))

    def _send(self, seqs: list[int]) -> None:
        history = self._history
        mono = self.world.now + self._mono_offset
        again = [seq for seq in seqs if seq <= self._invoked]
        self._invoked = max([self._invoked, *seqs])
        if history is not None:
            if again and self.random.random() < 0.3:  # it is killed, and goes on with its history
                history.close()
                self._open(self._file)
                history = self._history
            if again:
                history.resend(again[0], again[-1], self.connection.node, mono)
            for seq in seqs[len(again) :]:
                history.invoke(seq, *self.unanswered[seq], self.connection.node, mono)
        super()._send(seqs)

    def on_acks(self, connection, session, seqs) -> None:
        if connection is self.connection and self._history is not None:
            for seq in filter(self.unanswered.__contains__, seqs):
                self._history.ok(seq, None, None, self.world.now + self._mono_offset)
        super().on_acks(connection, session, seqs)

    def read_histories(self) -> list[list[bytes]]:
        """Return the lines of its histories, with the simulated machines in place of this one."""
        histories = []
        for path, boots in self.boots.items():
            lines = path.read_bytes().splitlines(keepends=True)
            begins = [number for number, line in enumerate(lines) if line.startswith(b'{"event":"begin"')]
            for number, boot in zip(begins, boots, strict=True):
                lines[number] = encode(json.loads(lines[number]) | {"boot": boot})
            histories.append(lines)
        return histories


class VoteLogs(Checker):
    """Collects the vote logs as the daemon writes them."""

    def __init__(self) -> None:
        self.logs = defaultdict(list)
        self._lines = {}

    def on_trace(self, world, node, event) -> None:
        if event["event"] == "start":
            event = event | {"nodes": len(node.state.voters), "joins": node.state.identity.is_new, "pid": node.starts}
            self._lines[node.id] = 0
        self._lines[node.id] += 1
        head = {"ts": world.now / SECOND, "mono": world.now, "node": node.id}
        self.logs[node.id].append(encode(head | event | {"line": self._lines[node.id]}))


def draw_plan(seed: int) -> Plan:
    """Return a plan short enough to run thousands in minutes. It has no bit rot, which `verify` reports as damage."""
    plan = Plan.draw(seed, copies=seed % 3 == 2)
    return replace(
        plan,
        nodes=plan.nodes if plan.nodes <= 5 else 3,
        clients=min(plan.clients, 3),
        messages=min(plan.messages, 8),
        window=min(plan.window, 4),
        crowd=0,
        kinds=plan.kinds - {"rot", "old_damage", "endless", "usurp"},
        fault_until=1500 * MILLI,
        fault_every=min(plan.fault_every, 300 * MILLI),
        think_ms=min(plan.think_ms, 300),
        segment_bytes=4096,
    )


@dataclass(frozen=True)
class Recording:
    """A run with all its evidence, and what the simulator knows about it."""

    run: Run
    clients: list[RecordingClient]
    has_all_histories: bool
    has_all_journals: bool
    compacted_size: int  # some journal has only hashes of the file's bytes before this offset


def record(plan: Plan, directory: Path) -> Recording:
    """Run a plan and store its evidence below `directory`. Raises: Violation if the run itself breaks a promise."""
    votes = VoteLogs()
    world = World(plan, [votes], client=RecordingClient)
    # That checker takes equal blocks for duplicates. `Truth` tells them apart by their numbers.
    world.notify = Notifier(world, [checker for checker in world.checkers if not isinstance(checker, NothingLost)])
    faithful = plan.seed % 2 == 0
    for client in world.clients:
        client.set_up(directory / "history", faithful=faithful)
    try:
        world.run()
    finally:
        for client in world.clients:
            client.close()
    journals = {node.id: _export(node.disk, directory / f"node_{node.id}") for node in world.nodes}
    copies = {node: directory / f"copy_{node}" for node in world.member_file_owners} if plan.copies else {}
    for node, path in copies.items():
        path.write_bytes(world.content(node))
    run = Run(
        bytes(world.truth.file),
        tuple(history for client in world.clients for history in client.read_histories()),
        tuple(votes.logs.values()),
        tuple(path for path in journals.values() if (path / "journal").is_dir()),
        copies,
        plan.copies,
    )
    voters = world.truth.voters(world, len(world.truth.rounds))
    bases = [int(base.stem) for path in run.journals for base in path.glob("journal/*.base")]
    compacted_size = max((world.truth.rounds[index - 1].end for index in bases), default=0)
    return Recording(run, world.clients, faithful, all(world.nodes[node].is_member for node in voters), compacted_size)


def _export(disk, target: Path) -> Path:
    """Copy a simulated data directory to the real disk."""
    for name in disk.names:
        if name.startswith("/data/"):
            path = target / name.removeprefix("/data/")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(disk.content(name))
    return target
