"""The driver, which connects the core to the disk, the sockets and the clock.

Inputs are collected in an inbox. `_process_inbox` feeds them to the core in one step and then executes the output in order:
fsync, send, write, answer. Results from the disk go back to the core until nothing is left to do. Disk and network share one
event loop, so a node that is stuck on its disk also stops sending heartbeats (invariant 33).
"""

from __future__ import annotations

import asyncio
import os
from collections import Counter
from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Any

from node_runtime.clock import Clock
from node_runtime.core.consensus import Core
from node_runtime.core.health import UNAVAILABLE, explain_timeout
from node_runtime.core.members import rejection_reason, revoked_keys_in_effect
from node_runtime.core.reads import LOG_END, expire_reads, readable_end
from node_runtime.core.steps import (
    FILE,
    AddMember,
    FileFailed,
    HandOver,
    Input,
    LinkBusy,
    LinkChanged,
    Output,
    ReadRequested,
    Received,
    RemoveMember,
    Submitted,
    new_received,
)
from node_runtime.disk.faulty import FaultyDisks
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import SharedFile
from node_runtime.effects import Executor
from node_runtime.errors import FileDiskError, JournalFull
from node_runtime.metrics import NodeStats, render_metrics
from node_runtime.net.admin import AdminServer
from node_runtime.net.clients.gateway import Gateway
from node_runtime.net.clients.interfaces import Replies
from node_runtime.net.faults.rules import FaultController, LinkFaults, NodeFaults
from node_runtime.net.faults.store import FAULTS_FILE, load_faults, save_faults
from node_runtime.net.peers.faulty_transport import create_transport
from node_runtime.protocol import votelog
from node_runtime.protocol.client_lines import ok_line
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import KEY_SIZE, MAX_NODES, Member, Message, NodeId, PeerMessage
from node_runtime.status import QUORUM_ADVICE, build_status, check_health, describe_members, has_current_leader, has_lost_quorum

MembershipRequest = AddMember | RemoveMember | HandOver

PAUSE_THRESHOLD_TICKS = 100_000  # a longer delay means that the process was paused or waited for its disk
REFUSAL_LOG_INTERVAL = 1_000_000  # minimum ticks between two `refused` events for the same port
JOURNAL_CHECK_SECONDS = 1.0  # how often to check that the journal still exists
DISK_FULL_RETRY_SECONDS = 0.25  # how often to retry while the journal's disk is full

_block_of = attrgetter("block")


class Node:
    """A running node. The gateway, the transport and the admin socket call its methods."""

    _log_line = 0  # numbers the events of this process, so that readers of the vote log can detect a gap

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
        self._log = log
        self._faults = LinkFaults(config.node, config.peers, config.seed)
        self._panel = FaultController(
            self._faults, config.peers, allowed=config.faults_allowed, on_change=self._apply_node_faults
        )
        self._faults_path = f"{config.data_dir}/{FAULTS_FILE}"
        self._disks = disks
        self.transport = create_transport(config, self, self._faults, core.state.identity.journal)
        self.gateway = Gateway(config, self)
        self.admin = AdminServer(config, self)
        self._inbox: list[Input] = []
        self._deferred: list[Input] = []  # goes to the core in its next step, but does not trigger one
        self._events: list[dict[str, Any]] = []  # not yet written to the vote log
        self._dropped = 0  # events that did not fit into the vote log
        self._dropped_reported = 0  # how many of them a `dropped` event has reported
        self._step_time: tuple[float, int] | None = None  # wall time and ticks for the events of the current step
        self._refused: Counter[tuple[str, str]] = Counter()  # by port and reason
        self._refusal_logged_at: dict[str, int] = {}  # by port
        self._syncing = False
        self._closed = False
        self._disk_full_reason = ""  # while this is set, the journal cannot grow and the core is not stepped
        self._status_line = ""
        self._timer: asyncio.TimerHandle | None = None
        self._timer_deadline = 0
        self._started = self._clock.steady()
        self._core_started_at = core.state.now  # unlike `_started`, this is on the clock that faults can skew
        self._decided_at_start = core.state.log.decided
        # The gateway and the executor call these for every message, so they are aliases: a method would add a call.
        self.can_take = core.state.intake.has_room
        self.broadcast = self.transport.broadcast
        self.flush = self.transport.flush
        self.ticks = clock.steady
        self._executor = Executor(core, journal, file, self)

    async def start(self) -> None:
        """Open the peer port, the client port and the admin socket.

        Raises: OSError naming the port that is unavailable.
        """
        self._loop = asyncio.get_running_loop()
        state = self._core.state
        self._trace(
            "start",
            version=votelog.VERSION,
            cluster=self._config.cluster,
            nodes=len(state.voters),
            pid=os.getpid(),
            last=state.log.last.index,
            writer=state.policy.name.lower(),
            decided=state.log.decided,
            synced=state.upto.synced,
            recovering=state.recovering,
            joins=state.identity.is_new,
        )
        now = self._clock.steady()
        for rule in self._panel.restore(load_faults(self._faults_path, now), now):
            self._trace("fault", fault=rule["kind"], detail=rule)
        self.admin.start()
        self.transport.revoke_keys(revoked_keys_in_effect(state))
        await self.transport.start()
        self.connect(state.log.members)
        await self.gateway.start()
        self._watch_journal()
        self._process_inbox()

    def connect(self, members: Iterable[Member]) -> None:
        """Connect to members that are new, and to those that have moved."""
        self._panel.add_nodes([member.node_id for member in members])
        self.transport.connect(
            {member.node_id: Address.parse(member.address) for member in members if member.address},
            {member.node_id: member.journal for member in members},
        )

    async def close(self, reason: str) -> None:
        """Fsync the shared file, log the reason and close everything.

        The fsync is needed because there may be no node left to repair the file after a power failure.
        """
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        outcome = await self._loop.run_in_executor(None, self._executor.sync_file, 0)
        if isinstance(outcome, FileFailed):
            self._trace("file_error", error=outcome.error, retry_us=0)
        self._trace("stop", reason=reason)
        self._write_events()
        await self.gateway.close()
        self.admin.close()
        await self.transport.close()
        self._file.close()
        self._journal.close()

    # --- calls from the network (PeerEvents, GatewayBackend, AdminBackend) ---

    def on_message(self, sender: NodeId, message: PeerMessage) -> None:
        """Queue a peer's message for the core."""
        if not self._inbox:  # `enqueue_input`, inlined for speed: this runs thousands of times a second
            self._loop.call_soon(self._process_inbox)
        self._inbox.append(new_received((sender, message)))

    def on_link(self, peer: NodeId, up: bool) -> None:
        """Log that the link to a peer came up or went down, and tell the core."""
        if up:
            self._trace("peer_up", peer=peer)
        else:
            self._trace("peer_down", peer=peer, reason="connection lost")
        self.enqueue_input(LinkChanged(peer, up, self.transport.level_of(peer)))

    def on_link_busy(self, peer: NodeId, busy: bool) -> None:
        """Tell the core whether the link to a peer is too busy for more bulk data."""
        self.enqueue_input(LinkBusy(peer, busy))

    def on_refused(self, port: str, reason: str) -> None:
        """Count refused input, and log at most one event per second and port."""
        self._refused[port, reason] += 1
        now = self._clock.steady()
        if now - self._refusal_logged_at.get(port, -REFUSAL_LOG_INTERVAL) >= REFUSAL_LOG_INTERVAL:
            self._refusal_logged_at[port] = now
            self._trace("refused", port=port, reason=reason, count=self._refused.total())
            self._loop.call_soon(self._process_inbox)

    def submit(self, messages: list[Message], client: Replies) -> None:
        """Queue a client's messages for the core."""
        # The first branch is a shortcut for the most common case.
        size = len(messages[0].block) if len(messages) == 1 else sum(map(len, map(_block_of, messages)))
        self._core.state.intake.incoming_bytes += size
        self.enqueue_input(Submitted(messages, client))

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with the session's highest sequence number that is decided and in the file."""
        self.enqueue_input(ReadRequested(session, answer))

    def ask_log_end(self, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with a file offset that lies after every message acknowledged so far by any node."""
        self.enqueue_input(ReadRequested(LOG_END, answer))

    def log_end(self) -> int:
        """Return the offset up to which this node knows that its file is written."""
        return readable_end(self._core.state)

    def read_log(self, start: int, size: int) -> bytes:
        """Return `size` bytes of the file, or fewer if they are missing, known to be damaged, or cannot be read."""
        end = start + size
        damaged = [damage for damage in self._core.state.damage.values() if damage.part == FILE]
        suspects = self._executor.tasks.fetcher.suspect_ranges
        is_damaged = any(part.start < end and start < part.end for part in suspects)
        is_damaged |= any(damage.start < end and start < damage.end for damage in damaged)
        if is_damaged or end > self.log_end():
            return b""
        try:
            return self._file.read(start, size)
        except FileDiskError:  # the caller sends the reader an error and counts it
            return b""

    def queue_length(self) -> int:
        """Return the number of client messages in the queue."""
        return self._core.state.intake.count + self._core.state.intake.held

    def has_leader(self) -> bool:
        """Return whether a leader is known and this node has seen a round of its term decided."""
        return has_current_leader(self._core.state)

    def status(self) -> dict[str, Any]:
        """Return the response to `{"op":"status"}`."""
        uptime = (self._clock.steady() - self._started) / 1_000_000
        links = self.transport.links()
        healthy, why = self.health()
        return {
            **build_status(self._core.state, {peer: link.connected for peer, link in links.items()}),
            "healthy": healthy,
            "why": why,
            "sent": sum(link.sent for link in links.values()),
            "cluster": self._config.cluster,
            "generation": self._config.generation,
            "version": 1,
            "pid": os.getpid(),
            "uptime_s": round(uptime, 3),
            "refused": {f"{port}: {reason}": count for (port, reason), count in self._refused.items()},
            "dropped_events": self._dropped,
            "faults": self._panel.handle({"op": "faults"}, self._clock.steady())["faults"],
        }

    def status_line(self) -> str:
        """Return `status` encoded for clients. The result is cached until the next step of the core."""
        if not self._status_line:
            self._status_line = ok_line(self.status())
        return self._status_line

    def metrics(self) -> str:
        """Return the node's metrics in the OpenMetrics text format."""
        connected = {peer: link.connected for peer, link in self.transport.links().items()}
        healthy, _ = self.health()
        facts = NodeStats(
            cluster=self._config.cluster,
            is_healthy=healthy,
            uptime=self._clock.steady() - self._started,
            rounds=self._core.state.log.decided - self._decided_at_start,
            clients=self.gateway.connections,
            refused=self._refused,
            connected=connected,
            disks={"journal": self._config.data_dir, "file": self._config.shared_dir},
        )
        return render_metrics(self._core.state, facts)

    @property
    def cluster(self) -> str:
        """The name of the cluster."""
        return self._config.cluster

    def health(self) -> tuple[bool, str]:
        """Return whether a message sent to this node would be written, and the reason if not (invariant 55)."""
        if self._disk_full_reason:
            return False, self._disk_full_reason
        healthy, why = check_health(self._core.state)
        if healthy:
            return True, why
        reasons = [why]
        for peer, problem in self.transport.incompatible_peers.items():
            reasons.append(f"node {peer} {problem}")
        if not self.transport.incompatible_peers and has_lost_quorum(self._core.state, self._core_started_at):
            reasons.append(QUORUM_ADVICE)
        return False, "; ".join(reasons)

    def outage_reason(self) -> str:
        """Return why requests time out if the cause is not a missing majority, else an empty string."""
        problem = explain_timeout(self._core.state)
        return problem.why if problem.code == UNAVAILABLE else ""

    def members(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle `{"op":"members"}` or `{"op":"lead"}`. The leader starts a requested change and responds at once."""
        try:
            change = parse_membership_request(request)
        except ValueError as error:
            return {"ok": False, "error": str(error)}
        state = self._core.state
        if change is not None:
            problem = rejection_reason(state, change)
            if problem:
                return {"ok": False, "error": f"{problem}.", "leader": state.role.leader}
            self.enqueue_input(change)
        return {"ok": True, **describe_members(state)}

    def fault(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle a request to inject, heal or list faults, if the cluster allows faults."""
        answer = self._panel.handle(request, self._clock.steady())
        if answer.get("applied"):
            self._trace("fault", fault=answer["fault"].get("kind"), detail=answer["fault"])
        for rule in answer.get("healed", ()):
            self._trace("heal", fault=rule.get("kind"))
        if answer.get("applied") or answer.get("healed"):
            save_faults(self._faults_path, self._panel.requests(self._clock.steady()), self._clock.steady())
        self._loop.call_soon(self._process_inbox)
        return answer

    def _apply_node_faults(self, faults: NodeFaults) -> None:
        """Apply the faults that affect this node itself: its clock, its disks and its clients."""
        self._clock.set_skew(faults.skew)
        if self._disks is not None:
            self._disks.set_faults(faults.fsync, fails=faults.eio)
        self.gateway.reject_clients(faults.move)

    # --- calls from the executor (`Driver`) ---

    def enqueue_input(self, item: Input) -> None:
        """Append an input to the inbox, and schedule a step of the core."""
        if not self._inbox:
            self._loop.call_soon(self._process_inbox)
        self._inbox.append(item)

    def defer_input(self, item: Input) -> None:
        """Keep an input for the next step of the core, without scheduling one."""
        self._deferred.append(item)

    def start_file_sync(self, index: int) -> None:
        """Fsync the shared file in a thread. Acknowledgements do not wait for it: the journals can rebuild the file."""
        if not self._syncing:
            self._syncing = True
            future = self._loop.run_in_executor(None, self._executor.sync_file, index)
            future.add_done_callback(self._on_file_synced)

    def trace(self, event: dict[str, Any]) -> None:
        """Add the time, the term and a line number to an event, and queue it for the vote log."""
        wall, ticks = self._step_time or (self._clock.wall(), self._clock.steady())
        event.setdefault("term", self._core.state.term)
        self._log_line += 1
        event["line"] = self._log_line
        self._events.append({"ts": round(wall, 6), "mono": ticks, "node": self._config.node, "event": ""} | event)

    # --- the main loop ---

    def _process_inbox(self) -> None:
        """Feed the inbox to the core and execute its output. Repeat with the disk's results until there are none.

        This is the hot path. It tests each condition before making a call, and is not split up, to save function calls.
        """
        self._status_line = ""
        needs_check = self._closed or self._disk_full_reason or self._faults.active
        if needs_check and not self._prepare_step():
            return
        inputs = self._inbox
        self._inbox = []
        now = self._clock.ticks()

        # If an exception escapes, the core may be ahead of the disk, and the node must not send anything more
        # (invariant 24). So it counts as closed until the loop has finished.
        self._closed = True
        while True:
            if self._deferred:
                inputs = self._deferred + inputs
                self._deferred = []
            output = self._core.step(now, inputs)
            if output.trace:  # events get the time of the step, not the time after the fsync
                self._step_time = (self._clock.wall(), self._clock.steady())
            if self._core.state.log.revoked_keys:
                self.transport.revoke_keys(revoked_keys_in_effect(self._core.state))
            try:
                inputs = self._executor.execute(output)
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
        self._closed = False
        self._step_time = None

        if self.transport.dirty:
            self.transport.flush()
        if self.gateway.dirty or self.gateway.pacer.backlog or self.gateway.readers.idle:
            self.gateway.flush()
        if self._events:
            self._write_events()
        deadline = self._core.deadline()
        if self._timer is None or deadline < self._timer_deadline:
            self._set_timer(deadline)

    def _prepare_step(self) -> bool:
        """Return whether the core may be stepped. If so, heal the faults that have expired."""
        if self._closed:
            return False
        if self._disk_full_reason:
            self._reject_inbox()
            return False
        for rule in self._panel.poll(self._clock.steady()):
            self._trace("heal", fault=rule.get("kind"))
        return True

    def _wait_for_disk_space(self, output: Output, error: JournalFull) -> None:
        """Stop stepping the core, and schedule a retry of the output that the journal had no space for.

        The core already has rounds that the journal lacks, so it has to wait, just as for a slow disk (invariant 25).
        """
        # These parts were executed before the error, and must not be repeated.
        output.hard_states.clear()
        output.early.clear()
        output.bulk.clear()
        self._disk_full_reason = f"no room for the journal: {error.reason}"
        self._loop.call_later(DISK_FULL_RETRY_SECONDS, self._retry_output, output)

    def _retry_output(self, output: Output) -> None:
        """Retry the rest of an output. If the disk is still full, answer the clients whose requests have timed out."""
        if self._closed:
            return
        self._closed = True  # stays set if an exception escapes, as in `_process_inbox`
        try:
            self._deferred = self._executor.execute(output) + self._deferred
            self._disk_full_reason = ""
            self._drain_sockets_first()
        except JournalFull as error:
            self._wait_for_disk_space(output, error)
            intake = self._core.state.intake
            now = self._clock.ticks()
            intake.check_timeouts(now)
            expire_reads(self._core.state, now)
            self._executor.send_answers(intake.take_answers(now))
            self.gateway.flush()
        self._closed = False

    def _reject_inbox(self) -> None:
        """Empty the inbox while the disk is full: tell clients to retry, and drop peers' messages like a broken link."""
        inputs = self._inbox
        self._inbox = []
        self._core.state.intake.incoming_bytes = 0
        for item in inputs:
            if isinstance(item, Submitted):
                reason = f"{self._disk_full_reason}; send it again"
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

    def _trace(self, event: str, **fields: Any) -> None:
        self.trace({"event": event, **fields})

    def _write_events(self) -> None:
        """Write the queued events to the vote log. If it is full, drop them and log their count later (invariant 70)."""
        events = self._events
        self._events = []
        unreported = self._dropped - self._dropped_reported
        if unreported:
            self._trace("dropped", count=unreported, last=self._core.state.log.last.index)  # appends to `_events`
        if self._log(votelog.encode(*self._events, *events)):
            self._dropped_reported = self._dropped
        else:
            self._dropped += len(events)
        self._events.clear()


def parse_membership_request(request: dict[str, Any]) -> MembershipRequest | None:
    """Return the change that an admin request asks for, or None if it only lists the members.

    Raises: ValueError with a message for the user.
    """
    add = request.get("add")
    remove = request.get("remove")
    if request["op"] == "lead":
        return HandOver(_parse_node_id(request.get("node"), "node"))
    if add is None:
        if remove is None:
            return None
        return RemoveMember(_parse_node_id(remove, "remove"), _parse_key(request.get("key", "")))
    if not isinstance(add, dict) or remove is not None:
        raise ValueError('add must be an object like {"node":5,"address":"host:port"}, and cannot be combined with remove.')
    node_id = _parse_node_id(add.get("node"), "node")
    address = Address.parse(str(add.get("address")))
    return AddMember(node_id, str(address))


def _parse_key(value: object) -> bytes:
    """Parse the hash of the TLS key to revoke. An empty string means that there is none."""
    if value == "":
        return b""
    if not isinstance(value, str) or len(value) != 2 * KEY_SIZE:
        raise ValueError(f"key is {value!r}. It must be the SHA-256 of a public key, {2 * KEY_SIZE} hexadecimal digits.")
    return bytes.fromhex(value)


def _parse_node_id(value: object, name: str) -> NodeId:
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < MAX_NODES:
        raise ValueError(f"{name} is {value!r}. It must be the number of a node, 0 to {MAX_NODES - 1}.")
    return value
