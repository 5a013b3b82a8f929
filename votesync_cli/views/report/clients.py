"""How long clients waited for their acknowledgements, and how fair the order of the file is to them. Does no I/O.

A message is *overtaken* if another client's message that was sent later comes before it in the file. The amount is how much
later the latest such message was sent. A *pair* is a message and one that overtook it.
"""

from array import array
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from votesync_cli.evidence.votelog.clocks import Clocks
from votesync_cli.evidence.votelog.recording import clock_offset, session_sort_key
from votesync_cli.verify.readers.history import NEVER, Histories, SessionHistory
from votesync_cli.verify.readers.reader import BlockBatch, read_blocks
from votesync_cli.views.stats import Distribution, compute_distribution, count_inversions

_SendTimes = Mapping[bytes, Sequence[int]]  # by session


class ClientStats(NamedTuple):
    """One session. `wait` is the time from the first attempt to send a message to its acknowledgement, in microseconds.

    `resent` counts retries, `open` messages without an answer, and `late` those of the `acked` messages whose
    acknowledgement came after the file was read, which happens while a cluster writes.
    """

    session: str
    sent: int
    acked: int
    failed: int
    open: int
    resent: int
    wait: Distribution | None
    mean: float | None
    late: int = 0


@dataclass(slots=True)
class ClientSummary:
    """The statistics of all sessions.

    `acks` and `waits` are parallel. `sends` has the time of every message on the common axis. `wall_clock_messages` counts the
    messages whose times were converted through the wall clock, because their client ran on another machine.
    """

    rows: list[ClientStats] = field(default_factory=list)
    acks: array[int] = field(default_factory=lambda: array("q"))
    waits: array[int] = field(default_factory=lambda: array("q"))
    sends: dict[bytes, array[int]] = field(default_factory=dict)
    wall_clock_messages: int = 0

    @property
    def first_send_time(self) -> int | None:
        """When the first message was sent."""
        starts = (min(sends) for sends in self.sends.values() if len(sends))
        return min(starts, default=None)


def find_client_clock_zero(histories: Histories | None, clocks: Clocks) -> int:
    """Return the zero of the first clock in the histories, or 0. Without vote logs, the time axis starts there."""
    sessions = histories.sessions.values() if histories else ()
    return next((clocks.find_zero(*zero) for history in sessions for _, zero in history.clock_zeros), 0)


def summarize_clients(histories: Histories, base: int | None, clocks: Clocks | None = None) -> ClientSummary:
    """Summarize the histories. `base` is the start of the time axis, by default that of the first clock."""
    result = ClientSummary()
    clocks = clocks or Clocks()
    base = base or find_client_clock_zero(histories, clocks)
    for name, history in sorted(
        histories.sessions.items(), key=lambda item: session_sort_key(item[0].decode(errors="replace"))
    ):
        shifts = [(index, clock_offset(clocks.find_zero(*zero), base)) for index, zero in history.clock_zeros]
        sends = _shift_times(history.invoked, shifts)
        result.sends[name] = sends
        waits = array("q")
        for index, (ack, sent) in enumerate(zip(_shift_times(history.acked, shifts), sends, strict=True)):
            if history.acked[index] < NEVER - 1:  # acknowledged on the same clock
                result.acks.append(ack)
                waits.append(max(0, ack - sent))
        if any(shift for _, shift in shifts):
            result.wall_clock_messages += len(history)
        result.waits.extend(waits)
        result.rows.append(_summarize_session(name.decode(errors="replace"), history, waits))
    return result


def _shift_times(times: array[int], shifts: list[tuple[int, int]]) -> array[int]:
    """Move times to the common axis. Each of `shifts` has the index from which it applies, and its microseconds."""
    if not any(shift for _, shift in shifts):
        return times
    moved = array("q", times)
    ends = [index for index, _ in shifts[1:]] + [len(moved)]
    for (start, shift), end in zip(shifts, ends, strict=True):
        moved[start:end] = array("q", [min(t + shift, NEVER) for t in moved[start:end]])
    return moved


def _summarize_session(name: str, history: SessionHistory, waits: array[int]) -> ClientStats:
    sent = len(history) - len(history.holes)
    acked = len(history) - history.acked.count(NEVER)
    mean = sum(waits) / len(waits) if waits else None
    failed = len(history.failed)
    unanswered = max(0, sent - acked - failed)
    resent = len(history.resends)
    return ClientStats(name, sent, acked, failed, unanswered, resent, compute_distribution(waits), mean, len(history.late))


# --- fairness ---


class Overtaken(NamedTuple):
    """One client's messages in the file, how many of them were overtaken, and by how many microseconds."""

    messages: int
    overtaken: int
    by: Distribution | None


@dataclass(frozen=True, slots=True)
class Overtaking:
    """The result for the whole file. `unplaced` counts blocks that are in no history."""

    messages: int
    overtaken: int
    pairs: int
    by: Distribution | None
    clients: Mapping[str, Overtaken]
    unplaced: int = 0


def measure_overtaking(order: Sequence[int], sent: Sequence[int], names: Sequence[str], unplaced: int = 0) -> Overtaking:
    """Measure overtaking. `order` has the client of each message in the file, as an index into `names`; `sent` has its time."""
    amounts: dict[int, list[int]] = {}  # by client: by how much each of its overtaken messages was overtaken
    latest = -NEVER  # the latest sending time so far
    latest_client = -1  # the client that sent that message
    latest_of_others = -NEVER  # the latest sending time of any other client
    for client, t in zip(order, sent, strict=True):
        amount = (latest_of_others if client == latest_client else latest) - t
        if amount > 0:
            amounts.setdefault(client, []).append(amount)
        if client == latest_client:
            latest = max(latest, t)
        elif t > latest:
            latest_of_others = latest
            latest = t
            latest_client = client
        elif t > latest_of_others:
            latest_of_others = t
    by_client = {}
    for client, count in sorted(Counter(order).items()):
        client_amounts = amounts.get(client, [])
        by_client[names[client]] = Overtaken(count, len(client_amounts), compute_distribution(client_amounts))
    all_amounts = [amount for client_amounts in amounts.values() for amount in client_amounts]
    return Overtaking(
        len(order), len(all_amounts), _count_pairs(order, sent), compute_distribution(all_amounts), by_client, unplaced
    )


def _count_pairs(order: Sequence[int], sent: Sequence[int]) -> int:
    """Count the pairs in the wrong order, without those of the same client."""
    by_client: dict[int, array[int]] = {}
    for client, t in zip(order, sent, strict=True):
        by_client.setdefault(client, array("q")).append(t)
    return count_inversions(sent) - sum(map(count_inversions, by_client.values()))


def read_overtaking(path: Path, histories: Histories | None, sends: _SendTimes, size: int | None = None) -> Overtaking:
    """Measure the overtaking in a file, or in its first `size` bytes. Raises: OSError.

    The times are taken from the histories (`sends`), or else from the messages themselves.
    """
    order = array("i")
    sent = array("q")
    clients: dict[bytes, int] = {}  # the numbers of the sessions in `order`
    block_counts = Counter[bytes]()
    with path.open("rb") as file:
        for batch in read_blocks(file, size):
            if not isinstance(batch, BlockBatch):
                continue
            for session, time, text in zip(batch.sessions, batch.times, batch.texts, strict=True):
                client = clients.setdefault(session, len(clients))
                block_counts[session] += 1
                t = _find_send_time(histories, sends, session, block_counts[session], time, text)
                if t is not None:
                    order.append(client)
                    sent.append(t)
    unplaced = block_counts.total() - len(order)
    return measure_overtaking(order, sent, [name.decode(errors="replace") for name in clients], unplaced)


def _find_send_time(
    histories: Histories | None, sends: _SendTimes, session: bytes, number: int, time: bytes, text: bytes
) -> int | None:
    if histories is None:
        return int(time) if session and time.isdigit() and int(time) < 2**63 else None
    history = histories.sessions.get(session)
    if history is None or not time.isdigit():
        return None
    index = _find_message_index(history, number, time, text)
    return None if index is None else sends[session][index]


def _find_message_index(history: SessionHistory, number: int, time: bytes, text: bytes) -> int | None:
    """Return the index of a block's message: the one with its number if the time matches, or else any that matches."""
    index = number - history.first
    stamp = int(time)
    if 0 <= index < len(history) and history.times[index] == stamp:
        return index
    return next(iter(history.find(stamp, text)), None)
