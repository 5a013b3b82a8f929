"""Turns what running custom nodes send, print and write into the page's exchanges. Does no I/O.

Times are Unix microseconds, except in rows and steps, which count from `origin`.
"""

import math
from collections import defaultdict, deque
from collections.abc import Sequence
from typing import Any

from node_runtime.protocol.link_records import MAX_CONTENT
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.evidence.votelog.activity import ActivityReader, PeerMessage, PrintedLine
from votesync_cli.evidence.votelog.blocks import FileRound
from votesync_cli.sections.markers import find_markers, is_section_marker
from votesync_cli.sections.reader import CriticalSection, SectionFollower
from votesync_cli.views.timeline.diagram import Bar
from votesync_cli.views.timeline.exchanges import QUIET_US, ExchangeStep, Written, build_exchange_row, split_exchanges, start_of
from votesync_cli.views.timeline.page import ROW_MESSAGES

WAIT_US = 1_200_000  # for logs that are late; less than the wait of faults, so that the page's present does not pass a row
MAX_ROWS = 300  # that a viewer gets at once
MAX_WHOLE_LINES = 20_000  # of a longer file, the page gets only the first messages of each round
MAX_STEPS = 20_000  # that wait


class ExchangeFeed:
    """The exchanges since `origin`. The number of a node is that of its lane."""

    def __init__(self, origin: int) -> None:
        self.origin = origin
        self._reader = ActivityReader()
        self._steps = deque[ExchangeStep](maxlen=MAX_STEPS)
        self._follower = SectionFollower(-origin)
        self._sections = defaultdict[int, deque[CriticalSection]](lambda: deque(maxlen=MAX_STEPS))  # without a round so far
        self._file_reads: deque[tuple[int, Sequence[Written]]] = deque()
        self._last_line = 0  # of the newest block
        self._last_write = 0
        self._written_at = 0
        self._shown_until = 0
        self._count = 0
        self._now = 0
        self._newest_read = -math.inf  # the time of the newest record since the last rows were taken

    def add_line(self, line: LogLine) -> None:
        """Add a line of the log of the links, or of a node. If that of a node has no time, the links record it."""
        item = self._reader.read(line.line)
        if (node := parse_node_service_name(line.service)) is not None:
            item = PrintedLine(round(line.ts * 1e6), node, line.line[:MAX_CONTENT]) if line.ts else None
        if item is None:
            return
        self._newest_read = max(self._newest_read, item.t - self.origin)
        if isinstance(item, PeerMessage):
            self._steps.append(item.shifted(-self.origin))
        elif is_section_marker(item.text):
            self._add_marker(item)
        elif item.text.strip():
            self._steps.append(item._replace(t=item.t - self.origin))

    def _add_marker(self, line: PrintedLine) -> None:
        for section in self._follower.add_markers(find_markers(line.node, line.text)):
            self._steps.append(Bar(line.node, section.start, section.end, 0, 0, 0, 0, sure=True))
            self._sections[line.node].append(section)

    def add_file_rounds(self, rounds: Sequence[FileRound], now: int, *, starts_over: bool = False) -> None:
        """Add the rounds that have appeared or grown in the file by `now`. Call it regularly: it also tells the time.

        With `starts_over`, they take the place of all earlier ones.
        """
        self._now = now - self.origin
        if starts_over:
            self._last_line = 0
        writes = []
        for round_ in rounds:
            if round_.blocks and round_.blocks[-1].line > self._last_line:
                writes.append(Written(self._now, round_, sum(block.line <= self._last_line for block in round_.blocks)))
                self._last_line = round_.blocks[-1].line
        self._file_reads.append((self._now, writes))

    def take_rows(self, breaks: Sequence[int]) -> list[list[Any]]:
        """Return the rows of the exchanges that are complete. `breaks` are the times of the page's moments."""
        until = self._now - WAIT_US
        is_catching_up = -math.inf < self._newest_read < until - WAIT_US
        self._newest_read = -math.inf
        if is_catching_up:  # the other logs may be further behind
            return []
        while self._file_reads and self._file_reads[0][0] <= until:
            self._date_rounds(*self._file_reads.popleft())
        if self._file_reads:  # later rounds may belong to any step since the read before them
            until = min(until, self._written_at)
        exchanges = split_exchanges((step for step in self._steps if start_of(step) >= self._shown_until), breaks)
        waiting: list[ExchangeStep] = []
        while exchanges and start_of(exchanges[-1][-1]) + QUIET_US > until:
            waiting[:0] = exchanges.pop()
        self._steps = deque(waiting, MAX_STEPS)
        rows = []
        for steps in exchanges:
            self._count += 1
            self._shown_until = start_of(steps[0])
            rows.append(build_exchange_row(self._count, steps, is_whole=self._last_line <= MAX_WHOLE_LINES))
        return select_recent_rows(rows)

    def _date_rounds(self, read_at: int, writes: Sequence[Written]) -> None:
        """Give each round the time of a critical section of its writer, counted from the last, or else of the last read."""
        times: list[int] = []
        for write in reversed(writes):
            sections = self._sections[write.round.blocks[-1].node]
            section = next((section for section in reversed(sections) if section.start <= read_at), None)
            if section is not None:
                sections.remove(section)
            times.append(self._written_at if section is None else section.end)
        for t, write in zip(reversed(times), writes, strict=True):
            self._last_write = max(t, self._shown_until, self._last_write)  # the file keeps its order
            self._steps.append(write._replace(t=self._last_write))
        self._written_at = read_at


def select_recent_rows(rows: list[list[Any]]) -> list[list[Any]]:
    """Return the last rows, and earlier ones with lines of the file, so that nodes that keep printing do not hide the file."""
    return [row for row in rows[:-MAX_ROWS] if row[ROW_MESSAGES]][-MAX_ROWS:] + rows[-MAX_ROWS:]
