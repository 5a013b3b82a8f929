"""The state machine of a client session: message numbers, retries, and what is known of each message. No I/O.

A session numbers its messages without gaps. After each reconnect it sends the unacknowledged ones again, in order and under the
same numbers, and the nodes drop what they already have. So an acknowledgement means "exactly once", and a message that was sent
without one has an unknown outcome, because it may still be written (invariant 37).

A name may be used by several writers. One that finds another under its name settles the messages that it has sent, and then
continues under a name of its own (decision 16).

A session that `waits_for_credentials` does not end when a node refuses them. It keeps its messages and opens no connection
until `set_cluster` gives it credentials again.

A driver keeps a connection open for each of `failover.links`, reports `connected`, `receive` and `drop`, calls `advance` by
`failover.wake_at`, and sends what `outgoing` returns. Times are seconds of the monotonic clock.
"""

import math
from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any, NamedTuple, Protocol

from node_runtime.client.failover import Failover, HelloReply, Link
from node_runtime.client.obstacles import WRONG_AUTHORITY, Obstacle, Obstacles
from node_runtime.errors import ClientProtocolError, NodeError
from node_runtime.protocol.client_lines import append_requests, hello_request
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import MAX_SESSION, NodeId

UNIDENTIFIED_NODE = "the node there does not tell the cluster's identity, so it may be another project's; see `votesync access`"

_MAX_BATCH = 200  # messages per call of `outgoing`: the node works on these while the client encodes the next ones


def names_cluster(reply: dict[str, Any], cluster: str | None) -> bool:
    """Return whether a node says that it is of the cluster with this name. One that Compose has created has no identity."""
    return cluster is not None and reply.get("cluster") == cluster


class Message:
    """A message, and what is known of it.

    | state                 | the message                                  |
    | `seq` is 0            | has no number, so it is not in the file      |
    | `node` is set         | is in the file: that node acknowledged it    |
    | `is_refused`          | was refused, so it is not in the file        |
    | none of these         | was sent, and may or may not be in the file  |
    """

    session = ""  # the session in which it has the number `seq`
    seq = 0
    number = 0  # the only `seq` that it may get, if its caller has chosen one
    is_repeat = False  # that number was taken when the message was sent
    node: NodeId | None = None
    round: int | None = None
    offset: int | None = None
    is_refused = False
    tried_at = 0  # when it began to wait for a node to accept the session, in microseconds; 0 if it did not have to

    def __init__(self, text: str, time: int) -> None:
        self.text = text
        self.time = time


class HistoryRecorder(Protocol):
    """The methods of `History` that only buffer lines. The driver writes them, before it sends what `outgoing` returned."""

    def invoke(self, seq: int, stamp: int, text: str, node: int, mono: int) -> None: ...
    def resend(self, first: int, last: int, node: int, mono: int) -> None: ...
    def ok(self, seq: int, index: int | None, offset: int | None, mono: int) -> None: ...
    def fail(self, seq: int, code: str, mono: int) -> None: ...
    def unknown(self, seq: int, mono: int) -> None: ...


class NodeConnected(NamedTuple):
    """The session now writes through `node`, whose log lacks `missing` messages that were acknowledged."""

    node: NodeId
    missing: int


class NodeDisconnected(NamedTuple):
    """The session no longer writes through `node`. `is_silent` means that the node did not answer in time."""

    node: NodeId
    is_silent: bool = False


class Renamed(NamedTuple):
    """Another writer uses the name `previous`, so the session continues under another one."""

    previous: str


Event = NodeConnected | NodeDisconnected | Renamed


class Session:
    """One session. `last_seq` is the highest number that it has used; if None, it comes from the first node.

    Up to `window` messages are in flight. Messages up to `invoked` were sent by an earlier process. If a node does not answer
    within `silence_s`, the next one is tried.

    `writer` is a random number that identifies this writer. With it, the session chooses its own numbers and name: it
    continues at the end of a log that was replaced, and leaves a name that another writer uses. It also moves to the leader,
    unless `follows_leader` is false. A message with another time then counts as another writer's.

    With `needs_offsets`, each message learns its offset. A node that cannot tell those of a batch gets one request per message.
    """

    def __init__(
        self,
        name: str,
        last_seq: int | None,
        *,
        window: int = 1,
        invoked: int = 0,
        silence_s: float = 3.0,
        patience_s: float = 0.0,
        writer: int | None = None,
        follows_leader: bool = True,
        needs_offsets: bool = False,
    ) -> None:
        self.name = name
        self.window = window
        self.failover = Failover((), patience_s)
        self.history: HistoryRecorder | None = None
        self.events: list[Event] = []  # the driver removes them
        self.pending: deque[Message] = deque()  # not acknowledged; the first one has the number `acked_seq + 1`
        self.acked_seq = last_seq or 0
        self.knows_last_seq = last_seq is not None
        self.acked = 0  # the number of messages that were acknowledged
        self.has_connected = False
        self.cluster_id: str | None = None  # if it is not given, that of the first node
        self.cluster: str | None = None  # the name; likewise
        self.nodes_tell_id = False  # becomes true when a node tells it; a node that tells none is then refused
        self.has_tls = False  # the certificate of a node shows its cluster, so it need not tell the id
        self.last_rejection: tuple[str, str] | None = None  # error code and message of the last rejection, until a node accepts
        self.may_record = True  # no other writer keeps the history of this name
        self.error: NodeError | None = None  # why the session has ended
        self.is_demo = False  # with DEMO_ROUNDS, its messages wait for those of the other demo clients
        self.waits_for_credentials = False
        self.refusal: ClientProtocolError | None = None  # set while it waits for credentials
        self._invoked = invoked  # the highest number that a node may have received
        self._silence_s = silence_s
        self._writer = writer
        self._follows_leader = follows_leader and writer is not None
        self._match_time = writer is not None
        self._needs_offsets = needs_offsets
        self._is_name_shared = False  # the session is renamed as soon as the outcome of all sent messages is known
        self._displaced: list[Message] = []  # another writer got their numbers; they are sent again after the renaming
        self._token: str | None = None
        self._obstacles = Obstacles()

    @property
    def is_ready(self) -> bool:
        """Whether a node has answered and is still connected."""
        link = self.failover.link
        return link is not None and link.is_ready

    @property
    def obstacle(self) -> Obstacle | None:
        """Why no node serves the session, if more is known than that none answers."""
        return None if self.is_ready else self._obstacles.choose_main(address for _, address in self.failover.nodes)

    def set_cluster(
        self, nodes: Sequence[tuple[NodeId, Address]], cluster: str | None, token: str | None, cluster_id: str | None = None
    ) -> None:
        """Set the nodes for all later connections, the session's own node first."""
        self.failover.set_nodes(nodes)
        self.cluster_id = cluster_id or self.cluster_id
        self.cluster = cluster or self.cluster
        self._token = token
        if self.refusal is not None:
            self.refusal = None
            self.failover.reconnect()

    # --- messages ---

    def add(self, messages: Iterable[Message]) -> None:
        """Queue messages. They get their numbers when they are sent."""
        self.pending.extend(messages)

    def withdraw(self, messages: Iterable[Message]) -> None:
        """Remove those of these messages that were never sent. Later messages are renumbered."""
        unwanted = set(messages)
        sent = max(0, self._invoked - self.acked_seq)
        kept = deque(islice(self.pending, sent))
        kept.extend(message for message in islice(self.pending, sent, None) if message not in unwanted)
        self.pending = kept
        self._displaced = [message for message in self._displaced if message not in unwanted]

    def outgoing(self, now: float) -> bytes:
        """Return the next requests for `failover.link`; empty if there are none."""
        link = self.failover.link
        if link is None or not link.is_ready:
            return b""
        if link.needs_demo_hello:
            link.needs_demo_hello = False
            return hello_request(self.name, demo=True)
        in_flight = link.sent_seq - self.acked_seq
        window = self._invoked - self.acked_seq if self._is_name_shared else self.window
        if in_flight >= len(self.pending) or in_flight >= window:
            return b""
        probe = self.failover.probe
        if probe is not None and probe.hello_reply is not None:
            return b""  # the probe takes over once nothing is in flight
        messages = list(islice(self.pending, in_flight, min(window, in_flight + _MAX_BATCH)))
        first = link.sent_seq + 1
        last = link.sent_seq + len(messages)
        history = self.history
        mono = int(now * 1e6)
        if history is not None and first <= self._invoked:
            history.resend(first, min(last, self._invoked), link.node, mono)
        pairs = []
        for seq, message in enumerate(messages, first):
            if seq > self._invoked:
                if history is not None:
                    history.invoke(seq, message.time, message.text, link.node, message.tried_at or mono)
                self._invoked = seq
            message.session = self.name
            message.seq = seq
            pairs.append((message.time, message.text))
        link.sent_seq = last
        if not in_flight:
            link.waiting_since = now
            link.deadline = now + self._silence_s
        if self._needs_offsets and link.hello_reply is not None and not link.hello_reply.has_offsets:
            return b"".join(append_requests(self.name, seq, [pair])[0] for seq, pair in enumerate(pairs, first))
        return b"".join(append_requests(self.name, first, pairs))

    def stop(self, error: NodeError) -> None:
        """Send nothing more. The first reason is kept in `error`."""
        self.error = self.error or error
        self.failover.stop()

    def record_unknown(self, now: float) -> int:
        """Record the messages whose outcome stays unknown because the session ends, and return their count."""
        sent = islice(self.pending, max(0, self._invoked - self.acked_seq))
        unknown = [seq for seq, message in enumerate(sent, self.acked_seq + 1) if not message.is_refused]
        if self.history is not None:
            for seq in unknown:
                self.history.unknown(seq, int(now * 1e6))
        return len(unknown)

    # --- connections ---

    def advance(self, now: float) -> None:
        """Drop the links whose nodes are silent, open the links that are due, and move to a better node."""
        if self.failover.is_settled(now):
            return
        for link in self.failover.links:
            if now >= link.deadline:
                self.drop(link, now)
        self.failover.open_due(now)
        self._use_best_link(now)
        if not self.is_ready:  # these would be sent now. Without a majority, this wait is the whole outage
            for message in islice(self.pending, self.window):
                message.tried_at = message.tried_at or int(now * 1e6)

    def connected(self, link: Link, now: float) -> bytes:
        """Note that the connection of a link is open, and return its first request."""
        self.has_connected = True
        self._obstacles.note_connection()
        link.deadline = now + self._silence_s
        link.acked_before_hello = self.acked_seq
        claims_name = self._writer is not None and not self._is_name_shared
        writer = str(self._writer) if claims_name else None
        options = {"match_time": self._match_time or None, "offsets": self._needs_offsets or None}
        return hello_request(self.name, self.cluster, self._token, cluster_id=self.cluster_id, writer=writer, **options)

    def drop(self, link: Link, now: float) -> None:
        """Drop a link because its connection has failed or its node cannot serve the session."""
        if link not in self.failover.links:
            return
        self.failover.drop(link, now)
        if link.is_ready:
            self.events.append(NodeDisconnected(link.node, is_silent=now >= link.deadline))

    def drop_unopened(self, link: Link, obstacle: Obstacle | None, now: float) -> None:
        """Drop a link whose connection could not be opened. Without `obstacle`, its node does not answer."""
        self._obstacles.note_failure(link.address, obstacle)
        self.drop(link, now)
        if obstacle is not None and obstacle.code == WRONG_AUTHORITY:
            self.last_rejection = (obstacle.code, obstacle.text)
            if not self.knows_last_seq:
                self._refuse_credentials(ClientProtocolError(obstacle.code, obstacle.text))

    def _note_rejection(self, link: Link, code: str, text: str) -> None:
        self.last_rejection = (code, text)
        self._obstacles.note_rejection(link.address, code, text)

    def _refuse_credentials(self, error: ClientProtocolError) -> None:
        if self.waits_for_credentials:
            self.refusal = error
            self.failover.stop()
        else:
            self.stop(error)

    # --- replies ---

    def receive(self, link: Link, reply: dict[str, Any], now: float) -> list[Message]:
        """Process a reply, and return the messages that it acknowledges."""
        if link not in self.failover.links:
            return []
        is_ok = reply.get("ok")
        seq = reply.get("seq")
        if is_ok is True and link.is_ready and type(seq) is int and reply.get("session") == self.name:
            return self._acknowledge(link, seq, reply, now)
        if is_ok is True and link.hello_reply is None and type(reply.get("last_seq")) is int:
            self._receive_hello(link, reply, now)
        elif is_ok is True and link.is_ready and "leader" in reply:
            self.failover.note_leader(self._read_leader(reply), now)
        elif link is self.failover.probe:
            self.drop(link, now)
        elif is_ok is False and self._writer is not None and reply.get("code") in ("conflict", "session_taken"):
            self._lose_number(link, str(reply["code"]), seq, now)
        elif is_ok is False and reply.get("retry") is False and "code" in reply:
            self._refuse(link, str(reply["code"]), str(reply.get("error")), seq, now)
        else:
            if "code" in reply:
                self._note_rejection(link, str(reply["code"]), str(reply.get("error")))
            self.drop(link, now)
        return []

    def _receive_hello(self, link: Link, reply: dict[str, Any], now: float) -> None:
        """Process the answer to `hello`. A node of the user's may send only `last_seq`."""
        cluster_id = reply.get("cluster_id")
        if type(cluster_id) is str:
            self.cluster_id = self.cluster_id or cluster_id
            if cluster_id != self.cluster_id:  # the request was sent before another node had told the id
                self.drop(link, now)
                return
            self.nodes_tell_id = True
            if type(reply.get("cluster")) is str:
                self.cluster = self.cluster or reply["cluster"]
        elif self.nodes_tell_id and not self.has_tls and not names_cluster(reply, self.cluster):
            self._note_rejection(link, "wrong_cluster", f"{link.address}: {UNIDENTIFIED_NODE}")
            self.drop(link, now)
            return
        if type(reply.get("node")) is int:
            link.node = reply["node"]
        # Only a built-in node is told, in a second `hello`, because a user's node may refuse a field that it does not know.
        link.needs_demo_hello = self.is_demo and "cluster" in reply
        hello_reply = HelloReply(reply["last_seq"], reply.get("in_use") is True, reply.get("offsets") is True)
        self.failover.note_hello(link, hello_reply, self._read_leader(reply), now)
        self._use_best_link(now)

    def _read_leader(self, reply: dict[str, Any]) -> NodeId | None:
        """Return the leader that a reply names, if this session follows the leader."""
        leader = reply.get("leader")
        return leader if self._follows_leader and type(leader) is int else None

    def _use_best_link(self, now: float) -> None:
        link = self.failover.choose_link(now)
        if link is not None and link.hello_reply is not None:
            self.start_sending(link, link.hello_reply)

    def start_sending(self, link: Link, reply: HelloReply) -> None:
        """Use a link whose node has answered `hello`: all pending messages are sent on it, oldest first."""
        missing = 0
        if not self.knows_last_seq:
            self.acked_seq = reply.last_seq
            self.knows_last_seq = True
        elif self._writer is not None and reply.last_seq < link.acked_before_hello:
            # The log was replaced: by `up --fresh`, or by a backup.
            missing = self.acked_seq - reply.last_seq
            self._restart_numbers(reply.last_seq)
        self._invoked = max(self._invoked, self.acked_seq)
        if reply.last_seq >= self.acked_seq or (self.last_rejection and self.last_rejection[0] != "gap"):
            self.last_rejection = None  # a new connection does not close a gap in the numbers
        self._obstacles.clear()
        if self._writer is not None and (reply.is_in_use or reply.last_seq > self._invoked):
            self._is_name_shared = True
        if self._is_name_shared and self._invoked == self.acked_seq:
            self.rename()
            return
        link.sent_seq = self.acked_seq
        link.resent_seq = self._invoked
        link.deadline = math.inf
        link.waiting_since = math.inf
        link.hello_reply = reply
        link.is_ready = True
        self.events.append(NodeConnected(link.node, missing))

    def _restart_numbers(self, last_seq: int) -> None:
        """Give all pending messages new numbers, after `last_seq`. None of them may be in the file."""
        self.acked_seq = last_seq
        self._invoked = last_seq
        for message in self.pending:
            message.seq = 0

    def _acknowledge(self, link: Link, seq: int, reply: dict[str, Any], now: float) -> list[Message]:
        """Mark all messages up to `seq` as written, and return them. The messages of a session are decided in order."""
        acked = []
        last = min(seq, link.sent_seq)
        index = reply.get("round")
        offsets = reply.get("offsets") or [reply.get("offset")]
        first_with_offset = seq + 1 - len(offsets)
        while self.acked_seq < last:
            message = self.pending[0]
            message.round = index
            if message.seq >= first_with_offset:
                message.offset = offsets[message.seq - first_with_offset]
            if self.history is not None:
                self.history.ok(message.seq, index, message.offset, int(now * 1e6))
            # No call between these lines: a KeyboardInterrupt must find either all of them done or none.
            message.node = link.node
            self.acked += 1
            self.acked_seq += 1
            acked.append(self.pending.popleft())
        self._note_answer(link, now)
        return acked

    def _note_answer(self, link: Link, now: float) -> None:
        link.waiting_since = now if link.sent_seq > self.acked_seq else math.inf
        link.deadline = link.waiting_since + self._silence_s
        self.failover.note_success()
        if self._is_name_shared and self._invoked == self.acked_seq:
            self.rename()

    def _refuse(self, link: Link, code: str, text: str, seq: int | None, now: float) -> None:
        """Process a final refusal. That of a message ends the session: its number stays unused, so no later one can follow."""
        if code in ("no_token", "wrong_token", "tls_required"):
            self._note_rejection(link, code, text)
            self.drop(link, now)
            self._refuse_credentials(ClientProtocolError(code, f"the node refused this client: {text}"))
            return
        for message in self.pending:
            if seq and message.seq == seq:
                message.is_refused = True
                if self.history is not None:
                    self.history.fail(seq, code, int(now * 1e6))
        subject = f"message {seq}" if seq else "this client"
        self.stop(ClientProtocolError(code, f"the node refused {subject}: {text}", seq=seq))

    # --- another writer under the same name ---

    def leave_name(self) -> None:
        """Continue under another name as soon as the outcome of all sent messages is known."""
        self._is_name_shared = True
        if self._invoked == self.acked_seq:
            self.rename()

    def rename(self) -> None:
        """Continue under a name of this writer's own. No message may have an unknown outcome."""
        assert self._writer is not None
        self._writer += 1  # another suffix each time, even if the name has to be cut
        suffix = f".{self._writer}"
        self.events.append(Renamed(self.name))
        self.failover.reconnect()
        self.name = self.name[: MAX_SESSION - len(suffix)] + suffix
        self.pending.extendleft(reversed(self._displaced))
        self._displaced = []
        self._restart_numbers(0)
        self.knows_last_seq = True
        self._is_name_shared = False

    def _lose_number(self, link: Link, code: str, seq: object, now: float) -> None:
        """Process the reply that another writer has the number `seq` (`conflict`), or the whole session (`session_taken`)."""
        self._is_name_shared = True
        first = self.acked_seq + 1
        # A node that refuses a message unseen cannot tell what has become of its earlier copies.
        is_certain = code == "conflict" or first > link.resent_seq
        if seq != first or first > link.sent_seq or not is_certain:
            self.drop(link, now)
            return
        last = first if code == "conflict" else link.sent_seq
        while self.acked_seq < last:
            message = self.pending[0]
            if self.history is not None:
                self.history.fail(message.seq, code, int(now * 1e6))
            # No call between these lines, as in `_acknowledge`.
            message.seq = 0
            self.acked_seq += 1
            self._displaced += [message]
            del self.pending[0]
        self._note_answer(link, now)
