"""The memory budget of a node: how many bytes each of its queues may hold (docs/reference/limits.md, "Memory").

When a queue is full, TCP's backpressure keeps further data at the sender, or the client is told to try again.
"""

from collections.abc import Iterable
from operator import attrgetter

from node_runtime.protocol.messages import RoundMessage

MIB = 1024 * 1024

MESSAGE_OVERHEAD = 320  # the overhead of a pending message, in addition to its block

REQUEST_BUFFERS = 16 * MIB  # requests of all clients that have been received, and are incomplete or not processed yet
REPLIES = 16 * MIB  # replies that clients have not read yet
READERS = REPLIES // 2  # the part of these that slow readers of the log may hold
READ_CHUNK = 32 * 1024  # bytes of the file in one reply to a reader; the longest block fits
PENDING_MESSAGES = (
    32 * MIB
)  # pending messages of the whole cluster; the leader collects them all, so each node gets an equal share
SEARCH_MESSAGES = 4 * MIB  # old messages that clients have sent again, while the log is searched for them
SEARCH_INDEX = 8 * MIB  # the summaries of the log that these searches cache
UNWRITTEN = 16 * MIB  # rounds that are not decided, or not yet in the file; the newest written ones use what is left
LOG_CACHE = 4 * MIB  # recent rounds that are decided and in the file
LINK = 4 * MIB  # frames waiting to be sent on one connection; there are two connections to each peer


def pending_bytes_per_node(nodes: int) -> int:
    """Return how many bytes of pending messages each node of a cluster of this size may hold."""
    return PENDING_MESSAGES // max(nodes, 1)


_block_of = attrgetter("block")


def memory_of_messages(messages: Iterable[RoundMessage]) -> int:
    """Return the memory that pending messages use, including their overhead."""
    sizes = list(map(len, map(_block_of, messages)))
    return sum(sizes) + MESSAGE_OVERHEAD * len(sizes)
