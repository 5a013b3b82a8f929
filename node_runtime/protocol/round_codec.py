"""Encodes and decodes rounds. The encoded bytes are what is hashed, sent and stored (docs/internals/node-protocols.md).

A round consists of a header, the sessions, four columns of integers, and the blocks. With columns, a follower can check and
store a round without a Python loop over its messages. Every length is checked before memory is allocated (invariant 51).
"""

import hashlib
import re
import struct
from array import array
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from operator import add, attrgetter

from node_runtime.errors import PeerProtocolError
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.messages import (
    DIGEST_SIZE,
    KEY_SIZE,
    LEVEL,
    MAX_NODES,
    MAX_SEQ,
    MAX_TIME,
    Digest,
    Member,
    Policy,
    Round,
    RoundMessage,
    SessionSpans,
)
from node_runtime.protocol.wire import Reader, encode_columns, encode_name

MAX_ROUND_MESSAGES = 65_536
_ROUND = struct.Struct("<QQ16sBQQHI")  # index, term, parent, policy, offset, size, number of sessions, number of messages
_SPAN_FIELDS = "QI"  # after the name of a session: its first sequence number, and its number of messages
_SPAN = struct.Struct(f"<{_SPAN_FIELDS}")
_MEMBER = struct.Struct("<B?16sB")  # node id, whether it votes, journal, length of the address
_ADDRESS = re.compile(rb"[A-Za-z0-9_.:\[\]-]*\Z")

# A list of members starts with a node id. A first byte that is too large for an id is a tag instead
# (decision 11).
_FIRST_TAG = bytes((MAX_NODES,))
_LEVEL_TAG = bytes((254, LEVEL))  # the log has this level from here on; this tag comes first
_REVOKED_KEY_TAG = b"\xff"  # a revoked key follows

_U32 = struct.Struct("<I")
_ASCENDING = array("I", range(MAX_ROUND_MESSAGES))  # the session indexes of a round in which each session has one message
_POLICIES = tuple(Policy)


_time_of = attrgetter("time")
_node_of = attrgetter("node")
_session_of = attrgetter("session")
_seq_of = attrgetter("seq")
_block_of = attrgetter("block")


def encode_round(index: int, term: int, parent: Digest, policy: Policy, offset: int, messages: Sequence[RoundMessage]) -> Round:
    """Build a round from messages that are already sorted, and have no gaps within a session."""
    sessions, session_indexes = _index_sessions(messages)
    times = array("q", map(_time_of, messages))
    nodes = array("H", map(_node_of, messages))
    blocks = list(map(_block_of, messages))
    lengths = array("I", map(len, blocks))
    block_bytes = sum(lengths)
    size = block_bytes + len(SEPARATOR) if messages else 0

    header = _ROUND.pack(index, term, parent, policy, offset, size, len(sessions.names), len(messages))
    encoded_names = map(encode_name, sessions.names)
    encoded_spans = map(_SPAN.pack, sessions.firsts, sessions.counts, strict=False)
    encoded_sessions = map(add, encoded_names, encoded_spans, strict=False)
    columns = encode_columns(times, nodes, session_indexes, lengths)
    encoded = b"".join((header, *encoded_sessions, columns, *blocks))
    return Round(
        index=index,
        term=term,
        parent=parent,
        policy=policy,
        offset=offset,
        size=size,
        end=offset + size,
        count=len(messages),
        sessions=sessions,
        times=times,
        nodes=nodes,
        session_indexes=session_indexes,
        lengths=lengths,
        blocks_start=len(encoded) - block_bytes,
        encoded=encoded,
        digest=digest_of(encoded),
    )


def _index_sessions(messages: Sequence[RoundMessage]) -> tuple[SessionSpans, array[int]]:
    """Return the sessions in the order of their first messages, and for each message the index of its session."""
    message_sessions = tuple(map(_session_of, messages))
    count_by_session = Counter(message_sessions)
    counts = tuple(count_by_session.values())
    indexes = range(len(counts))
    if len(counts) == len(messages):
        # Fast path: each session has one message.
        return SessionSpans(message_sessions, tuple(map(_seq_of, messages)), counts), array("I", indexes)
    names = tuple(count_by_session)
    # In a dict the last value wins, so fill it backwards to get the first number of each session.
    first_by_session = dict(zip(reversed(message_sessions), map(_seq_of, reversed(messages)), strict=True))
    first_seqs = tuple(map(first_by_session.__getitem__, names))
    index_by_session = dict(zip(names, indexes, strict=True))
    session_indexes = array("I", map(index_by_session.__getitem__, message_sessions))
    return SessionSpans(names, first_seqs, counts), session_indexes


def encode_member_round(last: Round, term: int, members: tuple[Member, ...], revoked_key: bytes = b"", level: int = 0) -> Round:
    """Build the round after `last` that changes the members. It has no messages, and the whole new list instead of blocks.

    The list may be preceded by a new level of the log format, and by the revoked key of a removed node.
    """
    index = last.index + 1
    encoded = _ROUND.pack(index, term, last.digest, last.policy, last.end, 0, 0, 0)
    if level:
        encoded += _LEVEL_TAG
    if revoked_key:
        encoded += _REVOKED_KEY_TAG + revoked_key
    encoded += encode_members(members)
    return Round(
        index=index,
        term=term,
        parent=last.digest,
        policy=last.policy,
        offset=last.end,
        size=0,
        end=last.end,
        count=0,
        sessions=SessionSpans(),
        times=array("q"),
        nodes=array("H"),
        session_indexes=array("I"),
        lengths=array("I"),
        blocks_start=len(encoded),
        encoded=encoded,
        digest=digest_of(encoded),
        members=members,
        revoked_key=revoked_key,
        level=level,
    )


def encode_members(members: Iterable[Member]) -> bytes:
    """Encode a list of members, as it appears at the end of a round or of an invitation."""
    encoded = b""
    for member in members:
        encoded += _MEMBER.pack(member.node_id, member.voter, member.journal, len(member.address))
        encoded += member.address.encode("ascii")
    return encoded


def decode_members(data: bytes) -> tuple[Member, ...]:
    """Decode a list of members that fills `data`. It must have at least one voter, and ascending node ids.

    Raises: PeerProtocolError.
    """
    members: list[Member] = []
    position = 0
    while position < len(data):
        if len(data) - position < _MEMBER.size:
            raise PeerProtocolError("truncated list of members")
        node_id, voter, journal, length = _MEMBER.unpack_from(data, position)
        position += _MEMBER.size
        address = data[position : position + length]
        position += length
        if len(address) != length or not _ADDRESS.match(address):
            raise PeerProtocolError("a member has no valid address")
        members.append(Member(node_id, journal, voter, address.decode("ascii")))
    node_ids = [member.node_id for member in members]
    if node_ids != sorted(set(node_ids)) or not any(member.voter for member in members) or max(node_ids) >= MAX_NODES:
        raise PeerProtocolError("invalid list of members")
    return tuple(members)


def decode_round(encoded: bytes) -> Round:
    """Decode one round, and check that its parts are consistent.

    Raises: PeerProtocolError.
    """
    reader = Reader(encoded)
    index, term, parent, policy, offset, size, session_count, count = reader.read_struct(_ROUND)
    if policy >= len(_POLICIES):
        raise PeerProtocolError(f"round {index} is of a kind that only later versions of votesync know")
    if count > MAX_ROUND_MESSAGES:
        raise PeerProtocolError("a round has too many messages")
    sessions = SessionSpans(*reader.read_names(session_count, _SPAN_FIELDS))
    times, nodes, session_indexes, lengths = reader.read_columns("qHII", count)
    blocks_start = reader.position

    members: tuple[Member, ...] = ()
    revoked_key = b""
    level = 0
    if not count and blocks_start < len(encoded):
        members, revoked_key, level = _decode_member_change(index, encoded[blocks_start:])
        blocks_start = len(encoded)

    # The arguments are positional, because that is faster and every follower does this for every round.
    round_ = Round(
        index,
        term,
        parent,
        _POLICIES[policy],
        offset,
        size,
        offset + size,
        count,
        sessions,
        times,
        nodes,
        session_indexes,
        lengths,
        blocks_start,
        encoded,
        digest_of(encoded),
        members,
        revoked_key,
        level,
    )
    if not _is_consistent(round_):
        raise PeerProtocolError(f"round {index} is inconsistent")
    return round_


def _is_consistent(round_: Round) -> bool:
    """Return True if the header, the sessions, the columns and the blocks agree, and all values are in range."""
    names = round_.sessions.names
    first_seqs = round_.sessions.firsts
    counts = round_.sessions.counts
    if not round_.count or not names:
        return not (round_.count or names or round_.size)

    block_bytes = len(round_.encoded) - round_.blocks_start
    if sum(round_.lengths) != block_bytes or round_.size != block_bytes + len(SEPARATOR):
        return False

    # Each session has as many messages as it says. Counting is slow, so the common case is tested first.
    has_one_message_each = counts.count(1) == len(counts) and round_.session_indexes == _ASCENDING[: len(counts)]
    if not has_one_message_each and dict(Counter(round_.session_indexes)) != dict(enumerate(counts)):
        return False

    return (
        len(set(names)) == len(names)
        and min(first_seqs) > 0
        and max(map(add, first_seqs, counts, strict=False)) <= MAX_SEQ + 1
        and max(round_.nodes) < MAX_NODES
        and 0 <= min(round_.times) <= max(round_.times) <= MAX_TIME
        and min(round_.lengths) > 0
    )


def _decode_member_change(index: int, data: bytes) -> tuple[tuple[Member, ...], bytes, int]:
    """Return the members, the revoked key and the level from the end of a round without messages."""
    level = 0
    if data.startswith(_LEVEL_TAG):
        level = LEVEL
        data = data.removeprefix(_LEVEL_TAG)
    revoked_key = b""
    if data.startswith(_REVOKED_KEY_TAG):
        data = data.removeprefix(_REVOKED_KEY_TAG)
        revoked_key = data[:KEY_SIZE]
        data = data[KEY_SIZE:]
    if data[:1] >= _FIRST_TAG:
        raise PeerProtocolError(f"round {index} is of a kind that only later versions of votesync know")
    return decode_members(data), revoked_key, level


def peek_index_and_term(encoded: bytes) -> tuple[int, int]:
    """Return the index and the term of an encoded round, without checking anything."""
    return int.from_bytes(encoded[:8], "little"), int.from_bytes(encoded[8:16], "little")


def digest_of(encoded: bytes) -> Digest:
    """Return the digest of an encoded round. It includes the parent's digest, so it covers the whole log (invariant 16)."""
    return hashlib.sha256(encoded).digest()[:DIGEST_SIZE]


def file_bytes_of(round_: Round) -> bytes:
    """Return the bytes of a round in the shared file."""
    if not round_.size:
        return b""
    return b"".join((memoryview(round_.encoded)[round_.blocks_start :], SEPARATOR))  # a view saves a copy


def pack_rounds(rounds: Iterable[Round]) -> list[bytes]:
    """Encode rounds, each preceded by its length. Return a list of chunks, so that the caller's `join` is the only copy."""
    chunks: list[bytes] = []
    for round_ in rounds:
        chunks.append(_U32.pack(len(round_.encoded)))
        chunks.append(round_.encoded)
    return chunks


def read_rounds[Decoded](reader: Reader, count: int, decode: Callable[[bytes], Decoded]) -> tuple[Decoded, ...]:
    """Decode `count` rounds, which must fill the rest of the reader.

    Raises: PeerProtocolError.
    """
    rounds = [decode(bytes(reader.read_chunk())) for _ in range(count)]
    reader.expect_end()
    return tuple(rounds)


def unpack_rounds(data: bytes, count: int) -> tuple[Round, ...]:
    """Decode `count` rounds that `pack_rounds` has encoded.

    Raises: PeerProtocolError.
    """
    return read_rounds(Reader(data), count, decode_round)
