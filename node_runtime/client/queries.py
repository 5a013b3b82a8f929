"""Sessions that write nothing, but ask the nodes one question. A driver runs them until there is an `answer`. No I/O."""

from typing import Any

from node_runtime.client.failover import CONNECT_TIMEOUT_S, HelloReply, Link
from node_runtime.client.session import Message, Session
from node_runtime.protocol.client_lines import status_request


class Query(Session):
    """Asks for the highest number of a session that is in the file."""

    def __init__(self, name: str) -> None:
        super().__init__(name, None, silence_s=CONNECT_TIMEOUT_S)
        self.answer: int | None = None

    def start_sending(self, link: Link, reply: HelloReply) -> None:
        self.answer = reply.last_seq

    def explain_timeout(self, seconds: float) -> str:
        """Return the text of the error for a query that has no answer after this time."""
        obstacle = self.obstacle
        reason = "" if obstacle is None else f": {obstacle.text}"
        return f"no node answered within {seconds} s{reason}"


class IdentityQuery(Query):
    """Asks whether the first node can be reached and has the expected `cluster_id`. Unlike `hello`, this needs no majority."""

    def __init__(self) -> None:
        super().__init__("")

    def connected(self, link: Link, now: float) -> bytes:
        return status_request(self._token)

    def receive(self, link: Link, reply: dict[str, Any], now: float) -> list[Message]:
        self.answer = self.cluster_id is not None and reply.get("cluster_id") == self.cluster_id
        return []

    def drop(self, link: Link, now: float) -> None:
        self.answer = self.answer or False


class WrittenQuery(Query):
    """Asks whether a message is in the file under number `seq`. Without `message`, any message under that number counts.

    Once the number is taken, the message is sent again. That cannot write it, and the node compares it with what is there.
    """

    def __init__(self, name: str, seq: int, message: Message | None) -> None:
        super().__init__(name)
        self._seq = seq
        self._match_time = message is None or not message.number
        if message is not None:
            self.add([Message(message.text, message.time)])

    def start_sending(self, link: Link, reply: HelloReply) -> None:
        is_taken = 0 < self._seq <= reply.last_seq
        if is_taken and self.pending:
            Session.start_sending(self, link, HelloReply(self._seq - 1))
        else:
            self.answer = is_taken

    def receive(self, link: Link, reply: dict[str, Any], now: float) -> list[Message]:
        if reply.get("code") == "conflict":
            self.answer = False
        elif super().receive(link, reply, now):
            self.answer = True
        return []
