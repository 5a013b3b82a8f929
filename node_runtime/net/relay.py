"""The links between nodes that are not votesync's own: TCP connections that pass through here, where faults can disturb them.

A link leads from one node to another and has a port of its own. What the other node answers on a connection takes the link
back. While a node is down, the links to it refuse connections, as the node itself would.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import socket
import struct
from collections import deque
from collections.abc import Coroutine, Mapping
from pathlib import Path
from typing import cast

from node_runtime.clock import steady_ticks
from node_runtime.net.delays import DelayQueue
from node_runtime.net.faults import LinkFaults
from node_runtime.net.listener import Listener
from node_runtime.net.narrow import Bottleneck, RateGate
from node_runtime.net.pieces import Piece, Pieces
from node_runtime.platform import SHORTAGES
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId

CONNECT_S = 2.0
LOOK_S = 0.02  # between two looks whether a node that is down listens again
MAX_HELD = 4 * 1024 * 1024  # bytes of a connection that are under way; then its sender has to wait

_SOCKETS = ("/proc/net/tcp", "/proc/net/tcp6")

Way = tuple[NodeId, NodeId]  # from, to


class Relay:
    """All links of a cluster. `peers` is where the nodes listen, `links` where each link begins."""

    def __init__(self, peers: Mapping[NodeId, Address], links: Mapping[Way, Address]) -> None:
        self.faults = {node: LinkFaults(node, peers) for node in peers}
        self.traffic = {(a, b): [0, 0] for a in peers for b in peers if a != b}  # messages, bytes
        self.bottlenecks = {(a, b): Bottleneck(self.faults[a], b) for a, b in self.traffic}
        self.starts = dict.fromkeys(peers, 0)  # how often each node was seen to begin to listen
        self.streams: set[_Stream] = set()
        self._peers = peers
        self._links = links
        self._servers: dict[Way, Listener] = {}
        self._doubts = {node: asyncio.Event() for node in peers}
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self) -> None:
        """Open the links to each node as soon as it listens."""
        for node in self._peers:
            self.spawn(self._watch(node))

    async def close(self) -> None:
        """Close all links."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for server in self._servers.values():
            server.close()

    def spawn(self, work: Coroutine[None, None, None]) -> None:
        """Run something until it ends or the links close. An error in it goes to the loop's handler, which ends the process."""
        loop = asyncio.get_running_loop()

        def on_end(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()) is not None:
                loop.call_exception_handler({"message": "a task failed", "exception": error})

        task = loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(on_end)

    def disturb(self) -> None:
        """The faults have changed, or some time has passed: let go what no fault holds back any more."""
        for stream in list(self.streams):
            stream.resume()

    async def open_nodes(self) -> list[NodeId]:
        """Wait until the links to all nodes that listen now are open, and return these nodes."""
        listening = []
        for node, address in self._peers.items():
            while await listens(address):
                if all(way in self._servers for way in self._links if way[1] == node):
                    listening.append(node)
                    break
                await asyncio.sleep(LOOK_S)
        return listening

    def sent(self, node: NodeId) -> int:
        """How many messages this node has sent to the others."""
        return sum(messages for (source, _), (messages, _) in self.traffic.items() if source == node)

    def doubt(self, node: NodeId) -> None:
        """A connection with this node failed or ended: it may be down."""
        self._doubts[node].set()

    def is_cut(self, source: NodeId, target: NodeId) -> bool:
        """Whether nothing gets through a link."""
        return self.faults[source].cuts(target, steady_ticks())

    async def connect(self, way: Way) -> _End | None:
        """A connection to the node where the link leads; None if it is down."""
        address, end = self._peers[way[1]], _End(self, (way[1], way[0]))
        try:
            async with asyncio.timeout(CONNECT_S):
                await asyncio.get_running_loop().create_connection(lambda: end, address.host, address.port)
        except (OSError, TimeoutError):
            self.doubt(way[1])
            return None
        return end

    async def _watch(self, node: NodeId) -> None:
        while True:
            try:
                await self._follow(node)
            except OSError as error:
                if error.errno not in SHORTAGES:
                    raise
                await asyncio.sleep(LOOK_S)

    async def _follow(self, node: NodeId) -> None:
        """Open the links to a node when it comes, and close them when it goes."""
        ways = [way for way in self._links if way[1] == node]
        while True:
            while not await listens(self._peers[node]):
                for way in ways:
                    if server := self._servers.pop(way, None):
                        server.close()
                await asyncio.sleep(LOOK_S)
            self._doubts[node].clear()
            closed = [way for way in ways if way not in self._servers]
            self.starts[node] += closed == ways
            for way in closed:
                await self._open(way)
            await self._doubts[node].wait()

    async def _open(self, way: Way) -> None:
        self._servers[way] = await Listener.bind(self._links[way].host, self._links[way].port, lambda: _Caller(self, way))


def is_in_socket_table(address: Address) -> bool:
    """Whether `listens` can answer for this address without connecting to it."""
    return address.host == "127.0.0.1" and os.path.exists(_SOCKETS[0])


async def listens(address: Address) -> bool:
    """Whether a program accepts connections there. On this machine, Linux tells; elsewhere a connection has to be tried.

    Raises: OSError where the system has no descriptor or memory for that.
    """
    if is_in_socket_table(address):
        listening = re.compile(rb":%04X [0-9A-F]+:0000 0A " % address.port)
        return any(listening.search(Path(table).read_bytes()) for table in _SOCKETS if os.path.exists(table))
    try:
        async with asyncio.timeout(CONNECT_S):
            _, writer = await asyncio.open_connection(address.host, address.port)
    except (OSError, TimeoutError) as error:
        if error.errno in SHORTAGES:
            raise
        return False
    writer.close()
    return True


class _End(asyncio.Protocol):
    """One end of a connection that passes through here: that of the node `way[0]`."""

    wire: asyncio.Transport

    def __init__(self, relay: Relay, way: Way) -> None:
        self.stream: _Stream | None = None  # what this node says, to the other end
        self.back: _Stream | None = None
        self._relay = relay
        self._way = way
        self._early = b""  # what arrived before there was another end: some versions of asyncio read in spite of the pause
        self._has_ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.wire = cast("asyncio.Transport", transport)
        self.wire.pause_reading()

    def link(self, other: _End) -> None:
        """Begin to pass on what either node says."""
        self.stream = other.back = _Stream(self._relay, self._way, self.wire, other.wire)
        other.stream = self.back = _Stream(self._relay, other._way, other.wire, self.wire)
        self.stream.reverse, self.back.reverse = self.back, self.stream
        for end in (self, other):
            assert end.stream is not None
            end.stream.push(end._early)
            if end._has_ended:
                end.stream.end()

    def data_received(self, data: bytes) -> None:
        if self.stream is not None:
            self.stream.push(data)
            return
        self._early += data
        self.wire.pause_reading()

    def eof_received(self) -> bool:
        self._has_ended = True
        if self.stream is not None:
            self.stream.end()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self._relay.doubt(self._way[0])
        if self.stream is not None and self.back is not None:
            self.back.drop()
            self.stream.end()

    def pause_writing(self) -> None:
        if self.back is not None:
            self.back.choke(True)

    def resume_writing(self) -> None:
        if self.back is not None:
            self.back.choke(False)


class _Caller(_End):
    """The end of the node that opened the connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._relay.spawn(self._connect())

    async def _connect(self) -> None:
        source, target = self._way
        while self._relay.is_cut(source, target) or self._relay.is_cut(target, source):
            await asyncio.sleep(LOOK_S)  # the first packet of a connection does not get through either
        other = await self._relay.connect(self._way)
        if other is not None:
            self.link(other)
            return
        # Reset, not closed: the other node would have refused.
        with contextlib.suppress(OSError):  # some systems refuse this after the other side has reset the connection
            self.wire.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.wire.abort()


class _Stream:
    """One direction of a connection: passes on what `source` says, as the faults of the link allow."""

    reverse: _Stream

    def __init__(self, relay: Relay, way: Way, source: asyncio.Transport, target: asyncio.Transport) -> None:
        self._relay = relay
        self._way = way
        self._faults = relay.faults[way[0]]
        self._source = source
        self._target = target
        self._gate = RateGate(relay.bottlenecks[way], target, self)
        self._pieces = Pieces()
        self._waiting = deque[Piece]()  # not on its way yet
        self._delayed = DelayQueue(self.resume)  # on its way
        self._is_choked = False  # by the other node
        self._is_throttled = False  # by the rate of the link
        self._is_ending = False
        relay.streams.add(self)

    def push(self, data: bytes) -> None:
        """The node has said something."""
        traffic, before = self._relay.traffic[self._way], self._pieces.count
        self._waiting.extend(self._pieces.split(data, wait=self._faults.disturbs(self._way[1])))
        traffic[0] += self._pieces.count - before
        traffic[1] += len(data)
        self.resume()

    def end(self) -> None:
        """The node says no more."""
        self._is_ending = True
        self.resume()

    def drop(self) -> None:
        """Nobody is left to listen."""
        self._relay.streams.discard(self)
        self._waiting.clear()
        self._delayed.clear()
        self._gate.drop()

    def choke(self, is_choked: bool) -> None:
        """Whether the other node reads more slowly than this one writes."""
        self._is_choked = is_choked
        self.resume()

    def pause_writing(self) -> None:
        """The link is too narrow for more."""
        self._is_throttled = True
        self.resume()

    def resume_writing(self) -> None:
        """The link has room again."""
        self._is_throttled = False
        self.resume()

    def resume(self) -> None:
        """Pass on what no fault holds back any more."""
        if self._target.is_closing():
            self.drop()
            return
        now, target = steady_ticks(), self._way[1]
        is_cut = self._faults.active and self._faults.cuts(target, now)
        if not is_cut:
            if (self._is_ending or not self._faults.disturbs(target)) and (rest := self._pieces.flush()):
                self._waiting.append((rest, False))
            while self._waiting:
                piece, is_whole = self._waiting.popleft()
                for delay in self._faults.plan(target, now, is_whole=is_whole):
                    self._delayed.put(now + delay, piece)
        for piece in self._delayed.take_due(now):
            self._gate.write(piece)
        if is_cut or self._is_choked or self._is_throttled or self._delayed.size > MAX_HELD:
            self._source.pause_reading()
        elif self._is_ending and not self._delayed and not self._gate.waiting():
            self._finish()
        else:
            self._source.resume_reading()

    def _finish(self) -> None:
        """Pass on the end. If the node is gone, or the other one has ended too, the connection is over."""
        is_first, streams = self in self._relay.streams, self._relay.streams
        streams.discard(self)
        if self._source.is_closing() or self.reverse not in streams:
            self._target.close()
        elif is_first:
            with contextlib.suppress(OSError):  # a node that hung up meanwhile is told by connection_lost
                self._target.write_eof()
