"""Narrow, slow links between nodes: votesync's own relay, on a thread, with the faults `rate` and `delay`.

The nodes know nothing of it but their `PEERS`. No packet is lost, and TCP does not have to discover the rate.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Mapping
from itertools import permutations
from typing import NamedTuple

from benchmarks.procs import free_ports
from node_runtime.clock import steady_ticks
from node_runtime.net.faults.rules import FaultRequest
from node_runtime.protocol.config import Address
from node_runtime.relay.proxy import Relay


class Shape(NamedTuple):
    """One direction of a link."""

    mbit: float
    delay_ms: float

    @property
    def rate(self) -> float:
        """Bytes a second."""
        return self.mbit * 125_000


class ShapedLinks:
    """A link for each directed pair of nodes, until `close`. `nodes` says where each listens for its peers."""

    def __init__(self, nodes: Mapping[int, Address]) -> None:
        ways = list(permutations(nodes, 2))
        self._nodes = nodes
        self._starts = {way: Address("127.0.0.1", port) for way, port in zip(ways, free_ports(len(ways)), strict=True)}
        self._relay = Relay(nodes, self._starts)
        self._loop = asyncio.new_event_loop()
        self._loop.call_soon(self._relay.start)
        self._thread = threading.Thread(target=self._loop.run_forever, name="links", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Close all links."""
        asyncio.run_coroutine_threadsafe(self._relay.close(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def peers(self, node: int) -> dict[int, Address]:
        """What `PEERS` has to tell a node."""
        return {other: self._starts.get((node, other), address) for other, address in self._nodes.items()}

    def narrow(self, shape: Shape) -> None:
        """Give all links this shape from now on."""
        for kind, amount in (("rate", shape.mbit), ("delay", shape.delay_ms)):
            fault = FaultRequest.parse({"kind": kind, "amount": amount}, self._nodes)
            for faults in self._relay.faults.values():
                self._loop.call_soon_threadsafe(faults.add, fault, steady_ticks())
