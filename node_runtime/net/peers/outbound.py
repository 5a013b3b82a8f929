"""The link to one peer: the two connections that this node opens to it, keeps open, and writes to.

Bulk data (rounds, clients' messages) has its own connection, so that votes, heartbeats and grants never queue behind it in this
node, in the kernel or in the peer (invariant 63).

A member is dialed until it answers. Any other node, such as one that joins or was removed, is dialed only when there is
something to send to it, or when it has connected to this node.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, cast

from node_runtime.clock import steady_ticks
from node_runtime.errors import PeerProtocolError
from node_runtime.net.peers.inbound import CertificateChecker, EventReporter, configure_socket
from node_runtime.net.peers.local_addresses import LocalAddresses
from node_runtime.net.resolver import resolve
from node_runtime.net.tls_transport import TlsTransport
from node_runtime.platform import find_tcp_option
from node_runtime.protocol.budget import LINK
from node_runtime.protocol.codec import encode_hello, read_hello_answer
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import ANY_JOURNAL, NodeId

MAX_QUEUE = LINK  # bytes queued for one connection
MAX_UNSENT_IN_KERNEL = 128 * 1024  # bulk data that the kernel buffers beyond what is in flight: 100 ms at 10 Mbit/s
STALLED_SWEEPS = 3  # a connection with queued data is closed after this many sweeps without progress
DIAL_SECONDS = 3.0
MIN_BACKOFF_SECONDS = 0.05
MAX_BACKOFF_SECONDS = 1.0
# The name of a peer that has not started cannot be resolved, and many failing lookups overload the resolver. So a node looks
# up at most LOOKUPS_PER_PAUSE such peers at a time, and each lookup is followed by a pause that grows with the cluster.
LOOKUP_PAUSE_SECONDS = 0.1  # for each peer
LOOKUPS_PER_PAUSE = 8
STABLE_TICKS = 1_000_000  # a link that lasted this long resets the backoff
# A connection from the peer ends the backoff only once in this time. Otherwise, two nodes that refuse each other, such as those
# of incompatible versions, would make each other dial without a pause.
HURRY_INTERVAL_TICKS = 1_000_000

MemberTest = Callable[[NodeId], bool]  # returns whether a node is in the current list of members


@dataclass(frozen=True, slots=True)
class LinkContext:
    """What all links of a node share."""

    tag: bytes
    me: NodeId
    reporter: EventReporter
    certificates: CertificateChecker
    tls: ssl.SSLContext | None
    dirty: list[OutboundConnection]  # connections that wait for the next flush
    peers: set[NodeId]  # all other nodes that this one knows of
    is_member: MemberTest
    local_addresses: LocalAddresses | None  # on the local engine, these addresses replace the `addresses` of each link
    lookup_slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(LOOKUPS_PER_PAUSE))


class PeerLink:
    """The link to one peer. It is up while both of its connections are open, and always comes up with empty queues."""

    def __init__(self, context: LinkContext, peer: NodeId, address: Address) -> None:
        self.context = context
        self.peer = peer
        self.hello = encode_hello(context.tag, context.me)
        self._expected_journal = ANY_JOURNAL  # the journal id that the member list has for this peer
        self._connected_journal = ANY_JOURNAL  # the journal id of the node that answered
        self.sent = 0  # frames
        self.dropped = 0  # frames
        self.dials = 0
        self.error = "not connected yet"
        self.addresses: tuple[Address, ...] = (address,)
        self.connections: tuple[OutboundConnection, OutboundConnection] | None = None  # (control messages, bulk data)
        self._busy = False  # as last reported to the driver
        self.is_needed = False  # since the last dial, there was a reason to reach the peer even if it is no member
        self._peer_started = asyncio.Event()
        self._unanswered_dial: asyncio.Timeout | None = None  # interrupts the pause, or a dial that has no connection yet
        self._skips_pause = False
        self._next_hurry_at = 0  # the ticks from which a connection of the peer may end the backoff again

    @property
    def is_up(self) -> bool:
        """Whether both connections are up."""
        return self.connections is not None

    @property
    def level(self) -> int:
        """The highest level of the log that the peer can follow; 0 while the link is down."""
        return 0 if self.connections is None else self.connections[0].level

    def report_congestion(self) -> None:
        """Tell the driver when the link becomes too busy for more bulk data, and when it no longer is."""
        is_busy = self.connections is not None and self.connections[1].is_congested()
        if is_busy != self._busy:
            self._busy = is_busy
            self.context.reporter.busy_changed(self.peer, is_busy)

    def queued_bytes(self) -> int:
        """Return the number of bytes that the kernel has not accepted yet."""
        return sum(connection.queued_bytes() for connection in self.connections or ())

    def sweep(self) -> None:
        """Close the link if it has queued data but makes no progress."""
        if any(connection.is_stalled() for connection in self.connections or ()):
            self._take_down("the peer does not read", is_lost=True)

    def close(self) -> None:
        """Close both connections once the written data is sent."""
        for connection in self.connections or ():
            connection.close()

    async def maintain(self) -> None:
        """Keep the link up until cancelled: reconnect whenever it goes down, with exponential backoff."""
        if self.context.local_addresses is None:
            await self._wait_for_peer_to_start()
        pause = 0.0
        while True:
            connections = await self._dial_after(pause)
            pause = min(max(2 * pause, MIN_BACKOFF_SECONDS), MAX_BACKOFF_SECONDS)
            if connections is None:
                continue
            began = steady_ticks()
            await self._bring_up(connections)
            if steady_ticks() - began >= STABLE_TICKS:
                pause = MIN_BACKOFF_SECONDS

    def note_peer_connected(self) -> None:
        """Take note that the peer has connected to this node. It runs, so dial it now, unless the link is up."""
        self.is_needed = True
        self._peer_started.set()
        now = steady_ticks()
        if self.is_up or now < self._next_hurry_at:
            return
        self._next_hurry_at = now + HURRY_INTERVAL_TICKS
        self._skips_pause = True
        if self._unanswered_dial is not None and not self._unanswered_dial.expired():
            self._unanswered_dial.reschedule(asyncio.get_running_loop().time())

    def _should_dial(self) -> bool:
        return self.is_needed or self.context.is_member(self.peer)

    async def _dial_after(self, pause: float) -> tuple[OutboundConnection, OutboundConnection] | None:
        """Pause, and then dial the peer if there is a reason to. Return the connections, or None if there are none.

        `note_peer_connected` interrupts the pause, and also a dial that has reached nobody yet. Such a dial may wait for
        seconds for a name or an address that a restarted container no longer has. The first dial, which has no pause, is
        not interrupted: when a cluster starts, all nodes dial each other at once, and would repeat thousands of lookups.
        """
        attempt = asyncio.timeout(None)
        self._unanswered_dial = attempt if pause else None
        try:
            async with attempt:
                if not self._skips_pause:
                    await asyncio.sleep(pause)
                self._skips_pause = False
                if not self._should_dial():
                    return None
                self.is_needed = False
                self.dials += 1
                return await self._dial()
        except TimeoutError:
            self._skips_pause = True
            return None
        finally:
            self._unanswered_dial = None

    async def _wait_for_peer_to_start(self) -> None:
        """Wait until the peer has connected to this node, or until its name can be resolved.

        A container has a name only while it runs. If 64 nodes kept looking up all those that have not started, Docker's name
        server would use the processors that these need to start. Lookups can be rare, because a node dials when it starts.
        """
        lookups = asyncio.create_task(self._look_up_until_found())
        lookups.add_done_callback(lambda _: self._peer_started.set())
        try:
            await self._peer_started.wait()
        finally:
            lookups.cancel()

    async def _look_up_until_found(self) -> None:
        while True:
            if not self._should_dial():
                await asyncio.sleep(MAX_BACKOFF_SECONDS)
                continue
            async with self.context.lookup_slots:
                for address in self.addresses:
                    try:
                        await resolve(address.host, address.port)
                        return
                    except (OSError, UnicodeError) as error:
                        self.dials += 1
                        self._record_error(error)
                self.is_needed = False
                await asyncio.sleep(max(MAX_BACKOFF_SECONDS, LOOKUP_PAUSE_SECONDS * len(self.context.peers)))

    def on_connection_lost(self, connection: OutboundConnection, error: str) -> None:
        """Take the link down if the connection that has closed is one of its current two."""
        if self.connections is not None and connection in self.connections:
            self._take_down(error, is_lost=True)

    def report_refusal(self, problem: str) -> None:
        """Report that the other side does not behave like a peer, or does not accept this node as one."""
        self.context.reporter.refused(f"node {self.peer}: {problem}")

    def recheck_certificates(self) -> None:
        """Close the link if the peer's certificate has been revoked."""
        try:
            for connection in self.connections or ():
                connection.check_certificate()
        except PeerProtocolError as error:
            self.report_refusal(str(error))
            self._take_down(str(error), is_lost=False)

    def expect_journal(self, journal: bytes) -> None:
        """Accept only the node with this journal id as the peer, and disconnect from one that it replaced (invariant 88)."""
        self._expected_journal = journal
        if self.connections is not None and self._is_replaced(self._connected_journal):
            self._take_down("a list of members names another journal for it", is_lost=False)

    def _is_replaced(self, journal: bytes) -> bool:
        return self._expected_journal not in (ANY_JOURNAL, journal)

    def _list_addresses(self) -> tuple[Address, ...]:
        """Return where to look for the peer. On the local engine, any other port may be a copied project's (invariant 122)."""
        local = self.context.local_addresses
        if local is None:
            return self.addresses
        address = local.find_address(self.peer)
        if address is None:
            self.error = "the project has no such node now"
            return ()
        return (address,)

    def _record_error(self, error: Exception) -> None:
        """Keep the text of an error. The error itself would hold the failed connections in a cycle (invariant 121)."""
        self.error = f"{type(error).__name__}: {error}"

    async def _dial(self) -> tuple[OutboundConnection, OutboundConnection] | None:
        """Connect to the node that currently has the peer's id. Its address may differ from that of the node it replaced.

        Return None if the peer is at none of its addresses.
        """
        for address in self._list_addresses():
            pair = await self._dial_at(address)
            if pair is None:
                continue
            if not self._is_replaced(pair[0].journal):
                self._connected_journal = pair[0].journal
                return pair
            # The peer may be the node that was replaced, or a successor of which this node has not heard yet.
            problem = f"the node at {address} has another journal than the list of members names"
            _abort_all(pair)
            self._record_error(ConnectionRefusedError(problem))
            self.report_refusal(problem)
        return None

    async def _dial_at(self, address: Address) -> tuple[OutboundConnection, OutboundConnection] | None:
        try:
            hosts = await resolve(address.host, address.port)
        except (OSError, UnicodeError) as error:
            self._record_error(error)
            return None
        for host in hosts:
            pair: list[OutboundConnection] = []
            try:
                async with asyncio.timeout(DIAL_SECONDS):
                    for bulk in (False, True):
                        pair.append(await self._connect(host, address.port, bulk=bulk))
                    problems = [await connection.answer for connection in pair]
                if not any(problems) and all(connection.is_open for connection in pair):
                    return pair[0], pair[1]
                self._record_error(ConnectionRefusedError(problems[0] or problems[1] or "connection closed by the peer"))
            except OSError as error:
                self._record_error(error)
            except asyncio.CancelledError:
                _abort_all(pair)
                raise
            _abort_all(pair)
        return None

    def _new_connection(self, *, bulk: bool) -> OutboundConnection:
        return OutboundConnection(self, bulk=bulk)

    async def _connect(self, host: str, port: int, *, bulk: bool) -> OutboundConnection:
        connection = self._new_connection(bulk=bulk)
        protocol: asyncio.BaseProtocol = connection
        if self.context.tls is not None:
            protocol = TlsTransport(connection, self.context.tls, connection.refuse, is_server=False)
        try:
            await asyncio.get_running_loop().create_connection(lambda: protocol, host, port)
        except asyncio.CancelledError:
            protocol.connection_lost(None)  # uvloop closes the socket without this call. asyncio repeats it, which is harmless
            raise
        self._unanswered_dial = None
        return connection

    def _bring_up(self, connections: tuple[OutboundConnection, OutboundConnection]) -> asyncio.Future[None]:
        """Bring the link up with these connections. Return a future that completes when the link goes down."""
        self.connections = connections
        self._went_down = asyncio.get_running_loop().create_future()
        self.error = ""
        self._skips_pause = False
        self.context.reporter.link_changed(self.peer, True)
        return self._went_down

    def _take_down(self, error: str, *, is_lost: bool) -> None:
        """Take the link down, and drop the queues of both connections. Unless the peer `is_lost`, it was still answering."""
        connections = self.connections or ()
        self.connections = None
        self.is_needed = False
        self.error = error
        _abort_all(connections)
        self._busy = False
        self.context.reporter.link_changed(self.peer, False, "" if is_lost else error)
        if not self._went_down.done():
            self._went_down.set_result(None)


class OutboundConnection(asyncio.Protocol):
    """A connection that this node opened, with its queue of frames.

    The peer sends nothing on it but the reply to the hello. The future `answer` then gets the reason for a refusal, or "" if
    the peer accepted.
    """

    def __init__(self, link: PeerLink, *, bulk: bool) -> None:
        self.answer: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.journal = ANY_JOURNAL  # of the node that answered
        self.level = 0
        self._is_paused = False  # the kernel's buffer is full
        self._link = link
        self._bulk = bulk
        self._transport: asyncio.WriteTransport | None = None
        self._queue: list[bytes] = []
        self._queue_bytes = 0  # bytes in _queue
        self._written = 0  # bytes ever given to the event loop
        self._drained_at_sweep = 0  # bytes that the kernel had accepted at the last sweep
        self._written_at_sweep = 0  # `_written` at the last sweep
        self._stalled_sweeps = 0  # consecutive sweeps without progress
        self._answer_bytes = b""

    # --- called by the link ---

    @property
    def is_open(self) -> bool:
        """Whether the connection is open."""
        return self._transport is not None

    def is_congested(self) -> bool:
        """Return whether further data would have to wait in a buffer."""
        return self._is_paused

    def put(self, data: bytes) -> None:
        """Queue a frame, or drop it if the queue is full. An empty queue accepts a frame of any size."""
        if self._is_paused or self._queue_bytes + len(data) > MAX_QUEUE:
            waiting = self._queue_bytes + self._buffered_bytes()
            if waiting and waiting + len(data) > MAX_QUEUE:
                self._link.dropped += 1
                return
        if not self._queue:
            self._link.context.dirty.append(self)
        self._queue.append(data)
        self._queue_bytes += len(data)

    def flush(self) -> None:
        """Send the queued frames in one write."""
        if self._transport is None or not self._queue:
            return
        queue = self._queue
        self._queue = []
        self._written += self._queue_bytes
        self._queue_bytes = 0
        self._link.sent += len(queue)
        self._transport.write(queue[0] if len(queue) == 1 else b"".join(queue))

    def queued_bytes(self) -> int:
        """Return the number of bytes that the kernel has not accepted yet."""
        return self._queue_bytes + self._buffered_bytes()

    def is_stalled(self) -> bool:
        """Return whether data has waited for several sweeps without progress. Call it once per sweep.

        On an idle connection it sends a hello as a keepalive.
        """
        if self._transport is None:
            return False
        if self._written == self._written_at_sweep:
            self._transport.write(self._link.hello)
            self._written += len(self._link.hello)
        waiting = self._buffered_bytes()
        drained = self._written - waiting
        if waiting and drained <= self._drained_at_sweep:  # it can decrease, because TLS adds bytes to the buffer
            self._stalled_sweeps += 1
        else:
            self._stalled_sweeps = 0
        self._drained_at_sweep = drained
        self._written_at_sweep = self._written
        return self._stalled_sweeps >= STALLED_SWEEPS

    def close(self) -> None:
        """Close the connection once the written data is sent."""
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately, and drop the queued frames."""
        self._link.dropped += len(self._queue)
        self._queue = []
        self._queue_bytes = 0
        transport = self._transport
        self._transport = None
        if transport is not None:
            transport.abort()

    # --- called by the event loop ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport = cast(asyncio.Transport, transport)  # uvloop's transport has the same methods but another base class
        self._transport = self._wrap(transport)
        configure_socket(transport, len(self._link.context.peers))
        if self._bulk:
            transport.set_write_buffer_limits(high=0)  # anything the kernel does not take at once counts as backpressure
            sock: Any = transport.get_extra_info("socket")
            if (option := find_tcp_option("TCP_NOTSENT_LOWAT")) is not None:
                with contextlib.suppress(OSError):  # some systems refuse this after the other side has reset the connection
                    sock.setsockopt(socket.IPPROTO_TCP, option, MAX_UNSENT_IN_KERNEL)
        self._transport.write(self._link.hello)

    def pause_writing(self) -> None:
        self._is_paused = True
        self._link.report_congestion()

    def resume_writing(self) -> None:
        self._is_paused = False
        self._link.report_congestion()

    def data_received(self, data: bytes) -> None:
        if self.answer.done():
            self.refuse("wrote to a connection that it should only read")
            return
        self._answer_bytes += data
        try:
            answer = read_hello_answer(self._answer_bytes, self._link.context.tag)
            if answer is None:
                return
            if answer.problem:
                raise PeerProtocolError(f"refused this node: {answer.problem}")
            if answer.node != self._link.peer:
                raise PeerProtocolError(f"is at another address: node {answer.node} answers there")
            self.check_certificate()
            self.journal = answer.journal
            self.level = answer.level
        except PeerProtocolError as error:
            self.refuse(str(error))
            return
        self.answer.set_result("")

    def check_certificate(self) -> None:
        """Check the other side's certificate.

        Raises: PeerProtocolError.
        """
        if self._transport is not None:
            self._link.context.certificates.check(self._transport, self._link.peer)

    def refuse(self, problem: str) -> None:
        """Report an invalid reply or certificate, and close the connection."""
        self._link.report_refusal(problem)
        self._fail(problem)

    def eof_received(self) -> None:
        self._fail("connection closed by the peer")

    def connection_lost(self, exc: Exception | None) -> None:
        self._fail(f"{type(exc).__name__}: {exc}" if exc else "connection closed by the peer")

    def _wrap(self, transport: asyncio.WriteTransport) -> asyncio.WriteTransport:
        """Return the transport to write to. Fault injection overrides this to limit the rate."""
        return transport

    def _buffered_bytes(self) -> int:
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def _fail(self, error: str) -> None:
        if not self.answer.done():
            self.answer.set_result(error)
        self._link.on_connection_lost(self, error)
        self.abort()


def _abort_all(connections: Iterable[OutboundConnection]) -> None:
    for connection in connections:
        connection.abort()
