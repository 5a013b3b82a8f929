"""Reads the critical sections that nodes of the user's print (`ENTER <time>`, `LEAVE <time>`), and finds their overlaps.

A node takes the times itself, while it holds its lock. So an overlap is real however late its output is read. The order of
the lines is never used, because stdout and stderr may be merged in any order.
"""

from __future__ import annotations

import re
import string
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import pairwise
from typing import NamedTuple

# Not anchored to the line or to the start of a word: threads that print at the same time share lines.
_MARKER = re.compile(r"(?<![A-Z_-])(?:(?<![a-z])-++)?+([A-Z_-]*?)(ENTER|LEAVE):?[ \t]+(\d{10,19}(?:\.\d+)?)")
_PREFIX_CHARACTERS = f"{string.ascii_uppercase}_-"
_BARE_MARKER = re.compile(r"\s*(ENTER|LEAVE)\b")
# The number of digits of a Unix time shows its unit.
_MICROSECONDS_PER_UNIT = {10: Decimal(1_000_000), 13: Decimal(1000), 16: Decimal(1), 19: Decimal("0.001")}


class Marker(NamedTuple):
    """An ENTER or a LEAVE in a `line`. Its `time`, and what the last digit of that is worth, are in microseconds."""

    time: int
    word: str
    node: int
    resolution: int
    prefix: str  # such as `CS_` in `CS_ENTER`
    line: str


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


def read_markers(outputs: Iterable[tuple[int, Iterable[str]]]) -> list[Marker]:
    """Return the markers in the lines of each node, in the order of time.

    `REQUEST_ENTER` is no marker. But if the only pair of words is one such as `CS_ENTER` and `CS_LEAVE`, those are. In
    `sent REPLYENTER`, two threads have printed at once, which shows in other lines that end with `REPLY`.
    """
    markers: list[Marker] = []
    line_ends = {""}
    for node, lines in outputs:
        for line in map(str.rstrip, lines):
            markers += _find_markers(node, line)
            line_ends.add(line[len(line.rstrip(_PREFIX_CHARACTERS)) :])

    def is_prefix(text: str, prefix: str) -> bool:
        return text.endswith(prefix) and text.removesuffix(prefix) in line_ends

    enter_prefixes = {marker.prefix for marker in markers if marker.word == "ENTER"}
    leave_prefixes = {marker.prefix for marker in markers if marker.word == "LEAVE"}
    if len(enter_prefixes) == len(leave_prefixes) == 1 and "" not in enter_prefixes | leave_prefixes:
        return sorted(markers)
    paired_prefixes = enter_prefixes & leave_prefixes
    shortest = min(paired_prefixes, key=len, default="")
    prefix = shortest if all(is_prefix(text, shortest) for text in paired_prefixes) else ""
    return sorted(marker for marker in markers if is_prefix(marker.prefix, prefix))


def _find_markers(node: int, line: str) -> Iterator[Marker]:
    for prefix, word, number in _MARKER.findall(line):
        if parsed := parse_unix_time(number):
            time, resolution = parsed
            yield Marker(time, word, node, resolution, prefix, line)


def pair_markers(markers: Sequence[Marker], shift: int = 0) -> list[CriticalSection]:
    """Return the sections of markers that are in the order of time. `shift` is added to their Unix times.

    A section ends at the next time that its node printed, or else at its own time, if a LEAVE is left there. Later sections
    choose first: after `ENTER 1`, a crash, `ENTER 5` and `LEAVE 5`, the node was not inside from 1 to 5. Nor was it after
    `ENTER 1`, `LEAVE 1`, a garbled ENTER and `LEAVE 5`.
    """
    open_moments = _find_open_moments(markers)
    leaves = Counter((marker.node, marker.time) for marker in markers if marker.word == "LEAVE")
    next_moments = dict(pairwise(sorted({(marker.node, marker.time) for marker in markers})))
    sections = []
    for start, word, node, resolution, *_ in reversed(markers):
        if word != "ENTER":
            continue
        next_node, end = next_moments.get((node, start), (node, start))
        if next_node != node or not leaves[node, end] or (node, start) not in open_moments:
            end = start
        if leaves[node, end]:
            leaves[node, end] -= 1
            sections.append(CriticalSection(start + shift, end + shift, node))
        else:
            sections.append(CriticalSection(start + shift, start + shift, node, has_left=False, uncertainty=resolution - 1))
    return sorted(sections)


def _find_open_moments(markers: Sequence[Marker]) -> set[tuple[int, int]]:
    """Return each node and time with an ENTER for which no LEAVE is left at that time, if earlier sections choose first."""
    counts = Counter((marker.node, marker.time, marker.word) for marker in markers)
    open_counts: Counter[int] = Counter()
    moments = set()
    for node, time in sorted({(marker.node, marker.time) for marker in markers}):
        unused_leaves = max(0, counts[node, time, "LEAVE"] - open_counts[node])
        open_counts[node] = max(0, counts[node, time, "ENTER"] - unused_leaves)
        if open_counts[node]:
            moments.add((node, time))
    return moments


def parse_unix_time(number: str) -> tuple[int, int] | None:
    """Return a Unix time and what its last digit is worth, both in microseconds; None for any other text."""
    whole, _, decimals = number.partition(".")
    unit = _MICROSECONDS_PER_UNIT.get(len(whole))
    if unit is None or not (whole + decimals).isdecimal():
        return None
    return int(Decimal(number) * unit), max(1, int(unit.scaleb(-len(decimals))))


def is_marker_without_time(line: str) -> bool:
    """Return whether a line begins with ENTER or LEAVE, but has no Unix time."""
    return _BARE_MARKER.match(line) is not None and not any(_find_markers(0, line))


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


def find_overlaps(sections: Iterable[tuple[int, int, int, bool, int]]) -> list[Overlap]:
    """Return an overlap for each section that began while another node was in its own, in the order of time.

    Equal times never count, because a coarse clock shows the same time before and after the lock has changed hands.
    Nor does an entry that may have been after the holder left.
    """
    overlaps = []
    current: list[CriticalSection] = []
    for section in map(CriticalSection._make, sorted(sections)):  # the displays have their own type with the same fields
        current = [other for other in current if other.end > section.start]
        others = [other for other in current if other.node != section.node]
        holders = [other for other in others if other.start < section.end and section.start + section.uncertainty < other.end]
        if holders:
            overlaps.append(Overlap(holders[0], section))
        current.append(section)
    return overlaps
