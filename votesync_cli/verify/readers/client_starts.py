"""Says where a client may restart its numbers, because a start of clients was recorded there. Does no I/O."""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import NamedTuple


class ClientStart(NamedTuple):
    """Clients may have been started right before this `line` was written. `is_of_all` means that none kept running."""

    line: int
    is_of_all: bool = False


class ClientStarts:
    """The recorded starts within a file."""

    def __init__(self, starts: Iterable[ClientStart] = ()) -> None:
        self._starts = sorted(starts)
        self._lines = [start.line for start in self._starts]

    def list_between(self, earlier_line: int, line: int) -> Sequence[ClientStart]:
        """Return the starts after one line was written, and before another."""
        return self._starts[bisect_right(self._lines, earlier_line) : bisect_right(self._lines, line)]

    def find_new_count(self, earlier_line: int, line: int, *, is_back_at_first: bool) -> int:
        """Return the line of the start that lets a client restart its numbers between two messages; 0 if there is none.

        A client that may have kept running has to go back to its first number. Any other step may be a loss or a repetition.
        """
        starts = self.list_between(earlier_line, line)
        return max((start.line for start in starts if start.is_of_all or is_back_at_first), default=0)
