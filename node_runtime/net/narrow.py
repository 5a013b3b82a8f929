"""Links of a limited rate, for the fault `rate`.

What a link cannot carry yet waits where otherwise the kernel's send buffer is. So a node notices a narrow link as it notices a
real one: its writes are not taken any more.
"""

from __future__ import annotations

import asyncio
from typing import Any, Protocol

from node_runtime.clock import steady_ticks
from node_runtime.net.faults import LinkFaults
from node_runtime.protocol.messages import NodeId

UNNOTICED = 128 * 1024  # bytes that may wait before the writer is told, as in a kernel
MAX_AHEAD = 4 * 1024 * 1024  # further bytes on a link that has a delay too
STEP_S = 0.005


class Pausable(Protocol):
    """Whoever writes to a connection."""

    def pause_writing(self) -> None:
        """Too much is waiting."""

    def resume_writing(self) -> None:
        """There is room again, or nothing waits any more."""


class Bottleneck:
    """The link to one peer. Its connections share the rate evenly, as those of TCP do."""

    def __init__(self, faults: LinkFaults, peer: NodeId) -> None:
        self._faults = faults
        self._peer = peer
        self._waiting: set[RateGate] = set()
        self._credit = 0.0  # bytes that could have been sent since `_then`
        self._then = 0
        self._timer: asyncio.TimerHandle | None = None

    def is_limited(self) -> bool:
        """Whether there is a limit now."""
        return self._faults.active and self._faults.rate_to(self._peer, steady_ticks()) is not None

    def backlog(self) -> int:
        """Bytes that may wait before the writer is told: they have to last until what it writes next has passed a delay."""
        rate = self._faults.rate_to(self._peer, steady_ticks()) or 0
        return UNNOTICED + min(int(rate * self._faults.delay_to(self._peer)), MAX_AHEAD)

    def wait(self, gate: RateGate) -> None:
        """Let this connection's data through bit by bit."""
        self._waiting.add(gate)
        if self._timer is None:
            self._credit, self._then = 0.0, steady_ticks()
            self._arm()

    def forget(self, gate: RateGate) -> None:
        """The connection has nothing to send any more."""
        self._waiting.discard(gate)

    def _arm(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(STEP_S, self._step)

    def _step(self) -> None:
        self._timer = None
        now = steady_ticks()
        rate = self._faults.rate_to(self._peer, now)
        if rate is not None:
            self._credit += (now - self._then) * rate
        self._then = now
        gates = sorted(self._waiting, key=RateGate.waiting)  # what the small ones leave is for the others
        for place, gate in enumerate(gates):
            share = gate.waiting() if rate is None else int(self._credit / (len(gates) - place))
            self._credit -= gate.release(share)
        if self._waiting:
            self._arm()


class RateGate(asyncio.WriteTransport):
    """Stands between a connection's writer and its socket."""

    def __init__(self, bottleneck: Bottleneck, wire: asyncio.WriteTransport, writer: Pausable) -> None:
        super().__init__()
        self._bottleneck = bottleneck
        self._wire = wire
        self._writer = writer
        self._held = bytearray()  # what the link has not carried yet
        self._has_paused = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send data as soon as the link can carry it."""
        if not self._held and not self._bottleneck.is_limited():
            self._wire.write(data)
            return
        self._held += data
        self._bottleneck.wait(self)
        if len(self._held) > self._bottleneck.backlog():
            self._has_paused = True
            self._writer.pause_writing()

    def waiting(self) -> int:
        """Bytes that the link has not carried yet."""
        return len(self._held)

    def release(self, most: int) -> int:
        """Send up to `most` bytes of what waits; returns how many."""
        data = bytes(self._held[:most])
        del self._held[:most]
        if data:
            self._wire.write(data)
        if not self._held:
            self._bottleneck.forget(self)
        if not self._held or (self._has_paused and len(self._held) <= self._bottleneck.backlog()):
            self._has_paused = False
            self._writer.resume_writing()
        return len(data)

    def get_write_buffer_size(self) -> int:
        return len(self._held) + self._wire.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._wire.get_extra_info(name, default)

    def close(self) -> None:
        """Send all that waits at once, and close."""
        if self._held:
            self.release(len(self._held))
        self._wire.close()

    def abort(self) -> None:
        self.drop()
        self._wire.abort()

    def drop(self) -> None:
        """The connection has ended."""
        self._held.clear()
        self._bottleneck.forget(self)
