"""The native client protocol, JSON Lines: requests and replies to text and back.

Everything a client sends is checked here, before it is proposed (rules 38, 50, 52): what passes can be rendered,
encoded and applied by every node.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache, partial
from itertools import count, repeat
from json.encoder import encode_basestring
from json.scanner import make_scanner
from typing import Any, NamedTuple

from node_runtime.errors import ClientProtocolError
from node_runtime.protocol.blocks import SESSION, are_plain, is_session, native_block, native_blocks, text_fault
from node_runtime.protocol.messages import MAX_SEQ, MAX_SESSION, MAX_TIME, Message, NodeId, Row, new_message

MAX_LINE = 64 * 1024  # bytes of one request, its newline not counted
_LEADING = " \t\ufeff"  # ignored in front of a request; .NET begins a stream of UTF-8 with a byte order mark
_SHORT_LINE = 2048  # bytes; longer texts are checked faster by `text_fault`

_is_valid_session = lru_cache(maxsize=4096)(is_session)
_single_head = re.compile(
    rf'{{"op": ?"append", ?"session": ?"({SESSION})", ?"seq": ?([1-9][0-9]*), ?"time": ?(0|[1-9][0-9]*), ?"message": ?(?=")'
).match


def _no_constant(name: str) -> object:
    raise ValueError(f"{name} is not JSON")


_scan = make_scanner(json.JSONDecoder(parse_constant=_no_constant))  # type: ignore[arg-type]  # typeshed is wrong


class Append(NamedTuple):
    """One append request: `messages` have the numbers first, first + 1, …"""

    session: str
    first: int
    last: int
    is_batch: bool


_new_append: Callable[[Iterable[Any]], Append] = partial(tuple.__new__, Append)


def read_request(line: str) -> dict[str, Any]:
    """The object on a line.

    Raises: ClientProtocolError (`close`) for what is not a JSON object.
    """
    if line[:1] in _LEADING:
        line = line.lstrip(_LEADING)
    try:
        value, end = _scan(line, 0)
        if end != len(line) and line[end:].strip(" \t\r"):
            value = None
        if not line.isascii():
            line.encode()  # bytes that are not UTF-8 came as lone surrogates
    except (ValueError, RecursionError, StopIteration):
        raise garbage("not a line of JSON in UTF-8") from None
    if type(value) is not dict:
        raise garbage("not a JSON object")
    return value


def read_single(data: bytes, node: NodeId) -> Message | None:
    """The message, if `data` is exactly one short line that appends one printable text; otherwise None.

    This is what most clients send, with the fields in the documented order. It is a short way to the result of `read_request`
    and `read_append`, which judge all else.
    """
    if len(data) > _SHORT_LINE:
        return None
    line = data.decode("utf-8", "surrogateescape")
    head = _single_head(line)
    if head is None:
        return None
    session, number, stamp = head.groups()
    try:
        text, end = _scan(line, head.end())
    except ValueError:
        return None
    seq, time = int(number), int(stamp)
    if line[end:] != "}\n" or seq > MAX_SEQ or time > MAX_TIME or not text.isprintable():
        return None
    return new_message((time, node, session, seq, native_block(node, session, time, text)))


def garbage(why: str, code: str = "garbage") -> ClientProtocolError:
    """The error for anything that no client sends; the connection closes."""
    return ClientProtocolError(code, f"{why}; send one JSON object per line, see docs/PROTOCOL.md", close=True)


def read_session(request: dict[str, Any]) -> str:
    """The session of a request.

    Raises: ClientProtocolError.
    """
    session = request.get("session")
    if type(session) is not str or len(session) > MAX_SESSION or not _is_valid_session(session):
        takes = f"must be 1 to {MAX_SESSION} letters, digits or _ . : -"
        raise ClientProtocolError("bad_session", f"session: {takes}", seq=_valid_seq(request))
    return session


def read_append(request: dict[str, Any], node: NodeId, into: list[Message]) -> Append:
    """Add the messages of an append request to `into`: all of them, or none if one is wrong.

    Raises: ClientProtocolError, with the number of the message that is wrong.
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
    if len(pairs) == 1 or not _are_common(pairs):  # one alone is looked at sooner than asked of as many
        _check_each(seq, pairs)
    times = [pair[0] for pair in pairs]
    into += map(new_message, zip(times, repeat(node), repeat(session), count(seq), native_blocks(node, session, pairs)))
    return _new_append((session, seq, seq + len(pairs) - 1, is_batch))


def _are_common(pairs: list[Any]) -> bool:
    """Whether all are [time, "text"] in plain ASCII: asked of all at once, not of one after the other."""
    if set(map(type, pairs)) != {list} or set(map(len, pairs)) != {2}:
        return False
    times, texts = zip(*pairs, strict=True)
    right = set(map(type, times)) == {int} and set(map(type, texts)) == {str}
    return right and min(times) >= 0 and max(times) <= MAX_TIME and are_plain(texts)


def _check_each(first: int, pairs: list[Any]) -> None:
    for seq, pair in enumerate(pairs, first):
        if type(pair) is not list or len(pair) != 2:
            raise ClientProtocolError("bad_request", 'messages: each must be [time, "text"]', seq=seq)
        time, text = pair
        if type(time) is not int or not 0 <= time <= MAX_TIME:
            raise ClientProtocolError("bad_time", f"time: must be whole microseconds from 0 to {MAX_TIME}", seq=seq)
        if type(text) is not str:
            raise ClientProtocolError("bad_text", "message: must be a string", seq=seq)
        fault = text_fault(text)
        if fault is not None:
            raise ClientProtocolError("bad_text", f"message: {fault}", seq=seq)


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


def _valid_seq(request: dict[str, Any]) -> int | None:
    seq = request.get("seq")
    return seq if type(seq) is int and 1 <= seq <= MAX_SEQ else None


# --- replies ---


def ack_line(session: str, row: Row, first: int | None = None, *, again: bool = False) -> str:
    """The ack of message `row`, or of `first` up to it. Offset is where the last of them starts. `again`: it is a duplicate."""
    seq, index, offset = row
    since = "" if first is None else f',"first":{first}'
    more = ',"duplicate":true' if again else ""
    if index is None:  # its round is no longer in the journal
        return f'{{"ok":true,"session":"{session}","seq":{seq}{since},"round":null,"offset":null{more}}}\n'
    return f'{{"ok":true,"session":"{session}","seq":{seq}{since},"round":{index},"offset":{offset}{more}}}\n'


def error_line(
    code: str,
    text: str,
    *,
    session: str | None = None,
    seq: int | None = None,
    retry: bool = False,
    expected: int | None = None,
) -> str:
    """`retry` true: the same request may work later, or elsewhere; its fate is unknown until then (rule 37)."""
    reply: dict[str, Any] = {"ok": False}
    if session is not None:
        reply["session"] = session
    if seq is not None:
        reply["seq"] = seq
    reply |= {"code": code, "error": text, "retry": retry}
    if expected is not None:
        reply["expected"] = expected
    return _dump(reply)


def data_line(offset: int, text: str) -> str:
    """The reply that gives a reader the part of the file that begins at `offset`."""
    return f'{{"ok":true,"offset":{offset},"data":{encode_basestring(text)}}}\n'


def ok_line(fields: Mapping[str, object]) -> str:
    """Any other good reply."""
    return _dump({"ok": True, **fields})


def _dump(reply: dict[str, object]) -> str:
    return json.dumps(reply, separators=(",", ":")) + "\n"


# --- requests, as the client writes them ---


def hello_request(session: str, cluster: str | None = None, token: str | None = None) -> bytes:
    """Asks for the highest decided seq of a session; a node of another cluster than the named one refuses.

    `token` lets the client in where nodes ask for it.
    """
    shown = "" if token is None else f',"token":{encode_basestring(token)}'
    named = "" if cluster is None else f',"cluster":{encode_basestring(cluster)}'
    return f'{{"op":"hello","session":"{session}"{named}{shown}}}\n'.encode()


def append_requests(session: str, first: int, messages: Sequence[tuple[int, str]]) -> list[bytes]:
    """The lines that append `messages` (time, text) as first, first + 1, …: one if they fit, more if not."""
    if len(messages) == 1:
        time, text = messages[0]
        body = f'{{"op":"append","session":"{session}","seq":{first},"time":{time},"message":{encode_basestring(text)}}}\n'
        return [body.encode()]
    lines: list[bytes] = []
    pairs: list[bytes] = []
    size = 0
    for number, (time, text) in enumerate(messages, first):
        pair = f"[{time},{encode_basestring(text)}]".encode()
        if pairs and size + len(pair) > MAX_LINE - 256:
            lines.append(_batch(session, number - len(pairs), pairs))
            pairs, size = [], 0
        pairs.append(pair)
        size += len(pair) + 1
    lines.append(_batch(session, first + len(messages) - len(pairs), pairs))
    return lines


def _batch(session: str, first: int, pairs: list[bytes]) -> bytes:
    return f'{{"op":"append","session":"{session}","seq":{first},"messages":['.encode() + b",".join(pairs) + b"]}\n"
