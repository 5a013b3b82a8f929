"""A proxy between custom nodes (those that are not votesync's own), which applies faults to their traffic.

Each link leads from one node to another. Links to the same node may share an address, and are then told apart by the IP address
of the sender. Replies on a connection count as traffic on the reverse link. As on a network, a connection to a node that is
down is refused, and one across a cut, or to a node that has too many to accept, gets no answer.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
from collections import defaultdict, deque
from collections.abc import Coroutine, Iterator, Mapping
from typing import NamedTuple, cast

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.delay_queue import DelayQueue
from node_runtime.net.faults.rate_limit import RateLimiter, ThrottledTransport
from node_runtime.net.faults.rules import LinkFaults
from node_runtime.platform import RESOURCE_ERRORS
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId
from node_runtime.relay import sockets
from node_runtime.relay.datagrams import DatagramLinks
from node_runtime.relay.framing import Chunk, MessageSplitter
from node_runtime.relay.presence import Presence
from node_runtime.relay.traffic import Message, Route, Traffic, TrafficLog, TrafficMeter

POLL_S = 0.02  # between checks whether a node that is down is listening again
LISTENING_POLL_S = 0.2  # between checks of a node that listens, unless one of its connections ends
NEW_NODE_S = 3.0  # how long it may take to learn the IP address of a node that has just started
REPEAT_S = 2.0  # how long the connection of a repeated message waits for a reply
BACKLOG = 4096
BUSY_ATTEMPTS = 10  # unanswered attempts to connect to a node (half a second), after which its callers have to wait too
MAX_HELD = 256 * 1024  # bytes of a connection that a cut holds back, above which its sender is paused
MAX_DELAYED = 4 * 1024 * 1024  # the same for delayed bytes


class Relay:
    """All links of a cluster. `peers` has the address of each node, and `links` the address at which each link listens."""

    def __init__(self, peers: Mapping[NodeId, Address], links: Mapping[Route, Address], log: TrafficLog | None = None) -> None:
        self.links = links
        self.nodes = {node: Presence(address) for node, address in peers.items()}
        self.faults = {node: LinkFaults(node, peers) for node in peers}
        self.meter = TrafficMeter(peers, log)
        self.limiters = {(source, target): RateLimiter(self.faults[source], target) for source, target in self.meter.traffic}
        self.starts = dict.fromkeys(peers, 0)  # how many times each node was seen to start listening
        self.streams: set[_Stream] = set()
        self.routes_at = defaultdict[Address, list[Route]](list)
        for route, address in links.items():
            self.routes_at[address].append(route)
        self._entrances: dict[Address, _Entrance] = {}
        self._datagrams: DatagramLinks | None = None
        self._recheck_events = {node: asyncio.Event() for node in peers}
        self._check_locks = {node: asyncio.Lock() for node in peers}
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def traffic(self) -> Mapping[Route, Traffic]:
        """What has passed each link so far."""
        for entrance in self._entrances.values():
            entrance.count_blocked()
        return self.meter.traffic

    def start(self) -> None:
        """Open the links to each node as soon as it listens."""
        self._datagrams = DatagramLinks(self)
        for node in self.nodes:
            self.spawn(self._watch(node))

    async def close(self) -> None:
        """Close all links."""
        if self._datagrams is not None:
            self._datagrams.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for entrance in self._entrances.values():
            await entrance.close()

    def spawn(self, coroutine: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Run a coroutine until it finishes or the relay closes. An exception in it ends the process."""
        loop = asyncio.get_running_loop()

        def on_task_done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()) is not None:
                loop.call_exception_handler({"message": "a task failed", "exception": error})

        task = loop.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(on_task_done)
        return task

    def resume_streams(self) -> None:
        """Apply faults that have changed or expired: block or allow connections, and forward what is no longer held back."""
        self._update_entrances()
        for stream in list(self.streams):
            stream.resume()

    async def wait_for_open_links(self) -> list[NodeId]:
        """Wait until the links to all listening nodes are open, and return those nodes."""
        are_listening = await asyncio.gather(*map(self._check, self.nodes))
        return list(itertools.compress(self.nodes, are_listening))

    def messages_sent_by(self, node: NodeId) -> int:
        """Return how many messages a node has sent to the others."""
        return sum(traffic.messages for (source, _), traffic in self.meter.traffic.items() if source == node)

    def recheck(self, node: NodeId, *, was_refused: bool = False) -> None:
        """Check again whether a node is up, because a connection with it has failed or closed."""
        self.nodes[node].suspect(was_refused=was_refused)
        self._recheck_events[node].set()

    def blocks_handshake(self, route: Route) -> bool:
        """Return whether a link is cut in either direction."""
        source, target = route
        now = steady_ticks()
        return self.faults[source].is_cut_to(target, now) or self.faults[target].is_cut_to(source, now)

    def find_route(self, address: Address, sender_ip: str) -> Route | None:
        """Return the link that a sender uses at one of the relay's addresses, or None if the sender is unknown."""
        routes = self.routes_at[address]
        if len(routes) > 1:
            routes = [(source, target) for source, target in routes if self.nodes[source].ip == sender_ip]
        return routes[0] if len(routes) == 1 else None

    async def wait_for_route(self, address: Address, sender_ip: str) -> Route | None:
        """Like `find_route`, but give the relay time to learn the address of a node that has just started."""
        for _ in range(int(NEW_NODE_S / POLL_S)):
            if (route := self.find_route(address, sender_ip)) is not None:
                return route
            await asyncio.sleep(POLL_S)
        return None

    def _update_entrances(self) -> None:
        for entrance in self._entrances.values():
            entrance.update_filter()

    async def _watch(self, node: NodeId) -> None:
        recheck = self._recheck_events[node]
        while True:
            recheck.clear()
            is_listening = await self._check(node)
            await asyncio.sleep(POLL_S)
            if is_listening:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(LISTENING_POLL_S):
                        await recheck.wait()

    async def _check(self, node: NodeId) -> bool:
        """Open the links to a node if it listens, or else close them. Return whether it listens."""
        async with self._check_locks[node]:
            while True:
                try:
                    return await self._open_or_close_links(node)
                except OSError as error:
                    if error.errno not in RESOURCE_ERRORS:
                        raise
                    await asyncio.sleep(POLL_S)

    async def _open_or_close_links(self, node: NodeId) -> bool:
        presence = self.nodes[node]
        was_listening = presence.is_listening
        old_ip = presence.ip
        is_listening = await presence.check()
        if is_listening and not was_listening:
            self.starts[node] += 1
        if presence.ip != old_ip:
            self._update_entrances()
        for address in {address for (_, target), address in self.links.items() if target == node}:
            if is_listening and address not in self._entrances:
                self._entrances[address] = _Entrance(self, address, node)
            elif not is_listening and address in self._entrances:
                await self._entrances.pop(address).close()
        return is_listening


class _Entrance:
    """A port at which the relay accepts connections for a node. It passes them on one at a time, which keeps their order."""

    def __init__(self, relay: Relay, address: Address, target: NodeId) -> None:
        self._relay = relay
        self._address = address
        self._target = target
        self._routes = relay.routes_at[address]
        self._cut_routes: list[Route] = []
        self._ignored_ips: set[str] = set()
        self._dropped_packets = 0
        self._is_target_busy = False
        self._socket = sockets.create_tcp_socket()
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self._socket.bind((address.host, address.port))
            self.update_filter()
            self._socket.listen(BACKLOG)
        except OSError:
            self._socket.close()
            raise
        self._task = relay.spawn(self._serve())

    async def close(self) -> None:
        """Stop listening, which resets the connections that have not been passed on."""
        self.count_blocked()
        self._task.cancel()
        try:
            await asyncio.wait([self._task])
        finally:
            self._socket.close()

    def update_filter(self) -> None:
        """Ignore the handshakes that would get no answer on a network."""
        self.count_blocked()
        self._cut_routes = list(filter(self._relay.blocks_handshake, self._routes))
        sockets.ignore_all_packets(self._socket, is_ignoring=self._is_target_busy or self._cut_routes == self._routes)
        ips = set(filter(None, (self._relay.nodes[source].ip for source, _ in self._cut_routes)))
        for ip in ips ^ self._ignored_ips:
            sockets.ignore_packets_from(self._socket, ip, is_ignoring=ip in ips)
        self._ignored_ips = ips

    def count_blocked(self) -> None:
        """Count the handshakes that were ignored since the last call. The kernel does not tell which link they were for."""
        total = sockets.count_dropped_packets(self._socket)
        for route in self._cut_routes:
            self._relay.meter.traffic[route].blocked += total - self._dropped_packets
        self._dropped_packets = total

    async def _serve(self) -> None:
        while True:
            try:
                caller, (ip, _) = await asyncio.get_running_loop().sock_accept(self._socket)
            except OSError:  # no file descriptor is left, or the caller is gone
                await asyncio.sleep(POLL_S)
                continue
            sockets.ignore_all_packets(caller, is_ignoring=False)  # it inherits that if its handshake had begun
            with _reset_on_error(caller):
                route = await self._relay.wait_for_route(self._address, ip)
            if route is None:
                sockets.reset_connection(caller)
            elif self._relay.blocks_handshake(route):  # on a system that cannot ignore handshakes
                self._relay.meter.traffic[route].blocked += 1
                self._relay.spawn(self._pass_on(caller, route))
            else:
                await self._pass_on(caller, route)

    async def _pass_on(self, caller: socket.socket, route: Route) -> None:
        relay = self._relay
        relay.meter.traffic[route].connections += 1
        with _reset_on_error(caller):
            while relay.blocks_handshake(route):
                await asyncio.sleep(POLL_S)
            callee = await self._connect()
        if callee is None:
            sockets.reset_connection(caller)  # it is too late to refuse it
            relay.recheck(self._target, was_refused=True)
        else:
            relay.spawn(_join(relay, route, caller, callee))

    async def _connect(self) -> socket.socket | None:
        """Connect to the node, however long it takes to accept. Return None if it is down."""
        node = self._relay.nodes[self._target]
        callee = None
        attempts = itertools.count()
        while callee is None and node.ip is not None:
            attempt = next(attempts)
            self._set_target_busy(attempt >= BUSY_ATTEMPTS)
            try:
                callee = await sockets.try_connect(node.ip, node.address.port, attempt)
            except OSError as error:
                if error.errno not in RESOURCE_ERRORS:
                    break
                await asyncio.sleep(POLL_S)
        self._set_target_busy(False)
        return callee

    def _set_target_busy(self, is_busy: bool) -> None:
        if is_busy != self._is_target_busy:
            self._is_target_busy = is_busy
            self.update_filter()


@contextlib.contextmanager
def _reset_on_error(caller: socket.socket) -> Iterator[None]:
    """Reset a connection if the task that handles it is cancelled or fails."""
    try:
        yield
    except BaseException:
        sockets.reset_connection(caller)
        raise


async def _join(relay: Relay, route: Route, caller: socket.socket, callee: socket.socket) -> None:
    """Forward data in both directions between two connected sockets."""
    source, target = route
    loop = asyncio.get_running_loop()
    try:
        _, first = await loop.connect_accepted_socket(lambda: _Endpoint(relay, route), caller)
    except OSError:  # some systems fail every call on a socket whose other end is gone
        caller.close()
        callee.close()
        return
    try:
        _, second = await loop.connect_accepted_socket(lambda: _Endpoint(relay, (target, source)), callee)
    except OSError:
        first.transport.abort()
        callee.close()
        return
    first.join(second)


async def _repeat(relay: Relay, route: Route, data: bytes) -> None:
    """Deliver a message once more, on a connection of its own. The reply is discarded."""
    node = relay.nodes[route[1]]
    if node.ip is None or relay.blocks_handshake(route):
        return
    with contextlib.suppress(OSError):  # the node is gone, or does not close the connection
        async with asyncio.timeout(REPEAT_S):
            reader, writer = await asyncio.open_connection(node.ip, node.address.port)
            with contextlib.closing(writer):
                writer.write(data)
                writer.write_eof()
                relay.meter.count_repeated(route, data)
                await reader.read(MAX_HELD)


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
        forward.may_repeat = True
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


class _Piece(NamedTuple):
    """A chunk of a stream, and the message that begins with it, if any. `is_free`: it may be repeated or overtaken there."""

    chunk: Chunk
    message: Message | None
    is_free: bool


class _Stream:
    """One direction of a connection: forwards data from `source` to `target`, as the faults of the link allow.

    As long as the two directions take turns, the connection is a dialogue, in which a reply belongs to the request before it.
    No message is repeated or overtaken within a dialogue. If it has only one request, that can be repeated on a new connection.
    """

    reverse: _Stream

    def __init__(self, relay: Relay, route: Route, source: asyncio.Transport, target: asyncio.Transport) -> None:
        self._relay = relay
        self._route = route
        self._faults = relay.faults[route[0]]
        self._source = source
        self._target = target
        self._gate = ThrottledTransport(relay.limiters[route], target, self)
        self._splitter = MessageSplitter()
        self._waiting = deque[_Piece]()  # received, but not yet checked against the faults
        self._waiting_bytes = 0
        self._delayed = DelayQueue(self.resume)  # waiting for its delay to pass
        self.may_repeat = False  # it comes from the caller, and has had no message yet
        self._is_dialogue = True
        self._has_sent_last = False
        self._to_repeat: bytes | None = None  # if no other message follows
        self._latest_due = 0  # tick at which all that is delayed will have been forwarded
        self._earliest_due = 0  # tick before which nothing may be forwarded, since it would land inside of another message
        self._unfinished: Message | None = None  # is recorded when the rest of it has come
        self._unfinished_delays: list[int] = []
        self._is_blocked = False  # the target node reads too slowly
        self._is_throttled = False  # the link's rate limit is reached
        self._is_ending = False
        relay.streams.add(self)

    def push(self, data: bytes) -> None:
        """Count and forward data from the source node."""
        _, target = self._route
        for chunk in self._splitter.split(data, wait=self._faults.has_message_faults(target)):
            self._add_chunk(chunk)
        self._relay.meter.traffic[self._route].bytes += len(data)
        self.resume()

    def _add_chunk(self, chunk: Chunk) -> None:
        message = self._relay.meter.count_sent(self._route, chunk.data) if chunk.is_first else None
        if message is not None:
            if self._has_sent_last:
                self._is_dialogue = self.reverse._is_dialogue = False
            self._has_sent_last = True
            self.reverse._has_sent_last = False
        self._waiting.append(_Piece(chunk, message, is_free=chunk.is_whole and not self._is_dialogue))
        self._waiting_bytes += len(chunk.data)
        if message is not None and self._is_cut(message.sent):
            self._relay.meter.count_held(message)

    def _is_cut(self, now: int) -> bool:
        return self._faults.active and self._faults.is_cut_to(self._route[1], now)

    def end(self) -> None:
        """Forward the source node's EOF after the remaining data."""
        self._is_ending = True
        self.resume()

    def drop(self) -> None:
        """Discard all data, because the target has closed."""
        self._relay.streams.discard(self)
        self._conclude()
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
        is_cut = self._is_cut(now)
        if not is_cut:
            self._apply_faults(now)
        # One write, since a program may rely on getting with one `recv` what the other one sent with one `send`.
        if due := b"".join(self._delayed.take_due(now)):
            self._gate.write(due)
        if self._is_blocked or self._is_throttled or self._waiting_bytes > MAX_HELD or self._delayed.size > MAX_DELAYED:
            self._source.pause_reading()
        elif not self._is_ending:
            self._source.resume_reading()
        elif not is_cut and not self._delayed and not self._gate.buffered_bytes():
            self._finish()

    def _apply_faults(self, now: int) -> None:
        """Decide for each waiting piece whether and when it is forwarded."""
        _, target = self._route
        if (self._is_ending or not self._faults.has_message_faults(target)) and (partial_line := self._splitter.flush()):
            self._add_chunk(Chunk(partial_line))
        self._waiting_bytes = 0
        while self._waiting:
            chunk, message, is_free = self._waiting.popleft()
            delays = self._plan_delays(chunk, now, is_free=is_free)
            for delay in delays:
                self._delay(chunk.data, now + delay, is_free=is_free)
            if message is not None:
                self._record_unfinished()
                self._unfinished = message
                self._unfinished_delays = delays
            elif self._unfinished is not None:
                self._unfinished.extend(chunk.data)
            if not chunk.is_unfinished:
                self._record_unfinished()
            if not delays and not chunk.is_whole:
                self._reset()

    def _plan_delays(self, chunk: Chunk, now: int, *, is_free: bool) -> list[int]:
        """Return the delay of each copy of a chunk that is forwarded on this connection."""
        _, target = self._route
        is_message = chunk.is_whole or (self._splitter.is_http and chunk.is_first)
        delays = self._faults.plan_delays(target, now, is_whole=is_message)
        self._to_repeat = chunk.data if self.may_repeat and chunk.is_whole and len(delays) > 1 else None
        self.may_repeat = False
        if is_free:
            return delays
        if chunk.is_first and self._faults.has_message_faults(target) and (not is_message or len(delays) > 1):
            self._relay.meter.traffic[self._route].spared += 1
        return delays[:1]

    def _delay(self, data: bytes, due: int, *, is_free: bool) -> None:
        """Forward data at tick `due`, or later if that is needed to keep what is not free in its place."""
        if not is_free:
            self._earliest_due = max(due, self._latest_due)
        due = max(due, self._earliest_due)
        self._latest_due = max(due, self._latest_due)
        self._delayed.put(due, data)

    def _record_unfinished(self) -> None:
        if self._unfinished is not None:
            is_throttled = self._relay.limiters[self._route].is_limited()
            self._relay.meter.count_forwarded(self._unfinished, self._unfinished_delays, is_throttled=is_throttled)
            self._unfinished = None

    def _conclude(self) -> None:
        """Do what had to wait for the end of the stream."""
        self._record_unfinished()
        if self._to_repeat is not None:
            self._relay.spawn(_repeat(self._relay, self._route, self._to_repeat))
            self._to_repeat = None

    def _reset(self) -> None:
        """Reset the connection at both ends, since an HTTP message cannot be left out of it."""
        self.drop()
        self.reverse.drop()
        for transport in self._source, self._target:
            sockets.reset_on_close(transport.get_extra_info("socket"))
            transport.abort()

    def _finish(self) -> None:
        """Forward the EOF. Close the connection if the source is gone or the other direction has ended too."""
        streams = self._relay.streams
        is_first_call = self in streams
        streams.discard(self)
        self._conclude()
        if self._source.is_closing() or self.reverse not in streams:
            self._target.close()
        elif is_first_call:
            with contextlib.suppress(OSError):  # if the node is gone, connection_lost follows
                self._target.write_eof()
