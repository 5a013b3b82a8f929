"""Renders and parses the blocks and separators of `output.txt`.

A block is two lines, `Container <node id> ` and `Mensagem: <body>`; a round ends with 56 `#`. Rendering is pure
and independent of locale (rule 46); its version is `FORMAT_VERSION`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from node_runtime.protocol.messages import MAX_MESSAGE

FORMAT_VERSION = 1
TYPED = "send-"  # how the sessions begin whose messages somebody typed (`votesync send`)
SEPARATOR = b"#" * 56 + b"\n"

CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")
_PRINTABLE = b"\t" + bytes(range(0x20, 0x7F))  # to delete them from a text is the quickest way to find others
SESSION = "[A-Za-z0-9_.:-]{1,64}"
_SESSION = re.compile(rf"{SESSION}\Z")
_NATIVE = re.compile(r"client (?P<session>\S+) time: (?P<time>[0-9]+(?:\.[0-9]+)?) - message: (?P<text>.*)\Z", re.DOTALL)
_DETAILS = re.compile(rb"Container \d+ \nMensagem: (?:client \S+ time: \d+ - message: )?")
_SEED = re.compile(r"client\[(?P<session>[0-9]+)\] - (?P<time>[0-9]+(?:\.[0-9]+)?) - M\[(?P<text>[0-9]+)\]\Z")


class Body(NamedTuple):
    """What a block's body says; `time` stays text: the seed's may be a decimal."""

    session: str
    time: str
    text: str


def is_session(name: str) -> bool:
    """Whether `name` can be a session: 1 to 64 letters, digits, `_ . : -`."""
    return _SESSION.match(name) is not None


def text_fault(text: str) -> str | None:
    """Why `text` is not allowed in a block, or None: control characters other than tabs could forge a block (rule 38)."""
    if (not text.isascii() or text.encode().translate(None, _PRINTABLE)) and CONTROL.search(text) is not None:
        return f"has a control character or a lone surrogate, U+{ord(CONTROL.findall(text)[0]):04X}"
    if 4 * len(text) > MAX_MESSAGE and len(text.encode()) > MAX_MESSAGE:
        return f"is longer than {MAX_MESSAGE} bytes"
    return None


def are_plain(texts: Sequence[str]) -> bool:
    """Whether all are short, printable ASCII, so that none has a fault: asked of many at once, it costs nothing."""
    joined = "".join(texts)
    return joined.isascii() and not joined.encode().translate(None, _PRINTABLE) and max(map(len, texts)) <= MAX_MESSAGE


def native_body(session: str, time: int, text: str) -> str:
    """The body of a native message: `client <session> time: <time> - message: <text>`."""
    return f"client {session} time: {time} - message: {text}"


def render_block(node: int, body: str) -> bytes:
    """The two lines of one message."""
    return f"Container {node} \nMensagem: {body}\n".encode()


def native_block(node: int, session: str, time: int, text: str) -> bytes:
    """`render_block` of the `native_body`."""
    return f"Container {node} \nMensagem: client {session} time: {time} - message: {text}\n".encode()


def native_blocks(node: int, session: str, pairs: Iterable[Sequence[Any]]) -> list[bytes]:
    """The block of each (time, text), in one go: they are made for every message."""
    start = f"Container {node} \nMensagem: client {session} time: "
    return [f"{start}{time} - message: {text}\n".encode() for time, text in pairs]


def is_same(one: bytes, other: bytes) -> bool:
    """Whether two blocks with the same session and number hold the same message: its text decides.

    A client that sends it again may do that through another node, and with a new time.
    """
    return one == other or one[_details(one) :] == other[_details(other) :]


def _details(block: bytes) -> int:
    match = _DETAILS.match(block)
    return 0 if match is None else match.end()


def render_round(blocks: Iterable[bytes]) -> bytes:
    """The bytes of one round: its blocks and the separator; nothing at all where there are no blocks."""
    joined = b"".join(blocks)
    return joined + SEPARATOR if joined else b""


def parse_body(body: str) -> Body | None:
    """Read a body, native or one of the seed's older ones (`client[3] - 307326 - M[0]`); None if it is neither."""
    match = _NATIVE.match(body) or _SEED.match(body)
    return Body(match["session"], match["time"], match["text"]) if match else None
