"""The frames between nodes, to bytes and back (docs/PROTOCOL.md); `round_codec` has the rounds in them.

Integers are little-endian. Every length is checked against what is left before memory is taken (rule 51).
"""

from __future__ import annotations

import struct
import zlib
from array import array
from collections.abc import Callable
from itertools import accumulate
from operator import attrgetter
from typing import NamedTuple

from node_runtime.errors import PeerProtocolError, PeerVersionError
from node_runtime.protocol.messages import (
    ANY_JOURNAL,
    LEVEL,
    MAX_NODES,
    MAX_SEQ,
    MAX_TIME,
    Ballot,
    Compacted,
    Fetch,
    Forward,
    Grant,
    Invite,
    Joins,
    Message,
    No,
    PeerMessage,
    Piece,
    ReadReply,
    ReadRequest,
    TakeOver,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    Written,
    new_message,
)
from node_runtime.protocol.round_codec import decode_members, encode_members, pack_rounds, read_rounds
from node_runtime.protocol.wire import Reader, column_bytes, name_bytes

PROTOCOL_VERSION = 4
OLDEST_VERSION = 4  # that a hello can offer; version 2 has another one
EARLY_VERSION = 2  # of the first release: its nodes say hello in their own version, and never answer one
MAGIC = b"VS"
_TLS = b"\x16\x03"  # how a connection with TLS begins
MAX_FRAME = 8 * 1024 * 1024

_BATCH = struct.Struct("<QHI")
FRAME = struct.Struct("<2sBB8sHII")  # magic, version, type, cluster tag, sender, length, checksum
_HEAD = struct.Struct("<2sBB8sHI")  # the part of it that the checksum covers
_KIND_AT = 3
# The frames that open a connection have the version 0: their form is the same in all versions, so that any two nodes can tell
# each other whether they have a version in common. Their types:
HELLO, WELCOME, REFUSAL = 0, 1, 2
_OPENING = 0
_RANGE = struct.Struct("<BB")
_WELCOME = struct.Struct(
    "<B16sB"
)  # of the node that answers: its newest version, its journal, the highest level that it can follow
MAX_REASON = 400  # bytes of the sentence in a refusal
_U32 = struct.Struct("<I")
_REASONS = tuple(No)
_time_of, _node_of, _session_of, _seq_of, _block_of = map(attrgetter, Message._fields)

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
_FURTHEST = 1 << 53  # offset that may be asked for
_JOINS = struct.Struct("<Q16s")
_ADDED = {1: 1, 2: 16, 4: 16}  # bytes that messages of these types have gained since the early version, all at the end
_EARLY_KINDS = 9  # types below this are as old as that


class Frame(NamedTuple):
    """One message of one peer."""

    sender: int
    message: PeerMessage


def encode_frame(tag: bytes, sender: int, message: PeerMessage) -> bytes:
    """One frame: header, then the message; the checksum covers both."""
    kind, encode = _ENCODERS[type(message)]
    return _frame(tag, sender, kind, encode(message))


def encode_hello(tag: bytes, sender: int, oldest: int = OLDEST_VERSION, newest: int = PROTOCOL_VERSION) -> bytes:
    """The first frame on each connection: it says who speaks, and which versions of the protocol."""
    return _frame(tag, sender, HELLO, _RANGE.pack(oldest, newest), _OPENING)


def encode_early_hello(tag: bytes, sender: int) -> bytes:
    """The first frame on a connection to a node of the early version; it gets no answer."""
    return _frame(tag, sender, HELLO, b"", EARLY_VERSION)


def to_early(frame: bytes) -> bytes:
    """The same message for a node of the early version; empty if that version has no such message."""
    _, version, kind, tag, sender, length, _ = FRAME.unpack_from(frame)
    if kind >= _EARLY_KINDS or version == _OPENING:
        return b""
    return _frame(tag, sender, kind, frame[FRAME.size : FRAME.size + length - _ADDED.get(kind, 0)], EARLY_VERSION)


class Greeting(NamedTuple):
    """The answer to a hello: which node gives it, with which journal (`ANY_JOURNAL`: it does not say), and any problem."""

    node: int
    journal: bytes = ANY_JOURNAL
    problem: str = ""
    level: int = 0


def encode_answer(tag: bytes, sender: int, problem: str = "", journal: bytes = ANY_JOURNAL) -> bytes:
    """The answer to a hello: a welcome that says whose journal answers, or a refusal that says why."""
    if problem:
        return _frame(tag, sender, REFUSAL, problem.encode()[:MAX_REASON], _OPENING)
    return _frame(tag, sender, WELCOME, _WELCOME.pack(PROTOCOL_VERSION, journal, LEVEL), _OPENING)


def read_answer(data: bytes, tag: bytes) -> Greeting | None:
    """Who answered a hello; None as long as the answer is not complete.

    Raises: PeerProtocolError if it is none, or another cluster's welcome.
    """
    if not data.startswith(MAGIC[: len(data)]):
        raise PeerProtocolError("no votesync node answers there (wrong magic number)")
    if len(data) < FRAME.size:
        return None
    _, version, kind, cluster, sender, length, checksum = FRAME.unpack_from(data)
    if version != _OPENING or kind not in {WELCOME, REFUSAL} or length > MAX_REASON:
        raise PeerProtocolError("a hello was answered with something else")
    if len(data) < FRAME.size + length:
        return None
    payload = data[FRAME.size :]
    if len(payload) > length or zlib.crc32(payload, zlib.crc32(data[: _HEAD.size])) != checksum:
        raise PeerProtocolError("a damaged answer to a hello")
    if kind == REFUSAL:
        return Greeting(sender, problem=payload.decode(errors="replace"))
    if cluster != tag:
        raise PeerProtocolError("a node of another cluster answers there")
    _, journal, level = _WELCOME.unpack_from(payload.ljust(_WELCOME.size, b"\0"))  # older versions say less
    return Greeting(sender, journal, level=level)


def read_header(data: bytes | bytearray, at: int, tag: bytes) -> tuple[int, int, int]:
    """Kind, sender and number of payload bytes of the frame that starts at `at`, checked before any byte of it is awaited.

    Raises: PeerProtocolError for a wrong magic, version, cluster, type or length (rule 51).
    """
    magic, version, kind, cluster, sender, length, _ = FRAME.unpack_from(data, at)
    if magic != MAGIC:
        raise PeerProtocolError(
            "speaks TLS, but this node does not" if magic == _TLS else "not a votesync peer (wrong magic number)"
        )
    if version != PROTOCOL_VERSION and version != EARLY_VERSION and (version, kind) != (_OPENING, HELLO):
        raise PeerVersionError(_about_version(version))
    if cluster != tag:
        raise PeerProtocolError("belongs to another cluster")
    if kind not in _DECODERS and kind != HELLO:
        raise PeerProtocolError(f"unknown message type {kind}")
    if length > MAX_FRAME:
        raise PeerProtocolError(f"a frame of {length} bytes is over the limit of {MAX_FRAME}")
    return kind, sender, length


def read_message(data: bytes | bytearray, at: int, stop: int) -> PeerMessage | None:
    """The message of the whole frame data[at:stop], whose header `read_header` has checked; None for a hello.

    Raises: PeerProtocolError.
    """
    payload = memoryview(data)[at + FRAME.size : stop]  # it may hold megabytes: rounds are copied out of it once
    if zlib.crc32(payload, zlib.crc32(data[at : at + _HEAD.size])) != _U32.unpack_from(data, at + _HEAD.size)[0]:
        raise PeerProtocolError("wrong checksum")
    kind = data[at + _KIND_AT]
    is_early = data[at + _KIND_AT - 1] == EARLY_VERSION
    if kind == HELLO:
        if not is_early:
            _check_range(payload)
        return None
    if is_early and kind in _ADDED:
        payload = memoryview(bytes(payload) + bytes(_ADDED[kind]))
    try:
        return _DECODERS[kind](payload)
    except (ValueError, IndexError, struct.error) as error:
        raise PeerProtocolError(f"invalid frame: {error}") from error


def is_hello(data: bytes | bytearray, at: int) -> bool:
    """Whether a frame that starts at `at` is a hello, so that its sender understands a refusal."""
    return data[at : at + _KIND_AT + 1] == MAGIC + bytes((_OPENING, HELLO))


def is_early_hello(data: bytes | bytearray, at: int) -> bool:
    """Whether a frame that starts at `at` opens a connection from a node of the early version."""
    return data[at : at + _KIND_AT + 1] == MAGIC + bytes((EARLY_VERSION, HELLO))


def _about_version(version: int) -> str:
    """What is wrong with a frame of a version that this node does not speak, and what to do."""
    if version > PROTOCOL_VERSION:
        newer = f"version {version} of the peer protocol, which is newer than this node's {PROTOCOL_VERSION}"
        return f"speaks {newer}: update this node"
    return f"speaks version {version} of the peer protocol, which is too old for this node: update the other one"


def _check_range(payload: memoryview) -> None:
    """Check that the sender of a hello speaks a version that this node speaks too. Later versions may add to the payload."""
    if len(payload) < _RANGE.size:
        raise PeerProtocolError("a hello without versions")
    oldest, newest = _RANGE.unpack_from(payload)
    if newest < OLDEST_VERSION or oldest > PROTOCOL_VERSION:
        theirs, own = _versions(oldest, newest), _versions(OLDEST_VERSION, PROTOCOL_VERSION)
        behind = "this one" if oldest > PROTOCOL_VERSION else "the other one"
        raise PeerVersionError(f"speaks {theirs} of the peer protocol, but this node {own}: update {behind}")


def _versions(oldest: int, newest: int) -> str:
    return f"version {newest}" if oldest == newest else f"versions {oldest} to {newest}"


def decode_frame(data: bytes, tag: bytes) -> Frame:
    """Read exactly one frame that carries a message.

    Raises: PeerProtocolError.
    """
    if len(data) < FRAME.size:
        raise PeerProtocolError("cut short")
    _, sender, length = read_header(data, 0, tag)
    if len(data) != FRAME.size + length:
        raise PeerProtocolError("cut short or bytes are left over")
    message = read_message(data, 0, len(data))
    if message is None:
        raise PeerProtocolError("unexpected hello")
    return Frame(sender, message)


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
    term, request, prev_index, prev_term, prev_digest, decided, written, synced, count = reader.take(_BALLOT)
    rounds = read_rounds(reader, count)
    return Ballot(term, request, prev_index, prev_term, prev_digest, decided, written, synced, rounds)


def _encode_forward(forward: Forward) -> bytes:
    messages = forward.messages
    sessions = list(map(_session_of, messages))
    names = dict.fromkeys(sessions)
    place_of = dict(zip(names, range(len(names)), strict=True))
    texts = list(map(_block_of, messages))
    columns = (
        array("q", map(_time_of, messages)),
        array("H", map(_node_of, messages)),
        array("I", map(place_of.__getitem__, sessions)),
        array("Q", map(_seq_of, messages)),
        array("I", map(len, texts)),
    )
    head = [_BATCH.pack(forward.term, len(names), len(messages)), *map(name_bytes, names)]
    return b"".join((*head, column_bytes(*columns), *texts))


def _decode_forward(payload: memoryview) -> Forward:
    reader = Reader(bytes(payload))
    term, name_count, count = reader.take(_BATCH)
    (names,) = reader.names(name_count)
    times, nodes, places, seqs, lengths = reader.columns("qHIQI", count)
    blocks = reader.rest()
    fits = not count or (
        max(places) < name_count
        and max(nodes) < MAX_NODES
        and 0 <= min(times) <= max(times) <= MAX_TIME
        and 0 < min(seqs) <= max(seqs) <= MAX_SEQ
        and min(lengths) > 0
    )
    if sum(lengths) != len(blocks) or not fits:
        raise PeerProtocolError("forwarded messages contradict themselves")
    ends = list(accumulate(lengths, initial=0))
    texts = map(blocks.__getitem__, map(slice, ends, ends[1:]))
    return Forward(term, tuple(map(new_message, zip(times, nodes, map(names.__getitem__, places), seqs, texts, strict=True))))


def _encode_grant(grant: Grant) -> bytes:
    absent = sum([1 << node for node in grant.absent])
    return _GRANT.pack(grant.term, grant.round, grant.digest, grant.turn, grant.attempt, absent)


def _decode_grant(payload: memoryview) -> Grant:
    term, round_, digest, turn, attempt, bits = _GRANT.unpack(payload)
    absent = frozenset([node for node in range(bits.bit_length()) if bits >> node & 1])
    return Grant(term, round_, digest, turn, attempt, absent)


def _decode_vote(payload: memoryview) -> Vote:
    term, request, index, reason, journal = _VOTE.unpack(payload)
    return Vote(term, request, index, _REASONS[reason], journal)


def _decode_invite(payload: memoryview) -> Invite:
    (term,) = _TERM.unpack(payload[: _TERM.size])
    return Invite(term, decode_members(bytes(payload[_TERM.size :])))


def _decode_fetch(payload: memoryview) -> Fetch:
    fetch = Fetch(*_TRANSFER.unpack(payload))
    if fetch.offset > _FURTHEST:
        raise PeerProtocolError("an offset is out of bounds")
    return fetch


def _decode_piece(payload: memoryview) -> Piece:
    term, checkpoint, offset, total = _TRANSFER.unpack_from(payload)
    return Piece(term, checkpoint, offset, total, bytes(payload[_TRANSFER.size :]))


_ENCODERS: dict[type, tuple[int, Callable[..., bytes]]] = {
    VoteRequest: (1, lambda m: _VOTE_REQUEST.pack(m.term, m.last_term, m.last_index, m.pre, m.handover)),
    VoteReply: (2, lambda m: _VOTE_REPLY.pack(m.term, m.asked, m.pre, m.granted, m.journal)),
    Ballot: (3, _encode_ballot),
    Vote: (4, lambda m: _VOTE.pack(m.term, m.request, m.index, m.reason, m.journal)),
    Forward: (5, _encode_forward),
    Grant: (6, _encode_grant),
    Written: (7, lambda m: _WRITTEN.pack(m.term, m.round, m.digest, m.turn, m.attempt, m.last)),
    TurnRefused: (8, lambda m: _REFUSED.pack(m.term, m.round, m.turn, m.attempt, m.short)),
    ReadRequest: (9, lambda m: _READ_REQUEST.pack(m.term, m.number)),
    ReadReply: (10, lambda m: _READ_REPLY.pack(m.term, m.number, m.round, m.digest)),
    Invite: (11, lambda m: _TERM.pack(m.term) + encode_members(m.members)),
    Joins: (12, lambda m: _JOINS.pack(m.term, m.journal)),
    TakeOver: (13, lambda m: _TERM.pack(m.term)),
    Compacted: (14, lambda m: _COMPACTED.pack(m.term, m.round, m.digest)),
    Fetch: (15, lambda m: _TRANSFER.pack(m.term, m.checkpoint, m.offset, m.size)),
    Piece: (16, lambda m: _TRANSFER.pack(m.term, m.checkpoint, m.offset, m.total) + m.data),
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
    12: lambda payload: Joins(*_JOINS.unpack(payload)),
    13: lambda payload: TakeOver(*_TERM.unpack(payload)),
    14: lambda payload: Compacted(*_COMPACTED.unpack(payload)),
    15: _decode_fetch,
    16: _decode_piece,
}
