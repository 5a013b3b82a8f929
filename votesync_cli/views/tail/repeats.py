"""Counts the lines that a service repeats, so that a node in a loop does not fill the terminal. Does no I/O."""

import re
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace

from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.result import plural
from votesync_cli.views.tail.file_rounds import WrittenRound

SHOWN_TIMES = 3  # how often a line is printed before it is only counted
LOOP_LINES = 32  # how many different lines a loop may have, such as a traceback
MIN_WAIT_SECONDS = 2.0  # between two counts of a line; it doubles while the loop goes on
MAX_WAIT_SECONDS = 15.0
_TIME_OF_DAY = re.compile(r"(?<![\d:])\d\d:\d\d:\d\d(?:[.,]\d+)?(?![\d:]\d)")

Item = LogLine | WrittenRound


def count_repeats(batches: Iterable[Iterable[Item]], read_clock: Callable[[], float]) -> Iterator[list[Item]]:
    """Yield the batches without the lines of loops, and now and then each of those lines with its count."""
    counter = _RepeatCounter()
    wait = 0.0
    counted_at = read_clock()
    for batch in batches:
        shown = counter.select(batch)
        now = read_clock()
        if not counter.has_loops:
            wait = 0.0
        elif now >= counted_at + wait:
            shown = counter.insert_counts(shown)
            wait = min(max(2 * wait, MIN_WAIT_SECONDS), MAX_WAIT_SECONDS)
            counted_at = now
        yield shown
    yield counter.insert_counts(counter.select(()))


@dataclass(slots=True)
class _Loop:
    """A line that was left out `count` times, while `rounds` rounds were shown. It was last left out at index `place`."""

    line: LogLine
    count: int = 0
    rounds: int = 0
    place: int = 0


class _RepeatCounter:
    """A line is in a loop if its service prints it again and again, without a new line or the end of a round in between.

    Lines that differ only in a time of day, as loggers add it, count as the same.
    """

    def __init__(self) -> None:
        self._recent = defaultdict[str, deque[str]](lambda: deque(maxlen=LOOP_LINES))  # by service
        self._shown = defaultdict[str, Counter[str]](Counter)  # by service: since its last new line, or the last round
        self._loops: dict[tuple[str, str], _Loop] = {}  # by service and text

    @property
    def has_loops(self) -> bool:
        """Whether any line is being counted."""
        return bool(self._loops)

    def select(self, batch: Iterable[Item]) -> list[Item]:
        """Return the items of the next batch that are not counted."""
        shown: list[Item] = []
        for loop in self._loops.values():
            loop.place = 0
        for item in batch:
            if isinstance(item, WrittenRound):
                self._shown.clear()
                for loop in self._loops.values():
                    loop.rounds += 1
            elif self._is_repeated(item.service, text := _TIME_OF_DAY.sub("00:00:00", item.line)):
                loop = self._loops.setdefault((item.service, text), _Loop(item))
                loop.line = item
                loop.count += 1
                loop.place = len(shown)
                continue
            shown.append(item)
        return shown

    def _is_repeated(self, service: str, text: str) -> bool:
        if (service, text) in self._loops:
            return True
        shown = self._shown[service]
        if text not in self._recent[service]:
            self._recent[service].append(text)
            shown.clear()
        shown[text] += 1
        return shown[text] > SHOWN_TIMES

    def insert_counts(self, selected: list[Item]) -> list[Item]:
        """Return the last result of `select` with the counts. A line that came only once in each round is no loop any more."""
        shown = list(selected)
        by_place = sorted(self._loops.values(), key=lambda loop: loop.place)
        for loop in reversed(by_place):
            if loop.count:
                shown.insert(loop.place, replace(loop.line, line=f"{loop.line.line}  ({plural(loop.count, 'more time')})"))
        self._loops = {key: _Loop(loop.line) for key, loop in self._loops.items() if loop.count > loop.rounds}
        return shown
