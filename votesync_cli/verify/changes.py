"""Compares a file with the file that was decided, and says what kind of change each difference is.

Both are read as pieces: a block of two lines, or any other line. Only a window of them is in memory, so a change that spans
more than a window is only reported as a difference.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Sequence
from difflib import SequenceMatcher
from enum import StrEnum
from itertools import chain, islice
from typing import BinaryIO, NamedTuple

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.verify.reader import MAX_LINE

WINDOW = 2000  # pieces
_SPACE_AT_LINE_END = re.compile(rb"(?<![ \t\r])[ \t\r]++\n")


class Cause(StrEnum):
    """The kinds of changes. The values appear in JSON."""

    CHANGED = "changed"
    DELETED = "deleted"
    ADDED = "added"
    REPEATED = "repeated"
    SWAPPED = "swapped"
    MOVED = "moved"
    WHITESPACE = "whitespace"  # at the ends of lines
    TOO_SHORT = "too-short"
    TOO_LONG = "too-long"
    DIFFERENT = "different"  # too much to say more


class Piece(NamedTuple):
    """Bytes of a file, with the number of their first line and their offset."""

    line: int
    offset: int
    data: bytes

    def split_lines(self) -> Iterator[Piece]:
        """Yield each line as a piece of its own."""
        for number, match in enumerate(re.finditer(rb".*\n|.+", self.data)):
            yield Piece(self.line + number, self.offset + match.start(), match[0])


class FileChange(NamedTuple):
    """The lines that the file has `now` where the `decided` ones should be.

    The change is at `line` of the file, and at `offset` of the decided file. It concerns `line_count` lines,
    of which `now` and `decided` may be only the first.
    """

    cause: Cause
    line: int
    offset: int
    line_count: int
    now: Sequence[Piece] = ()
    decided: Sequence[Piece] = ()


def read_pieces(file: BinaryIO, size: int) -> Iterator[Piece]:
    """Yield the pieces in the first `size` bytes of a file.

    Raises: OSError.
    """
    file.seek(0)
    line = 1
    offset = 0
    following = file.readline(min(MAX_LINE, size))
    while data := following:
        following = file.readline(min(MAX_LINE, size - offset - len(data)))
        if data.startswith(b"Container ") and following.startswith(b"Mensagem:"):
            data += following
            following = file.readline(min(MAX_LINE, size - offset - len(data)))
        yield Piece(line, offset, data)
        line += data.count(b"\n")
        offset += len(data)


def find_changes(actual: Iterator[Piece], expected: Iterator[Piece]) -> Iterator[FileChange]:
    """Yield the changes that turn the `expected` pieces into the `actual` ones, from the first line to the last.

    All differences in the whitespace at the ends of lines are one change, which comes last.
    """
    now: list[Piece] = []
    decided: list[Piece] = []
    whitespace: FileChange | None = None
    line = 1  # of the first piece in `now`
    offset = 0  # of the first piece in `decided`
    while True:
        now += islice(actual, WINDOW - len(now))
        decided += islice(expected, WINDOW - len(decided))
        now_count = decided_count = _count_equal(now, decided)
        if now_count:
            whitespace = _add_whitespace(whitespace, now[:now_count], decided[:decided_count])
        elif not decided:
            extra, line_count = _take_window(_iterate_lines(chain(now, actual)))
            if extra:
                yield FileChange(Cause.TOO_LONG, line, offset, line_count, extra)
            break
        elif len(now) < WINDOW and _join(decided).startswith(_join(now)):
            yield _describe_missing_end(line, offset, now, chain(decided, expected))
            break
        else:
            change, now_count, decided_count = _find_first_change(now, decided)
            yield change
            if change.cause is Cause.DIFFERENT:
                break
        line += _join(now[:now_count]).count(b"\n")
        offset += len(_join(decided[:decided_count]))
        del now[:now_count]
        del decided[:decided_count]
    if whitespace:
        yield whitespace


def _join(pieces: Sequence[Piece]) -> bytes:
    return b"".join([piece.data for piece in pieces])


def _iterate_lines(pieces: Iterable[Piece]) -> Iterator[Piece]:
    return chain.from_iterable(piece.split_lines() for piece in pieces)


def _split_lines(pieces: Iterable[Piece]) -> list[Piece]:
    return list(_iterate_lines(pieces))


def _trim(piece: Piece) -> bytes:
    return _SPACE_AT_LINE_END.sub(b"\n", piece.data)


def _count_equal(now: Sequence[Piece], decided: Sequence[Piece]) -> int:
    """Count the pieces at the start that are equal, except for whitespace at the ends of lines."""
    for index, (left, right) in enumerate(zip(now, decided, strict=False)):
        if left.data != right.data and _trim(left) != _trim(right):
            return index
    return min(len(now), len(decided))


def _add_whitespace(change: FileChange | None, now: Sequence[Piece], decided: Sequence[Piece]) -> FileChange | None:
    """Return the change with the lines added in which these pieces differ."""
    if _join(now) == _join(decided):
        return change
    lines = zip(_split_lines(now), _split_lines(decided), strict=True)
    different = [left for left, right in lines if left.data != right.data]
    change = change or FileChange(Cause.WHITESPACE, different[0].line, decided[0].offset, 0)
    return change._replace(line_count=change.line_count + len(different))


def _describe_missing_end(line: int, offset: int, now: Sequence[Piece], decided: Iterator[Piece]) -> FileChange:
    """Return the change for a file that ends with `now`, which is only the beginning of the `decided` pieces."""
    lines = _split_lines(now)
    torn = [piece for piece in lines if not piece.data.endswith(b"\n")]
    whole_count = len(lines) - len(torn)
    missing, line_count = _take_window(islice(_iterate_lines(decided), whole_count, None))
    return FileChange(Cause.TOO_SHORT, line + whole_count, offset + len(_join(now)), line_count, torn, missing)


def _take_window(lines: Iterator[Piece]) -> tuple[list[Piece], int]:
    """Return the first lines, and the number of all."""
    first = list(islice(lines, WINDOW))
    return first, len(first) + sum(1 for _ in lines)


def _find_first_change(now: list[Piece], decided: list[Piece]) -> tuple[FileChange, int, int]:
    """Return the change at the start of two windows, and how many pieces of each it covers."""
    now_keys = [_trim(piece) for piece in now]
    decided_keys = [_trim(piece) for piece in decided]
    line = now[0].line
    offset = decided[0].offset
    if WINDOW in (len(now), len(decided)) and {*now_keys} & {*decided_keys} <= {SEPARATOR}:
        return FileChange(Cause.DIFFERENT, line, offset, 0, _split_lines(now[:1]), _split_lines(decided[:1])), 0, 0
    now_count, decided_count, reach = _find_first_match(now_keys, decided_keys)
    for length in _find_reordered(now_keys, decided_keys):
        if length + _count_equal(now[length:], decided[length:]) >= reach:  # it explains at least as much as that match
            return _describe_reordering(now[:length], decided[:length]), length, length
    if not reach and SEPARATOR in decided_keys[:-1]:  # this is the end of the file, which lacks further rounds
        decided_count = min(now_count, decided_count)
    return _describe_replacement(line, offset, now[:now_count], decided[:decided_count]), now_count, decided_count


def _find_first_match(now: Sequence[bytes], decided: Sequence[bytes]) -> tuple[int, int, int]:
    """Return where two windows match again, in each, and how far that match reaches; 0 if there is none.

    The longest match is the most certain one, and of equally long ones that at the end of both files. The search continues
    before it.
    """
    matcher = SequenceMatcher(None, now, decided, autojunk=False)
    now_count = len(now)
    decided_count = len(decided)
    reach = 0
    while (match := matcher.find_longest_match(0, now_count, 0, decided_count)).size:
        size = match.size
        is_end = not reach and max(now_count, decided_count) < WINDOW and now[-size:] == decided[-size:]
        now_count = now_count - size if is_end else match.a
        decided_count = decided_count - size if is_end else match.b
        reach = max(now_count, decided_count) + size
    return now_count, decided_count, reach


def _find_reordered(now: Sequence[bytes], decided: Sequence[bytes]) -> Iterator[int]:
    """Yield the length of each start in which both have the same pieces in another order, the shortest first."""
    surplus = Counter[bytes]()
    unmatched = 0
    for length, (left, right) in enumerate(zip(now, decided, strict=False), 1):
        for key, step in ((left, 1), (right, -1)):
            unmatched += abs(surplus[key] + step) - abs(surplus[key])
            surplus[key] += step
        if not unmatched and left != right:
            yield length


def _describe_reordering(now: Sequence[Piece], decided: Sequence[Piece]) -> FileChange:
    """Return the change for pieces that are all there, but in another order."""
    misplaced = [index for index in range(len(now)) if _trim(now[index]) != _trim(decided[index])]
    is_swap = len(misplaced) == 2 and all(_trim(now[index]).count(b"\n") == 2 for index in misplaced)
    shown = misplaced if is_swap else misplaced[:1]
    # The second line of a block says more than the first.
    now_lines = [_split_lines([now[index]])[-1] for index in shown]
    decided_lines = [_split_lines([decided[index]])[-1] for index in shown]
    count = len(_split_lines(now[: misplaced[-1] + 1]))
    return FileChange(
        Cause.SWAPPED if is_swap else Cause.MOVED, now[0].line, decided[0].offset, count, now_lines, decided_lines
    )


def _describe_replacement(line: int, offset: int, now: Sequence[Piece], decided: Sequence[Piece]) -> FileChange:
    """Return the change for pieces that replace others, without the lines that both begin or end with."""
    now = _split_lines(now)
    decided = _split_lines(decided)
    same_at_end = _count_equal(now[::-1], decided[::-1])
    now = now[: len(now) - same_at_end]
    decided = decided[: len(decided) - same_at_end]
    same = _count_equal(now, decided)
    now = now[same:]
    decided = decided[same:]
    if not now:
        return FileChange(Cause.DELETED, line + same, offset, len(decided), now, decided)
    return FileChange(Cause.CHANGED if decided else Cause.ADDED, line + same, offset, len(now), now, decided)


def find_original(added: Sequence[Piece], pieces: Iterator[Piece]) -> int:
    """Return the line at which the file has the `added` lines once more, if they include a message; otherwise 0."""
    wanted = [line.data for line in added]
    if not any(data.startswith(b"Mensagem:") for data in wanted):
        return 0
    recent = deque[bytes](maxlen=len(wanted))
    for line in _iterate_lines(pieces):
        recent.append(line.data)
        start = line.line + 1 - len(wanted)
        if line.data == wanted[-1] and abs(start - added[0].line) >= len(wanted) and list(recent) == wanted:
            return start
    return 0
