"""The asyncio driver of a session: opens the connections that the session wants, and passes bytes and time to it."""

import asyncio
import contextlib
import math
import socket
import ssl
import sys
import threading
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from inspect import isbuiltin
from typing import Any, cast

from node_runtime.client.background import JOB_POLL_S
from node_runtime.client.connect_errors import explain_connect_error, is_shortage
from node_runtime.client.credentials import NO_CREDENTIALS, Access, Credentials, direct_session
from node_runtime.client.failover import ADDRESS_TIMEOUT_S, CONNECT_TIMEOUT_S, Link
from node_runtime.client.lookups import Lookups
from node_runtime.client.queries import Query
from node_runtime.client.real_time import monotonic
from node_runtime.client.session import Session
from node_runtime.client.stored_errors import copy_error, drop_frames
from node_runtime.errors import ClientProtocolError
from node_runtime.protocol.config import Address


def call_later(seconds: float, callback: Callable[[], object]) -> asyncio.TimerHandle | threading.Timer:
    """Like `loop.call_later`. If a test has replaced the loop's clock, a thread waits; cancelling that may come too late."""
    loop = asyncio.get_running_loop()
    if isbuiltin(time.monotonic):
        return loop.call_later(seconds, callback)
    timer = threading.Timer(seconds, lambda: loop.is_closed() or loop.call_soon_threadsafe(callback))
    timer.daemon = True
    timer.start()
    return timer


@contextlib.asynccontextmanager
async def time_limit(seconds: float) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but also while a test freezes the time."""
    is_running = True
    async with asyncio.timeout(None) as limit:
        timer = call_later(seconds, lambda: limit.reschedule(0) if is_running else None)
        try:
            yield
        finally:
            is_running = False
            timer.cancel()


async def wait_until_done(future: asyncio.Future[Any]) -> None:
    """Wait without cancelling `future`. A cancelled `asyncio.wait` would leave a cycle that holds the caller's frames."""
    is_done = asyncio.Event()

    def set_done(_: object) -> None:
        is_done.set()

    future.add_done_callback(set_done)
    try:
        await is_done.wait()
    finally:
        future.remove_done_callback(set_done)


async def sleep(seconds: float) -> None:
    """Like `asyncio.sleep`, but also while a test freezes the time."""
    elapsed = asyncio.Event()
    call_later(seconds, elapsed.set)
    await elapsed.wait()


class _Connection(asyncio.Protocol):
    """The connection of one link."""

    def __init__(self, driver: AsyncDriver, link: Link) -> None:
        self.transport: asyncio.Transport | None = None
        self.socket: socket.socket | None = None  # that of the transport
        self.is_paused = False  # the node does not read
        self._driver = driver
        self._link = link
        self._loop = asyncio.get_running_loop()
        self.opening: asyncio.Task[None] | None = asyncio.create_task(driver._connect(link, self))
        self.opening.add_done_callback(self._opening_ended)

    def _opening_ended(self, opening: asyncio.Task[None]) -> None:
        self.opening = None  # a cancelled task keeps its frames, which refer to this connection
        if opening.cancelled():  # the end of `asyncio.run` cancels all tasks, but messages may still need a connection
            self.transport = None  # the loop has closed it, but that of uvloop still refers to this connection
            self.connection_lost(None)

    async def open_transport(self, sock: socket.socket, tls: ssl.SSLContext | None) -> asyncio.Transport:
        """Hand a connected socket over to the event loop, and wait for the TLS handshake. Raises: OSError."""
        self.socket = sock
        host = None if tls is None else self._link.address.host
        try:
            transport, _ = await self._loop.create_connection(lambda: self, sock=sock, ssl=tls, server_hostname=host)
        except asyncio.CancelledError, GeneratorExit:
            # uvloop closes the descriptor itself. Up to 0.22.1, it does not tell the socket after a cancellation, so the socket
            # would later close another file that has got the same number.
            if isinstance(self._loop, getattr(sys.modules.get("uvloop"), "Loop", ())):
                sock.detach()
            raise
        return transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)  # uvloop's does not inherit from it

    def data_received(self, data: bytes) -> None:
        for reply in self._link.parse(data):
            self._driver.heard(self._link, reply)
        self._driver.pump()

    def pause_writing(self) -> None:
        self.is_paused = True

    def resume_writing(self) -> None:
        self.is_paused = False
        self._driver._pump_soon()

    def connection_lost(self, exc: Exception | None) -> None:
        self._driver._session.drop(self._link, monotonic())
        self._driver._pump_soon()

    def close(self) -> None:
        """Close the connection, or stop opening it."""
        if self._loop.is_closed():  # a transport needs its loop to close the socket
            if self.socket is not None:
                self.socket.close()
            return
        if self.opening is not None:
            self.opening.cancel()
        if self.transport is not None:
            self.transport.abort()


class AsyncDriver:
    """Drives a session in the running event loop. Subclasses add messages and report their outcomes in `_advance`."""

    def __init__(self, session: Session, credentials: Credentials) -> None:
        self._session = session
        self._credentials = credentials
        self._connections: dict[Link, _Connection] = {}
        self._lookups = Lookups()
        self._lifetime: AsyncGenerator[None] | None = None  # while the driver runs
        self._timer: asyncio.TimerHandle | threading.Timer | None = None
        self._timer_at = math.inf
        self._is_pump_scheduled = False

    def heard(self, link: Link, reply: dict[str, Any]) -> None:
        """Process one reply of a node."""
        self._session.receive(link, reply, monotonic())

    def pump(self) -> None:
        """Do what is due: open and close connections, send messages, and set the timer."""
        self._is_pump_scheduled = False
        if self._lifetime is None:
            return
        try:
            now = monotonic()
            self._advance(now)
            self._sync_connections()
            self._send(now)
            self._set_timer(now)
        except Exception as error:  # noqa: BLE001 - a bug or a full disk; passed on to the callers (invariant 54)
            self._fail(error)

    def _advance(self, now: float) -> None:
        self._session.advance(now)

    def _outgoing(self, now: float) -> bytes:
        return self._session.outgoing(now)

    def _wake_at(self, now: float) -> float:
        return self._session.failover.wake_at

    def _fail(self, error: Exception) -> None:
        """Pass an unexpected error on to everybody who waits."""
        raise NotImplementedError

    def _start(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._lifetime = self._run_until_loop_ends()
        _step_generator(self._lifetime)
        self._pump_soon()

    async def _run_until_loop_ends(self) -> AsyncGenerator[None]:
        """`asyncio.run` closes asynchronous generators after all tasks have ended, so their `finally` blocks can still send."""
        try:
            yield
        except GeneratorExit:
            await self._close_with_loop()

    async def _close_with_loop(self) -> None:
        await self._stop_and_wait()

    def _stop(self) -> None:
        """Close all connections and cancel the timer."""
        if self._lifetime is not None and not self._lifetime.ag_running:  # type: ignore[attr-defined]  # it is a native one
            _step_generator(self._lifetime)
        self._lifetime = None
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = math.inf
        while self._connections:
            _, connection = self._connections.popitem()
            connection.close()

    async def _stop_and_wait(self) -> None:
        tasks = [connection.opening for connection in self._connections.values() if connection.opening is not None]
        self._stop()
        await asyncio.gather(*tasks, return_exceptions=True)
        await asyncio.sleep(0)  # transports close their sockets in the next iteration of the loop

    def _pump_soon(self) -> None:
        """Pump once after the tasks that are ready now, so that their messages share a request."""
        if self._lifetime is not None and not self._is_pump_scheduled:
            self._is_pump_scheduled = True
            self._loop.call_soon(self.pump)

    def _sync_connections(self) -> None:
        links = self._session.failover.links
        if links == tuple(self._connections):
            return
        for link in self._connections.keys() - links:
            self._connections.pop(link).close()
            self._lookups.start_all_if_slow(link.address, self._session.failover.nodes)
        for link in links:
            if link not in self._connections:
                self._connections[link] = _Connection(self, link)

    async def _connect(self, link: Link, connection: _Connection) -> None:
        tls = self._credentials.tls
        try:
            transport = await connection.open_transport(await self._open_socket(link), tls)
            self._credentials.check(transport)
        except (OSError, UnicodeError, ClientProtocolError) as error:  # refused, unreachable, an unknown name, or not a node
            drop_frames(error)  # asyncio stores the error of a handshake
            self._session.drop_unopened(link, explain_connect_error(link.address, error), monotonic())
        else:
            transport.write(self._session.connected(link, monotonic()))
        self._pump_soon()

    async def _open_socket(self, link: Link) -> socket.socket:
        """Look up the node's host, and connect to the first of its addresses that answers.

        Raises: OSError, UnicodeError.
        """
        while (addresses := self._lookups.resolve(link.address)) is None:
            await sleep(JOB_POLL_S)
        while addresses:
            found = addresses.pop(0)
            link.deadline = monotonic() + CONNECT_TIMEOUT_S
            try:
                async with time_limit(ADDRESS_TIMEOUT_S) if addresses else contextlib.nullcontext():
                    return await _connect_socket(found)
            except OSError as error:
                if is_shortage(error):
                    raise
        raise ConnectionRefusedError(f"cannot connect to {link.address}")

    def _send(self, now: float) -> None:
        link = self._session.failover.link
        if link is None:
            return
        connection = self._connections[link]
        while connection.transport is not None and not connection.is_paused and (data := self._outgoing(now)):
            connection.transport.write(data)

    def _set_timer(self, now: float) -> None:
        """Reset the timer only to an earlier time: one that fires too early is cheaper than a new one for each message."""
        wake_at = self._wake_at(now)
        if wake_at < self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer_at = wake_at
            self._timer = call_later(max(0.0, wake_at - now), self._timer_fired)

    def _timer_fired(self) -> None:
        self._timer_at = math.inf
        self.pump()


async def _connect_socket(found: Any) -> socket.socket:
    """Return a socket that is connected to one result of `socket.getaddrinfo`. Raises: OSError."""
    family, kind, *_, address = found
    with contextlib.ExitStack() as cleanup:
        sock = cleanup.enter_context(socket.socket(family, kind))  # `Listener.bind` says why the protocol is not named
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(sock, address)
        cleanup.pop_all()
        return sock


def _step_generator(generator: AsyncGenerator[None]) -> None:
    """Run a generator to its next `yield` or its end. It must not wait on the way."""
    with contextlib.suppress(StopIteration, StopAsyncIteration):
        generator.asend(None).send(None)


class _QueryDriver(AsyncDriver):
    """Drives a query until it has its answer."""

    _session: Query

    async def ask(self) -> int:
        self._answer: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._start()
        try:
            return await self._answer
        except ClientProtocolError as error:
            raise copy_error(error) from None
        finally:
            self._stop()

    def _advance(self, now: float) -> None:
        super()._advance(now)
        if self._session.error is not None:
            self._fail(self._session.error)
        elif self._session.answer is not None and not self._answer.done():
            self._answer.set_result(self._session.answer)

    def _fail(self, error: Exception) -> None:
        if not self._answer.done():
            self._answer.set_exception(error)


async def ask_last_seq(
    addresses: Sequence[Address], session: str, cluster: str | None = None, credentials: Credentials = NO_CREDENTIALS
) -> int:
    """Return the highest decided number of a session, from the first node that answers.

    There is no timeout; use `asyncio.timeout` for one.

    Raises: ClientProtocolError if a node rejects the credentials.
    """
    assert addresses, "no addresses given"
    return await run_query_async(Query(session), Access(cluster, tuple(enumerate(addresses)), credentials))


async def run_query_async(query: Query, access: Access) -> int:
    """Return the answer to a query, from the first node that has one. See `ask_last_seq`."""
    direct_session(query, access)
    return await _QueryDriver(query, access.credentials).ask()
