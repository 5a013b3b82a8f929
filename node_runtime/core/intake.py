"""A node's queue: its clients' messages until they are decided and in the file, and the answers to them.

Messages are forwarded to the leader as they come, and again after each change of leader. Duplicates do no harm (rule 35): a
message is identified by its session and number, and compared with the log's copy, as the same number with other content is
another message (rule 58).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import accumulate, compress, groupby, repeat
from operator import attrgetter
from typing import Any, NamedTuple

from node_runtime.core.log import Log
from node_runtime.core.rounds import are_numbered
from node_runtime.core.search import Searches
from node_runtime.protocol.blocks import is_same
from node_runtime.protocol.budget import GATHERED, MESSAGE
from node_runtime.protocol.messages import MAX_SEQ, Message, Round, Row


class Accepted(NamedTuple):
    """Messages of one session are decided and in the file; their numbers are consecutive."""

    client: Any
    session: str
    rows: list[Row]
    again: bool = False  # they were there before this client sent them


class Refused(NamedTuple):
    """A message was not taken; `expected` is the number to go on with where there is a gap."""

    client: Any
    session: str
    seq: int
    code: str
    expected: int | None = None


class Standing(NamedTuple):
    """The last number of a session that is decided and in the file; None where no majority confirms it."""

    client: Any
    last: int | None


Answer = Accepted | Refused | Standing


class Pending(NamedTuple):
    """A waiting message, and where to send the answer."""

    message: Message
    client: Any


_pending: Callable[[Iterable[Any]], Pending] = partial(tuple.__new__, Pending)  # Pending._make, in C
_accepted: Callable[[Iterable[Any]], Accepted] = partial(tuple.__new__, Accepted)
_message_of, _client_of, _session_of, _block_of = map(attrgetter, ("message", "client", "session", "block"))


class SessionQueue(list[Pending]):
    """The waiting messages of one session, with consecutive numbers from `first` on.

    `since` is when it last made progress: when a message of it was answered, or the first one came. `again` is when it is
    forwarded once more without any.
    """

    __slots__ = ("again", "first", "since")

    first: int
    since: int
    again: int

    @property
    def session(self) -> str:
        """The session's name."""
        return self[0].message.session

    @property
    def last(self) -> int:
        """The highest waiting number."""
        return self.first + len(self) - 1


@dataclass(slots=True)
class _Cursor:
    """How far a round is settled, while its turns are written one after the other."""

    round: Round
    wanted: list[SessionQueue | None]
    seqs: list[int]  # the next number of each session
    offset: int
    number: int = 0

    def advance(self, last: int) -> dict[int, list[int]]:
        """Where the messages up to `last` stand in the file, for each session that is wanted."""
        round_, first = self.round, self.number
        offsets = list(accumulate(round_.lengths[first:last], initial=self.offset))
        self.number, self.offset = max(last, first), offsets.pop()
        places = round_.session_of[first:last]
        if offsets and places.count(places[0]) == len(places):  # mostly a turn has the messages of one session
            return {places[0]: offsets} if self.wanted[places[0]] is not None else {}
        is_wanted = map([queue is not None for queue in self.wanted].__getitem__, places)
        offsets_of: defaultdict[int, list[int]] = defaultdict(list)
        for place, offset in compress(zip(places, offsets, strict=True), is_wanted):
            offsets_of[place].append(offset)
        return offsets_of


class Intake:
    """The queue of a node, session by session."""

    def __init__(self, most: int, log: Log, retry: int, timeout: int, most_bytes: int = GATHERED) -> None:
        """At most `most` messages of `most_bytes` wait; `retry` and `timeout` are ticks (see `tend`)."""
        self._most = most
        self.most_bytes = most_bytes
        self._retry = retry
        self._timeout = timeout
        self.due = 0  # when to call `tend`
        self.stalled_since = 0  # when the slowest queue last made progress, as of the last `tend`
        self._sessions = log.sessions
        self.searches = Searches(log)
        self.queues: dict[str, SessionQueue] = {}
        self._cursor: _Cursor | None = None
        self._answered = 0  # when a message of this node was answered last
        self._settled = 0  # when a round was found to be in the file last
        self.answers: list[Answer] = []
        self.outbox: list[Message] = []  # to be forwarded to the leader
        self.count = 0
        self.bytes = 0  # of the blocks in the queue
        self.held = self._held_bytes = 0  # messages outside of the queue that wait for a current answer (`reads`)
        self.coming = 0  # bytes of messages that the driver has, and will submit with the next step
        self._also: dict[tuple[str, int], dict[Any, None]] = {}  # further clients that wait for the same message
        self._others = 0  # how many these are
        self._has_searched = False
        self._behind: list[Answer] = []  # those that would overtake the answer to an older message

    def _progress_of(self, queue: SessionQueue) -> int:
        """Return when a queue last made progress, in the sense of `tend`."""
        last = self._sessions.last(queue.session)
        if queue.first <= last:
            return max(queue.since, self._settled)
        if queue.first == last + 1:
            return max(queue.since, self._answered)
        return queue.since

    def has_room(self, *, more: bool = False) -> bool:
        """Whether the node takes messages. The last quarter is for clients that do not have `more` of them here already."""
        used = self.count + self.held + self._others
        size = self.bytes + self._held_bytes + self.coming + MESSAGE * used
        if more:
            return 4 * used < 3 * self._most and 4 * size < 3 * self.most_bytes
        return used < self._most and size < self.most_bytes

    def take_answers(self, now: int) -> list[Answer]:
        """The answers to send to clients after this step, in order."""
        if now >= self.searches.due:
            self._search(now)
        answers, self.answers = self.answers, []
        if self._has_searched:
            answers = self._in_order(answers)
            self._has_searched = bool(self.searches)
        return answers

    def hold(self, messages: Sequence[Message]) -> None:
        """These wait outside of the queue."""
        self.held += len(messages)
        self._held_bytes += sum(map(len, map(_block_of, messages)))

    def release(self, messages: Sequence[Message]) -> None:
        """They wait there no longer."""
        self.held -= len(messages)
        self._held_bytes -= sum(map(len, map(_block_of, messages)))

    def _search(self, now: int) -> None:
        """Look for old messages that clients repeat, for a limited time, and answer what is found."""
        for search in self.searches.go_on(now):
            if search.is_unreadable:
                rows = _nowhere(search.messages)
                codes = ["damaged"] * len(rows)
            else:
                rows = [search.rows[message.seq] for message in search.messages]
                codes = ["conflict" if message.seq in search.conflicts else "" for message in search.messages]
            self._answer([Pending(message, search.client) for message in search.messages], rows, codes, again=True)

    def _in_order(self, answers: list[Answer]) -> list[Answer]:
        """Keep back what would overtake the answer to an older message of the same client and session."""
        first: dict[tuple[Any, str], int] = {}
        for search in self.searches:
            key = search.client, search.session
            first[key] = min(first.get(key, search.first), search.first)
        later, self._behind = self._behind, []
        ready: list[Answer] = []
        for answer in sorted([*answers, *later], key=_first_of):
            if not isinstance(answer, Standing) and _first_of(answer) > first.get((answer.client, answer.session), MAX_SEQ):
                self._behind.append(answer)
            else:
                ready.append(answer)
        return ready

    # --- what comes in ---

    def submit(self, messages: Sequence[Message], client: Any, written: int, now: int) -> list[Message]:
        """Queue what is new, and answer what is in the file, which holds the rounds up to `written`.

        Returns the messages before which a number is missing, as far as this node knows (rule 36).
        """
        self.coming = 0  # all that came is submitted in one step
        if len(messages) == 1:  # the short way for the next message of a session that has no other one waiting
            _, _, session, seq, block = message = messages[0]
            queue = self.queues.get(session)
            if not queue and seq == self._sessions.last(session) + 1:
                if queue is None:
                    queue = self.queues[session] = SessionQueue()
                queue.append(_pending((message, client)))
                queue.first, queue.since, queue.again = seq, now, now + self._retry
                self.count += 1
                self.bytes += len(block)
                self.outbox.append(message)
                return []
        if len(messages) == 1 or is_run(messages):
            return self._submit_run(messages, client, written, now)
        runs = groupby(enumerate(messages), lambda item: (item[1].session, item[1].seq - item[0]))
        return [ahead for _, run in runs for ahead in self._submit_run([message for _, message in run], client, written, now)]

    def _submit_run(self, run: Sequence[Message], client: Any, written: int, now: int) -> list[Message]:
        session, first = run[0].session, run[0].seq
        queue = self.queues.get(session)
        expected = (queue.last if queue else self._sessions.last(session)) + 1
        if first > expected:
            return list(run)
        if first < expected:
            run = self._submit_again(run, queue, client, written, now)
        if run:
            if not queue:
                queue = self.queues.setdefault(session, SessionQueue())
                queue.first, queue.since, queue.again = run[0].seq, now, now + self._retry
            queue.extend(map(_pending, zip(run, repeat(client), strict=False)))
            self.count += len(run)
            self.bytes += sum(map(len, map(_block_of, run)))
            self.outbox += run
        return []

    def _submit_again(
        self, run: Sequence[Message], queue: SessionQueue | None, client: Any, written: int, now: int
    ) -> Sequence[Message]:
        """A client repeats messages, or somebody else uses its numbers; returns those that are to be queued."""
        old = self._sessions.last_in(run[0].session, written) + 1 - run[0].seq
        if old > 0:
            self._answer_old([Pending(message, client) for message in run[:old]])
            run = run[old:]
        if not queue or not run:
            return run
        queue.since = now
        if run[0].seq < queue.first:  # the client begins anew, with messages before those that wait
            self._give_up(queue)
            return run
        queued = queue.last + 1 - run[0].seq
        for message in run[:queued]:
            at = message.seq - queue.first
            if is_same(message.block, queue[at].message.block):
                self._wait_too(queue[at], client)
            else:
                self.answers.append(Refused(client, message.session, message.seq, "conflict"))
        return run[queued:]

    def _wait_too(self, pending: Pending, client: Any) -> None:
        """Another client has sent a message that waits here: both are answered."""
        if client is not pending.client:
            others = self._also.setdefault((pending.message.session, pending.message.seq), {})
            self._others += client not in others
            others[client] = None

    def refuse_gap(self, message: Message, client: Any) -> None:
        """Refuse a message before which a number is missing."""
        queue = self.queues.get(message.session)
        expected = (queue.last if queue else self._sessions.last(message.session)) + 1
        self.answers.append(Refused(client, message.session, message.seq, "gap", expected))

    # --- what has come to the file ---

    def settle(self, round_: Round, last: int, now: int) -> None:
        """The first `last` messages of a decided round are in the file: answer those who wait for them.

        A round may be settled turn by turn; each message is looked at once.
        """
        self._settled = now
        cursor = self._cursor
        if cursor is None or cursor.round.index != round_.index:
            wanted = list(map(self.queues.get, round_.sessions.names))
            if not any(wanted):
                return
            cursor = self._cursor = _Cursor(round_, wanted, list(round_.sessions.firsts), round_.offset)
        for place, offsets in cursor.advance(last).items():
            queue = cursor.wanted[place]
            if queue:
                if len(queue) > 1 or not self._settle_single(queue, cursor.seqs[place], round_, offsets[0]):
                    self._settle_session(queue, cursor.seqs[place], round_, offsets)
                queue.since = self._answered = now
                queue.again = now + self._retry
            cursor.seqs[place] += len(offsets)
        if last >= round_.count:
            self._cursor = None
            for session, first, count in compress(round_.sessions, map(self.queues.__contains__, round_.sessions.names)):
                queue = self.queues[session]
                if queue and queue.first < first + count:  # it came while the round was being written
                    self._answer_before(queue, first + count)
                if not queue:
                    del self.queues[session]

    def _settle_single(self, queue: SessionQueue, seq: int, round_: Round, offset: int) -> bool:
        """The short way for a queue of one message; False unless it is at this offset, and only its sender waits for it."""
        (_, _, session, wanted, block), client = queue[0]
        if wanted != seq or self._also or not round_.encoded.startswith(block, offset - round_.offset + round_.body):
            return False
        queue.pop()
        queue.first += 1
        self.count -= 1
        self.bytes -= len(block)
        self.answers.append(_accepted((client, session, [(seq, round_.index, offset)], False)))
        return True

    def settle_all(self) -> None:
        """The log was replaced by a checkpoint, all of which is in the file: answer those who wait for any of it."""
        self._cursor = None
        for session, queue in self.queues.items():
            self._answer_before(queue, self._sessions.last(session) + 1)

    def _settle_session(self, queue: SessionQueue, seq: int, round_: Round, offsets: list[int]) -> None:
        """The round's messages seq, seq + 1, … are in the file at these offsets."""
        if queue.first < seq:
            self._answer_before(queue, seq)
        skipped = queue.first - seq if queue else len(offsets)
        taken = self._take(queue, len(offsets) - skipped)
        if not taken:
            return
        offsets = offsets[skipped : skipped + len(taken)]
        rows = list(zip(range(seq + skipped, seq + skipped + len(taken)), repeat(round_.index), offsets, strict=False))
        blocks = [pending.message.block for pending in taken]
        joined, start = b"".join(blocks), offsets[0] - round_.offset + round_.body
        is_row = offsets[-1] + len(blocks[-1]) == offsets[0] + len(joined)
        if is_row and round_.encoded.startswith(joined, start):
            self._answer(taken, rows)
        else:
            decided = [_block_at(round_, offset) for offset in offsets]
            self._answer(taken, rows, ["" if is_same(*pair) else "conflict" for pair in zip(blocks, decided, strict=True)])

    def _answer_before(self, queue: SessionQueue, seq: int) -> None:
        """Whoever waits for a number below `seq` waits for one that was in the file already."""
        self._answer_old(self._take(queue, seq - queue.first))

    def _answer_old(self, repeated: Sequence[Pending]) -> None:
        """Answer messages whose numbers are in the file, each for what stands there, as soon as that is found."""
        for client, group in groupby(repeated, _client_of):
            messages = list(map(_message_of, group))
            self._has_searched = True
            if not self.searches.begin(messages, client):
                busy = ["busy"] * len(messages)
                self._answer([Pending(message, client) for message in messages], _nowhere(messages), busy)

    def _answer(
        self, pending: Sequence[Pending], rows: Sequence[Row], codes: Sequence[str] | None = None, *, again: bool = False
    ) -> None:
        """Accept messages of one session, or refuse those that have a code."""
        session, at = pending[0].message.session, 0
        if self._also and len(rows) > 1 and self._waits_for_both(session, pending):
            for at in range(len(rows)):  # one after the other, so that nobody hears of a later message first
                self._answer(pending[at : at + 1], rows[at : at + 1], codes and codes[at : at + 1], again=again)
            return
        for (client, code), group in groupby(zip(map(_client_of, pending), codes or repeat(""), strict=False)):
            start, at = at, at + len(list(group))
            self._tell(client, session, rows[start:at], code, again=again)
        if self._also:
            self._answer_others(session, rows, codes or [""] * len(rows), again=again)

    def _waits_for_both(self, session: str, pending: Sequence[Pending]) -> bool:
        """Whether a client that sent one of these messages also waits for one that another client had sent before."""
        owners = set(map(_client_of, pending))
        return any(not owners.isdisjoint(self._also.get((session, each.message.seq), ())) for each in pending)

    def _tell(self, client: Any, session: str, rows: Sequence[Row], code: str, *, again: bool) -> None:
        if code:
            self.answers += [Refused(client, session, seq, code) for seq, _, _ in rows]
        else:
            self.answers.append(_accepted((client, session, list(rows), again)))

    def _answer_others(self, session: str, rows: Sequence[Row], codes: Sequence[str], *, again: bool) -> None:
        """Whoever sent the same message gets the same answer."""
        for row, code in zip(rows, codes, strict=True):
            others = self._also.pop((session, row[0]), {})
            self._others -= len(others)
            for client in others:
                self._tell(client, session, [row], code, again=again)

    def _take(self, queue: SessionQueue, count: int) -> list[Pending]:
        """Remove and return the first messages of a queue."""
        taken = queue[: max(0, count)]
        del queue[: len(taken)]
        queue.first += len(taken)
        self.count -= len(taken)
        self.bytes -= sum(map(len, map(_block_of, map(_message_of, taken))))
        return taken

    # --- what waits too long ---

    def forward_again(self, now: int) -> None:
        """There is another leader, or another connection to it: everything that waits goes there."""
        self.outbox = [pending.message for queue in self.queues.values() for pending in queue]
        for queue in self.queues.values():
            queue.again = now + self._retry

    def tend(self, now: int) -> int:
        """Forward again what may have been lost, less and less often, and give up what makes no progress (rule 69).

        A message makes progress while its session does; or, if it is in the log, while rounds come to the file; or, if it is
        the next of its session, while other messages of this node are answered, for the leader takes sessions in turn (rule
        67). Returns the number of messages that were given up.
        """
        self.due = now + self._retry
        before, is_forwarded = self.count, not self.outbox
        self.queues = {session: queue for session, queue in self.queues.items() if queue}
        for queue in self.queues.values():
            last = self._sessions.last(queue.session)
            if now - self._progress_of(queue) >= self._timeout:
                self._give_up(queue)
            elif is_forwarded and queue.first > last and now >= queue.again:
                self.outbox += map(_message_of, queue)
                queue.again = now + max(self._retry, now - queue.since)
        self.stalled_since = min(map(self._progress_of, filter(None, self.queues.values())), default=now)
        return before - self.count

    def _give_up(self, queue: SessionQueue) -> None:
        """All messages of a session at once, so that none overtakes another. Their fate is unknown (rule 37)."""
        taken = self._take(queue, len(queue))
        self._answer(taken, _nowhere(map(_message_of, taken)), ["no_quorum"] * len(taken))


def is_run(messages: Sequence[Message]) -> bool:
    """Whether these are some messages of one session with consecutive numbers."""
    return bool(messages) and are_numbered(messages, messages[0].seq) and len(set(map(_session_of, messages))) == 1


def _nowhere(messages: Iterable[Message]) -> list[Row]:
    return [(message.seq, None, None) for message in messages]


def _first_of(answer: Answer) -> int:
    """The first number that it is about."""
    if isinstance(answer, Accepted):
        return answer.rows[0][0]
    return answer.seq if isinstance(answer, Refused) else 0


def _block_at(round_: Round, offset: int) -> bytes:
    """The two lines that stand at this place of the file."""
    start, encoded = offset - round_.offset + round_.body, round_.encoded
    return encoded[start : encoded.index(b"\n", encoded.index(b"\n", start) + 1) + 1]
