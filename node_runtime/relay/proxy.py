"""Accepts the connections between custom nodes (those that are not votesync's own), and hands them to `streams`.

As on a network, a connection to a node that is down is refused, and one across a cut, or to a node that has too many to accept,
gets no answer.
"""

import asyncio
import contextlib
import itertools
import socket
from collections.abc import Iterator, Mapping

from node_runtime.clock import steady_ticks
from node_runtime.platform import RESOURCE_ERRORS
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId
from node_runtime.relay import sockets
from node_runtime.relay.datagrams import DatagramLinks
from node_runtime.relay.links import POLL_S, LinkTable
from node_runtime.relay.streams import Stream, join
from node_runtime.relay.traffic import Route, Traffic, TrafficLog

LISTENING_POLL_S = 0.2  # between checks of a node that listens, unless one of its connections ends
BACKLOG = 4096
BUSY_ATTEMPTS = 10  # unanswered attempts to connect to a node (half a second), after which its callers have to wait too


class Relay(LinkTable):
    """Keeps the links to each node open for as long as it listens."""

    def __init__(self, peers: Mapping[NodeId, Address], links: Mapping[Route, Address], log: TrafficLog | None = None) -> None:
        super().__init__(peers, links, log)
        self.starts = dict.fromkeys(peers, 0)  # how many times each node was seen to start listening
        self.streams: set[Stream] = set()
        self._entrances: dict[Address, _Entrance] = {}
        self._datagrams: DatagramLinks | None = None
        self._check_locks = {node: asyncio.Lock() for node in peers}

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
        while self._entrances:
            _, entrance = self._entrances.popitem()
            await entrance.close()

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
            del self._task  # the traceback of its cancellation refers to this entrance (invariant 121)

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
                caller, ip = await sockets.accept_connection(self._socket)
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
            elif (release := self._relay.late[route[0]].hold(route[1])) is not None:
                self._relay.spawn(self._pass_on_late(caller, route, release))
            elif hold := sum(rule.draw_hold() for rule in self._relay.faults[route[0]].rules_to(route[1], steady_ticks())):
                self._relay.spawn(self._pass_on(caller, route, hold))
            else:
                await self._pass_on(caller, route)

    async def _pass_on_late(self, caller: socket.socket, route: Route, release: asyncio.Future[None]) -> None:
        with _reset_on_error(caller):
            await release
        await self._pass_on(caller, route)

    async def _pass_on(self, caller: socket.socket, route: Route, hold: int = 0) -> None:
        """Connect a caller to the node, after `reorder` has held it back for `hold` ticks."""
        relay = self._relay
        traffic = relay.meter.traffic[route]
        with _reset_on_error(caller):
            if hold:
                earlier = traffic.connections
                await asyncio.sleep(hold / 1e6)
                traffic.overtaking += traffic.connections > earlier
            traffic.connections += 1
            while relay.blocks_handshake(route):
                await asyncio.sleep(POLL_S)
            callee = await self._connect()
        if callee is None:
            sockets.reset_connection(caller)  # it is too late to refuse it
            relay.recheck(self._target, was_refused=True)
        else:
            relay.spawn(join(relay, relay.streams, route, caller, callee))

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
