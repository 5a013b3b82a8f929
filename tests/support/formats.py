"""Whole frames and rounds, which only tests need: the node reads frames from a buffer and never takes a round apart."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from node_runtime.errors import PeerProtocolError
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.codec import FRAME, read_header, read_message
from node_runtime.protocol.messages import PeerMessage, Round, RoundMessage


class Frame(NamedTuple):
    """A decoded frame: a message and the node that sent it."""

    sender: int
    message: PeerMessage


def decode_frame(data: bytes, tag: bytes) -> Frame:
    """Decode exactly one frame, which must carry a message.

    Raises: PeerProtocolError.
    """
    if len(data) < FRAME.size:
        raise PeerProtocolError("truncated data")
    _, sender, length = read_header(data, 0, tag)
    if len(data) != FRAME.size + length:
        raise PeerProtocolError("wrong frame length")
    message = read_message(data, 0, len(data))
    if message is None:
        raise PeerProtocolError("unexpected hello")
    return Frame(sender, message)


def render_round(blocks: Iterable[bytes]) -> bytes:
    """Return the bytes of a round in the file: its blocks and the separator, or nothing if it has no blocks."""
    joined = b"".join(blocks)
    return joined + SEPARATOR if joined else b""


def messages_of(round_: Round) -> Iterator[RoundMessage]:
    """Yield the messages of a round in order."""
    next_seqs = list(round_.sessions.firsts)
    start = round_.blocks_start
    for time, node, session_index, length in zip(
        round_.times, round_.nodes, round_.session_indexes, round_.lengths, strict=True
    ):
        session = round_.sessions.names[session_index]
        yield RoundMessage(time, node, session, next_seqs[session_index], round_.encoded[start : start + length])
        start += length
        next_seqs[session_index] += 1
