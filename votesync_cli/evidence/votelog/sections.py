"""The critical sections that a custom node prints (`ENTER <time>`, `LEAVE <time>`), and their overlaps. Does no I/O.

The node takes the times itself, while it holds its lock. So an overlap is real however late its output is read.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from typing import NamedTuple

# Not anchored to the line: threads that print at the same time share lines.
_MARKER = re.compile(r"(ENTER|LEAVE):?[ \t]+(\d{10,19}(?:\.\d+)?)")
_BARE_MARKER = re.compile(r"\s*(ENTER|LEAVE)\b")
# The number of digits of a Unix time shows its unit.
_MICROSECONDS_PER_UNIT = {10: Decimal(1_000_000), 13: Decimal(1000), 16: Decimal(1), 19: Decimal("0.001")}


class CriticalSection(NamedTuple):
    """An interval in which a node was in its critical section, in microseconds.

    If the node printed no LEAVE, because it died or still waits, only the moment of entering is known: `end` is `start`.
    Its output may then have been cut off inside the time, so it may have entered up to `uncertainty` later.
    """

    start: int
    end: int
    node: int
    has_left: bool = True
    uncertainty: int = 0


class Overlap(NamedTuple):
    """Two nodes in their critical sections: `intruder` entered before `holder` left."""

    holder: CriticalSection
    intruder: CriticalSection

    @property
    def text(self) -> str:
        """The overlap as a clause."""
        return f"node {self.intruder.node} entered the critical section while node {self.holder.node} was in it"


def read_sections(node: int, lines: Iterable[str], shift: int = 0) -> list[CriticalSection]:
    """Return the sections in the output of one node. `shift` is added to its Unix times in microseconds."""
    sections: list[CriticalSection] = []
    for line in lines:
        for word, time, resolution in _find_markers(line):
            moment = time + shift
            if word == "ENTER":
                sections.append(CriticalSection(moment, moment, node, has_left=False, uncertainty=resolution - 1))
            elif sections and not sections[-1].has_left and moment >= sections[-1].start:
                sections[-1] = CriticalSection(sections[-1].start, moment, node)
    return sections


def _find_markers(line: str) -> Iterator[tuple[str, int, int]]:
    """Yield each word with its time, and with what the last digit of that is worth, both in microseconds."""
    for word, number in _MARKER.findall(line):
        if parsed := parse_unix_time(number):
            yield word, *parsed


def parse_unix_time(number: str) -> tuple[int, int] | None:
    """Return a Unix time and what its last digit is worth, both in microseconds; None for any other text."""
    whole, _, decimals = number.partition(".")
    unit = _MICROSECONDS_PER_UNIT.get(len(whole))
    if unit is None or not (whole + decimals).isdecimal():
        return None
    return int(Decimal(number) * unit), max(1, int(unit.scaleb(-len(decimals))))


def is_section_marker(line: str) -> bool:
    """Return whether a line has an ENTER or a LEAVE with its time."""
    return any(_find_markers(line))


def is_marker_without_time(line: str) -> bool:
    """Return whether a line begins with ENTER or LEAVE, but has no Unix time."""
    return _BARE_MARKER.match(line) is not None and not is_section_marker(line)


def explain_unusable_sections(sections: Sequence[CriticalSection], has_marker_without_time: bool) -> str:
    """Say why these sections could not have overlapped, whatever the nodes did; "" if they could."""
    entered = {section.node for section in sections}
    if not entered and has_marker_without_time:
        return "ENTER and LEAVE have no Unix time"
    if not entered:
        return "needs ENTER and LEAVE lines, printed and flushed (docs/reference/node-contract.md)"
    if len(entered) == 1:
        return "only one node at all printed ENTER"
    left = [section for section in sections if section.has_left]
    if len({section.node for section in left}) < 2:
        return "the nodes print ENTER, but no LEAVE"
    if len({section.node for section in left if section.end > section.start}) < 2:
        return "ENTER and LEAVE have the same time: print microseconds"
    return ""


def find_overlaps(sections: Iterable[CriticalSection]) -> list[Overlap]:
    """Return an overlap for each section that began while another node was in its own, in the order of time.

    Equal times never count, because a coarse clock shows the same time before and after the lock has changed hands.
    Nor does an entry that may have been after the holder left.
    """
    overlaps = []
    current: list[CriticalSection] = []
    for section in sorted(sections):
        current = [other for other in current if other.end > section.start]
        others = [other for other in current if other.node != section.node]
        holders = [other for other in others if other.start < section.end and section.start + section.uncertainty < other.end]
        if holders:
            overlaps.append(Overlap(holders[0], section))
        current.append(section)
    return overlaps
