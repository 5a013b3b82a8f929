"""One conversation in the native protocol: requests in, messages to the node, replies in the order of a session.

It knows no socket: `feed` takes bytes, `Sink` takes the answers.
"""

from __future__ import annotations

import hmac
from bisect import bisect_left
from collections import deque
from functools import partial
from heapq import heappop, heappush
from operator import itemgetter
from typing import Any

from node_runtime.errors import ClientProtocolError
from node_runtime.net.client_port import NodePort, Rest, Sink, check_cluster
from node_runtime.net.pacing import SLICE
from node_runtime.protocol.client_lines import (
    MAX_LINE,
    Append,
    ack_line,
    error_line,
    garbage,
    ok_line,
    read_append,
    read_request,
    read_session,
    read_single,
)
from node_runtime.protocol.messages import Message, NodeId, Row

_SUBMIT_AT = 1024  # messages after which the node is asked whether it can take more
_OLD_AS_ONE = 64  # repeated messages of a batch that cost as much as a request
_MAX_HELD = 1024  # errors that wait for earlier answers
_end_of = itemgetter(1)


class SessionReplies:
    """Puts the replies of one session in seq order, and joins the acks of a batch.

    `awaiting` holds ranges of numbers whose answer is to come, ascending and apart from each other. An error waits in `held`,
    a heap, until all lower numbers are answered.
    """

    __slots__ = ("awaiting", "batches", "errors", "held", "session")

    def __init__(self, session: str) -> None:
        self.session = session
        self.awaiting: list[list[int]] = []
        self.batches: deque[tuple[int, int]] = deque()
        self.held: list[tuple[int, int, str]] = []
        self.errors = 0  # so far: those of one number leave in the order in which they came

    def submitted(self, append: Append) -> None:
        """The messages of `append` go to the node."""
        awaiting = self.awaiting
        if append.is_batch:
            self.batches.append((append.first, append.last))
        if not awaiting or awaiting[-1][1] + 1 < append.first:
            awaiting.append([append.first, append.last])
        elif awaiting[-1][1] + 1 == append.first:
            awaiting[-1][1] = append.last
        else:
            self._insert(append.first, append.last)

    def committed(self, rows: list[Row], *, again: bool = False) -> list[str]:
        """The lines for `rows`, then the errors that waited for them."""
        last = rows[-1][0]
        if self.batches:
            lines = self._joined(rows, again=again)
        else:
            session = self.session
            lines = [ack_line(session, row, again=again) for row in rows]
        awaiting = self.awaiting
        answered = 0
        while answered < len(awaiting) and awaiting[answered][1] <= last:
            answered += 1
        if answered:
            del awaiting[:answered]
        if awaiting and awaiting[0][0] <= last:
            awaiting[0][0] = last + 1
        return lines + self._released() if self.held else lines

    def failed(self, seq: int, line: str, *, submitted: bool) -> list[str]:
        """The line of an error, or nothing as long as it has to wait."""
        if submitted:
            self._answered(seq)
        self.errors += 1
        heappush(self.held, (seq, self.errors, line))
        return self._released()

    def _insert(self, first: int, last: int) -> None:
        """Add a range somewhere in the middle, and join it with those that it touches."""
        awaiting = self.awaiting
        start = stop = bisect_left(awaiting, first - 1, key=_end_of)
        while stop < len(awaiting) and awaiting[stop][0] <= last + 1:
            first, last = min(first, awaiting[stop][0]), max(last, awaiting[stop][1])
            stop += 1
        awaiting[start:stop] = [[first, last]]

    def _answered(self, seq: int) -> None:
        awaiting = self.awaiting
        at = bisect_left(awaiting, seq, key=_end_of)
        if at < len(awaiting) and awaiting[at][0] <= seq:
            first, last = awaiting[at]
            awaiting[at : at + 1] = [[a, b] for a, b in ((first, seq - 1), (seq + 1, last)) if a <= b]

    def _released(self) -> list[str]:
        ready: list[str] = []
        while self.held and not (self.awaiting and self.awaiting[0][0] <= self.held[0][0]):
            ready.append(heappop(self.held)[2])
        return ready

    def _joined(self, rows: list[Row], *, again: bool) -> list[str]:
        """One line for neighbouring rows of one batch and one round. Rows have consecutive numbers."""
        lines: list[str] = []
        batches = self.batches
        at = 0
        while at < len(rows):
            seq, index, _ = rows[at]
            while batches and batches[0][1] < seq:
                batches.popleft()
            if not batches or seq < batches[0][0]:
                lines.append(ack_line(self.session, rows[at], again=again))
                at += 1
                continue
            stop = min(len(rows), at + batches[0][1] - seq + 1)
            if rows[stop - 1][1] != index:
                stop = next(other for other in range(at, stop) if rows[other][1] != index)
            lines.append(ack_line(self.session, rows[stop - 1], seq, again=again))
            at = stop
        while batches and batches[0][1] <= rows[-1][0]:
            batches.popleft()
        return lines


class NativeTalk:
    """See `Talk`."""

    def __init__(self, node: NodeId, port: NodePort, sink: Sink, token: str | None = None) -> None:
        self._token = token
        self.is_let_in = token is None
        self._may_write = token is None  # the read token lets a client in, but only to read
        self._node = node
        self._port = port
        self._sink = sink
        self.added = self.overhead = 0
        self._sessions: dict[str, SessionReplies] = {}
        self._single: Message | None = None  # the only message that waits, if `take_single` took it
        self._messages: list[Message] = []
        self._asked = 0  # `hello` requests without an answer
        self._has_room = True  # on the node
        self.rest = Rest.HALF

    def take_single(self, data: bytes) -> bool:
        """The short way for a client that sends one message and waits for it; False if `data` has to be fed instead.

        With nothing else to answer, there is no order of replies to keep.
        """
        if self._single is not None or self._sessions or not self._may_write or not self._port.can_take():
            return False
        message = self._single = read_single(data, self._node)
        if message is None:
            return False
        self._port.submit([message], self)
        return True

    def feed(self, data: bytes, most: int = SLICE) -> bytes:
        """Work on the first whole lines."""
        self._track_single()
        *lines, rest = data.split(b"\n", most)
        left = self._lines(lines) if lines else 0
        if left is None:
            return b""
        if left:
            rest = b"\n".join([*lines[-left:], rest])
        self.rest = Rest.WHOLE if left or b"\n" in rest else Rest.HALF
        if self.rest is Rest.HALF and len(rest) > MAX_LINE:
            self._refuse(garbage(f"a line is longer than {MAX_LINE} bytes", "too_long"))
            return b""
        return rest

    def end(self, data: bytes) -> bytes:
        """The last line may lack its newline."""
        return self.feed(data + b"\n") if data.strip() else b""

    def is_waiting(self) -> bool:
        """See `Talk`."""
        return self._asked > 0 or self._single is not None or any(replies.awaiting for replies in self._sessions.values())

    def committed(self, session: str, rows: list[Row], *, again: bool = False) -> None:
        """See `Replies`."""
        if again:
            self.overhead += 1 + len(rows) // _OLD_AS_ONE
        else:
            self.added += len(rows)
        single = self._single
        if single is not None and len(rows) == 1 and rows[0][0] == single.seq and session == single.session:
            self._single = None
            self._sink.reply(ack_line(session, rows[0], again=again))
            return
        self._track_single()
        replies = self._sessions.get(session)
        if replies is None or not rows:
            return
        for line in replies.committed(rows, again=again):
            self._sink.reply(line)
        self._forget(replies)

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """See `Replies`."""
        self.overhead += 1
        self._track_single()
        line = error_line(code, text, session=session, seq=seq, retry=retry, expected=expected)
        replies = self._sessions.get(session) or SessionReplies(session)
        for ready in replies.failed(seq, line, submitted=True):
            self._sink.reply(ready)
        self._forget(replies)

    def _track_single(self) -> None:
        """Leave the short way: from now on, its message is answered like any other."""
        message, self._single = self._single, None
        if message is not None:
            replies = self._sessions[message.session] = SessionReplies(message.session)
            replies.submitted(Append(message.session, message.seq, message.seq, is_batch=False))

    def _forget(self, replies: SessionReplies) -> None:
        """Sessions with nothing to come take no memory."""
        if not replies.awaiting and not replies.held:
            self._sessions.pop(replies.session, None)

    def _lines(self, lines: list[bytes]) -> int | None:
        """Work on lines; returns for how many of them the node has no room, or None after garbage."""
        self._has_room = self._port.can_take(more=bool(self._sessions))
        for number, line in enumerate(lines):
            if not line or line.isspace():
                self.overhead += 1
                continue
            try:
                if not self._line(line):
                    self._submit()
                    return len(lines) - number
            except ClientProtocolError as error:
                if error.close:
                    self._submit()
                    self._refuse(error)
                    return None
                self._error(error)
            if len(self._messages) >= _SUBMIT_AT:
                self._submit()
                self._has_room = self._port.can_take(more=True)
        self._submit()
        return 0

    def _line(self, data: bytes) -> bool:
        """Work on one line; False if it has to wait for room."""
        if len(data) > MAX_LINE:
            raise garbage(f"a line is longer than {MAX_LINE} bytes", "too_long")
        line = data.decode("utf-8", "surrogateescape")
        request = read_request(line)
        operation = request.get("op")
        if operation == "read":
            self.overhead += 1
            self._sink.start_read(request)
            self.is_let_in = True
            return True
        if self._token is not None and not self._may_write:
            self._let_in(request, self._token)
        if operation == "append":
            if not self._has_room:
                return False
            self._append(request)
        elif operation == "hello":
            self.overhead += 1
            self._hello(read_session(request), request.get("cluster"))
        elif operation == "status":
            self.overhead += 1
            self._sink.reply(self._port.status_line())
        else:
            raise ClientProtocolError("bad_request", "op: must be append, hello, read or status")
        return True

    def _let_in(self, request: dict[str, Any], token: str) -> None:
        """Check the token, which the first request has to show.

        Raises: ClientProtocolError.
        """
        shown = request.get("token")
        if not isinstance(shown, str):
            why = 'this node lets nobody in without a token: begin with {"op":"hello","session":…,"token":…}'
            raise ClientProtocolError("no_token", f"{why}; `votesync access` has it", close=True)
        if not hmac.compare_digest(shown.encode(errors="replace"), token.encode()):
            raise ClientProtocolError(
                "wrong_token", "this is not the token of this cluster; `votesync access` has it", close=True
            )
        self.is_let_in = True
        self._may_write = True

    def _append(self, request: dict[str, Any]) -> None:
        try:
            append = read_append(request, self._node, self._messages)
        except ClientProtocolError as error:
            self._error(error, request.get("session"))
            return
        replies = self._sessions.get(append.session)
        if replies is None:
            replies = self._sessions[append.session] = SessionReplies(append.session)
        replies.submitted(append)

    def _hello(self, session: str, cluster: object) -> None:
        """Ask the node where a session stands; the answer comes when a majority has confirmed it.

        Raises: ClientProtocolError where the client means another cluster, whose node had this address before.
        """
        check_cluster(self._port, cluster)
        self._asked += 1
        self._port.ask_last_seq(session, partial(self._answer_hello, session))

    def _answer_hello(self, session: str, last: int | None) -> None:
        self._asked -= 1
        if last is not None:
            self._sink.reply(ok_line({"session": session, "last_seq": last}))
        elif outage := self._port.outage():
            self._sink.reply(
                error_line("unavailable", f"{outage}; try again, or use another node", session=session, retry=True)
            )
        else:
            why = "this node cannot reach a majority to confirm it; try again, or use another node"
            self._sink.reply(error_line("no_quorum", why, session=session, retry=True))

    def _submit(self) -> None:
        if self._messages:
            messages, self._messages = self._messages, []
            self._port.submit(messages, self)

    def _error(self, error: ClientProtocolError, session: object = None) -> None:
        self.overhead += 1
        self._port.on_refused("client", error.code)
        replies = self._sessions.get(session) if isinstance(session, str) else None
        name = replies.session if replies is not None else None
        line = error_line(error.code, str(error), session=name, seq=error.seq, retry=error.retry)
        if error.seq is None or replies is None:
            self._sink.reply(line)
            return
        for ready in replies.failed(error.seq, line, submitted=False):
            self._sink.reply(ready)
        if len(replies.held) > _MAX_HELD:
            self._refuse(garbage(f"more than {_MAX_HELD} invalid requests in one session"))

    def _refuse(self, error: ClientProtocolError) -> None:
        self.overhead += 2  # the request, and the connection that ends with it
        self._port.on_refused("client", error.code)
        self._sink.refuse(error_line(error.code, str(error), retry=error.retry))
