"""Avoids reading log lines that will not be shown: all but the last rounds, and all but every k-th if there are too many. Pure.

Lines are filtered before they are decoded. Whether a round is shown depends on its number alone, so all lines about it are kept
or skipped together, whichever node they come from. When k changes, it applies from the next round that no line has mentioned.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache

from node_runtime.protocol import votelog
from votesync_cli.votes.text import round_numbers

ABOVE = 200.0  # rounds per second above which they are sampled
SHOWN = 40.0  # rounds per second that are shown then
PERIOD = 1.0  # seconds between measurements of the rate
LINES = 4  # lines per round in a leader's log, usually; if that is too few, more are requested

_ABOUT_ROUND = re.compile(r'"event": ?"(?:ballot|vote|decided|grant|turn|written)"')
_ROUND = re.compile(r'"round": ?(\d{1,18})\b')
_FIRST = re.compile(r'"first": ?(\d{1,18})\b')
_LAST = re.compile(rb'.*"round":(\d{1,18}),', re.DOTALL)


@dataclass(slots=True)
class Sampler:
    """Filters log lines before they are decoded. Rounds up to `floor` are skipped altogether.

    Above `above` rounds per second, about `shown` of them are kept.
    """

    floor: int = 0
    above: float = ABOVE
    shown: float = SHOWN
    every: int = 1
    rate: float = 0.0
    highest: int = 0
    _since: int = 0
    _before: int = 1
    _looked: float | None = None
    _at: int = 0

    def wants(self, line: str) -> bool:
        """Whether to decode a line: every line except those about skipped rounds."""
        if _ABOUT_ROUND.search(line) is None:
            return True
        match = _ROUND.search(line)
        if match is None:
            return True
        last = int(match[1])
        self.highest = max(self.highest, last)
        if last <= self.floor:
            return False
        if self.every == 1 and last > self._since:
            return True
        named = _FIRST.search(line)
        return any(self._shows(index) for index in self._multiples(int(named[1]) if named else last, last))

    def sieve(self, text: bytes) -> bytes:
        """Remove most of the lines that `wants` would refuse from a text of whole lines, ten times as fast."""
        if self.every == 1 or self._before != self.every:
            return text
        if last := _LAST.match(text):
            self.highest = max(self.highest, int(last[1]))
        return _about_others(self.every).sub(b"", text)

    def look(self, now: float) -> bool:
        """Measure the rate, at most once per period. Returns whether the sampling has changed."""
        if self._looked is None or self.highest < self._at:
            self._looked, self._at = now, self.highest
            return False
        passed = now - self._looked
        if passed < PERIOD:
            return False
        self.rate = (self.highest - self._at) / passed
        self._looked, self._at = now, self.highest
        wanted = (
            sampling_interval(self.rate, self.shown) if self.rate > (self.above if self.every == 1 else self.above / 2) else 1
        )
        a_step_down = 1 < wanted < self.every <= 2.5 * wanted
        if wanted == self.every or a_step_down:
            self._before = self.every  # by now, all logs have passed the rounds before the last change
            return False
        self._before, self.every, self._since = self.every, wanted, self.highest
        return True

    def _shows(self, index: int) -> bool:
        return index % (self.every if index > self._since else self._before) == 0

    def _multiples(self, first: int, last: int) -> tuple[int, ...]:
        """The rounds in a range that may be shown: the last multiple of each interval."""
        within = (last - last % self.every, min(last, self._since) - min(last, self._since) % self._before)
        return tuple(index for index in within if first <= index <= last)


@cache
def _about_others(every: int) -> re.Pattern[bytes]:
    """The lines, as nodes write them, about one round that is no multiple of a sampling interval."""
    first, zeros = str(every)[0], str(every)[1:]
    multiple = {"1": "", "2": "[02468]", "5": "[05]"}[first] + zeros
    kind = r'(?:ballot|decided|grant|turn|written)","term":\d+|vote","term":\d+,"first":(\d+)(?=,"round":\1,)'
    other = rf'^{{"ts":[\d.]+,"mono":\d+,"node":\d+,"event":"(?:{kind}),"round":(?!\d*{multiple},)\d+,.*\n'
    return re.compile(other.encode(), re.MULTILINE)


def mentions_round(line: str, number: int) -> bool:
    """Whether a line is about this round, alone or among others."""
    last = _ROUND.search(line)
    return last is not None and int(last[1]) >= number >= int((_FIRST.search(line) or last)[1])


def sampling_interval(rate: float, shown: float = SHOWN) -> int:
    """The sampling interval for a rate in rounds per second: 1, 2, 5, 10, 20, 50 …"""
    return next(step for step in round_numbers() if rate / step <= shown)


def begin_of_last(rounds: int, read: Callable[[int], Sequence[Sequence[str]]]) -> float | None:
    """When the last `rounds` rounds began, in Unix seconds; None if there are no others.

    `read` returns the last n lines of each log. It may return a few less because Docker counts the pieces of a long line; less
    than half means that the log has no more.
    """
    count = LINES * rounds
    while True:
        logs = [(2 * len(lines) < count, list(_rounds_in(lines))) for lines in read(count)]
        floor = max((index for _, mentions in logs for index, _ in mentions), default=0) - rounds
        if floor <= 0 and all(is_whole for is_whole, _ in logs):
            return None
        if all(is_whole or any(index <= floor for index, _ in mentions) for is_whole, mentions in logs):
            return min((ts for _, mentions in logs for index, ts in mentions if index > floor), default=None)
        count *= 4


def _rounds_in(lines: Sequence[str]) -> Iterator[tuple[int, float]]:
    """(round, time) of each event of a round. The time is not corrected: logs are cut by the node's own clock."""
    for line in lines:
        event = votelog.decode(line)
        if event is not None and isinstance(index := event.get("round"), int):
            yield index, float(event["ts"])
