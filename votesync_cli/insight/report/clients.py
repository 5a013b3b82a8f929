"""How long clients waited for their acknowledgements, and how fair the order of the file is to them. Pure.

A message is *overtaken* if another client's message that was sent later comes before it in the file. The amount is how much
later the latest such message was sent. A *pair* is a message and one that overtook it.
"""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from votesync_cli.insight.numbers import Spread, inversions, spread
from votesync_cli.verify.history import NEVER, Histories, SessionHistory
from votesync_cli.verify.reader import BlockBatch
from votesync_cli.votes.recording import onto_axis, session_key


class ClientStats(NamedTuple):
    """One session. `wait` is the time from the first attempt to send a message to its acknowledgement, in microseconds.

    `resent` counts retries, `open` messages without an answer.
    """

    session: str
    sent: int
    acked: int
    failed: int
    open: int
    resent: int
    wait: Spread | None
    mean: float | None


@dataclass(slots=True)
class Clients:
    """All sessions. `acks` and `waits` are parallel; `sends` has the time of every message on the common axis."""

    rows: list[ClientStats] = field(default_factory=list)
    acks: array[int] = field(default_factory=lambda: array("q"))
    waits: array[int] = field(default_factory=lambda: array("q"))
    sends: dict[bytes, array[int]] = field(default_factory=dict)
    by_wall: int = 0

    @property
    def first(self) -> int | None:
        """When the first message was sent."""
        starts = (min(sends) for sends in self.sends.values() if len(sends))
        return min(starts, default=None)


def clients(histories: Histories, base: int | None) -> Clients:
    """Summarize the histories. `base` is the start of the time axis, by default that of the first clock."""
    out = Clients()
    if base is None:
        base = next((own.zeros[0][1] for own in histories.sessions.values() if own.zeros), 0)
    for name, own in sorted(histories.sessions.items(), key=lambda item: session_key(item[0].decode(errors="replace"))):
        shifts = [(index, onto_axis(zero, base)) for index, zero in own.zeros]
        sends = out.sends[name] = _moved(own.invoked, shifts)
        waits = array("q")
        for place, (ack, sent) in enumerate(zip(_moved(own.acked, shifts), sends, strict=True)):
            if own.acked[place] < NEVER - 1:  # acknowledged on the same clock
                out.acks.append(ack)
                waits.append(max(0, ack - sent))
        out.by_wall += len(own) if any(shift for _, shift in shifts) else 0
        out.waits.extend(waits)
        out.rows.append(_row(name.decode(errors="replace"), own, waits))
    return out


def _moved(times: array[int], shifts: list[tuple[int, int]]) -> array[int]:
    """Move times to the common axis."""
    if not any(shift for _, shift in shifts):
        return times
    out = array("q", times)
    ends = [index for index, _ in shifts[1:]] + [len(out)]
    for (start, shift), end in zip(shifts, ends, strict=True):
        out[start:end] = array("q", [min(t + shift, NEVER) for t in out[start:end]])
    return out


def _row(name: str, own: SessionHistory, waits: array[int]) -> ClientStats:
    sent = len(own) - len(own.holes)
    acked = len(own) - own.acked.count(NEVER)
    mean = sum(waits) / len(waits) if waits else None
    return ClientStats(
        name, sent, acked, len(own.failed), max(0, sent - acked - len(own.failed)), len(own.resends), spread(waits), mean
    )


# --- fairness ---


class Overtaken(NamedTuple):
    """One client's messages in the file, how many of them were overtaken, and by how many microseconds."""

    messages: int
    overtaken: int
    by: Spread | None


@dataclass(frozen=True, slots=True)
class Overtaking:
    """The result for the whole file. `unplaced` counts blocks that are in no history."""

    messages: int
    overtaken: int
    pairs: int
    by: Spread | None
    clients: Mapping[str, Overtaken]
    unplaced: int = 0


def overtaking(order: Sequence[int], sent: Sequence[int], names: Sequence[str], unplaced: int = 0) -> Overtaking:
    """Measure it. `order` has the client of each message in the file, as an index into `names`, and `sent` its time."""
    leads: dict[int, list[int]] = {}
    top, other, first = -NEVER, -NEVER, -1  # latest time so far, latest of another client, and whose the first is
    for client, t in zip(order, sent, strict=True):
        lead = (other if client == first else top) - t
        if lead > 0:
            leads.setdefault(client, []).append(lead)
        if client == first:
            top = max(top, t)
        elif t > top:
            top, other, first = t, top, client
        elif t > other:
            other = t
    many = Counter(order)
    clients = {
        names[client]: Overtaken(count, len(leads.get(client, ())), spread(leads.get(client, ())))
        for client, count in sorted(many.items())
    }
    every = [lead for amounts in leads.values() for lead in amounts]
    return Overtaking(len(order), len(every), _pairs(order, sent), spread(every), clients, unplaced)


def _pairs(order: Sequence[int], sent: Sequence[int]) -> int:
    """Pairs in the wrong order, without those of the same client."""
    own: dict[int, array[int]] = {}
    for client, t in zip(order, sent, strict=True):
        own.setdefault(client, array("q")).append(t)
    return inversions(sent) - sum(map(inversions, own.values()))


@dataclass(slots=True)
class OrderReader:
    """Collects the client and the time of each block while the file is read.

    The times are taken from the histories (`sends`), or else from the messages themselves.
    """

    histories: Histories | None
    sends: Mapping[bytes, array[int]] = field(default_factory=dict)
    order: array[int] = field(default_factory=lambda: array("i"))
    sent: array[int] = field(default_factory=lambda: array("q"))
    unplaced: int = 0
    _clients: dict[bytes, int] = field(default_factory=dict)  # the numbers of the sessions in `order`
    _blocks: Counter[bytes] = field(default_factory=Counter)

    def feed(self, batch: BlockBatch) -> None:
        """Add blocks."""
        for session, time, text in zip(batch.sessions, batch.times, batch.texts, strict=True):
            client = self._clients.setdefault(session, len(self._clients))
            self._blocks[session] += 1
            t = self._sent(session, self._blocks[session], time, text)
            if t is None:
                self.unplaced += 1
            else:
                self.order.append(client)
                self.sent.append(t)

    def result(self) -> Overtaking:
        """The measurement."""
        return overtaking(self.order, self.sent, [name.decode(errors="replace") for name in self._clients], self.unplaced)

    def _sent(self, session: bytes, number: int, time: bytes, text: bytes) -> int | None:
        if self.histories is None:
            return int(time) if session and time.isdigit() else None
        own = self.histories.sessions.get(session)
        index = _index(own, number, time, text) if own is not None and time.isdigit() else None
        return None if own is None or index is None else self.sends[session][index]


def _index(own: SessionHistory, number: int, time: bytes, text: bytes) -> int | None:
    """Which message of the session a block is: the one with its number if the time matches, or else any that matches."""
    index, stamp = number - own.first, int(time)
    if 0 <= index < len(own) and own.times[index] == stamp:
        return index
    return next(iter(own.find(stamp, text)), None)
