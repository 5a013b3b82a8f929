"""The transport of a node that allows faults: its links drop, duplicate, delay and throttle frames as `LinkFaults` says."""

import asyncio

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.delay_queue import DelayQueue
from node_runtime.net.faults.rate_limit import RateLimiter, ThrottledTransport
from node_runtime.net.faults.rules import LinkFaults
from node_runtime.net.peers.inbound import PeerEvents
from node_runtime.net.peers.outbound import MAX_QUEUE, LinkContext, MemberTest, OutboundConnection, PeerLink
from node_runtime.net.peers.transport import Transport
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import NodeId, PeerMessage

MAX_DELAYED = 1024 * 1024  # bytes that a connection may hold back before it counts as congested


def create_transport(
    config: NodeConfig, events: PeerEvents, faults: LinkFaults, journal: bytes, is_member: MemberTest
) -> Transport:
    """Create a `FaultyTransport` if the node allows faults, or else a plain `Transport`."""
    if config.faults_allowed:
        return FaultyTransport(config, events, faults, journal=journal, is_member=is_member)
    return Transport(config, events, journal=journal, is_member=is_member)


class FaultyTransport(Transport):
    """Applies faults to what the node sends, and drops messages from peers that it is cut off from."""

    def __init__(
        self,
        config: NodeConfig,
        events: PeerEvents,
        faults: LinkFaults,
        *,
        journal: bytes,
        is_member: MemberTest = lambda _: True,
    ) -> None:
        self._faults = faults
        self._events = events
        super().__init__(config, events, journal=journal, is_member=is_member)
        self._server.on_message = self._deliver

    def _new_link(self, peer: NodeId, address: Address) -> PeerLink:
        return _FaultyLink(self._context, peer, address, self._faults)

    def _deliver(self, sender: NodeId, message: PeerMessage) -> None:
        is_cut = self._faults.active and self._faults.drops_from(sender, steady_ticks())
        if not is_cut:
            self._events.on_message(sender, message)


class _FaultyLink(PeerLink):
    """A link whose two connections share one rate limit."""

    def __init__(self, context: LinkContext, peer: NodeId, address: Address, faults: LinkFaults) -> None:
        super().__init__(context, peer, address)
        self.faults = faults
        self.limiter = RateLimiter(faults, peer)

    def _new_connection(self, *, bulk: bool) -> OutboundConnection:
        return _FaultyOutbound(self, bulk=bulk)


class _FaultyOutbound(OutboundConnection):
    """A connection with a delay queue in front of its own queue, and a rate limit in front of its socket."""

    _link: _FaultyLink

    def __init__(self, link: _FaultyLink, *, bulk: bool) -> None:
        super().__init__(link, bulk=bulk)
        self._delayed = DelayQueue(self._send_due)

    def put(self, data: bytes) -> None:
        link = self._link
        if not link.faults.active:
            super().put(data)
            return
        now = steady_ticks()
        delays = link.faults.plan_delays(link.peer, now)
        if not delays:
            link.dropped += 1
        for delay in delays:
            if delay == 0:
                super().put(data)
            elif self._delayed.size + len(data) > MAX_QUEUE:
                link.dropped += 1
            else:
                self._delayed.put(now + delay, data)
        link.report_congestion()

    def is_congested(self) -> bool:
        return super().is_congested() or self._delayed.size > MAX_DELAYED

    def queued_bytes(self) -> int:
        return super().queued_bytes() + self._delayed.size

    def abort(self) -> None:
        self._link.dropped += len(self._delayed)
        self._delayed.clear()
        super().abort()

    def _wrap(self, transport: asyncio.WriteTransport) -> asyncio.WriteTransport:
        return ThrottledTransport(self._link.limiter, transport, self)

    def _send_due(self) -> None:
        for data in self._delayed.take_due(steady_ticks()):
            super().put(data)
        self.flush()
        self._link.report_congestion()
