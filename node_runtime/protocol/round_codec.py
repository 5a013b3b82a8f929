"""A round to bytes and back: these bytes are digested, sent and stored (docs/PROTOCOL.md).

They are a header, the sessions, four columns of integers and the blocks, so that a follower checks and stores a round without
touching the messages one by one. Every length is checked against what is left before memory is taken (rule 51).
"""

from __future__ import annotations

import hashlib
import re
import struct
from array import array
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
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
    Message,
    Policy,
    Round,
    SessionSpans,
)
from node_runtime.protocol.wire import Reader, column_bytes, name_bytes

MAX_ROUND_MESSAGES = 65_536
_ROUND = struct.Struct("<QQ16sBQQHI")
_SPAN_FIELDS = "QI"  # behind the name of a session: its first number, and how many messages it has
_SPAN = struct.Struct(f"<{_SPAN_FIELDS}")
_MEMBER = struct.Struct("<B?16sB")  # seat, whether it votes, journal, length of the address
_ADDRESS = re.compile(rb"[A-Za-z0-9_.:\[\]-]*\Z")
_LATER = bytes((MAX_NODES,))  # from here on, what stands in front of the members names a kind of round (docs/decisions/0011)
_LEVEL = bytes((254, LEVEL))  # in front of the members and of an expelled key: the log has this level from here on
_EXPELLED = b"\xff"  # in front of the members, where a seat would be: an expelled key follows
_U32 = struct.Struct("<I")
_PLACES = array("I", range(MAX_ROUND_MESSAGES))
_POLICIES = tuple(Policy)
_time_of, _node_of, _session_of, _seq_of, _block_of = map(attrgetter, Message._fields)


def encode_round(index: int, term: int, parent: Digest, policy: Policy, offset: int, messages: Sequence[Message]) -> Round:
    """Make a round of messages that are sorted already and whose sessions' numbers have no gaps."""
    sessions, session_of = _sessions_of(messages)
    times, nodes = array("q", map(_time_of, messages)), array("H", map(_node_of, messages))
    texts = list(map(_block_of, messages))
    lengths = array("I", map(len, texts))
    written = sum(lengths)
    size = written + len(SEPARATOR) if messages else 0
    head = _ROUND.pack(index, term, parent, policy, offset, size, len(sessions.names), len(times))
    spans = map(add, map(name_bytes, sessions.names), map(_SPAN.pack, sessions.firsts, sessions.counts))
    encoded = b"".join((head, *spans, column_bytes(times, nodes, session_of, lengths), *texts))
    return Round(
        index,
        term,
        parent,
        policy,
        offset,
        size,
        offset + size,
        len(times),
        sessions,
        times,
        nodes,
        session_of,
        lengths,
        len(encoded) - written,
        encoded,
        digest_of(encoded),
    )


def _sessions_of(messages: Sequence[Message]) -> tuple[SessionSpans, array[int]]:
    """The sessions in the order of their first messages, and for each message the place of its session."""
    names = tuple(map(_session_of, messages))
    count_of = Counter(names)
    places, counts = range(len(count_of)), tuple(count_of.values())
    if len(places) == len(names):
        return SessionSpans(names, tuple(map(_seq_of, messages)), counts), array("I", places)
    first_of = dict(zip(reversed(names), map(_seq_of, reversed(messages)), strict=True))
    place_of = dict(zip(count_of, places, strict=True))
    sessions = SessionSpans(tuple(count_of), tuple(map(first_of.__getitem__, count_of)), counts)
    return sessions, array("I", map(place_of.__getitem__, names))


def encode_member_round(last: Round, term: int, members: tuple[Member, ...], expelled: bytes = b"", level: int = 0) -> Round:
    """The round behind `last` that changes who the members are: no messages, and the whole new list in place of blocks.

    In front of the list is the key of a node that leaves, if it is to open nothing any more.
    """
    index, offset, none = last.index + 1, last.end, array("I")
    encoded = _ROUND.pack(index, term, last.digest, last.policy, offset, 0, 0, 0)
    encoded += (_LEVEL if level else b"") + (_EXPELLED + expelled if expelled else b"") + encode_members(members)
    return Round(
        index,
        term,
        last.digest,
        last.policy,
        offset,
        0,
        offset,
        0,
        SessionSpans(),
        array("q"),
        array("H"),
        none,
        none,
        len(encoded),
        encoded,
        digest_of(encoded),
        members,
        expelled,
        level,
    )


def encode_members(members: Iterable[Member]) -> bytes:
    """Members one behind the other, as a round or an invitation ends with them."""
    return b"".join(
        _MEMBER.pack(seat, voter, journal, len(address)) + address.encode("ascii") for seat, journal, voter, address in members
    )


def decode_members(data: bytes) -> tuple[Member, ...]:
    """The members that fill `data`, at least one voter among them, their seats ascending.

    Raises: PeerProtocolError.
    """
    members: list[Member] = []
    at = 0
    while at < len(data):
        if len(data) - at < _MEMBER.size:
            raise PeerProtocolError("a list of members is cut short")
        seat, voter, journal, length = _MEMBER.unpack_from(data, at)
        at += _MEMBER.size
        address = data[at : at + length]
        at += length
        if len(address) != length or not _ADDRESS.match(address):
            raise PeerProtocolError("a member has no valid address")
        members.append(Member(seat, journal, voter, address.decode("ascii")))
    seats = [member.seat for member in members]
    if seats != sorted(set(seats)) or not any(member.voter for member in members) or max(seats) >= MAX_NODES:
        raise PeerProtocolError("a list of members contradicts itself")
    return tuple(members)


def decode_round(encoded: bytes) -> Round:
    """Read one round and check that its parts fit together.

    Raises: PeerProtocolError.
    """
    reader = Reader(encoded)
    index, term, parent, policy, offset, size, session_count, count = reader.take(_ROUND)
    if policy >= len(_POLICIES):
        raise PeerProtocolError(f"round {index} is of a kind that only later versions of votesync know")
    if count > MAX_ROUND_MESSAGES:
        raise PeerProtocolError("a round's header is out of bounds")
    sessions = SessionSpans(*reader.names(session_count, _SPAN_FIELDS))
    times, nodes, session_of, lengths = reader.columns("qHII", count)
    body = reader.at
    members: tuple[Member, ...] = ()
    expelled, level = b"", 0
    if not count and body < len(encoded):
        (members, expelled, level), body = _decode_change(index, encoded[body:]), len(encoded)
    place, columns = (offset, size, offset + size), (times, nodes, session_of, lengths)
    change, digest = (members, expelled, level), digest_of(encoded)
    round_ = Round(index, term, parent, _POLICIES[policy], *place, count, sessions, *columns, body, encoded, digest, *change)
    if not _is_whole(round_):
        raise PeerProtocolError(f"round {index} contradicts itself")
    return round_


def _is_whole(round_: Round) -> bool:
    """Whether header, sessions, columns and blocks say the same."""
    written = len(round_.encoded) - round_.body
    names, firsts, counts = round_.sessions.names, round_.sessions.firsts, round_.sessions.counts
    if not round_.count or not names:
        return not (round_.count or names or round_.size)
    has_one_each = counts.count(1) == len(counts) and round_.session_of == _PLACES[: len(counts)]
    return (
        sum(round_.lengths) == written == round_.size - len(SEPARATOR)
        and (has_one_each or dict(Counter(round_.session_of)) == dict(enumerate(counts)))
        and len(set(names)) == len(names)
        and min(firsts) > 0
        and max(map(add, firsts, counts)) <= MAX_SEQ + 1
        and max(round_.nodes) < MAX_NODES
        and 0 <= min(round_.times) <= max(round_.times) <= MAX_TIME
        and min(round_.lengths) > 0
    )


def _decode_change(index: int, data: bytes) -> tuple[tuple[Member, ...], bytes, int]:
    """Members, expelled key and level of a round without messages."""
    level, expelled = 0, b""
    if data.startswith(_LEVEL):
        level, data = LEVEL, data[len(_LEVEL) :]
    if data.startswith(_EXPELLED):
        expelled, data = data[1 : 1 + KEY_SIZE], data[1 + KEY_SIZE :]
    if data[:1] >= _LATER:
        raise PeerProtocolError(f"round {index} is of a kind that only later versions of votesync know")
    return decode_members(data), expelled, level


def digest_of(encoded: bytes) -> Digest:
    """The digest of a round; it covers the parent's digest, so it covers the whole log so far (rule 16)."""
    return hashlib.sha256(encoded).digest()[:DIGEST_SIZE]


def messages_of(round_: Round) -> Iterator[Message]:
    """The messages of a round, one by one, in order."""
    expected = list(round_.sessions.firsts)
    start = round_.body
    for time, node, place, length in zip(round_.times, round_.nodes, round_.session_of, round_.lengths, strict=True):
        yield Message(time, node, round_.sessions.names[place], expected[place], round_.encoded[start : start + length])
        start += length
        expected[place] += 1


def rendered(round_: Round) -> bytes:
    """The bytes of a round in the shared file."""
    return round_.blocks + SEPARATOR if round_.size else b""


def pack_rounds(rounds: Iterable[Round]) -> list[bytes]:
    """Rounds one behind the other, each with its length in front: in pieces, to be copied only once."""
    return [piece for round_ in rounds for piece in (_U32.pack(len(round_.encoded)), round_.encoded)]


def read_rounds(reader: Reader, count: int) -> tuple[Round, ...]:
    """The rounds that fill the rest of a reader.

    Raises: PeerProtocolError.
    """
    rounds = [decode_round(bytes(reader.chunk())) for _ in range(count)]
    reader.end()
    return tuple(rounds)


def unpack_rounds(data: bytes, count: int) -> tuple[Round, ...]:
    """The rounds whose pieces `pack_rounds` made.

    Raises: PeerProtocolError.
    """
    return read_rounds(Reader(data), count)
