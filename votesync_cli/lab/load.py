"""Clients inside this process, for `Cluster.load`. They keep histories, as the clients of the compose file do."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Sequence
from types import TracebackType

from node_runtime.client.load import Latencies, run_batch
from node_runtime.errors import NodeError
from node_runtime.protocol.config import LoadConfig
from votesync_cli.engines.polling import wait_until
from votesync_cli.errors import CommandFailed, TimedOut
from votesync_cli.result import plural

__tracebackhide__ = True  # pytest shows the line of the test, not of this module

_POLL = 0.005  # seconds between two looks at the number of acknowledgements
_GRACE = 10.0  # seconds for clients that are stopped


class Load:
    """Clients that send while the block runs. At its end, they wait for their last acknowledgements.

    `timeout` is how many seconds that may take. After an exception in the block, nothing is waited for.
    """

    def __init__(self, clients: Sequence[LoadConfig], timeout: float) -> None:
        self.clients = clients
        self.is_over = False
        self._timeout = timeout
        self._latencies = [Latencies() for _ in clients]
        self._errors: list[BaseException] = []
        self._loop = asyncio.new_event_loop()
        self._enough, self._stop = asyncio.Event(), asyncio.Event()
        self._thread = threading.Thread(target=self._run, name="votesync load", daemon=True)

    def __enter__(self) -> Load:
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            if kind is None:
                self.finish()
        finally:
            self._end(self._stop, _GRACE)
            self.is_over = True

    @property
    def acked(self) -> int:
        """How many messages are acknowledged by now."""
        return sum(latencies.times.total for latencies in self._latencies)

    def wait(self, messages: int, timeout: float = 30.0) -> None:
        """Wait until this many further messages are acknowledged.

        Raises: TimedOut after `timeout` seconds.
        """
        enough = self.acked + messages
        if not wait_until(lambda: self.acked >= enough, timeout, _POLL):
            missing = plural(enough - self.acked, "message")
            raise TimedOut(f"Timed out waiting for the acknowledgements of {missing}.", "See `status()`.")

    def finish(self) -> None:
        """Wait until everything is acknowledged; clients without a number of messages send no further ones.

        Raises: TimedOut where acknowledgements are missing, CommandFailed where a node refuses a message for ever.
        """
        is_endless = any(client.messages is None for client in self.clients)
        if not self._end(self._enough if is_endless else None, self._timeout):
            raise TimedOut(
                f"Timed out waiting for the acknowledgements of {plural(len(self.clients), 'client')} ({self.acked} came).",
                "Start the nodes and heal the links before the load ends, or allow more time with timeout=SECONDS.",
            )
        for error in self._errors:
            raise CommandFailed(f"A client failed: {error}.", "See the histories next to output.txt.") from error

    def _end(self, event: asyncio.Event | None, limit: float) -> bool:
        """Set an event and wait until all clients have ended; False where that takes more than `limit` seconds."""
        if event is not None:
            with contextlib.suppress(RuntimeError):  # the loop is closed: they have ended
                self._loop.call_soon_threadsafe(event.set)
        self._thread.join(limit)
        return not self._thread.is_alive()

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._send())

    async def _send(self) -> None:
        batches = (
            run_batch(client, self._stop, lambda _: None, enough=self._enough, latencies=latencies)
            for client, latencies in zip(self.clients, self._latencies, strict=True)
        )
        outcomes = await asyncio.gather(*batches, return_exceptions=True)
        self._errors = [outcome for outcome in outcomes if isinstance(outcome, NodeError | OSError)]
