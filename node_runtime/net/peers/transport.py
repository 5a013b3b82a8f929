"""Sends frames between nodes over TCP.

A node writes to the connections that it opens (`outbound`), and reads from those that its peers open (`inbound`). Nothing here
blocks, and delivery is not guaranteed: messages to a peer that is not connected or does not read are dropped.
"""

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from node_runtime.net.peers.inbound import CertificateChecker, EventReporter, PeerEvents, PeerServer
from node_runtime.net.peers.local_addresses import open_local_addresses
from node_runtime.net.peers.outbound import LinkContext, MemberTest, OutboundConnection, PeerLink
from node_runtime.protocol.codec import encode_frame
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import ANY_JOURNAL, NodeId, PeerMessage
from node_runtime.tls import client_context

SWEEP_SECONDS = 1.0  # deadlines are counted in sweeps, so that an hour's pause of the process counts as one second


@dataclass(frozen=True, slots=True)
class LinkState:
    """The state of the link to one peer.

    `sent`, `received` and `dropped` count frames since the start. `queued` is the number of bytes not yet accepted by the
    kernel.
    """

    connected: bool
    inbound: int
    queued: int
    sent: int
    received: int
    dropped: int
    dials: int
    error: str


class Transport:
    """The node's links to its peers."""

    def __init__(
        self,
        config: NodeConfig,
        events: PeerEvents,
        *,
        journal: bytes = ANY_JOURNAL,
        is_member: MemberTest = lambda _: True,
        sweep_seconds: float = SWEEP_SECONDS,
    ) -> None:
        """`journal` is the id of this node's journal, which is sent to every peer that connects.

        Only the nodes that pass `is_member` at the time are dialed again and again.
        """
        self._me = config.node
        self._tag = config.cluster_tag
        self._sweep_seconds = sweep_seconds
        self._reporter = EventReporter(events)
        self._certificates = CertificateChecker(config.cluster)
        self._server = PeerServer(config, events, self._reporter, self._certificates, journal)
        self._server.on_peer_connected = self._on_peer_connected
        tls = None if config.tls is None else client_context(config.tls.ca, config.tls)
        self.dirty: list[OutboundConnection] = []  # connections with frames for the next flush
        self._context = LinkContext(
            self._tag,
            self._me,
            self._reporter,
            self._certificates,
            tls,
            self.dirty,
            self._server.peers,
            is_member,
            open_local_addresses(config.local_engine_dir),
        )
        # Under plain Compose, only FRESH_PEERS names the nodes that were added.
        self._configured_addresses = {**(config.addresses or config.fresh_peers or {}), **config.peers}
        self._links = {peer: self._new_link(peer, config.peers[peer]) for peer in sorted(config.peers) if peer != config.node}
        self._tasks: list[asyncio.Task[None]] = []
        self._sweep_timer: asyncio.TimerHandle | None = None

    async def start(self) -> None:
        """Start listening, and start connecting to every peer.

        Raises: OSError if the port cannot be bound.
        """
        self._loop = asyncio.get_running_loop()
        await self._server.start()
        self._sweep_timer = self._loop.call_later(self._sweep_seconds, self._sweep)
        for link in self._links.values():
            self._start_link(link)

    def _new_link(self, peer: NodeId, address: Address) -> PeerLink:
        return PeerLink(self._context, peer, address)

    def _on_peer_connected(self, peer: NodeId) -> None:
        if peer in self._links:
            self._links[peer].note_peer_connected()

    def _start_link(self, link: PeerLink) -> None:
        task = self._loop.create_task(link.maintain(), name=f"dial {link.peer}")
        task.add_done_callback(self._on_task_done)
        self._tasks.append(task)

    def connect(self, addresses: Mapping[NodeId, Address], journals: Mapping[NodeId, bytes] | None = None) -> None:
        """Add links to these nodes. If the configuration has a different address for a node, that one is tried first.

        `journals` has the journal id of each current member, so that a replaced node that is still running can be skipped.
        """
        self._server.add_peers(addresses)
        for peer, address in sorted(addresses.items()):
            if peer == self._me:
                continue
            configured = self._configured_addresses.get(peer, address)
            if peer not in self._links:
                self._links[peer] = self._new_link(peer, configured)
                self._start_link(self._links[peer])
            self._links[peer].addresses = (address,) if configured == address else (configured, address)
            self._links[peer].is_needed = True
        for peer, journal in (journals or {}).items():
            if peer in self._links:
                self._links[peer].expect_journal(journal)

    def send(self, peer: NodeId, message: PeerMessage, *, bulk: bool = False) -> None:
        """Queue a message until the next `flush`."""
        self.broadcast((peer,), message, bulk=bulk)

    def broadcast(self, peers: Iterable[NodeId], message: PeerMessage, *, bulk: bool = False) -> None:
        """Queue the same message for several peers; it is encoded once."""
        data = encode_frame(self._tag, self._me, message)
        for peer in peers:
            link = self._links.get(peer)
            if link is None:
                continue  # a member whose address this node does not know yet
            if link.connections is None:
                link.dropped += 1
                link.is_needed = True
            else:
                link.connections[bulk].put(data)

    def flush(self) -> None:
        """Send the queued messages, in one write per connection."""
        for connection in self.dirty:
            connection.flush()
        self.dirty.clear()

    def level_of(self, peer: NodeId) -> int:
        """Return the highest level of the log that a peer can follow, according to its reply to the hello."""
        return self._links[peer].level

    def links(self) -> dict[NodeId, LinkState]:
        """Return the state of the link to each peer."""
        inbound = self._server.count_connections()
        received = self._server.received
        return {
            peer: LinkState(
                connected=link.is_up,
                inbound=inbound[peer],
                queued=link.queued_bytes(),
                sent=link.sent,
                received=received[peer],
                dropped=link.dropped,
                dials=link.dials,
                error=link.error,
            )
            for peer, link in self._links.items()
        }

    @property
    def incompatible_peers(self) -> Mapping[NodeId, str]:
        """The nodes that share no protocol version with this one, each with advice for the operator."""
        return self._server.incompatible_peers

    def revoke_keys(self, keys: frozenset[bytes]) -> None:
        """Disconnect and refuse the former members that have these public keys (given as SHA-256 digests)."""
        if keys == self._certificates.revoked_keys:
            return
        self._certificates.revoked_keys = keys
        self._server.recheck_certificates()
        for link in self._links.values():
            link.recheck_certificates()

    async def close(self) -> None:
        """Send what the kernel accepts immediately, then close all connections."""
        self.flush()
        self._reporter.close()
        if self._sweep_timer is not None:
            self._sweep_timer.cancel()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for link in self._links.values():
            link.close()
        self._server.close()
        if self._context.local_addresses is not None:
            self._context.local_addresses.close()

    def _sweep(self) -> None:
        self._sweep_timer = self._loop.call_later(self._sweep_seconds, self._sweep)
        self._server.sweep()
        for link in self._links.values():
            link.sweep()

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self._reporter.fatal_error(error, f"task {task.get_name()!r} failed")
