"""The clients of a scenario. They trust nothing: they note each answer as it came, and look into the file when there is one.

votesync's own client (`node_runtime.client`) would hide from the judge what it forgives.
"""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Mapping

from node_runtime.client.history import History, now_mono
from node_runtime.protocol.client_lines import append_requests, hello_request
from node_runtime.protocol.config import Address
from votesync_cli.jsonlines import json_object
from votesync_cli.lab.grade.reader import FileReader
from votesync_cli.lab.grade.trial import TrialMessage
from votesync_cli.verify.findings import text_of

TICK = 0.05  # seconds between two looks at the clock while a client waits
RETRY_AFTER = 0.02  # seconds before it tries again what failed at once
LONGEST_REPLY = 200  # bytes of an answer that are kept
MOVE_AFTER = 1.5  # seconds until a client asks another node, if it may


class NodeConnection:
    """A connection to one node, opened when it is needed."""

    def __init__(self, address: Address) -> None:
        self._address = address
        self._socket: socket.socket | None = None
        self._rest = b""

    def send(self, data: bytes) -> None:
        """Send these bytes. Raises: OSError."""
        if self._socket is None:
            self._socket = socket.create_connection((self._address.host, self._address.port), timeout=2.0)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(2.0)
        self._socket.sendall(data)

    def line(self, until: float | None, halt: threading.Event) -> bytes | None:
        """The next line; None if none comes until a moment (of `time.monotonic`).

        Raises: OSError, also where the node closes the connection.
        """
        assert self._socket is not None
        self._socket.settimeout(TICK)
        while b"\n" not in self._rest:
            if halt.is_set() or (until is not None and time.monotonic() > until):
                return None
            with contextlib.suppress(TimeoutError):
                came = self._socket.recv(65536)
                if not came:
                    raise ConnectionResetError("the node closed the connection")
                self._rest += came
        line, _, self._rest = self._rest.partition(b"\n")
        return line

    @property
    def is_open(self) -> bool:
        """Whether it is connected, as far as this end knows."""
        return self._socket is not None

    def close(self) -> None:
        """End it; what still comes is not read."""
        if self._socket is not None:
            self._socket.close()
        self._socket, self._rest = None, b""


class TrialClient:
    """One session. Its own node is the first of `nodes`; if it `moves`, it asks others after `MOVE_AFTER` or an error."""

    def __init__(self, addresses: Mapping[int, Address], history: History, reader: FileReader, *, moves: bool) -> None:
        self.drafts: list[TrialMessage] = []
        self.nodes = list(addresses)
        self._links = {node: NodeConnection(address) for node, address in addresses.items()}
        self._history = history
        self._reader = reader
        self._moves = moves
        self._at = 0  # place of the node that answered last
        self._lock = threading.Lock()
        history.begin(1, None)

    def draft(self, stamp: int, text: str | None = None) -> TrialMessage:
        """The next message; its text is its number unless one is given."""
        seq = len(self.drafts) + 1
        self.drafts.append(TrialMessage(self._history.session, seq, stamp, str(seq) if text is None else text))
        return self.drafts[-1]

    def go_home(self) -> None:
        """Ask the own node first again."""
        self._at = 0

    def deliver(self, draft: TrialMessage, halt: threading.Event, only: int | None = None) -> bool:
        """Send a message until it is answered, `halt` is set, or there is no use in it; whether it was answered.

        `only`: by this node.
        """
        moves = self._moves and only is None
        while not halt.is_set() and not draft.is_over:
            node = self.nodes[self._at] if only is None else only
            if self.try_node(node, draft, halt, MOVE_AFTER if moves else None):
                return True
            self._at = (self._at + 1) % len(self.nodes) if moves else self._at
            halt.wait(RETRY_AFTER)
        return False

    def try_node(
        self,
        node: int,
        draft: TrialMessage,
        halt: threading.Event,
        silence: float | None = None,
        pause: threading.Event | None = None,
    ) -> bool:
        """Send a message to a node once; whether it was answered, within `silence` seconds if given.

        With `pause`, the second half of the line is sent when that is set.
        """
        link = self._links[node]
        until = None if silence is None else time.monotonic() + silence
        with contextlib.suppress(OSError):  # the node is gone, or has closed the connection: that is no answer
            if not link.is_open:
                link.send(hello_request(draft.session))
                if not self._is_welcome(draft, node, link.line(until, halt)):
                    link.close()
                    return False
            (request,) = append_requests(draft.session, draft.seq, [(draft.time, draft.text)])
            self._note_sent(draft, node)
            if pause is None:
                link.send(request)
            else:
                link.send(request[:20])
                while not pause.wait(TICK) and not halt.is_set():
                    pass
                link.send(request[20:])
            while (line := link.line(until, halt)) is not None:
                if (outcome := self._heard(draft, node, line)) is not None:
                    return outcome
        link.close()
        return False

    def close(self) -> None:
        """End the connections and the history."""
        for link in self._links.values():
            link.close()
        self._history.close()

    # --- what is noted ---

    def _note_sent(self, draft: TrialMessage, node: int) -> None:
        with self._lock:
            mono = now_mono()
            if draft.sent:
                self._history.resend(draft.seq, draft.seq, node, mono)
            else:
                self._history.invoke(draft.seq, draft.time, draft.text, node, mono)
            self._history.barrier()
            draft.sent.append((mono, node))

    def _is_welcome(self, draft: TrialMessage, node: int, line: bytes | None) -> bool:
        """Whether the node answered `hello`, as votesync's own clients expect it."""
        reply = json_object(line or b"")
        if reply.get("ok") is True and isinstance(reply.get("last_seq"), int):
            return True
        if line is not None:
            draft.replies.append((now_mono(), node, f"{_shown(line)} to `hello`"))
            draft.is_over = reply.get("retry") is not True
        return False

    def _heard(self, draft: TrialMessage, node: int, line: bytes) -> bool | None:
        """Judge a line: True for the acknowledgement, False for another answer, None if it is about another message."""
        mono, reply = now_mono(), json_object(line)
        if reply.get("ok") is True and reply.get("session") == draft.session and isinstance(seq := reply.get("seq"), int):
            if seq != draft.seq:
                return None
            self._reader.check_answer(draft)
            with self._lock:
                self._history.ok(seq, None, None, mono)
                if draft.answered is None:
                    draft.answered, draft.answerer = mono, node
            return True
        draft.replies.append((mono, node, _shown(line)))
        draft.is_over = reply.get("retry") is not True
        return False


def _shown(line: bytes) -> str:
    return text_of(line[:LONGEST_REPLY])
