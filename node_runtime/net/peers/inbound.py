"""The peer port: accepts the connections that other nodes open to this one, and reads their frames.

Input is checked before memory is allocated for it. Slow, surplus and unknown connections are closed (invariants 51 to 53). With
TLS, the certificate proves which node is connecting. Without it, a node id is only a claim: several connections may claim the
same one, and all of them are read.
"""

import asyncio
import contextlib
import socket
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Protocol, cast

from node_runtime.errors import PeerProtocolError, PeerVersionError
from node_runtime.net.listener import Listener
from node_runtime.net.tls_transport import TlsTransport
from node_runtime.platform import find_tcp_option
from node_runtime.protocol.codec import FRAME, encode_hello_answer, is_hello, read_header, read_message
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import ANY_JOURNAL, MAX_NODES, NodeId, PeerMessage
from node_runtime.tls import TlsError, peer_identity, server_context

MAX_CONNECTIONS_PER_PEER = 8  # per claimed node id: a peer has two, and perhaps stale ones from before it reconnected
MAX_UNIDENTIFIED = 16  # further connections that have not identified themselves yet
# Deadlines are counted in sweeps, so that an hour's pause of the process counts as one second (invariant 49).
FIRST_FRAME_SWEEPS = 5
PARTIAL_FRAME_SWEEPS = 10
MIN_GROWTH = 16 * 1024  # a large frame that grows by this many bytes per sweep is just on a slow link
USER_TIMEOUT_MS = 3000
_HEADER_SIZE = FRAME.size


class PeerEvents(Protocol):
    """The transport's callbacks to the node. An exception in one of them ends the process (invariant 54)."""

    def on_message(self, sender: NodeId, message: PeerMessage) -> None:
        """Handle a complete, validated message from a peer."""

    def on_link(self, peer: NodeId, up: bool, closed_because: str) -> None:
        """Handle a link coming up, or going down with its queues. `closed_because` is empty unless this node closed it."""

    def on_link_busy(self, peer: NodeId, busy: bool) -> None:
        """Handle the link to a peer becoming too busy for more bulk data, or ceasing to be."""

    def on_refused(self, port: str, reason: str) -> None:
        """Record that a connection was refused."""


class EventReporter:
    """Passes socket events on to the node, in a later iteration of the event loop.

    If the node were called from within a socket's callback, the loop could mistake its exceptions for socket errors and hide
    them.
    """

    def __init__(self, events: PeerEvents) -> None:
        self._events = events
        self._closed = False

    def link_changed(self, peer: NodeId, up: bool, closed_because: str = "") -> None:
        """Report that a link came up or went down."""
        if not self._closed:
            asyncio.get_running_loop().call_soon(self._events.on_link, peer, up, closed_because)

    def busy_changed(self, peer: NodeId, busy: bool) -> None:
        """Report that a link is too busy for more bulk data, or no longer is."""
        if not self._closed:
            asyncio.get_running_loop().call_soon(self._events.on_link_busy, peer, busy)

    def refused(self, reason: str) -> None:
        """Report that a connection was refused."""
        if not self._closed:
            asyncio.get_running_loop().call_soon(self._events.on_refused, "peer", reason)

    def fatal_error(self, error: BaseException, message: str = "failed to handle a peer's message") -> None:
        """End the process, because a callback or task failed due to a bug or a broken disk (invariant 54)."""
        asyncio.get_running_loop().call_exception_handler({"message": message, "exception": error})

    def close(self) -> None:
        """Stop reporting."""
        self._closed = True


class CertificateChecker:
    """Checks that a peer's certificate belongs to the node that it claims to be. Without TLS it accepts everybody."""

    def __init__(self, cluster: str) -> None:
        self.cluster = cluster
        self.revoked_keys: frozenset[bytes] = frozenset()  # SHA-256 digests of the public keys of former members

    def check(self, transport: asyncio.BaseTransport, node: NodeId) -> None:
        """Check the certificate at the other end of a connection.

        Raises: PeerProtocolError unless it belongs to this node of the cluster.
        """
        ssl_object = transport.get_extra_info("ssl_object")
        if ssl_object is None:
            return
        try:
            owner = peer_identity(ssl_object)
        except TlsError as error:
            raise PeerProtocolError(str(error)) from None
        if (owner.cluster, owner.role, owner.id) != (self.cluster, "node", node):
            raise PeerProtocolError(f"{owner.role} {owner.id} of cluster {owner.cluster} claims to be node {node}")
        if owner.key in self.revoked_keys:
            raise PeerProtocolError(f"the certificate is that of a former node {node}")


class PeerServer:
    """Listens for peers, and holds all inbound connections, oldest first."""

    def __init__(
        self,
        config: NodeConfig,
        events: PeerEvents,
        reporter: EventReporter,
        certificates: CertificateChecker | None = None,
        journal: bytes = ANY_JOURNAL,
    ) -> None:
        self.tag = config.cluster_tag
        self.me = config.node
        self.peers = set(config.peers) - {config.node}
        self.incompatible_peers: dict[NodeId, str] = {}  # nodes that share no protocol version with this one, with advice
        self.welcome = encode_hello_answer(self.tag, config.node, journal=journal)
        self.encode_refusal = partial(encode_hello_answer, self.tag, config.node)
        self.certificates = certificates or CertificateChecker(config.cluster)
        self.on_message = events.on_message
        self.on_peer_connected: Callable[[NodeId], None] = lambda _: None
        self.reporter = reporter
        self.received: Counter[NodeId] = Counter()
        self.sweeps = 0
        self._address = config.peer_address
        self._tls = None if config.tls is None else server_context(config.tls)
        self._connections: dict[InboundConnection, None] = {}
        self._listener: Listener | None = None

    async def start(self) -> None:
        """Start listening.

        Raises: OSError if the port cannot be bound.
        """
        self._listener = await Listener.bind(self._address.host, self._address.port, self._create_protocol)

    def close(self) -> None:
        """Close all connections and stop listening."""
        for connection in list(self._connections):
            connection.abort()
        if self._listener is not None:
            self._listener.close()

    def count_connections(self) -> Counter[NodeId | None]:
        """Return the number of connections of each sender. Unidentified connections are counted under None."""
        return Counter(connection.sender for connection in self._connections)

    def add_peers(self, peers: Iterable[NodeId]) -> None:
        """Add nodes to the known peers."""
        self.peers |= set(peers) - {self.me}

    def sweep(self) -> None:
        """Close connections that have missed a deadline. Call it once a second."""
        self.sweeps += 1
        for connection in list(self._connections):
            connection.sweep()

    def _create_protocol(self) -> asyncio.BaseProtocol:
        connection = InboundConnection(self)
        if self._tls is None:
            return connection
        return TlsTransport(connection, self._tls, connection.refuse, is_server=True)

    def recheck_certificates(self) -> None:
        """Close the connections of peers whose certificates have been revoked."""
        for connection in list(self._connections):
            connection.recheck_certificate()

    # --- called by the connections ---

    def admit(self, connection: InboundConnection) -> None:
        """Register a new connection. Above the limit, close the oldest one that is not from a known peer."""
        self._connections[connection] = None
        if len(self._connections) > MAX_CONNECTIONS_PER_PEER * len(self.peers) + MAX_UNIDENTIFIED:
            unknown = next(other for other in self._connections if other.sender not in self.peers)
            unknown.refuse("too many connections")

    def on_identified(self, connection: InboundConnection) -> None:
        """Report that a peer has connected. If too many connections claim to be that node, close the longest idle one."""
        if connection.sender is not None:
            self.on_peer_connected(connection.sender)
        others = [other for other in self._connections if other.sender == connection.sender and other is not connection]
        if len(others) >= MAX_CONNECTIONS_PER_PEER:
            longest_idle = min(others, key=lambda other: other.active_sweep)
            longest_idle.refuse(f"too many connections claim to be node {connection.sender}")

    def forget(self, connection: InboundConnection) -> None:
        """Unregister a connection that has closed."""
        self._connections.pop(connection, None)


class InboundConnection(asyncio.Protocol):
    """An accepted connection. The first frame names the sender; all later ones must name the same."""

    def __init__(self, server: PeerServer) -> None:
        self.sender: NodeId | None = None
        self.active_sweep = 0  # the sweep in which it last sent something
        self._server = server
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()  # the beginning of an incomplete frame
        self._needed = _HEADER_SIZE  # parse _buffer once it has this length
        self._sweeps_waited = 0  # sweeps spent waiting for the current frame
        self._size_at_sweep = 0  # length of _buffer at the last sweep
        self._is_accepted = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transport has the same methods but another base class
        configure_socket(self._transport, len(self._server.peers))
        self._server.admit(self)

    def data_received(self, data: bytes | bytearray) -> None:
        buffered = self._buffer
        if buffered:
            buffered += data
            if len(buffered) < self._needed:
                return
            data = buffered
        server = self._server
        size = len(data)
        offset = 0
        frames = 0
        self._needed = _HEADER_SIZE
        self.active_sweep = server.sweeps
        try:
            while size - offset >= _HEADER_SIZE and self._transport is not None:
                _, sender, length = read_header(data, offset, server.tag)
                if sender != self.sender:
                    self._identify(sender)
                frame_end = offset + _HEADER_SIZE + length
                if frame_end > size:
                    self._needed = frame_end - offset
                    break
                message = read_message(data, offset, frame_end)
                if message is None:  # a hello
                    self._answer_hello()
                offset = frame_end
                if message is not None:
                    frames += 1
                    server.on_message(sender, message)
        except PeerProtocolError as error:
            self._reject(error, expects_reply=is_hello(data, offset))
            offset = size
        except OSError as error:  # a disk error in the node, which asyncio would hide as a socket error (invariant 54)
            server.reporter.fatal_error(error)
            self.abort()
            return
        if self.sender is not None:
            server.received[self.sender] += frames
        if offset:
            self._sweeps_waited = 0
        if buffered or offset < size:
            self._buffer = bytearray(memoryview(data)[offset:])

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._server.forget(self)

    def sweep(self) -> None:
        """Refuse the connection if it has not identified itself, or not finished a frame, in time."""
        growth = len(self._buffer) - self._size_at_sweep
        self._size_at_sweep = len(self._buffer)
        if self.sender is None:
            limit = FIRST_FRAME_SWEEPS
        elif self._buffer and growth < MIN_GROWTH:
            limit = PARTIAL_FRAME_SWEEPS
        else:
            return
        self._sweeps_waited += 1
        if self._sweeps_waited > limit:
            self.refuse("no complete frame in time")

    def recheck_certificate(self) -> None:
        """Refuse the connection if the sender's certificate has been revoked."""
        try:
            if self.sender is not None and self._transport is not None:
                self._server.certificates.check(self._transport, self.sender)
        except PeerProtocolError as error:
            self.refuse(str(error))

    def refuse(self, reason: str) -> None:
        """Refuse the connection: report why, and close it."""
        self._server.reporter.refused(reason)
        self.abort()

    def _reject(self, error: PeerProtocolError, *, expects_reply: bool) -> None:
        """Refuse the connection. With `expects_reply`, first tell the other side why."""
        if self._transport is not None and expects_reply:
            self._transport.write(self._server.encode_refusal(str(error)))
        if isinstance(error, PeerVersionError) and self.sender is not None:
            self._server.incompatible_peers[self.sender] = str(error)
        self.refuse(str(error))

    def abort(self) -> None:
        """Close the connection immediately."""
        self._server.forget(self)
        if self._transport is not None:
            self._transport.abort()
            self._transport = None

    def _identify(self, sender: NodeId) -> None:
        if self.sender is not None:
            raise PeerProtocolError(f"node {self.sender} changed its name to {sender}")
        if sender == self._server.me or sender >= MAX_NODES:  # any other id may be a new member unknown here (invariant 82)
            raise PeerProtocolError(f"node {sender} is not a peer of this node")
        assert self._transport is not None
        self._server.certificates.check(self._transport, sender)
        self.sender = sender
        self._server.on_identified(self)

    def _answer_hello(self) -> None:
        """Reply to the first hello, which tells the peer that it was accepted. Later hellos are only keepalives."""
        if self._transport is None or self._is_accepted or self.sender is None:
            return
        self._is_accepted = True
        self._server.incompatible_peers.pop(self.sender, None)
        self._transport.write(self._server.welcome)


def configure_socket(transport: asyncio.Transport, peer_count: int) -> None:
    """Configure a socket to send small frames immediately, and to detect a vanished peer within seconds.

    An idle connection is probed less often in a large cluster, because 64 nodes have 8,064 connections.
    """
    idle_seconds = max(1, peer_count // 4)
    sock: Any = transport.get_extra_info("socket")
    options = [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1), (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)]
    for name, value in (
        ("TCP_KEEPIDLE", idle_seconds),
        ("TCP_KEEPINTVL", 1),
        ("TCP_KEEPCNT", 3),
        ("TCP_USER_TIMEOUT", USER_TIMEOUT_MS),
    ):
        if (number := find_tcp_option(name)) is not None:  # not every system has all of them
            options.append((socket.IPPROTO_TCP, number, value))
    with contextlib.suppress(OSError):  # some systems refuse this after the other side has reset the connection
        for level, option, value in options:
            sock.setsockopt(level, option, value)
