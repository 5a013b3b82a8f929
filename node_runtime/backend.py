"""Answers the requests that reach a node on its client port and its admin socket.

It only reads the core's state. A request that changes something becomes an input of the core's next step.
"""

import os
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Any, Protocol

from node_runtime.clock import Clock
from node_runtime.core.health import UNAVAILABLE, explain_timeout
from node_runtime.core.intake import Incoming
from node_runtime.core.members import rejection_reason
from node_runtime.core.reads import LOG_END, readable_end
from node_runtime.core.state import CoreState
from node_runtime.core.steps import (
    FILE,
    AddMember,
    ForceTimeout,
    HandOver,
    HoldTimer,
    Input,
    ReadRequested,
    RemoveMember,
    Submitted,
)
from node_runtime.disk.faulty import FaultyDisks
from node_runtime.effects import Executor
from node_runtime.errors import HOLD_ADVICE, HOLD_REASON, QUORUM_ADVICE, FileDiskError
from node_runtime.event_log import EventLog
from node_runtime.metrics import NodeStats, render_metrics
from node_runtime.net.admin import AdminServer
from node_runtime.net.clients.gateway import Gateway
from node_runtime.net.clients.interfaces import Replies
from node_runtime.net.faults.rules import FaultController, LinkFaults, NodeFaults
from node_runtime.net.faults.store import FAULTS_FILE, load_faults, save_faults, take_missed_heals
from node_runtime.net.peers.transport import Transport
from node_runtime.protocol.client_lines import ok_line
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import KEY_SIZE, MAX_NODES, NodeId, RoundMessage
from node_runtime.status import (
    build_status,
    check_health,
    describe_members,
    has_current_leader,
    has_lost_quorum,
)

MembershipRequest = AddMember | RemoveMember | HandOver

_block_of = attrgetter("block")

_SHORTEST_FREEZE = 20_000  # ticks; no command can be given during a shorter one


class RunningNode(Protocol):
    """What the backend needs from the driver."""

    transport: Transport
    executor: Executor
    events: EventLog
    disk_full_reason: str

    def enqueue_input(self, item: Input) -> None:
        """Append an input to the inbox, and schedule a step of the core."""

    def defer_input(self, item: Input) -> None:
        """Keep an input for the next step of the core, without scheduling one."""

    def schedule_step(self) -> None:
        """Schedule a step of the core, after which the queued events are written."""

    def on_refused(self, port: str, reason: str) -> None:
        """Record that a connection or request was refused."""


class Backend:
    """The `GatewayBackend` and the `AdminBackend` of a node, with the two servers that call it."""

    def __init__(
        self,
        config: NodeConfig,
        node: RunningNode,
        state: CoreState,
        clock: Clock,
        faults: LinkFaults,
        disks: FaultyDisks | None,
    ) -> None:
        self._config = config
        self._node = node
        self._state = state
        self._clock = clock
        self._disks = disks
        self.fault_controller = FaultController(
            faults, config.peers, allowed=config.faults_allowed, on_change=self._apply_node_faults
        )
        self._faults_path = f"{config.data_dir}/{FAULTS_FILE}"
        self._faults_checked_at = 0
        self._started = clock.steady()
        self._core_started_at = state.now  # unlike `_started`, this is on the clock that faults can skew
        self._decided_at_start = state.log.decided
        # The driver resets these two before each step.
        self.incoming = Incoming()
        self.cached_status = ""
        # The gateway calls this for every message, and a method would add a call.
        self.can_take = partial(state.intake.has_room, self.incoming)
        self.on_refused = node.on_refused
        self.gateway = Gateway(config, self)
        self.admin = AdminServer(config, self)

    # --- messages and reads ---

    def submit(self, messages: list[RoundMessage], client: Replies) -> None:
        """Queue a client's messages for the core."""
        # The first branch is a shortcut for the most common case.
        size = len(messages[0].block) if len(messages) == 1 else sum(map(len, map(_block_of, messages)))
        self.incoming.size += size
        self._node.enqueue_input(Submitted(messages, client))

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with the session's highest sequence number that is decided and in the file."""
        self._node.enqueue_input(ReadRequested(session, answer))

    def ask_log_end(self, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with a file offset that lies after every message acknowledged so far by any node."""
        self._node.enqueue_input(ReadRequested(LOG_END, answer))

    def log_end(self) -> int:
        """Return the offset up to which this node knows that its file is written."""
        return readable_end(self._state)

    def read_log(self, start: int, size: int) -> bytes:
        """Return `size` bytes of the file, or fewer if they are missing, are damaged, or cannot be read."""
        end = start + size
        damaged = [damage for damage in self._state.damage.values() if damage.part == FILE]
        suspects = self._node.executor.tasks.fetcher.suspect_ranges
        is_damaged = any(part.start < end and start < part.end for part in suspects)
        is_damaged |= any(damage.start < end and start < damage.end for damage in damaged)
        if is_damaged or end > self.log_end():
            return b""
        try:
            return self._node.executor.checked_file.read(start, end)
        except FileDiskError:  # the caller sends the reader an error and counts it
            return b""

    def queue_length(self) -> int:
        """Return the number of client messages in the queue."""
        return self._state.intake.count + self._state.intake.held

    def has_leader(self) -> bool:
        """Return whether a leader is known and this node has seen a round of its term decided."""
        return has_current_leader(self._state)

    def leader_id(self) -> NodeId | None:
        """Return the node that this one considers the leader."""
        return self._state.role.leader

    # --- status ---

    def status(self) -> dict[str, Any]:
        """Return the response to `{"op":"status"}`."""
        uptime = (self._clock.steady() - self._started) / 1_000_000
        links = self._node.transport.links()
        healthy, reason, advice = self._check_health()
        return {
            **build_status(self._state, {peer: link.connected for peer, link in links.items()}),
            "healthy": healthy,
            "why": reason + advice,
            **({"why_without_advice": reason} if advice else {}),
            "sent": sum(link.sent for link in links.values()),
            "cluster": self._config.cluster,
            "generation": self._config.generation,
            "version": 1,
            "pid": os.getpid(),
            "uptime_s": round(uptime, 3),
            "refused": {f"{port}: {reason}": count for (port, reason), count in self._node.events.refused.items()},
            "dropped_events": self._node.events.dropped,
            "faults": self.fault_controller.handle({"op": "faults"}, self._clock.steady())["faults"],
        }

    def status_line(self) -> str:
        """Return `status` encoded for clients. The result is cached until the next step of the core."""
        if not self.cached_status:
            self.cached_status = ok_line({**self.status(), "cluster_id": self.cluster_id})
        return self.cached_status

    def metrics(self) -> str:
        """Return the node's metrics in the OpenMetrics text format."""
        connected = {peer: link.connected for peer, link in self._node.transport.links().items()}
        healthy, _ = self.health()
        facts = NodeStats(
            cluster=self._config.cluster,
            is_healthy=healthy,
            uptime=self._clock.steady() - self._started,
            rounds=self._state.log.decided - self._decided_at_start,
            clients=self.gateway.connections,
            refused=self._node.events.refused,
            connected=connected,
            disks={"journal": self._config.data_dir, "file": self._config.shared_dir},
        )
        return render_metrics(self._state, facts)

    @property
    def cluster(self) -> str:
        """The name of the cluster."""
        return self._config.cluster

    @property
    def cluster_id(self) -> str | None:
        """The identity of the cluster, if the node was given one."""
        return self._config.cluster_id

    def health(self) -> tuple[bool, str]:
        """Return whether a message sent to this node would be written, and the reason if not (invariant 55)."""
        healthy, reason, advice = self._check_health()
        return healthy, reason + advice

    def _check_health(self) -> tuple[bool, str, str]:
        """Return whether this node is healthy, the reason if not, and its advice, which continues the reason's sentence."""
        if self._node.disk_full_reason:
            return False, self._node.disk_full_reason, ""
        healthy, why = check_health(self._state)
        if healthy:
            return True, why, ""
        reasons = [why]
        for peer, problem in self._node.transport.incompatible_peers.items():
            reasons.append(f"node {peer} {problem}")
        advice = ""
        if self._state.election.is_held:
            reasons.append(HOLD_REASON)
            advice = f": {HOLD_ADVICE}"
        elif not self._node.transport.incompatible_peers and has_lost_quorum(self._state, self._core_started_at):
            advice = f"; {QUORUM_ADVICE}"
        return False, "; ".join(reasons), advice

    def outage_reason(self) -> str:
        """Return why requests time out if the cause is not a missing majority, else an empty string."""
        problem = explain_timeout(self._state)
        return problem.why if problem.code == UNAVAILABLE else ""

    # --- changes by the operator ---

    def members(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle `{"op":"members"}` or `{"op":"lead"}`. The leader starts a requested change and responds at once."""
        try:
            change = parse_membership_request(request)
        except ValueError as error:
            return {"ok": False, "error": str(error)}
        state = self._state
        if change is not None:
            problem = rejection_reason(state, change)
            if problem:
                return {"ok": False, "error": f"{problem}.", "leader": state.role.leader}
            self._node.enqueue_input(change)
        return {"ok": True, **describe_members(state)}

    def fault(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle a request to inject, heal or list faults, if the cluster allows faults."""
        answer = self.fault_controller.handle(request, self._clock.steady())
        if answer.get("applied") and request["kind"] == "timeout":
            self._node.enqueue_input(ForceTimeout())
        elif answer.get("applied"):
            self._node.events.add("fault", fault=answer["fault"].get("kind"), detail=answer["fault"])
        for rule in answer.get("healed", ()):
            self._node.events.add("heal", fault=rule["kind"], detail=rule)
        if answer.get("applied") or answer.get("healed"):
            save_faults(self._faults_path, self.fault_controller.requests(self._clock.steady()), self._clock.steady())
        self._node.schedule_step()
        return answer

    def end_faults(self) -> None:
        """Heal the faults that have expired, and those that a command has ended while this process was frozen."""
        if not self.fault_controller.is_active:
            return
        now = self._clock.steady()
        for rule in self.fault_controller.poll(now):
            self._node.events.add("heal", fault=rule["kind"], detail=rule)
        may_have_been_frozen = now - self._faults_checked_at > _SHORTEST_FREEZE
        self._faults_checked_at = now
        if may_have_been_frozen:
            for rule in self.fault_controller.heal_injections(take_missed_heals(self._faults_path), now):
                self._node.events.add("heal", fault=rule["kind"], detail=rule, late=True)

    def restore_faults(self) -> None:
        """Start the faults again that were active when the previous process of this node ended."""
        now = self._clock.steady()
        for rule in self.fault_controller.restore(load_faults(self._faults_path, now), now):
            self._node.events.add("fault", fault=rule["kind"], detail=rule, resumed=True)

    def _apply_node_faults(self, faults: NodeFaults) -> None:
        """Apply the faults that affect this node itself: its clock, its disks, its clients and its election timer."""
        self._clock.set_skew(int(1000 * faults.get("skew", 0)))
        if self._disks is not None:
            self._disks.set_faults(int(1000 * faults.get("fsync", 0)), fails="eio" in faults)
        self.gateway.reject_clients("move" in faults)
        self._node.defer_input(HoldTimer("hold" in faults))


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
