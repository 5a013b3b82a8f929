"""How many bytes each queue of a node may hold. Together they are what a node needs (docs/RELIABILITY.md, "Memory").

What comes when a queue is full waits in the sender's, by TCP's backpressure, or gets an answer that says to try again.
"""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter

from node_runtime.protocol.messages import Message

MIB = 1024 * 1024

MESSAGE = 320  # what a waiting message takes beside its text

PROCESS = 40 * MIB  # Python, the node's code, and its buffers
CONNECTION = 12 * 1024  # a client without a request
INBOXES = 16 * MIB  # requests of all clients that were read and wait: for their turn, or for their other half
REPLIES = 16 * MIB  # answers that clients leave unread
READERS = REPLIES // 2  # the part of these that slow readers of the log may hold
READ_CHUNK = 32 * 1024  # bytes of the file in one reply to a reader; the longest block fits
GATHERED = 32 * MIB  # messages that wait on any node: each may have an equal part, for the leader gathers them all
SEARCHED = 4 * MIB  # old messages that clients repeat, while the log is searched for them
INDEX = 8 * MIB  # what these searches have learned
UNWRITTEN = 16 * MIB  # rounds that are not decided, or not yet in the file
KEPT = 4 * MIB  # the newest rounds of those that are
CHECKPOINTS = 24 * MIB  # a stretch of the file that is being fetched, and the sessions that the next checkpoint adds
LINK = 4 * MIB  # frames that wait on a connection to a peer; there are two
INBOUND = 2 * MIB  # a frame that a peer is sending, and what it holds


def share(nodes: int) -> int:
    """The bytes of messages that may wait on each of so many nodes."""
    return GATHERED // max(nodes, 1)


def needed(nodes: int, clients: int) -> int:
    """What a node of a cluster of this size needs at most, without the table of sessions (24 bytes each)."""
    queues = INBOXES + REPLIES + GATHERED + SEARCHED + INDEX + UNWRITTEN + KEPT + CHECKPOINTS
    return PROCESS + clients * CONNECTION + queues + (2 * LINK + INBOUND) * (nodes - 1)


_block_of = attrgetter("block")


def size_of(messages: Iterable[Message]) -> int:
    """What waiting messages count for."""
    sizes = list(map(len, map(_block_of, messages)))
    return sum(sizes) + MESSAGE * len(sizes)
