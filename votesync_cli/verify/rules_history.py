"""The rules that need the clients' histories: `no-loss`, `no-duplicate`, `no-invention`, `real-time`.

A session's messages stand in the file in the order of their numbers, so the next block of a session is expected to be
its next message. A batch in which all blocks are as expected is checked at once; otherwise each block is looked up.
"""

from __future__ import annotations

from collections import Counter
from itertools import accumulate
from operator import le
from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.findings import Earlier, Findings, Judged, names, place_of, text_of
from votesync_cli.verify.history import NEVER, Histories, SentMessage, SessionHistory
from votesync_cli.verify.reader import BlockBatch
from votesync_cli.verify.verdict import Place

SHORT = 60  # characters of a message that are quoted in a sentence
_HISTORY = "the histories of {} ({})"
_NO_HISTORY = "`send --session` and the text protocol leave none"
_NO_BENCH = "`bench` writes them at its end, up to 64 MB in all, and none with --no-history"
_CLOCK = "two histories from one machine since it was started (the same `boot`), as no other clocks can be compared"


class _Latest(NamedTuple):
    """Of all blocks so far, the one that was sent last."""

    invoked: int
    batch: BlockBatch
    place: int


class _Session:
    """How far the file has come in one session's history.

    `instead` is the first block that stands in the place of another message: (index of the message, batch, place in it).
    """

    __slots__ = ("expected", "furthest", "history", "instead", "seen", "swaps")

    def __init__(self, history: SessionHistory) -> None:
        self.history = history
        self.expected = self.furthest = 0  # the index behind the last block's, and the highest one that was expected before
        self.swaps = Findings()
        self.seen = bytearray(len(history))
        self.instead: tuple[int, BlockBatch, int] | None = None


class HistoryJudge:
    """Judges all four rules in one go."""

    def __init__(self, histories: Histories) -> None:
        self._histories = histories
        self._sessions = {name: _Session(history) for name, history in histories.sessions.items()}
        self._is_one_clock = len(histories.boots) <= 1
        self._clock = next(iter(histories.boots), "")
        self._latest: dict[str, _Latest] = {}
        self._loss, self._double, self._invented, self._late = (Findings() for _ in range(4))
        self._matched = 0
        self._strange: Counter[bytes] = Counter()

    def feed(self, batch: BlockBatch) -> None:
        """Match the blocks with the messages sent."""
        if not (batch.plain and self._is_one_clock and self._feed_fast(batch)):
            for place in range(len(batch)):
                self._match(batch, place)

    # --- in bulk ---

    def _feed_fast(self, batch: BlockBatch) -> bool:
        counts = Counter(batch.sessions)
        rows, nodes = {}, {}
        for name, count in counts.items():
            session = self._sessions.get(name)
            if session is None or not self._is_free(session, count):
                return False
            history, start = session.history, session.expected
            end = start + count
            columns = (history.times[start:end], history.invoked[start:end], history.acked[start:end])
            rows[name] = zip(history.texts(start, end), *columns, strict=True)
            nodes[name] = history.nodes[start]
        if any(nodes[name] != int(node) for name, node in set(zip(batch.sessions, batch.nodes, strict=True))):
            return False
        texts, times, invoked, acked = zip(*map(next, map(rows.__getitem__, batch.sessions)), strict=True)
        if list(texts) != batch.texts or list(times) != list(map(int, batch.times)) or _has_leading_zero(batch.times):
            return False
        latest = self._latest.get(self._clock)
        newest = list(accumulate(invoked, max, initial=latest.invoked if latest else 0))
        if not all(map(le, newest, acked)):
            return False
        if latest is None or newest[-1] > latest.invoked:
            self._latest[self._clock] = _Latest(newest[-1], batch, invoked.index(newest[-1]))
        self._matched += len(batch)
        for name, count in counts.items():
            session = self._sessions[name]
            session.seen[session.expected : session.expected + count] = b"\1" * count
            session.expected += count
        return True

    def _is_free(self, session: _Session, count: int) -> bool:
        """Whether none of the next messages needs a closer look."""
        history, start = session.history, session.expected
        end = start + count
        if end > len(history) or session.seen.find(1, start, end) >= 0:
            return False
        if len(set(history.nodes[start:end])) > 1:
            return False
        odd = (history.failed, history.holes, history.versions.keys())
        return all(not some or some.isdisjoint(range(start, end)) for some in odd)

    # --- block by block ---

    def _match(self, batch: BlockBatch, place: int) -> None:
        name = batch.sessions[place]
        session = self._sessions.get(name)
        if session is None:
            self._strange[name] += 1
            return
        index = self._index(session, batch, place)
        if index is None:
            self._unknown(session, batch, place)
            return
        history = session.history
        session.furthest, session.expected = max(session.furthest, session.expected), index + 1
        if session.seen[index]:
            here, seq = place_of(batch, place), history.first + index
            what = f"message {seq} of session {text_of(name)} in line {here.line} is a duplicate of an earlier one"
            self._double.add(what, here, earlier=Earlier(name, here.line, batch.times[place], batch.texts[place]))
            return
        session.seen[index] = 1
        self._matched += 1
        if session.expected < session.furthest:
            here, seq = place_of(batch, place), history.first + index
            what = f"session {text_of(name)}: line {here.line} has message {seq} after {history.first + session.furthest - 1}"
            session.swaps.add(what, here, earlier=Earlier(name, here.line))
        if index in history.versions and not self._match_version(history, index, batch, place):
            return
        if index in history.failed:
            here = place_of(batch, place)
            self._invented.add(f"line {here.line} contains a message that was rejected for good", here)
        elif int(batch.nodes[place]) not in history.nodes_of(index):
            here = place_of(batch, place)
            nodes = names([str(node) for node in sorted(history.nodes_of(index))])
            what = (
                f"line {here.line} names node {int(batch.nodes[place])}, but its client sent the message only to node {nodes}"
            )
            self._invented.add(what, here, *self._sent_place(session, index))
        self._watch_time(history, index, batch, place)

    def _match_version(self, history: SessionHistory, index: int, batch: BlockBatch, place: int) -> bool:
        """Whether the block may stand under a number that was used several times.

        It needs the text that was acknowledged, and may have the time of any try (rule 58).
        """
        here, held = place_of(batch, place), SentMessage(int(batch.times[place]), batch.texts[place])
        acked = [version for version in history.versions[index] if version.acked and not version.failed]
        lost = next((version.sent for version in acked if version.sent.text != held.text), None)
        if lost is not None:
            self._lose(history, index, lost, here, held)
            return False
        if any(version.sent == held and version.failed for version in history.versions[index]):
            self._invented.add(f"line {here.line} holds a message that its client was told can never be taken", here)
            return False
        return True

    def _index(self, session: _Session, batch: BlockBatch, place: int) -> int | None:
        """The index of the session's message that matches a block: the expected one, else any other with its time and text."""
        history, expected = session.history, session.expected
        time, text = batch.times[place], batch.texts[place]
        if not time.isdigit() or (time[:1] == b"0" and len(time) > 1):
            return None
        sent_at = int(time)
        if expected < len(history) and history.is_sent(expected, SentMessage(sent_at, text)):
            return expected
        matches = history.find(sent_at, text)
        return next((index for index in matches if not session.seen[index]), matches[0] if matches else None)

    def _unknown(self, session: _Session, batch: BlockBatch, place: int) -> None:
        """Handle a block of a known session that matches none of its messages: older or newer than the history, or invented."""
        history = session.history
        older = history.first > 1 and session.expected == 0
        newer = history.is_open and session.expected >= len(history)
        if older or newer or session.expected in history.elsewhere:
            self._strange[history.name] += 1
            return
        if session.instead is None:
            session.instead = session.expected, batch, place
        here = place_of(batch, place)
        what = f"no client sent the message in line {here.line}"
        if session.expected < len(history):
            what += f"; the next message of session {text_of(history.name)} is number {history.first + session.expected}"
        self._invented.add(what, here, *self._sent_place(session, min(session.expected, len(history) - 1)))

    def _sent_place(self, session: _Session, index: int) -> tuple[Place, ...]:
        if self._invented.count or index < 0:
            return ()
        history = session.history
        return self._histories.lines_about(history.name, history.first + index, history.sent(index))[:1]

    def _watch_time(self, history: SessionHistory, index: int, batch: BlockBatch, place: int) -> None:
        """Promise 5, checked in file order: no message may have been acknowledged before one above it was sent."""
        boot = history.boot_of(index)
        latest = self._latest.get(boot)
        if latest is not None and history.acked[index] < latest.invoked:
            below, above = place_of(batch, place), place_of(latest.batch, latest.place)
            early = latest.invoked - history.acked[index]
            self._late.add(
                f"line {below.line} was acknowledged {early:,} µs before line {above.line} was sent, but comes after it",
                above,
                below,
            )
        if latest is None or history.invoked[index] > latest.invoked:
            self._latest[boot] = _Latest(history.invoked[index], batch, place)

    # --- the results ---

    def swaps(self) -> dict[bytes, Findings]:
        """For `session-order`: of each session with blocks in the file, those that stand behind a later message of it."""
        return {name: session.swaps for name, session in self._sessions.items() if session.expected}

    def finish(self) -> tuple[Judged, ...]:
        """Find acknowledged messages that are missing, and return the results."""
        acked = sum(self._count_acked(session) for session in self._sessions.values())
        sessions = plural(len(self._sessions), "session")
        needs = "" if self._sessions else "a history with at least one session"
        unproven = needs
        untimed = needs or ("" if self._has_common_clock() else _CLOCK)
        detail = f"{plural(self._matched, 'block')} match what {sessions} sent"
        if self._strange:
            shown = names([text_of(name) or "a free form" for name in sorted(self._strange)])
            detail += f"; {plural(sum(self._strange.values()), 'block')} of {plural(len(self._strange), 'session')} not"
            why = _NO_BENCH if all(name.startswith(b"bench-") for name in self._strange) else _NO_HISTORY
            unproven = _HISTORY.format(f"session {shown}" if len(self._strange) == 1 else f"sessions {shown}", why)
        return (
            Judged("no-loss", f"{plural(acked, 'acknowledged message')} of {sessions}", self._loss, needs),
            Judged("no-duplicate", f"{plural(self._matched, 'message')} of {sessions}", self._double, needs),
            Judged("no-invention", detail, self._invented, unproven),
            Judged("real-time", f"{plural(acked, 'acknowledgement')} compared with messages sent later", self._late, untimed),
        )

    def _has_common_clock(self) -> bool:
        """Whether any two sessions were timed by one clock, so that something can be said about their order."""
        clocks = [boot for session in self._sessions.values() for boot in {boot for _, boot in session.history.boots}]
        return len(self._sessions) < 2 or len(set(clocks)) < len(clocks)

    def _count_acked(self, session: _Session) -> int:
        """The number of acknowledged messages; those not seen in the file are losses."""
        history = session.history
        acked = len(history) - history.acked.count(NEVER)
        index = session.seen.find(0)
        while index >= 0:
            if index in history.late:
                acked -= 1
            elif history.was_acked(index) and index not in history.holes:
                self._miss(session, index)
            index = session.seen.find(0, index + 1)
        return acked

    def _miss(self, session: _Session, index: int) -> None:
        """An acknowledged message is not in the file; maybe another one stands under its number."""
        history = session.history
        sent = next((version.sent for version in history.versions.get(index, ()) if version.acked), history.sent(index))
        if session.instead is not None and session.instead[0] == index:
            _, batch, place = session.instead
            time, text = batch.times[place], batch.texts[place]
            self._lose(history, index, sent, place_of(batch, place), SentMessage(int(time) if time.isdigit() else -1, text))
        else:
            self._lose(history, index, sent)

    def _lose(
        self, history: SessionHistory, index: int, sent: SentMessage, here: Place | None = None, held: SentMessage | None = None
    ) -> None:
        """What was acknowledged is lost; `held` at `here` is what the file has under its number."""
        if self._loss.count:
            self._loss.add("")
            return
        seq = history.first + index
        what = f"message {seq} of session {text_of(history.name)}, {_described(sent, held)}, was acknowledged"
        if here is None or held is None:
            what += " but is not in the file"
        else:
            what += f", but line {here.line} of the file has {_described(held, sent)} under its number"
        lines = self._histories.lines_about(history.name, seq, sent)
        self._loss.add(what, *lines, *([here] if here is not None else []))


def _described(sent: SentMessage, other: SentMessage | None) -> str:
    """A message in short; its time is told where the other one has the same text."""
    text = text_of(sent.text)
    shown = f'"{text if len(text) <= SHORT else f"{text[:SHORT]}…"}"'
    return f"{shown} of time {sent.time}" if other is not None and other.text == sent.text else shown


def _has_leading_zero(times: list[bytes]) -> bool:
    return b"\n0" in b"\n" + b"\n".join(times)
