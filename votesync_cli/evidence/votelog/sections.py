"""The critical sections that a custom node prints (`ENTER <time>`, `LEAVE <time>`), for the displays that follow its lines.

Verdicts and overlaps come from `verify/sections`, which reads a whole output. Does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import NamedTuple

# Not anchored to the line: threads that print at the same time share lines.
_MARKER = re.compile(r"(ENTER|LEAVE):?[ \t]+(\d{10,19}(?:\.\d+)?)")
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
