"""The interfaces between the node, the client connections and their protocol handlers."""

from collections.abc import Callable
from enum import Enum, auto
from typing import Any, Protocol

from node_runtime.errors import ClientProtocolError
from node_runtime.net.clients.pacing import SLICE
from node_runtime.protocol.messages import MessagePosition, NodeId, RoundMessage


class WaitReason(Enum):
    """Why a protocol handler has not processed all of its input yet."""

    MORE_INPUT = auto()  # the client has sent only a part of the next request
    CAPACITY = auto()  # the next request is complete, but the pacer holds it back or the node's queue is full
    PREVIOUS_REPLY = auto()  # the previous request has to be answered first


class Replies(Protocol):
    """Receives the node's results for the messages of one client."""

    def committed(self, session: str, rows: list[MessagePosition], *, is_duplicate: bool = False) -> None:
        """Report that messages of `session` are decided and written (invariant 37), in seq order.

        `is_duplicate` means that they were already written before this client sent them.
        """

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """Report that a message was rejected, or that its outcome is still unknown.

        With `retry`, the client should send it again, starting from number `expected`.
        """


class GatewayBackend(Protocol):
    """What the gateway needs from the node."""

    @property
    def cluster(self) -> str:
        """The name of the cluster."""

    @property
    def cluster_id(self) -> str | None:
        """The identity of the cluster, if the node was given one."""

    def submit(self, messages: list[RoundMessage], client: Replies) -> None:
        """Queue valid messages in order. The node checks them for gaps and duplicates."""

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with the session's highest number that is decided and in the file.

        The number is never older than the question (invariant 57). It is None if no majority confirms it.
        """

    def ask_log_end(self, answer: Callable[[int | None], None]) -> None:
        """Call `answer` with an offset past everything that any node has acknowledged so far (invariant 113).

        This node's file has all bytes before that offset. It is None if no majority confirms it.
        """

    def log_end(self) -> int:
        """Return the offset up to which this node knows that its file is written."""

    def read_log(self, start: int, size: int) -> bytes:
        """Return `size` bytes of the file, or fewer if they are missing, known to be damaged, or cannot be read."""

    def can_take(self, *, has_pending: bool = False) -> bool:
        """Return whether the queue has room for a new client or, with `has_pending`, for one that already has messages in it.

        While it has no room, sockets that bring messages are not read.
        """

    def queue_length(self) -> int:
        """Return the number of messages in the queue."""

    def has_leader(self) -> bool:
        """Return whether this node is in contact with a leader."""

    def leader_id(self) -> NodeId | None:
        """Return the node that this one considers the leader."""

    def status_line(self) -> str:
        """Return the reply to a `status` request."""

    def health(self) -> tuple[bool, str]:
        """Return whether this node can get messages decided, and the reason if it cannot."""

    def outage_reason(self) -> str:
        """Return why requests time out even though a majority may be up, such as an unwritable file, or else ""."""

    def metrics(self) -> str:
        """Return the node's metrics in the OpenMetrics text format."""

    def on_refused(self, port: str, reason: str) -> None:
        """Record that a connection or request was refused."""


def check_cluster(backend: GatewayBackend, request: dict[str, Any]) -> None:
    """Refuse a client that expects another cluster, whose node used to have this address.

    Raises: ClientProtocolError.
    """
    if request.get("cluster") not in (None, backend.cluster):
        why = f"this node belongs to cluster {backend.cluster}; use another node"
        raise ClientProtocolError("wrong_cluster", why, retry=True, close=True)
    if backend.cluster_id is not None and request.get("cluster_id") not in (None, backend.cluster_id):
        why = f"this address now belongs to another project's cluster, named {backend.cluster}; see `votesync access`"
        raise ClientProtocolError("wrong_cluster", why, retry=True, close=True)


class ReplySink(Protocol):
    """What a protocol handler needs from its connection."""

    def reply(self, text: str) -> None:
        """Queue a reply for the next flush."""

    def refuse(self, text: str) -> None:
        """Send a final reply and close the connection."""

    def start_read(self, request: dict[str, Any]) -> None:
        """Start serving a `read` request.

        Raises: ClientProtocolError.
        """

    def schedule_processing(self) -> None:
        """Schedule another call of `feed` for the input that the handler has left in the inbox."""


class ProtocolHandler(Replies, Protocol):
    """Parses the requests of one connection and formats its replies. It does no I/O."""

    messages_added: int  # messages of this client that were written to the file
    overhead: int  # requests that added no message
    wait_reason: WaitReason  # what the bytes returned by `feed` are waiting for
    is_authenticated: bool  # the client has presented the token, or none is required

    def feed(self, data: bytes, limit: int = SLICE) -> bytes:
        """Process up to `limit` requests. Return the remaining bytes, to be passed to the next call."""

    def feed_eof(self, data: bytes) -> bytes:
        """Process the remaining `data` after the client has closed its side. Return what still has to wait for `feed`."""

    def is_waiting(self) -> bool:
        """Return whether a result from the node is outstanding."""
