"""The rules that need the clients' histories: `no-loss`, `no-duplicate`, `no-invention`, `real-time`.

A block is covered if it is a recorded message (see `matching`). A batch in which all blocks are the next messages of their
sessions is checked at once; otherwise each block is looked up.
"""

from __future__ import annotations

from collections import Counter
from itertools import accumulate
from operator import le
from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.findings import Earlier, Findings, Judged, describe_missing_histories, names, place_of, text_of
from votesync_cli.verify.history import NEVER, NO_CLOCK, Histories, Proof, SentMessage, SessionHistory
from votesync_cli.verify.matching import UNSEEN, Kind, Match, SessionMatcher
from votesync_cli.verify.reader import BlockBatch
from votesync_cli.verify.verdict import Coverage, Place

SHORT = 60  # characters of a message that are quoted in a sentence
_CLOCK = "two histories from one machine since it was started (the same `boot`), as no other clocks can be compared"
_ALL_LINES = "histories in which no line is missing"


class _Latest(NamedTuple):
    """Of all blocks so far, the one that was sent last."""

    invoked: int
    batch: BlockBatch
    place: int


class _Substitute(NamedTuple):
    """The first block that stands where an acknowledged message is due. It matters if that message turns out to be lost."""

    kind: Kind
    number: int  # of the block in its session
    place: Place
    sent: SentMessage


class HistoryJudge:
    """Judges all four rules in one go, and finds the `swaps` for `session-order`."""

    def __init__(self, histories: Histories) -> None:
        self._histories = histories
        self._sessions = {name: SessionMatcher(history) for name, history in histories.sessions.items()}
        self._latest: dict[int, _Latest] = {}  # by clock
        self._substitutes: dict[tuple[bytes, int], _Substitute] = {}  # by session and index
        self._uncovered: Counter[bytes] = Counter()  # blocks, by session
        self._blocks = 0
        self._untimed = 0  # recorded blocks whose clock is unknown
        self._unrouted = 0  # recorded blocks that name a node which their client may have used without a record
        self.swaps = Findings()
        self._loss = Findings()
        self._double = Findings()
        self._invented = Findings()
        self._late = Findings()

    def feed(self, batch: BlockBatch) -> None:
        """Match the blocks with the messages sent."""
        self._blocks += len(batch)
        if not (batch.plain and self._feed_fast(batch)):
            for place in range(len(batch)):
                self._feed_block(batch, place)

    # --- in bulk ---

    def _feed_fast(self, batch: BlockBatch) -> bool:
        counts = Counter(batch.sessions)
        rows = {}
        nodes = {}
        clocks = set[int]()
        for name, count in counts.items():
            session = self._sessions.get(name)
            if session is None or not session.is_plain(count):
                return False
            history = session.history
            part = slice(session.expected, session.expected + count)
            columns = (history.times[part], history.invoked[part], history.acked[part])
            rows[name] = zip(history.texts(part.start, part.stop), *columns, strict=True)
            nodes[name] = history.nodes[part.start]
            clocks.update(history.clocks[part])
        if len(clocks) > 1 or NO_CLOCK in clocks:
            return False
        if any(nodes[name] != int(node) for name, node in set(zip(batch.sessions, batch.nodes, strict=True))):
            return False
        texts, times, invoked, acked = zip(*map(next, map(rows.__getitem__, batch.sessions)), strict=True)
        if list(texts) != batch.texts or list(times) != list(map(int, batch.times)) or _has_leading_zero(batch.times):
            return False
        clock = clocks.pop()
        latest = self._latest.get(clock)
        newest = list(accumulate(invoked, max, initial=latest.invoked if latest else 0))
        if not all(map(le, newest, acked)):
            return False
        if newest[-1] > newest[0]:
            self._latest[clock] = _Latest(newest[-1], batch, invoked.index(newest[-1]))
        for name, count in counts.items():
            self._sessions[name].skip(count)
        return True

    # --- block by block ---

    def _feed_block(self, batch: BlockBatch, place: int) -> None:
        name = batch.sessions[place]
        session = self._sessions.get(name)
        if session is None:
            self._uncovered[name] += 1
            return
        history = session.history
        highest = history.first + session.expected - 1
        match = session.match(_read_message(batch, place))
        seq = history.first + match.position
        if match.kind is Kind.REPEATED:
            here = place_of(batch, place)
            what = f"message {seq} of session {text_of(name)} in line {here.line} is a duplicate of an earlier one"
            self._double.add(what, here, earlier=Earlier(name, here.line, batch.times[place], batch.texts[place]))
        elif match.kind in (Kind.RECORDED, Kind.SWAPPED):
            if match.kind is Kind.SWAPPED:
                here = place_of(batch, place)
                what = f"session {text_of(name)}: line {here.line} has message {seq} after {highest}"
                self.swaps.add(what, here, earlier=Earlier(name, here.line))
            self._check_content(history, match.position, batch, place)
            self._check_time(history, match.position, batch, place)
        else:
            self._note_unrecorded(session, match, batch, place)

    def _note_unrecorded(self, session: SessionMatcher, match: Match, batch: BlockBatch, place: int) -> None:
        history = session.history
        key = (history.name, match.position)
        if match.position >= 0 and key not in self._substitutes:
            self._substitutes[key] = _Substitute(
                match.kind, session.blocks, place_of(batch, place), _read_message(batch, place)
            )
        if match.kind is Kind.UNKNOWN and session.is_whole:
            self._add_invention(history, match.position, place_of(batch, place))
        else:
            self._uncovered[history.name] += 1

    def _check_content(self, history: SessionHistory, index: int, batch: BlockBatch, place: int) -> None:
        """Check that a recorded message may be in the file: not refused, with the acknowledged text, through its node."""
        is_refused = index in history.failed
        if versions := history.versions.get(index):
            held = _read_message(batch, place)
            lost = next((version.sent for version in versions if version.acked and version.sent.text != held.text), None)
            if lost is not None:
                self._add_loss(history, index, lost, _Substitute(Kind.UNKNOWN, 0, place_of(batch, place), held))
                return
            is_refused = any(version.sent == held and version.failed and not version.acked for version in versions)
        node = int(batch.nodes[place])
        if is_refused:
            here = place_of(batch, place)
            self._invented.add(f"line {here.line} contains a message that was rejected for good", here)
        elif node == history.nodes[index] or node in history.nodes_of(index):
            return
        elif history.proofs[index] == Proof.EVERY_TRY:
            here = place_of(batch, place)
            nodes = names([str(node) for node in sorted(history.nodes_of(index))])
            what = f"line {here.line} names node {node}, but its client sent the message only to node {nodes}"
            self._invented.add(what, here, *self._find_invoke(history, index))
        else:
            self._unrouted += 1

    def _check_time(self, history: SessionHistory, index: int, batch: BlockBatch, place: int) -> None:
        """Promise 5, checked in file order: no message may have been acknowledged before one above it was sent."""
        clock = history.clocks[index]
        if clock == NO_CLOCK:
            self._untimed += 1
            return
        latest = self._latest.get(clock)
        if latest is not None and history.acked[index] < latest.invoked:
            below = place_of(batch, place)
            above = place_of(latest.batch, latest.place)
            early = latest.invoked - history.acked[index]
            what = f"line {below.line} was acknowledged {early:,} µs before line {above.line} was sent, but comes after it"
            self._late.add(what, above, below)
        if latest is None or history.invoked[index] > latest.invoked:
            self._latest[clock] = _Latest(history.invoked[index], batch, place)

    def _add_invention(self, history: SessionHistory, due: int, here: Place) -> None:
        what = f"no client sent the message in line {here.line}"
        if due >= 0:
            what += f"; the next message of session {text_of(history.name)} is number {history.first + due}"
        self._invented.add(what, here, *self._find_invoke(history, due))

    def _find_invoke(self, history: SessionHistory, index: int) -> tuple[Place, ...]:
        if self._invented.count or index < 0:  # only the first violation is shown
            return ()
        return self._histories.lines_about(history.name, history.first + index, history.sent(index))[:1]

    # --- the results ---

    def recorded_sessions(self) -> set[bytes]:
        """Return the sessions all of whose blocks are recorded messages."""
        return self._sessions.keys() - self._uncovered.keys()

    def finish(self) -> tuple[Judged, ...]:
        """Find acknowledged messages that are missing, and return the results."""
        for session in self._sessions.values():
            self._find_losses(session)
        histories = [session.history for session in self._sessions.values()]
        acked = sum(len(history) - history.acked.count(NEVER) for history in histories) - self._count_late()
        recorded = self._blocks - self._uncovered.total()
        sessions = plural(len(self._sessions), "session")
        coverage = Coverage(recorded, self._blocks, "message")
        needs = describe_missing_histories(self._uncovered)
        needs_more = needs if self._uncovered or not self._blocks else _ALL_LINES
        routed = Coverage(recorded - self._unrouted, self._blocks, "message")
        timed = Coverage(recorded - self._untimed, self._blocks, "message")
        compared = f"{plural(acked, 'acknowledgement')} compared with messages sent later"
        real_time = Judged("real-time", compared, self._late, timed, needs_more)
        if not _have_common_clock(histories):
            real_time = Judged(
                "real-time", "each client has its own clock", self._late, Coverage(0, self._blocks, "message"), _CLOCK
            )
        matching = f"{plural(recorded, 'block')} match what {sessions} sent"
        return (
            Judged("no-loss", f"{plural(acked, 'acknowledged message')} of {sessions}", self._loss, coverage, needs),
            Judged("no-duplicate", f"{plural(recorded, 'message')} of {sessions}", self._double, coverage, needs),
            Judged("no-invention", matching, self._invented, routed, needs_more),
            real_time,
        )

    def _count_late(self) -> int:
        """Count the messages that were acknowledged too late to be in the checked part of the file."""
        return sum(session.seen[index] == UNSEEN for session in self._sessions.values() for index in session.history.late)

    def _find_losses(self, session: SessionMatcher) -> None:
        history = session.history
        before = self._loss.count
        index = -1
        while (index := session.seen.find(UNSEEN, index + 1)) >= 0:
            if not history.proofs[index] or index in history.late:
                continue
            substitute = self._substitutes.get((history.name, index))
            self._add_loss(history, index, history.acknowledged(index), substitute)
            if substitute is not None and substitute.kind is Kind.UNKNOWN and not session.is_whole:
                self._add_invention(history, index, substitute.place)
        if self._loss.count == before and session.blocks < history.highest_acked and not session.is_whole:
            what = f"message {history.highest_acked} of session {text_of(history.name)} was acknowledged"
            self._loss.add(f"{what}, but the file has only {plural(session.blocks, 'message')} of that session")

    def _add_loss(self, history: SessionHistory, index: int, sent: SentMessage, substitute: _Substitute | None) -> None:
        if self._loss.count:  # only the first violation is shown
            self._loss.add("")
            return
        seq = history.first + index
        held = substitute.sent if substitute is not None and substitute.kind is Kind.UNKNOWN else None
        what = f"message {seq} of session {text_of(history.name)}, {_described(sent, held)}, was acknowledged"
        lines = self._histories.lines_about(history.name, seq, sent)
        if substitute is None:
            self._loss.add(f"{what} but is not in the file", *lines)
            return
        here = substitute.place
        if held is None:
            what += f", but line {here.line} has it as number {substitute.number}: an earlier message is missing"
        else:
            what += f", but line {here.line} of the file has {_described(held, sent)} under its number"
        self._loss.add(what, *lines, here)


def _read_message(batch: BlockBatch, place: int) -> SentMessage:
    """Return the time and text of a block. A time that no client of the JSON protocol can have sent is -2."""
    time = batch.times[place]
    is_valid = time.isdigit() and (len(time) == 1 or not time.startswith(b"0"))
    return SentMessage(int(time) if is_valid else -2, batch.texts[place])


def _have_common_clock(histories: list[SessionHistory]) -> bool:
    """Whether any two sessions were timed by one clock, so that something can be said about their order."""
    used = [history for history in histories if len(history)]
    clocks = [clock for history in used for clock in set(history.clocks) - {NO_CLOCK}]
    return len(used) < 2 or len(set(clocks)) < len(clocks)


def _described(sent: SentMessage, other: SentMessage | None) -> str:
    """A message in short; its time is told where the other one has the same text."""
    text = text_of(sent.text)
    shown = f'"{text if len(text) <= SHORT else f"{text[:SHORT]}…"}"'
    return f"{shown} of time {sent.time}" if other is not None and other.text == sent.text and sent.time >= 0 else shown


def _has_leading_zero(times: list[bytes]) -> bool:
    return b"\n0" in b"\n" + b"\n".join(times)
