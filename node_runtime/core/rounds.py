"""Rounds: how they are gathered, sorted and checked, and which nodes write them.

A round is sorted by (time, node, session, seq). Sorting never breaks a session: a message that would stand before
its session's previous one waits for the next round.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import accumulate, compress, groupby, islice
from operator import attrgetter, le
from typing import Any

from node_runtime.core.sessions import SessionTable
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.budget import GATHERED
from node_runtime.protocol.messages import MAX_MESSAGE, Message, No, NodeId, Policy, Round, Turn, new_turn
from node_runtime.protocol.round_codec import encode_round

MAX_ROUND_BYTES = 1024 * 1024
MOST_GATHERED = 2 * GATHERED
MAX_BLOCK = MAX_MESSAGE + 256

_node_of, _session_of, _seq_of, _block_of = map(attrgetter, ("node", "session", "seq", "block"))


class Gathering:
    """The leader's pool: messages of all nodes that are not yet in a round, each session in its order."""

    def __init__(self) -> None:
        self._queues: dict[str, list[Message]] = {}
        self.nodes: defaultdict[NodeId, int] = defaultdict(int)  # how many messages of each
        self.count = 0
        self.bytes = 0

    def offer(self, messages: Iterable[Message], sessions: SessionTable) -> int:
        """Take what continues its session; drop doubles and what comes after a gap (it is sent again, rule 36).

        Returns how many were taken: none while there are too many, which only nodes of older versions send.
        """
        if self.bytes > MOST_GATHERED:
            return 0
        before = self.count
        for session, group in groupby(messages, _session_of):
            run, queue = list(group), self._queues.get(session)
            last = queue[-1].seq if queue else sessions.last(session)
            if queue is None and len(run) == 1 and run[0].seq == last + 1:  # the short way for a session's only message
                self._queues[session] = run
                self.nodes[run[0].node] += 1
                self.count += 1
                self.bytes += len(run[0].block)
                continue
            if not are_numbered(run, last + 1):
                run = _continuing(run, last + 1)
            if not run:
                continue
            self._queues.setdefault(session, []).extend(run)
            nodes = list(map(_node_of, run))
            for node in set(nodes):
                self.nodes[node] += nodes.count(node)
            self.count += len(run)
            self.bytes += sum(map(len, map(_block_of, run)))
        return self.count - before

    def take(self, most: int) -> list[Message]:
        """Remove and return the sorted messages of the next round, at most `most` and `MAX_ROUND_BYTES`.

        Sessions take turns (rule 67): each gets an equal share, and then what others left over. Whoever had a turn goes to the
        end of the line, so those that this round has no room for come first in the next one.
        """
        if len(self._queues) == self.count <= most and self.bytes <= MAX_ROUND_BYTES - MAX_BLOCK:
            return self._take_all()
        messages: list[Message] = []
        newest: dict[str, Message] = {}
        room = MAX_ROUND_BYTES
        for is_shared in (True, False):
            line = list(self._queues)
            for place, session in enumerate(line):
                if len(messages) == most or room < MAX_BLOCK:
                    break
                parts = len(line) - place if is_shared else 1
                run = self._pull(session, newest.get(session), max(1, (most - len(messages)) // parts), room // parts)
                if run:
                    newest[session] = run[-1]
                    messages += run
                    room -= sum(map(len, map(_block_of, run)))
        nodes = list(map(_node_of, messages))
        for node in set(nodes):
            self.nodes[node] -= nodes.count(node)
        self.count -= len(messages)
        self.bytes -= MAX_ROUND_BYTES - room
        messages.sort()
        return messages

    def _take_all(self) -> list[Message]:
        """Each session has one message, and all fit into a round: there is nothing to share out."""
        messages = sorted(map(list.pop, self._queues.values()))
        self._queues.clear()
        self.nodes.update(dict.fromkeys(self.nodes, 0))
        self.count = self.bytes = 0
        return messages

    def _pull(self, session: str, after: Message | None, most: int, size: int) -> list[Message]:
        """Take the next messages of a session, `most` of them and `size` bytes, or one that is longer.

        Sorting must leave them in their order, behind the one that the round has already.
        """
        queue = self._queues.pop(session)
        run = queue[:most]
        keys = run if after is None else [after, *run]
        if not _ascends(keys):
            run = run[: next(at for at in range(1, len(keys)) if keys[at] < keys[at - 1]) - (after is not None)]
        ends = list(accumulate(map(len, map(_block_of, run))))
        if ends and ends[-1] > size:
            del run[max(1, bisect_right(ends, size)) :]
        del queue[: len(run)]
        if queue:
            self._queues[session] = queue
        return run


def split(messages: list[Message], writer_turns: int) -> list[list[Message]]:
    """Split the sorted messages of a round in which the writers would have more than `writer_turns` turns each, on average.

    Each writer gets a round of its own then, and so a single turn. A session stays whole, even if its messages came through
    several nodes; so the rounds may follow one another in any order (rule 36).
    """
    turns = [node for node, _ in groupby(map(_node_of, messages))]
    if len(turns) <= writer_turns * len(set(turns)):
        return [messages]
    sessions = list(map(_session_of, messages))
    writer_of = dict(zip(reversed(sessions), map(_node_of, reversed(messages)), strict=True))  # the first message decides
    writers = list(map(writer_of.__getitem__, sessions))
    return [list(compress(messages, map(writer.__eq__, writers))) for writer in dict.fromkeys(writers)]


def are_numbered(messages: Sequence[Message], first: int) -> bool:
    """Whether these have the numbers first, first + 1, …"""
    return list(map(_seq_of, messages)) == list(range(first, first + len(messages)))


def _continuing(run: list[Message], seq: int) -> list[Message]:
    """Those of a session's messages that have the numbers seq, seq + 1, …"""
    taken: list[Message] = []
    for message in run:
        if message.seq == seq + len(taken):
            taken.append(message)
    return taken


def build_round(last: Round, term: int, policy: Policy, messages: list[Message]) -> Round:
    """The round that follows `last`; without messages it is a no-op (rule 10)."""
    return encode_round(last.index + 1, term, last.digest, policy, last.end, messages)


def check_round(round_: Round, last: Round, sessions: SessionTable) -> No:
    """Check a round before voting for it; `No.YES` if it is valid."""
    if round_.index != last.index + 1:
        return No.GAP
    if round_.parent != last.digest or round_.term < last.term:
        return No.PARENT
    if round_.offset != last.end:
        return No.OFFSET
    if not is_sorted(round_):
        return No.UNSORTED
    if not sessions.continues(round_):
        return No.SESSION
    return No.YES


def is_sorted(round_: Round) -> bool:
    """Whether the messages ascend by (time, node, session, seq), the total order of a round (rule 50)."""
    times = round_.times
    if not _ascends(times):
        return False
    if len(set(times)) == len(times):
        return True
    names = round_.sessions.names  # the numbers of a session ascend by the encoding itself
    return _ascends(list(zip(times, round_.nodes, map(names.__getitem__, round_.session_of), strict=True)))


def _ascends(keys: Sequence[Any]) -> bool:
    return all(map(le, keys, islice(keys, 1, None)))


def turns_of(round_: Round) -> tuple[Turn, ...]:
    """The turns of a round, computed from the round alone, so that every node knows them.

    `Policy.TURNS`: a turn is a run of neighbouring messages of one node. `Policy.WINNER`: the node with the
    earliest message writes all. The last turn writes the separator too.
    """
    if not round_.size:
        return ()
    if round_.policy is Policy.WINNER:
        return (Turn(0, round_.nodes[0], 0, round_.count, round_.offset, round_.end),)
    ends = list(accumulate(round_.lengths, initial=round_.offset))
    ends[-1] = round_.end
    turns: list[Turn] = []
    first = 0
    for number, (writer, run) in enumerate(groupby(round_.nodes)):
        last = first + len(list(run))
        turns.append(new_turn((number, writer, first, last, ends[first], ends[last])))
        first = last
    return tuple(turns)


def turn_bytes(round_: Round, start: int, end: int) -> bytes:
    """The bytes of a round from `start` to `end` in the shared file, where one turn starts and one ends."""
    moved = round_.body - round_.offset
    data = round_.encoded[start + moved : end + moved]
    return data + SEPARATOR if end == round_.end else data


def summary(round_: Round) -> dict[str, list[int]]:
    """Messages per node with their earliest time, for the vote log: {node: [count, earliest time]}."""
    earliest = dict(zip(reversed(round_.nodes), reversed(round_.times), strict=True))
    return {str(node): [round_.nodes.count(node), earliest[node]] for node in sorted(earliest)}
