"""The rules that need the clients' histories: `no-loss`, `no-duplicate`, `no-invention`, `real-time`.

A block is covered if it is a recorded message (see `matching`). A batch in which all blocks are the next messages of their
sessions is checked at once; otherwise each block is looked up.
"""

import re
from collections import Counter
from itertools import accumulate
from operator import le
from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.readers.history import NEVER, NO_CLOCK, Histories, MessageContent, Proof, SessionHistory
from votesync_cli.verify.readers.quoting import join_names, locate_block, printable_text
from votesync_cli.verify.readers.reader import BlockBatch
from votesync_cli.verify.rules.matching import UNSEEN, Match, MatchKind, SessionMatcher
from votesync_cli.verify.rules.rule_result import EarlierBlockQuery, RuleResult, Violations, describe_missing_histories
from votesync_cli.verify.verdict import Coverage, Place
from votesync_cli.verify.wording import NEEDS_KNOWN_FORM

_MAX_QUOTED_CHARS = 60  # of a message in a sentence
_MAX_UNREADABLE_BYTES = 8 * 1024 * 1024  # are searched for messages
_NEEDS_COMMON_CLOCK = "two histories from the same machine and the same `boot`, because other clocks cannot be compared"
_NEEDS_ALL_LINES = "histories without missing lines"


class _LatestSent(NamedTuple):
    """Of all blocks so far, the one that was sent last."""

    invoked: int
    batch: BlockBatch
    block: int  # its index in the batch


class _Substitute(NamedTuple):
    """The first block found where an acknowledged message was expected. It is reported if that message is lost."""

    kind: MatchKind
    number: int  # of the block in its session
    place: Place
    sent: MessageContent


class HistoryChecker:
    """Checks all four rules in one pass, and finds the `swaps` for `session-order`.

    With `allows_any_node`, a block may name a node that its client did not send the message to. `noun` is the user's word
    for a session.
    """

    def __init__(self, histories: Histories, *, allows_any_node: bool = False, noun: str = "session") -> None:
        self._histories = histories
        self._allows_any_node = allows_any_node
        self._noun = noun
        self._sessions = {name: SessionMatcher(history) for name, history in histories.sessions.items()}
        self._latest: dict[int, _LatestSent] = {}  # by clock
        self._substitutes: dict[tuple[bytes, int], _Substitute] = {}  # by session and index
        self._uncovered: Counter[bytes] = Counter()  # blocks, by session
        self._disputed: Counter[bytes] = Counter()  # those of them that stand in the place of an acknowledged message
        self._blocks = 0
        self._untimed = 0  # recorded blocks whose clock is unknown
        self._unknown_node = 0  # recorded blocks that name a node which their client may have used without a record
        self._unreadable = bytearray()  # the lines that name no session
        self.is_file_readable = True  # otherwise any message may be in it, as in a file that was saved as UTF-16
        self.reworded = 0  # acknowledged messages that are only in those lines
        self.swaps = Violations()
        self._losses = Violations()
        self._duplicates = Violations()
        self._inventions = Violations()
        self._real_time_violations = Violations()

    def feed(self, batch: BlockBatch) -> None:
        """Match the blocks with the messages sent."""
        self._blocks += len(batch)
        if not (batch.is_uniform and self._feed_fast(batch)):
            for block in range(len(batch)):
                self._feed_block(batch, block)

    def add_unreadable(self, lines: bytes) -> None:
        """Keep lines that are no message of a session. A message that one of them has in other words is not lost."""
        if len(self._unreadable) < _MAX_UNREADABLE_BYTES:
            self._unreadable += lines + b"\n"

    # --- in bulk ---

    def _feed_fast(self, batch: BlockBatch) -> bool:
        """Accept a batch whose blocks are the next messages of their sessions. Otherwise change nothing and return False.

        For speed, whole columns are compared with builtins.
        """
        counts = Counter(batch.sessions)
        rows = {}
        nodes = {}
        clocks = set[int]()
        for name, count in counts.items():
            session = self._sessions.get(name)
            if session is None or not session.can_accept_in_bulk(count):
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
        # For each block, take the next recorded row of its session. Then turn the rows into columns.
        texts, times, invoked, acked = zip(*map(next, map(rows.__getitem__, batch.sessions)), strict=True)
        if list(texts) != batch.texts or list(times) != list(map(int, batch.times)) or _has_leading_zero(batch.times):
            return False
        clock = clocks.pop()
        latest = self._latest.get(clock)
        # For `real-time`: no block may be acknowledged before the latest send of the blocks that precede it.
        newest = list(accumulate(invoked, max, initial=latest.invoked if latest else 0))
        if not all(map(le, newest, acked, strict=False)):
            return False
        if newest[-1] > newest[0]:
            self._latest[clock] = _LatestSent(newest[-1], batch, invoked.index(newest[-1]))
        for name, count in counts.items():
            self._sessions[name].accept_in_bulk(count)
        return True

    # --- block by block ---

    def _feed_block(self, batch: BlockBatch, block: int) -> None:
        name = batch.sessions[block]
        session = self._sessions.get(name)
        if session is None:
            if not name:
                self.add_unreadable(batch.body_of(block))
            self._uncovered[batch.sessions[block]] += 1
            return
        history = session.history
        highest = history.first + session.expected - 1
        match = session.match(_read_message(batch, block))
        seq = history.first + match.position
        if match.kind is MatchKind.REPEATED:
            place = locate_block(batch, block)
            what = f"message {seq} of {self._noun} {printable_text(name)} in line {place.line} is a duplicate of an earlier one"
            self._duplicates.add(
                what, place, earlier=EarlierBlockQuery(name, place.line, batch.times[block], batch.texts[block])
            )
        elif match.kind in (MatchKind.RECORDED, MatchKind.SWAPPED):
            if match.kind is MatchKind.SWAPPED:
                place = locate_block(batch, block)
                what = f"{self._noun} {printable_text(name)}: line {place.line} has message {seq} after message {highest}"
                self.swaps.add(what, place, earlier=EarlierBlockQuery(name, place.line))
            self._check_content(history, match.position, batch, block)
            self._check_time(history, match.position, batch, block)
        else:
            self._note_unrecorded(session, match, batch, block)

    def _note_unrecorded(self, session: SessionMatcher, match: Match, batch: BlockBatch, block: int) -> None:
        """Count a block that is not a recorded message as invented or as not covered."""
        history = session.history
        key = (history.name, match.position)
        if match.position >= 0 and key not in self._substitutes:
            self._substitutes[key] = _Substitute(
                match.kind, session.blocks, locate_block(batch, block), _read_message(batch, block)
            )
        if match.kind is MatchKind.UNKNOWN and session.has_complete_history:
            self._add_invention(history, match.position, locate_block(batch, block))
        else:
            self._uncovered[batch.sessions[block]] += 1

    def _check_content(self, history: SessionHistory, index: int, batch: BlockBatch, block: int) -> None:
        """Check that a recorded message may be in the file: not refused, with the acknowledged text, through its node."""
        is_refused = index in history.failed
        if versions := history.versions.get(index):
            found = _read_message(batch, block)
            lost = next((version.sent for version in versions if version.acked and version.sent.text != found.text), None)
            if lost is not None:
                self._add_loss(history, index, lost, _Substitute(MatchKind.UNKNOWN, 0, locate_block(batch, block), found))
                return
            is_refused = any(version.sent == found and version.failed and not version.acked for version in versions)
        node = int(batch.nodes[block])
        if is_refused:
            place = locate_block(batch, block)
            self._inventions.add(f"line {place.line} contains a message that was permanently rejected", place)
        elif self._allows_any_node or node == history.nodes[index] or node in history.nodes_of(index):
            return
        elif history.proofs[index] == Proof.EVERY_ATTEMPT:
            place = locate_block(batch, block)
            nodes = join_names([str(node) for node in sorted(history.nodes_of(index))])
            what = f"line {place.line} names node {node}, but its client sent the message only to node {nodes}"
            self._inventions.add(what, place, *self._find_invoke(history, index))
        else:
            self._unknown_node += 1

    def _check_time(self, history: SessionHistory, index: int, batch: BlockBatch, block: int) -> None:
        """Check `real-time`: a message must not be acknowledged before one that precedes it in the file was sent."""
        clock = history.clocks[index]
        if clock == NO_CLOCK:
            self._untimed += 1
            return
        latest = self._latest.get(clock)
        if latest is not None and history.acked[index] < latest.invoked:
            below = locate_block(batch, block)
            above = locate_block(latest.batch, latest.block)
            early = latest.invoked - history.acked[index]
            what = f"line {below.line} was acknowledged {early:,} µs before line {above.line} was sent, but comes after it"
            self._real_time_violations.add(what, above, below)
        if latest is None or history.invoked[index] > latest.invoked:
            self._latest[clock] = _LatestSent(history.invoked[index], batch, block)

    def _add_invention(self, history: SessionHistory, due: int, place: Place) -> None:
        what = f"no client sent the message in line {place.line}"
        if due >= 0:
            what += f"; the next message of {self._noun} {printable_text(history.name)} is number {history.first + due}"
        self._inventions.add(what, place, *self._find_invoke(history, due))

    def _find_invoke(self, history: SessionHistory, index: int) -> tuple[Place, ...]:
        """Return the line of the history that records the sending of a message, if it will be shown."""
        if self._inventions.count or index < 0:  # only the first violation is shown
            return ()
        return self._histories.find_message_lines(history.name, history.first + index, history.sent(index))[:1]

    # --- the results ---

    def recorded_sessions(self) -> set[bytes]:
        """Return the sessions all of whose blocks are recorded messages."""
        return self._sessions.keys() - self._uncovered.keys()

    def disputed_sessions(self) -> set[bytes]:
        """Return the sessions whose only unrecorded blocks have replaced acknowledged messages. Call `finish` first."""
        return self._disputed.keys() - (self._uncovered - self._disputed).keys()

    def finish(self) -> tuple[RuleResult, ...]:
        """Find acknowledged messages that are missing, and return the results."""
        for session in self._sessions.values():
            self._find_losses(session)
        histories = [session.history for session in self._sessions.values()]
        acked = sum(len(history) - history.acked.count(NEVER) for history in histories) - self._count_late()
        recorded = self._blocks - self._uncovered.total()
        sessions = plural(len(self._sessions), self._noun)
        coverage = Coverage(recorded, self._blocks, "message")
        needs = describe_missing_histories(self._uncovered.keys(), self.disputed_sessions(), self._noun)
        needs_for_details = needs if self._uncovered or not self._blocks else _NEEDS_ALL_LINES
        if _have_common_clock(histories):
            real_time_detail = f"{plural(acked, 'acknowledgement')} compared with messages sent later"
            real_time_coverage = Coverage(recorded - self._untimed, self._blocks, "message")
            real_time_needs = needs_for_details
        else:
            real_time_detail = "each client has its own clock"
            real_time_coverage = Coverage(0, self._blocks, "message")
            real_time_needs = _NEEDS_COMMON_CLOCK
        found = plural(recorded, "message")
        invention_detail = f"{found} found in the histories of {sessions}"
        invention_coverage = Coverage(recorded - self._unknown_node, self._blocks, "message")
        loss_detail = f"{plural(acked, 'acknowledged message')} from {sessions}"
        no_loss = RuleResult("no-loss", loss_detail, self._losses, coverage, needs, has_compared_nothing=not acked)
        if self.reworded:
            no_loss = no_loss._replace(coverage=Coverage(recorded, recorded + self.reworded, "message"), needs=NEEDS_KNOWN_FORM)
        real_time = RuleResult("real-time", real_time_detail, self._real_time_violations, real_time_coverage, real_time_needs)
        first_ack = min((min(history.acked) for history in histories if history.acked), default=NEVER)
        has_later_message = any(sent > first_ack for history in histories for sent in reversed(history.invoked))
        return (
            no_loss,
            RuleResult("no-duplicate", f"{found} from {sessions}", self._duplicates, coverage, needs),
            RuleResult("no-invention", invention_detail, self._inventions, invention_coverage, needs_for_details),
            real_time._replace(has_compared_nothing=not has_later_message),
        )

    def _count_late(self) -> int:
        """Count the messages that were acknowledged too late to be in the checked part of the file."""
        count = 0
        for session in self._sessions.values():
            count += sum(1 for index in session.history.late if session.seen[index] == UNSEEN)
        return count

    def _find_losses(self, session: SessionMatcher) -> None:
        """Record each acknowledged message of a session that is not in the file."""
        history = session.history
        missing_before = self._losses.count + self.reworded
        position = 0  # in the unreadable lines, which have the messages of a session in their order
        index = -1
        while (index := session.seen.find(UNSEEN, index + 1)) >= 0:
            if not history.proofs[index] or index in history.late:
                continue
            position = self._find_unreadable(history.acknowledged(index), position)
            if position >= 0 or not self.is_file_readable:
                self.reworded += 1
                continue
            substitute = self._substitutes.get((history.name, index))
            self._add_loss(history, index, history.acknowledged(index), substitute)
            if substitute is not None and substitute.kind is MatchKind.UNKNOWN and not session.has_complete_history:
                self._add_invention(history, index, substitute.place)
                self._disputed[history.name] += 1
        if self._losses.count + self.reworded == missing_before and session.blocks < session.count_required_blocks():
            what = f"message {history.highest_acked} of {self._noun} {printable_text(history.name)} was acknowledged"
            self._losses.add(f"{what}, but the file has only {plural(session.blocks, 'message')} of that {self._noun}")

    def _find_unreadable(self, sent: MessageContent, start: int) -> int:
        """Return where the next unreadable line has the time and then the text of a message. -1 means nowhere."""
        if start < 0 or not self._unreadable:
            return -1
        # A line without the text matches too, so that it is not searched again wherever it repeats the time.
        pattern = re.compile(rb"(?<!\d)%d(?!\d)(?:.*(%b)|.*)" % (sent.time, re.escape(sent.text[:_MAX_QUOTED_CHARS])))
        return next((match.end() for match in pattern.finditer(self._unreadable, start) if match[1] is not None), -1)

    def _add_loss(self, history: SessionHistory, index: int, sent: MessageContent, substitute: _Substitute | None) -> None:
        if self._losses.count:  # only the first violation is shown
            self._losses.add("")
            return
        seq = history.first + index
        found = None  # the other message that the file has in its place
        if substitute is not None and substitute.kind is MatchKind.UNKNOWN:
            found = substitute.sent
        what = f"message {seq} of {self._noun} {printable_text(history.name)}, {_quote_message(sent, found)}, was acknowledged"
        lines = self._histories.find_message_lines(history.name, seq, sent)
        if substitute is None:
            self._losses.add(f"{what} but is not in the file", *lines)
            return
        place = substitute.place
        if found is None:
            what += f", but line {place.line} has it as number {substitute.number}: an earlier message is missing"
        else:
            what += f", but line {place.line} of the file has {_quote_message(found, sent)} in its place"
        self._losses.add(what, *lines, place)


def _read_message(batch: BlockBatch, block: int) -> MessageContent:
    """Return the time and text of a block. A time that no client of the JSON protocol can have sent is -2."""
    time = batch.times[block]
    is_valid = time.isdigit() and (len(time) == 1 or not time.startswith(b"0"))
    return MessageContent(int(time) if is_valid else -2, batch.texts[block])


def _have_common_clock(histories: list[SessionHistory]) -> bool:
    """Return True if two sessions were timed by the same clock, or if there are fewer than two."""
    used = [history for history in histories if len(history)]
    clocks = [clock for history in used for clock in set(history.clocks) - {NO_CLOCK}]
    return len(used) < 2 or len(set(clocks)) < len(clocks)


def _quote_message(sent: MessageContent, other: MessageContent | None) -> str:
    """Quote a shortened message. Add its time if the `other` message has the same text."""
    text = printable_text(sent.text)
    if len(text) > _MAX_QUOTED_CHARS:
        text = f"{text[:_MAX_QUOTED_CHARS]}…"
    if other is not None and other.text == sent.text:
        return f'"{text}" with time {sent.time}' if sent.time >= 0 else f'"{text}" with a time in another form'
    return f'"{text}"'


def _has_leading_zero(times: list[bytes]) -> bool:
    return b"\n0" in b"\n" + b"\n".join(times)
