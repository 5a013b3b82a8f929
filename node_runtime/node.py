"""The driver, which connects the core to the disk, the sockets and the clock.

Inputs are collected in an inbox. `_process_inbox` feeds them to the core in one step and then executes the output in order:
fsync, send, write, answer. Results from the disk go back to the core until nothing is left to do. Disk and network share one
event loop, so a node that is stuck on its disk also stops sending heartbeats (invariant 33).
"""

import asyncio
import os
from collections.abc import Callable, Iterable

from node_runtime import platform, use_marks
from node_runtime.backend import Backend
from node_runtime.clock import Clock
from node_runtime.core.consensus import Core
from node_runtime.core.file_repair import has_seen_repair
from node_runtime.core.members import revoked_keys_in_effect
from node_runtime.core.state import Timing
from node_runtime.core.steps import (
    FileFailed,
    Input,
    LinkBusy,
    LinkChanged,
    Output,
    ReadRequested,
    Received,
    Submitted,
    new_received,
)
from node_runtime.disk.faulty import FaultyDisks
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import SharedFile
from node_runtime.effects import Executor
from node_runtime.errors import JournalFull
from node_runtime.event_log import EventLog
from node_runtime.net.faults.rules import LinkFaults
from node_runtime.net.peers.faulty_transport import create_transport
from node_runtime.protocol import votelog
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import ANY_JOURNAL, Member, NodeId, PeerMessage

PAUSE_THRESHOLD_TICKS = 100_000  # a longer delay means that the process was paused or waited for its disk
JOURNAL_CHECK_SECONDS = 1.0  # how often to check that the journal still exists
DISK_FULL_RETRY_SECONDS = 0.25  # how often to retry while the journal's disk is full


class Node:
    """A running node. The transport, the executor and the `Backend`, which serves clients, call its methods."""

    def __init__(
        self,
        config: NodeConfig,
        core: Core,
        journal: Journal,
        file: SharedFile,
        clock: Clock,
        log: Callable[[bytes], bool],
        disks: FaultyDisks | None = None,
    ) -> None:
        """`log` writes lines to the vote log and returns False if it is full. Disk faults are injected into `disks`."""
        self._config = config
        self._core = core
        self._journal = journal
        self._file = file
        self._clock = clock
        self._faults = LinkFaults(config.node, config.peers, config.seed)
        self.events = EventLog(core.state, clock, log)
        self.transport = create_transport(config, self, self._faults, core.state.identity.journal, self._is_member)
        self.backend = Backend(config, self, core.state, clock, self._faults, disks)
        self.gateway = self.backend.gateway
        self._inbox: list[Input] = []
        self._deferred: list[Input] = []  # goes to the core in its next step, but does not trigger one
        self._syncing = False
        self._closed = False
        self._needs_use_mark = True
        self._use_mark: int | None = None
        # Set while an output is executed. If an exception escapes, it stays set and the core is never stepped again: the core
        # may be ahead of the disk, so the node must not send anything more (invariant 24).
        self._has_unfinished_step = False
        self.disk_full_reason = ""  # while this is set, the journal cannot grow and the core is not stepped
        self._timer: asyncio.TimerHandle | None = None
        self._timer_deadline = 0
        # The executor calls these for every message, so they are aliases: a method would add a call.
        self.broadcast = self.transport.broadcast
        self.trace = self.events.trace
        self.ticks = clock.steady
        self.executor = Executor(core, journal, file, self)

    async def start(self) -> None:
        """Open the peer port, the client port and the admin socket.

        Raises: OSError naming the port that is unavailable.
        """
        self._loop = asyncio.get_running_loop()
        state = self._core.state
        self.events.add(
            "start",
            version=votelog.VERSION,
            cluster=self._config.cluster,
            nodes=len(state.voters),
            pid=os.getpid(),
            boot=platform.boot_id() or "",
            last=state.log.last.index,
            writer=state.policy.name.lower(),
            decided=state.log.decided,
            synced=state.upto.synced,
            recovering=state.recovering,
            joins=state.identity.is_new,
        )
        self.backend.restore_faults()
        self.backend.admin.start()
        self.transport.revoke_keys(revoked_keys_in_effect(state))
        await self.transport.start()
        self.connect(state.log.members)
        await self.gateway.start()
        self._watch_journal()
        self._process_inbox()

    def connect(self, members: Iterable[Member]) -> None:
        """Connect to members that are new, and to those that have moved. Adapt the timeouts to their number."""
        state = self._core.state
        state.set_timing(Timing.from_config(self._config, len(state.log.members)))
        self.backend.fault_controller.add_nodes([member.node_id for member in members])
        # A removed node may be added again with a new journal, so its old one is no longer expected.
        removed = state.links.known_nodes - {member.node_id for member in state.log.members}
        self.transport.connect(
            {member.node_id: Address.parse(member.address) for member in members if member.address},
            dict.fromkeys(removed, ANY_JOURNAL) | {member.node_id: member.journal for member in members},
        )

    def _is_member(self, peer: NodeId) -> bool:
        return peer in self._core.state.peers

    async def close(self, reason: str) -> None:
        """Fsync the shared file, log the reason and close everything.

        The fsync is needed because there may be no node left to repair the file after a power failure.
        """
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        finished = []
        if self._use_mark is not None:
            os.close(self._use_mark)
            finished = use_marks.list_unlocked_marks(self._config.marker_dir)
        outcome = await self._loop.run_in_executor(None, self.executor.finish_file, self._config.marker_dir)
        if isinstance(outcome, FileFailed):
            self.events.add("file_error", error=outcome.error, retry_us=0)
        else:
            use_marks.remove_marks(finished)
        self.events.add("stop", reason=reason)
        self.events.write_pending()
        await self.gateway.close()
        self.backend.admin.close()
        await self.transport.close()
        self._file.close()
        self._journal.close()

    # --- calls from the network (`PeerEvents`) ---

    def on_message(self, sender: NodeId, message: PeerMessage) -> None:
        """Queue a peer's message for the core."""
        if not self._inbox:  # `enqueue_input`, inlined for speed: this runs thousands of times a second
            self._loop.call_soon(self._process_inbox)
        self._inbox.append(new_received((sender, message)))

    def on_link(self, peer: NodeId, up: bool, closed_because: str) -> None:
        """Log that the link to a peer came up or went down, and tell the core."""
        if up:
            self.events.add("peer_up", peer=peer)
        else:
            self.events.add("peer_down", peer=peer, reason=closed_because or "connection lost", closed=bool(closed_because))
        self.enqueue_input(LinkChanged(peer, up, self.transport.level_of(peer)))

    def on_link_busy(self, peer: NodeId, busy: bool) -> None:
        """Tell the core whether the link to a peer is too busy for more bulk data."""
        self.enqueue_input(LinkBusy(peer, busy))

    def on_refused(self, port: str, reason: str) -> None:
        """Count refused input, and log at most one event per second and port."""
        if self.events.count_refusal(port, reason):
            self.schedule_step()

    # --- calls from the executor (`Driver`) and the backend (`RunningNode`) ---

    def flush(self) -> None:
        """Send the queued messages. Log a ballot or a grant first: if this node is killed, no other log has its content."""
        if self.events.has_urgent_event:
            self.events.write_pending()
        self.transport.flush()

    def enqueue_input(self, item: Input) -> None:
        """Append an input to the inbox, and schedule a step of the core."""
        if not self._inbox:
            self._loop.call_soon(self._process_inbox)
        self._inbox.append(item)

    def schedule_step(self) -> None:
        """Schedule a step of the core, after which the queued events are written."""
        self._loop.call_soon(self._process_inbox)

    def defer_input(self, item: Input) -> None:
        """Keep an input for the next step of the core, without scheduling one."""
        self._deferred.append(item)

    def start_file_sync(self, index: int) -> None:
        """Fsync the shared file in a thread. Acknowledgements do not wait for it: the journals can rebuild the file."""
        if not self._syncing:
            self._syncing = True
            future = self._loop.run_in_executor(None, self.executor.sync_file, index)
            future.add_done_callback(self._on_file_synced)

    # --- the main loop ---

    def _process_inbox(self) -> None:
        """Feed the inbox to the core and execute its output. Repeat with the disk's results until there are none.

        This is the hot path. It tests each condition before making a call, and is not split up, to save function calls.
        """
        self.backend.cached_status = ""
        needs_check = self._closed or self._has_unfinished_step or self.disk_full_reason or self._faults.active
        if needs_check and not self._prepare_step():
            return
        inputs = self._inbox
        self._inbox = []
        self.backend.incoming.size = 0
        now = self._clock.ticks()

        self._has_unfinished_step = True
        while True:
            if self._deferred:
                inputs = self._deferred + inputs
                self._deferred = []
            output = self._core.step(now, inputs)
            if output.trace:  # events get the time of the step, not the time after the fsync
                self.events.step_time = (self._clock.wall(), self._clock.steady())
            if self._core.state.log.revoked_keys:
                self.transport.revoke_keys(revoked_keys_in_effect(self._core.state))
            if self._needs_use_mark and has_seen_repair(self._core.state):
                self._needs_use_mark = False
                self._use_mark = use_marks.set_mark(self._config.marker_dir, self._config.node)
            try:
                inputs = self.executor.execute(output)
            except JournalFull as error:
                self._wait_for_disk_space(output, error)
                break
            if not inputs:
                break
            step_started = now
            now = self._clock.ticks()
            if now - step_started > PAUSE_THRESHOLD_TICKS:
                self._deferred += inputs
                self._drain_sockets_first()
                break
        self._has_unfinished_step = False
        self.events.step_time = None

        if self.transport.dirty:  # as in `flush`
            if self.events.has_urgent_event:
                self.events.write_pending()
            self.transport.flush()
        if self.gateway.dirty or self.gateway.pacer.backlog or self.gateway.readers.idle:
            self.gateway.flush()
        if self.events.pending:
            self.events.write_pending()
        deadline = self._core.deadline()
        if self._timer is None or deadline < self._timer_deadline:
            self._set_timer(deadline)

    def _prepare_step(self) -> bool:
        """Return whether the core may be stepped. If so, end the faults that are over."""
        if self._closed or self._has_unfinished_step:
            return False
        if self.disk_full_reason:
            self._reject_inbox()
            return False
        self.backend.end_faults()
        return True

    def _wait_for_disk_space(self, output: Output, error: JournalFull) -> None:
        """Stop stepping the core, and schedule a retry of the output that the journal had no space for.

        The core already has rounds that the journal lacks, so it has to wait, just as for a slow disk (invariant 25).
        """
        # These parts were executed before the error, and must not be repeated.
        output.hard_states.clear()
        output.early.clear()
        output.bulk.clear()
        self.disk_full_reason = f"no room for the journal: {error.reason}"
        self._loop.call_later(DISK_FULL_RETRY_SECONDS, self._retry_output, output)

    def _retry_output(self, output: Output) -> None:
        """Retry the rest of an output. If the disk is still full, answer the clients whose requests have timed out."""
        if self._closed or self._has_unfinished_step:
            return
        self._has_unfinished_step = True
        try:
            self._deferred = self.executor.execute(output) + self._deferred
            self.disk_full_reason = ""
            self._drain_sockets_first()
        except JournalFull as error:
            self._wait_for_disk_space(output, error)
            self.executor.send_answers(self._core.expire_requests(self._clock.ticks()))
            self.gateway.flush()
        self._has_unfinished_step = False

    def _reject_inbox(self) -> None:
        """Empty the inbox while the disk is full: tell clients to retry, and drop peers' messages like a broken link."""
        inputs = self._inbox
        self._inbox = []
        self.backend.incoming.size = 0
        for item in inputs:
            if isinstance(item, Submitted):
                reason = f"{self.disk_full_reason}; send it again"
                for message in item.messages:
                    item.client.failed(message.session, message.seq, "no_quorum", reason, True)
            elif isinstance(item, ReadRequested):
                item.client(None)
            elif not isinstance(item, Received):
                self._deferred.append(item)
        self.gateway.flush()

    def _watch_journal(self) -> None:
        """Check periodically that the journal exists. A node that has lost it must exit, even if it is idle."""
        if not self._closed:
            self._journal.check_not_replaced()
            self._loop.call_later(JOURNAL_CHECK_SECONDS, self._watch_journal)

    def _on_file_synced(self, future: asyncio.Future[Input]) -> None:
        self._syncing = False
        if not self._closed:
            self.enqueue_input(future.result())

    def _set_timer(self, deadline: int) -> None:
        """Replace the timer. Callers need not do so when the deadline moves later, since firing early is harmless."""
        if self._timer is not None:
            self._timer.cancel()
        delay = max(0, deadline - self._clock.ticks()) / 1_000_000
        self._timer_deadline = deadline
        self._timer = self._loop.call_later(delay, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        if self._clock.ticks() - self._timer_deadline > PAUSE_THRESHOLD_TICKS:
            self._drain_sockets_first()
        else:
            self._process_inbox()

    def _drain_sockets_first(self) -> None:
        """Schedule the next step for after the event loop has read the sockets.

        After a pause or a slow fsync, the core must see the messages that arrived meanwhile before it acts on a timeout
        (invariant 49).
        """
        self._loop.call_later(0.001, self._loop.call_soon, self._process_inbox)
