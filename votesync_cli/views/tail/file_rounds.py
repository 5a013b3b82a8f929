"""Reads the rounds of nodes that log no votes from their file, and finds the critical section of each message.

A section does not say what was written in it, and the logs need not begin with the file. So a message gets the first unused
section of its writer that lies between its sending and its answer, or none.
"""

import math
import time
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, chain
from operator import attrgetter

from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.reading.growing_file import FileFollower, WrittenMessage
from votesync_cli.evidence.reading.stall import IDLE_SECONDS
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.evidence.votelog.rounds import ROUND
from votesync_cli.evidence.votelog.stream import Selection
from votesync_cli.output.progress import format_note, print_note
from votesync_cli.result import format_quote
from votesync_cli.sections.markers import Marker, find_markers
from votesync_cli.sections.reader import CriticalSection, SectionFollower
from votesync_cli.support.jsonlines import pick_attributes

LATE_SECONDS = 1.5  # by which a line may arrive after the file has changed, or after a later line of another node
_EXPECTED_FORM = "A message is a line `Container <id>` and a line `Mensagem: <text>`, and a line of 56 # ends a round."


@dataclass(slots=True)
class WrittenRound:
    """A round of the file. It stands after the lines that were printed until `ts`, and was complete at `written_by`.

    `number` is 0 for a message of a file without separators. `is_single` if no round so far has more than one message.
    """

    number: int
    messages: Sequence[WrittenMessage]
    ts: float
    written_by: float = 0.0
    is_single: bool = False

    def to_json(self) -> dict[str, object]:
        """Return the row as `tail --json` prints it."""
        names = "node", "time", "session", "text"
        blocks = [{**pick_attributes(each.block, *names), "section_us": each.section_us} for each in self.messages]
        return {"event": ROUND, "round": self.number, "blocks": blocks}


class RoundReader:
    """Reads the selected rounds of a file: the last `keep` (None: all) that it has now and, with `follow`, all later ones."""

    def __init__(
        self, file: FileFollower, selection: Selection, keep: int | None, *, follow: bool, names: NodeNames = NUMBERED
    ) -> None:
        self._names = names
        self._writers: set[int] = set()  # the numbers in the `Container` lines so far
        self._file = file
        self._has_single_messages = True  # in all rounds so far, as with a lock
        self._selection = selection
        self._follow = follow
        self._follower = SectionFollower()
        self._sections = defaultdict[int, deque[tuple[CriticalSection, float]]](deque)  # with the time of the LEAVE's line
        self._has_failed = False
        self._name = file.path.name
        self._has_explained_form = False
        self._has_explained_overwriting = False
        self._lacks_rounds_since = math.inf
        self._waiting = deque(deque(self._try_to_read(), keep))

    @property
    def has_waiting_rounds(self) -> bool:
        """Whether rounds have been read that `take_rounds` has not yielded yet."""
        return bool(self._waiting)

    def add_lines(self, lines: Sequence[LogLine], nodes: Mapping[str, int]) -> list[LogLine]:
        """Collect the sections of the nodes, whose ids `nodes` has by service, and return the lines in the order of time."""
        markers = [list(find_markers(nodes[line.service], line.line)) if line.service in nodes else [] for line in lines]
        dated = _add_missing_times(lines, markers)
        printed_at = {(each.node, each.time): line.ts for line, found in zip(dated, markers, strict=True) for each in found}
        for section in self._follower.add_markers(chain.from_iterable(markers)):
            self._sections[section.node].append((section, printed_at.get((section.node, section.end), section.end / 1e6)))
        return sorted(dated, key=attrgetter("ts"))

    def take_rounds(self, read_until: float) -> Iterator[WrittenRound]:
        """Yield the rounds that have all their sections, or cannot get them from lines after the Unix time `read_until`."""
        if self._follow:
            self._waiting += self._try_to_read()
        if self._sections:
            read_until -= LATE_SECONDS
        offset = self._names.find_writer_offset(self._writers)
        while self._waiting:
            first = self._waiting[0]
            for message in first.messages:
                sections = None if offset is None else self._sections.get(message.block.node - offset)
                while sections and message.section_us is None and sections[0][0].start <= message.latest:
                    section, left_at = sections.popleft()
                    if section.end >= message.sent_at:
                        message.section_us = section.end - section.start
                        first.ts = max(first.ts, left_at)
            limits = [each.latest / 1e6 for each in first.messages if each.section_us is None]
            if any(max(limit if self._sections else first.written_by, first.ts) > read_until for limit in limits):
                return
            if first.messages and first.messages[-1].section_us is None:  # any line until then may have led to the round
                first.ts = max(first.ts, first.written_by)
            yield self._waiting.popleft()

    def explain_overwriting(self, *, is_declared: bool = False) -> str:
        """Return a note if the file has lost lines while it was followed; only once. A user's own format may need that."""
        may_be_intended = is_declared and not self._file.has_had_messages
        if self._has_explained_overwriting or not self._file.was_overwritten or may_be_intended:
            return ""
        self._has_explained_overwriting = True
        return format_note(
            f"{self._name} was overwritten or cut, so the table begins again with round 1, and may miss rounds.\n"
            'To keep earlier messages, a node has to open the file for appending: in Python with "a", not "w".'
        )

    def explain_form(self, now: float, *, is_last: bool, is_declared: bool = False) -> str:
        """Return a note if the form of the file keeps messages out of the table; only once. `now` is in seconds."""
        if self._has_explained_form or self._has_failed or (is_declared and not self._writers):  # it may have any format
            return ""
        self._lacks_rounds_since = min(self._lacks_rounds_since, now) if self._file.lacks_rounds else math.inf
        if self._file.unreadable_line is not None:
            number, line = self._file.unreadable_line
            problem = f"The table cannot show line {number} of {self._name}, which is neither a message nor a separator:"
            problem += format_quote([(str(number), escape_for_terminal(line.decode(errors="replace")))])
        elif self._lacks_rounds_since <= (now if is_last else now - IDLE_SECONDS):
            problem = f"There is no table, because no separator ends the round that begins at line 1 of {self._name}."
        else:
            return ""
        self._has_explained_form = True
        return format_note(f"{problem}\n{_EXPECTED_FORM}")

    def _try_to_read(self) -> Iterator[WrittenRound]:
        """Yield the new rounds. A container may keep its files private, which is no reason to hide its lines."""
        try:
            yield from self._read_rounds()
        except OSError as error:
            if not self._has_failed:
                print_note(f"Rounds are missing, because {error.filename} cannot be read: {error.strerror}.")
            self._has_failed = True

    def _read_rounds(self) -> Iterator[WrittenRound]:
        """Yield the new rounds. If the file is followed, a round that has not ended is left for later."""
        rounds = self._file.read_rounds(is_complete=not self._follow)
        self._writers.update(each.block.node for _, messages in rounds for each in messages)
        self._has_single_messages &= all(len(messages) <= 1 for _, messages in rounds)
        selected = {node + (self._names.find_writer_offset(self._writers) or 0) for node in self._selection.nodes}
        # A round was complete once its last message was written, or the last message of any later round.
        limits = [*accumulate((_find_latest_write(messages) for _, messages in reversed(rounds)), min)]
        for (number, messages), written_by in zip(rounds, reversed(limits), strict=True):
            ts = max((message.answered_at or message.sent_at for message in messages), default=0) / 1e6 or time.time()
            has_writer = not selected or any(each.block.node in selected for each in messages)
            if has_writer and ts >= (self._selection.since or 0):
                yield WrittenRound(number, messages, ts, written_by, self._has_single_messages)


def _find_latest_write(messages: Sequence[WrittenMessage]) -> float:
    """Return the Unix time by which the last of these messages was in the file."""
    return messages[-1].latest / 1e6 if messages and messages[-1].latest else time.time()


def _add_missing_times(lines: Sequence[LogLine], markers: Sequence[Sequence[Marker]]) -> Sequence[LogLine]:
    """Give the lines whose printing was not recorded the time of their node's next LEAVE. `markers` are those of each line.

    Such lines have no time, or a much later one, as at the beginning of a long recorded run.
    """
    now = time.time()
    next_leaves: dict[str, float] = {}
    dated = deque[LogLine]()
    for line, found in zip(reversed(lines), reversed(markers), strict=True):
        latest = next_leaves.get(line.service, math.inf)
        left_at = max((marker.time / 1e6 for marker in found if marker.word == "LEAVE"), default=math.inf)
        if not 0 < line.ts <= left_at + LATE_SECONDS:
            latest = next_leaves[line.service] = min(latest, left_at)
        dated.appendleft(replace(line, ts=min(line.ts or now, latest)))
    return dated
