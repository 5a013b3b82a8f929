"""The rules that need only the file: `framing`, `order`, `session-order`, `complete`.

Each first checks whole columns at once with builtins; only if that fails, it checks the
blocks one by one.
"""

from __future__ import annotations

from collections.abc import Collection
from decimal import Decimal
from itertools import count, islice
from operator import eq, lt
from typing import Any

from votesync_cli.result import plural
from votesync_cli.verify.findings import Findings, Judged, describe_missing_histories, number_in, place_of, text_of
from votesync_cli.verify.reader import BlockBatch, FileEnd, Malformed
from votesync_cli.verify.verdict import Coverage, Place

EXPECTED_FORM = """Each message is two lines, the first with a space at its end, and a line of 56 # ends each round:
  Container <node id>
  Mensagem: client <session> time: <microseconds> - message: <text>
  ########################################################"""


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
        place = Place(fault.line, text_of(fault.text))
        self.findings.add(f"line {fault.line}: {fault.what}", place, count=fault.count, hint=EXPECTED_FORM)

    def finish(self) -> Judged:
        """PASS if there was no fault."""
        detail = f"{plural(self.blocks, 'block')}, {plural(self.rounds, 'separator')}"
        if self.unread:
            detail += f"; {plural(self.unread, 'body') if self.unread == 1 else f'{self.unread:,} bodies'} of a free form"
        return Judged("framing", detail, self.findings, Coverage(self.blocks, self.blocks, "block"), "a block")

    def judge_end(self, end: FileEnd, *, is_growing: bool, recorded_size: int = 0) -> Judged:
        """FAIL for an unfinished round or line, unless the file is growing, and for a file that is shorter than recorded."""
        findings = Findings()
        if is_growing and (end.torn is not None or end.open_line):
            coverage = Coverage(self.rounds, self.rounds + 1, "round")
            needs = "a file that is no longer being written"
            return Judged("complete", "the last round is still being written", findings, coverage, needs)
        detail = "a restarted cluster may complete it"
        if end.size < recorded_size:
            findings.add(f"the file has {plural(end.size, 'byte')}, but had {recorded_size:,} when the run was recorded")
            detail = ""
        elif end.torn is not None:
            self.has_zeros |= b"\0" in end.torn
            what = f"the file ends in the middle of a line or a block (line {end.torn_line})"
            findings.add(what, Place(end.torn_line, text_of(end.torn)))
        elif end.open_line and self._last:
            last = place_of(self._last, len(self._last) - 1)
            findings.add(f"the last round starts at line {end.open_line} and has no separator at its end", last)
        else:
            detail = "the last round is closed"
        return Judged(
            "complete", detail if self.blocks else "", findings, Coverage(self.rounds, self.rounds, "round"), "a block"
        )


class RoundOrder:
    """Inside a round, blocks ascend by (time, node id).

    The rest of the key is not in the file: the sequence number, and the session, for which a client of the text protocol can
    show any name. A node takes decimal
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
        part = "node id" if before[1] == after[1] else "time"
        first, second = place_of(*one), place_of(*other)
        self.findings.add(
            f"line {second.line} comes after line {first.line} in the same round, but has a smaller {part}", first, second
        )

    def finish(self) -> Judged:
        """PASS if no two neighbours are out of order."""
        passed_over = f"{plural(self._skipped, 'block')} without a valid time" if self._skipped else ""
        coverage = Coverage(self._compared, self._compared + self._skipped, "block")
        if not self._compared:
            return Judged("order", passed_over, self.findings, coverage, "a block with a valid time")
        should = "to be " if self.findings.count else ""
        detail = f"{plural(self._compared, 'block')} {should}sorted by time and node id within their rounds"
        return Judged("order", "; ".join(filter(None, (detail, passed_over))), self.findings, coverage, "a time in each block")


def _key(batch: BlockBatch, place: int) -> tuple[Decimal | int, int, int]:
    """(exact time, whole time, node)."""
    time = batch.times[place]
    exact = Decimal(time.decode()) if b"." in time else int(time)
    return exact, int(exact), int(batch.nodes[place])


class SessionOrder:
    """`session-order`: the blocks of each session are in the order in which its client sent them.

    Only a history proves a violation, because a client may send any numbers in any order. Without one, a session is covered
    if its texts are whole numbers that ascend by one. Memory: one entry per session.
    """

    def __init__(self) -> None:
        self._next: dict[bytes, int] = {}  # of the sessions whose texts have ascended by one so far
        self._others: set[bytes] = set()
        self._breaks: dict[bytes, str] = {}  # where the numbers of a session stopped ascending by one

    @property
    def sessions(self) -> int:
        """How many sessions there are."""
        return len(self._next) + len(self._others - {b""})

    def feed(self, batch: BlockBatch) -> None:
        """Compare the texts with one counter per session; on a mismatch, check each block."""
        expected = self._next
        present = set(batch.sessions)
        if present <= self._others:
            return
        if not batch.numeric or not batch.plain or not self._others.isdisjoint(present):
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
        for index, (session, text) in enumerate(zip(batch.sessions, batch.texts, strict=True)):
            if session in self._others:
                continue
            number = number_in(text) if session else None
            due = self._next.pop(session, number)
            if number is not None and number == due:
                self._next[session] = number + 1
                continue
            self._others.add(session)
            if number is not None and due is not None:
                self._breaks[session] = (
                    f"session {text_of(session)} has {number} after {due - 1} in line {batch.line_of(index)}"
                )

    def finish(self, swaps: Findings, recorded: Collection[bytes]) -> Judged:
        """Return the result. Histories show the `swaps`, and have every block of the `recorded` sessions."""
        ordered = self._others.intersection(recorded)
        uncovered = self._others - ordered
        parts = []
        if self._next:
            parts.append(f"{plural(len(self._next), 'session')} {'ascends' if len(self._next) == 1 else 'ascend'} by one")
        if ordered:
            parts.append(f"{plural(len(ordered), 'session')} {'to be ' if swaps.count else ''}in the order of sending")
        parts += [where for session, where in self._breaks.items() if session in uncovered][:1]
        coverage = Coverage(len(self._next) + len(ordered), len(self._next) + len(self._others), "session")
        return Judged("session-order", "; ".join(parts), swaps, coverage, describe_missing_histories(uncovered))
