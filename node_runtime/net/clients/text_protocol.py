"""The handler for the legacy text protocol: `client/id{2}/timestamp{368186}/message{…}` -> `committed` | `sleep`.

The protocol has no framing: one `recv` is one message. A legacy client sends a message, waits for the reply, and sends the same
bytes again after `sleep`. So only one message is in flight at a time, and a reply is sent only in response to a request. Bytes
that are repeated after `sleep` count as the same message with the same number, so it is never written twice (promise 2).
"""

import itertools
import re

from node_runtime.errors import ClientProtocolError
from node_runtime.net.clients.interfaces import GatewayBackend, ReplySink, WaitReason
from node_runtime.net.clients.pacing import SLICE
from node_runtime.protocol.blocks import find_text_problem, render_block
from node_runtime.protocol.client_lines import MAX_LINE
from node_runtime.protocol.messages import MAX_TIME, MessagePosition, NodeId, RoundMessage

PREFIX = b"client/"

_MESSAGE = re.compile(rb"client/id\{[^{}]{0,64}\}/timestamp\{([^{}]{1,40})\}/message\{(.*)\}\Z", re.DOTALL)
_BOUNDARY = re.compile(rb"\}\s*+(?=client/id\{[^{}]{0,64}\}/timestamp\{[^{}]{1,40}\}/message\{)")
_NUMBER = re.compile(r"(\d{1,20})(?:\.\d*)?(?:[eE]([+-]?\d{1,2}))?\Z")
_BODY_STARTS = b"}/message{"
_MAX_HEAD = len("client/id{}/timestamp{}/message{") + 64 + 40  # bytes before the body


def parse_timestamp(text: str) -> int:
    """Return the sort key of a timestamp, which is its integer part.

    Raises: ClientProtocolError unless it is a number from 0 to MAX_TIME; NaN, infinities and signs are invalid (invariant 50).
    """
    match = _NUMBER.match(text)
    if match is not None and text.isascii():
        value = int(match[1]) if match[2] is None else int(float(text))
        if value <= MAX_TIME:
            return value
    raise ClientProtocolError("bad_time", f"timestamp: must be a number from 0 to {MAX_TIME}", close=True)


def parse_text_message(data: bytes) -> tuple[int, str]:
    """Parse one message. Return its time and its body.

    Raises: ClientProtocolError.
    """
    match = _MESSAGE.match(data)
    if match is None:
        expected = "must be client/id{…}/timestamp{…}/message{…}"
        raise ClientProtocolError("garbage", f"not a message of the text protocol: {expected}", close=True)
    try:
        timestamp = match[1].decode("ascii")
        body = match[2].decode()
    except UnicodeDecodeError:
        raise ClientProtocolError("bad_text", "message: not UTF-8", close=True) from None
    problem = find_text_problem(body)
    if problem is not None:
        raise ClientProtocolError("bad_text", f"message: {problem}", close=True)
    return parse_timestamp(timestamp), body


def split_message(data: bytes, searched: int) -> tuple[bytes, bytes] | None:
    """Return the first message of `data` and the bytes after it, or None if the message is incomplete.

    The first `searched` bytes are known to be an incomplete message, so only their end is searched again.
    """
    earliest_end = data.rfind(b"}", 0, max(0, searched - _MAX_HEAD))
    boundary = _BOUNDARY.search(data, max(0, earliest_end))
    if boundary is not None:
        return data[: boundary.start() + 1], data[boundary.end() :]
    request = data.rstrip()
    has_body = _BODY_STARTS in data[:_MAX_HEAD]
    is_complete = has_body and request.endswith(b"}")
    is_garbage = not has_body and len(data) > _MAX_HEAD
    if is_complete or is_garbage or b"\n" in data:
        return request, b""
    return None


class TextHandler:
    """The `ProtocolHandler` for the text protocol.

    The first session is called `name`. Whenever the client abandons a message, a new session `<name>.<n>` starts.
    """

    def __init__(self, name: str, node: NodeId, backend: GatewayBackend, sink: ReplySink) -> None:
        self._session_names = (f"{name}.{number}" for number in itertools.count(1))
        self._session = name
        self._seq = 0
        self._node = node
        self._backend = backend
        self._sink = sink
        self._request = b""  # the last message that was submitted and not answered `committed`
        self._message: RoundMessage | None = None
        self._searched = 0  # the size of the incomplete message that the last call of `feed` has returned
        self.messages_added = 0
        self.overhead = 0
        self._owes_reply = False  # the client is waiting for the reply to that message
        self.wait_reason = WaitReason.MORE_INPUT
        self.is_authenticated = True  # this protocol has no token, so the connection refuses it where one is required
        self._is_committed = False  # the message was committed after the client had been told `sleep`

    def feed(self, data: bytes, limit: int = SLICE) -> bytes:
        """Process messages one by one until one is in flight. Return the remaining bytes."""
        data = self._process(data, limit)
        if self._owes_reply:
            self.wait_reason = WaitReason.PREVIOUS_REPLY
        return data

    def _process(self, data: bytes, limit: int) -> bytes:
        self.wait_reason = WaitReason.MORE_INPUT
        for _ in range(limit):
            if self._owes_reply:
                return data
            data = data.lstrip()
            parts = split_message(data, self._searched)
            self._searched = len(data) if parts is None else 0
            if parts is None:
                if len(data) > MAX_LINE:
                    self._refuse(ClientProtocolError("too_long", f"a message is longer than {MAX_LINE} bytes", close=True))
                    return b""
                return data
            request, data = parts
            try:
                self._handle_request(request)
            except ClientProtocolError as error:
                self._refuse(error)
                return b""
        self.wait_reason = WaitReason.CAPACITY
        return data

    def feed_eof(self, data: bytes) -> bytes:
        """Drop an incomplete last message, since its end is unknown."""
        return data if self._owes_reply else b""

    def is_waiting(self) -> bool:
        """See `ProtocolHandler`."""
        return self._owes_reply

    def committed(self, session: str, rows: list[MessagePosition], *, is_duplicate: bool = False) -> None:
        """See `Replies`."""
        if self._message is None or session != self._session:
            return
        if not any(seq == self._seq for seq, _, _ in rows):
            return
        self.messages_added += 1
        if self._owes_reply:
            self._answer_committed()
            self._sink.schedule_processing()
        else:
            self._is_committed = True

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """See `Replies`. The message may still be decided, so its bytes are kept."""
        if not self._owes_reply or session != self._session or seq != self._seq:
            return
        self._owes_reply = False
        self.overhead += 1
        if retry:
            self._sink.reply("sleep")
            self._sink.schedule_processing()
        else:
            self._refuse(ClientProtocolError(code, text, close=True))

    def _handle_request(self, request: bytes) -> None:
        time, body = parse_text_message(request)
        is_retry = self._message is not None and request == self._request
        if is_retry and self._is_committed:
            self.overhead += 1
            self._answer_committed()
            return
        if not body:
            self.overhead += 1
            return
        if not self._backend.has_leader() or not self._backend.can_take():
            self.overhead += 1
            self._sink.reply("sleep")
            return
        if not is_retry:
            self._new_message(time, body)
            self._request = request
        assert self._message is not None
        self._owes_reply = True
        self._backend.submit([self._message], self)

    def _new_message(self, time: int, body: str) -> None:
        if self._message is not None:  # abandoned with an unknown outcome, so later messages must not wait for it
            self._session = next(self._session_names)
            self._seq = 0
        self._seq += 1
        self._is_committed = False
        self._message = RoundMessage(time, self._node, self._session, self._seq, render_block(self._node, body))

    def _answer_committed(self) -> None:
        self._owes_reply = False
        self._message = None
        self._request = b""
        self._sink.reply("committed")

    def _refuse(self, error: ClientProtocolError) -> None:
        self._backend.on_refused("client", error.code)
        self._sink.refuse(f"error: {error}\n")
