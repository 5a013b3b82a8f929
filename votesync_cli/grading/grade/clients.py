"""The clients of a scenario. They record every reply as it came, and check the file after each acknowledgement.

votesync's own client (`node_runtime.client`) is not used, because it tolerates mistakes that the judge has to see.
"""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import closing
from enum import Enum, auto

from node_runtime.client.history import History, now_mono
from node_runtime.protocol.blocks import native_body
from node_runtime.protocol.client_lines import append_requests, hello_request
from node_runtime.protocol.config import Address
from node_runtime.protocol.text_lines import COMMITTED, SLEEP, split_reply, text_request
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.grading.grade.connection import TICK, NodeConnection
from votesync_cli.grading.grade.contract_rules import asks_for_retry, is_acknowledgement, last_seq_of
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.grading.grade.trial import Reply, TrialMessage, WrongLastSeq
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.jsonlines import parse_json_object

RETRY_DELAY = 0.02  # seconds before a client retries after an immediate failure
SLEEP_DELAY = 0.05  # seconds that it waits after `sleep`
USUAL_READ = 1024  # bytes that many nodes ask of recv()


class Attempt(Enum):
    """How sending a message to a node once has ended."""

    ACKNOWLEDGED = auto()
    REFUSED = auto()  # with any other answer
    UNANSWERED = auto()


class TrialClient(ABC):
    """A client with one session. The first of `nodes` is its home node."""

    def __init__(self, connections: Mapping[int, NodeConnection], history: History, reader: FileWatcher) -> None:
        self.messages: list[TrialMessage] = []
        self.nodes = list(connections)
        self.wrong_last_seqs: list[WrongLastSeq] = []
        self._connections = connections
        self._history = history
        self._reader = reader
        self._current = 0  # index of the node that answered last
        self._lock = threading.Lock()
        history.begin(1, None, exclusive=True)

    def new_message(self, stamp: int, text: str | None = None) -> TrialMessage:
        """Create the next message; its text is its number unless one is given."""
        seq = len(self.messages) + 1
        self.messages.append(TrialMessage(self._history.session, seq, stamp, str(seq) if text is None else text))
        return self.messages[-1]

    def reset_to_home_node(self) -> None:
        """Send to the home node first again."""
        self._current = 0

    @abstractmethod
    def connect(self, halt: threading.Event) -> bool:
        """Try briefly to connect to the home node. Return whether that worked."""

    @abstractmethod
    def deliver(self, message: TrialMessage, halt: threading.Event, only: int | None = None) -> bool:
        """Send a message until it is acknowledged, `halt` is set, or retrying is useless. Return whether it was acknowledged.

        With `only`, send it to that node and no other.
        """

    def deliver_through(self, node: int, message: TrialMessage, halt: threading.Event) -> bool:
        """Like `deliver`, but begin at this node, and leave it only if it says so. Two threads may do that at two nodes."""
        return self.deliver(message, halt, only=node)

    def close_ended_connections(self) -> None:
        """Close the connections to nodes that have died."""
        for connection in self._connections.values():
            connection.close_if_ended()

    def close_connections(self) -> None:
        """Close the connections. The next message opens a new one."""
        for connection in self._connections.values():
            connection.close()

    def close(self) -> None:
        """Close the connections and the history."""
        self.close_connections()
        for message in self.messages:
            if message.sent and message.answered is None:
                self._history.unknown(message.seq, now_mono())
        acked = sum(message.answered is not None for message in self.messages)
        self._history.done(acked, len(self.messages) - acked, 0, complete=acked == len(self.messages))
        self._history.close()

    def _record_sent(self, message: TrialMessage, node: int) -> None:
        with self._lock:
            mono = now_mono()
            if message.sent:
                self._history.resend(message.seq, message.seq, node, mono)
            else:
                self._history.invoke(message.seq, message.time, message.text, node, mono)
            self._history.flush_before_send()
            message.sent.append((mono, node))
            message.awaited_nodes.add(node)

    def _record_acknowledged(self, message: TrialMessage, node: int) -> None:
        mono = now_mono()
        self._reader.check_answer(message)
        with self._lock:
            self._history.ok(message.seq, None, None, mono)
            message.awaited_nodes.discard(node)
            if message.answered is None:
                message.answered = mono
                message.answerer = node

    @staticmethod
    def _record_reply(message: TrialMessage, node: int, reply: bytes, suffix: str = "") -> None:
        message.replies.append(Reply(now_mono(), node, escape_for_terminal(reply.decode(errors="backslashreplace")) + suffix))

    @staticmethod
    def _record_silence(message: TrialMessage, node: int, what: str) -> None:
        if not any((known.node, known.text) == (node, what) for known in message.silences):
            message.silences.append(Reply(now_mono(), node, what))

    def _record_connection_error(self, message: TrialMessage, node: int, connection: NodeConnection) -> None:
        self._record_silence(message, node, "closed the connection" if connection.is_open else "refused the connection")
        connection.close()


class JsonClient(TrialClient):
    """Speaks JSON Lines. It tries the next node if one tells it to retry, as a follower of Raft may.

    With `failover_after`, it also does so after an error, or that many seconds of silence.
    """

    def __init__(
        self, addresses: Mapping[int, Address], history: History, reader: FileWatcher, failover_after: float | None
    ) -> None:
        super().__init__({node: NodeConnection(address) for node, address in addresses.items()}, history, reader)
        self._addresses = addresses
        self._failover_after = failover_after

    def connect(self, halt: threading.Event) -> bool:
        connection = self._connections[self.nodes[0]]
        try:
            if not connection.is_open:
                connection.send(hello_request(self._history.session))
            reply = connection.read_reply(time.monotonic() + TICK, halt)
        except OSError:
            log_suppressed_error()
            connection.close()
            return False
        if reply is not None and last_seq_of(reply) is None:
            connection.close()  # the first message asks again, and reports the answer
        return reply is not None

    def deliver(self, message: TrialMessage, halt: threading.Event, only: int | None = None) -> bool:
        silence = self._failover_after if only is None else None
        while not halt.is_set() and not message.is_rejected:
            node = self.nodes[self._current] if only is None else only
            began = time.monotonic()
            attempt = self.try_node(node, message, halt, silence)
            if attempt is Attempt.ACKNOWLEDGED:
                return True
            if only is None and (silence is not None or attempt is Attempt.REFUSED):
                self._current = (self._current + 1) % len(self.nodes)
            if silence is not None and time.monotonic() - began > silence:
                silence *= 1.5  # back off, so that a slow node gets enough time eventually
            halt.wait(RETRY_DELAY)
        return False

    def deliver_through(self, node: int, message: TrialMessage, halt: threading.Event) -> bool:
        current = node
        while not halt.is_set() and not message.is_rejected:
            if current == node:
                attempt = self.try_node(node, message, halt)
            else:  # the other thread may be using this client's connection to that node
                with closing(NodeConnection(self._addresses[current])) as connection:
                    attempt = self.try_node(current, message, halt, connection=connection)
            if attempt is Attempt.ACKNOWLEDGED:
                return True
            if attempt is Attempt.REFUSED:
                current = self.nodes[(self.nodes.index(current) + 1) % len(self.nodes)]
            halt.wait(RETRY_DELAY)
        return False

    def offer_message(self, halt: threading.Event, seconds: float) -> None:
        """Send the message that still lacks an answer, or else a new one, to the home node once."""
        if not self.messages or self.messages[-1].answered is not None:
            self.new_message(time.time_ns() // 1000)
        self.try_node(self.nodes[0], self.messages[-1], halt, seconds)

    def try_node(
        self,
        node: int,
        message: TrialMessage,
        halt: threading.Event,
        silence: float | None = None,
        pause: threading.Event | None = None,
        *,
        connection: NodeConnection | None = None,
    ) -> Attempt:
        """Send a message to a node once, and wait for the answer, at most `silence` seconds if given.

        With `pause`, only the start of the line is sent, and the rest when that event is set.
        """
        connection = connection or self._connections[node]
        until = None if silence is None else time.monotonic() + silence
        attempt = None
        try:
            if not connection.is_open:
                attempt = self._greet(node, connection, message, until, halt)
            if attempt is None:
                self._record_sent(message, node)
                _send_message(connection, message, halt, pause)
                while (line := connection.read_reply(until, halt)) is not None:
                    if (attempt := self._judge_reply(message, node, line)) is not None:
                        return attempt
        except OSError:
            log_suppressed_error()
            self._record_connection_error(message, node, connection)
        if connection.unread:
            self._record_reply(message, node, connection.unread, " without a newline")
        connection.close()
        return attempt or Attempt.UNANSWERED

    def _greet(
        self, node: int, connection: NodeConnection, message: TrialMessage, until: float | None, halt: threading.Event
    ) -> Attempt | None:
        """Send `hello` and check `last_seq`. Return None if the node is ready for the message. Raises: OSError."""
        acknowledged = [earlier for earlier in self.messages if earlier.answered is not None]
        min_last_seq = 0
        if acknowledged and not self._reader.missing([acknowledged[-1]]):
            min_last_seq = acknowledged[-1].seq
        connection.send(hello_request(message.session))
        line = connection.read_reply(until, halt)
        if line is None:
            self._record_silence(message, node, "did not answer `hello`")
            return Attempt.UNANSWERED
        last_seq = last_seq_of(line)
        if last_seq is None:
            return self._record_refusal(message, node, line, " to `hello`")
        if last_seq < min_last_seq:
            self.wrong_last_seqs.append(WrongLastSeq(node, message.session, line, min_last_seq))
        return None

    def _judge_reply(self, message: TrialMessage, node: int, line: bytes) -> Attempt | None:
        """Return what a reply means for a message, or None if it is a late one to an earlier message."""
        reply = parse_json_object(line)
        if is_acknowledgement(reply, message.session, message.seq):
            self._record_acknowledged(message, node)
            return Attempt.ACKNOWLEDGED
        if any(is_acknowledgement(reply, message.session, earlier) for earlier in range(1, message.seq)):
            self._record_reply(message, node, line)
            return None
        return self._record_refusal(message, node, line)

    def _record_refusal(self, message: TrialMessage, node: int, line: bytes, suffix: str = "") -> Attempt:
        self._record_reply(message, node, line, suffix)
        if not asks_for_retry(line):
            message.is_rejected = True
        return Attempt.REFUSED


def _send_message(
    connection: NodeConnection, message: TrialMessage, halt: threading.Event, pause: threading.Event | None
) -> None:
    (request,) = append_requests(message.session, message.seq, [(message.time, message.text)])
    message.needs_several_reads |= pause is not None or len(request) > USUAL_READ
    if pause is not None:
        connection.send(request[:20])
        request = request[20:]
        while not pause.wait(TICK) and not halt.is_set():
            pass
    connection.send(request)


class TextClient(TrialClient):
    """Speaks the original assignment's text protocol, as its client does: with one node, over one connection.

    The protocol has no sequence numbers, so a message whose connection broke is abandoned instead of being sent again.
    """

    def __init__(self, node: int, address: Address, history: History, reader: FileWatcher) -> None:
        self._connection = NodeConnection(address, split_reply)
        self._awaited: TrialMessage | None = None  # was sent, and its reply has not been read
        super().__init__({node: self._connection}, history, reader)

    def connect(self, halt: threading.Event) -> bool:
        try:
            self._connection.connect()
        except OSError:
            log_suppressed_error()
            return False
        self._connection.close_if_ended(TICK)  # Docker accepts connections on a published port before the node does
        return self._connection.is_open

    def deliver(self, message: TrialMessage, halt: threading.Event, only: int | None = None) -> bool:
        (node,) = self.nodes
        while not halt.is_set() and not message.is_rejected and not message.is_abandoned:
            try:
                reply = self._exchange(node, message, halt)
            except OSError:
                log_suppressed_error()
                self._record_connection_error(message, node, self._connection)
                message.is_abandoned = self._awaited is message
                halt.wait(SLEEP_DELAY)
                continue
            if reply == COMMITTED:
                self._record_acknowledged(message, node)
                return True
            if reply is not None:
                self._record_reply(message, node, reply)
                message.is_rejected = reply != SLEEP
                halt.wait(SLEEP_DELAY)
        return False

    def _exchange(self, node: int, message: TrialMessage, halt: threading.Event) -> bytes | None:
        """Send a message, unless an earlier phase has, and wait for the reply. Raises: OSError."""
        if self._awaited is not message:
            self._connection.close_if_ended()
            self._connection.connect()
            self._record_sent(message, node)
            self._awaited = message
            self._connection.send(text_request(node, message.time, native_body(message.session, message.time, message.text)))
        elif not self._connection.is_open:
            raise ConnectionResetError("the node died between two phases")
        reply = self._connection.read_reply(None, halt)
        if reply is not None:
            self._awaited = None
        return reply
