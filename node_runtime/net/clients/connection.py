"""One client connection: its state, its inbox of unprocessed input, and its queue of replies.

What a connection does depends only on its `ConnectionState`. `TRANSITIONS` lists every way in which that state can change.
"""

import asyncio
import contextlib
import socket
from enum import Enum, auto
from typing import Any, Protocol, cast

from node_runtime.net.clients.buffers import Inboxes
from node_runtime.net.clients.http import HttpHandler, format_response, is_http
from node_runtime.net.clients.interfaces import GatewayBackend, ProtocolHandler, WaitReason
from node_runtime.net.clients.json_protocol import JsonHandler, SessionOwners
from node_runtime.net.clients.pacing import FIRST_SLICE, FREE_BURST, FREE_REQUESTS, SLICE, Pacer
from node_runtime.net.clients.readers import Readers
from node_runtime.net.clients.text_protocol import PREFIX, TextHandler
from node_runtime.protocol.client_lines import error_line
from node_runtime.protocol.messages import NodeId

MAX_UNREAD = 1024 * 1024  # bytes of replies that a client may leave unread
MAX_LINGER = 1024 * 1024  # bytes that a refused client may still send before it is disconnected
LINGER_S = 2.0
_WRITE_HIGH_WATER = 256 * 1024  # bytes of unread replies
_READER_SOCKET_BUFFER = 64 * 1024  # by default, the kernel would buffer megabytes for each slow reader
_ONE_SECOND = 2  # in periods of the gateway
_FRAGMENT = 512  # bytes; a smaller read that completes no request counts as overhead


class ConnectionState(Enum):
    """What a connection is doing."""

    OPEN = auto()  # reads requests; the inbox holds at most one incomplete request
    WAITING = auto()  # reads nothing: the inbox waits for the pacer, for an earlier reply, or for memory
    WRITE_BLOCKED = auto()  # reads nothing: the client is not reading its replies
    HALF_CLOSED = auto()  # the client has closed its side, and still gets its outstanding replies
    REFUSED = auto()  # the final reply has been sent; further input is discarded
    CLOSED = auto()  # not connected yet, or disconnected


class ConnectionEvent(Enum):
    """An event that may change the state of a connection."""

    INPUT_DEFERRED = auto()  # something in the inbox has to wait
    INPUT_PROCESSED = auto()  # nothing has to wait any more
    WRITES_PAUSED = auto()  # too many replies are unread
    WRITES_RESUMED = auto()  # the client reads its replies again
    EOF = auto()
    REFUSE = auto()
    CLOSE = auto()


_FROM_ANY_STATE = {ConnectionEvent.REFUSE: ConnectionState.REFUSED, ConnectionEvent.CLOSE: ConnectionState.CLOSED}
TRANSITIONS: dict[ConnectionState, dict[ConnectionEvent, ConnectionState]] = {  # an event that is not listed changes nothing
    ConnectionState.OPEN: {
        ConnectionEvent.INPUT_DEFERRED: ConnectionState.WAITING,
        ConnectionEvent.WRITES_PAUSED: ConnectionState.WRITE_BLOCKED,
        ConnectionEvent.EOF: ConnectionState.HALF_CLOSED,
        **_FROM_ANY_STATE,
    },
    ConnectionState.WAITING: {
        ConnectionEvent.INPUT_PROCESSED: ConnectionState.OPEN,
        ConnectionEvent.WRITES_PAUSED: ConnectionState.WRITE_BLOCKED,
        ConnectionEvent.EOF: ConnectionState.HALF_CLOSED,
        **_FROM_ANY_STATE,
    },
    ConnectionState.WRITE_BLOCKED: {
        ConnectionEvent.WRITES_RESUMED: ConnectionState.WAITING,
        ConnectionEvent.EOF: ConnectionState.HALF_CLOSED,
        **_FROM_ANY_STATE,
    },
    ConnectionState.HALF_CLOSED: _FROM_ANY_STATE,
    ConnectionState.REFUSED: {ConnectionEvent.CLOSE: ConnectionState.CLOSED},
    ConnectionState.CLOSED: {},
}

# For speed, since these are tested for every message: looking up an enum member is slow, and so is hashing one for a set.
_OPEN = ConnectionState.OPEN
_HALF_CLOSED = ConnectionState.HALF_CLOSED
_CLOSED = ConnectionState.CLOSED
_READING_STATES = ConnectionState.OPEN, ConnectionState.REFUSED
_PROCESSING_STATES = ConnectionState.OPEN, ConnectionState.WAITING, ConnectionState.HALF_CLOSED
_FINAL_STATES = ConnectionState.REFUSED, ConnectionState.CLOSED


class ConnectionOwner(Protocol):
    """The state and the limits that all client connections share. `Gateway` implements it and documents the attributes."""

    backend: GatewayBackend
    node: NodeId
    token: str | None
    inboxes: Inboxes
    pacer: Pacer
    readers: Readers
    session_owners: SessionOwners
    period: int
    interactive_period: int
    dirty: list[ClientConnection]
    deadlines: dict[ClientConnection, float]

    def add(self, connection: ClientConnection) -> bool:
        """Register a new connection. Return False if there is no room for it."""

    def drop(self, connection: ClientConnection) -> None:
        """Unregister a connection that has closed."""

    def set_deadline(self, connection: ClientConnection, seconds: float | None = None) -> None:
        """Call `connection.on_deadline` after `seconds`; by default, after the time allowed for completing a request."""

    def has_churn(self) -> bool:
        """Return whether many connections have recently closed without sending a message."""

    def new_text_session(self) -> str:
        """Return a new session name for a connection that uses the text protocol."""


class ClientConnection(asyncio.BufferedProtocol):
    """The connection of one client. It is the `ReplySink` of its protocol handler, and a `ReaderConnection`."""

    def __init__(self, gateway: ConnectionOwner) -> None:
        self.state = ConnectionState.CLOSED
        self.active_period = gateway.period  # the last period in which data was received or sent
        self._gateway = gateway
        self._transport: asyncio.Transport
        self._handler: ProtocolHandler | None = None
        self._inbox = b""
        self._reported_size = 0  # size of the inbox as last reported to `Inboxes`
        self._replies: list[str] = []
        self._is_reading = True
        self._discarded_bytes = 0  # bytes received after the refusal
        self._fragments = 0  # small reads that completed no request
        self._forgiven_period = gateway.period  # when `_forgiven_overhead` was last updated
        self._forgiven_overhead = 0  # overhead that no longer counts toward the rate limit
        if gateway.has_churn():
            self._forgiven_overhead = -FREE_BURST - 1  # start out rate-limited
        self._backlog_period = -2  # the last period in which it had a backlog

    # --- called by the event loop ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)  # uvloop's transport has the same methods but another base class
        self.state = ConnectionState.OPEN
        self._transport.set_write_buffer_limits(high=_WRITE_HIGH_WATER)
        sock = transport.get_extra_info("socket")
        with contextlib.suppress(OSError):  # if the client is gone, connection_lost follows
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if not self._gateway.add(self):
            why = "too many connections, and all of them are waiting for replies; use another node"
            self.refuse(error_line("too_many", why, retry=True))

    def connection_lost(self, exc: Exception | None) -> None:
        self._transition(ConnectionEvent.CLOSE)
        self._set_inbox(b"")
        self._gateway.drop(self)
        # Both refer back to this connection (invariant 121). The node keeps the handler until its messages are answered.
        self._handler = None
        del self._transport

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._gateway.inboxes.buffer

    def buffer_updated(self, nbytes: int) -> None:
        """Process the bytes that the event loop has just read into the shared buffer."""
        gateway = self._gateway
        self.active_period = gateway.period
        if self.state in _FINAL_STATES:
            self._discard_input(nbytes)
            return
        data = gateway.inboxes.buffer[:nbytes].tobytes()
        size_before = len(self._inbox)
        handler = self._handler

        # Fast path: an idle client without overhead sends exactly one message. It is inline to save a call per message.
        is_idle = size_before == 0 and self.state is _OPEN and self not in gateway.deadlines
        if is_idle and type(handler) is JsonHandler:
            has_overhead = self._fragments + handler.overhead != self._forgiven_overhead
            if not has_overhead and handler.try_fast_path(data):
                self._forgiven_period = gateway.period  # all that `_is_limited` would change
                had_recent_backlog = gateway.period <= self._backlog_period + 1
                if not had_recent_backlog:
                    gateway.interactive_period = gateway.period
                return

        self._inbox += data
        if self._is_limited():
            self._set_inbox(self._inbox)
            self._join_pacer_queue()
            return
        self.process_requests()
        if nbytes < _FRAGMENT and len(self._inbox) == size_before + nbytes:  # no request was completed
            self._fragments += 1

    def eof_received(self) -> bool:
        self._transition(ConnectionEvent.EOF)
        self.process_requests()
        return self.state is ConnectionState.HALF_CLOSED and not self._is_settled()

    def pause_writing(self) -> None:
        self._transition(ConnectionEvent.WRITES_PAUSED)

    def resume_writing(self) -> None:
        self._gateway.readers.resume(self)
        if self.state is ConnectionState.WRITE_BLOCKED:
            self._transition(ConnectionEvent.WRITES_RESUMED)
            self._join_pacer_queue()

    # --- called by the gateway, the pacer and the protocol handler ---

    def process_requests(self, limit: int = SLICE) -> int:
        """Process up to `limit` requests from the inbox. Return how many of them added no message."""
        if self.state not in _PROCESSING_STATES:
            return 0
        gateway = self._gateway
        handler = self._handler or self._detect_protocol()
        size_before = len(self._inbox)
        if handler is None:
            self._finish_slice(WaitReason.MORE_INPUT, size_before)
            return 0
        overhead_before = handler.overhead
        self._inbox = handler.feed(self._inbox, min(limit, FIRST_SLICE + handler.messages_added))
        if self.state is ConnectionState.HALF_CLOSED and handler.wait_reason is WaitReason.MORE_INPUT:
            self._inbox = handler.feed_eof(self._inbox)

        if handler.wait_reason is WaitReason.CAPACITY:
            self._backlog_period = gateway.period
        else:
            took_only_messages = len(self._inbox) < size_before and handler.overhead == overhead_before
            had_recent_backlog = gateway.period <= self._backlog_period + 1
            if took_only_messages and not had_recent_backlog:
                gateway.interactive_period = gateway.period

        if self._inbox:
            self._finish_slice(handler.wait_reason, size_before)
        elif self._reported_size or self.state is not ConnectionState.OPEN or self in gateway.deadlines:
            self._finish_slice(WaitReason.MORE_INPUT, size_before)
        elif self._replies:
            self.flush_replies()
        return handler.overhead - overhead_before

    def resume_input(self) -> None:
        """Resume reading an incomplete request, now that there is memory for it."""
        self._transition(ConnectionEvent.INPUT_PROCESSED)
        self._gateway.set_deadline(self)

    def is_waiting(self) -> bool:
        """Return whether the client is waiting for a reply from the node."""
        return self._handler is not None and (self._handler.is_waiting() or self in self._gateway.readers.streams)

    def is_idle(self) -> bool:
        """Return whether the client is owed no reply, and has sent no request yet or none for a second."""
        is_quiet = self._handler is None or self._gateway.period - self.active_period > _ONE_SECOND
        return is_quiet and self.state is not ConnectionState.WAITING and not self.is_waiting()

    def was_useful(self) -> bool:
        """Return whether a message of this client has been written, or is about to be."""
        return self._handler is not None and (self._handler.messages_added > 0 or self._handler.is_waiting())

    def unsent_bytes(self) -> int:
        """Return how many bytes of replies the kernel has not accepted yet."""
        if self.state is ConnectionState.CLOSED:
            return 0
        return self._transport.get_write_buffer_size()

    def reply(self, text: str) -> None:
        """See `ReplySink`."""
        if self.state in _FINAL_STATES:
            return
        if not self._replies:
            self._gateway.dirty.append(self)
        self._replies.append(text)

    def start_read(self, request: dict[str, Any]) -> None:
        """See `ReplySink`."""
        self._gateway.readers.start(self, request)

    def limit_buffers(self) -> None:
        """See `ReaderConnection`."""
        self._transport.set_write_buffer_limits(high=0)
        with contextlib.suppress(OSError):  # if the client is gone, connection_lost follows
            self._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _READER_SOCKET_BUFFER)

    def send(self, text: str) -> None:
        """See `ReaderConnection`."""
        if self.state in _FINAL_STATES or self._transport.is_closing():
            self._gateway.readers.discard(self)
            return
        self._replies.append(text)
        self.flush_replies()

    def refuse(self, text: str) -> None:
        """Send a final reply and close the connection.

        Closing with unread input would reset the connection and lose the reply, so the input is drained first.
        """
        has_ended = self.state is ConnectionState.HALF_CLOSED
        self.reply(text)
        self.flush_replies()
        if self.state is ConnectionState.CLOSED:
            return
        self._set_inbox(b"")
        self._transition(ConnectionEvent.REFUSE)
        if has_ended or not self._transport.can_write_eof():
            self._transport.close()
            return
        with contextlib.suppress(OSError):  # if the client is gone, connection_lost follows
            self._transport.write_eof()
        self._gateway.set_deadline(self, LINGER_S)

    def evict(self) -> None:
        """Close this connection, which has been idle the longest, to make room for another client."""
        why = "too many connections, and this one was idle the longest; connect again"
        self.reply(self._format_error("idle", why))
        is_write_blocked = self.state is ConnectionState.WRITE_BLOCKED
        self.flush_replies()
        self._transition(ConnectionEvent.REFUSE)
        if is_write_blocked:
            self.abort()
        else:
            self.close()  # there is no unread input that would reset the connection

    def schedule_processing(self) -> None:
        """See `ReplySink`."""
        if self._inbox:
            asyncio.get_running_loop().call_soon(self.process_requests)

    def flush_replies(self) -> None:
        """Send the queued replies in one write. Disconnect a client that has left too many unread."""
        replies = self._replies
        if self.state is _CLOSED or not replies:
            return
        self._replies = []
        self.active_period = self._gateway.period
        if self._transport.get_write_buffer_size() > MAX_UNREAD:
            self.disconnect_slow_client()
            return
        self._transport.write("".join(replies).encode())
        if self.state is _HALF_CLOSED:
            self._close_if_settled()

    def disconnect_slow_client(self) -> None:
        """Disconnect a client that has left too many replies unread."""
        self._gateway.backend.on_refused("client", "slow_reader")
        self.abort()

    def on_tls_failure(self, reason: str) -> None:
        """Report a TLS failure and close the connection."""
        self._gateway.backend.on_refused("client", reason)
        self.close()

    def close(self) -> None:
        """Close the connection once the written data has been sent."""
        if self.state is not ConnectionState.CLOSED:
            self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately."""
        if self.state is not ConnectionState.CLOSED:
            self._transport.abort()

    def on_deadline(self) -> None:
        """Close the connection because its deadline has passed."""
        if self.state in _FINAL_STATES:
            self.abort()
            return
        if self in self._gateway.inboxes.waiting:  # not the client's fault: the node has stopped reading
            self._gateway.backend.on_refused("client", "busy")
            why = "this node was too busy to read the whole request; connect and send it again"
            self.refuse(self._format_error("busy", why))
            return
        self._gateway.backend.on_refused("client", "half_line")
        self.refuse(self._format_error("half_line", "the request was incomplete; end each one with a newline"))

    # --- internals ---

    def _discard_input(self, nbytes: int) -> None:
        """Count input that arrives after a refusal, and disconnect if there is too much of it."""
        self._discarded_bytes += nbytes
        if self._discarded_bytes > MAX_LINGER:
            self.abort()

    def _transition(self, event: ConnectionEvent) -> None:
        """Apply an event to the state, and pause or resume reading as the new state requires."""
        self.state = TRANSITIONS[self.state].get(event, self.state)
        is_reading = self.state in _READING_STATES
        if is_reading != self._is_reading and self.state not in (ConnectionState.HALF_CLOSED, ConnectionState.CLOSED):
            self._is_reading = is_reading
            if is_reading:
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()

    def _detect_protocol(self) -> ProtocolHandler | None:
        """Create the protocol handler from the first bytes. Return None if more are needed, or the client was refused."""
        start = self._inbox[: len(PREFIX)]
        gateway = self._gateway
        if start == PREFIX and gateway.token is not None:
            gateway.backend.on_refused("client", "no_token")
            self.refuse("error: this node requires a token; use the JSON protocol, see docs/reference/protocols.md\n")
        elif start == PREFIX:
            self._handler = TextHandler(gateway.new_text_session(), gateway.node, gateway.backend, self)
        elif is_http(self._inbox):
            self._handler = HttpHandler(gateway.backend, self, gateway.token)
        elif not PREFIX.startswith(start):
            self._handler = JsonHandler(gateway.node, gateway.backend, self, gateway.token, gateway.session_owners)
        return self._handler

    def _finish_slice(self, reason: WaitReason, size_before: int) -> None:
        """Update memory use, state and deadline after processing, and send the replies.

        `reason` is what the remaining input waits for. The inbox had `size_before` bytes before processing.
        """
        if self.state in _FINAL_STATES:
            return
        gateway = self._gateway
        if self._inbox or self._reported_size:
            self._set_inbox(self._inbox)
        if reason is WaitReason.CAPACITY:
            self._join_pacer_queue()
        elif reason is WaitReason.PREVIOUS_REPLY or (self._inbox and gateway.inboxes.has_to_wait(self)):
            self._transition(ConnectionEvent.INPUT_DEFERRED)
        else:
            self._transition(ConnectionEvent.INPUT_PROCESSED)
        if self._inbox or self in gateway.deadlines:
            self._update_deadline(size_before)
        if self._replies:
            self.flush_replies()
        elif self.state is ConnectionState.HALF_CLOSED:
            self._close_if_settled()

    def _set_inbox(self, data: bytes) -> None:
        self._inbox = data
        size_before = self._reported_size
        self._reported_size = len(data)
        self._gateway.inboxes.record_size(self, len(data), size_before)

    def _join_pacer_queue(self) -> None:
        self._transition(ConnectionEvent.INPUT_DEFERRED)
        self._gateway.pacer.enqueue(self, is_limited=self._is_limited())

    def _is_limited(self) -> bool:
        """Return whether the client has recently sent too many requests that added no message."""
        handler = self._handler
        overhead = self._fragments
        if handler is not None:
            overhead += handler.overhead
            if self._forgiven_overhead < 0 and handler.messages_added:
                self._forgiven_overhead = 0  # it connected during a flood of useless connections, but is not one of them
        allowance = (self._gateway.period - self._forgiven_period) * FREE_REQUESTS
        self._forgiven_period = self._gateway.period
        self._forgiven_overhead = min(overhead, self._forgiven_overhead + allowance)
        return overhead - self._forgiven_overhead > FREE_BURST

    def _update_deadline(self, size_before: int) -> None:
        """Set a deadline for an incomplete request. Clear it if the inbox is empty or is waiting for the node."""
        gateway = self._gateway
        if gateway.token is not None and (self._handler is None or not self._handler.is_authenticated):
            return  # the deadline for presenting the token stays, whatever else the client sends
        if not self._inbox or (self.state is ConnectionState.WAITING and self not in gateway.inboxes.waiting):
            gateway.deadlines.pop(self, None)
        elif len(self._inbox) < size_before or self not in gateway.deadlines:
            gateway.set_deadline(self)

    def _is_settled(self) -> bool:
        """Return whether every request has been processed and every reply sent."""
        return not self._inbox and not self._replies and not self.is_waiting()

    def _close_if_settled(self) -> None:
        if self._is_settled():
            self._transport.close()

    def _format_error(self, code: str, why: str) -> str:
        """Return a final error reply in the client's protocol."""
        if isinstance(self._handler, HttpHandler):
            return format_response(408, f"{why}\n")
        if isinstance(self._handler, TextHandler):
            return f"error: {why}\n"
        return error_line(code, why, retry=True)
