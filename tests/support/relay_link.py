"""A link through a real relay, between a caller and a node that sends back what it hears."""

import asyncio
import contextlib
from typing import Any

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.rules import FaultRequest
from node_runtime.relay.proxy import Relay
from tests.support.peers import free_addresses
from tests.support.stream_server import serve_streams

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Link:
    """Node 0 calls node 1, which sends back what it hears."""

    def __init__(self, log=None) -> None:
        self.peers = free_addresses(3)
        self.begin = self.peers.pop(2)
        self.relay = Relay(self.peers, {(0, 1): self.begin}, log)
        self.heard = bytearray()
        self.ends = 0
        self.writers = []

    async def __aenter__(self):
        self.relay.start()
        return self

    async def __aexit__(self, *_):
        await self.relay.close()

    def node(self):
        """Node 1 is up."""
        return serve_streams(self._serve, port=self.peers[1].port)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.writers.append(writer)
        while data := await reader.read(65536):
            self.heard += data
            writer.write(data)
        self.ends += 1
        writer.close()

    def hang_up(self) -> None:
        """Node 1 closes its last connection, whatever still comes."""
        self.writers[-1].transport.abort()

    async def call(self) -> Streams:
        """Connect as soon as the link lets node 0."""
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                return await asyncio.open_connection(self.begin.host, self.begin.port)
            await asyncio.sleep(0.01)

    def fault(self, kind: str, source: int, target: int, **more: Any) -> None:
        wanted = FaultRequest.parse(
            {"op": "fault", "kind": kind, "from": [source], "to": [target], "seed": 1, **more}, self.peers
        )
        self.relay.faults[source].add(wanted, steady_ticks())
        self.relay.resume_streams()

    def heal(self) -> None:
        for faults in self.relay.faults.values():
            faults.heal()
        self.relay.resume_streams()


HTTP_REQUEST = b"POST /vote HTTP/1.1\r\nContent-Length: 8\r\n\r\n<a>\n</a>"
