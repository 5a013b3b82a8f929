"""One simulated node: the real core, duties, journal and shared file over this world's disk, network and clock."""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from node_runtime.core.consensus import Core
from node_runtime.core.members import is_outside
from node_runtime.core.state import CoreState
from node_runtime.core.steps import Asked, Input, LinkBusy, LinkChanged, Output, Received, Submitted, TurnDone
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import REPLACED, SharedFile
from node_runtime.disk.storage import create_durably, make_dir
from node_runtime.effects import Duties
from node_runtime.errors import DiskError, FileDiskError, JournalError
from node_runtime.node import PAUSED_TICKS
from node_runtime.protocol.config import Address, NodeConfig, Tunables
from node_runtime.protocol.messages import ANY_JOURNAL, LEVEL, NodeId, PeerMessage, Policy, Round
from node_runtime.startup import open_node
from tests.simulation.checkers import Violation
from tests.simulation.disk import SimDisk
from tests.simulation.node_disk import Doom, Freeze, Killed, NodeDisk
from tests.simulation.plan import MILLI, SECOND, VANISH

if TYPE_CHECKING:
    from tests.simulation.world import World

Sent = tuple[NodeId, PeerMessage, bool]  # to whom, what, and whether it is bulk data
START = 100 * SECOND  # what a clock shows when the world begins


class WatchedDuties(Duties):
    """The real duties; what is durable and what is written is told to the checkers the moment it is true."""

    def __init__(self, core: Core, journal: Journal, file: SharedFile, node: SimNode) -> None:
        super().__init__(core, journal, file, node)
        self._node = node
        self._install, self.chores.install = self.chores.install, self._watched_install

    def obey(self, out: Output) -> list[Input]:
        """As the daemon does."""
        back = super().obey(out)
        for item in back:
            if isinstance(item, TurnDone) and not item.short:
                self._node.world.tell.on_turn(self._node, item.write)
        return back

    def _watched_install(self, index: int) -> None:
        node = self._node
        decided = node.decided_up_to(node.state.log.base)
        if node.durable.get(index) != decided[index]:  # otherwise what follows must not be lost
            node.durable = dict(node.durable.items() & decided.items())
        self._install(index)
        node.durable |= decided
        node.note_durable([])

    def _persist(self, rounds: list[Round]) -> int:
        self._node.forget_durable(rounds[0].index)
        took = super()._persist(rounds)
        self._node.note_durable(rounds)
        return took


class SimNode:
    """A process and its machine."""

    def __init__(self, world: World, node_id: NodeId) -> None:
        self.world = world
        self.id = node_id
        self.disk = SimDisk(random.Random(f"disk {world.plan.seed} {node_id}"))
        self.core: Core | None = None
        self.durable: dict[int, bytes] = {}
        self.paused = False
        self.frozen = False  # paused in the middle of a call to its disk
        self.skew = 0
        self.rate = 1.0
        self.rot = 0
        self.rotted_state = False
        self.has_old_damage = False  # it may depend on others for old rounds
        self.fsync = 0  # what each fsync of its own disk takes
        self.slow_until = 0
        self.busy_until = 0
        self._flushed: list[tuple[int, list[Sent], int]] = []  # when each may be sent, its messages, and the start
        self.cost = 0  # processor time of each input
        self.doom: Doom | None = None
        self.pause_at: Freeze | None = None  # for the process that is started next
        self.starts = 0
        self.level = LEVEL  # what it tells the others that it can follow
        self.lost: dict[int, bytes] = {}  # the rounds that it had on a disk that is gone
        self.is_lost = False  # its disk is gone, and no new one has taken its place as a member
        self.is_dead = False  # nobody will ever start it again
        self._will_boot = False
        self._syncing = -1  # the start whose thread is at work on the file
        self._inbox: list[Input] = []
        self._held: list[Input] = []
        self._queue: list[Sent] = []
        self._woken_for = -1
        self._decided = self._written = self._synced = 0

    @property
    def state(self) -> CoreState:
        """The core's state; only of a node that runs."""
        assert self.core is not None
        return self.core.state

    @property
    def was_member(self) -> bool:
        """Whether it has ever been a member with its present journal."""
        return self.core is None or not self.state.seat.is_new or not is_outside(self.state)

    @property
    def is_member(self) -> bool:
        """Whether the decided list of members has this node with this journal, and it still lives."""
        if self.is_dead:
            return False
        lists = self.world.truth.lists
        if not lists:
            return self.id < self.world.plan.nodes and not self.is_lost
        listed = [member.journal for member in lists[-1][1] if member.seat == self.id]
        return listed == [self.journal.identity] or (listed == [ANY_JOURNAL] and not self.is_lost)

    # --- the process ---

    def boot(self) -> None:
        """Start the process, if it is not running; one that dies or finds its disk failing meanwhile is started again."""
        if self.core is not None or self.is_dead:
            return
        self.starts += 1
        self.rotted_state = False
        doom, self.doom = self.doom, None
        config, kept, now = self.config(), self.world.plan.kept_bytes, self.ticks()
        self.storage = NodeDisk(self.id, self.disk, self.world.shared, self.world, doom)
        try:
            core, self.journal, self.file = open_node(config, self.storage, lambda: now, kept)  # a start takes no time
            log = core.state.log
            durable = self.decided_up_to(log.base)
            while len(durable) < log.last.index:  # it may die at these reads
                durable |= {round_.index: round_.digest for round_ in log.batch(len(durable) + 1, 1 << 20)}
        except (DiskError, Killed, JournalError) as error:
            if isinstance(error, JournalError) and not (self.rot and "cannot be read back" in str(error)):
                raise
            self.storage.kill()
            self._boot_again()
            return
        self.core = core
        self.storage.pause, self.pause_at = self.pause_at, None
        self.duties = WatchedDuties(core, self.journal, self.file, self)
        self._inbox, self._held, self._queue, self.paused, self.frozen = [], [], [], False, False
        self._woken_for, self.busy_until = -1, 0
        before, self.durable = self.durable, durable
        self._decided, self._written, self._synced = log.decided, core.state.in_file, core.state.upto.synced
        self.trace({"event": "start", "last": log.last.index, "decided": log.decided, "recovering": core.state.recovering})
        self.world.tell.on_boot(self, before)
        self.world.network.link_up(self.id)
        self.pump()

    def _boot_again(self) -> None:
        """Try once more in a moment, however many have asked for it."""
        if not self._will_boot:
            self._will_boot = True

            def again() -> None:
                self._will_boot = False
                self.boot()

            self.world.after(100 * MILLI, again)

    def kill(self) -> None:
        """kill -9."""
        if self.core is not None:
            self.core = None
            self.storage.kill()
            self.world.network.link_down(self.id)
            self.world.trace(self.id, {"event": "killed"})

    def crash(self) -> None:
        """This machine loses power."""
        self.kill()
        self.disk.crash()
        self.world.unsure.add(self.id)

    def lose_disk(self, *, is_known: bool = True) -> None:
        """Its disk is gone for good; the operator has said that an empty one takes its place, or nobody has said a word."""
        self.kill()
        self.is_lost, self.lost, self.durable = True, self.durable, {}
        self.has_old_damage = False
        self.disk = SimDisk(random.Random(f"disk {self.world.plan.seed} {self.id} {self.starts}"))
        self.world.unsure.add(self.id)
        self.world.network.forget(self.id)
        if is_known:
            self.world.shared.faults.clear()
            storage = NodeDisk(self.id, self.disk, self.world.shared, self.world)
            marks = f"{self._marks_dir}/sim"
            make_dir(storage, marks)
            storage.close(create_durably(storage, marks, f"node_{self.id}", REPLACED))
            storage.kill()
        self.world.tell.on_lost(self)
        self.world.trace(self.id, {"event": "lost disk"})

    def pause(self, paused: bool) -> None:
        """SIGSTOP and SIGCONT."""
        if self.core is not None and paused != self.paused:
            self.paused = paused
            self.world.trace(self.id, {"event": "paused" if paused else "continued"})
            if not paused:
                self.pump()

    def freeze(self, ticks: int) -> None:
        """SIGSTOP in the middle of a call: the call returns when the world has gone on for so long."""
        start, self.frozen = self.starts, True
        self.world.trace(self.id, {"event": "frozen", "ticks": ticks})
        self.world.wait(ticks)
        if start == self.starts:
            self.frozen = False
            self.world.after(0, self.pump)

    def ticks(self) -> int:
        """This node's clock: skewed, drifting, jumping (the core sees to it that its time never falls).

        What waits for the disk happens at once in the world, but for the node it is later by then.
        """
        return int(max(self.world.now, self.busy_until) * self.rate) + self.skew + START

    # --- what the duties need (Outside) ---

    def connect(self, members):
        """Every node can be reached without that."""

    def broadcast(self, peers: Iterable[NodeId], message: PeerMessage, *, bulk: bool = False) -> None:
        """Queue one message for several peers."""
        self._queue.extend((peer, message, bulk) for peer in peers)

    def flush(self) -> None:
        """Hand the queue to the network, or do so when the disk has answered."""
        queue, self._queue = self._queue, []
        wait = self.busy_until - self.world.now
        if queue:
            self._flushed.append((self.busy_until, queue, self.starts))
        if wait > 0 and queue:
            self.world.after(wait, self._transmit_due)
        else:
            self._transmit_due()

    def _transmit_due(self) -> None:
        """Send in the order of the flushes, as a socket does: the next step may begin just when the disk has answered."""
        due = [entry for entry in self._flushed if entry[0] <= self.world.now]
        self._flushed = [entry for entry in self._flushed if entry[0] > self.world.now]
        for _, queue, start in due:
            self._transmit(queue, start)

    def _transmit(self, queue: list[Sent], start: int) -> None:
        if self.core is None or start != self.starts:
            return
        for peer, message, bulk in queue:
            self.world.tell.on_send(self, peer, message)
            self.world.network.send(self.id, peer, message, bulk=bulk)

    def later(self, item: Input) -> None:
        """Feed this to the core, with whatever else arrives at the same instant."""
        if self.core is not None:
            self._inbox.append(item)
            if len(self._inbox) == 1:
                self.world.after(0, self.pump)

    def has_in_inbox(self, kind: type) -> bool:
        """Whether the core is still to hear of something like this: a slow disk may keep it waiting."""
        return any(isinstance(item, kind) for item in self._inbox)

    def with_next(self, item: Input) -> None:
        """Feed this to the core with its next step."""
        self._held.append(item)

    def sync(self, index: int) -> None:
        """fsync the file a little later, as the daemon's thread does, one at a time."""
        if self._syncing == self.starts:
            return
        self._syncing, duties = self.starts, self.duties
        self.world.after(self.world.rng.randint(1, 20) * MILLI, lambda: self._sync(duties, index))

    def trace(self, event: dict[str, Any]) -> None:
        """One event for the vote log."""
        event.setdefault("term", self.state.term)
        self.world.trace(self.id, event)
        self.world.tell.on_trace(self, event)

    # --- the pump ---

    def receive(self, sender: NodeId, message: PeerMessage) -> None:
        """A peer's message has arrived."""
        self.later(Received(sender, message))

    def link(self, peer: NodeId, up: bool) -> None:
        """A connection came up or went down."""
        self.later(LinkChanged(peer, up, self.world.nodes[peer].level))

    def link_busy(self, peer: NodeId, busy: bool) -> None:
        """A link takes no more bulk data for now, or takes it again."""
        self.later(LinkBusy(peer, busy))

    def pump(self) -> None:
        """Step, obey, feed back, as the daemon does; a death in mid-call or a failing disk ends the process."""
        if self.core is None or self.paused or self.frozen:
            return
        if self.world.now < self.busy_until:
            self.world.after(self.busy_until - self.world.now, self.pump)
            return
        inputs, self._inbox = self._inbox, []
        if self.cost:
            self.busy_until = self.world.now + self.cost * len(inputs)
        start = self.starts
        try:
            while True:
                began = self.ticks()
                inputs = self._step(inputs)
                if not inputs:
                    break
                if self.ticks() - began > PAUSED_TICKS:
                    self._held += inputs
                    self.world.after(max(0, self.busy_until - self.world.now), self.pump)
                    break
            self.flush()
        except Killed:
            self._die(start)
            return
        except FileDiskError as error:
            raise Violation("FaultsOfTheFileEnd", f"node {self.id} ended because of the shared file's disk: {error}") from error
        except DiskError as error:
            self.world.trace(self.id, {"event": "disk", "error": type(error).__name__})
            self._die(start)
            return
        except JournalError as error:  # with no rounds in memory, even the next step may need a damaged one
            if not (self.rot and self.world.plan.kinds and "cannot be read back" in str(error)):
                raise
            self.world.totals.happened["ended by damage"] += 1
            self._die(start)
            return
        self._arm()

    def _step(self, inputs: list[Input]) -> list[Input]:
        assert self.core is not None
        held, self._held = self._held, []
        for item in inputs:
            if isinstance(item, Submitted | Asked):
                self.world.tell.on_request(self, item)
        out = self.core.step(self.ticks(), held + inputs)
        self.world.totals.steps += 1
        self._observe()
        return self.duties.obey(out)

    def _observe(self) -> None:
        state, tell = self.state, self.world.tell
        for index in range(max(self._decided, state.log.base.index) + 1, state.log.decided + 1):
            tell.on_decided(self, state.log.round(index))
        self._decided = state.log.decided
        if state.in_file != self._written or state.upto.synced != self._synced:
            self._written, self._synced = state.in_file, state.upto.synced
            tell.on_written(self, state.in_file, state.upto.synced)

    def _die(self, start: int) -> None:
        """The process of this start ends, if it has not been killed already, and is started again."""
        if start == self.starts:
            self.kill()
            self.world.after(self.world.rng.randint(1, 1500) * MILLI, self.boot)

    def _arm(self) -> None:
        assert self.core is not None
        delay = max(1, int((self.core.deadline() - self.ticks()) / self.rate) + 1)
        delay += max(0, self.busy_until - self.world.now)
        due = self.world.now + delay
        if self._woken_for <= self.world.now or due < self._woken_for:
            self._woken_for = due
            self.world.after(delay, lambda: self._wake(due))

    def _wake(self, due: int) -> None:
        if due == self._woken_for:
            self.pump()

    def _sync(self, duties: Duties, index: int) -> None:
        if self.core is None or duties is not self.duties:
            return
        start = self.starts
        try:
            result = duties.sync_file(index)
        except Killed:
            self._die(start)
            return

        def tell() -> None:  # the thread's word comes a little after the sync, and not to another process
            if start == self.starts:
                self._syncing = -1
                self.later(result)

        self.world.after(self.world.rng.randint(0, 20) * MILLI, tell)

    # --- what is durable ---

    def decided_up_to(self, base: Round) -> dict[int, bytes]:
        """The digests of the rounds that the base of a log stands for."""
        digests = {round_.index: round_.digest for round_ in self.world.truth.rounds[: base.index]}
        if base.index and digests.get(base.index) != base.digest:
            raise Violation("Truth", f"the log of node {self.id} begins with a round {base.index} that was never decided")
        return digests

    def forget_durable(self, first: int) -> None:
        """The rounds from `first` on are being replaced: until that is done, any of the old ones may be gone."""
        while self.durable.pop(first, None) is not None:
            first += 1

    def note_durable(self, rounds: list[Round]) -> None:
        """These are fsynced."""
        self.is_lost = self.is_lost and (not self.is_member or is_outside(self.state))
        for round_ in rounds:
            self.durable[round_.index] = round_.digest
        self.world.tell.on_durable(self, rounds)

    @property
    def _marks_dir(self) -> str:
        """Where its journal's mark is: on its own disk if that may vanish."""
        return "/copy/.votesync" if VANISH in self.world.plan.kinds else "/shared/.votesync"

    def config(self) -> NodeConfig:
        """What this node is told."""
        plan = self.world.plan
        peers = {node: Address("127.0.0.1", 6000 + node) for node in range(plan.nodes)}
        tunables = Tunables(
            round_window_ms=plan.round_window_ms,
            rounds_in_flight=plan.rounds_in_flight,
            round_messages=plan.round_messages,
            segment_bytes=plan.segment_bytes,
            ack_timeout_ms=3000,
            turn_timeout_ms=plan.turn_timeout_ms,
            writer_turns=plan.writer_turns,
            checkpoint_bytes=plan.checkpoint_bytes,
            heartbeat_ms=plan.heartbeat_ms,
            election_min_ms=5 * plan.heartbeat_ms,
            election_max_ms=10 * plan.heartbeat_ms,
        )
        shared_dir, marks_dir = ("/copy", self._marks_dir) if plan.copies else ("/shared", None)
        seed = plan.seed * 1_000_003 + self.id * 1009 + self.starts
        return NodeConfig(
            self.id,
            "sim",
            Address("", 5000),
            Address("", 6000),
            peers,
            shared_dir,
            "/data",
            Policy[plan.writer.upper()],
            seed=seed,
            tunables=tunables,
            has_copy=plan.copies,
            marks_dir=marks_dir,
            keep=plan.keep,
        )
