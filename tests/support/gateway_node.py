"""A fake node for tests of the client port. It decides at once and enforces the session rules, with no votes or disk."""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

from node_runtime.net.clients.gateway import Gateway
from node_runtime.net.clients.interfaces import Replies
from node_runtime.protocol.blocks import is_same_message, native_block
from node_runtime.protocol.client_lines import ok_line
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import RoundMessage
from tests.support.stream_server import serve_streams
from tests.support.waiting import LIMIT


class FakeNode:
    """Decides each batch of messages as one round if `is_deciding`. Otherwise it queues up to `room` messages.

    A client has `half_line_s` for a handshake or a request. Shorten that only in a test of this deadline.
    """

    def __init__(
        self, node: int = 0, room: int = 8192, port: int = 0, cluster: str = "test", half_line_s: float = LIMIT, **settings: Any
    ) -> None:
        self.cluster = cluster
        self.cluster_id = settings.get("cluster_id")
        self.known_leader: int | None = None
        self.room = room
        self.is_deciding = True
        self.leader = True
        self.file: list[RoundMessage] = []
        self.content = bytearray()  # of the file
        self.last: dict[str, int] = {}
        self.refused: list[str] = []
        self.queue: deque[tuple[RoundMessage, Replies]] = deque()
        self.most_queued = 0
        self.questions = 0
        self.hellos = 0
        self._queued: dict[str, int] = {}
        self._blocks: dict[tuple[str, int], bytes] = {}  # by session and number
        self._rows: dict[tuple[str, int], tuple[int, int, int]] = {}  # the number, round and offset of each
        self._round = 0
        self._size = 0
        config = NodeConfig(node, cluster, Address("127.0.0.1", port), Address("127.0.0.1", 0), {}, "", "", **settings)
        self.gateway = Gateway(config, self, line_timeout_s=half_line_s)

    async def __aenter__(self) -> FakeNode:
        await self.gateway.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.gateway.close()

    @property
    def address(self) -> Address:
        """Where clients connect."""
        return self.gateway.addresses[0]

    def submit(self, messages: list[RoundMessage], client: Replies) -> None:
        for message in messages:
            expected = max(self.last.get(message.session, 0), self._queued.get(message.session, 0)) + 1
            if message.seq > expected:
                client.failed(message.session, message.seq, "gap", f"{expected} comes first; send it", True)
                continue
            self._queued[message.session] = max(message.seq, expected - 1)
            self.queue.append((message, client))
        self.most_queued = max(self.most_queued, len(self.queue))
        if self.is_deciding:
            self.decide()

    def decide(self) -> None:
        """Decide all queued messages, answer the clients, and resume reading."""
        self._round += 1
        rows: dict[tuple[str, Replies, bool], list[tuple[int, int | None, int | None]]] = {}
        for message, client in self.queue:
            is_new = message.seq == self.last.get(message.session, 0) + 1
            earlier = self._blocks.get((message.session, message.seq))
            if is_new:
                self._rows[message.session, message.seq] = (message.seq, self._round, self._size)
                self.last[message.session] = message.seq
                self.file.append(message)
                self._blocks[message.session, message.seq] = message.block
                self.content += message.block
                self._size += len(message.block)
            elif earlier is None or not is_same_message(message.block, earlier):
                client.failed(message.session, message.seq, "conflict", "this number has another message", False)
                continue
            rows.setdefault((message.session, client, not is_new), []).append(self._rows[message.session, message.seq])
        self.queue.clear()
        for (session, client, again), answered in rows.items():
            client.committed(session, answered, is_duplicate=again)
        self.gateway.flush()

    def write(self, *texts: str) -> None:
        """Add messages that a client sent to another node."""
        self.content += b"".join(native_block(1, "other", 7, text) for text in texts)
        self._size = len(self.content)
        self.gateway.flush()

    def outage_reason(self) -> str:
        return ""

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        self.hellos += 1
        answer(self.last.get(session, 0) if self.leader else None)

    def ask_log_end(self, answer: Callable[[int | None], None]) -> None:
        answer(self._size if self.leader else None)

    def log_end(self) -> int:
        return self._size

    def read_log(self, start: int, size: int) -> bytes:
        return bytes(self.content[start : start + size])

    def can_take(self, *, has_pending: bool = False) -> bool:
        return len(self.queue) < self.room

    def queue_length(self) -> int:
        return len(self.queue)

    def has_leader(self) -> bool:
        return self.leader

    def leader_id(self) -> int | None:
        return self.known_leader

    def status_line(self) -> str:
        self.questions += 1
        return ok_line({"node": 0, "role": "leader", "decided": self._round, "cluster": self.cluster})

    def health(self) -> tuple[bool, str]:
        return self.leader, "" if self.leader else "no leader known"

    def metrics(self) -> str:
        return "# EOF\n"

    def on_refused(self, port: str, reason: str) -> None:
        assert port == "client"
        self.refused.append(reason)


def texts(node: FakeNode) -> list[str]:
    return [message.block.decode().rstrip("\n").rpartition("message: ")[2] for message in node.file]


class Relay:
    """Acts as a second node of the same cluster, or as a failing network: forwards to a node until it is cut."""

    def __init__(self, node: FakeNode) -> None:
        self.node = node
        self.is_mute = False  # forwards requests but holds back the replies
        self.connections = 0
        self._writers: list[asyncio.StreamWriter] = []

    async def __aenter__(self) -> Relay:
        self._server = serve_streams(self._serve)
        self.address = await self._server.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.cut()
        await self._server.__aexit__(None, None, None)

    def cut(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        there, back = await asyncio.open_connection(self.node.address.host, self.node.address.port)
        self._writers += [writer, back]
        await asyncio.gather(self._pass(reader, back, mute=False), self._pass(there, writer, mute=True))

    async def _pass(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, mute: bool) -> None:
        try:
            while data := await reader.read(65536):
                if not (mute and self.is_mute):
                    writer.write(data)
        except ConnectionError:
            return
        finally:
            writer.close()
