"""Clients inside this process, for `Cluster.load`. They keep histories, as the clients of the compose file do."""

import asyncio
import threading
from collections.abc import Sequence
from types import TracebackType

from node_runtime.client.credentials import NO_CREDENTIALS, Credentials
from node_runtime.errors import NodeError
from node_runtime.load.batch import Latencies, run_batch
from node_runtime.protocol.config import LoadConfig
from votesync_cli.cluster.engines.polling import wait_until
from votesync_cli.errors import CommandFailed, TimedOut
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log

__tracebackhide__ = True  # pytest shows the line of the test, not of this module

_POLL_SECONDS = 0.005  # how often to check the number of acknowledgements
_STOP_TIMEOUT = 10.0  # seconds


class Load:
    """Clients that send while the `with` block runs. `Cluster.load` creates them.

    The end of the block calls `finish`. If the block raises an exception, the clients stop without waiting.

    Args:
        clients: The configuration of each client.
        timeout: How many seconds `finish` waits for the last acknowledgements.
        credentials: The TLS context and the token for a secured cluster.

    Attributes:
        is_over: Whether the clients were stopped.
    """

    def __init__(self, clients: Sequence[LoadConfig], timeout: float, credentials: Credentials = NO_CREDENTIALS) -> None:
        self.clients = clients
        self.is_over = False
        self._timeout = timeout
        self._credentials = credentials
        self._latencies = [Latencies() for _ in clients]
        self._errors: list[BaseException] = []
        self._loop = asyncio.new_event_loop()
        self._stop_sending = asyncio.Event()  # send no new messages, but wait for acknowledgements
        self._stop = asyncio.Event()
        self._thread = threading.Thread(target=self._run, name="votesync load", daemon=True)

    def __enter__(self) -> Load:
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            if kind is None:
                self.finish()
        finally:
            self.stop()

    def stop(self) -> None:
        """Stop the clients without waiting for acknowledgements."""
        if self._thread.is_alive():
            self._signal_and_join(self._stop, _STOP_TIMEOUT)
        self.is_over = True

    @property
    def acked(self) -> int:
        """The number of messages acknowledged so far."""
        return sum(latencies.times.total for latencies in self._latencies)

    def wait(self, messages: int, timeout: float = 30.0) -> None:
        """Wait until further messages are acknowledged.

        Args:
            messages: How many acknowledgements to wait for, from now on and over all clients.
            timeout: How many seconds to wait.

        Raises:
            TimedOut: Too few acknowledgements came in time.
        """
        target = self.acked + messages
        if not wait_until(lambda: self.acked >= target, timeout, _POLL_SECONDS):
            missing = plural(target - self.acked, "message")
            raise TimedOut(f"Timed out waiting for the acknowledgements of {missing}.", "See `status()`.")

    def finish(self) -> None:
        """Wait until every message is acknowledged. Clients without a message limit stop sending first.

        Raises:
            TimedOut: Some acknowledgements did not come in time.
            CommandFailed: A client has failed, for example because a node has permanently refused a message.
        """
        is_endless = any(client.messages is None for client in self.clients)
        if not self._signal_and_join(self._stop_sending if is_endless else None, self._timeout):
            raise TimedOut(
                f"Timed out waiting for the acknowledgements of {plural(len(self.clients), 'client')} ({self.acked} came).",
                "Start the nodes and heal the links before the load ends, or allow more time with timeout=SECONDS.",
            )
        for error in self._errors:
            raise CommandFailed(f"A client failed: {error}.", "See the histories next to output.txt.") from error

    def _signal_and_join(self, event: asyncio.Event | None, timeout: float) -> bool:
        """Set an event and wait until all clients have ended. Return False if that takes more than `timeout` seconds."""
        if event is not None:
            with suppress_and_log(RuntimeError):  # the loop is closed: they have ended
                self._loop.call_soon_threadsafe(event.set)
        self._thread.join(timeout)
        return not self._thread.is_alive()

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._send())

    async def _send(self) -> None:
        batches = (
            run_batch(
                client,
                self._stop,
                lambda _: None,
                end_early=self._stop_sending,
                latencies=latencies,
                credentials=self._credentials,
            )
            for client, latencies in zip(self.clients, self._latencies, strict=True)
        )
        outcomes = await asyncio.gather(*batches, return_exceptions=True)
        self._errors = [outcome for outcome in outcomes if isinstance(outcome, NodeError | OSError)]
