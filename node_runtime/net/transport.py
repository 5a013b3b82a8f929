"""Frames between the nodes over TCP: a node writes to the connections that it opens to the others (`peer_link`), and reads
from those that they open (`peers`).

Nothing here blocks, and delivery is not guaranteed: messages to a peer that is not connected or does not read are dropped.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from node_runtime.net.peer_link import LinkContext, Outbound, PeerLink
from node_runtime.net.peers import Passes, PeerEvents, PeerPort, Reports
from node_runtime.protocol.codec import encode_frame
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import ANY_JOURNAL, NodeId, PeerMessage
from node_runtime.tls import client_context

__all__ = ["LinkState", "PeerEvents", "Transport"]

SWEEP_SECONDS = 1.0  # deadlines count sweeps, not time: a node that was stopped for an hour sees one late sweep


@dataclass(frozen=True, slots=True)
class LinkState:
    """The state of the link to one peer. Counters are frames since the start; `queued` is bytes not yet taken by the kernel."""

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
        self, config: NodeConfig, events: PeerEvents, *, journal: bytes = ANY_JOURNAL, sweep_seconds: float = SWEEP_SECONDS
    ) -> None:
        """`journal` is that of this node: whoever dials it is told."""
        self._me, self._tag = config.node, config.cluster_tag
        self._config = config
        self._sweep_seconds = sweep_seconds
        self._reports = Reports(events)
        self._passes = Passes(config.cluster)
        self._port = PeerPort(config, events, self._reports, self._passes, journal)
        tls = None if config.tls is None else client_context(config.tls.ca, config.tls)
        self.dirty: list[Outbound] = []  # those with something to write wait for the next flush here
        self._context = LinkContext(self._tag, self._me, self._reports, self._passes, tls, self.dirty, self._port.early)
        self._links = {peer: self._new_link(peer, config.peers[peer]) for peer in sorted(config.peers) if peer != config.node}
        self._tasks: list[asyncio.Task[None]] = []
        self._sweeper: asyncio.TimerHandle | None = None

    async def start(self) -> None:
        """Listen, and connect to every peer from now on.

        Raises: OSError when the port cannot be had.
        """
        self._loop = asyncio.get_running_loop()
        await self._port.start()
        self._sweeper = self._loop.call_later(self._sweep_seconds, self._sweep)
        for link in self._links.values():
            self._keep(link)

    def _new_link(self, peer: NodeId, address: Address) -> PeerLink:
        return PeerLink(self._context, peer, address)

    def _keep(self, link: PeerLink) -> None:
        task = self._loop.create_task(link.keep(), name=f"dial {link.peer}")
        task.add_done_callback(self._ended)
        self._tasks.append(task)

    def connect(self, addresses: Mapping[NodeId, Address], journals: Mapping[NodeId, bytes] | None = None) -> None:
        """Keep a link to each of these nodes too. Where the configuration has another address, that one is tried first.

        `journals` says who has each seat now: a former node that still runs there is passed over.
        """
        self._port.meet(addresses)
        for peer, address in sorted(addresses.items()):
            if peer in self._links:
                usual = self._config.peers.get(peer, address)
                self._links[peer].addresses = (address,) if usual == address else (usual, address)
            elif peer != self._me:
                self._links[peer] = self._new_link(peer, address)
                self._keep(self._links[peer])
        for peer, journal in (journals or {}).items():
            if peer in self._links:
                self._links[peer].expect(journal)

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
            else:
                link.connections[bulk].put(data)

    def flush(self) -> None:
        """Write what was queued: one write for each connection."""
        for connection in self.dirty:
            connection.flush()
        self.dirty.clear()

    def level_of(self, peer: NodeId) -> int:
        """The highest level of the log that a peer can follow, as its welcome said."""
        return self._links[peer].level

    def links(self) -> dict[NodeId, LinkState]:
        """The state of the link to each peer."""
        claims, received = self._port.claims(), self._port.received
        return {
            peer: LinkState(
                connected=link.is_up,
                inbound=claims[peer],
                queued=link.queued(),
                sent=link.sent,
                received=received[peer],
                dropped=link.dropped,
                dials=link.dials,
                error=link.error,
            )
            for peer, link in self._links.items()
        }

    @property
    def unspoken(self) -> Mapping[NodeId, str]:
        """The nodes that have no version of the protocol in common with this one, and what to do about it."""
        return self._port.unspoken

    def expel(self, keys: frozenset[bytes]) -> None:
        """Have nothing to do any more with the holders of these public keys (SHA-256), who are no members any longer."""
        if keys == self._passes.expelled:
            return
        self._passes.expelled = keys
        self._port.recheck()
        for link in self._links.values():
            link.recheck()

    async def close(self) -> None:
        """Send what the kernel takes at once, then close all connections."""
        self.flush()
        self._reports.close()
        if self._sweeper is not None:
            self._sweeper.cancel()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for link in self._links.values():
            link.hang_up()
        self._port.close()

    def _sweep(self) -> None:
        self._sweeper = self._loop.call_later(self._sweep_seconds, self._sweep)
        self._port.sweep()
        for link in self._links.values():
            link.sweep()

    def _ended(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self._reports.broken(error, f"task {task.get_name()!r} failed")
