"""Finds a short list of changes that turns the decided file into the checked file, and tests that list before it is used.

The longest sequence of messages that are in the decided order counts as unchanged. A place between two of these messages where
the files differ is called a gap, and each gap is explained as one or more changes.

That explanation is a guess, because other edits may have the same result. So a list is returned only if it passes
`_is_correct`. If no list passes, `count_differences` still says how many lines are missing and how many are surplus.
"""

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import chain, islice, pairwise
from typing import NamedTuple

from votesync_cli.verify.diagnosis.line_index import FOREIGN, MESSAGE_START, ComparedFiles, IndexedLines
from votesync_cli.verify.readers.quoting import ZERO_BYTES

MAX_CHANGES = 10  # if a file has more changes, they are counted instead of listed
_MAX_GAPS = 200  # this is higher than MAX_CHANGES, because one change of the order can leave many gaps
_MAX_PAIRS = 20_000  # a gap is not split if that would compare more pairs of lines
_MAX_SEARCHED_BYTES = 2_000_000_000  # limits the number of removed lines times the size of the text in which they are sought
_COMPARED_BYTES = 200  # the similarity of two lines depends only on this many bytes at each of their ends
_MAX_JOINING_BYTES = 2  # joining or splitting lines changes at most this many bytes


class Cause(StrEnum):
    """The kinds of changes. The values appear in JSON."""

    CHANGED = "changed"
    DELETED = "deleted"
    ADDED = "added"
    REPEATED = "repeated"
    SWAPPED = "swapped"
    MOVED = "moved"
    WHITESPACE = "whitespace"  # only the whitespace at the ends of lines differs
    ENCODING = "encoding"
    TOO_SHORT = "too-short"
    TOO_LONG = "too-long"
    DIFFERENT = "different"  # the files differ, but the kind of change is not known


class FileChange(NamedTuple):
    """The checked file has the lines `now` where it should have the lines `decided` of the decided file.

    Both are ranges of line indexes, which count from 0. If the lines `now` repeat other lines of the checked file, `original`
    is the index at which those other lines begin.
    """

    cause: Cause
    now: range
    decided: range
    original: int = 0


class Differences(NamedTuple):
    """How many lines differ between the files. `first` is the index of the first line that differs.

    Of the `total` decided messages, the checked file lacks `missing`. It has `foreign` messages that were never decided, and
    `repeated` extra copies of decided messages. `other_missing` and `other_surplus` count the lines that are not messages.
    """

    first: int
    total: int
    missing: int
    foreign: int
    repeated: int
    other_missing: int
    other_surplus: int
    is_reordered: bool
    has_foreign_lines: bool


@dataclass(slots=True)
class _LineCounts:
    """How many lines of one kind the checked file lacks, has too often, and has although they were never decided."""

    missing: int = 0
    repeated: int = 0
    foreign: int = 0


def find_changes(files: ComparedFiles, *, may_continue: bool) -> list[FileChange] | None:
    """Return all changes from the first line to the last, or None if no short list is correct.

    With `may_continue`, the nodes may have decided further rounds after the end of the decided file. Raises: OSError.
    """
    gaps = list(islice(_find_gaps(files), _MAX_GAPS + 1))
    if len(gaps) > _MAX_GAPS:
        return None
    changes: list[FileChange] = []
    while gaps and len(changes) <= MAX_CHANGES:
        if count := _count_reordered_gaps(files, gaps):
            changes.append(_name_reordering(files, gaps[0], gaps[count - 1]))
            del gaps[:count]
            continue
        for part in _split_gap(files, gaps.pop(0), may_continue=may_continue):
            changes.append(_name_change(files, part, changes[-1] if changes else None))
    return changes if len(changes) <= MAX_CHANGES and _is_correct(files, changes) else None


def count_differences(files: ComparedFiles) -> Differences:
    """Count the lines that the checked file lacks and the lines that it should not have, regardless of their positions."""
    now = files.now
    decided = files.decided
    messages = _LineCounts()
    other_lines = _LineCounts()
    for count, decided_count, is_message in zip(files.counts, files.decided_counts, decided.is_message, strict=True):
        counts = messages if is_message else other_lines
        counts.missing += max(0, decided_count - count)
        counts.repeated += max(0, count - decided_count)
    for number, is_message in zip(now.numbers, now.is_message, strict=True):
        if number == FOREIGN:
            counts = messages if is_message else other_lines
            counts.foreign += 1
    single = (number for number in now.numbers if files.is_unique_message(number) and files.counts[number] == 1)
    return Differences(
        first=_count_equal(now.numbers, decided.numbers),
        total=sum(decided.is_message),
        missing=messages.missing,
        foreign=messages.foreign,
        repeated=messages.repeated,
        other_missing=other_lines.missing,
        other_surplus=other_lines.repeated + other_lines.foreign,
        is_reordered=any(left > right for left, right in pairwise(single)),
        has_foreign_lines=messages.foreign + other_lines.foreign > 0,
    )


# --- checking a list ---


def _is_correct(files: ComparedFiles, changes: Sequence[FileChange]) -> bool:
    """Return whether the changes turn the decided file into the checked file, and the lines that they remove are gone."""
    result = array("i")
    position = 0
    for change in changes:
        result += files.decided.numbers[position : change.decided.start]
        result += _slice(files.now, change.now)
        position = change.decided.stop
    if result + files.decided.numbers[position:] != files.now.numbers:
        return False
    edits = [change for change in changes if change.cause not in (Cause.SWAPPED, Cause.MOVED)]
    new_numbers = set(chain.from_iterable(_slice(files.now, change.now) for change in edits))
    lost: list[int] = []
    for change in edits:
        messages = list(files.decided.find_messages(change.decided))
        is_removal = change.cause in (Cause.DELETED, Cause.TOO_SHORT)
        removed = messages or (change.decided if is_removal else ())
        if any(files.decided.numbers[index] in new_numbers for index in removed):
            return False  # the line was moved, not removed
        if is_removal:
            lost += removed
    return _are_nowhere(files, lost, edits)


def _are_nowhere(files: ComparedFiles, lines: Sequence[int], changes: Sequence[FileChange]) -> bool:
    """Return whether these decided lines are really gone from the checked file.

    A line is not gone if its text is part of a changed line, as after two lines were joined. A message is not gone either if
    the file has an identical one elsewhere. If the search would take too long, the result is False.
    """
    if any(files.decided.is_message[index] and files.counts[files.decided.numbers[index]] for index in lines):
        return False
    new_text = b"".join(files.now.read(change.now) for change in changes) if lines else b""
    if len(new_text) * len(lines) > _MAX_SEARCHED_BYTES:
        return False
    bodies = (files.decided.read_line(index).removeprefix(MESSAGE_START).strip() for index in lines)
    return not new_text or not any(body in new_text for body in bodies)


# --- finding the unchanged lines ---


def _find_gaps(files: ComparedFiles) -> Iterator[FileChange]:
    """Yield the gaps: the places where the files differ, between the messages that are in the decided order.

    A gap does not include the equal lines with which its two sides end, unless it reaches the end of the files. For example,
    both sides of that last gap may end with a round separator, and `_split_gap` decides whether it is the same separator.
    """
    now = files.now.numbers
    decided = files.decided.numbers
    anchors = iter(_find_ordered_messages(files))
    line = 0
    decided_line = 0
    while True:
        while line < len(now) and decided_line < len(decided) and now[line] == decided[decided_line]:
            line += 1
            decided_line += 1
        end = next((index for index in anchors if index >= line and now[index] >= decided_line), None)
        if end is None:
            break
        yield _trim_end(files, FileChange(Cause.CHANGED, range(line, end), range(decided_line, now[end])))
        line = end
        decided_line = now[end]
    if line < len(now) or decided_line < len(decided):
        yield FileChange(Cause.CHANGED, range(line, len(now)), range(decided_line, len(decided)))


def _find_ordered_messages(files: ComparedFiles) -> array[int]:
    """Return the indexes of a longest sequence of the file's messages that is in the decided order."""
    ends = array("i")  # for each length, the lowest decided index with which an ordered sequence of that length ends
    end_indexes = array("i")
    previous = array("i", [-1]) * len(files.now)
    for index, number in enumerate(files.now.numbers):
        if not files.is_unique_message(number):
            continue
        length = bisect_left(ends, number) if ends and number <= ends[-1] else len(ends)
        if length:
            previous[index] = end_indexes[length - 1]
        if length == len(ends):
            ends.append(number)
            end_indexes.append(index)
        elif number < ends[length]:
            ends[length] = number
            end_indexes[length] = index
    for length in reversed(range(len(ends) - 1)):
        end_indexes[length] = previous[end_indexes[length + 1]]
    return end_indexes


def _slice(lines: IndexedLines, indexes: range) -> array[int]:
    return lines.numbers[indexes.start : indexes.stop]


def _count_equal(left: Sequence[int], right: Sequence[int]) -> int:
    """Return the length of the common prefix of two sequences."""
    different = (index for index, pair in enumerate(zip(left, right, strict=False)) if pair[0] != pair[1])
    return next(different, min(len(left), len(right)))


def _trim_end(files: ComparedFiles, gap: FileChange) -> FileChange:
    """Return a gap without the lines at its end that are equal in both files."""
    same = _count_equal(_slice(files.now, gap.now)[::-1], _slice(files.decided, gap.decided)[::-1])
    return gap._replace(now=gap.now[: len(gap.now) - same], decided=gap.decided[: len(gap.decided) - same])


# --- changes of the order ---


def _count_reordered_gaps(files: ComparedFiles, gaps: Sequence[FileChange]) -> int:
    """Return how many of the first gaps one change of the order explains, or 0 if the first gap has another cause.

    For example, a block that was moved leaves two gaps: one where it is missing, and one where it is now.
    """
    first = gaps[0]
    for count, last in enumerate(gaps, 1):
        if FOREIGN in _slice(files.now, last.now):
            break
        if last.now.stop - first.now.start != last.decided.stop - first.decided.start:
            continue
        now = chain.from_iterable(_slice(files.now, gap.now) for gap in gaps[:count])
        decided = chain.from_iterable(_slice(files.decided, gap.decided) for gap in gaps[:count])
        if sorted(now) == sorted(decided):
            return count
    return 0


def _name_reordering(files: ComparedFiles, first: FileChange, last: FileChange) -> FileChange:
    """Return a swap or a move for the gaps from `first` to `last`, which together have the decided lines in another order."""
    shift = first.decided.start - first.now.start
    is_message = files.now.is_message
    lines = range(first.now.start, last.now.stop)
    misplaced = [index for index in lines if files.now.numbers[index] != files.decided.numbers[index + shift]]
    messages = [index for index in misplaced if is_message[index] and files.decided.is_message[index + shift]]
    is_swap = len(messages) == 2 and all(index in messages or index + 1 in messages for index in misplaced)
    start = misplaced[0]
    end = misplaced[-1] + 1
    return FileChange(Cause.SWAPPED if is_swap else Cause.MOVED, range(start, end), range(start + shift, end + shift))


# --- other changes ---


def _split_gap(files: ComparedFiles, gap: FileChange, *, may_continue: bool) -> Iterator[FileChange]:
    """Split a gap into separate changes.

    Lines that resemble decided lines count as edited. The lines between them were added, deleted or replaced.
    """
    if not gap.now or not gap.decided:
        yield gap
        return
    is_last = gap.now.stop == len(files.now) and gap.decided.stop == len(files.decided)
    if is_last and len(gap.now) == 1 and files.decided.read(gap.decided[:1]).startswith(files.now.read(gap.now)):
        yield gap._replace(cause=Cause.TOO_SHORT)
        return
    trimmed = _trim_end(files, gap)
    if trimmed.now and trimmed.decided and _is_one_edit(files, trimmed):
        yield trimmed
    elif is_last and may_continue and len(gap.now) > len(gap.decided) and FOREIGN in _slice(files.now, gap.now):
        yield gap._replace(cause=Cause.DIFFERENT)
    elif len(gap.now) * len(gap.decided) > _MAX_PAIRS or not (trimmed.now and trimmed.decided):
        yield trimmed
    else:
        yield from _split_at_pairs(files, gap)


def _is_one_edit(files: ComparedFiles, gap: FileChange) -> bool:
    """Return whether one edit explains a gap, although it may span several lines.

    That is so if two lines were joined, a line was split, bytes around a line break were removed, or bytes became zeros.
    """
    now = files.now.read(gap.now)
    if ZERO_BYTES.search(now):
        return True
    if sorted((len(gap.now), len(gap.decided))) != [1, 2]:
        return False
    decided = files.decided.read(gap.decided)
    shared = _count_equal(now, decided) + _count_equal(now[::-1], decided[::-1])
    return shared >= min(len(now), max(len(now), len(decided)) - _MAX_JOINING_BYTES)


def _split_at_pairs(files: ComparedFiles, gap: FileChange) -> Iterator[FileChange]:
    """Pair the lines of a gap with similar decided lines, and yield the changes that follow from those pairs.

    Consecutive lines that differ from their partners are one change. So are consecutive lines that have no partner.
    """
    line = gap.now.start
    decided_line = gap.decided.start
    run = 0  # the number of changed lines right before `line`
    for index, decided_index in (*_pair_lines(files, gap), (gap.now.stop, gap.decided.stop)):
        is_even = index - line == decided_index - decided_line
        if is_even:
            run += index - line
            line = index
            decided_line = decided_index
        is_changed = index in gap.now and files.now.numbers[index] != files.decided.numbers[decided_index]
        if run and not (is_even and is_changed):
            yield FileChange(Cause.CHANGED, range(line - run, line), range(decided_line - run, decided_line))
            run = 0
        if not is_even:
            yield FileChange(Cause.CHANGED, range(line, index), range(decided_line, decided_index))
        run += is_changed
        line = index + 1
        decided_line = decided_index + 1


def _pair_lines(files: ComparedFiles, gap: FileChange) -> Iterator[tuple[int, int]]:
    """Yield pairs of a line's index and the index of the decided line that it resembles.

    The pairs keep the order of both files, and together have as many bytes in common as possible. In a tie, earlier lines win.
    """
    now = [files.now.read_line(index) for index in gap.now]
    decided = [files.decided.read_line(index) for index in gap.decided]
    # best[row][column] is the highest total similarity of the lines now[row:] and decided[column:].
    best = [[0] * (len(decided) + 1) for _ in range(len(now) + 1)]
    for row in reversed(range(len(now))):
        for column in reversed(range(len(decided))):
            paired = _measure_similarity(now[row], decided[column]) + best[row + 1][column + 1]
            best[row][column] = max(paired, best[row + 1][column], best[row][column + 1])
    row = 0
    column = 0
    while best[row][column]:
        similarity = _measure_similarity(now[row], decided[column])
        if similarity and best[row][column] == similarity + best[row + 1][column + 1]:
            yield gap.now[row], gap.decided[column]
            row += 1
            column += 1
        elif best[row][column] == best[row][column + 1]:
            column += 1
        else:
            row += 1


def _measure_similarity(left: bytes, right: bytes) -> int:
    """Return how many bytes two lines share at their start and end; 0 if that is less than half of the shorter line."""
    shorter = min(len(left), len(right), 2 * _COMPARED_BYTES)
    start = _count_equal(left[:_COMPARED_BYTES], right[:_COMPARED_BYTES])
    end = _count_equal(left[-_COMPARED_BYTES:][::-1], right[-_COMPARED_BYTES:][::-1])
    shared = min(start + end, shorter)
    return shared + (left == right) if 2 * shared >= shorter else 0


def _name_change(files: ComparedFiles, change: FileChange, previous: FileChange | None) -> FileChange:
    """Return the change with its cause, if it only adds lines or only removes lines.

    Removed lines were deleted, or cut off the end of the file. Added lines repeat other lines, continue the file after its last
    decided round, or are foreign. A change that replaces lines is returned as it is.
    """
    if change.now and change.decided:
        return change
    follows_change = previous is not None and previous.now.stop == change.now.start
    is_last = change.now.stop == len(files.now) and change.decided.stop == len(files.decided)
    if not follows_change and not is_last:
        change = _move_to_block_start(files, change)
    if change.decided:
        has_message = any(True for _ in files.decided.find_messages(change.decided))
        is_cut = is_last and not follows_change and (has_message or previous is None)
        return change._replace(cause=Cause.TOO_SHORT if is_cut else Cause.DELETED)
    original = _find_original(files, change.now)
    if original is not None:
        return change._replace(cause=Cause.REPEATED, original=original)
    may_be_round = is_last and files.now.read_line(change.now.start).startswith(b"Container ")
    return change._replace(cause=Cause.TOO_LONG if may_be_round else Cause.ADDED)


def _move_to_block_start(files: ComparedFiles, change: FileChange) -> FileChange:
    """Move added or deleted lines up by one line if they are whole blocks then.

    If the first of two blocks of node 0 is deleted, the files first differ in its message. So that message and the second
    `Container 0` line seem to be missing. The first `Container 0` line and the message are the same change, and a whole block.
    """
    lines, indexes = (files.now, change.now) if change.now else (files.decided, change.decided)
    start = indexes.start
    if not (change.now.start and change.decided.start and lines.is_message[start]):
        return change
    if lines.numbers[start - 1] != lines.numbers[indexes[-1]]:
        return change
    now = range(change.now.start - 1, change.now.stop - 1)
    return change._replace(now=now, decided=range(change.decided.start - 1, change.decided.stop - 1))


def _find_original(files: ComparedFiles, added: range) -> int | None:
    """Return the index of another copy of the added lines; None if there is none, or they have no message."""
    wanted = _slice(files.now, added)
    message = next(files.now.find_messages(added), None)
    if message is None or FOREIGN in wanted:
        return None
    number = files.now.numbers[message]
    index = -1
    for _ in range(min(files.counts[number], _MAX_GAPS)):
        index = files.now.numbers.index(number, index + 1)
        start = index - (message - added.start)
        if start >= 0 and abs(start - added.start) >= len(added) and files.now.numbers[start : start + len(added)] == wanted:
            return start
    return None
