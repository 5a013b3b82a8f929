"""Follows the file of nodes that log no votes, and the histories that date its messages. Each byte is read only once."""

import io
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.block_parser import BODY_PREFIX, find_blocks
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.evidence.reading.file_cursor import FileCursor
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.votelog.blocks import Block, parse_file_rounds
from votesync_cli.evidence.votelog.recording import Recording, SentMessage, read_history
from votesync_cli.sections.markers import parse_unix_time


@dataclass(slots=True)
class WrittenMessage:
    """A block that was written between `sent_at` and `latest`. Times are Unix microseconds, or 0 if they are unknown."""

    block: Block
    sent_at: int = 0
    answered_at: int = 0
    latest: int = 0
    section_us: int | None = None


class FileFollower:
    """Reads the rounds that are added to a file. If it is deleted or overwritten, the next round is round 1.

    `unreadable_line` has the number and the text of the first line that belongs to no block, and is no separator.
    `was_overwritten` is True once the file has existed without the lines that were read last.
    `has_had_messages` is True once it has had a message in the assignment's format.
    With `lists_messages`, each message of a file that has no separator so far is returned at once, with the number 0.
    """

    def __init__(self, path: Path, *, lists_messages: bool = False) -> None:
        self.path = path
        self._lists_messages = lists_messages
        self._cursor = FileCursor(path)
        self.was_overwritten = False
        self.has_had_messages = False
        self._start_over()

    def _start_over(self) -> None:
        self._count = 0  # of the rounds that were returned
        self._has_returned_any = False
        self._open_round: list[bytes] = []
        self._line_count = 0
        self._is_in_block = False  # the last line was the first of a block
        self.unreadable_line: tuple[int, bytes] | None = None
        self._histories = _Histories(self.path.with_name(HISTORY_DIR))

    def read_rounds(self, *, is_complete: bool) -> list[tuple[int, list[WrittenMessage]]]:
        """Return the number and the messages of each new round. It needs its separator, unless the file `is_complete`.

        Raises: OSError.
        """
        ended = []
        new_lines = self._read_new_lines(is_complete=is_complete)
        for line in new_lines:
            self._open_round.append(line)
            self.has_had_messages |= line.startswith(BODY_PREFIX)
            if self.unreadable_line is None and line.endswith(b"\n"):
                self._check_form(line)
            if line == SEPARATOR:
                ended += self._open_round
                self._open_round = []
        if self._lists_messages and not (self._count or ended):
            lines = self._open_round[-len(new_lines) - 1 :]  # a block may have begun with the last line of the previous read
            rounds = [(0, [WrittenMessage(block)]) for each in parse_file_rounds(lines) for block in each.blocks]
        else:
            if is_complete:
                ended += self._open_round
                self._open_round = []
            numbered = enumerate(parse_file_rounds(ended), self._count + 1)
            rounds = [(number, [WrittenMessage(block) for block in each.blocks]) for number, each in numbered]
            self._count += len(rounds)
        self._has_returned_any |= bool(rounds)
        if messages := [message for _, each in rounds for message in each]:
            self._histories.read_new_lines(is_complete=is_complete)
            self._histories.date_messages(messages)
        return rounds

    def _read_new_lines(self, *, is_complete: bool) -> list[bytes]:
        """Return the lines that were added, or all lines of a file that has not only grown. Raises: OSError."""
        data, starts_over = self._cursor.read_new_bytes(whole_lines=not is_complete)
        if starts_over:
            self.was_overwritten |= self.path.exists()
            self._start_over()
        return io.BytesIO(data).readlines()

    @property
    def lacks_rounds(self) -> bool:
        """Whether the file has content, but nothing could be read from it so far."""
        return not self._has_returned_any and file_size(self.path) > 0

    def _check_form(self, line: bytes) -> None:
        """Remember the next line if it is unreadable. An empty line between two blocks hides nothing."""
        self._line_count += 1
        is_header = any(find_blocks(line + BODY_PREFIX))
        is_readable = line.startswith(BODY_PREFIX) if self._is_in_block else is_header or line == SEPARATOR or line.isspace()
        self._is_in_block = is_header
        if not is_readable:
            self.unreadable_line = self._line_count, line.removesuffix(b"\n")


class _Histories:
    """The messages in the clients' histories, as far as they were read."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._start_over()

    def _start_over(self) -> None:
        self._recording = Recording(base=0)
        self._cursors: dict[Path, FileCursor] = {}
        self._clock_shifts = defaultdict[Path, int](int)
        self._by_content: dict[tuple[str, str, str], SentMessage] = {}

    def read_new_lines(self, *, is_complete: bool) -> None:
        """Read what the clients have added. Raises: OSError."""
        if any(cursor.has_lost_bytes() for cursor in self._cursors.values()):
            self._start_over()
        sent = self._recording.sent
        for path in files_in(self._directory, "*.jsonl"):
            known_count = len(sent)
            cursor = self._cursors.setdefault(path, FileCursor(path))
            lines = io.BytesIO(cursor.read_new_bytes(whole_lines=not is_complete).data)
            self._clock_shifts[path] = read_history(lines, self._recording, self._clock_shifts[path])
            newest_first = list(islice(reversed(sent.values()), len(sent) - known_count))
            self._by_content |= {(each.session, str(each.time), each.text): each for each in reversed(newest_first)}

    def date_messages(self, messages: Sequence[WrittenMessage]) -> None:
        """Set when messages were written. Without a history, that was between a Unix timestamp and its client's next one."""
        now = time.time_ns() // 1000
        next_sent_at = defaultdict[str, int](lambda: now)
        for message in reversed(messages):
            block = message.block
            rounding = 0
            if sent := self._by_content.get((block.session, block.time, block.text)):
                message.sent_at = sent.first_sent_at
                message.answered_at = sent.answered_at or 0
            elif unix_time := parse_unix_time(block.time):
                message.sent_at = min(unix_time[0], now)  # a timestamp may be random, or from a clock that is ahead
                rounding = unix_time[1] - 1  # almost a second, if the client prints whole seconds
            if message.sent_at:
                message.latest = message.answered_at or next_sent_at[block.session]
                next_sent_at[block.session] = min(message.sent_at + rounding, now)
