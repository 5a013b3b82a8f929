"""Encodes and decodes the requests and replies of the native client protocol, which is JSON Lines.

Everything that a client sends is validated here, before it is proposed. Whatever passes can be rendered, encoded and applied by
every node; a decided round that failed would stop the cluster for good (invariants 38, 50 and 52).
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache, partial
from itertools import count, repeat
from json.encoder import encode_basestring, encode_basestring_ascii
from json.scanner import make_scanner
from typing import Any, NamedTuple

from node_runtime.errors import ClientProtocolError
from node_runtime.protocol.blocks import (
    SESSION,
    are_plain_ascii,
    find_text_problem,
    is_session,
    native_block,
    native_blocks,
)
from node_runtime.protocol.messages import MAX_SEQ, MAX_SESSION, MAX_TIME, MessagePosition, NodeId, RoundMessage, new_message

MAX_LINE = 64 * 1024  # bytes of one request, not counting its newline
_LEADING = " \t\ufeff"  # ignored at the start of a request; .NET starts a UTF-8 stream with a byte order mark
_SHORT_LINE = 2048  # bytes; longer texts are checked faster by `find_text_problem`

_is_valid_session = lru_cache(maxsize=4096)(is_session)
# Matches an append request for a single message, up to the opening quote of its text.
_match_append_prefix = re.compile(
    rf'{{"op": ?"append", ?"session": ?"({SESSION})", ?"seq": ?([1-9][0-9]*), ?"time": ?(0|[1-9][0-9]*), ?"message": ?(?=")'
).match


def _reject_constant(name: str) -> object:
    raise ValueError(f"{name} is not JSON")


_scan_json = make_scanner(json.JSONDecoder(parse_constant=_reject_constant))  # type: ignore[arg-type]  # typeshed is wrong


class Append(NamedTuple):
    """The summary of an append request: its messages have the sequence numbers `first` to `last`."""

    session: str
    first: int
    last: int
    is_batch: bool


_new_append: Callable[[Iterable[Any]], Append] = partial(tuple.__new__, Append)


def read_request(line: str) -> dict[str, Any]:
    """Parse a line as a JSON object.

    Raises: ClientProtocolError, which closes the connection, if it is anything else.
    """
    if line[:1] in _LEADING:
        line = line.lstrip(_LEADING)
    try:
        value, end = _scan_json(line, 0)
        if end != len(line) and line[end:].strip(" \t\r"):
            value = None  # something follows the JSON value
        if not line.isascii():
            line.encode()  # raises for bytes that were not UTF-8, which the caller has decoded as lone surrogates
    except ValueError, RecursionError, StopIteration:
        raise garbage_error("not a line of JSON in UTF-8") from None
    if type(value) is not dict:
        raise garbage_error("not a JSON object")
    return value


def read_single_append(data: bytes, node: NodeId, mark: type[bytes] | None = None) -> RoundMessage | None:
    """Return the message if `data` is exactly one short line that appends one printable text. Otherwise return None.

    This is the fast path for what most clients send, with the fields in the documented order. It gives the same result as
    `read_request` followed by `read_append`, which handle everything else.
    """
    if len(data) > _SHORT_LINE:
        return None
    line = data.decode("utf-8", "surrogateescape")
    prefix = _match_append_prefix(line)
    if prefix is None:
        return None
    session, seq_text, time_text = prefix.groups()
    try:
        text, end = _scan_json(line, prefix.end())
    except ValueError:
        return None
    seq = int(seq_text)
    time = int(time_text)
    if line[end:] != "}\n" or seq > MAX_SEQ or time > MAX_TIME or not text.isprintable():
        return None
    block = native_block(node, session, time, text)
    return new_message((time, node, session, seq, block if mark is None else mark(block)))


def garbage_error(why: str, code: str = "garbage") -> ClientProtocolError:
    """Return the error for input that does not come from a client of this protocol. It closes the connection."""
    return ClientProtocolError(code, f"{why}; send one JSON object per line, see docs/reference/protocols.md", close=True)


def read_session(request: dict[str, Any]) -> str:
    """Return the validated session name of a request.

    Raises: ClientProtocolError.
    """
    session = request.get("session")
    if type(session) is not str or len(session) > MAX_SESSION or not _is_valid_session(session):
        requirement = f"must be 1 to {MAX_SESSION} letters, digits or _ . : -"
        raise ClientProtocolError("bad_session", f"session: {requirement}", seq=_seq_if_valid(request))
    return session


def read_append(request: dict[str, Any], node: NodeId, into: list[RoundMessage], mark: type[bytes] | None = None) -> Append:
    """Validate an append request and add its messages to `into`: all of them, or none if any is invalid.

    `mark` is the class that their blocks get: `TimedBlock` or `DemoBlock`.

    Raises: ClientProtocolError, with the sequence number of the invalid message.
    """
    session = read_session(request)
    seq = request.get("seq")
    if type(seq) is not int or not 1 <= seq <= MAX_SEQ:
        raise ClientProtocolError("bad_seq", f"seq: must be a whole number from 1 to {MAX_SEQ}")
    pairs = request.get("messages")
    is_batch = pairs is not None
    if pairs is None:
        pairs = [[request.get("time"), request.get("message")]]
    elif type(pairs) is not list or not pairs or seq + len(pairs) - 1 > MAX_SEQ:
        raise ClientProtocolError("bad_request", 'messages: must be [[time, "text"], …] with at least one pair', seq=seq)
    if len(pairs) == 1 or not _are_plain_pairs(pairs):  # the bulk check pays off only for several messages
        _validate_pairs(seq, pairs)
    times = [pair[0] for pair in pairs]
    blocks: Iterable[bytes] = native_blocks(node, session, pairs)
    if mark is not None:
        blocks = map(mark, blocks)
    into += map(new_message, zip(times, repeat(node), repeat(session), count(seq), blocks))
    return _new_append((session, seq, seq + len(pairs) - 1, is_batch))


def _are_plain_pairs(pairs: list[Any]) -> bool:
    """Return True if all items are valid [time, "text"] pairs in plain ASCII. For speed, they are all checked at once."""
    if set(map(type, pairs)) != {list} or set(map(len, pairs)) != {2}:
        return False
    times, texts = zip(*pairs, strict=True)
    if set(map(type, times)) != {int} or set(map(type, texts)) != {str}:
        return False
    return min(times) >= 0 and max(times) <= MAX_TIME and are_plain_ascii(texts)


def _validate_pairs(first: int, pairs: list[Any]) -> None:
    """Check the [time, "text"] pairs one by one, and raise ClientProtocolError for the first invalid one."""
    for seq, pair in enumerate(pairs, first):
        if type(pair) is not list or len(pair) != 2:
            raise ClientProtocolError("bad_request", 'messages: each must be [time, "text"]', seq=seq)
        time, text = pair
        if type(time) is not int or not 0 <= time <= MAX_TIME:
            raise ClientProtocolError("bad_time", f"time: must be whole microseconds from 0 to {MAX_TIME}", seq=seq)
        if type(text) is not str:
            raise ClientProtocolError("bad_text", "message: must be a string", seq=seq)
        problem = find_text_problem(text)
        if problem is not None:
            raise ClientProtocolError("bad_text", f"message: {problem}", seq=seq)


def parse_read(request: dict[str, Any]) -> tuple[int, bool]:
    """Return the offset of a `read` request, and whether it follows the log.

    Raises: ClientProtocolError.
    """
    offset = request.get("offset", 0)
    if type(offset) is not int or offset < 0:
        raise ClientProtocolError("bad_request", "offset: must be a whole number, 0 or more")
    follow = request.get("follow", False)
    if type(follow) is not bool:
        raise ClientProtocolError("bad_request", "follow: must be true or false")
    return offset, follow


def _seq_if_valid(request: dict[str, Any]) -> int | None:
    seq = request.get("seq")
    return seq if type(seq) is int and 1 <= seq <= MAX_SEQ else None


# --- replies ---


def ack_line(
    session: str,
    row: MessagePosition,
    first: int | None = None,
    *,
    is_duplicate: bool = False,
    offsets: list[int | None] | None = None,
) -> str:
    """Return the acknowledgement of the message at `row`, or of all messages from number `first` up to that one.

    The round and the offset are those of the last message. `is_duplicate` means that it was in the file already.
    `offsets` are those of all the messages, for a client that has asked for them.
    """
    seq, index, offset = row
    first_field = "" if first is None else f',"first":{first}'
    if offsets and index is not None:
        first_field += f',"offsets":{offsets}'
    duplicate_field = ',"duplicate":true' if is_duplicate else ""
    if index is None:  # its round is no longer in the journal
        return f'{{"ok":true,"session":"{session}","seq":{seq}{first_field},"round":null,"offset":null{duplicate_field}}}\n'
    return f'{{"ok":true,"session":"{session}","seq":{seq}{first_field},"round":{index},"offset":{offset}{duplicate_field}}}\n'


def error_line(
    code: str,
    text: str,
    *,
    session: str | None = None,
    seq: int | None = None,
    retry: bool = False,
    expected: int | None = None,
) -> str:
    """Return an error reply.

    `retry` means that the request may succeed later or on another node, and that it may yet be decided (invariant 37).
    """
    reply: dict[str, Any] = {"ok": False}
    if session is not None:
        reply["session"] = session
    if seq is not None:
        reply["seq"] = seq
    reply |= {"code": code, "error": text, "retry": retry}
    if expected is not None:
        reply["expected"] = expected
    return _encode_line(reply)


def data_line(offset: int, text: str) -> str:
    """Return the reply that gives a reader the part of the file that begins at `offset`."""
    return f'{{"ok":true,"offset":{offset},"data":{encode_basestring(text)}}}\n'


def ok_line(fields: Mapping[str, object]) -> str:
    """Return a successful reply with the given fields."""
    return _encode_line({"ok": True, **fields})


def _encode_line(fields: dict[str, object]) -> str:
    return json.dumps(fields, separators=(",", ":")) + "\n"


# --- requests, as the client writes them ---


def status_request(token: str | None) -> bytes:
    """Return the line that asks a node for its status."""
    return json.dumps({"op": "status", "token": token}).encode() + b"\n"


def hello_request(session: str, cluster: str | None = None, token: str | None = None, **options: object) -> bytes:
    """Return the request for the highest decided sequence number of a session.

    If `cluster` is given, a node of another cluster refuses it. `token` is needed by nodes that require one. `options` are
    further fields of the request. Fields that are None are left out.
    """
    fields = {"op": "hello", "session": session, "cluster": cluster, "token": token, **options}
    return _encode_line({name: value for name, value in fields.items() if value is not None}).encode()


def append_requests(session: str, first: int, messages: Sequence[tuple[int, str]]) -> list[bytes]:
    """Return the request lines that append `messages`, (time, text), numbered from `first` on. Use as few lines as possible."""
    if len(messages) == 1:
        time, text = messages[0]
        body = f'{{"op":"append","session":"{session}","seq":{first},"time":{time},"message":{encode_basestring(text)}}}\n'
        return [body.encode()]
    lines: list[bytes] = []
    pairs: list[bytes] = []
    size = 0
    for seq, (time, text) in enumerate(messages, first):
        quote = encode_basestring_ascii if text.isascii() else encode_basestring  # the first takes half the time
        pair = f"[{time},{quote(text)}]".encode()
        if pairs and size + len(pair) > MAX_LINE - 256:  # leave room for the other fields
            lines.append(_batch_request(session, seq - len(pairs), pairs))
            pairs = []
            size = 0
        pairs.append(pair)
        size += len(pair) + 1
    lines.append(_batch_request(session, first + len(messages) - len(pairs), pairs))
    return lines


def _batch_request(session: str, first: int, pairs: list[bytes]) -> bytes:
    head = f'{{"op":"append","session":"{session}","seq":{first},"messages":['.encode()
    return b"".join((head, b",".join(pairs), b"]}\n"))
