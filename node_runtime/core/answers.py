"""The answers that a node gives its clients, and the queue that collects them during a step."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import groupby, repeat
from operator import attrgetter
from typing import Any, NamedTuple

from node_runtime.core.log import Log
from node_runtime.core.search import Searches
from node_runtime.protocol.messages import MAX_SEQ, MessagePosition, RoundMessage


class Accepted(NamedTuple):
    """Messages of one session, with consecutive numbers, are decided and in the file."""

    client: Any
    session: str
    rows: list[MessagePosition]
    is_duplicate: bool = False  # they were already in the file when this client sent them


class Refused(NamedTuple):
    """A message was not accepted. With the code "gap", `expected` is the number to continue with."""

    client: Any
    session: str
    seq: int
    code: str
    expected: int | None = None


class ReadResult(NamedTuple):
    """The result of a read: a session's last number that is decided and in the file, or the end offset of the log.

    `last` is None if no majority confirmed the read.
    """

    client: Any
    last: int | None


Answer = Accepted | Refused | ReadResult


class Pending(NamedTuple):
    """A message that waits for its answer, and the client that gets the answer."""

    message: RoundMessage
    client: Any


# Faster than calling the classes, because no Python code runs. They take one tuple of all fields.
new_pending: Callable[[Iterable[Any]], Pending] = partial(tuple.__new__, Pending)
new_accepted: Callable[[Iterable[Any]], Accepted] = partial(tuple.__new__, Accepted)

_message_of = attrgetter("message")
_client_of = attrgetter("client")


class AnswerQueue:
    """Collects the answers of a step, and handles messages that were sent more than once.

    If several clients sent a message that is still pending, all of them get its answer. A message that is already in the file
    is looked up in the log first. That may take several steps, during which the client's later answers are held back.
    """

    def __init__(self, log: Log) -> None:
        self.ready: list[Answer] = []
        self.searches = Searches(log)
        # Further clients that sent a pending message, by (session, seq). The inner dict is an ordered set.
        self.waiters: dict[tuple[str, int], dict[Any, None]] = {}
        self.waiter_count = 0
        self._needs_ordering = False  # a search is running, or was at the last `take`
        self._held_back: list[Answer] = []

    def take(self, now: int) -> list[Answer]:
        """Remove and return the answers to send after this step, in order."""
        if now >= self.searches.due_at:
            self._run_searches(now)
        answers = self.ready
        self.ready = []
        if self._needs_ordering:
            answers = self._hold_back_early_answers(answers)
            self._needs_ordering = bool(self.searches)
        return answers

    def add_waiter(self, pending: Pending, client: Any) -> None:
        """Record that `client` has also sent a pending message, so that it gets the answer too."""
        if client is pending.client:
            return
        waiters = self.waiters.setdefault((pending.message.session, pending.message.seq), {})
        if client not in waiters:
            self.waiter_count += 1
            waiters[client] = None

    def answer(
        self,
        pending: Sequence[Pending],
        rows: Sequence[MessagePosition],
        codes: Sequence[str] | None = None,
        *,
        is_duplicate: bool = False,
    ) -> None:
        """Answer messages of one session: refuse those with an error code in `codes`, and accept the others."""
        session = pending[0].message.session
        if self.waiters and len(rows) > 1 and self._is_sender_also_waiter(session, pending):
            # Answer one message at a time, so that no client hears of a later message first.
            for index in range(len(rows)):
                single = slice(index, index + 1)
                self.answer(pending[single], rows[single], codes[single] if codes else None, is_duplicate=is_duplicate)
            return
        start = 0
        clients_and_codes = zip(map(_client_of, pending), codes or repeat(""), strict=False)
        for (client, code), group in groupby(clients_and_codes):
            stop = start + len(list(group))
            self._append(client, session, rows[start:stop], code, is_duplicate=is_duplicate)
            start = stop
        if self.waiters:
            self._answer_waiters(session, rows, codes or [""] * len(rows), is_duplicate=is_duplicate)

    def refuse(self, pending: Sequence[Pending], code: str, *, is_duplicate: bool = False) -> None:
        """Refuse messages of one session, all with the same error code."""
        rows: list[MessagePosition] = [(message.seq, None, None) for message, _ in pending]
        self.answer(pending, rows, [code] * len(rows), is_duplicate=is_duplicate)

    def look_up(self, pending: Sequence[Pending]) -> None:
        """Start searching the log for messages whose numbers are already in the file. Each is answered once it is found."""
        for client, group in groupby(pending, _client_of):
            repeated = list(group)
            self._needs_ordering = True
            if not self.searches.begin(list(map(_message_of, repeated)), client):
                self.refuse(repeated, "busy")

    def _run_searches(self, now: int) -> None:
        """Continue the searches for a limited time, and answer those that have finished."""
        for search in self.searches.run(now):
            pending = [Pending(message, search.client) for message in search.messages]
            if search.is_unreadable:
                self.refuse(pending, "damaged", is_duplicate=True)
                continue
            rows = [search.rows[message.seq] for message in search.messages]
            codes = ["conflict" if message.seq in search.conflicts else "" for message in search.messages]
            self.answer(pending, rows, codes, is_duplicate=True)

    def _hold_back_early_answers(self, answers: list[Answer]) -> list[Answer]:
        """Return the answers that can be sent now. Keep those that would overtake a search of the same client and session."""
        lowest_searched: dict[tuple[Any, str], int] = {}
        for search in self.searches:
            key = (search.client, search.session)
            lowest_searched[key] = min(lowest_searched.get(key, search.first), search.first)
        candidates = sorted([*answers, *self._held_back], key=_first_seq)
        self._held_back = []
        sendable: list[Answer] = []
        for answer in candidates:
            if isinstance(answer, ReadResult):
                sendable.append(answer)
            elif _first_seq(answer) > lowest_searched.get((answer.client, answer.session), MAX_SEQ):
                self._held_back.append(answer)
            else:
                sendable.append(answer)
        return sendable

    def _is_sender_also_waiter(self, session: str, pending: Sequence[Pending]) -> bool:
        """Return True if a client was the first to send one of these messages, and a later sender of another one."""
        senders = set(map(_client_of, pending))
        for message, _ in pending:
            waiters = self.waiters.get((session, message.seq), ())
            if not senders.isdisjoint(waiters):
                return True
        return False

    def _answer_waiters(
        self, session: str, rows: Sequence[MessagePosition], codes: Sequence[str], *, is_duplicate: bool
    ) -> None:
        """Give the same answers to the other clients that sent these messages."""
        for row, code in zip(rows, codes, strict=True):
            seq = row[0]
            waiters = self.waiters.pop((session, seq), {})
            self.waiter_count -= len(waiters)
            for client in waiters:
                self._append(client, session, [row], code, is_duplicate=is_duplicate)

    def _append(self, client: Any, session: str, rows: Sequence[MessagePosition], code: str, *, is_duplicate: bool) -> None:
        if code:
            self.ready += [Refused(client, session, seq, code) for seq, _, _ in rows]
        else:
            self.ready.append(new_accepted((client, session, list(rows), is_duplicate)))


def _first_seq(answer: Answer) -> int:
    """Return the first sequence number that an answer is about, or 0 for the result of a read."""
    if isinstance(answer, Accepted):
        return answer.rows[0][0]
    if isinstance(answer, Refused):
        return answer.seq
    return 0
