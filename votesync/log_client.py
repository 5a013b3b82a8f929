"""The result of `AsyncLog.writer`: a `Client` that sends in the current session of a log, over the log's connection."""

from __future__ import annotations

from collections.abc import Callable

from node_runtime.client.async_driver import sleep
from node_runtime.client.background import JOB_POLL_S
from node_runtime.client.calls import Closed
from node_runtime.client.client import Client, OutcomeUnknownError
from node_runtime.client.stored_errors import copy_error
from node_runtime.client.writer import Writer


class LogClient(Client):
    """A client for the session that `writer` has now. The log's driver passes replies to it, and `wake_driver` lets it send."""

    def __init__(self, writer: Writer, wake_driver: Callable[[], None]) -> None:
        super().__init__([], writer.session.name)
        self._session = writer.session
        self._writer = writer
        self._wake_driver = wake_driver

    @property
    def is_broken(self) -> bool:
        """Whether the session has ended."""
        return self._session is not self._writer.session or self._session.error is not None

    async def start(self) -> None:
        """Wait until the last number of the session is known. Raises: ClientError if the nodes refuse the session."""
        self._writer.starting_clients += 1
        try:
            self._wake_driver()
            while not self._session.knows_last_seq:
                if error := self._session.error or self._session.refusal:
                    raise copy_error(error)
                await sleep(JOB_POLL_S)
        finally:
            self._writer.starting_clients -= 1

    def follow_session(self) -> None:
        """Take the new name of a renamed session. If the session has ended, tell everybody who waits."""
        self.session = self._session.name
        if self.is_broken:
            self._give_up(OutcomeUnknownError("the session ended before the acknowledgement; the message may still be written"))

    def _pump_soon(self) -> None:
        self._wake_driver()

    def _end_session(self) -> int:
        if self._session is self._writer.session:
            self._writer.close(Closed("the session was closed"))
            self._wake_driver()
        return super()._end_session()
