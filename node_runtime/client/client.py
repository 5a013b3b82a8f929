"""The session of a demo client, which chooses its numbers itself so that it can continue a batch. Programs use `votesync.open`.

A message without an acknowledgement may still be written, so its outcome is unknown, never "failed" (invariant 37).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from node_runtime.client.async_driver import AsyncDriver, ask_last_seq, time_limit
from node_runtime.client.credentials import NO_CREDENTIALS, Access, Credentials, direct_session
from node_runtime.client.failover import Link
from node_runtime.client.history import History
from node_runtime.client.real_time import monotonic
from node_runtime.client.session import Message, NodeConnected, NodeDisconnected, Session
from node_runtime.client.stored_errors import copy_error
from node_runtime.client.writer import LOGGER, describe_event
from node_runtime.errors import ClientProtocolError, NodeError
from node_runtime.protocol.blocks import find_text_problem, is_session
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import MAX_TIME, NodeId

_FLUSH_S = 0.1  # how often the history is written


class Ack(NamedTuple):
    """A node's confirmation that a message is permanently in the file.

    Attributes:
        seq: The number of the message in its session.
        round: The round that holds the message, or None if the node did not name it.
        offset: The position of the message in the file, or None if the node did not name it.
        node: The id of the node that acknowledged the message.
    """

    seq: int
    round: int | None
    offset: int | None
    node: NodeId


class OutcomeUnknownError(NodeError):
    """No acknowledgement in time: the message may be in the file, may still be written, or may be lost."""


class Client(AsyncDriver):
    """One session, for one event loop. Many tasks may append at once.

    Args:
        addresses: The client ports of the nodes, in the order in which they are tried.
        session: The writer's name in the file.
        window: The maximum number of unacknowledged messages. Further messages wait in `post`.
        history: Where to record what is sent, for `votesync verify`.
        nodes: The ids of the nodes at `addresses`, for nodes that do not tell theirs. The default is their positions.
        last_seq: The highest sequence number that the session has used. By default the nodes are asked; if another client
            then takes the same number, even for the same text, one of them gets the error `conflict`.
        invoked: The highest sequence number that is already in the history.
        silence_s: How many seconds a node may take to answer before the client tries the next one.
        patience_s: How many seconds the client waits for the first node to start.
        on_ack: A function that is called with every acknowledgement.
        on_silence: A function that is called with the id of a node that the client leaves because of `silence_s`.
        cluster: The cluster's name. A node of another cluster, which may have taken over an address, is not used.
        credentials: The TLS context and the token for a secured cluster.

    Raises:
        ClientProtocolError: The session name is invalid.
    """

    def __init__(
        self,
        addresses: Sequence[Address],
        session: str,
        *,
        window: int = 1,
        history: History | None = None,
        nodes: Sequence[NodeId] | None = None,
        last_seq: int | None = None,
        invoked: int = 0,
        silence_s: float = 3.0,
        patience_s: float = 3.0,
        on_ack: Callable[[Ack], None] | None = None,
        on_silence: Callable[[NodeId], None] | None = None,
        cluster: str | None = None,
        credentials: Credentials = NO_CREDENTIALS,
    ) -> None:
        assert window >= 1
        if not is_session(session):
            raise ClientProtocolError("bad_session", f"session {session!r}: must be 1 to 64 letters, digits or _ . : -")
        session_state = Session(
            session,
            last_seq,
            window=window,
            invoked=invoked,
            match_time=last_seq is None,
            silence_s=silence_s,
            patience_s=patience_s,
        )
        node_list = tuple(zip(nodes or range(len(addresses)), addresses, strict=True))
        direct_session(session_state, Access(cluster, node_list, credentials))
        session_state.history = history
        super().__init__(session_state, credentials)
        self.session = session
        self._history = history
        self._on_ack = on_ack
        self._on_silence = on_silence
        self._cluster = cluster
        self._last_time = 0
        self._flush_at = 0.0
        self._futures: dict[Message, asyncio.Future[Ack]] = {}
        self._reserved = 0  # slots of the window for waiters that were woken and have not run yet
        self._waiters: deque[asyncio.Future[None]] = deque()
        self._drained: list[asyncio.Future[None]] = []

    async def __aenter__(self) -> Client:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def acked(self) -> int:
        """How many messages of this client are acknowledged."""
        return self._session.acked

    @property
    def last_seq(self) -> int:
        """The highest sequence number that was assigned."""
        return self._session.acked_seq + len(self._session.pending)

    @property
    def pending(self) -> int:
        """How many messages are neither acknowledged nor refused."""
        if self._session.error is None:
            return len(self._session.pending)
        return sum(not message.is_refused for message in self._session.pending)

    @property
    def is_connected(self) -> bool:
        """Whether a node has answered and is still connected."""
        return self._session.is_ready

    async def start(self) -> None:
        """Start connecting. If the session's last sequence number is not known, first ask for it, without a timeout."""
        session_state = self._session
        if not session_state.knows_last_seq:
            addresses = [address for _, address in session_state.failover.nodes]
            session_state.acked_seq = await ask_last_seq(addresses, self.session, self._cluster, self._credentials)
            session_state.knows_last_seq = True
        self._start()

    async def close(self) -> int:
        """Close the client, and return how many messages have an unknown outcome. Their waiters get OutcomeUnknownError."""
        try:
            reason = "the client was closed before the acknowledgement; the message may still be written"
            self._give_up(OutcomeUnknownError(reason))
            unknown = self._session.record_unknown(monotonic())
            if self._history is not None:
                self._history.flush()
            return unknown
        finally:
            await self._stop_and_wait()

    async def append(self, text: str, stamp: int | None = None, timeout: float | None = None) -> Ack:
        """Send one message, and wait until it is in the file.

        Args:
            text: One line of at most 16 KiB.
            stamp: The time of the message in Unix microseconds. The default is now.
            timeout: How many seconds to wait. By default, there is no limit.

        Returns:
            The acknowledgement.

        Raises:
            ClientProtocolError: No node will accept the message.
            OutcomeUnknownError: The time has run out, or the client was closed. After a timeout, the client keeps resending the
                message until the client is closed.
        """
        future: asyncio.Future[Ack] = asyncio.get_running_loop().create_future()
        try:
            async with contextlib.nullcontext() if timeout is None else time_limit(timeout):
                await self.post(text, stamp, future)
                return await future
        except TimeoutError:
            raise OutcomeUnknownError(f"no ack in {timeout} s; the message may still be written") from None
        except NodeError as error:
            raise copy_error(error) from None

    async def post(self, text: str, stamp: int | None = None, future: asyncio.Future[Ack] | None = None) -> int:
        """Send one message. Wait only for room in the window, not for the acknowledgement.

        Args:
            text: One line of at most 16 KiB.
            stamp: The time of the message in Unix microseconds. The default is now.
            future: A future that is given the acknowledgement or the error.

        Returns:
            The sequence number of the message.

        Raises:
            ClientProtocolError: No node will accept the message.
            OutcomeUnknownError: The client is closed.
        """
        fault = find_text_problem(text)
        if fault is not None:
            raise ClientProtocolError("bad_text", f"message: {fault}")
        if stamp is not None and not 0 <= stamp <= MAX_TIME:
            raise ClientProtocolError("bad_time", f"time: must be microseconds from 0 to {MAX_TIME}")
        session_state = self._session
        if self._waiters or len(session_state.pending) + self._reserved >= session_state.window:
            await self._wait_for_slot()
        if session_state.error is not None:
            raise copy_error(session_state.error)
        assert session_state.knows_last_seq, "call start() first"
        self._last_time = max(time.time_ns() // 1000, self._last_time) if stamp is None else stamp
        message = Message(text, self._last_time)
        session_state.add((message,))
        if future is not None:
            self._futures[message] = future
        self._pump_soon()
        return self.last_seq

    async def drain(self) -> None:
        """Wait until every message is acknowledged.

        Raises:
            ClientProtocolError: A message was permanently refused.
            OutcomeUnknownError: The client was closed first.
        """
        if self._session.error is not None:
            raise copy_error(self._session.error)
        if self.pending:
            future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._drained.append(future)
            try:
                await future
            except NodeError as error:
                raise copy_error(error) from None

    # --- the driver ---

    def heard(self, link: Link, reply: dict[str, Any]) -> None:
        """Process one `reply` that a node has sent on the connection `link`."""
        session_state = self._session
        for message in session_state.receive(link, reply, monotonic()):
            ack = Ack(message.seq, message.round, message.offset, link.node)
            future = self._futures.pop(message, None)
            if future is not None and not future.done():
                future.set_result(ack)
            if self._on_ack is not None:
                self._on_ack(ack)
        if session_state.error is not None:
            self._give_up(session_state.error)
        self._wake_waiters()
        while self._drained and not session_state.pending:
            drained = self._drained.pop()
            if not drained.done():
                drained.set_result(None)

    def _advance(self, now: float) -> None:
        self._session.advance(now)
        while self._session.events:
            event = self._session.events.pop(0)
            LOGGER.log(logging.INFO, describe_event(self.session, event))
            if isinstance(event, NodeDisconnected) and event.is_silent and self._on_silence is not None:
                self._on_silence(event.node)
            if isinstance(event, NodeConnected) and self._history is not None:
                with contextlib.suppress(OSError):  # the lines then go to the file that is open
                    self._history._follow_path(may_complete=False)
        if now >= self._flush_at:
            self._flush_at = now + _FLUSH_S
            if self._history is not None:
                self._history.flush()

    def _outgoing(self, now: float) -> bytes:
        data = self._session.outgoing(now)
        if self._history is not None:
            self._history.flush_before_send()  # every message must be in the history before it is sent
        return data

    def _wake_at(self, now: float) -> float:
        if self._history is None:
            return super()._wake_at(now)
        return min(super()._wake_at(now), self._flush_at)

    def _fail(self, error: Exception) -> None:
        reason = f"the client stopped: {error!r}"
        if isinstance(error, OSError):
            reason = f"cannot write the history ({error.strerror}); free some disk space and start again"
        self._give_up(OutcomeUnknownError(reason))
        self._stop()

    def _give_up(self, error: NodeError) -> None:
        """Stop sending, and give the reason to every waiter."""
        self._session.stop(error)
        futures: list[asyncio.Future[Any]] = [*self._futures.values(), *self._drained, *self._waiters]
        for future in futures:
            if not future.done():
                future.set_exception(self._session.error or error)
                future.exception()  # marks it as retrieved: it is no error if nobody waits any more

    # --- the window ---

    async def _wait_for_slot(self) -> None:
        """Wait in line until the window has room."""
        if self._session.error is not None:
            raise copy_error(self._session.error)
        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()
        self._waiters.append(future)
        try:
            await future
        except NodeError as error:
            raise copy_error(error) from None
        finally:
            if future.done() and not future.cancelled() and future.exception() is None:
                self._reserved -= 1
                if self._waiters:  # this task may have been cancelled meanwhile, which frees its slot
                    loop.call_soon(self._wake_waiters)

    def _wake_waiters(self) -> None:
        """Wake as many waiters as there is room for, and reserve their slots until they run."""
        while self._waiters and len(self._session.pending) + self._reserved < self._session.window:
            future = self._waiters.popleft()
            if not future.done():
                future.set_result(None)
                self._reserved += 1
