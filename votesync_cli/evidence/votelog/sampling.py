"""Avoids reading log lines that will not be shown: all but the last rounds, and all but every k-th if there are too many.

Lines are filtered before they are decoded. Whether a round is shown depends on its number alone, so all lines about it are kept
or skipped together, whichever node they come from. When k changes, it applies from the next round that no line has mentioned.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from typing import NamedTuple

from node_runtime.protocol import votelog
from votesync_cli.evidence.votelog.text import one_two_five_series

MAX_RATE = 200.0  # rounds per second above which they are sampled
TARGET_RATE = 40.0  # rounds per second that are shown then
MEASUREMENT_SECONDS = 1.0  # seconds between measurements of the rate
LINES_PER_ROUND = 6  # a little more than a leader usually logs; if that is too few, more are requested

_ROUND_EVENT = re.compile(r'"event": ?"(?:ballot|vote|decided|grant|turn|written)"')
_ROUND = re.compile(r'"round": ?(\d{1,18})\b')
_FIRST = re.compile(r'"first": ?(\d{1,18})\b')
_DETAIL_LINE = re.compile(rb'\n\{"ts":[\d.]+,"mono":\d+,"node":\d+,"event":"(?:vote|grant|turn)",.*')
_ROUND_IN_TEXT = re.compile(rb'"round":(\d{1,18})')
_LAST_ROUND = re.compile(rb'.*"round":(\d{1,18}),', re.DOTALL)


@dataclass(slots=True)
class Sampler:
    """Filters log lines before they are decoded. Rounds up to `skip_up_to` are skipped altogether.

    Above `max_rate` rounds per second, only the multiples of `interval` are kept, which are about `target_rate` per second.
    """

    skip_up_to: int = 0
    max_rate: float = MAX_RATE
    target_rate: float = TARGET_RATE
    interval: int = 1
    rate: float = 0.0
    highest_round: int = 0
    _changed_at_round: int = 0  # the current interval applies to the rounds after this one
    _previous_interval: int = 1
    _measured_at: float | None = None
    _measured_round: int = 0

    def note_round(self, number: int) -> None:
        """Count a round that a line names. A log may begin with any round, so the step to its first one is no rate."""
        if number and not self.highest_round:
            self._measured_round = number - 1
        self.highest_round = max(self.highest_round, number)

    def wants_line(self, line: str) -> bool:
        """Return whether to decode a line: every line except those about skipped rounds."""
        if _ROUND_EVENT.search(line) is None:
            return True
        match = _ROUND.search(line)
        if match is None:
            return True
        last = int(match[1])
        self.note_round(last)
        if last <= self.skip_up_to:
            return False
        if self.interval == 1 and last > self._changed_at_round:
            return True
        first_match = _FIRST.search(line)
        first = int(first_match[1]) if first_match else last
        return any(self._is_shown(index) for index in self._last_multiples(first, last))

    def prefilter(self, text: bytes) -> bytes:
        """Remove most of the lines that `wants_line` would refuse from a text of whole lines. This is ten times as fast."""
        if self.interval == 1 or self._previous_interval != self.interval:
            return text
        if last := _LAST_ROUND.match(text):
            self.note_round(int(last[1]))
        return _skipped_lines_pattern(self.interval).sub(b"", text)

    def update_rate(self, now: float) -> bool:
        """Measure the rate, at most once per period. Return True if the sampling interval has changed."""
        if self._measured_at is None or self.highest_round < self._measured_round:
            self._start_measurement(now)
            return False
        elapsed = now - self._measured_at
        if elapsed < MEASUREMENT_SECONDS:
            return False
        self.rate = (self.highest_round - self._measured_round) / elapsed
        self._start_measurement(now)
        # So that the interval does not flip back and forth, sampling ends only at half the rate at which it begins, and a
        # decrease by a single step is ignored.
        threshold = self.max_rate if self.interval == 1 else self.max_rate / 2
        wanted = sampling_interval(self.rate, self.target_rate) if self.rate > threshold else 1
        is_one_step_down = 1 < wanted < self.interval <= 2.5 * wanted
        self._previous_interval = self.interval  # by now, all logs have passed the rounds before the last change
        if wanted == self.interval or is_one_step_down:
            return False
        self.interval = wanted
        self._changed_at_round = self.highest_round
        return True

    def _start_measurement(self, now: float) -> None:
        self._measured_at = now
        self._measured_round = self.highest_round

    def _is_shown(self, index: int) -> bool:
        interval = self.interval if index > self._changed_at_round else self._previous_interval
        return index % interval == 0

    def _last_multiples(self, first: int, last: int) -> tuple[int, ...]:
        """Return the rounds in a range that may be shown: the last multiple of the current and of the previous interval."""
        last_before_change = min(last, self._changed_at_round)
        candidates = (last - last % self.interval, last_before_change - last_before_change % self._previous_interval)
        return tuple(index for index in candidates if first <= index <= last)


@cache
def _skipped_lines_pattern(interval: int) -> re.Pattern[bytes]:
    """Return a pattern for the lines about a single round that is not a multiple of `interval`.

    It matches only the exact form in which votesync's own nodes write them.
    """
    # The interval is 1, 2 or 5 followed by zeros, so its multiples can be recognized by their last digits.
    first_digit = str(interval)[0]
    zeros = str(interval)[1:]
    multiple = {"1": "", "2": "[02468]", "5": "[05]"}[first_digit] + zeros
    kind = r'(?:ballot|decided|grant|turn|written)","term":\d+|vote","term":\d+,"first":(\d+)(?=,"round":\1,)'
    line = rf'^{{"ts":[\d.]+,"mono":\d+,"node":\d+,"event":"(?:{kind}),"round":(?!\d*{multiple},)\d+,.*\n'
    return re.compile(line.encode(), re.MULTILINE)


def remove_old_details(up_to: int, text: bytes) -> bytes:
    """Remove the votes, grants and turns that follow the first of some whole lines, unless a round is after `up_to`."""
    highest = max(map(int, _ROUND_IN_TEXT.findall(text)), default=0)
    return _DETAIL_LINE.sub(b"", text) if highest <= up_to else text


def mentions_round(line: str, number: int) -> bool:
    """Return whether a line is about this round, alone or among others."""
    last = _ROUND.search(line)
    if last is None:
        return False
    first = _FIRST.search(line) or last
    return int(first[1]) <= number <= int(last[1])


def sampling_interval(rate: float, shown: float = TARGET_RATE) -> int:
    """Return the sampling interval for a rate in rounds per second: 1, 2, 5, 10, 20, 50 …"""
    return next(step for step in one_two_five_series() if rate / step <= shown)


def find_start_of_last_rounds(rounds: int, read: Callable[[int], Sequence[Sequence[str]]]) -> float | None:
    """Return when the last `rounds` rounds began, in Unix seconds, or None if there are no earlier ones.

    `read` returns the last n lines of each log. It may return a few less, because Docker counts each chunk of a long line.
    Less than half means that the log has no more.
    """
    line_count = LINES_PER_ROUND * rounds
    while True:
        logs = [_LogTail(2 * len(lines) < line_count, list(_rounds_in(lines))) for lines in read(line_count)]
        mentions = [mention for log in logs for mention in log.mentions]
        last_skipped = max((index for index, _ in mentions), default=0) - rounds
        if last_skipped <= 0 and all(log.is_whole for log in logs):
            return None
        if all(log.reaches_back_to(last_skipped) for log in logs):
            return min((ts for index, ts in mentions if index > last_skipped), default=None)
        line_count *= 4


class _LogTail(NamedTuple):
    """The end of a log: whether it is the whole log, and (round, time) for each of its events about a round."""

    is_whole: bool
    mentions: list[tuple[int, float]]

    def reaches_back_to(self, round_number: int) -> bool:
        """Return whether it has all events about the rounds after this one."""
        return self.is_whole or any(index <= round_number for index, _ in self.mentions)


def _rounds_in(lines: Sequence[str]) -> Iterator[tuple[int, float]]:
    """Yield (round, time) for each event of a round. The time is not corrected: logs are cut by the node's own clock."""
    for line in lines:
        event = votelog.decode(line)
        if event is not None and isinstance(index := event.get("round"), int):
            yield index, float(event["ts"])
