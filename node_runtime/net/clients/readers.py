"""Sends the file to clients that have sent a `read` request (invariants 113 and 114).

To a client, "the log" is the content of the output file, so offsets here are bytes of that file, not rounds.

A read starts once a majority has confirmed where the log ends. Readers are then served round robin, one chunk each. A reader
gets its next chunk only when the kernel has accepted the previous one, so a slow reader holds one chunk of the node's memory
and delays nobody. While the log is growing, all readers together get a tenth of the node's time.
"""

import asyncio
import hmac
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol

from node_runtime.clock import steady_ticks
from node_runtime.errors import ClientProtocolError
from node_runtime.net.clients.interfaces import GatewayBackend, check_cluster
from node_runtime.protocol.block_parser import BLOCK_START
from node_runtime.protocol.budget import READ_CHUNK, READERS
from node_runtime.protocol.client_lines import data_line, error_line, ok_line, parse_read

MAX_READERS = 1024  # a quarter of the connections, so that readers cannot keep writers out
CONFIRM_EVERY_S = 1.0  # how often a node with following readers checks that it still reaches a majority
_SLICE_TICKS = 500  # readers are served for this long at a time; a tick is a microsecond
_BUSY_TICKS = 100_000  # the log counts as growing for this long after it grew
_PAUSE_FACTOR = 9  # while it grows, the pause after a slice is this many times as long as the slice
_MIN_PAUSE_S = 0.005  # lets a following reader get several rounds in one reply
_MAX_PAUSE_S = 0.1


class ReaderConnection(Protocol):
    """The connection of a reader."""

    def limit_buffers(self) -> None:
        """Lower the write buffer's limit to zero, so that `Readers.resume` is called whenever the buffer is empty again."""

    def send(self, text: str) -> None:
        """Send a reply now."""

    def unsent_bytes(self) -> int:
        """Return how many bytes the kernel has not taken yet."""

    def disconnect_slow_client(self) -> None:
        """Disconnect a client that is not reading."""


@dataclass(slots=True, eq=False)
class ReadStream:
    """One `read` request that is being answered."""

    connection: ReaderConnection
    offset: int  # of the next byte to send
    follow: bool
    has_started: bool = False
    confirmed: int | None = None  # the end of the log that a majority confirmed, until the reader has been told


class Readers:
    """Serves all reads of one node.

    With `is_open`, anybody may read. Otherwise readers need `token`; if it is None, nobody may read.
    """

    def __init__(self, backend: GatewayBackend, token: str | None, *, is_open: bool) -> None:
        self._backend = backend
        self._token = token
        self._is_open = is_open
        self.streams: dict[ReaderConnection, ReadStream] = {}
        self.idle: dict[ReadStream, None] = {}  # following readers that have caught up
        self._ready: dict[ReadStream, None] = {}  # in the order in which they will be served
        self._stalled: dict[ReadStream, int] = {}  # with the bytes that each one holds, in the order in which they stalled
        self._stalled_bytes = 0
        self._end = 0  # of the log, when last checked
        self._grew_at = -_BUSY_TICKS
        self._next_slice: asyncio.Handle | None = None
        self._next_confirmation: asyncio.TimerHandle | None = None

    def start(self, connection: ReaderConnection, request: dict[str, Any]) -> None:
        """Start serving a `read` request.

        Raises: ClientProtocolError.
        """
        self._check_permission(request.get("read_token"))
        check_cluster(self._backend, request)
        offset, follow = parse_read(request)
        if connection in self.streams:
            raise ClientProtocolError("bad_request", "this connection is reading already; open another one")
        if len(self.streams) >= MAX_READERS:
            why = f"this node has {MAX_READERS} readers already; use another node"
            raise ClientProtocolError("too_many", why, retry=True, close=True)
        stream = ReadStream(connection, offset, follow)
        self.streams[connection] = stream
        connection.limit_buffers()
        self._backend.ask_log_end(partial(self._on_confirmed, [stream]))
        if follow:
            self._schedule_confirmation()

    def resume(self, connection: ReaderConnection) -> None:
        """Resume a stalled reader whose last chunk has been sent."""
        stream = self.streams.get(connection)
        if stream is not None and stream in self._stalled:
            self._stalled_bytes -= self._stalled.pop(stream)
            self._enqueue(stream)

    def discard(self, connection: ReaderConnection) -> None:
        """Forget the read of a connection, if it has one."""
        stream = self.streams.pop(connection, None)
        if stream is not None:
            self.idle.pop(stream, None)
            self._ready.pop(stream, None)
            self._stalled_bytes -= self._stalled.pop(stream, 0)

    def wake_if_log_grew(self) -> None:
        """Wake the idle readers if the log has grown."""
        if self._next_slice is None and self._backend.log_end() != self._end:
            self._next_slice = asyncio.get_running_loop().call_soon(self._serve_slice)

    def close(self) -> None:
        """Drop all reads and cancel the timers."""
        for connection in list(self.streams):
            self.discard(connection)
        for handle in (self._next_slice, self._next_confirmation):
            if handle is not None:
                handle.cancel()

    def _check_permission(self, presented: object) -> None:
        if self._is_open:
            return
        if self._token is None:
            why = "this node does not serve reads, since it has no read token and other machines may reach it"
        elif not isinstance(presented, str):
            why = "reading needs the cluster's read token; create a new access file with `votesync access`"
        elif not hmac.compare_digest(presented.encode(errors="replace"), self._token.encode()):
            why = "this is not the cluster's read token; create a new access file with `votesync access`"
        else:
            return
        raise ClientProtocolError("read_denied", f"{why}; see docs/guides/security.md", close=True)

    # --- confirmation by a majority ---

    def _schedule_confirmation(self) -> None:
        if self._next_confirmation is None:
            self._next_confirmation = asyncio.get_running_loop().call_later(CONFIRM_EVERY_S, self._confirm_following)

    def _confirm_following(self) -> None:
        """Confirm the end of the log once for all following readers.

        Otherwise a reader could not tell a partitioned node from a log in which nothing happens.
        """
        self._next_confirmation = None
        following = [stream for stream in self.streams.values() if stream.follow]
        if following:
            self._backend.ask_log_end(partial(self._on_confirmed, following))
            self._schedule_confirmation()

    def _on_confirmed(self, streams: list[ReadStream], end: int | None) -> None:
        for stream in streams:
            if self.streams.get(stream.connection) is not stream:
                continue
            if end is None and self._is_file_short():  # so that the reader does not turn to the file itself
                error = _unreadable_error(stream.offset)
                self._finish(stream, error_line(error.code, str(error), retry=error.retry))
            elif end is None and (outage := self._backend.outage_reason()):
                self._finish(stream, error_line("unavailable", f"{outage}; use another node", retry=True))
            elif end is None:
                why = "this node cannot reach a majority to confirm the end of the log; use another node"
                self._finish(stream, error_line("no_quorum", why, retry=True))
            elif not stream.has_started and stream.offset > end:
                self._finish(stream, error_line("bad_offset", f"the log ends at offset {end}"))
            else:
                stream.confirmed = end
                self._enqueue(stream)

    def _is_file_short(self) -> bool:
        end = self._backend.log_end()
        return end > 0 and not self._backend.read_log(end - 1, 1)

    # --- sending ---

    def _enqueue(self, stream: ReadStream) -> None:
        if stream in self._stalled:
            return
        self.idle.pop(stream, None)
        self._ready[stream] = None
        if self._next_slice is None:
            self._next_slice = asyncio.get_running_loop().call_soon(self._serve_slice)

    def _serve_slice(self) -> None:
        """Serve readers round robin for one time slice, then yield to the rest of the node."""
        began = steady_ticks()
        end = self._backend.log_end()
        if end != self._end:
            self._end = end
            self._grew_at = began
            self._ready.update(self.idle)
            self.idle.clear()
        if not self._ready:
            self._next_slice = None
            return
        now = began
        while self._ready and now - began < _SLICE_TICKS:
            stream = next(iter(self._ready))
            del self._ready[stream]
            self._serve(stream)
            now = steady_ticks()
        loop = asyncio.get_running_loop()
        # Writers come first: pause while the log grows or client messages are waiting to be written.
        if now - self._grew_at < _BUSY_TICKS or self._backend.queue_length():
            pause = _PAUSE_FACTOR * (now - began) / 1_000_000
            pause = min(max(pause, _MIN_PAUSE_S), _MAX_PAUSE_S)
            self._next_slice = loop.call_later(pause, self._serve_slice)
        else:
            self._next_slice = loop.call_soon(self._serve_slice)

    def _serve(self, stream: ReadStream) -> None:
        """Send one reader its next chunk, and the confirmed end of the log once it has reached it."""
        limit = stream.confirmed or 0
        if stream.follow:  # needs no confirmation: the file has only decided rounds, so what this node has is final
            limit = max(limit, self._end)
        try:
            reply = self._next_chunk(stream, limit)
        except ClientProtocolError as error:
            self._backend.on_refused("client", error.code)
            self._finish(stream, error_line(error.code, str(error), retry=error.retry))
            return
        if stream.confirmed is not None and stream.offset >= stream.confirmed:
            stream.confirmed = None
            reply += ok_line({"end": stream.offset})
            if not stream.follow:
                self._finish(stream, reply)
                return
        if reply:
            stream.connection.send(reply)
        if stream.connection not in self.streams:  # sending found it closed
            return
        if stream.connection.unsent_bytes():
            self._stall(stream, len(reply.encode()))  # asyncio may keep all of a reply until its last byte has left
        elif stream.offset < limit:
            self._ready[stream] = None
        else:
            self.idle[stream] = None

    def _next_chunk(self, stream: ReadStream, limit: int) -> str:
        """Return the reply with the next whole blocks before `limit`, or an empty string if there are none.

        Raises: ClientProtocolError.
        """
        start = stream.offset
        if not stream.has_started and start and self._read(start - 1, 1) != b"\n":
            raise ClientProtocolError("bad_offset", f"no line of the log begins at offset {start}")
        stream.has_started = True
        if start >= limit:
            return ""
        data = self._read(start, min(READ_CHUNK, limit - start))
        if start + len(data) < limit:
            data = data[: data.rfind(BLOCK_START) + 1]  # drop the last block, which may be incomplete
        try:
            text = data.decode()
        except UnicodeDecodeError:
            raise _unreadable_error(start) from None
        if not text.endswith("\n") or "\0" in text:  # a chunk has room for any block, and no block contains a NUL
            raise _unreadable_error(start)
        stream.offset += len(data)
        return data_line(start, text)

    def _read(self, start: int, size: int) -> bytes:
        data = self._backend.read_log(start, size)
        if len(data) < size:
            raise _unreadable_error(start)
        return data

    def _stall(self, stream: ReadStream, size: int) -> None:
        """Park a slow reader. If stalled readers hold too much memory, disconnect the one that stalled first."""
        self._stalled[stream] = size
        self._stalled_bytes += size
        while self._stalled_bytes > READERS:  # the readers' share of the node's memory, in bytes
            slowest = next(iter(self._stalled)).connection
            self.discard(slowest)
            slowest.disconnect_slow_client()

    def _finish(self, stream: ReadStream, reply: str) -> None:
        self.discard(stream.connection)
        stream.connection.send(reply)


def _unreadable_error(offset: int) -> ClientProtocolError:
    why = f"this node's file is damaged or cannot be read after offset {offset}; use another node"
    return ClientProtocolError("unreadable", why, retry=True)
