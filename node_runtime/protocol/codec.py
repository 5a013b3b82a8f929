"""Encodes and decodes the frames that nodes send each other. `round_codec` handles the rounds inside them.

See docs/internals/node-protocols.md.

Integers are little-endian. Every length is checked before memory is allocated (invariant 51).
"""

import struct
import zlib
from array import array
from collections.abc import Callable, Iterable
from itertools import accumulate
from operator import attrgetter
from typing import NamedTuple

from node_runtime.errors import PeerProtocolError, PeerVersionError
from node_runtime.protocol.blocks import DemoBlock
from node_runtime.protocol.messages import (
    ANY_JOURNAL,
    LEVEL,
    MAX_NODES,
    MAX_SEQ,
    MAX_TIME,
    Ballot,
    Compacted,
    Fetch,
    FetchReply,
    Forward,
    Grant,
    Invite,
    JoinRequest,
    PeerMessage,
    ReadReply,
    ReadRequest,
    TimeoutNow,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    VoteResult,
    Written,
    new_message,
)
from node_runtime.protocol.round_codec import decode_members, decode_round, encode_members, pack_rounds, read_rounds
from node_runtime.protocol.wire import Reader, encode_columns, encode_name

PROTOCOL_VERSION = 4
OLDEST_VERSION = 4  # the oldest version that this node speaks
MAGIC = b"VS"
_TLS = b"\x16\x03"  # the first bytes of a TLS connection
MAX_FRAME = 8 * 1024 * 1024

_BATCH = struct.Struct("<QHI")  # the start of a `Forward`: term, number of sessions, number of messages
FRAME = struct.Struct("<2sBB8sHII")  # magic, version, type, cluster tag, sender, length, checksum
_HEAD = struct.Struct("<2sBB8sHI")  # the part of it that the checksum covers
_KIND_OFFSET = 3

# Handshake frames have version 0. Their format never changes, so any two nodes can find out whether they share a version.
_HANDSHAKE_VERSION = 0
HELLO = 0
WELCOME = 1
REFUSAL = 2
_VERSION_RANGE = struct.Struct("<BB")  # of a hello: the oldest and the newest version
_WELCOME = struct.Struct("<B16sB")  # the newest version, the id of the journal, the highest level of the log format
MAX_REASON = 400  # bytes of the text in a refusal

_U32 = struct.Struct("<I")
_REASONS = tuple(VoteResult)

_time_of = attrgetter("time")
_node_of = attrgetter("node")
_session_of = attrgetter("session")
_seq_of = attrgetter("seq")
_block_of = attrgetter("block")

_VOTE_REQUEST = struct.Struct("<QQQ??")
_VOTE_REPLY = struct.Struct("<QQ??16s")
_BALLOT = struct.Struct("<QQQQ16sQQQI")
_VOTE = struct.Struct("<QQQB16s")
_GRANT = struct.Struct("<QQ16sIIQ")
_WRITTEN = struct.Struct("<QQ16sII?")
_REFUSED = struct.Struct("<QQII?")
_READ_REQUEST = struct.Struct("<QQ")
_READ_REPLY = struct.Struct("<QQQ16s")
_TERM = struct.Struct("<Q")
_COMPACTED = struct.Struct("<QQ16s")
_TRANSFER = struct.Struct("<QQQQ")  # term, checkpoint, offset, and a size
_JOINS = struct.Struct("<Q16s")
_MAX_FETCH_OFFSET = 1 << 53


def encode_frame(tag: bytes, sender: int, message: PeerMessage) -> bytes:
    """Encode a message as a frame: a header, then the payload. The checksum covers both."""
    kind, encode = _ENCODERS[type(message)]
    return _frame(tag, sender, kind, encode(message))


def encode_hello(tag: bytes, sender: int, oldest: int = OLDEST_VERSION, newest: int = PROTOCOL_VERSION) -> bytes:
    """Encode the first frame of a connection, which names the sender and the protocol versions that it supports."""
    return _frame(tag, sender, HELLO, _VERSION_RANGE.pack(oldest, newest), _HANDSHAKE_VERSION)


class HelloAnswer(NamedTuple):
    """The decoded answer to a hello. A refusal has its reason in `problem`, and names no journal and no level."""

    node: int
    journal: bytes = ANY_JOURNAL
    problem: str = ""
    level: int = 0


def encode_hello_answer(tag: bytes, sender: int, problem: str = "", journal: bytes = ANY_JOURNAL) -> bytes:
    """Encode the answer to a hello: a refusal if there is a `problem`, or else a welcome that names this node's journal."""
    if problem:
        return _frame(tag, sender, REFUSAL, problem.encode()[:MAX_REASON], _HANDSHAKE_VERSION)
    return _frame(tag, sender, WELCOME, _WELCOME.pack(PROTOCOL_VERSION, journal, LEVEL), _HANDSHAKE_VERSION)


def read_hello_answer(data: bytes, tag: bytes) -> HelloAnswer | None:
    """Decode the answer to a hello. Return None if it is not complete yet.

    Raises: PeerProtocolError if the data is not such an answer, or is a welcome from another cluster.
    """
    if not data.startswith(MAGIC[: len(data)]):
        raise PeerProtocolError("no votesync node answers there (wrong magic number)")
    if len(data) < FRAME.size:
        return None
    _, version, kind, cluster, sender, length, checksum = FRAME.unpack_from(data)
    if version != _HANDSHAKE_VERSION or kind not in {WELCOME, REFUSAL} or length > MAX_REASON:
        raise PeerProtocolError("unexpected answer to a hello")
    if len(data) < FRAME.size + length:
        return None
    payload = data[FRAME.size :]
    if len(payload) > length or zlib.crc32(payload, zlib.crc32(data[: _HEAD.size])) != checksum:
        raise PeerProtocolError("a damaged answer to a hello")
    if kind == REFUSAL:
        return HelloAnswer(sender, problem=payload.decode(errors="replace"))
    if cluster != tag:
        raise PeerProtocolError("a node of another cluster answers there")
    if length < _WELCOME.size:
        raise PeerProtocolError("an incomplete welcome")
    _, journal, level = _WELCOME.unpack_from(payload)  # other versions may append to the payload
    return HelloAnswer(sender, journal, level=level)


def read_header(data: bytes | bytearray, start: int, tag: bytes) -> tuple[int, int, int]:
    """Check the header of the frame at `start`, and return its type, its sender and the length of its payload.

    Call this before waiting for the payload, so that no memory is allocated for an invalid frame (invariant 51).

    Raises: PeerProtocolError for a wrong magic number, version, cluster, type or length.
    """
    magic, version, kind, cluster, sender, length, _ = FRAME.unpack_from(data, start)
    if magic != MAGIC:
        if magic == _TLS:
            raise PeerProtocolError("speaks TLS, but this node does not")
        raise PeerProtocolError("not a votesync peer (wrong magic number)")
    if version != PROTOCOL_VERSION and (version, kind) != (_HANDSHAKE_VERSION, HELLO):
        raise PeerVersionError(_describe_version_mismatch(version))
    if cluster != tag:
        raise PeerProtocolError("belongs to another cluster")
    if kind not in _DECODERS and kind != HELLO:
        raise PeerProtocolError(f"unknown message type {kind}")
    if length > MAX_FRAME:
        raise PeerProtocolError(f"a frame of {length} bytes is over the limit of {MAX_FRAME}")
    return kind, sender, length


def read_message(data: bytes | bytearray, start: int, stop: int) -> PeerMessage | None:
    """Decode the complete frame `data[start:stop]`, whose header `read_header` has checked. Return None for a hello.

    Raises: PeerProtocolError.
    """
    payload = memoryview(data)[start + FRAME.size : stop]  # a view, because it may hold megabytes
    checksum_offset = start + _HEAD.size
    (checksum,) = _U32.unpack_from(data, checksum_offset)
    if zlib.crc32(payload, zlib.crc32(data[start:checksum_offset])) != checksum:
        raise PeerProtocolError("wrong checksum")
    kind = data[start + _KIND_OFFSET]
    if kind == HELLO:
        _check_hello_versions(payload)
        return None
    try:
        return _DECODERS[kind](payload)
    except (ValueError, IndexError, struct.error) as error:
        raise PeerProtocolError(f"invalid frame: {error}") from error


def is_hello(data: bytes | bytearray, start: int) -> bool:
    """Return True if the frame at `start` is a hello, which means that its sender understands a refusal."""
    return data[start : start + _KIND_OFFSET + 1] == MAGIC + bytes((_HANDSHAKE_VERSION, HELLO))


def _describe_version_mismatch(version: int) -> str:
    """Return the error text for a frame of an unsupported version. It says which node to update."""
    if version > PROTOCOL_VERSION:
        newer = f"version {version} of the peer protocol, which is newer than this node's {PROTOCOL_VERSION}"
        return f"speaks {newer}: update this node"
    return f"speaks version {version} of the peer protocol, which is too old for this node: update the other one"


def _check_hello_versions(payload: memoryview) -> None:
    """Check that the sender of a hello shares a version with this node. Later versions may append to the payload."""
    if len(payload) < _VERSION_RANGE.size:
        raise PeerProtocolError("a hello without versions")
    oldest, newest = _VERSION_RANGE.unpack_from(payload)
    if newest < OLDEST_VERSION or oldest > PROTOCOL_VERSION:
        theirs = _format_versions(oldest, newest)
        own = _format_versions(OLDEST_VERSION, PROTOCOL_VERSION)
        outdated = "this one" if oldest > PROTOCOL_VERSION else "the other one"
        raise PeerVersionError(f"speaks {theirs} of the peer protocol, but this node {own}: update {outdated}")


def _format_versions(oldest: int, newest: int) -> str:
    if oldest == newest:
        return f"version {newest}"
    return f"versions {oldest} to {newest}"


def _frame(tag: bytes, sender: int, kind: int, payload: bytes, version: int = PROTOCOL_VERSION) -> bytes:
    assert len(payload) <= MAX_FRAME, f"a frame of type {kind} with {len(payload)} bytes"
    head = _HEAD.pack(MAGIC, version, kind, tag, sender, len(payload))
    return head + _U32.pack(zlib.crc32(payload, zlib.crc32(head))) + payload


def _encode_ballot(ballot: Ballot) -> bytes:
    head = _BALLOT.pack(
        ballot.term,
        ballot.request,
        ballot.prev_index,
        ballot.prev_term,
        ballot.prev_digest,
        ballot.decided,
        ballot.written,
        ballot.synced,
        len(ballot.rounds),
    )
    return b"".join([head, *pack_rounds(ballot.rounds)])


def _decode_ballot(payload: memoryview) -> Ballot:
    reader = Reader(payload)  # type: ignore[arg-type]  # for structs and chunks, a view will do
    term, request, prev_index, prev_term, prev_digest, decided, written, synced, count = reader.read_struct(_BALLOT)
    rounds = read_rounds(reader, count, decode_round)
    return Ballot(term, request, prev_index, prev_term, prev_digest, decided, written, synced, rounds)


def _encode_forward(forward: Forward) -> bytes:
    """Encode forwarded messages like a round: the names of the sessions, columns of integers, then the blocks.

    The names of demo clients are repeated after all names.
    """
    messages = forward.messages
    message_sessions = list(map(_session_of, messages))
    names = list(dict.fromkeys(message_sessions))  # each name once, in order of appearance
    index_by_session = dict(zip(names, range(len(names)), strict=True))
    blocks = list(map(_block_of, messages))
    if DemoBlock in map(type, blocks):
        names += dict.fromkeys(message.session for message in messages if type(message.block) is DemoBlock)
    columns = encode_columns(
        array("q", map(_time_of, messages)),
        array("H", map(_node_of, messages)),
        array("I", map(index_by_session.__getitem__, message_sessions)),
        array("Q", map(_seq_of, messages)),
        array("I", map(len, blocks)),
    )
    header = _BATCH.pack(forward.term, len(names), len(messages))
    return b"".join((header, *map(encode_name, names), columns, *blocks))


def _decode_forward(payload: memoryview) -> Forward:
    reader = Reader(bytes(payload))
    term, name_count, count = reader.read_struct(_BATCH)
    (names,) = reader.read_names(name_count)
    times, nodes, session_indexes, seqs, lengths = reader.read_columns("qHIQI", count)
    data = reader.read_rest()
    used_count = max(session_indexes) + 1 if count else 0
    is_in_range = not count or (
        used_count <= name_count
        and max(nodes) < MAX_NODES
        and 0 <= min(times) <= max(times) <= MAX_TIME
        and 0 < min(seqs) <= max(seqs) <= MAX_SEQ
        and min(lengths) > 0
    )
    if sum(lengths) != len(data) or not is_in_range:
        raise PeerProtocolError("inconsistent forwarded messages")

    # `map` and `zip` build the messages in C, without running Python code for each.
    bounds = list(accumulate(lengths, initial=0))
    blocks: Iterable[bytes] = map(data.__getitem__, map(slice, bounds, bounds[1:], strict=False))
    if used_count < name_count:
        demo_names = set(names[used_count:])
        pairs = zip(session_indexes, blocks, strict=True)
        blocks = [DemoBlock(block) if names[index] in demo_names else block for index, block in pairs]
    sessions = map(names.__getitem__, session_indexes)
    messages = map(new_message, zip(times, nodes, sessions, seqs, blocks, strict=True))
    return Forward(term, tuple(messages))


def _encode_grant(grant: Grant) -> bytes:
    absent_bits = sum([1 << node for node in grant.absent])
    return _GRANT.pack(grant.term, grant.round, grant.digest, grant.turn, grant.attempt, absent_bits)


def _decode_grant(payload: memoryview) -> Grant:
    term, round_, digest, turn, attempt, absent_bits = _GRANT.unpack(payload)
    absent = frozenset([node for node in range(absent_bits.bit_length()) if absent_bits >> node & 1])
    return Grant(term, round_, digest, turn, attempt, absent)


def _decode_vote(payload: memoryview) -> Vote:
    term, request, index, reason, journal = _VOTE.unpack(payload)
    return Vote(term, request, index, _REASONS[reason], journal)


def _decode_invite(payload: memoryview) -> Invite:
    (term,) = _TERM.unpack(payload[: _TERM.size])
    return Invite(term, decode_members(bytes(payload[_TERM.size :])))


def _decode_fetch(payload: memoryview) -> Fetch:
    fetch = Fetch(*_TRANSFER.unpack(payload))
    if fetch.offset > _MAX_FETCH_OFFSET:
        raise PeerProtocolError("an offset is out of bounds")
    return fetch


def _decode_chunk(payload: memoryview) -> FetchReply:
    term, checkpoint, offset, total = _TRANSFER.unpack_from(payload)
    return FetchReply(term, checkpoint, offset, total, bytes(payload[_TRANSFER.size :]))


# By class: the message's type on the wire, and the function that encodes its payload.
_ENCODERS: dict[type, tuple[int, Callable[..., bytes]]] = {
    VoteRequest: (
        1,
        lambda message: _VOTE_REQUEST.pack(message.term, message.last_term, message.last_index, message.pre, message.handover),
    ),
    VoteReply: (
        2,
        lambda message: _VOTE_REPLY.pack(message.term, message.requested_term, message.pre, message.granted, message.journal),
    ),
    Ballot: (3, _encode_ballot),
    Vote: (4, lambda message: _VOTE.pack(message.term, message.request, message.index, message.reason, message.journal)),
    Forward: (5, _encode_forward),
    Grant: (6, _encode_grant),
    Written: (
        7,
        lambda message: _WRITTEN.pack(
            message.term, message.round, message.digest, message.turn, message.attempt, message.is_last
        ),
    ),
    TurnRefused: (8, lambda message: _REFUSED.pack(message.term, message.round, message.turn, message.attempt, message.short)),
    ReadRequest: (9, lambda message: _READ_REQUEST.pack(message.term, message.number)),
    ReadReply: (10, lambda message: _READ_REPLY.pack(message.term, message.number, message.round, message.digest)),
    Invite: (11, lambda message: _TERM.pack(message.term) + encode_members(message.members)),
    JoinRequest: (12, lambda message: _JOINS.pack(message.term, message.journal)),
    TimeoutNow: (13, lambda message: _TERM.pack(message.term)),
    Compacted: (14, lambda message: _COMPACTED.pack(message.term, message.round, message.digest)),
    Fetch: (15, lambda message: _TRANSFER.pack(message.term, message.checkpoint, message.offset, message.size)),
    FetchReply: (
        16,
        lambda message: _TRANSFER.pack(message.term, message.checkpoint, message.offset, message.total) + message.data,
    ),
}
_DECODERS: dict[int, Callable[[memoryview], PeerMessage]] = {
    1: lambda payload: VoteRequest(*_VOTE_REQUEST.unpack(payload)),
    2: lambda payload: VoteReply(*_VOTE_REPLY.unpack(payload)),
    3: _decode_ballot,
    4: _decode_vote,
    5: _decode_forward,
    6: _decode_grant,
    7: lambda payload: Written(*_WRITTEN.unpack(payload)),
    8: lambda payload: TurnRefused(*_REFUSED.unpack(payload)),
    9: lambda payload: ReadRequest(*_READ_REQUEST.unpack(payload)),
    10: lambda payload: ReadReply(*_READ_REPLY.unpack(payload)),
    11: _decode_invite,
    12: lambda payload: JoinRequest(*_JOINS.unpack(payload)),
    13: lambda payload: TimeoutNow(*_TERM.unpack(payload)),
    14: lambda payload: Compacted(*_COMPACTED.unpack(payload)),
    15: _decode_fetch,
    16: _decode_chunk,
}
