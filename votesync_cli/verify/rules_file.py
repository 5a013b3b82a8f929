"""The rules that need only the file: `framing`, `order`, `session-order`, `complete`.

Each first checks whole columns at once with builtins; only if that fails, it checks the
blocks one by one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from decimal import Decimal
from itertools import count, islice
from operator import eq, lt
from typing import Any

from node_runtime.protocol.blocks import TYPED
from votesync_cli.result import plural
from votesync_cli.verify.findings import Earlier, Findings, Judged, number_in, place_of, text_of
from votesync_cli.verify.history import SessionHistory
from votesync_cli.verify.reader import BlockBatch, FileEnd, Malformed
from votesync_cli.verify.verdict import Place


class Framing:
    """`framing`: every byte belongs to a block or to a separator. `complete`: the last round and line are finished."""

    def __init__(self) -> None:
        self.findings = Findings()
        self.blocks = 0
        self.rounds = 0
        self.unread = 0
        self.has_zeros = False
        self._last: BlockBatch | None = None

    def feed(self, batch: BlockBatch) -> None:
        """Count, and keep the last block."""
        self._last = batch or self._last
        self.blocks += len(batch)
        self.rounds += len(batch.starts)
        if not batch.plain:
            self.unread += batch.times.count(b"")

    def fault(self, fault: Malformed) -> None:
        """Count bytes that belong to no block."""
        self.has_zeros |= b"\0" in fault.text
        self.findings.add(f"line {fault.line}: {fault.what}", Place(fault.line, text_of(fault.text)), count=fault.count)

    def finish(self) -> Judged:
        """PASS if there was no fault."""
        detail = f"{plural(self.blocks, 'block')}, {plural(self.rounds, 'separator')}"
        if self.unread:
            detail += f"; {plural(self.unread, 'body') if self.unread == 1 else f'{self.unread:,} bodies'} of a free form"
        return Judged("framing", detail, self.findings)

    def judge_end(self, end: FileEnd, *, is_growing: bool) -> Judged:
        """FAIL for an unfinished round or line, unless the file is growing."""
        findings = Findings()
        if is_growing and (end.torn is not None or end.open_line):
            return Judged(
                "complete", "the last round is still being written", findings, "a file that is no longer being written"
            )
        if end.torn is not None:
            self.has_zeros |= b"\0" in end.torn
            what = f"the file ends in the middle of a line or a block (line {end.torn_line})"
            findings.add(what, Place(end.torn_line, text_of(end.torn)))
        elif end.open_line and self._last:
            last = place_of(self._last, len(self._last) - 1)
            findings.add(f"the last round starts at line {end.open_line} and has no separator at its end", last)
        if not self.blocks:
            return Judged("complete", "", findings, "a block")
        return Judged(
            "complete", "a restarted cluster may complete it" if findings.count else "the last round is closed", findings
        )


class RoundOrder:
    """Inside a round, blocks ascend by (time, node id, session).

    The sequence number, last part of the key, is not in the file; `session-order` judges it. A node takes decimal
    times of the seed's protocol as whole microseconds, the seed itself as they are: two neighbours are in order if
    either way of reading says so. Blocks without a valid time are passed over.
    """

    def __init__(self) -> None:
        self.findings = Findings()
        self._last: tuple[BlockBatch, int] | None = None  # the previous block, if it is of the same round
        self._compared = 0
        self._skipped = 0

    def feed(self, batch: BlockBatch) -> None:
        """Compare neighbours; the last block of a batch is compared with the first of the next."""
        if not batch.plain:
            self._feed_carefully(batch)
            return
        if not batch.gaps[0] and self._last is not None:
            self._compare(self._last, (batch, 0))
        self._compared += len(batch)
        times: list[Any] = batch.times
        if not batch.width:
            times = list(map(int, times))
        rising = bytes(map(lt, times, islice(times, 1, None)))
        at = rising.find(0)
        while at >= 0:
            if not batch.gaps[at + 1]:
                self._compare((batch, at), (batch, at + 1))
            at = rising.find(0, at + 1)
        self._last = None if batch.gaps[-1] else (batch, len(batch) - 1)

    def _feed_carefully(self, batch: BlockBatch) -> None:
        for place in range(len(batch)):
            if batch.gaps[place]:
                self._last = None
            if not batch.times[place]:
                self._skipped += 1
                continue
            self._compared += 1
            if self._last is not None:
                self._compare(self._last, (batch, place))
            self._last = (batch, place)
        if batch.gaps[-1]:
            self._last = None

    def _compare(self, one: tuple[BlockBatch, int], other: tuple[BlockBatch, int]) -> None:
        before, after = _key(*one), _key(*other)
        if before[1:] <= after[1:] or before[0] < after[0]:
            return
        part = ("time", "node id", "session")[[a == b for a, b in zip(before[1:], after[1:], strict=True)].index(False)]
        first, second = place_of(*one), place_of(*other)
        self.findings.add(
            f"line {second.line} comes after line {first.line} in the same round, but has a smaller {part}", first, second
        )

    def finish(self) -> Judged:
        """PASS if no two neighbours are out of order."""
        passed_over = f"{plural(self._skipped, 'block')} without a valid time" if self._skipped else ""
        if not self._compared:
            return Judged("order", passed_over, self.findings, "a block with a valid time")
        should = "to be " if self.findings.count else ""
        detail = f"{plural(self._compared, 'block')} {should}sorted by time, node id and session within their rounds"
        return Judged("order", "; ".join(filter(None, (detail, passed_over))), self.findings)


def _key(batch: BlockBatch, place: int) -> tuple[Decimal | int, int, int, bytes]:
    """(exact time, whole time, node, session)."""
    time = batch.times[place]
    exact = Decimal(time.decode()) if b"." in time else int(time)
    return exact, int(exact), int(batch.nodes[place]), batch.sessions[place]


_TYPED = TYPED.encode()


class SessionOrder:
    """The texts of a session that counts ascend by one, without gap or repeat; any other session follows its history.

    A session counts if all its texts are whole numbers, from any first one. Those of `votesync send` never do: people type
    numbers there. Where there are histories, they tell who counts: a program may as well send temperatures, with a history
    or without. Memory: one entry a session.
    """

    def __init__(self, histories: Mapping[bytes, SessionHistory]) -> None:
        self.findings = Findings()
        self._histories = histories
        self._strangers = 0
        self._next: dict[bytes, int] = {}
        self._free: set[bytes] = set()
        self._broken: dict[bytes, Findings] = defaultdict(Findings)  # in the order of their first violations

    @property
    def sessions(self) -> int:
        """How many sessions there are."""
        return len(self._next) + len(self._free) + self._strangers

    def feed(self, batch: BlockBatch) -> None:
        """Compare the texts with one counter per session; on a mismatch, check each block."""
        expected = self._next
        present = set(batch.sessions)
        self._free.update(session for session in present if session.startswith(_TYPED))
        if not batch.numeric or not batch.plain or not self._free.isdisjoint(present):
            self._feed_carefully(batch)
            return
        counters = {session: count(expected[session]) for session in present if session in expected}
        try:
            for session in present - counters.keys():
                counters[session] = count(int(batch.texts[batch.sessions.index(session)]))
            fits = all(map(eq, map(int, batch.texts), map(next, map(counters.__getitem__, batch.sessions))))
        except ValueError:  # an empty text, or one of more digits than `int` takes
            fits = False
        if not fits:
            self._feed_carefully(batch)
            return
        for session, counter in counters.items():
            expected[session] = next(counter)

    def _feed_carefully(self, batch: BlockBatch) -> None:
        expected, free = self._next, self._free
        for place, (session, text) in enumerate(zip(batch.sessions, batch.texts, strict=True)):
            if session in free or not session:
                continue
            number = number_in(text)
            if number is None:
                free.add(session)
                expected.pop(session, None)
                self._broken.pop(session, None)
                continue
            due = expected.get(session, number)
            if number != due:
                self._break(batch, place, due, number)
            expected[session] = number + 1

    def _break(self, batch: BlockBatch, place: int, due: int, number: int) -> None:
        session = batch.sessions[place]
        if session in self._broken:
            self._broken[session].count += 1
            return
        here = place_of(batch, place)
        why = f"{due} is missing" if number > due else f"{number} is repeated or out of order"
        what = f"session {text_of(session)}: line {here.line} has number {number} after {due - 1}: {why}"
        self._broken[session].add(what, here, earlier=Earlier(session, here.line))

    def finish(self, swaps: Mapping[bytes, Findings]) -> Judged:
        """FAIL for the first violation in a session that is checked. `swaps` is what the sessions' histories have shown."""
        for session in list(self._next) if self._histories else ():
            history = self._histories.get(session)
            if history is None or not history.is_counting():
                del self._next[session]
                self._broken.pop(session, None)
                self._strangers += history is None
                self._free.update(() if history is None else [session])
        followed = [own for session, own in swaps.items() if session in self._free]
        for own in (*self._broken.values(), *followed):
            self.findings.add(own.what, *own.places, earlier=own.earlier, count=own.count)
        ascend = "should ascend" if self._broken else "ascends" if len(self._next) == 1 else "ascend"
        should = "to be " if any(own.count for own in followed) else ""
        kinds = {
            f"{ascend} by one": len(self._next),
            f"{should}in the order of sending": len(followed),
            "without a history": self._strangers,
            "with non-numeric texts": len(self._free) - len(followed),
        }
        detail = "; ".join(f"{plural(count, 'session')} {kind}" for kind, count in kinds.items() if count)
        needs = "" if self._next or followed else "a session with a history, or one whose texts are whole numbers"
        return Judged("session-order", detail, self.findings, needs)
