"""Rounds: how the leader collects and sorts messages, how a follower checks a round, and how a round is divided into turns.

A round is one entry of the Raft log. Its messages are sorted by (time, node, session, seq). Sorting never reorders the
messages of a session: a message that would sort before its predecessor waits for the next round.

These functions see every message, so they use `map` and `itertools`, which loop in C, instead of `for`.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import accumulate, compress, groupby, islice
from operator import attrgetter, le
from typing import Any

from node_runtime.core.sessions import SessionTable
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.budget import PENDING_MESSAGES
from node_runtime.protocol.messages import MAX_MESSAGE, NodeId, Policy, Round, RoundMessage, Turn, VoteResult, new_turn
from node_runtime.protocol.round_codec import encode_round

MAX_ROUND_BYTES = 1024 * 1024
MAX_PENDING_BYTES = 2 * PENDING_MESSAGES
MAX_BLOCK = MAX_MESSAGE + 256  # the longest text, plus the rest of its two lines in the file

_node_of = attrgetter("node")
_session_of = attrgetter("session")
_seq_of = attrgetter("seq")
_block_of = attrgetter("block")


class PendingMessages:
    """The messages that the leader has received from all nodes and not yet proposed, in one queue per session."""

    def __init__(self) -> None:
        self._queues: dict[str, list[RoundMessage]] = {}
        self.count_by_node: defaultdict[NodeId, int] = defaultdict(int)  # the number of pending messages of each node
        self.count = 0
        self.bytes = 0

    def add(self, messages: Iterable[RoundMessage], sessions: SessionTable) -> int:
        """Add the messages that continue their session, and return how many were added.

        Duplicates are dropped. So are messages after a gap, because sequence numbers have no gaps (invariant 36); their node
        forwards them again. Nothing is added while the byte limit is exceeded, so that a faulty peer cannot fill the memory.
        """
        if self.bytes > MAX_PENDING_BYTES:
            return 0
        count_before = self.count
        for session, group in groupby(messages, _session_of):
            run = list(group)
            queue = self._queues.get(session)
            last_seq = queue[-1].seq if queue else sessions.last_seq(session)
            if queue is None and len(run) == 1 and run[0].seq == last_seq + 1:
                # Fast path: this is the only pending message of its session.
                self._queues[session] = run
                self.count_by_node[run[0].node] += 1
                self.count += 1
                self.bytes += len(run[0].block)
                continue
            if not are_consecutive(run, last_seq + 1):
                run = _select_consecutive(run, last_seq + 1)
            if not run:
                continue
            self._queues.setdefault(session, []).extend(run)
            nodes = list(map(_node_of, run))
            for node in set(nodes):
                self.count_by_node[node] += nodes.count(node)
            self.count += len(run)
            self.bytes += sum(map(len, map(_block_of, run)))
        return self.count - count_before

    def take(self, limit: int) -> list[RoundMessage]:
        """Remove and return the sorted messages of the next round: at most `limit` messages and `MAX_ROUND_BYTES`."""
        has_one_per_session = len(self._queues) == self.count
        if has_one_per_session and self.count <= limit and self.bytes <= MAX_ROUND_BYTES - MAX_BLOCK:
            # Fast path: all messages fit, and no session's order can change.
            messages = list(map(list.pop, self._queues.values()))
            self._queues.clear()
            self.count_by_node.update(dict.fromkeys(self.count_by_node, 0))
            self.count = self.bytes = 0
        else:
            messages = self._take_shares(limit)
        messages.sort()
        return messages

    def _take_shares(self, limit: int) -> list[RoundMessage]:
        """Remove and return at most `limit` messages and `MAX_ROUND_BYTES`.

        Sessions are served round-robin, so that none starves (invariant 67). In a first pass each gets an equal share; a second
        pass hands out what is left. A session that was served moves to the end, so those that did not fit come first next time.
        """
        messages: list[RoundMessage] = []
        last_taken: dict[str, RoundMessage] = {}  # by session
        free_bytes = MAX_ROUND_BYTES
        for is_first_pass in (True, False):
            sessions = list(self._queues)
            for position, session in enumerate(sessions):
                if len(messages) == limit or free_bytes < MAX_BLOCK:
                    break
                shares = len(sessions) - position if is_first_pass else 1
                max_count = max(1, (limit - len(messages)) // shares)
                run = self._take_from_session(session, last_taken.get(session), max_count, free_bytes // shares)
                if run:
                    last_taken[session] = run[-1]
                    messages += run
                    free_bytes -= sum(map(len, map(_block_of, run)))
        nodes = list(map(_node_of, messages))
        for node in set(nodes):
            self.count_by_node[node] -= nodes.count(node)
        self.count -= len(messages)
        self.bytes -= MAX_ROUND_BYTES - free_bytes
        return messages

    def _take_from_session(
        self, session: str, previous: RoundMessage | None, max_count: int, max_bytes: int
    ) -> list[RoundMessage]:
        """Remove and return the next messages of a session: at most `max_count` messages and `max_bytes`.

        The first message is taken even if it alone exceeds `max_bytes`. `previous` is the session's last message in the round
        so far. The result ends before the first message that would sort before its predecessor.
        """
        queue = self._queues.pop(session)
        run = queue[:max_count]

        # A client's clock may step back. Sorting would then reorder its messages, so the rest waits for the next round.
        if previous is not None and run[0] < previous:
            run = []
        elif not _is_ascending(run):
            in_order = 1
            while run[in_order - 1] <= run[in_order]:
                in_order += 1
            del run[in_order:]

        total_bytes = list(accumulate(map(len, map(_block_of, run))))  # of the first message, the first two, and so on
        if total_bytes and total_bytes[-1] > max_bytes:
            fitting = bisect_right(total_bytes, max_bytes)
            del run[max(1, fitting) :]

        del queue[: len(run)]
        if queue:
            # Inserting it again moves the session to the end of the round-robin order.
            self._queues[session] = queue
        return run


def split_by_writer(messages: list[RoundMessage], writer_turns: int) -> list[list[RoundMessage]]:
    """Divide sorted messages into rounds, and return the messages of each.

    They stay one round unless the writers would have more than `writer_turns` turns each, on average. In that case each writer
    gets a round of its own, and so a single turn. All messages of a session go into the same round, even if they came through
    several nodes. That way the rounds can be proposed in any order without a gap in a session (invariant 36).
    """
    writer_of_turn = [node for node, _ in groupby(map(_node_of, messages))]
    writer_count = len(set(writer_of_turn))
    if len(writer_of_turn) <= writer_turns * writer_count:
        return [messages]

    # A session belongs to the node of its first message. In a dict the last value wins, so fill it backwards.
    sessions = list(map(_session_of, messages))
    writer_of_session = dict(zip(reversed(sessions), map(_node_of, reversed(messages)), strict=True))
    writer_of_message = list(map(writer_of_session.__getitem__, sessions))

    rounds: list[list[RoundMessage]] = []
    for writer in dict.fromkeys(writer_of_message):  # each writer once, in order of appearance
        is_from_writer = map(writer.__eq__, writer_of_message)
        rounds.append(list(compress(messages, is_from_writer)))
    return rounds


def are_consecutive(messages: Sequence[RoundMessage], first: int) -> bool:
    """Return True if the messages have the sequence numbers `first`, `first + 1`, and so on."""
    return list(map(_seq_of, messages)) == list(range(first, first + len(messages)))


def _select_consecutive(run: list[RoundMessage], seq: int) -> list[RoundMessage]:
    """Return the messages with the sequence numbers `seq`, `seq + 1`, and so on, skipping all others."""
    taken: list[RoundMessage] = []
    for message in run:
        if message.seq == seq + len(taken):
            taken.append(message)
    return taken


def build_round(last: Round, term: int, policy: Policy, messages: list[RoundMessage]) -> Round:
    """Build the round that follows `last`. Without messages it is the no-op with which a leader starts its term."""
    return encode_round(last.index + 1, term, last.digest, policy, last.end, messages)


def check_round(round_: Round, last: Round, sessions: SessionTable) -> VoteResult:
    """Check that a round is a valid successor of `last`. Return `VoteResult.YES`, or the reason to reject it."""
    if round_.index != last.index + 1:
        return VoteResult.GAP
    if round_.parent != last.digest or round_.term < last.term:
        return VoteResult.PARENT
    if round_.offset != last.end:
        return VoteResult.OFFSET
    if not is_sorted(round_):
        return VoteResult.UNSORTED
    if not sessions.continues(round_):
        return VoteResult.SESSION
    return VoteResult.YES


def is_sorted(round_: Round) -> bool:
    """Return True if the messages ascend by (time, node, session, seq), the total order of a round (invariant 50)."""
    times = round_.times
    if not _is_ascending(times):
        return False
    if len(set(times)) == len(times):
        return True
    # Some times are equal. There is no need to compare seq: the encoding can only express ascending numbers.
    sessions = map(round_.sessions.names.__getitem__, round_.session_indexes)
    return _is_ascending(list(zip(times, round_.nodes, sessions, strict=True)))


def _is_ascending(keys: Sequence[Any]) -> bool:
    """Return True if no key is less than the one before it."""
    return all(map(le, keys, islice(keys, 1, None), strict=False))


def turns_of(round_: Round) -> tuple[Turn, ...]:
    """Return the turns of a round. They depend on the round alone, so every node computes the same ones.

    With `Policy.TURNS`, a turn is a run of adjacent messages of one node. With `Policy.WINNER`, the node with the earliest
    message writes the whole round. The last turn includes the separator.
    """
    if not round_.size:
        return ()
    if round_.policy is Policy.WINNER:
        return (Turn(0, round_.nodes[0], 0, round_.count, round_.offset, round_.end),)
    offsets = list(accumulate(round_.lengths, initial=round_.offset))  # where each message starts in the file
    offsets[-1] = round_.end
    turns: list[Turn] = []
    first = 0
    for number, (writer, run) in enumerate(groupby(round_.nodes)):
        stop = first + len(list(run))
        turns.append(new_turn((number, writer, first, stop, offsets[first], offsets[stop])))
        first = stop
    return tuple(turns)


def turn_bytes(round_: Round, start: int, end: int) -> bytes:
    """Return the bytes of a round between the file offsets `start` and `end`, which must be boundaries of turns."""
    shift = round_.blocks_start - round_.offset  # from an offset in the file to a position in `encoded`
    blocks = memoryview(round_.encoded)[start + shift : end + shift]  # a view, so that the join is the only copy
    return b"".join((blocks, SEPARATOR if end == round_.end else b""))


def summarize_round(round_: Round) -> dict[str, list[int]]:
    """Return {node: [number of messages, earliest time]}, for the vote log."""
    # Times ascend, and in a dict the last value wins, so fill it backwards.
    earliest = dict(zip(reversed(round_.nodes), reversed(round_.times), strict=True))
    return {str(node): [round_.nodes.count(node), earliest[node]] for node in sorted(earliest)}
