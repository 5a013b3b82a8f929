"""The client port: all client connections, and their shared limits on number, time and memory (invariants 52 and 61).

`listener` accepts connections, `connection` handles one of them, and `pacing` decides whose requests come next. The
protocol handlers (`json_protocol`, `text_protocol`, `http`) parse requests. `readers` serves reads of the file.
"""

import asyncio
import itertools
import secrets
from collections import deque
from operator import attrgetter

from node_runtime.net.clients.buffers import Inboxes
from node_runtime.net.clients.connection import ClientConnection
from node_runtime.net.clients.interfaces import GatewayBackend
from node_runtime.net.clients.json_protocol import SessionOwners
from node_runtime.net.clients.pacing import Pacer
from node_runtime.net.clients.readers import Readers
from node_runtime.net.listener import AcceptPacing, Listener
from node_runtime.net.tls_transport import BufferedTlsTransport
from node_runtime.protocol.budget import REPLIES
from node_runtime.protocol.config import Address, NodeConfig, is_loopback
from node_runtime.tls import find_read_token, load_token, server_context

MAX_CONNECTIONS = 4096
LINE_TIMEOUT_S = 10.0
_OVER_BUDGET_LINE_TIMEOUT_S = 1.0  # time allowed for completing a line while the inboxes are over their budget
_PERIOD_S = 0.5  # the length of a period
_BACKLOG = 512  # messages that connections with a backlog may have in the node's queue
_MAX_CHURN = 16  # useless connections per period; above this, new connections start out rate-limited


class Gateway:
    """Listens on `config.client_address`. One event loop owns it; nothing here is thread-safe."""

    def __init__(self, config: NodeConfig, backend: GatewayBackend, *, line_timeout_s: float = LINE_TIMEOUT_S) -> None:
        self.backend = backend
        self.node = config.node
        self._tls = None if config.tls is None else server_context(config.tls, allow_anonymous=True)
        self.token = None if config.token_file is None else load_token(config.token_file)
        if config.token_file is None:
            is_open = config.open_reads or is_loopback(config.client_address.host)
            self.readers = Readers(backend, None, is_open=is_open)
        else:
            self.readers = Readers(backend, find_read_token(config.token_file), is_open=False)
        self._line_timeout_s = line_timeout_s
        self._address = config.client_address
        self._accept_pacing = AcceptPacing(self._free_descriptor)
        self._listener: Listener | None = None
        self._connections: dict[ClientConnection, None] = {}  # oldest first
        self._idle_connections: deque[ClientConnection] = deque()  # as of `_idle_listed_period`; the longest idle is first
        self._idle_listed_period = 0
        self.session_owners = SessionOwners()
        self.dirty: list[ClientConnection] = []  # connections with replies for the next flush
        self.pacer = Pacer(self._backlog_room, lambda: self.period - self.interactive_period <= 1)
        self.period = 0  # half seconds since the start
        self.interactive_period = -2  # the last period in which a connection without a backlog appended a message
        self._useless = 0  # connections that closed without sending a message, in this period
        self._useless_before = 0  # the same, in the previous period
        self.deadlines: dict[ClientConnection, float] = {}  # for completing a request, or for closing after a refusal
        self.inboxes = Inboxes()
        self._period_timer: asyncio.TimerHandle | None = None
        self._text_sessions = (f"t{config.node}-{secrets.token_hex(4)}-{number}" for number in itertools.count(1))

    async def start(self) -> None:
        """Start listening.

        Raises: OSError if the port is in use or the address does not exist.
        """
        self._listener = await Listener.bind(self._address.host, self._address.port, self._create_protocol, self._accept_pacing)
        self._period_timer = asyncio.get_running_loop().call_later(_PERIOD_S, self._on_period)

    async def close(self) -> None:
        """Stop listening, send the queued replies, and close every connection."""
        if self._period_timer is not None:
            self._period_timer.cancel()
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
        """The addresses that it listens on, with the actual port if port 0 was configured."""
        return [] if self._listener is None else self._listener.addresses

    @property
    def connections(self) -> int:
        """The number of connected clients."""
        return len(self._connections)

    def flush(self) -> None:
        """Send the queued replies, in one write per connection, and resume connections that were waiting for the node."""
        dirty = self.dirty
        self.dirty = []
        for connection in dirty:
            connection.flush_replies()
        if self.pacer.backlog:
            self.pacer.resume()
        if self.readers.idle:
            self.readers.wake_if_log_grew()

    def reject_clients(self, enabled: bool) -> None:
        """Start or stop rejecting all clients, including connected ones, so that they move to another node."""
        if enabled and not self._accept_pacing.rejects_all:
            for connection in list(self._connections):
                connection.abort()
        self._accept_pacing.rejects_all = enabled

    def has_churn(self) -> bool:
        """Return whether many connections have recently closed without sending a message."""
        return max(self._useless_before, self._useless) > _MAX_CHURN

    def new_text_session(self) -> str:
        """Return a session name for a connection that uses the text protocol. It is unique across restarts."""
        return next(self._text_sessions)

    # --- called by the connections ---

    def add(self, connection: ClientConnection) -> bool:
        """Register a new connection, evicting the longest idle one if necessary. Return False if there is no room."""
        if len(self._connections) >= MAX_CONNECTIONS and not self._evict_idle_connection():
            self.backend.on_refused("client", "connections")
            return False
        self._connections[connection] = None
        return True

    def drop(self, connection: ClientConnection) -> None:
        """Unregister a connection that has closed."""
        if connection in self._connections:
            del self._connections[connection]
            if not connection.was_useful():
                self._useless += 1
        self.pacer.discard(connection)
        self.readers.discard(connection)
        self.deadlines.pop(connection, None)

    def set_deadline(self, connection: ClientConnection, seconds: float | None = None) -> None:
        """Call `connection.on_deadline` after `seconds`; by default, after the time allowed for completing a request."""
        if seconds is None:
            seconds = self._line_timeout_s
        self.deadlines[connection] = asyncio.get_running_loop().time() + seconds

    # --- limits ---

    def _create_protocol(self) -> asyncio.BaseProtocol:
        connection = ClientConnection(self)
        if self._tls is not None or self.token is not None:
            self.set_deadline(connection)  # for finishing the handshake and presenting the token
        if self._tls is None:
            return connection
        return BufferedTlsTransport(connection, self._tls, connection.on_tls_failure, is_server=True)

    def _backlog_room(self) -> int:
        """Return how many messages the node can take from connections with a backlog."""
        if not self.backend.can_take(has_pending=True):
            return 0
        return _BACKLOG - self.backend.queue_length()

    def _free_descriptor(self) -> bool:
        if self._evict_idle_connection():
            return True
        self.backend.on_refused("client", "descriptors")
        return False

    def _evict_idle_connection(self) -> bool:
        """Close the connection that has been idle the longest. Return False if none is idle."""
        connection = self._pop_idle_connection()
        if connection is None:
            self._list_idle_connections()
            connection = self._pop_idle_connection()
        if connection is None:
            return False
        del self._connections[connection]
        self.backend.on_refused("client", "idle")
        connection.evict()
        return True

    def _list_idle_connections(self) -> None:
        """Sort the idle connections by their last activity. That is slow, so one list serves for many evictions."""
        idle = [connection for connection in self._connections if connection.is_idle()]
        self._idle_connections = deque(sorted(idle, key=attrgetter("active_period")))
        self._idle_listed_period = self.period

    def _pop_idle_connection(self) -> ClientConnection | None:
        """Take the next connection from the list. Skip those that have closed, or have been used since it was made."""
        while self._idle_connections:
            connection = self._idle_connections.popleft()
            is_unused = connection.active_period <= self._idle_listed_period and connection.is_idle()
            if is_unused and connection in self._connections:
                return connection
        return None

    def _on_period(self) -> None:
        """Start a new period, and enforce the deadlines and the budget for unread replies."""
        self.period += 1
        self._useless_before = self._useless
        self._useless = 0
        loop = asyncio.get_running_loop()
        for connection in self._find_overdue(loop.time()):
            del self.deadlines[connection]
            connection.on_deadline()
        self._disconnect_slow_clients()
        self._period_timer = loop.call_later(_PERIOD_S, self._on_period)

    def _find_overdue(self, now: float) -> list[ClientConnection]:
        """Return the connections whose deadline has passed.

        While the inboxes are over their budget, deadlines come earlier, except for connections that the node is not reading.
        """
        early_cutoff = now
        if self.inboxes.is_over_budget:
            early_cutoff += max(0.0, self._line_timeout_s - _OVER_BUDGET_LINE_TIMEOUT_S)
        overdue = []
        for connection, deadline in self.deadlines.items():
            cutoff = now if connection in self.inboxes.waiting else early_cutoff
            if deadline <= cutoff:
                overdue.append(connection)
        return overdue

    def _disconnect_slow_clients(self) -> None:
        """Disconnect the clients with the most unread replies until the total is within the budget."""
        unread = {connection: size for connection in self._connections if (size := connection.unsent_bytes())}
        total = sum(unread.values())
        for connection in sorted(unread, key=unread.__getitem__, reverse=True):
            if total <= REPLIES:
                break
            total -= unread[connection]
            connection.disconnect_slow_client()
