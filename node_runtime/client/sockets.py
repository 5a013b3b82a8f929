"""The sockets of a session or a read that is driven without an event loop. Only `wait` blocks, and gevent can patch it."""

import contextlib
import errno
import math
import os
import select
import socket
import ssl
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from node_runtime.client.background import JOB_POLL_S, OPENSSL_LOCK, Job
from node_runtime.client.connect_errors import explain_connect_error, is_shortage
from node_runtime.client.credentials import Access, Credentials, direct_session
from node_runtime.client.failover import ADDRESS_TIMEOUT_S, CONNECT_TIMEOUT_S, Link
from node_runtime.client.lookups import Lookups
from node_runtime.client.queries import Query
from node_runtime.client.real_time import monotonic
from node_runtime.client.session import Session
from node_runtime.client.stored_errors import copy_error
from node_runtime.errors import ClientProtocolError, Timeout
from node_runtime.protocol.config import Address

_READ_BYTES = 16 * 1024
_NO_SIGPIPE = getattr(socket, "MSG_NOSIGNAL", 0)  # the program may have restored the default action, which ends it
_CONNECTING = {0, errno.EINPROGRESS, errno.EWOULDBLOCK}
FAILURES = (OSError, UnicodeError, ClientProtocolError)  # refused, unreachable, an invalid name, or not a node
_TUNNEL_TIMEOUT_S = 10.0  # opening one may start a process, or log in to another machine


@dataclass(frozen=True, slots=True)
class TunnelAddress(Address):
    """The address of a node that is not reached over the network. `connect` returns a socket, and may block."""

    connect: Callable[[], socket.socket] = field(compare=False)


def wait(readers: Sequence[int], writers: Sequence[int], seconds: float) -> bool:
    """Wait until one of these descriptors is ready; return False if none is within `seconds`."""
    if hasattr(select, "poll"):  # `select` fails for descriptors above 1023
        poll = select.poll()
        for descriptor in readers:
            poll.register(descriptor, select.POLLIN)
        for descriptor in writers:
            poll.register(descriptor, select.POLLIN | select.POLLOUT)
        return bool(poll.poll(math.ceil(seconds * 1000)))
    if not readers and not writers:
        time.sleep(seconds)
        return False
    try:
        return any(select.select(readers, writers, writers, seconds))  # Windows reports a failed connect in the third list
    except OSError:  # another thread has closed one of them
        return True


def ignore_hub_refusal() -> contextlib.AbstractContextManager[None]:
    """Return a context that ends at the first wait if this is gevent's hub. Signal handlers run there, and must not wait."""
    error = getattr(sys.modules.get("gevent.exceptions"), "BlockingSwitchOutError", None)
    return contextlib.nullcontext() if error is None else contextlib.suppress(error)


class _Tls:
    """Encrypts in memory. An `SSLSocket` would fail if gevent patches the modules after the context was made."""

    def __init__(self, credentials: Credentials, context: ssl.SSLContext) -> None:
        self.is_established = False
        self._credentials = credentials
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        with OPENSSL_LOCK:
            self._ssl = context.wrap_bio(self._incoming, self._outgoing)

    def decrypt(self, data: bytes) -> bytes:
        """Continue the handshake, and return the plain text that has arrived."""
        self._incoming.write(data)
        plain = b""
        try:
            with OPENSSL_LOCK:
                if not self.is_established:
                    self._ssl.do_handshake()
                    self._credentials.check_peer(self._ssl)
                    self.is_established = True
                while chunk := self._ssl.read(_READ_BYTES):
                    plain += chunk
        except ssl.SSLWantReadError:
            return plain
        if not plain:
            raise ConnectionResetError("the node ended TLS")
        return plain

    def encrypt(self, data: bytes) -> bytes:
        """Return what has to be sent for the handshake and for this data."""
        if data:
            with OPENSSL_LOCK:
                self._ssl.write(data)
        return self._outgoing.read()


class _Connection:
    """The non-blocking socket of one link. It `is_open` after the host lookup, the connect and the TLS handshake."""

    def __init__(self, link: Link, credentials: Credentials, lookups: Lookups) -> None:
        self.socket: socket.socket | None = None
        self.is_connected = False
        self.is_open = False
        self.unsent = b""
        self._link = link
        self._tls = None if credentials.tls is None else _Tls(credentials, credentials.tls)
        self._lookups = lookups
        self._tunnel: Job[socket.socket] | None = None
        self._next_address_at = math.inf
        self.addresses: list[Any] = []  # of the host, which have not been tried yet

    def continue_opening(self) -> None:
        """Take the next steps that need no waiting.

        Raises: one of `FAILURES`.
        """
        if self.socket is None:
            address = self._link.address
            has_found = self._open_tunnel(address) if isinstance(address, TunnelAddress) else self._resolve()
            if not has_found:
                return
        if not self.is_connected and not self._connect():
            return
        if self._tls is not None:
            self.receive()
            self.send(b"")
            if not self._tls.is_established:
                return
        self.is_open = True

    def _open_tunnel(self, address: TunnelAddress) -> bool:
        """Return whether the tunnel is open. One that opens after its link was dropped is closed with its last reference."""
        if self._tunnel is None:
            self._link.deadline = monotonic() + _TUNNEL_TIMEOUT_S
            self._tunnel = Job(address.connect)
        if self._tunnel.error is not None:
            raise copy_error(self._tunnel.error)
        self.socket = self._tunnel.result
        if self.socket is not None:
            self.socket.setblocking(False)
            self.is_connected = True
        return self.is_connected

    def _resolve(self) -> bool:
        addresses = self._lookups.resolve(self._link.address)
        self.addresses = addresses or []
        return addresses is not None

    def _connect(self) -> bool:
        """Try the addresses of the host in turn; return whether one is connected."""
        while self.socket is not None or self.addresses:
            try:
                self.is_connected = self._try_address()
                return self.is_connected
            except OSError as error:
                self.close()
                if is_shortage(error):
                    raise
        raise ConnectionRefusedError(f"cannot connect to {self._link.address}")

    def _try_address(self) -> bool:
        if self.socket is None:
            family, kind, protocol, _, address = self.addresses.pop(0)
            self._link.deadline = monotonic() + CONNECT_TIMEOUT_S
            self._next_address_at = monotonic() + ADDRESS_TIMEOUT_S
            self.socket = socket.socket(family, kind, protocol)
            self.socket.setblocking(False)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            code = self.socket.connect_ex(address)
            if code not in _CONNECTING:
                raise OSError(code, os.strerror(code))
        if not wait((), (self.socket.fileno(),), 0.0):
            if self.addresses and monotonic() >= self._next_address_at:
                raise TimeoutError
            return False
        code = self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code:
            raise OSError(code, os.strerror(code))
        return True

    def receive(self, size: int = _READ_BYTES) -> bytes:
        """Return what has arrived, which may be nothing.

        Raises: one of `FAILURES`.
        """
        assert self.socket is not None
        try:
            data = self.socket.recv(size)
        except BlockingIOError:
            data = b""
        else:
            if not data:
                raise ConnectionResetError("the node closed the connection")
        return data if self._tls is None else self._tls.decrypt(data)

    def send(self, data: bytes) -> None:
        """Send as much as the socket takes, and keep the rest in `unsent`.

        Raises: OSError.
        """
        assert self.socket is not None
        self.unsent += data if self._tls is None else self._tls.encrypt(data)
        try:
            sent = self.socket.send(self.unsent, _NO_SIGPIPE)
        except BlockingIOError:
            return
        self.unsent = self.unsent[sent:]

    def close(self) -> None:
        """Close the socket."""
        if self.socket is not None:
            self.socket.close()
            self.socket = None


class BlockingConnection:
    """A connection to one node, for a caller that waits for each step. Its methods raise TimeoutError or one of `FAILURES`."""

    def __init__(self, address: Address, credentials: Credentials) -> None:
        self._connection = _Connection(Link(0, address, math.inf), credentials, Lookups())

    def open(self, request: bytes, timeout: float) -> None:
        """Connect, and begin to send a request. The timeout counts from the attempt at the host's last address."""
        connection = self._connection
        deadline = math.inf
        connection.continue_opening()
        while not connection.is_open:
            if connection.is_connected or (connection.socket is not None and not connection.addresses):
                deadline = min(deadline, monotonic() + timeout)
            if monotonic() >= deadline:
                raise TimeoutError
            self._wait(JOB_POLL_S if deadline == math.inf else deadline - monotonic())
            connection.continue_opening()
        connection.send(request)

    def receive(self, size: int, timeout: float) -> bytes:
        """Return the next bytes from the node, of which there is at least one."""
        connection = self._connection
        deadline = monotonic() + timeout
        while not (data := connection.receive(size)):
            if connection.unsent:
                connection.send(b"")
            if monotonic() >= deadline:
                raise TimeoutError
            self._wait(deadline - monotonic())
        return data

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def _wait(self, seconds: float) -> None:
        connection = self._connection
        descriptors = [] if connection.socket is None else [connection.socket.fileno()]
        if connection.unsent or not connection.is_connected:
            wait((), descriptors, max(0.0, seconds))
        else:
            wait(descriptors, (), max(0.0, seconds))


class Sockets:
    """One connection for each link of a session. After `send`, the driver waits for `readers` and `writers`."""

    def __init__(self) -> None:
        self.readers: list[int] = []
        self.writers: list[int] = []
        self.max_wait_s = math.inf
        self._links: tuple[Link, ...] = ()
        self._connections: dict[Link, _Connection] = {}
        self._lookups = Lookups()

    def receive(self, session: Session) -> None:
        """Pass the replies that have arrived to the session, and continue opening connections."""
        for link, connection in self._connections.items():
            if not connection.is_open:
                _continue_opening(session, link, connection)
                continue
            try:
                data = connection.receive()
            except FAILURES:
                session.drop(link, monotonic())
                continue
            if data:
                now = monotonic()
                for reply in link.parse(data):
                    session.receive(link, reply, now)

    def send(self, session: Session, credentials: Credentials, outgoing: Callable[[float], bytes], now: float) -> None:
        """Open and close connections as the session wants them, and send what `outgoing` returns."""
        if session.failover.links is not self._links:
            self._sync_connections(session, credentials)
        readers = []
        writers = []
        self.max_wait_s = math.inf
        for link, connection in self._connections.items():
            try:
                if connection.unsent:
                    connection.send(b"")
                while link.is_ready and not connection.unsent and (data := outgoing(now)):
                    connection.send(data)
            except OSError:
                session.drop(link, now)
            if connection.socket is None:
                self.max_wait_s = JOB_POLL_S
            elif connection.unsent or not connection.is_connected:
                writers.append(connection.socket.fileno())
                if connection.addresses and not connection.is_connected:
                    self.max_wait_s = JOB_POLL_S
            else:
                readers.append(connection.socket.fileno())
        self.readers = readers
        self.writers = writers

    def reset(self, session: Session) -> None:
        """Drop all links: after an exception, nobody knows which bytes were sent or read."""
        for link in session.failover.links:
            session.drop(link, monotonic())
        self._links = ()
        while self._connections:
            _, connection = self._connections.popitem()
            connection.close()

    def detach(self) -> None:
        """Forget the sockets without closing them: a forked process may have given their numbers to other files."""
        for connection in self._connections.values():
            if connection.socket is not None:
                connection.socket.detach()

    def _sync_connections(self, session: Session, credentials: Credentials) -> None:
        self._links = session.failover.links
        for link in self._connections.keys() - self._links:
            self._connections.pop(link).close()
            self._lookups.start_all_if_slow(link.address, session.failover.nodes)
        for link in self._links:
            if link not in self._connections:
                self._connections[link] = _Connection(link, credentials, self._lookups)
                _continue_opening(session, link, self._connections[link])


def _continue_opening(session: Session, link: Link, connection: _Connection) -> None:
    try:
        connection.continue_opening()
        if connection.is_open:
            connection.send(session.connected(link, monotonic()))
    except FAILURES as error:
        session.drop_unopened(link, explain_connect_error(link.address, error), monotonic())


def run_query(session: Query, access: Access, timeout: float) -> int:
    """Return the answer to a query, from the first node that has one.

    Raises: Timeout; ClientProtocolError if a node rejects the credentials.
    """
    direct_session(session, access)
    sockets = Sockets()
    deadline = monotonic() + timeout
    try:
        while (now := monotonic()) < deadline:
            session.advance(now)
            sockets.send(session, access.credentials, session.outgoing, now)
            if session.answer is None:
                seconds = min(deadline - now, session.failover.wake_at - now, sockets.max_wait_s)
                wait(sockets.readers, sockets.writers, max(0.0, seconds))
                sockets.receive(session)
            if session.error is not None:
                raise copy_error(session.error)
            if session.answer is not None:
                return session.answer
        raise Timeout(session.explain_timeout(timeout))
    finally:
        sockets.reset(session)
