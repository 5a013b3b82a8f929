"""What the client port asks of the node and what the node answers: the two ends of `gateway.py`."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Any, Protocol

from node_runtime.errors import ClientProtocolError
from node_runtime.net.pacing import SLICE
from node_runtime.protocol.messages import Message, Row


class Rest(Enum):
    """What a conversation left over waits for."""

    HALF = auto()  # its client, who has to send the other half
    WHOLE = auto()  # its turn, or room on the node: these are whole requests
    LATER = auto()  # the answer to the request before it


class Replies(Protocol):
    """Where the node's answers go: one conversation with one client."""

    def committed(self, session: str, rows: list[Row], *, again: bool = False) -> None:
        """Messages of `session` are decided and written (rule 37), in seq order; `again`: before this client sent them."""

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """A message was not taken, or its fate is unknown so far (`retry`: send it again, from `expected` on)."""


class NodePort(Protocol):
    """What the driver does for the gateway."""

    @property
    def cluster(self) -> str:
        """The name of the cluster."""

    def submit(self, messages: list[Message], client: Replies) -> None:
        """Take new messages in order. They are valid; gaps and duplicates are the node's to judge."""

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with the highest number of the session that is decided and in the file, as of now or later (rule 57).

        It is None where no majority confirms it.
        """

    def ask_log_end(self, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with an offset behind everything that any node has acknowledged so far (rule 113).

        This node's file has all bytes before it. It is None where no majority confirms it.
        """

    def log_end(self) -> int:
        """Return the offset up to which this node knows that its file is written."""

    def read_log(self, start: int, size: int) -> bytes:
        """Return `size` bytes of the file, or fewer if they are missing, known to be damaged, or cannot be read."""

    def can_take(self, *, more: bool = False) -> bool:
        """Whether the queue has room for a client, or for `more` of one that has messages there.

        While it has none, no more is read from sockets that bring messages.
        """

    def waiting(self) -> int:
        """How many messages are in the queue."""

    def has_leader(self) -> bool:
        """Whether this node is in touch with a leader."""

    def status_line(self) -> str:
        """The answer to `status`."""

    def health(self) -> tuple[bool, str]:
        """Whether this node can have messages decided, and why not."""

    def outage(self) -> str:
        """Why requests time out although a majority may be there, such as a file that cannot be written; or empty."""

    def metrics(self) -> str:
        """What a monitoring tool wants to know, in the text format of OpenMetrics."""

    def on_refused(self, port: str, reason: str) -> None:
        """Input from outside was turned away."""


def check_cluster(port: NodePort, cluster: object) -> None:
    """Refuse a client that means another cluster, whose node had this address before.

    Raises: ClientProtocolError.
    """
    if cluster is not None and cluster != port.cluster:
        why = f"this node belongs to cluster {port.cluster}; use another node"
        raise ClientProtocolError("wrong_cluster", why, retry=True, close=True)


class Sink(Protocol):
    """The connection, as a conversation sees it."""

    def reply(self, text: str) -> None:
        """Queue an answer; it leaves with the next flush."""

    def refuse(self, text: str) -> None:
        """Queue a last answer and close."""

    def start_read(self, request: dict[str, Any]) -> None:
        """Have a `read` request answered.

        Raises: ClientProtocolError.
        """

    def again(self) -> None:
        """The conversation can go on with what it left in the inbox."""


class Talk(Replies, Protocol):
    """A conversation in one of the two protocols. `added` counts its messages in the file, `overhead` other requests.

    `rest` says what the bytes that `feed` returned wait for. The client `is_let_in` once it has shown the token that is wanted.
    """

    added: int
    overhead: int
    rest: Rest
    is_let_in: bool

    def feed(self, data: bytes, most: int = SLICE) -> bytes:
        """Work on the first `most` requests; returns what is left over for the next call."""

    def end(self, data: bytes) -> bytes:
        """The client sends no more and `data` was left over; returns what still has to wait for `feed`."""

    def is_waiting(self) -> bool:
        """Whether an answer of the node is still to come."""
