"""One simulated node: the real core, executor, journal and shared file on a simulated disk, network and clock."""

import random
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from node_runtime.core.consensus import Core
from node_runtime.core.members import is_uninvited
from node_runtime.core.state import CoreState
from node_runtime.core.steps import Input, LinkBusy, LinkChanged, Output, ReadRequested, Received, Submitted, TurnDone
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import REPLACED_MARKER, SharedFile
from node_runtime.disk.storage import create_durably, make_dir
from node_runtime.effects import Executor
from node_runtime.errors import DiskError, FileDiskError, JournalError
from node_runtime.node import PAUSE_THRESHOLD_TICKS
from node_runtime.protocol.config import Address, NodeConfig, Tunables
from node_runtime.protocol.messages import ANY_JOURNAL, LEVEL, NodeId, PeerMessage, Round
from node_runtime.startup import open_node
from tests.simulation.checkers import Violation
from tests.simulation.disk import SimDisk
from tests.simulation.node_disk import Killed, NodeDisk, PlannedDeath, PlannedFreeze
from tests.simulation.plan import MILLI, SECOND, VANISH

if TYPE_CHECKING:
    from tests.simulation.world import World

Sent = tuple[NodeId, PeerMessage, bool]  # receiver, message, whether it is bulk data
START = 100 * SECOND  # what a clock shows when the world begins


class WatchedExecutor(Executor):
    """The real executor, extended to notify the checkers as soon as something is durable or written."""

    def __init__(self, core: Core, journal: Journal, file: SharedFile, node: SimNode) -> None:
        super().__init__(core, journal, file, node)
        self._node = node
        self._install = self.tasks.install_checkpoint
        self.tasks.install_checkpoint = self._watched_install

    def execute(self, out: Output) -> list[Input]:
        """Execute the output of a step, and report the completed turns to the checkers."""
        results = super().execute(out)
        for item in results:
            if isinstance(item, TurnDone) and not item.short:
                self._node.world.notify.on_turn(self._node, item.write)
        return results

    def _watched_install(self, index: int) -> None:
        node = self._node
        decided = node.decided_up_to(node.state.log.base)
        if node.durable.get(index) != decided[index]:  # if the round matches, the rounds after it must survive
            node.durable = dict(node.durable.items() & decided.items())
        self._install(index)
        node.durable |= decided
        node.note_durable([])

    def _persist(self, rounds: list[Round]) -> int:
        self._node.forget_durable(rounds[0].index)
        duration = super()._persist(rounds)
        self._node.note_durable(rounds)
        return duration


class SimNode:
    """A simulated node process and its machine."""

    def __init__(self, world: World, node_id: NodeId) -> None:
        self.world = world
        self.id = node_id
        self.disk = SimDisk(random.Random(f"disk {world.plan.seed} {node_id}"))
        self.core: Core | None = None
        self.durable: dict[int, bytes] = {}  # round index -> digest, for the rounds that are fsynced
        self.paused = False
        self.frozen = False  # paused in the middle of a call to its disk
        self.skew = 0  # the offset of its clock
        self.rate = 1.0  # the speed of its clock
        self.rot = 0  # how often its disk was corrupted
        self.rotted_state = False
        self.has_old_damage = False  # it may depend on others for old rounds
        self.fsync = 0  # the duration of each fsync on its own disk
        self.slow_until = 0
        self.busy_until = 0
        self._flushed: list[tuple[int, list[Sent], int]] = []  # when to send, the messages, and the value of `starts`
        self.cost = 0  # processor time of each input
        self.planned_death: PlannedDeath | None = None
        self.planned_freeze: PlannedFreeze | None = None  # for the process that is started next
        self.starts = 0
        self.level = LEVEL  # the protocol level that it announces
        self.lost: dict[int, bytes] = {}  # the rounds that it had on a disk that is gone
        self.is_lost = False  # its disk is gone, and it has not rejoined with a new one
        self.is_dead = False  # it is never restarted
        self._will_boot = False
        self._syncing = -1  # the value of `starts` for the process that is syncing the file
        self._inbox: list[Input] = []
        self._held: list[Input] = []
        self._queue: list[Sent] = []
        self._wake_at = -1
        self._decided = self._written = self._synced = 0

    @property
    def state(self) -> CoreState:
        """The core's state. The node must be running."""
        assert self.core is not None
        return self.core.state

    @property
    def was_member(self) -> bool:
        """Whether it has ever been a member with its present journal."""
        return self.core is None or not self.state.identity.is_new or not is_uninvited(self.state)

    @property
    def is_member(self) -> bool:
        """Whether the node is not dead, and the decided member list names it with its present journal."""
        if self.is_dead:
            return False
        lists = self.world.truth.lists
        if not lists:
            return self.id < self.world.plan.nodes and not self.is_lost
        listed = [member.journal for member in lists[-1][1] if member.node_id == self.id]
        return listed == [self.journal.identity] or (listed == [ANY_JOURNAL] and not self.is_lost)

    # --- the process ---

    def boot(self) -> None:
        """Start the process unless it is running. Retry later if it dies or its disk fails during startup."""
        if self.core is not None or self.is_dead:
            return
        if self.id and self.world.plan.nodes == 1 and not hasattr(self.world.nodes[0], "executor"):
            self._schedule_reboot()  # a cluster grows only once it has run; its only first member relies on that
            return
        self.starts += 1
        self.rotted_state = False
        planned_death = self.planned_death
        self.planned_death = None
        config = self.config()
        kept_bytes = self.world.plan.kept_bytes
        now = self.ticks()
        self.storage = NodeDisk(self.id, self.disk, self.world.shared, self.world, planned_death)
        try:
            core, self.journal, self.file = open_node(config, self.storage, lambda: now, kept_bytes)  # a start takes no time
            log = core.state.log
            durable = self.decided_up_to(log.base)
            while len(durable) < log.last.index:  # it may die at these reads
                durable |= {round_.index: round_.digest for round_ in log.batch(len(durable) + 1, 1 << 20)}
        except (DiskError, Killed, JournalError) as error:
            if isinstance(error, JournalError) and not (self.rot and "cannot be read back" in str(error)):
                raise
            self.storage.kill()
            self._schedule_reboot()
            return
        self.core = core
        self.storage.pause = self.planned_freeze
        self.planned_freeze = None
        self.executor = WatchedExecutor(core, self.journal, self.file, self)
        self._inbox = []
        self._held = []
        self._queue = []
        self.paused = False
        self.frozen = False
        self._wake_at = -1
        self.busy_until = 0
        before = self.durable
        self.durable = durable
        self._decided = log.decided
        self._written = core.state.last_in_file
        self._synced = core.state.upto.synced
        self.trace({"event": "start", "last": log.last.index, "decided": log.decided, "recovering": core.state.recovering})
        self.world.notify.on_boot(self, before)
        self.world.network.link_up(self.id)
        self.pump()

    def _schedule_reboot(self) -> None:
        """Schedule another start, unless one is scheduled already."""
        if not self._will_boot:
            self._will_boot = True

            def reboot() -> None:
                self._will_boot = False
                self.boot()

            self.world.after(100 * MILLI, reboot)

    def kill(self) -> None:
        """Kill the process, like kill -9."""
        if self.core is not None:
            self.core = None
            self.storage.kill()
            self.world.network.link_down(self.id)
            self.world.trace(self.id, {"event": "killed"})

    def stop(self) -> None:
        """End the process as SIGTERM does."""
        self.executor.finish_file(self.config().marker_dir)
        self.kill()

    def crash(self) -> None:
        """Simulate a power loss on this machine."""
        self.kill()
        self.disk.crash()
        self.world.damaged_copies.add(self.id)

    def lose_disk(self, *, is_known: bool = True) -> None:
        """Replace the node's disk with an empty one. If `is_known`, the operator declares the replacement in a marker file."""
        self.kill()
        self.is_lost = True
        self.lost = self.durable
        self.durable = {}
        self.has_old_damage = False
        self.disk = SimDisk(random.Random(f"disk {self.world.plan.seed} {self.id} {self.starts}"))
        self.world.damaged_copies.add(self.id)
        self.world.network.forget(self.id)
        if is_known:
            self.world.shared.faults.clear()
            storage = NodeDisk(self.id, self.disk, self.world.shared, self.world)
            marker_dir = f"{self._marker_dir}/sim"
            make_dir(storage, marker_dir)
            storage.close(create_durably(storage, marker_dir, f"node_{self.id}", REPLACED_MARKER))
            storage.kill()
        self.world.notify.on_lost(self)
        self.world.trace(self.id, {"event": "lost disk"})

    def pause(self, paused: bool) -> None:
        """Pause or resume the process, like SIGSTOP and SIGCONT."""
        if self.core is not None and paused != self.paused:
            self.paused = paused
            self.world.trace(self.id, {"event": "paused" if paused else "continued"})
            if not paused:
                self.pump()

    def freeze(self, ticks: int) -> None:
        """Pause the process in the middle of a call. Return after `ticks` of virtual time."""
        start = self.starts
        self.frozen = True
        self.world.trace(self.id, {"event": "frozen", "ticks": ticks})
        self.world.wait(ticks)
        if start == self.starts:
            self.frozen = False
            self.world.after(0, self.pump)

    def ticks(self) -> int:
        """Return the time on this node's clock, which has skew, drifts and jumps. The core keeps its own time monotonic.

        A disk call completes at once in the simulation, but the node's clock includes the time that it would take.
        """
        return int(max(self.world.now, self.busy_until) * self.rate) + self.skew + START

    # --- the interface that the executor calls ---

    def connect(self, members):
        """Do nothing: simulated nodes need no connection setup."""

    def broadcast(self, peers: Iterable[NodeId], message: PeerMessage, *, bulk: bool = False) -> None:
        """Queue one message for several peers."""
        self._queue.extend((peer, message, bulk) for peer in peers)

    def flush(self) -> None:
        """Send the queued messages, now or when the pending disk calls are done."""
        queue = self._queue
        self._queue = []
        wait = self.busy_until - self.world.now
        if queue:
            self._flushed.append((self.busy_until, queue, self.starts))
        if wait > 0 and queue:
            self.world.after(wait, self._transmit_due)
        else:
            self._transmit_due()

    def _transmit_due(self) -> None:
        """Send what is due in flush order, as a socket does. The next step may begin at the instant the disk is done."""
        due = [entry for entry in self._flushed if entry[0] <= self.world.now]
        self._flushed = [entry for entry in self._flushed if entry[0] > self.world.now]
        for _, queue, start in due:
            self._transmit(queue, start)

    def _transmit(self, queue: list[Sent], start: int) -> None:
        if self.core is None or start != self.starts:
            return
        for peer, message, bulk in queue:
            self.world.notify.on_send(self, peer, message)
            self.world.network.send(self.id, peer, message, bulk=bulk)

    def enqueue_input(self, item: Input) -> None:
        """Queue an input for the core. Inputs that arrive at the same instant go into one step."""
        if self.core is not None:
            self._inbox.append(item)
            if len(self._inbox) == 1:
                self.world.after(0, self.pump)

    def has_queued(self, kind: type) -> bool:
        """Return True if an input of this type is still queued, for example behind a slow disk."""
        return any(isinstance(item, kind) for item in self._inbox)

    def defer_input(self, item: Input) -> None:
        """Queue an input for the core's next step, without triggering a step."""
        self._held.append(item)

    def start_file_sync(self, index: int) -> None:
        """fsync the file a little later, as the daemon's thread does, one at a time."""
        if self._syncing == self.starts:
            return
        self._syncing = self.starts
        executor = self.executor
        self.world.after(self.world.rng.randint(1, 20) * MILLI, lambda: self._sync(executor, index))

    def trace(self, event: dict[str, Any]) -> None:
        """Record a vote log event and pass it to the checkers."""
        event.setdefault("term", self.state.term)
        self.world.trace(self.id, event)
        self.world.notify.on_trace(self, event)

    # --- the event loop ---

    def receive(self, sender: NodeId, message: PeerMessage) -> None:
        """Queue a message from a peer."""
        self.enqueue_input(Received(sender, message))

    def link(self, peer: NodeId, up: bool) -> None:
        """Tell the core that a connection came up or went down."""
        self.enqueue_input(LinkChanged(peer, up, self.world.nodes[peer].level))

    def link_busy(self, peer: NodeId, busy: bool) -> None:
        """Tell the core whether a link is too busy for more bulk data."""
        self.enqueue_input(LinkBusy(peer, busy))

    def pump(self) -> None:
        """Step the core, execute its output and feed the results back, as the daemon does. Restart after a disk failure."""
        if self.core is None or self.paused or self.frozen:
            return
        if self.world.now < self.busy_until:
            self.world.after(self.busy_until - self.world.now, self.pump)
            return
        inputs = self._inbox
        self._inbox = []
        if self.cost:
            self.busy_until = self.world.now + self.cost * len(inputs)
        start = self.starts
        try:
            while True:
                began = self.ticks()
                inputs = self._step(inputs)
                if not inputs:
                    break
                if self.ticks() - began > PAUSE_THRESHOLD_TICKS:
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
        self._arm_timer()

    def _step(self, inputs: list[Input]) -> list[Input]:
        assert self.core is not None
        held = self._held
        self._held = []
        for item in inputs:
            if isinstance(item, Submitted | ReadRequested):
                self.world.notify.on_request(self, item)
        out = self.core.step(self.ticks(), held + inputs)
        self.world.totals.steps += 1
        self._observe()
        return self.executor.execute(out)

    def _observe(self) -> None:
        """Report newly decided, written and synced rounds to the checkers."""
        state = self.state
        notify = self.world.notify
        for index in range(max(self._decided, state.log.base.index) + 1, state.log.decided + 1):
            notify.on_decided(self, state.log.round(index))
        self._decided = state.log.decided
        if state.last_in_file != self._written or state.upto.synced != self._synced:
            self._written = state.last_in_file
            self._synced = state.upto.synced
            notify.on_written(self, state.last_in_file, state.upto.synced)

    def _die(self, start: int) -> None:
        """Kill the process and schedule a restart, unless the node has restarted since `start`."""
        if start == self.starts:
            self.kill()
            self.world.after(self.world.rng.randint(1, 1500) * MILLI, self.boot)

    def _arm_timer(self) -> None:
        """Schedule a step for the core's next deadline, unless an earlier one is scheduled."""
        assert self.core is not None
        delay = max(1, int((self.core.deadline() - self.ticks()) / self.rate) + 1)
        delay += max(0, self.busy_until - self.world.now)
        due = self.world.now + delay
        if self._wake_at <= self.world.now or due < self._wake_at:
            self._wake_at = due
            self.world.after(delay, lambda: self._wake(due))

    def _wake(self, due: int) -> None:
        if due == self._wake_at:
            self.pump()

    def _sync(self, executor: Executor, index: int) -> None:
        if self.core is None or executor is not self.executor:
            return
        start = self.starts
        try:
            result = executor.sync_file(index)
        except Killed:
            self._die(start)
            return

        def deliver_result() -> None:  # the result arrives a little after the sync, and only in the same process
            if start == self.starts:
                self._syncing = -1
                self.enqueue_input(result)

        self.world.after(self.world.rng.randint(0, 20) * MILLI, deliver_result)

    # --- what is durable ---

    def decided_up_to(self, base: Round) -> dict[int, bytes]:
        """Return the digests of the decided rounds up to the base of a log, by index."""
        digests = {round_.index: round_.digest for round_ in self.world.truth.rounds[: base.index]}
        if base.index and digests.get(base.index) != base.digest:
            raise Violation("Truth", f"the log of node {self.id} begins with a round {base.index} that was never decided")
        return digests

    def forget_durable(self, first: int) -> None:
        """Stop counting the rounds from `first` on as durable: any of them may be lost while they are replaced."""
        while self.durable.pop(first, None) is not None:
            first += 1

    def note_durable(self, rounds: list[Round]) -> None:
        """Record that these rounds are fsynced."""
        self.is_lost = self.is_lost and (not self.is_member or is_uninvited(self.state))
        for round_ in rounds:
            self.durable[round_.index] = round_.digest
        self.world.notify.on_durable(self, rounds)

    @property
    def _marker_dir(self) -> str:
        """The directory of the journal's marker file: on the node's own disk if the plan lets disks vanish."""
        return "/copy/.votesync" if VANISH in self.world.plan.kinds else "/shared/.votesync"

    def config(self) -> NodeConfig:
        """Return this node's configuration."""
        plan = self.world.plan
        peers = {node: Address("127.0.0.1", 6000 + node) for node in range(plan.nodes)}
        tunables = Tunables(
            writer=plan.writer,
            keep=plan.keep,
            demo_rounds=plan.demo_rounds,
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
        shared_dir, marks_dir = ("/copy", self._marker_dir) if plan.copies else ("/shared", None)
        seed = plan.seed * 1_000_003 + self.id * 1009 + self.starts
        return NodeConfig(
            self.id,
            "sim",
            Address("", 5000),
            Address("", 6000),
            peers,
            shared_dir,
            "/data",
            seed=seed,
            tunables=tunables,
            has_copy=plan.copies,
            marks_dir=marks_dir,
        )
