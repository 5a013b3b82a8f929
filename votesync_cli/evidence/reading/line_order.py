"""Puts the lines that local custom nodes print into the order of time. Does no I/O.

Their logs are plain files without times, but the links record each line with its time. A record may be cut or missing, so the
lines come from the logs, and only their order and times come from the records.
"""

from collections import Counter, deque
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from operator import attrgetter

from node_runtime.protocol.link_records import RECORD_START, describe_printed_line
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.support.jsonlines import parse_json_object

RECORD_DELAY_S = 1.0  # a line whose record has not come after this time has none


def _describe(line: LogLine) -> tuple[str, str]:
    """Return the service and the text that the record of a line has."""
    return line.service, describe_printed_line(line.service, line.line)["printed"]


class LineOrder:
    """Holds back each line of these `nodes` that has no time, until its record comes. Records themselves are left out."""

    def __init__(self, nodes: Collection[str]) -> None:
        # Until its record comes, a line has the time at which it was read.
        self._waiting = {node: deque[LogLine]() for node in nodes}
        self._waiting_texts = Counter[tuple[str, str]]()
        self._postponed: list[LogLine] = []

    def add(self, batch: Iterable[LogLine], now: float) -> list[LogLine]:
        """Take the lines that were read at the Unix time `now`, and return those that are ready, with their times."""
        timed = []
        for line in batch:
            if line.ts or line.service not in self._waiting:
                timed.append(line)
            else:
                self._waiting[line.service].append(replace(line, ts=now))
                self._waiting_texts[_describe(line)] += 1
        ready = [each for line in self._postponed for each in self._release(line)]
        self._postponed = []
        for index, line in enumerate(timed):
            if self._is_ahead_of_its_line(line, now):
                self._postponed = timed[index:]
                break
            ready += self._release(line)
        recorded_until = max((line.ts for line in timed), default=now)  # earlier than `now` while old records are being read
        return ready + self._release_read_before(recorded_until - RECORD_DELAY_S)

    def close(self) -> list[LogLine]:
        """Return all lines that are still held back."""
        ready = [each for line in self._postponed for each in self._release(line)]
        self._postponed = []
        return ready + self._release_read_before(float("inf"))

    def _is_ahead_of_its_line(self, line: LogLine, now: float) -> bool:
        """Return whether this is the record of a line that was printed after its log was last read."""
        if line.ts < now - RECORD_DELAY_S or not self._waiting:
            return False
        recorded = read_printed_record(line)
        return recorded is not None and not self._waiting_texts[recorded.service, recorded.line]

    def _release(self, line: LogLine) -> Iterator[LogLine]:
        """Yield the line of a record, after the earlier lines of its node that have none. Yield any other line as it is."""
        if not RECORD_START.match(line.line):
            yield line
        elif (recorded := read_printed_record(line)) and self._waiting_texts[recorded.service, recorded.line]:
            while True:
                first = self._take_first(recorded.service)
                yield replace(first, ts=recorded.ts)
                if _describe(first) == (recorded.service, recorded.line):
                    return

    def _release_read_before(self, time: float) -> list[LogLine]:
        ready = []
        for node, lines in self._waiting.items():
            while lines and lines[0].ts < time:
                ready.append(self._take_first(node))
        return sorted(ready, key=attrgetter("ts"))

    def _take_first(self, node: str) -> LogLine:
        line = self._waiting[node].popleft()
        key = _describe(line)
        self._waiting_texts[key] -= 1
        if not self._waiting_texts[key]:
            del self._waiting_texts[key]
        return line


def read_printed_record(record: LogLine) -> LogLine | None:
    """Return the line that a record of the links describes, or None for anything else."""
    start = RECORD_START.match(record.line)
    if start is None or start[2] != "printed":
        return None
    match parse_json_object(record.line):
        case {"printed": str(text), "service": str(service)}:
            return LogLine(service, text, float(start[1]))
    return None
