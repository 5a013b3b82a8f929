r"""Forwards the bytes of a TCP connection between two nodes, and applies the faults of their link.

A connection is two `Stream`s, one for each direction. Each read is split into chunks, which pass three queues:

    data_received -> _waiting -> _delayed -> _gate -> the other node
                     (a cut)     (a delay)   (a rate)

`resume` moves them on as far as the faults allow, and runs after every event. Without a fault, a read passes all three in one
call. No queue ever waits for more input, so a message without an end cannot get stuck. The end of the connection follows the
last chunk, and a cut or a delay holds it back in the same way: a node may take it for a message.

`drop`, `dup` and `reorder` act when a chunk leaves `_waiting`. They hit single lines as long as both directions have had
nothing but whole lines. On all other connections, and with `transport`, they do what can happen to TCP, which needs no
boundaries. For example, if a fault hits both of two reads:

    reads                  drop                     dup         reorder
    "ASK 1\n", "ASK 2\n"   both are removed         1, 2, 2     both are late, and later lines may overtake the second
    "MSG 2\nhi", "MSG…"    the connection is reset  no effect   both are late, and other connections may overtake them

"ASK 1" is special because the connection is still a dialogue. As long as the directions take turns, a reply belongs to the
request before it, so each line keeps its place. If a line stays the only one of its caller, a new connection repeats it.
"""

import asyncio
import contextlib
import socket
from collections import deque
from typing import cast

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.delay_queue import DelayQueue
from node_runtime.net.faults.rate_limit import ThrottledTransport
from node_runtime.net.faults.rules import AppliedRule
from node_runtime.relay import sockets
from node_runtime.relay.exchanges import open_exchange
from node_runtime.relay.framing import Chunk, MessageSplitter
from node_runtime.relay.links import LinkTable
from node_runtime.relay.traffic import RelayedMessage, Route

REPEAT_S = 2.0  # how long the connection of a repeated message waits for a reply
DRAW_TICKS = 50_000  # between two draws for a stream; one for each read would punish a node that writes byte by byte
MAX_HELD = 256 * 1024  # bytes of a connection that a cut holds back, above which its sender is paused
MAX_DELAYED = 4 * 1024 * 1024  # the same for delayed bytes


async def join(links: LinkTable, streams: set[Stream], route: Route, caller: socket.socket, callee: socket.socket) -> None:
    """Forward data in both directions until both sockets are closed. Each direction is in `streams` until it ends."""
    source, target = route
    forward = Stream(links, streams, route, is_caller=True)
    backward = Stream(links, streams, (target, source), is_caller=False)
    forward.reverse = backward
    backward.reverse = forward
    if await _connect_streams(forward, caller, callee):
        forward.attach()
        backward.attach()
        forward.resume()
        backward.resume()
        await forward.source_closed.wait()
        await backward.source_closed.wait()
    forward.detach()
    backward.detach()


async def _connect_streams(forward: Stream, caller: socket.socket, callee: socket.socket) -> bool:
    """Hand both sockets to the event loop. If that fails, close them and return False."""
    loop = asyncio.get_running_loop()
    try:
        await loop.connect_accepted_socket(lambda: forward, caller)
    except OSError:  # some systems fail every call on a socket whose other end is gone
        caller.close()
        callee.close()
        return False
    try:
        await loop.connect_accepted_socket(lambda: forward.reverse, callee)
    except OSError:
        forward.source.abort()
        callee.close()
        return False
    return True


class Stream(asyncio.Protocol):
    """One direction of a connection: reads from the socket `source`, and writes to that of `reverse`."""

    source: asyncio.Transport
    reverse: Stream
    _gate: ThrottledTransport

    def __init__(self, links: LinkTable, streams: set[Stream], route: Route, *, is_caller: bool) -> None:
        self.source_closed = asyncio.Event()
        self._links = links
        self._streams = streams
        self._route = route
        self._faults = links.faults[route[0]]
        self._traffic = links.meter.traffic[route]
        self._splitter = MessageSplitter()
        # Each chunk with the message that it begins, and with `_is_dialogue` at the time of its read.
        self._waiting = deque[tuple[Chunk, RelayedMessage | None, bool]]()
        self._waiting_bytes = 0
        self._delayed = DelayQueue(self.resume)
        self._is_dialogue = True
        self._has_sent_last = False
        self._may_repeat = is_caller  # until its first chunk
        self._to_repeat: bytes | None = None  # if no other chunk follows
        self._has_removed_line = False  # the last chunk
        self._next_draw = 0  # tick
        self._latest_due = 0  # tick at which all that is delayed will have been forwarded
        self._earliest_due = 0  # tick before which nothing may be forwarded, since it would pass a chunk that keeps its place
        # A message that is recorded, with its delays, when the rest of it has come.
        self._unfinished: tuple[RelayedMessage, list[int]] | None = None
        self._is_attached = False
        self._is_ending = False
        self._is_end_scheduled = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.source = cast("asyncio.Transport", transport)
        self.source.pause_reading()

    def attach(self) -> None:
        """Allow forwarding, now that both sockets are connected."""
        self._gate = ThrottledTransport(self._links.limiters[self._route], self.reverse.source, self.reverse)
        self._is_attached = True
        self._streams.add(self)

    def detach(self) -> None:
        """Drop the references to the other direction, which refers to this one too (invariant 121)."""
        del self.reverse
        if self._is_attached:
            self._is_attached = False
            del self._gate

    def data_received(self, data: bytes) -> None:
        meter = self._links.meter
        is_cut = self._is_cut(steady_ticks())
        for chunk in self._splitter.split(data):
            message = meter.count_sent(self._route, chunk.data) if chunk.is_first else None
            if self._has_sent_last:
                self._is_dialogue = self.reverse._is_dialogue = False
            self._has_sent_last = True
            self.reverse._has_sent_last = False
            if message is not None and is_cut:
                meter.count_held(message)
            elif is_cut and not self._waiting:  # the cut has come in the middle of a message
                self._traffic.held += 1
            self._waiting.append((chunk, message, self._is_dialogue))
        self._waiting_bytes += len(data)
        self._traffic.bytes += len(data)
        self.resume()

    def eof_received(self) -> bool:
        self._is_ending = True
        self.resume()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.source_closed.set()
        self._links.recheck(self._route[0])
        self._is_ending = True
        if self._is_attached:
            self.reverse.resume()
            self.resume()

    def resume_writing(self) -> None:
        """Go on with the other direction, which writes to this socket. Its rate limit calls this too."""
        self.reverse.resume()

    def resume(self) -> None:
        """Forward whatever no fault holds back, and pause or resume reading."""
        if not self._is_attached:  # some versions of asyncio read despite the pause
            self.source.pause_reading()
            return
        target = self.reverse.source
        now = steady_ticks()
        is_cut = self._is_cut(now)
        while self._waiting and not is_cut and not target.is_closing():
            self._apply_faults(*self._waiting.popleft(), now)
        if target.is_closing():
            self._discard()
            return
        if self._is_ending and not is_cut and not self._is_end_scheduled:
            self._schedule_end(now)
        # One write, since a program may rely on getting with one `recv` what the other one sent with one `send`.
        if due := b"".join(self._delayed.take_due(now)):
            self._gate.write(due)
        is_target_slow = target.get_write_buffer_size() > target.get_write_buffer_limits()[1]
        if is_target_slow or self._gate.is_full() or self._waiting_bytes > MAX_HELD or self._delayed.size > MAX_DELAYED:
            self.source.pause_reading()
        elif not self._is_ending:
            self.source.resume_reading()
        elif not is_cut and not self._delayed and not self._gate.buffered_bytes():
            self._finish()

    def _is_cut(self, now: int) -> bool:
        return self._faults.active and self._faults.is_cut_to(self._route[1], now)

    def _apply_faults(self, chunk: Chunk, message: RelayedMessage | None, is_dialogue: bool, now: int) -> None:
        """Decide whether and when a chunk is forwarded, and record that."""
        self._waiting_bytes -= len(chunk.data)
        is_line = self._splitter.has_lines and self.reverse._splitter.has_lines
        rules = self._faults.rules_to(self._route[1], now)
        chunk_rules = [rule for rule in rules if rule.fault.kind == "delay" or (is_line and not rule.fault.is_transport)]
        stream_rules = [rule for rule in rules if rule not in chunk_rules]
        hold = self._draw_hold(stream_rules, now)
        # A line that was removed may turn out to have been the head of a longer message, whose rest must not arrive.
        if hold is None or (self._has_removed_line and not self._splitter.has_lines):
            self._record(chunk, message, [])
            self._traffic.dropped += message is None  # otherwise it was counted with its record
            self._reset()
            return
        delays = self._faults.plan_delays(self._route[1], now, chunk_rules)
        self._has_removed_line = not delays
        self._to_repeat = chunk.data if self._may_repeat and len(delays) > 1 else None
        self._may_repeat = False
        if (is_dialogue and len(delays) > 1) or any(rule.fault.kind == "dup" for rule in stream_rules):
            self._traffic.spared += chunk.is_first
        if delays and (hold or is_dialogue or not is_line):  # it keeps its place
            delays = [delays[0] + hold]
            self._earliest_due = max(now + delays[0], self._latest_due)
        dues = [max(now + delay, self._earliest_due) for delay in delays]
        self._schedule(chunk.data, dues)
        self._record(chunk, message, [due - now for due in dues])

    def _schedule(self, data: bytes, dues: list[int]) -> None:
        """Forward a copy of the data at each of these ticks."""
        if len(dues) != 1 or dues[0] < self._latest_due:
            self._traffic.line_faults += 1
        if dues:
            self._links.meter.count_arrival(self._route, dues[0])
        for due in dues:
            self._latest_due = max(due, self._latest_due)
            self._delayed.put(due, data)

    def _schedule_end(self, now: int) -> None:
        """Apply a delay to the end of the connection. An empty chunk stands for it, since `resume` waits for all chunks."""
        self._is_end_scheduled = True
        rules = [rule for rule in self._faults.rules_to(self._route[1], now) if rule.fault.kind == "delay"]
        (delay,) = self._faults.plan_delays(self._route[1], now, rules)
        if delay:
            self._delayed.put(now + delay, b"")

    def _draw_hold(self, rules: list[AppliedRule], now: int) -> int | None:
        """Return for how many ticks `reorder` holds the stream back, or None if `drop` resets it."""
        rules = [rule for rule in rules if rule.fault.kind in ("drop", "reorder")]
        if not rules or now < self._next_draw:
            return 0
        self._next_draw = now + DRAW_TICKS
        if any(rule.fault.kind == "drop" and rule.triggers() for rule in rules):
            return None
        return max(rule.draw_hold() for rule in rules)

    def _record(self, chunk: Chunk, message: RelayedMessage | None, delays: list[int]) -> None:
        if message is not None:
            self._record_unfinished()
            self._unfinished = message, delays
        elif self._unfinished is not None:
            self._unfinished[0].extend(chunk.data)
        if not chunk.is_unfinished:
            self._record_unfinished()

    def _record_unfinished(self) -> None:
        if self._unfinished is not None:
            self._links.meter.count_forwarded(*self._unfinished, is_throttled=self._links.limiters[self._route].is_limited())
            self._unfinished = None

    def _reset(self) -> None:
        """Reset the connection at both ends, which loses all bytes in flight."""
        self._traffic.resets += 1
        self._to_repeat = None
        for stream in self, self.reverse:
            sockets.reset_on_close(stream.source.get_extra_info("socket"))
            stream.source.abort()

    def _discard(self) -> None:
        """End without forwarding the rest, because the target has closed."""
        self._conclude()
        self._waiting.clear()
        self._delayed.clear()
        self._gate.drop()

    def _finish(self) -> None:
        """Forward the EOF. Close the connection if the source is gone or the other direction has ended too."""
        is_first_call = self in self._streams
        self._conclude()
        if self.source.is_closing() or self.reverse not in self._streams:
            self.reverse.source.close()
        elif is_first_call:
            with contextlib.suppress(OSError):  # if the node is gone, connection_lost follows
                self.reverse.source.write_eof()

    def _conclude(self) -> None:
        self._streams.discard(self)
        self._record_unfinished()
        if self._to_repeat is not None:
            self._links.spawn(self._repeat(self._to_repeat))
            self._to_repeat = None

    async def _repeat(self, data: bytes) -> None:
        """Deliver a line once more, on a connection of its own. The reply is discarded."""
        node = self._links.nodes[self._route[1]]
        if node.ip is None or self._links.blocks_handshake(self._route):
            return
        with contextlib.suppress(OSError):  # the node is gone, or does not close the connection
            async with asyncio.timeout(REPEAT_S), open_exchange(node.ip, node.address.port) as (reader, transport):
                transport.write(data)
                transport.write_eof()
                self._links.meter.count_repeated(self._route, data)
                await reader.read(MAX_HELD)
