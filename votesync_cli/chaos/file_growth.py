"""Follows the size of the file during `chaos`. It shows the load if there are no histories, and when a line was written."""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from itertools import islice
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.result import Quote
from votesync_cli.verify.findings import printable_text
from votesync_cli.verify.reader import BlockBatch, read_blocks

_QUOTED_MESSAGES = 5


class FileGrowth:
    """Each of the `sizes` that the file has had, and the Unix `times` at which they were first seen."""

    def __init__(self, file: Path, now: float) -> None:
        self.file = file
        self.sizes = [file_size(file)]
        self.times = [now]

    def measure_size(self, now: float) -> None:
        """Note the size of the file if it has grown."""
        size = file_size(self.file)
        if size > self.sizes[-1]:
            self.sizes.append(size)
            self.times.append(now)

    def has_ended_round(self, since: float) -> bool:
        """Return whether a separator was written after this time."""
        if self.times[-1] <= since:
            return False
        with self.file.open("rb") as stream:
            stream.seek(self.sizes[bisect_right(self.times, since) - 1])
            return SEPARATOR.rstrip() in stream.read()

    def count_earlier_messages(self) -> int:
        """Return how many messages the file had at first."""
        if not self.sizes[0]:
            return 0
        with self.file.open("rb") as stream:
            return sum(len(batch) for batch in read_blocks(stream, self.sizes[0]) if isinstance(batch, BlockBatch))

    def find_write_time(self, line: int) -> float | None:
        """Return when a line was first seen, or None if that was after the last measurement."""
        with self.file.open("rb") as stream:
            offset = sum(map(len, islice(stream, line - 1)))
        index = bisect_right(self.sizes, offset)
        return self.times[index] if index < len(self.times) else None

    def quote_round(self, line: int) -> Quote:
        """Return the round of the message that begins at a line, with one row a message. Of a long round, only a part."""
        rows = deque[tuple[str, str]](maxlen=_QUOTED_MESSAGES)
        with self.file.open("rb") as stream:
            for number, text in enumerate(stream, 1):
                is_separator = text.rstrip() == SEPARATOR.rstrip()
                if number > line + 1 and (is_separator or len(rows) == rows.maxlen):
                    break
                if is_separator:
                    rows.clear()
                elif text.startswith(b"Mensagem: "):
                    rows.append((str(number - 1), printable_text(text.removeprefix(b"Mensagem: ").rstrip())))
        return Quote(tuple(rows))
