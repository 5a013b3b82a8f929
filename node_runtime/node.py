"""The driver: connects the core with the disk, the sockets and the clock.

Inputs are collected in an inbox. `_pump` feeds the inbox to the core in one step and then carries out the output in
order: make durable, send, write, answer. Results from the disk go back to the core until nothing is left to do. Disk and
network share one loop, so a node that cannot work sends no heartbeats (rule 33).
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
from node_runtime.core.members import expelled, objection
from node_runtime.core.reads import LOG_END, give_up_late, readable_end
from node_runtime.core.steps import (
    FILE,
    AddMember,
    Asked,
    FileFailed,
    HandOver,
    Input,
    LinkBusy,
    LinkChanged,
    Output,
    Received,
    RemoveMember,
    Submitted,
    new_received,
)
from node_runtime.disk.faulty import Disks
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import SharedFile
from node_runtime.effects import Duties
from node_runtime.errors import FileDiskError, JournalFull
from node_runtime.metrics import Facts, metrics_of
from node_runtime.net.admin import Admin
from node_runtime.net.client_port import Replies
from node_runtime.net.faults import FaultPanel, Handicap, LinkFaults
from node_runtime.net.faulty_transport import transport_for
from node_runtime.net.gateway import Gateway
from node_runtime.net.kept_faults import FAULTS, keep, kept
from node_runtime.protocol import votelog
from node_runtime.protocol.client_lines import ok_line
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import KEY_SIZE, MAX_NODES, Member, Message, NodeId, PeerMessage
from node_runtime.status import has_current_leader, health_of, members_of, status_of

Wish = AddMember | RemoveMember | HandOver

PAUSED_TICKS = 100_000
REFUSED_EVERY = 1_000_000
LOOK_S = 1.0  # between two looks whether the journal is still there
ROOM_S = 0.25  # between two attempts to go on with a journal that had no room

_block_of = attrgetter("block")


class Node:
    """One running node; `start` opens its ports, `close` closes them. Gateway, transport and admin socket call it."""

    _log_line = 0  # the number of the last event of this process, so that readers of the vote log notice a missing one

    def __init__(
        self,
        config: NodeConfig,
        core: Core,
        journal: Journal,
        file: SharedFile,
        clock: Clock,
        log: Callable[[bytes], bool],
        disks: Disks | None = None,
    ) -> None:
        """`log` takes lines of the vote log and says whether it had room for them. Faults may disturb `disks`."""
        self._config = config
        self._core = core
        self._journal = journal
        self._file = file
        self._clock = clock
        self._log = log
        self._faults = LinkFaults(config.node, config.peers, config.seed)
        self._panel = FaultPanel(self._faults, config.peers, allowed=config.faults_allowed, disturb=self._disturb)
        self._faults_path = f"{config.data_dir}/{FAULTS}"
        self._disks = disks
        self.transport = transport_for(config, self, self._faults, core.state.seat.journal)
        self.gateway = Gateway(config, self)
        self.admin = Admin(config, self)
        self._inbox: list[Input] = []
        self._held: list[Input] = []
        self._events: list[dict[str, Any]] = []
        self._dropped = self._dropped_told = 0  # events that the vote log had no room for, and how many of them it was told
        self._stamp: tuple[float, int] | None = None
        self._refused: Counter[tuple[str, str]] = Counter()
        self._refused_at: dict[str, int] = {}
        self._syncing = self._closed = False
        self._no_room = ""  # why the journal cannot take more just now; until it can, the core stands still
        self._status_line = ""
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0
        self._started, self._decided_before = self._clock.steady(), core.state.log.decided
        self.can_take = core.state.intake.has_room  # for the gateway
        self.broadcast, self.flush, self.ticks = self.transport.broadcast, self.transport.flush, clock.steady  # for `Duties`
        self._duties = Duties(core, journal, file, self)

    async def start(self) -> None:
        """Open the peer port, the client port and the admin socket.

        Raises: OSError naming the port that cannot be had.
        """
        self._loop = asyncio.get_running_loop()
        state = self._core.state
        self._trace(
            "start",
            version=votelog.VERSION,
            cluster=self._config.cluster,
            nodes=len(state.nodes),
            pid=os.getpid(),
            last=state.log.last.index,
            writer=state.policy.name.lower(),
            decided=state.log.decided,
            synced=state.upto.synced,
            recovering=state.recovering,
            joins=state.seat.is_new,
        )
        now = self._clock.steady()
        for rule in self._panel.restore(kept(self._faults_path, now), now):
            self._trace("fault", fault=rule["kind"], detail=rule)
        self.admin.start()
        self.transport.expel(expelled(state))
        await self.transport.start()
        self.connect(state.log.members)
        await self.gateway.start()
        self._look()
        self._pump()

    def connect(self, members: Iterable[Member]) -> None:
        """Connect to members that are new, and to those that have moved."""
        self._panel.meet([member.seat for member in members])
        self.transport.connect(
            {member.seat: Address.parse(member.address) for member in members if member.address},
            {member.seat: member.journal for member in members},
        )

    async def close(self, reason: str) -> None:
        """Stop the node: fsync the file, which no running node may be left to repair, log the reason and close everything."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        outcome = await self._loop.run_in_executor(None, self._duties.sync_file, 0)
        if isinstance(outcome, FileFailed):
            self._trace("file_error", error=outcome.error, retry_us=0)
        self._trace("stop", reason=reason)
        self._write_events()
        await self.gateway.close()
        self.admin.close()
        await self.transport.close()
        self._file.close()
        self._journal.close()

    # --- what the outside brings (PeerEvents, NodePort, AdminPort) ---

    def on_message(self, sender: NodeId, message: PeerMessage) -> None:
        """A peer's message."""
        if not self._inbox:  # as in `later`, without a call: there are thousands a second
            self._loop.call_soon(self._pump)
        self._inbox.append(new_received((sender, message)))

    def on_link(self, peer: NodeId, up: bool) -> None:
        """The link to a peer came up or went down."""
        self._trace("peer_up", peer=peer) if up else self._trace("peer_down", peer=peer, reason="connection lost")
        self.later(LinkChanged(peer, up, self.transport.level_of(peer)))

    def on_link_busy(self, peer: NodeId, busy: bool) -> None:
        """The link to a peer is too busy for more bulk data, or no longer is."""
        self.later(LinkBusy(peer, busy))

    def on_refused(self, port: str, reason: str) -> None:
        """Input from outside was refused: count it, and log at most one line per second and port."""
        self._refused[port, reason] += 1
        now = self._clock.steady()
        if now - self._refused_at.get(port, -REFUSED_EVERY) >= REFUSED_EVERY:
            self._refused_at[port] = now
            self._trace("refused", port=port, reason=reason, count=self._refused.total())
            self._loop.call_soon(self._pump)

    def submit(self, messages: list[Message], client: Replies) -> None:
        """Messages of a client of this node."""
        size = len(messages[0].block) if len(messages) == 1 else sum(map(len, map(_block_of, messages)))
        self._core.state.intake.coming += size
        self.later(Submitted(messages, client))

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with the highest number of the session that is decided and in the file."""
        self.later(Asked(session, answer))

    def ask_log_end(self, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with an offset behind everything that any node has acknowledged so far."""
        self.later(Asked(LOG_END, answer))

    def log_end(self) -> int:
        """Return the offset up to which this node knows that its file is written."""
        return readable_end(self._core.state)

    def read_log(self, start: int, size: int) -> bytes:
        """Return `size` bytes of the file, or fewer if they are missing, known to be damaged, or cannot be read."""
        end = start + size
        damaged = [damage for damage in self._core.state.damage.values() if damage.part == FILE]
        suspects = self._duties.chores.fetcher.suspects
        is_damaged = any(part.start < end and start < part.end for part in suspects)
        is_damaged |= any(damage.start < end and start < damage.end for damage in damaged)
        if is_damaged or end > self.log_end():
            return b""
        try:
            return self._file.read(start, size)
        except FileDiskError:  # the reader is told, and its refusal is counted
            return b""

    def waiting(self) -> int:
        """How many messages of clients are in the queue."""
        return self._core.state.intake.count + self._core.state.intake.held

    def has_leader(self) -> bool:
        """Whether a leader is known and has decided a round of its term here."""
        return has_current_leader(self._core.state)

    def status(self) -> dict[str, Any]:
        """The node's state, for people and programs."""
        uptime, links = (self._clock.steady() - self._started) / 1_000_000, self.transport.links()
        return {
            **status_of(self._core.state, {peer: link.connected for peer, link in links.items()}),
            **dict(zip(("healthy", "why"), self.health(), strict=True)),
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
        """`status` for clients: made once between two steps of the core, however many ask."""
        self._status_line = self._status_line or ok_line(self.status())
        return self._status_line

    def metrics(self) -> str:
        """What a monitoring tool wants to know, in the text format of OpenMetrics."""
        connected = {peer: link.connected for peer, link in self.transport.links().items()}
        facts = Facts(
            self._config.cluster,
            self.health()[0],
            self._clock.steady() - self._started,
            self._core.state.log.decided - self._decided_before,
            self.gateway.connections,
            self._refused,
            connected,
            {"journal": self._config.data_dir, "file": self._config.shared_dir},
        )
        return metrics_of(self._core.state, facts)

    @property
    def cluster(self) -> str:
        """The name of the cluster."""
        return self._config.cluster

    def health(self) -> tuple[bool, str]:
        """Whether a message sent to this node would be written (rule 55), and why not."""
        if self._no_room:
            return False, self._no_room
        healthy, why = health_of(self._core.state)
        if not healthy:
            why = "; ".join([why, *[f"node {peer} {problem}" for peer, problem in self.transport.unspoken.items()]])
        return healthy, why

    def outage(self) -> str:
        """Why requests time out although a majority may be there; or empty."""
        problem = explain_timeout(self._core.state)
        return problem.why if problem.code == UNAVAILABLE else ""

    def members(self, request: dict[str, Any]) -> dict[str, Any]:
        """Carry out `{"op":"members"}`, with `add` or `remove`, or `{"op":"lead"}`; a leader begins it and answers at once."""
        try:
            wish = read_wish(request)
        except ValueError as error:
            return {"ok": False, "error": str(error)}
        state = self._core.state
        problem = "" if wish is None else objection(state, wish)
        if problem:
            return {"ok": False, "error": f"{problem}.", "leader": state.role.leader}
        if wish is not None:
            self.later(wish)
        return {"ok": True, **members_of(state)}

    def fault(self, request: dict[str, Any]) -> dict[str, Any]:
        """Carry out a fault request if the cluster allows faults."""
        answer = self._panel.handle(request, self._clock.steady())
        if answer.get("applied"):
            self._trace("fault", fault=answer["fault"].get("kind"), detail=answer["fault"])
        for rule in answer.get("healed", ()):
            self._trace("heal", fault=rule.get("kind"))
        if answer.get("applied") or answer.get("healed"):
            keep(self._faults_path, self._panel.requests(self._clock.steady()), self._clock.steady())
        self._loop.call_soon(self._pump)
        return answer

    def _disturb(self, handicap: Handicap) -> None:
        self._clock.skew(handicap.skew)
        if self._disks is not None:
            self._disks.disturb(handicap.fsync, fails=handicap.eio)
        self.gateway.turn_away(handicap.move)

    # --- what the duties need (Outside) ---

    def later(self, item: Input) -> None:
        """Feed this to the core after everything else that has arrived."""
        if not self._inbox:
            self._loop.call_soon(self._pump)
        self._inbox.append(item)

    def with_next(self, item: Input) -> None:
        """Feed this to the core with the next step."""
        self._held.append(item)

    def sync(self, index: int) -> None:
        """fsync the shared file in a thread: acks do not wait for it, as the journals can rebuild the file."""
        if not self._syncing:
            self._syncing = True
            self._loop.run_in_executor(None, self._duties.sync_file, index).add_done_callback(self._synced)

    def trace(self, event: dict[str, Any]) -> None:
        """One event for the vote log."""
        wall, ticks = self._stamp or (self._clock.wall(), self._clock.steady())
        event.setdefault("term", self._core.state.term)
        self._log_line += 1
        event["line"] = self._log_line
        self._events.append({"ts": round(wall, 6), "mono": ticks, "node": self._config.node, "event": ""} | event)

    # --- the pump ---

    def _pump(self) -> None:
        """Step the core with all inputs, carry out its output, feed back the disk's results, until nothing is left to do."""
        self._status_line = ""
        if (self._closed or self._no_room or self._faults.active) and not self._may_go_on():
            return
        inputs, self._inbox = self._inbox, []
        now = self._clock.ticks()
        self._closed = True  # after an error, nothing may be said any more that the disk does not hold (rule 24)
        while True:
            if self._held:
                inputs, self._held = self._held + inputs, []
            out = self._core.step(now, inputs)
            if out.trace:  # these events happened now, not when the disk is done
                self._stamp = (self._clock.wall(), self._clock.steady())
            if self._core.state.log.expelled:
                self.transport.expel(expelled(self._core.state))
            try:
                inputs = self._duties.obey(out)
            except JournalFull as error:
                self._wait_for_room(out, error)
                break
            if not inputs:
                break
            before, now = now, self._clock.ticks()
            if now - before > PAUSED_TICKS:
                self._held += inputs
                self._hear_first()
                break
        self._closed, self._stamp = False, None
        if self.transport.dirty:
            self.transport.flush()
        if self.gateway.dirty or self.gateway.pacer.backlog or self.gateway.readers.idle:
            self.gateway.flush()
        if self._events:
            self._write_events()
        deadline = self._core.deadline()
        if self._timer is None or deadline < self._timer_at:
            self._arm(deadline)

    def _may_go_on(self) -> bool:
        """Whether the core may be stepped. Faults whose time is over end first."""
        if self._closed:
            return False
        if self._no_room:
            self._turn_away()
            return False
        for rule in self._panel.poll(self._clock.steady()):
            self._trace("heal", fault=rule.get("kind"))
        return True

    def _wait_for_room(self, out: Output, error: JournalFull) -> None:
        """The core stands still, as on a disk that takes its time: it has taken in what the journal has not (rule 25)."""
        for done in (out.state, out.early, out.bulk):
            done.clear()
        self._no_room = f"no room for the journal: {error.fact}"
        self._loop.call_later(ROOM_S, self._go_on, out)

    def _go_on(self, out: Output) -> None:
        """Try again to carry out what is owed; meanwhile clients are answered in time."""
        if self._closed:
            return
        self._closed = True  # as in `_pump`
        try:
            self._held = self._duties.obey(out) + self._held
            self._no_room = ""
            self._hear_first()
        except JournalFull as error:
            self._wait_for_room(out, error)
            intake, now = self._core.state.intake, self._clock.ticks()
            intake.tend(now)
            give_up_late(self._core.state, now)
            self._duties.answer_all(intake.take_answers(now))
            self.gateway.flush()
        self._closed = False

    def _turn_away(self) -> None:
        """Without room in the journal, clients have to try again, and what peers say is lost, as on a link that fails."""
        inputs, self._inbox = self._inbox, []
        self._core.state.intake.coming = 0
        for item in inputs:
            if isinstance(item, Submitted):
                for message in item.messages:
                    item.client.failed(message.session, message.seq, "no_quorum", f"{self._no_room}; send it again", True)
            elif isinstance(item, Asked):
                item.client(None)
            elif not isinstance(item, Received):
                self._held.append(item)
        self.gateway.flush()

    def _look(self) -> None:
        """A node whose journal was removed must not go on, even if it has nothing to write."""
        if not self._closed:
            self._journal.check_in_place()
            self._loop.call_later(LOOK_S, self._look)

    def _synced(self, done: asyncio.Future[Input]) -> None:
        self._syncing = False
        if not self._closed:
            self.later(done.result())

    def _arm(self, deadline: int) -> None:
        """Set the one timer. It is left alone where something is due later than it: firing too early does no harm."""
        if self._timer is not None:
            self._timer.cancel()
        delay = max(0, deadline - self._clock.ticks()) / 1_000_000
        self._timer_at = deadline
        self._timer = self._loop.call_later(delay, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        if self._clock.ticks() - self._timer_at > PAUSED_TICKS:
            self._hear_first()
        else:
            self._pump()

    def _hear_first(self) -> None:
        """After a pause, or a long wait for the disk: step when what has arrived meanwhile is in the inbox (rule 49)."""
        self._loop.call_later(0.001, self._loop.call_soon, self._pump)

    def _trace(self, event: str, **fields: Any) -> None:
        self.trace({"event": event, **fields})

    def _write_events(self) -> None:
        """Write the new events to the vote log; it drops events when it is full, and notes later how many (rule 70)."""
        events, self._events = self._events, []
        untold = self._dropped - self._dropped_told
        if untold:
            self._trace("dropped", count=untold, last=self._core.state.log.last.index)
        if self._log(votelog.encode(*self._events, *events)):
            self._dropped_told = self._dropped
        else:
            self._dropped += len(events)
        self._events.clear()


def read_wish(request: dict[str, Any]) -> Wish | None:
    """What a request of the operator wants changed, None where it only asks.

    Raises: ValueError, which says what is wrong.
    """
    add, remove = request.get("add"), request.get("remove")
    if request["op"] == "lead":
        return HandOver(_seat(request.get("node"), "node"))
    if add is None:
        return None if remove is None else RemoveMember(_seat(remove, "remove"), _key(request.get("key", "")))
    if not isinstance(add, dict) or remove is not None:
        raise ValueError('add is an object like {"node":5,"address":"host:port"}, and not together with remove.')
    return AddMember(_seat(add.get("node"), "node"), str(Address.parse(str(add.get("address")))))


def _key(value: object) -> bytes:
    """The key that is to be expelled, if any."""
    if value == "":
        return b""
    if not isinstance(value, str) or len(value) != 2 * KEY_SIZE:
        raise ValueError(f"key is {value!r}. It must be the SHA-256 of a public key, {2 * KEY_SIZE} hexadecimal digits.")
    return bytes.fromhex(value)


def _seat(value: object, name: str) -> NodeId:
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < MAX_NODES:
        raise ValueError(f"{name} is {value!r}. It must be the number of a node, 0 to {MAX_NODES - 1}.")
    return value
