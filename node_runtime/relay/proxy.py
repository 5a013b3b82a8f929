"""A TCP proxy between custom nodes (those that are not votesync's own), which applies faults to their traffic.

Each link leads from one node to another and has its own port. Replies on a connection count as traffic on the reverse link.
While a node is down, the links to it refuse connections, as the node itself would.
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
from dataclasses import dataclass
from itertools import permutations
from pathlib import Path
from typing import cast

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.delay_queue import DelayQueue
from node_runtime.net.faults.rate_limit import RateLimiter, ThrottledTransport
from node_runtime.net.faults.rules import LinkFaults
from node_runtime.net.listener import Listener
from node_runtime.platform import RESOURCE_ERRORS
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId
from node_runtime.relay.framing import Chunk, MessageSplitter

CONNECT_S = 2.0
POLL_S = 0.02  # between checks whether a node that is down is listening again
MAX_DELAYED = 4 * 1024 * 1024  # delayed bytes of a connection, above which its sender is paused

_SOCKET_TABLES = ("/proc/net/tcp", "/proc/net/tcp6")

Route = tuple[NodeId, NodeId]  # from, to


@dataclass(slots=True)
class Traffic:
    """What has been sent over one link."""

    messages: int = 0
    bytes: int = 0


class Relay:
    """All links of a cluster. `peers` has the address of each node, and `links` the address at which each link listens."""

    def __init__(self, peers: Mapping[NodeId, Address], links: Mapping[Route, Address]) -> None:
        self.faults = {node: LinkFaults(node, peers) for node in peers}
        self.traffic = {route: Traffic() for route in permutations(peers, 2)}
        self.limiters = {(source, target): RateLimiter(self.faults[source], target) for source, target in self.traffic}
        self.starts = dict.fromkeys(peers, 0)  # how many times each node was seen to start listening
        self.streams: set[_Stream] = set()
        self._peers = peers
        self._links = links
        self._listeners: dict[Route, Listener] = {}
        self._recheck_events = {node: asyncio.Event() for node in peers}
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
        for listener in self._listeners.values():
            listener.close()

    def spawn(self, coroutine: Coroutine[None, None, None]) -> None:
        """Run a coroutine until it finishes or the relay closes. An exception in it ends the process."""
        loop = asyncio.get_running_loop()

        def on_task_done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()) is not None:
                loop.call_exception_handler({"message": "a task failed", "exception": error})

        task = loop.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(on_task_done)

    def resume_streams(self) -> None:
        """Forward whatever is no longer held back, after faults have changed or expired."""
        for stream in list(self.streams):
            stream.resume()

    async def wait_for_open_links(self) -> list[NodeId]:
        """Wait until the links to all listening nodes are open, and return those nodes."""
        listening = []
        for node, address in self._peers.items():
            while await is_listening(address):
                if all(route in self._listeners for route in self._routes_to(node)):
                    listening.append(node)
                    break
                await asyncio.sleep(POLL_S)
        return listening

    def messages_sent_by(self, node: NodeId) -> int:
        """Return how many messages a node has sent to the others."""
        return sum(traffic.messages for (source, _), traffic in self.traffic.items() if source == node)

    def recheck(self, node: NodeId) -> None:
        """Check again whether a node is up, because a connection with it has failed or closed."""
        self._recheck_events[node].set()

    def is_cut(self, source: NodeId, target: NodeId) -> bool:
        """Return whether a link is cut."""
        return self.faults[source].is_cut_to(target, steady_ticks())

    async def connect(self, route: Route) -> _Endpoint | None:
        """Connect to the target node of a link. Return None if it is down."""
        source, target = route
        address = self._peers[target]
        endpoint = _Endpoint(self, (target, source))
        try:
            async with asyncio.timeout(CONNECT_S):
                await asyncio.get_running_loop().create_connection(lambda: endpoint, address.host, address.port)
        except (OSError, TimeoutError):
            self.recheck(target)
            return None
        return endpoint

    def _routes_to(self, node: NodeId) -> list[Route]:
        return [(source, target) for source, target in self._links if target == node]

    async def _watch(self, node: NodeId) -> None:
        """Run `_follow`, and restart it after a temporary lack of file descriptors or memory."""
        while True:
            try:
                await self._follow(node)
            except OSError as error:
                if error.errno not in RESOURCE_ERRORS:
                    raise
                await asyncio.sleep(POLL_S)

    async def _follow(self, node: NodeId) -> None:
        """Open the links to a node whenever it starts listening, and close them when it stops."""
        routes = self._routes_to(node)
        while True:
            while not await is_listening(self._peers[node]):
                for route in routes:
                    if listener := self._listeners.pop(route, None):
                        listener.close()
                await asyncio.sleep(POLL_S)
            self._recheck_events[node].clear()
            closed = [route for route in routes if route not in self._listeners]
            if closed == routes:
                self.starts[node] += 1
            for route in closed:
                await self._open_link(route)
            await self._recheck_events[node].wait()

    async def _open_link(self, route: Route) -> None:
        address = self._links[route]
        self._listeners[route] = await Listener.bind(address.host, address.port, lambda: _CallerEndpoint(self, route))


def is_in_socket_table(address: Address) -> bool:
    """Return whether `is_listening` can check this address without connecting to it."""
    return address.host == "127.0.0.1" and os.path.exists(_SOCKET_TABLES[0])


async def is_listening(address: Address) -> bool:
    """Return whether a program is listening at an address.

    For a local address on Linux this reads the kernel's socket table. Otherwise it has to try a connection.

    Raises: OSError if the system is out of file descriptors or memory.
    """
    if is_in_socket_table(address):
        listening = re.compile(rb":%04X [0-9A-F]+:0000 0A " % address.port)  # 0A is the state LISTEN
        return any(listening.search(Path(table).read_bytes()) for table in _SOCKET_TABLES if os.path.exists(table))
    try:
        async with asyncio.timeout(CONNECT_S):
            _, writer = await asyncio.open_connection(address.host, address.port)
    except (OSError, TimeoutError) as error:
        if error.errno in RESOURCE_ERRORS:
            raise
        return False
    writer.close()
    return True


class _Endpoint(asyncio.Protocol):
    """The relay's socket to one node, which is the source of `route`."""

    transport: asyncio.Transport

    def __init__(self, relay: Relay, route: Route) -> None:
        self.stream: _Stream | None = None  # from this node to the other one
        self.reverse_stream: _Stream | None = None  # from the other node to this one
        self._relay = relay
        self._route = route
        self._early_data = b""  # received before `join`: some versions of asyncio read despite the pause
        self._has_ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.transport.pause_reading()

    def join(self, other: _Endpoint) -> None:
        """Start forwarding in both directions between this endpoint and another."""
        forward = _Stream(self._relay, self._route, self.transport, other.transport)
        backward = _Stream(self._relay, other._route, other.transport, self.transport)
        forward.reverse = backward
        backward.reverse = forward
        self.stream = other.reverse_stream = forward
        other.stream = self.reverse_stream = backward
        for endpoint, stream in ((self, forward), (other, backward)):
            stream.push(endpoint._early_data)
            if endpoint._has_ended:
                stream.end()

    def data_received(self, data: bytes) -> None:
        if self.stream is not None:
            self.stream.push(data)
            return
        self._early_data += data
        self.transport.pause_reading()

    def eof_received(self) -> bool:
        self._has_ended = True
        if self.stream is not None:
            self.stream.end()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        node, _ = self._route
        self._relay.recheck(node)
        if self.stream is not None and self.reverse_stream is not None:
            self.reverse_stream.drop()
            self.stream.end()

    def pause_writing(self) -> None:
        if self.reverse_stream is not None:
            self.reverse_stream.set_blocked(True)

    def resume_writing(self) -> None:
        if self.reverse_stream is not None:
            self.reverse_stream.set_blocked(False)


class _CallerEndpoint(_Endpoint):
    """The endpoint of the node that opened the connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._relay.spawn(self._connect())

    async def _connect(self) -> None:
        source, target = self._route
        while self._relay.is_cut(source, target) or self._relay.is_cut(target, source):
            await asyncio.sleep(POLL_S)  # a cut blocks the TCP handshake too
        other = await self._relay.connect(self._route)
        if other is not None:
            self.join(other)
            return
        # Reset the connection instead of closing it, since the other node would have refused it.
        no_linger = struct.pack("ii", 1, 0)  # on, with a timeout of 0 seconds
        with contextlib.suppress(OSError):  # some systems refuse this after the other side has reset the connection
            self.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, no_linger)
        self.transport.abort()


class _Stream:
    """One direction of a connection: forwards data from `source` to `target`, as the faults of the link allow."""

    reverse: _Stream

    def __init__(self, relay: Relay, route: Route, source: asyncio.Transport, target: asyncio.Transport) -> None:
        self._relay = relay
        self._route = route
        self._faults = relay.faults[route[0]]
        self._source = source
        self._target = target
        self._gate = ThrottledTransport(relay.limiters[route], target, self)
        self._splitter = MessageSplitter()
        self._waiting = deque[Chunk]()  # received, but not yet checked against the faults
        self._delayed = DelayQueue(self.resume)  # waiting for its delay to pass
        self._is_blocked = False  # the target node reads too slowly
        self._is_throttled = False  # the link's rate limit is reached
        self._is_ending = False
        relay.streams.add(self)

    def push(self, data: bytes) -> None:
        """Count and forward data from the source node."""
        _, target = self._route
        count_before = self._splitter.count
        self._waiting.extend(self._splitter.split(data, wait=self._faults.has_message_faults(target)))
        traffic = self._relay.traffic[self._route]
        traffic.messages += self._splitter.count - count_before
        traffic.bytes += len(data)
        self.resume()

    def end(self) -> None:
        """Forward the source node's EOF after the remaining data."""
        self._is_ending = True
        self.resume()

    def drop(self) -> None:
        """Discard all data, because the target has closed."""
        self._relay.streams.discard(self)
        self._waiting.clear()
        self._delayed.clear()
        self._gate.drop()

    def set_blocked(self, is_blocked: bool) -> None:
        """Pause or resume reading from the source, according to whether the target's write buffer is full."""
        self._is_blocked = is_blocked
        self.resume()

    def pause_writing(self) -> None:
        """Pause, because the link's rate limit is reached."""
        self._is_throttled = True
        self.resume()

    def resume_writing(self) -> None:
        """Resume, because the link has capacity again."""
        self._is_throttled = False
        self.resume()

    def resume(self) -> None:
        """Forward whatever no fault holds back, and pause or resume reading from the source."""
        if self._target.is_closing():
            self.drop()
            return
        now = steady_ticks()
        _, target = self._route
        is_cut = self._faults.active and self._faults.is_cut_to(target, now)
        if not is_cut:
            needs_whole_lines = not self._is_ending and self._faults.has_message_faults(target)
            if not needs_whole_lines and (partial_line := self._splitter.flush()):
                self._waiting.append((partial_line, False))
            while self._waiting:
                chunk, is_whole = self._waiting.popleft()
                for delay in self._faults.plan_delays(target, now, is_whole=is_whole):
                    self._delayed.put(now + delay, chunk)
        for chunk in self._delayed.take_due(now):
            self._gate.write(chunk)
        if is_cut or self._is_blocked or self._is_throttled or self._delayed.size > MAX_DELAYED:
            self._source.pause_reading()
        elif self._is_ending and not self._delayed and not self._gate.buffered_bytes():
            self._finish()
        else:
            self._source.resume_reading()

    def _finish(self) -> None:
        """Forward the EOF. Close the connection if the source is gone or the other direction has ended too."""
        streams = self._relay.streams
        is_first_call = self in streams
        streams.discard(self)
        if self._source.is_closing() or self.reverse not in streams:
            self._target.close()
        elif is_first_call:
            with contextlib.suppress(OSError):  # if the node is gone, connection_lost follows
                self._target.write_eof()
