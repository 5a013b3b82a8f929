"""Reads the rounds of nodes that log no votes from their file, and finds the critical section of each message.

A section does not say what was written in it, and the logs need not begin with the file. So a message gets the first unused
section of its writer that lies between its sending and its answer, or none.
"""

from __future__ import annotations

import math
import time
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from pathlib import Path

from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.evidence.runs.extent import file_size, files_in
from votesync_cli.evidence.runs.logs import read_file_lines
from votesync_cli.evidence.votelog.blocks import Block, parse_file_rounds
from votesync_cli.evidence.votelog.recording import Recording, add_histories
from votesync_cli.evidence.votelog.rounds import ROUND
from votesync_cli.evidence.votelog.sections import CriticalSection, is_section_marker, parse_unix_time, read_sections
from votesync_cli.evidence.votelog.stream import Selection
from votesync_cli.jsonlines import pick_attributes
from votesync_cli.progress import print_progress

LATE_SECONDS = 1.5  # by which a line may arrive after the file has changed, or after a later line of another node


@dataclass(slots=True)
class WrittenMessage:
    """A block that was written between `sent_at` and `latest`. Times are Unix microseconds, or 0 if they are unknown."""

    block: Block
    sent_at: int = 0
    answered_at: int = 0
    latest: int = 0
    section_us: int | None = None


@dataclass(slots=True)
class WrittenRound:
    """A round of the file. It stands after the lines that were printed until `ts`."""

    number: int
    messages: Sequence[WrittenMessage]
    ts: float

    def to_json(self) -> dict[str, object]:
        """Return the row as `tail --json` prints it."""
        names = "node", "time", "session", "text"
        blocks = [{**pick_attributes(each.block, *names), "section_us": each.section_us} for each in self.messages]
        return {"event": ROUND, "round": self.number, "blocks": blocks}


class RoundReader:
    """Reads the selected rounds of a file: the last `keep` (None: all) that it has now and, with `follow`, all later ones."""

    def __init__(self, file: Path, selection: Selection, keep: int | None, *, follow: bool) -> None:
        self._file = file
        self._selection = selection
        self._follow = follow
        self._size = 0
        self._count = 0  # of the rounds that were read
        self._markers = defaultdict[int, deque[str]](lambda: deque(maxlen=2))  # each node's last lines with ENTER or LEAVE
        self._sections = defaultdict[int, deque[CriticalSection]](deque)
        self._has_failed = False
        self._waiting = deque(deque(self._try_to_read(), keep))

    def add_lines(self, lines: Sequence[LogLine], nodes: Mapping[str, int]) -> list[LogLine]:
        """Collect the sections of the nodes, whose ids `nodes` has by service, and return the lines in the order of time.

        An engine may know only when it has read a line. But the line is not later than the next LEAVE of its node.
        """
        left_at = [self._add_marker(nodes.get(line.service), line.line) for line in lines]
        latest: dict[str, float] = {}
        dated = deque[LogLine]()
        for line, section_end in zip(reversed(lines), reversed(left_at), strict=True):
            latest[line.service] = min(latest.get(line.service, math.inf), line.ts or math.inf, section_end)
            dated.appendleft(replace(line, ts=latest[line.service]))
        return sorted(dated, key=attrgetter("ts"))

    def _add_marker(self, node: int | None, text: str) -> float:
        """Return the Unix time at which the section ends that a line completes, or else infinity."""
        if node is None or not is_section_marker(text):
            return math.inf
        self._markers[node].append(text)
        sections = [each for each in read_sections(node, self._markers[node]) if each.has_left]
        if not sections:
            return math.inf
        self._sections[node] += sections
        self._markers[node].clear()
        return sections[-1].end / 1e6

    def take_rounds(self, read_until: float) -> Iterator[WrittenRound]:
        """Yield the rounds that have all their sections, or cannot get them from lines after the Unix time `read_until`."""
        if self._follow:
            self._waiting += self._try_to_read()
        if self._sections:
            read_until -= LATE_SECONDS
        while self._waiting:
            first = self._waiting[0]
            for message in first.messages:
                sections = self._sections.get(message.block.node)
                while sections and message.section_us is None and sections[0].start <= message.latest:
                    section = sections.popleft()
                    if section.end >= message.sent_at:
                        message.section_us = section.end - section.start
                        first.ts = max(first.ts, section.end / 1e6)
            if any(each.section_us is None and max(each.latest / 1e6, first.ts) > read_until for each in first.messages):
                return
            yield self._waiting.popleft()

    def _try_to_read(self) -> Iterator[WrittenRound]:
        """Yield the new rounds. A container may keep its files private, which is no reason to hide its lines."""
        try:
            yield from self._read_rounds()
        except OSError as error:
            if not self._has_failed:
                print_progress(f"note: Rounds are missing, because {error.filename} cannot be read: {error.strerror}.")
            self._has_failed = True

    def _read_rounds(self) -> Iterator[WrittenRound]:
        """Yield the new rounds. If the file is followed, a round that has not ended is left for later."""
        size = file_size(self._file)
        if size < self._size:  # the file was deleted, and may have begun again
            self._count = 0
        lines = read_file_lines(self._file) if size not in (0, self._size) else ()
        self._size = size
        rounds = [each for each in parse_file_rounds(lines) if each.ordinal > self._count and (each.end or not self._follow)]
        blocks = [block for each in rounds for block in each.blocks]
        dated = _date_blocks(blocks, self._file.with_name(HISTORY_DIR)) if blocks else {}
        for each in rounds:
            self._count = each.ordinal
            messages = [dated[block] for block in each.blocks]
            ts = max((message.answered_at or message.sent_at for message in messages), default=0) / 1e6 or time.time()
            has_writer = not self._selection.nodes or any(block.node in self._selection.nodes for block in each.blocks)
            if has_writer and ts >= (self._selection.since or 0):
                yield WrittenRound(each.ordinal, messages, ts)


def _date_blocks(blocks: Sequence[Block], history_dir: Path) -> dict[Block, WrittenMessage]:
    """Find out when blocks were written. Without a history, that was between a Unix timestamp and its client's next one."""
    recording = Recording(base=0)
    add_histories(recording, map(read_file_lines, files_in(history_dir, "*.jsonl")))
    recorded = {(sent.session, str(sent.time), sent.text): sent for sent in recording.sent.values()}
    next_sent_at = defaultdict[str, int](lambda: time.time_ns() // 1000)
    dated = {block: WrittenMessage(block) for block in blocks}
    for block, message in reversed(dated.items()):
        if sent := recorded.get((block.session, block.time, block.text)):
            message.sent_at = sent.first_sent_at
            message.answered_at = sent.answered_at or 0
        elif unix_time := parse_unix_time(block.time):
            message.sent_at = unix_time[0]
        if message.sent_at:
            message.latest = message.answered_at or next_sent_at[block.session]
            next_sent_at[block.session] = message.sent_at
    return dated
