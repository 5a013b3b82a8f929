"""Nodes that consist only of a transport on loopback, and raw connections to them."""

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest

from node_runtime.net.faults.rules import FaultRequest, LinkFaults
from node_runtime.net.peers.faulty_transport import FaultyTransport
from node_runtime.net.peers.transport import Transport
from node_runtime.protocol.config import Address, NodeConfig, TlsFiles
from node_runtime.protocol.messages import ANY_JOURNAL, NodeId, PeerMessage, Vote, VoteResult
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT

CLUSTER = "bench"
ANSWER = b"VS\0"  # how all answers to a hello begin
each_loop = pytest.mark.usefixtures("loop")


def free_addresses(count: int) -> dict[NodeId, Address]:
    """Return unused loopback addresses, by node."""
    return {node: Address("127.0.0.1", port) for node, port in enumerate(free_ports(count))}


def vote(number: int) -> Vote:
    """A small, distinguishable message."""
    return Vote(1, number, number, VoteResult.YES)


class Peer:
    """One node's transport, and everything it reported to its driver."""

    def __init__(
        self,
        node: NodeId,
        peers: dict[NodeId, Address],
        *,
        sweep_seconds: float = 1.0,
        cluster: str = CLUSTER,
        tls: TlsFiles | None = None,
        journal: bytes = ANY_JOURNAL,
        **settings: Any,
    ) -> None:
        self.node = node
        self.address = peers[node]
        self.others = sorted(set(peers) - {node})
        self.config = NodeConfig(node, cluster, Address("127.0.0.1", 0), self.address, peers, "", "", tls=tls, **settings)
        self.messages: list[tuple[NodeId, PeerMessage]] = []
        self.links: list[tuple[NodeId, bool]] = []
        self.busy: list[tuple[NodeId, bool]] = []
        self.refused: list[str] = []
        self.errors: list[str] = []  # why each of our links went down
        self.closed: list[NodeId] = []  # the peers whose links we closed ourselves
        self.transport = Transport(self.config, self, journal=journal, sweep_seconds=sweep_seconds)

    async def __aenter__(self) -> Peer:
        await self.transport.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.transport.close()

    def on_message(self, sender: NodeId, message: PeerMessage) -> None:
        self.messages.append((sender, message))

    def on_link(self, peer: NodeId, up: bool, closed_because: str) -> None:
        self.links.append((peer, up))
        if closed_because:
            self.closed.append(peer)
        if not up:
            self.errors.append(self.transport.links()[peer].error)

    def on_link_busy(self, peer: NodeId, busy: bool) -> None:
        self.busy.append((peer, busy))

    def on_refused(self, port: str, reason: str) -> None:
        assert port == "peer"
        self.refused.append(reason)

    def say(self, peer: NodeId, *messages: PeerMessage) -> None:
        """Send and flush."""
        for message in messages:
            self.transport.send(peer, message)
        self.transport.flush()

    def heard(self, peer: NodeId) -> list[PeerMessage]:
        """Return the messages received from one peer."""
        return [message for sender, message in self.messages if sender == peer]

    def linked(self, *peers: NodeId) -> bool:
        """Whether our links to these peers (or all) are up."""
        states = self.transport.links()
        return all(states[peer].connected for peer in peers or self.others)


class FaultyPeer(Peer):
    """A node that allows faults."""

    def __init__(self, node: NodeId, peers: dict[NodeId, Address], **options: Any) -> None:
        super().__init__(node, peers, **options)
        self.faults = LinkFaults(node, peers)
        self.transport = FaultyTransport(self.config, self, self.faults, journal=ANY_JOURNAL)

    def add_fault(self, now: int, **request: Any) -> None:
        """Start a fault here."""
        self.faults.add(FaultRequest.parse(request, self.config.peers), now)


def peers_of(count: int, kind: type[Peer] = Peer, **options: Any) -> list[Peer]:
    """Nodes of one cluster, not started."""
    addresses = free_addresses(count)
    return [kind(node, addresses, **options) for node in addresses]


class RawConnection:
    """A raw connection to a node's peer port."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    @classmethod
    async def dial(cls, address: Address, *first: bytes) -> RawConnection:
        connection = cls(*await asyncio.open_connection(address.host, address.port))
        await connection.say(*first)
        return connection

    async def say(self, *parts: bytes) -> None:
        for part in parts:
            self.writer.write(part)
            await self.writer.drain()

    async def hung_up_on(self) -> None:
        """Wait for the node to close the connection. It may send nothing but an answer to a hello."""
        try:
            async with asyncio.timeout(LIMIT):
                answer = await self.reader.read()
        except ConnectionError:
            return
        assert not answer or answer.startswith(ANSWER)

    @property
    def open(self) -> bool:
        return not self.reader.at_eof() and self.reader.exception() is None

    def close(self) -> None:
        self.writer.close()


def close_all(connections: Sequence[RawConnection]) -> None:
    """Close the connections."""
    for connection in connections:
        connection.close()
