"""The client port: all connections of clients, and what they share (rules 52 and 61).

`listener` lets them in, `client_connection` is one of them, `pacing` says whose requests are next, and a conversation
(`native_protocol`, `text_protocol`) knows no socket. `readers` sends the file to those who read it.
Here are the limits: number, time and memory.
"""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
import secrets

from node_runtime.net.client_connection import ClientConnection
from node_runtime.net.client_port import NodePort, Replies
from node_runtime.net.inboxes import Inboxes
from node_runtime.net.listener import AcceptPacing, Listener
from node_runtime.net.pacing import Pacer
from node_runtime.net.readers import Readers
from node_runtime.net.secured import Secured
from node_runtime.protocol.budget import REPLIES
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.tls import find_read_token, read_token, server_context

__all__ = ["Gateway", "NodePort", "Replies"]

MAX_CONNECTIONS = 4096
HALF_LINE_S = 10.0
_HURRIED_S = 1.0  # what half a line may take while the inboxes are over their budget
_WATCH_S = 0.5
_BACKLOG = 512  # messages that connections with a backlog may have in the node's queue
_MAX_CHURN = 16  # useless connections that ended in half a second; after more, new ones start in the limited queue


class Gateway:
    """Listens on `config.client_address`. One event loop owns it; nothing here is thread-safe."""

    def __init__(self, config: NodeConfig, port: NodePort, *, half_line_s: float = HALF_LINE_S) -> None:
        self.port = port
        self.node = config.node
        self._tls = None if config.tls is None else server_context(config.tls, guests=True)
        self.token = None if config.token_file is None else read_token(config.token_file)
        if config.token_file is None:
            self.readers = Readers(port, None, is_open=config.open_reads or _is_loopback(config.client_address.host))
        else:
            self.readers = Readers(port, find_read_token(config.token_file), is_open=False)
        self._half_line_s = half_line_s
        self._address = config.client_address
        self._accept_pacing = AcceptPacing(self._free_descriptor)
        self._listener: Listener | None = None
        self._connections: dict[ClientConnection, None] = {}  # in the order in which they came
        self._silent: list[tuple[int, ClientConnection]] = []  # since when; the longest silent one last
        self.dirty: list[ClientConnection] = []  # those with replies wait for the next flush here
        self.pacer = Pacer(self._room, lambda: self.period - self.light_period <= 1)
        self.period = 0  # half seconds since the start
        self.light_period = -2  # when a connection without a backlog appended last
        self._useless = self._churn = 0  # connections that ended without a message in this half second, and in the one before
        self.deadlines: dict[ClientConnection, float] = {}  # of connections that owe the rest of a line, or their end
        self.inboxes = Inboxes()
        self._watch: asyncio.TimerHandle | None = None
        self._text_names = (f"t{config.node}-{secrets.token_hex(4)}-{number}" for number in itertools.count(1))

    async def start(self) -> None:
        """Listen.

        Raises: OSError (port taken, no such address).
        """
        self._listener = await Listener.bind(self._address.host, self._address.port, self._accepted, self._accept_pacing)
        self._watch = asyncio.get_running_loop().call_later(_WATCH_S, self._look)

    async def close(self) -> None:
        """Stop listening, send what replies there are, and close every connection."""
        if self._watch is not None:
            self._watch.cancel()
        self.pacer.close()
        self.readers.close()
        if self._listener is not None:
            self._listener.close()
        self.flush()
        for connection in list(self._connections):
            connection.close()
        await asyncio.sleep(0)  # lets connection_lost run

    @property
    def addresses(self) -> list[Address]:
        """Where it listens; the port is the real one where the configured one was 0."""
        return [] if self._listener is None else self._listener.addresses

    @property
    def connections(self) -> int:
        """How many clients are connected."""
        return len(self._connections)

    def flush(self) -> None:
        """Send the replies that are queued, one write a connection, and go on with connections that wait for the node."""
        dirty, self.dirty = self.dirty, []
        for connection in dirty:
            connection.write()
        if self.pacer.backlog:
            self.pacer.resume()
        if self.readers.idle:
            self.readers.notice_growth()

    def turn_away(self, is_on: bool) -> None:
        """Whether clients have to go on at another node, those that are connected too."""
        if is_on and not self._accept_pacing.rejects_all:
            for connection in list(self._connections):
                connection.abort()
        self._accept_pacing.rejects_all = is_on

    def has_churn(self) -> bool:
        """Whether connections come and go quickly, and bring nothing."""
        return max(self._churn, self._useless) > _MAX_CHURN

    def text_name(self) -> str:
        """A session name for a connection in the text protocol, new in every life of the node."""
        return next(self._text_names)

    # --- for the connections ---

    def add(self, connection: ClientConnection) -> bool:
        """Whether there is room for one more: the connection that has been silent for the longest time makes it."""
        if len(self._connections) >= MAX_CONNECTIONS and not self._dismiss_one():
            self.port.on_refused("client", "connections")
            return False
        self._connections[connection] = None
        return True

    def drop(self, connection: ClientConnection) -> None:
        """The connection is gone."""
        if connection in self._connections:
            del self._connections[connection]
            self._useless += not connection.was_useful()
        self.pacer.discard(connection)
        self.readers.discard(connection)
        self.deadlines.pop(connection, None)

    def expect(self, connection: ClientConnection, seconds: float | None = None) -> None:
        """The rest of a line is due; or the client's end of a connection that was refused."""
        loop = asyncio.get_running_loop()
        self.deadlines[connection] = loop.time() + (self._half_line_s if seconds is None else seconds)

    # --- limits ---

    def _accepted(self) -> asyncio.BaseProtocol:
        connection = ClientConnection(self)
        if self._tls is not None or self.token is not None:
            self.expect(connection)  # to finish the handshake and show the token
        if self._tls is None:
            return connection
        return Secured(connection, self._tls, connection.fail, is_server=True)

    def _room(self) -> int:
        """How many messages the node takes from connections with a backlog."""
        return _BACKLOG - self.port.waiting() if self.port.can_take(more=True) else 0

    def _free_descriptor(self) -> bool:
        if self._dismiss_one():
            return True
        self.port.on_refused("client", "descriptors")
        return False

    def _dismiss_one(self) -> bool:
        """Close the connection that has been silent for the longest time; False if all wait for answers."""
        for is_new in (False, True):
            if is_new:
                silent = [(connection.seen, connection) for connection in self._connections if connection.is_silent()]
                self._silent = sorted(silent, key=_since)
                self._silent.reverse()
            while self._silent:
                since, connection = self._silent.pop()
                if connection.seen == since and connection in self._connections and connection.is_silent():
                    del self._connections[connection]
                    self.port.on_refused("client", "idle")
                    connection.dismiss()
                    return True
        return False

    def _look(self) -> None:
        """Deadlines and memory are looked at once in a while."""
        self.period += 1
        self._churn, self._useless = self._useless, 0
        loop = asyncio.get_running_loop()
        now = loop.time()
        inboxes = self.inboxes
        hurried = now + max(0.0, self._half_line_s - _HURRIED_S) if inboxes.is_over_budget else now
        for connection in [one for one, due in self.deadlines.items() if due <= (now if one in inboxes.waiting else hurried)]:
            del self.deadlines[connection]
            connection.overdue()
        self._cut_off_slow_readers()
        self._watch = loop.call_later(_WATCH_S, self._look)

    def _cut_off_slow_readers(self) -> None:
        """Together, clients may leave only so much unread."""
        unread = {connection: size for connection in self._connections if (size := connection.unread())}
        total = sum(unread.values())
        for connection in sorted(unread, key=unread.__getitem__, reverse=True):
            if total <= REPLIES:
                break
            total -= unread[connection]
            connection.cut_off()


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _since(silent: tuple[int, ClientConnection]) -> int:
    return silent[0]
