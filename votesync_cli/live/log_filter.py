"""Chooses the lines of a busy cluster's vote logs that the page needs, without decoding the others. Does no I/O.

The page needs all lines of every k-th round, and all events between the rounds. To know how long a node's log is, it also needs
the last `ballot`, `vote` and `decided` before each of these lines.
"""

import re
from collections.abc import Iterable, Iterator
from itertools import pairwise

from votesync_cli.evidence.votelog.events import RoundEvent, Vote
from votesync_cli.evidence.votelog.sampling import MEASUREMENT_SECONDS, Sampler

BUSY_RATE = 24.0  # rounds per second above which they are sampled
SHOWN_RATE = 3.0  # rounds per second that are kept then; the page takes seconds to play one

_OTHER_EVENT = re.compile(rb'"event": ?"(?!(?:ballot|vote|decided|grant|turn|written)")')
_ROUND = re.compile(rb'"round": ?(\d{1,18})')
_TIME = re.compile(rb'"ts": ?(\d{1,12}(?:\.\d{1,9})?)')
_PROGRESS_EVENTS = (b'"event":"ballot"', b'"event":"vote"', b'"event":"decided"')


class LogFilter:
    """Keeps all rounds while the cluster is quiet, and every n-th round while it is busy."""

    def __init__(self) -> None:
        self.is_measured = False
        self._sampler = Sampler(max_rate=BUSY_RATE, target_rate=SHOWN_RATE)
        self._changed_after = 0  # the last round that had been seen when a sampling interval was last replaced
        self._began: float | None = None

    @property
    def interval(self) -> int:
        """The n of every n-th round."""
        return self._sampler.interval

    def filter_lines(self, text: bytes) -> bytes:
        """Return the needed lines among some whole lines of one node's log."""
        interval = self.interval
        positions = []
        previous = 0
        for match in _ROUND.finditer(text):
            round_number = int(match[1])
            # The first line past a multiple may be a vote on several rounds that includes that multiple.
            is_past_multiple = previous > 0 and round_number // interval > previous // interval
            if round_number % interval == 0 or is_past_multiple:
                positions.append(match.start())
            if round_number > previous:
                previous = round_number
                self._sampler.note_round(round_number)
        return text if interval == 1 else keep_state_lines(text, positions)

    def is_shown(self, event: RoundEvent) -> bool:
        """Return whether an event belongs to a round of which all lines are kept."""
        first = event.first if isinstance(event, Vote) else event.round
        multiple = event.round - event.round % self.interval
        return multiple >= first and multiple > self._changed_after

    def measure(self, now: float) -> None:
        """Adapt the sampling to the rate of rounds, at most once per period."""
        if self._began is None:
            self._began = now
        was_sampled = self.interval > 1
        if self._sampler.update_rate(now) and was_sampled:
            self._changed_after = self._sampler.highest_round
        self.is_measured = now - self._began >= MEASUREMENT_SECONDS


def keep_state_lines(text: bytes, positions: Iterable[int] = ()) -> bytes:
    """Return the lines at these positions, those about no round, and the last progress before each of them and the end."""

    def find_line_start(position: int) -> int:
        return text.rfind(b"\n", 0, position) + 1

    starts = {find_line_start(position) for position in positions}
    starts.update(find_line_start(match.start()) for match in _OTHER_EVENT.finditer(text))
    for lower, upper in pairwise([0, *sorted(starts), len(text)]):
        found = (text.rfind(event, lower, upper) for event in _PROGRESS_EVENTS)
        starts.update(find_line_start(position) for position in found if position >= 0)
    return b"".join(text[start : text.index(b"\n", start) + 1] for start in sorted(starts))


def read_state_lines(chunks: Iterable[bytes], until: float) -> Iterator[bytes]:
    """Yield the lines that show the state of a node before a time, in Unix seconds. `chunks` of its log have any size."""
    rest = bytearray()  # it grows in place, so that a long line takes linear time
    for chunk in chunks:
        lines, newline, last = chunk.rpartition(b"\n")
        if not newline:
            rest += last
            continue
        text = b"".join((rest, lines, newline))
        rest = bytearray(last)
        end = _find_time(text, until)
        yield from keep_state_lines(text[:end]).splitlines()
        if end < len(text):
            return


def _find_time(text: bytes, until: float) -> int:
    """Return where the first line begins that is not older than a time; the end of the text if its last line is older."""
    last = _TIME.search(text, text.rfind(b"\n", 0, -1) + 1)
    if last is not None and float(last[1]) < until:
        return len(text)
    for match in _TIME.finditer(text):
        if float(match[1]) >= until:
            return text.rfind(b"\n", 0, match.start()) + 1
    return len(text)
