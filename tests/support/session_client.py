"""The demo client's session as a context manager that can append one message at a time."""

import tempfile
from pathlib import Path

from node_runtime.client.client import Client
from node_runtime.client.credentials import NO_CREDENTIALS
from node_runtime.client.history import History, SessionProgress
from node_runtime.protocol.config import LoadConfig


class SessionClient(Client):
    """A new session on the nodes at `addresses`. `acks` has its acknowledged messages; `settings` are those of `LoadConfig`."""

    def __init__(self, addresses, session, *, nodes=None, history=None, credentials=NO_CREDENTIALS, **settings):
        self._folder = None if history else tempfile.TemporaryDirectory()
        history = history or History(Path(self._folder.name, "history.jsonl"), session)
        config = LoadConfig(0, tuple(zip(nodes or range(len(addresses)), addresses, strict=True)), session, **settings)
        self.acks = []
        super().__init__(config, history, SessionProgress(), credentials, self.acks.append)

    async def __aenter__(self):
        self.start()
        return self

    async def __aexit__(self, *_):
        await self.close()
        if self._folder is not None:
            self._history.close()
            self._folder.cleanup()

    async def append(self, text, stamp=None):
        """Send one message, and return it once it is acknowledged."""
        await self.post(text, stamp)
        await self.drain()
        return self.acks[-1]
