"""The peer port: accepts the connections that other nodes open to this one, and only reads from them.

Input is checked before memory is allocated for it; slow, surplus and unknown connections are closed
(rules 51 to 53). With TLS, certificates say who the others are; without it, a node id is only a claim. Several connections
may claim the same one, and all of them are read.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Any, Protocol, cast

from node_runtime.errors import PeerProtocolError, PeerVersionError
from node_runtime.net.listener import Listener
from node_runtime.net.secured import Secured
from node_runtime.protocol.codec import FRAME, encode_answer, is_early_hello, is_hello, read_header, read_message
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import ANY_JOURNAL, MAX_NODES, NodeId, PeerMessage
from node_runtime.tls import TlsError, identity, server_context

PER_PEER = 8  # connections per claimed node id: a peer has two, and perhaps two stale ones from before it reconnected
STRANGERS = 16  # further connections that have not identified themselves yet
# Deadlines are counted in sweeps, not by the clock: a node that was stopped for an hour sees one late sweep (rule 49).
FIRST_FRAME_SWEEPS = 5
HALF_FRAME_SWEEPS = 10
LEAST_GROWTH = 16 * 1024  # a large frame that grows by this many bytes per sweep is just on a slow link
USER_TIMEOUT_MS = 3000
_HEADER = FRAME.size


class PeerEvents(Protocol):
    """What the transport tells the driver. An exception in one of these reaches the loop's exception handler (rule 54)."""

    def on_message(self, sender: NodeId, message: PeerMessage) -> None:
        """A whole, checked frame arrived."""

    def on_link(self, peer: NodeId, up: bool) -> None:
        """This node's link to the peer came up or went down; anything queued on it is lost."""

    def on_link_busy(self, peer: NodeId, busy: bool) -> None:
        """This node's link to the peer is too busy for more bulk data, or no longer is."""

    def on_refused(self, port: str, reason: str) -> None:
        """A connection was refused."""


class Reports:
    """Passes on to the driver what sockets notice.

    Not from within their own callbacks: errors in those may stay with the loop, which takes them for the socket's.
    """

    def __init__(self, events: PeerEvents) -> None:
        self._events = events
        self._closed = False

    def link(self, peer: NodeId, up: bool) -> None:
        """A link came up or went down."""
        if not self._closed:
            asyncio.get_running_loop().call_soon(self._events.on_link, peer, up)

    def busy(self, peer: NodeId, busy: bool) -> None:
        """A link is too busy for more bulk data, or no longer is."""
        if not self._closed:
            asyncio.get_running_loop().call_soon(self._events.on_link_busy, peer, busy)

    def refused(self, reason: str) -> None:
        """A connection was refused."""
        if not self._closed:
            asyncio.get_running_loop().call_soon(self._events.on_refused, "peer", reason)

    def broken(self, error: BaseException, what: str = "failed to handle a peer's message") -> None:
        """A callback or a task failed because of a bug or a broken disk: the process has to end (rule 54)."""
        asyncio.get_running_loop().call_exception_handler({"message": what, "exception": error})

    def close(self) -> None:
        """Stop reporting."""
        self._closed = True


class Passes:
    """Who may speak for which node of a cluster that uses TLS. `expelled` has the public keys of former members."""

    def __init__(self, cluster: str) -> None:
        self.cluster = cluster
        self.expelled: frozenset[bytes] = frozenset()

    def check(self, wire: asyncio.BaseTransport, node: NodeId) -> None:
        """Check the certificate at the other end of a connection.

        Raises: PeerProtocolError unless it belongs to this node of the cluster.
        """
        connection = wire.get_extra_info("ssl_object")
        if connection is None:
            return
        try:
            who = identity(connection)
        except TlsError as error:
            raise PeerProtocolError(str(error)) from None
        if (who.cluster, who.role, who.id) != (self.cluster, "node", node):
            raise PeerProtocolError(f"{who.role} {who.id} of cluster {who.cluster} claims to be node {node}")
        if who.key in self.expelled:
            raise PeerProtocolError(f"the certificate is that of a former node {node}")


class PeerPort:
    """Listens for peers, and holds all inbound connections, oldest first."""

    def __init__(
        self,
        config: NodeConfig,
        events: PeerEvents,
        reports: Reports,
        passes: Passes | None = None,
        journal: bytes = ANY_JOURNAL,
    ) -> None:
        self.tag = config.cluster_tag
        self.me = config.node
        self.peers = set(config.peers) - {config.node}
        self.early: set[NodeId] = set()  # those that said hello last in the early version of the protocol
        self.unspoken: dict[NodeId, str] = {}  # nodes without a version in common with this one, and what to do
        self.welcome = encode_answer(self.tag, config.node, journal=journal)
        self.refusal = partial(encode_answer, self.tag, config.node)
        self.passes = passes or Passes(config.cluster)
        self.on_message = events.on_message
        self.reports = reports
        self.received: Counter[NodeId] = Counter()
        self.sweeps = 0
        self._address = config.peer_address
        self._tls = None if config.tls is None else server_context(config.tls)
        self._open: dict[Inbound, None] = {}
        self._listener: Listener | None = None

    async def start(self) -> None:
        """Listen.

        Raises: OSError when the port cannot be had.
        """
        self._listener = await Listener.bind(self._address.host, self._address.port, self._accepted)

    def close(self) -> None:
        """Close all connections and stop listening."""
        for connection in list(self._open):
            connection.hang_up()
        if self._listener is not None:
            self._listener.close()

    def claims(self) -> Counter[NodeId | None]:
        """How many connections each sender has; None stands for those that have not identified themselves."""
        return Counter(connection.sender for connection in self._open)

    def meet(self, peers: Iterable[NodeId]) -> None:
        """These nodes are peers too."""
        self.peers |= set(peers) - {self.me}

    def sweep(self) -> None:
        """Close connections that have missed a deadline; called once a second."""
        self.sweeps += 1
        for connection in list(self._open):
            connection.sweep()

    def _accepted(self) -> asyncio.Protocol:
        connection = Inbound(self)
        return connection if self._tls is None else Secured(connection, self._tls, connection.refuse, is_server=True)

    def recheck(self) -> None:
        """Close the connections of those that have been expelled."""
        for connection in list(self._open):
            connection.recheck()

    # --- for the connections ---

    def admit(self, connection: Inbound) -> None:
        """Accept a new connection; above the limit, close the oldest unidentified one."""
        self._open[connection] = None
        if len(self._open) > PER_PEER * len(self.peers) + STRANGERS:
            stranger = next(other for other in self._open if other.sender not in self.peers)
            stranger.refuse("too many connections")

    def identified(self, connection: Inbound) -> None:
        """A connection has identified itself; if too many claim the same node, close the one that has been silent longest."""
        same = [other for other in self._open if other.sender == connection.sender]
        if len(same) > PER_PEER:
            silent = min(same, key=lambda other: (other is connection, other.seen))
            silent.refuse(f"too many connections claim to be node {connection.sender}")

    def forget(self, connection: Inbound) -> None:
        """A connection has ended."""
        self._open.pop(connection, None)


class Inbound(asyncio.Protocol):
    """An accepted connection. The first frame names the sender; all later ones must name the same."""

    def __init__(self, port: PeerPort) -> None:
        self.sender: NodeId | None = None
        self.seen = 0  # the sweep in which it last sent something
        self._port = port
        self._wire: asyncio.Transport | None = None
        self._rest = bytearray()
        self._need = _HEADER  # parse _rest once it has this length
        self._waited = 0  # sweeps since the frame that is due began
        self._before = 0  # length of _rest at the last sweep
        self._is_welcome = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._wire = cast(asyncio.Transport, transport)  # uvloop's is one in all but its class
        tune(self._wire)
        self._port.admit(self)

    def data_received(self, data: bytes | bytearray) -> None:
        rest = self._rest
        if rest:
            rest += data
            if len(rest) < self._need:
                return
            data = rest
        port, size, at, frames = self._port, len(data), 0, 0
        self._need, self.seen = _HEADER, port.sweeps
        try:
            while size - at >= _HEADER and self._wire is not None:
                _, sender, length = read_header(data, at, port.tag)
                if sender != self.sender:
                    self._identify(sender)
                stop = at + _HEADER + length
                if stop > size:
                    self._need = stop - at
                    break
                message = read_message(data, at, stop)
                if message is None:
                    self._greet(is_early=is_early_hello(data, at))
                at = stop
                if message is not None:
                    frames += 1
                    port.on_message(sender, message)
        except PeerProtocolError as error:
            self._turn_away(error, is_answered=is_hello(data, at))
            at = size
        except OSError as error:  # a disk error from the driver; asyncio would take it for a socket error and hide it (rule 54)
            port.reports.broken(error)
            self.hang_up()
            return
        if self.sender is not None:
            port.received[self.sender] += frames
        if at:
            self._waited = 0
        if rest or at < size:
            self._rest = bytearray(memoryview(data)[at:])

    def connection_lost(self, exc: Exception | None) -> None:
        self._wire = None
        self._port.forget(self)

    def sweep(self) -> None:
        """Refuse the connection if it has not identified itself, or not finished a frame, in time."""
        grown, self._before = len(self._rest) - self._before, len(self._rest)
        if self.sender is None or (self._rest and grown < LEAST_GROWTH):
            self._waited += 1
            if self._waited > (FIRST_FRAME_SWEEPS if self.sender is None else HALF_FRAME_SWEEPS):
                self.refuse("no complete frame in time")

    def recheck(self) -> None:
        """Refuse the connection if its sender has been expelled."""
        try:
            if self.sender is not None and self._wire is not None:
                self._port.passes.check(self._wire, self.sender)
        except PeerProtocolError as error:
            self.refuse(str(error))

    def refuse(self, reason: str) -> None:
        """Refuse the connection: report why, and close it."""
        self._port.reports.refused(reason)
        self.hang_up()

    def _turn_away(self, error: PeerProtocolError, *, is_answered: bool) -> None:
        """Refuse the connection, and tell the other side why if it understands that."""
        if self._wire is not None and is_answered:
            self._wire.write(self._port.refusal(str(error)))
        if isinstance(error, PeerVersionError) and self.sender is not None:
            self._port.unspoken[self.sender] = str(error)
        self.refuse(str(error))

    def hang_up(self) -> None:
        """End the connection at once."""
        self._port.forget(self)
        if self._wire is not None:
            self._wire.abort()
            self._wire = None

    def _identify(self, sender: NodeId) -> None:
        if self.sender is not None:
            raise PeerProtocolError(f"node {self.sender} changed its name to {sender}")
        if sender == self._port.me or sender >= MAX_NODES:  # a new member may be unknown here (rule 82)
            raise PeerProtocolError(f"node {sender} is not a peer of this node")
        assert self._wire is not None
        self._port.passes.check(self._wire, sender)
        self.sender = sender
        self._port.identified(self)

    def _greet(self, *, is_early: bool) -> None:
        """Answer the first hello: only now does the other side know that it got in. Later ones say that the link is idle.

        Nodes of the early version expect no answer, and would hang up.
        """
        if self._wire is None or self._is_welcome or self.sender is None:
            return
        self._is_welcome = True
        self._port.unspoken.pop(self.sender, None)
        if is_early:
            self._port.early.add(self.sender)
        else:
            self._port.early.discard(self.sender)
            self._wire.write(self._port.welcome)


def tune(wire: asyncio.Transport) -> None:
    """Send small frames at once, and detect within seconds that a peer has vanished."""
    sock: Any = wire.get_extra_info("socket")
    options = [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1), (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)]
    for name, value in (("TCP_KEEPIDLE", 1), ("TCP_KEEPINTVL", 1), ("TCP_KEEPCNT", 3), ("TCP_USER_TIMEOUT", USER_TIMEOUT_MS)):
        if hasattr(socket, name):  # not every system has all of them
            options.append((socket.IPPROTO_TCP, getattr(socket, name), value))
    with contextlib.suppress(OSError):  # some systems refuse this after the other side has reset the connection
        for level, option, value in options:
            sock.setsockopt(level, option, value)
