"""One client's connection: its state, its inbox, and the answers on their way out.

What a connection does depends on its `ConnectionState` alone, and `TRANSITIONS` is the whole of what can change that.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from enum import Enum, auto
from typing import Any, Protocol, cast

from node_runtime.net.client_port import NodePort, Rest, Talk
from node_runtime.net.inboxes import Inboxes
from node_runtime.net.monitoring import MonitoringTalk, is_http, response
from node_runtime.net.native_protocol import NativeTalk
from node_runtime.net.pacing import FIRST_SLICE, FREE_BURST, FREE_REQUESTS, SLICE, Pacer
from node_runtime.net.readers import Readers
from node_runtime.net.text_protocol import PREFIX, TextTalk
from node_runtime.protocol.client_lines import error_line
from node_runtime.protocol.messages import NodeId

MAX_UNREAD = 1024 * 1024  # bytes of replies that a client may leave unread
MAX_LINGER = 1024 * 1024  # bytes that a client who was refused may still send before it is cut off
LINGER_S = 2.0
_CHOKED_AT = 256 * 1024  # bytes of unread replies
_READER_SOCKET_BUFFER = 64 * 1024  # left alone, the kernel would keep megabytes for each slow reader
_SECOND = 2  # periods of the gateway
_FRAGMENT = 512  # bytes; a smaller read that completes no request counts as overhead


class ConnectionState(Enum):
    """What a connection is doing."""

    OPEN = auto()  # reads requests; at most half of one is in the inbox
    WAITING = auto()  # reads nothing: what is in the inbox waits for its turn, for an earlier answer, or for memory
    CHOKED = auto()  # reads nothing: the client leaves its answers unread
    ENDED = auto()  # the client sends no more, and gets the answers that it is owed
    REFUSED = auto()  # has its last answer; what still comes is thrown away
    CLOSED = auto()  # not connected yet, or no more


class ConnectionEvent(Enum):
    """What happens to a connection."""

    LEFT_OVER = auto()  # something in the inbox has to wait
    WORKED_OFF = auto()  # nothing has to wait any more
    CHOKES = auto()
    SWALLOWS = auto()  # the client reads its answers again
    ENDS = auto()
    IS_REFUSED = auto()
    CLOSES = auto()


_ANY = {ConnectionEvent.IS_REFUSED: ConnectionState.REFUSED, ConnectionEvent.CLOSES: ConnectionState.CLOSED}
TRANSITIONS: dict[ConnectionState, dict[ConnectionEvent, ConnectionState]] = {  # an event that is not listed changes nothing
    ConnectionState.OPEN: {
        ConnectionEvent.LEFT_OVER: ConnectionState.WAITING,
        ConnectionEvent.CHOKES: ConnectionState.CHOKED,
        ConnectionEvent.ENDS: ConnectionState.ENDED,
        **_ANY,
    },
    ConnectionState.WAITING: {
        ConnectionEvent.WORKED_OFF: ConnectionState.OPEN,
        ConnectionEvent.CHOKES: ConnectionState.CHOKED,
        ConnectionEvent.ENDS: ConnectionState.ENDED,
        **_ANY,
    },
    ConnectionState.CHOKED: {
        ConnectionEvent.SWALLOWS: ConnectionState.WAITING,
        ConnectionEvent.ENDS: ConnectionState.ENDED,
        **_ANY,
    },
    ConnectionState.ENDED: _ANY,
    ConnectionState.REFUSED: {ConnectionEvent.CLOSES: ConnectionState.CLOSED},
    ConnectionState.CLOSED: {},
}
_OPEN, _ENDED, _CLOSED = (
    ConnectionState.OPEN,
    ConnectionState.ENDED,
    ConnectionState.CLOSED,
)  # for each message; an enum is slow to look them up
_READS = ConnectionState.OPEN, ConnectionState.REFUSED  # tuples: the hash of an enum's member is a call
_WORKS = ConnectionState.OPEN, ConnectionState.WAITING, ConnectionState.ENDED
_IS_OVER = ConnectionState.REFUSED, ConnectionState.CLOSED


class ConnectionOwner(Protocol):
    """The state and the limits that all client connections share. `Gateway` implements it and documents the attributes."""

    port: NodePort
    node: NodeId
    token: str | None
    inboxes: Inboxes
    pacer: Pacer
    readers: Readers
    period: int
    light_period: int
    dirty: list[ClientConnection]
    deadlines: dict[ClientConnection, float]

    def add(self, connection: ClientConnection) -> bool:
        """Register a new connection. Return False if there is no room for it."""

    def drop(self, connection: ClientConnection) -> None:
        """Unregister a connection that has closed."""

    def expect(self, connection: ClientConnection, seconds: float | None = None) -> None:
        """Call `connection.on_deadline` after `seconds`; by default, after the time allowed for completing a request."""

    def has_churn(self) -> bool:
        """Return whether many connections have recently closed without sending a message."""

    def text_name(self) -> str:
        """Return a new session name for a connection that uses the text protocol."""


class ClientConnection(asyncio.BufferedProtocol):
    """See `Sink` for what its conversation may ask of it."""

    def __init__(self, gateway: ConnectionOwner) -> None:
        self.state = ConnectionState.CLOSED
        self.seen = gateway.period  # when something came or left last
        self._gateway = gateway
        self._transport: asyncio.Transport
        self._talk: Talk | None = None
        self._inbox = b""
        self._counted = 0  # bytes of the inbox that the gateway knows of
        self._out: list[str] = []
        self._is_reading = True
        self._lingered = 0  # bytes that came after the refusal
        self._fragments = 0
        self._period = gateway.period
        self._forgiven = -FREE_BURST - 1 if gateway.has_churn() else 0
        self._backlog_period = -2  # when it had a backlog last

    # --- the event loop calls these ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport, self.state = (
            cast("asyncio.Transport", transport),
            ConnectionState.OPEN,
        )  # uvloop's is none by inheritance
        self._transport.set_write_buffer_limits(high=_CHOKED_AT)
        sock = transport.get_extra_info("socket")
        with contextlib.suppress(OSError):  # a client that hung up at once is told by connection_lost
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if not self._gateway.add(self):
            why = "all clients of this node wait for answers, and it has no room for more; use another node"
            self.refuse(error_line("too_many", why, retry=True))

    def connection_lost(self, exc: Exception | None) -> None:
        self._happens(ConnectionEvent.CLOSES)
        self._set_inbox(b"")
        self._gateway.drop(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._gateway.inboxes.buffer

    def buffer_updated(self, nbytes: int) -> None:
        gateway = self._gateway
        self.seen = gateway.period
        if self.state in _IS_OVER:
            self._lingered += nbytes
            if self._lingered > MAX_LINGER:
                self.abort()
            return
        data = gateway.inboxes.buffer[:nbytes].tobytes()
        before, talk = len(self._inbox), self._talk
        is_idle = not before and self.state is _OPEN and self not in gateway.deadlines
        if (
            is_idle
            and type(talk) is NativeTalk
            and self._fragments + talk.overhead == self._forgiven
            and talk.take_single(data)
        ):
            self._period = gateway.period  # there was nothing to forgive
            if gateway.period > self._backlog_period + 1:
                gateway.light_period = gateway.period
            return
        self._inbox = self._inbox + data if before else data
        if self._is_limited():
            self._set_inbox(self._inbox)
            self._wait_for_turn()
            return
        self.work()
        if nbytes < _FRAGMENT and len(self._inbox) == before + nbytes:
            self._fragments += 1

    def eof_received(self) -> bool:
        self._happens(ConnectionEvent.ENDS)
        self.work()
        return self.state is ConnectionState.ENDED and not self._is_settled()

    def pause_writing(self) -> None:
        self._happens(ConnectionEvent.CHOKES)

    def resume_writing(self) -> None:
        self._gateway.readers.resume(self)
        if self.state is ConnectionState.CHOKED:
            self._happens(ConnectionEvent.SWALLOWS)
            self._wait_for_turn()

    # --- the gateway, the pacer and the conversation call these ---

    def work(self, most: int = SLICE) -> int:
        """Work on the first requests of the inbox; returns how many of them were no messages."""
        if self.state not in _WORKS:
            return 0
        gateway, talk, before = self._gateway, self._talk or self._choose(), len(self._inbox)
        if talk is None:
            self._leave(Rest.HALF, before)
            return 0
        overhead = talk.overhead
        self._inbox = talk.feed(self._inbox, min(most, FIRST_SLICE + talk.added))
        if self.state is ConnectionState.ENDED and talk.rest is Rest.HALF:
            self._inbox = talk.end(self._inbox)
        if talk.rest is Rest.WHOLE:
            self._backlog_period = gateway.period
        elif len(self._inbox) < before and talk.overhead == overhead and gateway.period > self._backlog_period + 1:
            gateway.light_period = gateway.period
        if self._inbox or self._counted or self.state is not ConnectionState.OPEN or self in gateway.deadlines:
            self._leave(talk.rest if self._inbox else Rest.HALF, before)
        elif self._out:
            self.write()
        return talk.overhead - overhead

    def go_on(self) -> None:
        """There is memory for the other half of a request."""
        self._happens(ConnectionEvent.WORKED_OFF)
        self._gateway.expect(self)

    def is_waiting(self) -> bool:
        """Whether the client waits for an answer of the node."""
        return self._talk is not None and (self._talk.is_waiting() or self in self._gateway.readers.streams)

    def is_silent(self) -> bool:
        """Whether nothing is owed to the client, which has never said a word, or none for a second."""
        is_quiet = self._talk is None or self._gateway.period - self.seen > _SECOND
        return is_quiet and self.state is not ConnectionState.WAITING and not self.is_waiting()

    def was_useful(self) -> bool:
        """Whether a message of the client was written, or is about to be."""
        return self._talk is not None and (self._talk.added > 0 or self._talk.is_waiting())

    def unread(self) -> int:
        """Bytes of answers that the client has not read."""
        return 0 if self.state is ConnectionState.CLOSED else self._transport.get_write_buffer_size()

    def reply(self, text: str) -> None:
        """See `Sink`."""
        if self.state in _IS_OVER:
            return
        if not self._out:
            self._gateway.dirty.append(self)
        self._out.append(text)

    def start_read(self, request: dict[str, Any]) -> None:
        """See `Sink`."""
        self._gateway.readers.start(self, request)

    def limit_buffers(self) -> None:
        """See `ReaderConnection`."""
        self._transport.set_write_buffer_limits(high=0)
        with contextlib.suppress(OSError):  # a client that hung up is told by connection_lost
            self._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _READER_SOCKET_BUFFER)

    def send(self, text: str) -> None:
        """See `ReaderConnection`."""
        if self.state in _IS_OVER or self._transport.is_closing():
            self._gateway.readers.discard(self)
            return
        self._out.append(text)
        self.write()

    def refuse(self, text: str) -> None:
        """See `Sink`. Closing with unread input would reset the connection and lose the answer: let it drain first."""
        has_ended = self.state is ConnectionState.ENDED
        self.reply(text)
        self.write()
        if self.state is ConnectionState.CLOSED:
            return
        self._set_inbox(b"")
        self._happens(ConnectionEvent.IS_REFUSED)
        if has_ended or not self._transport.can_write_eof():
            self._transport.close()
            return
        with contextlib.suppress(OSError):  # a client that hung up meanwhile is told by connection_lost
            self._transport.write_eof()
        self._gateway.expect(self, LINGER_S)

    def dismiss(self) -> None:
        """Another client needs the place of this one, which has been silent for the longest time."""
        why = "this node had no room for more clients, and this one was silent for the longest time; connect again"
        self.reply(self._error("idle", why))
        is_choked = self.state is ConnectionState.CHOKED
        self.write()
        self._happens(ConnectionEvent.IS_REFUSED)
        self.abort() if is_choked else self.close()  # no unread input will reset it

    def again(self) -> None:
        """See `Sink`."""
        if self._inbox:
            asyncio.get_running_loop().call_soon(self.work)

    def write(self) -> None:
        """Send the queued replies in one piece; a client that left too many unread is cut off."""
        out = self._out
        if self.state is _CLOSED or not out:
            return
        self._out = []
        self.seen = self._gateway.period
        if self._transport.get_write_buffer_size() > MAX_UNREAD:
            self.cut_off()
            return
        self._transport.write("".join(out).encode())
        if self.state is _ENDED:
            self._close_if_settled()

    def cut_off(self) -> None:
        """The client leaves too much unread."""
        self._gateway.port.on_refused("client", "slow_reader")
        self.abort()

    def fail(self, reason: str) -> None:
        """TLS failed: end the connection."""
        self._gateway.port.on_refused("client", reason)
        self.close()

    def close(self) -> None:
        """End the connection after what is queued."""
        if self.state is not ConnectionState.CLOSED:
            self._transport.close()

    def abort(self) -> None:
        """End the connection at once."""
        if self.state is not ConnectionState.CLOSED:
            self._transport.abort()

    def overdue(self) -> None:
        """The deadline passed."""
        if self.state in _IS_OVER:
            self.abort()
            return
        if self in self._gateway.inboxes.waiting:  # not the client's fault: the node has stopped reading
            self._gateway.port.on_refused("client", "busy")
            self.refuse(self._error("busy", "this node was too busy to read the whole request; connect and send it again"))
            return
        self._gateway.port.on_refused("client", "half_line")
        self.refuse(self._error("half_line", "the request was incomplete; end each one with a newline"))

    # --- the rest is its own business ---

    def _happens(self, event: ConnectionEvent) -> None:
        """Change the state, and read from the socket or not, as it demands."""
        self.state = TRANSITIONS[self.state].get(event, self.state)
        is_reading = self.state in _READS
        if is_reading != self._is_reading and self.state not in (ConnectionState.ENDED, ConnectionState.CLOSED):
            self._is_reading = is_reading
            self._transport.resume_reading() if is_reading else self._transport.pause_reading()

    def _choose(self) -> Talk | None:
        """The first bytes tell the protocol."""
        start = self._inbox[: len(PREFIX)]
        gateway = self._gateway
        if start == PREFIX and gateway.token is not None:
            gateway.port.on_refused("client", "no_token")
            self.refuse("error: this node lets nobody in without a token; use the JSON protocol, see docs/PROTOCOL.md\n")
        elif start == PREFIX:
            self._talk = TextTalk(gateway.text_name(), gateway.node, gateway.port, self)
        elif is_http(self._inbox):
            self._talk = MonitoringTalk(gateway.port, self, gateway.token)
        elif not PREFIX.startswith(start):
            self._talk = NativeTalk(gateway.node, gateway.port, self, gateway.token)
        return self._talk

    def _leave(self, rest: Rest, before: int) -> None:
        """Wait for whatever the rest of the inbox, which had `before` bytes, needs."""
        if self.state in _IS_OVER:
            return
        gateway = self._gateway
        if self._inbox or self._counted:
            self._set_inbox(self._inbox)
        if rest is Rest.WHOLE:
            self._wait_for_turn()
        elif rest is Rest.LATER or (self._inbox and gateway.inboxes.has_to_wait(self)):
            self._happens(ConnectionEvent.LEFT_OVER)
        else:
            self._happens(ConnectionEvent.WORKED_OFF)
        if self._inbox or self in gateway.deadlines:
            self._watch(before)
        if self._out:
            self.write()
        elif self.state is ConnectionState.ENDED:
            self._close_if_settled()

    def _set_inbox(self, data: bytes) -> None:
        self._inbox = data
        before, self._counted = self._counted, len(data)
        self._gateway.inboxes.change(self, len(data), before)

    def _wait_for_turn(self) -> None:
        self._happens(ConnectionEvent.LEFT_OVER)
        self._gateway.pacer.enqueue(self, is_limited=self._is_limited())

    def _is_limited(self) -> bool:
        """Whether more of its recent requests than are free added no message."""
        talk = self._talk
        overhead = self._fragments + (talk.overhead if talk is not None else 0)
        if self._forgiven < 0 and talk is not None and talk.added:
            self._forgiven = 0  # it came while others came and went, but is none of them
        free = (self._gateway.period - self._period) * FREE_REQUESTS
        self._period = self._gateway.period
        self._forgiven = min(overhead, self._forgiven + free)
        return overhead - self._forgiven > FREE_BURST

    def _watch(self, before: int) -> None:
        """Half a request has a deadline; one that waits for the node has none."""
        gateway = self._gateway
        if gateway.token is not None and (self._talk is None or not self._talk.is_let_in):
            return  # whatever else it sends, it has to show the token in time
        if not self._inbox or (self.state is ConnectionState.WAITING and self not in gateway.inboxes.waiting):
            gateway.deadlines.pop(self, None)
        elif len(self._inbox) < before or self not in gateway.deadlines:
            gateway.expect(self)

    def _is_settled(self) -> bool:
        """Whether a client that sends no more has all its answers."""
        return not self._inbox and not self._out and not self.is_waiting()

    def _close_if_settled(self) -> None:
        if self._is_settled():
            self._transport.close()

    def _error(self, code: str, why: str) -> str:
        """A last line, in the protocol that the client speaks."""
        if isinstance(self._talk, MonitoringTalk):
            return response(408, f"{why}\n")
        return f"error: {why}\n" if isinstance(self._talk, TextTalk) else error_line(code, why, retry=True)
