"""Finds the lines that a run has recorded in a file that was edited since. Does no I/O."""

import re
from collections import deque
from collections.abc import Iterable
from itertools import islice

_WINDOW_LINES = 3000  # an edit may add or remove this many lines in a row
# A client and a time of a real clock identify a message, whatever its text has become.
_SENDER_AND_TIME = re.compile(rb"Mensagem: client \S+ time: \d{10}[\d.]*")
_FRAME = re.compile(rb"Container \d*|#*")  # every file has such lines


def measure_edited_part(recorded: Iterable[bytes], current: Iterable[bytes]) -> int | None:
    """Return how many bytes at the start of the `current` lines are the `recorded` ones after an edit.

    Return None if they are another file: fewer than half of the messages that can be compared are the same.
    """
    old = _Window(recorded)
    new = _Window(current)
    same = 0
    while old.fill() and new.fill():
        old_count, new_count = (0, 0) if old.lines[0][0] == new.lines[0][0] else _find_common_message(old, new)
        if old_count or new_count:
            old.skip(old_count)
            new.skip(new_count)
        else:
            same += _is_message(old.lines[0][0])
            old.skip(1)
            new.skip(1)
        if not same and new.messages > _WINDOW_LINES:
            return None
    return new.size if 0 < min(old.messages, new.messages) <= 2 * same else None


class _Window:
    """The next lines of a file, each as what identifies it and its size, and how much has been skipped."""

    def __init__(self, lines: Iterable[bytes]) -> None:
        self._rest = ((_identify_line(line), len(line)) for line in lines)
        self.lines = deque[tuple[bytes, int]]()
        self.size = 0
        self.messages = 0

    def fill(self) -> bool:
        """Read ahead, and return whether a line is left."""
        if len(self.lines) < _WINDOW_LINES:
            self.lines.extend(islice(self._rest, _WINDOW_LINES))
        return bool(self.lines)

    def skip(self, count: int) -> None:
        """Drop the next lines."""
        for _ in range(count):
            key, size = self.lines.popleft()
            self.size += size
            self.messages += _is_message(key)


def _identify_line(line: bytes) -> bytes:
    match = _SENDER_AND_TIME.match(line)
    return match[0] if match else line.strip()


def _is_message(key: bytes) -> bool:
    return _FRAME.fullmatch(key) is None


def _find_common_message(old: _Window, new: _Window) -> tuple[int, int]:
    """Return how many lines each has before the nearest message that both have. Without one, lines were changed in place."""
    for limit in (8, 128, _WINDOW_LINES):  # most edits are short
        places: dict[bytes, int] = {}
        for index, (key, _) in enumerate(islice(new.lines, limit)):
            places.setdefault(key, index)
        keys = (key for key, _ in islice(old.lines, limit))
        if pairs := [(index, places[key]) for index, key in enumerate(keys) if key in places and _is_message(key)]:
            return min(pairs, key=sum)
    count = min(len(old.lines), len(new.lines), _WINDOW_LINES)
    return count, count
