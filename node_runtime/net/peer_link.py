"""The link to one peer: the two connections that this node opens to it, keeps open, and writes to.

Bulk data (rounds, clients' messages) has a connection of its own, so that votes, heartbeats and grants never wait behind it,
neither in a buffer of this node, nor in one of the kernel, nor in the peer (rule 63).
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, cast

from node_runtime.clock import steady_ticks
from node_runtime.errors import PeerProtocolError
from node_runtime.net.names import resolve
from node_runtime.net.peers import Passes, Reports, tune
from node_runtime.net.secured import Secured
from node_runtime.protocol.budget import LINK
from node_runtime.protocol.codec import encode_early_hello, encode_hello, read_answer, to_early
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import ANY_JOURNAL, NodeId

MAX_QUEUE = LINK  # bytes queued for one connection
UNSENT_IN_KERNEL = 128 * 1024  # bulk data that the kernel buffers beyond what is in flight: 100 ms at 10 Mbit/s
STALLED_SWEEPS = 3  # a connection with queued data that has pair no progress for so long is closed
DIAL_SECONDS = 3.0
BACKOFF_SECONDS = (0.05, 1.0)
SETTLED_TICKS = 1_000_000  # reconnect at once if the last connection lasted this long


@dataclass(frozen=True, slots=True)
class LinkContext:
    """What all links of a node share."""

    tag: bytes
    me: NodeId
    reports: Reports
    passes: Passes
    tls: ssl.SSLContext | None
    dirty: list[Outbound]  # connections that wait for the next flush
    early: set[NodeId]  # peers whose last hello was in the early version of the protocol


class PeerLink:
    """The link to one peer: up while both connections are. A new link starts with empty queues."""

    def __init__(self, context: LinkContext, peer: NodeId, address: Address) -> None:
        self.context = context
        self.peer = peer
        self.hello = encode_hello(context.tag, context.me)
        self.is_early = False  # the peer has the early version of the protocol
        self._journal = self._answering = ANY_JOURNAL  # the one that the members list for this seat, and the one that answered
        self.sent = self.dropped = self.dials = 0
        self.error = "not connected yet"
        self.addresses: tuple[Address, ...] = (address,)
        self.connections: tuple[Outbound, Outbound] | None = None  # the second one for bulk data
        self._busy = False  # as last reported to the driver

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
            self.context.reports.busy(self.peer, is_busy)

    def queued(self) -> int:
        """Bytes that the kernel has not taken yet."""
        return sum(connection.queued() for connection in self.connections or ())

    def sweep(self) -> None:
        """Close the link if it has queued data but makes no progress, or if the peer has been updated."""
        if self.connections is not None and self.is_early != (self.peer in self.context.early):
            self._down("the peer speaks another version now")
        if any(connection.is_stalled() for connection in self.connections or ()):
            self._down("the peer does not read")

    def hang_up(self) -> None:
        """Close both connections once the written data is sent."""
        for connection in self.connections or ():
            connection.close()

    async def keep(self) -> None:
        """Reconnect whenever the link is down, less and less often while connections do not last."""
        least, most = BACKOFF_SECONDS
        wait = least
        while True:
            self.dials += 1
            try:
                connections = await self._dial()
            except (OSError, UnicodeError) as error:
                self.error = f"{type(error).__name__}: {error}"
            else:
                began = steady_ticks()
                await self._up(connections)
                if steady_ticks() - began >= SETTLED_TICKS:
                    wait = least
            await asyncio.sleep(wait)
            wait = min(wait * 2, most)

    def lost(self, connection: Outbound, error: str) -> None:
        """A connection has ended."""
        if self.connections is not None and connection in self.connections:
            self._down(error)

    def refuse(self, problem: str) -> None:
        """The other side does not behave like a peer, or does not take this node for one."""
        self.context.reports.refused(f"node {self.peer}: {problem}")

    def recheck(self) -> None:
        """Close the link if the other side has been expelled."""
        try:
            for connection in self.connections or ():
                connection.check()
        except PeerProtocolError as error:
            self.refuse(str(error))
            self._down(str(error))

    def expect(self, journal: bytes) -> None:
        """The node with this journal has the seat now: leave any other one (rule 88)."""
        self._journal = journal
        if self.connections is not None and self._is_former(self._answering):
            self._down("another node has its seat now")

    def _is_former(self, journal: bytes) -> bool:
        return ANY_JOURNAL not in (journal, self._journal) and journal != self._journal

    async def _dial(self) -> tuple[Outbound, Outbound]:
        """Connect to the node that has the seat now, which may have another address than the one before.

        An older version does not say whose journal answers: it is taken only if no other address has a better answer.
        """
        error: OSError | UnicodeError = OSError("no address")
        best: tuple[Outbound, Outbound] | None = None
        self.is_early = self.peer in self.context.early
        self.hello = (encode_early_hello if self.is_early else encode_hello)(self.context.tag, self.context.me)
        for address in self.addresses:
            try:
                pair = await self._dial_at(address)
            except (OSError, UnicodeError) as failure:
                error = failure
                continue
            journal = pair[0].journal
            if self._is_former(journal):
                _abort_all(pair)
                error = ConnectionRefusedError(f"a former node {self.peer} still runs at {address}: stop it")
                self.refuse(f"a former node still runs at {address}")
            elif journal == self._journal or len(self.addresses) == 1:
                best, self._answering = pair, journal
                break
            elif best is None:
                best, self._answering = pair, journal
            else:
                _abort_all(pair)
        if best is None:
            raise error
        return best

    async def _dial_at(self, address: Address) -> tuple[Outbound, Outbound]:
        error: OSError = OSError("host name not found")
        for host in await resolve(address.host, address.port):
            pair: list[Outbound] = []
            try:
                async with asyncio.timeout(DIAL_SECONDS):
                    for bulk in (False, True):
                        pair.append(await self._connect(host, address.port, bulk=bulk))
                    problems = [await connection.answer for connection in pair]
                if not any(problems) and all(connection.is_open for connection in pair):
                    return pair[0], pair[1]
                error = ConnectionRefusedError(problems[0] or problems[1] or "connection closed by the peer")
            except OSError as failure:
                error = failure
            except asyncio.CancelledError:
                _abort_all(pair)
                raise
            _abort_all(pair)
        raise error

    def _new_connection(self, *, bulk: bool) -> Outbound:
        return Outbound(self, bulk=bulk)

    async def _connect(self, host: str, port: int, *, bulk: bool) -> Outbound:
        connection, tls = self._new_connection(bulk=bulk), self.context.tls
        outer = connection if tls is None else Secured(connection, tls, connection.refuse, is_server=False)
        await asyncio.get_running_loop().create_connection(lambda: outer, host, port)
        return connection

    def _up(self, connections: tuple[Outbound, Outbound]) -> asyncio.Future[None]:
        """Use these connections; returns a future that is done when the link is down."""
        self.connections = connections
        self._ended = asyncio.get_running_loop().create_future()
        self.error = ""
        self.context.reports.link(self.peer, True)
        return self._ended

    def _down(self, error: str) -> None:
        """Drop the queues of both connections: a new link starts with empty ones."""
        connections, self.connections = self.connections or (), None
        self.error = error
        _abort_all(connections)
        self._busy = False
        self.context.reports.link(self.peer, False)
        if not self._ended.done():
            self._ended.set_result(None)


class Outbound(asyncio.Protocol):
    """A connection that this node opened: a queue of frames, and a socket that is only written to.

    All that ever comes back is the `answer` to its hello: what the problem is, or nothing if it is welcome.
    """

    def __init__(self, link: PeerLink, *, bulk: bool) -> None:
        self.answer: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.journal = ANY_JOURNAL  # of the node that answered
        self.level = 0
        self._is_paused = False  # the kernel takes no more
        self._link = link
        self._bulk = bulk
        self._wire: asyncio.WriteTransport | None = None
        self._queue: list[bytes] = []
        self._pending = 0  # bytes in _queue
        self._written = 0  # bytes ever given to the event loop
        self._drained = self._before = 0  # at the last sweep: bytes that the kernel had taken, and bytes written
        self._stalled = 0
        self._answer_bytes = b""

    # --- for the link ---

    @property
    def is_open(self) -> bool:
        """Whether the connection is open."""
        return self._wire is not None

    def is_congested(self) -> bool:
        """Whether more data would only wait."""
        return self._is_paused

    def put(self, data: bytes) -> None:
        """Queue a frame if there is room; an empty queue has room for the largest frame."""
        if self._link.is_early and not (data := to_early(data)):
            return
        if self._is_paused or self._pending + len(data) > MAX_QUEUE:
            waiting = self._pending + self._buffered()
            if waiting and waiting + len(data) > MAX_QUEUE:
                self._link.dropped += 1
                return
        if not self._queue:
            self._link.context.dirty.append(self)
        self._queue.append(data)
        self._pending += len(data)

    def flush(self) -> None:
        """Write the queue."""
        if self._wire is None or not self._queue:
            return
        queue, self._queue = self._queue, []
        self._written += self._pending
        self._pending = 0
        self._link.sent += len(queue)
        self._wire.write(queue[0] if len(queue) == 1 else b"".join(queue))

    def queued(self) -> int:
        """Bytes that the kernel has not taken yet."""
        return self._pending + self._buffered()

    def is_stalled(self) -> bool:
        """Whether data has waited for several sweeps without progress; call it once a sweep. An idle connection says hello."""
        if self._wire is None:
            return False
        if self._written == self._before:
            self._wire.write(self._link.hello)
            self._written += len(self._link.hello)
        waiting = self._buffered()
        drained = self._written - waiting
        self._stalled = self._stalled + 1 if waiting and drained <= self._drained else 0  # less: TLS adds bytes
        self._drained, self._before = drained, self._written
        return self._stalled >= STALLED_SWEEPS

    def close(self) -> None:
        """Close the connection once the written data is sent."""
        if self._wire is not None:
            self._wire.close()

    def abort(self) -> None:
        """End the connection at once; queued frames are lost."""
        self._link.dropped += len(self._queue)
        self._queue, self._pending = [], 0
        wire, self._wire = self._wire, None
        if wire is not None:
            wire.abort()

    # --- for the event loop ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        wire = cast(asyncio.Transport, transport)  # uvloop's is one in all but its class
        self._wire = self._wrap(wire)
        tune(wire)
        if self._bulk:
            wire.set_write_buffer_limits(high=0)  # anything the kernel does not take at once counts as backpressure
            sock: Any = wire.get_extra_info("socket")
            if hasattr(socket, "TCP_NOTSENT_LOWAT"):
                with contextlib.suppress(OSError):  # some systems refuse this after the other side has reset the connection
                    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, UNSENT_IN_KERNEL)
        self._wire.write(self._link.hello)
        if self._link.is_early:
            self.answer.set_result("")  # there will be none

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
            answer = read_answer(self._answer_bytes, self._link.context.tag)
            if answer is None:
                return
            if answer.problem:
                raise PeerProtocolError(f"refused this node: {answer.problem}")
            if answer.node != self._link.peer:
                raise PeerProtocolError(f"is at another address: node {answer.node} answers there")
            self.check()
            self.journal, self.level = answer.journal, answer.level
        except PeerProtocolError as error:
            self.refuse(str(error))
            return
        self.answer.set_result("")

    def check(self) -> None:
        """Check the other side's certificate.

        Raises: PeerProtocolError.
        """
        if self._wire is not None:
            self._link.context.passes.check(self._wire, self._link.peer)

    def refuse(self, problem: str) -> None:
        """End the connection because of what the other side said or showed."""
        self._link.refuse(problem)
        self._end(problem)

    def eof_received(self) -> None:
        self._end("connection closed by the peer")

    def connection_lost(self, exc: Exception | None) -> None:
        self._end(f"{type(exc).__name__}: {exc}" if exc else "connection closed by the peer")

    def _wrap(self, wire: asyncio.WriteTransport) -> asyncio.WriteTransport:
        """What this connection writes to."""
        return wire

    def _buffered(self) -> int:
        return 0 if self._wire is None else self._wire.get_write_buffer_size()

    def _end(self, error: str) -> None:
        if not self.answer.done():
            self.answer.set_result(error)
        self._link.lost(self, error)
        self.abort()


def _abort_all(connections: Iterable[Outbound]) -> None:
    for connection in connections:
        connection.abort()
