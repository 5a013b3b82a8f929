"""The session of a demo client, which chooses its numbers itself so that it can continue a batch. Programs use `votesync.open`.

A message without an acknowledgement may still be written, so its outcome is unknown, never "failed" (invariant 37).
"""

import asyncio
import contextlib
import logging
import sys
import time
from collections.abc import Callable
from typing import Any

from node_runtime.client.async_driver import AsyncDriver
from node_runtime.client.credentials import Access, Credentials, direct_session
from node_runtime.client.failover import Link
from node_runtime.client.history import History, SessionProgress
from node_runtime.client.real_time import monotonic
from node_runtime.client.session import Message, NodeConnected, NodeDisconnected, Session
from node_runtime.client.stored_errors import copy_error
from node_runtime.client.writer import LOGGER, describe_event
from node_runtime.errors import ClientProtocolError, NodeError
from node_runtime.protocol.blocks import find_text_problem
from node_runtime.protocol.config import LoadConfig

_FLUSH_S = 0.1  # how often the history is written
_PATIENCE_S = 3.0  # how long the client waits for its own node to start


class OutcomeUnknownError(NodeError):
    """No acknowledgement in time: the message may be in the file, may still be written, or may be lost."""


class Client(AsyncDriver):
    """One session, for one task. It continues after `progress`, and calls `on_ack` with each acknowledged message."""

    def __init__(
        self,
        config: LoadConfig,
        history: History,
        progress: SessionProgress,
        credentials: Credentials,
        on_ack: Callable[[Message], None],
    ) -> None:
        session = Session(
            config.session,
            progress.acked,
            window=config.in_flight,
            invoked=progress.invoked,
            silence_s=config.answer_timeout,
            patience_s=_PATIENCE_S,
        )
        direct_session(session, Access(config.cluster, config.nodes, credentials))
        session.history = history
        session.is_demo = True  # it tells its node, so that the nodes need no list of the project's clients
        super().__init__(session, credentials)
        self._config = config
        self._history = history
        self._on_ack = on_ack
        self._last_time = 0
        self._flush_at = 0.0
        self._changed = asyncio.Event()  # a node has answered, or the session has ended

    @property
    def acked(self) -> int:
        """How many messages of this client are acknowledged."""
        return self._session.acked

    @property
    def is_connected(self) -> bool:
        """Whether a node has answered and is still connected."""
        return self._session.is_ready

    def start(self) -> None:
        """Start connecting."""
        self._start()

    async def close(self) -> int:
        """Close the client, and return how many messages have an unknown outcome."""
        try:
            self._give_up("the client was closed before the acknowledgement; the message may still be written")
            unknown = self._session.record_unknown(monotonic())
            self._history.flush()
            return unknown
        finally:
            await self._stop_and_wait()

    async def post(self, text: str, stamp: int | None = None) -> int:
        """Send one message, and return its number. Wait only for room in the window, not for the acknowledgement.

        `stamp` is its time in Unix microseconds; the default is now.

        Raises: ClientProtocolError if no node will accept it or an earlier one, OutcomeUnknownError if the client has ended.
        """
        fault = find_text_problem(text)
        if fault is not None:
            raise ClientProtocolError("bad_text", f"message: {fault}")
        await self._wait_until_fewer_pending(self._session.window)
        self._last_time = max(time.time_ns() // 1000, self._last_time) if stamp is None else stamp
        self._session.add((Message(text, self._last_time),))
        self._pump_soon()
        return self._session.acked_seq + len(self._session.pending)

    async def drain(self) -> None:
        """Wait until every message is acknowledged.

        Raises: ClientProtocolError if one was permanently refused, OutcomeUnknownError if the client has ended.
        """
        await self._wait_until_fewer_pending(1)

    async def _wait_until_fewer_pending(self, count: int) -> None:
        while self._session.error is None and len(self._session.pending) >= count:
            self._changed.clear()
            await self._changed.wait()
        if self._session.error is not None:
            raise copy_error(self._session.error)

    # --- the driver ---

    def heard(self, link: Link, reply: dict[str, Any]) -> None:
        """Process one `reply` that a node has sent on the connection `link`."""
        for message in self._session.receive(link, reply, monotonic()):
            self._on_ack(message)
        self._changed.set()

    def _advance(self, now: float) -> None:
        self._session.advance(now)
        while self._session.events:
            event = self._session.events.pop(0)
            LOGGER.log(logging.INFO, describe_event(self._config.session, event))
            if isinstance(event, NodeDisconnected) and event.is_silent:
                _report_silent_node(self._config, event.node)
            if isinstance(event, NodeConnected):
                with contextlib.suppress(OSError):  # the lines then go to the file that is open
                    self._history._follow_path(may_complete=False)
        if now >= self._flush_at:
            self._flush_at = now + _FLUSH_S
            self._history.flush()

    def _outgoing(self, now: float) -> bytes:
        data = self._session.outgoing(now)
        self._history.flush_before_send()  # every message must be in the history before it is sent
        return data

    def _wake_at(self, now: float) -> float:
        return min(super()._wake_at(now), self._flush_at)

    def _fail(self, error: Exception) -> None:
        reason = f"the client stopped: {error!r}"
        if isinstance(error, OSError):
            reason = f"cannot write the history ({error.strerror}); free some disk space and start again"
        self._give_up(reason)
        self._stop()

    def _give_up(self, reason: str) -> None:
        """Stop sending, and give the reason to the task that waits."""
        self._session.stop(OutcomeUnknownError(reason))
        self._changed.set()


def _report_silent_node(config: LoadConfig, node: int) -> None:
    """Say why the messages of this client may now be written by another node than its own."""
    sys.stderr.write(
        f"client {config.session}: no answer from node {node} within {config.answer_timeout:g} s, so the message is sent again,"
        " perhaps to another node. The variable ANSWER_TIMEOUT sets that time.\n"
    )
