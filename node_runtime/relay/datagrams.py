"""Carries UDP between custom nodes, at the same addresses as TCP.

A datagram from a node's CLUSTER_PORT arrives from the address that the receiver has for that node in PEERS. One from any other
port arrives from a port that the relay opens for it, so that an answer finds its way back.
"""

import asyncio
import contextlib
import socket
import sys
from collections.abc import Callable
from functools import partial

from node_runtime.clock import steady_ticks
from node_runtime.protocol.config import Address
from node_runtime.relay.links import LinkTable
from node_runtime.relay.traffic import Route

MAX_RETURN_PORTS = 256  # the one that was used longest ago is closed
MAX_DELAYED = 4 * 1024 * 1024  # bytes; further datagrams are dropped, as by a router whose queue is full
_RECEIVE_BUFFER = 4 * 1024 * 1024
_BATCH = 64  # datagrams that are read before other callbacks get to run

Sender = tuple[str, int]  # IP address and port


class DatagramLinks:
    """The UDP sockets of a relay."""

    def __init__(self, table: LinkTable) -> None:
        self._table = table
        self._loop = asyncio.get_running_loop()
        self._sockets: dict[Address, socket.socket] = {}
        self._return_ports: dict[tuple[Route, Sender], socket.socket] = {}
        self._delayed_bytes = 0
        for address in dict.fromkeys(table.links.values()):
            try:
                self._sockets[address] = self._bind(address, partial(self._receive, address))
            except OSError as error:  # most nodes use only TCP
                sys.stderr.write(f"votesync links: cannot carry UDP at {address}: {error}\n")

    def close(self) -> None:
        """Close all sockets."""
        for sock in (*self._sockets.values(), *self._return_ports.values()):
            self._close(sock)

    def _bind(self, address: Address, receive: Callable[[bytes, Sender], None]) -> socket.socket:
        def read() -> None:
            with contextlib.suppress(OSError):  # nothing more has arrived
                for _ in range(_BATCH):
                    receive(*sock.recvfrom(65536))

        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        try:
            sock.bind((address.host, address.port))
        except OSError:
            sock.close()
            raise
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536 * 2)  # macOS allows only 9 KB by default
        self._loop.add_reader(sock, read)
        return sock

    def _close(self, sock: socket.socket) -> None:
        self._loop.remove_reader(sock)
        sock.close()

    def _receive(self, address: Address, data: bytes, sender: Sender) -> None:
        if (route := self._table.find_route(address, sender[0])) is not None:
            self._forward(route, data, sender)
        else:
            self._table.spawn(self._receive_from_new_node(address, data, sender))

    async def _receive_from_new_node(self, address: Address, data: bytes, sender: Sender) -> None:
        if (route := await self._table.wait_for_route(address, sender[0])) is not None:
            self._forward(route, data, sender)

    def _forward(self, route: Route, data: bytes, sender: Sender) -> None:
        source, target = route
        nodes = self._table.nodes
        way_back = self._table.links.get((target, source))
        with contextlib.suppress(OSError):  # no file descriptor is left, so the datagram is lost
            if sender[1] == nodes[source].address.port and way_back in self._sockets:
                sock = self._sockets[way_back]
            else:
                sock = self._open_return_port(route, sender)
            if (ip := nodes[target].ip) is not None:
                self._send(route, sock, (ip, nodes[target].address.port), data)

    def _open_return_port(self, route: Route, sender: Sender) -> socket.socket:
        sock = self._return_ports.pop((route, sender), None)
        if sock is None:
            source, target = route
            entrance = self._sockets[self._table.links[route]]
            host, _ = entrance.getsockname()
            sock = self._bind(Address(host, 0), lambda answer, _: self._send((target, source), entrance, sender, answer))
        self._return_ports[route, sender] = sock
        if len(self._return_ports) > MAX_RETURN_PORTS:
            self._close(self._return_ports.pop(next(iter(self._return_ports))))
        return sock

    def _send(self, route: Route, sock: socket.socket, receiver: Sender, data: bytes) -> None:
        """Send a datagram now, or when it is released if it is held back."""
        release = self._table.late[route[0]].hold(route[1])
        if release is None:
            self._apply_faults(route, sock, receiver, data)
        else:
            release.add_done_callback(lambda _: self._apply_faults(route, sock, receiver, data))

    def _apply_faults(self, route: Route, sock: socket.socket, receiver: Sender, data: bytes) -> None:
        """Send a datagram as the faults of its link allow. A cut drops it."""

        def deliver() -> None:
            self._delayed_bytes -= len(data)
            with contextlib.suppress(OSError):  # UDP may lose it
                sock.sendto(data, receiver)

        source, target = route
        meter = self._table.meter
        meter.traffic[route].datagrams += 1
        meter.traffic[route].bytes += len(data)
        message = meter.count_sent(route, data)
        now = steady_ticks()
        delays = self._table.faults[source].plan_delays(target, now)
        if self._delayed_bytes > MAX_DELAYED and any(delays):
            delays = []
        meter.count_forwarded(message, delays)
        if delays:
            meter.count_arrival(route, now + delays[0])
        for delay in delays:
            self._delayed_bytes += len(data)
            if delay:
                self._loop.call_later(delay / 1e6, deliver)
            else:
                deliver()
