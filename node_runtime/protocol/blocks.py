"""Renders and parses the blocks and separators of `output.txt`.

A block is two lines, `Container <node id> ` and `Mensagem: <body>`. A round ends with a line of 56 `#`. Every node must render
the same bytes, so rendering is pure and independent of the locale (invariant 46).
"""

import re
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from node_runtime.protocol.messages import MAX_MESSAGE

SEND_SESSION_PREFIX = "send-"  # the prefix of the sessions of `votesync send`
KEPT_PREFIX = "output-kept-"  # of the files in which a node saves bytes that a repair replaces
SEPARATOR = b"#" * 56 + b"\n"

CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")
_PRINTABLE = b"\t" + bytes(range(0x20, 0x7F))
# For `bytes.translate`: turns every other byte into one that is not ASCII. That is the fastest way to find one.
_MARK_UNPRINTABLE = bytes(byte if byte in _PRINTABLE else 0xFF for byte in range(256))
SESSION = "[A-Za-z0-9_.:-]{1,64}"
_SESSION = re.compile(rf"{SESSION}\Z")
_NATIVE_BODY = re.compile(r"client (?P<session>\S+) time: (?P<time>[0-9]+(?:\.[0-9]+)?) - message: (?P<text>.*)\Z", re.DOTALL)
_METADATA = re.compile(rb"Container \d+ \nMensagem: (?:client \S+ time: \d+ - message: )?")
_LEGACY_BODY = re.compile(r"client\[(?P<session>[0-9]+)\] - (?P<time>[0-9]+(?:\.[0-9]+)?) - M\[(?P<text>[0-9]+)\]\Z")


class Body(NamedTuple):
    """The parts of a block's body. `time` is kept as a string, because in the legacy format it may have decimals."""

    session: str
    time: str
    text: str


class TimedBlock(bytes):
    """A block from a client that keeps a message's time when it retries. With another time, it is another message."""

    __slots__ = ()


class DemoBlock(bytes):
    """A block from a client that has declared itself a demo client. The leader learns that, but it is not stored."""

    __slots__ = ()


def is_session(name: str) -> bool:
    """Return True if `name` is a valid session name: 1 to 64 letters, digits or `_ . : -`."""
    return _SESSION.match(name) is not None


def find_text_problem(text: str) -> str | None:
    """Return the reason why `text` is not allowed in a block, or None if it is.

    Control characters other than tabs are forbidden, because a newline could forge a block (invariant 38).
    """
    # The regular expression is slow, so it runs only on text that is not plain ASCII.
    if not text.isascii() or not text.encode().translate(_MARK_UNPRINTABLE).isascii():
        control = CONTROL.search(text)
        if control is not None:
            return f"has a control character or a lone surrogate, U+{ord(control[0]):04X}"
    # A character takes at most 4 bytes, so a short text need not be encoded to check its size.
    if 4 * len(text) > MAX_MESSAGE and len(text.encode()) > MAX_MESSAGE:
        return f"is longer than {MAX_MESSAGE} bytes"
    return None


def are_plain_ascii(texts: Sequence[str]) -> bool:
    """Return True if all texts are printable ASCII and short enough. This is much faster than checking each of them."""
    joined = "".join(texts)
    if not joined.isascii():
        return False
    is_printable = joined.encode().translate(_MARK_UNPRINTABLE).isascii()
    return is_printable and max(map(len, texts)) <= MAX_MESSAGE


def native_body(session: str, time: int, text: str) -> str:
    """Return the body of a message of the JSON protocol: `client <session> time: <time> - message: <text>`.

    Nodes do not call this for each message, but `native_block` or `native_blocks`.
    """
    return f"client {session} time: {time} - message: {text}"


def render_block(node: int, body: str) -> bytes:
    """Return the two lines of one message. For speed, `native_block` and `native_blocks` repeat this form for JSON clients."""
    return f"Container {node} \nMensagem: {body}\n".encode()


def native_block(node: int, session: str, time: int, text: str) -> bytes:
    """Return `render_block(node, native_body(session, time, text))`, in one step for speed."""
    return f"Container {node} \nMensagem: client {session} time: {time} - message: {text}\n".encode()


def native_blocks(node: int, session: str, pairs: Iterable[Sequence[Any]]) -> list[bytes]:
    """Return the `native_block` of each (time, text), without a function call per message."""
    start = f"Container {node} \nMensagem: client {session} time: "
    return [f"{start}{time} - message: {text}\n".encode() for time, text in pairs]


def is_same_message(block: bytes, other: bytes) -> bool:
    """Return True if two blocks with the same session and number hold the same message.

    A client may retry through another node. It may also use a new time, unless `block` is a `TimedBlock`.
    """
    if block == other:
        return True
    if type(block) is TimedBlock:
        return block.partition(b"\n")[2] == other.partition(b"\n")[2]
    return block[_text_start(block) :] == other[_text_start(other) :]


def _text_start(block: bytes) -> int:
    """Return the position of the text in a block, after the node, the session and the time."""
    match = _METADATA.match(block)
    return 0 if match is None else match.end()


def parse_body(body: str) -> Body | None:
    """Parse a body in the native format or in the legacy one (`client[3] - 307326 - M[0]`). Return None if it is neither."""
    match = _NATIVE_BODY.match(body) or _LEGACY_BODY.match(body)
    return Body(match["session"], match["time"], match["text"]) if match else None
