"""The session of a writer that numbers its messages itself, so that it can send them again after a crash. No I/O.

It handles one message at a time, and never changes its name. A message whose number is free is sent with `match_time`, so the
history learns exactly which attempt was written, and a `conflict` means that the number is decided. A message whose number is
taken is a *repeat*. Sending it cannot write anything, so it is not recorded, and the node compares only its text.
"""

from collections.abc import Iterable

from node_runtime.client.failover import HelloReply, Link
from node_runtime.client.session import HistoryRecorder, Message, NodeConnected, Session
from node_runtime.errors import ClientProtocolError


class NumberedSession(Session):
    """Sends each message under its `number`."""

    def __init__(self, name: str) -> None:
        super().__init__(name, None, needs_offsets=True)
        self._follows_leader = True
        self._match_time = True  # false while the connections are for repeats
        self.unanswered: dict[int, tuple[int, str]] = {}  # the times and texts that an earlier run's history leaves open
        self._last_seq = 0  # the highest number that is known to be taken

    @property
    def history(self) -> HistoryRecorder | None:
        return self._history if self._match_time else None

    @history.setter
    def history(self, history: HistoryRecorder | None) -> None:
        self._history = history

    def add(self, messages: Iterable[Message]) -> None:
        (message,) = messages
        self.pending.append(message)
        stamp, text = self.unanswered.get(message.number, (0, None))
        if text == message.text:  # continue that attempt, so that the history gets its answer
            message.time = stamp
            message.seq = message.number
        if message.number > self._last_seq + 1:
            self.failover.reconnect()  # another writer may have filled the gap
        elif self.is_ready:
            self._prepare(message)

    def connected(self, link: Link, now: float) -> bytes:
        request = super().connected(link, now)
        link.acked_before_hello = self._last_seq
        return request

    def start_sending(self, link: Link, reply: HelloReply) -> None:
        missing = max(0, link.acked_before_hello - reply.last_seq)  # the log was replaced
        self._last_seq = reply.last_seq if missing else max(self._last_seq, reply.last_seq)
        self.acked_seq = self._invoked = self._last_seq
        super().start_sending(link, reply)
        self.events[-1] = NodeConnected(link.node, missing)
        for message in self.pending:
            if missing:
                message.seq = 0
            self._prepare(message)

    def _prepare(self, message: Message) -> None:
        """Make the message the next one to be sent, on a connection of the kind that it needs."""
        is_unanswered = message.seq and not message.is_repeat
        message.is_repeat = message.number <= self._last_seq and not is_unanswered
        if message.number > self._last_seq + 1:
            message.is_refused = True
            self.stop(
                ClientProtocolError("gap", f"the next number of {self.name} is {self._last_seq + 1}, not {message.number}")
            )
        elif message.is_repeat == self._match_time:
            self._match_time = not message.is_repeat
            self.failover.reconnect()
        elif self.failover.link is not None:
            self.acked_seq = self.failover.link.sent_seq = message.number - 1
            self._invoked = message.seq or self.acked_seq

    def _note_answer(self, link: Link, now: float) -> None:
        self._last_seq = max(self._last_seq, self.acked_seq)
        super()._note_answer(link, now)

    def _refuse(self, link: Link, code: str, text: str, seq: int | None, now: float) -> None:
        if code != "conflict" or not self.pending:
            super()._refuse(link, code, text, seq, now)
        elif self.pending[0].is_repeat:
            super()._refuse(link, code, f"the file has another text under this number of {self.name}", seq, now)
        else:  # another attempt has got the number, perhaps with the same text
            if self.history is not None:
                self.history.fail(self.pending[0].seq, code, int(now * 1e6))
            self.pending[0].seq = 0
            self._invoked = self.acked_seq
            self.failover.reconnect()

    def leave_name(self) -> None:
        """Keep the name, but leave its history to the other writer."""
        self.may_record = False
