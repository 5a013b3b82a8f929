"""Finds a short list of changes that turns the decided file into another one, and checks that list before it is used.

The longest sequence of messages that are in the decided order counts as unchanged, and what lies between them is a change.
That is a guess: other edits may have the same result. So a list is returned only if it passes `_is_correct`. If there is
none, `count_differences` has what is certain.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from enum import StrEnum
from itertools import chain, islice, pairwise
from typing import NamedTuple

from votesync_cli.verify.findings import ZERO_BYTES
from votesync_cli.verify.line_index import FOREIGN, MESSAGE_START, ComparedFiles, IndexedLines

MAX_CHANGES = 10  # in one file
_MAX_GAPS = 200  # between unchanged lines; many of them may be one change of the order
_MAX_PAIRS = 20_000  # of lines that are compared to split a gap
_MAX_SEARCHED_BYTES = 2_000_000_000  # the lost messages times the size of the foreign lines
_COMPARED_BYTES = 200  # at each end of a line
_MAX_JOINING_BYTES = 2  # that differ if lines were joined or split


class Cause(StrEnum):
    """The kinds of changes. The values appear in JSON."""

    CHANGED = "changed"
    DELETED = "deleted"
    ADDED = "added"
    REPEATED = "repeated"
    SWAPPED = "swapped"
    MOVED = "moved"
    WHITESPACE = "whitespace"  # at the ends of lines
    ENCODING = "encoding"
    TOO_SHORT = "too-short"
    TOO_LONG = "too-long"
    DIFFERENT = "different"  # too much to say more


class FileChange(NamedTuple):
    """The file has the lines `now` where the lines `decided` should be. Both are indexes, which count from 0.

    `original` is the index at which the file has repeated lines once more.
    """

    cause: Cause
    now: range
    decided: range
    original: int = 0


class Differences(NamedTuple):
    """What is certain about a file that differs from line `first` on, an index.

    `missing`, `foreign` and `repeated` count messages, and `other_missing` and `other_surplus` all other lines.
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


def find_changes(files: ComparedFiles, *, may_continue: bool) -> list[FileChange] | None:
    """Return all changes from the first line to the last, or None if no short list is correct.

    With `may_continue`, more may have been decided than the decided file has. Raises: OSError.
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
    """Count what the file lacks and what it has too much, wherever it is."""
    now = files.now
    decided = files.decided
    missing = [0, 0]  # other lines, and messages
    surplus = [0, 0]
    for count, decided_count, is_message in zip(files.counts, files.decided_counts, decided.is_message, strict=True):
        missing[is_message] += max(0, decided_count - count)
        surplus[is_message] += max(0, count - decided_count)
    foreign = [0, 0]
    for number, is_message in zip(now.numbers, now.is_message, strict=True):
        foreign[is_message] += number == FOREIGN
    single = (number for number in now.numbers if files.is_unique_message(number) and files.counts[number] == 1)
    return Differences(
        first=_count_equal(now.numbers, decided.numbers),
        total=sum(decided.is_message),
        missing=missing[True],
        foreign=foreign[True],
        repeated=surplus[True],
        other_missing=missing[False],
        other_surplus=surplus[False] + foreign[False],
        is_reordered=any(left > right for left, right in pairwise(single)),
        has_foreign_lines=any(foreign),
    )


# --- checking a list ---


def _is_correct(files: ComparedFiles, changes: Sequence[FileChange]) -> bool:
    """Return whether the changes turn the decided file into the other, and nothing that they remove is still in it."""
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
            return False  # it was moved
        if is_removal:
            lost += removed
    return _are_nowhere(files, lost, edits)


def _are_nowhere(files: ComparedFiles, lines: Sequence[int], changes: Sequence[FileChange]) -> bool:
    """Return whether these decided lines are known to be no part of a changed line, and the messages in no other line."""
    if any(files.decided.is_message[index] and files.counts[files.decided.numbers[index]] for index in lines):
        return False
    new_text = b"".join(files.now.read(change.now) for change in changes) if lines else b""
    if len(new_text) * len(lines) > _MAX_SEARCHED_BYTES:
        return False
    bodies = (files.decided.read_line(index).removeprefix(MESSAGE_START).strip() for index in lines)
    return not new_text or not any(body in new_text for body in bodies)


# --- finding the unchanged lines ---


def _find_gaps(files: ComparedFiles) -> Iterator[FileChange]:
    """Yield the places where the files differ, between the messages that are in order. Only the last one may end alike."""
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
    ends = array("i")  # for each length, the lowest number with which such a sequence ends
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
    """Count the items at the start that are equal."""
    different = (index for index, pair in enumerate(zip(left, right, strict=False)) if pair[0] != pair[1])
    return next(different, min(len(left), len(right)))


def _trim_end(files: ComparedFiles, gap: FileChange) -> FileChange:
    """Return a gap without the lines with which both sides end."""
    same = _count_equal(_slice(files.now, gap.now)[::-1], _slice(files.decided, gap.decided)[::-1])
    return gap._replace(now=gap.now[: len(gap.now) - same], decided=gap.decided[: len(gap.decided) - same])


# --- changes of the order ---


def _count_reordered_gaps(files: ComparedFiles, gaps: Sequence[FileChange]) -> int:
    """Return how many of the first gaps together have the decided lines in another order; 0 if none do."""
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
    """Return the change for the lines from one gap to another, which are the decided ones in another order."""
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
    """Yield the parts of a gap: lines that resemble decided ones, and what was added, deleted or replaced between them."""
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
    """Return whether a gap has lines that were joined or split, lost some bytes across them, or became zero bytes."""
    now = files.now.read(gap.now)
    if ZERO_BYTES.search(now):
        return True
    if sorted((len(gap.now), len(gap.decided))) != [1, 2]:
        return False
    decided = files.decided.read(gap.decided)
    shared = _count_equal(now, decided) + _count_equal(now[::-1], decided[::-1])
    return shared >= min(len(now), max(len(now), len(decided)) - _MAX_JOINING_BYTES)


def _split_at_pairs(files: ComparedFiles, gap: FileChange) -> Iterator[FileChange]:
    """Yield what lies between the pairs of similar lines, and each run of pairs that are not equal."""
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
    """Yield the indexes of the pairs of lines, in order, that have the most bytes in common. Prefer early lines."""
    now = [files.now.read_line(index) for index in gap.now]
    decided = [files.decided.read_line(index) for index in gap.decided]
    best = [[0] * (len(decided) + 1) for _ in range(len(now) + 1)]  # for the lines from these on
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
    """Return how many bytes two lines share at their start and end; 0 if that is less than half of the shorter one."""
    shorter = min(len(left), len(right), 2 * _COMPARED_BYTES)
    start = _count_equal(left[:_COMPARED_BYTES], right[:_COMPARED_BYTES])
    end = _count_equal(left[-_COMPARED_BYTES:][::-1], right[-_COMPARED_BYTES:][::-1])
    shared = min(start + end, shorter)
    return shared + (left == right) if 2 * shared >= shorter else 0


def _name_change(files: ComparedFiles, change: FileChange, previous: FileChange | None) -> FileChange:
    """Return the change with its cause."""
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
    """Let added or deleted lines begin with the `Container` line before them instead of ending with an equal one."""
    lines, indexes = (files.now, change.now) if change.now else (files.decided, change.decided)
    start = indexes.start
    if not (change.now.start and change.decided.start and lines.is_message[start]):
        return change
    if lines.numbers[start - 1] != lines.numbers[indexes[-1]]:
        return change
    now = range(change.now.start - 1, change.now.stop - 1)
    return change._replace(now=now, decided=range(change.decided.start - 1, change.decided.stop - 1))


def _find_original(files: ComparedFiles, added: range) -> int | None:
    """Return the index at which the file has the added lines once more, if they include a message."""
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
