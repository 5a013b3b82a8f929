"""Reads the decided file and another file as lists of numbers, in which equal lines have the same number.

A line's number is the index of the first decided line with its text. Whitespace at the end of a line is counted, and
otherwise ignored. Memory: about 100 bytes for each decided message.
"""

from array import array
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import BinaryIO

FOREIGN = -1  # the number of a line that was never decided
MESSAGE_START = b"Mensagem:"
MAX_LINES = 20_000_000
_WHITESPACE = b" \t\r\n"


class TooManyLinesError(Exception):
    """A file has more lines than can be compared."""


@dataclass(slots=True)
class LineCount:
    """How many lines are of some kind, and the index of the first."""

    count: int = 0
    first: int = 0

    def add(self, index: int) -> None:
        """Count a line."""
        if not self.count:
            self.first = index
        self.count += 1


@dataclass(slots=True)
class IndexedLines:
    """The lines of an open file. `offsets` has the start of each line, and then the end of the last."""

    file: BinaryIO
    numbers: array[int] = field(default_factory=lambda: array("i"))
    offsets: array[int] = field(default_factory=lambda: array("Q", [0]))
    is_message: bytearray = field(default_factory=bytearray)

    def __len__(self) -> int:
        return len(self.numbers)

    def scan(self, size: int) -> Iterator[bytes]:
        """Yield the lines in the first `size` bytes, and note where they are. Raises: OSError, TooManyLinesError."""
        self.file.seek(0)
        offset = 0
        while line := self.file.readline(size - offset):
            if len(self.offsets) > MAX_LINES:
                raise TooManyLinesError(f"it has more than {MAX_LINES:,} lines")
            offset += len(line)
            self.offsets.append(offset)
            self.is_message.append(line.startswith(MESSAGE_START))
            yield line

    def read(self, lines: range) -> bytes:
        """Return the bytes of these lines. Raises: OSError."""
        self.file.seek(self.offsets[lines.start])
        return self.file.read(self.offsets[lines.stop] - self.offsets[lines.start])

    def read_line(self, index: int) -> bytes:
        """Return a line without its line end. Raises: OSError."""
        return self.read(range(index, index + 1)).removesuffix(b"\n").removesuffix(b"\r")

    def find_messages(self, lines: range) -> Iterator[int]:
        """Yield the indexes of the messages among these lines."""
        return (index for index in lines if self.is_message[index])


class ComparedFiles:
    """A file as it is `now`, and the `decided` one. `decided_counts` and `counts` say how often each has a line, by number.

    `crlf` counts the lines that end with CRLF, and `respaced` the decided lines that have other whitespace at their end.
    `lacks_newline` is True if the last line is a decided one without its newline.
    """

    def __init__(self, file: BinaryIO, size: int, decided_file: BinaryIO, decided_size: int) -> None:
        """Read the first bytes of both files. Raises: OSError, TooManyLinesError."""
        self.now = IndexedLines(file)
        self.decided = IndexedLines(decided_file)
        self.decided_counts = array("i")
        self.crlf = LineCount()
        self.respaced = LineCount()
        self.lacks_newline = False
        self._by_hash: dict[int, int] = {}
        self._by_trimmed_hash: dict[int, int] = {}  # only the lines that end with whitespace
        self._read_decided(decided_size)
        self.counts = array("i", [0]) * len(self.decided)
        self._read_now(size)

    def _read_decided(self, size: int) -> None:
        for index, line in enumerate(self.decided.scan(size)):
            number = self._by_hash.setdefault(hash(line), index)
            self.decided.numbers.append(number)
            self.decided_counts.append(0)
            self.decided_counts[number] += 1
            if number == index and line.endswith((b" \n", b"\t\n")):
                self._by_trimmed_hash.setdefault(hash(line.rstrip(_WHITESPACE)), index)

    def _read_now(self, size: int) -> None:
        has_decided_crlf = False
        for index, line in enumerate(self.now.scan(size)):
            number = self._by_hash.get(hash(line), FOREIGN)
            if number == FOREIGN:
                number = self._match_other_ending(index, line)
                has_decided_crlf |= number != FOREIGN and line.endswith(b"\r\n")
            self.now.numbers.append(number)
            if number != FOREIGN:
                self.counts[number] += 1
        if not has_decided_crlf:  # these lines are changed in any case
            self.crlf = LineCount()

    def _match_other_ending(self, index: int, line: bytes) -> int:
        """Return the number of the decided line that differs from this one only in its end, and count that difference."""
        is_whole = line.endswith(b"\n")
        if line.endswith(b"\r\n"):
            self.crlf.add(index)
            line = line[:-2]
        number = self._by_hash.get(hash(line.removesuffix(b"\n") + b"\n"), FOREIGN)
        if number == FOREIGN and is_whole:  # a last line without a newline may have been cut before a space
            trimmed = line.rstrip(_WHITESPACE)
            number = self._by_hash.get(hash(trimmed + b"\n"), self._by_trimmed_hash.get(hash(trimmed), FOREIGN))
            if number != FOREIGN:
                self.respaced.add(index)
        self.lacks_newline = not is_whole and number != FOREIGN
        return number

    def is_unique_message(self, number: int) -> bool:
        """Return whether a line is a message that was decided exactly once."""
        return number != FOREIGN and bool(self.decided.is_message[number]) and self.decided_counts[number] == 1

    def count_absent_messages(self, lines: range) -> int:
        """Count the messages among these decided lines that are no line of the file."""
        return sum(not self.counts[self.decided.numbers[index]] for index in self.decided.find_messages(lines))
