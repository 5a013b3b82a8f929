"""The history of a benchmark, for `verify`. It is recorded compactly in memory, and written when the benchmark is over.

Writing it during the run, as other clients do, would cost a tenth of the rate being measured. Its size is limited: messages
that do not fit are left out at the end. Such a session gets no `done` event, so `verify` knows that there may be more.
"""

import json
import time
from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path

from node_runtime.client.history import boot_id, now_mono
from node_runtime.client.writer import MAX_HISTORY_BYTES, prune_histories
from node_runtime.protocol.messages import NodeId

_BYTES_PER_MESSAGE = 240  # bytes of the `invoke` and `ok` lines of one message, without its text


def messages_per_client(clients: int, size: int) -> int:
    """Return how many messages of each client fit into the history."""
    return MAX_HISTORY_BYTES // (clients * (_BYTES_PER_MESSAGE + size))


class SessionRecord:
    """Records the requests and acks of one session, up to `capacity` messages. A message's text is its number."""

    def __init__(self, session: str, size: int, capacity: int) -> None:
        self._session = session
        self._size = size
        self._capacity = capacity
        self._begin_mono = now_mono()
        self._begin_ts = time.time()
        # Parallel arrays, to save time and memory during the run. These have one item per request:
        self._first_seqs = array("q")
        self._stamps = array("q")
        self._sent_monos = array("q")
        self._nodes = array("B")
        # These have one item per ack, after an initial 0:
        self._acked = array("q", [0])
        self._acked_monos = array("q", [0])
        self._resent: list[tuple[int, int, NodeId, int]] = []  # (first seq, last seq, node, monotonic time)
        self.last = 0  # the highest number that was sent

    def record_sent(self, first: int, count: int, stamp: int, node: NodeId) -> None:
        """Record a request with new messages, just before it is sent."""
        self.last = first + count - 1
        if first <= self._capacity:
            self._first_seqs.append(first)
            self._stamps.append(stamp)
            self._sent_monos.append(now_mono())
            self._nodes.append(node)

    def record_resent(self, first: int, last: int, node: NodeId) -> list[int]:
        """Record that messages are about to be resent. Return their original times."""
        self._resent.append((first, last, node, now_mono()))
        return [self._stamps[bisect_right(self._first_seqs, seq) - 1] for seq in range(first, last + 1)]

    def record_acked(self, last: int) -> None:
        """Record that all messages up to `last` are acknowledged."""
        if self._acked[-1] < self._capacity:
            self._acked.append(last)
            self._acked_monos.append(now_mono())

    def lines(self) -> Iterator[str]:
        """Yield the lines of the session's history."""
        name = self._session
        end = len(self)
        yield _format_event("begin", name, **{"from": 1}, to=None, boot=boot_id(), mono=self._begin_mono, ts=self._begin_ts)
        boundaries = [*self._first_seqs, end + 1]  # each request ends where the next one starts
        for index, (first, next_first) in enumerate(pairwise(boundaries)):
            stamp = self._stamps[index]
            head = f'{{"event":"invoke","session":"{name}","seq":'
            tail = f'"node":{self._nodes[index]},"mono":{self._sent_monos[index]}}}\n'
            for seq in range(first, next_first):
                yield f'{head}{seq},"time":{stamp},"text":"{seq:0>{self._size}}",{tail}'
        for first, last, node, mono in self._resent:
            if first <= end:
                yield _format_event("resend", name, **{"from": first}, to=min(last, end), node=node, mono=mono)
        for (previous, last), mono in zip(pairwise(self._acked), self._acked_monos[1:], strict=True):
            for seq in range(previous + 1, min(last, end) + 1):
                yield f'{{"event":"ok","session":"{name}","seq":{seq},"round":null,"offset":null,"mono":{mono}}}\n'
        if self.last <= self._capacity:
            acked = self._acked[-1]
            counts = {"acked": acked, "unknown": self.last - acked, "failed": 0, "complete": acked == self.last}
            yield _format_event("done", name, **counts, mono=now_mono(), ts=time.time())

    def __len__(self) -> int:
        """Return the number of messages in the history."""
        return min(self.last, self._capacity)


def write(directory: Path, name: str, records: Sequence[SessionRecord]) -> None:
    """Write the history of all sessions of a benchmark, and remove the oldest benchmark histories to make room.

    Raises: OSError.
    """
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / f"{name}.bench.jsonl").open("w", encoding="ascii", newline="\n") as stream:
        for record in records:
            stream.writelines(record.lines())
    prune_histories(directory, "*.bench.jsonl", in_use_s=0.0)


def _format_event(event: str, session: str, **fields: object) -> str:
    return json.dumps({"event": event, "session": session, **fields}, separators=(",", ":")) + "\n"
