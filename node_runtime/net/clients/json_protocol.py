"""The handler for the JSON Lines protocol: it parses requests, submits messages to the node, and orders the replies.

It does no I/O: `feed` takes the bytes, and a `ReplySink` takes the replies.
"""

import hmac
from bisect import bisect_left
from collections import deque
from functools import partial
from heapq import heappop, heappush
from operator import itemgetter
from typing import Any
from weakref import WeakValueDictionary

from node_runtime.errors import ClientProtocolError
from node_runtime.net.clients.interfaces import GatewayBackend, ReplySink, WaitReason, check_cluster
from node_runtime.net.clients.pacing import SLICE
from node_runtime.protocol.blocks import DemoBlock, TimedBlock
from node_runtime.protocol.client_lines import (
    MAX_LINE,
    Append,
    ack_line,
    error_line,
    garbage_error,
    ok_line,
    read_append,
    read_request,
    read_session,
    read_single_append,
)
from node_runtime.protocol.messages import MAX_SESSION, MessagePosition, NodeId, RoundMessage

_SUBMIT_AT = 1024  # messages after which the node is asked whether it can take more
_DUPLICATES_PER_REQUEST = 64  # this many duplicates in a batch count as one request of overhead
_MAX_HELD = 1024  # errors that may wait for earlier replies
_end_of = itemgetter(1)
_offset_of = itemgetter(2)


class SessionReplies:
    """Puts the replies of one session in seq order, and merges the acks of a batch."""

    __slots__ = ("awaiting", "batches", "errors", "held", "session")

    def __init__(self, session: str) -> None:
        self.session = session
        # The unanswered numbers as [first, last] ranges, ascending and not adjacent. For speed, they are plain lists.
        self.awaiting: list[list[int]] = []
        self.batches: deque[tuple[int, int]] = deque()  # (first, last) of each batch request
        # A heap of (seq, error number, line). An error waits here until all lower numbers are answered.
        self.held: list[tuple[int, int, str]] = []
        self.errors = 0  # numbers the errors, so that those with the same seq stay in order

    def submitted(self, append: Append) -> None:
        """Record that the messages of `append` are waiting for the node."""
        awaiting = self.awaiting
        if append.is_batch:
            self.batches.append((append.first, append.last))
        if not awaiting or awaiting[-1][1] + 1 < append.first:
            awaiting.append([append.first, append.last])
        elif awaiting[-1][1] + 1 == append.first:
            awaiting[-1][1] = append.last
        else:
            self._insert(append.first, append.last)

    def committed(self, rows: list[MessagePosition], *, is_duplicate: bool = False, with_offsets: bool = False) -> list[str]:
        """Return the ack lines for `rows`, followed by the errors that were waiting for them."""
        last = rows[-1][0]
        if self.batches:
            lines = self._merge_acks(rows, is_duplicate=is_duplicate, with_offsets=with_offsets)
        else:
            session = self.session
            lines = [ack_line(session, row, is_duplicate=is_duplicate) for row in rows]
        awaiting = self.awaiting
        answered = 0
        while answered < len(awaiting) and awaiting[answered][1] <= last:
            answered += 1
        if answered:
            del awaiting[:answered]
        if awaiting and awaiting[0][0] <= last:
            awaiting[0][0] = last + 1
        if self.held:
            lines += self._release_errors()
        return lines

    def failed(self, seq: int, line: str, *, submitted: bool) -> list[str]:
        """Queue an error line. Return the error lines that no longer have to wait."""
        if submitted:
            self._mark_answered(seq)
        self.errors += 1
        heappush(self.held, (seq, self.errors, line))
        return self._release_errors()

    def _insert(self, first: int, last: int) -> None:
        """Insert a range in order, and merge it with the ranges that it overlaps or touches."""
        awaiting = self.awaiting
        start = stop = bisect_left(awaiting, first - 1, key=_end_of)
        while stop < len(awaiting) and awaiting[stop][0] <= last + 1:
            first = min(first, awaiting[stop][0])
            last = max(last, awaiting[stop][1])
            stop += 1
        awaiting[start:stop] = [[first, last]]

    def _mark_answered(self, seq: int) -> None:
        """Remove one number from `awaiting`, splitting its range if necessary."""
        awaiting = self.awaiting
        index = bisect_left(awaiting, seq, key=_end_of)
        if index == len(awaiting) or seq < awaiting[index][0]:
            return
        first, last = awaiting[index]
        remaining = []
        if first < seq:
            remaining.append([first, seq - 1])
        if seq < last:
            remaining.append([seq + 1, last])
        awaiting[index : index + 1] = remaining

    def _release_errors(self) -> list[str]:
        """Remove and return the held errors that have no unanswered number before them."""
        ready: list[str] = []
        while self.held:
            seq, _, line = self.held[0]
            if self.awaiting and self.awaiting[0][0] <= seq:
                break
            heappop(self.held)
            ready.append(line)
        return ready

    def _merge_acks(self, rows: list[MessagePosition], *, is_duplicate: bool, with_offsets: bool) -> list[str]:
        """Return the ack lines for consecutive rows. Rows of the same batch and the same round share one line."""
        lines: list[str] = []
        batches = self.batches
        start = 0
        while start < len(rows):
            seq, round_index, _ = rows[start]
            while batches and batches[0][1] < seq:
                batches.popleft()
            if not batches or seq < batches[0][0]:  # not part of a batch
                lines.append(ack_line(self.session, rows[start], is_duplicate=is_duplicate))
                start += 1
                continue
            left_in_batch = batches[0][1] - seq + 1
            stop = min(len(rows), start + left_in_batch)
            if rows[stop - 1][1] != round_index:  # the batch continues in a later round
                stop = start + 1
                while rows[stop][1] == round_index:
                    stop += 1
            offsets = list(map(_offset_of, rows[start:stop])) if with_offsets else None
            lines.append(ack_line(self.session, rows[stop - 1], seq, is_duplicate=is_duplicate, offsets=offsets))
            start = stop
        last_seq = rows[-1][0]
        while batches and batches[0][1] <= last_seq:
            batches.popleft()
        return lines


class JsonHandler:
    """The `ProtocolHandler` for JSON Lines. All handlers of a node share `owners`: who has claimed each session last."""

    def __init__(
        self,
        node: NodeId,
        backend: GatewayBackend,
        sink: ReplySink,
        token: str | None = None,
        owners: SessionOwners | None = None,
    ) -> None:
        self._token = token
        self.is_authenticated = token is None
        self._may_write = token is None  # the read token authenticates a client, but only for reading
        self._node = node
        self._backend = backend
        self._sink = sink
        self.messages_added = 0
        self.overhead = 0
        self._sessions: dict[str, SessionReplies] = {}
        self._single: RoundMessage | None = None  # the one outstanding message of the fast path
        self._unsubmitted: list[RoundMessage] = []  # parsed, but not submitted yet
        self._pending_hellos = 0  # unanswered `hello` requests
        self._has_room = True  # in the node's queue
        self.wait_reason = WaitReason.MORE_INPUT
        self._mark: type[bytes] | None = None  # the class of this client's blocks
        self._with_offsets = False  # the acknowledgement of a batch has the offset of each message
        self._owners = SessionOwners() if owners is None else owners
        self._writer: str | None = None  # the identity that the client gave in `hello`
        self._claimed_session = ""
        self._lost_session: str | None = None  # the claimed session, once another connection has taken it over
        self._announced_leader: NodeId | None = None

    def try_fast_path(self, data: bytes) -> bool:
        """Submit `data` if it is exactly one message and nothing is outstanding. Return False if it needs `feed` instead.

        This is the fast path for a client that sends one message at a time: there is no order of replies to track.
        """
        if self._single is not None or self._sessions or not self._may_write or not self._backend.can_take():
            return False
        message = read_single_append(data, self._node, self._mark)
        if message is None or message.session == self._lost_session:
            return False
        self._single = message
        self._backend.submit([message], self)
        return True

    def feed(self, data: bytes, limit: int = SLICE) -> bytes:
        """Process up to `limit` complete lines. Return the remaining bytes."""
        self._track_single()
        *lines, remainder = data.split(b"\n", limit)
        unprocessed = self._process_lines(lines) if lines else 0
        if unprocessed is None:
            return b""
        if unprocessed:
            remainder = b"\n".join([*lines[-unprocessed:], remainder])
        self.wait_reason = WaitReason.CAPACITY if unprocessed or b"\n" in remainder else WaitReason.MORE_INPUT
        if self.wait_reason is WaitReason.MORE_INPUT and len(remainder) > MAX_LINE:
            self._refuse(garbage_error(f"a line is longer than {MAX_LINE} bytes", "too_long"))
            return b""
        return remainder

    def feed_eof(self, data: bytes) -> bytes:
        """Process a last line that has no newline."""
        return self.feed(data + b"\n") if data.strip() else b""

    def is_waiting(self) -> bool:
        """See `ProtocolHandler`."""
        if self._pending_hellos > 0 or self._single is not None:
            return True
        return any(replies.awaiting for replies in self._sessions.values())

    def committed(self, session: str, rows: list[MessagePosition], *, is_duplicate: bool = False) -> None:
        """See `Replies`."""
        if is_duplicate:
            self.overhead += 1 + len(rows) // _DUPLICATES_PER_REQUEST
        else:
            self.messages_added += len(rows)
        if self._writer is not None and (leader := self._backend.leader_id()) != self._announced_leader:
            self._announced_leader = leader
            self._sink.reply(ok_line({"leader": leader}))
        single = self._single
        if single is not None and len(rows) == 1 and rows[0][0] == single.seq and session == single.session:
            self._single = None
            self._sink.reply(ack_line(session, rows[0], is_duplicate=is_duplicate))
            return
        self._track_single()
        replies = self._sessions.get(session)
        if replies is None or not rows:
            return
        for line in replies.committed(rows, is_duplicate=is_duplicate, with_offsets=self._with_offsets):
            self._sink.reply(line)
        self._forget_if_done(replies)

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """See `Replies`."""
        self.overhead += 1
        self._track_single()
        line = error_line(code, text, session=session, seq=seq, retry=retry, expected=expected)
        replies = self._sessions.get(session) or SessionReplies(session)
        for ready in replies.failed(seq, line, submitted=True):
            self._sink.reply(ready)
        self._forget_if_done(replies)

    def _track_single(self) -> None:
        """Leave the fast path: track its outstanding message like any other."""
        message = self._single
        if message is not None:
            self._single = None
            replies = SessionReplies(message.session)
            self._sessions[message.session] = replies
            replies.submitted(Append(message.session, message.seq, message.seq, is_batch=False))

    def _forget_if_done(self, replies: SessionReplies) -> None:
        """Drop the state of a session that has no outstanding replies, to bound memory."""
        if not replies.awaiting and not replies.held:
            self._sessions.pop(replies.session, None)

    def _process_lines(self, lines: list[bytes]) -> int | None:
        """Process lines. Return how many are left because the node has no room, or None if the client was refused."""
        self._has_room = self._backend.can_take(has_pending=bool(self._sessions))
        for number, line in enumerate(lines):
            if not line or line.isspace():
                self.overhead += 1
                continue
            try:
                if not self._process_line(line):
                    self._submit()
                    return len(lines) - number
            except ClientProtocolError as error:
                if error.close:
                    self._submit()
                    self._refuse(error)
                    return None
                self._reply_error(error)
            if len(self._unsubmitted) >= _SUBMIT_AT:
                self._submit()
                self._has_room = self._backend.can_take(has_pending=True)
        self._submit()
        return 0

    def _process_line(self, data: bytes) -> bool:
        """Process one line. Return False if it has to wait for room in the node's queue."""
        if len(data) > MAX_LINE:
            raise garbage_error(f"a line is longer than {MAX_LINE} bytes", "too_long")
        line = data.decode("utf-8", "surrogateescape")
        request = read_request(line)
        operation = request.get("op")
        if operation == "read":
            self.overhead += 1
            self._sink.start_read(request)
            self.is_authenticated = True
            return True
        if self._token is not None and not self._may_write:
            self._authenticate(request, self._token)
        if operation == "append":
            if not self._has_room:
                return False
            self._handle_append(request)
        elif operation == "hello":
            self.overhead += 1
            self._handle_hello(request)
        elif operation == "status":
            self.overhead += 1
            self._sink.reply(self._backend.status_line())
        else:
            raise ClientProtocolError("bad_request", "op: must be append, hello, read or status")
        return True

    def _authenticate(self, request: dict[str, Any], token: str) -> None:
        """Check the token, which the first request must contain.

        Raises: ClientProtocolError.
        """
        presented = request.get("token")
        if not isinstance(presented, str):
            why = 'this node requires a token: begin with {"op":"hello","session":…,"token":…}'
            raise ClientProtocolError("no_token", f"{why}; `votesync access` has it", close=True)
        if not hmac.compare_digest(presented.encode(errors="replace"), token.encode()):
            raise ClientProtocolError(
                "wrong_token", "this is not the token of this cluster; `votesync access` has it", close=True
            )
        self.is_authenticated = True
        self._may_write = True

    def _handle_append(self, request: dict[str, Any]) -> None:
        try:
            if self._lost_session is not None:
                self._refuse_if_taken(request)
            append = read_append(request, self._node, self._unsubmitted, self._mark)
        except ClientProtocolError as error:
            self._reply_error(error, request.get("session"))
            return
        replies = self._sessions.get(append.session)
        if replies is None:
            replies = SessionReplies(append.session)
            self._sessions[append.session] = replies
        replies.submitted(append)

    def _refuse_if_taken(self, request: dict[str, Any]) -> None:
        """Refuse an append to the session that another writer has taken over from this connection (see `_claim`).

        Raises: ClientProtocolError, also if the request is invalid.
        """
        append = read_append(request, self._node, [])
        if append.session == self._lost_session:
            why = f"another writer has taken over session {append.session}; continue in a new session"
            raise ClientProtocolError("session_taken", why, seq=append.first)

    def _handle_hello(self, request: dict[str, Any]) -> None:
        """Ask the node for a session's last number. The reply is sent once a majority has confirmed it.

        Raises: ClientProtocolError if a field is invalid, or the client expects another cluster.
        """
        session = read_session(request)
        check_cluster(self._backend, request)
        writer = request.get("writer")
        if writer is not None and (type(writer) is not str or len(writer) > MAX_SESSION):
            raise ClientProtocolError("bad_request", f"writer: must be a string of at most {MAX_SESSION} characters")
        if request.get("match_time") is True:
            self._mark = TimedBlock
        elif request.get("demo") is True:
            self._mark = self._mark or DemoBlock
        if request.get("offsets") is True:
            self._with_offsets = True
        is_in_use = writer is not None and not self._claim(session, writer)
        self._pending_hellos += 1
        self._backend.ask_last_seq(session, partial(self._answer_hello, session, is_in_use))

    def _claim(self, session: str, writer: str) -> bool:
        """Make this connection the owner of a session. Return False if another writer owns it and waits for an answer.

        An owner that waits for nothing loses the session, because a node cannot tell whether its program is still running.
        """
        self._writer = writer
        owner = self._owners.get(session)
        if owner is not None:
            if owner._writer != writer and owner.is_waiting():
                return False
            owner._lost_session = session
        if self._owners.get(self._claimed_session) is self:  # a connection owns one session at a time
            del self._owners[self._claimed_session]
        self._owners[session] = self
        self._claimed_session = session
        self._lost_session = None
        return True

    def _answer_hello(self, session: str, is_in_use: bool, last: int | None) -> None:
        self._pending_hellos -= 1
        if last is not None:
            self._announced_leader = self._backend.leader_id()
            fields = {"session": session, "last_seq": last, "node": self._node, "leader": self._announced_leader}
            fields["cluster"] = self._backend.cluster
            if self._backend.cluster_id is not None:
                fields["cluster_id"] = self._backend.cluster_id
            if is_in_use:
                fields["in_use"] = True
            if self._with_offsets:
                fields["offsets"] = True
            self._sink.reply(ok_line(fields))
        elif outage := self._backend.outage_reason():
            self._sink.reply(
                error_line("unavailable", f"{outage}; try again, or use another node", session=session, retry=True)
            )
        else:
            why = "this node cannot reach a majority to confirm it; try again, or use another node"
            self._sink.reply(error_line("no_quorum", why, session=session, retry=True))

    def _submit(self) -> None:
        if self._unsubmitted:
            messages = self._unsubmitted
            self._unsubmitted = []
            self._backend.submit(messages, self)

    def _reply_error(self, error: ClientProtocolError, session: object = None) -> None:
        self.overhead += 1
        self._backend.on_refused("client", error.code)
        replies = self._sessions.get(session) if isinstance(session, str) else None
        name = replies.session if replies is not None else None
        line = error_line(error.code, str(error), session=name, seq=error.seq, retry=error.retry)
        if error.seq is None or replies is None:
            self._sink.reply(line)
            return
        for ready in replies.failed(error.seq, line, submitted=False):
            self._sink.reply(ready)
        if len(replies.held) > _MAX_HELD:
            self._refuse(garbage_error(f"more than {_MAX_HELD} invalid requests in one session"))

    def _refuse(self, error: ClientProtocolError) -> None:
        self.overhead += 2  # the request, and the connection that ends with it
        self._backend.on_refused("client", error.code)
        self._sink.refuse(error_line(error.code, str(error), retry=error.retry))


SessionOwners = WeakValueDictionary[str, JsonHandler]  # an entry ends with its connection and its pending messages
