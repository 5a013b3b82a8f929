"""The queue in which a node keeps its clients' messages until they are decided and in the file.

Messages are forwarded to the leader as they arrive, and again after each change of leader. Duplicates do no harm, because a
message is identified by its session and sequence number (invariant 35). A repeated number with a different text is refused as
a conflict (invariant 58).

This module takes messages in and times them out. `settlement` removes them once they are in the file, and `answers` collects
what the clients are told.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby, repeat
from operator import attrgetter
from typing import Any

from node_runtime.core.answers import Answer, AnswerQueue, Pending, Refused, new_pending
from node_runtime.core.log import Log
from node_runtime.core.rounds import are_consecutive
from node_runtime.protocol.blocks import TimedBlock, is_same_message
from node_runtime.protocol.budget import MESSAGE_OVERHEAD, PENDING_MESSAGES
from node_runtime.protocol.messages import Round, RoundMessage

_message_of = attrgetter("message")
_session_of = attrgetter("session")
_block_of = attrgetter("block")


class SessionQueue(list[Pending]):
    """The pending messages of one session, with consecutive sequence numbers."""

    __slots__ = ("first_seq", "progress_at", "retry_at")

    first_seq: int
    progress_at: int  # when its first message arrived, or when it was last answered or repeated
    retry_at: int  # when to forward it again if it makes no progress

    @property
    def session(self) -> str:
        """The name of the session."""
        return self[0].message.session

    @property
    def last_seq(self) -> int:
        """The highest pending sequence number."""
        return self.first_seq + len(self) - 1


@dataclass(slots=True)
class RoundCursor:
    """How far `settlement` has processed a round that reaches the file turn by turn."""

    round: Round
    queues: list[SessionQueue | None]  # for each session of the round; None if it has no queue on this node
    next_seqs: list[int]  # for each session of the round
    next_offset: int  # where the next message starts in the file
    next_message: int = 0  # its index in the round


@dataclass(slots=True)
class Incoming:
    """The messages that the driver has received and will submit in the next step. The driver keeps this up to date."""

    size: int = 0  # of their blocks


_NOTHING_INCOMING = Incoming()


class Intake:
    """The pending messages of this node's clients, in one queue per session."""

    def __init__(self, max_messages: int, log: Log, retry: int, timeout: int, max_bytes: int = PENDING_MESSAGES) -> None:
        """Hold up to `max_messages` and `max_bytes`. `retry` and `timeout` are in ticks; see `check_timeouts`."""
        self._max_messages = max_messages
        self.max_bytes = max_bytes
        self.retry_interval = retry
        self._timeout = timeout
        self.sessions = log.sessions

        self.queues: dict[str, SessionQueue] = {}
        self.outbox: list[RoundMessage] = []  # to be forwarded to the leader
        self.answers = AnswerQueue(log)
        self.cursor: RoundCursor | None = None

        self.count = 0  # messages in the queues
        self.bytes = 0  # the size of their blocks
        self.held = 0  # messages outside the queues, which wait for a read that tells whether they follow a gap
        self._held_bytes = 0

        self.due_at = 0  # when to call `check_timeouts`
        self.stalled_since = 0  # when the slowest queue last made progress, as of the last `check_timeouts`
        self.answered_at = 0  # when a message of this node last reached the file
        self.settled_at = 0  # when any round or turn last reached the file

    # --- backpressure ---

    def has_room(self, incoming: Incoming = _NOTHING_INCOMING, *, has_pending: bool = False) -> bool:
        """Return True if the node can take messages.

        The last quarter of the capacity is reserved for clients that have no messages here yet. Others pass `has_pending`.
        """
        count = self.count + self.held + self.answers.waiter_count
        size = self.bytes + self._held_bytes + incoming.size + MESSAGE_OVERHEAD * count
        if has_pending:
            return 4 * count < 3 * self._max_messages and 4 * size < 3 * self.max_bytes
        return count < self._max_messages and size < self.max_bytes

    def hold(self, messages: Sequence[RoundMessage]) -> None:
        """Count messages that wait outside the queues against the capacity."""
        self.held += len(messages)
        self._held_bytes += sum(map(len, map(_block_of, messages)))

    def release(self, messages: Sequence[RoundMessage]) -> None:
        """Undo `hold`."""
        self.held -= len(messages)
        self._held_bytes -= sum(map(len, map(_block_of, messages)))

    # --- adding and removing messages ---

    def submit(self, messages: Sequence[RoundMessage], client: Any, written: int, now: int) -> list[RoundMessage]:
        """Queue new messages, and look up those that are already in the file, which holds the rounds up to `written`.

        Return the messages that follow a gap in their session, as far as this node knows. They are not queued (invariant 36).
        """
        if len(messages) == 1:
            # Fast path: the next message of a session that has no other pending message.
            message = messages[0]
            _, _, session, seq, block = message
            queue = self.queues.get(session)
            if not queue and seq == self.sessions.last_seq(session) + 1:
                if queue is None:
                    queue = self.queues[session] = SessionQueue()
                queue.append(new_pending((message, client)))
                queue.first_seq = seq
                queue.progress_at = now
                queue.retry_at = now + self.retry_interval
                self.count += 1
                self.bytes += len(block)
                self.outbox.append(message)
                return []
        if len(messages) == 1 or is_run(messages):
            return self._submit_run(messages, client, written, now)
        after_gap: list[RoundMessage] = []
        for _, group in groupby(enumerate(messages), _run_key):
            run = [message for _, message in group]
            after_gap += self._submit_run(run, client, written, now)
        return after_gap

    def _submit_run(self, run: Sequence[RoundMessage], client: Any, written: int, now: int) -> list[RoundMessage]:
        """Do what `submit` does, for messages of one session with consecutive numbers."""
        session = run[0].session
        queue = self.queues.get(session)
        last_seq = queue.last_seq if queue else self.sessions.last_seq(session)
        if run[0].seq > last_seq + 1:
            return list(run)
        if run[0].seq <= last_seq:
            run = self._handle_repeats(run, queue, client, written, now)
        if run:
            if not queue:
                queue = self.queues.setdefault(session, SessionQueue())
                queue.first_seq = run[0].seq
                queue.progress_at = now
                queue.retry_at = now + self.retry_interval
            queue.extend(map(new_pending, zip(run, repeat(client), strict=False)))
            self.count += len(run)
            self.bytes += sum(map(len, map(_block_of, run)))
            self.outbox += run
        return []

    def _handle_repeats(
        self, run: Sequence[RoundMessage], queue: SessionQueue | None, client: Any, written: int, now: int
    ) -> Sequence[RoundMessage]:
        """Handle the messages of a run whose numbers are in the file or in the queue. Return the rest, which is to be queued.

        Either the client is retrying, or another client uses the same session.
        """
        in_file_count = self.sessions.last_seq_up_to(run[0].session, written) + 1 - run[0].seq
        if in_file_count > 0:
            self.answers.look_up([Pending(message, client) for message in run[:in_file_count]])
            run = run[in_file_count:]
        if not queue or not run:
            return run
        queue.progress_at = now
        if run[0].seq < queue.first_seq:
            # The client starts over, from before the pending messages.
            self._give_up(queue)
            return run
        queued_count = queue.last_seq + 1 - run[0].seq
        for position, message in enumerate(run[:queued_count]):
            pending = queue[message.seq - queue.first_seq]
            if is_same_message(message.block, pending.message.block):
                self.answers.add_waiter(pending, client)
            elif type(message.block) is TimedBlock:
                # After a conflict, this client sends the message in another session. That needs a decided number: a copy
                # that it sent to another node may still get this one.
                self.answers.ready += [Refused(client, later.session, later.seq, "busy") for later in run[position:]]
                return ()
            else:
                self.answers.ready.append(Refused(client, message.session, message.seq, "conflict"))
        return run[queued_count:]

    def refuse_gap(self, message: RoundMessage, client: Any) -> None:
        """Refuse a message that follows a gap, and tell the client which number is expected."""
        queue = self.queues.get(message.session)
        last_seq = queue.last_seq if queue else self.sessions.last_seq(message.session)
        self.answers.ready.append(Refused(client, message.session, message.seq, "gap", last_seq + 1))

    def dequeue(self, queue: SessionQueue, count: int) -> list[Pending]:
        """Remove and return the first `count` messages of a queue."""
        taken = queue[: max(0, count)]
        del queue[: len(taken)]
        queue.first_seq += len(taken)
        self.count -= len(taken)
        self.bytes -= sum(map(len, map(_block_of, map(_message_of, taken))))
        return taken

    def take_answers(self, now: int) -> list[Answer]:
        """Remove and return the answers that are ready."""
        return self.answers.take(now)

    # --- retries and timeouts ---

    def forward_again(self, now: int) -> None:
        """Put all pending messages into the outbox. Called when there is a new leader, or a new connection to it."""
        self.outbox = []
        for queue in self.queues.values():
            self.outbox += map(_message_of, queue)
            queue.retry_at = now + self.retry_interval

    def check_timeouts(self, now: int) -> int:
        """Retry messages that may have been lost, give up those that have timed out, and return how many were given up.

        Overload must not create more work (invariant 69). So retries back off, nothing is retried while the outbox still has
        messages, and a queue times out only if it makes no progress.
        """
        self.due_at = now + self.retry_interval
        count_before = self.count
        was_outbox_empty = not self.outbox
        self.queues = {session: queue for session, queue in self.queues.items() if queue}
        for queue in self.queues.values():
            is_in_log = queue.first_seq <= self.sessions.last_seq(queue.session)
            if now - self._last_progress(queue) >= self._timeout:
                self._give_up(queue)
            elif was_outbox_empty and not is_in_log and now >= queue.retry_at:
                self.outbox += map(_message_of, queue)
                queue.retry_at = now + max(self.retry_interval, now - queue.progress_at)
        progress_times = [self._last_progress(queue) for queue in self.queues.values() if queue]
        self.stalled_since = min(progress_times, default=now)
        return count_before - self.count

    def _last_progress(self, queue: SessionQueue) -> int:
        """Return when a queue last made progress, or the cluster made progress towards answering it."""
        last_in_log = self.sessions.last_seq(queue.session)
        if queue.first_seq <= last_in_log:
            # Its first message is in the log, so every round that reaches the file brings its answer closer.
            return max(queue.progress_at, self.settled_at)
        if queue.first_seq == last_in_log + 1:
            # The leader serves sessions round-robin (invariant 67), so answers to other sessions bring its turn closer.
            return max(queue.progress_at, self.answered_at)
        return queue.progress_at

    def _give_up(self, queue: SessionQueue) -> None:
        """Refuse all messages of a queue at once, so that none overtakes another. They may still be decided (invariant 37)."""
        taken = self.dequeue(queue, len(queue))
        self.answers.refuse(taken, "no_quorum")


def is_run(messages: Sequence[RoundMessage]) -> bool:
    """Return True if these are one or more messages of one session, with consecutive numbers."""
    if not messages:
        return False
    return are_consecutive(messages, messages[0].seq) and len(set(map(_session_of, messages))) == 1


def _run_key(item: tuple[int, RoundMessage]) -> tuple[str, int]:
    """Return a key that stays the same along a run, in which seq and the position in the list grow together."""
    position, message = item
    return message.session, message.seq - position
