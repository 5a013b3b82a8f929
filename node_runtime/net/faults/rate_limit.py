"""Limits the rate of a link, for the fault `rate`.

Data that the link cannot carry yet waits in a buffer that acts like the kernel's send buffer. So a node notices a throttled
link the way it notices a slow one: through backpressure on its writes.
"""

import asyncio
from typing import Any, Protocol

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.rules import LinkFaults
from node_runtime.protocol.messages import NodeId

SEND_BUFFER = 128 * 1024  # bytes that are buffered before the writer is paused, as in a kernel
MAX_DELAY_BUFFER = 4 * 1024 * 1024  # additional bytes on a link that also has a delay
STEP_S = 0.005


class Pausable(Protocol):
    """The writer of a connection."""

    def pause_writing(self) -> None:
        """Stop writing, because the buffer is full."""

    def resume_writing(self) -> None:
        """Resume writing, because the buffer has room again or is empty."""


class RateLimiter:
    """The rate limit of the link to one peer. Its connections share the rate evenly, as TCP connections do."""

    def __init__(self, faults: LinkFaults, peer: NodeId) -> None:
        self._faults = faults
        self._peer = peer
        self._waiting: set[ThrottledTransport] = set()
        self._credit = 0.0  # bytes that the rate allows and that have not been sent
        self._last_step = 0
        self._timer: asyncio.TimerHandle | None = None

    def is_limited(self) -> bool:
        """Return whether a rate limit is active."""
        return self._faults.active and self._faults.rate_to(self._peer, steady_ticks()) is not None

    def buffer_limit(self) -> int:
        """Return how many bytes may be buffered before the writer is paused.

        On a link with a delay, the buffer must last until the writer's next data has passed the delay.
        """
        rate = self._faults.rate_to(self._peer, steady_ticks()) or 0
        return SEND_BUFFER + min(int(rate * self._faults.delay_to(self._peer)), MAX_DELAY_BUFFER)

    def add(self, gate: ThrottledTransport) -> None:
        """Start releasing this connection's buffered data at the limited rate."""
        self._waiting.add(gate)
        if self._timer is None:
            self._credit = 0.0
            self._last_step = steady_ticks()
            self._schedule_step()

    def discard(self, gate: ThrottledTransport) -> None:
        """Stop serving a connection that has nothing more to send."""
        self._waiting.discard(gate)

    def _schedule_step(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(STEP_S, self._step)

    def _step(self) -> None:
        self._timer = None
        now = steady_ticks()
        rate = self._faults.rate_to(self._peer, now)
        if rate is not None:
            self._credit += (now - self._last_step) * rate
        self._last_step = now
        gates = sorted(
            self._waiting, key=ThrottledTransport.buffered_bytes
        )  # smallest first, so that their unused share goes to the others
        for index, gate in enumerate(gates):
            gates_left = len(gates) - index
            share = gate.buffered_bytes() if rate is None else int(self._credit / gates_left)
            self._credit -= gate.release(share)
        if self._waiting:
            self._schedule_step()


class ThrottledTransport(asyncio.WriteTransport):
    """A transport that passes data to the real one at the rate of its `RateLimiter`."""

    def __init__(self, limiter: RateLimiter, transport: asyncio.WriteTransport, writer: Pausable) -> None:
        super().__init__()
        self._limiter = limiter
        self._transport = transport
        self._writer = writer
        self._buffer = bytearray()  # what the link has not carried yet
        self._has_paused = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send data as soon as the link can carry it."""
        if not self._buffer and not self._limiter.is_limited():
            self._transport.write(data)
            return
        self._buffer += data
        self._limiter.add(self)
        if self.is_full():
            self._has_paused = True
            self._writer.pause_writing()

    def is_full(self) -> bool:
        """Return whether so much is buffered that the writer should pause."""
        return bool(self._buffer) and len(self._buffer) > self._limiter.buffer_limit()

    def buffered_bytes(self) -> int:
        """Return the number of bytes that the link has not carried yet."""
        return len(self._buffer)

    def release(self, limit: int) -> int:
        """Send up to `limit` buffered bytes. Return how many were sent."""
        data = bytes(self._buffer[:limit])
        del self._buffer[:limit]
        if data:
            self._transport.write(data)
        if not self._buffer:
            self._limiter.discard(self)
        if not self._buffer or (self._has_paused and not self.is_full()):
            self._has_paused = False
            self._writer.resume_writing()
        return len(data)

    def get_write_buffer_size(self) -> int:
        return len(self._buffer) + self._transport.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._transport.get_extra_info(name, default)

    def close(self) -> None:
        """Send all buffered data regardless of the rate, and close the connection."""
        if self._buffer:
            self.release(len(self._buffer))
        self._transport.close()

    def abort(self) -> None:
        self.drop()
        self._transport.abort()

    def drop(self) -> None:
        """Discard the buffered data of a connection that has closed."""
        self._buffer.clear()
        self._limiter.discard(self)
