"""Counts what passes the links and what the faults do to it, and records it in the log (docs/reference/file-formats.md)."""

import asyncio
import contextlib
import itertools
import time
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node_runtime.clock import Clock, steady_ticks
from node_runtime.protocol.config import Address
from node_runtime.protocol.link_records import MAX_CONTENT
from node_runtime.protocol.messages import NodeId
from node_runtime.protocol.votelog import encode
from node_runtime.relay.framing import is_text
from node_runtime.relay.http_framing import is_http

MAX_BINARY_CONTENT = 64
BURST_BYTES = 16 * 1024 * 1024  # may be recorded at any rate
BYTES_PER_SECOND = 32 * 1024  # may be recorded after that
RESUME_BYTES = 256 * 1024  # Recording resumes only when this much is allowed again, so that it shows whole exchanges.
FLUSH_S = 0.02

Route = tuple[NodeId, NodeId]  # from, to


@dataclass(slots=True)
class Traffic:
    """What has been sent over one link, and what its faults have done (docs/internals/node-protocols.md)."""

    messages: int = 0
    bytes: int = 0
    connections: int = 0
    datagrams: int = 0
    dropped: int = 0
    duplicated: int = 0
    delayed: int = 0
    held: int = 0
    blocked: int = 0
    spared: int = 0
    resets: int = 0
    overtaking: int = 0
    line_faults: int = 0
    names_own_address: bool = False


@dataclass(slots=True)
class RelayedMessage:
    """A message that the relay has begun to read at tick `sent`. `data` is its start, and `size` its length so far."""

    number: int
    route: Route
    data: bytes
    size: int
    sent: int
    is_held: bool = False

    def extend(self, data: bytes) -> None:
        """Add bytes that have come later."""
        self.data = (self.data + data[:MAX_CONTENT])[:MAX_CONTENT]
        self.size += len(data)


class TrafficLog:
    """Writes records to the log within a limit, a batch at a time. `unrecorded` records say how many were left out."""

    def __init__(self, write: Callable[[bytes], object], burst_bytes: int = BURST_BYTES) -> None:
        self._write = write
        self._clock = Clock()
        self._burst_bytes = burst_bytes
        self._allowed = float(burst_bytes)
        self._refilled_at = time.monotonic()
        self.is_paused = False
        self._unrecorded = 0
        self._batch: list[bytes] = []
        self._timer: asyncio.TimerHandle | None = None

    def add(self, describe: Callable[[], Mapping[str, Any]]) -> None:
        """Record the fields that `describe` returns. It is not called if the limit is reached."""
        now = time.monotonic()
        self._allowed = min(self._burst_bytes, self._allowed + (now - self._refilled_at) * BYTES_PER_SECOND)
        self._refilled_at = now
        self.is_paused = self._allowed < (RESUME_BYTES if self.is_paused else 0)
        if self.is_paused:
            self._unrecorded += 1
        else:
            self._append(describe())
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(1.0 if self.is_paused else FLUSH_S, self.flush)

    def flush(self) -> None:
        """Write the records that are waiting."""
        self._timer = None
        if self._unrecorded:
            self._append({"unrecorded": self._unrecorded})
            self._unrecorded = 0
        if self._batch:
            self._write(b"".join(self._batch))
            self._batch.clear()

    def _append(self, fields: Mapping[str, Any]) -> None:
        line = encode({"ts": round(self._clock.wall(), 6), "mono": steady_ticks(), **fields})
        self._allowed -= len(line)
        self._batch.append(line)


class TrafficMeter:
    """The `Traffic` of all links between `peers`. With a `log`, each message is recorded too."""

    def __init__(self, peers: Mapping[NodeId, Address], log: TrafficLog | None) -> None:
        self.traffic = {route: Traffic() for route in itertools.permutations(peers, 2)}
        self._own_addresses = {node: str(address).encode() for node, address in peers.items()}
        self.before_message: Callable[[], None] = lambda: None  # records what the nodes printed before they sent it
        self._latest_arrivals = dict.fromkeys(self.traffic, 0)
        self._log = log
        self._numbers = itertools.count(1)

    def count_sent(self, route: Route, data: bytes) -> RelayedMessage:
        """Count a message that a node has begun to send."""
        traffic = self.traffic[route]
        traffic.messages += 1
        if self._log is not None and not self._log.is_paused:
            self.before_message()
        if not traffic.names_own_address:
            traffic.names_own_address = self._own_addresses[route[0]] in _decompress_start(data)
        return RelayedMessage(next(self._numbers), route, data[:MAX_CONTENT], len(data), steady_ticks())

    def count_held(self, message: RelayedMessage) -> None:
        """Count a message that a cut holds back."""
        if not message.is_held:
            message.is_held = True
            self.traffic[message.route].held += 1
            self._record(message, "held", ())

    def count_forwarded(self, message: RelayedMessage, delays: Sequence[int], *, is_throttled: bool = False) -> None:
        """Count a message of which a copy is forwarded after each of these delays, in ticks."""
        traffic = self.traffic[message.route]
        fate = ""
        if not delays:
            fate = "dropped"
            traffic.dropped += 1
        elif len(delays) > 1:
            fate = "duplicated"
            traffic.duplicated += 1
        elif message.is_held:
            fate = "held"
        elif delays[0] or is_throttled:
            fate = "delayed"
            traffic.delayed += 1
        self._record(message, fate, delays)

    def count_arrival(self, route: Route, due: int) -> None:
        """Count data that will arrive at tick `due` if it overtakes earlier data of its link."""
        self.traffic[route].overtaking += due < self._latest_arrivals[route]
        self._latest_arrivals[route] = max(due, self._latest_arrivals[route])

    def count_repeated(self, route: Route, data: bytes) -> None:
        """Count a line that the relay delivers once more, after its first copy has been counted."""
        self.traffic[route].line_faults += 1
        self.count_forwarded(RelayedMessage(next(self._numbers), route, data[:MAX_CONTENT], len(data), steady_ticks()), [0, 0])

    def _record(self, message: RelayedMessage, fate: str, delays: Sequence[int]) -> None:
        if self._log is not None:
            self._log.add(lambda: _describe_message(message, fate, delays))


def _describe_message(message: RelayedMessage, fate: str, delays: Sequence[int]) -> dict[str, Any]:
    source, target = message.route
    now = steady_ticks()
    fields: dict[str, Any] = {"message": message.number, "from": source, "to": target, "sent": message.sent}
    fields |= {"arrives": [now + delay for delay in delays], "size": message.size}
    if fate:
        fields["fate"] = fate
    start = message.data
    if is_http(start) and not is_text(start):
        start = start.partition(b"\r\n\r\n")[0]
    if is_text(start):
        fields["text"] = start.decode(errors="replace")
    else:
        fields["hex"] = start[:MAX_BINARY_CONTENT].hex()
    return fields


def _decompress_start(data: bytes) -> bytes:
    """Return the start of a message, decompressed if it is zlib data after a length of four bytes, as PySyncObj sends it."""
    if data[4:5] == b"x":
        with contextlib.suppress(zlib.error):
            return zlib.decompressobj().decompress(data[4:], MAX_CONTENT)
    return data[:MAX_CONTENT]
