"""A reader's position in the log, and the check that the log is still the one it has been reading.

A restored backup has the same name, keys and first rounds as the log that it replaces, so no identifier tells them apart. The
content does: each message has its session and its time in microseconds. So a reader remembers the last bytes that it saw,
and reads them again whenever it opens a connection or a file.
"""

import re

from votesync.entries import Entry, EntryParser, LogReplaced

_MIN_REMEMBERED = 512  # bytes; more are kept, so that they begin with a whole line
_MAX_REMEMBERED = 32 * 1024  # no line that nodes write is this long
_CURSOR = re.compile(r"([0-9]{1,19})-[0-9a-f]{16}")


class Cursor:
    """Takes bytes of the log in order, and returns the new ones. It begins after an entry, its cursor or its offset."""

    def __init__(self, after: Entry | str | int | None = None) -> None:
        """Raises: TypeError, ValueError if `after` is not a position."""
        if isinstance(after, Entry):
            after = after.cursor
        elif isinstance(after, str):
            after = after.strip("\ufeff \t\r\n")  # it may come from a file
        self._expected = after if isinstance(after, str) else None
        self._skips_entry = after is not None
        self._seen = b""
        self.start = _offset_of(after)  # where the remembered bytes begin: read from here after each interruption

    @property
    def position(self) -> int:
        """The offset of the first byte that has not been seen."""
        return self.start + len(self._seen)

    def is_within(self, end: int) -> bool:
        """Return True if a log that ends at `end` is long enough for everything that this reader has seen."""
        if self._skips_entry:  # the entry that `after` names must exist
            return end > self.position
        return end >= self.position

    def accept(self, offset: int, data: bytes) -> bytes:
        """Take `data`, which the log has at `offset`, and return the part that is new.

        Raises: LogReplaced.
        """
        assert self.start <= offset <= self.position, (self.start, offset, self.position)
        overlap = min(self.position - offset, len(data))
        if not self._seen.startswith(data[:overlap], offset - self.start):
            raise self.mismatch_error(f"it no longer has what was read before offset {self.position}")
        new = data[overlap:]
        if not new:
            return b""
        skipped = self._measure_first_entry(new) if self._skips_entry else 0
        self._skips_entry = False
        self._remember(new)
        return new[skipped:]

    def mismatch_error(self, evidence: str) -> LogReplaced:
        """Return the error for a log that does not continue what was read."""
        replaced = "The log was replaced (by a restored backup, `up --fresh` or `recover`)"
        if self._skips_entry and self._expected is None:
            return LogReplaced(f"{replaced}, or offset {self.start} is wrong: {evidence}.")
        return LogReplaced(f"{replaced}: {evidence}.")

    def _measure_first_entry(self, data: bytes) -> int:
        """Return the size of the entry that `after` named.

        Raises: LogReplaced.
        """
        parser = EntryParser(self.start)
        entry = next(parser.feed(data), None)
        if entry is None or entry.offset != self.start:
            raise self.mismatch_error("no message begins there")
        if self._expected is not None and entry.cursor != self._expected:
            raise self.mismatch_error(f"it has another message at offset {self.start}")
        header_end = data.index(b"\n") + 1
        return data.index(b"\n", header_end) + 1

    def _remember(self, new: bytes) -> None:
        seen = self._seen + new
        latest_cut = max(0, len(seen) - _MIN_REMEMBERED)
        cut = seen.rfind(b"\n", 0, latest_cut) + 1
        if len(seen) - cut > _MAX_REMEMBERED:
            cut = latest_cut
        self._seen = seen[cut:]
        self.start += cut


def _offset_of(after: str | int | None) -> int:
    if after is None:
        return 0
    if isinstance(after, str):
        if match := _CURSOR.fullmatch(after):
            return int(match[1])
        raise ValueError(f"after: {after[:80]!r} is not the cursor of an entry")
    if not isinstance(after, int) or isinstance(after, bool):
        raise TypeError(f"after: must be an entry, its cursor or its offset, not {type(after).__name__}")
    if after < 0:
        raise ValueError(f"after: an offset is 0 or more, not {after}")
    return after
