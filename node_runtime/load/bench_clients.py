"""The clients of a benchmark, each of which keeps a fixed number of messages unacknowledged.

They run in one thread on plain sockets. The protocol is a `BenchProtocol`, so that other systems can be put under the same
load.
"""

import selectors
import socket
import ssl
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from node_runtime.load.histogram import Histogram
from node_runtime.protocol.config import Address

_RECEIVE_SIZE = 64 * 1024  # bytes; larger buffers are slower
_DRAIN_S = 3.0  # seconds that the last acks may take
_RETRY_S = 0.05
_SILENCE_S = 5.0  # a client leaves a node that has not answered for this long
_CHECK_NS = 50_000_000  # between checks for lost and silent nodes


class BenchPlan(NamedTuple):
    """The requested load, measured for `seconds` after a warm-up of `warm_up` seconds."""

    clients: int = 5
    in_flight: int = 1
    size: int = 16
    seconds: float = 10.0
    warm_up: float = 0.5


class BenchProtocolError(Exception):
    """The server returned an error or an invalid reply. The message is a short code."""


class BenchProtocol(Protocol):
    """The protocol of one client, without its socket."""

    def greeting(self) -> bytes:
        """Return the bytes to send first on the first connection."""

    def requests(self, count: int) -> bytes:
        """Return the next `count` messages."""

    def feed(self, data: bytes) -> tuple[int, bytes]:
        """Parse replies. Return how many more messages are acknowledged (oldest first), and any bytes to send in response.

        Raises: BenchProtocolError.
        """

    def reconnect_greeting(self) -> bytes:
        """Return the bytes to send first after failing over. Nothing else is sent until they are answered."""


@dataclass(slots=True)
class BenchStats:
    """The acks between `begin` and `end` (monotonic nanoseconds), and the errors of the whole run."""

    begin: int
    end: int
    latencies: Histogram = field(default_factory=Histogram)
    errors: Counter[str] = field(default_factory=Counter)
    seconds: Counter[int] = field(default_factory=Counter)
    acked: int = 0

    def count(self, now: int, sent: int, messages: int) -> None:
        """Count messages that were sent at `sent` and acknowledged at `now`."""
        self.acked += messages
        if self.begin <= now < self.end:
            self.latencies.add((now - sent) // 1000, messages)
            self.seconds[(now - self.begin) // 1_000_000_000] += messages


class _TlsSocket(ssl.SSLSocket):
    """Behaves like a plain socket: `recv` returns all that has arrived, and waiting raises BlockingIOError."""

    def recv(self, buflen: int = _RECEIVE_SIZE, flags: int = 0) -> bytes:
        """See `socket`."""
        try:
            data = super().recv(buflen, flags)
            while self.pending():
                data += super().recv(buflen, flags)
        except ssl.SSLWantReadError:
            raise BlockingIOError from None
        return data

    def send(self, data: Any, flags: int = 0) -> int:
        """See `socket`."""
        try:
            return super().send(data, flags)
        except ssl.SSLWantWriteError:
            raise BlockingIOError from None


class BenchClient:
    """One client, with its connection and its unacknowledged messages. It tries `addresses` in order."""

    def __init__(
        self,
        protocol: BenchProtocol,
        addresses: Sequence[Address],
        in_flight: int,
        stats: BenchStats,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self._tls = tls
        if tls is not None:
            tls.sslsocket_class = _TlsSocket
        self._protocol = protocol
        self._addresses = addresses
        self._reconnects = 0
        self._in_flight = in_flight
        self._stats = stats
        self._requests: deque[tuple[int, int]] = deque()  # for each request: (its last message number, when it was sent)
        self._sent = 0
        self._acked = 0
        self.unsent = b""  # bytes that the socket has not accepted yet
        self._is_ready = True  # false from a reconnect until the first reply
        self._resend_since: int | None = None  # when the oldest message that has to be resent was first sent
        self.last_reply_at = 0  # when the last reply arrived
        self.socket: socket.socket | None = None
        self.retry_at = 0

    @property
    def pending(self) -> int:
        """The number of unacknowledged messages."""
        return self._sent - self._acked

    def connect(self, greeting: bytes) -> None:
        """Connect to the current address, and send the greeting.

        Raises: OSError.
        """
        address = self._addresses[self._reconnects % len(self._addresses)]
        sock = socket.create_connection((address.host, address.port), timeout=1.0)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._tls is not None:
            sock = self._tls.wrap_socket(sock)
        sock.setblocking(False)
        self.socket = sock
        self.last_reply_at = time.monotonic_ns()
        self.unsent = greeting
        self.flush()

    def start(self) -> None:
        """Connect for the first time.

        Raises: OSError.
        """
        self.connect(self._protocol.greeting())

    def reconnect(self) -> bool:
        """Reconnect after losing a node. Return whether that worked; new messages then wait for the first reply."""
        try:
            self.connect(self._protocol.reconnect_greeting())
        except OSError as error:
            self._reset_after_error(type(error).__name__)
            return False
        self._is_ready = False
        return True

    def fill(self) -> None:
        """Send new messages until the target number is in flight."""
        room = self._in_flight - (self._sent - self._acked)
        if room <= 0 or not self._is_ready or self.unsent:
            return
        now = time.monotonic_ns()
        self.unsent = self._protocol.requests(room)
        self._sent += room
        self._requests.append((self._sent, self._resend_since or now))
        self._resend_since = None
        self.flush()

    def flush(self) -> None:
        """Send pending bytes, as far as the socket accepts them."""
        assert self.socket is not None
        if self.unsent:
            try:
                self.unsent = self.unsent[self.socket.send(self.unsent) :]
            except BlockingIOError:
                return

    def on_readable(self, keep_sending: bool) -> None:
        """Process the replies that have arrived. With `keep_sending`, send new messages in their place.

        Raises: OSError, BenchProtocolError.
        """
        assert self.socket is not None
        try:
            data = self.socket.recv(_RECEIVE_SIZE)
        except BlockingIOError:
            return  # an incomplete TLS record
        if not data:
            raise BenchProtocolError("closed")
        newly_acked, response = self._protocol.feed(data)
        self.last_reply_at = time.monotonic_ns()
        if newly_acked:
            self._count_acks(newly_acked, self.last_reply_at)
        self._is_ready = True
        if response:
            self.unsent += response
            self.flush()
        if keep_sending:
            self.fill()

    def _count_acks(self, newly_acked: int, now: int) -> None:
        """Count newly acknowledged messages, each with the latency of the request that contained it."""
        requests = self._requests
        counted = self._acked
        acked = counted + newly_acked
        self._acked = acked
        while requests and requests[0][0] <= acked:
            end, sent = requests.popleft()
            self._stats.count(now, sent, end - counted)
            counted = end
        if counted < acked:  # part of a request, or messages that a node reported as decided after a reconnect
            self._sent = max(self._sent, acked)
            since = requests[0][1] if requests else self._resend_since
            if since is not None:
                self._stats.count(now, since, acked - counted)

    def drop(self, code: str) -> None:
        """Close the connection, and count the error `code`."""
        if self.socket is not None:
            self.socket.close()
        self._reset_after_error(code)

    def _reset_after_error(self, code: str) -> None:
        self._stats.errors[code] += 1
        self.socket = None
        self._reconnects += 1
        self.retry_at = time.monotonic_ns() + int(_RETRY_S * 1e9)
        if self._requests:
            self._resend_since = self._resend_since or self._requests[0][1]
        self._requests.clear()
        self._sent = self._acked
        self.unsent = b""


class BenchRunner:
    """Runs the clients for the planned time, then waits for the last acks."""

    def __init__(
        self, plan: BenchPlan, client_factories: Sequence[Callable[[BenchStats], BenchClient]], *, failover: bool
    ) -> None:
        self._plan = plan
        self.stats = BenchStats(0, 0)  # `run` sets the times
        self._clients = [factory(self.stats) for factory in client_factories]
        self._failover = failover
        self.cpu_at_start = time.process_time()
        self._selector = selectors.DefaultSelector()

    def run(self) -> None:
        """Run the benchmark. Its time begins when all clients are connected, which takes seconds if there are thousands.

        Raises: OSError if a client cannot connect at the start; BenchProtocolError if one loses its node and `failover` is off.
        """
        try:
            for client in self._clients:
                client.start()
            self.stats.begin = time.monotonic_ns() + int(self._plan.warm_up * 1e9)
            self.stats.end = self.stats.begin + int(self._plan.seconds * 1e9)
            self.cpu_at_start = time.process_time()
            for client in self._clients:
                client.fill()
                self._register(client)
            self._poll_until(self.stats.end, keep_sending=True)
            self._poll_until(time.monotonic_ns() + int(_DRAIN_S * 1e9), keep_sending=False)
        finally:
            for client in self._clients:
                if client.socket is not None:
                    client.socket.close()
            self._selector.close()

    @property
    def pending(self) -> int:
        """The number of messages whose outcome is unknown."""
        return sum(client.pending for client in self._clients)

    def _poll_until(self, until: int, *, keep_sending: bool) -> None:
        last_check = 0
        while (now := time.monotonic_ns()) < until and (keep_sending or self.pending):
            for key, events in self._selector.select(min(0.1, (until - now) / 1e9)):
                self._handle_events(key.data, events, keep_sending)
            if now - last_check > _CHECK_NS:
                last_check = now
                self._check_connections(now)

    def _handle_events(self, client: BenchClient, events: int, keep_sending: bool) -> None:
        had_unsent = bool(client.unsent)
        try:
            if events & selectors.EVENT_WRITE:
                client.flush()
            if events & selectors.EVENT_READ:
                client.on_readable(keep_sending)
        except (OSError, BenchProtocolError, ValueError, KeyError) as error:
            code = str(error) if isinstance(error, BenchProtocolError) else type(error).__name__
            self._drop(client, code)
            return
        if bool(client.unsent) != had_unsent and client.socket is not None:
            self._selector.modify(client.socket, _wanted_events(client), client)

    def _check_connections(self, now: int) -> None:
        """Reconnect the clients that have lost their node, and disconnect from nodes that do not answer."""
        silent_since = now - int(_SILENCE_S * 1e9)
        for client in self._clients:
            if client.socket is None:
                if now >= client.retry_at and client.reconnect():
                    self._register(client)
            elif client.last_reply_at < silent_since and client.pending:
                self._drop(client, "silent")

    def _register(self, client: BenchClient) -> None:
        assert client.socket is not None
        self._selector.register(client.socket, _wanted_events(client), client)

    def _drop(self, client: BenchClient, code: str) -> None:
        assert client.socket is not None
        self._selector.unregister(client.socket)
        client.drop(code)
        if not self._failover:
            raise BenchProtocolError(code)


def _wanted_events(client: BenchClient) -> int:
    if client.unsent:
        return selectors.EVENT_READ | selectors.EVENT_WRITE
    return selectors.EVENT_READ


def summarize(plan: BenchPlan, load: BenchRunner) -> dict[str, Any]:
    """Return the result of a benchmark as one JSON object."""
    stats = load.stats
    latencies = stats.latencies
    quantiles = {"p50_us": 0.5, "p90_us": 0.9, "p99_us": 0.99, "p999_us": 0.999, "max_us": 1.0}
    return {
        **plan._asdict(),
        "messages": latencies.total,
        "rate": round(latencies.total / plan.seconds, 1),
        "acked": stats.acked,
        "unknown": load.pending,
        "errors": dict(stats.errors),
        "mean_us": round(latencies.sum_us / latencies.total) if latencies.total else None,
        **{name: latencies.quantile(fraction) for name, fraction in quantiles.items()},
        "by_second": [stats.seconds.get(second, 0) for second in range(int(plan.seconds))],
        "cpu_s": round(time.process_time() - load.cpu_at_start, 3),
        "histogram": latencies.rows(),
    }
