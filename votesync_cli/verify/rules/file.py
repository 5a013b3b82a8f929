"""The rules that need only the file: `framing`, `order`, `session-order`, `complete`.

For speed, each rule first checks a whole batch with builtins. Only if that fails does it check the blocks one by one.
"""

from collections.abc import Collection
from decimal import Decimal
from functools import partial
from itertools import compress, count, islice, pairwise, starmap
from operator import eq, le, lt, ne, not_
from typing import Any, Literal

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.result import PagePart, plural
from votesync_cli.verify.readers.client_starts import ClientStarts
from votesync_cli.verify.readers.quoting import locate_block, parse_number, printable_text
from votesync_cli.verify.readers.reader import (
    CRLF_LINE,
    LONE_HEADER,
    UNKNOWN_LINE,
    BlockBatch,
    FileEnd,
    IndexedBlock,
    Malformed,
)
from votesync_cli.verify.rules.rule_result import RuleResult, Violations, describe_missing_histories
from votesync_cli.verify.verdict import Coverage, Place
from votesync_cli.verify.wording import NEEDS_ALL_TIMES, NEEDS_BLOCK, NEEDS_ONE_TIME, capitalize

Author = Literal["built-in", "user", "unknown"]  # whose nodes have written the file, according to the evidence

EXPECTED_FORM = """Each message is two lines, the first with a space at its end, and a line of 56 # ends each round:
  Container <node id>
  Mensagem: client <name> time: <microseconds> - message: <text>
  ########################################################"""
FREE_FORM = "line {line} lacks `client <name> time: <microseconds> - message: <text>`"
RESTART_HINT = "If the nodes were stopped while they wrote it, starting them completes the file."
STOP_HINT = "Either the nodes were stopped within that round, or their program never ends it with 56 # and a newline."
_MAY_BE_RESTARTED = "The client may have been started again there, as in a second run"
_WHOLE_PARTS_HINT = "That is a mistake unless votesync's own nodes wrote the file, because they ignore decimals."
_MAX_LONE_HEADERS = 20


class FramingChecker:
    """`framing`: every byte belongs to a block or to a separator. `complete`: the last round and line are finished."""

    def __init__(self) -> None:
        self.findings = Violations()
        self.blocks = 0
        self.rounds = 0
        self.separator_forms: set[bytes] = set()  # as in `BlockBatch.gaps`
        self.free_form_blocks = 0
        self.first_free_form: Place | None = None
        self.first_message: tuple[bytes, bytes, bytes] | None = None  # its session, time and text
        self.has_zeros = False
        self.unread_messages = 0  # in malformed lines, so that no other rule sees them
        self.crlf_messages = 0  # those of them whose line ends in CR LF, which is a difference in format
        self.has_unknown_words = False  # in a malformed line that is neither empty nor only a row of symbols
        self.lone_headers: list[Malformed] = []  # the first ones
        self._last: BlockBatch | None = None

    def feed(self, batch: BlockBatch) -> None:
        """Count the blocks and rounds, and remember the last batch that has a block."""
        self._last = batch or self._last
        self.blocks += len(batch)
        self.rounds += len(batch.round_starts)
        self.separator_forms.update(map(batch.gaps.__getitem__, batch.round_starts))
        if not batch.is_uniform:
            self.free_form_blocks += batch.times.count(b"")
            if self.first_free_form is None and b"" in batch.times:
                self.first_free_form = locate_block(batch, batch.times.index(b""))
        if self.first_message is None:
            rows = zip(batch.sessions, batch.times, batch.texts, strict=True)
            self.first_message = next((row for row in rows if row[0]), None)

    def reject_free_form(self) -> None:
        """Count the blocks without a session and a time as violations. Only clients of the text protocol may send such."""
        if block := self.first_free_form:
            self.findings.add(FREE_FORM.format(line=block.line + 1), block, count=self.free_form_blocks, hint=EXPECTED_FORM)

    def add_malformed(self, malformed: Malformed) -> None:
        """Record malformed lines as violations."""
        self.has_zeros |= b"\0" in malformed.text
        self.unread_messages += b"Mensagem" in malformed.text
        self.crlf_messages += malformed.reason == CRLF_LINE and b"Mensagem" in malformed.text
        self.has_unknown_words |= malformed.reason == UNKNOWN_LINE and any(map(str.isalnum, printable_text(malformed.text)))
        if malformed.text == SEPARATOR.rstrip():  # one without a block before it
            self.separator_forms.add(SEPARATOR)
        if malformed.reason == LONE_HEADER and len(self.lone_headers) < _MAX_LONE_HEADERS:
            self.lone_headers.append(malformed)
        place = Place(malformed.line, printable_text(malformed.text))
        what = f"line {malformed.line}: {malformed.reason}"
        self.findings.add(what, place, count=malformed.count, hint=EXPECTED_FORM)

    def finish(self) -> RuleResult:
        """Return the result of `framing`."""
        detail = f"{plural(self.blocks, 'message')}, {plural(self.rounds, 'separator')}"
        if self.free_form_blocks:
            detail += f"; {plural(self.free_form_blocks, 'free-form message')}"
        return RuleResult("framing", detail, self.findings, Coverage(self.blocks, self.blocks, "message"), NEEDS_BLOCK)

    def check_end(self, end: FileEnd, *, is_growing: bool, recorded_size: int, hint: str) -> RuleResult:
        """Return the result of `complete`.

        An unfinished last round or line is a violation, unless the file is growing. So is a file that is shorter than recorded.
        `hint` says why a round may be unfinished.
        """
        findings = Violations()
        if is_growing and (end.torn is not None or end.open_round_line):
            coverage = Coverage(self.rounds, self.rounds + 1, "round")
            needs = "a file that is no longer being written"
            return RuleResult("complete", "the last round is still being written", findings, coverage, needs)
        detail = "restarting the cluster may complete the file" if hint == RESTART_HINT else ""
        if end.size < recorded_size:
            findings.add("the file is shorter than it was when the run was recorded")
            detail = ""
        elif end.torn is not None:
            self.has_zeros |= b"\0" in end.torn
            what = f"the file ends in the middle of a line or a message (line {end.torn_line})"
            findings.add(what, Place(end.torn_line, printable_text(end.torn)), hint=hint)
        elif end.open_round_line and self._last:
            last = locate_block(self._last, len(self._last) - 1)
            what = f"the last round starts at line {end.open_round_line} and has no separator at its end"
            if not self.rounds:
                what = f"the file has {plural(self.blocks, 'message')}, but no separator: a line of 56 # has to end each round"
            if hint != RESTART_HINT and last.text.rstrip().endswith("#" * 56):
                hint = "The 56 # need a line of their own: write a newline after each message."
            findings.add(what, last, hint=hint)
        else:
            detail = "the last round is complete"
        if not self.blocks:
            detail = ""
        return RuleResult("complete", detail, findings, Coverage(self.rounds, self.rounds, "round"), NEEDS_BLOCK)


class RoundOrderChecker:
    """`order`: within a round, the blocks are sorted by time. Blocks without a valid time are skipped.

    The user's nodes have to sort by the exact value, and may put equal times in any order. The built-in node sorts by the
    whole part and then by node id, so its neighbours pass if they are in that order, or if their exact values ascend.
    If the `author` is unknown, a pair fails only if it is wrong for both.
    """

    def __init__(self, author: Author) -> None:
        self.findings = Violations()
        self._author = author
        self._is_in_order = lt if author == "built-in" else le  # by the exact times alone
        self._doubts = Violations()  # pairs that are right only for the built-in node
        self._last: IndexedBlock | None = None  # the previous block, if it is in the same round
        self._compared = 0
        self._skipped = 0
        self._has_compared_times = False  # some round has two different times

    def feed(self, batch: BlockBatch) -> None:
        """Compare neighbours; the last block of a batch is compared with the first of the next."""
        if not batch.is_uniform:
            self._feed_each_block(batch)
            return
        if not batch.gaps[0] and self._last is not None:
            self._compare(self._last, (batch, 0))
        self._compared += len(batch)
        times: list[Any] = batch.times
        if not batch.time_width:
            times = list(map(int, times))
        if not self._has_compared_times:
            self._has_compared_times = any(starmap(ne, compress(pairwise(times), map(not_, islice(batch.gaps, 1, None)))))
        # One byte per pair of neighbours, so that `find` can jump to the few pairs that need a closer look.
        in_order = bytes(map(self._is_in_order, times, islice(times, 1, None), strict=False))
        index = in_order.find(0)
        while index >= 0:
            if not batch.gaps[index + 1]:
                self._compare((batch, index), (batch, index + 1))
            index = in_order.find(0, index + 1)
        self._last = None if batch.gaps[-1] else (batch, len(batch) - 1)

    def _feed_each_block(self, batch: BlockBatch) -> None:
        for index in range(len(batch)):
            if batch.gaps[index]:
                self._last = None
            if not batch.times[index]:
                self._skipped += 1
                continue
            self._compared += 1
            if self._last is not None:
                self._compare(self._last, (batch, index))
            self._last = (batch, index)
        if batch.gaps[-1]:
            self._last = None

    def _compare(self, first: IndexedBlock, second: IndexedBlock) -> None:
        """Record a violation if two neighbouring blocks are out of order."""
        first_time = _read_time(*first)
        second_time = _read_time(*second)
        self._has_compared_times |= first_time != second_time
        if self._is_in_order(first_time, second_time):
            return
        is_tie = self._author != "user" and int(first_time) == int(second_time)  # for the built-in node
        is_by_node = is_tie and int(first[0].nodes[first[1]]) <= int(second[0].nodes[second[1]])
        if is_by_node and (self._author == "built-in" or self._doubts.count):
            return
        field = "node id" if is_tie and self._author == "built-in" else "time"
        above = locate_block(*first)
        below = locate_block(*second)
        what = f"line {below.line} comes after line {above.line} in the same round, but has a smaller {field}"
        (self._doubts if is_by_node else self.findings).add(what, above, below)

    def finish(self, file: FramingChecker, remarks: list[PagePart]) -> RuleResult:
        """Return the result of `order`. If that depends on an unknown author, add the first such pair to the `remarks`."""
        total = self._compared + self._skipped
        if self._compared and self._author != "built-in":
            unchecked = partial(RuleResult, "order", findings=Violations(), coverage=Coverage(0, total, "message"))
            if not file.rounds:
                return unchecked("no round ends with a separator", needs="a separator, without which there are no rounds")
            if self._doubts.count and not self.findings.count:
                doubt = self._doubts.first
                remarks += [f"{capitalize(doubt.what)}. {_WHOLE_PARTS_HINT}", doubt.quote]
                return unchecked("only the whole parts of the times are sorted", needs="the project or the run of the file")
            if len(file.separator_forms) > 1 and not self.findings.count:
                return unchecked("some lines only resemble a separator, and may end no round", needs="separators of one form")
        parts = []
        if self.findings.count:
            parts.append(f"{plural(self._compared, 'message')} checked")
        elif self._compared:
            key = "time and node id" if self._author == "built-in" else "time"
            parts.append(f"{plural(self._compared, 'message')} sorted by {key} within their rounds")
        if self._skipped:
            parts.append(f"{plural(self._skipped, 'message')} without a valid time")
        coverage = Coverage(self._compared, total, "message")
        needs = NEEDS_ALL_TIMES if self._compared else NEEDS_ONE_TIME
        detail = "; ".join(parts)
        return RuleResult("order", detail, self.findings, coverage, needs, has_compared_nothing=not self._has_compared_times)


def _read_time(batch: BlockBatch, index: int) -> Decimal | int:
    time = batch.times[index]
    return Decimal(time.decode()) if b"." in time else int(time)


class SessionOrderChecker:
    """`session-order`: the blocks of each session are in the order in which its client sent them.

    Only a history proves a violation, because a client may send any numbers in any order. Without one, a session is covered
    if its texts are consecutive integers from each of the `starts` to the next. Memory: one entry per session.
    `noun` is the user's word for a session.
    """

    def __init__(self, noun: str, starts: ClientStarts) -> None:
        self._noun = noun
        self._starts = starts
        self._last_line: dict[bytes, int] = {}  # by session: its last block, or a line with no start between the two
        self.new_counts: dict[bytes, int] = {}  # by session: the line of the last start at which it restarted its numbers
        self._back_at_first: set[bytes] = set()  # those that went back to their first number where no start is recorded
        self._next_number: dict[bytes, int] = {}  # of each session whose texts have been consecutive integers so far
        self.unnumbered: set[bytes] = set()  # all other sessions
        self._jumps: dict[bytes, str] = {}  # by session: where its numbers stopped being consecutive
        self._first_number: dict[bytes, int] = {}
        self.skipping: set[bytes] = set()  # those that had begun to count, and whose next number was too high there

    @property
    def session_count(self) -> int:
        """How many sessions there are."""
        return len(self._next_number) + len(self.unnumbered - {b""})

    @property
    def first_number(self) -> int:
        """The highest number with which a session begins to count."""
        return max(self._first_number.values(), default=0)

    def feed(self, batch: BlockBatch) -> None:
        """Compare the texts with one counter per session; on a mismatch, check each block."""
        expected = self._next_number
        present = set(batch.sessions)
        if present <= self.unnumbered:
            return
        has_start = self._starts.list_between(batch.line, batch.last_line)
        if has_start or not batch.is_numeric or not batch.is_uniform or not self.unnumbered.isdisjoint(present):
            self._feed_each_block(batch)
            return
        counters = {session: count(expected[session]) for session in present if session in expected}
        try:
            for session in present - counters.keys():
                self._first_number[session] = int(batch.texts[batch.sessions.index(session)])
                counters[session] = count(self._first_number[session])
            # For speed, builtins compare each text with the next value of its session's counter.
            is_consecutive = all(
                map(eq, map(int, batch.texts), map(next, map(counters.__getitem__, batch.sessions)), strict=False)
            )
        except ValueError:  # an empty text, or one of more digits than `int` accepts
            is_consecutive = False
        if not is_consecutive:
            self._feed_each_block(batch)
            return
        for session, counter in counters.items():
            expected[session] = next(counter)
            self._last_line[session] = batch.line

    def _feed_each_block(self, batch: BlockBatch) -> None:
        for index, (session, text) in enumerate(zip(batch.sessions, batch.texts, strict=True)):
            if session in self.unnumbered:
                continue
            number = parse_number(text) if session else None
            expected = self._next_number.pop(session, number)
            line = batch.line_of(index)
            if number is not None and (number == expected or self._begin_new_count(session, number, line)):
                self._first_number.setdefault(session, number)
                self._last_line[session] = line
                self._next_number[session] = number + 1
                continue
            self.unnumbered.add(session)
            if number is not None and expected is not None:
                jump = f"repeats the number {number}" if number == expected - 1 else f"goes from {expected - 1} to {number}"
                self._jumps[session] = f"{self._noun} {printable_text(session)} {jump} at line {line}"
                first = self._first_number[session]
                has_counted = first <= 1 or expected - 1 > first  # a single high number may be a random one, or a time
                if has_counted and number > expected:
                    self.skipping.add(session)
                if number == first < expected - 1:
                    self._back_at_first.add(session)

    def _begin_new_count(self, session: bytes, number: int, line: int) -> bool:
        """Let a session count from this number if a recorded start explains that, and return whether one does."""
        is_back_at_first = number == self._first_number[session]
        start_line = self._starts.find_new_count(self._last_line[session], line, is_back_at_first=is_back_at_first)
        if start_line:
            self.new_counts[session] = start_line
            self._first_number[session] = number
        return bool(start_line)

    def describe_new_counts(self, recorded: Collection[bytes]) -> str:
        """Return a sentence if sessions that are not `recorded` in a history restart their numbers after a start; or ""."""
        lines = [line for session, line in self.new_counts.items() if session not in recorded]
        if not lines:
            return ""
        return f"The clients' latest run begins at line {max(lines)}. Their numbers are checked within each run."

    def describe_skip(self, recorded: Collection[bytes]) -> str:
        """Return a sentence on the first number that is too high, in a session that is not `recorded` in a history; or ""."""
        for session, jump in self._jumps.items():
            if session in self.skipping and session not in recorded:
                return f"{capitalize(jump)}. If the client counts its messages, those in between are missing or out of order."
        return ""

    def describe_high_start(self, recorded: Collection[bytes], block_count: int) -> str:
        """Return a sentence if each session has one message, as in a file that is overwritten, and one has a high number."""
        for session, next_number in self._next_number.items():
            if block_count == self.session_count and next_number - 1 > 1 and session not in recorded:
                return (
                    f"The only message of {self._noun} {printable_text(session)} has the number {next_number - 1}. "
                    "If the client counts from 0 or 1, the earlier ones were overwritten or lost."
                )
        return ""

    def finish(self, swaps: Violations, recorded: Collection[bytes], disputed: Collection[bytes] = ()) -> RuleResult:
        """Return the result. `swaps` were found with the histories, which have every block of the `recorded` sessions."""
        ordered = self.unnumbered.intersection(recorded)
        uncovered = self.unnumbered - ordered
        parts = []
        if self._next_number:
            parts.append(f"{plural(len(self._next_number), self._noun)} with consecutively numbered messages")
        if ordered and swaps.count:
            parts.append(f"{plural(len(ordered), self._noun)} checked against the histories")
        elif ordered:
            parts.append(f"{plural(len(ordered), self._noun)} in the same order as in the histories")
        remark = ""
        if session := next((session for session in self._jumps if session in uncovered), None):
            parts.append(self._jumps[session])
            remark = f"{parts[-1]}. {_MAY_BE_RESTARTED}" if session in self._back_at_first else parts[-1]
        numbered = len(self._next_number)
        coverage = Coverage(numbered + len(ordered), numbered + len(self.unnumbered), "session", self._noun)
        needs = describe_missing_histories(uncovered, disputed, self._noun)
        return RuleResult("session-order", "; ".join(parts), swaps, coverage, needs, remark=remark)
