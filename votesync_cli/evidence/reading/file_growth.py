"""Follows the file while `wait` or `chaos` runs: when it has grown, and whose messages it has got."""

from bisect import bisect_right
from collections import Counter
from itertools import islice
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.evidence.reading.file_cursor import FileCursor
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.verify.readers.quoting import printable_text
from votesync_cli.verify.readers.reader import BlockBatch, read_blocks

_MESSAGE_START = b"\nMensagem:"
_ROUND_BYTES = 1024 * 1024  # in which the last separator is looked for
_ROUND_LINES = 40  # more than a round of the assignment has, even with 16 clients
_READ_BYTES = 16 * 1024 * 1024  # in one call, so that a large file does not delay the caller


class FileGrowth:
    """The `sizes` of a file, and the `times` at which they were first seen. Its own time may be from another clock.

    Once a program has emptied or overwritten the file, all earlier sizes count as 0.
    """

    def __init__(self, file: Path, now: float) -> None:
        self.file = file
        self.sizes = [file_size(file)]
        self.times = [now]
        self._cursor = FileCursor(file)
        self.overwrites = 0  # how often a program has emptied or overwritten it
        self._count = 0
        self._counted_end = b""  # a read may end within `_MESSAGE_START`
        self._was_overwritten = False  # since the last size was noted
        self.messages = self.count_messages()  # when the last size was noted

    def measure_size(self, now: float) -> None:
        """Note the size of the file if the file has changed."""
        self.note_size(file_size(self.file), now)

    def note_size(self, size: int | None, now: float) -> None:
        """Note a size that was measured elsewhere. A file of unknown size may be growing."""
        if size is None:
            self.times[-1] = now
            return
        self.messages = self.count_messages()
        has_started_over = size < self.sizes[-1] or (self._was_overwritten and self.sizes[-1] > 0)
        self._was_overwritten = False
        if has_started_over:
            self.overwrites += 1
            self.sizes = [0] * len(self.sizes)
        if has_started_over or size != self.sizes[-1]:
            self.sizes.append(size)
            self.times.append(now)

    @property
    def is_appended(self) -> bool:
        """Whether the file has grown more than once, and has kept what it had. The first change may have set it up."""
        return len(self.sizes) > 2 and not self.overwrites

    def find_size(self, moment: float) -> int:
        """Return the size that the file had at this time."""
        return self.sizes[bisect_right(self.times, moment) - 1]

    def has_ended_round(self, since: float) -> bool:
        """Return whether a separator was written after this time.

        In a file without rounds, each write counts as one. Such a file has no messages, or too many for a first round.
        """
        if self.find_size(since) == self.sizes[-1]:
            return False
        with self.file.open("rb") as stream:
            start = stream.read(_ROUND_BYTES)
            if SEPARATOR.rstrip() not in start and (_MESSAGE_START not in start or start.count(b"\n") > _ROUND_LINES):
                return True
            stream.seek(self.find_size(since))
            return SEPARATOR.rstrip() in stream.read()

    def count_by_client(self, start: int, end: int) -> Counter[str]:
        """Return how many messages each client has between two sizes. Those that name no client count for ""."""
        counts = Counter[str]()
        if start < end:
            with self.file.open("rb") as stream:
                stream.seek(start)
                for batch in read_blocks(stream, end - start):
                    if isinstance(batch, BlockBatch):
                        counts.update({printable_text(name): count for name, count in Counter(batch.sessions).items()})
        return counts

    def count_messages(self) -> int | None:
        """Return how many messages the file has, or None if it cannot be read, or has not been read to its end yet."""
        with suppress_and_log(OSError):
            data, starts_over = self._cursor.read_new_bytes(_READ_BYTES)
            if starts_over:
                self._count = 0
                self._counted_end = b""
                self._was_overwritten = True
            text = self._counted_end + data
            self._count += text.count(_MESSAGE_START)
            self._counted_end = text[1 - len(_MESSAGE_START) :]
            return self._count if len(data) < _READ_BYTES else None
        return None

    @property
    def entries(self) -> int:
        """The number of `messages`, or else that of the lines, if the file has another format; 0 if that is not known."""
        return self._cursor.line_count if self.messages == 0 else self.messages or 0

    def count_open_messages(self) -> int:
        """Return how many messages follow the last separator."""
        with self.file.open("rb") as stream:
            stream.seek(max(0, self.sizes[-1] - _ROUND_BYTES))
            return stream.read().rpartition(SEPARATOR.rstrip())[2].count(_MESSAGE_START)

    def find_write_time(self, line: int) -> float | None:
        """Return when a line was first seen, or None if that was after the last measurement."""
        with self.file.open("rb") as stream:
            offset = sum(map(len, islice(stream, line - 1)))
        index = bisect_right(self.sizes, offset)
        return self.times[index] if index < len(self.times) else None
