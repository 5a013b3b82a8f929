"""The client container for nodes that speak only the text protocol: sends a batch of messages to its own node.

Like the client of the original assignment, it keeps one connection, because many such nodes accept only one. The protocol
has no sequence numbers, so a message that gets no answer is recorded as unknown and never sent again.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable

from node_runtime.client.history import History, now_mono, read_progress
from node_runtime.errors import ClientProtocolError
from node_runtime.load.common_start import begin_together
from node_runtime.protocol.blocks import native_body
from node_runtime.protocol.config import LoadConfig
from node_runtime.protocol.text_lines import COMMITTED, SLEEP, split_reply, text_request

RETRY_S = 0.2  # after `sleep` or a refused connection


class TextSender:
    """Sends the messages of one client, one at a time, and records them in its history."""

    def __init__(self, config: LoadConfig, history: History) -> None:
        self.acked = 0
        self.unknown = 0
        self._config = config
        self._history = history
        self._node, self._address = config.nodes[0]
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def send_all(self, numbers: range) -> None:
        """Send the messages with these numbers. Raises: ClientProtocolError."""
        try:
            await begin_together(self._config, waits=bool(numbers))
            for seq in numbers:
                await self._send(seq)
                if self._config.rate:
                    await asyncio.sleep(1 / self._config.rate)
        finally:
            self._disconnect()

    async def _send(self, seq: int) -> None:
        reader, writer = await self._connect()
        stamp = time.time_ns() // 1000
        text = self._config.text.replace("{seq}", str(seq))
        request = text_request(self._config.id, stamp, native_body(self._config.session, stamp, text))
        self._history.invoke(seq, stamp, text, self._node, now_mono())
        self._history.flush_before_send()
        is_committed = False
        try:
            with contextlib.suppress(ConnectionError):  # recorded as unknown below
                while not await _send_once(reader, writer, request):
                    await asyncio.sleep(RETRY_S)
                is_committed = True
        finally:
            if is_committed:
                self.acked += 1
                self._history.ok(seq, None, None, now_mono())
            else:
                self.unknown += 1
                self._history.unknown(seq, now_mono())
                self._disconnect()
            self._history.flush()

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        while self._streams is None or self._streams[0].at_eof():
            self._disconnect()
            try:
                self._streams = await asyncio.open_connection(self._address.host, self._address.port)
            except OSError:
                await asyncio.sleep(RETRY_S)
        return self._streams

    def _disconnect(self) -> None:
        if self._streams is not None:
            self._streams[1].close()
        self._streams = None


async def _send_once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: bytes) -> bool:
    """Send a request once. Return True for `committed`, False for `sleep`.

    Raises: ConnectionError, ClientProtocolError.
    """
    writer.write(request)
    received = b""
    while (parts := split_reply(received)) is None:
        data = await reader.read(1024)
        if not data:
            raise ConnectionResetError("the node closed the connection")
        received += data
    reply = parts[0]
    if reply not in (COMMITTED, SLEEP):
        raise ClientProtocolError("garbage", f"the node answered {reply[:200]!r} instead of committed or sleep", close=True)
    return reply == COMMITTED


async def run_text_batch(config: LoadConfig, stop: asyncio.Event, report: Callable[[dict[str, object]], None]) -> bool:
    """Send a batch until it ends or `stop` is set, and `report` the totals. Return whether every message was acknowledged.

    Raises: ClientProtocolError, OSError.
    """
    history = History(config.history, config.session)
    with config.history.open("rb") as lines:
        first = read_progress(lines, config.session).invoked + 1
    numbers = range(first, first + (config.messages or 0))
    history.begin(first, numbers.stop - 1)
    sender = TextSender(config, history)
    sending = asyncio.create_task(sender.send_all(numbers))
    stopping = asyncio.create_task(stop.wait())
    stopping.add_done_callback(lambda _: sending.cancel())
    try:
        with contextlib.suppress(asyncio.CancelledError):
            await sending
    finally:
        stopping.cancel()
        history.done(sender.acked, sender.unknown, 0, complete=sender.acked == len(numbers))
        history.close()
    report({"event": "done", "session": config.session, "acked": sender.acked, "of": len(numbers), "unknown": sender.unknown})
    return sender.acked == len(numbers)
